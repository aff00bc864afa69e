//! A follower's steps: saying where its log ends, appending what the leader sends, and cutting what
//! the leader does not have.
//!
//! The lock is released while a fetch is under way. Each step therefore takes the position that was
//! fetched, and does nothing if the replica has since moved on from it.

use std::sync::Arc;

use tokio::sync::Notify;

use super::Partition;
use super::maintenance::FlushScope;
use super::slot::LogSlot;
use super::state::PartitionState;
use super::waiters::{WaitCondition, WaiterRegistration};
use bytes::Bytes;
use ottla_base::common::{LeaderEpoch, Offset};
use ottla_base::reached;
use ottla_config::TopicConfig;
use ottla_metadata::is_internal_topic;
use ottla_storage::{CutReason, DiskError, Log};

/// Where a follower's log ends, and whom it follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchPosition {
    pub leader_epoch: LeaderEpoch,
    pub end_offset: Offset,
    /// The epoch of the last record. An epoch without records is never named, since no leader could
    /// tell this replica what to cut of it.
    pub last_epoch: Option<LeaderEpoch>,
}

/// What a follower does next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FollowerStep {
    Fetch {
        position: FetchPosition,
        start_offset: Offset,
        high_watermark: Offset,
    },
    /// With `flush.messages=1`, fetching from the log end would acknowledge unflushed records.
    Flush,
    /// The log is corrupt from `offset` on.
    Repair {
        position: FetchPosition,
        offset: Offset,
    },
    /// The replica leads, has no log, waits for its disk, or is damaged but still in the ISR or
    /// the ELR.
    Idle,
}

/// What the leader has sent for a [`FetchPosition`].
pub struct LeaderRecords<'a> {
    pub batches: &'a Bytes,
    pub high_watermark: Offset,
    pub start_offset: Offset,
}

/// How a follower's log has to be cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Truncation {
    /// The leader's last epoch that this log may share, and where it ends on the leader.
    Diverged {
        epoch: LeaderEpoch,
        end_offset: Offset,
    },
    To(Offset),
    /// The leader has deleted all that this log has, and starts at this offset.
    RestartAt(Offset),
}

/// A cut that has failed in the current or in the future log.
#[derive(Debug)]
pub struct TruncationError {
    pub dir_index: usize,
    pub source: DiskError,
}

/// The work that remains after a follower's append.
#[derive(Default)]
pub struct ReplicatedAppend {
    pub due_flush: Option<FlushScope>,
    /// The replica was damaged and has caught up, which the controller must be told.
    pub is_repaired: bool,
}

impl Partition {
    pub(crate) fn next_follower_step(&self) -> FollowerStep {
        if self.disk().is_stalled() {
            return FollowerStep::Idle;
        }
        let config = self.config();
        self.with_state(|state, _| {
            if state.resigned_for_space_at.is_some() && !state.log().is_some_and(Log::is_disk_full)
            {
                state.resigned_for_space_at = None;
            }
            let position = fetch_position(state).filter(|_| !state.is_leader());
            let (Some(position), Some(log)) = (position, state.log()) else {
                return FollowerStep::Idle;
            };
            // A fetch would bring it back into the ISR and the leadership back to a full disk. That
            // is only worth it if the others are too few without it.
            let role = state.role();
            if state.resigned_for_space_at.is_some()
                && !role.isr().contains(&self.broker_id)
                && role.isr().len() >= role.min_isr_for_handover(&config)
            {
                return FollowerStep::Idle;
            }
            let is_electable = || {
                let partition = &state.role().partition;
                partition.isr.contains(&self.broker_id) || partition.elr.contains(&self.broker_id)
            };
            match state.damaged_from() {
                Some(_) if is_electable() => FollowerStep::Idle,
                Some(offset) if offset < position.end_offset => {
                    FollowerStep::Repair { position, offset }
                }
                _ if state.acknowledgeable_end_offset(&config) < position.end_offset => {
                    FollowerStep::Flush
                }
                _ => FollowerStep::Fetch {
                    position,
                    start_offset: log.start_offset(),
                    high_watermark: state.high_watermark(),
                },
            }
        })
    }

    /// Completes when [`FollowerStep::Flush`] is done, or when the role or the log has changed.
    pub(crate) async fn wait_for_flush(self: &Arc<Self>) {
        let notify = Arc::new(Notify::new());
        let registration = self.with_state(|state, _| {
            let end_offset = state.log()?.end_offset();
            let condition = WaitCondition::Durable { above: end_offset - 1 };
            (state.acknowledgeable_end_offset(&self.config()) < end_offset)
                .then(|| WaiterRegistration::new(self, state, condition, notify.clone()))
        });
        if registration.is_some() {
            notify.notified().await;
        }
    }

