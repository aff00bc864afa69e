//! Reading a log by offset.
//!
//! A [`ReadPlan`] is taken under the partition lock, in constant time. Locating and reading the
//! bytes needs no lock, because the planned segments are immutable or append-only. A read that
//! fails because a follower has cut them meanwhile reports them as deleted.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::aborted_txns::ActiveAbortedTxns;
use super::crc_check::{BatchFlaw, CorruptBatch, SegmentBounds};
use super::view::{LogView, SegmentView};
use crate::error::{DiskError, LogClientError, StorageError};
use crate::repair::gaps::GapMeaning;
use crate::segments::batch_reader::{BatchLocation, HeaderReader, PositionedHeader, find_batch};
use crate::segments::segment::{ActiveSegment, PositionHint};
use crate::segments::segment_files::SegmentFiles;
use crate::writing::log::Log;
use ottla_base::common::{LeaderEpoch, Offset};
use ottla_base::env::{Disk, File, FileSlice, SliceSource};
use ottla_protocol::batch::BatchHeader;

/// The size limit of a read that must be copied into memory, unless its first batch is larger.
const COPIED_BYTES_MAX: usize = 64 << 10;
/// Records within this distance of the log end are assumed to be in the page cache.
const WARM_BYTES: u64 = 8 << 20;

/// A read of `from..until` whose bytes have not been located yet.
pub struct ReadPlan {
    pub(crate) view: LogView,
    pub(crate) from: Offset,
    pub(super) until: Offset,
    /// The hints apply only if `from` or `until` is in the active segment.
    from_hint: PositionHint,
    until_hint: PositionHint,
    /// Present only for read-committed consumers.
    pub(crate) active_aborted: Option<ActiveAbortedTxns>,
}

impl ReadPlan {
    #[inline]
    pub(super) fn new(view: LogView, active: &ActiveSegment, offsets: Range<Offset>) -> Self {
        Self {
            view,
            from: offsets.start,
            until: offsets.end,
            from_hint: active.position_hint(offsets.start),
            until_hint: active.position_hint(offsets.end),
            active_aborted: None,
        }
    }

    /// Makes a batch of a later leader epoch count as corrupt on its first read, if the log was never
    /// compacted. No CRC covers that field, and a follower would stop at such a batch.
    #[inline]
    pub fn with_epoch_max(mut self, epoch: LeaderEpoch) -> Self {
        self.view.epoch_max = epoch;
        self
    }

