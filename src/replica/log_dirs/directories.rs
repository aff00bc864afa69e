//! [`LogDirectories`]: disk operations across all directories, and the handling of their errors.
//!
//! Any method that handles an error may lock every partition, so the caller must not hold a
//! partition's lock.

use std::collections::{BTreeSet, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use arc_swap::ArcSwap;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use uuid::Uuid;

use super::directory::{DeletedFiles, ManagedLogDir};
use super::flusher::{FlushFailureCallback, FlushTimer, Flusher};
use super::load::LoadedDirectories;
use crate::disks::{Disks, JobOutcome};
use crate::partition::{FlushScope, LogDescription, Partition};
use crate::topics::TopicTable;
use ottla_base::common::{CompactSort, Quota, TopicId, TopicPartition, millis};
use ottla_base::env::{DiskSpace, Env, Instant};
use ottla_base::telemetry::{Metrics, RateLimit};
use ottla_storage::{DiskError, Leftovers, Log, StorageError};

/// The directory index of a replica whose log may be in a directory that is missing or offline.
pub(super) const NO_DIR: usize = usize::MAX;

/// Limits the warning about transient errors, which a full disk causes for every partition.
const TRANSIENT_WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Called with the path of a failed directory, and with whether it was the last one online.
pub type DirFailureCallback = Box<dyn Fn(&Path, bool) + Send + Sync>;

/// The directory settings that can change at runtime.
#[derive(Debug, Clone, PartialEq)]
pub struct DirectorySettings {
    /// `cordoned.log.dirs`, as they are written in `log.dirs`.
    pub cordoned: Vec<PathBuf>,
    /// `replica.alter.log.dirs.io.max.bytes.per.second`
    pub move_quota: Quota,
    /// `producer.id.expiration.ms`
    pub producer_expiration_ms: i64,
}

/// One directory in a DescribeLogDirs response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogDirDescription {
    /// The absolute path.
    pub path: String,
    /// `None` if the directory is offline or stalled.
    pub online: Option<OnlineDirDescription>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OnlineDirDescription {
    /// The free space below which producers are refused.
    pub reserve_bytes: u64,
    pub space: DiskSpace,
    pub is_cordoned: bool,
    /// A log could not be created lately, as for lack of inodes.
    pub refuses_new_logs: bool,
    /// What the bucket has is being evicted to make room.
    pub is_crowded: bool,
    /// Sorted by partition.
    pub logs: Vec<LogDescription>,
}

/// All log directories of a broker (Kafka: `LogManager`).
pub struct LogDirectories {
    pub(super) env: Env,
    metrics: Arc<Metrics>,
    pub(super) topics: Arc<TopicTable>,
    dirs: Vec<ManagedLogDir>,
    pub(crate) disks: Arc<Disks>,
    unopened_paths: Vec<String>,
    had_clean_shutdown: bool,
    flushed_topics: BTreeSet<TopicId>,
    settings: ArcSwap<DirectorySettings>,
    on_dir_failed: DirFailureCallback,
    placement_changed: Notify,
    corruption_reported: Notify,
    transient_warnings: RateLimit,
}

/// Lookup, settings and placement.
impl LogDirectories {
    pub(crate) fn new(
        env: &Env,
        metrics: &Arc<Metrics>,
        topics: &Arc<TopicTable>,
        loaded: LoadedDirectories,
        settings: DirectorySettings,
        on_dir_failed: DirFailureCallback,
    ) -> Arc<Self> {
        metrics.log_dirs_offline.set(loaded.unopened_paths.len() as i64);
        Arc::new(Self {
            env: env.clone(),
            metrics: metrics.clone(),
            topics: topics.clone(),
            disks: Disks::new(
                &env.tasks,
                &env.clock,
                loaded.dirs.iter().map(|it| it.storage().disk().clone()),
            ),
            dirs: loaded.dirs,
            unopened_paths: loaded.unopened_paths,
            had_clean_shutdown: loaded.had_clean_shutdown,
            flushed_topics: loaded.flushed_topics,
            settings: ArcSwap::from_pointee(settings),
            on_dir_failed,
            placement_changed: Notify::new(),
            corruption_reported: Notify::new(),
            transient_warnings: RateLimit::once_per(TRANSIENT_WARNING_INTERVAL),
        })
    }

    /// Whether every configured directory was opened and had this broker's clean-shutdown marker.
    pub fn had_clean_shutdown(&self) -> bool {
        self.had_clean_shutdown
    }

    /// The topics of which the previous process, if it crashed, has lost nothing committed.
    pub fn flushed_topics(&self) -> &BTreeSet<TopicId> {
        &self.flushed_topics
    }

    /// The directories that were opened at startup, including those that have failed since.
    pub(crate) fn opened(&self) -> &[ManagedLogDir] {
        &self.dirs
    }

    /// Returns `None` for [`NO_DIR`].
    pub(crate) fn get(&self, dir_index: usize) -> Option<&ManagedLogDir> {
        self.dirs.get(dir_index)
    }

    /// The absolute paths of the configured directories that could not be opened or loaded.
    pub(crate) fn unopened_paths(&self) -> &[String] {
        &self.unopened_paths
    }

    pub(super) fn index_of(&self, id: Uuid) -> Option<usize> {
        self.dirs.iter().position(|dir| dir.id() == id)
    }

    pub(crate) fn directory_ids_where(
        &self,
        predicate: impl Fn(&ManagedLogDir) -> bool,
    ) -> Vec<Uuid> {
        self.dirs.iter().filter(|dir| predicate(dir)).map(ManagedLogDir::id).collect()
    }

    /// Runs `job`, which works on one directory. See [`Disks::run_job`].
    pub(crate) fn run_job<R: Send + 'static>(
        self: &Arc<Self>,
        dir_index: usize,
        job: impl FnOnce(&Self) -> R + Send + 'static,
    ) -> JobOutcome<R> {
        let log_dirs = self.clone();
        self.disks.run_job(dir_index, move || job(&log_dirs))
    }

    pub(crate) fn is_stalled(&self, dir_index: usize) -> bool {
        self.disks.get(dir_index).is_stalled()
    }

    pub(crate) fn disk_space(&self, dir_index: usize) -> std::io::Result<DiskSpace> {
        self.env.files.disk_space(self.dirs[dir_index].storage().path())
    }

    pub(crate) fn settings(&self) -> Arc<DirectorySettings> {
        self.settings.load_full()
    }

    pub fn configure(&self, settings: DirectorySettings) {
        for dir in &self.dirs {
            dir.storage().set_producer_expiration(settings.producer_expiration_ms);
        }
        self.settings.store(Arc::new(settings));
        // A throttled move may be able to resume sooner under the new quota.
        self.notify_placement_changed();
    }

    /// The ids of the directories that accept no new replicas.
    pub fn cordoned_directory_ids(&self) -> Vec<Uuid> {
        self.directory_ids_where(|dir| self.is_cordoned(dir))
    }

    pub(super) fn is_cordoned(&self, dir: &ManagedLogDir) -> bool {
        self.settings.load().cordoned.iter().any(|path| path == dir.storage().path())
    }

    /// Wakes the `ReplicaMover`, which may have a move to run or something to report.
    pub(crate) fn notify_placement_changed(&self) {
        self.placement_changed.notify_one();
    }

    pub(super) fn placement_changed(&self) -> Notified<'_> {
        self.placement_changed.notified()
    }

    /// Serves DescribeLogDirs for the partitions in `filter`, or for all. Blocks on the disk.
    pub fn describe(&self, filter: Option<&HashSet<TopicPartition>>) -> Vec<LogDirDescription> {
        let mut logs_by_dir = vec![Vec::new(); self.dirs.len()];
        let wants_logs = filter.is_none_or(|filter| !filter.is_empty());
        for partition in wants_logs.then(|| self.topics.local_partitions()).into_iter().flatten() {
            let is_wanted = filter.is_none_or(|filter| filter.contains(&partition.name()));
            if is_wanted && !partition.disk().is_stalled() {
                for (dir_index, log) in partition.describe_logs() {
                    logs_by_dir[dir_index].push(log);
                }
            }
        }
        let opened =
            logs_by_dir.into_iter().enumerate().map(|(dir_index, logs)| LogDirDescription {
                path: self.dirs[dir_index].absolute_path().to_owned(),
                online: self.describe_online(dir_index, logs),
            });
        let unopened = self.unopened_paths.iter().cloned();
        opened.chain(unopened.map(|path| LogDirDescription { path, online: None })).collect()
    }

    /// Of the directory at `path`. It is nothing if that cannot be listed. Blocks on the disk.
    pub fn leftovers(&self, path: &str) -> Leftovers {
        let dir = self.dirs.iter().find(|dir| dir.absolute_path() == path);
        dir.and_then(|dir| dir.storage().leftovers().ok()).unwrap_or_default()
    }

    /// The paths that have records which no log serves. A directory that cannot be read may have any.
    pub fn set_aside_paths(&self) -> Vec<String> {
        let mut paths = self.unopened_paths.clone();
        for (index, dir) in self.dirs.iter().enumerate() {
            let is_readable = !dir.is_offline() && !self.is_stalled(index);
            match is_readable.then(|| dir.storage().set_aside_folders()) {
                Some(Ok(names)) => {
                    paths.extend(names.iter().map(|it| format!("{}/{it}", dir.absolute_path())))
                }
                _ => paths.push(dir.absolute_path().to_owned()),
            }
        }
        paths
    }

    fn describe_online(
        &self,
        dir_index: usize,
        mut logs: Vec<LogDescription>,
    ) -> Option<OnlineDirDescription> {
        let dir =
            self.get(dir_index).filter(|dir| !dir.is_offline() && !self.is_stalled(dir_index))?;
        logs.compact_sort_by(|a, b| a.partition.cmp(&b.partition));
        match self.disk_space(dir_index) {
            Ok(space) => Some(OnlineDirDescription {
                reserve_bytes: dir.storage().reserve_bytes(),
                space,
                is_cordoned: self.is_cordoned(dir),
                refuses_new_logs: self.refuses_new_logs(dir_index),
                is_crowded: dir.storage().bytes_until_crowded() == 0,
                logs,
            }),
            Err(source) => {
                let path = dir.absolute_path().into();
                self.handle_dir_error(dir_index, &DiskError { operation: "measure", path, source });
                None
            }
        }
    }
}

