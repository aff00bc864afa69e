//! The standard output and error of a tool.

use std::fmt::{Arguments, Display};
use std::io::{self, BufWriter, Write};

use super::{ToolError, ToolResult};

/// Buffered standard output, for `writeln!(out, …)?`. The dispatcher flushes it at the end.
///
/// A broken pipe, as after `head` or `grep -q`, is not an error. The remaining output is dropped
/// and the tool continues, since it may still have changes to apply.
pub struct Output {
    stdout: BufWriter<io::Stdout>,
    exits_on_broken_pipe: bool,
}

impl Output {
    pub(super) fn stdout() -> Self {
        Self {
            stdout: BufWriter::with_capacity(64 << 10, io::stdout()),
            exits_on_broken_pipe: false,
        }
    }

    /// Makes a broken pipe end the tool with exit code 0. This suits tools that only print.
    pub fn exit_on_broken_pipe(&mut self) {
        self.exits_on_broken_pipe = true;
    }

    pub fn write_fmt(&mut self, text: Arguments<'_>) -> ToolResult {
        self.stdout.write_fmt(text).or_else(|error| self.handle_write_error(&error))
    }

    pub fn write_all(&mut self, bytes: &[u8]) -> ToolResult {
        self.stdout.write_all(bytes).or_else(|error| self.handle_write_error(&error))
    }

    pub fn flush(&mut self) -> ToolResult {
        self.stdout.flush().or_else(|error| self.handle_write_error(&error))
    }

    fn handle_write_error(&self, error: &io::Error) -> ToolResult {
        match error.kind() {
            io::ErrorKind::BrokenPipe if self.exits_on_broken_pipe => Err(ToolError::Exit(0)),
            io::ErrorKind::BrokenPipe => Ok(()),
            _ => Err(ToolError::message(format!("Cannot write to standard output: {error}"))),
        }
    }

    /// Flushes stdout, then prints a line to stderr.
    pub fn warn(&mut self, line: impl Display) {
        // Unwritten output stays in the buffer, so the final flush reports the error.
        let _ = self.stdout.flush();
        warn(line);
    }
}

/// Prints a line to stderr. Unlike `eprintln!`, it does not panic on a broken pipe.
pub fn warn(line: impl Display) {
    let _ = io::stderr().write_all(format!("{line}\n").as_bytes());
}

/// Writes a line to stderr in the log format of Kafka's tools.
pub fn log(level: &str, message: impl Display) {
    warn(format!("[{}] {level} {message}", jiff::ZonedDateTime::now().strftime("%F %T,%3f")));
}
