//! Plans reads from a partition. The lock is held only to validate the position and to choose
//! segments. The caller accesses the files afterwards.

use std::sync::Arc;

use tokio::sync::Notify;

use super::Partition;
use super::divergence::{check_position, inexact_end_for, is_unproven};
use super::followers::FollowerProgress;
use super::purges::CompactionMarks;
use super::state::{PartitionState, last_stable_offset};
use super::tickets::{Ticket, Tickets, WatchedOffset};
use super::waiters::{WaitCondition, WaiterRegistration};
use crate::error::{ReplicaClientError, ReplicaError, RetriableReplicaError};
use ottla_base::common::{BrokerId, LeaderEpoch, Offset};
use ottla_base::env::{Instant, try_lock};
use ottla_base::reached;
use ottla_config::is_throttled_replica;
use ottla_metadata::BrokerRegistration;
use ottla_storage::{AbortedTxn, CompactedAgainst, Log, LogSlices, ReadPlan};

/// How often a read is attempted if its segment keeps being deleted before it is opened.
pub const READ_ATTEMPTS_MAX: usize = 4;

/// Which records a consumer may read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IsolationLevel {
    /// Records below the high watermark.
    ReadUncommitted,
    /// Records below the last stable offset. The response lists the aborted transactions.
    ReadCommitted,
}

impl IsolationLevel {
    /// Decodes the `isolation_level` field. Returns `None` for a value that Kafka does not define.
    pub fn from_wire(value: i8) -> Option<Self> {
        match value {
            0 => Some(Self::ReadUncommitted),
            1 => Some(Self::ReadCommitted),
            _ => None,
        }
    }
}

/// Who sends a Fetch.
#[derive(Debug, Clone)]
pub enum FetchReader {
    /// A consumer from before KIP-392, which reads from leaders only.
    LeaderOnly,
    /// A consumer that may read from a follower. It is sent to one of `rack_brokers`, if any is in
    /// sync.
    Consumer {
        rack_brokers: Vec<BrokerId>,
    },
    Follower(Box<FollowerFetch>),
    /// A replica that repairs a segment. It compares the epochs itself, so any replica serves it.
    Repair,
}

impl FetchReader {
    /// Whether a replication quota keeps the records of `read` from this reader.
    fn is_held_back(&self, read: &LogReadInfo) -> bool {
        read.is_throttled && matches!(self, Self::Follower(follower) if follower.is_over_quota)
    }
}

/// A Fetch that names a replica id.
#[derive(Debug, Clone)]
pub struct FollowerFetch {
    pub id: BrokerId,
    /// The follower's registration, if the request has its epoch. Without it the request reads like
    /// a follower, but proves nothing about that broker's log.
    pub registration: Option<Arc<BrokerRegistration>>,
    pub now: Instant,
    /// Throttled replicas have used up `leader.replication.throttled.rate`.
    pub is_over_quota: bool,
}

/// The position and the size limit of a read.
pub struct PartitionReadParams<'a> {
    pub reader: &'a FetchReader,
    pub isolation: IsolationLevel,
    pub fetch_offset: Offset,
    pub max_bytes: usize,
    pub current_leader_epoch: Option<LeaderEpoch>,
    pub last_fetched_epoch: Option<LeaderEpoch>,
    /// Where a follower's log starts.
    pub log_start_offset: Offset,
    /// What a follower's gaps have given way to, if that lies beyond its end.
    pub compacted_against: CompactedAgainst,
    /// A follower's own high watermark if it wants to learn of a higher one at once. Else the largest offset.
    pub high_watermark: Offset,
}

