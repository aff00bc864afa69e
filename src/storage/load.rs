//! Opening one log from its indexes and snapshots, without reading its records.
//!
//! After a clean shutdown this covers every segment. Otherwise it covers the segments below the
//! recovery point, and `recovery.rs` scans the rest.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use arc_swap::ArcSwap;
use bytes::Bytes;

use super::error::{DiskError, IoContext};
use super::fd_cache::SegmentFiles;
use super::foreign;
use super::leader_epochs::LeaderEpochs;
use super::leftovers::{PartitionDirListing, clean_up_and_list};
use super::load_dir::remove_clean_shutdown_marker;
use super::log::{Log, LogConfig, LogDirContext, parse_txn_marker};
use super::log_dir::read_if_exists;
use super::names::{EPOCH_CHECKPOINT, FileKind, LogLocation};
use super::producer_state::{BATCHES_RETAINED, ProducerTable};
use super::reindex::{rebuild_indexes, replay_batch};
use super::segment::{ActiveSegment, BatchBounds, SealedSegment, SegmentIndexes, find_batch};
use super::snapshot;
use super::walk::{HeaderReader, RecoveryReader, ValidBatch, for_each_header};
use crate::common::{NO_OFFSET, Offset};
use crate::env::OpenMode;

/// How many offset index entries before a snapshot are searched for recent batches. They span at
/// least as many batches, and at least 256 KiB at the default index interval.
const LOOKBACK_INDEX_ENTRIES: usize = 64;

/// The bytes that follow the last valid batch of a recovered segment.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SegmentTail {
    Empty,
    /// A partial or corrupt batch, as a crash leaves it. It is truncated.
    Torn,
    /// Intact records that do not continue the log. They are moved to a stray file.
    Stray,
}

/// The inputs for opening or creating one log.
pub(super) struct LogLoader {
    pub dir: Arc<LogDirContext>,
    pub location: Arc<LogLocation>,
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
    pub now_ms: i64,
}

