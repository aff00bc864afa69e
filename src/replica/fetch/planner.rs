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

/// The parameters of a Fetch request, including the partitions implied by its session.
pub struct FetchParams {
    pub isolation: IsolationLevel,
    pub max_wait: Duration,
    pub min_bytes: i32,
    pub max_bytes: i32,
    /// Topics are named by id (v13 and later).
    pub by_topic_id: bool,
    pub partitions: Vec<FetchPartition>,
}

/// What a Fetch request asks of one partition.
#[derive(Debug, Clone)]
pub struct FetchPartition {
    pub topic: TopicRef,
    pub partition: i32,
    pub fetch_offset: Offset,
    pub bytes_max: i32,
    /// The leader epoch in the client's metadata, if the client sent one.
    pub current_leader_epoch: Option<LeaderEpoch>,
    /// The epoch of the record before `fetch_offset`, if the client sent one (KIP-595).
    pub last_fetched_epoch: Option<LeaderEpoch>,
}

impl FetchPartition {
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.partition == other.partition && self.topic.is_same(&other.topic)
    }
}

/// The result of a Fetch request: one entry per partition, in request order.
pub struct FetchResult {
    pub partitions: Vec<FetchedPartition>,
}

/// The result of a Fetch request for one partition.
pub struct FetchedPartition {
    pub topic: TopicRef,
    pub partition: i32,
    pub result: Result<LogReadInfo, ReplicaError>,
}

/// A partition's offsets and the location of the fetched records, which have not been read yet.
#[derive(Debug)]
pub struct LogReadInfo {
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
    /// The records are far from the log end, so they may not be in the page cache.
    pub is_cold: bool,
}

impl LogReadInfo {
    pub fn size_bytes(&self) -> usize {
        self.slices.as_ref().map_or(0, LogSlices::size_bytes)
    }
}

impl FetchResult {
    /// The total size of the fetched records.
    pub fn size_bytes(&self) -> usize {
        let size =
            |fetched: &FetchedPartition| fetched.result.as_ref().map_or(0, LogReadInfo::size_bytes);
        self.partitions.iter().map(size).sum()
    }
}

/// Records within this distance of the log end are assumed to be in the page cache.
const WARM_BYTES: u64 = 8 << 20;

/// How often a read is attempted if its segment keeps being deleted before it is opened.
const READ_ATTEMPTS_MAX: usize = 4;

/// The result of one pass over all partitions of a request.
struct FetchPlan {
    result: FetchResult,
    bytes: usize,
    /// An existing partition returned an error or a diverging epoch, so the fetch must not wait.
    must_respond_now: bool,
    /// How many of the requested partitions have a local replica that the fetch could wait on.
    local_partitions: usize,
    backlog: FetchBacklog,
}

/// The data available to a fetch, regardless of how much of it fits into the response. As in Kafka,
/// this decides whether a waiting fetch completes.
#[derive(Clone, Copy, Default)]
struct FetchBacklog {
    /// The available bytes, with each partition capped at its own limit.
    bytes: usize,
    /// Some partition is being read from a segment older than the active one.
    is_behind: bool,
}

/// How much may be read from one partition.
#[derive(Clone, Copy)]
struct ReadLimit {
    bytes: i32,
    /// Return the first batch in full even if it exceeds the limit.
    min_one_batch: bool,
}

/// A waiting fetch. It stays registered with each of its partitions until it is dropped.
struct FetchWaiter {
    notify: Arc<Notify>,
    registrations: Vec<WaiterRegistration>,
}

impl Replicas {
    /// Completes when `min_bytes` are available, a partition returns an error, or `max_wait` has
    /// passed. Dropping the future cancels the wait.
    pub async fn fetch(&self, mut params: FetchParams) -> FetchResult {
        for request in &mut params.partitions {
            self.refresh(&mut request.topic, params.by_topic_id);
        }
        params.max_bytes = params.max_bytes.min(self.fetch_bytes_max());
        params.min_bytes = params.min_bytes.min(params.max_bytes);
        let deadline = self.env().clock.deadline_in(params.max_wait);
        let mut plan = self.plan_fetch(&params, None).await;
        if params.by_topic_id && plan.local_partitions < params.partitions.len() {
            self.reject_recreated_topics(&mut plan);
        }
        let result = match params.max_wait.is_zero() || plan.is_satisfied(&params) {
            true => plan.result,
            false => {
                drop(plan);
                self.wait_for_data(&params, deadline).await
            }
        };
        self.count_fetched(&result);
        result
    }