/// Failure handling.
impl LogDirectories {
    /// Also true for [`NO_DIR`].
    pub(crate) fn is_offline(&self, dir_index: usize) -> bool {
        self.get(dir_index).is_none_or(ManagedLogDir::is_offline)
    }

    pub(crate) fn has_offline_dirs(&self) -> bool {
        !self.unopened_paths.is_empty() || self.dirs.iter().any(ManagedLogDir::is_offline)
    }

    /// Wakes the `LogRepairer`. The read that has met the corruption has marked its segment.
    pub(crate) fn report_corruption(&self) {
        self.corruption_reported.notify_one();
    }

    pub(crate) fn corruption_reported(&self) -> Notified<'_> {
        self.corruption_reported.notified()
    }

    /// Handles an error of background work. A disk failure takes the directory offline, and any
    /// other error is logged.
    pub(crate) fn handle_dir_error(&self, dir_index: usize, error: &DiskError) {
        if error.is_corruption() {
            self.report_corruption();
        }
        if error.fails_directory() {
            self.take_offline(dir_index, &error.to_string());
        } else {
            self.warn_of_retry(dir_index, error);
        }
    }

    /// Handles the failure of a follower or a mirror to append what it has copied.
    pub(crate) fn handle_copy_error(&self, partition: &Partition, error: &DiskError) {
        self.handle_dir_error(partition.dir_index(), error);
        // The replica may count as damaged now.
        if error.is_corruption() {
            self.notify_placement_changed();
        }
    }

    fn warn_of_retry(&self, dir_index: usize, error: &DiskError) {
        if let Some(suppressed) = self.transient_warnings.try_acquire(self.env.clock.now().0) {
            let dir = self.dirs[dir_index].storage().path().display();
            tracing::warn!(%dir, %error, suppressed, "disk operation failed and will be retried");
        }
    }

    /// Handles a swap's error at once. Callers ignore the errors of a log that was cut meanwhile,
    /// but a half-done swap must take its directory offline even then.
    pub(crate) fn handle_swap_error(&self, partition: &Partition, error: &DiskError) {
        if error.fails_directory() {
            self.take_offline(partition.dir_index(), &error.to_string());
        }
    }

    /// Takes the directory offline if `error` is a disk failure, and ignores any other error.
    pub(crate) fn take_offline_if_failed(&self, dir_index: usize, error: &StorageError) {
        if let Some(failure) = disk_failure(error) {
            self.take_offline(dir_index, &failure);
        }
    }

    /// Takes a directory offline. Its partitions return storage errors from now on.
    pub(crate) fn take_offline(&self, dir_index: usize, error: &str) {
        let Some(dir) = self.get(dir_index) else { return };
        if !dir.mark_offline() {
            return;
        }
        let path = dir.storage().path();
        tracing::error!(dir = %path.display(), error, "log directory offline");
        dir.storage().write_failure_marker();
        self.metrics.log_dirs_offline.inc();
        self.drop_logs_in(dir_index);
        self.notify_placement_changed();
        let was_last = self.dirs.iter().all(ManagedLogDir::is_offline);
        (self.on_dir_failed)(path, was_last);
    }

    /// Makes every partition drop the logs that it has in offline directories.
    pub(crate) fn drop_offline_logs(&self) {
        for dir_index in (0..self.dirs.len()).filter(|index| self.is_offline(*index)) {
            self.drop_logs_in(dir_index);
        }
    }

    fn drop_logs_in(&self, dir_index: usize) {
        for partition in self.topics.local_partitions() {
            partition.handle_dir_failure(dir_index);
        }
    }
}

