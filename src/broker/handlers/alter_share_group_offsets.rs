//! AlterShareGroupOffsets (key 91): sets the start offsets of a share group without members, and
//! forgets its records' states and delivery counts (KIP-932).

use std::collections::BTreeMap;

use super::{Call, Handler};
use crate::Broker;
use crate::duplicates::merge_topics;
use crate::group_errors::{ErrorFields, default_error, group_error};
use crate::share_state::state_error;
use ottla_base::common::CompactSort;
use ottla_metadata::SHARE_TOPIC;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequestTopic as RequestedTopic,
    AlterShareGroupOffsetsResponsePartition as PartitionResult,
    AlterShareGroupOffsetsResponseTopic as TopicResult,
};
use ottla_protocol::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};
use ottla_protocol::records::share_state::SharePartitionKey;

impl Handler for AlterShareGroupOffsetsRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let response = AlterShareGroupOffsetsResponse::default();
        match alter_offsets(broker, &call.request).await {
            Ok(topics) => response.with_responses(topics),
            Err((code, message)) => response.with_error_code(code).with_error_message(message),
        }
    }
}

async fn alter_offsets(
    broker: &Broker,
    request: &AlterShareGroupOffsetsRequest,
) -> Result<Vec<TopicResult>, ErrorFields> {
    if !broker.has_share_groups() {
        return Err(default_error(ErrorCode::UnsupportedVersion as i16));
    }
    let image = broker.image();
    let topic_id =
        |topic: &RequestedTopic| image.topics().id(&topic.topic_name).unwrap_or_default();
    let to_key = |topic: &RequestedTopic, partition| SharePartitionKey {
        group_id: request.group_id.clone(),
        topic_id: topic_id(topic),
        partition,
    };
    let mut offsets = BTreeMap::new();
    for topic in &request.topics {
        let count = image.topic(&topic.topic_name).map_or(0, |it| it.partition_count());
        let known = topic.partitions.iter().filter(|it| (0..count).contains(&it.partition_index));
        offsets.extend(known.map(|it| (to_key(topic, it.partition_index), it.start_offset)));
    }
    if !offsets.is_empty() {
        broker.ensure_internal_topic(SHARE_TOPIC).await;
    }
    let results = broker.groups.alter_share_offsets(&request.group_id, &offsets).await;
    let results = results.map_err(|error| group_error(&error))?;
    let unknown = default_error(ErrorCode::UnknownTopicOrPartition as i16);
    let mut topics = Vec::from_iter(request.topics.iter().map(|topic| {
        let error = |partition| match results.get(&to_key(topic, partition)) {
            Some(Ok(())) => (0, None),
            Some(Err(error)) => state_error(*error),
            None => unknown.clone(),
        };
        topic_result(topic, error).with_topic_id(topic_id(topic).0)
    }));
    // As in Kafka, unknown topics come first, and only with partitions.
    topics.retain(|topic| !(topic.topic_id.is_nil() && topic.partitions.is_empty()));
    topics.compact_sort_by_key(|topic| !topic.topic_id.is_nil());
    Ok(merge_topics(topics, |topic| topic.topic_name.clone(), |topic| &mut topic.partitions))
}

pub fn topic_result(topic: &RequestedTopic, error: impl Fn(i32) -> ErrorFields) -> TopicResult {
    let partitions = topic.partitions.iter().map(|requested| {
        let (error_code, error_message) = error(requested.partition_index);
        PartitionResult { partition_index: requested.partition_index, error_code, error_message }
    });
    let result = TopicResult::default().with_topic_name(topic.topic_name.clone());
    result.with_partitions(partitions.collect())
}
