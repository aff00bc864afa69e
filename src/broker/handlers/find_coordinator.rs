//! FindCoordinator (key 10): finds the broker that coordinates a group or a transactional id. v4
//! batches keys (KIP-699); v6 adds share groups (KIP-932).

use super::{Call, Handler};
use crate::convert::wire_str;
use crate::error_mapping::INVALID_REQUEST_MESSAGE;
use crate::{Broker, Role};
use ottla_metadata::{GROUP_TOPIC, SHARE_TOPIC, TXN_TOPIC};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::find_coordinator_response::Coordinator;
use ottla_protocol::messages::{self, FindCoordinatorRequest, FindCoordinatorResponse};
use ottla_protocol::records::share_state::SharePartitionKey;

pub const KEY_TYPE_GROUP: i8 = 0;
pub const KEY_TYPE_TRANSACTION: i8 = 1;
const KEY_TYPE_SHARE: i8 = 2;

/// Earlier versions name a single key.
pub const FIRST_BATCHED_VERSION: i16 = 4;
const FIRST_SHARE_VERSION: i16 = 6;

impl Handler for FindCoordinatorRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        let version = call.header.version;
        let is_valid =
            |key: &str| request.key_type != KEY_TYPE_SHARE || parse_share_key(key).is_some();
        if let Some(topic) = internal_topic(request.key_type, version)
            && (version < FIRST_BATCHED_VERSION
                || request.coordinator_keys.iter().any(|key| is_valid(key)))
            && let Some(reason) = broker.ensure_internal_topic(topic).await
        {
            broker.explain_code(call, ErrorCode::CoordinatorNotAvailable, &reason);
        }
        if version < FIRST_BATCHED_VERSION {
            let found = find_coordinator(broker, call, &request.key);
            let message = if found.error_code == 0 { "NONE" } else { error_message(&found) };
            return FindCoordinatorResponse::default()
                .with_error_code(found.error_code)
                .with_error_message((version >= 1).then(|| wire_str(message)))
                .with_node_id(found.node_id)
                .with_host(found.host)
                .with_port(found.port);
        }
        // Kafka sends an error message only for an unknown key type.
        let is_known_type =
            matches!(request.key_type, KEY_TYPE_GROUP | KEY_TYPE_TRANSACTION | KEY_TYPE_SHARE);
        let coordinators = request.coordinator_keys.iter().map(|key| {
            let found = find_coordinator(broker, call, key);
            let message = if is_known_type { "" } else { error_message(&found) };
            found.with_key(key.clone()).with_error_message(Some(wire_str(message)))
        });
        FindCoordinatorResponse::default().with_coordinators(coordinators.collect())
    }
}

/// The topic whose leaders are the coordinators for `key_type`.
fn internal_topic(key_type: i8, version: i16) -> Option<&'static str> {
    match key_type {
        KEY_TYPE_GROUP => Some(GROUP_TOPIC),
        KEY_TYPE_TRANSACTION => Some(TXN_TOPIC),
        KEY_TYPE_SHARE if version >= FIRST_SHARE_VERSION => Some(SHARE_TOPIC),
        _ => None,
    }
}

/// Reads `group:topicId:partition`. The group id may have colons itself.
fn parse_share_key(text: &str) -> Option<SharePartitionKey> {
    let mut parts = text.trim_end_matches(':').rsplitn(3, ':');
    let (partition, topic_id) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    let group_id = parts.next().filter(|id| !id.trim().is_empty())?.into();
    Some(SharePartitionKey { group_id, topic_id, partition })
}

fn find_coordinator(
    broker: &Broker,
    call: &Call<FindCoordinatorRequest>,
    key: &str,
) -> Coordinator {
    let Some(name) = internal_topic(call.request.key_type, call.header.version) else {
        return no_coordinator(ErrorCode::InvalidRequest as i16);
    };
    let image = broker.image();
    let partition = match call.request.key_type {
        KEY_TYPE_TRANSACTION => broker.txns.coordinator_partition(key),
        KEY_TYPE_SHARE => {
            match parse_share_key(key).map(|key| broker.share_persister.coordinator().locate(&key))
            {
                Some(Some((partition, _))) => partition,
                Some(None) => return no_coordinator(ErrorCode::CoordinatorNotAvailable as i16),
                None => return no_coordinator(ErrorCode::InvalidRequest as i16),
            }
        }
        _ => broker.groups.coordinator_partition(key),
    };
    let topic = image.topic(name);
    let leader = topic.and_then(|topic| topic.partition(partition)).and_then(|p| p.leader);
    let node = leader.and_then(|leader| image.broker(leader)).filter(|node| !node.is_fenced);
    let endpoint =
        node.and_then(|node| broker.endpoint_for(&call.listener, node.id, &node.endpoints));
    match (leader, endpoint) {
        (Some(id), Some(endpoint)) => Coordinator::default()
            .with_node_id(messages::BrokerId(id.0))
            .with_host(wire_str(&endpoint.host))
            .with_port(endpoint.port.into()),
        _ => no_coordinator(ErrorCode::CoordinatorNotAvailable as i16),
    }
}

pub fn no_coordinator(code: i16) -> Coordinator {
    Coordinator::default().with_error_code(code).with_node_id(messages::BrokerId(-1)).with_port(-1)
}

fn error_message(failure: &Coordinator) -> &'static str {
    match ErrorCode::try_from(failure.error_code) {
        Ok(ErrorCode::CoordinatorNotAvailable) => "The coordinator is not available.",
        _ => INVALID_REQUEST_MESSAGE,
    }
}
