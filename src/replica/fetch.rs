//! Fetch: one planner, which says what to answer now and what to wait for. A plan holds slices of
//! segment files, to be read into a buffer or sent from the file. KIP-74 bounds it: the first
//! batch of the first partition that has any is always whole, then the limits hold.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use super::error::{ReplicaClientError, ReplicaError, RetriableReplicaError};
use super::partition::{Partition, State, WaiterRegistration, disk_failed, last_stable};
use super::replicas::{GaugeGuard, Replicas};
use super::topics::TopicRef;
use super::waiters::WaitCondition;
use crate::common::{LeaderEpoch, Offset};
use crate::env::Instant;
use crate::storage::{AbortedTxn, DiskError, LogSlices, ReadPlan};

/// What a consumer may see.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IsolationLevel {
    /// Up to the high watermark.
    ReadUncommitted,
    /// Up to the last stable offset, with the aborted transactions named.
    ReadCommitted,
}

impl IsolationLevel {
    /// By the number of requests; `None`: Kafka knows no other either.
    pub fn from_wire(number: i8) -> Option<Self> {
        match number {
            0 => Some(Self::ReadUncommitted),
            1 => Some(Self::ReadCommitted),
            _ => None,
        }
    }
}

/// A Fetch, with the partitions of its session.
pub struct FetchParams {
    pub isolation: IsolationLevel,
    pub max_wait: Duration,
    pub min_bytes: i32,
    pub max_bytes: i32,
    /// Topics are named by id (v13 and later).
    pub by_topic_id: bool,
    pub partitions: Vec<FetchPartition>,
}

/// One partition of it.
#[derive(Debug, Clone)]
pub struct FetchPartition {
    pub topic: TopicRef,
    pub partition: i32,
    pub fetch_offset: Offset,
    pub bytes_max: i32,
    /// `None`: the client does not know.
    pub current_leader_epoch: Option<LeaderEpoch>,
    /// Of the record before `fetch_offset` (KIP-595); `None`: the client does not know.
    pub last_fetched_epoch: Option<LeaderEpoch>,
}

impl FetchPartition {
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.partition == other.partition && self.topic.is_same(&other.topic)
    }
}

/// What to answer: one entry per asked partition, in order.
pub struct FetchResult {
    pub partitions: Vec<FetchedPartition>,
}

/// The answer of one partition.
pub struct FetchedPartition {
    pub topic: TopicRef,
    pub partition: i32,
    pub result: Result<LogReadInfo, ReplicaError>,
}

/// What there is to read; nothing of it is in memory yet.
#[derive(Debug)]
pub struct LogReadInfo {
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    pub log_start_offset: Offset,
    /// For [`Isolation::ReadCommitted`] only.
    pub aborted_transactions: Option<Vec<AbortedTxn>>,
    /// The client's log left the leader's before `fetch_offset`: the largest epoch both have, and
    /// its end (KIP-320). No records then.
    pub diverging_epoch: Option<(LeaderEpoch, Offset)>,
    /// `None`: no records. Whole batches from the one that holds `fetch_offset` on; the last one
    /// may be cut short.
    pub slices: Option<LogSlices>,
    /// Further from the end than what was written lately: reading may wait for the disk.
    pub is_cold: bool,
}

impl LogReadInfo {
    pub fn size_bytes(&self) -> usize {
        self.slices.as_ref().map_or(0, LogSlices::size_bytes)
    }
}

impl FetchResult {
    /// Bytes of records in it.
    pub fn size_bytes(&self) -> usize {
        let size =
            |part: &FetchedPartition| part.result.as_ref().map_or(0, LogReadInfo::size_bytes);
        self.partitions.iter().map(size).sum()
    }
}

/// Bytes from a log's end that are taken to be in the page cache.
const WARM_BYTES: u64 = 8 << 20;

/// Looks of a reader, when what it found is deleted each time before it is read.
const READ_ATTEMPTS_MAX: usize = 4;

/// One look at all partitions.
struct FetchPlan {
    result: FetchResult,
    bytes: usize,
    /// A partition that exists says no, or the client's log left ours: it is told at once.
    must_respond_now: bool,
    /// Partitions that are there to wait for.
    local_partitions: usize,
    backlog: FetchBacklog,
}

