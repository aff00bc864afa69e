//! DescribeQuorum (key 55): who leads the metadata log, and how far its voters are (KIP-595). v1 says
//! when they were heard of (KIP-836), v2 where they are (KIP-853).

use super::{Call, Handler};
use crate::broker::Broker;
use crate::broker::border;
use crate::broker::shape::wire_str;
use crate::controller::ControllerError;
use crate::metadata::METADATA_TOPIC;
use crate::protocol::messages::describe_quorum_request::TopicData as AskedTopic;
use crate::protocol::messages::describe_quorum_response::{
    Listener, Node, PartitionData, ReplicaState, TopicData,
};
use crate::protocol::messages::{BrokerId, DescribeQuorumRequest, DescribeQuorumResponse};
use crate::security::{Access, Operation, Resource};

pub struct Api;

impl Handler for Api {
    type Request = DescribeQuorumRequest;

    fn access(_: &DescribeQuorumRequest) -> Access<'_> {
        Access::one(Resource::Cluster, Operation::Describe)
    }

    async fn handle(broker: &Broker, call: &Call<DescribeQuorumRequest>) -> DescribeQuorumResponse {
        let topics = &call.request.topics;
        let is_ours = is_metadata_partition_only(topics);
        let described = topics.iter().map(|topic| {
            let partitions = topic.partitions.iter();
            let partitions = partitions.map(|one| match is_ours {
                true => describe_metadata_partition(broker),
                false => unknown_partition(one.partition_index),
            });
            TopicData::default()
                .with_topic_name(topic.topic_name.clone())
                .with_partitions(partitions.collect())
        });
        let answer = DescribeQuorumResponse::default().with_topics(described.collect());
        if call.header.version < 2 {
            return without_error_messages(answer);
        }
        let nodes = if is_ours { vec![local_node(broker)] } else { Vec::new() };
        answer.with_error_message(Some(wire_str(""))).with_nodes(nodes)
    }
}

/// The one partition of the metadata log, and nothing else.
fn is_metadata_partition_only(topics: &[AskedTopic]) -> bool {
    let [topic] = topics else { return false };
    let [partition] = &topic.partitions[..] else { return false };
    **topic.topic_name == *METADATA_TOPIC && partition.partition_index == 0
}

fn unknown_partition(partition_index: i32) -> PartitionData {
    let unknown = ControllerError::UnknownTopic;
    PartitionData::default()
        .with_partition_index(partition_index)
        .with_error_code(border::controller_code(&unknown) as i16)
        .with_error_message(Some(wire_str(&unknown.to_string())))
}

/// v2 began to say what is wrong in words.
fn without_error_messages(mut answer: DescribeQuorumResponse) -> DescribeQuorumResponse {
    answer.error_message = None;
    for partition in answer.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.error_message = None;
    }
    answer
}

/// This node is the only voter, and its brokers are no observers of their own.
fn describe_metadata_partition(broker: &Broker) -> PartitionData {
    let now_ms = broker.env.clock.wall_ms();
    let own = ReplicaState::default()
        .with_replica_id(BrokerId(broker.id.0))
        .with_log_end_offset(broker.quorum.end_offset())
        .with_last_fetch_timestamp(now_ms)
        .with_last_caught_up_timestamp(now_ms);
    PartitionData::default()
        .with_error_message(Some(wire_str("")))
        .with_leader_id(BrokerId(broker.id.0))
        .with_leader_epoch(broker.quorum.leadership().borrow().epoch)
        .with_high_watermark(*broker.quorum.committed().borrow())
        .with_current_voters(vec![own])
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
