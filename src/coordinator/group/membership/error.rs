//! Errors of consumer, share and streams groups.

use std::sync::Arc;

use crate::group::error::GroupError;
use crate::group::types::{GroupId, InstanceId, MemberId};
use crate::pattern::PatternError;
use ottla_config::GroupType;

/// Why a group rejected a request. Clients display the messages, so they match Kafka's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    #[error("{0}")]
    InvalidRequest(&'static str),
    /// An invalid request whose message quotes it.
    #[error("{0}")]
    InvalidField(String),
    #[error("{0}")]
    InvalidTopology(String),
    #[error("ServerAssignor {sent} is not supported. Supported assignors: {supported}.")]
    UnsupportedAssignor { sent: Arc<str>, supported: String },
    #[error("SubscribedTopicRegex `{regex}` is not a valid regular expression: {reason}.")]
    InvalidRegex { regex: String, reason: PatternError },
    #[error("{0}")]
    GroupNotFound(String),
    #[error("Member {member} is not a member of group {group}.")]
    UnknownMember { member: MemberId, group: GroupId },
    #[error("Instance id {0} is unknown.")]
    UnknownInstance(InstanceId),
    #[error(
        "The {kind} group member has a {} member epoch ({sent}) than the one known by the group \
         coordinator ({current}){}. The member must abandon all its partitions and rejoin.",
        if sent > current { "greater" } else { "smaller" },
        previous.map(|it| format!(", and it does not match the previous member epoch ({it})"))
            .unwrap_or_default()
    )]
    Fenced { kind: GroupType, sent: i32, current: i32, previous: Option<i32> },
    #[error(
        "The {kind} group member is in a unknown state. The member must abandon all its \
         partitions and rejoin."
    )]
    UnknownState { kind: GroupType },
    #[error("The {kind} group has reached its maximum capacity of {size_max} members.")]
    GroupFull { kind: GroupType, size_max: i32 },
    #[error(
        "Static member {member} with instance id {instance} cannot join the group because the \
         instance id is owned by {owner} member."
    )]
    InstanceUnreleased { member: MemberId, instance: InstanceId, owner: MemberId },
    #[error("Static member {member} with instance id {instance} was fenced by member {owner}.")]
    InstanceFenced { member: MemberId, instance: InstanceId, owner: MemberId },
    /// An offset commit or fetch carried an epoch other than the member's.
    #[error("member epoch {0} is not the current one")]
    StaleEpoch(i32),
    #[error("members of this group commit with OffsetCommit 9 or later")]
    CommitVersionTooOld,
    #[error("{0}")]
    Assignor(String),
}

pub fn not_found_error(message: String) -> GroupError {
    MembershipError::GroupNotFound(message).into()
}

pub fn unknown_member_error(member: &MemberId, group: &GroupId) -> MembershipError {
    MembershipError::UnknownMember { member: member.clone(), group: group.clone() }
}