/// The error's text if it means that the directory has failed.
pub(super) fn disk_failure(error: &StorageError) -> Option<String> {
    let StorageError::Disk(error) = error else { return None };
    error.fails_directory().then(|| error.to_string())
}

/// Deleting logs.
impl LogDirectories {
    /// Renames the log's directory for deletion and schedules the removal of its files.
    pub(crate) fn delete_log(&self, dir_index: usize, name: &TopicPartition, log: &Log) {
        let storage = self.dirs[dir_index].storage();
        match storage.delete_log(name, log) {
            Ok(deleted) => {
                self.record_log_removed(dir_index);
                // As in Kafka, the broker's delay applies, since the topic's config is deleted too.
                let delay_ms = self.topics.defaults().file_delete_delay_ms;
                self.schedule_removal(dir_index, delay_ms, DeletedFiles::Log(deleted));
            }
            Err(error) if error.is_full() || error.is_denied() => match storage.remove_log(log) {
                Ok(()) => self.record_log_removed(dir_index),
                Err(error) => self.handle_dir_error(dir_index, &error),
            },
            Err(error) => self.handle_dir_error(dir_index, &error),
        }
    }

    /// Accounts for a log whose directory was removed, or renamed to `-delete` or `-stray`.
    pub(super) fn record_log_removed(&self, dir_index: usize) {
        self.dirs[dir_index].decrement_log_count();
        self.mark_entries_unsynced(dir_index);
    }

