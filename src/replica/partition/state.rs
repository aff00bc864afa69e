//! The state behind a partition's lock. Only `transition.rs` changes its slot, role and duty.

use std::time::Duration;

use super::duty::Duty;
use super::followers::Followers;
use super::future_log::FutureLog;
use super::maintenance::{FlushRound, FlushScope};
use super::mirror::{MirrorState, update_mirror_state};
use super::policy::{LogPolicy, Writer};
use super::purges::CopySource;
use super::role::ReplicaRole;
use super::slot::LogSlot;
use super::tickets::Tickets;
use super::tier::{TierState, is_behind_restore};
use super::waiters::{PendingWakeups, Waiters, Watermarks};
use crate::error::{ReplicaError, RetriableReplicaError};
use ottla_base::common::{BrokerId, LeaderEpoch, Offset};
use ottla_base::env::Instant;
use ottla_base::invariant;
use ottla_base::reached;
use ottla_config::TopicConfig;
use ottla_storage::{DiskError, FlushPlan, Log};

/// Flushing whole segments at their rolls fills the disk's queue, and appends to any log then wait
/// behind it for the file system's metadata. So a log is flushed whenever it has grown by this much.
const WRITE_BEHIND_BYTES: usize = 4 << 20;
/// A log below this fraction of a segment is left to the kernel, because it may never roll.
const WRITE_BEHIND_SEGMENT_DIVISOR: u64 = 4;

pub(super) struct PartitionState {
    pub slot: LogSlot,
    future: Option<FutureLog>,
    pub role: ReplicaRole,
    pub duty: Duty,
    pub high_watermark: Offset,
    /// The checkpointed high watermark, which a power loss may have left above the log's end. It is
    /// 0 once the replica has been in the ISR again.
    pub committed_before_start: Offset,
    /// How often this replica has stopped leading. Its log may have been truncated after each.
    pub resignation_count: u32,
    /// How often the log was cut or given up. After that, it may come to the same end again.
    pub cut_count: u32,
    pub waiters: Waiters,
    /// `None` until a fetch has waited here.
    pub tickets: Option<Box<Tickets>>,
    /// The number of records appended since the last full flush was requested.
    unflushed_records: i64,
    /// Counts up to [`WRITE_BEHIND_BYTES`].
    appended_bytes: usize,
    /// The time from which `flush.ms` is measured.
    last_flush: Option<Instant>,
    /// When this replica asked to give up its leadership because its disk is full.
    pub resigned_for_space_at: Option<Instant>,
    /// Present while a follower copies a purged log from its start.
    pub copy_source: Option<CopySource>,
    /// When the role last changed from one with a replica outside the ISR.
    pub last_out_of_sync: Option<Instant>,
    pub tier: TierState,
}

/// Lifecycle and leadership.
impl PartitionState {
    pub fn new(
        log: Option<Box<Log>>,
        future: Option<FutureLog>,
        high_watermark: Offset,
        damaged_from: Option<Offset>,
    ) -> Self {
        let start_offset = log.as_deref().map_or(0, Log::local_start_offset);
        let end_offset = log.as_deref().map_or(0, Log::end_offset);
        Self {
            slot: LogSlot::new(log, damaged_from),
            future,
            role: ReplicaRole::unassigned(),
            duty: Duty::Follow,
            high_watermark: high_watermark.clamp(start_offset, end_offset),
            committed_before_start: high_watermark,
            resignation_count: 0,
            cut_count: 0,
            waiters: Waiters::default(),
            tickets: None,
            unflushed_records: 0,
            appended_bytes: 0,
            last_flush: None,
            resigned_for_space_at: None,
            copy_source: None,
            last_out_of_sync: None,
            tier: TierState::default(),
        }
    }

    pub fn role(&self) -> &ReplicaRole {
        &self.role
    }

    #[inline]
    pub fn is_leader(&self) -> bool {
        matches!(self.duty, Duty::Lead(_))
    }

    pub fn policy(&self, config: &TopicConfig) -> LogPolicy {
        let mut policy = LogPolicy::new(config, &self.role.partition);
        if self.mirror().is_some() {
            // The copied transactions of an opened mirror have yet to be aborted.
            policy.writer = Writer::Source;
        } else if self.is_reconciling() && policy.writer == Writer::Clients {
            policy.writer = Writer::Bucket;
        }
        policy
    }

    /// Where the log has yet to be cut, because the partition's record says so. Until then the replica
    /// neither leads, nor fetches, nor serves.
    #[inline]
    pub fn pending_cut(&self) -> Option<Offset> {
        self.role.partition.mirror.as_ref()?;
        let log = self.log()?;
        let cut = self.role.partition.cut_after(log.cut_epoch())?;
        (cut.offset < log.end_offset()).then_some(cut.offset)
    }

