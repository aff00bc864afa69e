//! Produce: batches checked and appended where the caller stands, acknowledgements awaited after.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::acks::{Acks, DelayedProduce};
use super::error::{ReplicaClientError, ReplicaError, RetriableReplicaError};
use super::flusher::FlushScope;
use super::memory::ReplicaMemoryLimits;
use super::partition::{Partition, State, disk_failed, flushes_each};
use super::replicas::Replicas;
use super::topics::Topic;
use super::waiters::{PendingWakeups, WaitCondition};
use crate::common::{NO_OFFSET, NO_TIMESTAMP, Offset, VerificationGuard};
use crate::config::{CompressionType, TimestampType, TopicConfig};
use crate::protocol::batch::{
    self, BatchError, BatchRules, CheckBudget, CheckedBatch, Codec, Compression, InvalidBatchError,
    check_with_budget, extract_single_batch,
};

/// The amount of codec work that is charged as one unit of tokio's cooperative budget. A task
/// yields after 128 units.
const STEP_WORK_BYTES: usize = 128 << 10;

/// The parameters of a Produce request.
pub struct ProduceParams {
    /// The unvalidated `acks` field: -1 waits for the ISR, 1 for the leader, and 0 for nothing.
    pub acks: i16,
    pub timeout: Duration,
    pub version: i16,
    pub internal_topics_allowed: bool,
    pub partitions: Vec<PartitionAppend>,
}

/// The records that a Produce request carries for one partition.
pub struct PartitionAppend {
    /// The resolved topic, or the error to return for this partition.
    pub topic: Result<Arc<Topic>, ReplicaError>,
    pub partition: i32,
    /// The unvalidated records. A null field on the wire is empty here.
    pub records: Bytes,
    /// The result of transaction verification, for a transactional batch (KIP-890).
    pub verification_guard: VerificationGuard,
}

/// What one partition is answered.
#[derive(Debug)]
pub struct PartitionAppendResult {
    pub result: Result<(), ReplicaError>,
    /// -1 where nothing was appended.
    pub base_offset: Offset,
    /// The broker's time, where the topic has LogAppendTime; of a retry the batch's time.
    pub log_append_time_ms: i64,
    /// -1 where Kafka does not tell it.
    pub log_start_offset: Offset,
}

impl PartitionAppendResult {
    pub(super) fn rejected(error: impl Into<ReplicaError>, log_start_offset: Offset) -> Self {
        Self {
            result: Err(error.into()),
            base_offset: NO_OFFSET,
            log_append_time_ms: NO_TIMESTAMP,
            log_start_offset,
        }
    }
}

/// The state of a Produce request after all of its appends.
pub enum ProduceResult {
    /// One result per partition, in request order.
    Complete(Vec<PartitionAppendResult>),
    /// Some appends still await acknowledgement. The connection may start its next request.
    Delayed(DelayedProduce),
}

enum Prepared {
    /// To be checked where it is appended.
    Shaped(Bytes),
    Checked(Result<CheckedBatch, BatchError>),
}

impl Replicas {
    /// Appends to all partitions that take it. Resolves at its first poll, unless the codecs have
    /// so much to do that other connections would wait for it.
    pub async fn produce(&self, ask: ProduceParams) -> ProduceResult {
        if let Some(error) =
            ask.partitions.iter().find_map(|part| batch::find_framing_error(&part.records))
        {
            let refused =
                |_: &PartitionAppend| PartitionAppendResult::rejected(error.clone(), NO_OFFSET);
            return ProduceResult::Complete(ask.partitions.iter().map(refused).collect());
        }
        let (now_ms, allowance) = (self.env().clock.wall_ms(), CheckBudget::PER_REQUEST);
        let mut run =
            ProduceContext { replicas: self, ask: &ask, now_ms, allowance, acks: Acks::default() };
        let mut outcomes = Vec::with_capacity(ask.partitions.len());
        for (at, part) in ask.partitions.iter().enumerate() {
            outcomes.push(run.produce_partition(at, part));
            if let Err(ReplicaError::Client(ReplicaClientError::Batch(BatchError::BudgetExceeded))) =
                outcomes[at].result
                && let Ok(topic) = &part.topic
            {
                let checked = Box::pin(run.check_heavy(topic, part)).await;
                outcomes[at] = run.validate_and_append(at, topic, part, Some(checked));
            }
        }
        for _ in 0..(allowance.work_bytes - run.allowance.work_bytes) / STEP_WORK_BYTES {
            tokio::task::coop::consume_budget().await;
        }
        match run.acks.wait(self, outcomes, ask.timeout) {
            Ok(wait) => ProduceResult::Delayed(wait),
            Err(outcomes) => ProduceResult::Complete(outcomes),
        }
    }
}

