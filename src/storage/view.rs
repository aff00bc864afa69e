//! Reading a log. What a reader needs is taken under the partition's lock, in constant time; the
//! looking up and reading is done without it, on segments that no longer change or only grow.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::aborted::ActiveAbortedTxns;
use super::error::{DiskError, IoContext, LogClientError, StorageError};
use super::fd_cache::SegmentFiles;
use super::index::{TimeEntry, lookup};
use super::log::Log;
use super::names::FileKind;
use super::segment::{
    BatchLocation, MaxTimestamp, PositionHint, PositionedHeader, SealedSegment, find_batch,
};
use super::sound::VerifiedRange;
use super::walk::{
    BatchVerification, FileWindow, HeaderReader, SegmentBounds, read_batch, verify_batches,
};
use crate::common::{LeaderEpoch, Offset};
use crate::env::{File, FileSlice};
use crate::protocol::batch::{BatchHeader, RecordScanner};

/// Found for a reader who has to hold them in memory; more only if the first batch is.
const COPIED_BYTES_MAX: usize = 64 << 10;

/// The segments of a log at one moment.
#[derive(Clone)]
pub(super) struct LogView {
    sealed: Arc<Vec<Arc<SealedSegment>>>,
    active: Arc<SegmentFiles>,
    active_bytes: u32,
    end_offset: Offset,
    verified_from: Offset,
    compacted: bool,
}

/// One segment as a reader sees it.
#[derive(Clone, Copy)]
pub(super) struct SegmentView<'a> {
    pub file: &'a Arc<SegmentFiles>,
    pub size_bytes: u32,
    pub next_base_offset: Offset,
    /// `None`: the active one, whose index is not in a file.
    pub sealed: Option<&'a Arc<SealedSegment>>,
}

impl LogView {
    pub fn new(log: &Log) -> Self {
        Self {
            sealed: log.sealed.clone(),
            active: log.active.file.clone(),
            active_bytes: log.active.size_bytes,
            end_offset: log.end_offset,
            verified_from: log.verified_from,
            compacted: log.config.load().compacted,
        }
    }

    pub fn segment_count(&self) -> usize {
        self.sealed.len() + 1
    }

    pub fn segment(&self, at: usize) -> SegmentView<'_> {
        match self.sealed.get(at) {
            Some(sealed) => SegmentView {
                file: &sealed.file,
                size_bytes: sealed.size_bytes,
                next_base_offset: sealed.next_base_offset,
                sealed: Some(sealed),
            },
            None => SegmentView {
                file: &self.active,
                size_bytes: self.active_bytes,
                next_base_offset: self.end_offset,
                sealed: None,
            },
        }
    }

    /// Bytes of the segments that begin above `base_offset`.
    fn bytes_after(&self, base_offset: Offset) -> u64 {
        if base_offset == self.active.base_offset {
            return 0;
        }
        let sealed = self.sealed.iter().rev().take_while(|s| s.base_offset() > base_offset);
        sealed.map(|s| u64::from(s.size_bytes)).sum::<u64>() + u64::from(self.active_bytes)
    }

    /// The last segment that begins at or below `offset`.
    pub fn segment_index(&self, offset: Offset) -> usize {
        if offset >= self.active.base_offset {
            return self.sealed.len();
        }
        self.sealed.partition_point(|s| s.base_offset() <= offset).saturating_sub(1)
    }
}

/// A read that is planned but not looked up yet.
pub struct ReadPlan {
    pub(super) view: LogView,
    pub(super) from: Offset,
    until: Offset,
    /// Where `from` and `until` are, if they are in the active segment.
    from_hint: PositionHint,
    until_hint: PositionHint,
    /// For read-committed consumers.
    pub(super) active_aborted: Option<ActiveAbortedTxns>,
}