    /// Rejects topics that a session still fetches although they were deleted and recreated under
    /// the same name. This is checked only when the request arrives: a topic that is deleted during
    /// the wait is reported as unknown, however soon its name is reused.
    fn reject_recreated_topics(&self, plan: &mut FetchPlan) {
        for fetched in &mut plan.result.partitions {
            if let TopicRef::Known(topic) = &fetched.topic
                && topic.is_deleted()
                // During the deletion, the name still resolves to the deleted topic.
                && self.topic(&topic.name).is_some_and(|current| current.id != topic.id)
            {
                fetched.result = Err(ReplicaClientError::InconsistentTopicId.into());
                plan.must_respond_now = true;
            }
        }
    }

    async fn wait_for_data(&self, params: &FetchParams, deadline: Instant) -> FetchResult {
        let _gauge_guard = GaugeGuard::new(&self.waiting.fetch);
        let mut waiter = FetchWaiter { notify: Arc::default(), registrations: Vec::new() };
        let mut plan = self.plan_fetch(params, Some(&mut waiter)).await;
        let initial_partitions = plan.local_partitions;
        while !plan.ends_wait(params, initial_partitions) {
            // The plan keeps segment files open, so drop it before waiting.
            drop(plan);
            let woken = self.env().clock.timeout_at(deadline, waiter.notify.notified()).await;
            plan = self.plan_fetch(params, None).await;
            if woken.is_none() {
                break;
            }
        }
        plan.result
    }

    /// Locates the records of every partition, and registers `waiter` with each if one is given.
    async fn plan_fetch(
        &self,
        params: &FetchParams,
        mut waiter: Option<&mut FetchWaiter>,
    ) -> FetchPlan {
        let mut plan = FetchPlan {
            result: FetchResult { partitions: Vec::with_capacity(params.partitions.len()) },
            bytes: 0,
            must_respond_now: false,
            local_partitions: 0,
            backlog: FetchBacklog::default(),
        };
        let mut remaining_bytes = params.max_bytes;
        for request in &params.partitions {
            // Thousands of partitions take milliseconds, so yield to other requests in between.
            tokio::task::coop::consume_budget().await;
            let replica = match &request.topic {
                TopicRef::Known(topic) if !topic.is_deleted() => topic.partition(request.partition),
                TopicRef::Known(_) | TopicRef::Name(_) => Err(ReplicaError::unknown_partition()),
                TopicRef::Id(_) => Err(ReplicaClientError::UnknownTopicId.into()),
            };
            let limit = ReadLimit {
                bytes: request.bytes_max.min(remaining_bytes),
                min_one_batch: plan.bytes == 0,
            };
            let result = match replica {
                Ok(partition) => {
                    plan.local_partitions += 1;
                    let waiter = waiter.as_deref_mut();
                    self.read_partition(&partition, params, request, limit, waiter).map(
                        |(read, backlog)| {
                            plan.backlog.bytes += backlog.bytes;
                            plan.backlog.is_behind |= backlog.is_behind;
                            read
                        },
                    )
                }
                Err(error) => Err(error),
            };
            match &result {
                Ok(read) => {
                    plan.bytes += read.size_bytes();
                    remaining_bytes =
                        remaining_bytes.saturating_sub_unsigned(read.size_bytes() as u32);
                    plan.must_respond_now |= read.diverging_epoch.is_some();
                }
                // As in Kafka, an unknown topic does not stop the fetch from waiting for the
                // others.
                Err(ReplicaError::Retriable(RetriableReplicaError::UnknownPartition))
                | Err(ReplicaError::Client(ReplicaClientError::UnknownTopicId)) => {}
                Err(_) => plan.must_respond_now = true,
            }
            remaining_bytes = remaining_bytes.max(0);
            let (topic, partition) = (request.topic.clone(), request.partition);
            plan.result.partitions.push(FetchedPartition { topic, partition, result });
        }
        plan
    }

    fn read_partition(
        &self,
        partition: &Arc<Partition>,
        params: &FetchParams,
        request: &FetchPartition,
        limit: ReadLimit,
        mut waiter: Option<&mut FetchWaiter>,
    ) -> Result<(LogReadInfo, FetchBacklog), ReplicaError> {
        retry_if_segment_deleted(|| {
            self.try_read_partition(partition, params, request, limit, waiter.take())
        })
    }

