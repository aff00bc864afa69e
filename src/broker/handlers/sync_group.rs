//! SyncGroup (key 14): the leader of a classic group submits the assignment, and each member
//! receives its part. v5 adds the protocol type and name, which must match the group's (KIP-559).

use super::{Call, Handler};
use crate::Broker;
use crate::convert::{arc_str, optional_arc_str, optional_wire_str};
use crate::error_mapping;
use ottla_coordinator::group::{GroupClientError, SyncParams};
use ottla_protocol::messages::{SyncGroupRequest, SyncGroupResponse};

impl Handler for SyncGroupRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        let names = (&request.protocol_type, &request.protocol_name);
        if call.header.version >= 5 && matches!(names, (None, _) | (_, None)) {
            let code = error_mapping::group_code(&GroupClientError::InconsistentProtocol.into());
            return SyncGroupResponse::default().with_error_code(code as i16);
        }
        match broker.groups.sync_group(to_params(request)).await {
            Ok(synced) => SyncGroupResponse::default()
                .with_protocol_type(optional_wire_str(synced.protocol_type.as_ref()))
                .with_protocol_name(optional_wire_str(synced.protocol_name.as_ref()))
                .with_assignment(synced.assignment),
            Err(error) => SyncGroupResponse::default()
                .with_error_code(error_mapping::group_code(&error) as i16),
        }
    }
}

fn to_params(request: &SyncGroupRequest) -> SyncParams {
    let assignments = request.assignments.iter();
    SyncParams {
        group_id: arc_str(&request.group_id),
        generation_id: request.generation_id,
        member_id: arc_str(&request.member_id),
        group_instance_id: optional_arc_str(request.group_instance_id.as_ref()),
        protocol_type: optional_arc_str(request.protocol_type.as_ref()),
        protocol_name: optional_arc_str(request.protocol_name.as_ref()),
        assignments: assignments.map(|a| (arc_str(&a.member_id), a.assignment.clone())).collect(),
    }
}
