//! [`StreamsChange`], and its conversion to and from Kafka's streams group records.

use std::sync::Arc;

use super::state::{Streams, StreamsEpoch};
use super::tasks::{TaskKey, TaskRole, from_lists, to_lists};
use super::topology::Topology;
use crate::group::membership::{
    CurrentAssignment, GroupChange, GroupEpoch, MemberState, OwnedPartitions, TargetEpoch,
};
use crate::group::types::GroupId;
use ottla_base::common::CompactSort;
use ottla_protocol::records::streams_group::{self as stored, StreamsGroupRecord, TasksWithEpochs};

pub type StreamsChange = GroupChange<Streams>;

const NO_EPOCH: i32 = -1;

impl StreamsChange {
    /// The size of key and value, excluding the group id. Only rebalances write these records, so
    /// they can afford to be encoded twice.
    pub fn size_bytes_max(&self) -> usize {
        match self.to_stored(&GroupId::default()).encode() {
            Ok((key, value)) => key.len() + value.map_or(0, |value| value.len()),
            // What cannot be encoded fits no batch.
            Err(_) => i32::MAX as usize,
        }
    }

    pub fn to_stored(&self, group_id: &GroupId) -> StreamsGroupRecord {
        let group_id = group_id.clone();
        match self.clone() {
            Self::Epoch(epoch) => StreamsGroupRecord::Metadata(
                stored::StreamsGroupMetadataKey { group_id },
                epoch.map(epoch_to_stored),
            ),
            Self::Member(member_id, metadata) => StreamsGroupRecord::MemberMetadata(
                stored::StreamsGroupMemberMetadataKey { group_id, member_id },
                metadata.as_deref().cloned(),
            ),
            Self::TargetEpoch(target) => StreamsGroupRecord::TargetMetadata(
                stored::StreamsGroupTargetAssignmentMetadataKey { group_id },
                target.map(|target| stored::StreamsGroupTargetAssignmentMetadataValue {
                    assignment_epoch: target.epoch,
                    assignment_timestamp: target.timestamp_ms,
                }),
            ),
            Self::Target(member_id, target) => StreamsGroupRecord::TargetMember(
                stored::StreamsGroupTargetAssignmentMemberKey { group_id, member_id },
                target.as_deref().map(to_lists).map(
                    |[active_tasks, standby_tasks, warmup_tasks]| {
                        stored::StreamsGroupTargetAssignmentMemberValue {
                            active_tasks,
                            standby_tasks,
                            warmup_tasks,
                        }
                    },
                ),
            ),
            Self::Current(member_id, current) => StreamsGroupRecord::CurrentMember(
                stored::StreamsGroupCurrentMemberAssignmentKey { group_id, member_id },
                current.as_deref().map(current_to_stored),
            ),
            Self::Detail(topology) => StreamsGroupRecord::Topology(
                stored::StreamsGroupTopologyKey { group_id },
                topology.map(|topology| topology.value.clone()),
            ),
        }
    }

    pub fn from_stored(record: StreamsGroupRecord) -> (GroupId, Self) {
        match record {
            StreamsGroupRecord::Metadata(key, value) => {
                (key.group_id, Self::Epoch(value.map(epoch_from_stored)))
            }
            StreamsGroupRecord::MemberMetadata(key, mut value) => {
                value
                    .iter_mut()
                    .for_each(|it| it.client_tags.compact_sort_by(|a, b| a.key.cmp(&b.key)));
                (key.group_id, Self::Member(key.member_id, value.map(Arc::new)))
            }
            StreamsGroupRecord::TargetMetadata(key, value) => {
                let target = value.map(|value| TargetEpoch {
                    epoch: value.assignment_epoch,
                    timestamp_ms: value.assignment_timestamp,
                });
                (key.group_id, Self::TargetEpoch(target))
            }
            StreamsGroupRecord::TargetMember(key, value) => {
                let target = value
                    .map(|it| from_lists(&[it.active_tasks, it.standby_tasks, it.warmup_tasks]));
                (key.group_id, Self::Target(key.member_id, target.map(Arc::new)))
            }
            StreamsGroupRecord::CurrentMember(key, value) => {
                let current = value.map(current_from_stored).map(Arc::new);
                (key.group_id, Self::Current(key.member_id, current))
            }
            StreamsGroupRecord::Topology(key, value) => {
                (key.group_id, Self::Detail(value.map(Topology::new).map(Arc::new)))
            }
        }
    }
}

