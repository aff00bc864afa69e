//! Compaction of one log (Kafka's cleaner): a first look over what is not cleaned yet notes the
//! newest offset of each key, then all segments up to there are copied without what is superseded
//! and take the place of the old ones. Offsets never change.
//! Lives here: one pass, the swap of segments. May not live here: which log is cleaned when, and
//! the partition's lock (`replica::cleaner`); recovery of a swap (`leftovers.rs`).
//! Invariant: until the last rename of a swap the old segments have all that was ever answered.

mod filter;
mod offset_map;
mod segments;
mod swap;
mod transactions;
mod view;

#[cfg(test)]
mod model_tests;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use super::error::{DiskError, IoContext};
use super::names::FileKind;
use super::segment::SealedSegment;
use crate::common::Offset;
use crate::protocol::batch::RecordScanner;
use filter::{BatchFilter, ControlBatch, parse_control_batch};
use offset_map::OffsetMap;
use segments::{CleanedSegment, CleanerReader};
use transactions::CleanerTxnTracker;

pub use segments::CleanedSegment as Cleaned;
pub use view::{CleanBounds, CleanContext, CleanView, CleanableRange};

/// Why a pass ended early. The log is as it was, or cleaned in part.
#[derive(Debug, thiserror::Error)]
pub enum CleanError {
    /// Its owner does not want it to go on, or the log's segments are others by now.
    #[error("the pass was called off")]
    Aborted,
    /// Not a key fits in the memory: a setting to change.
    #[error(
        "no key fits in the cleaner's memory: raise log.cleaner.dedupe.buffer.size or lower \
         log.cleaner.threads"
    )]
    OffsetMapTooSmall,
    /// Also of a damaged batch.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

/// What a pass may take, and the topic's wish.
#[derive(Debug, Clone, Copy)]
pub struct CleanLimits {
    /// For the keys, in bytes.
    pub map_bytes: u64,
    /// How full that may get, as a part of 1.
    pub load_factor: f64,
    /// For reading, and for writing, in bytes each.
    pub io_bytes: usize,
    /// `delete.retention.ms`
    pub delete_retention_ms: i64,
    pub now_ms: i64,
}

/// What a pass has done.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct CleanStats {
    /// Below it everything is cleaned now.
    pub clean_until: Offset,
    /// Bytes looked through for keys, not counting the copying.
    pub map_bytes: u64,
    pub read_bytes: u64,
    pub written_bytes: u64,
    pub records_read: u64,
    pub records_retained: u64,
    /// Records without a key, dropped.
    pub keyless_records: u64,
    /// Part of the memory for keys that was used.
    pub map_utilization: f64,
}

/// The owner's side of a pass.
pub trait CleanerHooks {
    /// Told of bytes read or written; may wait. `false` calls the pass off.
    fn should_continue(&mut self, bytes: u64) -> bool;

    /// Puts the segment in its place in the log with [`Log::swap_in`](super::Log::swap_in), under
    /// the partition's lock; `false`: the log does not have the old ones any more.
    ///
    /// # Errors
    /// [`DiskError`].
    fn swap_in(&mut self, cleaned: &Cleaned) -> Result<bool, DiskError>;
}

