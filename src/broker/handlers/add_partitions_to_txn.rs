//! AddPartitionsToTxn (key 24): adds partitions to a transaction (KIP-98). v4 and later are sent by
//! brokers, batch several transactions and can verify instead of add (KIP-890).

use std::collections::BTreeMap;

use super::{Call, Handler};
use crate::Broker;
use crate::convert::arc_str;
use crate::duplicates::merge_partitions;
use crate::error_mapping;
use ottla_base::common::TopicPartition;
use ottla_coordinator::txn::{
    AddPartitionsParams, ProducerIdAndEpoch, TransactionVersion, VerifyPartitionsParams,
};
use ottla_metadata::{Image, is_internal_topic};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use ottla_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use ottla_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};

/// Earlier versions are sent by producers.
pub const FIRST_BROKER_VERSION: i16 = 4;

impl Handler for AddPartitionsToTxnRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        let version = call.header.version;
        let response = AddPartitionsToTxnResponse::default();
        if version < FIRST_BROKER_VERSION {
            let transaction = AddPartitionsToTxnTransaction::default()
                .with_transactional_id(request.v3_and_below_transactional_id.clone())
                .with_producer_id(request.v3_and_below_producer_id)
                .with_producer_epoch(request.v3_and_below_producer_epoch)
                .with_topics(request.v3_and_below_topics.clone());
            let results = handle_transaction(broker, &transaction, version).await;
            return response.with_results_by_topic_v3_and_below(results);
        }
        let mut results = Vec::with_capacity(request.transactions.len());
        for transaction in &request.transactions {
            let result = AddPartitionsToTxnResult::default()
                .with_transactional_id(transaction.transactional_id.clone())
                .with_topic_results(handle_transaction(broker, transaction, version).await);
            results.push(result);
        }
        response.with_results_by_transaction(results)
    }
}

type TopicResults = Vec<AddPartitionsToTxnTopicResult>;

/// Adds or verifies the partitions of one transaction. If any is invalid, none is attempted.
async fn handle_transaction(
    broker: &Broker,
    transaction: &AddPartitionsToTxnTransaction,
    version: i16,
) -> TopicResults {
    let topics = &transaction.topics;
    let image = broker.image();
    let error_for = |partition: &TopicPartition| partition_error(&image, partition, version);
    if topics.iter().flat_map(topic_partitions).any(|partition| error_for(&partition).is_some()) {
        return topic_results(&dedup_topics(topics), |partition| {
            error_for(&partition).unwrap_or(ErrorCode::OperationNotAttempted)
        });
    }
    let transactional_id = arc_str(&transaction.transactional_id);
    let producer = ProducerIdAndEpoch::new(*transaction.producer_id, transaction.producer_epoch);
    let partitions = topics.iter().flat_map(topic_partitions);
    let to_code = |error| error_mapping::txn_code_for_version(&error, version, 2);
    if !transaction.verify_only {
        let client_version = match version {
            FIRST_BROKER_VERSION.. => TransactionVersion::V2,
            _ => TransactionVersion::default(),
        };
        let partitions = partitions.collect();
        let params = AddPartitionsParams { transactional_id, producer, partitions, client_version };
        let code = broker.txns.add_partitions(params).await.err().map_or(ErrorCode::None, to_code);
        return topic_results(topics, |_| code);
    }
    let params =
        VerifyPartitionsParams { transactional_id, producer, partitions: partitions.collect() };
    let is_enrolled = match broker.txns.verify_partitions(params).await.map_err(to_code) {
        Ok(verified) => BTreeMap::from_iter(verified),
        Err(code) => return topic_results(topics, |_| code),
    };
    topic_results(&dedup_topics(topics), |partition| match is_enrolled.get(&partition) {
        Some(false) => ErrorCode::TransactionAbortable,
        _ => ErrorCode::None,
    })
}

/// The reason why `partition` cannot be part of a transaction, if any.
pub fn partition_error(
    image: &Image,
    partition: &TopicPartition,
    version: i16,
) -> Option<ErrorCode> {
    if version < FIRST_BROKER_VERSION && is_internal_topic(&partition.topic) {
        return Some(ErrorCode::TopicAuthorizationFailed);
    }
    let topic = image.topic(&partition.topic);
    let exists = topic.is_some_and(|topic| topic.partition(partition.partition).is_some());
    (!exists).then_some(ErrorCode::UnknownTopicOrPartition)
}

fn topic_partitions(topic: &AddPartitionsToTxnTopic) -> impl Iterator<Item = TopicPartition> + '_ {
    let name = arc_str(&topic.name);
    topic.partitions.iter().map(move |index| TopicPartition::new(name.clone(), *index))
}

/// Kafka lists each partition once when the partitions have individual results. When all share one
/// result, it mirrors the request, duplicates included.
pub fn dedup_topics(topics: &[AddPartitionsToTxnTopic]) -> Vec<AddPartitionsToTxnTopic> {
    merge_partitions(topics.to_vec(), |it| it.name.clone(), |it| &mut it.partitions, |index| *index)
}

pub fn topic_results(
    topics: &[AddPartitionsToTxnTopic],
    code: impl Fn(TopicPartition) -> ErrorCode,
) -> TopicResults {
    let topics = topics.iter().map(|topic| {
        let partitions = topic_partitions(topic).map(|partition| {
            AddPartitionsToTxnPartitionResult::default()
                .with_partition_index(partition.partition)
                .with_partition_error_code(code(partition) as i16)
        });
        AddPartitionsToTxnTopicResult::default()
            .with_name(topic.name.clone())
            .with_results_by_partition(partitions.collect())
    });
    topics.collect()
}
