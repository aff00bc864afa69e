//! One log directory: opening and formatting it, creating and deleting logs, and clean shutdown.
//!
//! Invariants: only one process uses a directory at a time. The clean shutdown marker is written
//! only after everything else in the directory is durable.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use arc_swap::ArcSwap;
use uuid::Uuid;

use super::dir_checkpoints::{CachedCheckpoint, CheckpointRow};
use super::disk_reserve::DiskReserve;
use super::locked_dir::LockedDir;
use crate::error::{DiskError, IoContext, LogDirError, StorageError};
use crate::formats::checkpoint::{MalformedFileError, encode_offsets};
use crate::formats::clean_shutdown::{CLEAN_SHUTDOWN, CleanShutdownMarker};
use crate::formats::file_names::{
    LogLocation, PARTITION_METADATA, deleted_dir_name, stray_dir_name,
};
use crate::formats::meta_properties::MetaProperties;
use crate::formats::partition_metadata::LogState;
use crate::optional_files::exists;
use crate::segments::fd_cache::FdCache;
use crate::writing::flush::{FlushPlan, run_flush_plans};
use crate::writing::load::LogLoader;
use crate::writing::log::{Log, LogConfig, LogDirContext};
use crate::writing::state::StateFile;
use ottla_base::common::{BrokerId, Offset, TopicId, TopicPartition, format_uuid, lock};
use ottla_base::env::{Disk, FileLock, OpenMode, Random, Syncer, if_found};

/// The file that tells the next startup that this directory had an I/O failure.
pub(crate) const FAILURE_MARKER: &str = ".ottla_failed";
/// It exists only during [`LogDir::probe`].
pub(crate) const PROBE_FILE: &str = ".ottla_probe.tmp";
pub const META_PROPERTIES: &str = "meta.properties";

/// The cluster and node that a log directory must belong to.
#[derive(Debug, Clone)]
pub struct LogDirOwner {
    /// `None` accepts the stored cluster id, or generates one for a new directory.
    pub cluster_id: Option<String>,
    pub node_id: BrokerId,
}

/// The settings of a log directory.
#[derive(Debug, Clone)]
pub struct LogDirOptions {
    pub open_segments_max: usize,
    /// `ottla.disk.reserve.bytes`: 0 disables the reserve, and `None` selects the default.
    pub reserve_bytes: Option<u64>,
    /// This is the first startup on a directory from Kafka, which orders its writes differently.
    pub written_by_kafka: bool,
    /// Whether snapshots may link to the segments. Other links, as of `cp -al`, must not cost a copy.
    pub has_snapshots: bool,
}

impl Default for LogDirOptions {
    fn default() -> Self {
        Self {
            open_segments_max: 4096,
            reserve_bytes: Some(0),
            written_by_kafka: false,
            has_snapshots: true,
        }
    }
}

/// A deleted log whose files have not been removed yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeletedLog {
    pub(crate) dir: PathBuf,
}

/// An open, locked log directory, shared by all its partitions.
pub struct LogDir {
    pub(crate) path: PathBuf,
    meta: MetaProperties,
    directory_id: Uuid,
    pub(crate) written_by_kafka: bool,
    /// This startup has given it its id, so any log in it is from an operator or from an old Kafka.
    pub(crate) is_new: bool,
    pub(crate) context: Arc<LogDirContext>,
    /// Partition directories were created or renamed since the last sync.
    pub(crate) unsynced: AtomicBool,
    /// The current content of each checkpoint file, used to skip unchanged ones.
    checkpoint_cache: Mutex<BTreeMap<&'static str, CachedCheckpoint>>,
    /// Serializes checkpoint writers, and stops them after a clean shutdown.
    is_closed: Mutex<bool>,
    _lock: FileLock,
}

impl LogDir {
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn cluster_id(&self) -> &str {
        &self.meta.cluster_id
    }

    /// Sets `producer.id.expiration.ms` for all logs in this directory. The default is one day.
    pub fn set_producer_expiration(&self, expiration_ms: i64) {
        self.context.producer_expiration_ms.store(expiration_ms, Ordering::Relaxed);
    }

    /// The free space below which producers are refused.
    pub fn reserve_bytes(&self) -> u64 {
        self.context.reserve.reserve_bytes
    }

    /// Whether an append was rejected for lack of space, and none has found room since.
    pub fn was_found_full(&self) -> bool {
        self.context.reserve.was_found_full()
    }

