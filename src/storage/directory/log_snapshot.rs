//! A log's part of a test's snapshot (D32): links to its sealed segments, and what else it takes to
//! build the same log again.
//!
//! A restored log is built beside the live one, under a name that a startup deletes, and then takes
//! its place. It starts a new segment and knows no producers, so that they may use any sequence.

use std::collections::BTreeMap;
use std::io::ErrorKind::NotFound;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use arc_swap::ArcSwap;
use serde::{Deserialize, Serialize};

use super::log_dir::{DeletedLog, LogDir};
use crate::clean::CompactedAgainst;
use crate::error::{DiskError, IoContext, StorageError};
use crate::formats::file_names::{
    FileKind, LogLocation, deleted_dir_name, parse_segment_file, segment_file_name,
};
use crate::formats::partition_metadata::LogState;
use crate::segments::sealed_segment::SealedSegment;
use crate::segments::segment::SEGMENT_BYTES_MAX;
use crate::writing::flush::run_flush_plans;
use crate::writing::leader_epochs::LeaderEpochs;
use crate::writing::log::{Log, LogConfig};
use crate::writing::producer_state::ProducerEntry;
use crate::writing::state::StateFile;
use ottla_base::common::{
    LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicId, TopicPartition, TxnEnd,
};
use ottla_base::env::{Files, OpenMode, Syncer};
use ottla_protocol::batch::BatchBuilder;

/// Leaves a restored log room to grow.
const END_OFFSET_MAX: Offset = 1 << 62;

/// The directory with the files of all logs of one snapshot. It has no subdirectories, since each
/// would take a block.
#[derive(Clone)]
pub struct SnapshotDir {
    pub files: Files,
    pub path: PathBuf,
}

/// The default is a log that never had a record.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LogSnapshot {
    /// Tells this log's files from those of the others.
    number: usize,
    start_offset: Offset,
    end_offset: Offset,
    purged_below: Offset,
    may_have_gaps: bool,
    /// Each epoch with its first offset.
    leader_epochs: Vec<(i32, Offset)>,
    open_txns: Vec<OpenTxn>,
    /// The sizes of the files, by their names in a partition directory.
    files: BTreeMap<String, u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct OpenTxn {
    producer_id: i64,
    producer_epoch: i16,
    first_offset: Offset,
    last_timestamp: i64,
}

/// The arguments of [`LogDir::stage_log`].
pub struct StageLogParams<'a> {
    pub partition: TopicPartition,
    pub topic_id: TopicId,
    pub config: Arc<ArcSwap<LogConfig>>,
    pub snapshot: &'a LogSnapshot,
    pub source: &'a SnapshotDir,
    /// The epoch of the markers that abort the snapshot's open transactions. They depend on nothing
    /// else, so all replicas get the same.
    pub leader_epoch: LeaderEpoch,
    pub now_ms: i64,
}

impl StageLogParams<'_> {
    fn state_file(&self) -> StateFile {
        let LogSnapshot { may_have_gaps, purged_below, .. } = *self.snapshot;
        let state = LogState {
            is_never_compacted: !may_have_gaps,
            purged_below,
            compacted_against: may_have_gaps
                .then(|| CompactedAgainst::assumed(self.snapshot.end_offset)),
            epochs_exact_from: Some(if may_have_gaps { self.snapshot.end_offset } else { 0 }),
            ..LogState::default()
        };
        StateFile::new(self.topic_id, state)
    }
}

/// A restored log that is not in its place yet. Dropping it removes its directory.
pub struct StagedLog(Option<Log>);

impl Drop for StagedLog {
    fn drop(&mut self) {
        if let Some(log) = &self.0 {
            // The next startup removes what is left.
            drop(log.dir().files.remove_dir_all(&log.location().dir()));
        }
    }
}

impl LogSnapshot {
    /// Where the restored log ends, after the markers of its open transactions.
    pub fn restored_end_offset(&self) -> Offset {
        self.end_offset + self.open_txns.len() as Offset
    }

    pub fn paths<'a>(&'a self, dir: &'a SnapshotDir) -> impl Iterator<Item = PathBuf> + 'a {
        self.files.keys().map(|name| self.path(dir, name))
    }

    fn path(&self, dir: &SnapshotDir, name: &str) -> PathBuf {
        dir.path.join(format!("{}-{name}", self.number))
    }

    /// The base offset and the size of each segment, in order.
    fn segments(&self) -> impl Iterator<Item = (Offset, u64)> {
        self.files.iter().filter_map(|(name, size_bytes)| match parse_segment_file(name)? {
            (base_offset, FileKind::Log) => Some((base_offset, *size_bytes)),
            _ => None,
        })
    }

