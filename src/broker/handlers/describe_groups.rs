//! DescribeGroups (key 15): describes the state, protocol and members of classic groups. An unknown
//! group is reported as Dead, since v6 also with GROUP_ID_NOT_FOUND (KIP-1043).

use super::{Call, Handler, RepeatLimitedItem};
use crate::Broker;
use crate::convert::{
    GROUP_OPERATIONS, arc_str, authorized_operations, optional_wire_str, wire_str,
};
use crate::error_mapping;
use ottla_coordinator::group::{
    ClassicGroupDescription, ClassicGroupState, ClassicMemberDescription, GroupClientError,
    GroupError, GroupId,
};
use ottla_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use ottla_protocol::messages::{self, DescribeGroupsRequest, DescribeGroupsResponse};

impl Handler for DescribeGroupsRequest {
    fn repeat_limited_items(
        request: &DescribeGroupsRequest,
    ) -> impl Iterator<Item = RepeatLimitedItem<'_>> {
        request.groups.iter().map(|group| RepeatLimitedItem::named(group))
    }

    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let ids = call.request.groups.iter().map(|group| arc_str(group)).collect();
        let operations =
            authorized_operations(call.request.include_authorized_operations, GROUP_OPERATIONS);
        let described = broker.groups.describe_groups(ids).await;
        let groups = described.into_iter().map(|(id, outcome)| {
            let group = described_group(&id, outcome, call.header.version);
            if group.error_code == 0 { group.with_authorized_operations(operations) } else { group }
        });
        DescribeGroupsResponse::default().with_groups(groups.collect())
    }
}

fn described_group(
    id: &GroupId,
    outcome: Result<ClassicGroupDescription, GroupError>,
    version: i16,
) -> DescribedGroup {
    let group = DescribedGroup::default().with_group_id(messages::GroupId(wire_str(id)));
    match outcome {
        Ok(description) => group
            .with_group_state(wire_str(description.state.name()))
            .with_protocol_type(wire_str(&description.protocol_type))
            .with_protocol_data(wire_str(&description.protocol_data))
            .with_members(description.members.iter().map(described_member).collect()),
        Err(
            error @ GroupError::Client(
                GroupClientError::GroupNotFound(_) | GroupClientError::NotClassic(_),
            ),
        ) => {
            let group = group.with_group_state(wire_str(ClassicGroupState::DEAD));
            if version < 6 {
                return group;
            }
            group
                .with_error_code(error_mapping::group_code(&error) as i16)
                .with_error_message(Some(wire_str(&error.to_string())))
        }
        Err(error) => group.with_error_code(error_mapping::group_code(&error) as i16),
    }
}

fn described_member(member: &ClassicMemberDescription) -> DescribedGroupMember {
    DescribedGroupMember::default()
        .with_member_id(wire_str(&member.member_id))
        .with_group_instance_id(optional_wire_str(member.group_instance_id.as_ref()))
        .with_client_id(wire_str(&member.client_id))
        .with_client_host(wire_str(&member.client_host))
        .with_member_metadata(member.metadata.clone())
        .with_member_assignment(member.assignment.clone())
}
