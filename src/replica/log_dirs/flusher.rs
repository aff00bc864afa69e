//! Flushes logs in the background while appends continue.
//!
//! Each log directory has one flusher thread, which takes all queued partitions at once and
//! flushes them together (group commit). The simulation has no threads and uses a task instead.
//! Write-behind is the exception: it takes one log at a time, and other flushes go in between.
//!
//! Write-behind flushes a growing log in small steps. If whole segments are flushed when they roll,
//! the disk's queue fills, and appends to any log wait behind it for the file system's metadata.
//! `sync_file_range` does not prevent that, because it leaves the device's cache full. For one
//! partition that is written at full speed, the price is up to a fifth more CPU and a third of the
//! throughput. Larger steps, preallocation, dropping the flushed pages and an idle priority for the
//! flusher do not lower it.

use std::collections::BTreeMap;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;

use crate::partition::{FlushScope, Partition, flushes_every_append};
use ottla_base::common::{TopicId, lock};
use ottla_base::env::{CallTimer, Clock, Disk, Env, Instant, Syncer, TimedCall};
use ottla_base::telemetry::Metrics;
use ottla_storage::{DiskError, FlushPlan, run_flush_plans};

/// The delay before a flush is retried after a full disk or another resource shortage.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// A flush of this size goes in pieces, whose progress shows the watchdog that the disk works.
const LARGE_FLUSH_BYTES: u64 = 8 << 20;

/// Called for a partition whose flush failed, to take its directory offline.
pub type FlushFailureCallback = Box<dyn Fn(&Arc<Partition>, &DiskError) + Send + Sync>;

/// A partition that is queued for flushing.
#[derive(Clone)]
struct PendingFlush {
    partition: Arc<Partition>,
    scope: FlushScope,
}

/// The handle to one directory's flusher. Dropping it stops the thread.
pub struct Flusher(Arc<FlusherInner>);

struct FlusherInner {
    syncer: Arc<Syncer>,
    queue: Mutex<FlushQueue>,
    /// Held during a flush. A log's second plan would leave out what its first has yet to sync.
    turn: Mutex<()>,
    /// Held while waiting for `turn`, which a busy thread would otherwise take again at once.
    next_turn: Mutex<()>,
    wake_thread: Condvar,
    wake_task: Notify,
    timer: Option<FlushTimer>,
}

/// Records the number and duration of flushes in the metrics.
pub(super) struct FlushTimer {
    pub clock: Clock,
    pub metrics: Arc<Metrics>,
}

impl FlushTimer {
    /// Logs that are flushed together are each charged the duration of the whole group.
    fn record(&self, started_at: Instant, logs: usize) {
        let now = self.clock.now();
        self.metrics.flushes.inc_by(logs as u64);
        self.metrics.flush_time.record(now - started_at, logs as u64, now.0);
    }
}

#[derive(Default)]
struct FlushQueue {
    /// At most one entry per partition.
    pending: BTreeMap<(TopicId, i32), PendingFlush>,
    next_write_behind: (TopicId, i32),
    /// Begins with the first of these flushes that an acknowledgement waits for.
    call: Option<TimedCall<Arc<CallTimer>>>,
    is_closed: bool,
}

impl FlushQueue {
    fn add(&mut self, partition: &Arc<Partition>, scope: FlushScope) {
        let key = (partition.topic_id, partition.index);
        let pending = self
            .pending
            .entry(key)
            .or_insert_with(|| PendingFlush { partition: partition.clone(), scope });
        // If the entry holds another replica of this partition, that replica has been removed.
        pending.partition.clone_from(partition);
        pending.scope = pending.scope.max(scope);
        if self.call.is_none() && flushes_every_append(&partition.config()) {
            self.call = Some(partition.disk().begin_long_call());
        }
    }

    fn take_all_but_write_behinds(&mut self) -> Vec<PendingFlush> {
        let mut batch = Vec::new();
        self.pending.retain(|_, flush| {
            let can_wait = flush.scope == FlushScope::WriteBehind;
            if !can_wait {
                batch.push(flush.clone());
            }
            can_wait
        });
        batch
    }

    /// The logs take turns, in the order of their keys.
    fn take_write_behind(&mut self) -> Option<PendingFlush> {
        let mut turns = self.pending.range(self.next_write_behind..).chain(&self.pending);
        let (&(topic_id, index), _) =
            turns.find(|(_, flush)| flush.scope == FlushScope::WriteBehind)?;
        self.next_write_behind = (topic_id, index + 1);
        self.pending.remove(&(topic_id, index))
    }