    /// Whether that cut lies among the evicted records of a replica that may have to lead. Only the bucket
    /// can tell it how to go on there. Any other replica gives up its whole log, and asks its leader.
    pub fn is_cut_left_to_bucket(&self, broker_id: BrokerId) -> bool {
        let Some((offset, log)) = self.pending_cut().zip(self.log()) else { return false };
        (log.start_offset() + 1..log.local_start_offset()).contains(&offset)
            && self.role.partition.is_electable(broker_id)
    }

    /// Whether the controller must count the replica as lost. One that reads its bucket mends itself.
    pub fn reports_damage(&self) -> bool {
        self.damaged_from().is_some() && self.role.is_replicated() && !self.is_reconciling()
    }

    pub fn is_reconciling(&self) -> bool {
        matches!(self.duty, Duty::Reconcile)
    }

    /// Why a leader takes no writes from clients.
    #[inline]
    pub fn mirror(&self) -> Option<&MirrorState> {
        self.duty.leader()?.mirror.as_deref()
    }

    /// Whether the controller needs to know which directory this replica is in. That includes a
    /// replica in a failed directory. The controller may have none for it, or the target of a move,
    /// and would then leave it its leadership.
    pub fn needs_dir_assignment(&self) -> bool {
        matches!(self.slot, LogSlot::Online(_) | LogSlot::Frozen(_) | LogSlot::DirFailed { .. })
    }

    /// Starts a leader's epoch at the log's end.
    pub fn begin_epoch(&mut self) {
        let (Some(leader), Some(log)) = (self.duty.leader_mut(), self.slot.log_mut()) else {
            return;
        };
        // The log may have been cut, and nothing has been purged of what it gets from now on.
        log.set_purged_below(log.purged_below().min(log.end_offset()));
        // The leader of a mirror still gets the rest from its source.
        if !self.role.partition.is_closed() {
            log.give_up_missing_records();
        }
        log.assign_epoch(self.role.leader_epoch);
        leader.epoch_start_offset = log.end_offset();
    }

    /// Lets the leader of a mirror go on after its log was cut. What it knew of its followers, and
    /// what waits for them, concerns records that are gone.
    pub fn lead_after_cut(&mut self) {
        self.begin_epoch();
        self.resignation_count += u32::from(self.is_leader());
        self.followers_mut().into_iter().for_each(Followers::forget_offsets);
    }

    pub fn check_invariants(&self) {
        let is_follower = matches!(self.duty, Duty::Follow);
        let is_elected = self.role.is_elected && !self.slot.is_final();
        invariant!(is_follower != is_elected, "the duty contradicts the election");
        invariant!(!self.is_leader() || self.damaged_from().is_none(), "a damaged replica leads");
        let has_followers = self.is_leader() && self.role.is_replicated();
        invariant!(self.followers().is_some() == has_followers, "the followers are not the role's");
        let Some(log) = self.log() else { return };
        let serves_clients = self.is_leader() && !self.role.partition.is_closed();
        let is_complete = log.compacted_against().until <= log.end_offset();
        invariant!(
            !serves_clients || is_complete,
            "a leader awaits records that it was compacted against"
        );
    }

    pub fn install_log(&mut self, log: Box<Log>) {
        invariant!(self.log().is_none(), "an empty log replaces one that is open");
        self.high_watermark = self.high_watermark.clamp(log.start_offset(), log.end_offset());
        self.slot = LogSlot::new(Some(log), self.damaged_from());
        self.begin_epoch();
        update_mirror_state(self);
    }

    /// Puts an open log into another kind of slot.
    pub fn refill_slot(&mut self, kind: fn(Box<Log>) -> LogSlot) {
        self.slot = match std::mem::replace(&mut self.slot, LogSlot::Closed) {
            LogSlot::Online(log) | LogSlot::Frozen(log) => kind(log),
            other => other,
        };
    }

    /// Forgets all that was known of a log that has been replaced. All replicas have the new one.
    pub fn forget_log(&mut self) {
        self.high_watermark = self.log().map_or(0, Log::end_offset);
        self.committed_before_start = 0;
        self.unflushed_records = 0;
        self.copy_source = None;
    }

    /// From this offset on, records that the replica once had are missing or corrupt.
    #[inline]
    pub fn damaged_from(&self) -> Option<Offset> {
        self.slot.damaged_from()
    }

    /// Notes how far a replica that does not lead has come with its repair.
    pub fn set_damaged_from(&mut self, offset: Option<Offset>) {
        invariant!(!self.is_leader() || offset.is_none(), "a damaged replica leads");
        self.slot.set_damaged_from(offset);
    }
}

/// Access to the current and the future log.
impl PartitionState {
    #[inline]
    pub fn log(&self) -> Option<&Log> {
        self.slot.log()
    }

