//! AddPartitionsToTxn (key 24): partitions become part of a transaction (KIP-98). From v4 on it is
//! a broker that asks, for several transactions at once, and whether they are (KIP-890).

use std::collections::BTreeSet;

use super::{Call, Handler};
use crate::broker::Broker;
use crate::broker::border;
use crate::broker::mentions::last_by_partition;
use crate::broker::shape::shared;
use crate::common::TopicPartition;
use crate::coordinator::txn::{AddPartitionsParams, TransactionVersion, ProducerIdAndEpoch, TxnCoordinatorError, VerifyPartitionsParams};
use crate::metadata::is_internal_topic;
use crate::protocol::error::ErrorCode;
use crate::protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use crate::protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use crate::protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use crate::security::{Access, Operation, Resource};

/// The first version that brokers send.
const OF_BROKERS: i16 = 4;

pub struct Api;

impl Handler for Api {
    type Request = AddPartitionsToTxnRequest;

    fn access(request: &AddPartitionsToTxnRequest) -> Access<'_> {
        if !request.transactions.is_empty() {
            return Access::one(Resource::Cluster, Operation::ClusterAction);
        }
        let id = Resource::TransactionalId(&request.v3_and_below_transactional_id);
        let topics = request.v3_and_below_topics.iter().map(|topic| Resource::Topic(&topic.name));
        Access::each([id].into_iter().chain(topics), Operation::Write)
    }

    async fn handle(
        broker: &Broker,
        call: &Call<AddPartitionsToTxnRequest>,
    ) -> AddPartitionsToTxnResponse {
        let (request, version) = (&call.request, call.header.version);
        let response = AddPartitionsToTxnResponse::default();
        if version < OF_BROKERS {
            let only = AddPartitionsToTxnTransaction::default()
                .with_transactional_id(request.v3_and_below_transactional_id.clone())
                .with_producer_id(request.v3_and_below_producer_id)
                .with_producer_epoch(request.v3_and_below_producer_epoch)
                .with_topics(request.v3_and_below_topics.clone());
            let results = one(broker, &only, version).await;
            return response.with_results_by_topic_v3_and_below(results);
        }
        let mut results = Vec::with_capacity(request.transactions.len());
        for transaction in &request.transactions {
            let result = AddPartitionsToTxnResult::default()
                .with_transactional_id(transaction.transactional_id.clone())
                .with_topic_results(one(broker, transaction, version).await);
            results.push(result);
        }
        response.with_results_by_transaction(results)
    }
}

type Results = Vec<AddPartitionsToTxnTopicResult>;

/// All partitions of a transaction or none.
async fn one(
    broker: &Broker,
    transaction: &AddPartitionsToTxnTransaction,
    version: i16,
) -> Results {
    let topics = &transaction.topics;
    let image = broker.image();
    let refusal = |partition: &TopicPartition| {
        if version < OF_BROKERS && is_internal_topic(&partition.topic) {
            return Some(ErrorCode::TopicAuthorizationFailed);
        }
        let topic = image.topic(&partition.topic);
        let is_there = topic.is_some_and(|topic| topic.partition(partition.partition).is_some());
        (!is_there).then_some(ErrorCode::UnknownTopicOrPartition)
    };
    if topics.iter().flat_map(named).any(|partition| refusal(&partition).is_some()) {
        let rest = ErrorCode::OperationNotAttempted;
        return shape(&distinct(topics), |partition| refusal(&partition).unwrap_or(rest));
    }
    let outcome = match transaction.verify_only {
        true => verify(broker, transaction).await.map(Some),
        false => add(broker, transaction, version).await.map(|()| None),
    };
    match outcome {
        Ok(None) => shape(topics, |_| ErrorCode::None),
        Ok(Some(missing)) => shape(&distinct(topics), |one| match missing.contains(&one) {
            true => ErrorCode::TransactionAbortable,
            false => ErrorCode::None,
        }),
        Err(refusal) => {
            let code = border::txn_code_before(&refusal, version, 2);
            shape(topics, |_| code)
        }
    }
}

async fn add(
    broker: &Broker,
    transaction: &AddPartitionsToTxnTransaction,
    version: i16,
) -> Result<(), TxnCoordinatorError> {
    let is_newest = version >= OF_BROKERS;
    let ask = AddPartitionsParams {
        transactional_id: shared(&transaction.transactional_id),
        producer: ProducerIdAndEpoch::new(*transaction.producer_id, transaction.producer_epoch),
        partitions: transaction.topics.iter().flat_map(named).collect(),
        client_version: if is_newest { TransactionVersion::V2 } else { TransactionVersion::default() },
    };
    broker.txns.add_partitions(ask).await
}

/// The partitions that are not part of the transaction.
async fn verify(
    broker: &Broker,
    transaction: &AddPartitionsToTxnTransaction,
) -> Result<BTreeSet<TopicPartition>, TxnCoordinatorError> {
    let ask = VerifyPartitionsParams {
        transactional_id: shared(&transaction.transactional_id),
        producer: ProducerIdAndEpoch::new(*transaction.producer_id, transaction.producer_epoch),
        partitions: transaction.topics.iter().flat_map(named).collect(),
    };
    let verified = broker.txns.verify_partitions(ask).await?.into_iter();
    Ok(verified.filter(|(_, is_in)| !is_in).map(|(partition, _)| partition).collect())
}

fn named(topic: &AddPartitionsToTxnTopic) -> impl Iterator<Item = TopicPartition> + '_ {
    let name = shared(&topic.name);
    topic.partitions.iter().map(move |index| TopicPartition::new(name.clone(), *index))
}

/// Where partitions are judged one by one Kafka answers each once; one outcome for all of them
/// repeats the request as it came.
fn distinct(topics: &[AddPartitionsToTxnTopic]) -> Vec<AddPartitionsToTxnTopic> {
    let merged = last_by_partition(
        topics.iter().map(|topic| (&topic.name, topic.partitions.iter().map(|index| (*index, ())))),
    );
    let topics = merged.into_iter().map(|(name, partitions)| {
        AddPartitionsToTxnTopic::default()
            .with_name(name.clone())
            .with_partitions(partitions.into_keys().collect())
    });
    topics.collect()
}

fn shape(
    topics: &[AddPartitionsToTxnTopic],
    code: impl Fn(TopicPartition) -> ErrorCode,
) -> Results {
    let topics = topics.iter().map(|topic| {
        let partitions = named(topic).map(|partition| {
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
