//! Produce requests. Each batch is admitted, checked and appended on the caller's task.
//!
//! The exception is a heavy batch, whose decompression exceeds the request's [`CheckBudget`]. It is
//! checked on the blocking pool, so that it does not stall other connections.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::Guard;
use bytes::Bytes;

use super::ReplicaWriter;
use super::acks::{
    AckTracker, DISK_TIMEOUT_MIN, PartitionAppendResult, ProduceResult, exceeds_segment_size,
};
use crate::error::{ReplicaClientError, ReplicaError, RetriableReplicaError};
use crate::memory::ReplicaMemoryLimits;
use crate::partition::{AppendParams, AppendSource, Partition, RequiredAcks};
use crate::topics::Topic;
use ottla_base::common::{LocalArc, NO_OFFSET, VerificationGuard, lock};
use ottla_base::env::{Instant, Workers};
use ottla_base::reached;
use ottla_config::{BucketUse, CompressionType, TimestampType, TopicConfig};
use ottla_protocol::batch::{
    self, BatchError, BatchHeader, BatchRules, CheckBudget, CheckedBatch, Codec, Compression,
    InvalidBatchError,
};

/// The amount of codec work that is charged as one unit of tokio's cooperative budget. A task
/// yields after 128 units.
const STEP_WORK_BYTES: usize = 128 << 10;
const DISK_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A producer with `acks=0` never learns of a refusal. This only frees what a dead disk holds.
const UNACKNOWLEDGED_WAIT_MAX: Duration = Duration::from_secs(600);

/// The parameters of a Produce request.
pub struct ProduceParams {
    /// The unvalidated `acks` field: -1 waits for the ISR, 1 for the leader, and 0 for nothing.
    pub acks: i16,
    pub timeout: Duration,
    pub version: i16,
    pub internal_topics_allowed: bool,
    pub partitions: Vec<PartitionAppend>,
    /// Sums up the time on the blocking pool, for a caller that charges it to a quota.
    pub heavy_check_time: Option<Arc<Mutex<Duration>>>,
}

/// The records that a Produce request carries for one partition.
pub struct PartitionAppend {
    /// The resolved topic, or the error to return for this partition.
    pub topic: Result<LocalArc<Topic>, ReplicaError>,
    pub partition: i32,
    /// The unvalidated records. A null field on the wire is empty here.
    pub records: Bytes,
    /// The result of transaction verification, for a transactional batch (KIP-890).
    pub verification_guard: VerificationGuard,
}

impl ReplicaWriter {
    /// Appends each partition's batch. The future completes on its first poll, unless validation
    /// takes so much codec work that it has to yield to other connections, a disk is slow, or a leader
    /// hands over.
    pub async fn produce(&self, params: ProduceParams) -> ProduceResult {
        let appends = &params.partitions;
        if let Some(error) =
            appends.iter().find_map(|append| batch::find_framing_error(&append.records))
        {
            let reject = |_| PartitionAppendResult::rejected(error.clone());
            return ProduceResult::Complete(appends.iter().map(reject).collect());
        }
        let mut context = ProduceContext {
            writer: self,
            params: &params,
            now_ms: self.env.clock.wall_ms(),
            budget: CheckBudget::PER_REQUEST,
            ack_tracker: AckTracker::default(),
            disk_deadline: None,
        };
        let mut results = Vec::with_capacity(appends.len());
        for (index, append) in appends.iter().enumerate() {
            let result = match context.admit(index, append) {
                Err(error) => PartitionAppendResult::rejected(error),
                Ok(admitted)
                    if self.env.tasks.workers().is_some_and(Workers::are_crowded)
                        || admitted.partition.is_handing_over()
                        || admitted.partition.check_disk_for_write().is_err() =>
                {
                    Box::pin(context.append_in_turn(admitted)).await
                }
                Ok(admitted) => match context.check(&admitted) {
                    Check::Checked { batch, config } => context.append(&admitted, &batch, &config),
                    Check::TooHeavy => Box::pin(context.check_heavy_and_append(admitted)).await,
                },
            };
            results.push(result);
        }
        let work_bytes = CheckBudget::PER_REQUEST.work_bytes - context.budget.work_bytes;
        for _ in 0..work_bytes / STEP_WORK_BYTES {
            tokio::task::coop::consume_budget().await;
        }
        context.ack_tracker.finish(self, results, params.timeout)
    }
}

/// The state that the partitions of one Produce request share.
struct ProduceContext<'a> {
    writer: &'a ReplicaWriter,
    params: &'a ProduceParams,
    now_ms: i64,
    budget: CheckBudget,
    ack_tracker: AckTracker,
    disk_deadline: Option<Instant>,
}

/// A batch that may be written to a local replica, if its contents are valid.
struct AdmittedBatch<'a> {
    /// The position of `append` in the request.
    index: usize,
    append: &'a PartitionAppend,
    topic: &'a Topic,
    partition: Arc<Partition>,
    acks: RequiredAcks,
    bytes: Bytes,
}

