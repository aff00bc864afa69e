//! Writes lines to stdout or stderr from a background thread, so that a stalled reader cannot block
//! the broker.
//!
//! tracing-appender is not used for three reasons. Its shutdown prints to stdout when the reader is
//! stalled, which hangs or panics. An abort loses the line that explains it. And its queue is
//! bounded in lines, not in bytes.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::os::{OutputStream, write_all};
use crate::common::lock;

const QUEUE_BYTES_MAX: usize = 1 << 20;
/// The memory that a queued line needs in addition to its text.
const LINE_OVERHEAD_BYTES: usize = size_of::<Vec<u8>>();
/// Pipe writes up to this size (`PIPE_BUF`) are atomic, so lines of different processes do not
/// interleave.
const ATOMIC_WRITE_BYTES: usize = 4096;
/// How long a caller waits for a reader that has kept up so far.
const WRITE_TIMEOUT: Duration = Duration::from_millis(50);

/// A line writer that drops lines instead of blocking on a stalled reader. Clones share one queue.
#[derive(Clone)]
pub struct BackgroundWriter(Arc<LineChannel>);

#[derive(Default)]
struct LineChannel {
    queue: Mutex<LineQueue>,
    line_queued: Condvar,
    lines_written: Condvar,
}

#[derive(Default)]
struct LineQueue {
    lines: VecDeque<Vec<u8>>,
    /// The size of `lines`, including [`LINE_OVERHEAD_BYTES`] for each.
    size_bytes: usize,
    /// Running totals. A line is completed once it has been written or its write has failed.
    enqueued_lines: u64,
    completed_lines: u64,
    /// The number of dropped lines that have not been reported yet. Until they are, all new lines
    /// are dropped too, so that the log has a single gap and the report marks its position.
    dropped_lines: u64,
    /// Set when a wait has timed out. Callers then stop waiting until the queue has drained.
    is_reader_slow: bool,
}

impl LineQueue {
    fn has_capacity_for(&self, line: &[u8]) -> bool {
        self.lines.is_empty()
            || self.size_bytes + line.len() + LINE_OVERHEAD_BYTES <= QUEUE_BYTES_MAX
    }

    fn is_drained(&self) -> bool {
        self.completed_lines == self.enqueued_lines && self.dropped_lines == 0
    }
}

impl BackgroundWriter {
    /// Spawns the writer thread.
    ///
    /// Once the queue has drained, `report_dropped` is called with the number of lines that were
    /// dropped. Anything that it writes appears at the position of the gap.
    pub fn new(
        name: &str,
        mut stream: impl OutputStream + Send + 'static,
        report_dropped: impl Fn(u64) + Send + 'static,
    ) -> io::Result<Self> {
        let channel = Arc::new(LineChannel::default());
        let thread_channel = channel.clone();
        let run = move || thread_channel.run_writer(&mut stream, &report_dropped);
        let builder = std::thread::Builder::new().name(name.to_owned()).stack_size(256 << 10);
        builder.spawn(run).map(|_| Self(channel))
    }

    /// Queues `line`, which includes its newline. If the queue stays full, the line is dropped and
    /// counted.
    pub fn write(&self, line: &[u8]) {
        drop(self.0.enqueue(line));
    }

    /// Like [`Self::write`], but waits until the line is written unless the reader is slow. Use it
    /// for lines that may be the last before the process exits.
    pub fn write_through(&self, line: &[u8]) {
        let queue = self.0.enqueue(line);
        let line_number = queue.enqueued_lines;
        drop(self.0.wait_briefly(queue, |queue| queue.completed_lines >= line_number));
    }

    /// Waits until all queued lines are written, for at most `timeout`.
    pub fn flush(&self, timeout: Duration) {
        let should_wait = |queue: &mut LineQueue| !queue.is_drained();
        drop(self.0.lines_written.wait_timeout_while(lock(&self.0.queue), timeout, should_wait));
    }
}

impl LineChannel {
    fn enqueue(&self, line: &[u8]) -> MutexGuard<'_, LineQueue> {
        let mut queue = lock(&self.queue);
        if queue.dropped_lines == 0 {
            queue = self.wait_briefly(queue, |queue| queue.has_capacity_for(line));
        }
        if queue.dropped_lines > 0 || !queue.has_capacity_for(line) {
            queue.dropped_lines += 1;
            return queue;
        }
        queue.size_bytes += line.len() + LINE_OVERHEAD_BYTES;
        queue.lines.push_back(line.to_vec());
        queue.enqueued_lines += 1;
        self.line_queued.notify_one();
        queue
    }

    /// Waits up to [`WRITE_TIMEOUT`] for `condition`, unless the reader is known to be slow.
    fn wait_briefly<'a>(
        &self,
        queue: MutexGuard<'a, LineQueue>,
        condition: impl Fn(&LineQueue) -> bool,
    ) -> MutexGuard<'a, LineQueue> {
        let should_wait = |queue: &mut LineQueue| !queue.is_reader_slow && !condition(queue);
        let result = self.lines_written.wait_timeout_while(queue, WRITE_TIMEOUT, should_wait);
        let (mut queue, wait) = result.unwrap_or_else(PoisonError::into_inner);
        if wait.timed_out() {
            queue.is_reader_slow = true;
            self.lines_written.notify_all();
        }
        queue
    }

    /// The main loop of the writer thread.
    fn run_writer(&self, stream: &mut impl OutputStream, report_dropped: &impl Fn(u64)) {
        let mut bytes = Vec::new();
        let mut failed_lines = 0;
        loop {
            let lines = self.next_chunk(&mut bytes, report_dropped);
            // Failed writes (a closed pipe, a full disk) are reported as dropped lines once a write
            // succeeds again.
            match write_all(stream, &bytes) {
                Ok(()) => lock(&self.queue).dropped_lines += std::mem::take(&mut failed_lines),
                Err(_) => failed_lines += lines,
            }
            lock(&self.queue).completed_lines += lines;
            self.lines_written.notify_all();
        }
    }

    /// Waits for lines, moves as many as fit one atomic write into `bytes`, and returns their
    /// number.
    fn next_chunk(&self, bytes: &mut Vec<u8>, report_dropped: &impl Fn(u64)) -> u64 {
        bytes.clear();
        let mut queue = lock(&self.queue);
        while queue.lines.is_empty() {
            if queue.dropped_lines > 0 {
                let dropped_lines = std::mem::take(&mut queue.dropped_lines);
                // Disable waiting: the callback writes to this queue, and this thread must not wait
                // for itself.
                queue.is_reader_slow = true;
                drop(queue);
                report_dropped(dropped_lines);
                self.lines_written.notify_all();
                queue = lock(&self.queue);
                continue;
            }
            queue.is_reader_slow = false;
            queue = self.line_queued.wait(queue).unwrap_or_else(PoisonError::into_inner);
        }
        let mut lines = 0;
        while let Some(line) = queue.lines.pop_front() {
            if !bytes.is_empty() && bytes.len() + line.len() > ATOMIC_WRITE_BYTES {
                queue.lines.push_front(line);
                break;
            }
            queue.size_bytes -= line.len() + LINE_OVERHEAD_BYTES;
            bytes.extend_from_slice(&line);
            lines += 1;
        }
        lines
    }
}

#[cfg(test)]
#[path = "background_writer_tests.rs"]
mod tests;
