//! The active segment of a log and its in-memory indexes.
//!
//! Only the owning log writes to it, under the partition lock. Recovery and the cleaner also use
//! [`ActiveSegment`] to build indexes.

use std::collections::VecDeque;
use std::sync::Arc;

use super::batch_reader::{BatchLocation, HeaderReader};
use super::segment_files::SegmentFiles;
use crate::error::{DiskError, IoContext, unless_corrupt};
use crate::formats::file_names::FileKind;
use crate::formats::index::{ActiveIndex, OffsetEntry, TimeEntry};
use crate::formats::recovery_mark::RecoveryMark;
use crate::formats::txn_index::{self, AbortedTxn};
use crate::optional_files::{read_entry, remove_if_exists};
use ottla_base::common::{NO_OFFSET, NO_TIMESTAMP, Offset};
use ottla_base::env::{Dir, Files};
use ottla_protocol::batch::BatchHeader;

/// Positions in a segment are 31 bits (Kafka's `.index` format).
pub(crate) const SEGMENT_BYTES_MAX: u64 = i32::MAX as u64;
/// The number of recent batches whose exact positions are held in memory.
const TAIL_BATCHES: usize = 64;

/// A segment's largest timestamp, and the last offset of the first batch that contains it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MaxTimestamp {
    pub timestamp: i64,
    pub offset: Offset,
}

impl MaxTimestamp {
    /// Returns the maximum after one more batch.
    pub(crate) fn including(self, header: &BatchHeader) -> Self {
        if header.max_timestamp > self.timestamp {
            return Self { timestamp: header.max_timestamp, offset: header.last_offset() };
        }
        self
    }
}

/// The three indexes of a segment, loaded into memory.
pub(crate) struct SegmentIndexes {
    pub offset_index: ActiveIndex<OffsetEntry>,
    pub time_index: ActiveIndex<TimeEntry>,
    pub aborted_txns: Vec<AbortedTxn>,
}

impl SegmentIndexes {
    /// Reads the index files of a segment of the log in `dir`. Returns `None` if one is missing or
    /// corrupt; the caller then rebuilds all of them.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub(crate) fn read(
        dir: &Dir,
        file: &SegmentFiles,
        size_bytes: u32,
    ) -> Result<Option<Self>, DiskError> {
        let read = |kind| read_entry(dir, &file.file_name(kind));
        let corrupt = |kind| {
            file.report_corrupt_index(kind);
            Ok(None)
        };
        let Some(bytes) = read(FileKind::OffsetIndex)? else { return Ok(None) };
        let offset_index = ActiveIndex::<OffsetEntry>::decode(&bytes)
            .filter(|it| it.last().is_none_or(|last| last.position < size_bytes));
        let Some(offset_index) = offset_index else { return corrupt(FileKind::OffsetIndex) };
        let Some(bytes) = read(FileKind::TimeIndex)? else { return Ok(None) };
        let time_index = ActiveIndex::<TimeEntry>::decode(&bytes);
        let Some(time_index) = time_index else { return corrupt(FileKind::TimeIndex) };
        let aborted_txns = txn_index::decode(&read(FileKind::TxnIndex)?.unwrap_or_default());
        let Some(aborted_txns) = aborted_txns else { return corrupt(FileKind::TxnIndex) };
        Ok(Some(Self { offset_index, time_index, aborted_txns }))
    }
}

/// The position of an offset in the active segment, as far as it is known without I/O.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PositionHint {
    /// The batch that contains the offset.
    Exact(BatchLocation),
    /// The position of a batch at or before the offset.
    ScanFrom(u32),
    /// The same, but the index file may have a closer one.
    Sampled(u32),
}

/// The segment that the log appends to.
#[derive(Debug)]
pub(crate) struct ActiveSegment {
    pub file: Arc<SegmentFiles>,
    pub size_bytes: u32,
    pub offset_index: ActiveIndex<OffsetEntry>,
    pub time_index: ActiveIndex<TimeEntry>,
    /// The aborted transactions whose markers are in this segment. The list is copy-on-write.
    pub aborted_txns: Arc<Vec<AbortedTxn>>,
    /// The number of entries in the transaction index file, or `None` if it must be recreated.
    aborted_written: Option<usize>,
    /// Bytes since the last entry of the offset index.
    pub unindexed_bytes: u32,
    pub max_timestamp: MaxTimestamp,
    /// The first batch's largest timestamp, from which `segment.ms` counts. `None` if the segment
    /// is empty or that batch has not been read yet.
    first_timestamp: Option<i64>,
    pub created_ms: i64,
    /// This segment's random share of `segment.jitter.ms`.
    pub jitter_ms: i64,
    /// The base offsets and positions of the most recent batches, with no offset gaps between them.
    tail: VecDeque<(Offset, u32)>,
    /// The offset after the newest batch.
    tail_end: Offset,
    /// The position of the last batch that a recovery mark has covered.
    pub marked_position: u32,
    pub unstored_mark: Option<Box<RecoveryMark>>,
}

