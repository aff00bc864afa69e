//! Per-log producer state (KIP-98): each producer's epoch, last five batches and open transaction.
//!
//! A batch is checked against this state before it is written, and applied to it afterwards.
//! Offsets only grow. A producer's epoch never decreases, except when replaying an imported log to
//! which a faulty client wrote.

use std::collections::BTreeMap;

use super::mirror::CopiedEnd;
use crate::error::LogClientError;
use crate::formats::txn_index::AbortedTxn;
use ottla_base::common::{
    LeaderEpoch, NO_OFFSET, NO_TIMESTAMP, Offset, ProducerEpoch, ProducerId, TxnEnd,
    VerificationGuard,
};
use ottla_protocol::batch::{BatchHeader, EndTxnMarker};

/// The number of batches per producer retained for duplicate detection (five may be in flight).
pub(crate) const BATCHES_RETAINED: usize = 5;
/// Sequences wrap, so a batch that lies further back than this could be mistaken for a new one.
const INHERITED_OFFSETS_MAX: Offset = 1 << 30;
const NO_SEQUENCE: i32 = -1;
pub(crate) const NO_COORDINATOR_EPOCH: i32 = -1;

/// The fields of an appended batch that are needed to recognize and acknowledge a retry.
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

    /// The sequence of the first record. Sequences wrap from 2³¹−1 to 0.
    pub fn base_sequence(&self) -> i32 {
        match self.last_sequence.checked_sub(self.offset_delta) {
            Some(base) if base >= 0 => base,
            _ => (i64::from(self.last_sequence) - i64::from(self.offset_delta) + (1 << 31)) as i32,
        }
    }
}

/// The state of one producer in one log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerEntry {
    pub epoch: ProducerEpoch,
    batches: [BatchMetadata; BATCHES_RETAINED],
    batch_count: u8,
    /// The leader epoch of the last batch, unless that came from a snapshot.
    pub(crate) leader_epoch: LeaderEpoch,
    /// The last batches that earlier leaders wrote. While these still await their responses, the
    /// Java client sends any number of further batches to the new leader, and retries them later.
    pub(crate) inherited: Box<[BatchMetadata]>,
    /// Epoch of the coordinator that wrote the last marker; -1 before the first.
    pub coordinator_epoch: i32,
    /// The offset of that marker, unless it came from a snapshot.
    pub(crate) marker_offset: Offset,
    /// The timestamp of the producer's last batch or marker.
    pub last_timestamp: i64,
    /// The first offset of the producer's open transaction, if it has one.
    pub txn_first_offset: Option<Offset>,
}

impl ProducerEntry {
    pub(crate) fn new(epoch: ProducerEpoch) -> Self {
        Self {
            epoch,
            batches: Default::default(),
            batch_count: 0,
            leader_epoch: LeaderEpoch::NONE,
            inherited: Box::default(),
            coordinator_epoch: NO_COORDINATOR_EPOCH,
            marker_offset: NO_OFFSET,
            last_timestamp: NO_TIMESTAMP,
            txn_first_offset: None,
        }
    }

    /// The most recent batches, oldest first.
    pub fn batches(&self) -> &[BatchMetadata] {
        &self.batches[..usize::from(self.batch_count)]
    }

    /// The sequence of the producer's last record, or -1 if none is known.
    pub fn last_sequence(&self) -> i32 {
        self.batches().last().map_or(NO_SEQUENCE, |batch| batch.last_sequence)
    }

    /// Where the open transaction ends so far, or else begins, if its batches are forgotten.
    pub fn txn_last_offset(&self) -> Option<Offset> {
        self.txn_first_offset.map(|first| self.batches().last().map_or(first, |it| it.last_offset))
    }

    pub(crate) fn add_batch(&mut self, batch: BatchMetadata) {
        if usize::from(self.batch_count) == BATCHES_RETAINED {
            self.batches.rotate_left(1);
            self.batch_count -= 1;
        }
        self.batches[usize::from(self.batch_count)] = batch;
        self.batch_count += 1;
    }

    /// Leaves out the batches from `offset` on, and any transaction. Returns `None` if that leaves no
    /// batch to tell the producer's sequence.
    pub(super) fn before(&self, offset: Offset) -> Option<Self> {
        let batch_count = self.batches().partition_point(|it| it.last_offset < offset) as u8;
        let earlier = Self { batch_count, txn_first_offset: None, ..self.clone() };
        (batch_count > 0 || self.batch_count == 0).then_some(earlier)
    }

