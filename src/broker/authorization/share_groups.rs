//! Authorization of the APIs for share groups' members and offsets, and of the share coordinator's.

use super::groups::HIDDEN_TOPICS_MESSAGE;
use super::{AccessContext, AccessDecision, Authorize, take_denied};
use crate::group_errors::default_error;
use crate::handlers::alter_share_group_offsets::topic_result;
use crate::handlers::share_group_heartbeat::is_valid_member_id;
use crate::share_state::StateRequest;
use ottla_base::common::NO_OFFSET;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::delete_share_group_offsets::DeleteShareGroupOffsetsResponseTopic;
use ottla_protocol::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequestTopic, DescribeShareGroupOffsetsResponsePartition,
    DescribeShareGroupOffsetsResponseTopic,
};
use ottla_protocol::messages::share_group_describe::DescribedGroup;
use ottla_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, DeleteShareGroupStateRequest,
    DescribeShareGroupOffsetsRequest, InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest, ShareGroupDescribeRequest, ShareGroupHeartbeatRequest,
    WriteShareGroupStateRequest,
};
use ottla_security::AclOperation::{ClusterAction, Delete, Describe, Read};
use ottla_security::Resource::{Cluster, Group, Topic};

impl Authorize for ShareGroupHeartbeatRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let mut topics = self.subscribed_topic_names.iter().flatten();
        let code = access
            .denial(Read, Group(&self.group_id))
            .or((!is_valid_member_id(&self.member_id)).then_some(ErrorCode::InvalidRequest as i16))
            .or_else(|| topics.find_map(|name| access.denial(Describe, Topic(name))));
        AccessDecision::deny_if(code, |code| Self::Response::default().with_error_code(code))
    }
}

impl Authorize for ShareGroupDescribeRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let failure = |id, code| DescribedGroup::default().with_group_id(id).with_error_code(code);
        let denied = take_denied(&mut self.group_ids, |id| {
            Some(failure(id.clone(), access.denial(Describe, Group(id))?))
        });
        AccessDecision::amend(move |response: &mut Self::Response| {
            for group in &mut response.groups {
                access
                    .restrict_operations(&mut group.authorized_operations, Group(&group.group_id));
                let mut topics =
                    group.members.iter().flat_map(|it| &it.assignment.topic_partitions);
                if let Some(code) =
                    topics.find_map(|it| access.denial(Describe, Topic(&it.topic_name)))
                {
                    let message = Some(HIDDEN_TOPICS_MESSAGE.into());
                    *group = failure(group.group_id.clone(), code).with_error_message(message);
                }
            }
            response.groups.splice(..0, denied);
        })
    }
}

/// A denied group stays in the request without topics, so that the response keeps its order.
impl Authorize for DescribeShareGroupOffsetsRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let denials = Vec::from_iter(self.groups.iter_mut().map(|group| {
            if let Some(code) = access.denial(Describe, Group(&group.group_id)) {
                group.topics = Some(Vec::new());
                return Err(code);
            }
            let access = access.within_group(&group.group_id);
            Ok(take_denied(group.topics.as_mut().unwrap_or(&mut Vec::new()), |topic| {
                Some(hidden_offsets(topic, access.denial(Describe, Topic(&topic.topic_name))?))
            }))
        }));
        AccessDecision::amend(move |response: &mut Self::Response| {
            for (group, denial) in response.groups.iter_mut().zip(denials) {
                group.topics.retain(|topic| access.allows(Describe, Topic(&topic.topic_name)));
                match denial {
                    _ if group.error_code != 0 => {}
                    Ok(topics) => group.topics.extend(topics),
                    Err(code) => group.error_code = code,
                }
            }
        })
    }
}

fn hidden_offsets(
    topic: &DescribeShareGroupOffsetsRequestTopic,
    code: i16,
) -> DescribeShareGroupOffsetsResponseTopic {
    let entry = DescribeShareGroupOffsetsResponsePartition::default()
        .with_start_offset(NO_OFFSET)
        .with_error_code(code)
        .with_error_message(default_error(code).1);
    let partitions = topic.partitions.iter().map(|it| entry.clone().with_partition_index(*it));
    DescribeShareGroupOffsetsResponseTopic::default()
        .with_topic_name(topic.topic_name.clone())
        .with_partitions(partitions.collect())
}

/// Unlike Kafka, this does not reveal the id of a topic that the client may not describe.
impl Authorize for AlterShareGroupOffsetsRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        if let Some(code) = access.denial(Read, Group(&self.group_id)) {
            let response = Self::Response::default().with_error_code(code);
            return AccessDecision::Deny(response.with_error_message(default_error(code).1));
        }
        let denied = take_denied(&mut self.topics, |topic| {
            let error = default_error(access.denial(Read, Topic(&topic.topic_name))?);
            let id = access.authority.role.image().topics().id(&topic.topic_name);
            let id = id.filter(|_| access.allows(Describe, Topic(&topic.topic_name)));
            Some(topic_result(topic, |_| error.clone()).with_topic_id(id.unwrap_or_default().0))
        });
        AccessDecision::amend(move |response: &mut Self::Response| {
            if response.error_code == 0 {
                response.responses.splice(..0, denied);
            }
        })
    }
}

impl Authorize for DeleteShareGroupOffsetsRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        if let Some(code) = access.denial(Delete, Group(&self.group_id)) {
            let response = Self::Response::default().with_error_code(code);
            return AccessDecision::Deny(response.with_error_message(default_error(code).1));
        }
        let denied = take_denied(&mut self.topics, |topic| {
            let (code, message) = default_error(access.denial(Read, Topic(&topic.topic_name))?);
            let result = DeleteShareGroupOffsetsResponseTopic::default().with_error_code(code);
            Some(result.with_error_message(message).with_topic_name(topic.topic_name.clone()))
        });
        AccessDecision::amend(move |response: &mut Self::Response| {
            if response.error_code == 0 {
                response.responses.splice(..0, denied);
            }
        })
    }
}

macro_rules! state_rules {
    ($($request:ident)*) => {$(
        impl Authorize for $request {
            fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
                AccessDecision::deny_if(access.denial(ClusterAction, Cluster), |code| {
                    self.to_response(&mut std::iter::repeat(Err(default_error(code))))
                })
            }
        }
    )*};
}

state_rules! {
    InitializeShareGroupStateRequest
    ReadShareGroupStateRequest
    WriteShareGroupStateRequest
    DeleteShareGroupStateRequest
    ReadShareGroupStateSummaryRequest
}
