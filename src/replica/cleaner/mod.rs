//! Schedules log compaction (Kafka: `LogCleaner` and `LogCleanerManager`).
//!
//! This file runs the workers, selects the filthiest log and tracks uncleanable partitions.
//! `pass.rs` runs one pass over one log, and `ahead.rs` compacts all logs when a test lets time
//! pass. Rewriting segments is the job of `storage::clean`.
//!
//! A pass takes the partition's lock only to list the segments and to swap in the cleaned ones. A
//! batch with a bad checksum is never compacted: its log is marked uncleanable instead.

mod ahead;
mod pass;
#[cfg(test)]
mod purge_tests;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use tokio::sync::watch;

use crate::log_dirs::LogDirectories;
use crate::partition::{FlushScope, Partition};
use crate::replicas::Replicas;
use crate::replication::BrokerClocks;
use crate::topics::TopicTable;
use ottla_base::common::{TopicId, TopicPartition, lock, millis};
use ottla_base::env::{Env, Instant, JobThread};
use ottla_base::telemetry::{Metrics, RateLimit};
use ottla_config::CleanerKeys;
use ottla_storage::{CleanBounds, CleanStats, CleanView, CleanableRange, DiskError, Log};

/// Limits a warning that every pass could repeat to one line per interval.
const WARN_INTERVAL: Duration = Duration::from_secs(60);
/// After a failed pass, each log directory has at least this long to take its turn.
const POSTPONEMENT_MIN: Duration = Duration::from_secs(60);

/// Runs `log.cleaner.threads` workers, each of which compacts one log at a time.
pub struct LogCleaner {
    env: Env,
    metrics: Arc<Metrics>,
    topics: Arc<TopicTable>,
    log_dirs: Arc<LogDirectories>,
    clocks: Arc<BrokerClocks>,
    settings: watch::Sender<CleanerKeys>,
    started_at: Instant,
    state: Mutex<CleanerState>,
    /// The time at which the I/O of all workers so far is back within the configured rate.
    throttled_until: Mutex<Instant>,
    warnings: RateLimit,
    waiting_warnings: RateLimit,
}

#[derive(Default)]
struct CleanerState {
    in_progress: BTreeSet<TopicPartition>,
    uncleanable: BTreeMap<TopicPartition, TopicId>,
    /// By log directory, until when its logs come last because a pass has failed there.
    postponements: BTreeMap<usize, Instant>,
    workers: BTreeMap<usize, CleanerWorker>,
    last_run: Instant,
    max_dirty_ratio: f64,
    /// The logs that the last round has passed over for their corrupt segments.
    awaiting_repair: Vec<TopicPartition>,
}

#[derive(Default)]
struct CleanerWorker {
    is_running: bool,
    /// The partition that is being cleaned. The fields below describe the last completed pass.
    partition: Option<Arc<Partition>>,
    stats: CleanStats,
    elapsed: Duration,
    overdue_ms: i64,
}

/// A log selected for cleaning, with its cleanable range.
struct LogToClean {
    partition: Arc<Partition>,
    cleanable: CleanableRange,
    /// See [`Partition::expiry_time_ms`].
    expiry_ms: Option<i64>,
    /// The longest time by which any candidate log exceeds its `max.compaction.lag.ms`.
    overdue_ms: i64,
}

impl LogCleaner {
    /// Starts the workers in the background, unless `log.cleaner.enable` is false.
    pub fn start(
        env: &Env,
        metrics: &Arc<Metrics>,
        replicas: &Replicas,
        settings: CleanerKeys,
    ) -> Arc<Self> {
        let cleaner = Self::without_workers(env, metrics, replicas, settings);
        if cleaner.settings.borrow().enable {
            env.tasks.spawn_data(cleaner.clone().supervise_workers());
        }
        cleaner
    }

    /// Registers the gauges, but starts no workers.
    pub(super) fn without_workers(
        env: &Env,
        metrics: &Arc<Metrics>,
        replicas: &Replicas,
        settings: CleanerKeys,
    ) -> Arc<Self> {
        let state = CleanerState { last_run: env.clock.now(), ..CleanerState::default() };
        let cleaner = Arc::new(Self {
            settings: watch::Sender::new(settings),
            started_at: env.clock.now(),
            state: Mutex::new(state),
            throttled_until: Mutex::default(),
            warnings: RateLimit::once_per(WARN_INTERVAL),
            waiting_warnings: RateLimit::once_per(WARN_INTERVAL),
            env: env.clone(),
            metrics: metrics.clone(),
            topics: replicas.topics.clone(),
            clocks: replicas.clocks.clone(),
            log_dirs: replicas.log_dirs.clone(),
        });
        let weak: Weak<Self> = Arc::downgrade(&cleaner);
        metrics.on_scrape(move |_| {
            if let Some(cleaner) = weak.upgrade() {
                cleaner.update_gauges();
            }
        });
        cleaner
    }