    fn try_read_partition(
        &self,
        partition: &Arc<Partition>,
        params: &FetchParams,
        request: &FetchPartition,
        limit: ReadLimit,
        waiter: Option<&mut FetchWaiter>,
    ) -> Result<(LogReadInfo, FetchBacklog), ReplicaError> {
        let (mut read, plan) = partition.with_state(|state, _| {
            let looked = plan_read(state, params.isolation, request, limit)?;
            if let Some(waiter) = waiter {
                let above = |end: Offset| end.max(request.fetch_offset);
                let wants = match params.isolation {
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
        let on_error = |error| self.handle_read_error(partition, error);
        let slices = located.map_err(on_error)?;
        if let Some(aborted) = &mut read.aborted_transactions {
            *aborted = plan.aborted_txns(&slices).map_err(on_error)?;
        }
        let partition_limit = usize::try_from(request.bytes_max).unwrap_or(0);
        let backlog = FetchBacklog {
            bytes: slices.available_bytes().min(partition_limit),
            is_behind: plan.starts_in_older_segment(),
        };
        if !slices.is_empty() {
            read.is_cold = slices.bytes_to_end() > WARM_BYTES;
            read.slices = Some(slices);
        }
        Ok((read, backlog))
    }

    /// Handles a failure to read records that [`ReplicaReader::fetch`] had located.
    pub fn handle_records_error(
        &self,
        fetched: &FetchedPartition,
        error: DiskError,
    ) -> ReplicaError {
        // The files were deleted with their topic. Reporting "offset out of range" would make the
        // consumer reset its position.
        if matches!(&fetched.topic, TopicRef::Known(topic) if topic.is_deleted()) {
            return ReplicaError::unknown_partition();
        }
        match self.partition(&fetched.topic.name(), fetched.partition) {
            Some(partition) => self.handle_read_error(&partition, error),
            None => ReplicaError::from_read_error(&error),
        }
    }

    pub(super) fn handle_read_error(
        &self,
        partition: &Partition,
        error: DiskError,
    ) -> ReplicaError {
        let replica_error = ReplicaError::from_read_error(&error);
        if matches!(replica_error, ReplicaError::Corrupt)
            && let Some(topic) = self.topic_by_id(partition.topic_id)
        {
            topic.count_error(&self.metrics().failed_fetch_requests, 1);
        }
        if let Some(failure) = disk_failed(&error.into()) {
            self.directory_failed(partition, &failure);
        }
        replica_error
    }

    fn count_fetched(&self, result: &FetchResult) {
        for fetched in &result.partitions {
            let TopicRef::Known(topic) = &fetched.topic else { continue };
            match &fetched.result {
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

/// Retries a read whose segment files were deleted before they could be opened. The next attempt
/// finds out whether the records are gone or were rewritten by the cleaner or a directory move.
pub(super) fn retry_if_segment_deleted<T>(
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

impl FetchPlan {
    fn is_satisfied(&self, params: &FetchParams) -> bool {
        let min_bytes = usize::try_from(params.min_bytes).unwrap_or(0);
        self.must_respond_now || self.local_partitions == 0 || self.bytes >= min_bytes
    }

    /// Whether a waiting fetch completes. `initial_partitions` is the value that `local_partitions`
    /// had when the wait began.
    fn ends_wait(&self, params: &FetchParams, initial_partitions: usize) -> bool {
        let min_bytes = usize::try_from(params.min_bytes).unwrap_or(0);
        let FetchBacklog { bytes, is_behind } = self.backlog;
        self.is_satisfied(params)
            || self.local_partitions < initial_partitions
            || is_behind
            || bytes >= min_bytes
    }
}

/// Validates the fetch position under the partition's lock. Returns the partition's offsets and, if
/// there are records to read, a plan for locating them after the lock is released.
fn plan_read(
    state: &mut State,
    isolation: IsolationLevel,
    request: &FetchPartition,
    limit: ReadLimit,
) -> Result<(LogReadInfo, Option<ReadPlan>), ReplicaError> {
    let (high_watermark, fetch_offset) = (state.high_watermark, request.fetch_offset);
    let log = state.fenced_log(request.current_leader_epoch)?;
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
    let out_of_range = || ReplicaClientError::OffsetOutOfRange { offset: fetch_offset, start, end };
    if let Some(last_fetched_epoch) = request.last_fetched_epoch {
        let (epoch, epoch_end) =
            log.end_offset_for_epoch(last_fetched_epoch).ok_or_else(out_of_range)?;
        if fetch_offset < start {
            return Err(out_of_range().into());
        }
        if epoch < last_fetched_epoch || epoch_end < fetch_offset {
            read.diverging_epoch = Some((epoch, epoch_end));
            return Ok((read, None));
        }
    }
    if fetch_offset < start || fetch_offset > end {
        return Err(out_of_range().into());
    }
    let max_offset = match isolation {
        IsolationLevel::ReadUncommitted => high_watermark,
        IsolationLevel::ReadCommitted => last_stable_offset,
    };
    if fetch_offset >= max_offset {
        return Ok((read, None));
    }
    let max_bytes = limit.bytes.max(0) as usize;
    let plan = match isolation {
        IsolationLevel::ReadUncommitted => log.plan_read(fetch_offset, max_offset),
        IsolationLevel::ReadCommitted => {
            log.plan_read_committed(fetch_offset, max_offset, max_bytes)
        }
    };
    let plan = plan.map_err(ReplicaError::from_storage_error)?;
    Ok((read, Some(plan)))
}

#[cfg(test)]
#[path = "planner_tests.rs"]
mod tests;
