//! Whether a reader's log is a beginning of this one, and if not, where it has to be cut (KIP-320).

use super::read::PartitionReadParams;
use super::state::PartitionState;
use crate::error::{ReplicaClientError, ReplicaError};
use ottla_base::common::{BrokerId, LeaderEpoch, Offset};
use ottla_base::reached;
use ottla_storage::{Log, LogCopy};

/// Below which offset an epoch of the leader may end too late for this follower. That is where its
/// epochs are not exact, unless the follower has all committed records and so has passed every gap. But
/// a mirror's source may have cut the records of any follower.
#[inline]
pub(super) fn inexact_end_for(state: &PartitionState, follower: BrokerId) -> Offset {
    match state.log().map_or(0, Log::epochs_exact_from) {
        0 => 0,
        _ if has_committed_records(state, follower) && state.role().partition.mirror.is_none() => 0,
        offset => offset,
    }
}

#[inline]
fn has_committed_records(state: &PartitionState, follower: BrokerId) -> bool {
    state.followers().is_some_and(|it| it.is_member(follower))
        || state.role().partition.elr.contains(&follower)
}

/// Whether a follower's log is empty, and may begin after records that it never had. It names no epoch,
/// so an unclean election may have replaced those that it has deleted. The former leader of a mirror may
/// also have skipped there alone.
#[inline]
pub(super) fn is_unproven(
    state: &PartitionState,
    id: BrokerId,
    params: &PartitionReadParams<'_>,
) -> bool {
    if params.last_fetched_epoch.is_some() || params.log_start_offset != params.fetch_offset {
        return false;
    }
    state.log().is_some_and(|log| {
        log.start_offset() < params.fetch_offset
            && (!has_committed_records(state, id) || log.copy_id().is_some())
    })
}

/// Returns the diverging epoch and its end offset if the reader's log differs from `log`.
///
/// An epoch that ends at or below `inexact_end` is taken to end with its last batch. Say that `log` has
/// epoch 1 at offset 2, and then epoch 2 at offset 9. A reader whose epoch 1 goes on to 6 is cut at 3. If
/// it loses committed records by that, they are among those that compaction has removed from `log`.
#[inline]
pub(super) fn check_position(
    log: &Log,
    params: &PartitionReadParams<'_>,
    inexact_end: Offset,
) -> Result<Option<(LeaderEpoch, Offset)>, ReplicaError> {
    let (offset, start, end) = (params.fetch_offset, log.start_offset(), log.end_offset());
    let out_of_range = || ReplicaClientError::OffsetOutOfRange { offset, start, end }.into();
    if offset < start {
        return Err(out_of_range());
    }
    if let Some(last_fetched_epoch) = params.last_fetched_epoch {
        let (epoch, mut epoch_end) =
            log.end_offset_for_epoch(last_fetched_epoch).ok_or_else(out_of_range)?;
        if epoch_end <= inexact_end {
            epoch_end =
                log.end_after_cut(epoch_end).map_err(|it| ReplicaError::from_read_error(&it))?;
        }
        if epoch < last_fetched_epoch || epoch_end < offset {
            return Ok(Some((epoch, epoch_end)));
        }
        if params.compacted_against.until > offset && !can_complete(log, params) {
            return Ok(Some((last_fetched_epoch, offset)));
        }
    }
    if offset > end { Err(out_of_range()) } else { Ok(None) }
}

/// Whether `log` has the records that a follower's log was compacted against. An unclean election may have
/// lost them, although the follower has nothing that `log` lacks.
#[cold]
fn can_complete(log: &Log, params: &PartitionReadParams<'_>) -> bool {
    let copy = LogCopy {
        start_offset: 0,
        end_offset: params.fetch_offset,
        compacted_until: params.compacted_against.until,
        // The follower itself judges whether it has missed a purge.
        purged_below: Offset::MAX,
    };
    let is_lost = copy.completeness(log.as_source(params.compacted_against)).is_lacking();
    reached!("follower that was compacted against lost records", is_lost);
    !is_lost
}
