//! Finding records by timestamp, for ListOffsets.

use std::sync::Arc;

use super::view::{LogView, SegmentView};
use crate::error::DiskError;
use crate::formats::file_names::FileKind;
use crate::formats::index::{TimeEntry, lookup};
use crate::segments::batch_reader::{HeaderReader, PositionedHeader, find_batch, read_batch};
use crate::segments::segment::{ActiveSegment, MaxTimestamp};
use crate::segments::segment_files::SegmentFiles;
use crate::writing::log::Log;
use ottla_base::common::{LeaderEpoch, Offset};
use ottla_protocol::batch::{BatchHeader, RecordScanner};

/// The result of a timestamp search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimestampAndOffset {
    pub timestamp: i64,
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
}

/// A search by timestamp, planned under the partition lock and run without it.
pub struct TimestampSearch {
    view: LogView,
    start_offset: Offset,
    active_max: MaxTimestamp,
    timestamp: i64,
    /// The offset at which the search starts in the active segment, at or after `hint_position`.
    hint_offset: Offset,
    hint_position: u32,
    /// The timestamp that the time index gives for `hint_offset`.
    hint_timestamp: Option<i64>,
}

impl TimestampSearch {
    pub(super) fn new(
        view: LogView,
        active: &ActiveSegment,
        start_offset: Offset,
        timestamp: i64,
    ) -> Self {
        let entry = active.time_index.lookup(timestamp);
        let hint_offset =
            active.base_offset() + entry.map_or(0, |it| i64::from(it.relative_offset));
        Self {
            view,
            start_offset,
            active_max: active.max_timestamp,
            timestamp,
            hint_offset,
            hint_timestamp: entry.map(|entry| entry.timestamp),
            hint_position: active.position_before(hint_offset),
        }
    }

    /// Finds the first record at or above the log start offset whose timestamp is ≥ the target.
    /// Individual records are examined, also in compressed batches.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub fn first_at_or_after(&self) -> Result<Option<TimestampAndOffset>, DiskError> {
        self.search_segments().map_err(|error| self.view.classify_read_error(error))
    }

    fn search_segments(&self) -> Result<Option<TimestampAndOffset>, DiskError> {
        for index in self.view.segment_index(self.start_offset)..self.view.segment_count() {
            let segment = self.view.segment(index);
            let max = match segment.sealed {
                Some(sealed) => sealed.max_timestamp()?,
                None => self.active_max,
            };
            if max.timestamp >= self.timestamp
                && let Some(record) = self.search_segment(segment)?
            {
                return self.judge_gap_before(record.offset).map(|()| Some(record));
            }
        }
        Ok(None)
    }

    /// Records that are missing just before `offset` may be the answer too.
    fn judge_gap_before(&self, offset: Offset) -> Result<(), DiskError> {
        let segment = self.view.segment(self.view.segment_index(offset - 1));
        let is_suspect = segment.next_base_offset == offset && segment.file.is_corrupt();
        let Some(sealed) = segment.sealed.filter(|_| is_suspect) else { return Ok(()) };
        let gap = sealed.end_offset()?.max(self.start_offset)..offset;
        if gap.is_empty() { Ok(()) } else { self.view.gap_meaning.judge(segment.file, gap) }
    }

    /// Returns where to start searching the active segment. Its time index may have been loaded
    /// from a corrupt file, so the hint is used only if its batch has the indexed timestamp.
    fn active_start_position(&self, segment: SegmentView<'_>) -> Result<u32, DiskError> {
        let batch =
            find_batch(segment.file, self.hint_position, segment.size_bytes, self.hint_offset)?;
        let matches_index = |batch: &PositionedHeader| {
            self.hint_timestamp.is_none_or(|ms| ms == batch.header.max_timestamp)
        };
        let position = batch.filter(matches_index).map(|batch| batch.position);
        if position.is_none() && self.hint_timestamp.is_some() {
            segment.file.report_corrupt_index(FileKind::TimeIndex);
        }
        Ok(position.unwrap_or(0))
    }

    fn search_segment(
        &self,
        segment: SegmentView<'_>,
    ) -> Result<Option<TimestampAndOffset>, DiskError> {
        let from = match segment.sealed {
            Some(sealed) => {
                let search = |entries: &[u8]| lookup::<TimeEntry>(entries, self.timestamp);
                let entry = segment.file.search_index(FileKind::TimeIndex, search)?.flatten();
                let indexed_position =
                    entry.map(|entry| sealed.locate_time_entry(&entry)).transpose()?;
                indexed_position.flatten().unwrap_or(0)
            }
            None => self.active_start_position(segment)?,
        };
        let mut headers = HeaderReader::new(segment.file, from, segment.size_bytes)?;
        while let Some((position, header)) = headers.next()? {
            let reaches_target = header.max_timestamp >= self.timestamp;
            if reaches_target && header.last_offset() >= self.start_offset {
                let predicate = |timestamp| timestamp >= self.timestamp;
                let record =
                    find_record(segment.file, position, &header, self.start_offset, predicate)?;
                if record.is_some() {
                    return Ok(record);
                }
            }
        }
        Ok(None)
    }

    /// Finds the first record with the log's largest timestamp (ListOffsets -3). As in Kafka, it
    /// may be below the log start offset as long as its segment exists (C022).
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub fn find_max(&self) -> Result<Option<TimestampAndOffset>, DiskError> {
        let mut best: Option<(MaxTimestamp, usize)> = None;
        for index in 0..self.view.segment_count() {
            let max = match self.view.segment(index).sealed {
                Some(sealed) => sealed.max_timestamp()?,
                None => self.active_max,
            };
            if best.is_none_or(|(best_max, _)| max.timestamp > best_max.timestamp) {
                best = Some((max, index));
            }
        }
        let Some((max, index)) = best.filter(|(max, _)| max.timestamp >= 0) else {
            return Ok(None);
        };
        let segment = self.view.segment(index);
        let from = match segment.sealed {
            Some(sealed) => sealed.position_before(max.offset)?,
            None => self.hint_position,
        };
        let Some(batch) = find_batch(segment.file, from, segment.size_bytes, max.offset)? else {
            return Ok(None);
        };
        let predicate = |timestamp| timestamp >= max.timestamp;
        find_record(segment.file, batch.position, &batch.header, 0, predicate)
    }
}

