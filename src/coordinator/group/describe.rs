//! DescribeGroups and ListGroups.

use super::error::GroupClientError;
use super::live::{ClassicGroup, ClassicMember};
use super::machine::{ClassicGroups, GroupAnswer, GroupDecider, group_not_found};
use super::state::{GroupMetadata, StoredGroup};
use super::subscription;
use super::types::{
    CLASSIC_TYPE, CONSUMER_TYPE, ClassicGroupDescription, ClassicGroupState,
    ClassicMemberDescription, GroupId, GroupListing, ListGroupsParams,
};

/// [`ListGroups`] made ready to compare.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ListGroupsFilter {
    /// In lower case; empty: all.
    states: Vec<String>,
    /// In lower case; empty: all.
    types: Vec<String>,
}

impl From<&ListGroupsParams> for ListGroupsFilter {
    fn from(ask: &ListGroupsParams) -> Self {
        let states = ask.states.iter().map(|state| state.trim().to_lowercase()).collect();
        let types = ask.types.iter().map(|name| name.to_lowercase()).collect();
        Self { states, types }
    }
}

impl ListGroupsFilter {
    fn matches(&self, group: &GroupListing) -> bool {
        let has = |names: &[String], name: &str| {
            names.is_empty() || names.iter().any(|of| of.eq_ignore_ascii_case(name))
        };
        has(&self.types, group.group_type) && has(&self.states, group.state)
    }
}

impl GroupDecider<'_> {
    pub fn decide_describe(&mut self, groups: &ClassicGroups, id: &GroupId) {
        let outcome = match (groups.get(id), self.state.classic_metadata(id)) {
            (Some(group), _) => Ok(describe_loaded_group(group)),
            (None, Some(metadata)) => Ok(describe_empty_group(metadata)),
            (None, None) if self.state.has_group(id) => {
                Err(GroupClientError::NotClassic(id.to_string()).into())
            }
            (None, None) => Err(group_not_found(id)),
        };
        self.respond(GroupAnswer::Describe(outcome));
    }

    /// In order of their ids.
    pub fn decide_list(&mut self, groups: &ClassicGroups, filter: &ListGroupsFilter) {
        let all = self.state.groups_from(GroupId::default()).map(|(id, kept)| {
            let (protocol_type, state, group_type) = match (groups.get(id), kept) {
                (_, StoredGroup::Consumer(group)) => (
                    Some(subscription::CONSUMER_PROTOCOL_TYPE.into()),
                    group.state(),
                    CONSUMER_TYPE,
                ),
                (_, StoredGroup::Unsupported(group)) => {
                    // Its members are gone: nobody here hears of them.
                    let name = group.type_name();
                    (Some(name.into()), ClassicGroupState::Empty.name(), name)
                }
                (Some(group), _) => (group.protocol_type.clone(), group.state.name(), CLASSIC_TYPE),
                (None, StoredGroup::Classic(metadata)) => {
                    (metadata.protocol_type.clone(), ClassicGroupState::Empty.name(), CLASSIC_TYPE)
                }
            };
            let (group_id, protocol_type) = (id.clone(), protocol_type.unwrap_or_default());
            GroupListing { group_id, protocol_type, state, group_type }
        });
        let listed = all.filter(|group| filter.matches(group)).collect();
        self.respond(GroupAnswer::List(listed));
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

/// The protocol and the members' metadata are only settled while the group is stable.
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
