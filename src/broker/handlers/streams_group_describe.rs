//! StreamsGroupDescribe (key 89): describes a streams group's topology, members and tasks
//! (KIP-1071). v1 adds the topology's processors (KIP-1331) and the assignor (KIP-1357).

use bytes::BytesMut;

use super::{Call, Handler};
use crate::Broker;
use crate::convert::{GROUP_OPERATIONS, authorized_operations, optional_arc_str};
use crate::error_mapping::{Outcome, group_code};
use crate::group_errors::error_message;
use crate::repeats::RepeatBudget;
use ottla_coordinator::group::streams::StreamsGroupDescription;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::streams_group_describe::DescribedGroup;
use ottla_protocol::messages::{StreamsGroupDescribeRequest, StreamsGroupDescribeResponse};
use ottla_protocol::wire::MessageCodec;

const DESCRIPTION_NOT_REQUESTED: i8 = 0;
const DESCRIPTION_NOT_STORED: i8 = 1;
const DESCRIPTION_AVAILABLE: i8 = 3;
/// About how much larger a description's many short lists are in memory than on the wire.
const MEMORY_BYTES_PER_WIRE_BYTE: usize = 8;

impl Handler for StreamsGroupDescribeRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let failure = |code: i16| DescribedGroup::default().with_error_code(code);
        let mut groups = Vec::new();
        let mut budget = RepeatBudget::default();
        for id in &call.request.group_ids {
            let group = if !broker.has_streams_groups() {
                failure(ErrorCode::UnsupportedVersion as i16)
            } else if let Err(Outcome { code, message }) = budget.admit(&id) {
                failure(code).with_error_message(optional_arc_str(message.as_ref()))
            } else {
                let group = match broker.groups.describe_streams_group(id).await {
                    Ok(description) => described_group(&call.request, description),
                    Err(error) => {
                        failure(group_code(&error) as i16).with_error_message(error_message(&error))
                    }
                };
                let bytes = heap_bytes(&group, call.header.version);
                budget.charge(id, group, bytes)
            };
            groups.push(group.with_group_id(id.clone()));
        }
        Self::Response::default().with_groups(groups)
    }
}

fn described_group(
    request: &StreamsGroupDescribeRequest,
    group: StreamsGroupDescription,
) -> DescribedGroup {
    let (topology_description_status, topology_description) =
        match group.topology_description.as_deref() {
            _ if !request.include_topology_description => (DESCRIPTION_NOT_REQUESTED, None),
            Some(description) => (DESCRIPTION_AVAILABLE, Some(description.clone())),
            None => (DESCRIPTION_NOT_STORED, None),
        };
    let operations = authorized_operations(request.include_authorized_operations, GROUP_OPERATIONS);
    DescribedGroup {
        group_state: group.state.into(),
        group_epoch: group.epoch,
        assignment_epoch: group.target_epoch,
        topology: Some(group.topology),
        members: group.members,
        authorized_operations: operations,
        topology_description,
        topology_description_status,
        assignor_name: Some(group.assignor.into()),
        ..Default::default()
    }
}

fn heap_bytes(group: &DescribedGroup, version: i16) -> usize {
    let response = StreamsGroupDescribeResponse::default().with_groups(vec![group.clone()]);
    let mut bytes = BytesMut::new();
    // A failure is reported when the whole response is encoded.
    _ = response.encode(&mut bytes, version);
    bytes.len() * MEMORY_BYTES_PER_WIRE_BYTE
}
