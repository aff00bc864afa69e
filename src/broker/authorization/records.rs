//! Authorization of the APIs that write, read or inspect a partition's log.

use super::{AccessContext, AccessDecision, Authorize, denial_message, take_denied};
use crate::broker::handlers::{fetch, produce};
use crate::common::NO_OFFSET;
use crate::protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use crate::protocol::messages::describe_producers_response::{PartitionResponse, TopicResponse};
use crate::protocol::messages::list_offsets::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use crate::protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use crate::protocol::messages::{
    DeleteRecordsRequest, DescribeProducersRequest, FetchRequest, ListOffsetsRequest,
    OffsetForLeaderEpochRequest, ProduceRequest,
};
use crate::replica::{FetchPartition, FetchResult, FetchedPartition, ReplicaClientError, TopicRef};
use crate::security::AclOperation::{ClusterAction, Delete, Describe, Read, Write};
use crate::security::Resource::{Cluster, Topic, TransactionalId};

impl Authorize for ProduceRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        if let Some(id) = &self.transactional_id
            && produce::has_transactional_records(self)
            && let Some(code) = access.denial(Write, TransactionalId(id))
        {
            return AccessDecision::Deny(produce::error_response(self, code, None));
        }
        let denied = take_denied(&mut self.topic_data, |topic| {
            let id = (access.version >= 13).then_some(topic.topic_id);
            let code = access.topic_denial(Write, &topic.name, id)?;
            Some(produce::topic_error(topic, code, None))
        });
        AccessDecision::append(denied, |response: &mut Self::Response| &mut response.responses)
    }
}

/// The rule for Fetch. It applies to `partitions`, which include those that only the fetch session
/// names. Denied partitions stay in the session, so they resume when the permission is granted.
pub fn authorize_fetch(
    request: &FetchRequest,
    partitions: &mut Vec<FetchPartition>,
    access: &AccessContext,
) -> AccessDecision<FetchResult> {
    let is_follower = fetch::is_follower(request);
    let is_denied_follower = is_follower && !access.allows(ClusterAction, Cluster);
    let topic_error = |topic: &TopicRef| {
        if is_follower {
            return is_denied_follower.then_some(ReplicaClientError::TopicAuthorizationFailed);
        }
        let name = match topic {
            TopicRef::Id(id) => access.resolve_topic_id(id.0),
            TopicRef::Known(_) | TopicRef::Name(_) => Some(topic.name()),
        };
        match name {
            Some(name) if access.allows(Read, Topic(&name)) => None,
            Some(_) => Some(ReplicaClientError::TopicAuthorizationFailed),
            None => Some(ReplicaClientError::UnknownTopicId),
        }
    };
    let mut denied = Vec::new();
    for (position, requested) in std::mem::take(partitions).into_iter().enumerate() {
        let Some(error) = topic_error(&requested.topic) else {
            partitions.push(requested);
            continue;
        };
        let FetchPartition { topic, partition, .. } = requested;
        denied.push((position, FetchedPartition { topic, partition, result: Err(error.into()) }));
    }
    if denied.is_empty() {
        return AccessDecision::allow();
    }
    // The session matches results to its partitions by position, so the order is restored.
    AccessDecision::amend(move |FetchResult { partitions }| {
        let mut fetched = std::mem::take(partitions).into_iter();
        for (position, partition) in denied {
            partitions.extend(fetched.by_ref().take(position - partitions.len()));
            partitions.push(partition);
        }
        partitions.extend(fetched);
    })
}

impl Authorize for ListOffsetsRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let denied = take_denied(&mut self.topics, |topic| {
            let error_code = access.denial(Describe, Topic(&topic.name))?;
            let partitions =
                topic.partitions.iter().map(|partition| ListOffsetsPartitionResponse {
                    partition_index: partition.partition_index,
                    error_code,
                    timestamp: -1,
                    offset: NO_OFFSET,
                    leader_epoch: -1,
                });
            Some(ListOffsetsTopicResponse {
                name: topic.name.clone(),
                partitions: partitions.collect(),
            })
        });
        AccessDecision::append(denied, |response: &mut Self::Response| &mut response.topics)
    }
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
        AccessDecision::append(denied, |response: &mut Self::Response| &mut response.topics)
    }
}

impl Authorize for OffsetForLeaderEpochRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        if access.allows(ClusterAction, Cluster) {
            return AccessDecision::allow();
        }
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
