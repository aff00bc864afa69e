//! ConsumerGroupHeartbeat (key 68): joins, stays in or leaves a consumer group, and exchanges
//! subscription and assignment (KIP-848). v1 adds regular expressions and client-generated member
//! ids (KIP-1082).

use super::{Call, Handler};
use crate::Broker;
use crate::convert::{arc_str, optional_arc_str, wire_str};
use crate::error_mapping;
use ottla_base::common::TopicId;
use ottla_coordinator::group::consumer::{ConsumerHeartbeatParams, ConsumerHeartbeatResult};
use ottla_coordinator::group::{Assignment, GroupError, RetriableGroupError};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
    consumer_group_heartbeat_response as wire,
};

impl Handler for ConsumerGroupHeartbeatRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let response = ConsumerGroupHeartbeatResponse::default();
        if !broker.has_consumer_groups() {
            return response.with_error_code(ErrorCode::UnsupportedVersion as i16);
        }
        match broker.groups.consumer_heartbeat(to_params(call)).await {
            Ok(result) => to_response(&result),
            Err(error @ GroupError::Retriable(RetriableGroupError::NotCoordinator)) => response
                .with_error_code(error_mapping::group_code(&error) as i16)
                .with_error_message(None),
            Err(error) => {
                let Self { group_id, member_epoch, .. } = &call.request;
                let code = broker.heartbeat_code(&error, group_id, *member_epoch);
                response
                    .with_error_code(code as i16)
                    .with_error_message(Some(wire_str(&error.to_string())))
            }
        }
    }
}

fn to_params(call: &Call<ConsumerGroupHeartbeatRequest>) -> ConsumerHeartbeatParams {
    let request = &call.request;
    let owned = request.topic_partitions.as_ref().map(|topics| {
        let mut owned = Assignment::new();
        for topic in topics {
            let partitions = topic.partitions.iter().copied();
            owned.entry(TopicId(topic.topic_id)).or_default().extend(partitions);
        }
        owned
    });
    let topics = request.subscribed_topic_names.as_ref();
    ConsumerHeartbeatParams {
        group_id: arc_str(&request.group_id),
        member_id: arc_str(&request.member_id),
        member_epoch: request.member_epoch,
        instance_id: optional_arc_str(request.instance_id.as_ref()),
        rack_id: optional_arc_str(request.rack_id.as_ref()),
        rebalance_timeout_ms: request.rebalance_timeout_ms,
        topics: topics.map(|names| names.iter().map(|name| arc_str(name)).collect()),
        regex: optional_arc_str(request.subscribed_topic_regex.as_ref()),
        assignor: optional_arc_str(request.server_assignor.as_ref()),
        owned,
        client: call.session.identity(call.peer),
        client_id: arc_str(call.header.client_id.as_deref().unwrap_or_default()),
        client_host: format!("/{}", call.peer.ip()).into(),
        pace: call.session.library().into(),
        requires_member_id: call.header.version >= 1,
    }
}

fn to_response(result: &ConsumerHeartbeatResult) -> ConsumerGroupHeartbeatResponse {
    let assignment = result.assignment.as_ref().map(|assignment| {
        let topics = assignment.iter().map(|(topic, partitions)| {
            wire::TopicPartitions::default()
                .with_topic_id(topic.0)
                .with_partitions(partitions.iter().copied().collect())
        });
        wire::Assignment::default().with_topic_partitions(topics.collect())
    });
    ConsumerGroupHeartbeatResponse::default()
        .with_member_id(Some(wire_str(&result.member_id)))
        .with_member_epoch(result.member_epoch)
        .with_heartbeat_interval_ms(result.heartbeat_interval_ms)
        .with_assignment(assignment)
}
