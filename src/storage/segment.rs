//! One segment of a log: the active one, which is appended to, and sealed ones, which are not.
//! Who may write: the log that owns the active segment, under its partition's lock.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use super::error::{DiskError, IoContext};
use super::fd_cache::SegmentFiles;
use super::index::{self, ActiveIndex, OffsetEntry, TimeEntry, last_entry, lookup};
use super::names::FileKind;
use super::producer_state::CompletedTxn;
use super::txn_index::{self, AbortedTxn};
use super::walk::HeaderReader;
use crate::common::{NO_OFFSET, NO_TIMESTAMP, Offset};
use crate::env::Files;
use crate::protocol::batch::{BatchHeader, HEADER_BYTES};

/// Positions in a segment are 31 bits (Kafka's `.index` format).
pub(super) const SEGMENT_BYTES_MAX: u64 = i32::MAX as u64;
/// Batches of the newest part whose place is known without a look at the file.
const TAIL_BATCHES: usize = 64;

/// The largest timestamp of a segment, and the last offset of the batch that has it first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct MaxTimestamp {
    pub timestamp: i64,
    pub offset: Offset,
}

impl MaxTimestamp {
    pub(super) fn including(self, header: &BatchHeader) -> Self {
        if header.max_timestamp > self.timestamp {
            return Self { timestamp: header.max_timestamp, offset: header.last_offset() };
        }
        self
    }
}

/// The index files of a segment, read whole.
pub(super) struct SegmentIndexes {
    pub offset_index: ActiveIndex<OffsetEntry>,
    pub time_index: ActiveIndex<TimeEntry>,
    pub aborted_txns: Vec<AbortedTxn>,
}

impl SegmentIndexes {
    /// Reads them; `None` when one is missing or damaged, so that all are to be made anew.
    ///
    /// # Errors
    /// [`DiskError`].
    pub(super) fn read(
        files: &Files,
        file: &SegmentFiles,
        size_bytes: u32,
    ) -> Result<Option<Self>, DiskError> {
        let read = |kind| {
            let path = file.path(kind);
            match files.read(&path) {
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
                outcome => outcome.context("read", &path).map(Some),
            }
        };
        let damaged = |kind| move || file.report_corrupt_index(kind);
        let Some(bytes) = read(FileKind::OffsetIndex)? else { return Ok(None) };
        let offsets = ActiveIndex::<OffsetEntry>::decode(&bytes);
        let offsets = offsets.filter(|o| o.last().is_none_or(|last| last.position < size_bytes));
        let offsets = report_if_none(offsets, damaged(FileKind::OffsetIndex));
        let Some(bytes) = read(FileKind::TimeIndex)? else { return Ok(None) };
        let times =
            report_if_none(ActiveIndex::<TimeEntry>::decode(&bytes), damaged(FileKind::TimeIndex));
        let aborted = txn_index::decode(&read(FileKind::TxnIndex)?.unwrap_or_default());
        let aborted = report_if_none(aborted, damaged(FileKind::TxnIndex));
        let (Some(offsets), Some(times), Some(aborted)) = (offsets, times, aborted) else {
            return Ok(None);
        };
        Ok(Some(Self { offset_index: offsets, time_index: times, aborted_txns: aborted }))
    }
}

fn report_if_none<T>(read: Option<T>, tell: impl FnOnce()) -> Option<T> {
    if read.is_none() {
        tell();
    }
    read
}

/// What the segment needs to know of a batch that it appends.
#[derive(Debug, Clone, Copy)]
pub(super) struct BatchBounds {
    pub base_offset: Offset,
    pub last_offset: Offset,
    pub max_timestamp: i64,
}

impl From<&BatchHeader> for BatchBounds {
    fn from(header: &BatchHeader) -> Self {
        let (base_offset, last_offset) = (header.base_offset, header.last_offset());
        Self { base_offset, last_offset, max_timestamp: header.max_timestamp }
    }
}

