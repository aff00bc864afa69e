//! All replicas of this node, and what they share.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use prometheus::IntGauge;
use tokio::sync::{Notify, Semaphore};
use uuid::Uuid;

use super::directories::{self, Opened, Unclaimed};
use super::directory_settings::DirectorySettings;
use super::flusher::{FlushFailureCallback, FlushScope, FlushTimer, Flusher};
use super::housekeeping::DeletedFiles;
use super::memory::ReplicaMemoryLimits;
use super::partition::{ClosedPartition, FutureLog, Partition};
use super::session::FetchSessionCache;
use super::topics::{Topic, TopicRef};
use crate::common::{BrokerId, TokenBucket, TopicId, TopicName, TopicPartition};
use crate::config::TopicConfig;
use crate::env::{DiskReaders, Env, Instant};
use crate::metadata::Image;
use crate::protocol::batch::CheckedBatch;
use crate::storage::{DiskError, Log, LogConfig, LogDir, StorageError};
use crate::telemetry::{Metrics, RateLimit};

/// One line per interval says that something was put off.
const PUT_OFF_INTERVAL: Duration = Duration::from_secs(60);

/// See [`ReplicasConfig::on_dir_failed`].
pub type DirFailureCallback = Box<dyn Fn(&Path, bool) + Send + Sync>;

/// What a node's replicas are made with.
pub struct ReplicasConfig {
    pub broker_id: BrokerId,
    /// A topic without configs of its own has these; see [`Replicas::set_topic_defaults`].
    pub topic_defaults: TopicConfig,
    /// `num.recovery.threads.per.data.dir`; 1 where there are no threads.
    pub recovery_threads: usize,
    /// `fetch.max.bytes`
    pub fetch_bytes_max: i32,
    /// `max.incremental.fetch.session.cache.slots`
    pub session_slots: usize,
    pub memory: ReplicaMemoryLimits,
    /// Those of the start; see [`Replicas::configure_directories`].
    pub directories: DirectorySettings,
    /// Log directories that could not be opened, as absolute paths.
    pub unopened_dirs: Vec<String>,
    /// Called when a log directory has failed; the second value: it was the last one.
    pub on_dir_failed: DirFailureCallback,
}

/// All replicas of a node.
pub struct Replicas {
    pub(super) config: ReplicasConfig,
    env: Env,
    metrics: Arc<Metrics>,
    pub(super) defaults: ArcSwap<TopicConfig>,
    pub(super) dirs: Vec<Dir>,
    pub(super) directory_settings: ArcSwap<DirectorySettings>,
    /// What moves between directories have copied, for their throttle.
    pub(super) moved_bytes: Mutex<TokenBucket>,
    pub(super) topics: ArcSwap<Topics>,
    /// One change of `topics` at a time.
    pub(super) publishing: Mutex<Unclaimed>,
    /// Partition directories were made or renamed since they were last synced.
    pub(super) dirs_changed: AtomicBool,
    /// Something was put into a directory's `deleted`.
    pub(super) deletions: Notify,
    /// There may be something to do for [`Replicas::keep_directories`].
    pub(super) moves_due: Notify,
    sessions: FetchSessionCache,
    /// Who waits for disks, so that clients are served.
    pub(super) disk_readers: Arc<DiskReaders>,
    /// Turns at checking batches on the blocking pool.
    pub(super) heavy_checks: Semaphore,
    pub(super) waiting: Waiting,
    /// The last guard of a verification; each has its own.
    pub(super) last_guard: AtomicU64,
    /// Of what is put off: a full disk stops something every few seconds, of each partition.
    put_off: RateLimit,
    own: Weak<Self>,
    /// Every directory was closed in order by its last user, this broker.
    is_clean: bool,
}

/// How many requests wait now.
pub(super) struct Waiting {
    pub produce: IntGauge,
    pub fetch: IntGauge,
}

/// Counts one waiting request until dropped.
pub(super) struct GaugeGuard(IntGauge);

