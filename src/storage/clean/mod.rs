//! Log compaction: one pass of Kafka's log cleaner over one log.
//!
//! A pass first reads the dirty range and records the latest offset of each key. It then copies all
//! segments up to that point, without the superseded records, into `.cleaned` files. Neither step
//! holds the partition lock, which is taken only to rename the result into place.
//!
//! - `view.rs`: the cleaner's snapshot of a log, and the cleanable range.
//! - `offset_map.rs`: the latest offset of each key.
//! - `filter.rs`, `transactions.rs`: which records and markers are retained.
//! - `segments.rs`: reading the old segments and writing the new one.
//! - `swap.rs`: the renames (`.cleaned`, `.swap`, `.deleted`).
//! - `completeness.rs`: what a copy of a compacted log must have.
//!
//! Invariants: offsets never change. The old segments stay complete until the last rename of a
//! swap. A batch with a wrong CRC is never compacted; it fails the pass.
//!
//! Scheduling and locking belong to `replica::cleaner`. A swap that a crash interrupted is
//! completed or rolled back by `startup/startup_cleanup.rs`.

mod completeness;
mod filter;
mod offset_map;
mod segments;
mod swap;
mod transactions;
mod view;

#[cfg(test)]
mod compacted_against_tests;
#[cfg(test)]
mod completeness_tests;
#[cfg(test)]
mod model_tests;
#[cfg(test)]
mod purge_tests;
#[cfg(test)]
mod swap_tests;
#[cfg(test)]
pub(crate) mod tests;

use std::sync::Arc;

use super::error::{DiskError, IoContext};
use crate::formats::file_names::FileKind;
use crate::segments::sealed_segment::SealedSegment;
use filter::{BatchFilter, ControlBatch, parse_control_batch};
use offset_map::OffsetMap;
use ottla_base::common::Offset;
use ottla_protocol::batch::RecordScanner;
use transactions::CleanerTxnTracker;

pub use completeness::{CompactedAgainst, Completeness, LogCopy, SourceOffsets};
pub use segments::CleanedSegment;
pub(crate) use segments::CleanerReader;
pub use view::{CleanBounds, CleanContext, CleanView, CleanableRange};

/// The reason a pass ended early. The log is unchanged or partly cleaned.
#[derive(Debug, thiserror::Error)]
pub enum CleanError {
    /// The caller stopped the pass, or the segments being cleaned are no longer in the log.
    #[error("the cleaner pass was aborted")]
    Aborted,
    /// The configured memory does not hold a single key.
    #[error(
        "no key fits in the cleaner's memory: raise log.cleaner.dedupe.buffer.size or lower \
         log.cleaner.threads"
    )]
    OffsetMapTooSmall,
    /// An I/O error or a corrupt batch.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

/// The resource limits and settings of one pass.
#[derive(Debug, Clone, Copy)]
pub struct CleanLimits {
    /// The memory limit of the offset map.
    pub map_bytes: u64,
    /// The fraction of the offset map that may be filled.
    pub load_factor: f64,
    /// The size of the read buffer, and also of the write buffer.
    pub io_bytes: usize,
    /// `delete.retention.ms`
    pub delete_retention_ms: i64,
    /// Tombstones and markers below this offset are removed when that time has passed.
    pub purgeable_end: Offset,
    pub now_ms: i64,
    /// Tombstones and markers expire as if this much more time had passed. It is 0 outside tests.
    pub ahead_ms: i64,
}

/// The statistics of a completed pass.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct CleanStats {
    /// All offsets below this one are now clean.
    pub clean_until: Offset,
    /// The bytes read to build the offset map; `read_bytes` does not include them.
    pub map_bytes: u64,
    pub read_bytes: u64,
    pub written_bytes: u64,
    pub records_read: u64,
    pub records_retained: u64,
    /// The number of records dropped for having no key.
    pub keyless_records: u64,
    /// The number of expired tombstones and markers that stay for [`CleanLimits::purgeable_end`].
    pub purges_withheld: u64,
    /// The fraction of the offset map's memory limit that was used.
    pub map_utilization: f64,
}

/// The callbacks through which the caller throttles a pass and locks the partition.
pub trait CleanerHooks {
    /// Called after `bytes` were read or written, and may sleep. Returning `false` aborts the pass.
    fn should_continue(&mut self, bytes: u64) -> bool;

    /// Calls [`Log::swap_in`](super::Log::swap_in) under the partition lock. Returns `false` if the
    /// source segments are no longer in the log.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    fn swap_in(&mut self, cleaned: &CleanedSegment) -> Result<bool, DiskError>;
}

