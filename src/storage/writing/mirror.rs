//! A log that copies one of another cluster (D47).
//!
//! The copied batches keep their leader epochs, which are all below the epoch in which the copy is
//! opened. So every replica can tell where they end.

use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::copy::SourceGaps;
use super::log::Log;
use super::producer_state::{NO_COORDINATOR_EPOCH, VerificationEntry};
use crate::error::{DiskError, LogClientError, StorageError};
use ottla_base::common::{LeaderEpoch, Offset, ProducerId, TxnEnd};
use ottla_protocol::batch::{
    self, BatchBuilder, BatchHeader, Compression, compute_crc, parse_txn_marker,
};
use ottla_protocol::messages::ottla_mirror::COPIED_OFFSET_MAX;

const WAITING_PRODUCERS_MAX: usize = 10_000;
/// So many may still be running, and only write old timestamps.
const OLD_PRODUCERS_MAX: usize = 64;

#[derive(Clone, Copy)]
pub(super) struct CopiedEnd {
    pub opening_epoch: LeaderEpoch,
    pub offset: Offset,
    /// Otherwise `offset` is the log's start, and deleted records of this cluster may lie below it.
    pub is_exact: bool,
}

impl Log {
    /// Appends untrusted `batches` unchanged, as the leader of `leader_epoch`.
    ///
    /// # Errors
    /// After [`LogClientError::InvalidCopy`] nothing is appended. After a disk error, some of the
    /// batches may be.
    pub fn append_mirrored(
        &mut self,
        batches: &Bytes,
        leader_epoch: LeaderEpoch,
        gaps: &SourceGaps,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        self.check_mirrored(batches, leader_epoch)?;
        self.dir.reserve.charge(batches.len(), || self.location.dir())?;
        let start_offset = self.start_offset;
        let result = self.append_replicated(batches, leader_epoch, gaps, now_ms);
        // The lower epochs of the batches have displaced the leader's entry.
        self.assign_epoch(leader_epoch);
        // The first batch of a log may begin before its start.
        self.advance_start_offset(start_offset.min(self.end_offset))?;
        Ok(result?)
    }

    /// Keeps a producer's later batches from overtaking one that the closed copy has refused. A log takes
    /// any sequence from a producer that it does not know.
    pub fn note_refused_batch(&mut self, header: &BatchHeader, now_ms: i64) {
        let has_room = self.producers.verifications.len() < WAITING_PRODUCERS_MAX;
        if header.has_producer_id() && !header.is_transactional() && has_room {
            let entry = VerificationEntry {
                guard: 0,
                epoch: header.producer_epoch,
                lowest_sequence: header.base_sequence,
                started_ms: now_ms,
                bumps_epoch: false,
            };
            self.producers.start_verification(header.producer_id, entry);
        }
    }

    /// Drops the producers that the source has long forgotten, if `batches` are that old. The periodic
    /// check would come too late for a history that is copied in minutes.
    pub fn expire_copied_producers(&mut self, batches: &Bytes, now_ms: i64) {
        let expiration_ms = self.dir.producer_expiration_ms.load(Ordering::Relaxed);
        let is_old = |it: BatchHeader| now_ms.saturating_sub(it.max_timestamp) >= expiration_ms;
        if self.producers.iter().len() > OLD_PRODUCERS_MAX
            && BatchHeader::parse(batches).is_ok_and(is_old)
        {
            self.expire_producers(now_ms);
        }
    }

    fn check_mirrored(
        &self,
        batches: &Bytes,
        leader_epoch: LeaderEpoch,
    ) -> Result<(), LogClientError> {
        let (mut end_offset, mut last_epoch) = (self.end_offset, self.last_epoch());
        let mut checked_bytes = 0;
        for (header, batch) in batch::batches(batches).flatten() {
            let is_first = last_epoch.is_none() && self.is_blank();
            let epochs = last_epoch.unwrap_or(LeaderEpoch(0))..leader_epoch;
            let problem = if let Some(problem) = find_problem(&header, &batch) {
                problem
            } else if header.last_offset() < end_offset
                || (header.base_offset < end_offset && !is_first)
            {
                "overlaps the records before it"
            } else if header.last_offset() - end_offset > i32::MAX.into() && !is_first {
                "follows a gap of more than 2147483647 offsets"
            } else if !epochs.contains(&header.leader_epoch) {
                "has a leader epoch that is out of order"
            } else {
                (end_offset, last_epoch) = (header.next_offset(), Some(header.leader_epoch));
                checked_bytes += batch.len();
                continue;
            };
            return Err(LogClientError::InvalidCopy { offset: header.base_offset, problem });
        }
        if checked_bytes < batches.len() {
            let problem = "is incomplete, or not in message format 2";
            return Err(LogClientError::InvalidCopy { offset: end_offset, problem });
        }
        Ok(())
    }

