//! Shows a replica's state to the simulation of a cluster, which looks only at what has changed.

use std::sync::Arc;

use super::Partition;
use super::snapshot::ReplicaSnapshot;
use super::state::PartitionState;
use ottla_base::common::TopicId;
use ottla_base::env::SimProcess;
use ottla_metadata::PartitionRegistration;

/// Tells the observer of a simulated process that a replica's [`ReplicaSnapshot`] has changed.
pub struct ReplicaChange {
    pub topic_id: TopicId,
    pub index: i32,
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
