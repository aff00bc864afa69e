//! Tiered storage (D48). None of this exists without `ottla.remote.url`.
//!
//! - `schedule.rs` looks at each directory's replicas every second, and starts a `job.rs` for those
//!   with work. A job reads the manifest, does what `compare.rs` says, and evicts what the bucket has.
//! - A leader's job also applies retention and uploads (`upload.rs`, `compacted.rs`). After an unclean
//!   election or a restore, it first makes the log continue the bucket (`reconcile.rs`,
//!   `stand_in.rs`).
//! - `older_disks.rs` keeps the records of older disks that the bucket would take away.
//! - `sweep.rs` compares the manifest with the folder.
//! - `shutdown.rs` uploads the rest when the broker stops, even after it has handed its partitions over.
//! - No job does anything unless `ownership.rs` finds this cluster's token in the bucket. A node that has
//!   only opened the bucket needs no token, because its jobs change nothing but its own logs.
//! - `reads.rs` finds the chunks for fetches and lookups, and `download.rs` brings them into `cache.rs`.
//! - `repair.rs` supplies records for a corrupt segment.
//! - `gauges.rs` has the metrics, and the sizes for the console. `lag.rs` says what a restore would lose.
//!
//! # Invariants
//! - Only flushed records below the high watermark are uploaded. The exception is an elected replica with
//!   a hole, which uploads its whole tail before it downloads the log again.
//! - An abort is in its chunks' footers, among the late aborts, or in the log after the bucket's end.
//! - A replica evicts only what a manifest that it has just read or written has, with the same epochs.

mod cache;
mod compacted;
mod compare;
mod download;
mod gauges;
mod job;
mod lag;
mod older_disks;
mod ownership;
mod reads;
mod reconcile;
mod repair;
mod schedule;
mod shutdown;
mod stand_in;
mod sweep;
#[cfg(test)]
mod tests;
mod upload;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio_util::sync::CancellationToken;

use self::cache::ChunkCache;
use self::gauges::Traffic;
use self::ownership::Ownership;
use self::reads::Misses;
use self::schedule::Progress;
use crate::Replicas;
use crate::log_dirs::LogDirectories;
use crate::partition::{Partition, Term};
use crate::replication::{ReplicaFollower, ReplicationThrottle};
use crate::topics::TopicTable;
use ottla_base::common::{Offset, TopicId, lock};
use ottla_base::env::{Env, Instant};
use ottla_base::telemetry::RateLimit;
use ottla_config::{BrokerConfig, BucketMode, Moment};
use ottla_metadata::Publisher;
use ottla_remote::{Bucket, Manifest, PartitionFolder, RemoteError};
use ottla_storage::{DiskError, Log};

const CHUNK_BYTES_MAX: usize = 8 << 20;
const JOBS_MAX: usize = 16;
/// The upload of a whole compacted log keeps its job for long, so most jobs are left to others.
const REPLACEMENTS_MAX: usize = 4;
const DOWNLOADS_MAX: usize = 16;
/// The buffers of one download, with those of its connection.
const DOWNLOAD_BYTES: usize = 1 << 20;
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

pub struct RemoteStorageParams {
    pub env: Env,
    pub bucket: Bucket,
    pub config: Arc<ArcSwap<BrokerConfig>>,
    /// The metadata that the replicas have applied.
    pub metadata: Arc<Publisher>,
    pub broker_epoch: i64,
    /// Uploads and downloads get a half each.
    pub memory_bytes: usize,
}

#[derive(Debug, Clone, thiserror::Error)]
enum TierError {
    #[error(transparent)]
    Remote(#[from] RemoteError),
    #[error(transparent)]
    Disk(Arc<DiskError>),
    #[error(
        "another cluster or a copy of this one owns the bucket, or this broker is cut off from its controller"
    )]
    NotOwner,
    #[error("the bucket's records end at offset {bucket_end}, and this replica {problem}")]
    Disagreement { bucket_end: Offset, problem: &'static str },
    #[error(
        "the disk has records that the bucket has deleted or replaced, and goes on with them. The \
         bucket keeps its own, and gets no new ones. To give up the disk's instead, restore again with \
         ottla.remote.restore.discard.local.records=true"
    )]
    LocalRecords,
    #[error(
        "{cause}; the records after it begin at offset {end_offset}; \
         ottla.remote.skip.lost.records=true goes on there"
    )]
    LostChunk { cause: RemoteError, end_offset: Offset },
    /// Nothing is wrong. For example, the term is over or the owner's token is being renewed.
    #[error("the work was put off")]
    Postponed,
}

