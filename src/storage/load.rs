//! Opening a log: after a clean stop by its indexes and snapshots, after any other by a scan of
//! all segments past the recovery point. The tail is cut at the first batch that is not whole and
//! CRC-valid; indexes, producers and epochs are made anew from what is left. Offsets never change.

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

/// Entries of the offset index that are gone back from a snapshot: at least as many batches, and of
/// small ones 256 KiB.
const LOOKBACK_INDEX_ENTRIES: usize = 64;

/// What a scan found behind the last batch that it took of a segment.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SegmentTail {
    Empty,
    /// A part of a batch, as a crash leaves it. It is cut off.
    Torn,
    /// Whole records that do not continue the log. They are set aside.
    Stray,
}

/// A log that is about to be opened, or made.
pub(super) struct LogLoader {
    pub dir: Arc<LogDirContext>,
    pub location: Arc<LogLocation>,
    pub config: Arc<ArcSwap<LogConfig>>,
    /// The directory was stopped cleanly, so indexes and snapshots can be trusted.
    pub had_clean_shutdown: bool,
    /// From the checkpoint; `None` where it has none.
    pub recovery_point: Option<Offset>,
    pub start_offset: Offset,
    /// From the checkpoint, which was written before that of the start.
    pub high_watermark: Option<Offset>,
    /// Written by Kafka, which may have compacted it by settings that nobody here knows of.
    pub written_by_kafka: bool,
    pub now_ms: i64,
}

impl LogLoader {
    /// Opens the log of a directory that exists; an empty one gets its first segment.
    ///
    /// # Errors
    /// [`DiskError`].
    pub(super) fn load(mut self) -> Result<Log, DiskError> {
        match self.try_load() {
            Err(error) if error.is_corruption() && self.had_clean_shutdown => {
                // What a clean stop left is not what is there now.
                tracing::error!(%error, "log is damaged, its last segment is looked at anew");
                if let Some(dir) = self.location.dir().parent() {
                    remove_clean_shutdown_marker(&self.dir.files, dir)?;
                }
                self.had_clean_shutdown = false;
                self.try_load()
            }
            outcome => outcome,
        }
    }

    fn try_load(&self) -> Result<Log, DiskError> {
        let PartitionDirListing { segments, snapshots, has_epoch_checkpoint: has_epochs } =
            clean_up_and_list(&self.dir.files, &self.location)?;
        let Some(first) = segments.first() else { return self.create_log() };
        let mut log = self.empty_log(first.base_offset);
        let saved = if has_epochs { read_epochs(&log)? } else { None };
        log.epochs = saved.clone().unwrap_or_default();
        log.checkpointed_epochs = saved.clone().unwrap_or_default();
        let recovery_point = self.recovery_point.unwrap_or(0);
        let trusted = match self.had_clean_shutdown {
            true => segments.len() - 1,
            // The segment that holds the recovery point is the first to be scanned.
            false => segments
                .partition_point(|segment| segment.base_offset <= recovery_point)
                .saturating_sub(1),
        };
        for pair in segments[..=trusted].windows(2) {
            self.open_sealed(
                &mut log,
                pair[0].base_offset,
                pair[1].base_offset,
                pair[0].is_indexed,
                &snapshots,
            )?;
        }
        let unindexed = segments[..trusted].iter().find(|segment| !segment.is_indexed);
        log.unsynced_from =
            unindexed.map_or(segments[trusted].base_offset, |segment| segment.base_offset);
        if self.had_clean_shutdown {
            self.open_active(&mut log, segments[trusted].base_offset, &snapshots)?;
        }
        if saved.is_none() {
            rebuild_epochs(&mut log)?;
        }
        log.verified_from =
            if self.had_clean_shutdown { log.end_offset } else { segments[trusted].base_offset };
        if self.had_clean_shutdown {
            log.durable_until = log.end_offset;
            // A stop has nothing to save of a log without records, so it saved not even its name.
            (log.dir_unsynced, log.metadata_unsynced) = (log.end_offset == 0, log.end_offset == 0);
            rebuild_producers(&mut log, &snapshots, self.now_ms)?;
        } else {
            let bases = segments[trusted..].iter().map(|s| s.base_offset).collect();
            self.recover(&mut log, bases, snapshots)?;
            log.durable_until = recovery_point.min(log.end_offset);
        }
        self.restore_start_offset(&mut log)?;
        // A node opens thousands of logs at once and uses few of them soon.
        log.active.file.close();
        Ok(log)
    }

