//! Keeps the replicas of a compacted log from missing a tombstone or a transaction marker, whose
//! removal is called a purge.
//!
//! No replica purges while another is outside the ISR. A copy can still be too old, as one from a
//! backup is. So a log knows how far it was purged, and a follower that ends earlier starts anew.

use std::time::Duration;

use super::Partition;
use super::follow::{FetchPosition, log_at};
use super::policy::PurgeLimit;
use super::state::PartitionState;
use ottla_base::common::{BrokerId, Offset};
use ottla_base::env::Instant;
use ottla_base::reached;
use ottla_storage::{Log, LogCopy, SourceGaps, SourceOffsets};

/// How long the ISR must have been complete. A replica that has just returned gets tombstones that
/// have long expired, and would drop them before its consumers or its disk have seen them.
const SETTLING_TIME: Duration = Duration::from_secs(5);

/// The leader's log from which a follower has fetched all that it has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct CopySource {
    leader: Option<BrokerId>,
    purged_below: Offset,
}

/// What a copy must know of its source's compaction. It has only what lies beyond the copy's end.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CompactionMarks {
    pub purged_below: Offset,
    pub gaps: SourceGaps,
}

impl CompactionMarks {
    #[inline]
    pub(super) fn beyond(log: &Log, offset: Offset) -> Option<Box<Self>> {
        let marks = Self {
            purged_below: if log.purged_below() > offset { log.purged_below() } else { 0 },
            gaps: log.gaps_from(offset),
        };
        (marks != Self::default()).then(|| Box::new(marks))
    }
}

impl Partition {
    /// How far a pass of the cleaner that begins `now` may purge.
    pub(crate) fn purge_limit(&self, now: Instant) -> PurgeLimit {
        self.with_state(|state, _| {
            let policy = state.policy(&self.config());
            let limit =
                policy.purge_limit(out_of_sync(state).collect(), state.tier.uploads.end_offset);
            let is_settling = state.last_out_of_sync.is_some_and(|at| now < at + SETTLING_TIME);
            if is_settling && limit.end_offset > 0 { PurgeLimit::NONE } else { limit }
        })
    }

    /// For a follower whose leader has purged beyond `position`. Unless the log has only what this
    /// very leader has sent, it counts as damaged from its start, and `false` is returned.
    pub(crate) fn check_leader_purges(
        &self,
        position: FetchPosition,
        purged_below: Offset,
    ) -> bool {
        self.with_state(|state, _| {
            let source = Some(CopySource { leader: state.role().partition.leader, purged_below });
            let is_same_source = state.copy_source == source;
            let Some(log) = log_at(state, position) else { return true };
            // Another source may have purged other markers below the same offset.
            let known_purges = if is_same_source { purged_below } else { 0 };
            let copy = LogCopy { purged_below: known_purges, ..log.as_copy() };
            log.set_purged_below(purged_below.max(log.purged_below()));
            if copy.completeness(SourceOffsets::of_same_log(purged_below)).is_lacking() {
                tracing::warn!(
                    partition = %self.name(), end = position.end_offset, purged_below,
                    "fetching the whole log anew, because the leader has compacted away tombstones \
                     or markers that this replica lacks, or has lost records in an unclean election"
                );
                reached!("refetch after a missed purge");
                let first_offset = log.segment_base_for(0);
                state.set_damaged_from(Some(first_offset));
                return false;
            }
            state.copy_source = source;
            true
        })
    }
}

/// Members of the ISR have all that is below the high watermark, and so all that can be compacted.
pub(super) fn may_purge(state: &PartitionState) -> bool {
    out_of_sync(state).next().is_none()
}

fn out_of_sync(state: &PartitionState) -> impl Iterator<Item = BrokerId> {
    let role = state.role();
    let replicas = role.partition.replicas.iter().copied();
    replicas.filter(|id| role.is_replicated() && !role.isr().contains(id))
}