    pub(crate) fn append_replicated(
        &self,
        position: FetchPosition,
        records: &LeaderRecords<'_>,
        now_ms: i64,
    ) -> Result<ReplicatedAppend, DiskError> {
        let config = self.config();
        self.with_disk(|state, wakeups| {
            let high_watermark = state.high_watermark().max(records.high_watermark);
            let damaged_from = state.damaged_from();
            let Some(log) = log_at(state, position) else { return Ok(ReplicatedAppend::default()) };
            // A full disk must not keep the log start from moving, which is what frees space.
            let reserved =
                log.reserve_for_replicated(records.batches, is_internal_topic(&self.topic));
            let segment = log.active_base_offset();
            let result = reserved.and_then(|()| {
                log.append_replicated(records.batches, position.leader_epoch, now_ms)
            });
            let end_offset = log.end_offset();
            let has_rolled = log.active_base_offset() != segment;
            // The offset is within the log, so this cannot fail.
            let _ =
                log.advance_start_offset(records.start_offset.min(high_watermark).min(end_offset));
            state.set_high_watermark(high_watermark);
            state.wake_satisfied_waiters(&config, wakeups);

            let count = i32::try_from(end_offset - position.end_offset).unwrap_or(i32::MAX);
            let due_flush = (count > 0)
                .then(|| state.record_append(count, records.batches.len(), has_rolled, &config));
            let was_damaged = damaged_from.is_some_and(|from| from >= position.end_offset);
            let is_repaired = was_damaged && result.is_ok() && end_offset >= records.high_watermark;
            if was_damaged {
                state.set_damaged_from((!is_repaired).then_some(end_offset));
            }
            reached!("damaged replica caught up", is_repaired);
            // What the repair has set aside stays until its replacement is durable.
            let due_flush = is_repaired.then_some(FlushScope::WholeLog).or(due_flush.flatten());
            result.map(|()| ReplicatedAppend { due_flush, is_repaired })
        })
    }

    /// The first half of [`Partition::truncate`]. Returns the indexes of the directories whose
    /// checkpoints must be written before the second.
    pub(crate) fn prepare_truncation(
        &self,
        position: FetchPosition,
        truncation: Truncation,
    ) -> Vec<usize> {
        self.with_state(|state, _| {
            let mut dirs = vec![self.dir_index()];
            let truncation = widen_for_leader(state, &self.config(), truncation);
            let Some(log) = log_at(state, position) else { return dirs };
            let offset = cut_offset(log, truncation);
            log.prepare_truncation(offset);
            if let Some(future) = state.future_mut() {
                future.prepare_truncation(offset);
                dirs.push(future.dir_index());
            }
            dirs
        })
    }

