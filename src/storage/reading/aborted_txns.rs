//! The aborted transactions that accompany a read-committed fetch.
//!
//! Like the read itself, the lookup is planned under the partition lock and runs without it.

use std::sync::Arc;

use super::read::{LogSlices, ReadPlan};
use super::view::SegmentView;
use crate::error::{DiskError, StorageError};
use crate::formats::file_names::FileKind;
use crate::formats::index::{self, OffsetEntry};
use crate::formats::txn_index::AbortedTxn;
use crate::segments::batch_reader::HeaderReader;
use crate::segments::sealed_segment::SealedSegment;
use crate::segments::segment::ActiveSegment;
use crate::startup::reindex::{read_producers_at_base, replay_segment};
use crate::writing::log::Log;
use ottla_base::common::Offset;

/// The part of the active segment's in-memory indexes that the lookup needs.
pub(crate) struct ActiveAbortedTxns {
    txns: Arc<Vec<AbortedTxn>>,
    /// The index entry of a batch beyond everything the read can return from this segment, or
    /// `None` if no such batch is indexed yet.
    upper_bound: Option<OffsetEntry>,
}

impl ActiveAbortedTxns {
    pub(super) fn new(segment: &ActiveSegment, from: Offset, max_bytes: usize) -> Self {
        let offsets = segment.offset_index.entries();
        let relative = (from - segment.base_offset()).clamp(0, i64::from(u32::MAX)) as u32;
        // The first batch is returned whole regardless of its size; it ends before the index entry
        // of any later batch.
        let first = offsets.partition_point(|entry| entry.relative_offset < relative);
        let end = offsets
            .get(first)
            .map(|entry| (entry.position as usize).saturating_add(max_bytes.max(1)));
        let upper_bound = end.and_then(|end| {
            let after = offsets.partition_point(|entry| (entry.position as usize) < end);
            offsets.get(after).copied()
        });
        Self { txns: segment.aborted_txns.clone(), upper_bound }
    }
}

impl Log {
    /// Like [`Log::plan_read`], for a read-committed consumer. `max_bytes` must be at least the
    /// limit that is later passed to [`ReadPlan::locate`].
    ///
    /// # Errors
    /// The same as [`Log::plan_read`].
    pub fn plan_read_committed(
        &self,
        from: Offset,
        until: Offset,
        max_bytes: usize,
    ) -> Result<ReadPlan, StorageError> {
        let mut plan = self.plan_read(from, until)?;
        plan.active_aborted = Some(ActiveAbortedTxns::new(self.active(), from, max_bytes));
        Ok(plan)
    }
}

impl ReadPlan {
    /// Returns the aborted transactions that overlap `slices`, which must come from this plan. As
    /// in Kafka, the list may include further transactions, up to the next indexed batch.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub fn aborted_txns(&self, slices: &LogSlices) -> Result<Vec<AbortedTxn>, DiskError> {
        let mut overlapping = Vec::new();
        let (Some(active), Some((first, end))) = (&self.active_aborted, slices.end) else {
            return Ok(overlapping);
        };
        let segment = self.view.segment(first);
        let until = self.view.read(|| {
            let upper_bound = match segment.sealed {
                Some(_) => {
                    let search = |entries: &[u8]| index::first_from_position(entries, end);
                    segment.file.search_index(FileKind::OffsetIndex, search)?.flatten()
                }
                None => active.upper_bound,
            };
            upper_bound.map_or(Ok(None), |entry| verified_index_offset(segment, entry))
        })?;
        let until = until.unwrap_or(segment.next_base_offset);
        for segment_index in first..self.view.segment_count() {
            let txns = match self.view.segment(segment_index).sealed {
                Some(sealed) => self.view.read(|| sealed.aborted_txns())?,
                None => active.txns.clone(),
            };
            if !collect_overlapping(&txns, self.from, until, &mut overlapping) {
                break;
            }
        }
        Ok(overlapping)
    }
}

/// Returns the offset of an index entry if the batch it points to confirms it. An offset that is
/// too low would shorten the list and expose aborted records to the consumer.
fn verified_index_offset(
    segment: SegmentView<'_>,
    entry: OffsetEntry,
) -> Result<Option<Offset>, DiskError> {
    let offset = segment.file.base_offset + i64::from(entry.relative_offset);
    match HeaderReader::new(segment.file, entry.position, segment.size_bytes)?.next() {
        Ok(Some((_, header))) if header.last_offset() == offset => return Ok(Some(offset)),
        Err(error) if !error.is_corruption() => return Err(error),
        _ => segment.file.report_corrupt_index(FileKind::OffsetIndex),
    }
    Ok(None)
}

impl SealedSegment {
    /// Returns the aborted transactions whose markers are in this segment.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub(crate) fn aborted_txns(&self) -> Result<Arc<Vec<AbortedTxn>>, DiskError> {
        let Self { file, size_bytes, .. } = self;
        file.aborted_txns(|| {
            replay_segment(&mut read_producers_at_base(file)?, file, *size_bytes, 0)
        })
    }
}

