//! DescribeTopicPartitions (key 75): describes partitions page by page, including their eligible
//! leader replicas (KIP-966).

use std::collections::BTreeSet;

use super::metadata::is_reachable;
use super::{Call, Handler};
use crate::Broker;
use crate::convert::{TOPIC_OPERATIONS, wire_str};
use ottla_base::common;
use ottla_controller::check_topic_name;
use ottla_metadata::{self as metadata, Image, PartitionRegistration};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::describe_topic_partitions_request::{
    Cursor as RequestCursor, TopicRequest,
};
use ottla_protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use ottla_protocol::messages::{
    BrokerId, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, TopicName,
};

impl Handler for DescribeTopicPartitionsRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        let image = broker.image();
        let page_max = broker.config.load().network.max_request_partition_size_limit;
        if let Some(response) = reject_invalid(request) {
            return response;
        }
        // Kafka returns at least one partition.
        let limit = request.response_partition_limit.min(page_max).max(1) as usize;
        let mut names: BTreeSet<&str> = request.topics.iter().map(|topic| &**topic.name).collect();
        if names.is_empty() {
            names = image.topics().names().map(|name| &**name).collect();
        }

        let mut page = PageBuilder {
            image: &image,
            listener: &call.listener.name,
            remaining_partitions: limit,
            next_cursor: None,
        };
        let topics =
            page.describe_topics(&names, request.cursor.as_ref(), !request.topics.is_empty());
        DescribeTopicPartitionsResponse::default()
            .with_topics(topics)
            .with_next_cursor(page.next_cursor)
    }
}

/// The error response, if the request has an invalid cursor, or an empty topic name that the cursor
/// does not skip.
pub fn reject_invalid(
    request: &DescribeTopicPartitionsRequest,
) -> Option<DescribeTopicPartitionsResponse> {
    reject_invalid_cursor(request).or_else(|| {
        let has_empty_name = request.topics.iter().any(|topic| topic.name.is_empty());
        let is_skipped = request.cursor.as_ref().is_some_and(|it| !it.topic_name.is_empty());
        (has_empty_name && !is_skipped)
            .then(|| error_response(request, ErrorCode::UnknownServerError))
    })
}

pub fn reject_invalid_cursor(
    request: &DescribeTopicPartitionsRequest,
) -> Option<DescribeTopicPartitionsResponse> {
    let is_invalid = !is_valid_cursor(request.cursor.as_ref()?, request);
    is_invalid.then(|| error_response(request, ErrorCode::InvalidRequest))
}

/// A cursor must point at a partition of a requested topic.
fn is_valid_cursor(cursor: &RequestCursor, request: &DescribeTopicPartitionsRequest) -> bool {
    let is_cursor_topic = |topic: &TopicRequest| topic.name == cursor.topic_name;
    let topics = &request.topics;
    cursor.partition_index >= 0 && (topics.is_empty() || topics.iter().any(is_cursor_topic))
}

fn error_response(
    request: &DescribeTopicPartitionsRequest,
    code: ErrorCode,
) -> DescribeTopicPartitionsResponse {
    let topics = request.topics.iter().map(|topic| {
        DescribeTopicPartitionsResponseTopic::default()
            .with_name(Some(topic.name.clone()))
            .with_error_code(code as i16)
    });
    DescribeTopicPartitionsResponse::default().with_topics(topics.collect())
}

fn cursor_at(topic: &str, partition: i32) -> Cursor {
    Cursor::default().with_topic_name(TopicName(wire_str(topic))).with_partition_index(partition)
}

/// Fills one response up to its partition limit.
struct PageBuilder<'a> {
    image: &'a Image,
    listener: &'a str,
    remaining_partitions: usize,
    next_cursor: Option<Cursor>,
}

