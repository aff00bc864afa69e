//! The thread of a long blocking job.
//!
//! A simulation has no threads. There the job runs on a stack of its own, which is suspended where a
//! real thread would sleep or could be overtaken. The job must hold no lock at those places.

use std::time::Duration;

/// What a job of [`Tasks::spawn_job`](super::Tasks::spawn_job) may ask of its thread.
pub trait JobThread {
    fn sleep(&self, duration: Duration);

    /// Marks a place at which a simulation lets other work overtake the job.
    fn give_way(&self) {}
}

/// A thread of the blocking pool, or of a test.
pub struct PoolThread;

impl JobThread for PoolThread {
    fn sleep(&self, duration: Duration) {
        // The runtime's clock may be a test's.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.block_on(async { tokio::time::sleep(duration).await });
        }
    }
}

#[cfg(any(test, feature = "testing"))]
pub(super) mod simulated {
    use std::cell::RefCell;
    use std::time::Duration;

    use corosensei::stack::DefaultStack;
    use corosensei::{Coroutine, CoroutineResult, Yielder};
    use slab::Slab;

    use super::JobThread;
    use crate::env::Random;

    /// Mostly a job is overtaken by little, and seldom by a whole round of requests.
    const DELAYS_MS_MAX: [u64; 8] = [1, 1, 1, 1, 3, 3, 10, 100];

    type Work = Box<dyn FnOnce(&dyn JobThread) + Send>;

    enum Suspension {
        Sleep(Duration),
        Overtaking,
    }

    thread_local! {
        /// A suspended stack cannot move to another thread, so a task holds only its key.
        static SUSPENDED: RefCell<Slab<Coroutine<(), Suspension, ()>>> = RefCell::default();
        static SPARE_STACKS: RefCell<Vec<DefaultStack>> = RefCell::default();
    }

    impl JobThread for Yielder<(), Suspension> {
        fn sleep(&self, duration: Duration) {
            self.suspend(Suspension::Sleep(duration));
        }

        fn give_way(&self) {
            self.suspend(Suspension::Overtaking);
        }
    }

    /// The key is `None` while the job runs, and after its end.
    struct Job(Option<usize>);

    impl Job {
        fn new(work: Work) -> Self {
            let stack = SPARE_STACKS.with_borrow_mut(Vec::pop).unwrap_or_default();
            let coroutine = Coroutine::with_stack(stack, |thread, ()| work(thread));
            Self(Some(SUSPENDED.with_borrow_mut(|jobs| jobs.insert(coroutine))))
        }

        fn take(&mut self) -> Option<Coroutine<(), Suspension, ()>> {
            let key = self.0.take()?;
            Some(SUSPENDED.with_borrow_mut(|jobs| jobs.remove(key)))
        }

        fn resume(&mut self) -> Option<Suspension> {
            let mut coroutine = self.take()?;
            let CoroutineResult::Yield(suspension) = coroutine.resume(()) else {
                SPARE_STACKS.with_borrow_mut(|stacks| stacks.push(coroutine.into_stack()));
                return None;
            };
            self.0 = Some(SUSPENDED.with_borrow_mut(|jobs| jobs.insert(coroutine)));
            Some(suspension)
        }
    }

    impl Drop for Job {
        /// Unwinds the stack of a job whose process was killed.
        fn drop(&mut self) {
            drop(self.take());
        }
    }

    pub async fn run<R: Send + 'static>(
        random: Random,
        work: impl FnOnce(&dyn JobThread) -> R + Send + 'static,
    ) -> R {
        let (sender, mut result) = tokio::sync::oneshot::channel();
        let mut job = Job::new(Box::new(|thread| {
            thread.give_way();
            drop(sender.send(work(thread)));
        }));
        while let Some(suspension) = job.resume() {
            let delay = match suspension {
                Suspension::Sleep(duration) => duration,
                Suspension::Overtaking => {
                    let max_ms = DELAYS_MS_MAX[random.below(DELAYS_MS_MAX.len() as u64) as usize];
                    Duration::from_millis(1 + random.below(max_ms))
                }
            };
            tokio::time::sleep(delay).await;
        }
        result.try_recv().expect("the job has ended")
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
    use std::time::Duration;

    use crate::env::{Random, Scheduler, Tasks};

    #[test]
    fn a_simulated_job_is_overtaken_while_it_sleeps_and_ends_with_its_process() {
        Scheduler::run(Random::seeded(0), async |scheduler| {
            let process = scheduler.new_process("node");
            let steps = Arc::new(AtomicU32::new(0));
            let counted = steps.clone();
            Tasks::in_process(process.clone(), Random::seeded(0)).spawn_job(move |thread| {
                for _ in 0..10 {
                    counted.fetch_add(1, Relaxed);
                    thread.sleep(Duration::from_secs(1));
                }
            });
            tokio::time::sleep(Duration::from_millis(2_500)).await;
            process.kill();
            tokio::time::sleep(Duration::from_secs(10)).await;
            assert_eq!(steps.load(Relaxed), 3);
            assert_eq!(Arc::strong_count(&steps), 1, "the job's stack is unwound");
        });
    }
}