/// Collects one segment's transactions that overlap `from..until`. Returns whether later segments
/// may contain more.
pub(crate) fn collect_overlapping(
    txns: &[AbortedTxn],
    from: Offset,
    until: Offset,
    overlapping: &mut Vec<AbortedTxn>,
) -> bool {
    let first = txns.partition_point(|txn| txn.last_offset < from);
    for txn in &txns[first..] {
        if txn.first_offset < until {
            overlapping.push(*txn);
        }
        if txn.last_stable_offset >= until {
            return false;
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LogConfig;
    use crate::testing::{
        EPOCH, NOW, TestDisk, abort_marker_offsets, append, fill, marker, producer_batch,
        small_config,
    };
    use ottla_base::common::ProducerId;
    use ottla_protocol::batch::batches;

    #[test]
    fn an_aborted_transaction_is_listed_until_a_reader_is_past_it() {
        let disk = TestDisk::new(small_config());
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        append(&mut log, &producer_batch(1, 0, 0, 2, true)).unwrap(); // 0, 1
        append(&mut log, &producer_batch(2, 0, 0, 1, true)).unwrap(); // 2
        assert_eq!(log.first_unstable_offset(3), Some(0));
        log.append_marker(&marker(1, 0, false, 5), Some(3), 0, EPOCH, NOW).unwrap(); // 3
        assert_eq!(log.first_unstable_offset(3), Some(0), "the marker is not committed");
        assert_eq!(log.first_unstable_offset(4), Some(2));
        log.append_marker(&marker(2, 0, true, 5), Some(4), 0, EPOCH, NOW).unwrap(); // 4
        assert_eq!(log.first_unstable_offset(5), None);
        fill(&mut log, 20);
        let check = |log: &Log| {
            assert_eq!(abort_marker_offsets(log, 0).unwrap(), [3]);
            assert_eq!(abort_marker_offsets(log, 3).unwrap(), [3]);
            assert_eq!(abort_marker_offsets(log, 4).unwrap(), [0; 0]);
            assert_eq!(log.producers().get(ProducerId(1)).unwrap().coordinator_epoch, 5);
        };
        check(&log);
        drop((dir, log));
        disk.sim.kill();
        let (dir, log) = disk.reopen(None);
        check(&log);
        disk.shut_down(dir, log);
        check(&disk.reopen(Some(7)).1);
    }

    /// Appends transactions with five open at a time. Returns the producer id, first offset and
    /// marker offset of each aborted one.
    fn append_overlapping_txns(log: &mut Log) -> Vec<(i64, Offset, Offset)> {
        let mut first_offsets = Vec::new();
        let mut aborted = Vec::new();
        for at in 0..100 {
            first_offsets.push(append(log, &producer_batch(at, 0, 0, 2, true)).unwrap());
            let Some(producer) = at.checked_sub(4).filter(|producer| *producer >= 0) else {
                continue;
            };
            let commit = producer % 3 != 0;
            let end = log.end_offset();
            log.append_marker(&marker(producer, 0, commit, 0), Some(end), 0, EPOCH, NOW).unwrap();
            aborted.extend((!commit).then_some((producer, first_offsets[producer as usize], end)));
        }
        aborted
    }

    #[test]
    fn a_read_lists_all_overlapping_aborted_txns_and_few_others() {
        // The slack covers two indexed batches and the batches between them.
        const SLACK_OFFSETS: Offset = 10;
        let one_segment = LogConfig { segment_bytes: 1 << 20, ..small_config() };
        for config in [small_config(), one_segment] {
            let disk = TestDisk::new(config);
            let dir = disk.open().unwrap();
            let mut log = disk.create(&dir);
            let aborted = append_overlapping_txns(&mut log);
            let until = log.first_unstable_offset(log.end_offset()).unwrap();
            for (from, max_bytes) in (0..until).flat_map(|from| [(from, 1), (from, 400)]) {
                let plan = log.plan_read_committed(from, until, max_bytes).unwrap();
                let slices = plan.locate(max_bytes, true).unwrap();
                let read = batches(&slices.read().unwrap()).last().unwrap().unwrap().0;
                let listed = plan.aborted_txns(&slices).unwrap();
                for (producer, first, marker) in &aborted {
                    let is_listed =
                        listed.iter().any(|txn| txn.producer_id == ProducerId(*producer));
                    let must = *marker >= from && *first <= read.last_offset();
                    let may = *marker >= from && *first <= read.last_offset() + SLACK_OFFSETS;
                    assert!(
                        is_listed || !must,
                        "{producer} is missing, read from {from}: {listed:?}"
                    );
                    assert!(
                        may || !is_listed,
                        "{producer} is listed, read from {from}: {listed:?}"
                    );
                }
            }
        }
    }
}
