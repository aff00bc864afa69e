//! The append path. Every new batch but a mirror's reaches the log through [`Partition::append`].
//!
//! Writers differ only in their [`AppendParams`]. To add a kind of writer, add an [`AppendSource`].

use std::sync::Arc;

use tokio::sync::Notify;

use super::Partition;
use super::maintenance::FlushScope;
use super::state::{PartitionState, flushes_every_append};
use super::waiters::{WaitCondition, WaiterRegistration};
use crate::error::{ReplicaError, RetriableReplicaError};
use ottla_base::common::{
    LeaderEpoch, NO_OFFSET, Offset, ProducerEpoch, ProducerId, TxnEnd, VerificationGuard,
};
use ottla_base::env::Clock;
use ottla_config::TopicConfig;
use ottla_protocol::batch::CheckedBatch;
use ottla_storage::{Log, LogAppendInfo, StorageError, VerificationEntry};

/// Where a batch comes from, which determines how the log validates it.
#[derive(Clone, Copy)]
pub enum AppendSource {
    /// A Produce request. The log detects duplicates and enforces the disk reserve.
    Client {
        verification_guard: VerificationGuard,
        /// The timestamp to store, if the topic uses `LogAppendTime`.
        log_append_time_ms: Option<i64>,
    },
    /// A coordinator's records, which must be written at exactly `expected_base`.
    Coordinator { expected_base: Offset, verification_guard: VerificationGuard },
    /// A transaction marker. `expected_base` is set if a coordinator writes it to its own journal.
    Marker { expected_base: Option<Offset>, end: TxnEnd },
}

/// What has to happen before an append is acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequiredAcks {
    /// Nothing: the writer does not wait, or watches the high watermark by itself.
    None,
    /// The leader has written the batch, and has flushed it if `flush.messages=1`. While another
    /// replica may take over, the followers must have it too.
    Leader,
    /// The high watermark has passed the batch. This also enforces `min.insync.replicas`.
    All,
}

impl RequiredAcks {
    /// Decodes the `acks` field of a Produce request.
    pub fn from_wire(acks: i16) -> Option<Self> {
        match acks {
            0 => Some(Self::None),
            1 => Some(Self::Leader),
            -1 => Some(Self::All),
            _ => None,
        }
    }
}

pub struct AppendParams<'a> {
    pub batch: &'a CheckedBatch,
    pub source: AppendSource,
    pub acks: RequiredAcks,
    /// If set, the append is rejected unless this broker leads in exactly this epoch.
    pub leader_epoch: Option<LeaderEpoch>,
    pub config: &'a TopicConfig,
    pub now_ms: i64,
}

/// A successful append, and the work that remains after the lock is released.
pub struct AppendedBatch {
    pub info: LogAppendInfo,
    pub log_start_offset: Offset,
    pub due_flush: Option<FlushScope>,
    /// `None` if the required acks are already satisfied.
    pub pending_ack: Option<PendingAck>,
}

/// Why a batch was not appended. `log_start_offset` is -1 if there is no leader log.
pub enum AppendError {
    /// The partition does not accept this write now, so the batch did not reach the log.
    NotWritable { error: ReplicaError, log_start_offset: Offset },
    /// The log rejected the batch or failed to write it.
    Storage { error: StorageError, log_start_offset: Offset },
}

/// Identifies a transactional batch that needs verification before it is appended (KIP-890).
#[derive(Debug, Clone, Copy)]
pub struct VerificationParams {
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub base_sequence: i32,
    /// The client bumps its epoch with each transaction (transaction version 2).
    pub bumps_epoch: bool,
}

