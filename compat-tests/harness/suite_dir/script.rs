//! Runs a suite's `run.sh TARGET` and parses its result lines: `PASS name`,
//! `FAIL name -- reason` and `SKIP name -- reason`. The script's environment provides what
//! `support/env` exports, the tier, a seed, a scratch directory and `$BROKER_CTL`
//! (see `broker::control`).

use super::SuiteDir;
use crate::broker::last_lines;
use crate::context::RunContext;
use crate::process_group::ProcessGroup;
use crate::verdict::{TestResult, Verdict};
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

enum ScriptEvent {
    Test(TestResult),
    Exit(ExitStatus),
}

pub struct Script<'a> {
    pub context: &'a RunContext,
    pub suite_dir: &'a SuiteDir,
    /// The first argument: a broker's address, or what the script is to start.
    pub target: String,
    pub extra_args: Vec<String>,
    pub broker_ctl: String,
    /// The suffix of the scratch directory's name.
    pub label: String,
    pub timeout: Duration,
}

impl<'a> Script<'a> {
    /// A script with the suite's time limit, no further argument and no broker to control.
    pub fn new(
        context: &'a RunContext,
        suite_dir: &'a SuiteDir,
        label: &str,
        target: String,
    ) -> Script<'a> {
        Script {
            context,
            suite_dir,
            target,
            extra_args: Vec::new(),
            broker_ctl: "false".into(),
            label: label.into(),
            timeout: suite_dir.timeout,
        }
    }

    /// Runs the script until it exits, times out, or prints a result for which `stop` returns true.
    pub fn run(
        &self,
        mut stop: impl FnMut(&TestResult) -> bool,
    ) -> Result<Vec<TestResult>, String> {
        let name = &self.suite_dir.name;
        let failure_marker = self.context.cache_dir.join("failed").join(name);
        if let Ok(reason) = std::fs::read_to_string(&failure_marker) {
            return Ok(vec![TestResult::fail(
                "setup",
                format!("{name} could not be installed: {reason}"),
            )]);
        }
        let group = ProcessGroup::new()?;
        let events = watch(self.spawn(&group)?);
        let deadline = Instant::now() + self.timeout;
        let mut tests = Vec::new();
        while let Some(time_left) = deadline.checked_duration_since(Instant::now()) {
            match events.recv_timeout(time_left) {
                Ok(ScriptEvent::Test(test)) => tests.push(test),
                Ok(ScriptEvent::Exit(status)) => {
                    tests.extend(self.failure_of(status, &tests));
                    return Ok(tests);
                }
                Err(_) => break,
            }
            if tests.last().is_some_and(&mut stop) {
                return Ok(tests);
            }
        }
        tests.push(TestResult::fail("run.sh", format!("timed out after {:?}", self.timeout)));
        Ok(tests)
    }

    /// A failed test may be excused, so it must not hide a crash of its script.
    fn failure_of(&self, status: ExitStatus, tests: &[TestResult]) -> Option<TestResult> {
        match status.code() {
            Some(0) => None,
            Some(1) if tests.iter().any(|test| test.verdict == Verdict::Fail) => None,
            _ => Some(TestResult::fail(
                "run.sh",
                format!("exited with {status}; {}", self.log_tail()),
            )),
        }
    }

    pub fn scratch_dir(&self) -> Result<std::path::PathBuf, String> {
        self.context.scratch_dir(&format!("{}-{}", self.suite_dir.name, self.label))
    }

    fn spawn(&self, group: &ProcessGroup) -> Result<Child, String> {
        let scratch = self.scratch_dir()?;
        let log = std::fs::File::create(scratch.join("stderr")).map_err(|e| e.to_string())?;
        let script = self.suite_dir.path.join("run.sh");
        let mut command = Command::new(&script);
        command
            .arg(&self.target)
            .args(&self.extra_args)
            .args(&self.suite_dir.arguments)
            .current_dir(&self.suite_dir.path)
            .envs(self.context.pins())
            .env("REPOSITORY", self.context.repository_dir())
            .env("COMPAT_TESTS", &self.context.root_dir)
            .env("SUPPORT", self.context.root_dir.join("support"))
            .env("TIER", self.context.tier.name())
            .env("SEED", self.context.seed.to_string())
            .env("OTTLA_CACHE", &self.context.cache_dir)
            .env("KAFKA_LIBS", self.context.kafka_jars())
            .env("WORK", &scratch)
            .env("BROKER_CTL", &self.broker_ctl)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(log);
        group.spawn(&mut command).map_err(|e| format!("{script:?}: {e}"))
    }

    fn log_tail(&self) -> String {
        let path = self.scratch_dir().map(|s| s.join("stderr")).unwrap_or_default();
        let log = std::fs::read(path).unwrap_or_default();
        last_lines(&String::from_utf8_lossy(&log))
    }
}