    /// Locates up to `max_bytes` within one segment, starting at the batch that contains `from`. As
    /// in Kafka, the last batch may be partial. If the first batch alone exceeds the limit, it is
    /// returned whole when `min_one_batch` is set; otherwise the result is empty.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub fn locate(&self, max_bytes: usize, min_one_batch: bool) -> Result<LogSlices, DiskError> {
        let until = if self.active_aborted.is_some() { self.decided_until()? } else { self.until };
        self.view.read(|| self.find_slices(until, max_bytes, min_one_batch))
    }

    fn find_slices(
        &self,
        until: Offset,
        max_bytes: usize,
        min_one_batch: bool,
    ) -> Result<LogSlices, DiskError> {
        if self.from >= until {
            return Ok(LogSlices::EMPTY);
        }
        for index in self.view.segment_index(self.from)..self.view.segment_count() {
            let segment = self.view.segment(index);
            if let Some(first) = self.locate_batch(segment, self.from, self.from_hint)? {
                if first.base_offset > self.from {
                    self.judge_gap_until(first.base_offset)?;
                }
                if first.base_offset >= until {
                    return Ok(LogSlices::EMPTY);
                }
                let slices = self.slice(segment, first, until, max_bytes, min_one_batch)?;
                let end = first.position + slices.size_bytes() as u32;
                return Ok(LogSlices { end: Some((index, end)), ..slices });
            }
        }
        self.judge_gap_until(self.view.segment(self.view.segment_count() - 1).next_base_offset)?;
        Ok(LogSlices::EMPTY)
    }

    #[cold]
    fn judge_gap_until(&self, offset: Offset) -> Result<(), DiskError> {
        let segment = self.view.segment(self.view.segment_index(self.from));
        self.view.gap_meaning.judge(segment.file, self.from..offset)
    }

    /// Returns whether `from` is in an older segment than `until`.
    pub fn starts_in_older_segment(&self) -> bool {
        self.view.segment_index(self.from) < self.view.segment_index(self.until)
    }

    /// Locates the first batch of `segment` whose last offset is ≥ `offset`.
    fn locate_batch(
        &self,
        segment: SegmentView<'_>,
        offset: Offset,
        hint: PositionHint,
    ) -> Result<Option<BatchLocation>, DiskError> {
        let from = match (segment.sealed, hint) {
            (Some(sealed), _) => sealed.position_before(offset)?,
            (None, PositionHint::Exact(location)) => return Ok(Some(location)),
            (None, PositionHint::ScanFrom(position)) => position,
            // The file only shortens the scan, so a read does without it.
            (None, PositionHint::Sampled(sample)) => match segment.file.indexed_position(offset) {
                Ok(position) if (sample..segment.size_bytes).contains(&position) => position,
                Ok(_) | Err(_) => sample,
            },
        };
        let mut batch = find_batch(segment.file, from, segment.size_bytes, offset)?;
        let has_gap = batch.is_none_or(|batch| batch.header.base_offset > offset);
        if has_gap && from > 0 && self.view.gap_meaning != GapMeaning::Compaction {
            // The indexed batch may have a corrupt offset, so search again from the start.
            batch = find_batch(segment.file, 0, segment.size_bytes, offset)?;
        }
        if let Some(PositionedHeader { position, header }) = batch
            && header.next_offset() > segment.next_base_offset
        {
            let (base, end) = (header.base_offset, segment.next_base_offset);
            let reason = format!("the batch at byte {position}: offset {base} is beyond {end}");
            return Err(segment.file.mark_corrupt(reason));
        }
        Ok(batch.map(|batch| batch.location()))
    }

    /// Builds the slice that starts at `first`, within the limits of [`ReadPlan::locate`].
    fn slice(
        &self,
        segment: SegmentView<'_>,
        first: BatchLocation,
        until: Offset,
        max_bytes: usize,
        min_one_batch: bool,
    ) -> Result<LogSlices, DiskError> {
        let end = if until >= segment.next_base_offset {
            segment.size_bytes
        } else {
            let stop = self.locate_batch(segment, until, self.until_hint)?;
            stop.map_or(segment.size_bytes, |batch| batch.position)
        };
        let first_bytes = first.size_bytes;
        let available_bytes = end.saturating_sub(first.position) as usize;
        let requested_bytes = match max_bytes {
            max if max >= first_bytes => max,
            _ if min_one_batch => first_bytes,
            _ => return Ok(LogSlices { available_bytes, ..LogSlices::EMPTY }),
        };
        let position = u64::from(first.position);
        let pinned = match segment.file.pin_log() {
            Err(error) if error.is_shortage() => None,
            opened => Some(opened?),
        };
        let limit_bytes =
            if pinned.is_some() { usize::MAX } else { first_bytes.max(COPIED_BYTES_MAX) };
        let size_bytes = requested_bytes.min(available_bytes).min(limit_bytes);
        let later_bytes = self.view.bytes_after(segment.file.base_offset);
        let bytes_to_end =
            later_bytes + u64::from(segment.size_bytes.saturating_sub(first.position));
        let bounds = SegmentBounds {
            end_offset: segment.next_base_offset,
            size_bytes: u64::from(segment.size_bytes),
            allows_gaps: self.view.gap_meaning != GapMeaning::Damage,
            epoch_max: self.view.epoch_max,
        };
        let is_verified = (first.base_offset >= self.view.verified_from
            && !segment.file.is_corrupt())
            || segment.file.verified.covers(&(position..position + size_bytes as u64));
        let unverified = (!is_verified).then_some(bounds);
        let file = segment.file.clone();
        let truncation_count = self.view.truncation_count;
        let slice = LogSlice { file, pinned, position, size_bytes, unverified, truncation_count };
        Ok(LogSlices { slice: Some(slice), bytes_to_end, available_bytes, end: None })
    }
}

