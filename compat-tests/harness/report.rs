//! The summary printed at the end of a run.

use crate::verdict::Tally;
use std::ops::Range;
use std::time::Duration;

/// A limit per suite, so that one suite's problems do not bury the others'.
const PRINTED_PROBLEMS_MAX: usize = 60;

#[derive(Default)]
pub struct ReportRow {
    pub suite: String,
    pub tally: Tally,
    pub elapsed: Duration,
    /// The seeds that a suite of the long tier went through.
    pub seeds: Option<Range<u64>>,
}

impl ReportRow {
    /// Printed when the suite ends, so that an interrupted run has told what it found.
    pub fn print_end(&self) {
        let failed = self.tally.problems.len();
        let seconds = self.elapsed.as_secs();
        println!("--- {} ended after {seconds} s with {failed} problems", self.suite);
        print!("{}", self.problems_text());
    }

    fn problems_text(&self) -> String {
        let problems = &self.tally.problems;
        let mut text = String::new();
        for problem in problems.iter().take(PRINTED_PROBLEMS_MAX) {
            text += &format!("FAILED {}: {}\n", self.suite, problem.replace('\n', "\n    "));
        }
        if problems.len() > PRINTED_PROBLEMS_MAX {
            text += &format!("  … and {} more\n", problems.len() - PRINTED_PROBLEMS_MAX);
        }
        text
    }
}

/// Prints the table, the reason for all that did not pass, where the time went and the totals.
pub fn print_summary(rows: &[ReportRow], not_run: &[String], elapsed: Duration) {
    println!("\n{:<28}  passed  failed skipped excused seconds", "suite");
    for ReportRow { suite, tally, elapsed, .. } in rows {
        println!(
            "{suite:<28} {:>7} {:>7} {:>7} {:>7} {:>7}",
            tally.passed,
            tally.problems.len(),
            tally.skipped.total(),
            tally.excused.total(),
            elapsed.as_secs(),
        );
    }
    println!();
    for ReportRow { suite, tally, .. } in rows {
        for (reason, count) in &tally.skipped.0 {
            println!("SKIPPED {count} in {suite}: {reason}");
        }
        for (reason, count) in &tally.excused.0 {
            println!("EXCUSED {count} in {suite}: {reason}");
        }
    }
    rows.iter().for_each(|row| print!("{}", row.problems_text()));
    not_run.iter().for_each(|suite| println!("NOT RUN {suite}"));
    if let Some(seed) = rows.iter().filter_map(|row| Some(row.seeds.as_ref()?.end)).max() {
        println!("go on with --first-seed {seed}");
    }
    // The script `run` has timed what came before the harness.
    let preparation = std::env::var("PREPARATION").map_or(String::new(), |text| text + ", ");
    println!("time: {preparation}suites {} s", elapsed.as_secs());
    let sum = |count: fn(&Tally) -> usize| rows.iter().map(|row| count(&row.tally)).sum::<usize>();
    println!("{} excused", sum(|tally| tally.excused.total()));
    println!(
        "{} passed, {} failed, {} skipped",
        sum(|tally| tally.passed),
        sum(|tally| tally.problems.len()),
        sum(|tally| tally.skipped.total()),
    );
}
