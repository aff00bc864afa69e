//! The steps of flushing, compaction and checkpointing that need a partition's lock.

use std::sync::Arc;

use tokio::sync::Notify;

use super::Partition;
use super::purges::may_purge;
use super::slot::LogSlot;
use super::state::{flushes_every_append, last_stable_offset};
use super::waiters::{WaitCondition, WaiterRegistration};
use crate::error::ReplicaError;
use crate::replication::BrokerClocks;
use ottla_base::common::{Offset, millis};
use ottla_base::env::Instant;
use ottla_storage::{
    CheckpointRow, CleanView, CleanedSegment, DeletedSegments, DiskError, FlushPlan, Log, LogDir,
};

/// How much of a log to flush. A greater scope includes a lesser one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FlushScope {
    /// Everything before the active segment. This follows each segment roll.
    SealedSegments,
    /// Everything appended so far, in the background, so that the next roll has little to flush.
    WriteBehind,
    /// Everything appended so far.
    WholeLog,
}
/// The times of the current and the previous check of `flush.ms`.
#[derive(Clone, Copy)]
pub struct FlushRound {
    pub previous: Instant,
    pub now: Instant,
}

/// Flushing. A flush is planned and completed under the lock, and runs without it.
impl Partition {
    /// Whether the leader has records that cannot be committed until they are flushed. A sole
    /// replica counts as the leader, which it becomes only after its broker's ports are open.
    pub(crate) fn is_waiting_for_flush(&self) -> bool {
        let config = self.config();
        self.with_state(|state, _| {
            let has_unflushed =
                state.log().is_some_and(|log| log.durable_until() < log.end_offset());
            let commits = state.is_leader() || !state.role().is_replicated();
            flushes_every_append(&config) && commits && has_unflushed
        })
    }

    /// Waits until the records that the leader has now are flushed, which `schedule` must bring about.
    pub(crate) async fn flush_as_leader(
        self: &Arc<Self>,
        schedule: impl Fn(),
    ) -> Result<(), ReplicaError> {
        let notify = Arc::new(Notify::new());
        let (end_offset, _registration) = self.with_state(|state, _| {
            let end_offset = state.leader_log()?.end_offset();
            let condition = WaitCondition::Flushed { above: end_offset - 1 };
            Ok::<_, ReplicaError>((
                end_offset,
                WaiterRegistration::new(self, state, condition, notify.clone()),
            ))
        })?;
        while self.with_state(|state, _| state.leader_log().map(|it| it.durable_until()))?
            < end_offset
        {
            schedule();
            notify.notified().await;
        }
        Ok(())
    }

    /// Returns whether `flush.ms` requires a flush in this round, and restarts its timer if so.
    pub(crate) fn take_flush_by_age(&self, round: FlushRound) -> bool {
        let interval = millis(self.config().flush_ms);
        self.with_state(|state, _| state.take_flush_by_age(round, interval))
    }

    /// Returns `None` if there is nothing to flush.
    pub(crate) fn plan_flush(&self, scope: FlushScope) -> Result<Option<FlushPlan>, DiskError> {
        self.with_disk(|state, _| state.plan_flush(scope))
    }

    pub(crate) fn complete_flush(&self, plan: &FlushPlan) {
        self.with_disk(|state, wakeups| {
            if let Some(log) = state.log_mut() {
                log.complete_flush(plan);
            }
            self.advance_high_watermark(state, wakeups);
        });
    }

    pub(crate) fn abort_flush(&self, plan: &FlushPlan) {
        self.change_log(|log| log.abort_flush(plan));
    }
}

/// Compaction. It is suspended while the log is offline or is moving to another directory.
impl Partition {
    pub(crate) fn is_cleanable(&self) -> bool {
        self.config().is_compacted() && self.with_state(|state, _| state.cleanable_log().is_some())
    }

    /// Seals the active segment if it will be too old `ahead_ms` from now.
    pub(crate) fn roll_if_due(&self, now_ms: i64, ahead_ms: i64) -> Result<(), DiskError> {
        self.with_state(|state, _| {
            let Some(log) = state.cleanable_log() else { return Ok(()) };
            if log.is_roll_due_at(now_ms + ahead_ms)? { log.roll(now_ms) } else { Ok(()) }
        })
    }

    /// Notes how far a pass has compacted the log, unless that was cut or replaced since `view`.
    pub(crate) fn complete_pass(&self, view: &CleanView, first_dirty_offset: Offset) {
        self.change_log(|log| {
            if view.is_uncut(log) {
                log.set_first_dirty_offset(first_dirty_offset);
            }
        });
    }