/// A batch found in a segment.
#[derive(Debug, Clone, Copy)]
pub(super) struct PositionedHeader {
    pub position: u32,
    pub header: BatchHeader,
}

impl PositionedHeader {
    pub(super) fn location(&self) -> BatchLocation {
        let (base_offset, size_bytes) = (self.header.base_offset, self.header.size_bytes());
        BatchLocation { position: self.position, base_offset, size_bytes }
    }
}

/// Where a batch is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct BatchLocation {
    pub position: u32,
    pub base_offset: Offset,
    pub size_bytes: usize,
}

/// What memory tells of the place of an offset in the active segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PositionHint {
    /// The batch that holds it.
    Exact(BatchLocation),
    /// A batch at or before it.
    ScanFrom(u32),
}

/// The segment that the log appends to.
#[derive(Debug)]
pub(super) struct ActiveSegment {
    pub file: Arc<SegmentFiles>,
    pub size_bytes: u32,
    pub offset_index: ActiveIndex<OffsetEntry>,
    pub time_index: ActiveIndex<TimeEntry>,
    /// Aborted transactions whose marker is here. Copied when one is added while a reader has them.
    pub aborted_txns: Arc<Vec<AbortedTxn>>,
    /// How many of them the file has; `None`: it is to be made anew.
    aborted_written: Option<usize>,
    /// Bytes since the last entry of the offset index.
    unindexed_bytes: u32,
    pub max_timestamp: MaxTimestamp,
    /// Largest timestamp of the first batch: rolling by time counts from it. `None`: not known
    /// yet, or nothing written.
    first_timestamp: Option<i64>,
    pub created_ms: i64,
    /// `segment.jitter.ms` drawn for this segment.
    pub jitter_ms: i64,
    /// (base offset, position) of the newest batches, without holes between them.
    tail: VecDeque<(Offset, u32)>,
    /// The offset after the newest batch.
    tail_end: Offset,
}