impl LogLoader {
    /// Opens the log in an existing directory, creating the first segment if there is none.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub(super) fn load(mut self) -> Result<Log, DiskError> {
        match self.try_load() {
            Err(error) if error.is_corruption() && self.had_clean_shutdown => {
                // The files have changed since the clean shutdown, so fall back to recovery.
                tracing::error!(%error, "log is damaged, its last segment is looked at anew");
                if let Some(dir) = self.location.dir().parent() {
                    remove_clean_shutdown_marker(&self.dir.files, dir)?;
                }
                self.had_clean_shutdown = false;
                self.try_load()
            }
            result => result,
        }
    }

    fn try_load(&self) -> Result<Log, DiskError> {
        let PartitionDirListing { segments, snapshots, has_epoch_checkpoint } =
            clean_up_and_list(&self.dir.files, &self.location)?;
        let Some(first) = segments.first() else { return self.create_log() };
        let mut log = self.empty_log(first.base_offset);
        let checkpointed = if has_epoch_checkpoint { read_epochs(&log)? } else { None };
        log.epochs = checkpointed.clone().unwrap_or_default();
        log.checkpointed_epochs = checkpointed.clone().unwrap_or_default();
        let recovery_point = self.recovery_point.unwrap_or(0);
        let trusted_count = match self.had_clean_shutdown {
            true => segments.len() - 1,
            // Recovery starts with the segment that contains the recovery point.
            false => segments
                .partition_point(|segment| segment.base_offset <= recovery_point)
                .saturating_sub(1),
        };
        for pair in segments[..=trusted_count].windows(2) {
            self.open_sealed(
                &mut log,
                pair[0].base_offset,
                pair[1].base_offset,
                pair[0].is_indexed,
                &snapshots,
            )?;
        }
        let unindexed = segments[..trusted_count].iter().find(|segment| !segment.is_indexed);
        log.unsynced_from =
            unindexed.map_or(segments[trusted_count].base_offset, |segment| segment.base_offset);
        if self.had_clean_shutdown {
            self.open_active(&mut log, segments[trusted_count].base_offset, &snapshots)?;
        }
        if checkpointed.is_none() {
            rebuild_epochs(&mut log)?;
        }
        log.verified_from = if self.had_clean_shutdown {
            log.end_offset
        } else {
            segments[trusted_count].base_offset
        };
        if self.had_clean_shutdown {
            log.durable_until = log.end_offset;
            // Shutdown does not flush an empty log, so even its directory entry may not be durable.
            (log.dir_unsynced, log.metadata_unsynced) = (log.end_offset == 0, log.end_offset == 0);
            rebuild_producers(&mut log, &snapshots, self.now_ms)?;
        } else {
            let base_offsets = segments[trusted_count..].iter().map(|s| s.base_offset).collect();
            self.recover(&mut log, base_offsets, snapshots)?;
            log.durable_until = recovery_point.min(log.end_offset);
        }
        self.restore_start_offset(&mut log)?;
        // A node loads thousands of logs at once, and few of them are used right away.
        log.active.file.close();
        Ok(log)
    }

    /// Creates an empty log and the data file of its first segment.
    fn create_log(&self) -> Result<Log, DiskError> {
        let log = self.empty_log(self.start_offset);
        let path = log.active.file.path(FileKind::Log);
        self.dir.files.open(&path, OpenMode::Create).context("create", &path)?;
        Ok(log)
    }

    /// Builds the in-memory state of an empty log, without touching any file.
    fn empty_log(&self, base_offset: Offset) -> Log {
        let dir = self.dir.clone();
        let file = self.segment_files(base_offset);
        let mut log = Log {
            dir,
            location: self.location.clone(),
            config: self.config.clone(),
            sealed: Arc::default(),
            active: ActiveSegment::empty(file, self.now_ms, 0),
            preallocation: None,
            producers: ProducerTable::new(base_offset),
            epochs: LeaderEpochs::default(),
            checkpointed_epochs: LeaderEpochs::default(),
            start_offset: base_offset,
            end_offset: base_offset,
            durable_until: base_offset,
            unsynced_from: base_offset,
            verified_from: base_offset,
            dir_unsynced: !self.had_clean_shutdown,
            metadata_unsynced: !self.had_clean_shutdown,
            snapshots_unsynced: Vec::new(),
        };
        log.active.jitter_ms = log.random_jitter_ms();
        log
    }

    fn segment_files(&self, base_offset: Offset) -> Arc<SegmentFiles> {
        let cache = self.dir.fd_cache.clone();
        SegmentFiles::new(self.dir.files.clone(), self.location.clone(), base_offset, cache)
    }

    fn segment_size(&self, file: &SegmentFiles) -> Result<u32, DiskError> {
        let path = file.path(FileKind::Log);
        let size_bytes = self.dir.files.file_size(&path).context("stat", &path)?;
        u32::try_from(size_bytes).map_err(|_| DiskError::corrupt(&path, "larger than a segment"))
    }

    fn index_interval_bytes(&self) -> u32 {
        self.config.load().index_interval_bytes
    }

    /// Adds a sealed segment whose data is known to be durable, rebuilding missing indexes.
    fn open_sealed(
        &self,
        log: &mut Log,
        base_offset: Offset,
        next_base_offset: Offset,
        is_indexed: bool,
        snapshots: &BTreeSet<Offset>,
    ) -> Result<(), DiskError> {
        let file = self.segment_files(base_offset);
        let size_bytes = self.segment_size(&file)?;
        if !is_indexed {
            let (mut rebuilt, _) = self.reindex(log, (&file, size_bytes), snapshots)?;
            rebuilt.size_bytes = size_bytes;
            log.producers.end_offset = next_base_offset;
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
        segment: (&Arc<SegmentFiles>, u32),
        snapshots: &BTreeSet<Offset>,
    ) -> Result<(ActiveSegment, Option<DiskError>), DiskError> {
        if log.producers.end_offset != log.end_offset || snapshots.contains(&log.end_offset) {
            rebuild_producers(log, snapshots, self.now_ms)?;
        }
        let files = &self.dir.files;
        rebuild_indexes(
            files,
            segment,
            &mut log.producers,
            self.index_interval_bytes(),
            self.now_ms,
        )
    }

    /// Opens the last segment after a clean shutdown.
    fn open_active(
        &self,
        log: &mut Log,
        base_offset: Offset,
        snapshots: &BTreeSet<Offset>,
    ) -> Result<(), DiskError> {
        let file = self.segment_files(base_offset);
        let size_bytes = self.segment_size(&file)?;
        let jitter_ms = log.random_jitter_ms();
        log.end_offset = base_offset;
        if size_bytes == 0 {
            log.active = ActiveSegment::empty(file, self.now_ms, jitter_ms);
            return Ok(());
        }
        let indexes = SegmentIndexes::read(&self.dir.files, &file, size_bytes)?;
        log.active = match indexes.filter(|read| self.is_time_index_valid(&file, size_bytes, read))
        {
            Some(indexes) => ActiveSegment::with_indexes(
                file.clone(),
                size_bytes,
                indexes,
                self.now_ms,
                jitter_ms,
            ),
            None => {
                let rebuilt = self.reindex(log, (&file, size_bytes), snapshots)?;
                rebuilt.1.map_or(Ok(rebuilt.0), Err)?
            }
        };
        let entry = log.active.offset_index.last();
        let from = entry.map_or(0, |entry| entry.position);
        let mut max_timestamp = log.active.indexed_max_timestamp();
        let mut headers = HeaderReader::new(&file, from, size_bytes)?;
        while let Some((position, header)) = headers.next()? {
            let has_gap = header.base_offset > log.end_offset;
            let torn =
                has_gap && self.contiguous_from().is_some_and(|from| header.base_offset > from);
            let is_misplaced = match entry.filter(|entry| entry.position == position) {
                Some(entry) => {
                    header.last_offset() != base_offset + i64::from(entry.relative_offset)
                }
                None => torn,
            };
            if is_misplaced {
                let reason =
                    format!("the batch at byte {position}: not one with its offset was there");
                return Err(DiskError::corrupt(&file.path(FileKind::Log), reason));
            }
            log.end_offset = header.next_offset();
            max_timestamp = max_timestamp.including(&header);
        }
        if self.contiguous_from().is_some_and(|from| log.end_offset - 1 > from) {
            let reason = format!("it ends at {}, which nobody wrote down", log.end_offset);
            return Err(DiskError::corrupt(&file.path(FileKind::Log), reason));
        }
        log.active.max_timestamp = max_timestamp;
        Ok(())
    }

    /// Checks the last entry of the time index, which has no checksum, against its batch.
    fn is_time_index_valid(
        &self,
        file: &Arc<SegmentFiles>,
        size_bytes: u32,
        indexes: &SegmentIndexes,
    ) -> bool {
        let Some(entry) = indexes.time_index.last() else { return true };
        let offset = file.base_offset + i64::from(entry.relative_offset);
        let from = indexes
            .offset_index
            .lookup(entry.relative_offset)
            .map_or(0, |indexed| indexed.position);
        let batch = find_batch(file, from, size_bytes, offset).ok().flatten();
        let is_valid = batch.is_some_and(|batch| batch.header.max_timestamp == entry.timestamp);
        if !is_valid {
            file.report_corrupt_index(FileKind::TimeIndex);
        }
        is_valid
    }

    /// Scans the segments at `base_offsets` and truncates the log at the first invalid batch.
    fn recover(
        &self,
        log: &mut Log,
        base_offsets: Vec<Offset>,
        mut snapshots: BTreeSet<Offset>,
    ) -> Result<(), DiskError> {
        let files = &self.dir.files;
        let first = base_offsets[0];
        log.end_offset = log.end_offset.max(first);
        for offset in snapshots.split_off(&(first + 1)) {
            let path = self.location.segment_path(offset, FileKind::Snapshot);
            files.remove_file(&path).context("remove", &path)?;
        }
        log.epochs.truncate_from_end(first);
        rebuild_producers(log, &snapshots, self.now_ms)?;
        for (index, base_offset) in base_offsets.iter().enumerate() {
            let tail = self.recover_segment(log, *base_offset)?;
            let Some(next) = base_offsets.get(index + 1).copied() else { break };
            if tail != SegmentTail::Empty
                || next < log.end_offset
                || self.is_torn(log.end_offset, &base_offsets[index + 1..])?
            {
                for later in base_offsets[index + 1..].iter().rev() {
                    self.discard_segment(log, *later, tail)?;
                }
                let dir = self.location.dir();
                return files.sync_dir(&dir).context("sync", &dir);
            }
            self.seal_recovered(log, next)?;
        }
        Ok(())
    }

    /// Discards a segment beyond the recovered end of the log. It is deleted only if it is empty or
    /// a torn batch proves that a crash ended the log. A mere offset gap could also come from
    /// compaction, so in that case the segment is preserved as a stray file.
    fn discard_segment(
        &self,
        log: &Log,
        base_offset: Offset,
        tail: SegmentTail,
    ) -> Result<(), DiskError> {
        let (files, segment) = (&self.dir.files, self.segment_files(base_offset));
        let path = segment.path(FileKind::Log);
        if tail == SegmentTail::Torn || self.segment_size(&segment)? == 0 {
            let file = path.display();
            tracing::warn!(%file, "segment behind the cut end of its log is removed");
            return log.remove_segment_files(&segment);
        }
        foreign::mark_stray(&self.dir, &path)?;
        let paths = FileKind::LOG_AND_INDEXES.map(|kind| segment.path(kind));
        let mut indexes = paths.iter().filter(|path| files.exists(path));
        indexes.try_for_each(|path| files.remove_file(path).context("remove", path))
    }

    fn seal_recovered(&self, log: &mut Log, next_base_offset: Offset) -> Result<(), DiskError> {
        log.active.seal_indexes(&self.dir.files)?;
        let (file, size_bytes) = (log.active.file.clone(), log.active.size_bytes);
        let sealed = SealedSegment::new(file, size_bytes, next_base_offset)
            .with_max_timestamp(log.active.max_timestamp);
        Arc::make_mut(&mut log.sealed).push(Arc::new(sealed));
        log.end_offset = next_base_offset;
        log.producers.end_offset = next_base_offset;
        log.write_snapshot()
    }

    /// Returns whether a gap between `end_offset` and the `later` segments was caused by a crash.
    /// It was if offsets must be contiguous there, or if all later segments are empty: compaction
    /// empties segments too, but never the last one.
    fn is_torn(&self, end_offset: Offset, later: &[Offset]) -> Result<bool, DiskError> {
        if later[0] <= end_offset {
            return Ok(false);
        }
        if self.contiguous_from().is_some_and(|from| end_offset >= from) {
            return Ok(true);
        }
        for base_offset in later {
            if self.segment_size(&self.segment_files(*base_offset))? > 0 {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The offset from which a gap means lost data, or `None` if gaps are legal anywhere. Data
    /// below the recovery point was durable, so a gap there, or in a compacted log, comes from
    /// compaction.
    fn contiguous_from(&self) -> Option<Offset> {
        self.recovery_point.filter(|_| !self.written_by_kafka && !self.config.load().compacted)
    }

    /// Makes the segment at `base_offset` the active one and truncates it to its valid batches.
    fn recover_segment(
        &self,
        log: &mut Log,
        base_offset: Offset,
    ) -> Result<SegmentTail, DiskError> {
        let file = self.segment_files(base_offset);
        log.active = ActiveSegment::empty(file.clone(), self.now_ms, log.random_jitter_ms());
        let interval_bytes = self.index_interval_bytes();
        let mut batches = RecoveryReader::new(&file, log.end_offset, self.contiguous_from())?;
        while let Some(ValidBatch { header, bytes }) = batches.next()? {
            log.active.index_batch(
                &BatchBounds::from(&header),
                header.size_bytes() as u32,
                interval_bytes,
            );
            log.epochs.assign(header.leader_epoch, header.base_offset);
            let marker = parse_txn_marker(&header, || Bytes::copy_from_slice(bytes));
            if let Some((completed, last_stable_offset)) = log.producers.apply(&header, marker) {
                log.active.index_completed_txn(&completed, last_stable_offset);
            }
            log.end_offset = header.next_offset();
        }
        let valid_bytes = batches.valid_bytes();
        if valid_bytes == batches.file_bytes() {
            log.release_preallocation();
            return Ok(SegmentTail::Empty);
        }
        let path = file.path(FileKind::Log);
        let handle = file.open_log()?;
        let tail = if foreign::is_intact(&handle, valid_bytes).context("read", &path)? {
            foreign::copy_tail_to_stray(&self.dir, &path, valid_bytes)?;
            SegmentTail::Stray
        } else {
            self.report_truncation(log, &path, valid_bytes, batches.file_bytes());
            SegmentTail::Torn
        };
        handle.set_len(valid_bytes).context("truncate", &path)?;
        // Without this sync, a second crash could resurrect the truncated bytes after new appends.
        handle.sync_data().context("sync", &path)?;
        Ok(tail)
    }

    fn report_truncation(&self, log: &Log, path: &Path, byte: u64, size_bytes: u64) {
        let (file, cut_bytes, offset) = (path.display(), size_bytes - byte, log.end_offset);
        match self.recovery_point.is_some_and(|durable| offset < durable) {
            true => tracing::error!(
                %file, byte, cut_bytes, offset,
                "log is damaged: no valid batch stands where one was durable, it is cut there"
            ),
            false => tracing::warn!(%file, byte, cut_bytes, offset, "torn end of a log is cut off"),
        }
    }

    /// Sets the log start offset from the checkpoint or the first segment. A log that lost all
    /// records above its start offset restarts empty there, so that no lower offset is reused.
    fn restore_start_offset(&self, log: &mut Log) -> Result<(), DiskError> {
        let mut start_offset = self.start_offset.max(log.first_base_offset());
        let is_uncommitted =
            self.high_watermark.is_some_and(|committed| committed < self.start_offset);
        if log.end_offset < start_offset && is_uncommitted {
            let (dir, start) = (log.location.dir(), start_offset);
            tracing::error!(
                dir = %dir.display(), start,
                "log start checkpoint is damaged: it was never committed so far"
            );
            start_offset = log.first_base_offset();
        }
        if log.end_offset < start_offset {
            return log.truncate_fully(start_offset, self.now_ms);
        }
        log.start_offset = start_offset;
        log.epochs.truncate_from_end(log.end_offset);
        log.epochs.truncate_from_start(start_offset);
        Ok(())
    }
}

/// Reads the leader epoch checkpoint. Returns `None` if it is missing or corrupt.
fn read_epochs(log: &Log) -> Result<Option<LeaderEpochs>, DiskError> {
    let path = log.location.file_path(EPOCH_CHECKPOINT);
    match log.dir.files.read(&path) {
        Ok(bytes) => {
            let report = |error| tracing::warn!(file = %path.display(), %error, "leader epochs are made anew");
            Ok(LeaderEpochs::decode(&bytes).map_err(report).ok())
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).context("read", &path),
    }
}

/// Derives the leader epochs from the batch headers of all segments loaded so far.
fn rebuild_epochs(log: &mut Log) -> Result<(), DiskError> {
    let sealed = log.sealed.iter().map(|s| (s.file.clone(), s.size_bytes));
    let active = (log.active.file.clone(), log.active.size_bytes);
    let segments: Vec<_> =
        sealed.chain([active]).filter(|(_, size_bytes)| *size_bytes > 0).collect();
    for (file, size_bytes) in segments {
        for_each_header(&file, size_bytes, |_, header| {
            log.epochs.assign(header.leader_epoch, header.base_offset);
            Ok(())
        })?;
    }
    Ok(())
}

/// Rebuilds the producer state at the log end offset: loads the newest valid one of `snapshots`,
/// then replays the batches after it.
pub(super) fn rebuild_producers(
    log: &mut Log,
    snapshots: &BTreeSet<Offset>,
    now_ms: i64,
) -> Result<(), DiskError> {
    let dir = log.dir.clone();
    log.producers = ProducerTable::new(log.first_base_offset());
    for offset in snapshots.range(..=log.end_offset).rev() {
        let path = log.location.segment_path(*offset, FileKind::Snapshot);
        // An earlier call may have removed this snapshot as corrupt.
        let Some(bytes) = read_if_exists(&dir.files, &path)? else { continue };
        if let Some(producers) = snapshot::decode(&bytes) {
            log.producers = ProducerTable::new(*offset);
            producers.into_iter().for_each(|(id, producer)| log.producers.restore(id, producer));
            log.expire_producers(now_ms);
            restore_recent_batches(log, *offset)?;
            break;
        }
        tracing::warn!(file = %path.display(), "snapshot of producers is damaged, it is removed");
        dir.files.remove_file(&path).context("remove", &path)?;
    }
    let from = log.producers.end_offset;
    let sealed = log.sealed.iter().filter(|s| s.next_base_offset > from);
    let mut segments: Vec<_> = sealed.map(|s| (s.file.clone(), s.size_bytes)).collect();
    segments.push((log.active.file.clone(), log.active.size_bytes));
    if from < log.end_offset {
        segments.iter().try_for_each(|(file, size)| replay_segment(log, file, *size, from))?;
    }
    log.producers.end_offset = log.end_offset;
    Ok(())
}

/// Restores each producer's recent batches from the log, since a snapshot stores only the last one.
/// A client may still retry any of them if the responses were lost in the restart.
fn restore_recent_batches(log: &mut Log, snapshot_offset: Offset) -> Result<(), DiskError> {
    if log.producers.by_id.is_empty() {
        return Ok(());
    }
    let mut remaining_entries = LOOKBACK_INDEX_ENTRIES;
    let mut segments = Vec::new();
    if log.active.base_offset() < snapshot_offset {
        let (position, entry_count) =
            log.active.lookback_position(snapshot_offset, remaining_entries);
        remaining_entries -= entry_count;
        segments.push((log.active.file.clone(), position, log.active.size_bytes));
    }
    for sealed in log.sealed.iter().rev().filter(|s| s.base_offset() < snapshot_offset) {
        if remaining_entries == 0 || segments.len() == BATCHES_RETAINED {
            break;
        }
        let (position, entry_count) =
            sealed.lookback_position(snapshot_offset, remaining_entries)?;
        remaining_entries -= entry_count;
        segments.push((sealed.file.clone(), position, sealed.size_bytes));
    }
    let mut tail = ProducerTable::new(NO_OFFSET);
    for (file, position, end) in segments.into_iter().rev() {
        apply_data_batches(&mut tail, HeaderReader::new(&file, position, end)?, snapshot_offset)?;
        file.close();
    }
    log.producers.adopt_recent_batches(&tail);
    Ok(())
}

fn apply_data_batches(
    tail: &mut ProducerTable,
    mut headers: HeaderReader,
    until: Offset,
) -> Result<(), DiskError> {
    loop {
        match headers.next() {
            Ok(Some((_, header))) if header.base_offset < until => {
                if !header.is_control() {
                    tail.apply(&header, None);
                }
            }
            Ok(_) => return Ok(()),
            // A fetch of these bytes reports the corruption; here it only limits the lookback.
            Err(error) if error.is_corruption() => return Ok(()),
            Err(error) => return Err(error),
        }
    }
}

fn replay_segment(
    log: &mut Log,
    file: &Arc<SegmentFiles>,
    size_bytes: u32,
    from: Offset,
) -> Result<(), DiskError> {
    for_each_header(file, size_bytes, |position, header| {
        if header.base_offset < from || !header.has_producer_id() {
            return Ok(());
        }
        replay_batch(&mut log.producers, file, position, header).map(drop)
    })
    .map(drop)
}
