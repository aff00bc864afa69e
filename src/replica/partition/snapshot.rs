//! Shows a replica's state to the simulation of a cluster, which looks only at what has changed.

use std::sync::Arc;

use super::Partition;
use super::state::PartitionState;
use ottla_base::common::{LeaderEpoch, Offset, TopicId};
use ottla_base::env::SimProcess;
use ottla_metadata::PartitionRegistration;

/// Tells the observer of a simulated process that a replica's [`ReplicaSnapshot`] has changed.
pub struct ReplicaChange {
    pub topic_id: TopicId,
    pub index: i32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaSnapshot {
    pub is_leader: bool,
    pub is_damaged: bool,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
    pub start_offset: Offset,
    pub high_watermark: Offset,
    pub end_offset: Offset,
}

impl ReplicaSnapshot {
    /// Returns `None` if the replica has no log.
    pub(super) fn take(state: &PartitionState) -> Option<Self> {
        let (log, role) = (state.log()?, state.role());
        Some(Self {
            is_leader: role.is_leader,
            is_damaged: state.damaged_from().is_some(),
            leader_epoch: role.leader_epoch,
            partition_epoch: role.partition.partition_epoch,
            start_offset: log.start_offset(),
            high_watermark: state.high_watermark(),
            end_offset: log.end_offset(),
        })
    }
}

impl Partition {
    pub fn snapshot(&self) -> Option<ReplicaSnapshot> {
        self.with_state(|state, _| ReplicaSnapshot::take(state))
    }

    /// The partition's entry in the image that this replica has applied last.
    pub fn registration(&self) -> Arc<PartitionRegistration> {
        self.with_state(|state, _| state.role().partition.clone())
    }

    pub(super) fn expose_change(&self, before: Option<ReplicaSnapshot>, state: &PartitionState) {
        if before != ReplicaSnapshot::take(state) {
            SimProcess::expose(ReplicaChange { topic_id: self.topic_id, index: self.index });
        }
    }
}
