//! Keeps one thread of the blocking pool in reserve for when the system cannot spawn more.
//!
//! In that situation tokio panics if the pool has no thread, and if all its threads are busy, new
//! jobs may wait forever. A standby job therefore occupies one thread, and yields it whenever
//! queued jobs fail to start.

use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use tokio::runtime::Handle;

use crate::common::lock;

/// A job starts well within this time if the pool has a thread for it.
const STALL_TIMEOUT: Duration = Duration::from_millis(20);

/// The handle of the standby job. Dropping it ends the job, so that the runtime can shut down.
pub(super) struct StandbyThread(Arc<PoolMonitor>);

#[derive(Default)]
struct PoolMonitor {
    backlog: Mutex<PoolBacklog>,
    changed: Condvar,
}

#[derive(Default)]
struct PoolBacklog {
    /// The number of jobs that have been submitted but have not started.
    queued_jobs: usize,
    started_jobs: u64,
    is_closed: bool,
}

/// Counts a job as queued until the guard is dropped.
pub(super) struct QueuedJobGuard(Arc<PoolMonitor>);

impl Drop for QueuedJobGuard {
    fn drop(&mut self) {
        let mut backlog = lock(&self.0.backlog);
        backlog.queued_jobs -= 1;
        backlog.started_jobs += 1;
    }
}

impl Drop for StandbyThread {
    fn drop(&mut self) {
        lock(&self.0.backlog).is_closed = true;
        self.0.changed.notify_one();
    }
}

impl StandbyThread {
    /// Spawns the standby job on the blocking pool of `runtime`.
    pub fn start(runtime: &Handle) -> Self {
        let monitor = Arc::new(PoolMonitor::default());
        monitor.clone().stand_by(runtime.clone());
        Self(monitor)
    }

    /// Counts a job as queued. The job must drop the guard when it starts.
    pub fn register_job(&self) -> QueuedJobGuard {
        lock(&self.0.backlog).queued_jobs += 1;
        self.0.changed.notify_one();
        QueuedJobGuard(self.0.clone())
    }
}

impl PoolMonitor {
    fn stand_by(self: Arc<Self>, runtime: Handle) {
        let pool = runtime.clone();
        pool.spawn_blocking(move || {
            if self.wait_for_stall() {
                // Requeue behind the stalled jobs. This thread runs them first, and then the new
                // standby job if no other thread has.
                self.stand_by(runtime);
            }
        });
    }

    /// Returns true once jobs have been queued for [`STALL_TIMEOUT`] without any starting, or false
    /// on shutdown.
    fn wait_for_stall(&self) -> bool {
        let mut backlog = lock(&self.backlog);
        loop {
            while backlog.queued_jobs == 0 && !backlog.is_closed {
                backlog = self.changed.wait(backlog).unwrap_or_else(PoisonError::into_inner);
            }
            if backlog.is_closed {
                return false;
            }
            let started_jobs = backlog.started_jobs;
            drop(backlog);
            std::thread::sleep(STALL_TIMEOUT);
            backlog = lock(&self.backlog);
            if backlog.queued_jobs > 0 && backlog.started_jobs == started_jobs {
                return true;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::runtime::Builder;

    #[test]
    fn jobs_start_even_if_all_other_threads_are_blocked() {
        // A pool of at most two threads simulates a system that cannot spawn more.
        let runtime = Builder::new_current_thread().max_blocking_threads(2).build().unwrap();
        let standby = StandbyThread::start(runtime.handle());
        let submit = |work: Box<dyn FnOnce() + Send>| {
            let queued = standby.register_job();
            runtime.spawn_blocking(move || {
                drop(queued);
                work();
            })
        };
        let (unblock, blocker) = std::sync::mpsc::channel::<()>();
        submit(Box::new(move || _ = blocker.recv()));
        for _ in 0..3 {
            let job = submit(Box::new(|| ()));
            runtime.block_on(job).unwrap();
        }
        drop((unblock, standby));
        // Dropping the runtime waits for all jobs, so this checks that the standby job ends.
        drop(runtime);
    }
}
