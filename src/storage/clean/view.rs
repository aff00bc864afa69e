//! The cleaner's snapshot of a log, taken under the partition lock and used without it.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::error::DiskError;
use crate::formats::file_names::LogLocation;
use crate::formats::txn_index::AbortedTxn;
use crate::reading::aborted_txns::collect_overlapping;
use crate::reading::view::LogView;
use crate::segments::batch_reader::HeaderReader;
use crate::segments::sealed_segment::SealedSegment;
use crate::writing::log::{Log, LogDirContext};
use ottla_base::common::{IntoBTree, Offset, ProducerEpoch, ProducerId};
use ottla_protocol::batch::BatchHeader;

/// The sealed segments and the offsets of a log at one point in time.
pub struct CleanView {
    pub(super) dir: Arc<LogDirContext>,
    pub(super) location: Arc<LogLocation>,
    pub(super) sealed: Arc<Vec<Arc<SealedSegment>>>,
    start_offset: Offset,
    end_offset: Offset,
    active_base_offset: Offset,
    /// Segments from this offset on must not be replaced: a flush may still open them by name.
    unsynced_from: Offset,
    pub(super) truncation_count: u32,
    /// The end of the previous pass, or `None` if the log was never cleaned.
    pub(super) clean_until: Option<Offset>,
}

/// The inputs that limit the cleanable range.
#[derive(Debug, Clone, Copy)]
pub struct CleanBounds {
    pub last_stable_offset: Offset,
    /// `min.compaction.lag.ms`
    pub min_lag_ms: i64,
    /// `max.compaction.lag.ms`
    pub max_lag_ms: i64,
    pub now_ms: i64,
}

/// The part of a log that can be cleaned now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CleanableRange {
    pub first_dirty_offset: Offset,
    /// The end of the range (exclusive), which is always a segment's base offset.
    pub end_offset: Offset,
    pub clean_bytes: u64,
    pub cleanable_bytes: u64,
    /// The time by which `max.compaction.lag.ms` has been exceeded.
    pub overdue_ms: i64,
    /// Some sealed segments are excluded because they have not been flushed yet.
    pub awaits_flush: bool,
    truncation_count: u32,
}

impl CleanableRange {
    /// The cleanable fraction of the clean and cleanable bytes; 0 for an empty log.
    pub fn dirty_ratio(&self) -> f64 {
        match self.clean_bytes + self.cleanable_bytes {
            0 => 0.0,
            total => self.cleanable_bytes as f64 / total as f64,
        }
    }
}

impl CleanView {
    /// Computes the cleanable range. As in Kafka, it excludes the active segment, everything from
    /// the last stable offset on, and segments within `min.compaction.lag.ms`. This reads time
    /// indexes and the first batch header of each dirty segment.
    ///
    /// # Errors
    /// [`DiskError`] on an I/O error, or if retention has removed a segment since the snapshot.
    pub fn cleanable_range(&self, bounds: &CleanBounds) -> Result<CleanableRange, DiskError> {
        let checkpoint = self.clean_until.unwrap_or(self.start_offset);
        let is_in_range = (self.start_offset..=self.end_offset).contains(&checkpoint);
        let first_dirty_offset = if is_in_range { checkpoint } else { self.start_offset };
        let dirty = &self.sealed[self.segment_index(first_dirty_offset)..];
        let flushed = self.unsynced_from.min(self.active_base_offset);
        let mut limit = bounds.last_stable_offset.min(flushed);
        if bounds.min_lag_ms > 0 {
            for segment in dirty {
                let newest = segment.max_timestamp()?.timestamp;
                if newest > bounds.now_ms.saturating_sub(bounds.min_lag_ms) {
                    limit = limit.min(segment.base_offset());
                    break;
                }
            }
        }
        let end_offset = self.segment_base_offset(limit.max(first_dirty_offset).min(flushed));
        let sizes = |segments: &[Arc<SealedSegment>]| -> u64 {
            segments.iter().map(|segment| u64::from(segment.size_bytes)).sum()
        };
        let clean =
            self.sealed.partition_point(|segment| segment.base_offset() < first_dirty_offset);
        let cleanable = self.segments_between(first_dirty_offset, end_offset);
        Ok(CleanableRange {
            first_dirty_offset,
            end_offset,
            clean_bytes: sizes(&self.sealed[..clean]),
            cleanable_bytes: sizes(cleanable),
            overdue_ms: overdue_ms(dirty, bounds)?,
            truncation_count: self.truncation_count,
            // Retention may have deleted the unflushed segments, and no flush makes up for those.
            awaits_flush: self
                .sealed
                .last()
                .is_some_and(|it| it.base_offset() >= self.unsynced_from),
        })
    }

    /// Returns whether the log's sealed segments are unchanged since the snapshot.
    pub fn is_current(&self, log: &Log) -> bool {
        Arc::ptr_eq(&self.sealed, log.sealed())
    }

    /// Whether a range that was measured earlier still holds. A cut may have made more of the log dirty,
    /// or taken what had decided its transactions.
    pub fn has_range(&self, range: &CleanableRange) -> bool {
        let dirty_from = self.clean_until.unwrap_or(0).max(self.start_offset);
        range.truncation_count == self.truncation_count && range.first_dirty_offset <= dirty_from
    }

    /// Whether `log` is the one of the snapshot, and has not been cut since.
    pub fn is_uncut(&self, log: &Log) -> bool {
        Arc::ptr_eq(&self.location, log.location())
            && self.truncation_count == log.truncation_count()
    }

