//! Plans a fetch: locates each partition's records, and decides whether to respond or to wait.
//!
//! Size limits follow KIP-74. The first batch of the first partition that has records is always
//! returned in full, so that the consumer makes progress. The limits apply to everything after it.

use std::sync::Arc;
use std::time::Duration;

use super::ReplicaReader;
use super::parking::ParkedPartitions;
use crate::error::{ReplicaClientError, ReplicaError, RetriableReplicaError};
use crate::partition::{
    FetchReader, FetchWaiter, FollowerFetch, IsolationLevel, LogReadInfo, Partition,
    PartitionReadParams, retry_if_segment_deleted,
};
use crate::topics::TopicRef;
use ottla_base::common::{LeaderEpoch, Offset};

/// The parameters of a Fetch request, including the partitions implied by its session.
pub struct FetchParams {
    pub reader: FetchReader,
    pub isolation: IsolationLevel,
    pub max_wait: Duration,
    pub min_bytes: i32,
    pub max_bytes: i32,
    /// Topics are named by id (v13 and later).
    pub by_topic_id: bool,
    pub partitions: Vec<FetchPartition>,
    /// Takes the idle ones out of `partitions`, and adds those that get records during the wait.
    pub parked: Option<ParkedPartitions>,
}

/// What a Fetch request asks of one partition.
#[derive(Debug, Clone)]
pub struct FetchPartition {
    pub topic: TopicRef,
    pub partition: i32,
    pub fetch_offset: Offset,
    pub partition_max_bytes: i32,
    /// The leader epoch in the client's metadata, if the client sent one.
    pub current_leader_epoch: Option<LeaderEpoch>,
    /// The epoch of the record before `fetch_offset`, if the client sent one (KIP-595).
    pub last_fetched_epoch: Option<LeaderEpoch>,
    /// A follower's log start offset, or -1.
    pub log_start_offset: Offset,
    /// The fetch of a follower ends once the high watermark is above this (KIP-1166).
    pub high_watermark: Offset,
}

impl FetchPartition {
    fn read_params<'a>(&self, fetch: &'a FetchParams, max_bytes: usize) -> PartitionReadParams<'a> {
        PartitionReadParams {
            reader: &fetch.reader,
            isolation: fetch.isolation,
            fetch_offset: self.fetch_offset,
            max_bytes,
            current_leader_epoch: self.current_leader_epoch,
            last_fetched_epoch: self.last_fetched_epoch,
            high_watermark: self.high_watermark,
        }
    }

    /// Whether `read` tells a follower something that it should not wait for.
    fn has_news_for_follower(&self, read: &LogReadInfo) -> bool {
        // A follower cannot take over offsets beyond its own end.
        read.high_watermark.min(self.fetch_offset) > self.high_watermark
            || (0..read.log_start_offset).contains(&self.log_start_offset)
    }

    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.partition == other.partition && self.topic.is_same(&other.topic)
    }
}

/// The result of a Fetch request: one entry per partition, in request order.
pub struct FetchResult {
    pub partitions: Vec<FetchedPartition>,
}

impl FetchResult {
    /// Counts the records as sent to a consumer. Reading does not, because a quota may still
    /// withhold them.
    pub fn count_as_sent(&self) {
        for fetched in &self.partitions {
            if let (TopicRef::Known(topic), Ok(read)) = (&fetched.topic, &fetched.result) {
                topic.counters.bytes_out.inc_by(read.size_bytes() as u64);
            }
        }
    }
}

/// The result of a Fetch request for one partition.
pub struct FetchedPartition {
    pub topic: TopicRef,
    pub partition: i32,
    pub result: Result<LogReadInfo, ReplicaError>,
}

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

