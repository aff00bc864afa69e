//! `oracle.json`: Apache Kafka's results for a suite. It is written by `run --oracle`. The only
//! edit by hand is to delete the line of a test that the suite no longer selects.

use super::SuiteDir;
use crate::context::RunContext;
use crate::verdict::{TestResult, Verdict};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const RECORD_AGAIN: &str = "run `compat-tests/run --oracle --only NAME`";

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Oracle {
    /// The Kafka version that was recorded.
    pub kafka: String,
    /// The pinned versions that the suite uses.
    pub versions: BTreeMap<String, String>,
    /// The [`SuiteDir::hash`] at the time of recording.
    pub hash: String,
    pub tests: BTreeMap<String, Verdict>,
}

impl Oracle {
    pub fn from_results(
        context: &RunContext,
        suite_dir: &SuiteDir,
        tests: &[TestResult],
    ) -> Result<Oracle, String> {
        Ok(Oracle {
            kafka: context.pin("KAFKA")?.into(),
            versions: suite_dir.pins(context)?,
            hash: suite_dir.hash()?,
            tests: tests.iter().map(|t| (t.name.clone(), t.verdict)).collect(),
        })
    }

    pub fn load(suite_dir: &SuiteDir) -> Result<Option<Oracle>, String> {
        let path = suite_dir.path.join("oracle.json");
        if !path.exists() {
            return Ok(None);
        }
        let text = std::fs::read_to_string(&path).map_err(|e| format!("{path:?}: {e}"))?;
        serde_json::from_str(&text).map(Some).map_err(|e| format!("{path:?}: {e}"))
    }

    /// Loads the recording, failing if it is missing or stale.
    pub fn load_current(context: &RunContext, suite_dir: &SuiteDir) -> Result<Oracle, String> {
        let oracle = Oracle::load(suite_dir)?;
        let oracle = oracle.ok_or("oracle.json is missing: run with --oracle first")?;
        oracle.stale_reason(context, suite_dir)?.map_or(Ok(oracle), Err)
    }

    /// Returns why the recording is stale, or `None` if it is current.
    pub fn stale_reason(
        &self,
        context: &RunContext,
        suite_dir: &SuiteDir,
    ) -> Result<Option<String>, String> {
        let kafka = context.pin("KAFKA")?;
        if self.kafka != kafka {
            return Ok(Some(format!("oracle.json is for Kafka {}, not {kafka}", self.kafka)));
        }
        for (name, recorded) in &self.versions {
            if context.pins().get(name) != Some(recorded) {
                return Ok(Some(format!("oracle.json is for {name}={recorded}: {RECORD_AGAIN}")));
            }
        }
        let stale = self.hash != suite_dir.hash()?;
        Ok(stale.then(|| format!("oracle.json is stale: {RECORD_AGAIN}")))
    }

    /// Records Kafka's results. If a current recording exists, verifies it instead. Returns the
    /// problems found.
    pub fn record(
        context: &RunContext,
        suite_dir: &SuiteDir,
        tests: &[TestResult],
    ) -> Result<Vec<String>, String> {
        let current = Oracle::from_results(context, suite_dir, tests)?;
        if tests.is_empty() {
            return Ok(vec!["no test ran".into()]);
        }
        // A broken script says nothing about Kafka, so it is never recorded.
        if let Some(broken) = tests.iter().find(|test| test.is_script_failure()) {
            return Ok(vec![format!("{}: {}", broken.name, broken.detail)]);
        }
        match Oracle::load(suite_dir)? {
            Some(recorded) if recorded.stale_reason(context, suite_dir)?.is_none() => {
                let changed = recorded
                    .tests
                    .iter()
                    .filter(|(name, verdict)| current.tests.get(*name) != Some(verdict));
                let describe = |(name, verdict): (&String, &Verdict)| {
                    format!("{name}: recorded {verdict:?}, now {:?}", current.tests.get(name))
                };
                let problems: Vec<String> = changed.map(describe).collect();
                // New tests extend a recording without contradicting it.
                if problems.is_empty() && current.tests.len() > recorded.tests.len() {
                    current.write(suite_dir)?;
                }
                Ok(problems)
            }
            stale => {
                current.write(suite_dir)?;
                let names = stale.into_iter().flat_map(|oracle| oracle.tests.into_keys());
                let vanished = names.filter(|name| !current.tests.contains_key(name));
                Ok(vanished.map(|name| format!("{name}: the new recording lacks it")).collect())
            }
        }
    }

    fn write(&self, suite_dir: &SuiteDir) -> Result<(), String> {
        let path = suite_dir.path.join("oracle.json");
        let text = serde_json::to_string_pretty(self).map_err(|e| e.to_string())? + "\n";
        std::fs::write(&path, text).map_err(|e| format!("{path:?}: {e}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recording_a_changed_suite_names_the_tests_that_have_vanished() {
        let context = RunContext::from_env().unwrap();
        let folder = tempfile::tempdir().unwrap();
        let suite_dir = SuiteDir { path: folder.path().into(), ..SuiteDir::default() };
        let tests = [TestResult::pass("a"), TestResult::pass("b")];
        assert_eq!(Oracle::record(&context, &suite_dir, &tests), Ok(Vec::new()));

        std::fs::write(folder.path().join("run.sh"), "changed").unwrap();
        let problems = Oracle::record(&context, &suite_dir, &tests[..1]).unwrap();
        assert_eq!(problems, ["b: the new recording lacks it"]);
    }
}