    /// Whether it was found full and still is. Only then does this query the disk.
    pub fn is_exhausted(&self) -> bool {
        self.context.reserve.is_exhausted()
    }

    pub fn directory_id(&self) -> Uuid {
        self.directory_id
    }

    pub fn disk(&self) -> &Arc<Disk> {
        &self.context.fd_cache.disk
    }

    /// Writes and syncs a small file, to see whether the disk answers.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub fn probe(&self) -> Result<(), DiskError> {
        let (files, path) = (&self.context.files, self.path.join(PROBE_FILE));
        let timer = self.disk().probe_timer();
        let file = timer.time(|| files.open(&path, OpenMode::Create)).context("create", &path)?;
        let written = timer.time(|| file.write_all_at(&[b"\n"], 0));
        let synced = written.and_then(|()| timer.time(|| file.sync_data()));
        drop(file);
        // Another probe may have removed the file.
        timer.time(|| if_found(files.remove_file(&path))).and(synced).context("write", &path)?;
        timer.time(|| files.sync_dir(&self.path)).context("sync", &self.path)
    }

    /// Creates a partition's directory and first segment. One call of [`LogDir::sync_entries`]
    /// makes any number of new directories durable.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub fn create_log(
        &self,
        partition: &TopicPartition,
        topic_id: TopicId,
        config: Arc<ArcSwap<LogConfig>>,
        now_ms: i64,
    ) -> Result<Log, DiskError> {
        let dir = self.vacate_partition_dir(partition)?;
        self.remove_stale_checkpoint_rows(partition)?;
        let created = self.create_log_in(dir.clone(), topic_id, config, 0, now_ms);
        created.inspect_err(|error| self.undo_creation(&dir, error))
    }

    /// A startup that could not complete the log would take the whole directory offline.
    pub(super) fn undo_creation(&self, dir: &Path, error: &DiskError) {
        if error.is_full() {
            // The caller reports the first error.
            let _ = self.remove_partition_dir(dir);
        }
    }

    /// Returns the path for a new log of `partition`, first renaming any non-empty predecessor to a
    /// stray directory. A deleted log can still be there if a transient error prevented its rename,
    /// and the new log must not inherit its records. Where case is ignored, the path may also lead
    /// to the log of another topic, which is an error.
    pub(crate) fn vacate_partition_dir(
        &self,
        partition: &TopicPartition,
    ) -> Result<PathBuf, DiskError> {
        let dir = self.path.join(partition.to_string());
        if !exists(&self.context.files, &dir)? {
            return Ok(dir);
        }
        let name = partition.to_string();
        let is_listed = self.context.files.has_entry(&self.path, |entry| entry.name == name);
        if !is_listed.context("list", &self.path)? {
            return Err(DiskError::namesake(&dir));
        }
        if self.has_records_or_foreign_files(&dir)? {
            let renamed = self.rename_to_stray(partition, &LogLocation::new(dir.clone()));
            let to = renamed.map_err(DiskError::take_denial_for_use)?;
            tracing::warn!(
                %partition, to = %to.display(),
                "found old data at a new log's path, renamed it to a stray directory"
            );
        }
        Ok(dir)
    }

    pub(crate) fn create_log_in(
        &self,
        dir: PathBuf,
        topic_id: TopicId,
        config: Arc<ArcSwap<LogConfig>>,
        start_offset: Offset,
        now_ms: i64,
    ) -> Result<Log, DiskError> {
        let state_file = StateFile::new(topic_id, LogState::of_new_log());
        // The directory is nearly always missing, which one system call shows.
        let entries = if_found(self.context.files.list(&dir)).context("list", &dir)?;
        self.create_partition_dir(&dir, &state_file)?;
        self.new_loader(dir, state_file, config, start_offset, now_ms)
            .load(entries.unwrap_or_default())
    }

    pub(crate) fn create_partition_dir(
        &self,
        dir: &Path,
        state_file: &StateFile,
    ) -> Result<(), DiskError> {
        self.context.files.create_dir_all(dir).context("create", dir)?;
        let metadata = dir.join(PARTITION_METADATA);
        let content = state_file.encode();
        self.context.files.write(&metadata, content.as_bytes()).context("write", &metadata)?;
        self.unsynced.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// The loader of a log that has no records yet.
    pub(crate) fn new_loader(
        &self,
        dir: PathBuf,
        state_file: StateFile,
        config: Arc<ArcSwap<LogConfig>>,
        start_offset: Offset,
        now_ms: i64,
    ) -> LogLoader {
        LogLoader {
            dir: self.context.clone(),
            partition_dir: self.context.files.dir(dir.clone()),
            location: Arc::new(LogLocation::new(dir)),
            config,
            had_clean_shutdown: false,
            recovery_point: Some(0),
            start_offset,
            high_watermark: None,
            written_by_kafka: false,
            state_file,
            now_ms,
        }
    }

    /// Makes all partition creations and deletions so far durable, with at most one fsync.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub fn sync_entries(&self) -> Result<(), DiskError> {
        if self.unsynced.swap(false, Ordering::Relaxed) {
            let synced = self.context.files.sync_dir(&self.path).context("sync", &self.path);
            // After a transient error the next call must sync again.
            self.unsynced
                .fetch_or(synced.as_ref().is_err_and(DiskError::is_transient), Ordering::Relaxed);
            synced?;
        }
        Ok(())
    }

    /// Renames a log to a `-delete` directory. Readers that hold its segments can continue;
    /// [`LogDir::remove_deleted`] removes the files later.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub fn delete_log(
        &self,
        partition: &TopicPartition,
        log: &Log,
    ) -> Result<DeletedLog, DiskError> {
        log.close_files();
        self.rename_to_deleted(partition, log.location())
    }

    /// Removes a log at once, for when [`LogDir::delete_log`] finds no room for the longer name, or
    /// may not rename it. The segments go first, so that a crash leaves no records
    /// without their topic id.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub fn remove_log(&self, log: &Log) -> Result<(), DiskError> {
        let dir = log.location().dir();
        self.unsynced.store(true, Ordering::Relaxed);
        log.location().relocate(&dir, true, |_| Ok::<(), DiskError>(()))?;
        log.active().file.remove()?;
        log.sealed().iter().rev().try_for_each(|segment| segment.file.remove())?;
        self.remove_partition_dir(&dir)
    }

    pub(crate) fn rename_to_deleted(
        &self,
        partition: &TopicPartition,
        location: &LogLocation,
    ) -> Result<DeletedLog, DiskError> {
        let name = deleted_dir_name(partition, self.context.random.uuid());
        self.retire_dir(location, &name).map(|dir| DeletedLog { dir })
    }

    /// Renames a log to a `-stray` directory, which only the operator removes. Returns the new
    /// path.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub fn mark_stray(&self, partition: &TopicPartition, log: &Log) -> Result<PathBuf, DiskError> {
        log.close_files();
        self.rename_to_stray(partition, log.location())
    }

    pub(crate) fn rename_to_stray(
        &self,
        partition: &TopicPartition,
        location: &LogLocation,
    ) -> Result<PathBuf, DiskError> {
        self.retire_dir(location, &stray_dir_name(partition, self.context.random.uuid()))
    }

    fn retire_dir(&self, location: &LogLocation, name: &str) -> Result<PathBuf, DiskError> {
        let to = self.path.join(name);
        let rename = |from: &Path| self.context.files.rename(from, &to).context("rename", from);
        location.relocate(&to, true, rename)?;
        self.unsynced.store(true, Ordering::Relaxed);
        Ok(to)
    }

    /// Removes the files of a deleted log. The caller first waits for `file.delete.delay.ms`.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub fn remove_deleted(&self, deleted: &DeletedLog) -> Result<(), DiskError> {
        self.remove_partition_dir(&deleted.dir)
    }

    /// Finishes a clean shutdown: runs the plans from [`Log::close`] of every log, then writes the
    /// checkpoints and the clean shutdown marker. `rows` must reflect the closed logs.
    ///
    /// # Errors
    /// [`DiskError`]; no marker is written then, and the next startup runs recovery.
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
        run_flush_plans(&Syncer::new(&self.context.files), plans)?;
        let mut plan = FlushPlan::default();
        for (name, offsets) in self.prepare_checkpoints(rows)? {
            self.plan_replacement(name, &encode_offsets(&offsets), &mut plan)?;
        }
        // The marker is renamed last, so that it never exists without the checkpoints.
        let marker = CleanShutdownMarker::new(broker_epoch);
        self.plan_replacement(CLEAN_SHUTDOWN, marker.encode().as_bytes(), &mut plan)?;
        plan.run(&self.context.files)
    }

    /// Tells the next startup not to trust unflushed data. Until the host reboots, data whose fsync
    /// failed can still be read from the page cache as if it were on disk.
    pub fn write_failure_marker(&self) {
        let path = self.path.join(FAILURE_MARKER);
        // The marker needs no sync, because it matters only as long as the page cache survives.
        if let Err(error) = self.context.files.write(&path, b"") {
            tracing::warn!(file = %path.display(), %error, "cannot write the failure marker");
        }
    }

    /// Takes the checkpoint writers' lock. The guarded flag says whether the directory is closed.
    pub(crate) fn lock_checkpoints(&self) -> std::sync::MutexGuard<'_, bool> {
        lock(&self.is_closed)
    }

    pub(crate) fn checkpoint_cache(
        &self,
    ) -> std::sync::MutexGuard<'_, BTreeMap<&'static str, CachedCheckpoint>> {
        lock(&self.checkpoint_cache)
    }
}