impl ReadPlan {
    /// Finds the bytes: whole batches from the one that holds `from` on, of one segment, at most
    /// `max_bytes` of them (the last batch may be cut short, as Kafka does). When the first alone is
    /// larger, it comes whole if `min_one`, else nothing.
    ///
    /// # Errors
    /// [`DiskError`].
    pub fn locate(&self, max_bytes: usize, min_one: bool) -> Result<LogSlices, DiskError> {
        if self.from >= self.until {
            return Ok(LogSlices::EMPTY);
        }
        for at in self.view.segment_index(self.from)..self.view.segment_count() {
            let piece = self.view.segment(at);
            if let Some(first) = self.locate_batch(piece, self.from, self.from_hint)? {
                if first.base_offset >= self.until {
                    return Ok(LogSlices::EMPTY);
                }
                let slices = self.slice(piece, first, max_bytes, min_one)?;
                let end = first.position + slices.size_bytes() as u32;
                return Ok(LogSlices { end: Some((at, end)), ..slices });
            }
        }
        Ok(LogSlices::EMPTY)
    }

    /// Whether the read begins in an older segment than the one it may go up to.
    pub fn starts_in_older_segment(&self) -> bool {
        self.view.segment_index(self.from) < self.view.segment_index(self.until)
    }

    /// The first batch of `piece` that ends at or above `offset`.
    fn locate_batch(
        &self,
        piece: SegmentView<'_>,
        offset: Offset,
        hint: PositionHint,
    ) -> Result<Option<BatchLocation>, DiskError> {
        let from = match (piece.sealed, hint) {
            (Some(sealed), _) => sealed.position_before(offset)?,
            (None, PositionHint::Exact(located)) => return Ok(Some(located)),
            (None, PositionHint::ScanFrom(position)) => position,
        };
        let mut found = find_batch(piece.file, from, piece.size_bytes, offset)?;
        let hole = found.is_none_or(|found| found.header.base_offset > offset);
        if hole && from > 0 && !self.view.compacted {
            // Where the index points may be a batch whose offset is damaged.
            found = find_batch(piece.file, 0, piece.size_bytes, offset)?;
        }
        if let Some(PositionedHeader { position, header }) = found
            && header.next_offset() > piece.next_base_offset
        {
            let (base, end) = (header.base_offset, piece.next_base_offset);
            let what = format!("the batch at byte {position}: offset {base} is behind {end}");
            let damage = DiskError::corrupt(&piece.file.path(FileKind::Log), what);
            piece.file.report_corruption(&damage);
            return Err(damage);
        }
        Ok(found.map(|found| found.location()))
    }

    fn slice(
        &self,
        piece: SegmentView<'_>,
        first: BatchLocation,
        max_bytes: usize,
        min_one: bool,
    ) -> Result<LogSlices, DiskError> {
        let end = if self.until >= piece.next_base_offset {
            piece.size_bytes
        } else {
            let stop = self.locate_batch(piece, self.until, self.until_hint)?;
            stop.map_or(piece.size_bytes, |found| found.position)
        };
        let first_bytes = first.size_bytes;
        let available_bytes = end.saturating_sub(first.position) as usize;
        let wanted = match max_bytes {
            max if max >= first_bytes => max,
            _ if min_one => first_bytes,
            _ => return Ok(LogSlices { available_bytes, ..LogSlices::EMPTY }),
        };
        let position = u64::from(first.position);
        let open = match piece.file.pin_log() {
            Err(error) if error.is_shortage() => None,
            opened => Some(opened?),
        };
        let most = if open.is_some() { usize::MAX } else { first_bytes.max(COPIED_BYTES_MAX) };
        let size_bytes = wanted.min(available_bytes).min(most);
        let newer = self.view.bytes_after(piece.file.base_offset);
        let bytes_to_end = newer + u64::from(piece.size_bytes.saturating_sub(first.position));
        let (end_offset, end) = (piece.next_base_offset, u64::from(piece.size_bytes));
        let expected = SegmentBounds { end_offset, size_bytes: end };
        let is_checked = first.base_offset >= self.view.verified_from
            || piece.file.verified.covers(&(position..position + size_bytes as u64));
        let unchecked = (!is_checked).then_some(expected);
        let file = piece.file.clone();
        let slice = LogSlice { file, pinned: open, position, size_bytes, unverified: unchecked };
        Ok(LogSlices { slice: Some(slice), bytes_to_end, available_bytes, end: None })
    }
}

/// Bytes of a segment, not read yet.
#[derive(Debug, Clone)]
struct LogSlice {
    file: Arc<SegmentFiles>,
    /// So that it can be read whatever becomes of the segment; `None`: too many are held open.
    pinned: Option<Arc<File>>,
    position: u64,
    size_bytes: usize,
    /// Nobody has looked at all of these batches since the start.
    unverified: Option<SegmentBounds>,
}

