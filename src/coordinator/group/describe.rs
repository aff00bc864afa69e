//! Decides DescribeGroups (classic groups only) and ListGroups (all group types).

use super::classic::{ClassicGroup, ClassicGroups, ClassicMember};
use super::decider::{GroupDecider, GroupRequest};
use super::error::{GroupClientError, GroupError, group_not_found};
use super::state::{GroupMetadata, StoredGroup};
use super::types::{
    CLASSIC_TYPE, ClassicGroupDescription, ClassicGroupState, ClassicMemberDescription, GroupId,
    GroupListing, ListGroupsParams,
};

impl ListGroupsParams {
    fn matches(&self, group: &GroupListing) -> bool {
        let allows = |names: &[String], name: &str| {
            names.is_empty() || names.iter().any(|allowed| allowed.eq_ignore_ascii_case(name))
        };
        allows(&self.types, group.group_type) && allows(&self.states, group.state)
    }
}

/// Lists the matching groups of a shard, ordered by id.
impl GroupRequest for ListGroupsParams {
    type Response = Vec<GroupListing>;

    fn handle(self, decider: &mut GroupDecider<'_>, groups: &mut ClassicGroups) -> Self::Response {
        let states = self.states.iter().map(|state| state.trim().to_owned()).collect();
        let filter = Self { states, ..self };
        let listings = decider.state.groups_from(GroupId::default()).map(|(id, stored)| {
            let (protocol_type, state, group_type) = match (groups.get(id), stored) {
                (_, StoredGroup::Modern(group)) => {
                    let name = group.group_type().name();
                    (Some(name.into()), group.state(), name)
                }
                (Some(group), _) => (group.protocol_type.clone(), group.state.name(), CLASSIC_TYPE),
                (None, StoredGroup::Classic(metadata)) => {
                    (metadata.protocol_type.clone(), ClassicGroupState::Empty.name(), CLASSIC_TYPE)
                }
            };
            let group_id = id.clone();
            let protocol_type = protocol_type.unwrap_or_default();
            GroupListing { group_id, protocol_type, state, group_type }
        });
        listings.filter(|group| filter.matches(group)).collect()
    }
}

/// Describes one group of a DescribeGroups request.
#[derive(Debug)]
pub struct DescribeClassicGroup {
    pub group_id: GroupId,
}

impl GroupRequest for DescribeClassicGroup {
    type Response = Result<ClassicGroupDescription, GroupError>;

    fn handle(self, decider: &mut GroupDecider<'_>, groups: &mut ClassicGroups) -> Self::Response {
        let id = &self.group_id;
        match (groups.get(id), decider.state.classic_metadata(id)) {
            (Some(group), _) => Ok(describe_loaded_group(group)),
            (None, Some(metadata)) => Ok(describe_empty_group(metadata)),
            (None, None) if decider.state.has_group(id) => {
                Err(GroupClientError::NotClassic(id.to_string()).into())
            }
            (None, None) => Err(group_not_found(id)),
        }
    }
}

fn describe_empty_group(metadata: &GroupMetadata) -> ClassicGroupDescription {
    ClassicGroupDescription {
        state: ClassicGroupState::Empty,
        protocol_type: metadata.protocol_type.clone().unwrap_or_default(),
        protocol_data: "".into(),
        members: Vec::new(),
    }
}

/// The protocol and the member metadata are only reported while the group is stable; during a
/// rebalance they may still change.
fn describe_loaded_group(group: &ClassicGroup) -> ClassicGroupDescription {
    let protocol = match group.state {
        ClassicGroupState::Stable => group.protocol_name.clone(),
        _ => None,
    };
    let describe = |member: &ClassicMember| ClassicMemberDescription {
        member_id: member.id.clone(),
        group_instance_id: member.group_instance_id.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        metadata: protocol.as_deref().map(|name| member.metadata(name)).unwrap_or_default(),
        assignment: member.assignment.clone(),
    };
    ClassicGroupDescription {
        state: group.state,
        protocol_type: group.protocol_type.clone().unwrap_or_default(),
        members: group.members.values().map(describe).collect(),
        protocol_data: protocol.clone().unwrap_or_default(),
    }
}
