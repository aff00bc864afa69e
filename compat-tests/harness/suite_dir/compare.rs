//! Compares Ottla's results with Kafka's, test by test, applying the exceptions in `expect.toml`.

use super::expect::AllowedDifference;
use crate::verdict::{TestResult, Verdict};
use std::collections::BTreeMap;

#[derive(Debug, Default, PartialEq)]
pub struct Comparison {
    /// The number of tests that passed, or that failed or were skipped on both brokers.
    pub passed: usize,
    /// One line for each reason why the run fails.
    pub problems: Vec<String>,
    /// The number of entries in `expect.toml`.
    pub allowed: usize,
}

/// Compares both brokers' results. `serves` reports whether Ottla advertises an API or feature.
pub fn compare_results(
    kafka: &BTreeMap<String, Verdict>,
    ottla: &[TestResult],
    allowed: &[AllowedDifference],
    serves: impl Fn(&str) -> bool,
) -> Comparison {
    let mut comparison = Comparison { allowed: allowed.len(), ..Comparison::default() };
    let by_name: BTreeMap<&str, &TestResult> = ottla.iter().map(|t| (t.name.as_str(), t)).collect();
    if by_name.len() != ottla.len() {
        comparison.problems.push("two tests have the same name".into());
    }
    if kafka.is_empty() || ottla.is_empty() {
        comparison.problems.push("no test ran".into());
    }
    // A broken script invalidates the results, whichever broker it ran on.
    for test in ottla.iter().filter(|test| test.is_script_failure()) {
        comparison.problems.push(format!("{}: {}", test.name, test.detail));
    }
    if kafka.iter().any(|(name, verdict)| TestResult::denotes_script_failure(name, *verdict)) {
        comparison.problems.push("the script broke on Kafka".into());
    }
    let mut used = vec![false; allowed.len()];
    for (name, verdict) in kafka {
        let difference = describe_regression(*verdict, by_name.get(name.as_str()).copied());
        let entry = allowed.iter().position(|entry| entry.covers(name));
        match (difference, entry) {
            (None, None) => comparison.passed += 1,
            (None, Some(index)) if !allowed[index].test.ends_with('*') => {
                used[index] = true;
                let reason = format!("{name}: expect.toml allows a difference, but there is none");
                comparison.problems.push(reason);
            }
            (None, Some(_)) => comparison.passed += 1,
            (Some(_), Some(index)) => used[index] = true,
            (Some(reason), None) => comparison.problems.push(format!("{name}: {reason}")),
        }
    }
    for test in ottla.iter().filter(|test| !kafka.contains_key(&test.name)) {
        comparison.problems.push(format!("{}: missing from Kafka's results", test.name));
    }
    for (entry, used) in allowed.iter().zip(used) {
        if !used {
            comparison
                .problems
                .push(format!("expect.toml: `{}` matches no failing test", entry.test));
        }
        if let Some(name) = entry.waits_for.as_deref().filter(|name| serves(name)) {
            let test = &entry.test;
            comparison
                .problems
                .push(format!("expect.toml: `{test}` waits for {name}, which is served"));
        }
    }
    comparison
}

/// Describes how Ottla's result is worse than Kafka's, if it is.
fn describe_regression(kafka: Verdict, ottla: Option<&TestResult>) -> Option<String> {
    let Some(test) = ottla else { return Some("did not run".into()) };
    match (kafka, test.verdict) {
        (_, Verdict::Pass) | (Verdict::Fail, Verdict::Fail) | (Verdict::Skip, Verdict::Skip) => {
            None
        }
        (Verdict::Skip, Verdict::Fail) => Some(format!("failed, Kafka skips it: {}", test.detail)),
        (_, Verdict::Skip) => Some(format!("skipped, but not on Kafka: {}", test.detail)),
        (Verdict::Pass, Verdict::Fail) => Some(test.detail.clone()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allow(test: &str) -> AllowedDifference {
        let reason = "not served".into();
        AllowedDifference {
            test: test.into(),
            reason,
            waits_for: Some("EndTxn".into()),
            issue: None,
            passes_in: None,
        }
    }

    #[test]
    fn regressions_and_obsolete_exceptions_are_problems() {
        use Verdict::{Fail, Pass, Skip};
        #[rustfmt::skip] // columns
        let table = [
            // Kafka       Ottla         allowed      served  problems
            (Some(Pass), Some(Pass), None,        false, 0),
            (Some(Pass), Some(Fail), None,        false, 1),
            (Some(Pass), Some(Skip), None,        false, 1),
            (Some(Pass), None,       None,        false, 2), // missing test, empty run
            (Some(Fail), Some(Fail), None,        false, 0),
            (Some(Fail), Some(Pass), None,        false, 0),
            (Some(Skip), Some(Skip), None,        false, 0),
            (Some(Skip), Some(Fail), None,        false, 1),
            (None,       Some(Pass), None,        false, 2), // unknown test, empty oracle
            (Some(Pass), Some(Fail), Some("t"),   false, 0),
            (Some(Pass), Some(Fail), Some("t*"),  false, 0),
            (Some(Pass), Some(Pass), Some("t"),   false, 1), // obsolete exception
            (Some(Pass), Some(Pass), Some("t*"),  false, 1),
            (Some(Pass), Some(Pass), Some("x"),   false, 1), // matches no test
            (Some(Pass), Some(Fail), Some("t"),   true,  1), // the awaited API is served
        ];
        for row in table {
            let (kafka, ottla, allowed, served, problems) = row;
            let kafka = kafka.map(|v| ("t".to_string(), v)).into_iter().collect();
            let ottla = ottla.map(|verdict| TestResult { verdict, ..TestResult::pass("t") });
            let ottla: Vec<TestResult> = ottla.into_iter().collect();
            let allowed: Vec<AllowedDifference> = allowed.map(allow).into_iter().collect();
            let comparison =
                compare_results(&kafka, &ottla, &allowed, |name| served && name == "EndTxn");
            assert_eq!(comparison.problems.len(), problems, "{row:?}: {comparison:?}");
        }
    }
}
