//! `results.json`: each suite's latest result, and the build of Ottla that gave it.

use crate::context::{RunContext, SEEDS_PER_ROUND};
use crate::report::ReportRow;
use crate::verdict::Reasons;
use jiff::{Timestamp, Unit};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;
use std::process::Command;

const FILE_NAME: &str = "results.json";
const DIRTY_SUFFIX: &str = "-dirty";

/// What `ottla --version` prints.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Build {
    pub version: String,
    /// Has further words if the sources were not those of a commit.
    pub commit: String,
}

impl Build {
    /// The binary's build. It counts as dirty also if the tests are not those of its commit.
    pub fn under_test(context: &RunContext) -> Result<Build, String> {
        let mut build = Build::of(&context.binary)?;
        if build.is_of_a_commit() && !build.is_current(context) {
            build.commit += DIRTY_SUFFIX;
        }
        Ok(build)
    }

    /// Returns this build, as dirty if the binary or the tests have changed since.
    pub fn recheck(&self, context: &RunContext) -> Build {
        let mut build = self.clone();
        if build.is_of_a_commit() && Build::under_test(context).as_ref() != Ok(self) {
            build.commit += DIRTY_SUFFIX;
        }
        build
    }

    fn of(binary: &Path) -> Result<Build, String> {
        let output = Command::new(binary).arg("--version").output();
        let output = output.map_err(|e| format!("{binary:?}: {e}"))?;
        let text = String::from_utf8_lossy(&output.stdout);
        Build::parse(&text).ok_or(format!("{binary:?} names no commit in `{}`", text.trim()))
    }

    fn parse(text: &str) -> Option<Build> {
        let words = text.trim().strip_prefix("ottla ")?.strip_suffix(')')?;
        let (version, commit) = words.split_once(" (")?;
        Some(Build { version: version.into(), commit: commit.into() })
    }

    pub fn is_of_a_commit(&self) -> bool {
        self.commit.bytes().all(|byte| byte.is_ascii_hexdigit())
    }

    /// Whether the checkout still has the files of this build's commit, apart from the results.
    pub fn is_current(&self, context: &RunContext) -> bool {
        let lists_nothing = |arguments: &[&str]| {
            let mut git = Command::new("git");
            git.current_dir(context.repository_dir()).args(arguments);
            git.args([":!docs/reference/compatibility.md", ":!compat-tests/results.*"]);
            git.output().is_ok_and(|output| output.status.success() && output.stdout.is_empty())
        };
        self.is_of_a_commit()
            && lists_nothing(&["diff", "--shortstat", &self.commit, "--"])
            && lists_nothing(&["ls-files", "--others", "--exclude-standard", "compat-tests"])
    }
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct SuiteResult {
    #[serde(flatten)]
    pub build: Build,
    /// When it ended, in RFC 3339 and UTC, so that the texts sort by time.
    pub time: String,
    pub seconds: u64,
    pub passed: usize,
    pub failed: usize,
    #[serde(default, skip_serializing_if = "Reasons::is_empty")]
    pub skipped: Reasons,
    #[serde(default, skip_serializing_if = "Reasons::is_empty")]
    pub excused: Reasons,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seeds: Option<Range<u64>>,
    /// The first seeds of the rounds that have failed, in any run, and have not passed since.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub failed_seeds: BTreeSet<u64>,
}

impl SuiteResult {
    /// Other seeds say nothing about a round that has failed, so it counts until it is repeated.
    fn carry_failed_seeds(&mut self, earlier: BTreeSet<u64>) {
        self.failed_seeds = earlier;
        let rounds = self.seeds.clone().unwrap_or_default().step_by(SEEDS_PER_ROUND as usize);
        for seed in rounds.clone() {
            self.failed_seeds.remove(&seed);
        }
        // A search ends with its first failure.
        if self.failed > 0 {
            self.failed_seeds.extend(rounds.last());
        }
        self.failed = self.failed.max(self.failed_seeds.len());
    }
}

#[derive(Default, Serialize, Deserialize)]
pub struct Results(pub BTreeMap<String, SuiteResult>);

impl Results {
    pub fn load(dir: &Path) -> Result<Results, String> {
        let path = dir.join(FILE_NAME);
        let text = std::fs::read_to_string(&path).map_err(|e| format!("{path:?}: {e}"))?;
        serde_json::from_str(&text).map_err(|e| format!("{path:?}: {e}"))
    }

    /// Returns a suite's latest result, if that is a pass.
    pub fn pass_of(&self, suite: &str) -> Option<&SuiteResult> {
        self.0.get(suite).filter(|result| result.failed == 0)
    }