/// What partitions have, whatever the limits of the answer let through of it: a fetch that waits
/// is judged by this, as in Kafka.
#[derive(Clone, Copy, Default)]
struct FetchBacklog {
    /// At most the partition's own limit of each.
    bytes: usize,
    /// One is read from a segment that is no longer the newest.
    is_behind: bool,
}

/// What may be read of a partition.
#[derive(Clone, Copy)]
struct ReadLimit {
    bytes: i32,
    /// The first batch comes whole, whatever its size.
    min_one_batch: bool,
}

/// Who is told when a partition moves on; registered with each until dropped.
struct FetchWaiter {
    notify: Arc<Notify>,
    registrations: Vec<WaiterRegistration>,
}

impl Replicas {
    /// Answers when `min_bytes` are there, when a partition says no, or after `max_wait`. Dropping
    /// the future gives the waiting up.
    pub async fn fetch(&self, mut ask: FetchParams) -> FetchResult {
        for part in &mut ask.partitions {
            self.refresh(&mut part.topic, ask.by_topic_id);
        }
        ask.max_bytes = ask.max_bytes.min(self.fetch_bytes_max());
        ask.min_bytes = ask.min_bytes.min(ask.max_bytes);
        let deadline = self.env().clock.deadline_in(ask.max_wait);
        let mut plan = self.plan_fetch(&ask, None).await;
        if ask.by_topic_id && plan.local_partitions < ask.partitions.len() {
            self.reject_recreated_topics(&mut plan);
        }
        let answer = match ask.max_wait.is_zero() || plan.is_satisfied(&ask) {
            true => plan.result,
            false => {
                drop(plan);
                self.wait_for_data(&ask, deadline).await
            }
        };
        self.count_fetched(&answer);
        answer
    }

    /// A session goes on asking for a deleted topic, and is told when another one has taken its
    /// name. That is judged as the fetch arrives only: a topic that goes while the fetch waits is
    /// unknown, however soon its name is in use again.
    fn reject_recreated_topics(&self, plan: &mut FetchPlan) {
        for part in &mut plan.result.partitions {
            if let TopicRef::Known(asked) = &part.topic
                && asked.is_deleted()
                // While it is being deleted, the name still leads to the topic itself.
                && self.topic(&asked.name).is_some_and(|named| named.id != asked.id)
            {
                part.result = Err(ReplicaClientError::InconsistentTopicId.into());
                plan.must_respond_now = true;
            }
        }
    }

    async fn wait_for_data(&self, ask: &FetchParams, deadline: Instant) -> FetchResult {
        let _counted = GaugeGuard::new(&self.waiting.fetch);
        let mut waiter = FetchWaiter { notify: Arc::default(), registrations: Vec::new() };
        let mut plan = self.plan_fetch(ask, Some(&mut waiter)).await;
        let known = plan.local_partitions;
        while !plan.ends_wait(ask, known) {
            // Not kept while waiting: it holds segment files.
            drop(plan);
            let woken = self.env().clock.timeout_at(deadline, waiter.notify.notified()).await;
            plan = self.plan_fetch(ask, None).await;
            if woken.is_none() {
                break;
            }
        }
        plan.result
    }

    async fn plan_fetch(
        &self,
        ask: &FetchParams,
        mut waiter: Option<&mut FetchWaiter>,
    ) -> FetchPlan {
        let mut plan = FetchPlan {
            result: FetchResult { partitions: Vec::with_capacity(ask.partitions.len()) },
            bytes: 0,
            must_respond_now: false,
            local_partitions: 0,
            backlog: FetchBacklog::default(),
        };
        let mut left = ask.max_bytes;
        for part in &ask.partitions {
            // Thousands of partitions take milliseconds, which others' requests need not wait.
            tokio::task::coop::consume_budget().await;
            let found = match &part.topic {
                TopicRef::Known(topic) if !topic.is_deleted() => topic.partition(part.partition),
                TopicRef::Known(_) | TopicRef::Name(_) => Err(ReplicaError::unknown_partition()),
                TopicRef::Id(_) => Err(ReplicaClientError::UnknownTopicId.into()),
            };
            let limit =
                ReadLimit { bytes: part.bytes_max.min(left), min_one_batch: plan.bytes == 0 };
            let outcome = match found {
                Ok(partition) => {
                    plan.local_partitions += 1;
                    let waiter = waiter.as_deref_mut();
                    self.read_partition(&partition, ask, part, limit, waiter).map(
                        |(read, ahead)| {
                            plan.backlog.bytes += ahead.bytes;
                            plan.backlog.is_behind |= ahead.is_behind;
                            read
                        },
                    )
                }
                Err(error) => Err(error),
            };
            match &outcome {
                Ok(read) => {
                    plan.bytes += read.size_bytes();
                    left = left.saturating_sub_unsigned(read.size_bytes() as u32);
                    plan.must_respond_now |= read.diverging_epoch.is_some();
                }
                // Kafka waits on beside a topic it does not know.
                Err(ReplicaError::Retriable(RetriableReplicaError::UnknownPartition))
                | Err(ReplicaError::Client(ReplicaClientError::UnknownTopicId)) => {}
                Err(_) => plan.must_respond_now = true,
            }
            left = left.max(0);
            let (topic, partition) = (part.topic.clone(), part.partition);
            plan.result.partitions.push(FetchedPartition { topic, partition, result: outcome });
        }
        plan
    }