/// A byte range of a segment's data file.
#[derive(Debug, Clone)]
struct LogSlice {
    file: Arc<SegmentFiles>,
    /// Keeps the file readable even if the segment is deleted. `None` if too many files are pinned.
    pinned: Option<Arc<File>>,
    position: u64,
    size_bytes: usize,
    /// The bounds to verify the batches against, or `None` if they need no verification.
    unverified: Option<SegmentBounds>,
    /// The log's count when the read was planned.
    truncation_count: u32,
}

impl LogSlice {
    fn range(&self) -> Range<u64> {
        self.position..self.position + self.size_bytes as u64
    }

    fn open_file(&self) -> Result<Arc<File>, DiskError> {
        self.pinned.clone().map_or_else(|| self.file.open_log(), Ok)
    }

    fn classify_error(&self, error: DiskError) -> DiskError {
        self.file.classify_read_error(self.truncation_count, error)
    }

    fn read_failure(&self, handle: &File, error: std::io::Error) -> DiskError {
        self.classify_error(self.file.read_failure(handle, self.range(), error))
    }

    /// Verifies the batches if necessary, and ends the slice before the first corrupt one.
    fn verify(&mut self, handle: &File) -> Result<(), DiskError> {
        let Some(bounds) = self.unverified.take() else { return Ok(()) };
        let verified = self.file.verified.verify(handle, self.range(), &bounds);
        let corrupt = verified.map_err(|error| self.read_failure(handle, error))?;
        let Some(CorruptBatch { position, flaw }) = corrupt else { return Ok(()) };
        self.size_bytes = (position - self.position) as usize;
        let error = match flaw {
            BatchFlaw::Unreadable(range, error) => self.file.read_failure(handle, range, error),
            BatchFlaw::Content(reason) => {
                self.file.mark_corrupt(format!("the batch at byte {position}: {reason}"))
            }
        };
        let has_intact_part = self.size_bytes > 0 && error.is_corruption();
        if has_intact_part { Ok(()) } else { Err(self.classify_error(error)) }
    }
}

/// The located bytes of a read, all in one local segment.
#[derive(Debug, Clone)]
pub struct LogSlices {
    slice: Option<LogSlice>,
    bytes_to_end: u64,
    available_bytes: usize,
    /// The segment's index in the plan's view, and the file position after the last byte.
    pub(crate) end: Option<(usize, u32)>,
}

impl LogSlices {
    pub const EMPTY: Self = Self { slice: None, bytes_to_end: 0, available_bytes: 0, end: None };

    /// The readable bytes in this segment, before the size limit of the read was applied.
    pub fn available_bytes(&self) -> usize {
        self.available_bytes
    }

    pub fn disk(&self) -> Arc<Disk> {
        self.slice.as_ref().map(|slice| slice.file.disk().clone()).unwrap_or_default()
    }

    pub fn is_empty(&self) -> bool {
        self.size_bytes() == 0
    }

    pub fn size_bytes(&self) -> usize {
        self.slice.as_ref().map_or(0, |slice| slice.size_bytes)
    }

    /// Returns whether [`LogSlices::verify`] must run before the bytes are sent from the file.
    pub fn is_unverified(&self) -> bool {
        self.slice.as_ref().is_some_and(|slice| slice.unverified.is_some())
    }

    /// Verifies the batches, reading in small chunks, and drops the first corrupt one and all after
    /// it.
    ///
    /// # Errors
    /// [`DiskError`] on an I/O error, or if the first batch is corrupt.
    pub fn verify(mut self) -> Result<Self, DiskError> {
        let disk = self.disk();
        if let Some(slice) = &mut self.slice {
            disk.call(|| slice.verify(&*slice.open_file()?))?;
        }
        Ok(self)
    }

    /// The first `size_bytes`, or all if there are fewer.
    #[must_use]
    pub fn prefix(&self, size_bytes: usize) -> Self {
        let mut prefix = self.clone();
        if let Some(slice) = &mut prefix.slice {
            slice.size_bytes = slice.size_bytes.min(size_bytes);
            slice.unverified =
                slice.unverified.filter(|_| !slice.file.verified.covers(&slice.range()));
            prefix.end = self.end.map(|(index, _)| (index, slice.range().end as u32));
        }
        prefix
    }