impl ActiveSegment {
    /// Creates the state of an empty segment, without touching its files.
    pub(crate) fn empty(file: Arc<SegmentFiles>, created_ms: i64, jitter_ms: i64) -> Self {
        let max_timestamp = MaxTimestamp { timestamp: NO_TIMESTAMP, offset: file.base_offset };
        Self {
            file,
            size_bytes: 0,
            offset_index: ActiveIndex::empty(),
            time_index: ActiveIndex::empty(),
            aborted_txns: Arc::default(),
            aborted_written: None,
            unindexed_bytes: 0,
            max_timestamp,
            first_timestamp: None,
            created_ms,
            jitter_ms,
            tail: VecDeque::new(),
            tail_end: NO_OFFSET,
            marked_position: 0,
            unstored_mark: None,
        }
    }

    /// Creates the state of an existing segment. The caller must still set `max_timestamp`.
    pub(crate) fn with_indexes(
        file: Arc<SegmentFiles>,
        size_bytes: u32,
        indexes: SegmentIndexes,
        created_ms: i64,
        jitter_ms: i64,
    ) -> Self {
        let mut segment = Self::empty(file, created_ms, jitter_ms);
        segment.size_bytes = size_bytes;
        segment.offset_index = indexes.offset_index;
        segment.time_index = indexes.time_index;
        segment.aborted_written = Some(indexes.aborted_txns.len());
        segment.aborted_txns = Arc::new(indexes.aborted_txns);
        segment
    }

    /// Known once a batch has been written or scanned.
    pub(crate) fn last_batch_position(&self) -> Option<u32> {
        self.tail.back().map(|(_, position)| *position)
    }

    pub(crate) fn base_offset(&self) -> Offset {
        self.file.base_offset
    }

    /// Writes whole batches at the end of the data file. Each becomes a part of the segment with
    /// [`ActiveSegment::index_batch`].
    ///
    /// # Errors
    /// [`DiskError`]; nothing is appended then. A partial write is truncated, or else lies past the
    /// segment's size, where it is never read, and a roll or recovery removes it.
    pub(crate) fn write(&self, parts: &[&[u8]]) -> Result<(), DiskError> {
        let position = u64::from(self.size_bytes);
        let size = parts.iter().map(|part| part.len() as u64).sum::<u64>();
        ottla_base::invariant!(position + size <= SEGMENT_BYTES_MAX, "the log must roll first");
        let file = self.file.open_log()?;
        if let Err(source) = file.write_all_at(parts, position) {
            // If this fails too, the partial bytes still lie past `size_bytes`.
            drop(file.set_len(position));
            return Err(source).context("append to", &self.file.path(FileKind::Log));
        }
        Ok(())
    }

    /// Removes what a failed write has left. In a sealed segment, recovery would end the log there.
    pub(crate) fn cut_partial_write(&self, files: &Files) -> Result<(), DiskError> {
        let (path, size_bytes) = (self.file.path(FileKind::Log), u64::from(self.size_bytes));
        if files.file_size(&path).context("stat", &path)? > size_bytes {
            self.file.open_log()?.set_len(size_bytes).context("truncate", &path)?;
        }
        Ok(())
    }

    /// Indexes the batch that follows the last indexed one. As in Kafka, it gets an entry if it
    /// starts more than `interval_bytes` after the previous entry.
    pub(crate) fn index_batch(&mut self, batch: &BatchHeader, interval_bytes: u32) {
        let (position, size_bytes) = (self.size_bytes, batch.size_bytes() as u32);
        let base_offset = self.base_offset();
        if position == 0 {
            self.first_timestamp = Some(batch.max_timestamp);
        }
        self.max_timestamp = self.max_timestamp.including(batch);
        if self.unindexed_bytes > interval_bytes {
            let relative_offset = (batch.last_offset() - base_offset) as u32;
            self.offset_index.push(OffsetEntry { relative_offset, position });
            self.index_max_timestamp();
            self.unindexed_bytes = 0;
        }
        if batch.base_offset != self.tail_end {
            self.tail.clear();
        } else if self.tail.len() == TAIL_BATCHES {
            self.tail.pop_front();
        }
        self.tail.push_back((batch.base_offset, position));
        self.tail_end = batch.next_offset();
        self.unindexed_bytes = self.unindexed_bytes.saturating_add(size_bytes);
        self.size_bytes += size_bytes;
    }

    /// Counts bytes that are no intact batches. The next batch gets an index entry, by which reads pass them.
    pub(crate) fn skip_bad_bytes(&mut self, size_bytes: u32) {
        self.size_bytes += size_bytes;
        self.unindexed_bytes = u32::MAX;
    }

