//! Appending the batches of another log as they are, for followers and for future logs.

use super::log::{BatchRun, Log, LogConfig};
use crate::clean::CompactedAgainst;
use crate::error::DiskError;
use bytes::{Buf, Bytes};
use ottla_base::common::{EpochStarts, LeaderEpoch, Offset};
use ottla_protocol::batch::{self, BatchHeader, compute_crc, parse_txn_marker};

/// What a source says about the gaps among its batches.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SourceGaps {
    /// A compacted copy takes this on with the first gap.
    pub compacted_against: CompactedAgainst,
    pub epoch_starts: EpochStarts,
}

impl From<CompactedAgainst> for SourceGaps {
    fn from(compacted_against: CompactedAgainst) -> Self {
        Self { compacted_against, epoch_starts: EpochStarts::UNKNOWN }
    }
}

impl Log {
    /// What a copy that ends at `offset` needs to know of this log's gaps. It is nothing for one that
    /// has reached the last leader epoch, and all that it was compacted against.
    #[inline]
    pub fn gaps_from(&self, offset: Offset) -> SourceGaps {
        let mut gaps = SourceGaps::default();
        if self.compacted_against().until > offset {
            gaps.compacted_against = self.compacted_against();
        }
        let may_cross_epochs = offset <= self.epochs.latest_start_offset().min(self.end_offset - 1);
        if may_cross_epochs && !self.is_never_compacted() {
            gaps.epoch_starts = self.epoch_starts_from(offset);
        }
        gaps
    }

    /// Appends batches from another log unchanged, including offsets and leader epochs. A partial
    /// batch at the end is ignored.
    ///
    /// # Errors
    /// [`DiskError`] on an I/O error, a wrong CRC, or a gap that would hide this log's corruption and
    /// so marks it as damaged. The preceding batches have been appended.
    pub fn append_copied(
        &mut self,
        batches: &Bytes,
        gaps: &SourceGaps,
        now_ms: i64,
    ) -> Result<(), DiskError> {
        self.append_replicated(batches, LeaderEpoch(i32::MAX), gaps, now_ms)
    }

    /// Whether the log can start elsewhere without giving up a record.
    pub(super) fn is_blank(&self) -> bool {
        self.size_bytes() == 0 && !self.has_evicted_records()
    }

    /// Accounts for `batches` that a follower is about to append. `is_journal` says that they are a
    /// coordinator's.
    ///
    /// # Errors
    /// A disk-full error if they would take the last of the disk's reserve.
    pub fn reserve_for_replicated(
        &self,
        batches: &[u8],
        is_journal: bool,
    ) -> Result<(), DiskError> {
        let (reserve, path) = (&self.dir.reserve, || self.location.dir());
        match batches.len() {
            0 => Ok(()),
            size_bytes if is_journal => reserve.charge_replicated_journal(size_bytes, path),
            size_bytes => reserve.charge_replicated(size_bytes, path),
        }
    }

    /// For the `batches` of a replica that a reassignment is adding.
    ///
    /// # Errors
    /// A disk-full error if they would leave the directory's other logs little room.
    #[cold]
    pub fn check_room_for_move(&self, batches: &[u8]) -> Result<(), DiskError> {
        self.dir.reserve.check_room_for_move(batches.len(), self.location.dir())
    }

    /// Whether this log's directory has space for coordinators.
    #[inline]
    pub fn has_room_for_journal(&self) -> bool {
        self.dir.reserve.has_room_for_journal(|| self.location.dir())
    }

    /// Whether this log's directory has run out of space for producers, and still is.
    pub fn is_disk_full(&self) -> bool {
        self.dir.reserve.is_exhausted()
    }

    /// Like [`Log::append_copied`], for what the leader of `leader_epoch` has sent. A batch of a
    /// later epoch ends the append: that leader has become a follower while it was sending, and its
    /// log has changed since it compared it with this one.
    ///
    /// # Errors
    /// The same as [`Log::append_copied`].
    pub fn append_replicated(
        &mut self,
        batches: &Bytes,
        leader_epoch: LeaderEpoch,
        gaps: &SourceGaps,
        now_ms: i64,
    ) -> Result<(), DiskError> {
        let result = self.append_batches(batches.clone(), leader_epoch, gaps, now_ms);
        match &result {
            Ok(()) => self.dir.reserve.report_if_recovered(),
            Err(error) => {
                // The batch after a gap may have failed.
                self.epochs.truncate_from_end(self.end_offset);
                self.dir.reserve.report_if_full(error);
            }
        }
        result
    }

