//! The standard output and error of a tool.

use std::fmt::{Arguments, Display};
use std::io::{self, BufWriter, Write};

use super::{ToolError, ToolResult};

/// Buffered standard output, for `writeln!(out, …)?`. The dispatcher flushes it at the end.
///
/// A reader that has seen enough, as `head` and `grep -q` do, is no failure. The rest of the output
/// is dropped and the tool goes on, since it may still have changes to make.
pub struct Output {
    stdout: BufWriter<io::Stdout>,
    ends_with_reader: bool,
}

impl Output {
    pub(super) fn stdout() -> Self {
        Self { stdout: BufWriter::with_capacity(64 << 10, io::stdout()), ends_with_reader: false }
    }

    /// For tools whose whole work is to print: a closed pipe ends them with exit code 0.
    pub fn end_with_reader(&mut self) {
        self.ends_with_reader = true;
    }

    pub fn write_fmt(&mut self, text: Arguments<'_>) -> ToolResult {
        self.stdout.write_fmt(text).or_else(|error| self.outcome_of(&error))
    }

    pub fn write_all(&mut self, bytes: &[u8]) -> ToolResult {
        self.stdout.write_all(bytes).or_else(|error| self.outcome_of(&error))
    }

    pub fn flush(&mut self) -> ToolResult {
        self.stdout.flush().or_else(|error| self.outcome_of(&error))
    }

    fn outcome_of(&self, error: &io::Error) -> ToolResult {
        match error.kind() {
            io::ErrorKind::BrokenPipe if self.ends_with_reader => Err(ToolError::Exit(0)),
            io::ErrorKind::BrokenPipe => Ok(()),
            _ => Err(ToolError::message(format!("Cannot write to standard output: {error}"))),
        }
    }

    /// Prints a line on stderr, after all that was written to stdout before it.
    pub fn warn(&mut self, line: impl Display) {
        // What cannot be written stays in the buffer, so the last flush reports it.
        let _ = self.stdout.flush();
        warn(line);
    }
}

/// Prints a line on stderr. Unlike `eprintln!` it does not panic when nobody reads.
pub fn warn(line: impl Display) {
    let _ = io::stderr().write_all(format!("{line}\n").as_bytes());
}