    /// Adds the largest timestamp so far to the time index, unless it is already there.
    fn index_max_timestamp(&mut self) {
        let MaxTimestamp { timestamp, offset } = self.max_timestamp;
        if timestamp > self.time_index.last().map_or(NO_TIMESTAMP, |entry| entry.timestamp) {
            let relative_offset = (offset - self.base_offset()) as u32;
            self.time_index.push(TimeEntry { timestamp, relative_offset });
        }
    }

    /// Writes each index that has a full chunk of new entries. Indexes can be rebuilt, so a failure
    /// is ignored and retried later; sealing the segment reports it.
    pub(crate) fn write_full_index_chunks(&mut self, files: &Files) {
        if self.offset_index.has_full_chunk() {
            drop(self.offset_index.write_and_sample(files, &self.file.path(FileKind::OffsetIndex)));
            // A reader may have mapped the shorter file.
            self.file.close_indexes();
        }
        if self.time_index.has_full_chunk() {
            drop(self.time_index.write_and_sample(files, &self.file.path(FileKind::TimeIndex)));
        }
    }

    pub(crate) fn index_aborted_txn(&mut self, aborted: Option<AbortedTxn>) {
        if let Some(aborted) = aborted {
            Arc::make_mut(&mut self.aborted_txns).push(aborted);
        }
    }

    /// Completes the index files for a roll or a clean shutdown. Returns whether anything was
    /// written; an empty segment gets no index files.
    ///
    /// # Errors
    /// [`DiskError`]; the call can be retried.
    pub(crate) fn complete_indexes(&mut self, files: &Files) -> Result<bool, DiskError> {
        if self.size_bytes == 0 {
            return Ok(false);
        }
        self.index_max_timestamp();
        let complete = self.offset_index.is_written() && self.time_index.is_written();
        if complete && self.aborted_written == Some(self.aborted_txns.len()) {
            return Ok(false);
        }
        // The transaction index goes first: a segment with the other two counts as fully indexed.
        self.write_txn_index(files)?;
        self.offset_index.write(files, &self.file.path(FileKind::OffsetIndex))?;
        self.file.close_indexes();
        self.time_index.write(files, &self.file.path(FileKind::TimeIndex))?;
        Ok(true)
    }

    /// Like [`ActiveSegment::complete_indexes`], but also creates index files for an empty segment,
    /// which compaction can produce.
    ///
    /// # Errors
    /// [`DiskError`]; the call can be retried.
    pub(crate) fn seal_indexes(&mut self, files: &Files) -> Result<(), DiskError> {
        if self.size_bytes > 0 {
            return self.complete_indexes(files).map(|_| ());
        }
        for kind in [FileKind::OffsetIndex, FileKind::TimeIndex] {
            let path = self.file.path(kind);
            files.write(&path, &[]).context("write", &path)?;
        }
        self.write_txn_index(files)
    }

    /// Durably replaces the transaction index. Unlike the other two, one that a crash has emptied
    /// would pass for valid.
    pub(crate) fn store_txn_index(&mut self, files: &Files) -> Result<(), DiskError> {
        if !self.aborted_txns.is_empty() {
            let path = self.file.path(FileKind::TxnIndex);
            txn_index::replace(files, &path, &self.aborted_txns)?;
            self.aborted_written = Some(self.aborted_txns.len());
        }
        Ok(())
    }

    fn write_txn_index(&mut self, files: &Files) -> Result<(), DiskError> {
        let path = self.file.path(FileKind::TxnIndex);
        if self.aborted_written.is_none() {
            remove_if_exists(files, &path)?;
        }
        let written = self.aborted_written.unwrap_or(0);
        if written < self.aborted_txns.len() {
            txn_index::append(files, &path, &self.aborted_txns, written)?;
        }
        self.aborted_written = Some(self.aborted_txns.len());
        Ok(())
    }

