//! Work on one directory for a caller that serves all of them, such as the metadata's publisher.
//!
//! A thread cannot leave a call that hangs. So the work runs on a thread of the directory, in order,
//! and the caller waits only until the disk counts as stalled.

use std::collections::VecDeque;
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use ottla_base::common::lock;
use ottla_base::env::{Disk, Tasks};

/// How often a caller looks for a stall, and how long the thread waits for another job.
const PAUSE: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(super) struct DirectoryJobs {
    queue: Mutex<JobQueue>,
    job_added: Condvar,
}

#[derive(Default)]
struct JobQueue {
    jobs: VecDeque<Box<dyn FnOnce() + Send>>,
    has_thread: bool,
}

impl DirectoryJobs {
    /// Returns `None` if the disk is stalled. The job then completes before the stall ends.
    pub fn run<R: Send + 'static>(
        self: &Arc<Self>,
        tasks: &Tasks,
        disk: &Arc<Disk>,
        job: impl FnOnce() -> R + Send + 'static,
    ) -> Option<R> {
        let mut queue = lock(&self.queue);
        if !queue.has_thread && tasks.workers().is_some() {
            let jobs = self.clone();
            queue.has_thread = tasks.spawn_thread("directory", move || jobs.serve()).is_ok();
        }
        if !queue.has_thread {
            drop(queue);
            return Some(disk.call(job));
        }
        let ((sender, receiver), job_disk) = (sync_channel(1), disk.clone());
        queue.jobs.push_back(Box::new(move || drop(sender.send(job_disk.call(job)))));
        drop(queue);
        self.job_added.notify_one();
        while !disk.is_stalled() {
            match receiver.recv_timeout(PAUSE) {
                Ok(result) => return Some(result),
                Err(RecvTimeoutError::Timeout) => {}
                // The job has panicked, and only a startup can tell how far it got.
                Err(RecvTimeoutError::Disconnected) => tasks.abort_process(),
            }
        }
        None
    }

    /// Runs `action` if no job is left, and returns whether it did.
    pub fn if_idle(&self, action: impl FnOnce()) -> bool {
        let queue = lock(&self.queue);
        (!queue.has_thread).then(action).is_some()
    }

    fn serve(&self) {
        loop {
            let waited = self
                .job_added
                .wait_timeout_while(lock(&self.queue), PAUSE, |it| it.jobs.is_empty());
            let (mut queue, _) = waited.unwrap_or_else(PoisonError::into_inner);
            let Some(job) = queue.jobs.pop_front() else { return queue.has_thread = false };
            drop(queue);
            job();
        }
    }
}
