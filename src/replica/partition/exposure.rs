//! Shows a replica's state to the simulation of a cluster, which looks only at what has changed.
//!
//! A look has no effect: it neither applies the backlog nor waits for a simulated disk.

use std::sync::Arc;

use super::Partition;
use super::snapshot::ReplicaSnapshot;
use super::state::PartitionState;
use ottla_base::common::{Offset, TopicId, lock};
use ottla_base::env::SimProcess;
use ottla_metadata::PartitionRegistration;
use ottla_storage::{CompactedAgainst, Log};

/// Tells the observer of a simulated process that a replica has changed.
pub struct ReplicaChange {
    pub topic_id: TopicId,
    pub index: i32,
    /// Records other than the newest may have changed too.
    pub is_rewritten: bool,
}

/// What changes when segments are compacted, evicted or moved.
#[derive(PartialEq)]
struct LogShape {
    dir_index: usize,
    local_start: Offset,
    first_dirty_offset: Offset,
    purged_below: Offset,
    compacted_against: CompactedAgainst,
}

impl Partition {
    pub fn snapshot(&self) -> Option<ReplicaSnapshot> {
        ReplicaSnapshot::take(&lock(&self.state))
    }

    /// The partition's entry in the image that this replica has applied last.
    pub fn registration(&self) -> Arc<PartitionRegistration> {
        lock(&self.state).role().partition.clone()
    }

    /// The high watermark if this replica leads, or led until its directory failed.
    pub fn peek_commits(&self) -> Option<Offset> {
        let state = lock(&self.state);
        state.is_leader().then(|| state.high_watermark())
    }

    pub fn peek_log<R>(&self, inspect: impl FnOnce(&Log) -> R) -> Option<R> {
        lock(&self.state).log().map(inspect)
    }

    fn log_shape(&self, state: &PartitionState) -> Option<LogShape> {
        let log = state.log()?;
        Some(LogShape {
            dir_index: self.dir_index(),
            local_start: log.local_start_offset(),
            first_dirty_offset: log.first_dirty_offset(),
            purged_below: log.purged_below(),
            compacted_against: log.compacted_against(),
        })
    }

    /// Runs `operation`, checks the whole partition if that has changed it, and tells the observer.
    pub(super) fn run_exposed<R>(
        &self,
        state: &mut PartitionState,
        operation: impl FnOnce(&mut PartitionState) -> R,
    ) -> R {
        let snapshot = ReplicaSnapshot::take(state);
        let shape = self.log_shape(state);
        let result = self.hold.run(|| operation(state));
        let is_rewritten = shape != self.log_shape(state);
        if is_rewritten || snapshot != ReplicaSnapshot::take(state) {
            state.check_invariants();
            state.log().into_iter().for_each(Log::assert_invariants);
            let Self { topic_id, index, .. } = *self;
            SimProcess::expose(ReplicaChange { topic_id, index, is_rewritten });
        }
        result
    }
}
