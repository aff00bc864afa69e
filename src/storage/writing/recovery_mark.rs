//! Lets a recovery begin inside a segment (D57).
//!
//! A flush notes the state of the active segment now and then, and a checkpoint stores the latest note
//! whose records are durable. Recovery uses it only if it still fits the files, and otherwise scans.

use std::sync::Arc;

use super::load::LogLoader;
use super::log::Log;
use super::producer_state::ProducerTable;
use crate::error::DiskError;
use crate::formats::file_names::{FileKind, RECOVERY_MARK};
use crate::formats::index::ActiveIndex;
use crate::formats::recovery_mark::{MarkedBatch, RecoveryMark};
use crate::optional_files::{read_entry, remove_if_exists};
use crate::segments::batch_reader::{HeaderReader, RecoveryReader};
use crate::segments::segment::{ActiveSegment, SegmentIndexes};
use crate::segments::segment_files::SegmentFiles;
use ottla_base::reached;
use ottla_protocol::batch::BatchHeader;

/// A mark costs about as much as the producer snapshot of a roll.
const MARKS_PER_SEGMENT: u32 = 32;

impl Log {
    /// Notes the end of the log, if the active segment has grown enough since the last time.
    pub(super) fn take_recovery_mark(&mut self) {
        let active = &mut self.active;
        let step_bytes = self.config.load().segment_bytes / MARKS_PER_SEGMENT;
        let Some(position) = active.last_batch_position() else { return };
        if position.abs_diff(active.marked_position) <= step_bytes {
            return;
        }
        active.marked_position = position;
        let headers = HeaderReader::new(&active.file, position, active.size_bytes);
        // Whoever needs this batch reports the error.
        let Ok(Some((_, header))) = headers.and_then(|mut it| it.next()) else { return };
        active.unstored_mark = Some(Box::new(RecoveryMark {
            segment_base_offset: active.base_offset(),
            last_batch: MarkedBatch::of(position, &header),
            unindexed_bytes: active.unindexed_bytes,
            max_timestamp: active.max_timestamp,
            offset_index: active.offset_index.mark(),
            time_index: active.time_index.mark(),
            aborted_txns: active.aborted_txns.to_vec(),
            producers: self
                .producers
                .iter_with_forgotten()
                .map(|(id, it)| (id, it.clone()))
                .collect(),
        }));
    }

    /// Call this before the log's recovery point is checkpointed. A failure only makes a recovery slower.
    pub fn store_recovery_mark(&mut self) {
        let durable_until = self.durable_until();
        let unstored = &mut self.active.unstored_mark;
        let Some(mark) = unstored.take_if(|it| it.last_batch.base_offset < durable_until) else {
            return;
        };
        let (files, path) = (&self.dir.files, self.location.file_path(RECOVERY_MARK));
        // A copy of the directory may have a link to the old file.
        if remove_if_exists(files, &path).is_ok() {
            drop(files.write(&path, &mark.encode()));
        }
    }
}

impl LogLoader {
    /// Brings `log`, which ends where the segment `file` begins, to that segment's mark. Returns
    /// whether it did.
    pub(super) fn skip_to_recovery_mark(
        &self,
        log: &mut Log,
        file: &Arc<SegmentFiles>,
    ) -> Result<bool, DiskError> {
        // A mark that cannot be read is only missing.
        let content = read_entry(&self.partition_dir, RECOVERY_MARK).unwrap_or_default();
        let Some(mark) = content.and_then(|it| RecoveryMark::decode(&it)).filter(|mark| {
            mark.segment_base_offset == file.base_offset
                && Some(mark.last_batch.base_offset) <= self.recovery_point
                && mark.last_batch.base_offset >= log.purged_below()
        }) else {
            return Ok(false);
        };
        let (Some(header), Some(indexes)) =
            (self.read_marked_batch(file, &mark)?, self.indexes_at(file, &mark))
        else {
            return Ok(false);
        };
        reached!("recovery from a mark");
        let (position, jitter_ms) = (mark.last_batch.position, log.random_jitter_ms());
        let size_bytes = position + header.size_bytes() as u32;
        log.active = ActiveSegment::empty(file.clone(), self.now_ms, jitter_ms);
        log.active.size_bytes = size_bytes;
        log.active.offset_index = indexes.offset_index;
        log.active.time_index = indexes.time_index;
        log.active.aborted_txns = Arc::new(indexes.aborted_txns);
        log.active.unindexed_bytes = mark.unindexed_bytes;
        log.active.max_timestamp = mark.max_timestamp;
        log.active.marked_position = position;
        log.end_offset = header.next_offset();
        // The last batch counts as scanned, since it need not have been flushed.
        log.verified_from = header.base_offset;
        log.epochs.truncate_from_end(header.base_offset);
        log.epochs.assign(header.leader_epoch, header.base_offset);
        // A recovery point can lie inside a batch, where no high watermark may stop.
        if log.durable_until() > header.base_offset {
            log.durability.note_synced_records(log.end_offset);
        }
        // As after a scan, those with old timestamps stay for now, so that they can retry.
        log.producers = ProducerTable::restored(log.end_offset, mark.producers);
        log.findings.replayed_from = log.end_offset;
        // No snapshot file has them yet.
        log.producers.snapshot_offset = file.base_offset;
        Ok(true)
    }

    /// The recovery point vouches for the batches before this one, and its checksum for itself.
    fn read_marked_batch(
        &self,
        file: &Arc<SegmentFiles>,
        mark: &RecoveryMark,
    ) -> Result<Option<BatchHeader>, DiskError> {
        let MarkedBatch { position, base_offset, .. } = mark.last_batch;
        let mut batches =
            RecoveryReader::new(&self.dir, file, base_offset, None)?.starting_at(position);
        let header = batches.next()?.map(|batch| batch.header);
        let is_marked = |it: &BatchHeader| MarkedBatch::of(position, it) == mark.last_batch;
        Ok(header.filter(is_marked).filter(|_| !batches.has_met_bad_block()))
    }

    fn indexes_at(&self, file: &SegmentFiles, mark: &RecoveryMark) -> Option<SegmentIndexes> {
        let read = |kind| read_entry(&self.partition_dir, &file.file_name(kind)).ok();
        let (offsets, times) = (read(FileKind::OffsetIndex)?, read(FileKind::TimeIndex)?);
        Some(SegmentIndexes {
            offset_index: ActiveIndex::at_mark(&mark.offset_index, &offsets.unwrap_or_default())?,
            time_index: ActiveIndex::at_mark(&mark.time_index, &times.unwrap_or_default())?,
            aborted_txns: mark.aborted_txns.clone(),
        })
    }
}