impl Partition {
    /// Checks the leadership and the ISR, writes the batch, advances the high watermark and
    /// registers for the acknowledgement, all in one critical section.
    ///
    /// `notify` wakes the writer when a [`PendingAck`] may have completed. It is created on first
    /// use, so that a request that never waits does not allocate it.
    ///
    /// Call this through `ReplicaWriter::append`, which schedules the flush and handles disk
    /// failures.
    #[inline]
    pub(crate) fn append(
        self: &Arc<Self>,
        params: &AppendParams<'_>,
        notify: &mut Option<Arc<Notify>>,
    ) -> Result<AppendedBatch, AppendError> {
        self.with_disk(|state, wakeups| {
            let AppendParams { batch, acks, config, .. } = *params;
            let epoch = state.role().leader_epoch;
            let log = match writable_log(state, acks, params.leader_epoch, config) {
                Ok(log) => log,
                Err(error) => {
                    note_refusal(state, params);
                    return Err(error);
                }
            };
            let log_start_offset = log.start_offset();
            let info = write_batch(log, params, epoch)
                .map_err(|error| AppendError::Storage { error, log_start_offset })?;

            let due_flush = state.record_append(
                batch.header.records_count,
                batch.bytes.len(),
                info.rolled,
                config,
            );
            self.advance_high_watermark(state, wakeups);
            let is_marker = matches!(params.source, AppendSource::Marker { .. });
            if is_marker {
                state.forget_replicated_transactions();
            }

            let pending_ack = self.await_ack(state, acks, info.last_offset, config, notify);
            let pending_ack = pending_ack.map(|ack| PendingAck { is_marker, ..ack });
            Ok(AppendedBatch { info, log_start_offset, due_flush, pending_ack })
        })
    }

    /// Returns `None` if `acks` is already satisfied.
    #[inline]
    pub(super) fn await_ack(
        self: &Arc<Self>,
        state: &mut PartitionState,
        acks: RequiredAcks,
        last_offset: Offset,
        config: &TopicConfig,
        notify: &mut Option<Arc<Notify>>,
    ) -> Option<PendingAck> {
        let condition = unmet_condition(self, state, acks, last_offset, config)?;
        let notify = notify.get_or_insert_default().clone();
        let registration = WaiterRegistration::new(self, state, condition, notify);
        let resignation_count = state.resignation_count;
        Some(PendingAck { registration, acks, last_offset, is_marker: false, resignation_count })
    }

    /// Runs the leadership and ISR checks of [`Partition::append`] without writing. Returns the log
    /// start offset.
    pub(crate) fn check_writable(&self, acks: RequiredAcks) -> Result<Offset, AppendError> {
        let config = self.config();
        self.with_state(|state, _| Ok(writable_log(state, acks, None, &config)?.start_offset()))
    }

    /// Whether this replica leads, and has enough others in sync for `acks=all`.
    pub fn is_writable(&self) -> bool {
        self.check_writable(RequiredAcks::All).is_ok()
    }

    /// Like [`Partition::check_writable`], for a coordinator. Returns whether the disk has room.
    pub(crate) fn check_journal_writable(&self) -> Result<bool, AppendError> {
        let config = self.config();
        self.with_state(|state, _| {
            Ok(writable_log(state, RequiredAcks::All, None, &config)?.has_room_for_journal())
        })
    }

    /// Returns the guard for a transactional batch. `next_guard` is only called if the producer has
    /// no open transaction in this partition.
    pub(crate) fn begin_verification(
        &self,
        batch: VerificationParams,
        clock: &Clock,
        next_guard: impl FnOnce() -> u64,
    ) -> Result<VerificationGuard, ReplicaError> {
        self.check_disk()?;
        self.with_state(|state, _| {
            let producers = state.leader_log()?.producers_mut();
            if producers.has_transaction(batch.producer_id, batch.producer_epoch) {
                return Ok(VerificationGuard::Required(None));
            }
            let entry = VerificationEntry {
                guard: next_guard(),
                epoch: batch.producer_epoch,
                lowest_sequence: batch.base_sequence,
                started_ms: clock.wall_ms(),
                bumps_epoch: batch.bumps_epoch,
            };
            let guard = producers.start_verification(batch.producer_id, entry);
            Ok(VerificationGuard::Required(Some(guard)))
        })
    }
}

#[inline]
fn writable_log<'a>(
    state: &'a mut PartitionState,
    acks: RequiredAcks,
    leader_epoch: Option<LeaderEpoch>,
    config: &TopicConfig,
) -> Result<&'a mut Log, AppendError> {
    let no_leader_log = |error| AppendError::NotWritable { error, log_start_offset: NO_OFFSET };
    let role = state.role();
    if leader_epoch.is_some_and(|epoch| !state.is_leader() || role.leader_epoch != epoch) {
        return Err(no_leader_log(role.not_leader_error()));
    }
    let in_sync = role.isr().len();
    let needed = role.min_isr(config);
    let is_closed = state.mirror().is_some();
    let log = state.leader_log().map_err(no_leader_log)?;
    if is_closed {
        let error = RetriableReplicaError::ClosedMirror.into();
        return Err(AppendError::NotWritable { error, log_start_offset: log.start_offset() });
    }
    if acks == RequiredAcks::All && in_sync < needed {
        let error = RetriableReplicaError::NotEnoughReplicas { in_sync, needed }.into();
        return Err(AppendError::NotWritable { error, log_start_offset: log.start_offset() });
    }
    Ok(log)
}

