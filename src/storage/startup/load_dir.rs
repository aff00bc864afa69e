//! Loading all logs of a log directory at startup, in parallel.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;

use super::foreign_records::was_compacted;
use crate::directory::log_dir::{DeletedLog, FAILURE_MARKER, LogDir};
use crate::error::{DiskError, IoContext, StorageError};
use crate::formats::checkpoint::{
    CLEANER_FILE, CheckpointOffsets, HIGH_WATERMARK_FILE, LOG_START_FILE, RECOVERY_POINT_FILE,
};
use crate::formats::clean_shutdown::{read_clean_shutdown_marker, remove_clean_shutdown_marker};
use crate::formats::file_names::{
    DirName, FileKind, LogLocation, PARTITION_METADATA, is_log_file, parse_dir,
};
use crate::formats::partition_metadata::{
    LogState, StateLine, complete_new_file, decode_partition_metadata, is_torn_partition_metadata,
};
use crate::formats::segment_list::ListedSegment;
use crate::optional_files::{exists, read_entry};
use crate::writing::flush::run_flush_plans;
use crate::writing::load::LogLoader;
use crate::writing::log::{Log, LogConfig};
use crate::writing::state::StateFile;
use ottla_base::common::{IntoBTree, LeaderEpoch, Offset, TopicId, TopicPartition};
use ottla_base::env::{Dir, DirEntry, Files, OpenMode, Syncer, try_map_parallel};

/// The arguments of [`LogDir::load`].
pub struct LoadLogsParams<'a> {
    /// The epoch of this broker's last registration. Only a clean shutdown marker with this epoch
    /// is trusted, because a crash may have undone the removal of an older marker.
    pub last_broker_epoch: Option<i64>,
    pub now_ms: i64,
    /// `num.recovery.threads.per.data.dir`; with 1 the logs are opened one after another.
    pub threads: usize,
    /// The config of a partition's topic. Logs of one topic may share the result of one call.
    pub config: &'a dyn Fn(&TopicPartition) -> Arc<ArcSwap<LogConfig>>,
    /// For a partition whose log is gone, its topic id if other brokers are to supply the records.
    pub id_to_refetch: &'a dyn Fn(&TopicPartition) -> Option<TopicId>,
}

/// A log loaded from disk.
pub struct LoadedLog {
    pub partition: TopicPartition,
    /// `None` if `partition.metadata` is missing, empty or corrupt.
    pub topic_id: Option<TopicId>,
    /// It is boxed because it passes through several collections on the way to its replica.
    pub log: Box<Log>,
    /// The checkpointed high watermark, clamped to the log's offset range.
    pub high_watermark: Offset,
    /// The checkpointed high watermark itself. A power loss may have left the log shorter.
    pub committed_offset: Offset,
    /// The log is the destination of an unfinished move between log directories.
    pub is_future: bool,
    /// From here on, records that were durable are missing or have changed.
    pub damaged_from: Option<Offset>,
    /// The log never had a record, and a crash came between its creation here and its first checkpoint.
    pub is_unused: bool,
    /// The recovery point according to the checkpoints, or `None` if they do not know the log.
    checkpointed_offset: Option<Offset>,
}

impl LoadedLog {
    /// A new log in the place of one that has vanished.
    pub(super) fn emptied(partition: TopicPartition, topic_id: TopicId, log: Log) -> Self {
        Self {
            partition,
            topic_id: Some(topic_id),
            log: Box::new(log),
            high_watermark: 0,
            committed_offset: 0,
            is_future: false,
            damaged_from: Some(0),
            is_unused: false,
            checkpointed_offset: None,
        }
    }
}

/// The result of [`LogDir::load`].
pub struct LoadLogsResult {
    pub logs: Vec<LoadedLog>,
    pub had_clean_shutdown: bool,
    /// Directories of deleted logs, which the caller removes in the background.
    pub deleted: Vec<DeletedLog>,
    /// The partitions that had committed records at the clean shutdown, and whose log is gone.
    pub vanished: Vec<TopicPartition>,
    /// The same after a crash, when the checkpoints may still list logs that were deleted on purpose.
    pub maybe_vanished: Vec<TopicPartition>,
}

/// A log that has been listed but not loaded yet.
struct PendingLog {
    partition: TopicPartition,
    is_future: bool,
    path: PathBuf,
    config: Arc<ArcSwap<LogConfig>>,
}

/// What a [`PendingLog`] turns out to be.
enum DirContent {
    Log(LoadedLog),
    DeletedLog(DeletedLog),
    Other,
}