    fn append_batches(
        &mut self,
        mut batches: Bytes,
        epoch_max: LeaderEpoch,
        gaps: &SourceGaps,
        now_ms: i64,
    ) -> Result<(), DiskError> {
        if self.start_offset >= self.end_offset {
            // What an emptied log was compacted against does not concern its new records.
            self.set_compacted_against(CompactedAgainst::NONE);
        }
        self.store_state()?;
        // These batches continue the source's producers, whatever this replica has forgotten as a leader.
        self.producers.recall_forgotten();
        let config = self.config.load();
        while let Some(Ok((header, batch))) = batch::batches(&batches).next() {
            if header.leader_epoch > epoch_max {
                break;
            }
            let corrupt = |log: &Self, problem: &str| {
                let reason = format!("the copied batch at offset {} {problem}", header.base_offset);
                Err(DiskError::corrupt(&log.location.dir(), reason))
            };
            if compute_crc(&batch) != header.crc {
                return corrupt(self, "has a wrong CRC");
            }
            if header.last_offset() < self.end_offset {
                batches.advance(batch.len());
                continue;
            }
            let has_gap = header.base_offset > self.end_offset || header.is_thinned();
            let overlaps = header.base_offset < self.end_offset;
            let is_out_of_reach = header.last_offset() - self.end_offset > i64::from(i32::MAX);
            if (overlaps || is_out_of_reach) && self.is_blank() {
                self.truncate_fully(header.base_offset, now_ms).map_err(DiskError::into_fatal)?;
            } else if overlaps {
                return corrupt(self, "overlaps the end of the log");
            }
            if has_gap {
                self.check_before_gap()?;
                self.allow_gaps(if config.compacted {
                    gaps.compacted_against
                } else {
                    CompactedAgainst::NONE
                })?;
                let gap = self.end_offset..header.base_offset;
                self.copy_gap_epochs(gap, header.leader_epoch, &gaps.epoch_starts)?;
            }
            self.roll_if_due(&config, &header, now_ms)?;
            let run = batches.split_to(self.run_bytes(header, &batches, &config, now_ms)?);
            self.active.write(&[&run])?;
            for (header, batch) in batch::batches(&run).flatten() {
                let marker = parse_txn_marker(&header, || batch);
                self.record_written(&header, marker, &config);
            }
        }
        Ok(())
    }

    /// How much of `batches` one write can take: the `first`, which is checked, and the intact ones
    /// that follow it in the same epoch and segment. Most of a small write's cost is per call.
    fn run_bytes(
        &mut self,
        first: BatchHeader,
        batches: &Bytes,
        config: &LogConfig,
        now_ms: i64,
    ) -> Result<usize, DiskError> {
        let mut run = BatchRun { count: 1, size_bytes: first.size_bytes() };
        // The age of a segment is known only once it has a batch.
        if self.active.size_bytes == 0 {
            return Ok(run.size_bytes);
        }
        let mut next_offset = first.next_offset();
        for (header, batch) in batch::batches(&batches.slice(run.size_bytes..)).flatten() {
            if (header.base_offset, header.leader_epoch) != (next_offset, first.leader_epoch)
                || header.last_offset() < next_offset
                || (header.is_thinned() && !first.is_thinned())
                || self.exceeds_segment(config, run, &header, now_ms)?
                || compute_crc(&batch) != header.crc
            {
                break;
            }
            run = BatchRun { count: run.count + 1, size_bytes: run.size_bytes + batch.len() };
            next_offset = header.next_offset();
        }
        Ok(run.size_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{NOW, TestDisk, batch, small_config};

    /// 40 batches of growing sizes and times, in four epochs.
    fn leader_batches() -> Vec<Vec<u8>> {
        let stored = |offset: i64| {
            let batch = batch(&[(NOW + 10 * offset, &"v".repeat(offset as usize))]);
            let header = batch.patched_header(offset, LeaderEpoch(offset as i32 / 11), None);
            [&header, &batch.bytes[header.len()..]].concat()
        };
        (0..40).map(stored).collect()
    }

    /// Appends the `responses` of a leader of `epoch`, and reads from each offset to its segment's end.
    fn follow(config: &LogConfig, responses: &[Vec<u8>], epoch: i32) -> Vec<Bytes> {
        let disk = TestDisk::new(config.clone());
        let mut log = disk.create(&disk.open().unwrap());
        let _ = responses.iter().try_for_each(|it| {
            log.append_replicated(
                &it.clone().into(),
                LeaderEpoch(epoch),
                &CompactedAgainst::NONE.into(),
                NOW,
            )
        });
        let read =
            |offset| log.read(offset, log.end_offset(), usize::MAX, true).unwrap().read().unwrap();
        (0..log.end_offset()).map(read).collect()
    }

    #[test]
    fn batches_that_come_together_roll_where_single_ones_would() {
        let batches = leader_batches();
        let by_age = LogConfig { segment_ms: 55, ..LogConfig::default() };
        let by_index =
            LogConfig { segment_bytes: 1 << 20, segment_index_bytes: 48, ..small_config() };
        for config in [small_config(), by_age, by_index] {
            let together = follow(&config, &[batches.concat()], 3);
            assert_eq!(together, follow(&config, &batches, 3));
            assert!(together.len() == 40 && together[0].len() < batches.concat().len() / 2);
        }
    }

    #[test]
    fn a_copy_whose_first_records_are_compacted_away_keeps_its_start() {
        let disk = TestDisk::new(LogConfig::default());
        let mut log = disk.create(&disk.open().unwrap());
        log.append_copied(&leader_batches()[3].clone().into(), &CompactedAgainst::NONE.into(), NOW)
            .unwrap();
        assert_eq!(log.start_offset()..log.end_offset(), 0..4);
    }

    #[test]
    fn a_bad_crc_or_a_later_epoch_keeps_only_the_batches_before_it() {
        let (mut batches, config) = (leader_batches(), LogConfig::default());
        assert_eq!(follow(&config, &[batches.concat()], 1)[0], batches[..22].concat());
        batches[17][70] ^= 1;
        assert_eq!(follow(&config, &[batches.concat()], 3)[0], batches[..17].concat());
    }
}