    /// Applies changed broker settings.
    pub fn configure(&self, settings: CleanerKeys) {
        self.settings.send_if_modified(|old| {
            let changed = *old != settings;
            *old = settings;
            changed
        });
    }

    /// Spawns workers up to the configured number. Surplus workers exit by themselves.
    async fn supervise_workers(self: Arc<Self>) {
        let mut settings = self.settings.subscribe();
        loop {
            let thread_count = usize::try_from(settings.borrow_and_update().threads).unwrap_or(0);
            for worker_id in 0..thread_count {
                let mut state = self.state();
                let worker = state.workers.entry(worker_id).or_default();
                if !std::mem::replace(&mut worker.is_running, true) {
                    self.env.tasks.spawn_data(self.clone().run_worker(worker_id));
                }
            }
            if settings.changed().await.is_err() {
                return;
            }
        }
    }

    async fn run_worker(self: Arc<Self>, worker_id: usize) {
        let Env { clock, tasks, .. } = &self.env;
        let mut settings = self.settings.subscribe();
        let mut cleaned = false;
        loop {
            let (thread_count, backoff_ms) = {
                let settings = settings.borrow_and_update();
                (settings.threads, settings.backoff_ms)
            };
            if worker_id >= usize::try_from(thread_count).unwrap_or(0) {
                self.state().workers.remove(&worker_id);
                return;
            }
            if !cleaned {
                let backoff = Duration::from_millis(u64::try_from(backoff_ms).unwrap_or(0).max(1));
                // A configuration change interrupts the backoff.
                if clock.timeout_at(clock.deadline_in(backoff), settings.changed()).await.is_some()
                {
                    continue;
                }
            }
            let cleaner = self.clone();
            let result = tokio::select! {
                biased;
                result = tasks.spawn_job(move |thread| cleaner.run_round(worker_id, thread)) => result,
                // The pass goes on alone when its disk answers, and keeps its log claimed.
                () = self.wait_for_stall(worker_id) => Ok(false),
            };
            cleaned = result.unwrap_or_else(|error| {
                self.handle_worker_panic(worker_id, &error.to_string());
                false
            });
        }
    }

    async fn wait_for_stall(&self, worker_id: usize) {
        let take_stalled = || {
            self.state().workers.get_mut(&worker_id)?.partition.take_if(|it| it.disk().is_stalled())
        };
        while take_stalled().is_none() {
            self.env.clock.sleep(Duration::from_secs(1)).await;
        }
    }

    #[cfg(test)]
    pub(super) fn clean_filthiest(&self, worker_id: usize) -> bool {
        self.run_round(worker_id, &ottla_base::env::PoolThread)
    }

    /// Runs one round of a worker and returns whether it cleaned a log.
    fn run_round(&self, worker_id: usize, thread: &dyn JobThread) -> bool {
        self.remove_deleted_partitions();
        let Some(selected) = self.select_filthiest(worker_id) else { return false };
        let started_at = self.env.clock.now();
        let stats = self.clean_log(&selected, 0, thread);
        let elapsed = self.env.clock.now() - started_at;
        if stats.is_none() {
            self.postpone(selected.partition.dir_index());
        }
        let mut state = self.state();
        state.in_progress.remove(&selected.partition.name());
        let worker = state.workers.entry(worker_id).or_default();
        worker.partition = None;
        let Some(stats) = stats else { return false };
        worker.stats = stats;
        worker.elapsed = elapsed;
        worker.overdue_ms = selected.overdue_ms;
        true
    }

    /// The filthiest log of a full directory would otherwise be the only one ever tried. The time
    /// suffices for each other directory to fail too.
    fn postpone(&self, dir_index: usize) {
        let backoff = millis(self.settings.borrow().backoff_ms).max(POSTPONEMENT_MIN);
        let delay = backoff.saturating_mul(self.log_dirs.opened().len() as u32);
        self.state().postponements.insert(dir_index, self.env.clock.deadline_in(delay));
    }