/// The content of the checkpoint files at startup.
struct StartupCheckpoints {
    had_clean_shutdown: bool,
    recovery_points: CheckpointOffsets,
    /// A log without a recovery point was created after the last checkpoint. This does not hold if
    /// the file was lost, or after a clean shutdown, which lists every log that was not copied in.
    unlisted_logs_are_new: bool,
    start_offsets: CheckpointOffsets,
    high_watermarks: CheckpointOffsets,
    cleaner_offsets: CheckpointOffsets,
}

impl StartupCheckpoints {
    /// Returns `None` if it is unknown how much of the log was flushed.
    fn recovery_point(&self, partition: &TopicPartition) -> Option<Offset> {
        self.recovery_points.get(partition).copied().or(self.unlisted_logs_are_new.then_some(0))
    }

    /// The partitions with committed records that are not among `logs`.
    fn vanished(&self, logs: &[LoadedLog]) -> Vec<TopicPartition> {
        let committed = self.high_watermarks.iter().filter(|(_, offset)| **offset > 0);
        // Each of these logs has a row of its own, so equal counts leave no row without a log.
        let found = logs.iter().filter(|log| !log.is_future && log.committed_offset > 0);
        if found.count() == committed.clone().count() {
            return Vec::new();
        }
        let present = logs.iter().map(|log| &log.partition).into_btree_set();
        committed.map(|(name, _)| name).filter(|name| !present.contains(*name)).cloned().collect()
    }
}

impl LogDir {
    /// Loads all logs and then removes the clean shutdown marker, so any exit before
    /// [`LogDir::close_cleanly`] counts as a crash. After a clean shutdown this needs no fsync.
    ///
    /// # Errors
    /// [`DiskError`]; a cleanly closed directory then remains clean.
    pub fn load(&self, params: &LoadLogsParams<'_>) -> Result<LoadLogsResult, StorageError> {
        let marker =
            read_clean_shutdown_marker(&self.context.files, &self.path, params.last_broker_epoch)?;
        let had_clean_shutdown = marker.is_some();
        let loaded = self.load_all(params, had_clean_shutdown).and_then(|mut loaded| {
            self.repair_after_failure(&mut loaded.logs)?;
            Ok(loaded)
        });
        let is_permission_error = |error: &StorageError| match error {
            StorageError::Disk(error) => error.is_denied(),
            _ => false,
        };
        loaded.inspect_err(|error| {
            if !had_clean_shutdown && !is_permission_error(error) {
                self.write_failure_marker();
            }
        })
    }

    /// Rewrites and flushes all unflushed data if the directory has a failure marker. After a
    /// failed write or fsync the page cache may hold data that the disk lacks, and only writing it
    /// again makes the kernel retry.
    fn repair_after_failure(&self, logs: &mut [LoadedLog]) -> Result<(), StorageError> {
        let path = self.path.join(FAILURE_MARKER);
        if !exists(&self.context.files, &path)? {
            return Ok(());
        }
        tracing::warn!(dir = %self.path.display(), "rewriting unflushed data after a disk failure");
        for loaded in logs {
            if let Some(id) = loaded.topic_id {
                loaded.log.set_topic_id(id)?;
            }
            loaded.log.rewrite_unflushed()?;
            loaded.log.flush()?;
        }
        self.context.files.remove_file(&path).context("remove", &path)?;
        Ok(())
    }

    fn load_all(
        &self,
        params: &LoadLogsParams<'_>,
        had_clean_shutdown: bool,
    ) -> Result<LoadLogsResult, StorageError> {
        let checkpoints = self.read_startup_checkpoints(had_clean_shutdown)?;
        let mut deleted = Vec::new();
        let mut pending: Vec<PendingLog> = Vec::new();
        for (name, entry) in list_partition_dirs(&self.context.files, &self.path)? {
            let path = self.path.join(entry);
            let (partition, is_future) = match name {
                DirName::Partition(partition) => (partition, false),
                DirName::Future(partition) => (partition, true),
                DirName::Deleted => {
                    deleted.push(DeletedLog { dir: path });
                    continue;
                }
                DirName::Stray | DirName::Other => continue,
            };
            let (topic, config) = match pending.last() {
                Some(last) if last.partition.topic == partition.topic => {
                    (last.partition.topic.clone(), last.config.clone())
                }
                _ => (partition.topic.clone(), (params.config)(&partition)),
            };
            let partition = TopicPartition::new(topic, partition.partition);
            pending.push(PendingLog { partition, is_future, path, config });
        }
        let mut logs = Vec::with_capacity(pending.len());
        let now_ms = params.now_ms;
        let load = |log| self.load_partition_dir(log, &checkpoints, now_ms);
        for content in try_map_parallel(params.threads, pending, load)? {
            match content {
                DirContent::Log(log) => logs.push(log),
                DirContent::DeletedLog(log) => deleted.push(log),
                DirContent::Other => {}
            }
        }
        let (vanished, maybe_vanished) = match had_clean_shutdown {
            true => (checkpoints.vanished(&logs), Vec::new()),
            false => (Vec::new(), checkpoints.vanished(&logs)),
        };
        let mut loaded =
            LoadLogsResult { logs, had_clean_shutdown, deleted, vanished, maybe_vanished };
        self.settle_states(&mut loaded, params)?;
        self.correct_checkpoints(&mut loaded)?;
        remove_clean_shutdown_marker(&self.context.files, &self.path)?;
        Ok(loaded)
    }