impl PageBuilder<'_> {
    /// Once the page is full, the next topic starts the next page, even if it does not exist.
    fn describe_topics(
        &mut self,
        names: &BTreeSet<&str>,
        cursor: Option<&RequestCursor>,
        were_named: bool,
    ) -> Vec<DescribeTopicPartitionsResponseTopic> {
        let first = cursor.map_or("", |cursor| &cursor.topic_name);
        let mut topics = Vec::new();
        for name in names.range(first..) {
            if self.next_cursor.is_none() && self.remaining_partitions == 0 {
                self.next_cursor = Some(cursor_at(name, 0));
            }
            if self.next_cursor.is_some() {
                break;
            }
            let start =
                cursor.filter(|_| *name == first).map_or(0, |cursor| cursor.partition_index);
            topics.extend(self.describe_topic(name, start, were_named));
        }
        topics
    }

    fn describe_topic(
        &mut self,
        name: &str,
        start: i32,
        was_named: bool,
    ) -> Option<DescribeTopicPartitionsResponseTopic> {
        let response = DescribeTopicPartitionsResponseTopic::default()
            .with_name(Some(TopicName(wire_str(name))))
            .with_topic_authorized_operations(TOPIC_OPERATIONS);
        let Some(topic) = self.image.topic(name) else {
            let is_internal = metadata::is_internal_topic(name);
            let code = match check_topic_name(name) {
                Ok(()) => ErrorCode::UnknownTopicOrPartition,
                Err(_) => ErrorCode::InvalidTopicException,
            };
            let response = response.with_error_code(code as i16).with_is_internal(is_internal);
            return was_named.then_some(response);
        };
        let mut partitions = Vec::new();
        for (index, partition) in topic.partitions.range(start..) {
            if self.remaining_partitions == 0 {
                self.next_cursor = Some(cursor_at(name, *index));
                break;
            }
            self.remaining_partitions -= 1;
            partitions.push(self.describe_partition(*index, partition));
        }
        let response = response
            .with_topic_id(topic.id.0)
            .with_is_internal(topic.is_internal())
            .with_partitions(partitions);
        Some(response)
    }

    fn describe_partition(
        &self,
        index: i32,
        partition: &PartitionRegistration,
    ) -> DescribeTopicPartitionsResponsePartition {
        let is_reachable = |id: &common::BrokerId| is_reachable(self.image, *id, self.listener);
        let ids =
            |ids: &[common::BrokerId]| ids.iter().map(|id| BrokerId(id.0)).collect::<Vec<_>>();
        let leader = partition.leader.filter(is_reachable);
        let is_online = |id: &common::BrokerId| {
            is_reachable(id) && self.image.has_online_replica(partition, *id)
        };
        let offline: Vec<common::BrokerId> =
            partition.replicas.iter().filter(|id| !is_online(id)).copied().collect();
        // Kafka's clients expect only the last leader as the last known ELR.
        let last_leader = partition.last_known_elr.get(..1).filter(|_| partition.isr.is_empty());
        DescribeTopicPartitionsResponsePartition::default()
            .with_partition_index(index)
            .with_leader_id(BrokerId(leader.map_or(-1, |id| id.0)))
            .with_leader_epoch(partition.leader_epoch.0)
            .with_replica_nodes(ids(&partition.replicas))
            .with_isr_nodes(ids(&partition.isr))
            .with_eligible_leader_replicas(Some(ids(&partition.elr)))
            .with_last_known_elr(Some(ids(last_leader.unwrap_or_default())))
            .with_offline_replicas(ids(&offline))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::machine::Position;
    use ottla_protocol::records::metadata::{PartitionRecord, TopicRecord};

    /// An image that holds topic `a` with two partitions.
    fn image() -> Image {
        let topic_id = uuid::Uuid::from_u128(1);
        let partition =
            |partition_id| PartitionRecord { partition_id, topic_id, ..Default::default() };
        let mut image = Image::default();
        image.apply(
            &TopicRecord { name: "a".into(), topic_id, ..Default::default() }.into(),
            Position(0),
        );
        image.apply(&partition(0).into(), Position(1));
        image.apply(&partition(1).into(), Position(2));
        image
    }

    #[test]
    fn an_empty_name_fails_the_request_unless_the_cursor_skips_it() {
        let topics = ["", "a"].map(|it| TopicRequest::default().with_name(TopicName(wire_str(it))));
        let request = DescribeTopicPartitionsRequest::default().with_topics(topics.to_vec());
        assert!(reject_invalid(&request).is_some());
        let cursor = RequestCursor::default().with_topic_name(TopicName(wire_str("a")));
        assert!(reject_invalid(&request.with_cursor(Some(cursor))).is_none());
    }

    #[test]
    fn a_full_page_ends_before_the_next_topic_even_if_it_is_unknown() {
        let image = image();
        let page = |names: &[&str], limit| {
            let mut page = PageBuilder {
                image: &image,
                listener: "",
                remaining_partitions: limit,
                next_cursor: None,
            };
            let topics = page.describe_topics(&names.iter().copied().collect(), None, true);
            (topics.len(), page.next_cursor)
        };
        assert_eq!(page(&["a", "gone"], 1), (1, Some(cursor_at("a", 1))));
        assert_eq!(page(&["a", "gone"], 2), (1, Some(cursor_at("gone", 0))));
        assert_eq!(page(&["a", "gone"], 3), (2, None));
        assert_eq!(page(&["a"], 2), (1, None));
    }
}
