//! What a log knows of the producers that wrote to it (KIP-98): the last five batches of each,
//! its epoch, its open transaction. It is decided on before a byte is written and changed after.
//! Invariant: offsets only grow; a producer's epoch never goes back but by a client's fault in a
//! log that came from elsewhere.

use std::collections::BTreeMap;

use super::error::LogClientError;
use crate::common::{NO_TIMESTAMP, Offset, ProducerEpoch, ProducerId, VerificationGuard};
use crate::protocol::batch::{BatchHeader, EndTxnMarker};

/// Batches per producer that a retry is recognized by (KIP-98: five requests may be in flight).
pub(super) const BATCHES_RETAINED: usize = 5;
const NO_SEQUENCE: i32 = -1;
/// Kafka's "no coordinator epoch".
pub(super) const NO_COORDINATOR_EPOCH: i32 = -1;

/// One batch of a producer, as its retry is recognized.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct BatchMetadata {
    pub last_sequence: i32,
    pub last_offset: Offset,
    /// Last offset minus first.
    pub offset_delta: i32,
    /// Largest timestamp of the batch, in milliseconds since the Unix epoch.
    pub timestamp: i64,
}

impl BatchMetadata {
    fn from_header(header: &BatchHeader) -> Self {
        Self {
            last_sequence: header.last_sequence(),
            last_offset: header.last_offset(),
            offset_delta: header.last_offset_delta,
            timestamp: header.max_timestamp,
        }
    }

    pub fn base_offset(&self) -> Offset {
        self.last_offset - i64::from(self.offset_delta)
    }

    /// Sequences wrap from 2³¹−1 to 0.
    pub fn base_sequence(&self) -> i32 {
        match self.last_sequence.checked_sub(self.offset_delta) {
            Some(base) if base >= 0 => base,
            _ => (i64::from(self.last_sequence) - i64::from(self.offset_delta) + (1 << 31)) as i32,
        }
    }
}

/// One producer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerEntry {
    pub epoch: ProducerEpoch,
    batches: [BatchMetadata; BATCHES_RETAINED],
    batch_count: u8,
    /// Epoch of the coordinator that wrote the last marker; -1 before the first.
    pub coordinator_epoch: i32,
    /// Of its last batch or marker.
    pub last_timestamp: i64,
    /// Where its open transaction begins in this log.
    pub txn_first_offset: Option<Offset>,
}

impl ProducerEntry {
    pub(super) fn new(epoch: ProducerEpoch) -> Self {
        Self {
            epoch,
            batches: Default::default(),
            batch_count: 0,
            coordinator_epoch: NO_COORDINATOR_EPOCH,
            last_timestamp: NO_TIMESTAMP,
            txn_first_offset: None,
        }
    }

    /// The remembered batches, oldest first.
    pub fn batches(&self) -> &[BatchMetadata] {
        &self.batches[..usize::from(self.batch_count)]
    }

    /// Sequence of its last record; -1 when none is known.
    pub fn last_sequence(&self) -> i32 {
        self.batches().last().map_or(NO_SEQUENCE, |batch| batch.last_sequence)
    }

    pub(super) fn add_batch(&mut self, batch: BatchMetadata) {
        if usize::from(self.batch_count) == BATCHES_RETAINED {
            self.batches.rotate_left(1);
            self.batch_count -= 1;
        }
        self.batches[usize::from(self.batch_count)] = batch;
        self.batch_count += 1;
    }

    fn update_epoch(&mut self, epoch: ProducerEpoch) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.batch_count = 0;
        }
    }

    fn is_expired(&self, now_ms: i64, expiration_ms: i64) -> bool {
        self.txn_first_offset.is_none() && now_ms - self.last_timestamp >= expiration_ms
    }
}

/// A transaction that is over in this log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CompletedTxn {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    /// Of the marker.
    pub last_offset: Offset,
    pub committed: bool,
}

/// Who wrote the batch that is about to be appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AppendOrigin {
    /// A producer: sequences must follow.
    Client,
    /// A coordinator on behalf of a producer: it has no sequences.
    Coordinator,
}