    fn read_startup_checkpoints(
        &self,
        had_clean_shutdown: bool,
    ) -> Result<StartupCheckpoints, StorageError> {
        // Without either file, the directory has not reached its first checkpoint and was never
        // compacted: the cleaner forces a checkpoint before it starts.
        let has = |name: &str| exists(&self.context.files, &self.path.join(name));
        let is_new_dir = !has(RECOVERY_POINT_FILE)? && !has(CLEANER_FILE)?;
        let recovery_points = self.read_checkpoint(RECOVERY_POINT_FILE)?;
        let is_valid = self.checkpoint_cache().contains_key(RECOVERY_POINT_FILE);
        Ok(StartupCheckpoints {
            had_clean_shutdown,
            recovery_points,
            unlisted_logs_are_new: !had_clean_shutdown && (is_valid || is_new_dir),
            start_offsets: self.read_checkpoint(LOG_START_FILE)?,
            high_watermarks: self.read_checkpoint(HIGH_WATERMARK_FILE)?,
            cleaner_offsets: self.read_checkpoint(CLEANER_FILE)?,
        })
    }

    fn load_partition_dir(
        &self,
        pending: PendingLog,
        checkpoints: &StartupCheckpoints,
        now_ms: i64,
    ) -> Result<DirContent, StorageError> {
        let PendingLog { partition, is_future, path, config } = pending;
        let files = &self.context.files;
        let (dir, entries) = files.open_dir(&path).context("list", &path)?;
        // An unrelated directory may have a name such as `backup-2024`. An empty one counts as a
        // log, because a crash can leave one.
        if !entries.is_empty() && !entries.iter().any(|entry| is_log_file(&entry.name)) {
            tracing::warn!(dir = %path.display(), "ignoring a directory that contains no log");
            return Ok(DirContent::Other);
        }
        let location = Arc::new(LogLocation::new(path));
        let had_clean_shutdown = checkpoints.had_clean_shutdown;
        let mut recovery_point = checkpoints.recovery_point(&partition);
        if !had_clean_shutdown && !self.written_by_kafka && recovery_point == Some(0) {
            // The first flush also syncs the topic id, so a log without one holds nothing that was
            // promised to be durable. It may belong to a deleted topic of the same name.
            let metadata = read_entry(&dir, PARTITION_METADATA)?;
            let Some(metadata) = metadata.filter(|it| !is_torn_partition_metadata(it)) else {
                return Ok(self.retire_unidentified_log(&partition, &location)?);
            };
            // The cleaner checkpoints a log before compacting it, so a compacted log without a row
            // was copied in from elsewhere, or fetched a moment ago.
            let is_listed = checkpoints.recovery_points.contains_key(&partition);
            if !is_future && !is_listed && was_compacted(files, dir.path())? {
                recovery_point = None;
            } else {
                complete_torn_state(files, &dir, &metadata)?;
            }
        }
        let loader = LogLoader {
            dir: self.context.clone(),
            location,
            partition_dir: dir,
            config,
            had_clean_shutdown,
            recovery_point,
            start_offset: checkpoints.start_offsets.get(&partition).copied().unwrap_or(0),
            high_watermark: checkpoints.high_watermarks.get(&partition).copied(),
            written_by_kafka: self.written_by_kafka,
            state_file: StateFile::new(TopicId::NONE, LogState::default()),
            now_ms,
        };
        self.load_log(partition, is_future, loader, entries, checkpoints).map(DirContent::Log)
    }

