//! ConsumerGroupDescribe (key 69): describes a consumer group's epochs, members and assignments
//! (KIP-848). v1 adds each member's protocol (KIP-1099).

use super::{Call, Handler, RepeatLimitedItem};
use crate::Broker;
use crate::convert::{
    GROUP_OPERATIONS, arc_str, authorized_operations, optional_wire_str, wire_str,
};
use crate::error_mapping;
use ottla_coordinator::group::GroupError;
use ottla_coordinator::group::consumer::{
    AssignedTopic, ConsumerGroupDescription, ConsumerMemberDescription,
};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::consumer_group_describe_response::{self as wire, DescribedGroup};
use ottla_protocol::messages::{
    self, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, GroupId,
};

const MEMBER_TYPE_CLASSIC: i8 = 0;
const MEMBER_TYPE_CONSUMER: i8 = 1;

impl Handler for ConsumerGroupDescribeRequest {
    fn repeat_limited_items(
        request: &ConsumerGroupDescribeRequest,
    ) -> impl Iterator<Item = RepeatLimitedItem<'_>> {
        request.group_ids.iter().map(|group| RepeatLimitedItem::named(group))
    }

    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        let response = ConsumerGroupDescribeResponse::default();
        if !broker.has_consumer_groups() {
            let to_error = |id: &GroupId| {
                let code = ErrorCode::UnsupportedVersion as i16;
                DescribedGroup::default().with_group_id(id.clone()).with_error_code(code)
            };
            return response.with_groups(request.group_ids.iter().map(to_error).collect());
        }
        let operations =
            authorized_operations(request.include_authorized_operations, GROUP_OPERATIONS);
        let ids = request.group_ids.iter().map(|group| arc_str(group)).collect();
        let described = broker.groups.describe_consumer_groups(ids).await;
        let groups = described.iter().map(|(id, outcome)| {
            let group = DescribedGroup::default().with_group_id(GroupId(wire_str(id)));
            described_group(group, outcome, operations)
        });
        response.with_groups(groups.collect())
    }
}

fn described_group(
    group: DescribedGroup,
    outcome: &Result<ConsumerGroupDescription, GroupError>,
    operations: i32,
) -> DescribedGroup {
    match outcome {
        Ok(description) => group
            .with_group_state(wire_str(description.state))
            .with_group_epoch(description.epoch)
            .with_assignment_epoch(description.target_epoch)
            .with_assignor_name(wire_str(&description.assignor))
            .with_members(description.members.iter().map(described_member).collect())
            .with_authorized_operations(operations),
        Err(error) => {
            let group = group.with_error_code(error_mapping::group_code(error) as i16);
            match error {
                GroupError::Consumer(_) => {
                    group.with_error_message(Some(wire_str(&error.to_string())))
                }
                _ => group,
            }
        }
    }
}

fn described_member(described: &ConsumerMemberDescription) -> wire::Member {
    let subscription = &described.member.subscription;
    let current = &described.member.current;
    let topics = subscription.topics.iter().map(|name| messages::TopicName(wire_str(name)));
    wire::Member::default()
        .with_member_id(wire_str(&described.id))
        .with_instance_id(optional_wire_str(subscription.instance_id.as_ref()))
        .with_rack_id(optional_wire_str(subscription.rack_id.as_ref()))
        .with_member_epoch(current.epoch)
        .with_client_id(wire_str(&subscription.client_id))
        .with_client_host(wire_str(&subscription.client_host))
        .with_subscribed_topic_names(topics.collect())
        .with_subscribed_topic_regex(Some(wire_str(&subscription.regex)))
        .with_assignment(wire_assignment(&described.assigned))
        .with_target_assignment(wire_assignment(&described.target))
        .with_member_type(if subscription.classic.is_some() {
            MEMBER_TYPE_CLASSIC
        } else {
            MEMBER_TYPE_CONSUMER
        })
}

fn wire_assignment(topics: &[AssignedTopic]) -> wire::Assignment {
    let topics = topics.iter().map(|topic| {
        wire::TopicPartitions::default()
            .with_topic_id(topic.id.0)
            .with_topic_name(messages::TopicName(wire_str(&topic.name)))
            .with_partitions(topic.partitions.clone())
    });
    wire::Assignment::default().with_topic_partitions(topics.collect())
}
