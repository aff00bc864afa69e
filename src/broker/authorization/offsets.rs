//! Authorization of the APIs for committed offsets. They need a permission on the group and one on
//! each topic.

use super::{AccessContext, AccessDecision, Authorize, take_denied};
use crate::duplicates::merge_topics;
use crate::handlers::offset_fetch;
use ottla_base::common::NO_OFFSET;
use ottla_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use ottla_protocol::messages::offsets::{
    OffsetCommitRequestTopic, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
    OffsetFetchRequestGroup, OffsetFetchResponseGroup, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopics,
};
use ottla_protocol::messages::transactions::{
    TxnOffsetCommitRequestTopic, TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use ottla_protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetFetchRequest,
    OffsetFetchResponse, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use ottla_security::AclOperation::{Delete, Describe, Read, Write};
use ottla_security::Resource::{Group, Topic, TransactionalId};

impl Authorize for OffsetCommitRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        if let Some(code) = access.denial(Read, Group(&self.group_id)) {
            let topics = self.topics.iter().map(|topic| commit_error(topic, code)).collect();
            return AccessDecision::Deny(OffsetCommitResponse::default().with_topics(topics));
        }
        let denied = take_denied(&mut self.topics, |topic| {
            let id = (access.version >= 10).then_some(topic.topic_id);
            Some(commit_error(topic, access.topic_denial(Read, &topic.name, id)?))
        });
        let denied =
            merge_topics(denied, |it| (it.name.clone(), it.topic_id), |it| &mut it.partitions);
        let injected = access.take_injected(&mut self.topics, commit_error);
        AccessDecision::append_with_injected(denied, injected, |it: &mut Self::Response| {
            &mut it.topics
        })
    }
}

fn commit_error(topic: &OffsetCommitRequestTopic, error_code: i16) -> OffsetCommitResponseTopic {
    let partitions = topic.partitions.iter().map(|partition| {
        OffsetCommitResponsePartition::default()
            .with_partition_index(partition.partition_index)
            .with_error_code(error_code)
    });
    OffsetCommitResponseTopic::default()
        .with_name(topic.name.clone())
        .with_topic_id(topic.topic_id)
        .with_partitions(partitions.collect())
}

impl Authorize for TxnOffsetCommitRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let code = access
            .denial(Write, TransactionalId(&self.transactional_id))
            .or_else(|| access.denial(Read, Group(&self.group_id)));
        if let Some(code) = code {
            let topics = self.topics.iter().map(|topic| txn_commit_error(topic, code)).collect();
            return AccessDecision::Deny(TxnOffsetCommitResponse::default().with_topics(topics));
        }
        let denied = take_denied(&mut self.topics, |topic| {
            let id = (access.version >= 6).then_some(topic.topic_id);
            Some(txn_commit_error(topic, access.topic_denial(Read, &topic.name, id)?))
        });
        let denied =
            merge_topics(denied, |it| (it.name.clone(), it.topic_id), |it| &mut it.partitions);
        AccessDecision::append(denied, |response: &mut Self::Response| &mut response.topics)
    }
}

fn txn_commit_error(
    topic: &TxnOffsetCommitRequestTopic,
    error_code: i16,
) -> TxnOffsetCommitResponseTopic {
    let partitions = topic.partitions.iter().map(|partition| {
        TxnOffsetCommitResponsePartition::default()
            .with_partition_index(partition.partition_index)
            .with_error_code(error_code)
    });
    TxnOffsetCommitResponseTopic::default()
        .with_name(topic.name.clone())
        .with_topic_id(topic.topic_id)
        .with_partitions(partitions.collect())
}

impl Authorize for OffsetDeleteRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        if let Some(code) = access.denial(Delete, Group(&self.group_id)) {
            return AccessDecision::Deny(Self::Response::default().with_error_code(code));
        }
        let denied = take_denied(&mut self.topics, |topic| {
            let code = access.denial(Read, Topic(&topic.name))?;
            let partitions = topic.partitions.iter().map(|partition| {
                OffsetDeleteResponsePartition::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(code)
            });
            let result = OffsetDeleteResponseTopic::default().with_name(topic.name.clone());
            Some(result.with_partitions(partitions.collect()))
        });
        let denied = merge_topics(denied, |it| it.name.clone(), |it| &mut it.partitions);
        AccessDecision::amend(move |response: &mut Self::Response| {
            if response.error_code == 0 {
                response.topics.extend(denied);
            }
        })
    }
}

/// A hidden topic gets an error if the request names it, and is omitted from "all topics".
impl Authorize for OffsetFetchRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        if access.version < offset_fetch::FIRST_BATCHED_VERSION {
            return authorize_single_group_fetch(self, access);
        }
        let denied_groups = take_denied(&mut self.groups, |group| {
            let error_code = access.denial(Describe, Group(&group.group_id))?;
            let result = OffsetFetchResponseGroup::default().with_group_id(group.group_id.clone());
            Some(result.with_error_code(error_code))
        });
        let denied_topics: Vec<_> =
            self.groups.iter_mut().map(|group| take_denied_topics(group, &access)).collect();
        AccessDecision::amend(move |response: &mut Self::Response| {
            // The handler returns the groups in request order.
            for (group, denied) in response.groups.iter_mut().zip(denied_topics) {
                match denied {
                    None => {
                        group.topics.retain(|topic| access.allows(Describe, Topic(&topic.name)))
                    }
                    Some(denied) if group.error_code == 0 => group.topics.extend(denied),
                    Some(_) => {}
                }
            }
            response.groups.extend(denied_groups);
        })
    }
}

/// Returns `None` if the request is for all of the group's topics.
fn take_denied_topics(
    group: &mut OffsetFetchRequestGroup,
    access: &AccessContext,
) -> Option<Vec<OffsetFetchResponseTopics>> {
    let access = access.within_group(&group.group_id);
    Some(take_denied(group.topics.as_mut()?, |topic| {
        let id = (access.version >= 10).then_some(topic.topic_id);
        let error_code = access.topic_denial(Describe, &topic.name, id)?;
        let partitions = topic.partition_indexes.iter().map(|index| {
            OffsetFetchResponsePartitions::default()
                .with_partition_index(*index)
                .with_committed_offset(NO_OFFSET)
                .with_error_code(error_code)
        });
        let result = OffsetFetchResponseTopics::default().with_name(topic.name.clone());
        Some(result.with_topic_id(topic.topic_id).with_partitions(partitions.collect()))
    }))
}

fn authorize_single_group_fetch(
    request: &mut OffsetFetchRequest,
    access: AccessContext,
) -> AccessDecision<OffsetFetchResponse> {
    if let Some(code) = access.denial(Describe, Group(&request.group_id)) {
        let response = offset_fetch::single_group_error(request, code, access.version);
        return AccessDecision::Deny(response);
    }
    let denied = request.topics.as_mut().map(|topics| {
        take_denied(topics, |topic| {
            let code = access.denial(Describe, Topic(&topic.name))?;
            Some(offset_fetch::single_group_topic_error(topic, code))
        })
    });
    AccessDecision::amend(move |response: &mut OffsetFetchResponse| match denied {
        None => response.topics.retain(|topic| access.allows(Describe, Topic(&topic.name))),
        Some(denied) if response.error_code == 0 => response.topics.extend(denied),
        Some(_) => {}
    })
}
