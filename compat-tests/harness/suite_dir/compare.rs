//! Judges a suite's results on Ottla. A test counts as passed only if it passed there, whatever it
//! did on Kafka.

use super::expect::AllowedDifference;
use crate::verdict::{Tally, TestResult, Verdict};
use std::collections::{BTreeMap, BTreeSet};

/// Each test of `expected` must be in `tests`, and no other. A test may be skipped if it is
/// expected to be, and may fail if `allowed` covers it.
pub fn compare_results(
    expected: &BTreeMap<String, Verdict>,
    tests: &[TestResult],
    allowed: &[AllowedDifference],
) -> Tally {
    let mut tally = Tally::default();
    let mut names = BTreeSet::new();
    let mut used_entries = BTreeSet::new();
    for test in tests {
        let name = &test.name;
        if !names.insert(name) {
            tally.problems.push(format!("{name}: two tests have this name"));
            continue;
        }
        let entry = allowed.iter().find(|entry| entry.covers(name));
        match (test.verdict, expected.get(name), entry) {
            // A broken script reports itself as such a test, so no entry excuses it.
            (Verdict::Fail, None, _) => tally.add(test),
            (_, None, _) => tally.problems.push(format!("{name}: not among the recorded tests")),
            (Verdict::Pass, _, _) | (Verdict::Skip, Some(Verdict::Skip), _) => tally.add(test),
            (_, _, Some(entry)) => {
                used_entries.insert(&entry.test);
                tally.excuse(&entry.reason);
            }
            (Verdict::Fail, _, None) => tally.add(test),
            (Verdict::Skip, _, None) => {
                tally.problems.push(format!("{name}: unexpectedly skipped: {}", test.detail));
            }
        }
    }
    for name in expected.keys().filter(|name| !names.contains(name)) {
        tally.problems.push(format!("{name}: did not run"));
    }
    for entry in allowed {
        let test = &entry.test;
        if !used_entries.contains(test) {
            tally.problems.push(format!("expect.toml: `{test}` matches no failing test"));
        }
    }
    if tally.passed == 0 && tally.problems.is_empty() {
        tally.problems.push("no test passed".into());
    }
    tally
}

#[cfg(test)]
mod tests {
    use super::*;
    use Verdict::{Fail, Pass, Skip};

    fn allow(test: &str) -> AllowedDifference {
        AllowedDifference {
            test: test.into(),
            reason: "not served".into(),
            issue: Some(5),
            passes_in: None,
        }
    }

    fn result(verdict: Verdict) -> TestResult {
        TestResult { name: "t".into(), verdict, detail: "a reason".into() }
    }

    fn problems(expected: Verdict, tests: &[TestResult]) -> Vec<String> {
        compare_results(&[("t".into(), expected)].into(), tests, &[]).problems
    }

    #[test]
    fn only_a_pass_on_ottla_counts_as_passed() {
        #[rustfmt::skip] // columns
        let table = [
            // expected  Ottla       allowed     passed, skipped, excused, problems
            (Some(Pass), Some(Pass), None,       [1, 0, 0, 0]),
            (Some(Pass), Some(Fail), None,       [0, 0, 0, 1]),
            (Some(Pass), Some(Skip), None,       [0, 0, 0, 1]),
            (Some(Pass), None,       None,       [0, 0, 0, 1]),
            (Some(Fail), Some(Pass), None,       [1, 0, 0, 0]),
            (Some(Fail), Some(Fail), None,       [0, 0, 0, 1]),
            (Some(Fail), Some(Skip), None,       [0, 0, 0, 1]),
            (Some(Skip), Some(Pass), None,       [1, 0, 0, 0]),
            (Some(Skip), Some(Skip), None,       [0, 1, 0, 0]),
            (Some(Skip), Some(Fail), None,       [0, 0, 0, 1]),
            (Some(Skip), None,       None,       [0, 0, 0, 1]),
            (None,       Some(Pass), None,       [0, 0, 0, 1]),
            (Some(Pass), Some(Fail), Some("t"),  [0, 0, 1, 0]),
            (Some(Fail), Some(Fail), Some("t*"), [0, 0, 1, 0]),
            (Some(Pass), Some(Skip), Some("t"),  [0, 0, 1, 0]),
            (Some(Pass), None,       Some("t"),  [0, 0, 0, 2]), // vanishing has no excuse
            (None,       Some(Fail), Some("*"),  [0, 0, 0, 2]), // nor has a broken script
            (Some(Pass), Some(Pass), Some("t"),  [1, 0, 0, 1]), // an obsolete entry
        ];
        for row in table {
            let (expected_verdict, verdict, allowed, counts) = row;
            let mut expected = BTreeMap::from([("other".to_owned(), Pass)]);
            expected.extend(expected_verdict.map(|verdict| ("t".to_owned(), verdict)));
            let mut tests = vec![TestResult::pass("other")];
            tests.extend(verdict.map(result));
            let allowed = Vec::from_iter(allowed.map(allow));
            let tally = compare_results(&expected, &tests, &allowed);
            let actual = [
                tally.passed - 1,
                tally.skipped.total(),
                tally.excused.total(),
                tally.problems.len(),
            ];
            assert_eq!(actual, counts, "{row:?}: {tally:?}");
        }
    }

    #[test]
    fn a_suite_that_only_skips_fails() {
        assert_eq!(problems(Skip, &[result(Skip)]), ["no test passed"]);
    }

    #[test]
    fn a_skip_needs_a_reason() {
        let skip = TestResult { detail: String::new(), ..result(Skip) };
        assert_eq!(problems(Skip, &[skip]), ["t: skipped without a reason"]);
    }

    #[test]
    fn a_test_cannot_hide_behind_another_of_its_name() {
        assert_eq!(problems(Pass, &[result(Pass), result(Fail)]), ["t: two tests have this name"]);
    }
}
