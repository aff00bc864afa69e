//! TxnOffsetCommit (key 28): stores offsets that take effect when the transaction commits (KIP-98).
//! v3 identifies the member (KIP-447), v5 adds the offsets partition to the transaction (KIP-890),
//! v6 has topic ids (KIP-1319).

use super::{Call, Handler};
use crate::Broker;
use crate::convert::{arc_str, optional_arc_str, wire_str};
use crate::error_mapping;
use crate::transactions::enrollment::{
    EnrollmentTarget, PartitionEnrollment, TransactionalWriter, enroll_partitions,
};
use ottla_base::common::{ProducerEpoch, ProducerId, TopicId};
use ottla_coordinator::group::{
    OffsetCommitParams, OffsetCommitPartition, OffsetCommitTopic, OffsetTopicResult,
    OffsetTransaction,
};
use ottla_coordinator::txn::{ProducerIdAndEpoch, RetriableTxnError, TxnCoordinatorError};
use ottla_metadata::GROUP_TOPIC;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::transactions::{
    TxnOffsetCommitRequestTopic, TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use ottla_protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};

impl Handler for TxnOffsetCommitRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        let version = call.header.version;
        let mut params = OffsetCommitParams {
            group_id: arc_str(&request.group_id),
            generation_id: request.generation_id_or_member_epoch,
            member_id: arc_str(&request.member_id),
            group_instance_id: optional_arc_str(request.group_instance_id.as_ref()),
            retention_ms: None,
            supports_group_not_found: version >= 6,
            by_topic_id: version >= 6,
            topics: request.topics.iter().map(to_commit_topic).collect(),
            transaction: None,
        };
        broker.lower_late_commits(&mut params);
        let outcomes = broker
            .groups
            .commit_in_transaction(params, enroll_offsets_partition(broker, request, version));
        let topics = outcomes.await.iter().map(|topic| topic_response(topic, version)).collect();
        TxnOffsetCommitResponse::default().with_topics(topics)
    }
}

/// Adds the group's partition of `__consumer_offsets` to the transaction, or verifies that the
/// client did.
async fn enroll_offsets_partition(
    broker: &Broker,
    request: &TxnOffsetCommitRequest,
    version: i16,
) -> Result<OffsetTransaction, TxnCoordinatorError> {
    let index = broker.groups.coordinator_partition(&request.group_id);
    let partition = broker
        .replicas
        .topics
        .partition(GROUP_TOPIC, index)
        .ok_or(RetriableTxnError::NotCoordinator)?;
    let producer_id = ProducerId(request.producer_id);
    let producer_epoch = ProducerEpoch(request.producer_epoch);
    let writer = TransactionalWriter {
        transactional_id: arc_str(&request.transactional_id),
        producer: ProducerIdAndEpoch { id: producer_id, epoch: producer_epoch },
        enrollment: PartitionEnrollment::for_offset_commit(version),
    };
    let results =
        enroll_partitions(broker, &writer, &[EnrollmentTarget { partition, base_sequence: -1 }])
            .await;
    let guard =
        results.into_iter().next().unwrap_or(Err(RetriableTxnError::NotCoordinator.into()))?;
    Ok(OffsetTransaction { producer_id, producer_epoch, guard })
}

fn to_commit_topic(topic: &TxnOffsetCommitRequestTopic) -> OffsetCommitTopic {
    let partitions = topic.partitions.iter().map(|partition| OffsetCommitPartition {
        partition: partition.partition_index,
        offset: partition.committed_offset,
        leader_epoch: partition.committed_leader_epoch,
        metadata: optional_arc_str(partition.committed_metadata.as_ref()),
    });
    let id = TopicId(topic.topic_id);
    let name = arc_str(&topic.name);
    OffsetCommitTopic { id, name, partitions: partitions.collect() }
}

fn topic_response(topic: &OffsetTopicResult, version: i16) -> TxnOffsetCommitResponseTopic {
    let partitions = topic.partitions.iter().map(|(partition_index, outcome)| {
        let mut error_code = error_mapping::group_result_code(outcome);
        // Clients before 2.0 crash on COORDINATOR_LOAD_IN_PROGRESS (KAFKA-7296).
        if version < 2 && error_code == ErrorCode::CoordinatorLoadInProgress as i16 {
            error_code = ErrorCode::CoordinatorNotAvailable as i16;
        }
        TxnOffsetCommitResponsePartition::default()
            .with_partition_index(*partition_index)
            .with_error_code(error_code)
    });
    TxnOffsetCommitResponseTopic::default()
        .with_name(wire_str(&topic.name))
        .with_topic_id(topic.id.0)
        .with_partitions(partitions.collect())
}