impl ActiveSegment {
    /// An empty segment whose file is there.
    pub(super) fn empty(file: Arc<SegmentFiles>, created_ms: i64, jitter_ms: i64) -> Self {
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
        }
    }

    /// A segment whose indexes are as a clean stop left them, or as they are to be made anew. The
    /// largest timestamp is still to be found.
    pub(super) fn with_indexes(
        file: Arc<SegmentFiles>,
        size_bytes: u32,
        indexes: SegmentIndexes,
        created_ms: i64,
        jitter_ms: i64,
    ) -> Self {
        let mut segment = Self::empty(file, created_ms, jitter_ms);
        segment.size_bytes = size_bytes;
        (segment.offset_index, segment.time_index) = (indexes.offset_index, indexes.time_index);
        segment.aborted_written = Some(indexes.aborted_txns.len());
        segment.aborted_txns = Arc::new(indexes.aborted_txns);
        segment
    }

    pub(super) fn base_offset(&self) -> Offset {
        self.file.base_offset
    }

    /// Writes one batch behind the last and takes it into the indexes.
    /// - `index_interval_bytes`: `index.interval.bytes`.
    /// # Errors
    /// [`DiskError`]: nothing is appended; what was half written is cut off, or lies behind the
    /// end where nobody reads and recovery cuts.
    pub(super) fn append(
        &mut self,
        header: &[u8; HEADER_BYTES],
        body: &[u8],
        batch: &BatchBounds,
        index_interval_bytes: u32,
    ) -> Result<(), DiskError> {
        let (position, size) = (u64::from(self.size_bytes), (HEADER_BYTES + body.len()) as u64);
        crate::invariant!(position + size <= SEGMENT_BYTES_MAX, "the log rolls first");
        let file = self.file.open_log()?;
        if let Err(source) = file.write_all_at(&[header, body], position) {
            // A second failure changes nothing: the bytes lie behind the end either way.
            drop(file.set_len(position));
            return Err(source).context("append to", &self.file.path(FileKind::Log));
        }
        self.index_batch(batch, size as u32, index_interval_bytes);
        Ok(())
    }

    /// Takes a batch that stands at the end of the file into the indexes, as Kafka does: the entry
    /// is made when a batch begins more than the interval behind the last one.
    pub(super) fn index_batch(
        &mut self,
        batch: &BatchBounds,
        size_bytes: u32,
        interval_bytes: u32,
    ) {
        let position = self.size_bytes;
        let base_offset = self.base_offset();
        if position == 0 {
            self.first_timestamp = Some(batch.max_timestamp);
        }
        if batch.max_timestamp > self.max_timestamp.timestamp {
            let (timestamp, offset) = (batch.max_timestamp, batch.last_offset);
            self.max_timestamp = MaxTimestamp { timestamp, offset };
        }
        if self.unindexed_bytes > interval_bytes {
            let relative_offset = (batch.last_offset - base_offset) as u32;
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
        self.tail_end = batch.last_offset + 1;
        self.unindexed_bytes = self.unindexed_bytes.saturating_add(size_bytes);
        self.size_bytes += size_bytes;
    }

    /// Enters the largest timestamp so far, unless the index has it.
    fn index_max_timestamp(&mut self) {
        let MaxTimestamp { timestamp, offset } = self.max_timestamp;
        if timestamp > self.time_index.last().map_or(NO_TIMESTAMP, |entry| entry.timestamp) {
            let relative_offset = (offset - self.base_offset()) as u32;
            self.time_index.push(TimeEntry { timestamp, relative_offset });
        }
    }

    /// Writes what the index files lack when a piece is full. They are disposable, so a failure
    /// waits for the next time; sealing reports it.
    pub(super) fn write_full_index_chunks(&mut self, files: &Files) {
        if self.offset_index.has_full_chunk() {
            drop(self.offset_index.write(files, &self.file.path(FileKind::OffsetIndex)));
        }
        if self.time_index.has_full_chunk() {
            drop(self.time_index.write(files, &self.file.path(FileKind::TimeIndex)));
        }
    }

    /// Takes in a transaction that a marker in this segment ended.
    pub(super) fn index_completed_txn(&mut self, ended: &CompletedTxn, last_stable_offset: Offset) {
        self.index_aborted_txn(AbortedTxn::from_completed(ended, last_stable_offset));
    }

    pub(super) fn index_aborted_txn(&mut self, aborted: Option<AbortedTxn>) {
        if let Some(aborted) = aborted {
            Arc::make_mut(&mut self.aborted_txns).push(aborted);
        }
    }

    /// Completes the index files, as a roll or a clean stop leaves them. Returns whether there was
    /// anything to write; an empty segment has no index.
    ///
    /// # Errors
    /// [`DiskError`]; can be tried again.
    pub(super) fn complete_indexes(&mut self, files: &Files) -> Result<bool, DiskError> {
        if self.size_bytes == 0 {
            return Ok(false);
        }
        self.index_max_timestamp();
        let complete = self.offset_index.is_written() && self.time_index.is_written();
        if complete && self.aborted_written == Some(self.aborted_txns.len()) {
            return Ok(false);
        }
        // First, since a segment that has the other two passes for indexed.
        self.write_txn_index(files)?;
        self.offset_index.write(files, &self.file.path(FileKind::OffsetIndex))?;
        self.time_index.write(files, &self.file.path(FileKind::TimeIndex))?;
        Ok(true)
    }

    /// [`ActiveSegment::complete_indexes`] for a segment that is sealed: an empty one, which
    /// compaction may leave, gets empty index files.
    ///
    /// # Errors
    /// [`DiskError`]; can be tried again.
    pub(super) fn seal_indexes(&mut self, files: &Files) -> Result<(), DiskError> {
        if self.size_bytes > 0 {
            return self.complete_indexes(files).map(|_| ());
        }
        for kind in [FileKind::OffsetIndex, FileKind::TimeIndex] {
            let path = self.file.path(kind);
            files.write(&path, &[]).context("write", &path)?;
        }
        self.write_txn_index(files)
    }

    fn write_txn_index(&mut self, files: &Files) -> Result<(), DiskError> {
        let path = self.file.path(FileKind::TxnIndex);
        if self.aborted_written.is_none() && files.exists(&path) {
            files.remove_file(&path).context("remove", &path)?;
        }
        let written = self.aborted_written.unwrap_or(0);
        if written < self.aborted_txns.len() {
            txn_index::append(files, &path, &self.aborted_txns, written)?;
        }
        self.aborted_written = Some(self.aborted_txns.len());
        Ok(())
    }

    /// How long records have waited for this segment to roll (`segment.ms`), counted from the
    /// first batch's time where it has one. The first call after a start reads it from the file.
    ///
    /// # Errors
    /// [`DiskError`].
    pub(super) fn age_ms(&mut self, now_ms: i64, timestamp: i64) -> Result<i64, DiskError> {
        if self.first_timestamp.is_none() && self.size_bytes > 0 {
            let first = HeaderReader::new(&self.file, 0, self.size_bytes)?.next();
            self.first_timestamp = match first {
                Ok(first) => first.map(|(_, header)| header.max_timestamp),
                // Reading it is refused; writing goes on.
                Err(error) if error.is_corruption() => Some(NO_TIMESTAMP),
                Err(error) => return Err(error),
            };
        }
        Ok(match self.first_timestamp {
            Some(first) if first >= 0 => timestamp.saturating_sub(first),
            _ => now_ms - self.created_ms,
        })
    }

    /// Where the batch that holds `offset` is, from memory: exactly for the newest ones.
    pub(super) fn position_hint(&self, offset: Offset) -> PositionHint {
        let newer = self.tail.partition_point(|(base, _)| *base <= offset);
        if let Some((base_offset, position)) = newer.checked_sub(1).and_then(|at| self.tail.get(at))
        {
            if offset >= self.tail_end {
                return PositionHint::ScanFrom(*position);
            }
            let next = self.tail.get(newer).map_or(self.size_bytes, |(_, position)| *position);
            let (position, base_offset) = (*position, *base_offset);
            let size_bytes = (next - position) as usize;
            return PositionHint::Exact(BatchLocation { position, base_offset, size_bytes });
        }
        let relative = offset.saturating_sub(self.base_offset()).clamp(0, i64::from(u32::MAX));
        PositionHint::ScanFrom(
            self.offset_index.lookup(relative as u32).map_or(0, |entry| entry.position),
        )
    }

    /// A position at or before the batch that holds `offset`, from memory.
    pub(super) fn position_before(&self, offset: Offset) -> u32 {
        match self.position_hint(offset) {
            PositionHint::Exact(BatchLocation { position, .. })
            | PositionHint::ScanFrom(position) => position,
        }
    }

    /// The position of the index entry that is the `count`th before `offset`, or the segment's begin;
    /// how many entries lie between.
    pub(super) fn lookback_position(&self, offset: Offset, count: usize) -> (u32, usize) {
        let before =
            self.offset_index.count_up_to(previous_relative_offset(self.base_offset(), offset));
        step_back(before, count, |at| self.offset_index.entries()[at])
    }

    /// Cuts the file at `position` and the indexes with it; `offset` is the new end. The largest
    /// timestamp is found anew.
    ///
    /// # Errors
    /// [`DiskError`]; the segment is then as it was, in memory.
    pub(super) fn truncate(&mut self, position: u32, offset: Offset) -> Result<(), DiskError> {
        let path = self.file.path(FileKind::Log);
        let file = self.file.open_log()?;
        file.set_len(u64::from(position)).context("truncate", &path)?;
        // Or a crash could bring the cut part back behind what is appended next.
        file.sync_data().context("sync", &path)?;
        let relative = offset - self.base_offset();
        self.offset_index.truncate(|entry| i64::from(entry.relative_offset) < relative);
        self.time_index.truncate(|entry| i64::from(entry.relative_offset) < relative);
        Arc::make_mut(&mut self.aborted_txns).retain(|txn| txn.last_offset < offset);
        self.aborted_written = None;
        self.tail.clear();
        self.file.verified.truncate(u64::from(position), offset);
        self.size_bytes = position;
        if position == 0 {
            self.first_timestamp = None;
        }
        self.recompute_max_timestamp()
    }

    /// Sets the largest timestamp from the last entry of the time index and what follows it.
    ///
    /// # Errors
    /// [`DiskError`].
    pub(super) fn recompute_max_timestamp(&mut self) -> Result<(), DiskError> {
        let mut found = self.indexed_max_timestamp();
        let from = self.position_before(found.offset);
        let mut headers = HeaderReader::new(&self.file, from, self.size_bytes)?;
        while let Some((_, header)) = headers.next()? {
            found = found.including(&header);
        }
        self.max_timestamp = found;
        Ok(())
    }

    /// What the time index says; after a clean stop it is the segment's largest.
    pub(super) fn indexed_max_timestamp(&self) -> MaxTimestamp {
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

/// A segment that no longer changes.
#[derive(Debug)]
pub(super) struct SealedSegment {
    pub file: Arc<SegmentFiles>,
    pub size_bytes: u32,
    /// Base offset of the next segment.
    pub next_base_offset: Offset,
    max_timestamp: OnceLock<MaxTimestamp>,
}

impl SealedSegment {
    pub(super) fn new(file: Arc<SegmentFiles>, size_bytes: u32, next_base_offset: Offset) -> Self {
        Self { file, size_bytes, next_base_offset, max_timestamp: OnceLock::new() }
    }

    pub(super) fn with_max_timestamp(self, max_timestamp: MaxTimestamp) -> Self {
        Self { max_timestamp: OnceLock::from(max_timestamp), ..self }
    }

    pub(super) fn base_offset(&self) -> Offset {
        self.file.base_offset
    }

    /// The last entry of the time index, if the batch it speaks of says the same, else what all
    /// batches say; found once.
    ///
    /// # Errors
    /// [`DiskError`].
    pub(super) fn max_timestamp(&self) -> Result<MaxTimestamp, DiskError> {
        if let Some(known) = self.max_timestamp.get() {
            return Ok(*known);
        }
        let none = MaxTimestamp { timestamp: NO_TIMESTAMP, offset: self.base_offset() };
        let found = match last_entry::<TimeEntry>(&self.file.time_index()?) {
            Some(entry) if self.locate_time_entry(&entry)?.is_some() => {
                self.resolve_time_entry(&entry)
            }
            Some(_) => self.scan_max_timestamp(none)?,
            None => none,
        };
        Ok(*self.max_timestamp.get_or_init(|| found))
    }

    fn resolve_time_entry(&self, entry: &TimeEntry) -> MaxTimestamp {
        let offset = self.base_offset() + i64::from(entry.relative_offset);
        MaxTimestamp { timestamp: entry.timestamp, offset }
    }

    /// Where the batch is that an entry of the time index names, if it has its timestamp: the index
    /// has no checksum, and retention believes it. `None` is told.
    ///
    /// # Errors
    /// [`DiskError`].
    pub(super) fn locate_time_entry(&self, entry: &TimeEntry) -> Result<Option<u32>, DiskError> {
        let MaxTimestamp { timestamp, offset } = self.resolve_time_entry(entry);
        let from = self.position_before(offset)?;
        let found = match find_batch(&self.file, from, self.size_bytes, offset) {
            Ok(found) => found.filter(|found| found.header.max_timestamp == timestamp),
            Err(error) if error.is_corruption() => None,
            Err(error) => return Err(error),
        };
        if found.is_none() {
            self.file.report_corrupt_index(FileKind::TimeIndex);
        }
        Ok(found.map(|found| found.position))
    }

    /// As far as the batches can be read.
    fn scan_max_timestamp(&self, mut found: MaxTimestamp) -> Result<MaxTimestamp, DiskError> {
        let mut headers = HeaderReader::new(&self.file, 0, self.size_bytes)?;
        loop {
            match headers.next() {
                Ok(Some((_, header))) => found = found.including(&header),
                Ok(None) => return Ok(found),
                Err(error) if error.is_corruption() => return Ok(found),
                Err(error) => return Err(error),
            }
        }
    }

    /// A position at or before the batch that holds `offset`, by the index.
    ///
    /// # Errors
    /// [`DiskError`].
    pub(super) fn position_before(&self, offset: Offset) -> Result<u32, DiskError> {
        let relative = (offset - self.base_offset()).clamp(0, i64::from(u32::MAX)) as u32;
        let entry = lookup::<OffsetEntry>(&self.file.offset_index()?, relative);
        Ok(entry.map_or(0, |entry| entry.position).min(self.size_bytes))
    }

    /// As [`ActiveSegment::position_back`].
    ///
    /// # Errors
    /// [`DiskError`].
    pub(super) fn lookback_position(
        &self,
        offset: Offset,
        count: usize,
    ) -> Result<(u32, usize), DiskError> {
        let entries = self.file.offset_index()?;
        let before = previous_relative_offset(self.base_offset(), offset);
        let before = index::count_up_to::<OffsetEntry>(&entries, before);
        let (position, found) = step_back(before, count, |at| index::entry_at(&entries, at));
        Ok((position.min(self.size_bytes), found))
    }
}

/// The offset before `offset`, as an index has it.
fn previous_relative_offset(base_offset: Offset, offset: Offset) -> u32 {
    (offset - base_offset - 1).clamp(0, i64::from(u32::MAX)) as u32
}

/// Goes `count` entries back from the first `before` ones, or to the segment's begin.
fn step_back(before: usize, count: usize, entry: impl Fn(usize) -> OffsetEntry) -> (u32, usize) {
    let at = before.checked_sub(count);
    at.map_or((0, before), |at| (entry(at).position, count))
}

/// The first batch from `position` on whose last offset is ≥ `offset`; `None` when `end` comes
/// first. A position that turns out to be no batch's, or one behind the offset (a damaged index),
/// is not trusted: the walk begins again at the front.
///
/// # Errors
/// [`DiskError`].
pub(super) fn find_batch(
    file: &Arc<SegmentFiles>,
    position: u32,
    end: u32,
    offset: Offset,
) -> Result<Option<PositionedHeader>, DiskError> {
    let mut headers = HeaderReader::new(file, position, end)?;
    let mut first = true;
    loop {
        let (position, header) = match headers.next() {
            Ok(Some(next)) => next,
            Ok(None) if first && position > 0 => {
                // No entry of an index names the end.
                file.report_corrupt_index(FileKind::OffsetIndex);
                return find_batch(file, 0, end, offset);
            }
            Ok(None) => return Ok(None),
            Err(error) if first && position > 0 && error.is_corruption() => {
                file.report_corrupt_index(FileKind::OffsetIndex);
                return find_batch(file, 0, end, offset);
            }
            Err(error) => {
                if error.is_corruption() {
                    file.report_corruption(&error);
                }
                return Err(error);
            }
        };
        if first && position > 0 && header.base_offset > offset {
            file.report_corrupt_index(FileKind::OffsetIndex);
            return find_batch(file, 0, end, offset);
        }
        if header.last_offset() >= offset {
            return Ok(Some(PositionedHeader { position, header }));
        }
        first = false;
    }
}