/// Compacts the log up to the end of `cleanable`, or as far as the offset map can hold the keys. The
/// markers of the transactions in that range must be committed and on disk.
///
/// # Errors
/// Any [`CleanError`]. Segments that were already swapped in remain in the log.
pub fn clean(
    view: &CleanView,
    context: &CleanContext,
    cleanable: &CleanableRange,
    limits: &CleanLimits,
    hooks: &mut dyn CleanerHooks,
) -> Result<CleanStats, CleanError> {
    let stats = CleanStats::default();
    let compacted_until = cleanable.end_offset;
    let mut pass = CleanerPass { view, context, cleanable, limits, hooks, stats, compacted_until };
    let map = pass.build_offset_map()?;
    let clean_until = map.latest_offset() + 1;
    let end_offset = cleanable.end_offset;
    let first = view.segments_below(clean_until).first().map_or(0, |segment| segment.base_offset());
    let aborted = view.aborted_txns(first, end_offset, &context.active_aborted)?;
    let mut filter = BatchFilter {
        txns: CleanerTxnTracker::new(aborted),
        map: &map,
        last_records: &context.last_records,
        end_offset,
        now_ms: limits.now_ms,
        expired_until_ms: limits.now_ms + limits.ahead_ms,
        delete_retention_ms: limits.delete_retention_ms,
        purgeable_end: limits.purgeable_end,
        purged_below: 0,
        purges_withheld: 0,
        records_read: 0,
        records_retained: 0,
        keyless_records: 0,
    };
    for group in pass.group_segments(view.segments_below(clean_until))? {
        pass.clean_group(group, &mut filter)?;
    }
    Ok(CleanStats {
        clean_until,
        records_read: filter.records_read,
        records_retained: filter.records_retained,
        keyless_records: filter.keyless_records,
        purges_withheld: filter.purges_withheld,
        map_utilization: map.utilization(),
        ..pass.stats
    })
}

struct CleanerPass<'a> {
    view: &'a CleanView,
    context: &'a CleanContext,
    cleanable: &'a CleanableRange,
    limits: &'a CleanLimits,
    hooks: &'a mut dyn CleanerHooks,
    stats: CleanStats,
    /// The pass uses only the records and markers below this.
    compacted_until: Offset,
}

