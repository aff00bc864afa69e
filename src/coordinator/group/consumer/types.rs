//! The parameters and the result of ConsumerGroupHeartbeat.

use std::sync::Arc;

use crate::group::membership::{Assignment, HeartbeatPace};
use crate::group::types::{GroupId, InstanceId, MemberId};
use ottla_base::common::TopicName;
use ottla_security::ClientIdentity;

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
    pub pace: HeartbeatPace,
    /// Whose permissions apply if this heartbeat has the group's regular expressions resolved.
    pub client: ClientIdentity,
    /// From v1: the client must generate its own member id (KIP-1082).
    pub requires_member_id: bool,
}

/// The result of a successful ConsumerGroupHeartbeat or ShareGroupHeartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerHeartbeatResult {
    pub member_id: MemberId,
    pub member_epoch: i32,
    pub heartbeat_interval_ms: i32,
    /// The partitions that the member may use, or `None` if they are unchanged.
    pub assignment: Option<Assignment>,
}
