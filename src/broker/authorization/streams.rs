//! Authorization of the APIs of streams groups.

use super::topics::creation_denial;
use super::{AccessContext, AccessDecision, Authorize, take_denied};
use crate::handlers::streams_group_heartbeat::{StreamsHeartbeat, topic_names};
use ottla_protocol::messages::streams_group_describe::DescribedGroup;
use ottla_protocol::messages::{
    StreamsGroupDescribeRequest, StreamsGroupTopologyDescriptionUpdateRequest,
};
use ottla_security::AclOperation::{Describe, Read};
use ottla_security::Resource::{Group, Topic};

const HIDDEN_TOPICS_MESSAGE: &str =
    "The described group uses topics that the client is not authorized to describe.";

impl Authorize for StreamsHeartbeat {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        // Kafka reports illegal names before denied ones. The handler rejects them.
        let code = access.denial(Read, Group(&self.request.group_id)).or_else(|| {
            self.topics().ok()?.into_iter().find_map(|name| access.denial(Describe, Topic(name)))
        });
        self.may_create = Box::new(move |topic| creation_denial(topic, &access).is_none());
        AccessDecision::deny_if(code, |code| Self::Response::default().with_error_code(code))
    }
}

impl Authorize for StreamsGroupTopologyDescriptionUpdateRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let code = access.denial(Read, Group(&self.group_id));
        AccessDecision::deny_if(code, |code| Self::Response::default().with_error_code(code))
    }
}

impl Authorize for StreamsGroupDescribeRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let denied = take_denied(&mut self.group_ids, |id| {
            let code = access.denial(Describe, Group(id))?;
            Some(DescribedGroup::default().with_group_id(id.clone()).with_error_code(code))
        });
        AccessDecision::amend(move |response: &mut Self::Response| {
            for group in &mut response.groups {
                access
                    .restrict_operations(&mut group.authorized_operations, Group(&group.group_id));
                if let Some(code) = topology_denial(group, &access) {
                    *group = DescribedGroup::default()
                        .with_group_id(group.group_id.clone())
                        .with_error_code(code)
                        .with_error_message(Some(HIDDEN_TOPICS_MESSAGE.into()));
                }
            }
            response.groups.splice(..0, denied);
        })
    }
}

fn topology_denial(group: &DescribedGroup, access: &AccessContext) -> Option<i16> {
    let mut names = group.topology.as_ref()?.subtopologies.iter().flatten().flat_map(|it| {
        let internal = [&it.repartition_source_topics[..], &it.state_changelog_topics];
        topic_names([&it.source_topics, &it.repartition_sink_topics], internal)
    });
    names.find_map(|name| access.denial(Describe, Topic(name)))
}