fn watch(mut child: Child) -> mpsc::Receiver<ScriptEvent> {
    let (sender, receiver) = mpsc::channel();
    let stdout = BufReader::new(child.stdout.take().expect("stdout is piped"));
    std::thread::spawn(move || {
        let lines = stdout.split(b'\n').map_while(Result::ok);
        for test in lines.filter_map(|line| parse_result_line(&String::from_utf8_lossy(&line))) {
            let _ = sender.send(ScriptEvent::Test(test));
        }
        let _ = sender.send(ScriptEvent::Exit(child.wait().expect("the script is our child")));
    });
    receiver
}

fn parse_result_line(line: &str) -> Option<TestResult> {
    let (word, rest) = line.split_once(' ')?;
    let verdict = match word {
        "PASS" => Verdict::Pass,
        "FAIL" => Verdict::Fail,
        "SKIP" => Verdict::Skip,
        _ => return None,
    };
    let (name, detail) = rest.split_once(" -- ").unwrap_or((rest, ""));
    Some(TestResult { name: name.trim().into(), verdict, detail: detail.trim().into() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    /// Returns the names of the tests that fail in a script of these commands.
    fn failures(dir: &Path, commands: &str, timeout: Duration) -> Vec<String> {
        let mut context = RunContext::from_env().unwrap();
        context.work_dir = dir.into();
        std::os::unix::fs::symlink("/bin/sh", dir.join("run.sh")).unwrap();
        let arguments = vec![commands.to_owned()];
        let suite_dir = SuiteDir { path: dir.into(), arguments, timeout, ..SuiteDir::default() };
        let mut tests = Script::new(&context, &suite_dir, "", "-c".into()).run(|_| false).unwrap();
        tests.retain(|test| test.verdict == Verdict::Fail);
        tests.into_iter().map(|test| test.name).collect()
    }

    const PATIENCE: Duration = Duration::from_secs(600);

    #[test]
    fn a_failure_is_reported_whatever_its_bytes() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(failures(dir.path(), r"printf 'FAIL a -- \377\n'", PATIENCE), ["a"]);
    }

    #[test]
    fn a_failed_test_explains_only_the_exit_code_1() {
        let failures = |commands| failures(tempfile::tempdir().unwrap().path(), commands, PATIENCE);
        assert_eq!(failures("echo FAIL a; exit 1"), ["a"]);
        assert_eq!(failures("echo PASS a; exit 1"), ["run.sh"]);
        assert_eq!(failures("echo FAIL a; kill -KILL $$"), ["a", "run.sh"]);
    }

    #[test]
    fn the_time_limit_holds_after_stdout_is_closed() {
        let dir = tempfile::tempdir().unwrap();
        let timeout = Duration::from_millis(200);
        assert_eq!(failures(dir.path(), "exec >&-; sleep 20", timeout), ["run.sh"]);
    }

    #[test]
    fn nothing_outlives_a_script() {
        let dir = tempfile::tempdir().unwrap();
        let commands = "exec 9> lock; flock 9; (sleep 20; touch survivor) > /dev/null &";
        assert_eq!(failures(dir.path(), commands, PATIENCE), [""; 0]);
        let lock = std::fs::File::open(dir.path().join("lock")).unwrap();
        rustix::fs::flock(&lock, rustix::fs::FlockOperation::LockExclusive).unwrap();
        assert!(!dir.path().join("survivor").exists());
    }
}
