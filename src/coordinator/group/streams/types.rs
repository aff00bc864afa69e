//! The parameters and the result of StreamsGroupHeartbeat.

use std::sync::Arc;

use super::tasks::{Tasks, from_lists};
use crate::group::membership::{HeartbeatPace, Sender};
use crate::group::types::{GroupId, InstanceId, MemberId};
use ottla_base::common::truncate_chars;
use ottla_protocol::messages::streams_group_heartbeat::{
    Endpoint, EndpointToPartitions, KeyValue, Status, TaskIds, TaskOffset, TopicInfo,
};
use ottla_protocol::records::streams_group::StreamsGroupTopologyValue;

/// A status quotes what members have sent, and must fit in a string of the protocol.
const DETAIL_CHARS_MAX: usize = 8_000;

/// The parameters of StreamsGroupHeartbeat (key 88). `None` means unchanged since the last one.
#[derive(Debug, Clone, Default)]
pub struct StreamsHeartbeatParams {
    pub group_id: GroupId,
    pub member_id: MemberId,
    pub member_epoch: i32,
    pub endpoint_epoch: i32,
    pub instance_id: Option<InstanceId>,
    pub rack_id: Option<Arc<str>>,
    pub rebalance_timeout_ms: Option<i32>,
    pub topology: Option<StreamsGroupTopologyValue>,
    /// The active, standby and warm-up tasks that the member has.
    pub owned: [Option<Vec<TaskIds>>; 3],
    pub process_id: Option<Arc<str>>,
    pub user_endpoint: Option<Endpoint>,
    pub client_tags: Option<Vec<KeyValue>>,
    pub task_offsets: Option<Vec<TaskOffset>>,
    pub task_end_offsets: Option<Vec<TaskOffset>>,
    pub shutdown_application: bool,
    pub client_id: Arc<str>,
    /// The client's address in Kafka's format, with a leading `/`.
    pub client_host: Arc<str>,
    pub pace: HeartbeatPace,
    /// From v1: the member can be asked for client tags and for a description of its topology.
    pub accepts_requests: bool,
}

/// The result of a successful StreamsGroupHeartbeat. `None` means unchanged.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct StreamsHeartbeatResult {
    pub member_epoch: i32,
    pub heartbeat_interval_ms: i32,
    pub task_offset_interval_ms: i32,
    /// `None` for a member that has left.
    pub acceptable_recovery_lag: Option<i64>,
    pub statuses: Vec<Status>,
    /// The active, standby and warm-up tasks that the member may have.
    pub tasks: Option<[Vec<TaskIds>; 3]>,
    pub is_description_required: bool,
    pub endpoint_epoch: i32,
    pub endpoints: Option<Vec<EndpointToPartitions>>,
    /// The internal topics that the caller is to create in the member's name.
    pub missing_topics: Arc<[TopicInfo]>,
}

/// The discriminants are the values on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StatusCode {
    StaleTopology = 0,
    MissingSourceTopics = 1,
    IncorrectlyPartitionedTopics = 2,
    MissingInternalTopics = 3,
    ShutdownApplication = 4,
    AssignmentDelayed = 5,
    MissingClientTags = 6,
}

impl StatusCode {
    pub fn with_detail(self, detail: String) -> Status {
        let status_detail = truncate_chars(&detail, DETAIL_CHARS_MAX).into();
        Status { status_code: self as i8, status_detail }
    }
}

impl StreamsHeartbeatParams {
    pub(super) fn owned_tasks(&self) -> Option<Tasks> {
        self.owned[0].is_some().then(|| from_lists(self.owned.iter().flatten()))
    }

    pub(super) fn sender(&self) -> Sender<'_> {
        let instance_id = self.instance_id.as_ref();
        Sender { member_id: &self.member_id, instance_id, epoch: self.member_epoch }
    }
}
