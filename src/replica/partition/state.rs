//! The state behind a partition's lock, and all of its transitions.

use std::time::Duration;

use uuid::Uuid;

use super::PartitionCloseReason;
use super::future_log::FutureLog;
use super::maintenance::{FlushRound, FlushScope};
use super::waiters::{PendingWakeups, Waiters, Watermarks};
use crate::common::{BrokerId, LeaderEpoch, Offset};
use crate::config::TopicConfig;
use crate::env::Instant;
use crate::metadata::PartitionRegistration;
use crate::replica::error::{ReplicaError, RetriableReplicaError};
use crate::storage::{DiskError, FlushPlan, Log};

/// A partition's leadership and ISR according to the metadata image, as seen from this broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaRole {
    pub leader: Option<BrokerId>,
    pub is_leader: bool,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
    pub isr: Vec<BrokerId>,
    pub replica_count: usize,
    /// The id of the log directory that the image assigns to this replica, or nil if unassigned.
    pub directory_id: Uuid,
}

impl ReplicaRole {
    const UNASSIGNED: Self = Self {
        leader: None,
        is_leader: false,
        leader_epoch: LeaderEpoch::NONE,
        partition_epoch: -1,
        isr: Vec::new(),
        replica_count: 1,
        directory_id: Uuid::nil(),
    };

    pub fn for_broker(partition: &PartitionRegistration, broker_id: BrokerId) -> Self {
        Self {
            leader: partition.leader,
            is_leader: partition.leader == Some(broker_id),
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            isr: partition.isr.clone(),
            replica_count: partition.replicas.len(),
            directory_id: partition.replica_directory(broker_id),
        }
    }

    /// The ISR size that acks=all requires: `min.insync.replicas`, capped at the replica count.
    pub fn min_isr(&self, config: &TopicConfig) -> usize {
        usize::try_from(config.min_insync_replicas).unwrap_or(1).min(self.replica_count)
    }

    /// The error that redirects a client to the current leader (KIP-951).
    pub fn not_leader_error(&self) -> ReplicaError {
        RetriableReplicaError::NotLeader { leader: self.leader, epoch: self.leader_epoch }.into()
    }
}

pub(super) struct PartitionState {
    /// `None` if the log is offline, not created yet, or closed.
    log: Option<Log>,
    future: Option<FutureLog>,
    role: ReplicaRole,
    /// The log end offset at the time when this broker became the leader.
    epoch_start_offset: Offset,
    high_watermark: Offset,
    /// The log end offsets that followers have reported in the current epoch.
    follower_end_offsets: Vec<(BrokerId, Offset)>,
    waiters: Waiters,
    /// The number of records appended since the last full flush was requested.
    unflushed_records: i64,
    /// The time from which `flush.ms` is measured.
    last_flush: Option<Instant>,
    /// The topic was deleted, or the replica was reassigned to another broker.
    is_removed: bool,
    /// The log could not be created yet.
    needs_log: bool,
    /// The log's directory failed after startup.
    has_dir_failed: bool,
}

/// Lifecycle and leadership.
impl PartitionState {
    pub fn new(log: Option<Log>, future: Option<FutureLog>, high_watermark: Offset) -> Self {
        let start_offset = log.as_ref().map_or(0, Log::start_offset);
        let end_offset = log.as_ref().map_or(0, Log::end_offset);
        Self {
            needs_log: log.is_none(),
            log,
            future,
            role: ReplicaRole::UNASSIGNED,
            epoch_start_offset: end_offset,
            high_watermark: high_watermark.clamp(start_offset, end_offset),
            follower_end_offsets: Vec::new(),
            waiters: Waiters::default(),
            unflushed_records: 0,
            last_flush: None,
            is_removed: false,
            has_dir_failed: false,
        }
    }

    pub fn role(&self) -> &ReplicaRole {
        &self.role
    }

    pub fn needs_log(&self) -> bool {
        self.needs_log
    }

    /// Whether the controller needs to know which directory this replica is in. That includes an
    /// unassigned replica in a failed directory, whose leadership it could not revoke otherwise.
    pub fn needs_dir_assignment(&self) -> bool {
        let is_unassigned = self.role.directory_id.is_nil();
        !self.is_removed && (self.log.is_some() || (self.has_dir_failed && is_unassigned))
    }

