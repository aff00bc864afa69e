//! The parameters, result and errors of ConsumerGroupHeartbeat.

use std::sync::Arc;

use super::state::Assignment;
use crate::common::TopicName;
use crate::coordinator::group::types::{GroupId, InstanceId, MemberId};
use crate::coordinator::pattern::PatternError;

/// The member epoch that a member sends to join or rejoin.
pub const JOIN_EPOCH: i32 = 0;
pub const LEAVE_EPOCH: i32 = -1;
pub const STATIC_LEAVE_EPOCH: i32 = -2;

/// The parameters of ConsumerGroupHeartbeat (key 68). `None` means unchanged since the last one.
#[derive(Debug, Clone)]
pub struct ConsumerHeartbeatParams {
    pub group_id: GroupId,
    /// Empty in v0 until the coordinator has generated an id.
    pub member_id: MemberId,
    pub member_epoch: i32,
    pub instance_id: Option<InstanceId>,
    pub rack_id: Option<Arc<str>>,
    /// -1 means unchanged.
    pub rebalance_timeout_ms: i32,
    pub topics: Option<Vec<TopicName>>,
    /// An empty string ends the subscription by regular expression.
    pub regex: Option<Arc<str>>,
    pub assignor: Option<Arc<str>>,
    /// The partitions that the member currently owns.
    pub owned: Option<Assignment>,
    pub client_id: Arc<str>,
    /// The client's address in Kafka's format, with a leading `/`.
    pub client_host: Arc<str>,
    /// From v1: the client must generate its own member id (KIP-1082).
    pub requires_member_id: bool,
}

/// The result of a successful ConsumerGroupHeartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerHeartbeatResult {
    pub member_id: MemberId,
    pub member_epoch: i32,
    pub heartbeat_interval_ms: i32,
    /// The partitions that the member may use, or `None` if they are unchanged.
    pub assignment: Option<Assignment>,
}

/// Why a consumer group rejected a request. Clients display the messages, so they match Kafka's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConsumerGroupError {
    #[error("{0}")]
    InvalidRequest(&'static str),
    #[error("ServerAssignor {sent} is not supported. Supported assignors: {supported}.")]
    UnsupportedAssignor { sent: Arc<str>, supported: String },
    #[error("SubscribedTopicRegex `{regex}` is not a valid regular expression: {why}.")]
    InvalidRegex { regex: String, why: PatternError },
    #[error("{0}")]
    GroupNotFound(String),
    #[error("Member {member} is not a member of group {group}.")]
    UnknownMember { member: MemberId, group: GroupId },
    #[error("Instance id {0} is unknown.")]
    UnknownInstance(InstanceId),
    #[error(
        "The consumer group member has a {} member epoch ({sent}) than the one known by the group \
         coordinator ({current}). The member must abandon all its partitions and rejoin.",
        if sent > current { "greater" } else { "smaller" }
    )]
    Fenced { sent: i32, current: i32 },
    #[error(
        "The consumer group member is in a unknown state. The member must abandon all its \
         partitions and rejoin."
    )]
    UnknownState,
    #[error("The consumer group has reached its maximum capacity of {0} members.")]
    GroupFull(i32),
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
    #[error("members of consumer groups commit with OffsetCommit 9 or later")]
    CommitVersionTooOld,
    #[error("{0}")]
    Assignor(String),
}