/// One request on its way through its partitions.
struct ProduceContext<'a> {
    replicas: &'a Replicas,
    ask: &'a ProduceParams,
    now_ms: i64,
    allowance: CheckBudget,
    acks: Acks,
}

/// Where one batch goes.
struct Target<'a> {
    /// Which partition of the request.
    at: usize,
    partition: &'a Arc<Partition>,
    config: &'a TopicConfig,
    proof: VerificationGuard,
}

impl ProduceContext<'_> {
    /// Checks a batch on the blocking pool.
    async fn check_heavy(
        &mut self,
        topic: &Topic,
        part: &PartitionAppend,
    ) -> Result<CheckedBatch, BatchError> {
        let (env, bytes) =
            (self.replicas.env(), extract_single_batch(&part.records, self.ask.version)?);
        let rules = batch_rules(&topic.config.load(), &self.replicas.config.memory, self.now_ms);
        let mut allowance = self.allowance.with_unlimited_work();
        let work =
            move || (check_with_budget(&bytes, &rules, &mut allowance), allowance.listed_errors);
        let _turn = self.replicas.heavy_checks.acquire().await;
        let done = env.tasks.spawn_blocking(work).await;
        let (checked, left) = done.map_err(|panic| BatchError::Undecodable(panic.to_string()))?;
        (self.allowance.listed_errors, self.now_ms) = (left, env.clock.wall_ms());
        checked
    }

    fn produce_partition(&mut self, at: usize, part: &PartitionAppend) -> PartitionAppendResult {
        let topic = match &part.topic {
            Ok(topic) => topic,
            Err(ReplicaError::Client(refusal)) => {
                return PartitionAppendResult::rejected(refusal.clone(), NO_OFFSET);
            }
            Err(ReplicaError::Retriable(not_now)) => {
                return PartitionAppendResult::rejected(*not_now, NO_OFFSET);
            }
            Err(ReplicaError::Offline | ReplicaError::Corrupt) => {
                return PartitionAppendResult::rejected(ReplicaError::Offline, NO_OFFSET);
            }
        };
        self.validate_and_append(at, topic, part, None)
    }

    /// Kafka's order: existence, shape, acks, internal topics, leadership, then the batch.
    fn validate_and_append(
        &mut self,
        at: usize,
        topic: &Arc<Topic>,
        part: &PartitionAppend,
        checked: Option<Result<CheckedBatch, BatchError>>,
    ) -> PartitionAppendResult {
        let partition = topic.partition(part.partition);
        if matches!(
            partition,
            Err(ReplicaError::Retriable(RetriableReplicaError::UnknownPartition))
        ) {
            return PartitionAppendResult::rejected(
                RetriableReplicaError::UnknownPartition,
                NO_OFFSET,
            );
        }
        let prepared = match (checked, extract_single_batch(&part.records, self.ask.version)) {
            (Some(checked), _) => Prepared::Checked(checked),
            (None, Ok(bytes)) => Prepared::Shaped(bytes),
            (None, Err(error)) => return PartitionAppendResult::rejected(error, NO_OFFSET),
        };
        if !(-1..=1).contains(&self.ask.acks) {
            return PartitionAppendResult::rejected(
                ReplicaClientError::InvalidRequiredAcks(self.ask.acks),
                NO_OFFSET,
            );
        }
        // A heavy batch comes here a second time when it has been checked.
        if matches!(prepared, Prepared::Shaped(_)) {
            topic.counters.produce_requests.inc();
        }
        if topic.is_internal && !self.ask.internal_topics_allowed {
            return PartitionAppendResult::rejected(ReplicaClientError::InternalTopic, NO_OFFSET);
        }
        let partition = match partition {
            Ok(partition) => partition,
            Err(error) => return PartitionAppendResult::rejected(error, NO_OFFSET),
        };
        let config = topic.config.load();
        let checked = match prepared {
            Prepared::Checked(checked) => checked,
            Prepared::Shaped(bytes) => {
                let rules = batch_rules(&config, &self.replicas.config.memory, self.now_ms);
                check_with_budget(&bytes, &rules, &mut self.allowance)
            }
        };
        if matches!(checked, Err(BatchError::BudgetExceeded)) {
            return PartitionAppendResult::rejected(BatchError::BudgetExceeded, NO_OFFSET);
        }
        let (outcome, flush, failure) = partition.with_state(|state, wakes| {
            let (config, proof) = (&config, part.verification_guard);
            let target = Target { at, partition: &partition, config, proof };
            let (outcome, failure) = self.append(target, state, wakes, &checked);
            (outcome, state.flush_due(config), failure)
        });
        self.replicas.after_append(&partition, flush, failure);
        self.count(topic, part.records.len(), &checked, &outcome);
        outcome
    }

    fn count(
        &self,
        topic: &Topic,
        sent_bytes: usize,
        checked: &Result<CheckedBatch, BatchError>,
        outcome: &PartitionAppendResult,
    ) {
        match checked {
            Ok(batch) if outcome.result.is_ok() => {
                return topic.counters.count_append(batch, sent_bytes);
            }
            Ok(_) => {}
            Err(error) => self.count_refused(topic, sent_bytes, error),
        }
        if outcome.result.as_ref().is_err_and(counts_as_failure) {
            topic.count_error(&self.replicas.metrics().failed_produce_requests, 1);
        }
    }

    fn count_refused(&self, topic: &Topic, sent_bytes: usize, error: &BatchError) {
        let metrics = self.replicas.metrics();
        match error {
            BatchError::TooLarge { .. } => {
                topic.count_error(&metrics.bytes_rejected, sent_bytes as u64);
            }
            BatchError::Corrupt { .. } => metrics.invalid_crc.inc(),
            BatchError::InvalidRecords(faults) => {
                metrics.no_key_compacted.inc_by(faults.null_key_count.into());
            }
            BatchError::Invalid(InvalidBatchError::Magic(_)) | BatchError::Framing(_) => {
                metrics.invalid_magic.inc();
            }
            BatchError::Invalid(
                InvalidBatchError::OffsetRange(_)
                | InvalidBatchError::RecordCount(_)
                | InvalidBatchError::CountMismatch { .. }
                | InvalidBatchError::ControlBatch
                | InvalidBatchError::Sequence(_),
            ) => metrics.invalid_sequence.inc(),
            BatchError::Invalid(_)
            | BatchError::ZstdUnsupported { .. }
            | BatchError::BudgetExceeded
            | BatchError::Undecodable(_)
            | BatchError::UnknownCodec(_) => {}
        }
    }

    /// Under the partition's lock. The second value: how the directory has failed.
    fn append(
        &mut self,
        Target { at, partition, config, proof }: Target<'_>,
        state: &mut State,
        wakes: &mut PendingWakeups,
        checked: &Result<CheckedBatch, BatchError>,
    ) -> (PartitionAppendResult, Option<String>) {
        let (in_sync, needed) = (state.role.isr.len(), state.in_sync_needed(config));
        let epoch = state.role.epoch;
        let log = match state.leader_log() {
            Ok(log) => log,
            Err(error) => return (PartitionAppendResult::rejected(error, NO_OFFSET), None),
        };
        let log_start_offset = log.start_offset();
        let all = self.ask.acks == -1;
        if all && in_sync < needed {
            let few = RetriableReplicaError::NotEnoughReplicas { in_sync, needed };
            return (PartitionAppendResult::rejected(few, log_start_offset), None);
        }
        let batch = match checked {
            Ok(batch) => batch,
            Err(error) => return (reject_batch(error, log_start_offset), None),
        };
        let append_time = log_append_time(config, self.now_ms);
        let appended = match log.append(batch, proof, epoch, self.now_ms, append_time) {
            Ok(appended) => appended,
            Err(error) => {
                let failure = disk_failed(&error);
                let known = matches!(
                    &error,
                    crate::storage::StorageError::Client(fault) if !exceeds_segment_size(fault)
                );
                let told = if known { log_start_offset } else { NO_OFFSET };
                return (
                    PartitionAppendResult::rejected(ReplicaError::from_storage_error(error), told),
                    failure,
                );
            }
        };
        let records = i64::from(batch.header.records_count);
        state.appended(records, appended.rolled);
        partition.advance(state, wakes);
        let above = appended.last_offset;
        let wants = match self.ask.acks {
            0 => None,
            1 => flushes_each(config).then_some(WaitCondition::Durable { above }),
            _ => Some(WaitCondition::HighWatermark { above }),
        };
        if let Some(wants) = wants {
            self.acks.expect(at, partition, state, wants, config);
        }
        let outcome = PartitionAppendResult {
            result: Ok(()),
            base_offset: appended.base_offset,
            log_append_time_ms: appended.log_append_time,
            log_start_offset,
        };
        (outcome, None)
    }
}