impl ReplicaReader {
    /// Completes when `min_bytes` are available, a partition returns an error, or `max_wait` has
    /// passed. Dropping the future cancels the wait.
    pub async fn fetch(&self, mut params: FetchParams) -> FetchResult {
        for request in &mut params.partitions {
            self.topics.refresh(&mut request.topic, params.by_topic_id);
        }
        params.max_bytes = params.max_bytes.min(self.fetch_bytes_max);
        params.min_bytes = params.min_bytes.min(params.max_bytes);
        if let FetchReader::Follower(follower) = &mut params.reader {
            follower.is_over_quota = !self.leader_throttle.delay().is_zero();
        }
        if let FetchReader::Follower(follower) = &params.reader {
            self.record_progress(follower, &params);
        }
        if let Some(parked) = &params.parked {
            parked.park_from(&mut params.partitions);
        }
        let mut plan = self.plan_fetch(&params, None).await;
        if params.by_topic_id && plan.local_partitions < params.partitions.len() {
            self.reject_recreated_topics(&mut plan);
        }
        let result = match params.max_wait.is_zero() || plan.is_satisfied(&params) {
            true => plan.result,
            false => {
                drop(plan);
                self.wait_for_data(&mut params).await
            }
        };
        match params.reader {
            FetchReader::Follower(_) | FetchReader::Repair => self.count_replicated(&result),
            _ => self.count_fetched(&result),
        }
        result
    }

    /// Notes how far the follower is in all partitions before any is read, since that is what
    /// producers wait for.
    fn record_progress(&self, follower: &FollowerFetch, params: &FetchParams) {
        for request in &params.partitions {
            let TopicRef::Known(topic) = &request.topic else { continue };
            let Ok(partition) = topic.partition(request.partition) else { continue };
            let position = request.read_params(params, 0);
            if partition.record_follower_fetch(follower, &position, request.log_start_offset) {
                self.isr_manager.watch(&partition);
            }
        }
    }

    /// Rejects topics that a session still fetches although they were deleted and recreated under
    /// the same name. This is checked only when the request arrives: a topic that is deleted during
    /// the wait is reported as unknown, however soon its name is reused.
    fn reject_recreated_topics(&self, plan: &mut FetchPlan) {
        for fetched in &mut plan.result.partitions {
            if let TopicRef::Known(topic) = &fetched.topic
                && topic.is_deleted()
                // During the deletion, the name still resolves to the deleted topic.
                && self.topics.by_name(&topic.name).is_some_and(|current| current.id != topic.id)
            {
                fetched.result = Err(ReplicaClientError::InconsistentTopicId.into());
                plan.must_respond_now = true;
            }
        }
    }