/// Proof that a transactional append was verified with its coordinator (KIP-890).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VerificationEntry {
    /// Distinguishes this verification from an earlier one of the same producer.
    pub guard: u64,
    pub epoch: ProducerEpoch,
    /// No batch with a higher first sequence may come before this one.
    pub lowest_sequence: i32,
    pub started_ms: i64,
    /// The client bumps its epoch with each transaction (transaction version 2).
    pub bumps_epoch: bool,
}

/// The producers of one log.
#[derive(Debug, Default)]
pub struct ProducerTable {
    pub(super) by_id: BTreeMap<ProducerId, ProducerEntry>,
    /// First offset → producer, of open transactions.
    ongoing: BTreeMap<Offset, ProducerId>,
    /// First offset → transaction, of ended ones whose marker no high watermark has passed.
    unreplicated: BTreeMap<Offset, CompletedTxn>,
    pub(super) verifications: BTreeMap<ProducerId, VerificationEntry>,
    /// The offset after the last batch that is counted in.
    pub(super) end_offset: Offset,
    /// Of the newest snapshot file.
    pub(super) snapshot_offset: Offset,
}

impl ProducerTable {
    pub(super) fn new(end_offset: Offset) -> Self {
        Self { end_offset, snapshot_offset: end_offset, ..Self::default() }
    }

    pub fn get(&self, id: ProducerId) -> Option<&ProducerEntry> {
        self.by_id.get(&id)
    }

    /// By producer id.
    pub fn iter(&self) -> impl Iterator<Item = (ProducerId, &ProducerEntry)> {
        self.by_id.iter().map(|(id, producer)| (*id, producer))
    }

    /// The batch that `header` is a retry of, if it is one of the last five (C001).
    pub(super) fn find_duplicate(&self, header: &BatchHeader) -> Option<BatchMetadata> {
        let producer = self.by_id.get(&header.producer_id)?;
        let same = |batch: &&BatchMetadata| {
            batch.base_sequence() == header.base_sequence
                && batch.last_sequence == header.last_sequence()
        };
        let current = header.producer_epoch == producer.epoch;
        current.then(|| producer.batches().iter().find(same).copied()).flatten()
    }

    /// Judges a data batch before it is written; Kafka's order.
    ///
    /// # Errors
    /// [`ClientFault::StaleEpoch`], [`ClientFault::NoTransaction`],
    /// [`ClientFault::OutOfOrderSequence`], [`ClientFault::InsideTransaction`].
    pub(super) fn check(
        &self,
        header: &BatchHeader,
        origin: AppendOrigin,
        proof: VerificationGuard,
    ) -> Result<(), LogClientError> {
        let (producer_id, sent_epoch) = (header.producer_id, header.producer_epoch);
        let known = self.by_id.get(&producer_id);
        if let Some(current) = known.map(|producer| producer.epoch).filter(|e| sent_epoch < *e) {
            return Err(LogClientError::StaleEpoch { producer_id, sent: sent_epoch, current });
        }
        if header.is_transactional() && !self.is_verified(producer_id, sent_epoch, proof) {
            return Err(LogClientError::NoTransaction { producer_id });
        }
        if origin == AppendOrigin::Client {
            self.check_sequence(header, known)?;
        }
        let inside = known.is_some_and(|producer| producer.txn_first_offset.is_some());
        if inside && !header.is_transactional() {
            return Err(LogClientError::InsideTransaction { producer_id });
        }
        Ok(())
    }

    /// Whether the producer has a transaction open in this log, in this epoch.
    pub fn has_transaction(&self, id: ProducerId, epoch: ProducerEpoch) -> bool {
        let producer = self.by_id.get(&id);
        producer.is_some_and(|known| known.epoch == epoch && known.txn_first_offset.is_some())
    }