    /// Call this before the batch of `header` is added.
    fn update_inherited(&mut self, header: &BatchHeader) {
        if self.leader_epoch != header.leader_epoch {
            self.inherited = self.batches().into();
            self.leader_epoch = header.leader_epoch;
        }
        if let Some(oldest) = self.inherited.first()
            && header.last_offset() - oldest.base_offset() > INHERITED_OFFSETS_MAX
        {
            self.inherited = Box::default();
        }
    }

    fn update_epoch(&mut self, epoch: ProducerEpoch) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.batch_count = 0;
            self.inherited = Box::default();
        }
    }

    fn forget_batches_below(&mut self, offset: Offset) {
        let count = self.batches().partition_point(|batch| batch.last_offset < offset);
        self.batches.rotate_left(count);
        self.batch_count -= count as u8;
        self.inherited =
            self.inherited.iter().filter(|it| it.last_offset >= offset).copied().collect();
    }

    fn is_expired(&self, now_ms: i64, expiration_ms: i64) -> bool {
        self.txn_first_offset.is_none()
            && now_ms.saturating_sub(self.last_timestamp) >= expiration_ms
    }
}

/// The source of a batch, which determines how it is validated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AppendOrigin {
    /// A producer, whose sequences must be consecutive.
    Client,
    /// A coordinator writing on behalf of a producer, without sequences.
    Coordinator,
}

/// The state of verifying a transaction's first append with its coordinator (KIP-890).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VerificationEntry {
    /// Distinguishes this verification from an earlier one of the same producer.
    pub guard: u64,
    pub epoch: ProducerEpoch,
    /// The lowest base sequence under verification. Batches with a higher one must not overtake it.
    pub lowest_sequence: i32,
    pub started_ms: i64,
    /// The client bumps its epoch with each transaction (transaction version 2).
    pub bumps_epoch: bool,
}

/// The producers of one log.
#[derive(Debug, Default)]
pub struct ProducerTable {
    /// The map makes room for eleven values at once, and most logs have a single producer.
    pub(crate) by_id: BTreeMap<ProducerId, Box<ProducerEntry>>,
    /// What [`Self::forget_copied`] has changed, until the producer's next batch. The next opening of
    /// the mirror may need it.
    forgotten: BTreeMap<ProducerId, Box<ProducerEntry>>,
    /// The open transactions, by first offset.
    ongoing: BTreeMap<Offset, ProducerId>,
    /// The offsets of the markers that are not below the high watermark, by their transactions' first offsets.
    unreplicated: BTreeMap<Offset, Offset>,
    pub(crate) verifications: BTreeMap<ProducerId, VerificationEntry>,
    /// The offset after the last applied batch.
    pub(crate) end_offset: Offset,
    /// The offset of the newest snapshot file.
    pub(crate) snapshot_offset: Offset,
    /// `unreplicated` lacks the transactions that ended below this, because no snapshot has them.
    pub(crate) restored_offset: Offset,
    /// Where the log ended at the last periodic check for expired producers.
    pub(crate) checked_offset: Offset,
}

impl ProducerTable {
    pub(crate) fn new(end_offset: Offset) -> Self {
        Self { end_offset, snapshot_offset: end_offset, ..Self::default() }
    }

    pub fn get(&self, id: ProducerId) -> Option<&ProducerEntry> {
        self.by_id.get(&id).map(Box::as_ref)
    }