    async fn wait_for_data(&self, params: &mut FetchParams) -> FetchResult {
        let deadline = self.clock.deadline_in(params.max_wait);
        let _gauge_guard = self.delayed_requests.enter();
        let mut waiter =
            params.parked.as_ref().map_or_else(FetchWaiter::default, ParkedPartitions::waiter);
        // Plan again to register the waiter. Records may have arrived since the first pass.
        let mut plan = self.plan_fetch(params, Some(&mut waiter)).await;
        let initial_partitions = plan.local_partitions;
        while !plan.ends_wait(params, initial_partitions) {
            // The plan keeps segment files open, so drop it before waiting.
            drop(plan);
            let woken = self.clock.timeout_at(deadline, waiter.notified()).await;
            let watched_count = params.partitions.len();
            if let Some(parked) = &params.parked {
                parked.unpark_into(&mut params.partitions);
                if woken.is_none() {
                    parked.unpark_uncommitted_into(&mut params.partitions);
                }
            }
            plan = self.plan_fetch(params, None).await;
            // The waiter would not notice later records of a partition that was parked.
            if woken.is_none() || params.partitions.len() > watched_count {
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
        let is_follower = matches!(params.reader, FetchReader::Follower(_));
        for request in &params.partitions {
            // Thousands of partitions take milliseconds, so yield to other requests in between.
            tokio::task::coop::consume_budget().await;
            let replica = match &request.topic {
                TopicRef::Known(topic) if !topic.is_deleted() => topic.partition(request.partition),
                TopicRef::Known(_) | TopicRef::Name(_) => Err(ReplicaError::unknown_partition()),
                TopicRef::Id(_) => Err(ReplicaClientError::UnknownTopicId.into()),
            };
            let limit = ReadLimit {
                bytes: request.partition_max_bytes.min(remaining_bytes),
                min_one_batch: plan.bytes == 0,
            };
            let result = match replica {
                Ok(partition) => {
                    plan.local_partitions += 1;
                    let waiter = waiter.as_deref_mut();
                    self.locate_records(&partition, params, request, limit, waiter).map(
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
                    plan.must_respond_now |= read.diverging_epoch.is_some()
                        || read.preferred_replica.is_some()
                        || (is_follower && request.has_news_for_follower(read));
                }
                // As in Kafka, an unknown topic does not prevent a consumer from waiting for the
                // others. A follower may just have heard of a new topic first, and asks again soon.
                Err(ReplicaError::Retriable(RetriableReplicaError::UnknownPartition))
                | Err(ReplicaError::Client(ReplicaClientError::UnknownTopicId))
                    if !is_follower => {}
                Err(_) => plan.must_respond_now = true,
            }
            remaining_bytes = remaining_bytes.max(0);
            let topic = request.topic.clone();
            let partition = request.partition;
            plan.result.partitions.push(FetchedPartition { topic, partition, result });
        }
        plan
    }

    fn locate_records(
        &self,
        partition: &Arc<Partition>,
        params: &FetchParams,
        request: &FetchPartition,
        limit: ReadLimit,
        mut waiter: Option<&mut FetchWaiter>,
    ) -> Result<(LogReadInfo, FetchBacklog), ReplicaError> {
        retry_if_segment_deleted(|| {
            self.try_locate_records(partition, params, request, limit, waiter.take())
        })
    }

    fn try_locate_records(
        &self,
        partition: &Arc<Partition>,
        params: &FetchParams,
        request: &FetchPartition,
        limit: ReadLimit,
        waiter: Option<&mut FetchWaiter>,
    ) -> Result<(LogReadInfo, FetchBacklog), ReplicaError> {
        let read_params = request.read_params(params, limit.bytes.max(0) as usize);
        let (mut read, plan) = partition.plan_read(&read_params, waiter)?;
        let Some(plan) = plan else { return Ok((read, FetchBacklog::default())) };
        let bytes = usize::try_from(limit.bytes)
            .map_err(|_| ReplicaClientError::NegativeFetchSize(limit.bytes))?;
        let located = plan.locate(bytes, limit.min_one_batch);
        let on_error = |error| self.handle_read_error(partition, error);
        let slices = located.map_err(on_error)?;
        if let Some(aborted) = &mut read.aborted_transactions {
            *aborted = plan.aborted_txns(&slices).map_err(on_error)?;
        }
        let partition_limit = usize::try_from(request.partition_max_bytes).unwrap_or(0);
        let backlog = FetchBacklog {
            bytes: slices.available_bytes().min(partition_limit),
            is_behind: plan.starts_in_older_segment(),
        };
        if !slices.is_empty() {
            read.slices = Some(slices);
        }
        Ok((read, backlog))
    }

    fn count_replicated(&self, result: &FetchResult) {
        let reads = || result.partitions.iter().filter_map(|fetched| fetched.result.as_ref().ok());
        let bytes: usize = reads().map(LogReadInfo::size_bytes).sum();
        self.metrics.replication_bytes_out.inc_by(bytes as u64);
        let throttled = reads().filter(|read| read.is_throttled).map(LogReadInfo::size_bytes);
        self.leader_throttle.record(throttled.sum());
    }

    fn count_fetched(&self, result: &FetchResult) {
        for fetched in &result.partitions {
            let TopicRef::Known(topic) = &fetched.topic else { continue };
            match &fetched.result {
                Err(ReplicaError::Retriable(RetriableReplicaError::UnknownPartition)) => continue,
                Err(ReplicaError::Client(ReplicaClientError::NegativeFetchSize(_))) => {
                    topic.count_uncached(&self.metrics.failed_fetch_requests, 1);
                }
                Ok(_) | Err(_) => {}
            }
            topic.counters.fetch_requests.inc();
        }
    }
}

impl FetchPlan {
    fn is_satisfied(&self, params: &FetchParams) -> bool {
        let min_bytes = usize::try_from(params.min_bytes).unwrap_or(0);
        let cannot_wait = self.local_partitions == 0 && params.parked.is_none();
        self.must_respond_now || cannot_wait || self.bytes >= min_bytes
    }

    /// Whether a waiting fetch completes. `initial_partitions` is the value that
    /// `local_partitions` had when the wait began.
    fn ends_wait(&self, params: &FetchParams, initial_partitions: usize) -> bool {
        let min_bytes = usize::try_from(params.min_bytes).unwrap_or(0);
        let FetchBacklog { bytes, is_behind } = self.backlog;
        self.is_satisfied(params)
            || self.local_partitions < initial_partitions
            || is_behind
            || bytes >= min_bytes
    }
}

#[cfg(test)]
#[path = "planner_tests.rs"]
mod tests;
