//! Runs other programs: any command, and the Python scripts that use confluent-kafka.

use crate::context::RunContext;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// Only a failing test waits this long.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(120);

/// A program that runs until this is dropped, with its stdout in a file.
pub struct RunningCommand {
    child: Child,
    output: PathBuf,
}

impl RunningCommand {
    pub fn start(mut command: Command, output: PathBuf) -> Result<Self, String> {
        let file = std::fs::File::create(&output).map_err(|e| format!("{output:?}: {e}"))?;
        command.stdin(Stdio::null()).stdout(file).stderr(Stdio::null());
        Ok(Self { child: command.spawn().map_err(|e| format!("{command:?}: {e}"))?, output })
    }

    /// Waits until `check` accepts what the program has printed, or returns its last error.
    pub fn wait_for(mut self, check: impl Fn(&str) -> Result<(), String>) -> Result<(), String> {
        let deadline = Instant::now() + OUTPUT_TIMEOUT;
        loop {
            let is_over = !matches!(self.child.try_wait(), Ok(None)) || Instant::now() > deadline;
            let printed = std::fs::read(&self.output).map_err(|e| e.to_string())?;
            match check(&String::from_utf8_lossy(&printed)) {
                Err(_) if !is_over => std::thread::sleep(Duration::from_millis(200)),
                result => return result,
            }
        }
    }
}

impl Drop for RunningCommand {
    fn drop(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}

pub fn find_python(context: &RunContext) -> Result<PathBuf, String> {
    let venv = format!("confluent-kafka-{}", context.pin("CONFLUENT_KAFKA")?);
    let python = context.cache_dir.join(venv).join("bin/python");
    if python.exists() { Ok(python) } else { Err(format!("{python:?} is missing: run setup")) }
}

/// Runs a command and returns its stdout. On failure, the error holds the end of its stderr.
pub fn capture_stdout(mut command: Command) -> Result<String, String> {
    let output = command.output().map_err(|e| format!("{command:?}: {e}"))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).to_string();
    if output.status.success() {
        return Ok(text(&output.stdout));
    }
    let stderr = text(&output.stderr);
    let lines: Vec<&str> = stderr.lines().filter(|l| !l.starts_with("SLF4J")).collect();
    Err(lines[lines.len().saturating_sub(5)..].join(" | "))
}

/// Builds the command for a Python script. `path` is relative to `compat-tests`.
pub fn script_command(
    context: &RunContext,
    path: &str,
    arguments: &[&str],
) -> Result<Command, String> {
    let mut command = Command::new(find_python(context)?);
    command.arg(context.root_dir.join(path)).args(arguments).stdin(Stdio::null());
    Ok(command)
}