    /// Enters a suite's result as soon as it is known, so that an interrupted run can be resumed.
    pub fn record(dir: &Path, build: &Build, row: &ReportRow) -> Result<(), String> {
        let mut result = SuiteResult {
            build: build.clone(),
            time: Timestamp::now().round(Unit::Second).map_err(|e| e.to_string())?.to_string(),
            seconds: row.elapsed.as_secs(),
            passed: row.tally.passed,
            failed: row.tally.problems.len(),
            skipped: row.tally.skipped.clone(),
            excused: row.tally.excused.clone(),
            seeds: row.seeds.clone(),
            failed_seeds: BTreeSet::new(),
        };
        // Other workers, and other shards on this machine, write the same file.
        let lock = std::fs::File::open(dir).map_err(|e| format!("{dir:?}: {e}"))?;
        rustix::fs::flock(&lock, rustix::fs::FlockOperation::LockExclusive)
            .map_err(|e| format!("{dir:?}: {e}"))?;
        let mut results = Results::load(dir)?;
        let earlier = results.0.remove(&row.suite).unwrap_or_default();
        result.carry_failed_seeds(earlier.failed_seeds);
        results.0.insert(row.suite.clone(), result);
        let text = serde_json::to_string_pretty(&results).map_err(|e| e.to_string())? + "\n";
        let path = dir.join(FILE_NAME);
        let draft = path.with_extension("part");
        std::fs::write(&draft, text).map_err(|e| format!("{draft:?}: {e}"))?;
        std::fs::rename(&draft, &path).map_err(|e| format!("{path:?}: {e}"))
    }

    /// Says why a suite's result does not allow releasing `version`, if it does not.
    pub fn obstacle_to_release(&self, suite: &str, version: &str) -> Option<String> {
        let Some(result) = self.0.get(suite) else { return Some("has no result".into()) };
        let build = &result.build;
        if let Some(seed) = result.failed_seeds.first() {
            Some(format!("must pass with --first-seed {seed}, where it has failed"))
        } else if result.failed > 0 {
            Some(format!("failed on {}", build.commit))
        } else if !build.is_of_a_commit() {
            Some(format!("ran on `{}`, which is no commit", build.commit))
        } else if release_of(&build.version) != release_of(version) {
            Some(format!("last ran on version {}", build.version))
        } else {
            None
        }
    }
}

/// The builds of 0.4.0-dev lead to the release 0.4.0.
fn release_of(version: &str) -> &str {
    version.split_once('-').map_or(version, |(release, _)| release)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verdict::{Tally, TestResult};

    #[test]
    fn a_release_needs_a_latest_pass_on_a_commit_of_its_version() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(FILE_NAME), "{}").unwrap();
        let obstacle = || Results::load(dir.path()).unwrap().obstacle_to_release("kcat", "0.4.0");
        assert_eq!(obstacle().as_deref(), Some("has no result"));
        #[rustfmt::skip] // columns
        let table = [
            ("ottla 0.4.0-dev (ab12)\n",   Ok(()),            None),
            ("ottla 0.4.0 (ab12)\n",       Err("why".into()), Some("failed on ab12")),
            ("ottla 0.4.0 (ab12-dirty)\n", Ok(()),            Some("ran on `ab12-dirty`, which is no commit")),
            ("ottla 0.3.1 (ab12)\n",       Ok(()),            Some("last ran on version 0.3.1")),
        ];
        for (version, result, expected) in table {
            let tally = Tally::of(&[TestResult::new("t", result)]);
            let row = ReportRow { suite: "kcat".into(), tally, ..ReportRow::default() };
            Results::record(dir.path(), &Build::parse(version).unwrap(), &row).unwrap();
            assert_eq!(obstacle().as_deref(), expected, "{version}");
        }
    }

    #[test]
    fn a_failed_round_stays_recorded_until_its_seeds_pass() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(FILE_NAME), "{}").unwrap();
        let has_passed_after = |commit: &str, seeds, result| {
            let tally = Tally::of(&[TestResult::new("t", result)]);
            let row = ReportRow { tally, seeds, ..ReportRow::default() };
            let build = Build { commit: commit.into(), ..Build::default() };
            Results::record(dir.path(), &build, &row).unwrap();
            Results::load(dir.path()).unwrap().pass_of(&row.suite).is_some()
        };
        assert!(!has_passed_after("a", Some(0..200), Err("why".into())));
        assert!(!has_passed_after("a", Some(150..250), Ok(())));
        assert!(!has_passed_after("b", None, Err("the build failed".into())));
        assert!(!has_passed_after("c", Some(200..300), Ok(())));
        assert!(!has_passed_after("c", Some(900..1000), Err("why".into())));
        assert!(!has_passed_after("d", Some(100..200), Ok(())));
        assert!(has_passed_after("d", Some(800..1100), Ok(())));
    }

    #[test]
    fn a_checkout_with_an_untracked_test_is_not_that_of_its_commit() {
        let dir = tempfile::tempdir().unwrap();
        let mut context = RunContext::from_env().unwrap();
        context.root_dir = dir.path().join("compat-tests");
        // The id of the empty tree serves as the commit, which would need an author.
        let script = "mkdir compat-tests && git init --quiet && git write-tree";
        let output = Command::new("sh").args(["-c", script]).current_dir(&dir).output().unwrap();
        let commit = String::from_utf8(output.stdout).unwrap().trim().to_owned();
        let build = Build { commit, ..Build::default() };
        assert!(build.is_current(&context));
        std::fs::write(context.root_dir.join("expect.toml"), "").unwrap();
        assert!(!build.is_current(&context));
    }
}
