//! ConsumerGroupDescribe (key 69): describes a consumer group's epochs, members and assignments
//! (KIP-848). v1 adds each member's protocol (KIP-1099).

use super::{Call, Handler};
use crate::Broker;
use crate::convert::{
    GROUP_OPERATIONS, arc_str, authorized_operations, optional_wire_str, wire_str,
};
use crate::error_mapping::{self, Outcome};
use crate::repeats::RepeatBudget;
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
        let mut groups = Vec::with_capacity(request.group_ids.len());
        let mut budget = RepeatBudget::default();
        for id in &request.group_ids {
            let group = DescribedGroup::default().with_group_id(id.clone());
            if let Err(Outcome { code, message }) = budget.admit(&id) {
                groups.push(group.with_error_code(code).with_error_message(message));
                continue;
            }
            let outcome = broker.groups.describe_consumer_group(arc_str(id)).await;
            let group = described_group(group, &outcome, operations);
            let bytes = group.members.iter().map(member_bytes).sum();
            groups.push(budget.charge(id, group, bytes));
        }
        response.with_groups(groups)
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
                GroupError::Membership(_) => {
                    group.with_error_message(Some(wire_str(&error.to_string())))
                }
                _ => group,
            }
        }
    }
}

fn described_member(described: &ConsumerMemberDescription) -> wire::Member {
    let subscription = &described.member.metadata;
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

fn member_bytes(member: &wire::Member) -> usize {
    let optional = [&member.instance_id, &member.rack_id, &member.subscribed_topic_regex];
    let texts = [&member.member_id, &member.client_id, &member.client_host].into_iter();
    let texts = texts.chain(optional.into_iter().flatten());
    let texts = texts.chain(member.subscribed_topic_names.iter().map(|name| &name.0));
    let assignments = [&member.assignment, &member.target_assignment].into_iter();
    let topics = assignments.flat_map(|assignment| &assignment.topic_partitions).map(|topic| {
        size_of_val(topic) + topic.topic_name.len() + size_of_val(&topic.partitions[..])
    });
    let texts = texts.map(|text| size_of_val(text) + text.len());
    size_of_val(member) + texts.chain(topics).sum::<usize>()
}
