//! Converts between transaction metadata and the records of `__transaction_state`.

use std::sync::Arc;

use imbl::OrdSet;

use super::state::TxnMetadata;
use super::types::{ProducerIdAndEpoch, TransactionVersion, TxnState, partitions_by_topic};
use crate::expect_encoded;
use ottla_base::common::{ProducerId, TopicPartition, TransactionalId};
use ottla_base::machine::{JournalRecord, Record};
use ottla_protocol::records::txn as stored;

/// An update of one transactional id. A `value` of `None` is a tombstone.
#[derive(Debug, Clone, PartialEq)]
pub struct TxnRecord {
    pub transactional_id: TransactionalId,
    pub value: Option<Arc<TxnMetadata>>,
    /// For a completed commit in a cluster with a bucket. Only a restore reads this.
    pub marker_ends: Vec<stored::MarkerEnd>,
}

impl TxnRecord {
    pub fn new(transactional_id: TransactionalId, txn: Option<TxnMetadata>) -> Self {
        Self { transactional_id, value: txn.map(Arc::new), marker_ends: Vec::new() }
    }

    /// An upper bound for the record's size in a batch, computed without encoding it.
    pub fn size_bytes_max(&self) -> usize {
        /// The batch's per-record overhead, the fixed-size fields and the tags.
        const RECORD_OVERHEAD_BYTES: usize = 128;
        /// The topic's length prefixes and tags, and the partition index. The end of a marker fits in too.
        const PARTITION_OVERHEAD_BYTES: usize = 16;
        const REPLACED_COMMIT_BYTES: usize = 32;
        let partitions = self.value.as_ref().map(|txn| {
            txn.partitions
                .iter()
                .map(|partition| partition.topic.len() + PARTITION_OVERHEAD_BYTES)
                .sum::<usize>()
        });
        let commit_count = self.value.as_ref().map_or(0, |txn| txn.replaced_commits.len());
        let ends = self.marker_ends.iter().map(|it| it.topic.len() + PARTITION_OVERHEAD_BYTES);
        let lists_bytes =
            partitions.unwrap_or(0) + ends.sum::<usize>() + commit_count * REPLACED_COMMIT_BYTES;
        RECORD_OVERHEAD_BYTES + self.transactional_id.len() + lists_bytes
    }
}

impl Record for TxnRecord {
    fn encode(&self) -> JournalRecord {
        let key = stored::TransactionLogKey { transactional_id: self.transactional_id.clone() };
        let value = self.value.as_deref().map(|txn| stored::TransactionLogValue {
            marker_ends: self.marker_ends.clone(),
            ..txn.into()
        });
        expect_encoded(stored::TransactionRecord::Transaction(key, value).encode())
    }

    fn decode(record: &JournalRecord) -> Result<Option<Self>, String> {
        let Some(key) = &record.key else { return Err("the record has no key".to_owned()) };
        let decoded = stored::TransactionRecord::decode(key, record.value.as_deref());
        match decoded.map_err(|error| error.to_string())? {
            stored::TransactionRecord::Transaction(key, mut value) => {
                let marker_ends = value.as_mut().map(|it| std::mem::take(&mut it.marker_ends));
                let marker_ends = marker_ends.unwrap_or_default();
                let value = value.map(TxnMetadata::try_from).transpose()?.map(Arc::new);
                Ok(Some(Self { transactional_id: key.transactional_id, value, marker_ends }))
            }
            stored::TransactionRecord::Unknown { .. } => Ok(None),
        }
    }
}

impl From<&TxnMetadata> for stored::TransactionLogValue {
    fn from(txn: &TxnMetadata) -> Self {
        let topics =
            partitions_by_topic(&txn.partitions).into_iter().map(|(topic, partition_ids)| {
                stored::PartitionsSchema { topic: topic.clone(), partition_ids }
            });
        // Kafka writes a null partition list in the Empty state.
        let has_list = txn.state != TxnState::Empty;
        Self {
            producer_id: txn.producer.id.0,
            previous_producer_id: txn.previous_producer_id.0,
            next_producer_id: txn.next_producer_id.0,
            producer_epoch: txn.producer.epoch.0,
            transaction_timeout_ms: txn.timeout_ms,
            transaction_status: txn.state as i8,
            transaction_partitions: has_list.then(|| topics.collect()),
            transaction_last_update_timestamp_ms: txn.last_update_ms,
            transaction_start_timestamp_ms: txn.start_ms,
            client_transaction_version: txn.client_version.0,
            replaced_commits: txn.replaced_commits.clone(),
            ..Self::default()
        }
    }
}

impl TryFrom<stored::TransactionLogValue> for TxnMetadata {
    type Error = String;

    fn try_from(value: stored::TransactionLogValue) -> Result<Self, String> {
        let number = value.transaction_status;
        let state = TxnState::from_number(number);
        let mut partitions = OrdSet::new();
        for topic in value.transaction_partitions.unwrap_or_default() {
            let name = &topic.topic;
            let indexes = topic.partition_ids.into_iter();
            partitions.extend(indexes.map(|index| TopicPartition::new(name.clone(), index)));
        }
        Ok(Self {
            producer: ProducerIdAndEpoch::new(value.producer_id, value.producer_epoch),
            previous_producer_id: ProducerId(value.previous_producer_id),
            next_producer_id: ProducerId(value.next_producer_id),
            timeout_ms: value.transaction_timeout_ms,
            state: state.ok_or_else(|| format!("unknown transaction state {number}"))?,
            partitions,
            start_ms: value.transaction_start_timestamp_ms,
            last_update_ms: value.transaction_last_update_timestamp_ms,
            client_version: TransactionVersion(value.client_transaction_version),
            replaced_commits: value.replaced_commits,
        })
    }
}
