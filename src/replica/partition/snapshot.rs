//! All that decides the result of a read at the end of a partition.

use super::state::PartitionState;
use ottla_base::common::{LeaderEpoch, Offset};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaSnapshot {
    pub is_leader: bool,
    pub is_damaged: bool,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
    resignation_count: u32,
    pub start_offset: Offset,
    pub high_watermark: Offset,
    pub end_offset: Offset,
}

impl ReplicaSnapshot {
    /// Returns `None` if the replica has no log.
    #[inline]
    pub(super) fn take(state: &PartitionState) -> Option<Self> {
        let (log, role) = (state.log()?, state.role());
        Some(Self {
            is_leader: state.is_leader(),
            is_damaged: state.damaged_from().is_some(),
            leader_epoch: role.leader_epoch,
            partition_epoch: role.partition.partition_epoch,
            resignation_count: state.resignation_count,
            start_offset: log.start_offset(),
            high_watermark: state.high_watermark(),
            end_offset: log.end_offset(),
        })
    }

    /// Whether nothing has changed but for appends and the high watermark.
    pub(super) fn has_only_advanced_to(&self, later: &Self) -> bool {
        let Self { high_watermark, end_offset, .. } = *later;
        self.end_offset <= end_offset && *later == Self { high_watermark, end_offset, ..*self }
    }
}
