//! Fetches a group's description and offsets, in one form for the classic and consumer protocols.

use std::collections::BTreeSet;

use kafka_protocol::messages::consumer_group_describe_response::Assignment;
use kafka_protocol::messages::describe_groups_response::DescribedGroupMember;
use kafka_protocol::messages::{ConsumerGroupDescribeRequest, DescribeGroupsRequest};

use crate::admin::{Admin, RequestTarget, single_result, str_bytes};
use crate::{Exception, groups};
use ottla_base::common::TopicPartition;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::records::consumer_protocol::ConsumerProtocolAssignment;

/// Epochs and targets exist only in the consumer protocol.
#[derive(Default)]
pub struct GroupDetails {
    pub id: String,
    pub state: String,
    pub assignor: String,
    pub epoch: Option<i32>,
    pub target_epoch: Option<i32>,
    pub members: Vec<MemberDetails>,
}

#[derive(Default)]
pub struct MemberDetails {
    pub id: String,
    pub instance_id: String,
    pub client_id: String,
    pub host: String,
    pub assignment: BTreeSet<TopicPartition>,
    pub target: BTreeSet<TopicPartition>,
    pub epoch: Option<i32>,
    /// Whether a member of a consumer group speaks the consumer protocol itself.
    pub is_upgraded: Option<bool>,
}

pub fn describe(admin: &mut Admin, id: &str) -> Result<GroupDetails, Exception> {
    match describe_consumer_group(admin, id) {
        Err(first) if first.is(ErrorCode::UnsupportedVersion) => describe_classic_group(admin, id),
        // The first error is more specific, for example that a share group is not a consumer group.
        Err(first) if first.is(ErrorCode::GroupIdNotFound) => describe_classic_group(admin, id)
            .map_err(|second| if second.code == first.code { first } else { second }),
        result => result,
    }
}

fn describe_consumer_group(admin: &mut Admin, id: &str) -> Result<GroupDetails, Exception> {
    let request =
        ConsumerGroupDescribeRequest::default().with_group_ids(vec![str_bytes(id).into()]);
    let response =
        admin.call_with_retries(RequestTarget::GroupCoordinator(id), &request, |it| {
            it.groups.first().map(|group| group.error_code)
        })?;
    let group = single_result(response.groups)?;
    Exception::check(group.error_code, group.error_message.as_deref())?;
    let partitions = |assignment: &Assignment| {
        let topics = assignment.topic_partitions.iter();
        topics.flat_map(|it| partitions_of(&it.topic_name, &it.partitions)).collect()
    };
    let members = group.members.iter().map(|member| MemberDetails {
        id: member.member_id.to_string(),
        instance_id: member.instance_id.as_deref().unwrap_or_default().to_owned(),
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        assignment: partitions(&member.assignment),
        target: partitions(&member.target_assignment),
        epoch: Some(member.member_epoch),
        is_upgraded: (member.member_type >= 0).then_some(member.member_type == 1),
    });
    Ok(GroupDetails {
        id: id.to_owned(),
        state: group.group_state.to_string(),
        assignor: group.assignor_name.to_string(),
        epoch: Some(group.group_epoch),
        target_epoch: Some(group.assignment_epoch),
        members: members.collect(),
    })
}

fn describe_classic_group(admin: &mut Admin, id: &str) -> Result<GroupDetails, Exception> {
    let request = DescribeGroupsRequest::default().with_groups(vec![str_bytes(id).into()]);
    let response =
        admin.call_with_retries(RequestTarget::GroupCoordinator(id), &request, |it| {
            it.groups.first().map(|group| group.error_code)
        })?;
    let group = single_result(response.groups)?;
    Exception::check(group.error_code, group.error_message.as_deref())?;
    if !groups::is_consumer_protocol(&group.protocol_type) {
        let message = format!("GroupId {id} is not a consumer group ({}).", group.protocol_type);
        return Err(Exception::new("java.lang.IllegalArgumentException", message));
    }
    Ok(GroupDetails {
        id: id.to_owned(),
        state: group.group_state.to_string(),
        assignor: group.protocol_data.to_string(),
        members: group.members.iter().map(classic_member).collect::<Result<_, _>>()?,
        ..GroupDetails::default()
    })
}

fn classic_member(member: &DescribedGroupMember) -> Result<MemberDetails, Exception> {
    let assignment = match &member.member_assignment[..] {
        [] => ConsumerProtocolAssignment::default(),
        bytes => ConsumerProtocolAssignment::parse(bytes).map_err(|error| {
            let message = format!("Malformed consumer protocol assignment: {error}");
            Exception::new("org.apache.kafka.common.protocol.types.SchemaException", message)
        })?,
    };
    let topics = assignment.assigned_partitions.iter();
    Ok(MemberDetails {
        id: member.member_id.to_string(),
        instance_id: member.group_instance_id.as_deref().unwrap_or_default().to_owned(),
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        assignment: topics.flat_map(|it| partitions_of(&it.topic, &it.partitions)).collect(),
        ..MemberDetails::default()
    })
}

pub fn partitions_of(topic: &str, indexes: &[i32]) -> impl Iterator<Item = TopicPartition> {
    indexes.iter().map(move |index| TopicPartition::new(topic, *index))
}
