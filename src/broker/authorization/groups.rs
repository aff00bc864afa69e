//! Authorization of the APIs for group membership and group administration.

use std::collections::HashSet;

use super::{AccessContext, AccessDecision, Authorize, take_denied};
use crate::convert::wire_str;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::consumer_group_describe_response::DescribedGroup as DescribedConsumerGroup;
use ottla_protocol::messages::delete_groups::DeletableGroupResult;
use ottla_protocol::messages::describe_groups_response::DescribedGroup;
use ottla_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, DeleteGroupsRequest,
    DescribeGroupsRequest, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest,
    ListGroupsRequest, SyncGroupRequest,
};
use ottla_security::AclOperation::{Delete, Describe, Read};
use ottla_security::Resource::{Cluster, Group, Topic};

pub(super) const HIDDEN_TOPICS_MESSAGE: &str =
    "The group has described topic(s) that the client is not authorized to describe.";

impl Authorize for JoinGroupRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let code = access.denial(Read, Group(&self.group_id));
        AccessDecision::deny_if(code, |code| {
            let protocol_name = (access.version < 7).then(|| wire_str(""));
            Self::Response::default().with_error_code(code).with_protocol_name(protocol_name)
        })
    }
}

impl Authorize for SyncGroupRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        // Kafka reports a malformed request first.
        let lacks_protocol = self.protocol_type.is_none() || self.protocol_name.is_none();
        let code = match access.version >= 5 && lacks_protocol {
            true => Some(ErrorCode::InconsistentGroupProtocol as i16),
            false => access.denial(Read, Group(&self.group_id)),
        };
        AccessDecision::deny_if(code, |code| Self::Response::default().with_error_code(code))
    }
}

impl Authorize for HeartbeatRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let code = access.denial(Read, Group(&self.group_id));
        AccessDecision::deny_if(code, |code| Self::Response::default().with_error_code(code))
    }
}

impl Authorize for LeaveGroupRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let code = access.denial(Read, Group(&self.group_id));
        AccessDecision::deny_if(code, |code| Self::Response::default().with_error_code(code))
    }
}

impl Authorize for ConsumerGroupHeartbeatRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let mut topics = self.subscribed_topic_names.iter().flatten();
        let code = access
            .denial(Read, Group(&self.group_id))
            .or_else(|| topics.find_map(|name| access.denial(Describe, Topic(name))));
        AccessDecision::deny_if(code, |code| Self::Response::default().with_error_code(code))
    }
}

impl Authorize for DescribeGroupsRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let denied = take_denied(&mut self.groups, |id| {
            let code = access.denial(Describe, Group(id))?;
            Some(DescribedGroup::default().with_group_id(id.clone()).with_error_code(code))
        });
        AccessDecision::amend(move |response: &mut Self::Response| {
            for group in &mut response.groups {
                access
                    .restrict_operations(&mut group.authorized_operations, Group(&group.group_id));
            }
            response.groups.splice(..0, denied);
        })
    }
}

impl Authorize for ConsumerGroupDescribeRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let denied = take_denied(&mut self.group_ids, |id| {
            let code = access.denial(Describe, Group(id))?;
            Some(DescribedConsumerGroup::default().with_group_id(id.clone()).with_error_code(code))
        });
        AccessDecision::amend(move |response: &mut Self::Response| {
            for group in &mut response.groups {
                access
                    .restrict_operations(&mut group.authorized_operations, Group(&group.group_id));
                if let Some(code) = assigned_topic_denial(group, &access) {
                    *group = DescribedConsumerGroup::default()
                        .with_group_id(group.group_id.clone())
                        .with_error_code(code)
                        .with_error_message(Some(wire_str(HIDDEN_TOPICS_MESSAGE)));
                }
            }
            response.groups.splice(..0, denied);
        })
    }
}

fn assigned_topic_denial(group: &DescribedConsumerGroup, access: &AccessContext) -> Option<i16> {
    group
        .members
        .iter()
        .flat_map(|member| [&member.assignment, &member.target_assignment])
        .flat_map(|assignment| &assignment.topic_partitions)
        .find_map(|topic| access.denial(Describe, Topic(&topic.topic_name)))
}

impl Authorize for ListGroupsRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        if access.allows(Describe, Cluster) {
            return AccessDecision::allow();
        }
        AccessDecision::amend(move |response: &mut Self::Response| {
            response.groups.retain(|group| access.allows(Describe, Group(&group.group_id)));
        })
    }
}

impl Authorize for DeleteGroupsRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let mut seen = HashSet::new();
        self.groups_names.retain(|id| seen.insert(id.clone()));
        let denied = take_denied(&mut self.groups_names, |id| {
            let code = access.denial(Delete, Group(id))?;
            let result = DeletableGroupResult::default().with_group_id(id.clone());
            Some(result.with_error_code(code).with_error_message(None))
        });
        AccessDecision::append(denied, |response: &mut Self::Response| &mut response.results)
    }
}
