//! The replicated state of one partition of `__transaction_state`.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use super::record::TxnRecord;
use super::types::{ProducerIdAndEpoch, TransactionVersion, TxnState};
use ottla_base::common::{
    NO_TIMESTAMP, ProducerEpoch, ProducerId, TopicPartition, TransactionalId,
};
use ottla_base::machine::Position;

/// The transactional ids of one partition, each with its latest transaction.
#[derive(Debug, Clone, Default)]
pub struct TxnMachine {
    /// Each id's metadata, with the position of the record that stored it.
    by_id: OrdMap<TransactionalId, (Arc<TxnMetadata>, Position)>,
}

/// The contents of a transactional id's latest record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TxnMetadata {
    pub producer: ProducerIdAndEpoch,
    /// The producer id in the previous record.
    pub previous_producer_id: ProducerId,
    /// The producer id to switch to when the prepared transaction completes. Set only if the
    /// current id's epochs are exhausted.
    pub next_producer_id: ProducerId,
    pub timeout_ms: i32,
    pub state: TxnState,
    pub partitions: OrdSet<TopicPartition>,
    /// When the transaction started, or -1 if none has.
    pub start_ms: i64,
    pub last_update_ms: i64,
    pub client_version: TransactionVersion,
}

impl TxnMetadata {
    /// The metadata of a new transactional id.
    pub fn new(producer_id: ProducerId) -> Self {
        Self {
            producer: ProducerIdAndEpoch { id: producer_id, epoch: ProducerEpoch::NONE },
            previous_producer_id: ProducerId::NONE,
            next_producer_id: ProducerId::NONE,
            timeout_ms: 0,
            state: TxnState::Empty,
            partitions: OrdSet::new(),
            start_ms: NO_TIMESTAMP,
            last_update_ms: NO_TIMESTAMP,
            client_version: TransactionVersion::default(),
        }
    }

    /// Returns the metadata for the next record, in `state`. The other fields are carried over.
    pub fn transition_to(&self, state: TxnState, now_ms: i64) -> Self {
        let previous_producer_id = self.producer.id;
        Self { state, previous_producer_id, last_update_ms: now_ms, ..self.clone() }
    }
}

impl TxnMachine {
    pub(super) fn get(&self, id: &str) -> Option<&Arc<TxnMetadata>> {
        self.by_id.get(id).map(|(txn, _)| txn)
    }

    /// The metadata of `id`, if its latest record is still the one at `position`.
    pub(super) fn get_at_position(
        &self,
        id: &str,
        position: Position,
    ) -> Option<&Arc<TxnMetadata>> {
        self.by_id.get(id).filter(|(_, latest)| *latest == position).map(|(txn, _)| txn)
    }

    pub(super) fn iter(
        &self,
    ) -> impl Iterator<Item = (&TransactionalId, &(Arc<TxnMetadata>, Position))> {
        self.by_id.iter()
    }

    /// Iterates in id order, starting at `first` (inclusive).
    pub(super) fn iter_from(
        &self,
        first: TransactionalId,
    ) -> impl Iterator<Item = (&TransactionalId, &Arc<TxnMetadata>)> {
        self.by_id.range(first..).map(|(id, (txn, _))| (id, txn))
    }

    #[cfg(test)]
    pub fn count(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn apply(&mut self, record: &TxnRecord, position: Position) {
        match &record.value {
            Some(txn) => {
                self.by_id.insert(record.transactional_id.clone(), (txn.clone(), position));
            }
            None => {
                self.by_id.remove(&record.transactional_id);
            }
        }
    }
}