    fn requeue(&mut self, deferred: Vec<PendingFlush>) {
        for PendingFlush { partition, scope } in deferred {
            let key = (partition.topic_id, partition.index);
            let pending = self.pending.entry(key).or_insert(PendingFlush { partition, scope });
            pending.scope = pending.scope.max(scope);
        }
    }
}

impl Flusher {
    /// Starts the flusher thread, or falls back to the blocking pool if no thread can be spawned.
    pub(super) fn start(
        env: &Env,
        syncer: &Arc<Syncer>,
        on_failure: FlushFailureCallback,
        timer: FlushTimer,
    ) -> Self {
        let inner = FlusherInner::new(syncer, Some(timer));
        let on_failure = Arc::new(on_failure);
        let started = env.tasks.has_threads() && {
            let inner = inner.clone();
            let on_failure = on_failure.clone();
            let started =
                env.tasks.spawn_thread("flusher", move || run_as_thread(&inner, &on_failure));
            if let Err(error) = &started {
                tracing::warn!(%error, "cannot start a flusher thread, flushes may be slower");
            }
            started.is_ok()
        };
        if !started {
            env.tasks.spawn_data(run_as_task(inner.clone(), env.clone(), on_failure));
        }
        Self(inner)
    }

    /// A flusher without a thread, which flushes only in [`Flusher::run_once`].
    #[cfg(test)]
    pub fn manual(syncer: &Arc<Syncer>) -> Self {
        Self(FlusherInner::new(syncer, None))
    }

    /// Waits for a flush that is under way, and then runs the next round. Blocks on the disk.
    pub fn run_once(&self, on_failure: &FlushFailureCallback) {
        if !self.0.flush_queued(on_failure) {
            self.0.wake();
        }
    }

    /// Waits for a flush that is under way, unless `disk` stalls. No other begins while the result lives.
    pub(super) fn pause(&self, disk: &Disk) -> Option<MutexGuard<'_, ()>> {
        // The thread takes its next turn at once, for as long as anything is queued.
        lock(&self.0.queue).pending.retain(|_, flush| flush.scope != FlushScope::WriteBehind);
        disk.lock_unless_stalled(&self.0.turn)
    }

    /// Queues a flush. It also covers records that are appended before the flush begins.
    pub fn schedule(&self, partition: &Arc<Partition>, scope: FlushScope) {
        lock(&self.0.queue).add(partition, scope);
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
    fn new(syncer: &Arc<Syncer>, timer: Option<FlushTimer>) -> Arc<Self> {
        let (queue, turn, next_turn, wake_thread, wake_task) = Default::default();
        let syncer = syncer.clone();
        Arc::new(Self { syncer, queue, turn, next_turn, wake_thread, wake_task, timer })
    }

    fn wake(&self) {
        self.wake_thread.notify_one();
        self.wake_task.notify_one();
    }

    /// Returns `false` if some flushes are back in the queue, to be tried again.
    fn flush_queued(&self, on_failure: &FlushFailureCallback) -> bool {
        let next_turn = lock(&self.next_turn);
        let _turn = lock(&self.turn);
        drop(next_turn);
        let mut queue = lock(&self.queue);
        let call = queue.call.take();
        let batch = queue.take_all_but_write_behinds();
        let write_behind = queue.take_write_behind();
        drop(queue);
        let flush = |batch: &[PendingFlush]| {
            flush_together(&self.syncer, batch, on_failure, self.timer.as_ref())
        };
        let mut deferred = flush(&batch);
        drop(call);
        deferred.extend(flush(write_behind.as_slice()));
        let is_done = deferred.is_empty();
        lock(&self.queue).requeue(deferred);
        is_done
    }
}

fn run_as_thread(inner: &FlusherInner, on_failure: &FlushFailureCallback) {
    loop {
        let mut queue = lock(&inner.queue);
        while queue.pending.is_empty() {
            if queue.is_closed {
                return;
            }
            queue = inner.wake_thread.wait(queue).unwrap_or_else(PoisonError::into_inner);
        }
        drop(queue);
        if inner.flush_queued(on_failure) {
            continue;
        }
        let queue = lock(&inner.queue);
        if queue.is_closed {
            return;
        }
        let waited = inner.wake_thread.wait_timeout(queue, RETRY_BACKOFF);
        drop(waited.unwrap_or_else(PoisonError::into_inner));
    }
}

