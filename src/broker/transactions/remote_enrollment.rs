//! Asks a coordinator on another broker to verify or add a transaction's partitions (Kafka:
//! `AddPartitionsToTxnManager`).

use std::collections::BTreeMap;

use super::enrollment::{PartitionEnrollment, TransactionalWriter};
use crate::Broker;
use crate::convert::wire_str;
use ottla_base::common::TopicPartition;
use ottla_coordinator::txn::{
    RetriableTxnError, TxnCoordinatorError, TxnError, partitions_by_topic,
};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use ottla_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};

/// The first version that may report TRANSACTION_ABORTABLE.
const VERSION: i16 = 5;

/// Returns one result per partition, in order.
pub(super) async fn enroll_remotely(
    broker: &Broker,
    writer: &TransactionalWriter,
    partitions: Vec<TopicPartition>,
) -> Vec<Result<(), TxnCoordinatorError>> {
    let error = match broker.txns.coordinator(&writer.transactional_id) {
        None => RetriableTxnError::NotAvailable,
        Some(id) if id == broker.id => RetriableTxnError::NotCoordinator,
        Some(id) => {
            match broker.txn_peers.call(id, &to_request(writer, &partitions), VERSION).await {
                Some(response) => {
                    if is_not_coordinator(&response) {
                        broker.txn_peers.disconnect(id);
                    }
                    return to_results(&response, writer.enrollment, &partitions);
                }
                None => RetriableTxnError::Unreachable,
            }
        }
    };
    vec![Err(error.into()); partitions.len()]
}

fn to_request(
    writer: &TransactionalWriter,
    partitions: &[TopicPartition],
) -> AddPartitionsToTxnRequest {
    let partitions = partitions.iter().cloned().collect();
    let topics = partitions_by_topic(&partitions).into_iter().map(|(name, indexes)| {
        AddPartitionsToTxnTopic::default().with_name(wire_str(name).into()).with_partitions(indexes)
    });
    let transaction = AddPartitionsToTxnTransaction::default()
        .with_transactional_id(wire_str(&writer.transactional_id).into())
        .with_producer_id(writer.producer.id.0.into())
        .with_producer_epoch(writer.producer.epoch.0)
        .with_verify_only(writer.enrollment != PartitionEnrollment::Implicit)
        .with_topics(topics.collect());
    AddPartitionsToTxnRequest::default().with_transactions(vec![transaction])
}

fn is_not_coordinator(response: &AddPartitionsToTxnResponse) -> bool {
    let topics = response.results_by_transaction.iter().flat_map(|txn| &txn.topic_results);
    let mut partitions = topics.flat_map(|topic| &topic.results_by_partition);
    partitions.any(|it| it.partition_error_code == ErrorCode::NotCoordinator as i16)
}

fn to_results(
    response: &AddPartitionsToTxnResponse,
    enrollment: PartitionEnrollment,
    partitions: &[TopicPartition],
) -> Vec<Result<(), TxnCoordinatorError>> {
    let mut codes = BTreeMap::new();
    for topic in response.results_by_transaction.iter().flat_map(|txn| &txn.topic_results) {
        for entry in &topic.results_by_partition {
            codes.insert((topic.name.as_str(), entry.partition_index), entry.partition_error_code);
        }
    }
    let result = |partition: &TopicPartition| {
        let code = match response.error_code {
            0 => codes.get(&(&*partition.topic, partition.partition)).copied(),
            code => Some(code),
        };
        // A partition that the response omits has not been verified.
        to_result(code.unwrap_or(ErrorCode::UnknownServerError as i16), enrollment)
    };
    partitions.iter().map(result).collect()
}

fn to_result(code: i16, enrollment: PartitionEnrollment) -> Result<(), TxnCoordinatorError> {
    ErrorCode::check(code).map_err(|error| match error {
        ErrorCode::CoordinatorLoadInProgress => RetriableTxnError::Loading.into(),
        ErrorCode::NotCoordinator => RetriableTxnError::NotCoordinator.into(),
        ErrorCode::CoordinatorNotAvailable => RetriableTxnError::NotAvailable.into(),
        // The coordinator does not know one of the partitions yet. Kafka passes both codes on, and
        // producers give up on the second.
        ErrorCode::UnknownTopicOrPartition | ErrorCode::OperationNotAttempted => {
            RetriableTxnError::Loading.into()
        }
        ErrorCode::InvalidRequest => TxnError::InvalidRequest.into(),
        ErrorCode::InvalidProducerIdMapping => TxnError::InvalidProducerIdMapping.into(),
        ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch => {
            TxnError::ProducerFenced.into()
        }
        ErrorCode::ConcurrentTransactions => TxnError::ConcurrentTransactions.into(),
        ErrorCode::TransactionAbortable => enrollment.not_enrolled_error().into(),
        // What this broker may not do is none of the client's business.
        ErrorCode::InvalidTxnState | ErrorCode::ClusterAuthorizationFailed => {
            TxnError::InvalidTxnState.into()
        }
        _ => TxnError::RemoteFailure { code }.into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error_mapping::enrollment_error;

    #[test]
    fn a_remote_coordinators_error_reaches_the_producer_as_a_code_that_it_knows() {
        use ErrorCode::*;
        #[rustfmt::skip] // columns
        let table = [
            // The coordinator's code, the version of Produce, the producer's code.
            (ProducerFenced,             12, InvalidProducerEpoch),
            (InvalidProducerIdMapping,   12, InvalidProducerIdMapping),
            (TransactionAbortable,       11, TransactionAbortable),
            (TransactionAbortable,       10, InvalidTxnState),
            (ConcurrentTransactions,     12, ConcurrentTransactions),
            (ConcurrentTransactions,     11, NotEnoughReplicas),
            (NotCoordinator,             12, NotEnoughReplicas),
            (CoordinatorLoadInProgress,  12, NotEnoughReplicas),
            (UnknownTopicOrPartition,    12, NotEnoughReplicas),
            (OperationNotAttempted,      12, NotEnoughReplicas),
            (ClusterAuthorizationFailed, 12, InvalidTxnState),
            (CorruptMessage,             12, UnknownServerError),
            // The response has no error, but no result for the partition either.
            (None,                       12, UnknownServerError),
        ];
        for (code, version, expected) in table {
            let enrollment = PartitionEnrollment::for_produce(version);
            let response = AddPartitionsToTxnResponse::default().with_error_code(code as i16);
            let results = to_results(&response, enrollment, &[TopicPartition::new("t", 0)]);
            let error = results[0].unwrap_err();
            assert_eq!(enrollment_error(&error, enrollment).code, expected, "{code} v{version}");
        }
    }
}
