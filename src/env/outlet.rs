//! Standard output and error. Whether anybody reads them is not ours to say: who writes a line goes
//! on, a thread of its own brings it there.
//!
//! tracing-appender does the same for logs, but not this: its end prints to stdout when the reader is
//! stuck, so that it hangs or panics there; an abort loses the line that says why; and its queue
//! counts lines, not bytes.

use std::collections::VecDeque;
use std::io;
use std::os::fd::AsFd;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;

/// Bytes that may wait for the reader.
const QUEUE_BYTES_MAX: usize = 1 << 20;
/// What a line costs beside its bytes.
const LINE_OVERHEAD_BYTES: usize = size_of::<Vec<u8>>();
/// A pipe takes as much whole or not at all, so that the lines of several processes do not mix.
const ATOMIC_WRITE_BYTES: usize = 4096;
/// How long a writer waits for a reader that has kept up until now.
const WRITE_TIMEOUT: Duration = Duration::from_millis(50);

/// A stream of lines that holds nobody up. Cloning shares it.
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
    /// Of `lines`, each with its [`LINE_BYTES`].
    size_bytes: usize,
    /// Lines taken in since the start, and those of them that are written or given up.
    enqueued_lines: u64,
    completed_lines: u64,
    /// Lines that found no room and were not told of yet. Until they are, no other is taken, so that
    /// the log has one gap, with its size where it is.
    dropped_lines: u64,
    /// Somebody has waited in vain, and nobody does again before all is written.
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
    /// - `tell_lost`: called with the number of lines that found no room, once there is some; what it
    ///   writes here comes after the lines before the gap.
    ///
    /// # Errors
    /// What the system says when it cannot start a thread.
    pub fn new(
        name: &str,
        stream: impl AsFd + Send + 'static,
        tell_lost: impl Fn(u64) + Send + 'static,
    ) -> io::Result<Self> {
        let shared = Arc::new(LineChannel::default());
        let mine = shared.clone();
        let carry = move || mine.run_writer(&stream, &tell_lost);
        let builder = std::thread::Builder::new().name(name.to_owned()).stack_size(256 << 10);
        builder.spawn(carry).map(|_| Self(shared))
    }

    /// Hands a line over, with its end. One that finds no room is counted instead.
    pub fn write(&self, line: &[u8]) {
        drop(self.0.enqueue(line));
    }

    /// As [`Outlet::write`], for what may be the last word of the process: returns when it is
    /// written, as long as the reader keeps up.
    pub fn write_through(&self, line: &[u8]) {
        let queue = self.0.enqueue(line);
        let mine = queue.enqueued_lines;
        drop(self.0.wait_briefly(queue, |queue| queue.completed_lines >= mine));
    }

    /// Returns when all is written, or after `patience`.
    pub fn flush(&self, patience: Duration) {
        let waits = |queue: &mut LineQueue| !queue.is_drained();
        drop(self.0.lines_written.wait_timeout_while(self.0.lock(), patience, waits));
    }
}

impl LineChannel {
    fn lock(&self) -> MutexGuard<'_, LineQueue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn enqueue(&self, line: &[u8]) -> MutexGuard<'_, LineQueue> {
        let mut queue = self.lock();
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

    fn wait_briefly<'a>(
        &self,
        queue: MutexGuard<'a, LineQueue>,
        is_so: impl Fn(&LineQueue) -> bool,
    ) -> MutexGuard<'a, LineQueue> {
        let waits = |queue: &mut LineQueue| !queue.is_reader_slow && !is_so(queue);
        let waited = self.lines_written.wait_timeout_while(queue, WRITE_TIMEOUT, waits);
        let (mut queue, outcome) = waited.unwrap_or_else(PoisonError::into_inner);
        if outcome.timed_out() {
            queue.is_reader_slow = true;
            self.lines_written.notify_all();
        }
        queue
    }

    /// The life of the thread.
    fn run_writer(&self, stream: &impl AsFd, tell_lost: &impl Fn(u64)) {
        let (mut bytes, mut refused) = (Vec::new(), 0);
        loop {
            let lines = self.next_chunk(&mut bytes, tell_lost);
            // A stream that takes nothing (closed, a full disk) is told of it when it does again.
            match write_all(stream, &bytes) {
                Ok(()) => self.lock().dropped_lines += std::mem::take(&mut refused),
                Err(_) => refused += lines,
            }
            self.lock().completed_lines += lines;
            self.lines_written.notify_all();
        }
    }

    /// Waits for lines and takes as many as go out at once.
    fn next_chunk(&self, bytes: &mut Vec<u8>, tell_lost: &impl Fn(u64)) -> u64 {
        bytes.clear();
        let mut queue = self.lock();
        while queue.lines.is_empty() {
            if queue.dropped_lines > 0 {
                let lost = std::mem::take(&mut queue.dropped_lines);
                // Nobody waits for this thread, nor does it for itself.
                queue.is_reader_slow = true;
                drop(queue);
                tell_lost(lost);
                self.lines_written.notify_all();
                queue = self.lock();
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

fn write_all(stream: &impl AsFd, mut bytes: &[u8]) -> Result<(), Errno> {
    while !bytes.is_empty() {
        match rustix::io::write(stream, bytes) {
            Ok(count) => bytes = &bytes[count..],
            Err(Errno::INTR) => {}
            // Who shares the stream with us may have made it one that does not wait.
            Err(Errno::AGAIN) => {
                let mut writable = [PollFd::new(stream, PollFlags::OUT)];
                match poll(&mut writable, None) {
                    Ok(_) | Err(Errno::INTR) => {}
                    Err(error) => return Err(error),
                }
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

#[cfg(test)]
#[path = "outlet_tests.rs"]
mod tests;
