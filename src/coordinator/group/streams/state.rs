//! The replicated state of a streams group, and the index of who holds each task.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdSet;

use super::record::StreamsChange;
use super::tasks::{TaskKey, TaskRole};
use super::topology::Topology;
use crate::group::classic::ClassicGroups;
use crate::group::decider::GroupDecider;
use crate::group::error::GroupError;
use crate::group::events::RebalanceCause;
use crate::group::membership::{Group, GroupDraft, GroupKind, Member, MemberMetadata};
use crate::group::record::GroupRecord;
use crate::group::types::{GroupId, InstanceId, MemberId, OffsetCommitTopic};
use ottla_base::common::TopicName;
use ottla_config::GroupType;
use ottla_protocol::messages::streams_group_heartbeat::KeyValue;
use ottla_protocol::records::streams_group::StreamsGroupMemberMetadataValue;

pub type StreamsGroup = Group<Streams>;
pub type StreamsMember = Member<Streams>;
pub type StreamsDraft = GroupDraft<Streams>;
pub type StreamsMetadata = StreamsGroupMemberMetadataValue;

/// What a streams group has beyond its membership.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Streams {
    /// `None` only until its record has been replayed.
    pub topology: Option<Arc<Topology>>,
    /// Each task with the members that have it or have yet to revoke it. Derived from the members.
    holders: OrdSet<(TaskKey, i32, MemberId)>,
}

/// What the group epoch was bumped for, beside the members and the topics.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StreamsEpoch {
    /// The topology's epoch, if all its topics are as they must be.
    pub validated_topology_epoch: Option<i32>,
    pub assignment_configs: Vec<KeyValue>,
    /// The topology epochs whose description a plug-in of Kafka has stored and has failed to store.
    /// They are kept for an export.
    pub description_epochs: [Option<i32>; 2],
}

impl MemberMetadata for StreamsMetadata {
    fn instance_id(&self) -> Option<&InstanceId> {
        self.instance_id.as_ref()
    }

    fn rebalance_timeout_ms(&self) -> i32 {
        self.rebalance_timeout_ms
    }
}

impl GroupKind for Streams {
    const TYPE: GroupType = GroupType::Streams;
    type Key = TaskKey;
    type Metadata = StreamsMetadata;
    type EpochDetails = StreamsEpoch;
    type Change = Option<Arc<Topology>>;

    fn to_record(group_id: GroupId, change: StreamsChange) -> GroupRecord {
        GroupRecord::Streams { group_id, change }
    }

    fn apply(&mut self, topology: &Self::Change) {
        self.topology.clone_from(topology);
    }

    fn is_tombstone(topology: &Self::Change) -> bool {
        topology.is_none()
    }

    fn tombstones(&self) -> Vec<Self::Change> {
        vec![None]
    }

    fn index_member(&mut self, id: &MemberId, before: &StreamsMember, after: &StreamsMember) {
        if Arc::ptr_eq(&before.current, &after.current) {
            return;
        }
        for (key, partition) in before.current.held() {
            self.holders.remove(&(key.clone(), partition, id.clone()));
        }
        for (key, partition) in after.current.held() {
            self.holders.insert((key.clone(), partition, id.clone()));
        }
    }

    fn topics(group: &StreamsGroup) -> BTreeSet<TopicName> {
        group.topology().required_topics()
    }

    fn is_subscribed(group: &StreamsGroup, topic: &str) -> bool {
        !group.members.is_empty() && group.topology().readers.contains_key(topic)
    }

    fn commit_key(group: &StreamsGroup, topic: &OffsetCommitTopic) -> Option<TaskKey> {
        group.topology().readers.get(&topic.name).map(|id| TaskRole::Active.key(id))
    }

    fn state(group: &StreamsGroup) -> &'static str {
        let validated = group.epoch.details.validated_topology_epoch;
        match group.members.is_empty() || validated == Some(group.topology().value.epoch) {
            true => group.reconciliation_state(),
            false => "NotReady",
        }
    }

    fn fence(
        decider: &mut GroupDecider<'_>,
        groups: &mut ClassicGroups,
        mut draft: StreamsDraft,
        members: &BTreeSet<MemberId>,
        cause: RebalanceCause,
    ) -> Result<(), GroupError> {
        for id in members {
            decider.streams_watch(&draft.id).remove_member(&draft.group, id);
            draft.remove_member(id);
        }
        decider.write_removal(groups, draft, members, cause)
    }
}

impl StreamsGroup {
    pub fn topology(&self) -> Arc<Topology> {
        self.details.topology.clone().unwrap_or_default()
    }

    /// Whether another member keeps the member `id` from taking a task in the role of `key`.
    pub fn is_task_held(&self, id: &MemberId, key: &TaskKey, partition: i32) -> bool {
        let process = |id: &MemberId| self.members.get(id).map(|it| &it.metadata.process_id);
        TaskRole::ALL.into_iter().any(|role| {
            let held = role.key(&key.subtopology);
            let is_exclusive = role == TaskRole::Active && key.role == TaskRole::Active;
            let holders =
                self.details.holders.range((held.clone(), partition, MemberId::default())..);
            holders.take_while(|(other, index, _)| *other == held && *index == partition).any(
                |(.., holder)| holder != id && (is_exclusive || process(holder) == process(id)),
            )
        })
    }
}