#[cold]
fn note_refusal(state: &mut PartitionState, params: &AppendParams<'_>) {
    if state.mirror().is_some()
        && let Some(log) = state.log_mut()
    {
        log.note_refused_batch(&params.batch.header, params.now_ms);
    }
}

#[inline]
fn write_batch(
    log: &mut Log,
    params: &AppendParams<'_>,
    epoch: LeaderEpoch,
) -> Result<LogAppendInfo, StorageError> {
    let AppendParams { batch, now_ms, .. } = *params;
    match params.source {
        AppendSource::Client { verification_guard, log_append_time_ms } => {
            log.append(batch, verification_guard, epoch, now_ms, log_append_time_ms)
        }
        AppendSource::Coordinator { expected_base, verification_guard } => {
            log.append_journal(batch, expected_base, verification_guard, epoch, now_ms)
        }
        AppendSource::Marker { expected_base, end } => {
            log.producers().check_last_offset(&end)?;
            log.append_marker(batch, expected_base, end.transaction_version, epoch, now_ms)
        }
    }
}

/// What the batch that ends at `last_offset` still waits for, or `None` if `acks` is satisfied.
#[inline]
fn unmet_condition(
    partition: &Partition,
    state: &PartitionState,
    acks: RequiredAcks,
    last_offset: Offset,
    config: &TopicConfig,
) -> Option<WaitCondition> {
    match acks {
        RequiredAcks::None => None,
        RequiredAcks::Leader => {
            let is_unflushed = flushes_every_append(config)
                && state.acknowledgeable_end_offset(config) <= last_offset;
            // A flushed batch meets this condition, so each fetch of a follower wakes its writer.
            let is_pending = is_unflushed || partition.is_unconfirmed(state, last_offset);
            is_pending.then_some(WaitCondition::Durable { above: last_offset })
        }
        RequiredAcks::All => {
            let is_uncommitted = state.high_watermark() <= last_offset;
            is_uncommitted.then_some(WaitCondition::HighWatermark { above: last_offset })
        }
    }
}

/// An appended batch that is not acknowledged yet. Dropping it cancels only the wait.
pub struct PendingAck {
    registration: WaiterRegistration,
    acks: RequiredAcks,
    last_offset: Offset,
    is_marker: bool,
    /// How often the replica had stopped leading before the append. If it has done so since, another
    /// leader's record may be at `last_offset`.
    resignation_count: u32,
}

impl PendingAck {
    pub fn is_stalled(&self) -> bool {
        self.registration.partition().disk().is_stalled()
    }

    pub fn is_waiting_for_flush(&self) -> bool {
        let partition = self.registration.partition();
        let config = partition.config();
        self.is_stalled()
            || partition.with_state(|state, _| {
                state.acknowledgeable_end_offset(&config) <= self.last_offset
            })
    }

    /// Returns the result for the writer, or `None` if it has to keep waiting.
    pub fn try_complete(&self) -> Option<Result<(), ReplicaError>> {
        let partition = self.registration.partition();
        let config = partition.config();
        if self.is_stalled()
            && partition.may_have_successor()
            && let Err(error) = partition.check_disk()
        {
            return Some(Err(error));
        }
        if self.is_stalled() && !partition.is_responsive() {
            return None;
        }
        partition.with_state(|state, _| {
            if let Err(error) = state.leader_log() {
                return Some(Err(error));
            }
            if state.resignation_count != self.resignation_count {
                return Some(Err(state.role().not_leader_error()));
            }
            // Below its minimum the ISR commits nothing, so a coordinator is told without waiting.
            // A producer waits for the ISR to recover, since its retry could write a duplicate.
            let in_sync = state.role().isr().len();
            let needed = state.role().min_isr(&config);
            let is_pending =
                unmet_condition(partition, state, self.acks, self.last_offset, &config).is_some();
            if is_pending && self.is_marker && in_sync < needed {
                let error = RetriableReplicaError::NotEnoughReplicasAfterAppend { in_sync, needed };
                return Some(Err(error.into()));
            }
            if is_pending {
                return None;
            }
            Some(Ok(()))
        })
    }
}