    fn load_log(
        &self,
        partition: TopicPartition,
        is_future: bool,
        mut loader: LogLoader,
        mut entries: Vec<DirEntry>,
        checkpoints: &StartupCheckpoints,
    ) -> Result<LoadedLog, StorageError> {
        let (topic_id, line) = self.read_state(&loader.partition_dir, &mut entries)?;
        let cleaner_offset = checkpoints.cleaner_offsets.get(&partition).copied();
        loader.state_file = self.initial_state(topic_id, &line, cleaner_offset);
        let high_watermark = loader.high_watermark.unwrap_or(0);
        let flushed_high_watermark = if loader.had_clean_shutdown { high_watermark } else { 0 };
        let was_marked_clean = loader.had_clean_shutdown;
        let mut log = Box::new(loader.load(entries)?);
        let durable_offset = log.findings.flushed_end.max(flushed_high_watermark);
        match line {
            StateLine::Corrupt => assume_worst_state(&mut log),
            _ if self.written_by_kafka => {}
            // A shutdown does not sync an empty log, so a power loss after it may tear the state.
            StateLine::Absent { .. } if log.end_offset() == 0 => log.note_never_compacted(),
            StateLine::Absent { .. } if topic_id.is_none() => assume_worst_compaction(&mut log),
            StateLine::Absent { .. } | StateLine::Intact(_) => {}
        }
        if !is_future {
            report_missing_end(&log, durable_offset, high_watermark);
        }
        let damaged_from = if was_marked_clean && !loader.had_clean_shutdown {
            // Where gaps are allowed, recovery may have kept a batch with a wrong offset.
            Some(if log.is_never_compacted() { log.end_offset() } else { log.active_base_offset() })
        } else {
            Some(log.end_offset()).filter(|end_offset| *end_offset < durable_offset)
        };
        // The log's own mark says how far a cleaner may have shortened segments, which it takes only when they
        // are flushed. A cut puts the recovery point into the last of those.
        let has_row = loader.recovery_point.is_some() || checkpoints.unlisted_logs_are_new;
        let has_mark = has_row && matches!(line, StateLine::Intact(_));
        let scanned_from = loader.recovery_point.max(has_mark.then(|| log.first_dirty_offset()));
        let scanned_from = scanned_from.filter(|_| !was_marked_clean && !loader.written_by_kafka);
        let scanned_from = scanned_from.map(|offset| offset.max(log.findings.flushed_end));
        let gap = scanned_from.map_or(Ok(None), |offset| log.find_unflushed_gap(offset))?;
        // The next recovery would end the log at a gap that is not below its recovery point.
        let is_start_flushed = loader.recovery_point >= Some(log.first_base_offset());
        let damaged_from = log.lost_start().filter(|_| !is_start_flushed).or(gap).or(damaged_from);
        // Nothing repairs the copy of a move.
        let useless_from = (is_future && log.findings.has_losses).then_some(0);
        let damaged_from =
            [damaged_from, log.findings.lost_from, useless_from].into_iter().flatten().min();
        let committed_offset = high_watermark;
        // Segments that are lost may have had records that were never committed.
        let start_offset = log.lost_start().unwrap_or(Offset::MAX).min(log.start_offset());
        let high_watermark = high_watermark.clamp(start_offset, log.end_offset());
        let is_unused = checkpoints.unlisted_logs_are_new
            && !self.is_new
            && log.end_offset() == 0
            && !checkpoints.recovery_points.contains_key(&partition);
        Ok(LoadedLog {
            partition,
            topic_id,
            log,
            high_watermark,
            committed_offset,
            is_future,
            damaged_from,
            is_unused,
            checkpointed_offset: loader.recovery_point,
        })
    }