    /// Checks what was read from a file, and that `dir` has all files at their sizes. The records
    /// are checked when they are first read.
    ///
    /// # Errors
    /// Says what is wrong. `leader_epoch` was the partition's when the snapshot was taken.
    pub fn check(&self, dir: &SnapshotDir, leader_epoch: LeaderEpoch) -> Result<(), String> {
        let (start, end) = (self.start_offset, self.end_offset);
        let first = self.segments().next().map_or(end, |(base_offset, _)| base_offset);
        let is_whole = |(base_offset, size_bytes): (Offset, u64)| {
            let has = |kind| self.files.contains_key(&segment_file_name(base_offset, kind));
            size_bytes <= SEGMENT_BYTES_MAX
                && has(FileKind::OffsetIndex)
                && has(FileKind::TimeIndex)
        };
        let is_epoch = |entry: &(i32, Offset)| entry.0 <= leader_epoch.0 && entry.1 < end;
        let is_txn = |txn: &OpenTxn| txn.producer_id >= 0 && (0..end).contains(&txn.first_offset);
        let is_consistent = [0, first, start, end, END_OFFSET_MAX].is_sorted()
            && self.purged_below <= end
            && self.segments().all(is_whole)
            && self.leader_epochs.iter().all(is_epoch)
            && self.open_txns.iter().all(is_txn);
        if !is_consistent {
            return Err("its offsets, epochs and segments contradict each other".to_owned());
        }
        for (name, expected) in &self.files {
            let is_known = |(offset, kind)| offset < end && kind != FileKind::Snapshot;
            if !parse_segment_file(name).is_some_and(is_known) {
                return Err(format!("`{name}` is no file of its segments"));
            }
            let path = self.path(dir, name);
            let found = dir.files.file_size(&path).context("find", &path);
            let found = found.map_err(|error| error.to_string())?;
            if found != *expected {
                return Err(format!("`{}` has {found} bytes, not {expected}", path.display()));
            }
        }
        Ok(())
    }
}

impl Log {
    /// Seals the active segment, and links all segments above the log start offset into `target`.
    /// `number` must differ for each log there.
    ///
    /// # Errors
    /// [`DiskError`]; the log keeps its records.
    pub fn take_snapshot(
        &mut self,
        target: &SnapshotDir,
        number: usize,
        now_ms: i64,
    ) -> Result<LogSnapshot, DiskError> {
        // A producer snapshot would cost each log a block. Without it, recovery replays a segment more.
        self.seal_active(false, now_ms)?;
        let open_txn = |(id, producer): (ProducerId, &ProducerEntry)| {
            Some(OpenTxn {
                producer_id: id.0,
                producer_epoch: producer.epoch.0,
                first_offset: producer.txn_first_offset?,
                last_timestamp: producer.last_timestamp,
            })
        };
        let epochs = self.epochs().to_checkpoint(self.end_offset());
        let mut snapshot = LogSnapshot {
            number,
            start_offset: self.start_offset(),
            end_offset: self.end_offset(),
            purged_below: self.purged_below().min(self.end_offset()),
            may_have_gaps: !self.is_never_compacted(),
            leader_epochs: epochs.entries().iter().map(|(epoch, at)| (epoch.0, *at)).collect(),
            open_txns: self.producers().iter().filter_map(open_txn).collect(),
            files: BTreeMap::new(),
        };
        let files = &self.dir().files;
        for segment in self.sealed().iter().filter(|it| it.next_base_offset > self.start_offset()) {
            for kind in FileKind::LOG_AND_INDEXES {
                let from = segment.file.path(kind);
                let size_bytes = match files.file_size(&from) {
                    Err(error) if kind == FileKind::TxnIndex && error.kind() == NotFound => {
                        continue;
                    }
                    result => result.context("find", &from)?,
                };
                let name = segment_file_name(segment.base_offset(), kind);
                let to = snapshot.path(target, &name);
                files.link_or_copy(&from, &target.files, &to).context("create", &to)?;
                snapshot.files.insert(name, size_bytes);
            }
        }
        Ok(snapshot)
    }

    /// Turns a new log, which starts at the snapshot's end, into the restored one.
    fn fill_from(&mut self, params: &StageLogParams<'_>) -> Result<(), StorageError> {
        let StageLogParams { snapshot, source, .. } = params;
        for name in snapshot.files.keys() {
            let (from, to) = (snapshot.path(source, name), self.location().file_path(name));
            source.files.link_or_copy(&from, &self.dir().files, &to).context("link", &from)?;
        }
        let ends = snapshot.segments().skip(1).map(|it| it.0).chain([snapshot.end_offset]);
        let sealed = snapshot.segments().zip(ends).map(|((base_offset, size_bytes), end)| {
            Arc::new(SealedSegment::new(self.segment_files(base_offset), size_bytes as u32, end))
        });
        let mut epochs = LeaderEpochs::default();
        for (epoch, offset) in &snapshot.leader_epochs {
            epochs.assign(LeaderEpoch(*epoch), *offset);
        }
        self.begin_restore(sealed.collect(), snapshot.start_offset, epochs);
        self.abort_open_txns(params)?;
        Ok(self.complete_restore()?)
    }