    /// Whether a transactional batch belongs to an open transaction: one that has begun here, or
    /// one that was verified, which no marker has ended since.
    fn is_verified(&self, id: ProducerId, epoch: ProducerEpoch, proof: VerificationGuard) -> bool {
        match proof {
            VerificationGuard::NotRequired => true,
            VerificationGuard::Required(_) if self.has_transaction(id, epoch) => true,
            VerificationGuard::Required(guard) => {
                guard.is_some() && guard == self.verifications.get(&id).map(|held| held.guard)
            }
        }
    }

    fn check_sequence(
        &self,
        header: &BatchHeader,
        known: Option<&ProducerEntry>,
    ) -> Result<(), LogClientError> {
        let (producer_id, epoch) = (header.producer_id, header.producer_epoch);
        let sent = header.base_sequence;
        let refuse =
            |last| Err(LogClientError::OutOfOrderSequence { producer_id, epoch, sent, last });
        let verifying = self.verifications.get(&producer_id).filter(|v| v.epoch == epoch);
        if let Some(verifying) = verifying {
            let too_early = sent > verifying.lowest_sequence;
            let not_first = verifying.bumps_epoch && known.is_none() && sent != 0;
            if too_early || not_first {
                return refuse(NO_SEQUENCE);
            }
        }
        // Without a state any sequence may come: it expired, or its records were deleted (C003).
        let Some(producer) = known.filter(|producer| producer.epoch.0 >= 0) else { return Ok(()) };
        let last = match producer.epoch == epoch {
            true => producer.last_sequence(),
            false => NO_SEQUENCE,
        };
        let next = if last == i32::MAX { 0 } else { last + 1 };
        if sent == next { Ok(()) } else { refuse(last) }
    }

    /// Judges a transaction marker before it is written. From version 2 of transactions on the
    /// epoch goes up with each of them, so that a late marker is told from the next transaction's;
    /// one that is written again, with nothing open, does no harm (KIP-890). Above the highest epoch
    /// there is none for its marker.
    ///
    /// # Errors
    /// [`ClientFault::StaleEpoch`], [`ClientFault::StaleCoordinator`].
    pub(super) fn check_marker(
        &self,
        header: &BatchHeader,
        marker: EndTxnMarker,
        transaction_version: i16,
    ) -> Result<(), LogClientError> {
        let (producer_id, sent_epoch) = (header.producer_id, header.producer_epoch);
        let Some(known) = self.by_id.get(&producer_id) else { return Ok(()) };
        let has_next = known.txn_first_offset.is_some() && sent_epoch.0 < i16::MAX;
        let is_late = transaction_version >= 2 && sent_epoch == known.epoch && has_next;
        if sent_epoch < known.epoch || is_late {
            let (sent, current) = (sent_epoch, known.epoch);
            return Err(LogClientError::StaleEpoch { producer_id, sent, current });
        }
        let (sent, current) = (marker.coordinator_epoch, known.coordinator_epoch);
        if sent < current {
            return Err(LogClientError::StaleCoordinator { producer_id, sent, current });
        }
        Ok(())
    }

    /// Counts in a batch that is in the log; `marker` for a control batch that is one. Returns the
    /// transaction that the marker ended, and the last stable offset that follows.
    pub(super) fn apply(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndTxnMarker>,
    ) -> Option<(CompletedTxn, Offset)> {
        self.end_offset = header.next_offset();
        if !header.has_producer_id() {
            return None;
        }
        let producer_id = header.producer_id;
        let epoch = header.producer_epoch;
        let producer = self.by_id.entry(producer_id).or_insert_with(|| ProducerEntry::new(epoch));
        if let Some(marker) = marker {
            producer.update_epoch(header.producer_epoch);
            producer.coordinator_epoch = marker.coordinator_epoch;
            producer.last_timestamp = header.max_timestamp;
            let first_offset = producer.txn_first_offset.take()?;
            let (last_offset, committed) = (header.last_offset(), marker.commit);
            return Some(self.complete_txn(CompletedTxn {
                producer_id,
                first_offset,
                last_offset,
                committed,
            }));
        }
        if header.is_control() {
            return None;
        }
        producer.update_epoch(header.producer_epoch);
        producer.add_batch(BatchMetadata::from_header(header));
        producer.last_timestamp = header.max_timestamp;
        if header.is_transactional() && producer.txn_first_offset.is_none() {
            producer.txn_first_offset = Some(header.base_offset);
            self.ongoing.insert(header.base_offset, producer_id);
            self.verifications.remove(&producer_id);
        }
        None
    }

