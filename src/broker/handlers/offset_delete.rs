//! OffsetDelete (key 47): deletes a group's offsets for topics that no member is subscribed to
//! (KIP-496).

use super::{Call, Handler};
use crate::Broker;
use crate::convert::{arc_str, wire_str};
use crate::error_mapping;
use ottla_coordinator::group::{OffsetDeleteParams, OffsetTopicResult};
use ottla_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use ottla_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse, TopicName};

impl Handler for OffsetDeleteRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let topics = call.request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|partition| partition.partition_index);
            (arc_str(&topic.name), partitions.collect())
        });
        let params = OffsetDeleteParams {
            group_id: arc_str(&call.request.group_id),
            topics: topics.collect(),
        };
        match broker.groups.delete_offsets(params).await {
            Ok(topics) => OffsetDeleteResponse::default()
                .with_topics(topics.iter().map(topic_response).collect()),
            Err(error) => OffsetDeleteResponse::default()
                .with_error_code(error_mapping::group_code(&error) as i16),
        }
    }
}

fn topic_response(topic: &OffsetTopicResult) -> OffsetDeleteResponseTopic {
    let partitions = topic.partitions.iter().map(|(index, outcome)| {
        OffsetDeleteResponsePartition::default()
            .with_partition_index(*index)
            .with_error_code(error_mapping::group_result_code(outcome))
    });
    OffsetDeleteResponseTopic::default()
        .with_name(TopicName(wire_str(&topic.name)))
        .with_partitions(partitions.collect())
}
