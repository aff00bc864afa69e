//! AddPartitionsToTxn (key 24): adds partitions to a transaction (KIP-98). v4 and later are sent by
//! brokers, batch several transactions and can verify instead of add (KIP-890).

use std::collections::BTreeSet;

use super::{Call, Handler};
use crate::Broker;
use crate::convert::arc_str;
use crate::duplicates::merge_partitions;
use crate::error_mapping;
use ottla_base::common::TopicPartition;
use ottla_coordinator::txn::{
    AddPartitionsParams, ProducerIdAndEpoch, TransactionVersion, TxnCoordinatorError,
    VerifyPartitionsParams,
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

pub struct Api;

impl Handler for Api {
    type Request = AddPartitionsToTxnRequest;

    async fn handle(
        broker: &Broker,
        call: &Call<AddPartitionsToTxnRequest>,
    ) -> AddPartitionsToTxnResponse {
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
    let outcome = match transaction.verify_only {
        true => find_missing_partitions(broker, transaction).await.map(Some),
        false => add_partitions(broker, transaction, version).await.map(|()| None),
    };
    match outcome {
        Ok(None) => topic_results(topics, |_| ErrorCode::None),
        Ok(Some(missing)) => {
            topic_results(&dedup_topics(topics), |partition| match missing.contains(&partition) {
                true => ErrorCode::TransactionAbortable,
                false => ErrorCode::None,
            })
        }
        Err(error) => {
            let code = error_mapping::txn_code_for_version(&error, version, 2);
            topic_results(topics, |_| code)
        }
    }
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

async fn add_partitions(
    broker: &Broker,
    transaction: &AddPartitionsToTxnTransaction,
    version: i16,
) -> Result<(), TxnCoordinatorError> {
    let is_from_broker = version >= FIRST_BROKER_VERSION;
    let params = AddPartitionsParams {
        transactional_id: arc_str(&transaction.transactional_id),
        producer: ProducerIdAndEpoch::new(*transaction.producer_id, transaction.producer_epoch),
        partitions: transaction.topics.iter().flat_map(topic_partitions).collect(),
        client_version: if is_from_broker {
            TransactionVersion::V2
        } else {
            TransactionVersion::default()
        },
    };
    broker.txns.add_partitions(params).await
}

/// Returns the partitions that are not part of the transaction.
async fn find_missing_partitions(
    broker: &Broker,
    transaction: &AddPartitionsToTxnTransaction,
) -> Result<BTreeSet<TopicPartition>, TxnCoordinatorError> {
    let params = VerifyPartitionsParams {
        transactional_id: arc_str(&transaction.transactional_id),
        producer: ProducerIdAndEpoch::new(*transaction.producer_id, transaction.producer_epoch),
        partitions: transaction.topics.iter().flat_map(topic_partitions).collect(),
    };
    let verified = broker.txns.verify_partitions(params).await?.into_iter();
    Ok(verified.filter(|(_, is_enrolled)| !is_enrolled).map(|(partition, _)| partition).collect())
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