    pub(crate) fn schedule_removal(&self, dir_index: usize, delay_ms: i64, files: DeletedFiles) {
        let delay = millis(delay_ms);
        self.dirs[dir_index].schedule_removal(self.env.clock.deadline_in(delay), files);
        self.dirs[dir_index].removal_scheduled.notify_one();
    }

    /// Sleeps until `deadline` at the latest. Returns early when a removal is due or a new one is
    /// scheduled.
    pub(crate) async fn wait_for_removals(&self, dir_index: usize, deadline: Instant) {
        let dir = &self.dirs[dir_index];
        let deadline = dir.next_removal().map_or(deadline, |next| next.min(deadline));
        self.env.clock.timeout_at(deadline, dir.removal_scheduled.notified()).await;
    }

    pub(crate) fn remove_due_files(&self, dir_index: usize) {
        self.dirs[dir_index].remove_due_files(self.env.clock.now(), |error| {
            // No log needs these files. If the disk has failed, its next write shows that.
            self.warn_of_retry(dir_index, error)
        });
    }
}

/// Durability.
impl LogDirectories {
    pub(super) fn mark_entries_unsynced(&self, dir_index: usize) {
        self.dirs[dir_index].has_unsynced_entries.store(true, Ordering::Release);
    }

    /// Runs [`Self::sync_entries`] in the background, if there is anything to sync.
    pub(crate) fn schedule_entry_sync(self: &Arc<Self>) {
        for (dir_index, dir) in self.dirs.iter().enumerate() {
            if dir.has_unsynced_entries.swap(false, Ordering::AcqRel) {
                let log_dirs = self.clone();
                drop(self.env.tasks.spawn_blocking(move || log_dirs.sync_entries_in(dir_index)));
            }
        }
    }

    /// Makes the creation and renaming of partition directories durable.
    pub(crate) fn sync_entries(&self) {
        (0..self.dirs.len()).for_each(|dir_index| self.sync_entries_in(dir_index));
    }