/// A partition's offsets and the location of the fetched records, which have not been read yet.
#[derive(Debug)]
pub struct LogReadInfo {
    pub fetch_offset: Offset,
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    pub log_start_offset: Offset,
    /// Present for [`IsolationLevel::ReadCommitted`] only.
    pub aborted_transactions: Option<Vec<AbortedTxn>>,
    /// Set if the client's log diverges from the leader's before `fetch_offset`: the largest common
    /// epoch and its end offset (KIP-320). No records are returned in that case.
    pub diverging_epoch: Option<(LeaderEpoch, Offset)>,
    /// The batches, starting with the one that contains `fetch_offset`. The last one may be
    /// truncated. `None` if there are no records.
    pub slices: Option<LogSlices>,
    /// The replica that the consumer should read from instead (KIP-392). There are no records then.
    pub preferred_replica: Option<BrokerId>,
    /// The records count against `leader.replication.throttled.rate`.
    pub is_throttled: bool,
    /// Present if another replica reads among compacted records. Every read moves this struct, so it is boxed.
    pub compaction: Option<Box<CompactionMarks>>,
    /// The records are only in the bucket, so the log has no plan for them.
    pub is_evicted: bool,
}

impl LogReadInfo {
    #[inline]
    fn without_records(
        log: &mut Log,
        params: &PartitionReadParams<'_>,
        high_watermark: Offset,
    ) -> Self {
        Self {
            fetch_offset: params.fetch_offset,
            high_watermark,
            last_stable_offset: last_stable_offset(log, high_watermark),
            log_start_offset: log.start_offset(),
            aborted_transactions: (params.isolation == IsolationLevel::ReadCommitted)
                .then(Vec::new),
            diverging_epoch: None,
            slices: None,
            preferred_replica: None,
            is_throttled: false,
            compaction: None,
            is_evicted: false,
        }
    }

    /// Whether the client is told to read at another offset or from another replica.
    pub(crate) fn is_redirect(&self) -> bool {
        self.diverging_epoch.is_some() || self.preferred_replica.is_some()
    }

    /// Where the records end that a consumer may read.
    #[inline]
    pub(crate) fn readable_end(&self, isolation: IsolationLevel) -> Offset {
        match isolation {
            IsolationLevel::ReadUncommitted => self.high_watermark,
            IsolationLevel::ReadCommitted => self.last_stable_offset,
        }
    }

    pub fn size_bytes(&self) -> usize {
        self.slices.as_ref().map_or(0, LogSlices::size_bytes)
    }
}

/// What a fetch session has last told its client of a partition.
#[derive(Clone, Copy, PartialEq)]
pub struct SentOffsets {
    pub high_watermark: Offset,
    pub log_start: Offset,
}

impl SentOffsets {
    pub const NONE: Self = Self { high_watermark: -1, log_start: -1 };

    pub fn of(read: &LogReadInfo) -> Self {
        Self { high_watermark: read.high_watermark, log_start: read.log_start_offset }
    }
}

/// The offsets of a partition that this broker leads.
#[derive(Debug, Clone, Copy)]
pub struct LeaderOffsets {
    pub epoch: LeaderEpoch,
    pub log_start: Offset,
    pub local_start: Offset,
    pub last_stable: Offset,
    pub high_watermark: Offset,
    pub log_end: Offset,
}

impl Partition {
    pub(crate) fn leader_offsets(&self) -> Result<LeaderOffsets, ReplicaError> {
        self.check_disk()?;
        self.with_state(|state, _| {
            let (epoch, high_watermark) = (state.role().leader_epoch, state.high_watermark());
            let log = state.leader_log()?;
            let (log_start, log_end) = (log.start_offset(), log.end_offset());
            let last_stable = last_stable_offset(log, high_watermark);
            let local_start = log.local_start_offset();
            Ok(LeaderOffsets {
                epoch,
                log_start,
                local_start,
                last_stable,
                high_watermark,
                log_end,
            })
        })
    }

    /// Has `notify` woken whenever there may be more to read, or the leadership ends.
    pub(crate) fn watch_reads(self: &Arc<Self>, notify: Arc<Notify>) -> WaiterRegistration {
        let condition = WaitCondition::HighWatermark { above: 0 };
        self.with_state(|state, _| WaiterRegistration::new(self, state, condition, notify))
    }