impl State {
    pub(super) fn appended(&mut self, records: i64, rolled: bool) {
        self.unflushed_records = self.unflushed_records.saturating_add(records);
        self.rolled |= rolled;
    }

    /// What is to be flushed now: all, when as many records wait for the disk as `flush.messages`
    /// allows; else a segment that was just sealed.
    pub(super) fn flush_due(&mut self, config: &TopicConfig) -> Option<FlushScope> {
        let rolled = std::mem::take(&mut self.rolled);
        if self.unflushed_records >= config.flush_messages.max(1) {
            self.unflushed_records = 0;
            return Some(FlushScope::WholeLog);
        }
        rolled.then_some(FlushScope::SealedSegments)
    }
}

/// Whether the error counts as a failed Produce request. Operators alert on that metric, so Kafka
/// excludes routine errors and those that have a metric of their own.
fn counts_as_failure(error: &ReplicaError) -> bool {
    match error {
        ReplicaError::Client(ReplicaClientError::Batch(error)) => {
            !matches!(error, BatchError::TooLarge { .. } | BatchError::Corrupt { .. })
        }
        ReplicaError::Client(ReplicaClientError::Log(fault)) => !exceeds_segment_size(fault),
        other => matches!(
            other,
            ReplicaError::Retriable(RetriableReplicaError::NotEnoughReplicas { .. })
        ),
    }
}

