//! Makes logs durable while appends go on: one thread per log directory, which takes up whatever
//! has gathered while it was busy (group commit). Where there are no threads a task does it.

use std::collections::BTreeMap;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;

use super::partition::Partition;
use crate::common::TopicId;
use crate::env::{Clock, Env, Files, Instant};
use crate::storage::{DiskError, FlushPlan, run_flush_plans};
use crate::telemetry::Metrics;

/// How soon a flush is tried again that a full disk or a shortage has stopped.
const LOOK_FOR_ROOM_EVERY: Duration = Duration::from_millis(100);

/// Called with the partition whose flush failed; its directory goes offline.
pub(super) type OnFailure = Box<dyn Fn(&Arc<Partition>, &DiskError) + Send + Sync>;

/// Up to where a log is to be flushed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Until {
    /// Sealed segments only: one was just rolled.
    Rolled,
    /// All that is appended.
    End,
}

/// A log that waits to be flushed.
pub(super) type Wanted = (Arc<Partition>, Until);

/// The queue of one directory's thread. The thread ends with the last handle.
pub(super) struct Flusher(Arc<Shared>);

#[derive(Default)]
struct Shared {
    queue: Mutex<Queue>,
    wake: Condvar,
    wake_task: Notify,
    timer: Option<FlushTimer>,
}

/// Tells the operator how many flushes there are and how long they take.
pub(super) struct FlushTimer {
    pub clock: Clock,
    pub metrics: Arc<Metrics>,
}

impl FlushTimer {
    /// Logs that are flushed together have each waited for all of them.
    fn record(&self, begun: Instant, logs: usize) {
        let now = self.clock.now();
        self.metrics.flushes.inc_by(logs as u64);
        self.metrics.flush_time.record(now - begun, logs as u64, now.0);
    }
}

#[derive(Default)]
struct Queue {
    /// A partition waits once.
    waiting: BTreeMap<(TopicId, i32), Wanted>,
    closed: bool,
}

impl Queue {
    fn add(&mut self, partition: &Arc<Partition>, until: Until) {
        let key = (partition.topic_id, partition.index);
        let wanted = self.waiting.entry(key).or_insert_with(|| (partition.clone(), until));
        // Another replica of that name is one that has left.
        wanted.0.clone_from(partition);
        wanted.1 = wanted.1.max(until);
    }

    fn put_back(&mut self, stopped: Vec<Wanted>) {
        for (partition, until) in stopped {
            let key = (partition.topic_id, partition.index);
            let wanted = self.waiting.entry(key).or_insert((partition, until));
            wanted.1 = wanted.1.max(until);
        }
    }
}

impl Flusher {
    /// Where the system starts no thread for it, the flushes take turns on the blocking pool.
    pub fn start(env: &Env, on_failure: OnFailure, timer: FlushTimer) -> Self {
        let shared = Shared { timer: Some(timer), ..Shared::default() };
        let (shared, on_failure) = (Arc::new(shared), Arc::new(on_failure));
        let started = env.tasks.has_threads() && {
            let (inner, files, failed) = (shared.clone(), env.files.clone(), on_failure.clone());
            let started = env.tasks.spawn_thread("flusher", move || run(&inner, &files, &failed));
            if let Err(error) = &started {
                tracing::warn!(%error, "no thread of its own for flushes, they may take longer");
            }
            started.is_ok()
        };
        if !started {
            env.tasks.spawn_data(run_as_task(shared.clone(), env.clone(), on_failure));
        }
        Self(shared)
    }

    /// Without a thread: what is asked for waits for [`Flusher::run_once`].
    #[cfg(test)]
    pub fn by_hand() -> Self {
        Self(Arc::new(Shared::default()))
    }

    #[cfg(test)]
    pub fn run_once(&self, files: &Files, on_failure: &OnFailure) {
        let waiting = std::mem::take(&mut lock(&self.0.queue).waiting);
        let stopped = flush(files, &waiting.into_values().collect::<Vec<_>>(), on_failure, None);
        lock(&self.0.queue).put_back(stopped);
    }

    /// Flushes `partition` soon, up to where it has come then.
    pub fn flush(&self, partition: &Arc<Partition>, until: Until) {
        lock(&self.0.queue).add(partition, until);
        self.0.wake();
    }
}

impl Drop for Flusher {
    fn drop(&mut self) {
        lock(&self.0.queue).closed = true;
        self.0.wake();
    }
}

impl Shared {
    fn wake(&self) {
        self.wake.notify_one();
        self.wake_task.notify_one();
    }
}