impl CleanerPass<'_> {
    fn throttle(&mut self, bytes: u64) -> Result<(), CleanError> {
        if bytes == 0 || self.hooks.should_continue(bytes) {
            Ok(())
        } else {
            Err(CleanError::Aborted)
        }
    }

    fn build_offset_map(&mut self) -> Result<OffsetMap, CleanError> {
        let CleanableRange { first_dirty_offset, end_offset, .. } = *self.cleanable;
        let random = &self.view.dir.random;
        let secret = [random.next_u64(), random.next_u64()];
        // The dirty range has hardly any gaps, so its length is a close bound on the record count.
        let keys_max = end_offset.saturating_sub(first_dirty_offset).max(0) as u64;
        let CleanLimits { map_bytes, load_factor, .. } = *self.limits;
        let map = OffsetMap::new(map_bytes, load_factor, keys_max, secret);
        let mut map = map.ok_or(CleanError::OffsetMapTooSmall)?;
        map.set_latest_offset(first_dirty_offset - 1);
        let active = &self.context.active_aborted;
        let aborted = self.view.aborted_txns(first_dirty_offset, end_offset, active)?;
        let mut txns = CleanerTxnTracker::new(aborted);
        let mut unmapped = end_offset..end_offset;
        for segment in self.view.segments_between(first_dirty_offset, end_offset) {
            if !self.map_segment(segment, &mut map, &mut txns)? {
                // The filter still judges the transactions in the rest of this segment.
                unmapped = segment.base_offset()..segment.next_base_offset;
                break;
            }
        }
        let log = &self.context.log;
        self.compacted_until =
            txns.markers_end(log, unmapped).map_err(|it| log.classify_read_error(it))?;
        Ok(map)
    }

    /// Adds a segment's keys to `map`. Returns `false` if the map filled up first.
    fn map_segment(
        &mut self,
        segment: &Arc<SealedSegment>,
        map: &mut OffsetMap,
        txns: &mut CleanerTxnTracker,
    ) -> Result<bool, CleanError> {
        let first_dirty_offset = self.cleanable.first_dirty_offset;
        let from = segment.position_before(first_dirty_offset)?;
        let mut batches = CleanerReader::new(segment, from, self.limits.io_bytes)?;
        while let Some((header, bytes)) = batches.next()? {
            let read = batches.take_read_bytes();
            self.stats.map_bytes += read;
            self.throttle(read)?;
            let corrupt = |error| batches.corrupt_batch_error(&header, &error);
            if header.is_control() {
                if let ControlBatch::Marker(marker) =
                    parse_control_batch(&bytes).map_err(corrupt)?
                {
                    txns.observe_marker(&header, Some(marker));
                }
            } else if !txns.observe_data(&header) {
                let mut scan = RecordScanner::new(&bytes).map_err(corrupt)?;
                while let Some(record) = scan.next_summary().map_err(corrupt)? {
                    let Some(key) = record.key.filter(|_| record.offset >= first_dirty_offset)
                    else {
                        continue;
                    };
                    if map.is_full() {
                        return Ok(false);
                    }
                    map.put(key, record.offset);
                }
            }
            if header.last_offset() >= first_dirty_offset {
                map.set_latest_offset(header.last_offset());
            }
        }
        map.set_latest_offset((segment.next_base_offset - 1).max(map.latest_offset()));
        Ok(true)
    }

    /// Groups adjacent segments whose data, indexes and offset range fit into one segment.
    fn group_segments<'s>(
        &self,
        segments: &'s [Arc<SealedSegment>],
    ) -> Result<Vec<&'s [Arc<SealedSegment>]>, CleanError> {
        let mut groups = Vec::new();
        let mut group_start = 0;
        let mut sizes = [0; 3];
        for (index, segment) in segments.iter().enumerate() {
            let index_bytes = |kind| self.file_size(segment, kind);
            let added = [
                u64::from(segment.size_bytes),
                index_bytes(FileKind::OffsetIndex)?,
                index_bytes(FileKind::TimeIndex)?,
            ];
            let limits =
                [self.context.segment_bytes, self.context.index_bytes, self.context.index_bytes];
            let fits = |file: usize| sizes[file] + added[file] <= limits[file];
            let offset_span = segment.next_base_offset - 1 - segments[group_start].base_offset();
            let offsets_fit = segment.size_bytes == 0 || offset_span <= i64::from(i32::MAX);
            if index > group_start && !(offsets_fit && (0..3).all(fits)) {
                groups.push(&segments[group_start..index]);
                group_start = index;
                sizes = [0; 3];
            }
            (0..3).for_each(|file| sizes[file] += added[file]);
        }
        if group_start < segments.len() {
            groups.push(&segments[group_start..]);
        }
        Ok(groups)
    }

    fn file_size(&self, segment: &SealedSegment, kind: FileKind) -> Result<u64, CleanError> {
        let path = segment.file.path(kind);
        Ok(self.view.dir.files.file_size(&path).context("stat", &path)?)
    }

    fn clean_group(
        &mut self,
        group: &[Arc<SealedSegment>],
        filter: &mut BatchFilter<'_>,
    ) -> Result<(), CleanError> {
        let mut cleaned = CleanedSegment::create(self.view, group, self.limits.now_ms)?;
        let result = self.copy_retained(&mut cleaned, filter).and_then(|()| {
            cleaned.purged_below = std::mem::take(&mut filter.purged_below);
            cleaned.compacted_until = self.compacted_until;
            cleaned.finish()?;
            match self.hooks.swap_in(&cleaned)? {
                true => Ok(cleaned.sync_dir()?),
                false => Err(CleanError::Aborted),
            }
        });
        if result.is_err() {
            // The next startup removes any files that cannot be removed now.
            drop(cleaned.discard());
        }
        // The view would keep their space in use until the whole pass has ended.
        group.iter().for_each(|segment| segment.file.close());
        result
    }

    fn copy_retained(
        &mut self,
        cleaned: &mut CleanedSegment,
        filter: &mut BatchFilter<'_>,
    ) -> Result<(), CleanError> {
        let interval_bytes = self.context.index_interval_bytes;
        for segment in cleaned.sources().to_vec() {
            let mut batches = CleanerReader::new(&segment, 0, self.limits.io_bytes)?;
            while let Some((header, bytes)) = batches.next()? {
                let read = batches.take_read_bytes();
                self.stats.read_bytes += read;
                self.throttle(read)?;
                let filtered = filter.filter_batch(&header, &bytes);
                let filtered =
                    filtered.map_err(|error| batches.corrupt_batch_error(&header, &error))?;
                cleaned.push(filtered, &header, &bytes, interval_bytes)?;
                let written = cleaned.write_if_above(self.limits.io_bytes)?;
                self.stats.written_bytes += written;
                self.throttle(written)?;
            }
        }
        let written = cleaned.write_if_above(0)?;
        self.stats.written_bytes += written;
        self.throttle(written)
    }
}
