//! OffsetCommit (key 8): stores a group's offsets. v6 adds leader epochs (KIP-320), v7 instance ids
//! (KIP-345), v10 topic ids (KIP-848).

use super::{Call, Handler};
use crate::Broker;
use crate::convert::{arc_str, optional_arc_str, wire_str};
use crate::error_mapping;
use ottla_base::common::TopicId;
use ottla_coordinator::group::{
    OffsetCommitParams, OffsetCommitPartition, OffsetCommitTopic, OffsetTopicResult,
};
use ottla_protocol::messages::offsets::{
    OffsetCommitRequestTopic, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use ottla_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};

impl Handler for OffsetCommitRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        let version = call.header.version;
        let mut params = OffsetCommitParams {
            group_id: arc_str(&request.group_id),
            generation_id: request.generation_id_or_member_epoch,
            member_id: arc_str(&request.member_id),
            group_instance_id: optional_arc_str(request.group_instance_id.as_ref()),
            retention_ms: Some(request.retention_time_ms).filter(|ms| *ms != -1),
            supports_group_not_found: version >= 9,
            by_topic_id: version >= 10,
            topics: request.topics.iter().map(to_commit_topic).collect(),
            transaction: None,
        };
        broker.lower_late_commits(&mut params);
        let outcomes = broker.groups.commit_offsets(params);
        let topics = outcomes.await.iter().map(topic_response).collect();
        OffsetCommitResponse::default().with_topics(topics)
    }
}

fn to_commit_topic(topic: &OffsetCommitRequestTopic) -> OffsetCommitTopic {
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

fn topic_response(topic: &OffsetTopicResult) -> OffsetCommitResponseTopic {
    let partitions = topic.partitions.iter().map(|(partition_index, outcome)| {
        let error_code = error_mapping::group_result_code(outcome);
        OffsetCommitResponsePartition::default()
            .with_partition_index(*partition_index)
            .with_error_code(error_code)
    });
    OffsetCommitResponseTopic::default()
        .with_name(wire_str(&topic.name))
        .with_topic_id(topic.id.0)
        .with_partitions(partitions.collect())
}