    fn read_partition(
        &self,
        partition: &Arc<Partition>,
        ask: &FetchParams,
        part: &FetchPartition,
        limit: ReadLimit,
        mut waiter: Option<&mut FetchWaiter>,
    ) -> Result<(LogReadInfo, FetchBacklog), ReplicaError> {
        retry_if_segment_deleted(|| {
            self.try_read_partition(partition, ask, part, limit, waiter.take())
        })
    }

    fn try_read_partition(
        &self,
        partition: &Arc<Partition>,
        ask: &FetchParams,
        part: &FetchPartition,
        limit: ReadLimit,
        waiter: Option<&mut FetchWaiter>,
    ) -> Result<(LogReadInfo, FetchBacklog), ReplicaError> {
        let (mut read, plan) = partition.with_state(|state, _| {
            let looked = plan_read(state, ask.isolation, part, limit)?;
            if let Some(waiter) = waiter {
                let above = |end: Offset| end.max(part.fetch_offset);
                let wants = match ask.isolation {
                    IsolationLevel::ReadUncommitted => {
                        WaitCondition::HighWatermark { above: above(looked.0.high_watermark) }
                    }
                    IsolationLevel::ReadCommitted => {
                        WaitCondition::LastStable { above: above(looked.0.last_stable_offset) }
                    }
                };
                let notify = waiter.notify.clone();
                waiter
                    .registrations
                    .push(WaiterRegistration::register(partition, state, wants, notify));
            }
            Ok::<_, ReplicaError>(looked)
        })?;
        let Some(plan) = plan else { return Ok((read, FetchBacklog::default())) };
        let bytes = usize::try_from(limit.bytes)
            .map_err(|_| ReplicaClientError::NegativeFetchSize(limit.bytes))?;
        let located = plan.locate(bytes, limit.min_one_batch);
        let failed = |error| self.handle_read_error(partition, error);
        let slices = located.map_err(failed)?;
        if let Some(aborted) = &mut read.aborted_transactions {
            *aborted = plan.aborted_txns(&slices).map_err(failed)?;
        }
        let own_limit = usize::try_from(part.bytes_max).unwrap_or(0);
        let ahead = FetchBacklog {
            bytes: slices.available_bytes().min(own_limit),
            is_behind: plan.starts_in_older_segment(),
        };
        if !slices.is_empty() {
            read.is_cold = slices.bytes_to_end() > WARM_BYTES;
            read.slices = Some(slices);
        }
        Ok((read, ahead))
    }

    /// The records that a plan found could not be read.
    pub fn handle_records_error(&self, part: &FetchedPartition, error: DiskError) -> ReplicaError {
        // The files went with their topic. "Out of range" would make the consumer reset its position.
        if matches!(&part.topic, TopicRef::Known(topic) if topic.is_deleted()) {
            return ReplicaError::unknown_partition();
        }
        match self.partition(&part.topic.name(), part.partition) {
            Some(partition) => self.handle_read_error(&partition, error),
            None => ReplicaError::from_read_error(&error),
        }
    }

