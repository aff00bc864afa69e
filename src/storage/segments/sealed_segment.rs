//! A sealed segment: immutable, and searched through its memory-mapped indexes.

use std::sync::{Arc, OnceLock};

use super::batch_reader::{HeaderReader, find_batch};
use super::segment::{MaxTimestamp, previous_relative_offset, step_back};
use super::segment_files::SegmentFiles;
use crate::error::{DiskError, unless_corrupt};
use crate::formats::file_names::FileKind;
use crate::formats::index::{self, OffsetEntry, TimeEntry, last_entry};
use crate::formats::segment_list::ListedSegment;
use ottla_base::common::{NO_TIMESTAMP, Offset};

/// A segment that no longer changes.
#[derive(Debug)]
pub(crate) struct SealedSegment {
    pub file: Arc<SegmentFiles>,
    pub size_bytes: u32,
    pub next_base_offset: Offset,
    max_timestamp: OnceLock<MaxTimestamp>,
    /// Where the oldest transaction begins whose marker may be lost after this segment's batches.
    /// The first read-committed fetch that needs it looks it up.
    pub first_undecided_offset: OnceLock<Option<Offset>>,
}

impl SealedSegment {
    pub(crate) fn new(file: Arc<SegmentFiles>, size_bytes: u32, next_base_offset: Offset) -> Self {
        Self {
            file,
            size_bytes,
            next_base_offset,
            max_timestamp: OnceLock::new(),
            first_undecided_offset: OnceLock::new(),
        }
    }

    pub(crate) fn with_max_timestamp(self, max_timestamp: MaxTimestamp) -> Self {
        Self { max_timestamp: OnceLock::from(max_timestamp), ..self }
    }

    pub(crate) fn base_offset(&self) -> Offset {
        self.file.base_offset
    }

    /// Its entry in the list of segments, once it is flushed.
    pub(crate) fn as_flushed(&self) -> ListedSegment {
        ListedSegment {
            base_offset: self.base_offset(),
            flushed_end: self.next_base_offset,
            flushed_bytes: self.size_bytes,
        }
    }

    /// Returns the largest timestamp and caches it. It comes from the last time index entry if its
    /// batch confirms it, and from a scan of all headers otherwise.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub(crate) fn max_timestamp(&self) -> Result<MaxTimestamp, DiskError> {
        if let Some(cached) = self.max_timestamp.get() {
            return Ok(*cached);
        }
        let none = MaxTimestamp { timestamp: NO_TIMESTAMP, offset: self.base_offset() };
        let max = match self.file.search_index(FileKind::TimeIndex, last_entry::<TimeEntry>)? {
            Some(Some(entry)) if self.locate_time_entry(&entry)?.is_some() => {
                self.resolve_time_entry(&entry)
            }
            Some(None) => none,
            _ => self.scan_max_timestamp(none)?,
        };
        Ok(*self.max_timestamp.get_or_init(|| max))
    }

    fn resolve_time_entry(&self, entry: &TimeEntry) -> MaxTimestamp {
        let offset = self.base_offset() + i64::from(entry.relative_offset);
        MaxTimestamp { timestamp: entry.timestamp, offset }
    }

    /// Returns the position of the batch that `entry` refers to, or logs a corrupt index and
    /// returns `None` if the timestamps differ. The index has no checksum, yet retention relies on
    /// it.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub(crate) fn locate_time_entry(&self, entry: &TimeEntry) -> Result<Option<u32>, DiskError> {
        let MaxTimestamp { timestamp, offset } = self.resolve_time_entry(entry);
        let from = self.position_before(offset)?;
        let batch = unless_corrupt(find_batch(&self.file, from, self.size_bytes, offset))?;
        let batch = batch.flatten().filter(|batch| batch.header.max_timestamp == timestamp);
        if batch.is_none() {
            self.file.report_corrupt_index(FileKind::TimeIndex);
        }
        Ok(batch.map(|batch| batch.position))
    }

    /// Scans the batch headers, up to the first corrupt one, for the largest timestamp.
    fn scan_max_timestamp(&self, mut max: MaxTimestamp) -> Result<MaxTimestamp, DiskError> {
        let mut headers = HeaderReader::new(&self.file, 0, self.size_bytes)?;
        while let Some((_, header)) = unless_corrupt(headers.next())?.flatten() {
            max = max.including(&header);
        }
        Ok(max)
    }

    /// Whether the segment has `offset` or a later one.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub(crate) fn reaches(&self, offset: Offset) -> Result<bool, DiskError> {
        let from = self.position_before(offset)?;
        find_batch(&self.file, from, self.size_bytes, offset).map(|batch| batch.is_some())
    }

    /// The offset after the last batch.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails, or if a header near the end is corrupt.
    pub(crate) fn end_offset(&self) -> Result<Offset, DiskError> {
        if self.reaches(self.next_base_offset - 1)? {
            return Ok(self.next_base_offset);
        }
        let (mut headers, mut end_offset) =
            (HeaderReader::new(&self.file, 0, self.size_bytes)?, self.base_offset());
        while let Some((_, header)) = headers.next()? {
            end_offset = header.next_offset();
        }
        Ok(end_offset)
    }

    /// Looks up a position at or before the batch that contains `offset`.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub(crate) fn position_before(&self, offset: Offset) -> Result<u32, DiskError> {
        Ok(self.file.indexed_position(offset)?.min(self.size_bytes))
    }

    /// See [`super::segment::ActiveSegment::lookback_position`].
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub(crate) fn lookback_position(
        &self,
        offset: Offset,
        count: usize,
    ) -> Result<(u32, usize), DiskError> {
        let relative = previous_relative_offset(self.base_offset(), offset);
        let found = self.file.search_index(FileKind::OffsetIndex, |entries| {
            let before = index::count_up_to::<OffsetEntry>(entries, relative);
            step_back(before, count, |slot| index::entry_at(entries, slot))
        });
        let (position, entry_count) = found?.unwrap_or_default();
        Ok((position.min(self.size_bytes), entry_count))
    }
}
