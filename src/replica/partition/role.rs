//! What the metadata image says about a partition, as seen from this broker.

use std::sync::Arc;

use uuid::Uuid;

use crate::error::{ReplicaError, RetriableReplicaError};
use ottla_base::common::{BrokerId, LeaderEpoch};
use ottla_config::TopicConfig;
use ottla_metadata::PartitionRegistration;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaRole {
    pub partition: Arc<PartitionRegistration>,
    /// The image names this replica as the leader. Its duty says whether it acts as one.
    pub is_elected: bool,
    pub leader_epoch: LeaderEpoch,
    /// The id of the log directory that the image assigns to this replica, or nil if unassigned.
    pub directory_id: Uuid,
    /// This replica is catching up for a move that keeps no old one. Unless it flushes its copy, a
    /// power loss after the move could take records that had long been on disk.
    pub flushes_copy: bool,
}

impl ReplicaRole {
    pub(super) fn unassigned() -> Self {
        let (partition, directory_id) = (Arc::default(), Uuid::nil());
        Self {
            partition,
            is_elected: false,
            leader_epoch: LeaderEpoch::NONE,
            directory_id,
            flushes_copy: false,
        }
    }

    pub fn for_broker(partition: &Arc<PartitionRegistration>, broker_id: BrokerId) -> Self {
        let PartitionRegistration { replicas, isr, adding_replicas, removing_replicas, .. } =
            &**partition;
        let is_copying = adding_replicas.contains(&broker_id) && !isr.contains(&broker_id);
        let is_moving = |id| adding_replicas.contains(id) || removing_replicas.contains(id);
        Self {
            partition: partition.clone(),
            is_elected: partition.leader == Some(broker_id),
            leader_epoch: partition.leader_epoch,
            directory_id: partition.replica_directory(broker_id),
            flushes_copy: is_copying && replicas.iter().all(is_moving),
        }
    }

    #[inline]
    pub fn isr(&self) -> &[BrokerId] {
        &self.partition.isr
    }

    pub fn is_replicated(&self) -> bool {
        self.partition.replicas.len() > 1
    }

    /// The highest leader epoch that a batch may have. A sole replica has nobody to stop at a wrong one.
    #[inline]
    pub fn batch_epoch_max(&self) -> LeaderEpoch {
        if self.is_replicated() { self.leader_epoch } else { LeaderEpoch(i32::MAX) }
    }

    /// The ISR size that acks=all requires: `min.insync.replicas`, capped at the replica count.
    #[inline]
    pub fn min_isr(&self, config: &TopicConfig) -> usize {
        let is_exempt = config.has_default_min_isr && !self.partition.takes_default_min_isr();
        let min_isr = if is_exempt { 1 } else { config.min_insync_replicas };
        usize::try_from(min_isr).unwrap_or(1).min(self.partition.min_isr_max())
    }

    /// Whether a reassignment is adding this replica, and no commit waits for it yet.
    #[inline]
    pub fn is_arriving(&self, id: BrokerId) -> bool {
        self.partition.adding_replicas.contains(&id) && !self.isr().contains(&id)
    }

    /// How many others must be in sync for a replica with a full disk to stay away. One would not
    /// do: equal disks fill together, and their replicas would leave one after the other.
    pub fn min_isr_for_handover(&self, config: &TopicConfig) -> usize {
        self.min_isr(config).max(2)
    }

    /// The error that redirects a client to the current leader (KIP-951).
    pub fn not_leader_error(&self) -> ReplicaError {
        let leader = self.partition.leader;
        RetriableReplicaError::NotLeader { leader, epoch: self.leader_epoch }.into()
    }
}
