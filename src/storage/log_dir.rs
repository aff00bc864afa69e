//! One log directory: whose it is, the logs in it, its checkpoints, its clean mark.
//! Invariant: one process at a time; the clean mark stands only while all in it is durable.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use arc_swap::ArcSwap;
use uuid::Uuid;

use super::checkpoint::MalformedFileError;
use super::dir_checkpoints::CheckpointRow;
use super::error::{DiskError, IoContext, LogDirError, StorageError};
use super::fd_cache::FdCache;
use super::flush::{FlushPlan, run_flush_plans};
use super::inspect::{self, LockedDir};
use super::load::LogLoader;
use super::log::{Log, LogConfig, LogDirContext};
use super::meta_properties::MetaProperties;
use super::names::{LogLocation, PARTITION_METADATA, deleted_dir_name, stray_dir_name};
use super::room::DiskReserve;
use super::small_files::{CLEAN_SHUTDOWN, CleanShutdownMarker, encode_partition_metadata};
use crate::common::{BrokerId, Offset, TopicId, TopicPartition, format_uuid};
use crate::env::{FileLock, Files, Random};

/// Stands while a failure of this directory is to be seen to by the next start.
pub(super) const FAILURE_MARKER: &str = ".ottla_failed";
pub const META_PROPERTIES: &str = "meta.properties";

/// Who opens a directory.
#[derive(Debug, Clone)]
pub struct LogDirOwner {
    /// `None`: whatever the directory says, or a new one for a fresh directory.
    pub cluster_id: Option<String>,
    pub node_id: BrokerId,
}

/// Limits of a directory.
#[derive(Debug, Clone)]
pub struct LogDirOptions {
    /// Segments that are open at once, at most.
    pub open_segments_max: usize,
    /// `ottla.disk.reserve.bytes`; 0: none is kept.
    pub reserve_bytes: Option<u64>,
    /// Kafka has left it, and this is the first start here: it keeps another order of writes.
    pub written_by_kafka: bool,
}

impl Default for LogDirOptions {
    fn default() -> Self {
        Self { open_segments_max: 4096, reserve_bytes: Some(0), written_by_kafka: false }
    }
}

/// A deleted log whose files are still there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeletedLog {
    pub(super) dir: PathBuf,
}

/// A log directory, held by this process. Shared by all its partitions.
pub struct LogDir {
    pub(super) path: PathBuf,
    meta: MetaProperties,
    directory_id: Uuid,
    pub(super) written_by_kafka: bool,
    pub(super) context: Arc<LogDirContext>,
    /// Partition directories were made or renamed since the last sync.
    pub(super) unsynced: AtomicBool,
    /// What the checkpoint files hold, so that an unchanged one is not written again.
    checkpoint_cache: Mutex<BTreeMap<&'static str, Vec<u8>>>,
    /// One writer of checkpoints at a time, and none after a clean stop.
    is_closed: Mutex<bool>,
    _lock: FileLock,
}

