//! What transactions ask of a partition: that a batch is verified before it begins one here
//! (KIP-890), and that markers end it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::acks::Acks;
use super::error::{ReplicaError, RetriableReplicaError};
use super::partition::{Partition, State, disk_failed};
use super::produce::PartitionAppendResult;
use super::replicas::Replicas;
use super::waiters::{PendingWakeups, WaitCondition};
use crate::common::{
    NO_OFFSET, NO_TIMESTAMP, ProducerEpoch, ProducerId, TxnEnd, VerificationGuard,
};
use crate::config::TopicConfig;
use crate::protocol::batch::BatchBuilder;
use crate::storage::VerificationEntry;

/// A transactional batch that is about to be appended.
#[derive(Debug, Clone, Copy)]
pub struct VerificationParams {
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub base_sequence: i32,
    /// The client bumps its epoch with each transaction (transaction version 2).
    pub bumps_epoch: bool,
}

/// Where one marker goes.
struct Target<'a> {
    /// Which one of the request.
    at: usize,
    partition: &'a Arc<Partition>,
    config: &'a TopicConfig,
}

impl Replicas {
    /// What the batch must be appended with. [`Proof::Guard`] of `None`: its transaction is open
    /// here, nobody needs to be asked.
    ///
    /// # Errors
    /// The leader's refusals.
    pub fn begin_verification(
        &self,
        partition: &Partition,
        batch: VerificationParams,
    ) -> Result<VerificationGuard, ReplicaError> {
        let id = batch.producer_id;
        partition.with_state(|state, _| {
            let producers = state.leader_log()?.producers_mut();
            if producers.has_transaction(id, batch.producer_epoch) {
                return Ok(VerificationGuard::Required(None));
            }
            let new = VerificationEntry {
                guard: self.last_guard.fetch_add(1, Ordering::Relaxed) + 1,
                epoch: batch.producer_epoch,
                lowest_sequence: batch.base_sequence,
                started_ms: self.env().clock.wall_ms(),
                bumps_epoch: batch.bumps_epoch,
            };
            Ok(VerificationGuard::Required(Some(producers.start_verification(id, new))))
        })
    }

    /// Appends markers, and waits until they are committed: an outcome for each, in order.
    /// - An error in the place of a partition is answered as it is.
    pub async fn write_markers(
        &self,
        markers: Vec<(Result<Arc<Partition>, ReplicaError>, TxnEnd)>,
        timeout: Duration,
    ) -> Vec<PartitionAppendResult> {
        let mut acks = Acks::default();
        let markers = markers.into_iter().enumerate();
        let outcomes = markers.map(|(at, (partition, end))| match partition {
            Ok(partition) => self.write_marker(at, &partition, end, &mut acks),
            Err(error) => PartitionAppendResult::rejected(error, NO_OFFSET),
        });
        let outcomes = outcomes.collect();
        match acks.wait(self, outcomes, timeout) {
            Ok(wait) => wait.wait().await,
            Err(outcomes) => outcomes,
        }
    }

    fn write_marker(
        &self,
        at: usize,
        partition: &Arc<Partition>,
        end: TxnEnd,
        acks: &mut Acks,
    ) -> PartitionAppendResult {
        let config = partition.config.load();
        let (outcome, flush, failure) = partition.with_state(|state, wakes| {
            let target = Target { at, partition, config: &config };
            let (outcome, failure) = self.append_marker(target, end, (state, wakes), acks);
            (outcome, state.flush_due(&config), failure)
        });
        self.after_append(partition, flush, failure);
        outcome
    }

    /// Under the partition's lock. The second value: how the directory has failed.
    fn append_marker(
        &self,
        Target { at, partition, config }: Target<'_>,
        end: TxnEnd,
        (state, wakes): (&mut State, &mut PendingWakeups),
        acks: &mut Acks,
    ) -> (PartitionAppendResult, Option<String>) {
        let (in_sync, needed) = (state.role.isr.len(), state.in_sync_needed(config));
        let epoch = state.role.epoch;
        let log = match state.leader_log() {
            Ok(_) if in_sync < needed => {
                let few = RetriableReplicaError::NotEnoughReplicas { in_sync, needed };
                return (PartitionAppendResult::rejected(few, NO_OFFSET), None);
            }
            Ok(log) => log,
            Err(error) => return (PartitionAppendResult::rejected(error, NO_OFFSET), None),
        };
        let now_ms = self.env().clock.wall_ms();
        let batch = BatchBuilder::marker(log.end_offset(), &end, now_ms).build_checked();
        let version = end.transaction_version;
        let appended = match log.append_marker(&batch, None, version, epoch, now_ms) {
            Ok(appended) => appended,
            Err(error) => {
                let failure = disk_failed(&error);
                let refused = PartitionAppendResult::rejected(
                    ReplicaError::from_storage_error(error),
                    NO_OFFSET,
                );
                return (refused, failure);
            }
        };
        let log_start_offset = log.start_offset();
        self.count_own_append(partition, &batch);
        state.appended(1, appended.rolled);
        partition.advance(state, wakes);
        let wants = WaitCondition::HighWatermark { above: appended.last_offset };
        acks.expect(at, partition, state, wants, config);
        let outcome = PartitionAppendResult {
            result: Ok(()),
            base_offset: appended.base_offset,
            log_append_time_ms: NO_TIMESTAMP,
            log_start_offset,
        };
        (outcome, None)
    }
}
