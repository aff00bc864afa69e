//! The summary printed at the end of a run.

use crate::suite_dir::compare::Comparison;
use crate::verdict::{TestResult, Verdict};
use std::time::Duration;

#[derive(Default)]
pub struct ReportRow {
    pub suite: String,
    /// The numbers of passed and failed tests on Kafka.
    pub kafka: Option<(usize, usize)>,
    /// The numbers of passed and failed tests on Ottla.
    pub ottla: Option<(usize, usize)>,
    pub comparison: Comparison,
    pub elapsed: Duration,
}

/// Returns the numbers of passed and failed tests. Skipped tests count as neither.
pub fn count_verdicts<'a>(verdicts: impl Iterator<Item = &'a Verdict>) -> (usize, usize) {
    verdicts.fold((0, 0), |(passed, failed), verdict| match verdict {
        Verdict::Pass => (passed + 1, failed),
        Verdict::Fail => (passed, failed + 1),
        Verdict::Skip => (passed, failed),
    })
}

pub fn count_tests(tests: &[TestResult]) -> (usize, usize) {
    count_verdicts(tests.iter().map(|t| &t.verdict))
}

/// Prints the table, the problems, what was not run, where the time went and the totals. Returns
/// whether the run passed.
pub fn print_summary(rows: &[ReportRow], not_run: &[String], elapsed: Duration) -> bool {
    println!(
        "\n{:<24} {:>13} {:>13} {:>18} {:>8}",
        "suite", "Kafka", "Ottla", "differences", "seconds"
    );
    for row in rows {
        let format_counts = |counts: Option<(usize, usize)>| {
            counts.map_or("-".into(), |(passed, failed)| format!("{passed}/{failed}"))
        };
        let unexpected = row.comparison.problems.len();
        let allowed = row.comparison.allowed;
        println!(
            "{:<24} {:>13} {:>13} {:>18} {:>8.1}",
            row.suite,
            format_counts(row.kafka),
            format_counts(row.ottla),
            format!("{unexpected} ({allowed} allowed)"),
            row.elapsed.as_secs_f64(),
        );
    }
    for row in rows.iter().filter(|row| !row.comparison.problems.is_empty()) {
        println!("\n{}:", row.suite);
        for problem in row.comparison.problems.iter().take(PRINTED_PROBLEMS_MAX) {
            println!("  {}", problem.replace('\n', "\n    "));
        }
        let omitted = row.comparison.problems.len().saturating_sub(PRINTED_PROBLEMS_MAX);
        if omitted > 0 {
            println!("  … and {omitted} more");
        }
    }
    let sum = |field: fn(&Comparison) -> usize| {
        rows.iter().map(|row| field(&row.comparison)).sum::<usize>()
    };
    let failed = sum(|comparison| comparison.problems.len());
    println!();
    not_run.iter().for_each(|suite| println!("NOT RUN {suite}"));
    // The script `run` has timed what came before the harness.
    let preparation = std::env::var("PREPARATION").map_or(String::new(), |text| text + ", ");
    println!("time: {preparation}suites {} s", elapsed.as_secs());
    println!(
        "{} differences are allowed for now by expect.toml",
        sum(|comparison| comparison.allowed)
    );
    println!("{} passed, {failed} failed", sum(|comparison| comparison.passed));
    failed == 0 && !rows.is_empty()
}

/// A limit per suite, so that one suite's problems do not bury the others'.
const PRINTED_PROBLEMS_MAX: usize = 60;