    pub(super) fn handle_read_error(
        &self,
        partition: &Partition,
        error: DiskError,
    ) -> ReplicaError {
        let told = ReplicaError::from_read_error(&error);
        if matches!(told, ReplicaError::Corrupt)
            && let Some(topic) = self.topic_by_id(partition.topic_id)
        {
            topic.count_error(&self.metrics().failed_fetch_requests, 1);
        }
        if let Some(failure) = disk_failed(&error.into()) {
            self.directory_failed(partition, &failure);
        }
        told
    }

    fn count_fetched(&self, answer: &FetchResult) {
        for part in &answer.partitions {
            let TopicRef::Known(topic) = &part.topic else { continue };
            match &part.result {
                Ok(read) => topic.counters.bytes_out.inc_by(read.size_bytes() as u64),
                Err(ReplicaError::Retriable(RetriableReplicaError::UnknownPartition)) => continue,
                Err(ReplicaError::Client(ReplicaClientError::NegativeFetchSize(_))) => {
                    topic.count_error(&self.metrics().failed_fetch_requests, 1);
                }
                Err(_) => {}
            }
            topic.counters.fetch_requests.inc();
        }
    }
}

/// Looks anew where the files that were found have been deleted before they were opened. The next
/// look says whether the records are gone, or are in other files by now, which the cleaner or a
/// move has written.
pub(super) fn retry_if_segment_deleted<T>(
    mut look: impl FnMut() -> Result<T, ReplicaError>,
) -> Result<T, ReplicaError> {
    let mut found = look();
    for _ in 1..READ_ATTEMPTS_MAX {
        if !matches!(found, Err(ReplicaError::Client(ReplicaClientError::SegmentDeleted))) {
            break;
        }
        found = look();
    }
    found
}

impl FetchPlan {
    fn is_satisfied(&self, ask: &FetchParams) -> bool {
        let wanted = usize::try_from(ask.min_bytes).unwrap_or(0);
        self.must_respond_now || self.local_partitions == 0 || self.bytes >= wanted
    }

    /// - `known`: partitions that were there when the wait began.
    fn ends_wait(&self, ask: &FetchParams, known: usize) -> bool {
        let wanted = usize::try_from(ask.min_bytes).unwrap_or(0);
        let FetchBacklog { bytes, is_behind } = self.backlog;
        self.is_satisfied(ask) || self.local_partitions < known || is_behind || bytes >= wanted
    }
}

/// What one partition has for the client, under its lock: the answer without records, and where
/// to look for them.
fn plan_read(
    state: &mut State,
    isolation: IsolationLevel,
    part: &FetchPartition,
    limit: ReadLimit,
) -> Result<(LogReadInfo, Option<ReadPlan>), ReplicaError> {
    let (high_watermark, from) = (state.high_watermark, part.fetch_offset);
    let log = state.fenced_log(part.current_leader_epoch)?;
    let (start, end) = (log.start_offset(), log.end_offset());
    let last_stable_offset = last_stable(log, high_watermark);
    let mut read = LogReadInfo {
        high_watermark,
        last_stable_offset,
        log_start_offset: start,
        aborted_transactions: (isolation == IsolationLevel::ReadCommitted).then(Vec::new),
        diverging_epoch: None,
        slices: None,
        is_cold: false,
    };
    let outside = || ReplicaClientError::OffsetOutOfRange { offset: from, start, end };
    if let Some(asked) = part.last_fetched_epoch {
        let (epoch, epoch_end) = log.end_offset_for_epoch(asked).ok_or_else(outside)?;
        if from < start {
            return Err(outside().into());
        }
        if epoch < asked || epoch_end < from {
            read.diverging_epoch = Some((epoch, epoch_end));
            return Ok((read, None));
        }
    }
    if from < start || from > end {
        return Err(outside().into());
    }
    let until = match isolation {
        IsolationLevel::ReadUncommitted => high_watermark,
        IsolationLevel::ReadCommitted => last_stable_offset,
    };
    if from >= until {
        return Ok((read, None));
    }
    let max_bytes = limit.bytes.max(0) as usize;
    let plan = match isolation {
        IsolationLevel::ReadUncommitted => log.plan_read(from, until),
        IsolationLevel::ReadCommitted => log.plan_read_committed(from, until, max_bytes),
    };
    let plan = plan.map_err(ReplicaError::from_storage_error)?;
    Ok((read, Some(plan)))
}

#[cfg(test)]
#[path = "fetch_tests.rs"]
mod tests;