    /// Replaces the role. A new leader epoch starts at the log end offset.
    pub fn apply_role(&mut self, role: ReplicaRole, wakeups: &mut PendingWakeups) {
        let is_new_epoch = role.leader_epoch > self.role.leader_epoch;
        let ends_leadership = self.role.is_leader && (!role.is_leader || is_new_epoch);
        self.role = role;
        if is_new_epoch && self.role.is_leader {
            self.follower_end_offsets.clear();
            if let Some(log) = &mut self.log {
                log.assign_epoch(self.role.leader_epoch);
                self.epoch_start_offset = log.end_offset();
            }
        }
        if ends_leadership {
            self.waiters.wake_all(wakeups);
        }
    }

    pub fn install_log(&mut self, mut log: Log) {
        if self.role.is_leader {
            log.assign_epoch(self.role.leader_epoch);
        }
        self.epoch_start_offset = log.end_offset();
        self.high_watermark = self.high_watermark.clamp(log.start_offset(), log.end_offset());
        self.log = Some(log);
        self.needs_log = false;
    }

    /// Resigns the leadership and returns the current log.
    pub fn close(
        &mut self,
        reason: PartitionCloseReason,
        wakeups: &mut PendingWakeups,
    ) -> Option<Log> {
        self.is_removed |= reason == PartitionCloseReason::Removed;
        self.needs_log = false;
        self.role.is_leader = false;
        self.waiters.wake_all(wakeups);
        self.log.take()
    }

    /// Drops the log, and also the future log, which can no longer be completed.
    pub fn mark_dir_failed(&mut self, wakeups: &mut PendingWakeups) {
        self.future = None;
        self.log = None;
        self.has_dir_failed = true;
        self.needs_log = false;
        self.waiters.wake_all(wakeups);
    }
}

/// Access to the current and the future log.
impl PartitionState {
    pub fn log(&self) -> Option<&Log> {
        self.log.as_ref()
    }

    pub fn log_mut(&mut self) -> Option<&mut Log> {
        self.log.as_mut()
    }

    /// The log, or the error that explains to a client why there is none.
    pub fn online_log(&mut self) -> Result<&mut Log, ReplicaError> {
        match &mut self.log {
            Some(log) => Ok(log),
            None if self.is_removed => Err(ReplicaError::unknown_partition()),
            None => Err(ReplicaError::Offline),
        }
    }

    /// Like [`Self::online_log`], but also fails if this broker is not the leader.
    pub fn leader_log(&mut self) -> Result<&mut Log, ReplicaError> {
        if !self.role.is_leader && !self.is_removed && !self.has_dir_failed {
            return Err(self.role.not_leader_error());
        }
        self.online_log()
    }

    /// Like [`Self::leader_log`], but also fails if the request names another leader epoch
    /// (KIP-320).
    pub fn leader_log_in_epoch(
        &mut self,
        requested: Option<LeaderEpoch>,
    ) -> Result<&mut Log, ReplicaError> {
        let current = self.role.leader_epoch;
        match requested.filter(|_| !self.is_removed && !self.has_dir_failed) {
            Some(requested) if requested < current => {
                Err(RetriableReplicaError::FencedLeaderEpoch { requested, current }.into())
            }
            Some(requested) if requested > current => {
                Err(RetriableReplicaError::UnknownLeaderEpoch { requested, current }.into())
            }
            _ => self.leader_log(),
        }
    }

    /// The log, unless it is being moved. A move relies on the segments not being rewritten.
    pub fn cleanable_log(&mut self) -> Option<&mut Log> {
        self.log.as_mut().filter(|_| self.future.is_none())
    }

    pub fn future(&self) -> Option<&FutureLog> {
        self.future.as_ref()
    }

    pub fn future_mut(&mut self) -> Option<&mut FutureLog> {
        self.future.as_mut()
    }

    pub fn log_and_future(&mut self) -> Option<(&mut Log, &mut FutureLog)> {
        self.log.as_mut().zip(self.future.as_mut())
    }