    /// The base offset of the segment that contains `offset`, which may be the active one.
    fn segment_base_offset(&self, offset: Offset) -> Offset {
        if offset >= self.active_base_offset {
            return self.active_base_offset;
        }
        let base = |segment: &Arc<SealedSegment>| segment.base_offset();
        self.sealed.get(self.segment_index(offset)).map_or(self.active_base_offset, base)
    }

    /// The index of the sealed segment that contains `offset`, or else of the next segment.
    fn segment_index(&self, offset: Offset) -> usize {
        let after = self.sealed.partition_point(|segment| segment.base_offset() <= offset);
        match after.checked_sub(1) {
            Some(index) if self.sealed[index].next_base_offset > offset => index,
            Some(index) => index + 1,
            None => 0,
        }
    }

    /// The segments that overlap `from..until`.
    pub(super) fn segments_between(&self, from: Offset, until: Offset) -> &[Arc<SealedSegment>] {
        let end = self.sealed.partition_point(|segment| segment.base_offset() < until);
        &self.sealed[self.segment_index(from).min(end)..end]
    }

    pub(super) fn segments_below(&self, until: Offset) -> &[Arc<SealedSegment>] {
        &self.sealed[..self.sealed.partition_point(|segment| segment.base_offset() < until)]
    }

    /// Returns the aborted transactions that overlap `from..until`. `active` lists those of the
    /// active segment.
    pub(crate) fn aborted_txns(
        &self,
        from: Offset,
        until: Offset,
        active: &[AbortedTxn],
    ) -> Result<Vec<AbortedTxn>, DiskError> {
        let mut overlapping = Vec::new();
        for segment in &self.sealed[self.segment_index(from).min(self.sealed.len())..] {
            if !collect_overlapping(&segment.aborted_txns()?, from, until, &mut overlapping) {
                return Ok(overlapping);
            }
        }
        collect_overlapping(active, from, until, &mut overlapping);
        Ok(overlapping)
    }
}

/// Returns how long ago the oldest dirty record exceeded `max.compaction.lag.ms`, judging each
/// segment by its first batch.
fn overdue_ms(dirty: &[Arc<SealedSegment>], bounds: &CleanBounds) -> Result<i64, DiskError> {
    let deadline_ms = bounds.now_ms.saturating_sub(bounds.max_lag_ms.max(0));
    if deadline_ms <= 0 {
        return Ok(0);
    }
    let mut oldest = i64::MAX;
    for segment in dirty {
        let first = HeaderReader::new(&segment.file, 0, segment.size_bytes)?.next()?;
        let timestamp = first.map(|(_, header)| header.max_timestamp);
        oldest = oldest.min(timestamp.filter(|timestamp| *timestamp > 0).unwrap_or(i64::MAX));
    }
    Ok(deadline_ms.saturating_sub(oldest).max(0))
}

/// The epoch and last data offset of each active producer.
#[derive(Debug, Default)]
pub(super) struct LastRecords(BTreeMap<ProducerId, (ProducerEpoch, Option<Offset>)>);

impl LastRecords {
    fn from_log(log: &Log) -> Self {
        let last = |producer: &crate::ProducerEntry| {
            let last_offset = producer.batches().last().map(|batch| batch.last_offset);
            (producer.epoch, last_offset)
        };
        Self(
            log.producers()
                .iter_with_forgotten()
                .map(|(id, producer)| (id, last(producer)))
                .into_btree_map(),
        )
    }

    /// Returns whether this header must be retained to preserve its producer's state. The last data
    /// batch carries the last sequence; if there is none, a marker carries the epoch.
    pub(super) fn is_last(&self, header: &BatchHeader) -> bool {
        header.has_producer_id()
            && self.0.get(&header.producer_id).is_some_and(|(epoch, offset)| match offset {
                Some(offset) => header.last_offset() == *offset,
                None => header.is_control() && header.producer_epoch == *epoch,
            })
    }
}

/// The log state that a pass needs in addition to its [`CleanView`].
pub struct CleanContext {
    /// The markers of the cleaned transactions may be in the active segment.
    pub(super) log: LogView,
    pub(super) last_records: LastRecords,
    pub(super) active_aborted: Arc<Vec<AbortedTxn>>,
    pub(super) segment_bytes: u64,
    pub(super) index_bytes: u64,
    pub(super) index_interval_bytes: u32,
}

impl Log {
    /// Takes a snapshot for the cleaner, in constant time.
    pub fn clean_view(&self) -> CleanView {
        CleanView {
            dir: self.dir().clone(),
            location: self.location().clone(),
            sealed: self.sealed().clone(),
            start_offset: self.start_offset(),
            end_offset: self.end_offset(),
            active_base_offset: self.active().base_offset(),
            unsynced_from: self.unsynced_from(),
            truncation_count: self.truncation_count(),
            clean_until: Some(self.first_dirty_offset()).filter(|offset| *offset > 0),
        }
    }

    /// Captures the producer state and settings for a cleaner pass.
    pub fn clean_context(&self) -> CleanContext {
        let config = self.config();
        CleanContext {
            log: LogView::new(self),
            last_records: LastRecords::from_log(self),
            active_aborted: self.active().aborted_txns.clone(),
            segment_bytes: u64::from(config.segment_bytes),
            index_bytes: u64::from(config.segment_index_bytes),
            index_interval_bytes: config.index_interval_bytes,
        }
    }
}
