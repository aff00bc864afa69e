//! ShareGroupHeartbeat (key 76): joins, stays in or leaves a share group, and exchanges subscription
//! and assignment (KIP-932).

use super::{Call, Handler};
use crate::Broker;
use crate::convert::arc_str;
use crate::group_errors::error_message;
use ottla_coordinator::group::share::ShareHeartbeatParams;
use ottla_metadata::SHARE_TOPIC;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::share_group_heartbeat::{Assignment, TopicPartitions};
use ottla_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

/// The length of a UUID with hyphens.
const MEMBER_ID_CHARS_MAX: usize = 36;

pub fn is_valid_member_id(id: &str) -> bool {
    (1..=MEMBER_ID_CHARS_MAX).contains(&id.encode_utf16().count())
}

impl Handler for ShareGroupHeartbeatRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let (request, response) = (&call.request, ShareGroupHeartbeatResponse::default());
        if !broker.has_share_groups() {
            broker.warn_of_feature("a share consumer is refused", "share.version=2");
            return response.with_error_code(ErrorCode::UnsupportedVersion as i16);
        }
        if !is_valid_member_id(&request.member_id) {
            return response.with_error_code(ErrorCode::InvalidRequest as i16);
        }
        let params = ShareHeartbeatParams {
            group_id: request.group_id.clone(),
            member_id: request.member_id.clone(),
            member_epoch: request.member_epoch,
            rack_id: request.rack_id.clone(),
            topics: request.subscribed_topic_names.as_ref().map(|it| it.iter().cloned().collect()),
            client_id: arc_str(call.header.client_id.as_deref().unwrap_or_default()),
            client_host: format!("/{}", call.peer.ip()).into(),
            pace: call.session.library().into(),
        };
        // This comes first, because a slow creation must not use up the first member's session.
        if broker.image().topic(SHARE_TOPIC).is_none() && params.validate().is_ok() {
            broker.ensure_internal_topic(SHARE_TOPIC).await;
        }
        let result = match broker.groups.share_heartbeat(params).await {
            Ok(result) => result,
            Err(error) => {
                let code =
                    broker.heartbeat_code(&error, &request.group_id, request.member_epoch) as i16;
                return response.with_error_code(code).with_error_message(error_message(&error));
            }
        };
        let assignment = result.assignment.map(|assignment| Assignment {
            topic_partitions: Vec::from_iter(assignment.into_iter().map(|(id, partitions)| {
                TopicPartitions { topic_id: id.0, partitions: partitions.into_iter().collect() }
            })),
        });
        response
            .with_member_id(Some(result.member_id))
            .with_member_epoch(result.member_epoch)
            .with_heartbeat_interval_ms(result.heartbeat_interval_ms)
            .with_assignment(assignment)
    }
}
