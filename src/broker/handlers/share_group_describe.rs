//! ShareGroupDescribe (key 77): describes a share group's epochs, members and assignments (KIP-932).

use super::{Call, Handler};
use crate::Broker;
use crate::convert::{GROUP_OPERATIONS, authorized_operations, optional_arc_str};
use crate::error_mapping::Outcome;
use crate::group_errors::group_error;
use crate::repeats::RepeatBudget;
use ottla_coordinator::group::GroupId;
use ottla_coordinator::group::share::ShareMemberDescription;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::share_group_describe::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use ottla_protocol::messages::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};

impl Handler for ShareGroupDescribeRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        let operations =
            authorized_operations(request.include_authorized_operations, GROUP_OPERATIONS);
        let mut groups = Vec::with_capacity(request.group_ids.len());
        let mut budget = RepeatBudget::default();
        for id in &request.group_ids {
            let group = match budget.admit(&id) {
                Ok(()) => describe(broker, id, operations).await,
                Err(Outcome { code, message }) => DescribedGroup::default()
                    .with_error_code(code)
                    .with_error_message(optional_arc_str(message.as_ref())),
            };
            let bytes = group.members.iter().map(member_bytes).sum();
            groups.push(budget.charge(id, group.with_group_id(id.clone()), bytes));
        }
        ShareGroupDescribeResponse::default().with_groups(groups)
    }
}

async fn describe(broker: &Broker, id: &GroupId, operations: i32) -> DescribedGroup {
    let group = DescribedGroup::default();
    if !broker.has_share_groups() {
        return group.with_error_code(ErrorCode::UnsupportedVersion as i16);
    }
    match broker.groups.describe_share_group(id).await {
        Ok(description) => group
            .with_group_state(description.state.into())
            .with_group_epoch(description.epoch)
            .with_assignment_epoch(description.target_epoch)
            .with_assignor_name(description.assignor.into())
            .with_members(description.members.into_iter().map(described_member).collect())
            .with_authorized_operations(operations),
        Err(error) => {
            let (code, message) = group_error(&error);
            group.with_error_code(code).with_error_message(message.filter(|_| !id.is_empty()))
        }
    }
}

fn described_member(described: ShareMemberDescription) -> Member {
    let subscription = &described.member.metadata;
    let topics = described.assigned.into_iter().map(|topic| TopicPartitions {
        topic_id: topic.id.0,
        topic_name: topic.name,
        partitions: topic.partitions,
    });
    Member::default()
        .with_member_id(described.id)
        .with_rack_id(subscription.rack_id.clone())
        .with_member_epoch(described.member.current.epoch)
        .with_client_id(subscription.client_id.clone())
        .with_client_host(subscription.client_host.clone())
        .with_subscribed_topic_names(subscription.topics.iter().cloned().collect())
        .with_assignment(Assignment { topic_partitions: topics.collect() })
}

fn member_bytes(member: &Member) -> usize {
    let texts = [&member.member_id, &member.client_id, &member.client_host].into_iter();
    let texts = texts.chain(&member.rack_id).chain(&member.subscribed_topic_names);
    let topics = member.assignment.topic_partitions.iter().map(|topic| {
        size_of_val(topic) + topic.topic_name.len() + size_of_val(&topic.partitions[..])
    });
    size_of_val(member) + texts.map(|it| size_of_val(it) + it.len()).chain(topics).sum::<usize>()
}