    fn complete_txn(&mut self, ended: CompletedTxn) -> (CompletedTxn, Offset) {
        self.ongoing.remove(&ended.first_offset);
        self.unreplicated.insert(ended.first_offset, ended);
        let after = ended.last_offset + 1;
        (ended, self.ongoing.keys().next().copied().unwrap_or(after))
    }

    /// The first offset whose transaction is open, or ended by a marker at or above
    /// `high_watermark`; what the high watermark has passed is forgotten.
    pub(super) fn first_unstable_offset(&mut self, high_watermark: Offset) -> Option<Offset> {
        self.unreplicated.retain(|_, ended| ended.last_offset >= high_watermark);
        let first = |offsets: Option<&Offset>| offsets.copied();
        let ongoing = first(self.ongoing.keys().next());
        let unreplicated = first(self.unreplicated.keys().next());
        ongoing.into_iter().chain(unreplicated).min()
    }

    /// Notes that a transactional append of this producer is being verified (KIP-890); a second
    /// one shares the guard, and one of an older epoch changes nothing.
    pub fn start_verification(&mut self, id: ProducerId, new: VerificationEntry) -> u64 {
        let held = self.verifications.entry(id).or_insert(new);
        if new.epoch > held.epoch {
            (held.epoch, held.lowest_sequence) = (new.epoch, new.lowest_sequence);
        } else if new.epoch == held.epoch {
            held.lowest_sequence = held.lowest_sequence.min(new.lowest_sequence);
        }
        held.guard
    }

    /// A marker was written: what was verified before it is void. From version 2 of transactions on
    /// the marker has the epoch of the next transaction, whose first append may be under way.
    pub(super) fn clear_verification(&mut self, marker: &BatchHeader, transaction_version: i16) {
        let of_next = |held: &VerificationEntry| {
            transaction_version >= 2 && held.epoch == marker.producer_epoch
        };
        if !self.verifications.get(&marker.producer_id).is_some_and(of_next) {
            self.verifications.remove(&marker.producer_id);
        }
    }

    /// Puts in what a snapshot holds.
    pub(super) fn restore(&mut self, id: ProducerId, producer: ProducerEntry) {
        if let Some(first_offset) = producer.txn_first_offset {
            self.ongoing.insert(first_offset, id);
        }
        self.by_id.insert(id, producer);
    }

    /// Takes over the batches of each producer whose last one `tail` knows too.
    pub(super) fn adopt_recent_batches(&mut self, tail: &Self) {
        for (id, producer) in &mut self.by_id {
            let Some(read) = tail.by_id.get(id) else { continue };
            if read.epoch == producer.epoch && read.batches().last() == producer.batches().last() {
                (producer.batches, producer.batch_count) = (read.batches, read.batch_count);
            }
        }
    }

    /// Forgets producers without an open transaction that wrote nothing for `expiration_ms`
    /// (`producer.id.expiration.ms`), and verifications that began as long ago.
    pub(super) fn expire(&mut self, now_ms: i64, expiration_ms: i64) {
        self.by_id.retain(|_, producer| !producer.is_expired(now_ms, expiration_ms));
        self.verifications.retain(|_, v| now_ms - v.started_ms < expiration_ms);
    }

    /// The log start moved: ended transactions below it no longer matter.
    pub(super) fn remove_txns_below(&mut self, log_start_offset: Offset) {
        self.unreplicated.retain(|_, ended| ended.last_offset >= log_start_offset);
    }
}

#[cfg(test)]
#[path = "producer_state_tests.rs"]
mod tests;