impl LogDir {
    /// Takes the directory, making it if it is not there (two fsyncs then; one after a stop that
    /// was not clean).
    ///
    /// # Errors
    /// [`OperatorFault`] when it is another's, in use, or no log directory; [`DiskError`].
    pub fn open(
        files: &Files,
        random: &Random,
        path: &Path,
        identity: &LogDirOwner,
        options: &LogDirOptions,
    ) -> Result<Self, StorageError> {
        LockedDir::acquire(files, path, identity)?.open(random, identity, options)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn cluster_id(&self) -> &str {
        &self.meta.cluster_id
    }

    /// Sets `producer.id.expiration.ms` for all logs here; it is a day until then.
    pub fn set_producer_expiration(&self, expiration_ms: i64) {
        self.context.producer_expiration_ms.store(expiration_ms, Ordering::Relaxed);
    }

    pub fn directory_id(&self) -> Uuid {
        self.directory_id
    }

    /// Makes the directory and first segment of a partition. Durable with
    /// [`LogDir::sync_created`], once for a batch of partitions.
    ///
    /// # Errors
    /// [`DiskError`].
    pub fn create_log(
        &self,
        partition: &TopicPartition,
        topic_id: TopicId,
        config: Arc<ArcSwap<LogConfig>>,
        now_ms: i64,
    ) -> Result<Log, DiskError> {
        let dir = self.vacate_partition_dir(partition)?;
        self.remove_stale_checkpoint_rows(partition)?;
        self.create_log_in(dir, topic_id, config, (0, now_ms))
    }

    /// The path for a new log of `partition`. An earlier one may still be there, if a full disk or
    /// a shortage kept it from being renamed; its records must not become the new one's.
    pub(super) fn vacate_partition_dir(
        &self,
        partition: &TopicPartition,
    ) -> Result<PathBuf, DiskError> {
        let dir = self.path.join(partition.to_string());
        if self.context.files.exists(&dir) && self.has_records_or_foreign_files(&dir)? {
            let to = self.rename_to_stray(partition, &LogLocation::new(dir.clone()))?;
            tracing::warn!(%partition, to = %to.display(), "what had the name of a new log is set aside");
        }
        Ok(dir)
    }

    pub(super) fn create_log_in(
        &self,
        dir: PathBuf,
        topic_id: TopicId,
        config: Arc<ArcSwap<LogConfig>>,
        (start_offset, now_ms): (Offset, i64),
    ) -> Result<Log, DiskError> {
        self.context.files.create_dir_all(&dir).context("create", &dir)?;
        let metadata = dir.join(PARTITION_METADATA);
        let content = encode_partition_metadata(topic_id);
        self.context.files.write(&metadata, content.as_bytes()).context("write", &metadata)?;
        self.unsynced.store(true, Ordering::Relaxed);
        let opening = LogLoader {
            dir: self.context.clone(),
            location: Arc::new(LogLocation::new(dir)),
            config,
            had_clean_shutdown: false,
            recovery_point: Some(0),
            start_offset,
            high_watermark: None,
            written_by_kafka: false,
            now_ms,
        };
        opening.load()
    }

    /// Gives a log that had none (or whose file a crash emptied) its topic id.
    ///
    /// # Errors
    /// [`DiskError`].
    pub fn set_topic_id(&self, log: &mut Log, topic_id: TopicId) -> Result<(), DiskError> {
        let path = log.location.file_path(PARTITION_METADATA);
        let content = encode_partition_metadata(topic_id);
        // The one that is there may be whole but for a bit; a torn one would pass for never flushed.
        self.context.files.write_atomic(&path, content.as_bytes()).context("write", &path)?;
        log.metadata_unsynced = true;
        Ok(())
    }

    /// Makes the creations and deletions of partitions so far durable: one fsync, or none.
    ///
    /// # Errors
    /// [`DiskError`].
    pub fn sync_entries(&self) -> Result<(), DiskError> {
        if self.unsynced.swap(false, Ordering::Relaxed) {
            let synced = self.context.files.sync_dir(&self.path).context("sync", &self.path);
            // After a shortage the next call has it to do.
            self.unsynced
                .fetch_or(synced.as_ref().is_err_and(DiskError::is_transient), Ordering::Relaxed);
            synced?;
        }
        Ok(())
    }

    /// Takes a log out of the directory by a rename; its files go with [`LogDir::remove`]. Readers
    /// that hold its segments go on.
    ///
    /// # Errors
    /// [`DiskError`].
    pub fn delete_log(
        &self,
        partition: &TopicPartition,
        log: &Log,
    ) -> Result<DeletedLog, DiskError> {
        self.rename_to_deleted(partition, &log.location)
    }

    pub(super) fn rename_to_deleted(
        &self,
        partition: &TopicPartition,
        place: &LogLocation,
    ) -> Result<DeletedLog, DiskError> {
        let name = deleted_dir_name(partition, self.context.random.uuid());
        self.retire_dir(place, &name).map(|dir| DeletedLog { dir })
    }

    /// Takes a log out of the directory by a rename, under a name that ends with `-stray`; nobody
    /// but its owner ever removes it. Returns where it is.
    ///
    /// # Errors
    /// [`DiskError`].
    pub fn mark_stray(&self, partition: &TopicPartition, log: &Log) -> Result<PathBuf, DiskError> {
        self.rename_to_stray(partition, &log.location)
    }

    pub(super) fn rename_to_stray(
        &self,
        partition: &TopicPartition,
        place: &LogLocation,
    ) -> Result<PathBuf, DiskError> {
        self.retire_dir(place, &stray_dir_name(partition, self.context.random.uuid()))
    }

    fn retire_dir(&self, place: &LogLocation, name: &str) -> Result<PathBuf, DiskError> {
        let to = self.path.join(name);
        let rename = |from: &Path| self.context.files.rename(from, &to).context("rename", from);
        place.relocate(&to, true, rename)?;
        self.unsynced.store(true, Ordering::Relaxed);
        Ok(to)
    }

    /// Removes the files of a deleted log (after `file.delete.delay.ms`).
    ///
    /// # Errors
    /// [`DiskError`].
    pub fn remove_deleted(&self, deleted: &DeletedLog) -> Result<(), DiskError> {
        self.context.files.remove_dir_all(&deleted.dir).context("remove", &deleted.dir)
    }

    /// The last step of a clean stop, with the plans of [`Log::close`] of every log: makes all
    /// durable, then marks the directory clean. `rows` are of after the close.
    ///
    /// # Errors
    /// [`DiskError`]; the directory is then not marked, and the next start scans.
    pub fn close_cleanly(
        &self,
        plans: &[FlushPlan],
        rows: &[CheckpointRow],
        broker_epoch: i64,
    ) -> Result<(), DiskError> {
        let mut is_closed = self.lock_checkpoints();
        *is_closed = true;
        let closed = self.flush_and_mark_clean(plans, rows, broker_epoch);
        closed.inspect_err(|_| self.write_failure_marker())
    }

    fn flush_and_mark_clean(
        &self,
        plans: &[FlushPlan],
        rows: &[CheckpointRow],
        broker_epoch: i64,
    ) -> Result<(), DiskError> {
        run_flush_plans(&self.context.files, plans)?;
        let mut plan = FlushPlan::default();
        self.plan_checkpoints(rows, &mut plan)?;
        // Renamed last of the directory's files, so that it never stands without the others.
        let mark = CleanShutdownMarker::new(broker_epoch).encode();
        self.plan_replacement(CLEAN_SHUTDOWN, mark.as_bytes(), &mut plan)?;
        plan.run(&self.context.files)
    }

    /// A file that could not be synced may still be read from the page cache, as long as this boot
    /// lasts: the next start is told not to believe that.
    pub fn write_failure_marker(&self) {
        let path = self.path.join(FAILURE_MARKER);
        // Not synced: with the page cache the reason goes too.
        if let Err(error) = self.context.files.write(&path, b"") {
            tracing::warn!(file = %path.display(), %error, "the next start is not told of the failure");
        }
    }

    pub(super) fn lock_checkpoints(&self) -> std::sync::MutexGuard<'_, bool> {
        self.is_closed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn checkpoint_cache(
        &self,
    ) -> std::sync::MutexGuard<'_, BTreeMap<&'static str, Vec<u8>>> {
        self.checkpoint_cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl LockedDir {
    /// Opens the directory, making it ours if it is nobody's. What it costs says [`LogDir::open`].
    ///
    /// # Errors
    /// [`DiskError`]; [`OperatorFault::InUse`] when it was made by another process meanwhile.
    pub fn open(
        self,
        random: &Random,
        identity: &LogDirOwner,
        options: &LogDirOptions,
    ) -> Result<LogDir, StorageError> {
        let Self { files, path, lock, meta, .. } = self;
        let lock = match lock {
            Some(lock) => lock,
            None => {
                files.create_dir_all(&path).context("create", &path)?;
                inspect::lock_dir(&files, &path)?
            }
        };
        let mut meta = meta.unwrap_or_else(|| MetaProperties {
            cluster_id: identity.cluster_id.clone().unwrap_or_else(|| format_uuid(random.uuid())),
            node_id: identity.node_id,
            directory_id: None,
        });
        let directory_id = match meta.directory_id {
            Some(id) => {
                // A killed start may have left it, or the directory beside it, to the page cache.
                if !files.exists(&path.join(CLEAN_SHUTDOWN)) {
                    files.sync_dir(&path).context("sync", &path)?;
                }
                id
            }
            // A new directory, or one of before Kafka 3.7.
            None => {
                let id = random.uuid();
                meta.directory_id = Some(id);
                let to = path.join(META_PROPERTIES);
                files.write_atomic(&to, meta.encode().as_bytes()).context("write", &to)?;
                id
            }
        };
        Ok(LogDir {
            meta,
            directory_id,
            written_by_kafka: options.written_by_kafka,
            context: Arc::new(LogDirContext {
                files: files.clone(),
                random: random.clone(),
                fd_cache: FdCache::new(options.open_segments_max),
                producer_expiration_ms: (24 * 3_600_000).into(),
                reserve: DiskReserve::new(&files, &path, options.reserve_bytes),
                preallocated_bytes: 0.into(),
            }),
            path,
            unsynced: AtomicBool::new(false),
            checkpoint_cache: Mutex::default(),
            is_closed: Mutex::default(),
            _lock: lock.keep_file(),
        })
    }
}

/// `None`: there is no such file.
pub(super) fn read_if_exists(files: &Files, path: &Path) -> Result<Option<Vec<u8>>, DiskError> {
    match files.read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        outcome => outcome.context("read", path).map(Some),
    }
}

fn malformed_file_error(path: &Path, error: MalformedFileError) -> LogDirError {
    LogDirError::MalformedFile { file: path.to_owned(), line: error.line, reason: error.reason }
}

pub(super) fn check_owner(
    dir: &Path,
    bytes: &[u8],
    identity: &LogDirOwner,
) -> Result<MetaProperties, LogDirError> {
    let text = String::from_utf8_lossy(bytes);
    let path = dir.join(META_PROPERTIES);
    let meta = MetaProperties::decode(&text).map_err(|error| malformed_file_error(&path, error))?;
    let dir = dir.to_owned();
    if let Some(asked) = identity.cluster_id.as_ref().filter(|asked| **asked != meta.cluster_id) {
        let (found, asked) = (meta.cluster_id, asked.clone());
        return Err(LogDirError::ClusterIdMismatch { dir, stored: found, expected: asked });
    }
    if meta.node_id != identity.node_id {
        let (found, asked) = (meta.node_id.0, identity.node_id.0);
        return Err(LogDirError::NodeIdMismatch { dir, stored: found, expected: asked });
    }
    Ok(meta)
}