fn exceeds_segment_size(error: &crate::storage::LogClientError) -> bool {
    matches!(error, crate::storage::LogClientError::BatchExceedsSegment { .. })
}

/// Kafka tells the log start of some refusals only.
fn reject_batch(error: &BatchError, log_start_offset: Offset) -> PartitionAppendResult {
    let told = match error {
        BatchError::TooLarge { .. } | BatchError::Corrupt { .. } => NO_OFFSET,
        _ => log_start_offset,
    };
    PartitionAppendResult::rejected(error.clone(), told)
}

/// The validation rules that the topic's config imposes on a batch.
fn batch_rules(config: &TopicConfig, memory: &ReplicaMemoryLimits, now_ms: i64) -> BatchRules {
    BatchRules {
        max_bytes: usize::try_from(config.max_message_bytes).unwrap_or(0),
        max_record_bytes: config.max_decompressed_message_bytes,
        is_compacted: config.cleanup_policy.compact,
        timestamp_type: match config.message_timestamp_type {
            TimestampType::CreateTime => batch::TimestampType::CreateTime,
            TimestampType::LogAppendTime => batch::TimestampType::LogAppendTime,
        },
        timestamp_before_max_ms: config.message_timestamp_before_max_ms,
        timestamp_after_max_ms: config.message_timestamp_after_max_ms,
        now_ms,
        codec: target_codec(config, memory),
    }
}

fn log_append_time(config: &TopicConfig, now_ms: i64) -> Option<i64> {
    (config.message_timestamp_type == TimestampType::LogAppendTime).then_some(now_ms)
}

/// The codec that batches are stored with, or `None` to retain the producer's.
fn target_codec(config: &TopicConfig, memory: &ReplicaMemoryLimits) -> Option<Codec> {
    let (compression, level) = match config.compression_type {
        CompressionType::Producer => return None,
        CompressionType::Uncompressed => (Compression::None, 0),
        CompressionType::Gzip => (Compression::Gzip, config.compression_gzip_level),
        CompressionType::Snappy => (Compression::Snappy, 0),
        CompressionType::Lz4 => (Compression::Lz4, config.compression_lz4_level),
        CompressionType::Zstd => {
            (Compression::Zstd, config.compression_zstd_level.min(memory.zstd_level))
        }
    };
    Some(Codec { compression, level })
}

#[cfg(test)]
#[path = "client_tests.rs"]
mod tests;