impl GaugeGuard {
    pub fn new(gauge: &IntGauge) -> Self {
        gauge.inc();
        Self(gauge.clone())
    }
}

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        self.0.dec();
    }
}

/// A log with the cell that its configs are changed through.
pub(super) struct OwnedLog {
    pub log: Log,
    pub config: Arc<ArcSwap<LogConfig>>,
}

/// A log directory.
pub(super) struct Dir {
    pub logs: LogDir,
    /// As an absolute path, which is how clients name it.
    pub path: String,
    /// Logs in it, future ones included.
    pub held: AtomicUsize,
    pub offline: AtomicBool,
    pub flusher: OnceLock<Flusher>,
    /// What is deleted and has files that are to go, and when.
    pub deleted: Mutex<Vec<(Instant, DeletedFiles)>>,
}

type ByKey<K> =
    imbl::GenericHashMap<K, Arc<Topic>, ahash::RandomState, imbl::shared_ptr::DefaultSharedPtr>;

/// The topics of the image, in persistent maps.
#[derive(Clone)]
pub(super) struct Topics {
    pub by_name: ByKey<TopicName>,
    pub by_id: ByKey<TopicId>,
}

impl Topics {
    fn new(env: &Env) -> Self {
        let seed = || env.random.next_u64();
        let hasher = ahash::RandomState::with_seeds(seed(), seed(), seed(), seed());
        Self {
            by_name: imbl::GenericHashMap::with_hasher(hasher.clone()),
            by_id: imbl::GenericHashMap::with_hasher(hasher),
        }
    }
}

impl Replicas {
    /// Opens all logs in `dirs`; nothing is served before the first [`Replicas::publish`].
    /// - `last_broker_epoch`: what this broker registered with last, if the image says.
    /// - `image`: what the topics were when the node stopped.
    ///
    /// # Errors
    /// [`StorageError`]: a log that cannot be opened stops the start.
    pub fn open(
        config: ReplicasConfig,
        env: Env,
        metrics: Arc<Metrics>,
        dirs: Vec<LogDir>,
        last_broker_epoch: Option<i64>,
        image: &Image,
    ) -> Result<Arc<Self>, StorageError> {
        let Opened { dirs, unclaimed, is_clean, dead } =
            directories::open(&env, (&config, image), dirs, last_broker_epoch)?;
        let mut config = config;
        config.unopened_dirs.extend(dead);
        let is_clean = is_clean && config.unopened_dirs.is_empty();
        metrics.log_dirs_offline.set(config.unopened_dirs.len() as i64);
        let waits = |kind| metrics.delayed.with_label_values(&[kind]);
        let waiting = Waiting { produce: waits("Produce"), fetch: waits("Fetch") };
        let scraped = metrics.clone();
        let replicas = Arc::new_cyclic(|own| Self {
            waiting,
            last_guard: AtomicU64::default(),
            defaults: ArcSwap::from_pointee(config.topic_defaults.clone()),
            sessions: FetchSessionCache::new(
                config.session_slots,
                env.random.clone(),
                metrics.fetch_sessions_evicted.clone(),
            )
            .with_partitions_max(config.memory.session_partitions),
            heavy_checks: Semaphore::new(config.memory.heavy_checks),
            disk_readers: DiskReaders::new(env.tasks.clone(), config.memory.copied_bytes),
            topics: ArcSwap::from_pointee(Topics::new(&env)),
            dirs,
            directory_settings: ArcSwap::from_pointee(config.directories.clone()),
            moved_bytes: Mutex::default(),
            moves_due: Notify::new(),
            publishing: Mutex::new(unclaimed),
            dirs_changed: AtomicBool::new(false),
            deletions: Notify::new(),
            put_off: RateLimit::once_per(PUT_OFF_INTERVAL),
            own: own.clone(),
            is_clean,
            config,
            env,
            metrics,
        });
        let own = replicas.own.clone();
        scraped.on_scrape(move |page| {
            if let Some(replicas) = own.upgrade() {
                replicas.measure(page);
            }
        });
        Ok(replicas)
    }

