//! Opening one log from its indexes and snapshots, without reading its records.
//!
//! After a clean shutdown this covers every segment. Otherwise it covers the segments below the
//! recovery point, and `recovery.rs` scans the rest.

use std::collections::BTreeSet;
use std::sync::Arc;

use arc_swap::ArcSwap;

use super::durability::Durability;
use super::findings::StartupFindings;
use super::leader_epochs::LeaderEpochs;
use super::log::{Log, LogConfig, LogDirContext};
use super::producer_replay::rebuild_producers;
use super::producer_state::ProducerTable;
use super::state::StateFile;
use crate::error::{DiskError, IoContext};
use crate::formats::clean_shutdown::remove_clean_shutdown_marker;
use crate::formats::file_names::{EPOCH_CHECKPOINT, FileKind, LogLocation};
use crate::optional_files::read_entry;
use crate::segments::batch_reader::{HeaderReader, find_batch, for_each_header};
use crate::segments::sealed_segment::SealedSegment;
use crate::segments::segment::{ActiveSegment, SegmentIndexes};
use crate::segments::segment_files::SegmentFiles;
use crate::startup::losses::{self, Loss, Shutdown, flushed_base_after};
use crate::startup::reindex::{ReindexedSegment, rebuild_indexes};
use crate::startup::startup_cleanup::{FoundSegment, PartitionDirListing, clean_up_and_list};
use ottla_base::common::{EpochStarts, Offset};
use ottla_base::env::{Dir, DirEntry, OpenMode};

/// The inputs for opening or creating one log.
pub(crate) struct LogLoader {
    pub dir: Arc<LogDirContext>,
    pub location: Arc<LogLocation>,
    /// The directory at `location`.
    pub partition_dir: Dir,
    pub config: Arc<ArcSwap<LogConfig>>,
    /// If set, indexes and snapshots can be trusted.
    pub had_clean_shutdown: bool,
    /// `None` if it is unknown how much of the log was flushed.
    pub recovery_point: Option<Offset>,
    pub start_offset: Offset,
    /// The checkpointed high watermark, which is always written before the log start offset.
    pub high_watermark: Option<Offset>,
    /// Kafka may have compacted the log under settings that are unknown here.
    pub written_by_kafka: bool,
    pub state_file: StateFile,
    pub now_ms: i64,
}

