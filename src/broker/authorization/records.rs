//! Authorization of the APIs that write, read or inspect a partition's log.

use std::time::Duration;

use super::{AccessContext, AccessDecision, Authorize, denial_message, take_denied};
use crate::duplicates::merge_partitions;
use crate::handlers::{fetch, produce};
use ottla_base::common::NO_OFFSET;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use ottla_protocol::messages::describe_producers_response::{PartitionResponse, TopicResponse};
use ottla_protocol::messages::list_offsets::{
    ListOffsetsPartitionResponse, ListOffsetsTopic, ListOffsetsTopicResponse,
};
use ottla_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use ottla_protocol::messages::produce::TopicProduceResponse;
use ottla_protocol::messages::{
    DeleteRecordsRequest, DescribeProducersRequest, FetchRequest, ListOffsetsRequest,
    OffsetForLeaderEpochRequest, ProduceRequest,
};
use ottla_replica::{FetchParams, FetchPartition, FetchResult, ReplicaClientError, TopicRef};
use ottla_security::AclOperation::{ClusterAction, Delete, Describe, Read, Write};
use ottla_security::Resource::{Cluster, Topic, TransactionalId};

impl Authorize for ProduceRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        if produce::has_transactional_records(self) {
            let code = match &self.transactional_id {
                Some(id) => access.denial(Write, TransactionalId(id)),
                None => Some(ErrorCode::TransactionalIdAuthorizationFailed as i16),
            };
            if let Some(code) = code {
                let mut response = produce::error_response(self, code, None);
                response.responses = merge_produce_errors(response.responses);
                return AccessDecision::Deny(response);
            }
        }
        let denied = take_denied(&mut self.topic_data, |topic| {
            let id = (access.version >= 13).then_some(topic.topic_id);
            let code = access.topic_denial(Write, &topic.name, id)?;
            Some(produce::topic_error(topic, code, None))
        });
        if denied.is_empty() && access.injected.is_none() {
            return AccessDecision::allow();
        }
        let denied = merge_produce_errors(denied);
        let injected = access.take_injected(&mut self.topic_data, |topic, code| {
            produce::topic_error(topic, code, None)
        });
        AccessDecision::append_with_injected(denied, injected, |it: &mut Self::Response| {
            &mut it.responses
        })
    }
}

fn merge_produce_errors(topics: Vec<TopicProduceResponse>) -> Vec<TopicProduceResponse> {
    let key = |topic: &TopicProduceResponse| (topic.name.clone(), topic.topic_id);
    merge_partitions(topics, key, |it| &mut it.partition_responses, |it| it.index)
}

/// The rule for a Fetch before it touches any session. A follower's session may evict those of
/// consumers and hides the partitions that it has parked, so a false follower gets none. Nor does a
/// client that may read none of its topics, because a session takes a slot and keeps every name.
pub fn authorize_fetch_session(
    request: &mut FetchRequest,
    access: AccessContext,
) -> AccessDecision<()> {
    if fetch::is_follower(request) && !access.allows(ClusterAction, Cluster) {
        (request.session_id, request.session_epoch) = (0, -1);
    } else if request.session_epoch == 0
        && !fetch::is_follower(request)
        && !names_readable_topic(request, &access)
    {
        request.session_epoch = -1;
    }
    AccessDecision::allow()
}

fn names_readable_topic(request: &FetchRequest, access: &AccessContext) -> bool {
    let is_readable = |name: &str| access.allows(Read, Topic(name));
    request.topics.iter().any(|topic| match access.version {
        ..13 => is_readable(&topic.topic),
        _ => access.resolve_topic_id(topic.topic_id).is_some_and(|name| is_readable(&name)),
    })
}

/// The rule for Fetch. It applies to the partitions of `params`, which include those that only the
/// fetch session names. Denied partitions stay in the session, so they resume when the permission is
/// granted. An injected error ends the wait, as one of the replica would.
pub fn authorize_fetch(
    request: &FetchRequest,
    params: &mut FetchParams,
    access: AccessContext,
) -> AccessDecision<FetchResult> {
    let mut check = FetchCheck { access, is_follower: fetch::is_follower(request), last: None };
    let mut denied = Vec::new();
    params.partitions.retain(|request| {
        let FetchPartition { topic, partition, .. } = request;
        let error = check.error_for(topic).or_else(|| {
            let code = check.access.injected_partition_code(|| topic.name().into(), *partition)?;
            params.max_wait = Duration::ZERO;
            Some(ReplicaClientError::Injected(code))
        });
        let Some(error) = error else { return true };
        denied.push(request.with_result(Err(error.into())));
        false
    });
    AccessDecision::amend(move |FetchResult { partitions }| {
        // The client chooses how long a fetch waits, and may have lost its permission meanwhile.
        check.last = None;
        for fetched in partitions.iter_mut() {
            if fetched.result.as_ref().is_ok_and(|read| read.size_bytes() > 0)
                && let Some(error) = check.error_for(&fetched.topic)
            {
                fetched.result = Err(error.into());
            }
        }
        if !denied.is_empty() {
            partitions.extend(denied);
            partitions.sort_by_key(|fetched| fetched.position);
        }
    })
}