    fn abort_open_txns(&mut self, params: &StageLogParams<'_>) -> Result<(), StorageError> {
        for txn in &params.snapshot.open_txns {
            let mut producer = ProducerEntry::new(ProducerEpoch(txn.producer_epoch));
            producer.txn_first_offset = Some(txn.first_offset);
            self.producers_mut().restore(ProducerId(txn.producer_id), producer);
        }
        for txn in &params.snapshot.open_txns {
            let end = TxnEnd {
                producer_id: ProducerId(txn.producer_id),
                producer_epoch: ProducerEpoch(txn.producer_epoch),
                commit: false,
                coordinator_epoch: 0,
                transaction_version: 0,
                expected_last_offset: None,
            };
            let marker = BatchBuilder::marker(0, &end, txn.last_timestamp).build_checked();
            self.append_marker(&marker, None, 0, params.leader_epoch, params.now_ms)?;
        }
        Ok(self.seal_active(false, params.now_ms)?)
    }
}

impl LogDir {
    /// Builds the log of a [checked](LogSnapshot::check) snapshot beside the live one.
    ///
    /// # Errors
    /// A file operation has failed, here or in the snapshot. Nothing is left behind.
    pub fn stage_log(&self, params: &StageLogParams<'_>) -> Result<StagedLog, StorageError> {
        let dir = self.path.join(deleted_dir_name(&params.partition, self.context.random.uuid()));
        let files = &self.context.files;
        let create = |path: &Path| {
            self.create_partition_dir(&dir, &params.state_file())?;
            Ok(files.open(path, OpenMode::CreateNew).map(drop).context("create", path)?)
        };
        Ok(StagedLog(Some(self.build_log(&dir, params, create)?)))
    }

    /// Turns `log`, which never had a record, into that of a snapshot. This creates one file where
    /// staging creates four, but neither an error nor a crash leaves a usable log.
    ///
    /// # Errors
    /// A file operation has failed, here or in the snapshot.
    pub fn fill_log(&self, log: &mut Log, params: &StageLogParams<'_>) -> Result<(), StorageError> {
        let (dir, empty_segment) = (log.location().dir(), log.active().file.path(FileKind::Log));
        let reuse = |path: &Path| {
            if params.state_file().state() != LogState::of_new_log() {
                self.create_partition_dir(&dir, &params.state_file())?;
            }
            Ok(self.context.files.rename(&empty_segment, path).context("create", path)?)
        };
        let filled = self.build_log(&dir, params, reuse)?;
        filled.location().succeed(log.location());
        *log = filled;
        Ok(())
    }

    /// Removes `dir` after an error, so that nothing can write to the snapshot's files through it.
    fn build_log(
        &self,
        dir: &Path,
        params: &StageLogParams<'_>,
        create_active_segment: impl FnOnce(&Path) -> Result<(), StorageError>,
    ) -> Result<Log, StorageError> {
        let StageLogParams { config, snapshot, now_ms, .. } = params;
        let build = || -> Result<Log, StorageError> {
            let loader =
                self.new_loader(dir.to_owned(), params.state_file(), config.clone(), 0, *now_ms);
            let mut log = loader.empty_log(snapshot.end_offset);
            create_active_segment(&log.active().file.path(FileKind::Log))?;
            log.fill_from(params)?;
            Ok(log)
        };
        build().inspect_err(|_| drop(self.context.files.remove_dir_all(dir)))
    }

    /// Puts `staged` in the place of `log`. This is durable after [`LogDir::sync_entries`]. The
    /// checkpoints must have no row for the partition meanwhile, or a shorter log would look damaged.
    ///
    /// # Errors
    /// [`DiskError`]; `log` is then unchanged, unless the error fails the directory.
    pub fn replace_log(
        &self,
        partition: &TopicPartition,
        log: &mut Log,
        mut staged: StagedLog,
    ) -> Result<DeletedLog, DiskError> {
        let path = log.location().dir();
        let put_in_place = |location: &LogLocation| {
            let rename =
                |from: &Path| self.context.files.rename(from, &path).context("rename", from);
            location.relocate(&path, false, rename)
        };
        let deleted = self.rename_to_deleted(partition, log.location())?;
        if let Err(error) = staged.0.iter().try_for_each(|new| put_in_place(new.location())) {
            put_in_place(log.location()).map_err(DiskError::into_fatal)?;
            return Err(error);
        }
        if let Some(new) = staged.0.take() {
            new.location().succeed(log.location());
            *log = new;
        }
        self.unsynced.store(true, Ordering::Relaxed);
        Ok(deleted)
    }
}

/// Makes all of `staged` durable together.
///
/// # Errors
/// [`DiskError`] if a file operation fails.
pub fn flush_staged_logs<'a>(
    files: &Files,
    staged: impl Iterator<Item = &'a mut StagedLog>,
) -> Result<(), DiskError> {
    if files.skips_syncs() {
        return Ok(());
    }
    let mut logs = Vec::from_iter(staged.filter_map(|staged| staged.0.as_mut()));
    let plans = logs.iter_mut().map(|log| log.plan_flush(log.end_offset()));
    let plans = plans.collect::<Result<Vec<_>, _>>()?;
    run_flush_plans(&Syncer::new(files), &plans)?;
    logs.into_iter().zip(&plans).for_each(|(log, plan)| log.complete_flush(plan));
    Ok(())
}

#[cfg(test)]
#[path = "log_snapshot_tests.rs"]
mod tests;
