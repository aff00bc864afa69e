//! What a test said.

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
    /// Why it failed or was skipped.
    pub detail: String,
}

impl TestResult {
    pub fn pass(name: impl Into<String>) -> TestResult {
        TestResult { name: name.into(), verdict: Verdict::Pass, detail: String::new() }
    }

    pub fn fail(name: impl Into<String>, detail: impl Into<String>) -> TestResult {
        TestResult { name: name.into(), verdict: Verdict::Fail, detail: detail.into() }
    }

    /// Whether it stands for the script as a whole: `run.sh` that ended badly, `setup` that failed.
    pub fn is_script_failure(&self) -> bool {
        TestResult::denotes_script_failure(&self.name, self.verdict)
    }

    pub fn denotes_script_failure(name: &str, verdict: Verdict) -> bool {
        verdict == Verdict::Fail && ["run.sh", "setup"].contains(&name)
    }

    /// An error is a failure that says why.
    pub fn from_result(name: impl Into<String>, outcome: Result<(), String>) -> TestResult {
        match outcome {
            Ok(()) => TestResult::pass(name),
            Err(detail) => TestResult::fail(name, detail),
        }
    }
}