    /// Also removes a list of segments that no longer holds: Kafka deletes and compacts segments without a look
    /// at it, and an operator accepts a log's gaps by removing the line of its state.
    fn read_state(
        &self,
        dir: &Dir,
        entries: &mut Vec<DirEntry>,
    ) -> Result<(Option<TopicId>, StateLine), DiskError> {
        let metadata = read_entry(dir, PARTITION_METADATA)?.unwrap_or_default();
        // The strict check is several times as fast as the lossy one.
        let metadata = String::from_utf8(metadata)
            .unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned());
        let (topic_id, line) = (decode_topic_id(dir, &metadata), LogState::decode(&metadata));
        let is_accepted = matches!(line, StateLine::Absent { is_never_compacted: false });
        if self.written_by_kafka || (topic_id.is_some() && is_accepted) {
            for entry in entries.extract_if(.., |it| ListedSegment::parse(&it.name).is_some()) {
                let path = dir.path().join(entry.name);
                self.context.files.remove_file(&path).context("remove", &path)?;
            }
        }
        Ok((topic_id, line))
    }

    /// Kafka and earlier releases note compaction only as a `cleaner_offset` in its checkpoint, and
    /// operators remove that to have a log compacted again.
    fn initial_state(
        &self,
        topic_id: Option<TopicId>,
        line: &StateLine,
        cleaner_offset: Option<Offset>,
    ) -> StateFile {
        let first_dirty_offset = cleaner_offset.unwrap_or(0).max(0);
        let stored = match *line {
            StateLine::Intact(state) => state,
            StateLine::Absent { is_never_compacted } => {
                LogState { is_never_compacted, first_dirty_offset, ..LogState::default() }
            }
            StateLine::Corrupt => LogState::default(),
        };
        let mut file = StateFile::new(topic_id.unwrap_or(TopicId::NONE), stored);
        file.change(|state| {
            state.is_never_compacted &= !self.written_by_kafka && cleaner_offset.is_none();
            if self.written_by_kafka || state.is_never_compacted != stored.is_never_compacted {
                state.epochs_exact_from = None;
            }
            // Kafka has deleted segments since the export, not evicted them.
            state.history.take_if(|_| self.written_by_kafka);
            state.first_dirty_offset = state.first_dirty_offset.min(first_dirty_offset);
        });
        file
    }

    /// Rewrites the checkpoints if they would mislead the next recovery. Recovery assumes that data
    /// below the recovery point is durable, which is wrong after truncating below it. It also
    /// treats a gap above the recovery point as lost data, which is wrong for a log compacted
    /// elsewhere. And a high watermark beyond a log's end would pass new records off as committed.
    fn correct_checkpoints(&self, loaded: &mut LoadLogsResult) -> Result<(), DiskError> {
        let has_lost = |it: &LoadedLog| {
            it.log.end_offset() < it.committed_offset || it.log.findings.has_losses
        };
        // The old rows must show a loss until the log's state does.
        let is_wanted = loaded.logs.iter().any(has_lost)
            && loaded.logs.iter().all(|it| it.log.is_state_stored());
        let mut is_lowered = false;
        let mut adopted = Vec::new();
        let mut plans = Vec::new();
        for LoadedLog { log, checkpointed_offset: checkpointed, .. } in &mut loaded.logs {
            is_lowered |= !loaded.had_clean_shutdown
                && checkpointed.is_some_and(|offset| offset > log.recovery_point());
            if (self.written_by_kafka || checkpointed.is_none())
                && checkpointed.unwrap_or(0) < log.end_offset()
            {
                plans.push(log.plan_flush(log.end_offset())?);
                adopted.push(log);
            }
        }
        let is_required = is_lowered || !adopted.is_empty();
        if !is_required && !is_wanted {
            return Ok(());
        }
        run_flush_plans(&Syncer::new(&self.context.files), &plans)?;
        adopted.into_iter().zip(&plans).for_each(|(log, plan)| log.complete_flush(plan));
        let row = |entry: &LoadedLog| {
            entry.log.checkpoint_row(entry.partition.clone(), entry.high_watermark)
        };
        match self.write_checkpoints(loaded.logs.iter().filter(|it| !it.is_unused).map(row)) {
            // A full disk must not prevent the startup. The running broker tries again.
            Err(error) if error.is_transient() && !is_required => Ok(()),
            result => result,
        }
    }

    /// Deletes a log without a topic id if it is empty. Otherwise its contents cannot be attributed
    /// to any current topic, and it is renamed to a stray directory for the operator to inspect.
    fn retire_unidentified_log(
        &self,
        partition: &TopicPartition,
        location: &LogLocation,
    ) -> Result<DirContent, DiskError> {
        if !self.has_records_or_foreign_files(&location.dir())? {
            return self.rename_to_deleted(partition, location).map(DirContent::DeletedLog);
        }
        let to = self.rename_to_stray(partition, location)?;
        tracing::warn!(
            %partition, to = %to.display(),
            "a crash lost the topic id of an unflushed log, renamed it to a stray directory"
        );
        Ok(DirContent::Other)
    }

    pub(crate) fn has_records_or_foreign_files(&self, dir: &Path) -> Result<bool, DiskError> {
        let files = &self.context.files;
        let mut has_content = false;
        for entry in files.list(dir).context("list", dir)? {
            let path = dir.join(&entry.name);
            has_content |= !is_log_file(&entry.name)
                || (entry.name.contains(FileKind::Log.suffix())
                    && files.file_size(&path).context("stat", &path)? > 0);
        }
        Ok(has_content)
    }
}

