//! One thread of the blocking pool that is always there. The pool panics when it has none and the
//! system starts none, and work that found all of them busy waits until one is free, which may be
//! never: so somebody stands by in the pool, and makes way for work that does not get to begin.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::runtime::Handle;

/// Work that the pool has a thread for begins sooner.
const STALL_TIMEOUT: Duration = Duration::from_millis(20);

/// Who gives work to the pool. Nobody stands by any more once it is dropped, so that the runtime can
/// end.
pub(super) struct StandbyThread(Arc<PoolMonitor>);

#[derive(Default)]
struct PoolMonitor {
    backlog: Mutex<PoolBacklog>,
    changed: Condvar,
}

#[derive(Default)]
struct PoolBacklog {
    /// Given to the pool, and not yet begun.
    queued_jobs: usize,
    started_jobs: u64,
    is_closed: bool,
}

/// One piece of work until it begins.
pub(super) struct QueuedJobGuard(Arc<PoolMonitor>);

impl Drop for QueuedJobGuard {
    fn drop(&mut self) {
        let mut work = self.0.lock();
        work.queued_jobs -= 1;
        work.started_jobs += 1;
    }
}

impl Drop for StandbyThread {
    fn drop(&mut self) {
        self.0.lock().is_closed = true;
        self.0.changed.notify_one();
    }
}

impl StandbyThread {
    /// Stands by in the pool of `runtime`.
    pub fn start(runtime: &Handle) -> Self {
        let pool = Arc::new(PoolMonitor::default());
        pool.clone().stand_by(runtime.clone());
        Self(pool)
    }

    /// To be dropped when the work begins.
    pub fn register_job(&self) -> QueuedJobGuard {
        self.0.lock().queued_jobs += 1;
        self.0.changed.notify_one();
        QueuedJobGuard(self.0.clone())
    }
}

impl PoolMonitor {
    fn stand_by(self: Arc<Self>, runtime: Handle) {
        let pool = runtime.clone();
        pool.spawn_blocking(move || {
            if self.wait_for_stall() {
                // Behind all that waits; this thread takes it up, should there be no other.
                self.stand_by(runtime);
            }
        });
    }

    /// Returns when there was work for a while and none of it began; false: it is over.
    fn wait_for_stall(&self) -> bool {
        let mut work = self.lock();
        loop {
            while work.queued_jobs == 0 && !work.is_closed {
                work = self.changed.wait(work).unwrap_or_else(PoisonError::into_inner);
            }
            if work.is_closed {
                return false;
            }
            let begun = work.started_jobs;
            drop(work);
            std::thread::sleep(STALL_TIMEOUT);
            work = self.lock();
            if work.queued_jobs > 0 && work.started_jobs == begun {
                return true;
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, PoolBacklog> {
        self.backlog.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::runtime::Builder;

    #[test]
    fn jobs_start_even_if_all_other_threads_are_blocked() {
        // A pool that may have two threads stands for a system that starts no more.
        let runtime = Builder::new_current_thread().max_blocking_threads(2).build().unwrap();
        let spare = StandbyThread::start(runtime.handle());
        let submit = |work: Box<dyn FnOnce() + Send>| {
            let waiting = spare.register_job();
            runtime.spawn_blocking(move || {
                drop(waiting);
                work();
            })
        };
        let (free, busy) = std::sync::mpsc::channel::<()>();
        submit(Box::new(move || _ = busy.recv()));
        for _ in 0..3 {
            let done = submit(Box::new(|| ()));
            runtime.block_on(done).unwrap();
        }
        drop((free, spare));
        // It waits for whoever is still in the pool.
        drop(runtime);
    }
}