    /// Iterates in order of producer id.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (ProducerId, &ProducerEntry)> {
        self.by_id.iter().map(|(id, producer)| (*id, &**producer))
    }

    /// The producers as a follower has them, in no order. Whatever reaches a file is made from these.
    pub(crate) fn iter_with_forgotten(&self) -> impl Iterator<Item = (ProducerId, &ProducerEntry)> {
        let unchanged = self.by_id.iter().filter(|(id, _)| !self.forgotten.contains_key(id));
        unchanged.chain(&self.forgotten).map(|(id, producer)| (*id, &**producer))
    }

    /// How many entries take memory, the forgotten ones included.
    pub fn entry_count(&self) -> usize {
        self.by_id.len() + self.forgotten.len()
    }

    pub fn with_open_txns(&self) -> impl Iterator<Item = (ProducerId, &ProducerEntry)> {
        self.ongoing.values().filter_map(|id| Some((*id, self.get(*id)?)))
    }

    /// # Errors
    /// [`LogClientError::NoTransaction`] unless [`TxnEnd::expected_last_offset`] holds.
    pub fn check_last_offset(&self, end: &TxnEnd) -> Result<(), LogClientError> {
        let actual = || self.get(end.producer_id)?.txn_last_offset();
        match end.expected_last_offset.is_none_or(|expected| actual() == Some(expected)) {
            true => Ok(()),
            false => Err(LogClientError::NoTransaction { producer_id: end.producer_id }),
        }
    }

    /// Returns the original if `header` repeats one of its producer's last five batches (C001), or
    /// one of the last five before the latest change of leader.
    pub(crate) fn find_duplicate(&self, header: &BatchHeader) -> Option<BatchMetadata> {
        let producer = self.get(header.producer_id)?;
        let has_same_sequences = |batch: &&BatchMetadata| {
            batch.base_sequence() == header.base_sequence
                && batch.last_sequence == header.last_sequence()
        };
        let is_current_epoch = header.producer_epoch == producer.epoch;
        let mut known = producer.batches().iter().chain(producer.inherited.iter());
        known.find(has_same_sequences).copied().filter(|_| is_current_epoch)
    }

    /// Validates a data batch before it is written, with the checks in Kafka's order.
    ///
    /// # Errors
    /// [`LogClientError::StaleEpoch`], [`LogClientError::NoTransaction`],
    /// [`LogClientError::OutOfOrderSequence`] or [`LogClientError::InsideTransaction`].
    pub(crate) fn check(
        &self,
        header: &BatchHeader,
        origin: AppendOrigin,
        guard: VerificationGuard,
    ) -> Result<(), LogClientError> {
        let producer_id = header.producer_id;
        let sent_epoch = header.producer_epoch;
        let entry = self.get(producer_id);
        if let Some(current) = entry.map(|producer| producer.epoch).filter(|e| sent_epoch < *e) {
            return Err(LogClientError::StaleEpoch { producer_id, sent: sent_epoch, current });
        }
        if header.is_transactional() && !self.is_verified(producer_id, sent_epoch, guard) {
            return Err(LogClientError::NoTransaction { producer_id });
        }
        if origin == AppendOrigin::Client {
            self.check_sequence(header, entry)?;
        }
        let is_in_txn = entry.is_some_and(|producer| producer.txn_first_offset.is_some());
        if is_in_txn && !header.is_transactional() {
            return Err(LogClientError::InsideTransaction { producer_id });
        }
        Ok(())
    }

    /// Whether the producer has a transaction open in this log, in this epoch.
    pub fn has_transaction(&self, id: ProducerId, epoch: ProducerEpoch) -> bool {
        let producer = self.get(id);
        producer.is_some_and(|entry| entry.epoch == epoch && entry.txn_first_offset.is_some())
    }

    /// Returns whether a transactional batch may be appended: its transaction is already open in
    /// this log, or it was verified and no marker has been written since.
    fn is_verified(&self, id: ProducerId, epoch: ProducerEpoch, guard: VerificationGuard) -> bool {
        match guard {
            VerificationGuard::NotRequired => true,
            VerificationGuard::Required(_) if self.has_transaction(id, epoch) => true,
            VerificationGuard::Required(token) => {
                token.is_some() && token == self.verifications.get(&id).map(|pending| pending.guard)
            }
        }
    }

    fn check_sequence(
        &self,
        header: &BatchHeader,
        entry: Option<&ProducerEntry>,
    ) -> Result<(), LogClientError> {
        let producer_id = header.producer_id;
        let epoch = header.producer_epoch;
        let sent = header.base_sequence;
        let reject =
            |last| Err(LogClientError::OutOfOrderSequence { producer_id, epoch, sent, last });
        let is_awaited = header.is_transactional() || entry.is_none();
        let verification =
            self.verifications.get(&producer_id).filter(|v| v.epoch == epoch && is_awaited);
        if let Some(verification) = verification {
            let too_early = sent > verification.lowest_sequence;
            let not_first = verification.bumps_epoch && entry.is_none() && sent != 0;
            if too_early || not_first {
                return reject(NO_SEQUENCE);
            }
        }
        // An unknown producer may use any sequence: its state may have expired, or its records may
        // have been deleted (C003).
        let Some(producer) = entry.filter(|producer| producer.epoch.0 >= 0) else { return Ok(()) };
        let last = match producer.epoch == epoch {
            true => producer.last_sequence(),
            false => NO_SEQUENCE,
        };
        let next = if last == i32::MAX { 0 } else { last + 1 };
        if sent == next { Ok(()) } else { reject(last) }
    }

    /// Validates a transaction marker before it is written.
    ///
    /// From transaction version 2 on, each marker bumps the epoch (KIP-890), so a marker with the
    /// open transaction's own epoch is a late one from the previous transaction. There are two
    /// exceptions: a repeated marker is harmless while no transaction is open, and the maximum
    /// epoch cannot be bumped.
    ///
    /// # Errors
    /// [`LogClientError::StaleEpoch`] or [`LogClientError::StaleCoordinator`].
    pub(crate) fn check_marker(
        &self,
        header: &BatchHeader,
        marker: EndTxnMarker,
        transaction_version: i16,
    ) -> Result<(), LogClientError> {
        let producer_id = header.producer_id;
        let sent_epoch = header.producer_epoch;
        let Some(entry) = self.get(producer_id) else { return Ok(()) };
        let requires_bump = entry.txn_first_offset.is_some() && sent_epoch.0 < i16::MAX;
        let is_late = transaction_version >= 2 && sent_epoch == entry.epoch && requires_bump;
        if sent_epoch < entry.epoch || is_late {
            let (sent, current) = (sent_epoch, entry.epoch);
            return Err(LogClientError::StaleEpoch { producer_id, sent, current });
        }
        let (sent, current) = (marker.coordinator_epoch, entry.coordinator_epoch);
        if sent < current {
            return Err(LogClientError::StaleCoordinator { producer_id, sent, current });
        }
        Ok(())
    }

    /// Applies a batch that is in the log. Returns the transaction that it aborts, if any.
    pub(crate) fn apply(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndTxnMarker>,
    ) -> Option<AbortedTxn> {
        self.end_offset = header.next_offset();
        if !header.has_producer_id() {
            return None;
        }
        let producer_id = header.producer_id;
        let epoch = header.producer_epoch;
        if !self.forgotten.is_empty() {
            self.forgotten.remove(&producer_id);
        }
        let producer =
            self.by_id.entry(producer_id).or_insert_with(|| Box::new(ProducerEntry::new(epoch)));
        if let Some(marker) = marker {
            producer.update_epoch(header.producer_epoch);
            producer.coordinator_epoch = marker.coordinator_epoch;
            producer.marker_offset = header.base_offset;
            producer.last_timestamp = header.max_timestamp;
            let first_offset = producer.txn_first_offset.take()?;
            let last_offset = header.last_offset();
            self.ongoing.remove(&first_offset);
            self.unreplicated.insert(first_offset, last_offset);
            let last_stable_offset = self.ongoing_offsets().next().unwrap_or(last_offset + 1);
            let txn = AbortedTxn { producer_id, first_offset, last_offset, last_stable_offset };
            return (!marker.commit).then_some(txn);
        }
        if header.is_control() {
            return None;
        }
        // An unclean election may have left a transaction of an earlier epoch open.
        if !self.verifications.is_empty()
            && (!header.is_transactional() || producer.epoch != header.producer_epoch)
        {
            self.verifications.remove(&producer_id);
        }
        producer.update_epoch(header.producer_epoch);
        producer.update_inherited(header);
        producer.add_batch(BatchMetadata::from_header(header));
        producer.last_timestamp = header.max_timestamp;
        if header.is_transactional() && producer.txn_first_offset.is_none() {
            producer.txn_first_offset = Some(header.base_offset);
            self.ongoing.insert(header.base_offset, producer_id);
            self.verifications.remove(&producer_id);
        }
        None
    }

    /// The first offsets of the open transactions, in ascending order.
    pub(crate) fn ongoing_offsets(&self) -> impl Iterator<Item = Offset> {
        self.ongoing.keys().copied()
    }

    /// Returns the first offset of the oldest transaction that is open or whose marker is at or
    /// above `high_watermark`. Completed transactions below the high watermark are dropped.
    pub(crate) fn first_unstable_offset(&mut self, high_watermark: Offset) -> Option<Offset> {
        self.remove_txns_below(high_watermark);
        let unreplicated = self.unreplicated.keys().next().copied();
        self.ongoing_offsets().next().into_iter().chain(unreplicated).min()
    }

    /// Registers the verification of a transactional append (KIP-890) and returns its guard.
    /// Concurrent verifications share the first guard; one with an older epoch changes nothing.
    pub fn start_verification(&mut self, id: ProducerId, new: VerificationEntry) -> u64 {
        let pending = self.verifications.entry(id).or_insert(new);
        if new.epoch > pending.epoch {
            pending.epoch = new.epoch;
            pending.lowest_sequence = new.lowest_sequence;
        } else if new.epoch == pending.epoch {
            pending.lowest_sequence = pending.lowest_sequence.min(new.lowest_sequence);
        }
        pending.guard
    }

    /// Invalidates the producer's verification after a marker. From transaction version 2 on, the
    /// marker carries the next transaction's epoch, so a verification with that epoch stays valid.
    pub(crate) fn clear_verification(&mut self, marker: &BatchHeader, transaction_version: i16) {
        let is_next_txn = |pending: &VerificationEntry| {
            transaction_version >= 2 && pending.epoch == marker.producer_epoch
        };
        if !self.verifications.get(&marker.producer_id).is_some_and(is_next_txn) {
            self.verifications.remove(&marker.producer_id);
        }
    }

    /// The table that had `producers` at `offset`.
    pub(crate) fn restored(offset: Offset, producers: Vec<(ProducerId, ProducerEntry)>) -> Self {
        let mut table = Self { restored_offset: offset, ..Self::new(offset) };
        producers.into_iter().for_each(|(id, producer)| table.restore(id, producer));
        table
    }

    /// Inserts an entry from a snapshot.
    pub(crate) fn restore(&mut self, id: ProducerId, producer: ProducerEntry) {
        if let Some(first_offset) = producer.txn_first_offset {
            self.ongoing.insert(first_offset, id);
        }
        self.by_id.insert(id, Box::new(producer));
    }

    /// Copies each producer's recent batches from `tail`, if both tables agree on its last batch.
    pub(crate) fn adopt_recent_batches(&mut self, tail: &Self) {
        for (id, producer) in &mut self.by_id {
            let Some(replayed) = tail.by_id.get(id) else { continue };
            if replayed.epoch == producer.epoch
                && replayed.batches().last() == producer.batches().last()
            {
                if replayed.batch_count > producer.batch_count {
                    producer.batches = replayed.batches;
                    producer.batch_count = replayed.batch_count;
                }
                producer.leader_epoch = replayed.leader_epoch;
                producer.inherited.clone_from(&replayed.inherited);
            }
        }
    }

    /// Removes producers that have no open transaction and have been idle for `expiration_ms`, and
    /// verifications of that age. Those with a batch from `kept_from` on stay.
    pub(crate) fn expire(&mut self, now_ms: i64, expiration_ms: i64, kept_from: Offset) {
        let stays = |producer: &ProducerEntry| {
            !producer.is_expired(now_ms, expiration_ms)
                || producer.batches().last().is_some_and(|it| it.last_offset >= kept_from)
        };
        self.by_id.retain(|_, producer| stays(producer));
        self.forgotten.retain(|_, producer| stays(producer));
        self.verifications.retain(|_, v| now_ms - v.started_ms < expiration_ms);
    }

    /// Drops what another cluster's batches say about its coordinators, and about the producers for
    /// which `is_forgotten` holds. Open transactions stay.
    pub(super) fn forget_copied(
        &mut self,
        end: CopiedEnd,
        is_forgotten: impl Fn(ProducerId) -> bool,
    ) {
        self.recall_forgotten();
        self.by_id.retain(|id, producer| {
            if producer.marker_offset < end.offset {
                producer.coordinator_epoch = NO_COORDINATOR_EPOCH;
            }
            if !is_forgotten(*id) {
                return true;
            }
            let is_transacting = producer.coordinator_epoch != NO_COORDINATOR_EPOCH
                || producer.txn_first_offset.is_some();
            // A producer of this cluster goes on from its last batch, even if that is deleted.
            let is_last_own =
                producer.leader_epoch >= end.opening_epoch || (is_transacting && !end.is_exact);
            let last_own = producer.batches().last().filter(|_| is_last_own);
            let kept_from = last_own.map_or(end.offset, |it| it.last_offset.min(end.offset));
            let last = producer.batches().last();
            if last.map_or(!is_transacting, |it| it.last_offset < kept_from) {
                self.forgotten.insert(*id, producer.clone());
            }
            producer.forget_batches_below(kept_from);
            producer.batch_count > 0 || is_transacting
        });
    }

    /// Undoes [`Self::forget_copied`] for the producers that have not written since.
    #[inline]
    pub(super) fn recall_forgotten(&mut self) {
        if !self.forgotten.is_empty() {
            self.by_id.append(&mut self.forgotten);
        }
    }

    /// Drops the completed transactions whose markers are below `offset`.
    pub(crate) fn remove_txns_below(&mut self, offset: Offset) {
        self.unreplicated.retain(|_, marker_offset| *marker_offset >= offset);
    }
}