/// Gives a log that was never flushed the state that a crash has torn. Otherwise it would take each
/// gap for compaction's from now on.
fn complete_torn_state(files: &Files, dir: &Dir, metadata: &[u8]) -> Result<(), DiskError> {
    let Some(content) = complete_new_file(metadata) else { return Ok(()) };
    let path = dir.path().join(PARTITION_METADATA);
    let file = files.open(&path, OpenMode::ReadWrite).context("open", &path)?;
    // The log's first flush syncs it.
    match file.write_all_at(&[&content], 0).context("write", &path) {
        Err(error) if error.is_full() => Ok(()),
        result => result,
    }
}

fn assume_worst_state(log: &mut Log) {
    let file = log.location().file_path(PARTITION_METADATA);
    tracing::error!(file = %file.display(), "the state of a log is corrupt; with other replicas, it is fetched again");
    log.set_damaged_from(Some(0));
    assume_worst_compaction(log);
}

/// For a log that has lost its state: all of it may be dirty, and any tombstone may be gone.
fn assume_worst_compaction(log: &mut Log) {
    log.set_first_dirty_offset(0);
    // Making a mirror's cuts again would take the records that have followed them.
    log.set_cut_epoch(Some(LeaderEpoch(i32::MAX)));
    if log.config().compacted {
        log.set_purged_below(log.active_base_offset());
    }
}

fn decode_topic_id(dir: &Dir, content: &str) -> Option<TopicId> {
    let id = decode_partition_metadata(content).unwrap_or_else(|error| {
        let path = dir.path().join(PARTITION_METADATA);
        // The id is rewritten from the metadata of the topic with this name.
        tracing::error!(file = %path.display(), %error, "ignoring a corrupt topic id");
        None
    });
    id.filter(|id| *id != TopicId::NONE)
}

/// Returns `None` unless `entry` is a current, future, deleted or stray partition directory.
/// Symlinks to directories count, because operators use them to put logs on other disks.
pub(crate) fn classify_entry(files: &Files, dir: &Path, entry: &DirEntry) -> Option<DirName> {
    // Any other error is left to the loading of the log, which reports it.
    let is_no_dir =
        |it: std::io::Error| matches!(it.kind(), ErrorKind::NotADirectory | ErrorKind::NotFound);
    let is_dir = || entry.is_dir || !files.list(&dir.join(&entry.name)).is_err_and(is_no_dir);
    Some(parse_dir(&entry.name)).filter(|name| *name != DirName::Other && is_dir())
}

pub(crate) fn list_partition_dirs(
    files: &Files,
    dir: &Path,
) -> Result<impl Iterator<Item = (DirName, String)>, DiskError> {
    let entries = files.list(dir).context("list", dir)?.into_iter();
    Ok(entries.filter_map(move |entry| Some((classify_entry(files, dir, &entry)?, entry.name))))
}

/// A recovery that has cut the log has said so itself.
fn report_missing_end(log: &Log, durable_offset: Offset, high_watermark: Offset) {
    let from = log.end_offset();
    if log.has_cut_torn_write() {
        return;
    }
    if from < durable_offset {
        tracing::error!(
            dir = %log.location().dir().display(), from, to = durable_offset,
            "a log ends before records that were flushed; they are lost unless another replica or the bucket has them"
        );
    } else if from < high_watermark || log.findings.lost_from == Some(from) {
        tracing::warn!(
            dir = %log.location().dir().display(), from,
            "a log lacks its last records, which were not flushed; they are lost unless another replica has them"
        );
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn a_symlink_to_a_partition_directory_is_listed() {
        let dir = tempfile::tempdir().unwrap();
        let files = Files::Real;
        let [logs, other] = ["logs", "other"].map(|name| dir.path().join(name));
        files.create_dir_all(&logs).unwrap();
        files.create_dir_all(&other).unwrap();
        std::os::unix::fs::symlink(&other, logs.join("orders-0")).unwrap();
        files.write(&logs.join("orders-1"), b"").unwrap();
        let partition = DirName::Partition(TopicPartition::new("orders", 0));
        assert_eq!(
            Vec::from_iter(list_partition_dirs(&files, &logs).unwrap()),
            [(partition, "orders-0".to_owned())]
        );
    }
}
