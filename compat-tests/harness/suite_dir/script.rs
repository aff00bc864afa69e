//! Runs a suite's `run.sh TARGET` and parses its result lines: `PASS name`,
//! `FAIL name -- reason` and `SKIP name -- reason`. The script's environment provides what
//! `support/env` exports, the tier, a seed, a scratch directory and `$BROKER_CTL`
//! (see `broker::control`).

use super::SuiteDir;
use crate::context::RunContext;
use crate::verdict::{TestResult, Verdict};
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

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
        let mut child = self.spawn()?;
        let lines = stream_stdout_lines(&mut child);
        let deadline = Instant::now() + self.timeout;
        let mut tests = Vec::new();
        loop {
            let should_stop =
                match lines.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                    Ok(line) => {
                        let Some(test) = parse_result_line(&line) else { continue };
                        tests.push(test);
                        tests.last().is_some_and(&mut stop)
                    }
                    Err(mpsc::RecvTimeoutError::Disconnected) => break,
                    Err(mpsc::RecvTimeoutError::Timeout) => {
                        let reason = format!("timed out after {:?}", self.timeout);
                        tests.push(TestResult::fail("run.sh", reason));
                        true
                    }
                };
            if should_stop {
                kill_process_group(&mut child);
                return Ok(tests);
            }
        }
        let status = child.wait().map_err(|e| e.to_string())?;
        if !status.success() && tests.iter().all(|t| t.verdict != Verdict::Fail) {
            tests.push(TestResult::fail(
                "run.sh",
                format!("exited with {status}; {}", self.log_tail()),
            ));
        }
        Ok(tests)
    }

    pub fn scratch_dir(&self) -> Result<std::path::PathBuf, String> {
        self.context.scratch_dir(&format!("{}-{}", self.suite_dir.name, self.label))
    }

    fn spawn(&self) -> Result<Child, String> {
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
            .stderr(log)
            .process_group(0);
        command.spawn().map_err(|e| format!("{script:?}: {e}"))
    }

    fn log_tail(&self) -> String {
        let path = self.scratch_dir().map(|s| s.join("stderr")).unwrap_or_default();
        let log = std::fs::read_to_string(path).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(5)..].join(" | ")
    }
}

/// Kills the script and every process that it started.
fn kill_process_group(child: &mut Child) {
    let group = format!("-{}", child.id());
    let _ = Command::new("kill").args(["-KILL", "--", &group]).status();
    let _ = child.wait();
}

fn stream_stdout_lines(child: &mut Child) -> mpsc::Receiver<String> {
    let (sender, receiver) = mpsc::channel();
    if let Some(stdout) = child.stdout.take() {
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).lines() {
                let Ok(line) = line else { break };
                if sender.send(line).is_err() {
                    break;
                }
            }
        });
    }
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