    /// Plans a read. A `ticket` returns with the first change that this read does not see.
    #[inline]
    pub(crate) fn plan_read(
        &self,
        params: &PartitionReadParams<'_>,
        ticket: Option<Ticket>,
    ) -> Result<(LogReadInfo, Option<ReadPlan>), ReplicaError> {
        self.with_state(|state, _| {
            let planned = self.plan_read_locked(state, params);
            // No append would give a throttled follower anything.
            let is_held_back =
                planned.as_ref().is_ok_and(|(read, _)| params.reader.is_held_back(read));
            if !is_held_back && let Some(ticket) = ticket {
                leave_ticket(state, params, ticket);
            }
            planned
        })
    }

    /// Takes `ticket` if the reader has nothing to learn here, and returns whether it did. The records
    /// from `reported_offset` to that of `params` are on their way to a follower.
    pub(crate) fn park(
        &self,
        params: &PartitionReadParams<'_>,
        sent: SentOffsets,
        reported_offset: Offset,
        ticket: Ticket,
    ) -> bool {
        // The caller holds its session's lock, and a partition that is in use is hardly idle.
        let Some(state) = try_lock(&self.state) else { return false };
        self.run_locked(state, |state, _| {
            let is_idle = match params.reader {
                FetchReader::Follower(follower) => is_sent_to(state, follower.id, params, reported_offset),
                // No ticket returns when a follower has come far enough to serve the consumer.
                FetchReader::Consumer { rack_brokers } if has_follower_in(state, rack_brokers) => {
                    false
                }
                _ if state.high_watermark() != sent.high_watermark => false,
                _ => matches!(
                    self.plan_read_locked(state, params),
                    Ok((read, None)) if SentOffsets::of(&read) == sent && !read.is_redirect() && !read.is_evicted
                ),
            };
            if is_idle {
                leave_ticket(state, params, ticket);
            }
            is_idle
        })
    }

    /// Treats a follower's fetch as the acknowledgement of all records before its offset, unless
    /// the read is going to fail or to diverge. Returns whether the ISR manager has work here.
    pub(crate) fn record_follower_fetch(
        &self,
        follower: &FollowerFetch,
        params: &PartitionReadParams<'_>,
        sent_offset: Offset,
    ) -> bool {
        let Some(broker) = &follower.registration else { return false };
        self.with_state(|state, wakeups| {
            let inexact_end = inexact_end_for(state, follower.id);
            let is_unproven = is_unproven(state, follower.id, params);
            let Ok(log) = state.leader_log_in_epoch(params.current_leader_epoch) else {
                return false;
            };
            let leader_end_offset = log.end_offset();
            if is_unproven || !matches!(check_position(log, params, inexact_end), Ok(None)) {
                return false;
            }
            let is_eligible = broker.is_active()
                && state.role().partition.is_in_online_directory(broker.id, &broker.log_dirs);
            let progress = FollowerProgress {
                is_below_min_isr: state.role().isr().len() < state.role().min_isr(&self.config()),
                id: broker.id,
                end_offset: params.fetch_offset,
                sent_offset,
                start_offset: params.log_start_offset,
                eligible_epoch: is_eligible.then_some(broker.epoch),
                leader_end_offset,
                isr_entry_offset: state.isr_entry_offset(),
                now: follower.now,
            };
            let has_work = state.followers_mut().is_some_and(|it| it.record_fetch(&progress));
            self.advance_high_watermark(state, wakeups);
            has_work
        })
    }

