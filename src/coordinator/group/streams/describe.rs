//! Decides StreamsGroupDescribe, and keeps the description of a topology's processors for it.

use std::sync::Arc;

use super::assignor::ASSIGNOR_NAME;
use super::state::{Streams, StreamsGroup};
use super::tasks::{TaskOffsets, Tasks, to_lists};
use super::validation::check_not_blank;
use crate::group::classic::ClassicGroups;
use crate::group::coordinator::{GroupCoordinator, validate_group_id};
use crate::group::decider::{GroupDecider, GroupRequest};
use crate::group::error::GroupError;
use crate::group::membership::{GroupKind, MembershipError, unknown_member_error, without_epochs};
use crate::group::types::{GroupId, MemberId};
use ottla_base::common::{CompactSort, TopicName};
use ottla_protocol::messages::streams_group_describe::{
    Assignment, Member, Subtopology, TaskOffset, TopicInfo, Topology, TopologyDescription,
};

/// The result of StreamsGroupDescribe (key 89) for one group.
#[derive(Debug, Clone, PartialEq)]
pub struct StreamsGroupDescription {
    pub state: &'static str,
    pub epoch: i32,
    pub target_epoch: i32,
    pub assignor: &'static str,
    pub topology: Topology,
    pub topology_description: Option<Arc<TopologyDescription>>,
    pub members: Vec<Member>,
}

#[derive(Debug)]
pub struct DescribeStreamsGroup {
    pub group_id: GroupId,
}

/// The parameters of StreamsGroupTopologyDescriptionUpdate (key 93).
#[derive(Debug)]
pub struct TopologyDescriptionParams {
    pub group_id: GroupId,
    pub member_id: MemberId,
    pub topology_epoch: i32,
    pub description: TopologyDescription,
}

impl GroupCoordinator {
    /// Handles StreamsGroupDescribe for one group.
    pub async fn describe_streams_group(
        &self,
        id: &GroupId,
    ) -> Result<StreamsGroupDescription, GroupError> {
        validate_group_id(id)?;
        self.submit(id, DescribeStreamsGroup { group_id: id.clone() }).await?
    }

    /// Keeps the description in memory. After a failover a member is asked for it again.
    pub async fn store_topology_description(
        &self,
        params: TopologyDescriptionParams,
    ) -> Result<(), GroupError> {
        check_not_blank("MemberId", Some(&params.member_id))?;
        check_not_blank("GroupId", Some(&params.group_id))?;
        self.check_memory(&params.group_id, |_| true)?;
        self.submit(&params.group_id.clone(), params).await?
    }
}

impl GroupRequest for TopologyDescriptionParams {
    type Response = Result<(), GroupError>;

    fn handle(self, decider: &mut GroupDecider<'_>, _: &mut ClassicGroups) -> Self::Response {
        let group = decider.state.find_group::<Streams>(&self.group_id)?;
        if !group.members.contains_key(&self.member_id) {
            return Err(unknown_member_error(&self.member_id, &self.group_id).into());
        }
        let (sent, current) = (self.topology_epoch, group.topology().value.epoch);
        if sent != current {
            let reason = format!(
                "Topology epoch {sent} does not match the group's current topology epoch {current}."
            );
            return Err(MembershipError::InvalidField(reason).into());
        }
        decider.streams_watch(&self.group_id).description = Some(Arc::new(self.description));
        Ok(())
    }
}

impl GroupRequest for DescribeStreamsGroup {
    type Response = Result<StreamsGroupDescription, GroupError>;

    fn handle(self, decider: &mut GroupDecider<'_>, _: &mut ClassicGroups) -> Self::Response {
        let group = decider.state.find_group::<Streams>(&self.group_id)?;
        let members = group.members.iter().map(|(id, member)| {
            let metadata = Arc::unwrap_or_clone(member.metadata.clone());
            let report = decider.offset_report(&self.group_id, id);
            Member {
                member_id: id.clone(),
                member_epoch: member.current.epoch,
                instance_id: metadata.instance_id,
                rack_id: metadata.rack_id,
                client_id: metadata.client_id,
                client_host: metadata.client_host,
                topology_epoch: metadata.topology_epoch,
                process_id: metadata.process_id,
                user_endpoint: metadata.user_endpoint,
                client_tags: metadata.client_tags,
                task_offsets: describe_offsets(&report.offsets),
                task_end_offsets: describe_offsets(&report.end_offsets),
                assignment: describe_tasks(&without_epochs(&member.current.assigned)),
                target_assignment: describe_tasks(&group.target_assignment(id)),
                is_classic: false,
            }
        });
        let watch = decider.find_streams_watch(&self.group_id);
        Ok(StreamsGroupDescription {
            state: Streams::state(group),
            epoch: group.epoch.epoch,
            target_epoch: group.target_epoch.epoch,
            assignor: ASSIGNOR_NAME,
            topology: describe_topology(decider, group),
            topology_description: watch.and_then(|watch| watch.description.clone()),
            members: members.collect(),
        })
    }
}

/// The internal topics of a group that is ready have their actual partition counts.
fn describe_topology(decider: &GroupDecider<'_>, group: &StreamsGroup) -> Topology {
    let is_ready = group.epoch.details.validated_topology_epoch.is_some();
    let names = |names: &[TopicName]| {
        let mut names = names.to_vec();
        names.compact_sort_by(Ord::cmp);
        names
    };
    let topics = |topics: &[TopicInfo]| {
        let mut topics = topics.to_vec();
        topics.compact_sort_by(|a, b| a.name.cmp(&b.name));
        for topic in topics.iter_mut().filter(|_| is_ready) {
            let existing = decider.image.topic(&topic.name);
            topic.partitions = existing.map_or(topic.partitions, |it| it.partition_count());
        }
        topics
    };
    let topology = group.topology();
    let subtopologies = Vec::from_iter(topology.subtopologies().map(|it| Subtopology {
        subtopology_id: it.subtopology_id.clone(),
        source_topics: names(&it.source_topics),
        repartition_sink_topics: names(&it.repartition_sink_topics),
        state_changelog_topics: topics(&it.state_changelog_topics),
        repartition_source_topics: topics(&it.repartition_source_topics),
    }));
    Topology { epoch: topology.value.epoch, subtopologies: Some(subtopologies) }
}

fn describe_tasks(tasks: &Tasks) -> Assignment {
    let [active_tasks, standby_tasks, warmup_tasks] = to_lists(tasks);
    Assignment { active_tasks, standby_tasks, warmup_tasks }
}

fn describe_offsets(offsets: &TaskOffsets) -> Vec<TaskOffset> {
    Vec::from_iter(offsets.iter().map(|((id, partition), offset)| TaskOffset {
        subtopology_id: id.clone(),
        partition: *partition,
        offset: *offset,
    }))
}