impl Log {
    /// Windows renames no directory in which a file is open. Readers keep the files that they hold.
    pub(super) fn close_files(&self) {
        self.sealed().iter().for_each(|segment| segment.file.close());
        self.active().file.close();
    }
}

impl LockedDir {
    /// Opens the directory, creating and formatting it if necessary. Formatting costs two fsyncs,
    /// and opening after an unclean shutdown costs one.
    ///
    /// # Errors
    /// [`DiskError`], or [`LogDirError::InUse`] if another process created it in the meantime.
    pub fn open(
        mut self,
        random: &Random,
        owner: &LogDirOwner,
        options: &LogDirOptions,
    ) -> Result<LogDir, StorageError> {
        self.create()?;
        let Self { files, path, lock, meta, .. } = self;
        let lock = lock.expect("a directory that exists is locked");
        let mut meta = meta.unwrap_or_else(|| MetaProperties {
            cluster_id: owner.cluster_id.clone().unwrap_or_else(|| format_uuid(random.uuid())),
            node_id: owner.node_id,
            directory_id: None,
        });
        let is_new = meta.directory_id.is_none();
        let directory_id = match meta.directory_id {
            Some(id) => {
                // A killed startup may have left the entries of `meta.properties` and the metadata
                // log's directory in the page cache only.
                if !exists(&files, &path.join(CLEAN_SHUTDOWN))? {
                    files.sync_dir(&path).context("sync", &path)?;
                }
                id
            }
            // The directory is new, or was formatted by Kafka before 3.7.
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
            is_new,
            context: Arc::new(LogDirContext {
                files: files.clone(),
                random: random.clone(),
                has_snapshots: options.has_snapshots,
                fd_cache: FdCache::new(options.open_segments_max),
                producer_expiration_ms: (24 * 3_600_000).into(),
                reserve: DiskReserve::new(&files, &path, options.reserve_bytes),
            }),
            path,
            unsynced: AtomicBool::new(false),
            checkpoint_cache: Mutex::default(),
            is_closed: Mutex::default(),
            _lock: lock.keep_file(),
        })
    }
}

fn malformed_file_error(path: &Path, error: MalformedFileError) -> LogDirError {
    LogDirError::MalformedFile { file: path.to_owned(), line: error.line, reason: error.reason }
}

/// Parses `meta.properties` from `bytes` and checks that it names `owner`.
pub(crate) fn check_owner(
    dir: &Path,
    bytes: &[u8],
    owner: &LogDirOwner,
) -> Result<MetaProperties, LogDirError> {
    let path = dir.join(META_PROPERTIES);
    let meta = MetaProperties::decode(bytes).map_err(|error| malformed_file_error(&path, error))?;
    let dir = dir.to_owned();
    if let Some(expected) =
        owner.cluster_id.as_ref().filter(|expected| **expected != meta.cluster_id)
    {
        let (stored, expected) = (meta.cluster_id, expected.clone());
        return Err(LogDirError::ClusterIdMismatch { dir, stored, expected });
    }
    if meta.node_id != owner.node_id {
        let (stored, expected) = (meta.node_id.0, owner.node_id.0);
        return Err(LogDirError::NodeIdMismatch { dir, stored, expected });
    }
    Ok(meta)
}