    /// Validates the fetch position under the partition's lock. Returns the partition's offsets and,
    /// if there are records to read, a plan for locating them after the lock is released.
    #[inline]
    fn plan_read_locked(
        &self,
        state: &mut PartitionState,
        params: &PartitionReadParams<'_>,
    ) -> Result<(LogReadInfo, Option<ReadPlan>), ReplicaError> {
        let PartitionReadParams { reader, isolation, fetch_offset, .. } = *params;
        let high_watermark = state.high_watermark();
        let epoch = params.current_leader_epoch;
        let (mut preferred_replica, mut is_throttled) = (None, false);
        let (mut damaged_from, epoch_max) = (None, state.role().batch_epoch_max());
        let (mut inexact_end, uploads) = (0, state.tier.uploads);
        let log = match reader {
            FetchReader::Repair => {
                damaged_from = state.damaged_from();
                state.online_log()?
            }
            FetchReader::LeaderOnly => {
                check_copy_reaches(state, fetch_offset)?;
                state.leader_log_in_epoch(epoch)?
            }
            FetchReader::Consumer { rack_brokers } => {
                if !state.is_leader() {
                    state.check_epoch(epoch)?;
                    if let Some(redirect) = self.redirect_to_leader(state, params) {
                        return Ok((redirect, None));
                    }
                } else if !rack_brokers.is_empty() {
                    preferred_replica = select_replica(state, rack_brokers, fetch_offset);
                }
                check_copy_reaches(state, fetch_offset)?;
                state.readable_log_in_epoch(epoch)?
            }
            FetchReader::Follower(follower) => {
                is_throttled = self.check_follower(state, follower.id, epoch)?;
                if is_unproven(state, follower.id, params) {
                    return Ok((start_over(state.leader_log()?, params, high_watermark), None));
                }
                inexact_end = inexact_end_for(state, follower.id);
                state.leader_log()?
            }
        };
        let is_peer = matches!(reader, FetchReader::Follower(_) | FetchReader::Repair);
        let read = LogReadInfo {
            diverging_epoch: check_position(log, params, inexact_end)?,
            preferred_replica,
            is_throttled,
            compaction: if is_peer { CompactionMarks::beyond(log, fetch_offset) } else { None },
            is_evicted: fetch_offset < log.local_start_offset(),
            ..LogReadInfo::without_records(log, params, high_watermark)
        };
        if read.is_redirect() {
            return Ok((LogReadInfo { is_evicted: false, ..read }, None));
        }
        if is_peer && log.history().is_some() {
            self.check_peer_reaches(log, params, uploads)?;
        }
        let max_offset = match reader {
            _ if reader.is_held_back(&read) || read.is_evicted => fetch_offset,
            FetchReader::Follower(_) => log.end_offset(),
            FetchReader::Repair => log.end_offset().min(damaged_from.unwrap_or(Offset::MAX)),
            _ => read.readable_end(isolation),
        };
        if fetch_offset >= max_offset {
            return Ok((read, None));
        }
        Ok((read, Some(plan_until(log, params, max_offset)?.with_epoch_max(epoch_max))))
    }

    /// Names the leader, if this follower is out of sync and has no more records for a consumer,
    /// which would otherwise wait here for minutes. An error would not do: after one, kafkajs asks
    /// the same follower again without a pause, or resets a position that the leader has.
    #[cold]
    fn redirect_to_leader(
        &self,
        state: &mut PartitionState,
        params: &PartitionReadParams<'_>,
    ) -> Option<LogReadInfo> {
        let is_in_sync = state.role().isr().contains(&self.broker_id);
        let leader = state.role().partition.leader.filter(|_| !is_in_sync)?;
        let (high_watermark, is_damaged) = (state.high_watermark(), state.damaged_from().is_some());
        let log = state.online_log().ok()?;
        let read = LogReadInfo::without_records(log, params, high_watermark);
        (is_damaged || params.fetch_offset >= read.last_stable_offset)
            .then_some(LogReadInfo { preferred_replica: Some(leader), ..read })
    }

    /// Checks that this broker leads and `id` follows. Returns whether that follower is throttled.
    fn check_follower(
        &self,
        state: &mut PartitionState,
        id: BrokerId,
        epoch: Option<LeaderEpoch>,
    ) -> Result<bool, ReplicaError> {
        state.leader_log_in_epoch(epoch)?;
        let role = state.role();
        if state.followers().and_then(|followers| followers.get(id)).is_none() {
            // As in Kafka, a follower that names the epoch is taken to know of a reassignment first.
            return Err(epoch.map_or(role.not_leader_error(), |requested| {
                RetriableReplicaError::UnknownLeaderEpoch { requested, current: role.leader_epoch }
                    .into()
            }));
        }
        let throttled = &self.config().leader_replication_throttled_replicas;
        Ok(!role.isr().contains(&id) && is_throttled_replica(throttled, self.index, self.broker_id))
    }
}