async fn run_as_task(inner: Arc<FlusherInner>, env: Env, on_failure: Arc<FlushFailureCallback>) {
    loop {
        inner.wake_task.notified().await;
        let is_closed = lock(&inner.queue).is_closed;
        let (flusher, on_failure) = (inner.clone(), on_failure.clone());
        let work = move || flusher.flush_queued(&on_failure);
        let is_done = match env.tasks.has_threads() {
            true => env.tasks.spawn_blocking(work).await.unwrap_or(true),
            false => work(),
        };
        if is_closed {
            return;
        }
        if !is_done {
            env.clock.sleep(RETRY_BACKOFF).await;
        }
        if !lock(&inner.queue).pending.is_empty() {
            inner.wake_task.notify_one();
        }
    }
}

/// Flushes partitions of one directory together and advances their high watermarks.
///
/// Returns the flushes to retry because of a full disk or another resource shortage. A failed fsync
/// is never retried.
fn flush_together(
    syncer: &Syncer,
    pending: &[PendingFlush],
    on_failure: &FlushFailureCallback,
    timer: Option<&FlushTimer>,
) -> Vec<PendingFlush> {
    let mut deferred = Vec::new();
    if pending.is_empty() {
        return deferred;
    }
    let mut planned: Vec<&PendingFlush> = Vec::with_capacity(pending.len());
    let mut plans: Vec<FlushPlan> = Vec::with_capacity(pending.len());
    for flush in pending {
        let PendingFlush { partition, scope } = flush;
        match partition.plan_flush(*scope) {
            Ok(Some(plan)) => {
                planned.push(flush);
                plans.push(plan);
            }
            Ok(None) => {}
            Err(error) if error.is_transient() => deferred.push(flush.clone()),
            Err(error) => on_failure(partition, &error),
        }
    }
    let planned = planned.into_iter().zip(&plans);
    let timing = timer.filter(|_| !plans.is_empty()).map(|timer| (timer, timer.clock.now()));
    let disk = pending[0].partition.disk();
    let result = disk.sync_timer().time(|| {
        let mut large = plans.iter().filter(|it| it.unflushed_bytes >= LARGE_FLUSH_BYTES);
        large.try_for_each(|it| it.write_back(disk))?;
        run_flush_plans(syncer, &plans)
    });
    if let Some((timer, started_at)) = timing {
        timer.record(started_at, plans.len());
    }
    for (flush, plan) in planned {
        match &result {
            Ok(()) => {
                disk.count_flush();
                flush.partition.complete_flush(plan);
            }
            Err(error) if error.is_transient() => {
                flush.partition.abort_flush(plan);
                deferred.push(flush.clone());
            }
            // The logs share a directory, so it does not matter which of them failed.
            Err(error) => on_failure(&flush.partition, error),
        }
    }
    deferred
}

#[cfg(test)]
mod tests {
    use crate::log_dirs::CleanShutdown;
    use crate::testing::{TestNode, batch};
    use ottla_base::common::Offset;
    use ottla_storage::Log;

    /// Appends five batches of almost a megabyte to each partition.
    async fn grow(node: &TestNode, indexes: &[i32]) {
        let large = batch(&[&"v".repeat(900_000)]);
        for _ in 0..5 {
            node.produce(indexes.iter().map(|index| (*index, large.clone())).collect()).await;
        }
    }

    fn flush_once(node: &TestNode) -> [Offset; 2] {
        node.run_flusher();
        [0, 1].map(|index| node.partition(index).with_log(Log::durable_until).unwrap())
    }

    #[tokio::test]
    async fn no_write_behind_runs_or_is_waited_for_while_the_logs_are_closed() {
        let node = TestNode::with_topic(&[("segment.bytes", "16000000")]);
        let flusher = node.use_manual_flusher();
        grow(&node, &[0, 1]).await;
        let queue_length = || flusher.0.queue.lock().unwrap().pending.len();
        assert_eq!(queue_length(), 2);
        let _shutdown = CleanShutdown::new(&node.replicas.log_dirs);
        assert!(flusher.0.turn.try_lock().is_err());
        assert_eq!(queue_length(), 0);
    }

    #[tokio::test]
    async fn logs_that_near_a_roll_are_flushed_as_they_grow_and_take_turns() {
        let node = TestNode::with_topic(&[("segment.bytes", "32000000")]);
        node.use_manual_flusher();
        grow(&node, &[0, 1]).await;
        assert_eq!(flush_once(&node), [0, 0], "small logs are left to the kernel");
        grow(&node, &[0, 1]).await;
        assert_eq!(flush_once(&node), [10, 0]);
        grow(&node, &[0]).await;
        assert_eq!(flush_once(&node), [10, 10]);
        assert_eq!(flush_once(&node), [15, 10]);
    }
}
