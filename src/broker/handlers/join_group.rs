//! JoinGroup (key 11): joins a classic group and waits for its next generation. v4 assigns the
//! member id in a first round (KIP-394), v5 adds instance ids (KIP-345), v9 `skip_assignment`
//! (KIP-814).

use super::{Call, Handler};
use crate::Broker;
use crate::convert::{arc_str, optional_arc_str, optional_wire_str, wire_str};
use crate::error_mapping;
use ottla_coordinator::group::{JoinGroupError, JoinParams, JoinProtocol, JoinResult};
use ottla_protocol::messages::join_group_response::JoinGroupResponseMember;
use ottla_protocol::messages::{JoinGroupRequest, JoinGroupResponse};

impl Handler for JoinGroupRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let version = call.header.version;
        let outcome = broker.groups.join_group(to_params(call)).await;
        match outcome {
            Ok(result) => to_response(&result, version),
            Err(rejection) => error_response(&rejection, version),
        }
    }
}

fn to_params(call: &Call<JoinGroupRequest>) -> JoinParams {
    let request = &call.request;
    let version = call.header.version;
    let protocols = request.protocols.iter().map(|protocol| JoinProtocol {
        name: arc_str(&protocol.name),
        metadata: protocol.metadata.clone(),
    });
    JoinParams {
        group_id: arc_str(&request.group_id),
        member_id: arc_str(&request.member_id),
        group_instance_id: optional_arc_str(request.group_instance_id.as_ref()),
        client_id: arc_str(call.header.client_id.as_deref().unwrap_or_default()),
        client_host: format!("/{}", call.peer.ip()).into(),
        session_timeout_ms: request.session_timeout_ms,
        rebalance_timeout_ms: rebalance_timeout_ms(request, version),
        protocol_type: arc_str(&request.protocol_type),
        protocols: protocols.collect(),
        requires_member_id: version >= 4,
        can_skip_assignment: version >= 9,
        reason: optional_arc_str(request.reason.as_ref()),
    }
}

/// v0 has no rebalance timeout and uses the session timeout instead.
fn rebalance_timeout_ms(request: &JoinGroupRequest, version: i16) -> i32 {
    match version {
        0 => request.session_timeout_ms,
        _ => request.rebalance_timeout_ms,
    }
}

fn to_response(result: &JoinResult, version: i16) -> JoinGroupResponse {
    let members = result.members.iter().map(|member| {
        JoinGroupResponseMember::default()
            .with_member_id(wire_str(&member.member_id))
            .with_group_instance_id(optional_wire_str(member.group_instance_id.as_ref()))
            .with_metadata(member.metadata.clone())
    });
    let protocol_type = optional_wire_str(result.protocol_type.as_ref()).filter(|_| version >= 7);
    JoinGroupResponse::default()
        .with_generation_id(result.generation_id)
        .with_protocol_type(protocol_type)
        .with_protocol_name(optional_wire_str(result.protocol_name.as_ref()))
        .with_leader(wire_str(&result.leader))
        .with_skip_assignment(result.skip_assignment)
        .with_member_id(wire_str(&result.member_id))
        .with_members(members.collect())
}

fn error_response(rejection: &JoinGroupError, version: i16) -> JoinGroupResponse {
    JoinGroupResponse::default()
        .with_error_code(error_mapping::group_code(&rejection.error) as i16)
        .with_protocol_name(if version >= 7 { None } else { Some(wire_str("")) })
        .with_member_id(wire_str(&rejection.member_id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_0_uses_the_session_timeout_as_rebalance_timeout() {
        let request = JoinGroupRequest::default().with_session_timeout_ms(6_000);
        // The codec decodes a field that the version lacks as -1.
        let v0 = request.clone().with_rebalance_timeout_ms(-1);
        assert_eq!(rebalance_timeout_ms(&v0, 0), 6_000);
        assert_eq!(rebalance_timeout_ms(&request.with_rebalance_timeout_ms(9_000), 1), 9_000);
    }
}