    #[inline]
    pub fn log_mut(&mut self) -> Option<&mut Log> {
        self.slot.log_mut()
    }

    /// The log, or the error that explains to a client why there is none.
    #[inline]
    pub fn online_log(&mut self) -> Result<&mut Log, ReplicaError> {
        match &mut self.slot {
            LogSlot::Online(log) | LogSlot::Frozen(log) => Ok(log),
            LogSlot::Removed => Err(ReplicaError::unknown_partition()),
            _ => Err(ReplicaError::Offline),
        }
    }

    /// Like [`Self::online_log`], but also fails if this broker is not the leader.
    #[inline]
    pub fn leader_log(&mut self) -> Result<&mut Log, ReplicaError> {
        match (&self.duty, &self.slot) {
            (Duty::Lead(_), _) | (_, LogSlot::Removed | LogSlot::DirFailed { .. }) => {
                self.online_log()
            }
            _ => Err(self.role.not_leader_error()),
        }
    }

    /// Like [`Self::leader_log`], but also fails if the request names another leader epoch
    /// (KIP-320).
    pub fn leader_log_in_epoch(
        &mut self,
        requested: Option<LeaderEpoch>,
    ) -> Result<&mut Log, ReplicaError> {
        self.check_epoch(requested)?;
        self.leader_log()
    }

    /// Like [`Self::leader_log_in_epoch`], but a follower serves too, unless it has lost records or is yet
    /// to be restored. A consumer would take its log's end for that of the partition, and reset.
    #[inline]
    pub fn readable_log_in_epoch(
        &mut self,
        requested: Option<LeaderEpoch>,
    ) -> Result<&mut Log, ReplicaError> {
        self.check_epoch(requested)?;
        let lacks_records = || {
            self.damaged_from().is_some()
                || self.is_reconciling()
                || self.pending_cut().is_some()
                || is_behind_restore(self.log(), &self.role)
        };
        if !self.is_leader() && lacks_records() { self.leader_log() } else { self.online_log() }
    }

    #[inline]
    pub fn check_epoch(&self, requested: Option<LeaderEpoch>) -> Result<(), ReplicaError> {
        let current = self.role.leader_epoch;
        match requested {
            // The request then fails for the lack of a log, which says more.
            _ if matches!(self.slot, LogSlot::Removed | LogSlot::DirFailed { .. }) => Ok(()),
            Some(requested) if requested < current => {
                Err(RetriableReplicaError::FencedLeaderEpoch { requested, current }.into())
            }
            Some(requested) if requested > current => {
                Err(RetriableReplicaError::UnknownLeaderEpoch { requested, current }.into())
            }
            _ => Ok(()),
        }
    }

    /// The log, unless it is being moved or reconciled. Both rely on the segments not being rewritten.
    pub fn cleanable_log(&mut self) -> Option<&mut Log> {
        if self.future.is_some() || self.is_reconciling() { None } else { self.slot.log_mut() }
    }

    pub fn future(&self) -> Option<&FutureLog> {
        self.future.as_ref()
    }

    pub fn future_mut(&mut self) -> Option<&mut FutureLog> {
        self.future.as_mut()
    }

    pub fn log_and_future(&mut self) -> Option<(&mut Log, &mut FutureLog)> {
        self.slot.log_mut().zip(self.future.as_mut())
    }

    pub fn set_future(&mut self, future: FutureLog) {
        self.future = Some(future);
    }

    pub fn take_future(&mut self) -> Option<FutureLog> {
        self.future.take()
    }

    /// Replaces the log with the future log, if there is one.
    pub fn promote_future(&mut self) -> Option<Box<Log>> {
        let (_, mut log) = self.future.take()?.into_parts();
        std::mem::swap(self.slot.log_mut()?, &mut log);
        Some(log)
    }
}

/// The high watermark and its waiters.
impl PartitionState {
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// The offset below which this replica knows all records to be committed, even if it lacks some.
    pub fn committed_offset(&self) -> Offset {
        self.high_watermark.max(self.committed_before_start)
    }

    /// Whether the high watermark may still be below the one that the previous leader exposed.
    pub fn is_high_watermark_lagging(&self) -> bool {
        self.isr_entry_offset() > self.high_watermark
    }

    /// The offset up to which the local log counts towards an acknowledgement: the flushed offset
    /// with `flush.messages=1` or [`ReplicaRole::flushes_copy`], and the log end offset otherwise.
    pub fn acknowledgeable_end_offset(&self, config: &TopicConfig) -> Offset {
        let Some(log) = self.log() else { return self.high_watermark };
        if flushes_every_append(config) || self.role.flushes_copy {
            log.durable_until()
        } else {
            log.end_offset()
        }
    }

