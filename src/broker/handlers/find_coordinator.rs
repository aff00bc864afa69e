//! FindCoordinator (key 10): finds the broker that coordinates a group or a transactional id. v4
//! batches keys (KIP-699); v6 adds share groups (KIP-932).

use super::{Call, Handler};
use crate::auto_create;
use crate::convert::wire_str;
use crate::error_mapping::INVALID_REQUEST_MESSAGE;
use crate::{Broker, Role};
use ottla_base::common::BrokerId;
use ottla_metadata::{GROUP_TOPIC, TXN_TOPIC};
use ottla_protocol::StrBytes;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::find_coordinator_response::Coordinator;
use ottla_protocol::messages::{self, FindCoordinatorRequest, FindCoordinatorResponse};

pub const KEY_TYPE_GROUP: i8 = 0;
pub const KEY_TYPE_TRANSACTION: i8 = 1;
const KEY_TYPE_SHARE: i8 = 2;

/// Earlier versions name a single key.
pub const FIRST_BATCHED_VERSION: i16 = 4;

pub struct Api;

struct CoordinatorEndpoint {
    id: BrokerId,
    host: StrBytes,
    port: i32,
}

impl Handler for Api {
    type Request = FindCoordinatorRequest;

    async fn handle(
        broker: &Broker,
        call: &Call<FindCoordinatorRequest>,
    ) -> FindCoordinatorResponse {
        let request = &call.request;
        let version = call.header.version;
        if let Some(topic) = internal_topic(request.key_type)
            && (version < FIRST_BATCHED_VERSION || !request.coordinator_keys.is_empty())
        {
            auto_create::ensure_internal_topic(broker, topic).await;
        }
        if version < FIRST_BATCHED_VERSION {
            let result = find_coordinator(broker, call, &request.key);
            return single_key_response(result, version);
        }
        let mut coordinators = Vec::with_capacity(request.coordinator_keys.len());
        for key in &request.coordinator_keys {
            let result = find_coordinator(broker, call, key);
            // Kafka sends an error message only for an unknown key type.
            let is_known_type =
                matches!(request.key_type, KEY_TYPE_GROUP | KEY_TYPE_TRANSACTION | KEY_TYPE_SHARE);
            coordinators.push(coordinator_entry(key, result, is_known_type));
        }
        FindCoordinatorResponse::default().with_coordinators(coordinators)
    }
}

/// The topic whose leaders are the coordinators for `key_type`.
fn internal_topic(key_type: i8) -> Option<&'static str> {
    match key_type {
        KEY_TYPE_GROUP => Some(GROUP_TOPIC),
        KEY_TYPE_TRANSACTION => Some(TXN_TOPIC),
        _ => None,
    }
}

fn find_coordinator(
    broker: &Broker,
    call: &Call<FindCoordinatorRequest>,
    key: &str,
) -> Result<CoordinatorEndpoint, ErrorCode> {
    let name = internal_topic(call.request.key_type).ok_or(ErrorCode::InvalidRequest)?;
    let image = broker.image();
    let partition = match call.request.key_type {
        KEY_TYPE_TRANSACTION => broker.txns.coordinator_partition(key),
        _ => broker.groups.coordinator_partition(key),
    };
    let topic = image.topic(name);
    let leader = topic.and_then(|topic| topic.partition(partition)).and_then(|p| p.leader);
    let node = leader.and_then(|leader| image.broker(leader)).filter(|node| !node.is_fenced);
    let endpoint =
        node.and_then(|node| broker.endpoint_for(&call.listener, node.id, &node.endpoints));
    match (leader, endpoint) {
        (Some(id), Some(endpoint)) => Ok(CoordinatorEndpoint {
            id,
            host: wire_str(&endpoint.host),
            port: i32::from(endpoint.port),
        }),
        _ => Err(ErrorCode::CoordinatorNotAvailable),
    }
}

fn single_key_response(
    result: Result<CoordinatorEndpoint, ErrorCode>,
    version: i16,
) -> FindCoordinatorResponse {
    let response = FindCoordinatorResponse::default();
    match result {
        Ok(endpoint) => response
            .with_error_message(Some(wire_str("NONE")).filter(|_| version >= 1))
            .with_node_id(messages::BrokerId(endpoint.id.0))
            .with_host(endpoint.host)
            .with_port(endpoint.port),
        Err(code) => {
            let message = error_message(code);
            response
                .with_error_code(code as i16)
                .with_error_message(Some(message).filter(|_| version >= 1))
                .with_node_id(messages::BrokerId(-1))
                .with_port(-1)
        }
    }
}

fn coordinator_entry(
    key: &StrBytes,
    result: Result<CoordinatorEndpoint, ErrorCode>,
    is_known_type: bool,
) -> Coordinator {
    let coordinator = Coordinator::default().with_key(key.clone());
    match result {
        Ok(endpoint) => coordinator
            .with_node_id(messages::BrokerId(endpoint.id.0))
            .with_host(endpoint.host)
            .with_port(endpoint.port)
            .with_error_message(Some(wire_str(""))),
        Err(code) => coordinator
            .with_error_code(code as i16)
            .with_error_message(Some(if is_known_type {
                wire_str("")
            } else {
                error_message(code)
            }))
            .with_node_id(messages::BrokerId(-1))
            .with_port(-1),
    }
}

fn error_message(code: ErrorCode) -> StrBytes {
    wire_str(match code {
        ErrorCode::CoordinatorNotAvailable => "The coordinator is not available.",
        _ => INVALID_REQUEST_MESSAGE,
    })
}
