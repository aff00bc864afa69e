//! `NAME.tests`: the names of a suite's tests, one on each line, where no recording of Kafka has
//! them. Without it, a test that vanishes would go unnoticed. `run --update-tests` writes it.

use super::SuiteDir;
use crate::verdict::{TestResult, Verdict};
use std::collections::BTreeMap;
use std::path::PathBuf;

pub const EXTENSION: &str = "tests";
/// Stands before a test that may be skipped.
const SKIP_MARK: &str = "SKIP ";

fn path(suite_dir: &SuiteDir) -> PathBuf {
    suite_dir.path.join(format!("{}.{EXTENSION}", suite_dir.name))
}

pub fn load(suite_dir: &SuiteDir) -> Result<BTreeMap<String, Verdict>, String> {
    let path = path(suite_dir);
    let text = std::fs::read_to_string(&path).map_err(|error| {
        let name = &suite_dir.name;
        format!("{path:?}: {error}; run `compat-tests/run --update-tests --only {name}`")
    })?;
    let entries = text.lines().map(|line| match line.strip_prefix(SKIP_MARK) {
        Some(name) => (name.to_owned(), Verdict::Skip),
        None => (line.to_owned(), Verdict::Pass),
    });
    Ok(entries.collect())
}

/// A test that has failed is listed as one that must pass. It may have kept others from running,
/// so then no name is removed.
pub fn write(suite_dir: &SuiteDir, tests: &[TestResult]) -> Result<(), String> {
    if let Some(broken) = tests.iter().find(|test| test.is_script_failure()) {
        return Err(format!("{}: {}", broken.name, broken.detail));
    }
    if tests.is_empty() {
        return Err("no test ran".into());
    }
    let mut entries = BTreeMap::new();
    if tests.iter().any(|test| test.verdict == Verdict::Fail) {
        entries = load(suite_dir).unwrap_or_default();
    }
    entries.extend(tests.iter().map(|test| (test.name.clone(), test.verdict)));
    let lines = entries.iter().map(|(name, verdict)| match verdict {
        Verdict::Skip => format!("{SKIP_MARK}{name}\n"),
        Verdict::Pass | Verdict::Fail => format!("{name}\n"),
    });
    let mut lines = Vec::from_iter(lines);
    lines.sort();
    let path = path(suite_dir);
    std::fs::write(&path, lines.concat()).map_err(|e| format!("{path:?}: {e}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_never_listed_as_expected_and_a_broken_script_changes_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let suite_dir = SuiteDir { path: folder.path().into(), ..SuiteDir::default() };
        assert!(load(&suite_dir).unwrap_err().contains("--update-tests"));

        write(&suite_dir, &[TestResult::fail("a", "why"), TestResult::skip("b", "why")]).unwrap();
        write(&suite_dir, &[TestResult::fail("run.sh", "timed out")]).unwrap_err();
        write(&suite_dir, &[]).unwrap_err();
        write(&suite_dir, &[TestResult::fail("a", "and so `b` did not run")]).unwrap();
        let expected = [("a".to_owned(), Verdict::Pass), ("b".to_owned(), Verdict::Skip)];
        assert_eq!(load(&suite_dir), Ok(expected.into()));
    }
}
