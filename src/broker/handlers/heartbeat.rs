//! Heartbeat (key 12): keeps a classic member in its group. v3 adds instance ids (KIP-345).

use super::{Call, Handler};
use crate::Broker;
use crate::convert::{arc_str, optional_arc_str};
use crate::error_mapping;
use ottla_coordinator::group::HeartbeatParams;
use ottla_protocol::messages::{HeartbeatRequest, HeartbeatResponse};

impl Handler for HeartbeatRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        let outcome = broker.groups.heartbeat(HeartbeatParams {
            group_id: arc_str(&request.group_id),
            generation_id: request.generation_id,
            member_id: arc_str(&request.member_id),
            group_instance_id: optional_arc_str(request.group_instance_id.as_ref()),
        });
        HeartbeatResponse::default()
            .with_error_code(error_mapping::group_result_code(&outcome.await))
    }
}
