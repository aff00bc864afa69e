//! The standard output and error of a tool.

use std::fmt::{Arguments, Display};
use std::io::{self, BufWriter, IsTerminal, Write};

use super::{ToolError, ToolResult};

/// A writable pipe has a free page. This is half of it, which leaves room to finish a line.
const PIPE_ROOM_BYTES: usize = 2048;

/// Buffered standard output, for `writeln!(out, …)?`. The dispatcher flushes it at the end.
///
/// A broken pipe, as after `head` or `grep -q`, is not an error. The remaining output is dropped
/// and the tool continues, since it may still have changes to apply.
pub struct Output {
    stdout: BufWriter<io::Stdout>,
    exits_on_broken_pipe: bool,
    unflushed_bytes: usize,
}

impl Output {
    pub(super) fn stdout() -> Self {
        Self {
            stdout: BufWriter::with_capacity(64 << 10, io::stdout()),
            exits_on_broken_pipe: false,
            unflushed_bytes: 0,
        }
    }

    /// Makes a broken pipe end the tool with exit code 0. This suits tools that only print.
    pub fn exit_on_broken_pipe(&mut self) {
        self.exits_on_broken_pipe = true;
    }

    pub fn write_fmt(&mut self, text: Arguments<'_>) -> ToolResult {
        self.write_all(text.to_string().as_bytes())
    }

    pub fn write_all(&mut self, bytes: &[u8]) -> ToolResult {
        self.unflushed_bytes += bytes.len();
        // A console on Windows refuses what is not UTF-8.
        let text = (cfg!(windows) && self.stdout.get_ref().is_terminal())
            .then(|| String::from_utf8_lossy(bytes));
        let bytes = text.as_ref().map_or(bytes, |it| it.as_bytes());
        self.stdout.write_all(bytes).or_else(|error| self.handle_write_error(&error))
    }

    pub fn flush(&mut self) -> ToolResult {
        self.unflushed_bytes = 0;
        self.stdout.flush().or_else(|error| self.handle_write_error(&error))
    }

    pub fn unflushed_bytes(&self) -> usize {
        self.unflushed_bytes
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

/// How much can be written to `sink` now without waiting for its reader.
#[cfg(unix)]
pub fn room_bytes(sink: &impl std::os::fd::AsFd) -> usize {
    use rustix::event::{PollFd, PollFlags, Timespec, poll};
    match poll(&mut [PollFd::new(sink, PollFlags::OUT)], Some(&Timespec::default())) {
        Ok(1..) => PIPE_ROOM_BYTES,
        _ => 0,
    }
}

/// Windows cannot poll a pipe, so a write may wait for the reader there.
#[cfg(windows)]
pub fn room_bytes(_: &io::Stdout) -> usize {
    PIPE_ROOM_BYTES
}

/// Prints a line to stderr. Unlike `eprintln!`, it does not panic on a broken pipe.
pub fn warn(line: impl Display) {
    let _ = io::stderr().write_all(format!("{line}\n").as_bytes());
}

/// Writes a line to stderr in the log format of Kafka's tools.
pub fn log(level: &str, message: impl Display) {
    warn(format!("[{}] {level} {message}", jiff::ZonedDateTime::now().strftime("%F %T,%3f")));
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn a_pipe_takes_what_it_has_room_for_until_it_is_full() {
        let (_reader, mut writer) = io::pipe().unwrap();
        rustix::io::ioctl_fionbio(&writer, true).unwrap();
        assert!(room_bytes(&writer) > 0);
        while let bytes @ 1.. = room_bytes(&writer) {
            writer.write_all(&vec![0; bytes]).unwrap();
        }
        assert_eq!(writer.write(&vec![0; 1 << 16]).unwrap_err().kind(), io::ErrorKind::WouldBlock);
    }
}
