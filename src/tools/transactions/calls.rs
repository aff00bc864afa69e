//! The requests that `kafka-transactions` sends to coordinators and partition replicas.

use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::describe_producers_response::ProducerState;
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::list_transactions_response::TransactionState as ListedTransaction;
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use kafka_protocol::messages::{
    DescribeProducersRequest, DescribeTransactionsRequest, InitProducerIdRequest,
    ListTransactionsRequest, WriteTxnMarkersRequest,
};

use crate::admin::{Admin, RequestTarget, single_result, str_bytes, topic_name};
use crate::{Exception, java};
use ottla_base::common::TopicPartition;
use ottla_protocol::error::ErrorCode;

/// Returns each transaction after the id of its coordinator.
pub fn list(
    admin: &mut Admin,
    request: &ListTransactionsRequest,
) -> Result<Vec<(i32, ListedTransaction)>, Exception> {
    let mut nodes = admin.cluster()?.nodes;
    let count = nodes.len();
    java::sort_in_sized_hash_order(&mut nodes, count, |node| node.id);
    let mut listings = Vec::new();
    for node in nodes {
        let response =
            admin.call_with_retries(RequestTarget::Node(node.id), request, |it| [it.error_code])?;
        Exception::check(response.error_code, None)?;
        listings.extend(response.transaction_states.into_iter().map(|it| (node.id, it)));
    }
    Ok(listings)
}

pub fn describe(admin: &mut Admin, id: &str) -> Result<TransactionState, Exception> {
    let request =
        DescribeTransactionsRequest::default().with_transactional_ids(vec![str_bytes(id).into()]);
    let response =
        admin.call_with_retries(RequestTarget::TransactionCoordinator(id), &request, |it| {
            it.transaction_states.first().map(|state| state.error_code)
        })?;
    let state = single_result(response.transaction_states)?;
    let message = (state.error_code == ErrorCode::TransactionalIdNotFound as i16).then(|| {
        format!(
            "DescribeTransactions request for transactionalId `{id}` failed because the ID could \
             not be found"
        )
    });
    Exception::check(state.error_code, message.as_deref()).map(|()| state)
}

/// Returns the transaction's partitions in Java's hash order.
pub fn partitions_of(transaction: &TransactionState) -> Vec<TopicPartition> {
    let mut partitions = Vec::from_iter(transaction.topics.iter().flat_map(|it| {
        it.partitions.iter().map(|index| TopicPartition::new(it.topic.as_str(), *index))
    }));
    java::sort_in_hash_order(&mut partitions, java::partition_hash);
    partitions
}

/// Describes a partition's producers on `broker`, or by default on the leader.
pub fn describe_producers(
    admin: &mut Admin,
    partition: &TopicPartition,
    broker: Option<i32>,
) -> Result<Vec<ProducerState>, Exception> {
    let topic = TopicRequest::default()
        .with_name(topic_name(&partition.topic))
        .with_partition_indexes(vec![partition.partition]);
    let request = DescribeProducersRequest::default().with_topics(vec![topic]);
    let response = match broker {
        Some(id) => admin.call(RequestTarget::Node(id), &request)?,
        None => admin.call_with_retries(RequestTarget::Leader(partition), &request, |it| {
            Some(it.topics.first()?.partitions.first()?.error_code)
        })?,
    };
    let result = single_result(single_result(response.topics)?.partitions)?;
    Exception::check(result.error_code, result.error_message.as_deref())?;
    Ok(result.active_producers)
}

pub fn write_marker(
    admin: &mut Admin,
    partition: &TopicPartition,
    marker: WritableTxnMarker,
) -> Result<(), Exception> {
    let topic = WritableTxnMarkerTopic::default()
        .with_name(topic_name(&partition.topic))
        .with_partition_indexes(vec![partition.partition]);
    let request =
        WriteTxnMarkersRequest::default().with_markers(vec![marker.with_topics(vec![topic])]);
    let response = admin.call_with_retries(RequestTarget::Leader(partition), &request, |it| {
        Some(it.markers.first()?.topics.first()?.partitions.first()?.error_code)
    })?;
    let topic = single_result(single_result(response.markers)?.topics)?;
    Exception::check(single_result(topic.partitions)?.error_code, None)
}

/// Bumps the producer epoch, which aborts the open transaction and fences its producer.
pub fn fence(admin: &mut Admin, id: &str) -> Result<(), Exception> {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(Some(str_bytes(id).into()))
        .with_transaction_timeout_ms(admin.timeout_ms());
    let target = RequestTarget::TransactionCoordinator(id);
    admin.change(target, &request, |it| vec![(it.error_code, None)])
}