fn run(shared: &Shared, files: &Files, on_failure: &OnFailure) {
    loop {
        let batch: Vec<Wanted> = {
            let mut queue = lock(&shared.queue);
            while queue.waiting.is_empty() {
                if queue.closed {
                    return;
                }
                queue = shared.wake.wait(queue).unwrap_or_else(PoisonError::into_inner);
            }
            std::mem::take(&mut queue.waiting).into_values().collect()
        };
        let stopped = flush(files, &batch, on_failure, shared.timer.as_ref());
        if stopped.is_empty() {
            continue;
        }
        let mut queue = lock(&shared.queue);
        queue.put_back(stopped);
        if queue.closed {
            return;
        }
        let waited = shared.wake.wait_timeout(queue, LOOK_FOR_ROOM_EVERY);
        drop(waited.unwrap_or_else(PoisonError::into_inner));
    }
}

async fn run_as_task(shared: Arc<Shared>, env: Env, on_failure: Arc<OnFailure>) {
    loop {
        shared.wake_task.notified().await;
        let (waiting, closed) = {
            let mut queue = lock(&shared.queue);
            (std::mem::take(&mut queue.waiting), queue.closed)
        };
        let (files, on_failure) = (env.files.clone(), on_failure.clone());
        let (batch, inner) = (waiting.into_values().collect::<Vec<_>>(), shared.clone());
        let work = move || flush(&files, &batch, &on_failure, inner.timer.as_ref());
        let stopped = match env.tasks.has_threads() {
            true => env.tasks.spawn_blocking(work).await.unwrap_or_default(),
            false => work(),
        };
        if closed {
            return;
        }
        if !stopped.is_empty() {
            lock(&shared.queue).put_back(stopped);
            env.clock.sleep(LOOK_FOR_ROOM_EVERY).await;
            shared.wake_task.notify_one();
        }
    }
}

/// Flushes all that is wanted together and moves the high watermarks on. Returns what a full disk or
/// a shortage has stopped: it is to be tried again. (No fsync that failed passes for that.)
pub(super) fn flush(
    files: &Files,
    wanted: &[Wanted],
    on_failure: &OnFailure,
    timer: Option<&FlushTimer>,
) -> Vec<Wanted> {
    let mut stopped = Vec::new();
    let mut planned: Vec<&Wanted> = Vec::with_capacity(wanted.len());
    let mut plans: Vec<FlushPlan> = Vec::with_capacity(wanted.len());
    for one in wanted {
        let (partition, until) = one;
        match partition.plan_flush(*until) {
            Ok(Some(plan)) => {
                planned.push(one);
                plans.push(plan);
            }
            Ok(None) => {}
            Err(error) if error.is_transient() => stopped.push((partition.clone(), *until)),
            Err(error) => on_failure(partition, &error),
        }
    }
    let planned = planned.into_iter().zip(&plans);
    let timing = timer.filter(|_| !plans.is_empty()).map(|timer| (timer, timer.clock.now()));
    let outcome = run_flush_plans(files, &plans);
    if let Some((timer, begun)) = timing {
        timer.record(begun, plans.len());
    }
    match outcome {
        Ok(()) => planned.for_each(|((partition, _), plan)| partition.flushed(plan)),
        Err(error) if error.is_transient() => {
            stopped.extend(planned.map(|((partition, until), plan)| {
                partition.not_flushed(plan);
                (partition.clone(), *until)
            }))
        }
        // Which of them failed does not matter: they share a directory.
        Err(error) => planned.for_each(|((partition, _), _)| on_failure(partition, &error)),
    }
    stopped
}

impl Partition {
    fn plan_flush(&self, until: Until) -> Result<Option<FlushPlan>, DiskError> {
        self.locked(|state, _| {
            let Some(log) = &mut state.log else { return Ok(None) };
            let until = match until {
                Until::Rolled => log.active_base_offset(),
                Until::End => {
                    state.unflushed_records = 0;
                    log.end_offset()
                }
            };
            log.plan_flush(until).map(|plan| (!plan.is_empty()).then_some(plan))
        })
    }

    fn flushed(&self, plan: &FlushPlan) {
        self.locked(|state, wakes| {
            if let Some(log) = &mut state.log {
                log.complete_flush(plan);
            }
            self.advance(state, wakes);
        });
    }

    fn not_flushed(&self, plan: &FlushPlan) {
        self.locked(|state, _| state.log.iter_mut().for_each(|log| log.abort_flush(plan)));
    }
}

fn lock(queue: &Mutex<Queue>) -> MutexGuard<'_, Queue> {
    queue.lock().unwrap_or_else(PoisonError::into_inner)
}
