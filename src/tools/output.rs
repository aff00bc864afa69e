//! The standard output and error of a tool.

use std::fmt::{Arguments, Display};
use std::io::{self, BufWriter, Write};

use super::{ToolError, ToolResult};

/// Buffered standard output, for `writeln!(out, …)?`. The dispatcher flushes it at the end.
pub struct Output(BufWriter<io::Stdout>);

impl Output {
    pub(super) fn stdout() -> Self {
        Self(BufWriter::with_capacity(64 << 10, io::stdout()))
    }

    pub fn write_fmt(&mut self, text: Arguments<'_>) -> ToolResult {
        self.0.write_fmt(text).map_err(write_failure)
    }

    pub fn write_all(&mut self, bytes: &[u8]) -> ToolResult {
        self.0.write_all(bytes).map_err(write_failure)
    }

    pub fn flush(&mut self) -> ToolResult {
        self.0.flush().map_err(write_failure)
    }

    /// Prints a line on stderr, after all that was written to stdout before it.
    pub fn warn(&mut self, line: impl Display) {
        // What cannot be written stays in the buffer, so the last flush reports it.
        let _ = self.0.flush();
        warn(line);
    }
}

/// Prints a line on stderr. Unlike `eprintln!` it does not panic when nobody reads.
pub fn warn(line: impl Display) {
    let _ = io::stderr().write_all(format!("{line}\n").as_bytes());
}

/// A reader that has seen enough, as `head` and `grep -q` do, is no failure of the tool.
fn write_failure(error: io::Error) -> ToolError {
    match error.kind() {
        io::ErrorKind::BrokenPipe => ToolError::Exit(0),
        _ => ToolError::message(format!("Cannot write to standard output: {error}")),
    }
}