/// Cleans what `cleanable` names: [`Cleanable::first_dirty`] to [`Cleanable::until`], or as far as
/// the memory for keys reaches.
///
/// # Errors
/// [`CleanError`]; what was swapped in by then stays.
pub fn clean(
    view: &CleanView,
    order: &CleanContext,
    cleanable: &CleanableRange,
    limits: &CleanLimits,
    owner: &mut dyn CleanerHooks,
) -> Result<CleanStats, CleanError> {
    let mut pass = CleanerPass {
        view,
        context: order,
        cleanable,
        limits,
        hooks: owner,
        stats: CleanStats::default(),
    };
    let map = pass.build_offset_map()?;
    let (end, until) = (map.latest_offset() + 1, cleanable.end_offset);
    let first = view.segments_below(end).first().map_or(0, |segment| segment.base_offset());
    let mut filter = BatchFilter {
        txns: CleanerTxnTracker::new(view.aborted_txns(first, until, &order.active_aborted)?),
        map: &map,
        last_records: &order.last_records,
        end_offset: until,
        now_ms: limits.now_ms,
        delete_retention_ms: limits.delete_retention_ms,
        records_read: 0,
        records_retained: 0,
        keyless_records: 0,
    };
    for group in pass.group_segments(view.segments_below(end))? {
        pass.clean_group(group, &mut filter)?;
    }
    Ok(CleanStats {
        clean_until: end,
        records_read: filter.records_read,
        records_retained: filter.records_retained,
        keyless_records: filter.keyless_records,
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
        let CleanableRange { first_dirty_offset: first_dirty, end_offset: until, .. } =
            *self.cleanable;
        let random = &self.view.dir.random;
        let secret = (random.next_u64(), random.next_u64());
        // What is not cleaned has no holes but those of gone transactions: offsets count records.
        let keys_max = until.saturating_sub(first_dirty).max(0) as u64;
        let CleanLimits { map_bytes, load_factor, .. } = *self.limits;
        let map = OffsetMap::new(map_bytes, load_factor, keys_max, secret);
        let mut map = map.ok_or(CleanError::OffsetMapTooSmall)?;
        map.set_latest_offset(first_dirty - 1);
        let active = &self.context.active_aborted;
        let mut txns =
            CleanerTxnTracker::new(self.view.aborted_txns(first_dirty, until, active)?);
        for segment in self.view.segments_between(first_dirty, until) {
            if !self.map_segment(segment, &mut map, &mut txns)? {
                break;
            }
        }
        Ok(map)
    }

    /// `false`: the map is full.
    fn map_segment(
        &mut self,
        segment: &Arc<SealedSegment>,
        map: &mut OffsetMap,
        txns: &mut CleanerTxnTracker,
    ) -> Result<bool, CleanError> {
        let first_dirty = self.cleanable.first_dirty_offset;
        let from = segment.position_before(first_dirty)?;
        let mut batches = CleanerReader::new(segment, from, self.limits.io_bytes)?;
        while let Some((header, bytes)) = batches.next()? {
            let read = batches.take_read_bytes();
            self.stats.map_bytes += read;
            self.throttle(read)?;
            let damaged = |error| batches.corrupt_batch_error(&header, &error);
            if header.is_control() {
                if let ControlBatch::Marker(marker) =
                    parse_control_batch(&bytes).map_err(damaged)?
                {
                    txns.observe_marker(&header, Some(marker));
                }
            } else if !txns.observe_data(&header) {
                let mut scan = RecordScanner::new(&bytes).map_err(damaged)?;
                while let Some(record) = scan.next_summary().map_err(damaged)? {
                    let Some(key) = record.key.filter(|_| record.offset >= first_dirty) else {
                        continue;
                    };
                    if map.is_full() {
                        return Ok(false);
                    }
                    map.put(key, record.offset);
                }
            }
            if header.last_offset() >= first_dirty {
                map.set_latest_offset(header.last_offset());
            }
        }
        map.set_latest_offset((segment.next_base_offset - 1).max(map.latest_offset()));
        Ok(true)
    }

    /// Neighbours that fit into one segment together, by size, by indexes, by offsets.
    fn group_segments<'s>(
        &self,
        segments: &'s [Arc<SealedSegment>],
    ) -> Result<Vec<&'s [Arc<SealedSegment>]>, CleanError> {
        let mut groups = Vec::new();
        let (mut from, mut sizes) = (0, [0; 3]);
        for (at, segment) in segments.iter().enumerate() {
            let index_bytes = |kind| self.file_size(segment, kind);
            let more = [
                u64::from(segment.size_bytes),
                index_bytes(FileKind::OffsetIndex)?,
                index_bytes(FileKind::TimeIndex)?,
            ];
            let most =
                [self.context.segment_bytes, self.context.index_bytes, self.context.index_bytes];
            let together = |of: usize| sizes[of] + more[of] <= most[of];
            let reach = segment.next_base_offset - 1 - segments[from].base_offset();
            let near = segment.size_bytes == 0 || reach <= i64::from(i32::MAX);
            if at > from && !(near && (0..3).all(together)) {
                groups.push(&segments[from..at]);
                (from, sizes) = (at, [0; 3]);
            }
            (0..3).for_each(|of| sizes[of] += more[of]);
        }
        if from < segments.len() {
            groups.push(&segments[from..]);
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
        let done = self.copy_retained(&mut cleaned, filter).and_then(|()| {
            cleaned.finish()?;
            match self.hooks.swap_in(&cleaned)? {
                true => Ok(cleaned.sync_dir()?),
                false => Err(CleanError::Aborted),
            }
        });
        if done.is_err() {
            // What cannot be removed now goes with the next start.
            drop(cleaned.discard());
        }
        done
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
