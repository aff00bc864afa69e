//! ListPartitionReassignments (key 46): lists the reassignments in progress (KIP-455).

use super::{Call, Handler, RepeatLimitedItem};
use crate::convert::wire_str;
use crate::forwarding::ForwardedHandler;
use crate::{ControllerApis, error_mapping};
use ottla_base::common::BrokerId;
use ottla_controller::ReadImageParams;
use ottla_metadata::TopicImage;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::reassignments::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use ottla_protocol::messages::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};

impl Handler<ControllerApis> for ListPartitionReassignmentsRequest {
    fn repeat_limited_items(
        request: &ListPartitionReassignmentsRequest,
    ) -> impl Iterator<Item = RepeatLimitedItem<'_>> {
        request.topics.iter().flatten().flat_map(|topic| {
            let indexes = topic.partition_indexes.iter();
            indexes.map(|index| RepeatLimitedItem::indexed(&topic.name, *index))
        })
    }

    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        // Kafka ignores the timeout of this request.
        let image = match controller.submit(ReadImageParams).await {
            Ok(image) => image,
            Err(error) => {
                return Self::error_response(call, error_mapping::controller_call_code(&error));
            }
        };
        let topics = match &request.topics {
            None => {
                let topics = image.topics().iter();
                topics.filter_map(|topic| ongoing(topic, topic.partitions.keys())).collect()
            }
            Some(topics) => topics
                .iter()
                .filter_map(|it| ongoing(image.topic(&it.name)?, it.partition_indexes.iter()))
                .collect(),
        };
        ListPartitionReassignmentsResponse::default().with_error_message(None).with_topics(topics)
    }
}

impl ForwardedHandler for ListPartitionReassignmentsRequest {
    fn error_response(_: &Call<Self>, code: ErrorCode) -> Self::Response {
        ListPartitionReassignmentsResponse::default()
            .with_error_code(code as i16)
            .with_error_message(None)
    }
}

fn ongoing<'a>(
    topic: &TopicImage,
    indexes: impl Iterator<Item = &'a i32>,
) -> Option<OngoingTopicReassignment> {
    let numbers = |ids: &[BrokerId]| ids.iter().map(|id| id.0).collect();
    let partitions = indexes.filter_map(|index| {
        let partition = topic.partition(*index).filter(|it| it.is_reassigning())?;
        let ongoing = OngoingPartitionReassignment::default()
            .with_partition_index(*index)
            .with_replicas(numbers(&partition.replicas))
            .with_adding_replicas(numbers(&partition.adding_replicas))
            .with_removing_replicas(numbers(&partition.removing_replicas));
        Some(ongoing)
    });
    let partitions: Vec<_> = partitions.collect();
    (!partitions.is_empty()).then(|| {
        OngoingTopicReassignment::default()
            .with_name(wire_str(&topic.name))
            .with_partitions(partitions)
    })
}