    /// A snapshot of the segments, and the offset below which all transactions have committed markers.
    pub(crate) fn clean_view(&self) -> Option<(CleanView, Offset)> {
        self.with_state(|state, _| {
            let high_watermark = state.high_watermark();
            let log = state.cleanable_log()?;
            let stable_offset = match log.knows_markers_from(high_watermark) {
                true => last_stable_offset(log, high_watermark),
                false => log.start_offset(),
            };
            Some((log.clean_view(), stable_offset))
        })
    }

    /// Swaps in a cleaned segment. Returns the replaced segments, or `None` if nothing was swapped.
    pub(crate) fn swap_in_cleaned(
        &self,
        cleaned: &CleanedSegment,
    ) -> Result<Option<DeletedSegments>, DiskError> {
        self.with_disk(|state, _| {
            // A replica may have left the ISR or been added since the pass began.
            let is_allowed = cleaned.purged_below == 0 || may_purge(state);
            let log = state.cleanable_log().filter(|_| is_allowed);
            log.map_or(Ok(None), |log| log.swap_in(cleaned))
        })
    }
}

/// Checkpoints and expiry.
impl Partition {
    /// The checkpoint entry for the current or the future log, whichever is in this directory.
    pub(crate) fn checkpoint_row(&self, dir_index: usize) -> Option<CheckpointRow> {
        let state = match self.dir_index() == dir_index {
            true => self.lock(),
            false => self.disk().lock_unless_stalled(&self.state)?,
        };
        self.run_locked(state, |state, _| {
            if let Some(log) = state.log_mut().filter(|_| self.dir_index() == dir_index) {
                // `tidy_up` tries again, and reports an error.
                let _ = log.store_history();
                log.store_recovery_mark();
            }
            let log = match state.future().filter(|future| future.dir_index() == dir_index) {
                Some(future) => future.log(),
                None => match &state.slot {
                    LogSlot::Online(log) if self.dir_index() == dir_index => log,
                    _ => return None,
                },
            };
            Some(log.checkpoint_row(self.name(), state.high_watermark()))
        })
    }

    pub(crate) fn is_state_stored(&self) -> bool {
        self.with_state(|state, _| state.log().is_none_or(Log::is_state_stored))
    }

    pub(crate) fn store_state(&self) -> Result<(), DiskError> {
        self.with_disk(|state, _| state.log_mut().map_or(Ok(()), Log::store_state))
    }

    /// Stores the log's state. Returns the cuts that are back or have expired, whose files the caller removes.
    pub(crate) fn tidy_up(&self, now_ms: i64) -> (DeletedSegments, Result<(), DiskError>) {
        self.with_state(|state, _| {
            if let Some(tickets) = &mut state.tickets {
                tickets.drop_ownerless();
            }
            let Some(log) = state.log_mut() else { return (DeletedSegments::default(), Ok(())) };
            let _call = (!log.is_state_stored()).then(|| self.disk().begin_long_call());
            let result = log.store_state();
            (log.take_obsolete_cuts(now_ms), result)
        })
    }

    /// Moves the log's committed cuts to their folder in `dir`. Their syncs hold up no request.
    pub(crate) fn collect_cuts(&self, dir: &LogDir) -> Result<(), DiskError> {
        let cuts = self.with_state(|state, _| {
            let has_moved = !Arc::ptr_eq(self.disk(), dir.disk());
            if has_moved { None } else { state.log()?.committed_cuts() }
        });
        let Some(cuts) = cuts else { return Ok(()) };
        dir.collect_cuts(&cuts)?;
        self.change_log(|log| log.forget_cuts(&cuts));
        Ok(())
    }

    /// The time by which records expire here: `now_ms` on a leader, and its leader's on a follower.
    pub(crate) fn expiry_time_ms(&self, now_ms: i64, clocks: &BrokerClocks) -> Option<i64> {
        self.with_state(|state, _| match state.role() {
            role if state.is_leader() || !role.is_replicated() => Some(now_ms),
            role => clocks.wall_ms(role.partition.leader?),
        })
    }

    /// Calls `change` under the lock, if there is a log. It must not touch the records.
    pub(crate) fn change_log(&self, change: impl FnOnce(&mut Log)) {
        self.with_state(|state, _| state.log_mut().map(change));
    }
}