    /// Raises the leader's high watermark to the smallest end offset of all replicas that are or
    /// may be in the ISR, and returns whether it moved. It stays where it is while the ISR is below
    /// its minimum size.
    #[inline]
    pub fn advance_high_watermark(&mut self, config: &TopicConfig) -> bool {
        let Some(leader) = self.duty.leader() else { return false };
        let mut replicated = self.acknowledgeable_end_offset(config);
        if let Some(followers) = &leader.followers {
            if self.role.isr().len() < self.role.min_isr(config) {
                return false;
            }
            replicated = replicated.min(followers.replicated_offset());
        }
        let has_advanced = replicated > self.high_watermark;
        if has_advanced {
            self.high_watermark = replicated;
        }
        has_advanced
    }

    /// Sets a follower's high watermark, within the bounds of its log.
    pub fn set_high_watermark(&mut self, offset: Offset) {
        let Some(log) = self.slot.log_mut() else { return };
        self.high_watermark = offset.clamp(log.local_start_offset(), log.end_offset());
        self.forget_replicated_transactions();
    }

    /// Reads do this too, but a partition may have no reader.
    pub fn forget_replicated_transactions(&mut self) {
        if let Some(log) = self.slot.log_mut() {
            last_stable_offset(log, self.high_watermark);
        }
    }

    pub fn followers(&self) -> Option<&Followers> {
        self.duty.leader()?.followers.as_deref()
    }

    pub fn followers_mut(&mut self) -> Option<&mut Followers> {
        self.duty.leader_mut()?.followers.as_deref_mut()
    }

    /// The offset that a follower must have reached before it may be in the ISR. Records of earlier
    /// epochs above the high watermark may have been committed by an earlier leader.
    pub fn isr_entry_offset(&self) -> Offset {
        self.high_watermark.max(self.duty.leader().map_or(0, |it| it.epoch_start_offset))
    }

    #[inline]
    pub fn wake_satisfied_waiters(&mut self, config: &TopicConfig, wakeups: &mut PendingWakeups) {
        if self.waiters.is_empty() {
            return;
        }
        let durable = self.acknowledgeable_end_offset(config);
        let flushed = self.log().map_or(0, Log::durable_until);
        let watermarks = Watermarks { high_watermark: self.high_watermark, durable, flushed };
        self.waiters.wake_satisfied(&watermarks, wakeups);
    }
}

/// The flush policy.
impl PartitionState {
    /// Counts appended records and returns the flush that is now due.
    pub fn record_append(
        &mut self,
        record_count: i32,
        size_bytes: usize,
        has_rolled: bool,
        config: &TopicConfig,
    ) -> Option<FlushScope> {
        reached!("append");
        reached!("roll", has_rolled);
        self.unflushed_records = self.unflushed_records.saturating_add(record_count.into());
        if self.unflushed_records >= config.flush_messages.max(1) {
            self.unflushed_records = 0;
            return Some(FlushScope::WholeLog);
        }
        self.appended_bytes += size_bytes;
        if self.appended_bytes >= WRITE_BEHIND_BYTES {
            self.appended_bytes = 0;
            let bytes_min = config.segment_bytes as u64 / WRITE_BEHIND_SEGMENT_DIVISOR;
            if self.log().is_some_and(|log| log.size_bytes() >= bytes_min) {
                return Some(FlushScope::WriteBehind);
            }
        }
        has_rolled.then_some(FlushScope::SealedSegments)
    }

    /// Returns whether unflushed records have waited for `interval`, and restarts the timer if so.
    pub fn take_flush_by_age(&mut self, round: FlushRound, interval: Duration) -> bool {
        // A log that has never been checked was created after the previous round.
        let last_flush = self.last_flush.get_or_insert(round.previous);
        let is_due = self.unflushed_records > 0 && round.now - *last_flush >= interval;
        if is_due {
            *last_flush = round.now;
        }
        is_due
    }

    pub fn plan_flush(&mut self, scope: FlushScope) -> Result<Option<FlushPlan>, DiskError> {
        let Some(log) = self.slot.log_mut() else { return Ok(None) };
        let end_offset = match scope {
            FlushScope::SealedSegments => log.active_base_offset(),
            FlushScope::WriteBehind | FlushScope::WholeLog => {
                self.unflushed_records = 0;
                log.end_offset()
            }
        };
        log.plan_flush(end_offset).map(|plan| (!plan.is_empty()).then_some(plan))
    }
}

/// Whether acknowledgements wait for the disk (`flush.messages=1`).
pub fn flushes_every_append(config: &TopicConfig) -> bool {
    config.flush_messages <= 1
}

/// The first offset that a read-committed consumer may not read.
pub(super) fn last_stable_offset(log: &mut Log, high_watermark: Offset) -> Offset {
    log.first_unstable_offset(high_watermark).unwrap_or(high_watermark).min(high_watermark)
}
