//! Runs other programs: any command, and the Python scripts that use confluent-kafka.

use crate::context::RunContext;
use std::path::PathBuf;
use std::process::{Command, Stdio};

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
