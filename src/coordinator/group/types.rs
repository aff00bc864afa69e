//! Parameters and results of the classic group, offset and admin APIs. The broker's handlers
//! convert them from and to wire messages; behaviour that depends on the API version is a flag.

use std::sync::Arc;

use bytes::Bytes;

use super::error::GroupError;
use ottla_base::common::{
    Offset, ProducerEpoch, ProducerId, TopicId, TopicName, VerificationGuard,
};

pub type GroupId = Arc<str>;
/// Identifies a member within its group. It is empty until the member has been given an id.
pub type MemberId = Arc<str>;
/// The `group.instance.id` of a static member (KIP-345).
pub type InstanceId = Arc<str>;

/// An assignment protocol that a member supports, with the metadata that it sends to the leader.
pub type JoinProtocol = ottla_protocol::records::consumer_group::ClassicProtocol;

/// The parameters of JoinGroup (key 11).
#[derive(Debug, Clone)]
pub struct JoinParams {
    pub group_id: GroupId,
    pub member_id: MemberId,
    pub group_instance_id: Option<InstanceId>,
    pub client_id: Arc<str>,
    /// The client's address in Kafka's format, with a leading `/`.
    pub client_host: Arc<str>,
    pub session_timeout_ms: i32,
    /// Version 0 has no such field and uses the session timeout.
    pub rebalance_timeout_ms: i32,
    pub protocol_type: Arc<str>,
    /// The supported protocols, in order of preference.
    pub protocols: Vec<JoinProtocol>,
    /// From v4: a new dynamic member first gets an id and must rejoin with it (KIP-394).
    pub requires_member_id: bool,
    /// From v9: a returning static leader can be instructed to skip the assignment (KIP-814).
    pub can_skip_assignment: bool,
    /// From v8: the client's reason for joining, which is logged (KIP-800).
    pub reason: Option<Arc<str>>,
}

/// The result of a successful JoinGroup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinResult {
    pub member_id: MemberId,
    pub generation_id: i32,
    pub protocol_type: Option<Arc<str>>,
    pub protocol_name: Option<Arc<str>>,
    pub leader: MemberId,
    pub skip_assignment: bool,
    /// All members if the recipient is the leader; otherwise empty.
    pub members: Vec<JoinedMember>,
}

/// A member as listed in the leader's [`JoinResult`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinedMember {
    pub member_id: MemberId,
    pub group_instance_id: Option<InstanceId>,
    pub metadata: Bytes,
}

/// A rejected JoinGroup. The response carries a member id along with the error code.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{error}")]
pub struct JoinGroupError {
    pub member_id: MemberId,
    pub error: GroupError,
}

impl JoinGroupError {
    pub(super) fn new(member_id: MemberId, error: impl Into<GroupError>) -> Self {
        Self { member_id, error: error.into() }
    }
}

/// The parameters of SyncGroup (key 14).
#[derive(Debug, Clone)]
pub struct SyncParams {
    pub group_id: GroupId,
    pub generation_id: i32,
    pub member_id: MemberId,
    pub group_instance_id: Option<InstanceId>,
    /// From v5: must match the group's protocol type if present.
    pub protocol_type: Option<Arc<str>>,
    /// From v5: must match the group's protocol if present.
    pub protocol_name: Option<Arc<str>>,
    /// The assignment of each member. It is ignored unless the sender is the leader.
    pub assignments: Vec<(MemberId, Bytes)>,
}

/// The result of a successful SyncGroup. The assignment is exactly the bytes that the leader sent
/// for this member, or empty if it sent none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncResult {
    pub protocol_type: Option<Arc<str>>,
    pub protocol_name: Option<Arc<str>>,
    pub assignment: Bytes,
}

/// The parameters of Heartbeat (key 12).
#[derive(Debug, Clone)]
pub struct HeartbeatParams {
    pub group_id: GroupId,
    pub generation_id: i32,
    pub member_id: MemberId,
    pub group_instance_id: Option<InstanceId>,
}

/// The parameters of LeaveGroup (key 13). Before v3 there is exactly one member.
#[derive(Debug, Clone)]
pub struct LeaveParams {
    pub group_id: GroupId,
    pub members: Vec<LeavingMember>,
}

/// A member to remove. An administrator may identify it by its instance id alone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeavingMember {
    pub member_id: MemberId,
    pub group_instance_id: Option<InstanceId>,
    /// From v5: the client's reason for leaving, which is logged (KIP-800).
    pub reason: Option<Arc<str>>,
}

/// The result for one [`LeavingMember`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberLeaveResult {
    pub member: LeavingMember,
    pub result: Result<(), GroupError>,
}

