//! The disks of a broker's directories, and work on one of them for a caller that others depend on,
//! such as the metadata's publisher.
//!
//! A thread cannot leave a call that hangs. So the work runs on a thread of the directory, in order,
//! and the caller waits only until the disk counts as stalled.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use ottla_base::common::lock;
use ottla_base::env::{Clock, Disk, Tasks};

/// How often a caller looks for a stall, and how long the thread waits for another job.
const PAUSE: Duration = Duration::from_millis(20);

pub enum JobOutcome<R> {
    Done(R),
    /// The disk is stalled. The job completes before the stall ends, and before any later job.
    Late(Receiver<R>),
}

impl<R> JobOutcome<R> {
    pub fn timely_result(self) -> Option<R> {
        let Self::Done(result) = self else { return None };
        Some(result)
    }

    /// Waits for as long as the disk takes. Returns `None` if the job has panicked.
    pub fn wait(self) -> Option<R> {
        match self {
            Self::Done(result) => Some(result),
            Self::Late(receiver) => receiver.recv().ok(),
        }
    }
}

pub struct Disks {
    pub tasks: Tasks,
    pub clock: Clock,
    /// The broker is fenced, and cannot learn who leads now.
    pub is_broker_fenced: AtomicBool,
    pub is_broker_stopping: AtomicBool,
    /// After this wall time the broker has been paused, and may have lost its leaderships unknowingly.
    /// Unlike the monotonic clock, the wall clock also counts the time that a machine was suspended.
    pub awake_until_ms: AtomicI64,
    by_dir: Vec<(Arc<Disk>, Arc<DirectoryJobs>)>,
    /// Stands in for a directory that is missing.
    missing: Arc<Disk>,
}

impl Disks {
    pub fn new(tasks: &Tasks, clock: &Clock, disks: impl Iterator<Item = Arc<Disk>>) -> Arc<Self> {
        let by_dir = disks.map(|disk| (disk, Arc::default())).collect();
        Arc::new(Self {
            tasks: tasks.clone(),
            clock: clock.clone(),
            is_broker_fenced: false.into(),
            is_broker_stopping: false.into(),
            awake_until_ms: i64::MAX.into(),
            by_dir,
            missing: Arc::default(),
        })
    }

    #[inline]
    pub fn get(&self, dir_index: usize) -> &Arc<Disk> {
        self.by_dir.get(dir_index).map_or(&self.missing, |(disk, _)| disk)
    }

    /// Whether no other broker is about to take over, as far as this one can know.
    #[inline]
    pub fn are_leaderships_certain(&self) -> bool {
        !self.is_broker_stopping.load(Ordering::Relaxed)
            && self.clock.wall_ms() <= self.awake_until_ms.load(Ordering::Relaxed)
    }

    pub fn count(&self) -> usize {
        self.by_dir.len()
    }

    #[inline]
    pub fn any_refuses_requests(&self) -> bool {
        self.by_dir.iter().any(|(disk, _)| disk.refuses_requests())
    }

    pub fn run_job<R: Send + 'static>(
        &self,
        dir_index: usize,
        job: impl FnOnce() -> R + Send + 'static,
    ) -> JobOutcome<R> {
        match self.by_dir.get(dir_index) {
            Some((disk, jobs)) => jobs.run(&self.tasks, disk, job),
            None => JobOutcome::Done(job()),
        }
    }

    /// Returns `false` if jobs are left.
    pub fn try_end_stall(&self, dir_index: usize) -> bool {
        let (disk, jobs) = &self.by_dir[dir_index];
        let queue = lock(&jobs.queue);
        disk.set_stalled(queue.has_thread);
        !queue.has_thread
    }
}

#[derive(Default)]
struct DirectoryJobs {
    queue: Mutex<JobQueue>,
    job_added: Condvar,
}

#[derive(Default)]
struct JobQueue {
    jobs: VecDeque<Box<dyn FnOnce() + Send>>,
    has_thread: bool,
}

impl DirectoryJobs {
    fn run<R: Send + 'static>(
        self: &Arc<Self>,
        tasks: &Tasks,
        disk: &Arc<Disk>,
        job: impl FnOnce() -> R + Send + 'static,
    ) -> JobOutcome<R> {
        let mut queue = lock(&self.queue);
        if !queue.has_thread && tasks.workers().is_some() {
            let jobs = self.clone();
            queue.has_thread = tasks.spawn_thread("directory", move || jobs.serve()).is_ok();
        }
        if !queue.has_thread {
            drop(queue);
            return JobOutcome::Done(disk.call(job));
        }
        let ((sender, receiver), job_disk) = (sync_channel(1), disk.clone());
        queue.jobs.push_back(Box::new(move || drop(sender.send(job_disk.call(job)))));
        drop(queue);
        self.job_added.notify_one();
        while !disk.is_stalled() {
            match receiver.recv_timeout(PAUSE) {
                Ok(result) => return JobOutcome::Done(result),
                Err(RecvTimeoutError::Timeout) => {}
                // The job has panicked, and only a startup can tell how far it got.
                Err(RecvTimeoutError::Disconnected) => tasks.abort_process(),
            }
        }
        JobOutcome::Late(receiver)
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

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::env::Workers;

    #[tokio::test]
    async fn jobs_that_were_left_at_a_stalled_disk_complete_in_order_before_the_stall_ends() {
        let tasks = Tasks::current().with_workers(Some(Workers::new(2)));
        let disks =
            Disks::new(&tasks, &Clock::simulated(0), [Arc::default(), Arc::default()].into_iter());
        let (sender, receiver) = sync_channel(0);
        for number in 0..3 {
            let (sender, disk) = (sender.clone(), disks.get(0).clone());
            let job = move || {
                disk.set_stalled(true);
                sender.send(number)
            };
            assert_eq!(disks.run_job(0, job).timely_result(), None);
        }
        assert_eq!(
            (disks.run_job(1, || 7).timely_result(), disks.try_end_stall(0)),
            (Some(7), false)
        );
        assert_eq!(Vec::from_iter(receiver.iter().take(3)), [0, 1, 2]);
        while !disks.try_end_stall(0) {
            std::thread::yield_now();
        }
        assert_eq!(disks.run_job(0, || 7).timely_result(), Some(7));
    }
}
