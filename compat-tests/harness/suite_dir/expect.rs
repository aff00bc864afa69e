//! Parses `expect.toml`, a suite's list of temporarily allowed differences from Kafka. An entry
//! fails the run once its test passes, or if it matches no test.
//!
//! ```toml
//! [[allow]]
//! test = "shares"
//! reason = "share groups are not served yet"
//! issue = 5
//! ```

use super::SuiteDir;
use super::description;
use super::oracle::Oracle;
use crate::context::RunContext;
use crate::verdict::Verdict;
use serde::Deserialize;
use std::path::Path;

#[derive(Debug, Clone, Deserialize, PartialEq)]
#[serde(deny_unknown_fields)]
pub struct AllowedDifference {
    /// A test name. A trailing `*` matches any suffix.
    pub test: String,
    pub reason: String,
    /// The issue that tracks the difference.
    pub issue: Option<u32>,
    /// Another suite that requires this test to pass, if only that one can give it its cluster.
    pub passes_in: Option<String>,
}

impl AllowedDifference {
    pub fn covers(&self, test: &str) -> bool {
        match self.test.strip_suffix('*') {
            Some(prefix) => test.starts_with(prefix),
            None => test == self.test,
        }
    }
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct ExpectFile {
    #[serde(default)]
    allow: Vec<AllowedDifference>,
}

/// An intermittent failure is a bug, so these words are not accepted in a reason.
const REJECTED_REASONS: &[&str] = &["flaky", "slow", "sometimes"];

/// Returns a suite's entries, or an empty list if it has no `expect.toml`.
pub fn load(context: &RunContext, suite_dir: &SuiteDir) -> Result<Vec<AllowedDifference>, String> {
    let entries = read(&suite_dir.path)?;
    for entry in &entries {
        if let Some(name) = &entry.passes_in {
            let suites = description::load_all(context)?;
            let other = suites.iter().find(|suite| suite.dir.name == *name);
            let other = other.ok_or_else(|| format!("expect.toml: there is no suite `{name}`"))?;
            if !must_pass(&other.dir, &entry.test)? {
                return Err(format!("expect.toml: {name} does not require `{}`", entry.test));
            }
        }
    }
    Ok(entries)
}

fn must_pass(suite_dir: &SuiteDir, test: &str) -> Result<bool, String> {
    let on_kafka = Oracle::load(suite_dir)?.and_then(|oracle| oracle.tests.get(test).copied());
    let is_exempt = read(&suite_dir.path)?.iter().any(|entry| entry.covers(test));
    Ok(on_kafka == Some(Verdict::Pass) && !is_exempt)
}

fn read(dir: &Path) -> Result<Vec<AllowedDifference>, String> {
    let path = dir.join("expect.toml");
    if !path.exists() {
        return Ok(Vec::new());
    }
    let text = std::fs::read_to_string(&path).map_err(|e| format!("{path:?}: {e}"))?;
    parse(&text).map_err(|e| format!("{path:?}: {e}"))
}

fn parse(text: &str) -> Result<Vec<AllowedDifference>, String> {
    let file: ExpectFile = toml::from_str(text).map_err(|e| e.to_string())?;
    for entry in &file.allow {
        let reason = entry.reason.to_lowercase();
        if reason.trim().is_empty() || REJECTED_REASONS.iter().any(|word| reason.contains(word)) {
            return Err(format!(
                "`{}`: \"{}\" is not an acceptable reason",
                entry.test, entry.reason
            ));
        }
        if entry.issue.is_none() && entry.passes_in.is_none() {
            return Err(format!("`{}` needs `issue` or `passes_in`", entry.test));
        }
    }
    Ok(file.allow)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_needs_a_reason_and_an_expiry_condition() {
        #[rustfmt::skip] // columns
        let table = [
            ("reason = \"not served\"\nissue = 5",              true),
            ("reason = \"one node\"\npasses_in = \"other\"",    true),
            ("reason = \"not served\"",                         false),
            ("reason = \"flaky\"\nissue = 5",                   false),
            ("reason = \"\"\nissue = 5",                        false),
            ("reason = \"x\"\nissue = 5\nother = 1",            false),
        ];
        for (rest, is_valid) in table {
            let parsed = parse(&format!("[[allow]]\ntest = \"t\"\n{rest}"));
            assert_eq!(parsed.is_ok(), is_valid, "{rest}: {parsed:?}");
        }
    }
}