    pub(super) fn env(&self) -> &Env {
        &self.env
    }

    pub(super) fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    pub(super) fn fetch_bytes_max(&self) -> i32 {
        self.config.fetch_bytes_max
    }

    /// Whether the last stop was clean in all directories.
    pub fn had_clean_shutdown(&self) -> bool {
        self.is_clean
    }

    pub fn sessions(&self) -> &FetchSessionCache {
        &self.sessions
    }

    /// Ids of the directories that work.
    pub fn online_directory_ids(&self) -> Vec<Uuid> {
        self.directory_ids_where(|is_offline| !is_offline)
    }

    /// Ids of the directories whose being offline is as wanted.
    pub(super) fn directory_ids_where(&self, wanted: impl Fn(bool) -> bool) -> Vec<Uuid> {
        let chosen = self.dirs.iter().enumerate().filter(|(at, _)| wanted(self.is_offline(*at)));
        chosen.map(|(_, dir)| dir.logs.directory_id()).collect()
    }

    pub fn topic(&self, name: &str) -> Option<Arc<Topic>> {
        self.topics.load().by_name.get(name).cloned()
    }

    pub fn topic_by_id(&self, id: TopicId) -> Option<Arc<Topic>> {
        self.topics.load().by_id.get(&id).cloned()
    }

    /// A topic as a request names it, known or not.
    pub fn resolve_name(&self, name: &str) -> TopicRef {
        self.topic(name).map_or_else(|| TopicRef::Name(name.into()), TopicRef::Known)
    }

    /// See [`Replicas::named`].
    pub fn resolve_id(&self, id: TopicId) -> TopicRef {
        self.topic_by_id(id).map_or(TopicRef::Id(id), TopicRef::Known)
    }

    /// Looks again for a topic that was not there, or has gone since.
    pub(super) fn refresh(&self, topic: &mut TopicRef, by_id: bool) {
        let found = match topic {
            // By id a topic that is gone does not come back.
            TopicRef::Known(known) if by_id || !known.is_deleted() => return,
            TopicRef::Known(gone) => self.resolve_name(&gone.name),
            TopicRef::Name(name) => self.topic(name).map_or(topic.clone(), TopicRef::Known),
            TopicRef::Id(id) => self.resolve_id(*id),
        };
        *topic = found;
    }

    /// The replica of a partition here.
    pub fn partition(&self, topic: &str, index: i32) -> Option<Arc<Partition>> {
        self.topic(topic)?.partition(index).ok()
    }

    /// All replicas here, in no order.
    pub fn partitions(&self) -> Vec<Arc<Partition>> {
        self.topics.load().by_id.values().flat_map(|topic| topic.local_partitions()).collect()
    }

    pub(super) fn schedule_flush(&self, partition: &Arc<Partition>, until: FlushScope) {
        let at = partition.dir_index();
        let Some(dir) = self.dirs.get(at) else { return };
        let flusher = dir
            .flusher
            .get_or_init(|| Flusher::start(&self.env, self.on_failure(), self.flush_timer()));
        flusher.schedule(partition, until);
    }

    pub(super) fn flush_timer(&self) -> FlushTimer {
        FlushTimer { clock: self.env.clock.clone(), metrics: self.metrics.clone() }
    }

    /// Counts an append of a coordinator, which Kafka counts like a producer's.
    pub(super) fn count_own_append(&self, partition: &Partition, batch: &CheckedBatch) {
        if let Some(topic) = self.topic_by_id(partition.topic_id) {
            topic.counters.produce_requests.inc();
            topic.counters.count_append(batch, batch.bytes.len());
        }
    }

    /// What is left to do after an append, without the lock: the directory that failed goes
    /// offline, else what is due is flushed.
    pub(super) fn after_append(
        &self,
        partition: &Arc<Partition>,
        flush: Option<FlushScope>,
        failure: Option<String>,
    ) {
        if let Some(error) = failure {
            self.directory_failed(partition, &error);
        } else if let Some(until) = flush {
            self.schedule_flush(partition, until);
        }
    }