    /// Returns the segment's age for `segment.ms`: from the first batch's timestamp to `timestamp`,
    /// or from creation to `now_ms` if that batch has none. The first call after startup reads the
    /// batch from the file.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub(crate) fn age_ms(&mut self, now_ms: i64, timestamp: i64) -> Result<i64, DiskError> {
        if self.first_timestamp.is_none() && self.size_bytes > 0 {
            let first = HeaderReader::new(&self.file, 0, self.size_bytes)?.next();
            // A corrupt first batch must not block appends.
            let first = unless_corrupt(first)?.flatten();
            self.first_timestamp = Some(first.map_or(NO_TIMESTAMP, |it| it.1.max_timestamp));
        }
        Ok(match self.first_timestamp {
            Some(first) if first >= 0 => timestamp.saturating_sub(first),
            _ => now_ms - self.created_ms,
        })
    }

    /// Locates `offset` without I/O. The result is exact for the most recent batches.
    pub(crate) fn position_hint(&self, offset: Offset) -> PositionHint {
        let newer = self.tail.partition_point(|(base, _)| *base <= offset);
        if let Some(&(base_offset, position)) =
            newer.checked_sub(1).and_then(|slot| self.tail.get(slot))
        {
            if offset >= self.tail_end {
                return PositionHint::ScanFrom(position);
            }
            let next = self.tail.get(newer).map_or(self.size_bytes, |(_, position)| *position);

            let size_bytes = (next - position) as usize;
            return PositionHint::Exact(BatchLocation { position, base_offset, size_bytes });
        }
        let relative = offset.saturating_sub(self.base_offset()).clamp(0, i64::from(u32::MAX));
        let position = self.offset_index.lookup(relative as u32).map_or(0, |entry| entry.position);
        match self.offset_index.is_sampled_at(relative as u32) {
            true => PositionHint::Sampled(position),
            false => PositionHint::ScanFrom(position),
        }
    }

    /// Returns a position at or before the batch that contains `offset`, without I/O.
    pub(crate) fn position_before(&self, offset: Offset) -> u32 {
        match self.position_hint(offset) {
            PositionHint::Exact(BatchLocation { position, .. })
            | PositionHint::ScanFrom(position)
            | PositionHint::Sampled(position) => position,
        }
    }

    /// Steps back `count` index entries from `offset`, stopping at the start of the segment.
    /// Returns the position reached and the number of entries passed.
    pub(crate) fn lookback_position(&self, offset: Offset, count: usize) -> (u32, usize) {
        let before =
            self.offset_index.count_up_to(previous_relative_offset(self.base_offset(), offset));
        step_back(before, count, |slot| self.offset_index.entries()[slot])
    }

    /// Truncates the data at `position` and the indexes at `offset`, the new end offset.
    ///
    /// # Errors
    /// [`DiskError`]; if truncating the file fails, the in-memory state is unchanged.
    pub(crate) fn truncate(
        &mut self,
        files: &Files,
        position: u32,
        offset: Offset,
    ) -> Result<(), DiskError> {
        let path = self.file.path(FileKind::Log);
        let file = self.file.open_log()?;
        file.set_len(u64::from(position)).context("truncate", &path)?;
        // Without this sync, a crash could resurrect the truncated bytes after new appends.
        file.sync_data().context("sync", &path)?;
        let relative = offset - self.base_offset();
        let is_kept = |relative_offset: u32| i64::from(relative_offset) < relative;
        let index_path = self.file.path(FileKind::OffsetIndex);
        self.offset_index.truncate(files, &index_path, |entry| is_kept(entry.relative_offset));
        let index_path = self.file.path(FileKind::TimeIndex);
        self.time_index.truncate(files, &index_path, |entry| is_kept(entry.relative_offset));
        Arc::make_mut(&mut self.aborted_txns).retain(|txn| txn.last_offset < offset);
        self.aborted_written = None;
        self.unstored_mark = None;
        self.tail.clear();
        self.file.verified.truncate(u64::from(position), offset);
        self.size_bytes = position;
        if position == 0 {
            self.first_timestamp = None;
        }
        self.recompute_max_timestamp()
    }

    /// Recomputes `max_timestamp` from the last time index entry and the batches after it.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub(crate) fn recompute_max_timestamp(&mut self) -> Result<(), DiskError> {
        let mut max = self.indexed_max_timestamp();
        let from = self.position_before(max.offset);
        let mut headers = HeaderReader::new(&self.file, from, self.size_bytes)?;
        while let Some((_, header)) = headers.next()? {
            max = max.including(&header);
        }
        self.max_timestamp = max;
        Ok(())
    }

    /// The last time index entry. After a clean shutdown it is the segment's largest timestamp.
    pub(crate) fn indexed_max_timestamp(&self) -> MaxTimestamp {
        let base_offset = self.base_offset();
        self.time_index.last().map_or(
            MaxTimestamp { timestamp: NO_TIMESTAMP, offset: base_offset },
            |entry| MaxTimestamp {
                timestamp: entry.timestamp,
                offset: base_offset + i64::from(entry.relative_offset),
            },
        )
    }
}

/// Returns `offset - 1` relative to `base_offset`, clamped to the range of an index key.
pub(crate) fn previous_relative_offset(base_offset: Offset, offset: Offset) -> u32 {
    (offset - base_offset - 1).clamp(0, i64::from(u32::MAX)) as u32
}

/// Steps back `count` entries from slot `before`. Returns the position and the steps taken.
pub(crate) fn step_back(
    before: usize,
    count: usize,
    entry: impl Fn(usize) -> OffsetEntry,
) -> (u32, usize) {
    let slot = before.checked_sub(count);
    slot.map_or((0, before), |slot| (entry(slot).position, count))
}
