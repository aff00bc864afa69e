//! Runs the cryptography of accepted TLS handshakes on a few blocking threads. A signature takes up
//! to a millisecond, so on the runtimes a flood of handshakes would hold up the requests of
//! established connections and the quorum.

use std::collections::VecDeque;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};

use tokio::sync::oneshot;

use super::pending_logins::PendingLogin;
use ottla_base::common::lock;
use ottla_base::env::{Env, Tasks};

/// After this many jobs a worker queues again for a thread. Where the system allows no further
/// threads, a flood would otherwise keep changes of the metadata from being applied.
const JOBS_PER_TURN: usize = 8;

type Job = Box<dyn FnOnce() + Send>;

/// The threads of one listener. They exist only while there is work.
pub struct HandshakeWorkers {
    env: Env,
    count_max: usize,
    queue: Arc<Mutex<JobQueue>>,
}

#[derive(Default)]
struct JobQueue {
    jobs: VecDeque<Job>,
    worker_count: usize,
    takes_newest: bool,
}

impl HandshakeWorkers {
    pub fn new(env: &Env, count_max: usize) -> Self {
        Self { env: env.clone(), count_max, queue: Arc::default() }
    }

    /// Runs a step of `login`, unless the future is dropped before its turn.
    ///
    /// # Errors
    /// `work` has panicked.
    pub(super) async fn run<R: Send + 'static>(
        &self,
        login: &PendingLogin,
        work: impl FnOnce() -> R + Send + 'static,
    ) -> io::Result<R> {
        let (sender, result) = oneshot::channel();
        self.submit(Box::new(move || {
            if !sender.is_closed() {
                let _ = sender.send(work());
            }
        }));
        login.excuse(&self.env.clock, result).await.map_err(io::Error::other)
    }

    fn submit(&self, job: Job) {
        let mut queue = lock(&self.queue);
        queue.jobs.push_back(job);
        if queue.worker_count == self.count_max {
            return;
        }
        queue.worker_count += 1;
        drop(queue);
        spawn_turn(&self.env.tasks, self.queue.clone());
    }
}

fn spawn_turn(tasks: &Tasks, queue: Arc<Mutex<JobQueue>>) {
    let own_tasks = tasks.clone();
    tasks.spawn_blocking(move || {
        for _ in 0..JOBS_PER_TURN {
            let Some(job) = next_job(&queue) else { return };
            let _ = catch_unwind(AssertUnwindSafe(job));
        }
        spawn_turn(&own_tasks, queue);
    });
}

/// Takes the oldest and the newest job in turn, so that none starves and a client that comes after a
/// burst need not wait for all of it. Without a job, the worker is counted as gone.
fn next_job(queue: &Mutex<JobQueue>) -> Option<Job> {
    let mut queue = lock(queue);
    queue.takes_newest = !queue.takes_newest;
    let job = if queue.takes_newest { queue.jobs.pop_back() } else { queue.jobs.pop_front() };
    queue.worker_count -= usize::from(job.is_none());
    job
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use ottla_base::env::{Clock, Files, Net, Random};

    fn simulated_env() -> Env {
        let (random, clock) = (Random::seeded(1), Clock::simulated(0));
        let tasks = Tasks::simulated(random.clone());
        Env { clock, random, files: Files::Real, net: Net::default(), tasks }
    }

    #[tokio::test(start_paused = true)]
    async fn other_blocking_work_does_not_wait_for_the_end_of_a_burst() {
        let env = simulated_env();
        let (workers, order) = (HandshakeWorkers::new(&env, 1), Arc::new(Mutex::new(Vec::new())));
        for _ in 0..200 {
            let (order, tasks) = (order.clone(), env.tasks.clone());
            workers.submit(Box::new(move || {
                lock(&order).push("handshake");
                if lock(&order).len() == 1 {
                    tasks.spawn_blocking(move || lock(&order).push("other"));
                }
            }));
        }
        env.clock.sleep(Duration::from_secs(60)).await;
        let order = lock(&order);
        assert_eq!((order.len(), order.last()), (201, Some(&"handshake")));
    }

    #[tokio::test(start_paused = true)]
    async fn neither_the_first_nor_the_last_of_a_burst_waits_for_the_others() {
        let env = simulated_env();
        let (workers, order) = (HandshakeWorkers::new(&env, 1), Arc::new(Mutex::new(Vec::new())));
        for burst in [0..5, 5..6] {
            for number in burst {
                let order = order.clone();
                workers.submit(Box::new(move || lock(&order).push(number)));
            }
            env.clock.sleep(Duration::from_secs(1)).await;
        }
        assert_eq!(*lock(&order), [4, 0, 3, 1, 2, 5]);
    }
}