    pub fn set_future(&mut self, future: FutureLog) {
        self.future = Some(future);
    }

    pub fn take_future(&mut self) -> Option<FutureLog> {
        self.future.take()
    }

    /// Replaces the log with the future log, if there is one.
    pub fn promote_future(&mut self) {
        if let Some((_, log)) = self.future.take().map(FutureLog::into_parts) {
            self.log = Some(log);
        }
    }
}

/// The high watermark and its waiters.
impl PartitionState {
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Whether the high watermark may still be below the one that the previous leader exposed.
    pub fn is_high_watermark_lagging(&self) -> bool {
        self.epoch_start_offset > self.high_watermark
    }

    /// The offset up to which the local log counts towards an acknowledgement: the flushed offset
    /// with `flush.messages=1`, and the log end offset otherwise.
    pub fn acknowledgeable_end_offset(&self, config: &TopicConfig) -> Offset {
        let Some(log) = &self.log else { return self.high_watermark };
        if flushes_every_append(config) { log.durable_until() } else { log.end_offset() }
    }

    /// Raises the high watermark to the smallest end offset in the ISR and returns whether it
    /// moved. It stays where it is while the ISR is below its minimum size.
    pub fn advance_high_watermark(&mut self, local_id: BrokerId, config: &TopicConfig) -> bool {
        if !self.role.is_leader || self.role.isr.len() < self.role.min_isr(config) {
            return false;
        }
        let local_end_offset = self.acknowledgeable_end_offset(config);
        let end_offset = |replica: &BrokerId| {
            if *replica == local_id {
                return local_end_offset;
            }
            let follower = self.follower_end_offsets.iter().find(|(id, _)| id == replica);
            follower.map_or(self.high_watermark, |(_, offset)| *offset)
        };
        let replicated = self.role.isr.iter().map(end_offset).min().unwrap_or(self.high_watermark);
        let has_advanced = replicated > self.high_watermark;
        if has_advanced {
            self.high_watermark = replicated;
        }
        has_advanced
    }

    pub fn waiters_mut(&mut self) -> &mut Waiters {
        &mut self.waiters
    }

    #[inline]
    pub fn wake_satisfied_waiters(&mut self, config: &TopicConfig, wakeups: &mut PendingWakeups) {
        if self.waiters.is_empty() {
            return;
        }
        let high_watermark = self.high_watermark;
        let watermarks = Watermarks {
            high_watermark,
            last_stable: self
                .log
                .as_mut()
                .map_or(high_watermark, |log| last_stable_offset(log, high_watermark)),
            durable: self.acknowledgeable_end_offset(config),
        };
        self.waiters.wake_satisfied(&watermarks, wakeups);
    }
}

/// The flush policy.
impl PartitionState {
    /// Counts appended records and returns the flush that is now due: the whole log once
    /// `flush.messages` is reached, or else the sealed segments after a roll.
    pub fn record_append(
        &mut self,
        record_count: i32,
        has_rolled: bool,
        config: &TopicConfig,
    ) -> Option<FlushScope> {
        self.unflushed_records = self.unflushed_records.saturating_add(record_count.into());
        if self.unflushed_records >= config.flush_messages.max(1) {
            self.unflushed_records = 0;
            return Some(FlushScope::WholeLog);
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
        let Some(log) = &mut self.log else { return Ok(None) };
        let end_offset = match scope {
            FlushScope::SealedSegments => log.active_base_offset(),
            FlushScope::WholeLog => {
                self.unflushed_records = 0;
                log.end_offset()
            }
        };
        log.plan_flush(end_offset).map(|plan| (!plan.is_empty()).then_some(plan))
    }
}

/// Whether acknowledgements wait for the disk (`flush.messages=1`).
pub(super) fn flushes_every_append(config: &TopicConfig) -> bool {
    config.flush_messages <= 1
}

/// The first offset that a read-committed consumer may not read.
pub(super) fn last_stable_offset(log: &mut Log, high_watermark: Offset) -> Offset {
    log.first_unstable_offset(high_watermark).unwrap_or(high_watermark).min(high_watermark)
}
