//! Whether a reader's log is a beginning of this one, and if not, where it has to be cut (KIP-320).

use super::cut::kept_end;
use super::read::PartitionReadParams;
use super::state::PartitionState;
use crate::error::{ReplicaClientError, ReplicaError};
use ottla_base::common::{BrokerId, LeaderEpoch, Offset};
use ottla_base::reached;
use ottla_storage::{Log, LogCopy};

/// Which records a follower gives up if they lie in the gap before an epoch, which may have begun anywhere
/// in that gap unless [`Log::is_epoch_start_exact`].
#[derive(Clone, Copy)]
pub(super) struct GapDoubts {
    /// Even the committed records of earlier epochs may have been lost since.
    losses_end: LeaderEpoch,
    /// The records of other epochs are beyond doubt up to here.
    certain_end: Offset,
}

impl GapDoubts {
    pub const NONE: Self = Self { losses_end: LeaderEpoch::NONE, certain_end: Offset::MAX };

    #[inline]
    pub fn of_follower(
        state: &PartitionState,
        id: BrokerId,
        params: &PartitionReadParams<'_>,
    ) -> Self {
        let role = state.role();
        if params.last_fetched_epoch == Some(role.leader_epoch) {
            return Self::NONE;
        }
        // A mirror's source may have cut the records of any follower.
        let copied_epochs_end = role.copied_epochs_end();
        if has_committed_records(state, id) {
            return Self { losses_end: copied_epochs_end, certain_end: Offset::MAX };
        }
        let losses_end = copied_epochs_end.max(role.partition.unclean_epoch);
        Self { losses_end, certain_end: params.high_watermark }
    }

    /// Up to where the follower keeps its records of `epoch`, which ends at `epoch_end` in `log`.
    #[cold]
    fn certain_epoch_end(
        self,
        log: &Log,
        epoch: LeaderEpoch,
        epoch_end: Offset,
        fetch_offset: Offset,
    ) -> Result<Offset, ReplicaError> {
        let certain_end = if epoch < self.losses_end { 0 } else { self.certain_end };
        if fetch_offset <= certain_end || log.is_epoch_start_exact(epoch_end) {
            return Ok(epoch_end);
        }
        // A segment ends with a batch when it rolls, so no copied gap reaches into the evicted ones.
        let gap_start =
            kept_end(log, epoch_end).map_err(|it| ReplicaError::from_read_error(&it))?;
        Ok(gap_start.max(certain_end).min(epoch_end))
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
#[inline]
pub(super) fn check_position(
    log: &Log,
    params: &PartitionReadParams<'_>,
    doubts: GapDoubts,
) -> Result<Option<(LeaderEpoch, Offset)>, ReplicaError> {
    let (offset, start, end) = (params.fetch_offset, log.start_offset(), log.end_offset());
    let out_of_range = || ReplicaClientError::OffsetOutOfRange { offset, start, end }.into();
    if offset < start {
        return Err(out_of_range());
    }
    if let Some(last_fetched_epoch) = params.last_fetched_epoch {
        let (epoch, mut epoch_end) =
            log.end_offset_for_epoch(last_fetched_epoch).ok_or_else(out_of_range)?;
        if epoch_end < end {
            epoch_end = doubts.certain_epoch_end(log, epoch, epoch_end, offset)?;
        }
        if epoch < last_fetched_epoch || epoch_end < offset {
            return Ok(Some((epoch, epoch_end)));
        }
        if params.reliance.until > offset && !can_complete(log, params) {
            return Ok(Some((last_fetched_epoch, offset)));
        }
    }
    if offset > end { Err(out_of_range()) } else { Ok(None) }
}

/// Whether `log` has the records that a follower's gaps have given way to. An unclean election may have
/// lost them, although the follower has nothing that `log` lacks.
#[cold]
fn can_complete(log: &Log, params: &PartitionReadParams<'_>) -> bool {
    let copy = LogCopy {
        start_offset: 0,
        end_offset: params.fetch_offset,
        relied_on_until: params.reliance.until,
        // The follower itself judges whether it has missed a purge.
        purged_below: Offset::MAX,
    };
    let is_lost = copy.completeness(log.as_sequel(params.reliance)).is_lacking();
    reached!("follower that has relied on lost records", is_lost);
    !is_lost
}