impl LogLoader {
    /// Opens the log in a directory with these `entries`, creating the first segment if there is none.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub(crate) fn load(&mut self, entries: Vec<DirEntry>) -> Result<Log, DiskError> {
        match self.try_load(entries) {
            Err(error) if error.is_corruption() && self.had_clean_shutdown => {
                // The files have changed since the clean shutdown, so fall back to recovery.
                tracing::error!(%error, "log is corrupt despite a clean shutdown, recovering it");
                if let Some(dir) = self.location.dir().parent() {
                    remove_clean_shutdown_marker(&self.dir.files, dir)?;
                }
                self.had_clean_shutdown = false;
                let dir = self.partition_dir.path();
                self.try_load(self.dir.files.list(dir).context("list", dir)?)
            }
            result => result,
        }
    }

    fn try_load(&self, entries: Vec<DirEntry>) -> Result<Log, DiskError> {
        let (files, dir) = (&self.dir.files, &self.partition_dir);
        let mut listing = clean_up_and_list(files, dir, entries, self.written_by_kafka)?;
        let losses = self.find_losses(&listing);
        let base_after = |loss| flushed_base_after(&listing.segment_list, &listing.segments, loss);
        let scan_from =
            losses.iter().copied().filter_map(base_after).max().max(self.recovery_point);
        let first = listing.segments.first().map(|it| it.base_offset);
        let mut log = match first {
            Some(base_offset) => self.empty_log(base_offset),
            None => self.create_log()?,
        };
        log.set_aside = std::mem::take(&mut listing.set_aside);
        log.segment_list = std::mem::take(&mut listing.segment_list);
        let listed_end = losses::flushed_end(&log.segment_list);
        log.findings.flushed_end = listed_end.max(self.recovery_point.unwrap_or(0));
        if let Some(first) = first {
            log.findings.follows_crash = !self.had_clean_shutdown;
            log.findings.lost_start = self.find_lost_start(first, &losses);
            self.open_segments(&mut log, listing, scan_from.unwrap_or(0))?;
        }
        log.assume_inexact_epochs();
        // Recovery may have cut flushed bytes that have gone bad.
        let is_short = log.end_offset < listed_end;
        for loss in losses.into_iter().chain(is_short.then_some(Loss::End)) {
            log.take_up_loss(loss);
        }
        Ok(log)
    }

    fn open_segments(
        &self,
        log: &mut Log,
        listing: PartitionDirListing,
        scan_from: Offset,
    ) -> Result<(), DiskError> {
        let first = listing.segments[0].base_offset;
        let epochs =
            if listing.has_epoch_checkpoint { read_epochs(&self.partition_dir)? } else { None };
        let has_epochs = epochs.as_ref().is_some_and(|it| self.are_complete(it, first));
        log.epochs = epochs.unwrap_or_default();
        log.checkpointed_epochs = Some(log.epochs.clone());
        if self.had_clean_shutdown {
            self.open_clean(log, &listing, has_epochs)?;
        } else {
            self.recover(log, listing, has_epochs, scan_from)?;
        }
        self.restore_start_offset(log)?;
        log.drop_txns_of_unknown_origin(self.now_ms)?;
        log.assert_invariants();
        // A crash may have taken the segment that followed a snapshot's last.
        if self.dir.has_snapshots && log.end_offset > 0 {
            log.active.file.unshare()?;
        }
        log.active.write_full_index_chunks(&self.dir.files);
        // A node loads thousands of logs at once, and few of them are used right away.
        log.active.file.close();
        Ok(())
    }

    /// The higher of the start in the checkpoint and that in a tiered log's state.
    fn stored_start(&self) -> Offset {
        self.state_file.state().history.map_or(0, |it| it.start_offset).max(self.start_offset)
    }

    /// A flush may have stored the epochs of a start that a tiered log's state did not have yet. The
    /// log would then take the epochs of its first records from the bucket's evicted ones.
    fn are_complete(&self, epochs: &LeaderEpochs, first_base_offset: Offset) -> bool {
        let start = self.stored_start().max(first_base_offset);
        self.state_file.state().history.is_none()
            || epochs.entries().first().is_none_or(|it| it.1 <= start)
    }

    /// The records below this were deleted or evicted.
    fn stored_local_start(&self) -> Offset {
        self.state_file.state().history.map_or(0, |it| it.end_offset).max(self.stored_start())
    }

    fn find_losses(&self, listing: &PartitionDirListing) -> Vec<Loss> {
        let shutdown = if self.had_clean_shutdown { Shutdown::Clean } else { Shutdown::Crash };
        let PartitionDirListing { segment_list, segments, .. } = listing;
        losses::find_losses(segment_list, segments, self.stored_local_start(), shutdown)
    }

    /// Where the log began, if the segments before the one at `first` are lost.
    fn find_lost_start(&self, first: Offset, losses: &[Loss]) -> Option<Offset> {
        // A tiered log has stored where its segments begin, even if it has no list.
        if self.state_file.state().history.is_some() {
            return Some(self.stored_local_start()).filter(|start| *start < first);
        }
        let Loss::Start(from) = losses.first()? else { return None };
        Some(*from)
    }

    /// Opens all segments after a clean shutdown. `has_epochs` says whether the leader epochs were
    /// loaded from their checkpoint.
    fn open_clean(
        &self,
        log: &mut Log,
        listing: &PartitionDirListing,
        has_epochs: bool,
    ) -> Result<(), DiskError> {
        let sealed_count = listing.segments.len() - 1;
        self.open_durable_segments(log, listing, sealed_count)?;
        self.open_active(log, listing.segments[sealed_count], &listing.snapshots)?;
        if !has_epochs {
            rebuild_epochs(log)?;
        }
        log.verified_from = log.end_offset;
        log.durability.note_clean_load(log.end_offset);
        rebuild_producers(log, &self.partition_dir, &listing.snapshots)
    }

    /// Opens the first `count` segments as sealed, without a scan. At least one more must follow.
    pub(super) fn open_durable_segments(
        &self,
        log: &mut Log,
        listing: &PartitionDirListing,
        count: usize,
    ) -> Result<(), DiskError> {
        let segments = &listing.segments;
        for pair in segments[..=count].windows(2) {
            self.open_sealed(log, pair[0], pair[1].base_offset, &listing.snapshots)?;
        }
        // Indexes that were just rebuilt are not durable yet.
        let reindexed = segments[..count].iter().find(|segment| !segment.is_indexed);
        log.durability.note_synced_segments(reindexed.unwrap_or(&segments[count]).base_offset);
        Ok(())
    }

    /// Creates an empty log and the data file of its first segment.
    fn create_log(&self) -> Result<Log, DiskError> {
        let mut log = self.empty_log(self.stored_start());
        let path = log.active.file.path(FileKind::Log);
        self.dir.files.open(&path, OpenMode::Create).context("create", &path)?;
        // After the next checkpoint, only this file's name shows the start.
        if log.start_offset > 0 {
            log.sync_dir()?;
        }
        Ok(log)
    }

    /// Builds the in-memory state of an empty log, without touching any file.
    pub(crate) fn empty_log(&self, base_offset: Offset) -> Log {
        let file = self.segment_files(base_offset);
        let mut log = Log {
            dir: self.dir.clone(),
            location: self.location.clone(),
            config: self.config.clone(),
            sealed: Arc::default(),
            active: ActiveSegment::empty(file, self.now_ms, 0),
            preallocation: None,
            producers: ProducerTable::new(base_offset),
            epochs: LeaderEpochs::default(),
            checkpointed_epochs: Some(LeaderEpochs::default()),
            segment_list: Vec::new(),
            start_offset: base_offset,
            end_offset: base_offset,
            durability: Durability::new(base_offset, self.had_clean_shutdown),
            trusted_end: self.recovery_point.unwrap_or(0),
            verified_from: base_offset,
            findings: StartupFindings::default(),
            set_aside: BTreeSet::new(),
            state_file: self.state_file,
            unfinished_cuts: 0,
        };
        log.active.jitter_ms = log.random_jitter_ms();
        log
    }

    pub(super) fn segment_files(&self, base_offset: Offset) -> Arc<SegmentFiles> {
        SegmentFiles::new(&self.dir.files, &self.location, base_offset, &self.dir.fd_cache, "")
    }

    pub(super) fn is_never_compacted(&self) -> bool {
        self.state_file.state().is_never_compacted
    }

    pub(super) fn index_interval_bytes(&self) -> u32 {
        self.config.load().index_interval_bytes
    }

    /// Adds a sealed segment whose data is known to be durable, rebuilding missing indexes.
    fn open_sealed(
        &self,
        log: &mut Log,
        segment: FoundSegment,
        next_base_offset: Offset,
        snapshots: &BTreeSet<Offset>,
    ) -> Result<(), DiskError> {
        let (file, size_bytes) = (self.segment_files(segment.base_offset), segment.size_bytes);
        if !segment.is_indexed {
            let mut rebuilt = self.reindex(log, &file, size_bytes, snapshots)?.segment;
            rebuilt.size_bytes = size_bytes;
            log.producers.end_offset = next_base_offset;
            rebuilt.store_txn_index(&self.dir.files)?;
            rebuilt.seal_indexes(&self.dir.files)?;
        }
        let sealed = Arc::new(SealedSegment::new(file, size_bytes, next_base_offset));
        Arc::make_mut(&mut log.sealed).push(sealed);
        log.end_offset = next_base_offset;
        Ok(())
    }

    /// Rebuilds the indexes of the segment that follows those already in `log`. This needs the
    /// producer state, because a transaction aborted here may have started in an earlier segment.
    fn reindex(
        &self,
        log: &mut Log,
        file: &Arc<SegmentFiles>,
        size_bytes: u32,
        snapshots: &BTreeSet<Offset>,
    ) -> Result<ReindexedSegment, DiskError> {
        if log.producers.end_offset != log.end_offset || snapshots.contains(&log.end_offset) {
            rebuild_producers(log, &self.partition_dir, snapshots)?;
        }
        let files = &self.dir.files;
        let interval_bytes = self.index_interval_bytes();
        rebuild_indexes(files, file, size_bytes, &mut log.producers, interval_bytes, self.now_ms)
    }

    /// Opens the last segment after a clean shutdown.
    fn open_active(
        &self,
        log: &mut Log,
        segment: FoundSegment,
        snapshots: &BTreeSet<Offset>,
    ) -> Result<(), DiskError> {
        let FoundSegment { base_offset, size_bytes, .. } = segment;
        let file = self.segment_files(base_offset);
        let jitter_ms = log.random_jitter_ms();
        log.end_offset = base_offset;
        if size_bytes == 0 {
            log.active = ActiveSegment::empty(file, self.now_ms, jitter_ms);
            return Ok(());
        }
        let indexes = SegmentIndexes::read(&self.partition_dir, &file, size_bytes)?;
        let indexes = indexes.filter(|indexes| is_time_index_valid(&file, size_bytes, indexes));
        log.active = match indexes {
            Some(indexes) => ActiveSegment::with_indexes(
                file.clone(),
                size_bytes,
                indexes,
                self.now_ms,
                jitter_ms,
            ),
            None => self.reindex(log, &file, size_bytes, snapshots)?.into_complete()?,
        };
        self.find_end_offset(log)
    }

    /// Reads the active segment's headers from its last index entry on, to find the log end offset
    /// and the largest timestamp. Offsets that contradict the index or checkpoint are corruption.
    fn find_end_offset(&self, log: &mut Log) -> Result<(), DiskError> {
        let file = log.active.file.clone();
        let entry = log.active.offset_index.last();
        let from = entry.map_or(0, |entry| entry.position);
        let mut max_timestamp = log.active.indexed_max_timestamp();
        let mut headers = HeaderReader::new(&file, from, log.active.size_bytes)?;
        while let Some((position, header)) = headers.next()? {
            let has_gap = header.base_offset > log.end_offset;
            let torn =
                has_gap && self.contiguous_from().is_some_and(|from| header.base_offset > from);
            let is_misplaced = match entry.filter(|entry| entry.position == position) {
                Some(entry) => {
                    header.last_offset() != file.base_offset + i64::from(entry.relative_offset)
                }
                None => torn,
            };
            if is_misplaced {
                let reason = format!("the batch at byte {position} has an unexpected offset");
                return Err(DiskError::corrupt(&file.path(FileKind::Log), reason));
            }
            log.end_offset = header.next_offset();
            max_timestamp = max_timestamp.including(&header);
        }
        if self.gapless_from().is_some_and(|from| log.end_offset - 1 > from) {
            let reason = format!("end offset {} is beyond the checkpoint", log.end_offset);
            return Err(DiskError::corrupt(&file.path(FileKind::Log), reason));
        }
        if log.active.aborted_txns.last().is_some_and(|it| it.last_offset >= log.end_offset) {
            return Err(DiskError::corrupt(
                &file.path(FileKind::Log),
                "an abort marker is missing",
            ));
        }
        log.active.max_timestamp = max_timestamp;
        Ok(())
    }

    /// The offset from which a gap means lost data, or `None` if gaps are legal anywhere. Data
    /// below the recovery point was durable, so a gap there, or in a compacted log, comes from
    /// compaction.
    pub(super) fn contiguous_from(&self) -> Option<Offset> {
        let may_be_compacted = self.written_by_kafka || self.config.load().compacted;
        self.recovery_point.filter(|_| self.is_never_compacted() || !may_be_compacted)
    }

    /// Sets the log start offset from the checkpoint or the first segment. A log that lost all
    /// records above its start offset restarts empty there, so that no lower offset is reused.
    fn restore_start_offset(&self, log: &mut Log) -> Result<(), DiskError> {
        let own_start = log.history().map_or(log.first_base_offset(), |it| it.start_offset);
        let mut start_offset = self.start_offset.max(own_start);
        let is_uncommitted =
            self.high_watermark.is_some_and(|committed| committed < self.start_offset);
        if log.end_offset < start_offset && is_uncommitted {
            tracing::error!(
                dir = %log.location.dir().display(), start = start_offset,
                "ignoring a checkpointed log start offset above the high watermark"
            );
            start_offset = own_start;
        }
        if log.end_offset < start_offset {
            log.findings.lost_start = None;
            return log.truncate_fully(start_offset, self.now_ms);
        }
        // The broker may have been killed right after it deleted the segments before the first.
        if !self.had_clean_shutdown && log.first_base_offset() > 0 {
            log.location.set_deletion_unsynced();
        }
        log.set_start_offset(start_offset);
        log.epochs.truncate_from_end(log.end_offset);
        log.epochs.truncate_from_start(log.lost_start().unwrap_or(start_offset).min(start_offset));
        Ok(())
    }
}