    /// Marks the partition that the worker was cleaning as uncleanable, so that it is not retried.
    fn handle_worker_panic(&self, worker_id: usize, error: &str) {
        let in_progress =
            self.state().workers.get_mut(&worker_id).and_then(|worker| worker.partition.take());
        if let Some(partition) = in_progress {
            self.state().in_progress.remove(&partition.name());
            self.mark_uncleanable(&partition, error);
        }
    }

    /// Claims the log with the highest dirty ratio among those that exceed their topic's
    /// `min.cleanable.dirty.ratio` or `max.compaction.lag.ms`.
    fn select_filthiest(&self, worker_id: usize) -> Option<LogToClean> {
        let now_ms = self.env.clock.wall_ms();
        let (now, postponements) = (self.env.clock.now(), self.state().postponements.clone());
        let rank = |log: &LogToClean| {
            let until = postponements.get(&log.partition.dir_index());
            (until.is_none_or(|until| *until <= now), log.cleanable.dirty_ratio())
        };
        let mut best = None::<LogToClean>;
        let mut max_dirty = 0_f64;
        let mut overdue_ms = 0;
        let mut awaiting_repair = Vec::new();
        for partition in self.topics.local_partitions() {
            let config = partition.config();
            let is_offline = self.log_dirs.is_offline(partition.dir_index());
            if !config.is_compacted() || is_offline || !self.is_eligible(&partition) {
                continue;
            }
            if partition.disk().is_stalled()
                || !partition.is_responsive()
                || self.is_fresh(&partition)
            {
                continue;
            }
            // No pass could swap a segment in, and each would keep the repair and the other logs waiting.
            if matches!(partition.with_log(Log::segment_to_repair_before_gaps), Ok(Some(_))) {
                awaiting_repair.push(partition.name());
                continue;
            }
            // Without its leader's time, a follower does only what depends on no clock.
            let expiry_ms = partition.expiry_time_ms(now_ms, &self.clocks);
            if expiry_ms.is_none() && config.min_compaction_lag_ms > 0 {
                continue;
            }
            let now_ms = expiry_ms.unwrap_or(now_ms);
            let Some(cleanable) = self.find_cleanable(&partition, now_ms) else { continue };
            overdue_ms = overdue_ms.max(cleanable.overdue_ms);
            let ratio = cleanable.dirty_ratio();
            max_dirty = max_dirty.max(ratio);
            let is_overdue = cleanable.overdue_ms > 0 && cleanable.cleanable_bytes > 0;
            let is_due = is_overdue || ratio > config.min_cleanable_dirty_ratio;
            let log = LogToClean { partition, cleanable, expiry_ms, overdue_ms: 0 };
            if is_due && best.as_ref().is_none_or(|best| rank(&log) > rank(best)) {
                best = Some(log);
            }
        }
        let mut state = self.state();
        state.last_run = self.env.clock.now();
        state.max_dirty_ratio = max_dirty;
        state.awaiting_repair = awaiting_repair;
        let selected = LogToClean { overdue_ms, ..best? };
        if !state.in_progress.insert(selected.partition.name()) {
            return None;
        }
        state.workers.entry(worker_id).or_default().partition = Some(selected.partition.clone());
        Some(selected)
    }

    /// Whether the log would still be one active segment if it had been written since the startup.
    /// Sealed ones then come from a test's snapshot or its dated records.
    fn is_fresh(&self, partition: &Partition) -> bool {
        let config = partition.config();
        let counts_from_startup = self.settings.borrow().counts_from_startup;
        let segment_bytes = config.segment_size_bytes() as u64;
        counts_from_startup
            && self.env.clock.now() - self.started_at < millis(config.segment_age_ms())
            && partition.with_log(|log| log.size_bytes() <= segment_bytes).unwrap_or(false)
    }

    fn is_eligible(&self, partition: &Partition) -> bool {
        let state = self.state();
        let name = partition.name();
        let is_uncleanable =
            state.uncleanable.get(&name).is_some_and(|id| *id == partition.topic_id);
        let is_taken = partition.is_rewriting() || partition.is_rewrite_awaited();
        !is_uncleanable && !state.in_progress.contains(&name) && !is_taken
    }

    /// Returns the cleanable range of the log, or `None` if the log cannot be measured.
    fn find_cleanable(&self, partition: &Arc<Partition>, now_ms: i64) -> Option<CleanableRange> {
        let (view, measured) = self.measure_log(partition, now_ms)?;
        match measured {
            Ok(cleanable) => {
                if cleanable.awaits_flush {
                    self.log_dirs.schedule_flush(partition, FlushScope::SealedSegments);
                }
                Some(cleanable)
            }
            Err(error) => {
                self.handle_measure_error(partition, &view, error);
                None
            }
        }
    }

