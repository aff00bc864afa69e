//! The steps of flushing, retention, compaction and checkpointing that need a partition's lock.

use super::Partition;
use super::purges::may_purge;
use super::state::{flushes_every_append, last_stable_offset};
use crate::replication::BrokerClocks;
use ottla_base::common::{Offset, millis};
use ottla_base::env::Instant;
use ottla_config::TopicConfig;
use ottla_storage::{
    CheckpointRow, CleanView, CleanedSegment, DeletedSegments, DiskError, FlushPlan, Log, LogDir,
    SegmentInfo, StorageError,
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
            let commits = state.role().is_leader || !state.role().is_replicated();
            flushes_every_append(&config) && commits && has_unflushed
        })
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
        self.with_state(|state, wakeups| {
            if let Some(log) = state.log_mut() {
                log.complete_flush(plan);
            }
            self.advance_high_watermark(state, wakeups);
        });
    }

    pub(crate) fn abort_flush(&self, plan: &FlushPlan) {
        self.with_state(|state, _| {
            if let Some(log) = state.log_mut() {
                log.abort_flush(plan);
            }
        });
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
        self.with_state(|state, _| {
            if let Some(log) = state.log_mut().filter(|log| view.is_uncut(log)) {
                log.set_first_dirty_offset(first_dirty_offset);
            }
        });
    }

    /// A snapshot of the segments, and the last stable offset.
    pub(crate) fn clean_view(&self) -> Option<(CleanView, Offset)> {
        self.with_state(|state, _| {
            let high_watermark = state.high_watermark();
            let log = state.cleanable_log()?;
            Some((log.clean_view(), last_stable_offset(log, high_watermark)))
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

/// Checkpoints and retention.
impl Partition {
    /// The checkpoint entry for the current or the future log, whichever is in this directory.
    pub(crate) fn checkpoint_row(&self, dir_index: usize) -> Option<CheckpointRow> {
        let state = match self.dir_index() == dir_index {
            true => self.lock(),
            false => self.disk().lock_unless_stalled(&self.state)?,
        };
        self.run_locked(state, |state, _| {
            let log = match state.future().filter(|future| future.dir_index() == dir_index) {
                Some(future) => future.log(),
                None => {
                    state.log().filter(|_| self.dir_index() == dir_index && !state.is_restoring)?
                }
            };
            Some(log.checkpoint_row(self.name(), state.high_watermark()))
        })
    }

    pub(crate) fn is_state_stored(&self) -> bool {
        self.with_state(|state, _| state.marked_log().is_none_or(|log| log.is_state_stored()))
    }

    pub(crate) fn store_state(&self) -> Result<(), DiskError> {
        self.with_disk(|state, _| state.marked_log().map_or(Ok(()), Log::store_state))
    }

    /// Stores the log's state, and moves its committed cuts to their folder. Returns the other cuts
    /// that are back or have expired, whose files the caller removes.
    pub(crate) fn tidy_up(
        &self,
        dir: &LogDir,
        now_ms: i64,
    ) -> (DeletedSegments, Result<(), DiskError>) {
        self.with_state(|state, _| {
            if let Some(tickets) = &mut state.tickets {
                tickets.drop_ownerless();
            }
            let Some(log) = state.marked_log() else { return (DeletedSegments::default(), Ok(())) };
            let _call = (!log.is_state_stored() || log.has_committed_cuts())
                .then(|| dir.disk().begin_long_call());
            let result = log.store_state().and_then(|()| dir.collect_committed_cuts(log));
            (log.take_obsolete_cuts(now_ms), result)
        })
    }

    /// The time by which records expire here: `now_ms` on a leader, and its leader's on a follower.
    pub(crate) fn expiry_time_ms(&self, now_ms: i64, clocks: &BrokerClocks) -> Option<i64> {
        self.with_state(|state, _| match state.role() {
            role if role.is_leader || !role.is_replicated() => Some(now_ms),
            role => clocks.wall_ms(role.partition.leader?),
        })
    }

    pub(crate) fn expire_producers(&self, now_ms: i64) {
        self.with_state(|state, _| {
            if let Some(log) = state.log_mut() {
                log.expire_producers(now_ms);
            }
        });
    }

    /// Deletes the segments that are past retention at `expiry_ms`. The caller removes their files.
    pub(crate) fn delete_old_segments(
        &self,
        now_ms: i64,
        expiry_ms: i64,
    ) -> Result<DeletedSegments, StorageError> {
        let config = self.config();
        let _call = self.disk().begin_long_call();
        self.with_state(|state, _| {
            let high_watermark = state.high_watermark();
            let follows_source = state.role().partition.is_closed() || state.mirror.is_some();
            let Some(log) = state.log_mut() else { return Ok(DeletedSegments::default()) };
            if follows_source {
                return Ok(log.delete_segments_below(log.start_offset())?);
            }
            let (until, includes_active) =
                deletable_until(log, high_watermark, &config, expiry_ms)?;
            if includes_active {
                return Ok(log.delete_all_segments(now_ms)?);
            }
            Ok(log.delete_segments_below(until)?)
        })
    }
}

/// Computes which segments retention may delete: those that end at or below the returned offset.
/// The returned flag says whether they include the active segment.
///
/// Sealed segments below the log start offset are always deletable. With `cleanup.policy=delete`,
/// so are the oldest committed segments that exceed `retention.bytes` and then `retention.ms`.
fn deletable_until(
    log: &Log,
    high_watermark: Offset,
    config: &TopicConfig,
    now_ms: i64,
) -> Result<(Offset, bool), StorageError> {
    let segments = log.segments();
    let mut until = log.start_offset();
    let first_live = segments.partition_point(|s| !s.is_active && s.next_base_offset <= until);
    let is_committed = |segment: &&SegmentInfo| segment.next_base_offset <= high_watermark;
    let mut candidates = segments[first_live..].iter().take_while(is_committed).peekable();
    if !config.cleanup_policy.delete || config.retains_all_records() {
        return Ok((until, false));
    }
    let mut includes_active = false;
    let size_bytes: u64 = segments[first_live..].iter().map(|segment| segment.size_bytes).sum();
    let retention_bytes = u64::try_from(config.retention_bytes).ok();
    if let Some(mut excess_bytes) = retention_bytes.and_then(|it| size_bytes.checked_sub(it)) {
        while let Some(oldest) = candidates.next_if(|segment| segment.size_bytes <= excess_bytes) {
            excess_bytes -= oldest.size_bytes;
            until = oldest.next_base_offset;
            includes_active = oldest.is_active;
        }
    }
    if config.retention_ms >= 0 {
        // Records that are missing have no timestamps, and expire with the segment after them.
        let corrupt = log.corrupt_segments();
        let is_missing = |it: &SegmentInfo| it.size_bytes == 0 && corrupt.contains(&it.base_offset);
        for segment in candidates.filter(|segment| !is_missing(segment)) {
            let newest = log.segment_largest_timestamp(segment.base_offset)?;
            if newest
                .is_none_or(|newest_ms| now_ms.saturating_sub(newest_ms) <= config.retention_ms)
            {
                break;
            }
            until = segment.next_base_offset;
            includes_active = segment.is_active;
        }
    }
    Ok((until, includes_active))
}