impl TierError {
    /// Explains the loss of the chunk that ends at `end_offset`.
    fn into_lost_chunk(self, end_offset: Offset) -> Self {
        match self {
            Self::Remote(cause) if cause.is_loss() => Self::LostChunk { cause, end_offset },
            error => error,
        }
    }
}

/// What this broker knows of a partition's objects, for one term of its replica.
struct RemoteLog {
    /// Tells the chunks of this term in the cache from all others.
    id: u64,
    partition: Arc<Partition>,
    term: Term,
    /// What is known of one bucket does not hold for the next.
    generation: i64,
    folder: PartitionFolder,
    manifest: Mutex<Option<Arc<Manifest>>>,
    progress: Mutex<Progress>,
    /// Held by the running job.
    turn: Arc<tokio::sync::Mutex<()>>,
    misses: Mutex<Misses>,
    /// An outage is logged once for all partitions, but damage for each.
    damage_warnings: RateLimit,
}

impl RemoteLog {
    fn mode(&self) -> BucketMode {
        self.partition.config().bucket_mode()
    }

    fn manifest(&self) -> Option<Arc<Manifest>> {
        lock(&self.manifest).clone()
    }

    /// Jobs take turns, so what one of them has seen counts even if somebody has rolled the bucket back.
    fn replace_manifest(&self, manifest: Arc<Manifest>) {
        *lock(&self.manifest) = Some(manifest);
    }

    /// The responses to readers may overtake each other, so a lower version is not kept.
    fn keep_manifest(&self, manifest: Manifest) -> Arc<Manifest> {
        let mut kept = lock(&self.manifest);
        kept.take_if(|it| it.version <= manifest.version);
        kept.get_or_insert_with(|| Arc::new(manifest)).clone()
    }
}

pub struct RemoteStorage {
    env: Env,
    bucket: Bucket,
    config: Arc<ArcSwap<BrokerConfig>>,
    topics: Arc<TopicTable>,
    log_dirs: Arc<LogDirectories>,
    follower: Arc<ReplicaFollower>,
    metadata: Arc<Publisher>,
    ownership: Ownership,
    logs: Mutex<BTreeMap<(TopicId, i32), Arc<RemoteLog>>>,
    next_log_id: AtomicU64,
    cache: ChunkCache,
    chunk_bytes: usize,
    job_permits: Semaphore,
    replacement_permits: Semaphore,
    /// A permit for each byte.
    upload_memory: Semaphore,
    download_permits: Arc<Semaphore>,
    copy_throttle: ReplicationThrottle,
    fetch_throttle: ReplicationThrottle,
    traffic: Mutex<Traffic>,
    /// Since when this broker has lacked the backup that other nodes have.
    left_out_since: Mutex<Option<Instant>>,
    job_warnings: RateLimit,
    read_warnings: RateLimit,
    stopping: CancellationToken,
}

impl RemoteStorage {
    /// Lets `replicas` serve evicted records. This blocks while it empties the cache.
    pub fn attach(replicas: &Replicas, params: RemoteStorageParams) {
        let RemoteStorageParams { env, bucket, config, metadata, broker_epoch, memory_bytes } =
            params;
        for dir in replicas.log_dirs.opened() {
            if let Err(error) = dir.storage().clear_remote_cache() {
                tracing::warn!(%error, "old downloads take up space");
            }
        }
        let half_bytes = (memory_bytes / 2).max(DOWNLOAD_BYTES);
        let cache = ChunkCache::new(&env, config.load().remote.cache_bytes.unsigned_abs());
        let storage = Self {
            ownership: Ownership::new(&env.clock, &bucket, metadata.clone(), broker_epoch),
            metadata,
            topics: replicas.topics.clone(),
            log_dirs: replicas.log_dirs.clone(),
            follower: replicas.follower.clone(),
            logs: Mutex::default(),
            traffic: Mutex::default(),
            left_out_since: Mutex::default(),
            next_log_id: AtomicU64::default(),
            chunk_bytes: CHUNK_BYTES_MAX.min(half_bytes),
            job_permits: Semaphore::new(JOBS_MAX),
            replacement_permits: Semaphore::new(REPLACEMENTS_MAX),
            upload_memory: Semaphore::new(half_bytes),
            download_permits: Arc::new(Semaphore::new(
                DOWNLOADS_MAX.min(half_bytes / DOWNLOAD_BYTES),
            )),
            copy_throttle: ReplicationThrottle::new(&env.clock),
            fetch_throttle: ReplicationThrottle::new(&env.clock),
            job_warnings: RateLimit::once_per(WARNING_INTERVAL),
            read_warnings: RateLimit::once_per(WARNING_INTERVAL),
            stopping: CancellationToken::new(),
            cache,
            env,
            bucket,
            config,
        };
        let storage = replicas.reader.remote.get_or_init(|| Arc::new(storage));
        replicas.repairer.remote.get_or_init(|| storage.clone());
    }