    /// Cuts the log, unless the replica has left `position`. Returns `false` if the cut is still to
    /// be made. Blocks on the disk.
    pub(crate) fn truncate(
        &self,
        position: FetchPosition,
        truncation: Truncation,
        now_ms: i64,
    ) -> Result<bool, TruncationError> {
        let _call = self.disk().begin_long_call();
        self.with_state(|state, wakeups| {
            let high_watermark = state.high_watermark();
            let (damaged_from, committed_offset) = (state.damaged_from(), state.committed_offset());
            let truncation = widen_for_leader(state, &self.config(), truncation);
            let needs_refetch = loses_keys(state, &self.config(), truncation) && !state.is_leader();
            let Some(log) = log_at(state, position) else { return Ok(true) };
            let offset = cut_offset(log, truncation);
            // A queued flush has run since the preparation, and a checkpoint may have its offset.
            if !log.is_prepared_for_truncation(offset) {
                reached!("flush between a cut and its checkpoint");
                return Ok(false);
            }
            let reason = match truncation {
                Truncation::To(_) if damaged_from == Some(offset) => CutReason::Refetch,
                // A damaged replica's high watermark has sunk with its log.
                _ if offset < committed_offset || damaged_from.is_some() => CutReason::Committed,
                _ => CutReason::Unconfirmed,
            };
            let damaged_from = needs_refetch.then(|| log.segment_base_for(0)).or(damaged_from);
            log.set_damaged_from(damaged_from);
            let cut = match truncation {
                Truncation::RestartAt(_) => log.restart_at(offset, now_ms),
                _ => log.set_aside_from(offset, reason, now_ms),
            };
            cut.map_err(|source| TruncationError { dir_index: self.dir_index(), source })?;
            let (partition, from, to) = (self.name(), position.end_offset, log.end_offset());
            // A full disk has put the cut off.
            if to > offset {
                return Ok(false);
            }
            reached!("cut");
            reached!("cut of committed records", reason == CutReason::Committed);
            reached!("cut for a refetch", reason == CutReason::Refetch);
            reached!("cut that loses keys", needs_refetch);
            reached!("cut inside a pass", self.is_rewriting());
            reached!("cut inside a move", state.future().is_some());
            reached!("cut on a mirror's leader", state.is_leader());
            reached!("restart at the leader's start", to > from);
            match to < high_watermark && damaged_from.is_none() {
                true => tracing::warn!(%partition, from, to, high_watermark, "cutting committed records that the leader lacks"),
                false => tracing::info!(%partition, from, to, "the log now ends where the leader's continues it"),
            }
            state.set_high_watermark(high_watermark);
            state.set_damaged_from(damaged_from.map(|offset| if to > from { to } else { offset.min(to) }));
            state.lead_after_cut();
            state.waiters_mut().wake_all(wakeups);
            let Some(future) = state.future_mut() else { return Ok(true) };
            let dir_index = future.dir_index();
            let Err(source) = future.truncate_to(to, now_ms) else { return Ok(true) };
            // The move must not go on with a copy that is partly cut.
            state.take_future();
            Err(TruncationError { dir_index, source })
        })
    }
}

/// The leader of a closed mirror follows too, namely its source.
pub(super) fn fetch_position(state: &PartitionState) -> Option<FetchPosition> {
    let follows = !state.is_leader() || state.role().partition.is_closed();
    let log = match &state.slot {
        LogSlot::Online(log) if follows => log,
        _ => return None,
    };
    let (end_offset, last_epoch) = (log.end_offset(), log.last_epoch());
    Some(FetchPosition { leader_epoch: state.role().leader_epoch, end_offset, last_epoch })
}

pub(super) fn log_at(state: &mut PartitionState, position: FetchPosition) -> Option<&mut Log> {
    let is_current = fetch_position(state) == Some(position);
    state.log_mut().filter(|_| is_current)
}

/// Whether the cut of a mirror or a backed-up log takes records in favour of which compaction has removed
/// earlier ones. The source or the leader still has those, so the whole log has to be fetched again.
fn loses_keys(state: &PartitionState, config: &TopicConfig, truncation: Truncation) -> bool {
    let has_other_copy = state.role().partition.mirror.is_some() || config.is_in_bucket();
    // What a repair cuts is fetched again.
    let is_repair =
        state.damaged_from().is_some() && !matches!(truncation, Truncation::Diverged { .. });
    let log = state.log().filter(|_| has_other_copy && !is_repair);
    log.is_some_and(|log| {
        let offset = cut_offset(log, truncation);
        let committed_offset =
            state.committed_offset().min(log.end_offset()).max(log.first_dirty_offset());
        (log.start_offset() + 1..committed_offset).contains(&offset)
            && log.may_have_displaced_records()
    })
}

/// A leader has nobody to hand over to while it counts as damaged, so it starts over at once.
fn widen_for_leader(
    state: &PartitionState,
    config: &TopicConfig,
    truncation: Truncation,
) -> Truncation {
    if state.is_leader() && loses_keys(state, config, truncation) {
        Truncation::To(0)
    } else {
        truncation
    }
}

/// If this log does not have the leader's epoch, it is cut to the end of the one before, and the
/// next fetch compares that. Nothing can be compared among deleted records, so a log that diverges
/// there starts anew.
fn cut_offset(log: &Log, truncation: Truncation) -> Offset {
    match truncation {
        Truncation::Diverged { epoch, end_offset } => {
            let own_end = log.end_offset_for_epoch(epoch).map_or(log.end_offset(), |it| it.1);
            let offset = own_end.min(end_offset);
            let is_among_deleted = log.epoch_for_offset(offset - 1) > Some(epoch)
                || (offset < log.end_offset() && log.epoch_for_offset(offset).is_none());
            if is_among_deleted { 0 } else { offset }
        }
        Truncation::To(offset) | Truncation::RestartAt(offset) => offset,
    }
}