    /// Where the copied records end in a leader's log, or its start if they are all deleted.
    pub fn copied_end(&self, opening_epoch: LeaderEpoch) -> Offset {
        let last_closed = LeaderEpoch(opening_epoch.0 - 1);
        self.end_offset_for_epoch(last_closed).map_or(self.end_offset, |(_, end)| end)
    }

    fn find_copied_end(&self, opening_epoch: LeaderEpoch) -> CopiedEnd {
        let offset = self.copied_end(opening_epoch);
        let is_exact = self.epoch_for_offset(offset - 1).is_some_and(|epoch| epoch < opening_epoch);
        CopiedEnd { opening_epoch, offset, is_exact }
    }

    /// A cut can leave a copy with an open transaction, but with no record and no epoch that show whose
    /// it is. An opening would not abort it, so it must go with the deleted records. A startup calls this
    /// too, because a crash may have come between the two.
    pub(super) fn drop_txns_of_unknown_origin(&mut self, now_ms: i64) -> Result<(), DiskError> {
        let has_any = self.copy_id().is_some()
            && self.start_offset == self.end_offset
            && self.last_epoch().is_none()
            && self.producers.iter().any(|(_, it)| it.txn_first_offset.is_some());
        if has_any { self.truncate_fully(self.end_offset, now_ms) } else { Ok(()) }
    }

    /// Makes the producer state fit for this cluster's clients. Each leader has to call this,
    /// because followers and recoveries build the state from all batches.
    pub fn forget_copied_producers(
        &mut self,
        opening_epoch: LeaderEpoch,
        is_forgotten: impl Fn(ProducerId) -> bool,
    ) {
        self.producers.forget_copied(self.find_copied_end(opening_epoch), is_forgotten);
    }

    /// The markers that the copied transactions lack. No coordinator here knows of those.
    pub fn missing_abort_markers(&self, opening_epoch: LeaderEpoch) -> Vec<TxnEnd> {
        let end = self.find_copied_end(opening_epoch);
        // The markers precede this cluster's records, so they are written before any of those is deleted.
        let is_copied = |first_offset| end.is_exact && first_offset < end.offset;
        let open =
            self.producers.iter().filter(|(_, it)| it.txn_first_offset.is_some_and(is_copied));
        Vec::from_iter(open.map(|(producer_id, producer)| TxnEnd {
            producer_id,
            producer_epoch: producer.epoch,
            commit: false,
            coordinator_epoch: NO_COORDINATOR_EPOCH,
            transaction_version: 0,
            expected_last_offset: None,
        }))
    }

    /// Call [`Log::forget_copied_producers`] before this, and again after it.
    ///
    /// # Errors
    /// A disk error. The next call writes the remaining markers.
    pub fn abort_copied_transactions(
        &mut self,
        opening_epoch: LeaderEpoch,
        leader_epoch: LeaderEpoch,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        for end in self.missing_abort_markers(opening_epoch) {
            let marker = BatchBuilder::marker(0, &end, now_ms).build_checked();
            self.append_marker(&marker, None, end.transaction_version, leader_epoch, now_ms)?;
        }
        Ok(())
    }
}

/// The checks that need no log. Records are not decompressed.
fn find_problem(header: &BatchHeader, batch: &Bytes) -> Option<&'static str> {
    let span = i64::from(header.last_offset_delta) + 1;
    // Compaction can leave a control batch without its marker.
    let is_marker = || {
        header.compression() == Ok(Compression::None)
            && (header.records_count == 0 || parse_txn_marker(header, || batch.clone()).is_some())
    };
    if compute_crc(batch) != header.crc {
        Some("has a wrong CRC")
    } else if !(0..COPIED_OFFSET_MAX).contains(&header.base_offset) || span < 1 {
        Some("has offsets that are out of range")
    } else if !(0..=span).contains(&header.records_count.into()) {
        Some("has more records than offsets")
    } else if header.compression().is_err() {
        Some("has an unknown compression")
    } else if header.is_control() && !is_marker() {
        Some("is a control batch without a transaction marker")
    } else {
        None
    }
}
