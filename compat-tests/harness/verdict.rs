//! The result of a single test.

use serde::{Deserialize, Serialize};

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

    /// The result on Kafka of a test for a guarantee that only Ottla gives.
    pub fn skipped_on_kafka(name: &str) -> TestResult {
        let detail = "applies only to Ottla".into();
        TestResult { name: name.into(), verdict: Verdict::Skip, detail }
    }

    /// Whether this reports a failure of `run.sh` or `setup` as a whole, rather than of one test.
    pub fn is_script_failure(&self) -> bool {
        TestResult::denotes_script_failure(&self.name, self.verdict)
    }

    pub fn denotes_script_failure(name: &str, verdict: Verdict) -> bool {
        verdict == Verdict::Fail && ["run.sh", "setup"].contains(&name)
    }

    /// A pass for `Ok`, and a failure with the error as its detail for `Err`.
    pub fn new(name: impl Into<String>, result: Result<(), String>) -> TestResult {
        match result {
            Ok(()) => TestResult::pass(name),
            Err(detail) => TestResult::fail(name, detail),
        }
    }
}