    /// Calls `visit` with the header of each whole batch and the number of bytes up to its end, until
    /// that returns false or a header is corrupt.
    ///
    /// # Errors
    /// [`DiskError`] if the first header cannot be read.
    pub fn visit_headers(
        &self,
        mut visit: impl FnMut(&BatchHeader, usize) -> bool,
    ) -> Result<(), DiskError> {
        let Some(slice) = &self.slice else { return Ok(()) };
        slice.file.disk().call(|| {
            let start = slice.position as u32;
            let mut headers =
                HeaderReader::new(&slice.file, start, start + self.available_bytes as u32)?;
            let mut next = headers.next().map_err(|error| slice.classify_error(error))?;
            while let Some((position, header)) = next {
                let end = (position - start) as usize + header.size_bytes();
                if end > slice.size_bytes || !visit(&header, end) {
                    break;
                }
                // The read that starts at a bad header reports it.
                next = headers.next().unwrap_or(None);
            }
            Ok(())
        })
    }

    /// Whether the first byte is so far from the log end that it may not be in the page cache.
    pub fn is_cold(&self) -> bool {
        self.bytes_to_end > WARM_BYTES
    }

    /// Returns the bytes as a file range for zero-copy sending. `None` means that there are none,
    /// or that too many files are pinned and the caller must [read](LogSlices::read) them promptly.
    pub fn file_slice(&self) -> Option<FileSlice> {
        let LogSlice { file, pinned, position, size_bytes, .. } = self.slice.as_ref()?;
        let slice = FileSlice::new(pinned.clone()?, *position, *size_bytes);
        // The source keeps the segment counted as open until it is sent, even if it is deleted.
        Some(FileSlice { source: Some(file.clone()), ..slice })
    }

    /// Copies the bytes into memory, after verifying them as [`LogSlices::verify`] does.
    ///
    /// # Errors
    /// [`DiskError`] on an I/O error, or if the first batch is corrupt.
    pub fn read(&self) -> Result<Bytes, DiskError> {
        let Some(slice) = &self.slice else { return Ok(Bytes::new()) };
        slice.file.disk().call(|| {
            let handle = slice.open_file()?;
            let read = |slice: &LogSlice| {
                let mut bytes = Vec::new();
                let read = handle.read_append(&mut bytes, slice.position, slice.size_bytes);
                read.map(|()| Bytes::from(bytes))
                    .map_err(|error| slice.read_failure(&handle, error))
            };
            if slice.unverified.is_none() {
                return read(slice);
            }
            let mut slice = slice.clone();
            slice.verify(&handle)?;
            read(&slice)
        })
    }
}

impl Log {
    /// Plans a read of `from..until`. `until` must be a batch boundary: the high watermark, the
    /// last stable offset or the log end offset.
    ///
    /// # Errors
    /// [`LogClientError::OffsetOutOfRange`] if `from` is outside the log, or [`LogClientError::Evicted`].
    pub fn plan_read(&self, from: Offset, until: Offset) -> Result<ReadPlan, StorageError> {
        let (start, end) = (self.start_offset(), self.end_offset());
        if from < start || from > end {
            return Err(LogClientError::OffsetOutOfRange { offset: from, start, end }.into());
        }
        if from < self.local_start_offset() {
            return Err(LogClientError::Evicted(from).into());
        }
        Ok(ReadPlan::new(LogView::new(self), self.active(), from..until.min(end)))
    }

    /// Combines [`Log::plan_read`] and [`ReadPlan::locate`].
    ///
    /// # Errors
    /// The errors of both.
    pub fn read(
        &self,
        from: Offset,
        until: Offset,
        max_bytes: usize,
        min_one_batch: bool,
    ) -> Result<LogSlices, StorageError> {
        Ok(self.plan_read(from, until)?.locate(max_bytes, min_one_batch)?)
    }
}