enum Check {
    /// The batch or its fault, and the config that it was checked against.
    Checked { batch: Result<CheckedBatch, BatchError>, config: Guard<Arc<TopicConfig>> },
    /// The codec work exceeds what is left of the request's budget.
    TooHeavy,
}

impl ProduceContext<'_> {
    /// Reports errors in Kafka's order: unknown partition, batch framing, `acks`, internal topic,
    /// and a partition that has no replica here.
    #[inline]
    fn admit<'a>(
        &self,
        index: usize,
        append: &'a PartitionAppend,
    ) -> Result<AdmittedBatch<'a>, ReplicaError> {
        let topic = append.topic.as_ref().map_err(Clone::clone)?;
        let partition = topic.replica(append.partition);
        if let Err(ReplicaError::Retriable(RetriableReplicaError::UnknownPartition)) = partition {
            return Err(ReplicaError::unknown_partition());
        }
        let bytes = batch::extract_single_batch(&append.records, self.params.version)?;
        let Some(acks) = RequiredAcks::from_wire(self.params.acks) else {
            return Err(ReplicaClientError::InvalidRequiredAcks(self.params.acks).into());
        };
        topic.counters.produce_requests.inc();
        if topic.is_internal && !self.params.internal_topics_allowed {
            return Err(ReplicaClientError::InternalTopic.into());
        }
        Ok(AdmittedBatch { index, append, topic, partition: partition?, acks, bytes })
    }

    /// Validates the batch's contents, and charges the codec work to the request's budget.
    #[inline]
    fn check(&mut self, admitted: &AdmittedBatch<'_>) -> Check {
        let config = admitted.partition.config();
        let rules = batch_rules(&config, &self.writer.memory, self.now_ms);
        match batch::check_with_budget(&admitted.bytes, &rules, &mut self.budget) {
            Err(BatchError::BudgetExceeded) => Check::TooHeavy,
            batch => Check::Checked { batch, config },
        }
    }

    /// Appends a valid batch or rejects an invalid one, and counts either in the metrics.
    fn append(
        &mut self,
        admitted: &AdmittedBatch<'_>,
        checked: &Result<CheckedBatch, BatchError>,
        config: &TopicConfig,
    ) -> PartitionAppendResult {
        let AdmittedBatch { index, append, topic, ref partition, acks, .. } = *admitted;
        let result = match checked {
            _ if config.bucket_use == BucketUse::ReadOnly => {
                PartitionAppendResult::rejected(ReplicaClientError::ReadOnly)
            }
            Ok(batch) => {
                let now_ms = self.now_ms;
                let source = AppendSource::Client {
                    verification_guard: append.verification_guard,
                    log_append_time_ms: log_append_time(config, now_ms),
                };
                let params =
                    AppendParams { batch, source, acks, leader_epoch: None, config, now_ms };
                self.ack_tracker.append_and_track(self.writer, index, partition, &params)
            }
            Err(error) => reject_invalid_batch(partition, acks, error),
        };
        self.update_counters(topic, append.records.len(), checked, &result);
        result
    }

    async fn check_heavy_and_append(
        &mut self,
        admitted: AdmittedBatch<'_>,
    ) -> PartitionAppendResult {
        let checked = self.check_heavy(&admitted).await;
        self.wait_and_append(admitted, checked).await
    }

    async fn append_in_turn(&mut self, admitted: AdmittedBatch<'_>) -> PartitionAppendResult {
        let Check::Checked { batch, .. } = self.check(&admitted) else {
            return self.check_heavy_and_append(admitted).await;
        };
        self.wait_and_append(admitted, batch).await
    }

    async fn wait_and_append(
        &mut self,
        admitted: AdmittedBatch<'_>,
        checked: Result<CheckedBatch, BatchError>,
    ) -> PartitionAppendResult {
        admitted.partition.wait_for_handover().await;
        let disk = admitted.partition.disk().clone();
        let mut turn = disk.append_turn().await;
        // A transaction's batch has been refused its verification, and its producer always retries.
        let may_wait = BatchHeader::parse_transactional(&admitted.bytes).is_none();
        while may_wait && admitted.partition.check_disk_for_write().is_err() {
            drop(turn);
            if !self.wait_for_disk(&admitted).await {
                break;
            }
            turn = disk.append_turn().await;
        }
        // The replica may have been reassigned meanwhile, or its disk may have stalled.
        let replica = admitted.topic.replica(admitted.append.partition);
        match replica.and_then(|it| it.check_disk_for_write().map(|()| it)) {
            Ok(partition) => {
                let config = partition.config();
                self.append(&AdmittedBatch { partition, ..admitted }, &checked, &config)
            }
            Err(error) => PartitionAppendResult::rejected(error),
        }
    }

    /// Returns `false` if the client should turn elsewhere, or has given up.
    async fn wait_for_disk(&mut self, admitted: &AdmittedBatch<'_>) -> bool {
        let AdmittedBatch { topic, partition, acks, .. } = admitted;
        let clock = &self.writer.env.clock;
        let timeout = match acks {
            RequiredAcks::None => UNACKNOWLEDGED_WAIT_MAX,
            RequiredAcks::Leader | RequiredAcks::All => self.params.timeout.max(DISK_TIMEOUT_MIN),
        };
        let deadline = *self.disk_deadline.get_or_insert_with(|| clock.deadline_in(timeout));
        while !partition.may_have_successor() && !topic.is_deleted() && clock.now() < deadline {
            clock.sleep(DISK_POLL_INTERVAL).await;
            self.now_ms = clock.wall_ms();
            if !partition.disk().refuses_requests() && !partition.awaits_unfencing() {
                reached!("write that has waited for its disk");
                return true;
            }
        }
        false
    }

    /// Validates a batch on the blocking pool, without a limit on the codec work.
    async fn check_heavy(
        &mut self,
        admitted: &AdmittedBatch<'_>,
    ) -> Result<CheckedBatch, BatchError> {
        let env = &self.writer.env;
        let bytes = admitted.bytes.clone();
        let rules = batch_rules(&admitted.topic.config(), &self.writer.memory, self.now_ms);
        let mut budget = self.budget.with_unlimited_work();
        let (clock, total_time) = (env.clock.clone(), self.params.heavy_check_time.clone());
        let check = move || {
            let start = clock.now();
            let checked = batch::check_with_budget(&bytes, &rules, &mut budget);
            total_time.inspect(|total| *lock(total) += clock.now() - start);
            (checked, budget)
        };
        let _permit = self.writer.heavy_check_permits.acquire().await;
        let joined = env.tasks.spawn_blocking(check).await;
        let (checked, budget) =
            joined.map_err(|panic| BatchError::Undecodable(panic.to_string()))?;
        self.budget.listed_errors = budget.listed_errors;
        self.now_ms = env.clock.wall_ms();
        checked
    }

    fn update_counters(
        &self,
        topic: &Topic,
        sent_bytes: usize,
        checked: &Result<CheckedBatch, BatchError>,
        appended: &PartitionAppendResult,
    ) {
        match checked {
            Ok(batch) if appended.result.is_ok() => {
                return topic.counters.count_append(batch, sent_bytes);
            }
            Ok(_) => {}
            Err(error) => self.count_invalid_batch(topic, sent_bytes, error),
        }
        if appended.result.as_ref().is_err_and(counts_as_failure) {
            topic.count_uncached(&self.writer.metrics.failed_produce_requests, 1);
        }
    }

    fn count_invalid_batch(&self, topic: &Topic, sent_bytes: usize, error: &BatchError) {
        let metrics = &self.writer.metrics;
        match error {
            BatchError::TooLarge { .. } => {
                topic.count_uncached(&metrics.bytes_rejected, sent_bytes as u64);
            }
            BatchError::Corrupt { .. } => metrics.invalid_crc.inc(),
            BatchError::InvalidRecords(errors) => {
                metrics.no_key_compacted.inc_by(errors.null_key_count.into());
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
}

/// As in Kafka, a leadership or ISR error takes precedence over the batch's error, and only some
/// batch errors come with the log start offset.
#[cold]
fn reject_invalid_batch(
    partition: &Partition,
    acks: RequiredAcks,
    error: &BatchError,
) -> PartitionAppendResult {
    let log_start_offset = match (partition.check_writable(acks), error) {
        (Err(not_writable), _) => return PartitionAppendResult::from_append_error(not_writable),
        (Ok(_), BatchError::TooLarge { .. } | BatchError::Corrupt { .. }) => NO_OFFSET,
        (Ok(log_start_offset), _) => log_start_offset,
    };
    PartitionAppendResult { log_start_offset, ..PartitionAppendResult::rejected(error.clone()) }
}

/// Whether the error counts as a failed Produce request. Operators alert on that metric, so Kafka
/// excludes routine errors and those that have a metric of their own.
fn counts_as_failure(error: &ReplicaError) -> bool {
    match error {
        ReplicaError::Client(ReplicaClientError::Batch(error)) => {
            !matches!(error, BatchError::TooLarge { .. } | BatchError::Corrupt { .. })
        }
        ReplicaError::Client(ReplicaClientError::Log(error)) => !exceeds_segment_size(error),
        other => matches!(
            other,
            ReplicaError::Retriable(RetriableReplicaError::NotEnoughReplicas { .. })
        ),
    }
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
        timestamp_before_max_ms: config.timestamp_before_max_ms(),
        timestamp_after_max_ms: config.timestamp_after_max_ms(),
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
