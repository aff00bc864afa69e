//! OffsetFetch (key 9): returns a group's committed offsets. v2 can request all topics, v7 stable
//! offsets only (KIP-447), v8 several groups (KIP-709), v10 topics by id (KIP-848).

use super::{Call, Handler, RepeatLimitedItem};
use crate::Broker;
use crate::convert::{arc_str, optional_arc_str, wire_str};
use crate::error_mapping;
use ottla_base::common::TopicId;
use ottla_coordinator::group::{
    FetchedOffset, FetchedTopicOffsets, GroupError, OffsetFetchParams, OffsetFetchTopic,
};
use ottla_protocol::messages::offsets::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchResponseGroup,
    OffsetFetchResponsePartition, OffsetFetchResponsePartitions, OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
};
use ottla_protocol::messages::{OffsetFetchRequest, OffsetFetchResponse};

/// Earlier versions name a single group.
pub const FIRST_BATCHED_VERSION: i16 = 8;

impl Handler for OffsetFetchRequest {
    fn repeat_limited_items(
        request: &OffsetFetchRequest,
    ) -> impl Iterator<Item = RepeatLimitedItem<'_>> {
        let single_group = request.topics.iter().flatten().flat_map(|topic| {
            offset_items(&request.group_id, topic.name.as_bytes(), &topic.partition_indexes)
        });
        let batched_groups = request.groups.iter().flat_map(|group| {
            let topics = group.topics.iter().flatten().flat_map(move |topic| {
                let by_id = topic.topic_id.as_bytes().as_slice();
                let topic_name = if topic.name.is_empty() { by_id } else { topic.name.as_bytes() };
                offset_items(&group.group_id, topic_name, &topic.partition_indexes)
            });
            topics.chain([RepeatLimitedItem::named(&group.group_id)])
        });
        single_group.chain(batched_groups)
    }

    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        let version = call.header.version;
        if version < FIRST_BATCHED_VERSION {
            let outcome = broker.groups.fetch_offsets(single_group_params(request)).await;
            return single_group_response(request, outcome, version);
        }
        let mut groups = Vec::with_capacity(request.groups.len());
        for group in &request.groups {
            let params = group_params(group, request.require_stable, version);
            groups.push(group_response(group, broker.groups.fetch_offsets(params).await));
        }
        OffsetFetchResponse::default().with_groups(groups)
    }
}

fn offset_items<'a>(
    group_id: &'a str,
    topic: &'a [u8],
    partitions: &'a [i32],
) -> impl Iterator<Item = RepeatLimitedItem<'a>> {
    partitions.iter().map(move |&index| RepeatLimitedItem {
        name: group_id.as_bytes(),
        topic,
        index,
    })
}

fn single_group_params(request: &OffsetFetchRequest) -> OffsetFetchParams {
    let topics = request.topics.as_ref().map(|topics| {
        let topics = topics.iter().map(|topic| OffsetFetchTopic {
            id: TopicId::NONE,
            name: arc_str(&topic.name),
            partitions: topic.partition_indexes.clone(),
        });
        topics.collect()
    });
    OffsetFetchParams {
        group_id: arc_str(&request.group_id),
        topics,
        member_id: None,
        member_epoch: -1,
        require_stable: request.require_stable,
        by_topic_id: false,
    }
}

fn single_group_response(
    request: &OffsetFetchRequest,
    outcome: Result<Vec<FetchedTopicOffsets>, GroupError>,
    version: i16,
) -> OffsetFetchResponse {
    let response = OffsetFetchResponse::default();
    match outcome {
        Ok(topics) => {
            let topics = topics.iter().map(|topic| {
                OffsetFetchResponseTopic::default()
                    .with_name(wire_str(&topic.name))
                    .with_partitions(topic.partitions.iter().map(single_group_partition).collect())
            });
            response.with_topics(topics.collect())
        }
        Err(error) => {
            single_group_error(request, error_mapping::group_code(&error) as i16, version)
        }
    }
}

/// v1 has no top-level error code, so every requested partition carries the group's error.
pub fn single_group_error(
    request: &OffsetFetchRequest,
    error_code: i16,
    version: i16,
) -> OffsetFetchResponse {
    if version >= 2 {
        return OffsetFetchResponse::default().with_error_code(error_code);
    }
    let topics = request.topics.iter().flatten();
    let topics = topics.map(|topic| single_group_topic_error(topic, error_code)).collect();
    OffsetFetchResponse::default().with_topics(topics)
}

pub fn single_group_topic_error(
    topic: &OffsetFetchRequestTopic,
    error_code: i16,
) -> OffsetFetchResponseTopic {
    let partitions = topic.partition_indexes.iter().map(|index| {
        OffsetFetchResponsePartition::default()
            .with_partition_index(*index)
            .with_committed_offset(-1)
            .with_error_code(error_code)
    });
    OffsetFetchResponseTopic::default()
        .with_name(topic.name.clone())
        .with_partitions(partitions.collect())
}

fn single_group_partition(partition: &FetchedOffset) -> OffsetFetchResponsePartition {
    OffsetFetchResponsePartition::default()
        .with_partition_index(partition.partition)
        .with_committed_offset(partition.offset)
        .with_committed_leader_epoch(partition.leader_epoch)
        .with_metadata(Some(wire_str(&partition.metadata)))
        .with_error_code(error_mapping::group_result_code(&partition.result))
}

fn group_params(
    group: &OffsetFetchRequestGroup,
    require_stable: bool,
    version: i16,
) -> OffsetFetchParams {
    let topics = group.topics.as_ref().map(|topics| {
        let topics = topics.iter().map(|topic| OffsetFetchTopic {
            id: TopicId(topic.topic_id),
            name: arc_str(&topic.name),
            partitions: topic.partition_indexes.clone(),
        });
        topics.collect()
    });
    let group_id = arc_str(&group.group_id);
    OffsetFetchParams {
        group_id,
        topics,
        member_id: optional_arc_str(group.member_id.as_ref()),
        member_epoch: group.member_epoch,
        require_stable,
        by_topic_id: version >= 10,
    }
}

fn group_response(
    group: &OffsetFetchRequestGroup,
    outcome: Result<Vec<FetchedTopicOffsets>, GroupError>,
) -> OffsetFetchResponseGroup {
    let response = OffsetFetchResponseGroup::default().with_group_id(group.group_id.clone());
    match outcome {
        Ok(topics) => response.with_topics(topics.iter().map(topic_response).collect()),
        Err(error) => response.with_error_code(error_mapping::group_code(&error) as i16),
    }
}

fn topic_response(topic: &FetchedTopicOffsets) -> OffsetFetchResponseTopics {
    let partitions = topic.partitions.iter().map(|partition| {
        OffsetFetchResponsePartitions::default()
            .with_partition_index(partition.partition)
            .with_committed_offset(partition.offset)
            .with_committed_leader_epoch(partition.leader_epoch)
            .with_metadata(Some(wire_str(&partition.metadata)))
            .with_error_code(error_mapping::group_result_code(&partition.result))
    });
    OffsetFetchResponseTopics::default()
        .with_name(wire_str(&topic.name))
        .with_topic_id(topic.id.0)
        .with_partitions(partitions.collect())
}