fn epoch_to_stored(epoch: GroupEpoch<StreamsEpoch>) -> stored::StreamsGroupMetadataValue {
    let GroupEpoch { epoch, metadata_hash, details } = epoch;
    let [stored, failed] = details.description_epochs.map(|epoch| epoch.unwrap_or(NO_EPOCH));
    stored::StreamsGroupMetadataValue {
        epoch,
        metadata_hash,
        validated_topology_epoch: details.validated_topology_epoch.unwrap_or(NO_EPOCH),
        last_assignment_configs: Some(details.assignment_configs),
        stored_description_topology_epoch: stored,
        failed_description_topology_epoch: failed,
    }
}

fn epoch_from_stored(value: stored::StreamsGroupMetadataValue) -> GroupEpoch<StreamsEpoch> {
    let optional = |epoch| (epoch != NO_EPOCH).then_some(epoch);
    let mut assignment_configs = value.last_assignment_configs.unwrap_or_default();
    assignment_configs.compact_sort_by(|a, b| a.key.cmp(&b.key));
    let epochs = [value.stored_description_topology_epoch, value.failed_description_topology_epoch];
    let details = StreamsEpoch {
        validated_topology_epoch: optional(value.validated_topology_epoch),
        assignment_configs,
        description_epochs: epochs.map(optional),
    };
    GroupEpoch { epoch: value.epoch, metadata_hash: value.metadata_hash, details }
}

fn current_to_stored(
    current: &CurrentAssignment<TaskKey>,
) -> stored::StreamsGroupCurrentMemberAssignmentValue {
    let list = |owned: &OwnedPartitions<TaskKey>, role| {
        let tasks = owned.iter().filter(|(key, _)| key.role == role);
        Vec::from_iter(tasks.map(|(key, epochs)| TasksWithEpochs {
            subtopology_id: key.subtopology.clone(),
            partitions: epochs.keys().copied().collect(),
            assignment_epochs:
                (role == TaskRole::Active).then(|| epochs.values().copied().collect()),
        }))
    };
    stored::StreamsGroupCurrentMemberAssignmentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        // The known states are numbered from 1 here.
        state: (current.state as i8).saturating_add(1),
        active_tasks: list(&current.assigned, TaskRole::Active),
        standby_tasks: list(&current.assigned, TaskRole::Standby),
        warmup_tasks: list(&current.assigned, TaskRole::Warmup),
        active_tasks_pending_revocation: list(&current.revoking, TaskRole::Active),
        standby_tasks_pending_revocation: list(&current.revoking, TaskRole::Standby),
        warmup_tasks_pending_revocation: list(&current.revoking, TaskRole::Warmup),
    }
}

fn current_from_stored(
    value: stored::StreamsGroupCurrentMemberAssignmentValue,
) -> CurrentAssignment<TaskKey> {
    let to_owned = |lists: [Vec<TasksWithEpochs>; 3]| {
        let mut owned = OwnedPartitions::new();
        for (role, list) in TaskRole::ALL.into_iter().zip(lists) {
            // Kafka's first releases stored no assignment epochs.
            let default = if role == TaskRole::Active { value.member_epoch.max(0) } else { 0 };
            for TasksWithEpochs { subtopology_id, partitions, assignment_epochs } in list {
                let epochs =
                    assignment_epochs.into_iter().flatten().chain(std::iter::repeat(default));
                owned.insert(
                    role.key(&subtopology_id),
                    partitions.into_iter().zip(epochs).collect(),
                );
            }
        }
        owned
    };
    CurrentAssignment {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        state: match value.state {
            1 => MemberState::Stable,
            2 => MemberState::Unrevoked,
            3 => MemberState::Unreleased,
            _ => MemberState::Unknown,
        },
        assigned: to_owned([value.active_tasks, value.standby_tasks, value.warmup_tasks]),
        revoking: to_owned([
            value.active_tasks_pending_revocation,
            value.standby_tasks_pending_revocation,
            value.warmup_tasks_pending_revocation,
        ]),
    }
}
