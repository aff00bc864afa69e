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
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// Called with the partition whose flush failed; its directory goes offline.
pub(super) type FlushFailureCallback = Box<dyn Fn(&Arc<Partition>, &DiskError) + Send + Sync>;

/// Up to where a log is to be flushed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FlushScope {
    /// Sealed segments only: one was just rolled.
    SealedSegments,
    /// All that is appended.
    WholeLog,
}

/// A log that waits to be flushed.
pub(super) type PendingFlush = (Arc<Partition>, FlushScope);

/// The queue of one directory's thread. The thread ends with the last handle.
pub(super) struct Flusher(Arc<FlusherInner>);

#[derive(Default)]
struct FlusherInner {
    queue: Mutex<FlushQueue>,
    wake_thread: Condvar,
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
struct FlushQueue {
    /// A partition waits once.
    pending: BTreeMap<(TopicId, i32), PendingFlush>,
    is_closed: bool,
}

impl FlushQueue {
    fn add(&mut self, partition: &Arc<Partition>, until: FlushScope) {
        let key = (partition.topic_id, partition.index);
        let wanted = self.pending.entry(key).or_insert_with(|| (partition.clone(), until));
        // Another replica of that name is one that has left.
        wanted.0.clone_from(partition);
        wanted.1 = wanted.1.max(until);
    }

    fn requeue(&mut self, stopped: Vec<PendingFlush>) {
        for (partition, until) in stopped {
            let key = (partition.topic_id, partition.index);
            let wanted = self.pending.entry(key).or_insert((partition, until));
            wanted.1 = wanted.1.max(until);
        }
    }
}

impl Flusher {
    /// Where the system starts no thread for it, the flushes take turns on the blocking pool.
    pub fn start(env: &Env, on_failure: FlushFailureCallback, timer: FlushTimer) -> Self {
        let shared = FlusherInner { timer: Some(timer), ..FlusherInner::default() };
        let (shared, on_failure) = (Arc::new(shared), Arc::new(on_failure));
        let started = env.tasks.has_threads() && {
            let (inner, files, failed) = (shared.clone(), env.files.clone(), on_failure.clone());
            let started =
                env.tasks.spawn_thread("flusher", move || run_as_thread(&inner, &files, &failed));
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
    pub fn manual() -> Self {
        Self(Arc::new(FlusherInner::default()))
    }

    #[cfg(test)]
    pub fn run_once(&self, files: &Files, on_failure: &FlushFailureCallback) {
        let waiting = std::mem::take(&mut lock(&self.0.queue).pending);
        let stopped =
            flush_together(files, &waiting.into_values().collect::<Vec<_>>(), on_failure, None);
        lock(&self.0.queue).requeue(stopped);
    }

    /// Flushes `partition` soon, up to where it has come then.
    pub fn schedule(&self, partition: &Arc<Partition>, until: FlushScope) {
        lock(&self.0.queue).add(partition, until);
        self.0.wake();
    }
}

impl Drop for Flusher {
    fn drop(&mut self) {
        lock(&self.0.queue).is_closed = true;
        self.0.wake();
    }
}

impl FlusherInner {
    fn wake(&self) {
        self.wake_thread.notify_one();
        self.wake_task.notify_one();
    }
}

fn run_as_thread(shared: &FlusherInner, files: &Files, on_failure: &FlushFailureCallback) {
    loop {
        let batch: Vec<PendingFlush> = {
            let mut queue = lock(&shared.queue);
            while queue.pending.is_empty() {
                if queue.is_closed {
                    return;
                }
                queue = shared.wake_thread.wait(queue).unwrap_or_else(PoisonError::into_inner);
            }
            std::mem::take(&mut queue.pending).into_values().collect()
        };
        let stopped = flush_together(files, &batch, on_failure, shared.timer.as_ref());
        if stopped.is_empty() {
            continue;
        }
        let mut queue = lock(&shared.queue);
        queue.requeue(stopped);
        if queue.is_closed {
            return;
        }
        let waited = shared.wake_thread.wait_timeout(queue, RETRY_BACKOFF);
        drop(waited.unwrap_or_else(PoisonError::into_inner));
    }
}

async fn run_as_task(shared: Arc<FlusherInner>, env: Env, on_failure: Arc<FlushFailureCallback>) {
    loop {
        shared.wake_task.notified().await;
        let (waiting, closed) = {
            let mut queue = lock(&shared.queue);
            (std::mem::take(&mut queue.pending), queue.is_closed)
        };
        let (files, on_failure) = (env.files.clone(), on_failure.clone());
        let (batch, inner) = (waiting.into_values().collect::<Vec<_>>(), shared.clone());
        let work = move || flush_together(&files, &batch, &on_failure, inner.timer.as_ref());
        let stopped = match env.tasks.has_threads() {
            true => env.tasks.spawn_blocking(work).await.unwrap_or_default(),
            false => work(),
        };
        if closed {
            return;
        }
        if !stopped.is_empty() {
            lock(&shared.queue).requeue(stopped);
            env.clock.sleep(RETRY_BACKOFF).await;
            shared.wake_task.notify_one();
        }
    }
}

/// Flushes all that is wanted together and moves the high watermarks on. Returns what a full disk or
/// a shortage has stopped: it is to be tried again. (No fsync that failed passes for that.)
pub(super) fn flush_together(
    files: &Files,
    wanted: &[PendingFlush],
    on_failure: &FlushFailureCallback,
    timer: Option<&FlushTimer>,
) -> Vec<PendingFlush> {
    let mut stopped = Vec::new();
    let mut planned: Vec<&PendingFlush> = Vec::with_capacity(wanted.len());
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
        Ok(()) => planned.for_each(|((partition, _), plan)| partition.complete_flush(plan)),
        Err(error) if error.is_transient() => {
            stopped.extend(planned.map(|((partition, until), plan)| {
                partition.abort_flush(plan);
                (partition.clone(), *until)
            }))
        }
        // Which of them failed does not matter: they share a directory.
        Err(error) => planned.for_each(|((partition, _), _)| on_failure(partition, &error)),
    }
    stopped
}

impl Partition {
    fn plan_flush(&self, until: FlushScope) -> Result<Option<FlushPlan>, DiskError> {
        self.with_state(|state, _| {
            let Some(log) = &mut state.log else { return Ok(None) };
            let until = match until {
                FlushScope::SealedSegments => log.active_base_offset(),
                FlushScope::WholeLog => {
                    state.unflushed_records = 0;
                    log.end_offset()
                }
            };
            log.plan_flush(until).map(|plan| (!plan.is_empty()).then_some(plan))
        })
    }

    fn complete_flush(&self, plan: &FlushPlan) {
        self.with_state(|state, wakes| {
            if let Some(log) = &mut state.log {
                log.complete_flush(plan);
            }
            self.advance(state, wakes);
        });
    }

    fn abort_flush(&self, plan: &FlushPlan) {
        self.with_state(|state, _| state.log.iter_mut().for_each(|log| log.abort_flush(plan)));
    }
}

fn lock(queue: &Mutex<FlushQueue>) -> MutexGuard<'_, FlushQueue> {
    queue.lock().unwrap_or_else(PoisonError::into_inner)
}