impl LogSlice {
    fn range(&self) -> Range<u64> {
        self.position..self.position + self.size_bytes as u64
    }

    fn open_file(&self) -> Result<Arc<File>, DiskError> {
        self.pinned.clone().map_or_else(|| self.file.open_log(), Ok)
    }

    /// Looks at batches that nobody has looked at, and leaves those before the first damaged one.
    fn verify(&mut self, window: &mut FileWindow<'_>) -> Result<(), DiskError> {
        let Some(expected) = self.unverified.take() else { return Ok(()) };
        let (range, sound) = (self.range(), &self.file.verified);
        let _turn = sound.lock_verification();
        if sound.covers(&range) {
            return Ok(());
        }
        let (begin, end_offset) = (range.start..range.start, 0);
        let known =
            sound.range_at(range.start).unwrap_or(VerifiedRange { bytes: begin, end_offset });
        let looked = verify_batches(window, known, range.end, &expected);
        let BatchVerification { verified: found, corruption: damage } =
            looked.context("read", &self.file.path(FileKind::Log))?;
        let sound_until = found.bytes.end;
        sound.insert(found);
        let Some(reason) = damage.filter(|_| sound_until < range.end) else { return Ok(()) };
        self.size_bytes = (sound_until - range.start) as usize;
        let what = format!("the batch at byte {sound_until}: {reason}");
        let damage = DiskError::corrupt(&self.file.path(FileKind::Log), what);
        self.file.report_corruption(&damage);
        if self.size_bytes == 0 { Err(damage) } else { Ok(()) }
    }
}

/// What a read found: local bytes, of one segment.
#[derive(Debug, Clone)]
pub struct LogSlices {
    slice: Option<LogSlice>,
    bytes_to_end: u64,
    available_bytes: usize,
    /// The segment that was read, by its place in the plan, and the position behind the last byte.
    pub(super) end: Option<(usize, u32)>,
}

impl LogSlices {
    pub const EMPTY: Self = Self { slice: None, bytes_to_end: 0, available_bytes: 0, end: None };

    /// What there is to read of the segment, whatever the limits of this read left of it.
    pub fn available_bytes(&self) -> usize {
        self.available_bytes
    }

    pub fn is_empty(&self) -> bool {
        self.size_bytes() == 0
    }

    pub fn size_bytes(&self) -> usize {
        self.slice.as_ref().map_or(0, |slice| slice.size_bytes)
    }

    /// Nobody has looked at all of them since the start: [`LogSlices::looked_at`] does.
    pub fn is_unverified(&self) -> bool {
        self.slice.as_ref().is_some_and(|slice| slice.unverified.is_some())
    }

    /// Without what is damaged and behind it. Reads all that nobody has looked at since the start,
    /// little of it at a time.
    ///
    /// # Errors
    /// [`DiskError`], also when the first batch is damaged.
    pub fn verify(mut self) -> Result<Self, DiskError> {
        if let Some(slice) = &mut self.slice {
            let open = slice.open_file()?;
            slice.verify(&mut FileWindow::new(&open))?;
        }
        Ok(self)
    }

    /// From the first byte to the log end: what is far from it may not be in the page cache.
    pub fn bytes_to_end(&self) -> u64 {
        self.bytes_to_end
    }

    /// The bytes where they are; `None`: there are none, or they are to be [read](LogSlices::read)
    /// soon, as too many segments are held open.
    pub fn file_slice(&self) -> Option<FileSlice> {
        let LogSlice { file, pinned: open, position, size_bytes, .. } = self.slice.as_ref()?;
        let slice = FileSlice::new(open.clone()?, *position, *size_bytes);
        // The segment counts as open until it is sent, be it deleted meanwhile.
        Some(FileSlice { owner: Some(file.clone()), ..slice })
    }

    /// The bytes; of batches that nobody has looked at since the start, those before the first damaged one.
    ///
    /// # Errors
    /// [`DiskError`], also when the first batch is damaged.
    pub fn read(&self) -> Result<Bytes, DiskError> {
        let Some(slice) = &self.slice else { return Ok(Bytes::new()) };
        let open = slice.open_file()?;
        let read = |slice: &LogSlice| {
            let mut bytes = Vec::new();
            let read = open.read_append(&mut bytes, slice.position, slice.size_bytes);
            read.context("read", &slice.file.path(FileKind::Log)).map(|()| Bytes::from(bytes))
        };
        if slice.unverified.is_none() {
            return read(slice);
        }
        let mut slice = slice.clone();
        slice.verify(&mut FileWindow::new(&open))?;
        read(&slice)
    }
}

