//! DescribeQuorum (key 55): describes the metadata log's leader and the progress of its voters
//! (KIP-595). v1 adds their fetch timestamps (KIP-836), v2 their endpoints (KIP-853).

use super::{Call, Handler};
use crate::broker::Broker;
use crate::broker::convert::wire_str;
use crate::broker::error_mapping;
use crate::controller::ControllerError;
use crate::metadata::METADATA_TOPIC;
use crate::protocol::messages::describe_quorum_request::TopicData as RequestedTopic;
use crate::protocol::messages::describe_quorum_response::{
    Listener, Node, PartitionData, ReplicaState, TopicData,
};
use crate::protocol::messages::{BrokerId, DescribeQuorumRequest, DescribeQuorumResponse};

pub struct Api;

impl Handler for Api {
    type Request = DescribeQuorumRequest;

    async fn handle(broker: &Broker, call: &Call<DescribeQuorumRequest>) -> DescribeQuorumResponse {
        let topics = &call.request.topics;
        let is_metadata_log = is_metadata_partition_only(topics);
        let described = topics.iter().map(|topic| {
            let partitions = topic.partitions.iter();
            let partitions = partitions.map(|partition| match is_metadata_log {
                true => describe_metadata_partition(broker),
                false => unknown_partition(partition.partition_index),
            });
            TopicData::default()
                .with_topic_name(topic.topic_name.clone())
                .with_partitions(partitions.collect())
        });
        let response = DescribeQuorumResponse::default().with_topics(described.collect());
        if call.header.version < 2 {
            return without_error_messages(response);
        }
        let nodes = if is_metadata_log { vec![local_node(broker)] } else { Vec::new() };
        response.with_error_message(Some(wire_str(""))).with_nodes(nodes)
    }
}

/// Whether the request names exactly the single partition of the metadata log.
fn is_metadata_partition_only(topics: &[RequestedTopic]) -> bool {
    let [topic] = topics else { return false };
    let [partition] = &topic.partitions[..] else { return false };
    **topic.topic_name == *METADATA_TOPIC && partition.partition_index == 0
}

fn unknown_partition(partition_index: i32) -> PartitionData {
    let unknown = ControllerError::UnknownTopic;
    PartitionData::default()
        .with_partition_index(partition_index)
        .with_error_code(error_mapping::controller_code(&unknown) as i16)
        .with_error_message(Some(wire_str(&unknown.to_string())))
}

/// Error messages exist only since v2.
fn without_error_messages(mut response: DescribeQuorumResponse) -> DescribeQuorumResponse {
    response.error_message = None;
    for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.error_message = None;
    }
    response
}

/// This node is the only voter, and its broker role is not listed as a separate observer.
fn describe_metadata_partition(broker: &Broker) -> PartitionData {
    let now_ms = broker.env.clock.wall_ms();
    let voter = ReplicaState::default()
        .with_replica_id(BrokerId(broker.id.0))
        .with_log_end_offset(broker.quorum.end_offset())
        .with_last_fetch_timestamp(now_ms)
        .with_last_caught_up_timestamp(now_ms);
    PartitionData::default()
        .with_error_message(Some(wire_str("")))
        .with_leader_id(BrokerId(broker.id.0))
        .with_leader_epoch(broker.quorum.leadership().borrow().epoch)
        .with_high_watermark(*broker.quorum.committed().borrow())
        .with_current_voters(vec![voter])
}

fn local_node(broker: &Broker) -> Node {
    let listeners = broker.controller_endpoints.iter().map(|endpoint| {
        Listener::default()
            .with_name(wire_str(&endpoint.name))
            .with_host(wire_str(&endpoint.host))
            .with_port(endpoint.port)
    });
    Node::default().with_node_id(BrokerId(broker.id.0)).with_listeners(listeners.collect())
}