/// Checks the partitions of one Fetch, with one decision for each run of the same topic.
struct FetchCheck {
    access: AccessContext,
    is_follower: bool,
    last: Option<(TopicRef, Option<ReplicaClientError>)>,
}

impl FetchCheck {
    fn error_for(&mut self, topic: &TopicRef) -> Option<ReplicaClientError> {
        let applies = |last: &TopicRef| self.is_follower || last.is_same(topic);
        if let Some((_, error)) = self.last.as_ref().filter(|(last, _)| applies(last)) {
            return error.clone();
        }
        let error = self.decide(topic);
        self.last = Some((topic.clone(), error.clone()));
        error
    }

    fn decide(&self, topic: &TopicRef) -> Option<ReplicaClientError> {
        let denial = match topic {
            _ if self.is_follower => self.access.denial(ClusterAction, Cluster),
            TopicRef::Id(id) => match self.access.resolve_topic_id(id.0) {
                Some(name) => self.access.denial(Read, Topic(&name)),
                None => return Some(ReplicaClientError::UnknownTopicId),
            },
            TopicRef::Known(_) | TopicRef::Name(_) => self.access.denial(Read, Topic(topic.name())),
        };
        denial.map(|_| ReplicaClientError::TopicAuthorizationFailed)
    }
}

impl Authorize for ListOffsetsRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let denied = take_denied(&mut self.topics, |topic| {
            Some(list_offsets_error(topic, access.denial(Describe, Topic(&topic.name))?))
        });
        let injected = access.take_injected(&mut self.topics, list_offsets_error);
        AccessDecision::append_with_injected(denied, injected, |it: &mut Self::Response| {
            &mut it.topics
        })
    }
}

fn list_offsets_error(topic: &ListOffsetsTopic, error_code: i16) -> ListOffsetsTopicResponse {
    let partitions = topic.partitions.iter().map(|partition| {
        ListOffsetsPartitionResponse::default()
            .with_partition_index(partition.partition_index)
            .with_error_code(error_code)
    });
    let result = ListOffsetsTopicResponse::default().with_name(topic.name.clone());
    result.with_partitions(partitions.collect())
}

impl Authorize for DeleteRecordsRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let denied = take_denied(&mut self.topics, |topic| {
            let code = access.denial(Delete, Topic(&topic.name))?;
            let partitions = topic.partitions.iter().map(|partition| {
                DeleteRecordsPartitionResult::default()
                    .with_partition_index(partition.partition_index)
                    .with_low_watermark(NO_OFFSET)
                    .with_error_code(code)
            });
            let result = DeleteRecordsTopicResult::default().with_name(topic.name.clone());
            Some(result.with_partitions(partitions.collect()))
        });
        let key = |topic: &DeleteRecordsTopicResult| topic.name.clone();
        let denied =
            merge_partitions(denied, key, |it| &mut it.partitions, |it| it.partition_index);
        AccessDecision::append(denied, |response: &mut Self::Response| &mut response.topics)
    }
}

impl Authorize for OffsetForLeaderEpochRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let Some(access) = access.unless_allowed_on_cluster(ClusterAction) else {
            return AccessDecision::allow();
        };
        let denied = take_denied(&mut self.topics, |topic| {
            let code = access.denial(Describe, Topic(&topic.topic))?;
            let partitions = topic.partitions.iter().map(|partition| {
                EpochEndOffset::default().with_partition(partition.partition).with_error_code(code)
            });
            let result = OffsetForLeaderTopicResult::default().with_topic(topic.topic.clone());
            Some(result.with_partitions(partitions.collect()))
        });
        AccessDecision::append(denied, |response: &mut Self::Response| &mut response.topics)
    }
}

impl Authorize for DescribeProducersRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let denied = take_denied(&mut self.topics, |topic| {
            let code = access.denial(Read, Topic(&topic.name))?;
            let partitions = topic.partition_indexes.iter().map(|index| {
                PartitionResponse::default()
                    .with_partition_index(*index)
                    .with_error_code(code)
                    .with_error_message(denial_message(code))
            });
            let result = TopicResponse::default().with_name(topic.name.clone());
            Some(result.with_partitions(partitions.collect()))
        });
        AccessDecision::append(denied, |response: &mut Self::Response| &mut response.topics)
    }
}
