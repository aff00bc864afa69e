//! The soft state of a streams group, and the endpoints that members need for interactive queries.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::resolution::ResolvedTopology;
use super::state::{StreamsGroup, StreamsMember};
use super::tasks::{TaskOffsets, TaskRole};
use super::topology::input_topics;
use super::types::StreamsHeartbeatParams;
use crate::group::decider::GroupDecider;
use crate::group::membership::MembershipError;
use crate::group::types::{GroupId, MemberId};
use ottla_base::common::{IntoBTree, doubled_delay};
use ottla_base::env::Instant;
use ottla_metadata::Image;
use ottla_protocol::messages::streams_group_describe::TopologyDescription;
use ottla_protocol::messages::streams_group_heartbeat::{
    EndpointToPartitions, TaskOffset, TopicPartition,
};

/// The first and the longest wait before another member is asked for the topology's description.
const DESCRIPTION_BACKOFF_MIN: Duration = Duration::from_secs(30);
const DESCRIPTION_BACKOFF_MAX: Duration = Duration::from_secs(3_600);
/// How many tasks of a report are kept before the group knows its tasks. Members do not repeat one.
const UNCHECKED_TASKS_MAX: usize = 1_000;

#[derive(Debug, Default)]
pub struct StreamsWatch {
    pub resolved: Option<Arc<ResolvedTopology>>,
    pub reports: BTreeMap<MemberId, OffsetReport>,
    /// The first member that has asked all to shut down.
    pub shutdown_requester: Option<MemberId>,
    pub endpoint_epoch: i32,
    /// The members whose endpoint epoch can be trusted. It starts again after a failover, and, as
    /// in Kafka, does not rise when a member leaves.
    pub informed_members: BTreeSet<MemberId>,
    /// The members that have reported other tasks than they are assigned, and have not been told.
    pub members_owed_tasks: BTreeSet<MemberId>,
    pub description: Option<Arc<TopologyDescription>>,
    description_deadline: Option<Instant>,
    description_backoff: Duration,
}

/// How far a member has come with the state that it has on its disk.
#[derive(Debug, Clone, Default)]
pub struct OffsetReport {
    pub offsets: Arc<TaskOffsets>,
    pub end_offsets: Arc<TaskOffsets>,
}

impl GroupDecider<'_> {
    /// Call this only for a group that exists, because nothing else would remove the entry.
    pub(super) fn streams_watch(&mut self, id: &GroupId) -> &mut StreamsWatch {
        self.watches.entry(id.clone()).or_default().streams.get_or_insert_default()
    }

    pub(super) fn find_streams_watch(&self, id: &GroupId) -> Option<&StreamsWatch> {
        self.watches.get(id)?.streams.as_deref()
    }

    pub(super) fn offset_report(&self, id: &GroupId, member: &MemberId) -> OffsetReport {
        let report = self.find_streams_watch(id).and_then(|watch| watch.reports.get(member));
        report.cloned().unwrap_or_default()
    }

    /// Reuses the last heartbeat's result unless the topology or the image has changed.
    pub(super) fn resolve_topology(
        &self,
        id: &GroupId,
        group: &StreamsGroup,
    ) -> Result<Arc<ResolvedTopology>, MembershipError> {
        let topology = group.topology();
        let last = self.find_streams_watch(id).and_then(|watch| watch.resolved.clone());
        let last = last.filter(|last| {
            last.image_offset == self.image.end_offset && Arc::ptr_eq(&last.topology, &topology)
        });
        last.map_or_else(|| ResolvedTopology::new(&topology, &self.image).map(Arc::new), Ok)
    }
}

impl StreamsWatch {
    /// `group` still has the member.
    pub fn remove_member(&mut self, group: &StreamsGroup, id: &MemberId) {
        self.forget_member(id);
        if group.members.get(id).is_some_and(|member| member.metadata.user_endpoint.is_some()) {
            self.informed_members.clear();
        }
    }

    pub fn forget_member(&mut self, id: &MemberId) {
        self.reports.remove(id);
        self.informed_members.remove(id);
        self.members_owed_tasks.remove(id);
    }

    /// A group that was empty starts a new run of its application, perhaps with other processors.
    pub fn restart(&mut self) {
        *self = Self { endpoint_epoch: self.endpoint_epoch, ..Self::default() };
    }

    /// Whether to ask a member for the topology's description now.
    pub fn request_description(&mut self, now: Instant) -> bool {
        if self.description.is_some() || self.description_deadline.is_some_and(|it| now < it) {
            return false;
        }
        self.description_backoff = doubled_delay(
            self.description_backoff,
            DESCRIPTION_BACKOFF_MIN,
            DESCRIPTION_BACKOFF_MAX,
        );
        self.description_deadline = Some(now + self.description_backoff);
        true
    }
}

impl OffsetReport {
    /// A state directory may hold tasks that the group does not have, which are left out.
    pub fn merge(self, params: &StreamsHeartbeatParams, resolved: &ResolvedTopology) -> Self {
        let count_max = if resolved.is_ready() { usize::MAX } else { UNCHECKED_TASKS_MAX };
        let convert = |offsets: &[TaskOffset]| {
            let known = offsets.iter().filter_map(|task| {
                let id = &resolved.topology.subtopology(&task.subtopology_id)?.subtopology_id;
                let count = resolved.task_counts.get(id).copied().unwrap_or(i32::MAX);
                let exists = (0..count).contains(&task.partition);
                exists.then(|| ((id.clone(), task.partition), task.offset))
            });
            Arc::new(known.take(count_max).into_btree_map())
        };
        Self {
            offsets: params.task_offsets.as_deref().map_or(self.offsets, convert),
            end_offsets: params.task_end_offsets.as_deref().map_or(self.end_offsets, convert),
        }
    }
}

/// For each member that has an endpoint, the input partitions of its tasks.
pub fn partitions_by_endpoint(group: &StreamsGroup, image: &Image) -> Vec<EndpointToPartitions> {
    let topology = group.topology();
    let partitions = |member: &StreamsMember, role| {
        let mut list = Vec::new();
        for (key, tasks) in member.current.assigned.iter().filter(|(key, _)| key.role == role) {
            let names = topology.subtopology(&key.subtopology).into_iter().flat_map(input_topics);
            for topic in BTreeSet::from_iter(names).into_iter().filter_map(|it| image.topic(it)) {
                let partitions = tasks.range(..topic.partition_count()).map(|(index, _)| *index);
                let partitions = Vec::from_iter(partitions);
                if !partitions.is_empty() {
                    list.push(TopicPartition { topic: topic.name.clone(), partitions });
                }
            }
        }
        list
    };
    Vec::from_iter(group.members.values().filter_map(|member| {
        Some(EndpointToPartitions {
            user_endpoint: member.metadata.user_endpoint.clone()?,
            active_partitions: partitions(member, TaskRole::Active),
            standby_partitions: partitions(member, TaskRole::Standby),
        })
    }))
}
