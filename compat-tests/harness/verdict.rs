//! The result of a single test, and the tally of a suite's.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    Pass,
    Fail,
    Skip,
}

#[derive(Debug, Clone)]
pub struct TestResult {
    pub name: String,
    pub verdict: Verdict,
    /// Why the test failed or was skipped.
    pub detail: String,
}

impl TestResult {
    pub fn pass(name: impl Into<String>) -> TestResult {
        TestResult { name: name.into(), verdict: Verdict::Pass, detail: String::new() }
    }

    pub fn fail(name: impl Into<String>, detail: impl Into<String>) -> TestResult {
        TestResult { name: name.into(), verdict: Verdict::Fail, detail: detail.into() }
    }

    pub fn skip(name: impl Into<String>, reason: impl Into<String>) -> TestResult {
        TestResult { name: name.into(), verdict: Verdict::Skip, detail: reason.into() }
    }

    /// The result on Kafka of a test for a guarantee that only Ottla gives.
    pub fn skipped_on_kafka(name: &str) -> TestResult {
        TestResult::skip(name, "applies only to Ottla")
    }

    /// Whether this reports a failure of `run.sh` or `setup` as a whole, rather than of one test.
    pub fn is_script_failure(&self) -> bool {
        self.verdict == Verdict::Fail && ["run.sh", "setup"].contains(&self.name.as_str())
    }

    /// A pass for `Ok`, and a failure with the error as its detail for `Err`.
    pub fn new(name: impl Into<String>, result: Result<(), String>) -> TestResult {
        match result {
            Ok(()) => TestResult::pass(name),
            Err(detail) => TestResult::fail(name, detail),
        }
    }
}

/// The number of tests for each reason.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Reasons(pub BTreeMap<String, usize>);

impl Reasons {
    fn add(&mut self, reason: &str) {
        *self.0.entry(reason.to_owned()).or_default() += 1;
    }

    pub fn total(&self) -> usize {
        self.0.values().sum()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[derive(Debug, Default)]
pub struct Tally {
    pub passed: usize,
    pub skipped: Reasons,
    /// The tests that did not pass, but do not fail the run.
    pub excused: Reasons,
    /// One line for each reason why the run fails.
    pub problems: Vec<String>,
}

impl Tally {
    pub fn of(tests: &[TestResult]) -> Tally {
        let mut tally = Tally::default();
        tests.iter().for_each(|test| tally.add(test));
        if tests.is_empty() {
            tally.problems.push("no test ran".into());
        }
        tally
    }

    pub fn add(&mut self, test: &TestResult) {
        let TestResult { name, verdict, detail } = test;
        match verdict {
            Verdict::Pass => self.passed += 1,
            Verdict::Fail => self.problems.push(format!("{name}: {detail}")),
            Verdict::Skip if detail.is_empty() => {
                self.problems.push(format!("{name}: skipped without a reason"));
            }
            Verdict::Skip => self.skipped.add(detail),
        }
    }

    pub fn excuse(&mut self, reason: &str) {
        self.excused.add(reason);
    }
}