#[inline]
fn plan_until(
    log: &Log,
    params: &PartitionReadParams<'_>,
    until: Offset,
) -> Result<ReadPlan, ReplicaError> {
    let plan = match params.isolation {
        IsolationLevel::ReadUncommitted => log.plan_read(params.fetch_offset, until),
        IsolationLevel::ReadCommitted => {
            log.plan_read_committed(params.fetch_offset, until, params.max_bytes)
        }
    };
    plan.map_err(ReplicaError::from_storage_error)
}

/// Tells a follower that none of its log is the leader's.
#[cold]
fn start_over(
    log: &mut Log,
    params: &PartitionReadParams<'_>,
    high_watermark: Offset,
) -> LogReadInfo {
    reached!("empty follower that starts over");
    let diverging_epoch = Some((LeaderEpoch(0), 0));
    LogReadInfo { diverging_epoch, ..LogReadInfo::without_records(log, params, high_watermark) }
}

/// A consumer may come from a mirror's source before its records do. It has to wait, not reset,
/// unless it may have read records that were cut.
#[inline]
fn check_copy_reaches(state: &PartitionState, offset: Offset) -> Result<(), ReplicaError> {
    let partition = &state.role().partition;
    if partition.is_closed()
        && state.log().is_some_and(|it| it.end_offset() < offset)
        && partition.cut_after(LeaderEpoch::NONE).is_none()
    {
        return Err(RetriableReplicaError::OffsetNotAvailable.into());
    }
    Ok(())
}

/// The most advanced follower in sync among `rack_brokers` that has `offset`.
#[cold]
fn select_replica(
    state: &PartitionState,
    rack_brokers: &[BrokerId],
    offset: Offset,
) -> Option<BrokerId> {
    let candidates = state.followers()?.iter().filter(|follower| {
        rack_brokers.contains(&follower.id)
            && state.role().isr().contains(&follower.id)
            && (follower.start_offset..=follower.end_offset).contains(&offset)
    });
    candidates.max_by_key(|follower| follower.end_offset).map(|follower| follower.id)
}

fn has_follower_in(state: &PartitionState, rack_brokers: &[BrokerId]) -> bool {
    state.is_leader() && rack_brokers.iter().any(|id| state.role().isr().contains(id))
}

fn is_sent_to(
    state: &mut PartitionState,
    follower: BrokerId,
    params: &PartitionReadParams<'_>,
    reported_offset: Offset,
) -> bool {
    let Ok(log) = state.leader_log_in_epoch(params.current_leader_epoch) else { return false };
    let offsets = log.start_offset()..reported_offset;
    params.fetch_offset == log.end_offset()
        && state.followers().is_some_and(|it| it.is_up_to_date(follower, &offsets))
}

#[inline]
fn leave_ticket(state: &mut PartitionState, params: &PartitionReadParams<'_>, ticket: Ticket) {
    if !matches!(params.reader, FetchReader::Follower(_)) {
        return Tickets::leave(state, WatchedOffset::HighWatermark, ticket);
    }
    if params.high_watermark < params.fetch_offset {
        Tickets::leave(state, WatchedOffset::HighWatermark, ticket.clone());
    }
    Tickets::leave(state, WatchedOffset::LogEnd, ticket);
}

/// Retries a read whose segment files were deleted before they could be opened. The next attempt
/// finds out whether the records are gone or were rewritten by the cleaner or a directory move.
pub fn retry_if_segment_deleted<T>(
    mut read: impl FnMut() -> Result<T, ReplicaError>,
) -> Result<T, ReplicaError> {
    let mut result = read();
    for _ in 1..READ_ATTEMPTS_MAX {
        if !matches!(result, Err(ReplicaError::Client(ReplicaClientError::SegmentDeleted))) {
            break;
        }
        result = read();
    }
    result
}
