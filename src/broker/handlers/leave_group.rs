//! LeaveGroup (key 13): removes members from a classic group. Before v3 it names one member, whose
//! error is the top-level one; later versions name several, each with its own (KIP-345).

use super::{Call, Handler};
use crate::Broker;
use crate::convert::{arc_str, optional_arc_str, optional_wire_str, wire_str};
use crate::error_mapping;
use ottla_coordinator::group::{LeaveParams, LeavingMember, MemberLeaveResult};
use ottla_protocol::messages::leave_group_response::MemberResponse;
use ottla_protocol::messages::{LeaveGroupRequest, LeaveGroupResponse};

impl Handler for LeaveGroupRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let version = call.header.version;
        let outcome = broker.groups.leave_group(to_params(&call.request, version)).await;
        let response = LeaveGroupResponse::default();
        match outcome {
            Ok(results) if version < 3 => {
                let code = results
                    .first()
                    .map_or(0, |result| error_mapping::group_result_code(&result.result));
                response.with_error_code(code)
            }
            Ok(results) => response.with_members(results.iter().map(member_response).collect()),
            Err(error) => response.with_error_code(error_mapping::group_code(&error) as i16),
        }
    }
}

fn to_params(request: &LeaveGroupRequest, version: i16) -> LeaveParams {
    let members = if version < 3 {
        let member_id = arc_str(&request.member_id);
        vec![LeavingMember { member_id, group_instance_id: None, reason: None }]
    } else {
        let members = request.members.iter();
        let leaving_members = members.map(|member| LeavingMember {
            member_id: arc_str(&member.member_id),
            group_instance_id: optional_arc_str(member.group_instance_id.as_ref()),
            reason: optional_arc_str(member.reason.as_ref()),
        });
        leaving_members.collect()
    };
    LeaveParams { group_id: arc_str(&request.group_id), members }
}

fn member_response(result: &MemberLeaveResult) -> MemberResponse {
    MemberResponse::default()
        .with_member_id(wire_str(&result.member.member_id))
        .with_group_instance_id(optional_wire_str(result.member.group_instance_id.as_ref()))
        .with_error_code(error_mapping::group_result_code(&result.result))
}