/// Reads the leader epoch checkpoint. Returns `None` if it is missing or corrupt.
fn read_epochs(dir: &Dir) -> Result<Option<LeaderEpochs>, DiskError> {
    let Some(bytes) = read_entry(dir, EPOCH_CHECKPOINT)? else { return Ok(None) };
    let epochs = LeaderEpochs::decode(&bytes).inspect_err(|error| {
        let path = dir.path().join(EPOCH_CHECKPOINT);
        tracing::warn!(file = %path.display(), %error, "corrupt leader epochs, rebuilding them");
    });
    Ok(epochs.ok())
}

/// Derives the leader epochs from the batch headers of all segments loaded so far. Returns where their
/// batches end.
pub(super) fn rebuild_epochs(log: &mut Log) -> Result<Offset, DiskError> {
    let mut end_offset = log.first_base_offset();
    let sealed = log.sealed.iter().map(|s| (s.file.clone(), s.size_bytes));
    let active = (log.active.file.clone(), log.active.size_bytes);
    let segments: Vec<_> =
        sealed.chain([active]).filter(|(_, size_bytes)| *size_bytes > 0).collect();
    for (file, size_bytes) in segments {
        for_each_header(&file, size_bytes, |_, header| {
            let gap = end_offset..header.base_offset;
            log.assign_gap_epochs(gap, header.leader_epoch, &EpochStarts::UNKNOWN);
            log.epochs.assign(header.leader_epoch, header.base_offset);
            end_offset = header.next_offset();
            Ok(())
        })?;
    }
    Ok(end_offset)
}

/// Checks the last entry of the time index, which has no checksum, against its batch.
fn is_time_index_valid(
    file: &Arc<SegmentFiles>,
    size_bytes: u32,
    indexes: &SegmentIndexes,
) -> bool {
    let Some(entry) = indexes.time_index.last() else { return true };
    let offset = file.base_offset + i64::from(entry.relative_offset);
    let from =
        indexes.offset_index.lookup(entry.relative_offset).map_or(0, |indexed| indexed.position);
    let batch = find_batch(file, from, size_bytes, offset).ok().flatten();
    let is_valid = batch.is_some_and(|batch| batch.header.max_timestamp == entry.timestamp);
    if !is_valid {
        file.report_corrupt_index(FileKind::TimeIndex);
    }
    is_valid
}