/// A record found by its time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimestampAndOffset {
    pub timestamp: i64,
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
}

/// A search by time that is planned but not done yet.
pub struct TimestampSearch {
    view: LogView,
    start_offset: Offset,
    active_max: MaxTimestamp,
    timestamp: i64,
    /// Where to begin to look in the active segment: at this offset, which is near the position.
    hint_offset: Offset,
    hint_position: u32,
    /// What the time index says of that batch.
    hint_timestamp: Option<i64>,
}

impl TimestampSearch {
    /// The first record at or above the log start whose timestamp is ≥ the one asked for; single
    /// records are looked at, compressed ones too.
    ///
    /// # Errors
    /// [`DiskError`].
    pub fn first_at_or_after(&self) -> Result<Option<TimestampAndOffset>, DiskError> {
        for at in self.view.segment_index(self.start_offset)..self.view.segment_count() {
            let piece = self.view.segment(at);
            let max = match piece.sealed {
                Some(sealed) => sealed.max_timestamp()?,
                None => self.active_max,
            };
            if max.timestamp >= self.timestamp
                && let Some(found) = self.search_segment(piece)?
            {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Where to begin in the active segment, whose index may have been damaged when it was read: the
    /// batch that it names has to have its timestamp.
    fn active_start_position(&self, piece: SegmentView<'_>) -> Result<u32, DiskError> {
        let found = find_batch(piece.file, self.hint_position, piece.size_bytes, self.hint_offset)?;
        let is_true = |found: &PositionedHeader| {
            self.hint_timestamp.is_none_or(|ms| ms == found.header.max_timestamp)
        };
        let place = found.filter(is_true).map(|found| found.position);
        if place.is_none() && self.hint_timestamp.is_some() {
            piece.file.report_corrupt_index(FileKind::TimeIndex);
        }
        Ok(place.unwrap_or(0))
    }

    fn search_segment(
        &self,
        piece: SegmentView<'_>,
    ) -> Result<Option<TimestampAndOffset>, DiskError> {
        let from = match piece.sealed {
            Some(sealed) => {
                let entry = lookup::<TimeEntry>(&piece.file.time_index()?, self.timestamp);
                let place = entry.map(|entry| sealed.locate_time_entry(&entry)).transpose()?;
                place.flatten().unwrap_or(0)
            }
            // The index may be damaged: a batch has to be there.
            None => self.active_start_position(piece)?,
        };
        let mut headers = HeaderReader::new(piece.file, from, piece.size_bytes)?;
        while let Some((position, header)) = headers.next()? {
            let late = header.max_timestamp >= self.timestamp;
            if late && header.last_offset() >= self.start_offset {
                let wanted = |timestamp| timestamp >= self.timestamp;
                let found = find_record(piece.file, position, &header, self.start_offset, wanted)?;
                if found.is_some() {
                    return Ok(found);
                }
            }
        }
        Ok(None)
    }

    /// The first record that has the largest timestamp of the log (ListOffsets -3); as in Kafka also
    /// one below the log start, as long as its segment is there (C022).
    ///
    /// # Errors
    /// [`DiskError`].
    pub fn find_max(&self) -> Result<Option<TimestampAndOffset>, DiskError> {
        let mut best: Option<(MaxTimestamp, usize)> = None;
        for at in 0..self.view.segment_count() {
            let max = match self.view.segment(at).sealed {
                Some(sealed) => sealed.max_timestamp()?,
                None => self.active_max,
            };
            if best.is_none_or(|(known, _)| max.timestamp > known.timestamp) {
                best = Some((max, at));
            }
        }
        let Some((max, at)) = best.filter(|(max, _)| max.timestamp >= 0) else { return Ok(None) };
        let piece = self.view.segment(at);
        let from = match piece.sealed {
            Some(sealed) => sealed.position_before(max.offset)?,
            None => self.hint_position,
        };
        let Some(found) = find_batch(piece.file, from, piece.size_bytes, max.offset)? else {
            return Ok(None);
        };
        let wanted = |timestamp| timestamp >= max.timestamp;
        find_record(piece.file, found.position, &found.header, 0, wanted)
    }
}

/// The first record of a batch at or above `start_offset` whose timestamp is wanted.
fn find_record(
    file: &Arc<SegmentFiles>,
    position: u32,
    header: &BatchHeader,
    start_offset: Offset,
    wanted: impl Fn(i64) -> bool,
) -> Result<Option<TimestampAndOffset>, DiskError> {
    let damage = |error| DiskError::corrupt(&file.path(FileKind::Log), format!("{error}"));
    let mut scan = RecordScanner::new(&read_batch(file, position, header)?).map_err(damage)?;
    while let Some(record) = scan.next_stamp().map_err(damage)? {
        if wanted(record.timestamp) && record.offset >= start_offset {
            let leader_epoch = header.leader_epoch;
            let (timestamp, offset) = (record.timestamp, record.offset);
            return Ok(Some(TimestampAndOffset { timestamp, offset, leader_epoch }));
        }
    }
    Ok(None)
}

impl Log {
    /// Plans a read of `from..until`; to be looked up with [`ReadPlan::locate`], without the lock.
    /// `until` (a high watermark, a last stable offset, the end) is a border between batches.
    ///
    /// # Errors
    /// [`ClientFault::OutOfRange`]: `from` is below the log start or above the log end.
    pub fn plan_read(&self, from: Offset, until: Offset) -> Result<ReadPlan, StorageError> {
        let (start, end) = (self.start_offset, self.end_offset);
        if from < start || from > end {
            return Err(LogClientError::OffsetOutOfRange { offset: from, start, end }.into());
        }
        let until = until.min(end);
        Ok(ReadPlan {
            view: LogView::new(self),
            from,
            until,
            from_hint: self.active.position_hint(from),
            until_hint: self.active.position_hint(until),
            active_aborted: None,
        })
    }

    /// [`Log::plan_read`] and [`ReadPlan::locate`] in one.
    ///
    /// # Errors
    /// Those of both.
    pub fn read(
        &self,
        from: Offset,
        until: Offset,
        max_bytes: usize,
        min_one: bool,
    ) -> Result<LogSlices, StorageError> {
        Ok(self.plan_read(from, until)?.locate(max_bytes, min_one)?)
    }

    /// Plans [`TimePlan::first_at_or_after`] for `timestamp`.
    pub fn plan_timestamp_search(&self, timestamp: i64) -> TimestampSearch {
        let base_offset = self.active.base_offset();
        let entry = self.active.time_index.lookup(timestamp);
        let relative = entry.map_or(0, |entry| entry.relative_offset);
        let near_ms = entry.map(|entry| entry.timestamp);
        TimestampSearch {
            hint_timestamp: near_ms,
            ..self.new_timestamp_search(timestamp, base_offset + i64::from(relative))
        }
    }

    /// Plans [`TimePlan::max`].
    pub fn plan_max_timestamp(&self) -> TimestampSearch {
        self.new_timestamp_search(i64::MAX, self.active.max_timestamp.offset)
    }

    fn new_timestamp_search(&self, timestamp: i64, near: Offset) -> TimestampSearch {
        TimestampSearch {
            view: LogView::new(self),
            start_offset: self.start_offset,
            active_max: self.active.max_timestamp,
            timestamp,
            hint_offset: near,
            hint_timestamp: None,
            hint_position: self.active.position_before(near),
        }
    }

    /// [`Log::plan_time`] and its search in one; `None` when the record is not below `until`.
    ///
    /// # Errors
    /// [`DiskError`].
    pub fn offset_for_timestamp(
        &self,
        timestamp: i64,
        until: Offset,
    ) -> Result<Option<TimestampAndOffset>, DiskError> {
        let found = self.plan_timestamp_search(timestamp).first_at_or_after()?;
        Ok(found.filter(|found| found.offset < until))
    }

    /// [`Log::plan_max_timestamp`] and its search in one.
    ///
    /// # Errors
    /// [`DiskError`].
    pub fn max_timestamp(&self) -> Result<Option<TimestampAndOffset>, DiskError> {
        self.plan_max_timestamp().find_max()
    }
}
