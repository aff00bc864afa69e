//! A follower's steps: saying where its log ends, and appending what the leader sends. `cut.rs` takes
//! what the leader does not have.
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
use ottla_base::common::{BrokerId, LeaderEpoch, Offset};
use ottla_base::reached;
use ottla_metadata::is_internal_topic;
use ottla_protocol::messages::fetch::EpochEndOffset;
use ottla_storage::{CompactedAgainst, DiskError, Log, SourceGaps};

/// Where a follower's log ends, and whom it follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchPosition {
    pub leader_epoch: LeaderEpoch,
    pub end_offset: Offset,
    /// The epoch of the last record. An epoch without records is never named, since no leader could
    /// tell this replica what to cut of it.
    pub last_epoch: Option<LeaderEpoch>,
    /// A log that was cut and has fetched as far again must not take a late answer for its own.
    cut_count: u32,
}

/// What a follower does next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FollowerStep {
    Fetch {
        position: FetchPosition,
        start_offset: Offset,
        high_watermark: Offset,
        /// What the log's gaps have given way to, if that lies beyond its end.
        awaited: CompactedAgainst,
    },
    /// With `flush.messages=1`, fetching from the log end would acknowledge unflushed records.
    Flush,
    /// The log is corrupt from `offset` on.
    Repair { position: FetchPosition, offset: Offset },
    /// The replica leads, has no log, waits for its disk or for a mirror's cut, or is damaged but
    /// still in the ISR or the ELR.
    Idle,
}

/// What the leader has sent for a [`FetchPosition`].
pub struct LeaderRecords<'a> {
    pub batches: &'a Bytes,
    pub high_watermark: Offset,
    pub start_offset: Offset,
    pub gaps: SourceGaps,
}

/// The work that remains after a follower's append.
#[derive(Default)]
pub struct ReplicatedAppend {
    /// Where the log ends now, unless it had left the position that was fetched.
    pub position: Option<FetchPosition>,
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
            match state.damaged_from() {
                _ if state.pending_cut().is_some() => FollowerStep::Idle,
                Some(_) if role.partition.is_electable(self.broker_id) => FollowerStep::Idle,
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
                    awaited: awaited_records(state, log, self.broker_id),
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
            let is_closed = state.role().partition.is_closed();
            let is_arriving =
                state.role().is_arriving(self.broker_id) && !records.batches.is_empty();
            let Some(log) = log_at(state, position) else { return Ok(ReplicatedAppend::default()) };
            let room = if is_arriving { log.check_room_for_move(records.batches) } else { Ok(()) };
            // A full disk must not keep the log start from moving, which is what frees space.
            let reserved = room.and_then(|()| {
                log.reserve_for_replicated(records.batches, is_internal_topic(&self.topic))
            });
            let segment = log.active_base_offset();
            let result = reserved.and_then(|()| {
                log.append_replicated(records.batches, position.leader_epoch, &records.gaps, now_ms)
            });
            if is_closed {
                log.expire_copied_producers(records.batches, now_ms);
            }
            let end_offset = log.end_offset();
            let has_rolled = log.active_base_offset() != segment;
            log.raise_start_offset(records.start_offset.min(high_watermark).min(end_offset));
            state.set_high_watermark(high_watermark);
            state.wake_satisfied_waiters(&config, wakeups);

            let count = i32::try_from(end_offset - position.end_offset).unwrap_or(i32::MAX);
            let due_flush = (count > 0)
                .then(|| state.record_append(count, records.batches.len(), has_rolled, &config));
            let was_damaged = state.damaged_from().is_some_and(|from| from >= position.end_offset);
            let is_repaired = was_damaged && result.is_ok() && end_offset >= records.high_watermark;
            if was_damaged {
                state.set_damaged_from((!is_repaired).then_some(end_offset));
            }
            reached!("damaged replica caught up", is_repaired);
            // What the repair has set aside stays until its replacement is durable.
            let due_flush = is_repaired.then_some(FlushScope::WholeLog).or(due_flush.flatten());
            if result.is_err() {
                self.take_up_damage(state, wakeups);
            }
            result.map(|()| ReplicatedAppend {
                position: fetch_position(state),
                due_flush,
                is_repaired,
            })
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
    let (leader_epoch, cut_count) = (state.role().leader_epoch, state.cut_count);
    Some(FetchPosition { leader_epoch, end_offset, last_epoch, cut_count })
}

pub(super) fn log_at(state: &mut PartitionState, position: FetchPosition) -> Option<&mut Log> {
    let is_current = fetch_position(state) == Some(position);
    state.log_mut().filter(|_| is_current)
}

/// What the leader must confirm that it has. A member of the ISR has all that there is, and the leader
/// of a closed mirror is itself still copying.
fn awaited_records(state: &PartitionState, log: &Log, broker_id: BrokerId) -> CompactedAgainst {
    let role = state.role();
    let is_awaiting =
        log.is_incomplete() && !role.isr().contains(&broker_id) && !role.partition.is_closed();
    if is_awaiting { log.compacted_against() } else { CompactedAgainst::NONE }
}

/// Its form in a Fetch and in its response, where [`CompactedAgainst::NONE`] is left out.
#[inline]
pub fn encode_compacted_against(compacted_against: CompactedAgainst) -> EpochEndOffset {
    if compacted_against.until == 0 {
        return EpochEndOffset::default();
    }
    EpochEndOffset {
        epoch: compacted_against.epoch.unwrap_or(LeaderEpoch::NONE).0,
        end_offset: compacted_against.until,
    }
}
