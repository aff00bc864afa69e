//! Appending the batches of another log as they are, for followers and for future logs.

use super::log::{Log, parse_txn_marker};
use crate::error::DiskError;
use crate::segments::segment::BatchParts;
use ottla_base::common::LeaderEpoch;
use ottla_protocol::batch::{BatchHeader, HEADER_BYTES, compute_crc};

impl Log {
    /// Appends batches from another log unchanged, including offsets and leader epochs. A partial
    /// batch at the end is ignored. An empty log moves its start to the first batch.
    ///
    /// # Errors
    /// [`DiskError`] on an I/O error or a wrong CRC. The preceding batches have been appended.
    pub fn append_copied(&mut self, batches: &[u8], now_ms: i64) -> Result<(), DiskError> {
        if let Ok(first) = BatchHeader::parse(batches)
            && self.size_bytes() == 0
            && first.base_offset > self.end_offset
        {
            self.truncate_fully(first.base_offset, now_ms)?;
        }
        self.append_batches(batches, LeaderEpoch(i32::MAX), now_ms)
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
        batches: &[u8],
        leader_epoch: LeaderEpoch,
        now_ms: i64,
    ) -> Result<(), DiskError> {
        let result = self.append_batches(batches, leader_epoch, now_ms);
        match &result {
            Ok(()) => self.dir.reserve.report_if_recovered(),
            Err(error) => self.dir.reserve.report_if_full(error),
        }
        result
    }

    fn append_batches(
        &mut self,
        mut batches: &[u8],
        epoch_max: LeaderEpoch,
        now_ms: i64,
    ) -> Result<(), DiskError> {
        let config = self.config.load_full();
        while let Ok(header) = BatchHeader::parse(batches) {
            let Some((batch, rest)) = batches.split_at_checked(header.size_bytes()) else { break };
            let Some((header_bytes, body)) = batch.split_first_chunk::<HEADER_BYTES>() else {
                break;
            };
            if header.leader_epoch > epoch_max {
                break;
            }
            batches = rest;
            let corrupt = |log: &Self, problem: &str| {
                let reason = format!("the copied batch at offset {} {problem}", header.base_offset);
                Err(DiskError::corrupt(&log.location.dir(), reason))
            };
            if compute_crc(batch) != header.crc {
                return corrupt(self, "has a wrong CRC");
            }
            if header.last_offset() < self.end_offset {
                continue;
            }
            let overlaps = header.base_offset < self.end_offset;
            let is_out_of_reach = header.last_offset() - self.end_offset > i64::from(i32::MAX);
            if self.size_bytes() == 0 && (overlaps || is_out_of_reach) {
                self.truncate_fully(header.base_offset, now_ms)?;
            } else if overlaps {
                return corrupt(self, "overlaps the end of the log");
            }
            if header.base_offset > self.end_offset {
                self.allow_gaps()?;
            }
            let marker = parse_txn_marker(&header, || bytes::Bytes::copy_from_slice(batch));
            let parts = BatchParts { header: header_bytes, body };
            self.write_batch(parts, &header, marker, now_ms, &config)?;
        }
        Ok(())
    }
}