    /// A log that begins now, with the file of its first segment.
    fn create_log(&self) -> Result<Log, DiskError> {
        let log = self.empty_log(self.start_offset);
        let path = log.active.file.path(FileKind::Log);
        self.dir.files.open(&path, OpenMode::Create).context("create", &path)?;
        Ok(log)
    }

    /// A log without records; its active segment is still to be opened.
    fn empty_log(&self, base_offset: Offset) -> Log {
        let shared = self.dir.clone();
        let file = self.segment_files(base_offset);
        let mut log = Log {
            dir: shared,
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

    /// Takes in a sealed segment whose data is known to be durable and whole.
    fn open_sealed(
        &self,
        log: &mut Log,
        base_offset: Offset,
        next_base_offset: Offset,
        indexed: bool,
        snapshots: &BTreeSet<Offset>,
    ) -> Result<(), DiskError> {
        let file = self.segment_files(base_offset);
        let size_bytes = self.segment_size(&file)?;
        if !indexed {
            let (mut anew, _) = self.reindex(log, (&file, size_bytes), snapshots)?;
            anew.size_bytes = size_bytes;
            log.producers.end_offset = next_base_offset;
            anew.seal_indexes(&self.dir.files)?;
        }
        let sealed = Arc::new(SealedSegment::new(file, size_bytes, next_base_offset));
        Arc::make_mut(&mut log.sealed).push(sealed);
        log.end_offset = next_base_offset;
        Ok(())
    }

    /// Indexes the segment that follows those `log` has so far. A transaction that it aborts may
    /// have begun in one of them.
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

    /// Opens the last segment after a clean stop: the log end is found behind the last entry of
    /// its index.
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
                let anew = self.reindex(log, (&file, size_bytes), snapshots)?;
                anew.1.map_or(Ok(anew.0), Err)?
            }
        };
        let entry = log.active.offset_index.last();
        let from = entry.map_or(0, |entry| entry.position);
        let mut max_timestamp = log.active.indexed_max_timestamp();
        let mut headers = HeaderReader::new(&file, from, size_bytes)?;
        while let Some((position, header)) = headers.next()? {
            let hole = header.base_offset > log.end_offset;
            let torn = hole && self.contiguous_from().is_some_and(|from| header.base_offset > from);
            let wrong = match entry.filter(|entry| entry.position == position) {
                Some(entry) => {
                    header.last_offset() != base_offset + i64::from(entry.relative_offset)
                }
                None => torn,
            };
            if wrong {
                let what =
                    format!("the batch at byte {position}: not one with its offset was there");
                return Err(DiskError::corrupt(&file.path(FileKind::Log), what));
            }
            log.end_offset = header.next_offset();
            max_timestamp = max_timestamp.including(&header);
        }
        if self.contiguous_from().is_some_and(|from| log.end_offset - 1 > from) {
            let what = format!("it ends at {}, which nobody wrote down", log.end_offset);
            return Err(DiskError::corrupt(&file.path(FileKind::Log), what));
        }
        log.active.max_timestamp = max_timestamp;
        Ok(())
    }

    /// Whether the batches say what the end of the time index does: it has no checksum.
    fn is_time_index_valid(
        &self,
        file: &Arc<SegmentFiles>,
        size_bytes: u32,
        indexes: &SegmentIndexes,
    ) -> bool {
        let Some(entry) = indexes.time_index.last() else { return true };
        let offset = file.base_offset + i64::from(entry.relative_offset);
        let from = indexes.offset_index.lookup(entry.relative_offset).map_or(0, |at| at.position);
        let found = find_batch(file, from, size_bytes, offset).ok().flatten();
        let is_true = found.is_some_and(|found| found.header.max_timestamp == entry.timestamp);
        if !is_true {
            file.report_corrupt_index(FileKind::TimeIndex);
        }
        is_true
    }

    /// Reads every batch of the segments from `bases[0]` on; cuts where the first is not valid.
    fn recover(
        &self,
        log: &mut Log,
        bases: Vec<Offset>,
        mut snapshots: BTreeSet<Offset>,
    ) -> Result<(), DiskError> {
        let files = &self.dir.files;
        let first = bases[0];
        log.end_offset = log.end_offset.max(first);
        for offset in snapshots.split_off(&(first + 1)) {
            let path = self.location.segment_path(offset, FileKind::Snapshot);
            files.remove_file(&path).context("remove", &path)?;
        }
        log.epochs.truncate_from_end(first);
        rebuild_producers(log, &snapshots, self.now_ms)?;
        for (at, base_offset) in bases.iter().enumerate() {
            let tail = self.recover_segment(log, *base_offset)?;
            let Some(next) = bases.get(at + 1).copied() else { break };
            if tail != SegmentTail::Empty
                || next < log.end_offset
                || self.is_torn(log.end_offset, &bases[at + 1..])?
            {
                for later in bases[at + 1..].iter().rev() {
                    self.discard_segment(log, *later, tail)?;
                }
                let dir = self.location.dir();
                return files.sync_dir(&dir).context("sync", &dir);
            }
            self.seal_recovered(log, next)?;
        }
        Ok(())
    }

    /// Takes out a segment that lies behind the end of its log. Only a torn batch proves that a
    /// crash ended the log there; a hole in the offsets may as well be compaction's.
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

    /// Whether the end of the segment before the `later` ones was lost in a crash that left them:
    /// nothing was written behind it. (Compaction empties segments too, but never the last.)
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

    /// See [`ValidBatches::new`]: what is below the recovery point was durable, so a hole there,
    /// or in a compacted log, is compaction's.
    fn contiguous_from(&self) -> Option<Offset> {
        self.recovery_point.filter(|_| !self.written_by_kafka && !self.config.load().compacted)
    }

    /// Makes `base_offset`'s segment the active one, with what of it is valid.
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
            if let Some((ended, stable)) = log.producers.apply(&header, marker) {
                log.active.index_completed_txn(&ended, stable);
            }
            log.end_offset = header.next_offset();
        }
        let valid_bytes = batches.valid_bytes();
        if valid_bytes == batches.file_bytes() {
            log.release_preallocation();
            return Ok(SegmentTail::Empty);
        }
        let path = file.path(FileKind::Log);
        let open = file.open_log()?;
        let tail = if foreign::is_intact(&open, valid_bytes).context("read", &path)? {
            foreign::copy_tail_to_stray(&self.dir, &path, valid_bytes)?;
            SegmentTail::Stray
        } else {
            self.report_truncation(log, &path, valid_bytes, batches.file_bytes());
            SegmentTail::Torn
        };
        open.set_len(valid_bytes).context("truncate", &path)?;
        // Or a second crash could bring the cut part back behind what is appended next.
        open.sync_data().context("sync", &path)?;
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

    /// The log starts where its checkpoint says, or with its first segment. A log that lost all it
    /// had above its start begins anew there, so that no offset is given twice.
    fn restore_start_offset(&self, log: &mut Log) -> Result<(), DiskError> {
        let mut start_offset = self.start_offset.max(log.first_base_offset());
        let never_was = self.high_watermark.is_some_and(|committed| committed < self.start_offset);
        if log.end_offset < start_offset && never_was {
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

/// `None`: the file is missing or damaged.
fn read_epochs(log: &Log) -> Result<Option<LeaderEpochs>, DiskError> {
    let path = log.location.file_path(EPOCH_CHECKPOINT);
    match log.dir.files.read(&path) {
        Ok(bytes) => {
            let told = |error| tracing::warn!(file = %path.display(), %error, "leader epochs are made anew");
            Ok(LeaderEpochs::decode(&bytes).map_err(told).ok())
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).context("read", &path),
    }
}

/// Finds the epochs in the batches of all segments that the log has.
fn rebuild_epochs(log: &mut Log) -> Result<(), DiskError> {
    let sealed = log.sealed.iter().map(|s| (s.file.clone(), s.size_bytes));
    let active = (log.active.file.clone(), log.active.size_bytes);
    let pieces: Vec<_> = sealed.chain([active]).filter(|(_, size_bytes)| *size_bytes > 0).collect();
    for (file, size_bytes) in pieces {
        for_each_header(&file, size_bytes, |_, header| {
            log.epochs.assign(header.leader_epoch, header.base_offset);
            Ok(())
        })?;
    }
    Ok(())
}

/// Sets the producers to what they are at the log's end: from the newest of `snapshots` that can
/// be read, then batch by batch.
pub(super) fn rebuild_producers(
    log: &mut Log,
    snapshots: &BTreeSet<Offset>,
    now_ms: i64,
) -> Result<(), DiskError> {
    let shared = log.dir.clone();
    log.producers = ProducerTable::new(log.first_base_offset());
    for offset in snapshots.range(..=log.end_offset).rev() {
        let path = log.location.segment_path(*offset, FileKind::Snapshot);
        // An earlier call has removed it if it was damaged.
        let Some(bytes) = read_if_exists(&shared.files, &path)? else { continue };
        if let Some(producers) = snapshot::decode(&bytes) {
            log.producers = ProducerTable::new(*offset);
            producers.into_iter().for_each(|(id, producer)| log.producers.restore(id, producer));
            log.expire_producers(now_ms);
            restore_recent_batches(log, *offset)?;
            break;
        }
        tracing::warn!(file = %path.display(), "snapshot of producers is damaged, it is removed");
        shared.files.remove_file(&path).context("remove", &path)?;
    }
    let from = log.producers.end_offset;
    let sealed = log.sealed.iter().filter(|s| s.next_base_offset > from);
    let mut pieces: Vec<_> = sealed.map(|s| (s.file.clone(), s.size_bytes)).collect();
    pieces.push((log.active.file.clone(), log.active.size_bytes));
    if from < log.end_offset {
        pieces.iter().try_for_each(|(file, size)| replay_segment(log, file, *size, from))?;
    }
    log.producers.end_offset = log.end_offset;
    Ok(())
}

/// Finds again what a snapshot leaves out: the batches before the last one of each producer, of which
/// a retry may still come when the answers were lost with the broker.
fn restore_recent_batches(log: &mut Log, snapshot_offset: Offset) -> Result<(), DiskError> {
    if log.producers.by_id.is_empty() {
        return Ok(());
    }
    let mut missing = LOOKBACK_INDEX_ENTRIES;
    let mut pieces = Vec::new();
    if log.active.base_offset() < snapshot_offset {
        let (position, found) = log.active.lookback_position(snapshot_offset, missing);
        missing -= found;
        pieces.push((log.active.file.clone(), position, log.active.size_bytes));
    }
    for sealed in log.sealed.iter().rev().filter(|s| s.base_offset() < snapshot_offset) {
        if missing == 0 || pieces.len() == BATCHES_RETAINED {
            break;
        }
        let (position, found) = sealed.lookback_position(snapshot_offset, missing)?;
        missing -= found;
        pieces.push((sealed.file.clone(), position, sealed.size_bytes));
    }
    let mut tail = ProducerTable::new(NO_OFFSET);
    for (file, position, end) in pieces.into_iter().rev() {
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
            // Who reads it is told; here it only means that less is known.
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