/// Finds the first record in a batch that is at or above `start_offset` and matches the predicate.
fn find_record(
    file: &Arc<SegmentFiles>,
    position: u32,
    header: &BatchHeader,
    start_offset: Offset,
    predicate: impl Fn(i64) -> bool,
) -> Result<Option<TimestampAndOffset>, DiskError> {
    let corrupt = |error| DiskError::corrupt(&file.path(FileKind::Log), format!("{error}"));
    let mut scan = RecordScanner::new(&read_batch(file, position, header)?).map_err(corrupt)?;
    while let Some(record) = scan.next_stamp().map_err(corrupt)? {
        if predicate(record.timestamp) && record.offset >= start_offset {
            let leader_epoch = header.leader_epoch;
            let (timestamp, offset) = (record.timestamp, record.offset);
            return Ok(Some(TimestampAndOffset { timestamp, offset, leader_epoch }));
        }
    }
    Ok(None)
}

impl Log {
    /// Plans [`TimestampSearch::first_at_or_after`] for `timestamp`.
    pub fn plan_timestamp_search(&self, timestamp: i64) -> TimestampSearch {
        TimestampSearch::new(
            LogView::new(self),
            self.active(),
            self.local_start_offset(),
            timestamp,
        )
    }

    /// Plans [`TimestampSearch::find_max`].
    pub fn plan_max_timestamp(&self) -> TimestampSearch {
        let hint_position = self.active().position_before(self.active().max_timestamp.offset);
        TimestampSearch { hint_position, ..self.plan_timestamp_search(i64::MAX) }
    }

    /// Plans and runs a timestamp search. Returns `None` unless the record is below `until`.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    #[cfg(test)]
    pub fn offset_for_timestamp(
        &self,
        timestamp: i64,
        until: Offset,
    ) -> Result<Option<TimestampAndOffset>, DiskError> {
        let record = self.plan_timestamp_search(timestamp).first_at_or_after()?;
        Ok(record.filter(|record| record.offset < until))
    }

    /// Plans and runs a search for the largest timestamp.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    #[cfg(test)]
    pub fn max_timestamp(&self) -> Result<Option<TimestampAndOffset>, DiskError> {
        self.plan_max_timestamp().find_max()
    }
}