/// The parameters of OffsetCommit (key 8) and TxnOffsetCommit (key 28).
#[derive(Debug, Clone)]
pub struct OffsetCommitParams {
    pub group_id: GroupId,
    /// The generation or member epoch; -1 for an administrator or a manually assigned consumer.
    pub generation_id: i32,
    pub member_id: MemberId,
    pub group_instance_id: Option<InstanceId>,
    /// Only in v2 to v4. `None` (-1 on the wire) selects the broker's retention.
    pub retention_ms: Option<i64>,
    /// From v9 (TxnOffsetCommit v6): an unknown group yields GROUP_ID_NOT_FOUND instead of
    /// ILLEGAL_GENERATION.
    pub supports_group_not_found: bool,
    /// From v10 (TxnOffsetCommit v6): topics are identified by id.
    pub by_topic_id: bool,
    pub topics: Vec<OffsetCommitTopic>,
    /// If set, the offsets stay pending until this transaction commits.
    pub transaction: Option<OffsetTransaction>,
}

impl OffsetCommitParams {
    /// Whether the commit has neither a member id nor an instance id.
    pub fn is_anonymous(&self) -> bool {
        self.member_id.is_empty() && self.group_instance_id.is_none()
    }
}

/// The transaction that an offset commit belongs to (KIP-98).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OffsetTransaction {
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub guard: VerificationGuard,
}

/// The offsets to commit for one topic, which is identified by id or by name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetCommitTopic {
    pub id: TopicId,
    pub name: TopicName,
    pub partitions: Vec<OffsetCommitPartition>,
}

/// The offset to commit for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetCommitPartition {
    pub partition: i32,
    pub offset: Offset,
    /// The leader epoch, or -1 if unknown.
    pub leader_epoch: i32,
    /// `None` is stored as an empty string.
    pub metadata: Option<Arc<str>>,
}

/// The per-partition results of OffsetCommit or OffsetDelete for one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetTopicResult {
    pub id: TopicId,
    pub name: TopicName,
    pub partitions: Vec<(i32, Result<(), GroupError>)>,
}

/// The parameters of OffsetFetch (key 9) for one group.
#[derive(Debug, Clone)]
pub struct OffsetFetchParams {
    pub group_id: GroupId,
    /// `None` requests all committed offsets of the group.
    pub topics: Option<Vec<OffsetFetchTopic>>,
    /// From v9: the requesting member. An administrator sends `None` and epoch -1.
    pub member_id: Option<MemberId>,
    pub member_epoch: i32,
    /// From v7: fail partitions whose offset an open transaction may still change (KIP-447).
    pub require_stable: bool,
    /// From v10: topics are identified by id in both the request and the response.
    pub by_topic_id: bool,
}

/// The requested partitions of one topic, which is identified by id or by name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetFetchTopic {
    pub id: TopicId,
    pub name: TopicName,
    pub partitions: Vec<i32>,
}

/// The result of OffsetFetch for one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchedTopicOffsets {
    pub id: TopicId,
    pub name: TopicName,
    pub partitions: Vec<FetchedOffset>,
}

/// The result of OffsetFetch for one partition. Without a committed offset, the offset and the
/// leader epoch are -1 and the metadata is empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchedOffset {
    pub partition: i32,
    pub offset: Offset,
    pub leader_epoch: i32,
    pub metadata: Arc<str>,
    pub result: Result<(), GroupError>,
}

/// The result of DescribeGroups (key 15) for one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicGroupDescription {
    pub state: ClassicGroupState,
    pub protocol_type: Arc<str>,
    /// The name of the selected protocol; empty unless the group is stable.
    pub protocol_data: Arc<str>,
    pub members: Vec<ClassicMemberDescription>,
}

/// A member in a [`ClassicGroupDescription`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicMemberDescription {
    pub member_id: MemberId,
    pub group_instance_id: Option<InstanceId>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    /// The metadata for the selected protocol; empty unless the group is stable.
    pub metadata: Bytes,
    pub assignment: Bytes,
}

/// The filters of ListGroups (key 16). An empty list matches every group.
#[derive(Debug, Clone, Default)]
pub struct ListGroupsParams {
    /// State names, compared case-insensitively.
    pub states: Vec<String>,
    /// Group types, compared case-insensitively.
    pub types: Vec<String>,
}

/// One group in the result of ListGroups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupListing {
    pub group_id: GroupId,
    pub protocol_type: Arc<str>,
    /// Kafka's name for the group's state.
    pub state: &'static str,
    pub group_type: &'static str,
}

/// The parameters of OffsetDelete (key 47).
#[derive(Debug, Clone)]
pub struct OffsetDeleteParams {
    pub group_id: GroupId,
    pub topics: Vec<(TopicName, Vec<i32>)>,
}

/// The name of the classic group type in ListGroups, metrics and logs.
pub const CLASSIC_TYPE: &str = "classic";

/// The state of a classic group. Kafka's `Dead` has no variant: such a group does not exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClassicGroupState {
    /// The group has no members but may have offsets.
    Empty,
    /// The group is waiting for its members to join.
    PreparingRebalance,
    /// The group is waiting for the leader's assignment.
    CompletingRebalance,
    /// The assignment for the current generation is stored.
    Stable,
}

impl ClassicGroupState {
    /// The state that DescribeGroups reports for a group that does not exist.
    pub const DEAD: &str = "Dead";

    /// Kafka's name for the state.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
        }
    }
}