    /// Returns `None` if the replica has nothing to do with the bucket.
    fn log_of(&self, partition: &Arc<Partition>) -> Option<Arc<RemoteLog>> {
        Some(self.log_in(partition, partition.tier_term()?))
    }

    fn log_in(&self, partition: &Arc<Partition>, term: Term) -> Arc<RemoteLog> {
        let key = (partition.topic_id, partition.index);
        let generation = self.metadata.image().remote().generation;
        let mut logs = lock(&self.logs);
        let previous = logs.get(&key).filter(|it| Arc::ptr_eq(&it.partition, partition));
        if let Some(log) = previous.filter(|it| it.term == term && it.generation == generation) {
            return log.clone();
        }
        let log = Arc::new(RemoteLog {
            id: self.next_log_id.fetch_add(1, Ordering::Relaxed),
            partition: partition.clone(),
            term,
            generation,
            folder: self.bucket.partition(partition.folder_id, partition.index),
            manifest: Mutex::default(),
            progress: Mutex::new(Progress::new(self.env.clock.now())),
            turn: previous.map(|it| it.turn.clone()).unwrap_or_default(),
            misses: Mutex::default(),
            damage_warnings: RateLimit::once_per(6 * WARNING_INTERVAL),
        });
        logs.insert(key, log.clone());
        log
    }

    /// The manifest for readers. A cluster whose bucket a restore has taken over goes on reading its own
    /// generation, whatever the other one deletes.
    async fn read_manifest(&self, log: &RemoteLog) -> Result<Manifest, RemoteError> {
        let keys = &self.config.load_full().remote;
        let own = (log.generation > 0).then_some(Moment::Generation(log.generation));
        log.folder.manifest_at(if keys.read_only { keys.moment() } else { own }).await
    }

    /// Waits for the memory of an object. One that is larger than a chunk counts as a chunk.
    async fn reserve_memory(&self, size_bytes: usize) -> SemaphorePermit<'_> {
        let permit = self.upload_memory.acquire_many(size_bytes.min(self.chunk_bytes) as u32);
        permit.await.expect("nobody closes the semaphore")
    }

    /// Runs `work` until it is done or the broker stops.
    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        drop(self.env.tasks.spawn_data(self.stopping.clone().run_until_cancelled_owned(work)));
    }

    /// Runs `work` on the blocking pool, and does not wait for a disk that hangs.
    async fn on_disk<R: Send + 'static>(
        &self,
        dir_index: usize,
        work: impl FnOnce() -> Result<R, DiskError> + Send + 'static,
    ) -> Result<R, TierError> {
        let disk = self.log_dirs.disks.get(dir_index);
        if disk.is_stalled() {
            return Err(TierError::Postponed);
        }
        match disk.unless_stalled(self.env.tasks.spawn_blocking(work)).await {
            Some(Ok(Ok(value))) => Ok(value),
            Some(Ok(Err(error))) if !error.is_deleted() => Err(TierError::Disk(Arc::new(error))),
            _ => Err(TierError::Postponed),
        }
    }

    /// Runs [`Partition::in_term`] on the blocking pool.
    async fn with_log<R: Send + 'static>(
        &self,
        log: &RemoteLog,
        step: impl FnOnce(&mut Log, Offset) -> Result<R, DiskError> + Send + 'static,
    ) -> Result<R, TierError> {
        let (partition, term) = (log.partition.clone(), log.term);
        let result = self.on_disk(partition.dir_index(), move || {
            let _call = partition.disk().begin_long_call();
            partition.in_term(term, step).transpose()
        });
        result.await?.ok_or(TierError::Postponed)
    }
}