    /// Takes a view of the segments and measures their cleanable range. Returns `None` if the log
    /// is offline or is moving to another directory.
    fn measure_log(
        &self,
        partition: &Partition,
        now_ms: i64,
    ) -> Option<(CleanView, Result<CleanableRange, DiskError>)> {
        let (view, last_stable_offset) = partition.clean_view()?;
        let config = partition.config();
        let measured = view.cleanable_range(&CleanBounds {
            last_stable_offset,
            min_lag_ms: config.min_compaction_lag_ms,
            max_lag_ms: config.max_compaction_lag_ms,
            now_ms,
        });
        Some((view, measured))
    }

    fn handle_measure_error(&self, partition: &Arc<Partition>, view: &CleanView, error: DiskError) {
        let is_current = partition.with_log(|log| view.is_current(log)).unwrap_or(false);
        // If the view is stale, the error only means that retention has deleted a segment.
        if is_current {
            self.handle_disk_error(partition, error);
        }
    }

    /// Excludes the partition from cleaning until it is repaired or deleted, or the broker restarts.
    fn mark_uncleanable(&self, partition: &Partition, error: &str) {
        let topic = &*partition.topic;
        let index = partition.index;
        tracing::error!(
            topic,
            index,
            error,
            "log cannot be compacted and is skipped until a repair or a restart"
        );
        self.state().uncleanable.insert(partition.name(), partition.topic_id);
    }

    /// Drops the state of partitions that were deleted or repaired.
    fn remove_deleted_partitions(&self) {
        self.state().uncleanable.retain(|name, id| {
            let partition = self.topics.partition(&name.topic, name.partition);
            partition.is_some_and(|it| it.topic_id == *id && !it.take_repaired())
        });
    }

    fn update_gauges(&self) {
        let Self { metrics, env, .. } = self;
        let uncleanable: Vec<TopicPartition> = {
            let state = self.state();
            let workers = || state.workers.values();
            let max_of = |value: &dyn Fn(&CleanerWorker) -> f64| {
                workers().map(value).fold(0.0, f64::max) as i64
            };
            metrics.cleaner_buffer_percent.set(max_of(&|w| w.stats.map_utilization * 100.0));
            metrics.cleaner_max_secs.set(max_of(&|w| w.elapsed.as_secs_f64()));
            metrics.cleaner_max_delay_secs.set(max_of(&|w| w.overdue_ms as f64 / 1_000.0));
            let written: u64 = workers().map(|worker| worker.stats.written_bytes).sum();
            let read: u64 = workers().map(|worker| worker.stats.read_bytes).sum();
            metrics.cleaner_recopy_percent.set((written * 100 / read.max(1)) as i64);
            metrics.cleaner_max_dirty_percent.set((state.max_dirty_ratio * 100.0) as i64);
            metrics.cleaner_since_run_ms.set((env.clock.now() - state.last_run).as_millis() as i64);
            let settings = self.settings.borrow();
            let thread_count = if settings.enable { i64::from(settings.threads) } else { 0 };
            let running = workers().filter(|worker| worker.is_running).count() as i64;
            metrics.cleaner_dead_threads.set((thread_count - running).max(0));
            state.uncleanable.keys().chain(&state.awaiting_repair).cloned().collect()
        };
        let now_ms = env.clock.wall_ms();
        for (dir_index, dir) in self.log_dirs.opened().iter().enumerate() {
            let mut count = 0;
            let mut bytes = 0;
            for name in &uncleanable {
                let partition = self.topics.partition(&name.topic, name.partition);
                let Some(partition) = partition.filter(|p| p.dir_index() == dir_index) else {
                    continue;
                };
                count += 1;
                if !partition.disk().is_slow() && partition.is_responsive() {
                    bytes += self.cleanable_bytes(&partition, now_ms);
                }
            }
            let label = dir.storage().path().display().to_string();
            metrics.uncleanable_partitions.with_label_values(&[&label]).set(count);
            metrics.uncleanable_bytes.with_label_values(&[&label]).set(bytes);
        }
    }

    fn cleanable_bytes(&self, partition: &Partition, now_ms: i64) -> i64 {
        let measured = self.measure_log(partition, now_ms);
        let cleanable = measured.and_then(|(_, measured)| measured.ok());
        cleanable.map_or(0, |cleanable| cleanable.cleanable_bytes as i64)
    }

    fn state(&self) -> MutexGuard<'_, CleanerState> {
        lock(&self.state)
    }
}