    pub(super) fn on_failure(&self) -> FlushFailureCallback {
        let own = self.own.clone();
        Box::new(move |partition: &Arc<Partition>, error: &DiskError| {
            if let Some(replicas) = own.upgrade() {
                replicas.handle_dir_error(partition.dir_index(), error);
            }
        })
    }

    /// Takes the partition's log directory offline (the JBOD rule): its replicas answer that
    /// their storage failed, the others go on.
    pub(super) fn directory_failed(&self, partition: &Partition, error: &str) {
        self.take_offline(partition.dir_index(), error);
    }

    /// What could not be done in a directory beside an append or a read. What passes is told and
    /// tried again later; anything else takes the directory offline.
    pub(super) fn handle_dir_error(&self, dir: usize, error: &DiskError) {
        match error.fails_directory() {
            true => self.take_offline(dir, &error.to_string()),
            false => {
                let Some(suppressed) = self.put_off.try_acquire(self.env().clock.now().0) else {
                    return;
                };
                let dir = self.dirs[dir].logs.path().display();
                tracing::warn!(%dir, %error, suppressed, "put off, it is tried again");
            }
        }
    }

    pub(super) fn take_offline(&self, dir: usize, error: &str) {
        let Some(failed) = self.dirs.get(dir) else { return };
        if failed.offline.swap(true, Ordering::AcqRel) {
            return;
        }
        let path = failed.logs.path();
        tracing::error!(dir = %path.display(), error, "log directory offline");
        failed.logs.write_failure_marker();
        self.metrics.log_dirs_offline.inc();
        self.partitions().iter().for_each(|partition| partition.lost_dir(dir));
        self.moves_due.notify_one();
        // A change of the image on its way must not bring one back: it looks at `offline` too.
        let is_last = (0..self.dirs.len()).all(|dir| self.is_offline(dir));
        (self.config.on_dir_failed)(path, is_last);
    }

    pub(super) fn publishing(&self) -> MutexGuard<'_, Unclaimed> {
        lock(&self.publishing)
    }

    /// A clean stop: all logs are made durable and marked whole. Nothing may be appended after.
    ///
    /// # Errors
    /// [`DiskError`]; the directory is then not marked, and the next start scans it.
    pub fn close(&self, broker_epoch: i64) -> Result<(), DiskError> {
        let partitions = self.partitions();
        let mut closed: Vec<_> = self.dirs.iter().map(|_| Ok((Vec::new(), Vec::new()))).collect();
        let mut close = |at: usize, log: &mut Log, name: TopicPartition, high_watermark| {
            if self.is_offline(at) {
                return;
            }
            let Ok((plans, rows)) = &mut closed[at] else { return };
            match log.close() {
                Ok(plan) => {
                    // The rows are written once all plans have run.
                    log.complete_flush(&plan);
                    plans.push(plan);
                    rows.push(log.checkpoint_row(name, high_watermark));
                }
                Err(error) => closed[at] = Err(error),
            }
        };
        for partition in partitions {
            let ClosedPartition { dir, log, high_watermark, future } = partition.close(false);
            if let Some(mut log) = log {
                close(dir, &mut log, partition.name(), high_watermark);
            }
            if let Some(FutureLog { dir, mut log, .. }) = future {
                close(dir, &mut log, partition.name(), high_watermark);
            }
        }
        // What no topic claimed stays as it is, checkpoints included.
        for (name, all) in &mut self.publishing().found {
            for found in all {
                close(found.dir, &mut found.log.log, name.clone(), found.high_watermark);
            }
        }
        // One directory that is full or fails keeps no other from being made durable.
        let mut outcome = Ok(());
        for (at, (dir, closed)) in self.dirs.iter().zip(closed).enumerate() {
            if !self.is_offline(at) {
                let marked = closed
                    .and_then(|(plans, rows)| dir.logs.close_cleanly(&plans, &rows, broker_epoch));
                outcome = outcome.and(marked);
            }
        }
        outcome
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // Nothing that is kept under these locks can be half changed.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