    pub(crate) fn sync_entries_in(&self, dir_index: usize) {
        if let Err(error) = self.dirs[dir_index].storage().sync_entries() {
            self.handle_dir_error(dir_index, &error);
        }
    }

    /// Checkpoints the start offset, high watermark and recovery point of every log. Returns
    /// whether that succeeded in all directories that are online.
    pub(crate) fn write_checkpoints(&self) -> bool {
        (0..self.dirs.len()).filter(|index| !self.write_checkpoints_in(*index)).count() == 0
    }

    /// Like [`Self::write_checkpoints`], in one directory.
    pub(crate) fn write_checkpoints_in(&self, dir_index: usize) -> bool {
        let Some(dir) = self.get(dir_index).filter(|dir| !dir.is_offline()) else { return true };
        let partitions = self.topics.local_partitions();
        // A partition may be on its way here. Its disk is first waited for without the checkpoints' lock.
        for partition in &partitions {
            partition.wait_if_moving_to(dir_index);
        }
        let candidates =
            partitions.iter().filter(|it| it.dir_index() == dir_index || it.may_move_to(dir_index));
        let rows = candidates.filter_map(|it| it.checkpoint_row(dir_index));
        let timer = dir.storage().disk().sync_timer();
        let result = timer.time(|| dir.storage().write_checkpoints(rows));
        result.inspect_err(|error| self.handle_dir_error(dir_index, error)).is_ok()
    }

    /// Stores the state of the partition's log, if that has changed. Returns whether it is durable.
    pub(crate) fn store_state(&self, partition: &Partition) -> bool {
        let result = partition.store_state();
        result.inspect_err(|error| self.handle_dir_error(partition.dir_index(), error)).is_ok()
    }

    pub(crate) fn now_ms(&self) -> i64 {
        self.env.clock.wall_ms()
    }

    /// Queues the partition with the flusher of its directory.
    pub(crate) fn schedule_flush(self: &Arc<Self>, partition: &Arc<Partition>, scope: FlushScope) {
        let Some(dir) = self.get(partition.dir_index()) else { return };
        let start = || {
            Flusher::start(
                &self.env,
                &dir.syncer,
                self.flush_failure_callback(),
                self.flush_timer(),
            )
        };
        dir.flusher_or_init(start).schedule(partition, scope);
    }

    /// Returns whether all that was appended before the call is durable. Blocks on the disk.
    pub(crate) fn flush_now(self: &Arc<Self>, partition: &Arc<Partition>) -> bool {
        let Ok(end_offset) = partition.with_log(|log| log.end_offset()) else { return false };
        let is_flushed =
            || partition.with_log(|log| log.durable_until() >= end_offset).unwrap_or(false);
        if is_flushed() {
            return true;
        }
        self.schedule_flush(partition, FlushScope::WholeLog);
        if let Some(flusher) = self.get(partition.dir_index()).and_then(|dir| dir.flusher()) {
            flusher.run_once(&self.flush_failure_callback());
        }
        is_flushed()
    }

    /// Completes the flushes that a crash has made necessary in topics with `flush.messages=1`.
    /// Call it once the roles are applied, which queues them, and before the ports open, so that no
    /// client sees a high watermark below an acknowledged offset.
    pub async fn flush_recovered_logs(self: &Arc<Self>) {
        if !self.topics.local_partitions().iter().any(|it| it.is_waiting_for_flush()) {
            return;
        }
        let (log_dirs, on_failure) = (self.clone(), self.flush_failure_callback());
        let flushing = self.env.tasks.spawn_blocking(move || {
            for flusher in log_dirs.opened().iter().filter_map(|dir| dir.flusher()) {
                flusher.run_once(&on_failure);
            }
        });
        if let Err(error) = flushing.await {
            tracing::error!(%error, "failed to flush the logs recovered after a crash");
        }
    }

    fn flush_timer(&self) -> FlushTimer {
        FlushTimer { clock: self.env.clock.clone(), metrics: self.metrics.clone() }
    }

    /// The callback holds a weak reference, because `self` owns the flushers.
    pub(crate) fn flush_failure_callback(self: &Arc<Self>) -> FlushFailureCallback {
        let log_dirs = Arc::downgrade(self);
        Box::new(move |partition: &Arc<Partition>, error: &DiskError| {
            if let Some(log_dirs) = log_dirs.upgrade() {
                log_dirs.handle_dir_error(partition.dir_index(), error);
            }
        })
    }
}
