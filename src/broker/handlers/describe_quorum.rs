//! DescribeQuorum (key 55): describes the metadata log's leader and the progress of its voters and
//! observers (KIP-595). v1 adds their fetch timestamps (KIP-836), v2 their directory ids and
//! endpoints (KIP-853).

use uuid::Uuid;

use super::{Call, Handler};
use crate::convert::wire_str;
use crate::forwarding::ForwardedHandler;
use crate::{ControllerApis, error_mapping, voters};
use ottla_base::common::{NO_OFFSET, Offset};
use ottla_controller::ControllerError;
use ottla_metadata::METADATA_TOPIC;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::describe_quorum_request::TopicData as RequestedTopic;
use ottla_protocol::messages::describe_quorum_response::{
    Listener, Node, PartitionData, ReplicaState, TopicData,
};
use ottla_protocol::messages::{BrokerId, DescribeQuorumRequest, DescribeQuorumResponse};
use ottla_quorum::{QuorumDescription, ReplicaDescription};

impl Handler<ControllerApis> for DescribeQuorumRequest {
    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        let topics = &call.request.topics;
        let version = call.header.version;
        let quorum = is_metadata_partition_only(topics).then(|| controller.quorum.describe());
        let described = topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|partition| match &quorum {
                Some(quorum) if quorum.is_leader => describe_log(controller, quorum, version),
                Some(_) => not_leader(),
                None => unknown_partition(partition.partition_index),
            });
            TopicData::default()
                .with_topic_name(topic.topic_name.clone())
                .with_partitions(partitions.collect())
        });
        let response = DescribeQuorumResponse::default().with_topics(described.collect());
        if version < 2 {
            return without_error_messages(response);
        }
        let voters = quorum.iter().filter(|quorum| quorum.is_leader).flat_map(|it| &it.voters);
        let nodes = voters.map(|voter| voter_node(controller, voter));
        response.with_error_message(Some(wire_str(""))).with_nodes(nodes.collect())
    }
}

impl ForwardedHandler for DescribeQuorumRequest {
    fn error_response(_: &Call<Self>, code: ErrorCode) -> Self::Response {
        DescribeQuorumResponse::default().with_error_code(code as i16).with_error_message(None)
    }

    /// A broker that lags behind must still be able to report that.
    fn metadata_offset(_: &ControllerApis) -> Offset {
        NO_OFFSET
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

fn not_leader() -> PartitionData {
    let message = "For requests intended only for the leader, this error indicates that the broker \
                   is not the current leader. For requests intended for any replica, this error \
                   indicates that the broker is not a replica of the topic partition.";
    PartitionData::default()
        .with_error_code(ErrorCode::NotLeaderOrFollower as i16)
        .with_error_message(Some(wire_str(message)))
}

/// The broker of a combined node is not listed as a separate observer.
fn describe_log(
    controller: &ControllerApis,
    quorum: &QuorumDescription,
    version: i16,
) -> PartitionData {
    let has_directory_ids = version >= 2 && !is_single_node(controller, quorum);
    let replica_state = |replica: &ReplicaDescription| {
        let directory_id = if has_directory_ids { replica.key.directory_id } else { Uuid::nil() };
        ReplicaState::default()
            .with_replica_id(BrokerId(replica.key.node_id))
            .with_replica_directory_id(directory_id)
            .with_log_end_offset(replica.end_offset)
            .with_last_fetch_timestamp(replica.last_fetch_ms)
            .with_last_caught_up_timestamp(replica.last_caught_up_ms)
    };
    PartitionData::default()
        .with_error_message(Some(wire_str("")))
        .with_leader_id(BrokerId(controller.id.0))
        .with_leader_epoch(quorum.epoch)
        .with_high_watermark(quorum.high_watermark)
        .with_current_voters(quorum.voters.iter().map(replica_state).collect())
        .with_observers(quorum.observers.iter().map(replica_state).collect())
}

/// A node on its own answers like Kafka's with a static voter, which has no directory id. Otherwise
/// the ids are shown, because RemoveRaftVoter needs them.
fn is_single_node(controller: &ControllerApis, quorum: &QuorumDescription) -> bool {
    let config = controller.config.load();
    quorum.voters.len() + quorum.observers.len() == 1
        && config.node.has_broker_role()
        && config.node.controller_quorum_bootstrap_servers.is_empty()
}

fn voter_node(controller: &ControllerApis, voter: &ReplicaDescription) -> Node {
    let listeners = voters::endpoints(controller, voter).into_iter().map(|endpoint| {
        Listener::default()
            .with_name(wire_str(&endpoint.name))
            .with_host(wire_str(&endpoint.host))
            .with_port(endpoint.port)
    });
    Node::default().with_node_id(BrokerId(voter.key.node_id)).with_listeners(listeners.collect())
}
