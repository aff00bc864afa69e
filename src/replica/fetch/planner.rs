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
    FetchReader, IsolationLevel, LogReadInfo, Partition, PartitionReadParams, ReturnedTickets,
    Ticket, retry_if_segment_deleted,
};
use crate::topics::TopicRef;
use ottla_base::common::{LeaderEpoch, Offset};
use ottla_storage::{CompactedAgainst, DiskError, ReadPlan};

/// A task yields after 128 units of tokio's budget, and locating records takes one.
const IDLE_READS_PER_BUDGET_UNIT: usize = 16;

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
    /// Its place in the serving order of the session, or else of the request.
    pub position: u64,
    pub fetch_offset: Offset,
    pub partition_max_bytes: i32,
    /// The leader epoch in the client's metadata, if the client sent one.
    pub current_leader_epoch: Option<LeaderEpoch>,
    /// The epoch of the record before `fetch_offset`, if the client sent one (KIP-595).
    pub last_fetched_epoch: Option<LeaderEpoch>,
    /// What a follower's gaps have given way to, if that lies beyond its end.
    pub compacted_against: CompactedAgainst,
    /// A follower's log start offset, or -1.
    pub log_start_offset: Offset,
    /// The fetch of a follower ends once the high watermark is above this (KIP-1166).
    pub high_watermark: Offset,
    /// What the follower has said, if the other fields have gone ahead of that (`window.rs`).
    pub reported: Option<Arc<FetchPartition>>,
}

impl FetchPartition {
    #[inline]
    pub fn with_result(&self, result: Result<LogReadInfo, ReplicaError>) -> FetchedPartition {
        let Self { partition, position, .. } = *self;
        FetchedPartition { topic: self.topic.clone(), partition, position, result }
    }

    pub(super) fn read_params<'a>(
        &self,
        fetch: &'a FetchParams,
        max_bytes: usize,
    ) -> PartitionReadParams<'a> {
        PartitionReadParams {
            reader: &fetch.reader,
            isolation: fetch.isolation,
            fetch_offset: self.fetch_offset,
            max_bytes,
            current_leader_epoch: self.current_leader_epoch,
            last_fetched_epoch: self.last_fetched_epoch,
            log_start_offset: self.log_start_offset,
            compacted_against: self.compacted_against,
            high_watermark: self.high_watermark,
        }
    }

    /// Whether `read` tells a follower something that it should not wait for.
    fn has_news_for_follower(&self, read: &LogReadInfo) -> bool {
        // A follower cannot take over offsets beyond its own end.
        read.high_watermark.min(self.fetch_offset) > self.high_watermark
            || (0..read.log_start_offset).contains(&self.log_start_offset)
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
            if let (TopicRef::Known(topic), Ok(read)) = (&fetched.topic, &fetched.result)
                && read.slices.is_some()
            {
                topic.counters.bytes_out.inc_by(read.size_bytes() as u64);
            }
        }
    }
}

/// The result of a Fetch request for one partition.
pub struct FetchedPartition {
    pub topic: TopicRef,
    pub partition: i32,
    pub position: u64,
    pub result: Result<LogReadInfo, ReplicaError>,
}

/// What a fetch has found. After a wait it reads only the partitions that are due.
struct FetchPlan {
    result: FetchResult,
    /// Indexes of the partitions that had records or an error, or whose tickets have returned.
    due: Vec<usize>,
    /// `None` if the fetch may not wait.
    returned: Option<Arc<ReturnedTickets>>,
    parked: Option<ParkedPartitions>,
    totals: FetchTotals,
}

/// The sums of the latest pass. An idle partition adds nothing to them.
#[derive(Default)]
struct FetchTotals {
    bytes: usize,
    /// As in Kafka, a negative limit fails only the first partition.
    remaining_bytes: i32,
    /// An existing partition returned an error or a diverging epoch, so the fetch must not wait.
    must_respond_now: bool,
    /// How many partitions have no local replica that the fetch could wait on.
    absent_partitions: usize,
    backlog: FetchBacklog,
    /// Some partition's records are on their way from the bucket.
    awaits_download: bool,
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
        self.record_progress(&params);
        let parked = params.parked.take();
        let parking = parked.as_ref().map_or(Ok(0), |it| it.park_from(&mut params));
        if parking.is_err() {
            params.max_wait = Duration::ZERO;
        }
        let (may_wait, parked_count) = (parking.is_ok(), parking.unwrap_or(0));
        let mut plan = FetchPlan::new(&params, parked);
        self.plan_fetch(&params, &mut plan).await;
        if plan.totals.awaits_download && plan.totals.bytes == 0 && may_wait {
            Box::pin(self.allow_for_download(&mut params, &mut plan)).await;
        }
        if params.by_topic_id && plan.totals.absent_partitions > 0 {
            self.reject_recreated_topics(&mut plan);
        }
        let can_wait = plan.totals.absent_partitions < parked_count + params.partitions.len();
        if can_wait && !plan.totals.is_enough(&params) {
            self.wait_for_data(&mut params, &mut plan).await;
        }
        let result = plan.result;
        if matches!(params.reader, FetchReader::Follower(_) | FetchReader::Repair) {
            self.count_replicated(&result);
        }
        self.count_fetched(&result);
        result
    }

    /// A local topic would have given the records at once, so even a fetch that may not wait does.
    async fn allow_for_download(&self, params: &mut FetchParams, plan: &mut FetchPlan) {
        let has_tickets = plan.returned.is_some() && params.min_bytes > 0;
        let wait = self.remote.get().map_or(Duration::ZERO, |it| it.fetch_wait());
        params.max_wait = params.max_wait.max(wait);
        params.min_bytes = params.min_bytes.max(1);
        if !has_tickets {
            *plan = FetchPlan::new(params, plan.parked.take());
            self.plan_fetch(params, plan).await;
        }
    }

    /// Notes how far the follower is in all partitions before any is read, since that is what
    /// producers wait for.
    #[inline]
    pub fn record_progress(&self, params: &FetchParams) {
        let FetchReader::Follower(follower) = &params.reader else { return };
        for request in &params.partitions {
            let TopicRef::Known(topic) = &request.topic else { continue };
            let Ok(partition) = topic.partition(request.partition) else { continue };
            let position = request.reported().read_params(params, 0);
            if partition.record_follower_fetch(follower, &position, request.fetch_offset) {
                self.isr_manager.watch(&partition);
            }
        }
    }

    /// Notes the follower's progress, and leaves a fetch that returns at once with no partition.
    #[cold]
    pub fn leave_out_records(&self, params: &mut FetchParams) {
        self.record_progress(params);
        params.partitions.clear();
        params.parked = None;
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
                plan.totals.must_respond_now = true;
            }
        }
    }

    async fn wait_for_data(&self, params: &mut FetchParams, plan: &mut FetchPlan) {
        let Some(returned) = plan.returned.clone() else { return };
        let deadline = self.clock.deadline_in(params.max_wait);
        let _gauge_guard = self.delayed_requests.enter();
        let is_follower = matches!(params.reader, FetchReader::Follower(_));
        let absent_before = plan.totals.absent_partitions;
        let mut is_over = false;
        while !is_over
            && !plan.totals.is_enough(params)
            && plan.totals.absent_partitions <= absent_before
        {
            plan.close_files();
            is_over = self.clock.timeout_at(deadline, returned.notify.notified()).await.is_none();
            if let Some(parked) = &plan.parked {
                let count_before = params.partitions.len();
                is_over |= parked.unpark_changed(&mut params.partitions).is_err();
                if is_over {
                    parked.unpark_uncommitted(&mut params.partitions);
                }
                // Only a new request tells the leader how far the follower is in such a partition.
                is_over |= is_follower && params.partitions.len() > count_before;
                // The idle partitions are parked, so all others are due.
                plan.result.partitions.clear();
                plan.due.clear();
            } else {
                plan.due.extend(returned.take().into_iter().map(|number| number as usize));
                plan.due.sort_unstable();
                plan.due.dedup();
            }
            self.plan_fetch(params, plan).await;
            // Changes that bring no records must not keep the fetch waiting for ever.
            is_over |= !plan.totals.is_enough(params) && self.clock.now() >= deadline;
        }
    }

    /// Reads the partitions that are due, and those that have no result yet.
    async fn plan_fetch(&self, params: &FetchParams, plan: &mut FetchPlan) {
        plan.totals = FetchTotals { remaining_bytes: params.max_bytes, ..FetchTotals::default() };
        let unread = plan.result.partitions.len()..params.partitions.len();
        for index in std::mem::take(&mut plan.due).into_iter().chain(unread) {
            let request = &params.partitions[index];
            let ticket = plan.ticket(index, params);
            let result = self.read_partition(params, request, &mut plan.totals, ticket);
            let is_idle = result.as_ref().is_ok_and(|read| is_at_end(read, params));
            if !is_idle && !plan.totals.is_enough(params) {
                plan.due.push(index);
            }
            match plan.result.partitions.get_mut(index) {
                Some(fetched) => fetched.result = result,
                None => plan.result.partitions.push(request.with_result(result)),
            }
            // Thousands of partitions take milliseconds, so yield to other requests in between.
            if !is_idle || index.is_multiple_of(IDLE_READS_PER_BUDGET_UNIT) {
                tokio::task::coop::consume_budget().await;
            }
        }
    }

    /// Locates a partition's records, and adds them to `totals`.
    fn read_partition(
        &self,
        params: &FetchParams,
        request: &FetchPartition,
        totals: &mut FetchTotals,
        mut ticket: Option<Ticket>,
    ) -> Result<LogReadInfo, ReplicaError> {
        let replica = match &request.topic {
            TopicRef::Known(topic) if !topic.is_deleted() => {
                topic.partition_for_fetch(request.partition)
            }
            TopicRef::Known(_) | TopicRef::Name(_) => Err(ReplicaError::unknown_partition()),
            TopicRef::Id(_) => Err(ReplicaClientError::UnknownTopicId.into()),
        };
        totals.absent_partitions += usize::from(replica.is_err());
        let mut result = replica.and_then(|partition| {
            retry_if_segment_deleted(|| {
                self.locate_records(&partition, params, request, totals, ticket.take())
            })
        });
        if let Err(ReplicaError::MovedToTieredStorage(base)) = &mut result {
            // Producer snapshots count like records. A follower that gets none asks again.
            if totals.bytes > 0 && base.len() > totals.remaining_bytes as usize {
                **base = Default::default();
            }
            totals.bytes += base.len();
        }
        totals.remaining_bytes =
            params.max_bytes.saturating_sub_unsigned(totals.bytes as u32).max(0);
        let is_follower = matches!(params.reader, FetchReader::Follower(_));
        totals.must_respond_now |= match &result {
            Ok(read) => read.is_redirect() || (is_follower && request.has_news_for_follower(read)),
            // As in Kafka, an unknown topic does not prevent a consumer from waiting for the
            // others. A follower may just have heard of a new topic first, and asks again soon.
            Err(ReplicaError::Retriable(RetriableReplicaError::UnknownPartition))
            | Err(ReplicaError::Client(ReplicaClientError::UnknownTopicId)) => is_follower,
            Err(_) => true,
        };
        result
    }

    fn locate_records(
        &self,
        partition: &Arc<Partition>,
        params: &FetchParams,
        request: &FetchPartition,
        totals: &mut FetchTotals,
        ticket: Option<Ticket>,
    ) -> Result<LogReadInfo, ReplicaError> {
        let limit = request.partition_max_bytes.min(totals.remaining_bytes);
        let read_params = request.read_params(params, limit.max(0) as usize);
        let (mut read, plan) = partition.plan_read(&read_params, ticket)?;
        if plan.is_none() && !read.is_evicted {
            return Ok(read);
        }
        if limit < 0 {
            return Err(ReplicaClientError::NegativeFetchSize(limit).into());
        }
        match plan {
            // A reader that is behind in thousands of partitions gets only a few of them each time.
            Some(_) if limit == 0 && totals.bytes > 0 && totals.is_enough(params) => {}
            Some(plan) => {
                let located = totals.locate(&plan, request, &mut read);
                located.map_err(|error| self.handle_read_error(partition, error))?;
            }
            None => self.locate_evicted(partition, &read_params, request, totals, &mut read)?,
        }
        Ok(read)
    }

    /// A miss parks only this partition, whose ticket returns when the download has ended.
    #[cold]
    fn locate_evicted(
        &self,
        partition: &Arc<Partition>,
        params: &PartitionReadParams<'_>,
        request: &FetchPartition,
        totals: &mut FetchTotals,
        read: &mut LogReadInfo,
    ) -> Result<(), ReplicaError> {
        let (remote, offsets) =
            (self.remote_storage()?, read.fetch_offset..read.readable_end(params.isolation));
        if offsets.is_empty() {
            return Ok(());
        }
        let Some(chunk) = remote.poll_chunk(partition, offsets.start)? else {
            totals.awaits_download = true;
            return Ok(());
        };
        let located = totals.locate(&chunk.plan_read(offsets, params.max_bytes), request, read);
        located.map_err(|error| remote.discard(partition, &chunk, &error))?;
        if let Some(slices) = &read.slices {
            totals.backlog.is_behind = true;
            let is_read_through = slices.size_bytes() == slices.available_bytes();
            remote.note_read(partition, &chunk, read.fetch_offset, is_read_through);
        }
        Ok(())
    }

    fn count_replicated(&self, result: &FetchResult) {
        let reads = || result.partitions.iter().filter_map(|fetched| fetched.result.as_ref().ok());
        let bytes: usize = reads().map(LogReadInfo::size_bytes).sum();
        self.metrics.replication_bytes_out.inc_by(bytes as u64);
        let throttled = reads().filter(|read| read.is_throttled).map(LogReadInfo::size_bytes);
        self.leader_throttle.record(throttled.sum());
    }

    fn count_fetched(&self, result: &FetchResult) {
        for run in result.partitions.chunk_by(|a, b| a.topic.is_same(&b.topic)) {
            let TopicRef::Known(topic) = &run[0].topic else { continue };
            let mut count = run.len() as u64;
            for error in run.iter().filter_map(|fetched| fetched.result.as_ref().err()) {
                match error {
                    ReplicaError::Retriable(RetriableReplicaError::UnknownPartition) => count -= 1,
                    ReplicaError::Client(ReplicaClientError::NegativeFetchSize(_)) => {
                        topic.count_uncached(&self.metrics.failed_fetch_requests, 1);
                    }
                    _ => {}
                }
            }
            topic.counters.fetch_requests.inc_by(count);
        }
    }
}

/// Whether there was nothing to read, whatever the limits. A read does not tell where a log ends, so
/// this never holds for a replica.
#[inline]
fn is_at_end(read: &LogReadInfo, params: &FetchParams) -> bool {
    !matches!(params.reader, FetchReader::Follower(_) | FetchReader::Repair)
        && read.fetch_offset >= read.readable_end(params.isolation)
}

impl FetchPlan {
    #[inline]
    fn new(params: &FetchParams, parked: Option<ParkedPartitions>) -> Self {
        let returned = || parked.as_ref().map_or_else(Arc::default, |it| it.returned.clone());
        Self {
            result: FetchResult { partitions: Vec::with_capacity(params.partitions.len()) },
            due: Vec::new(),
            returned: (!params.max_wait.is_zero()).then(returned),
            parked,
            totals: FetchTotals::default(),
        }
    }

    /// The ticket for the partition at `index`, unless it is clear that the fetch will not wait.
    #[inline]
    fn ticket(&self, index: usize, params: &FetchParams) -> Option<Ticket> {
        let owner = self.returned.as_ref().filter(|_| !self.totals.is_enough(params))?;
        let number =
            self.parked.as_ref().map_or(index as u64, |_| params.partitions[index].position);
        Some(Ticket::new(owner, number))
    }

    /// Located records keep their segment files open, which a wait must not.
    fn close_files(&mut self) {
        for index in &self.due {
            if let Ok(read) = &mut self.result.partitions[*index].result {
                read.slices = None;
            }
        }
    }
}

impl FetchTotals {
    /// Gives `read` as many of the plan's records as the limits allow, and counts them.
    #[inline(always)]
    fn locate(
        &mut self,
        plan: &ReadPlan,
        request: &FetchPartition,
        read: &mut LogReadInfo,
    ) -> Result<(), DiskError> {
        let max_bytes = request.partition_max_bytes.min(self.remaining_bytes) as usize;
        let slices = plan.locate(max_bytes, self.bytes == 0)?;
        if let Some(aborted) = &mut read.aborted_transactions {
            *aborted = plan.aborted_txns(&slices)?;
        }
        self.backlog.bytes += slices.available_bytes().min(request.partition_max_bytes as usize);
        self.backlog.is_behind |= plan.starts_in_older_segment();
        self.bytes += slices.size_bytes();
        if !slices.is_empty() {
            read.slices = Some(slices);
        }
        Ok(())
    }

    #[inline]
    fn is_enough(&self, params: &FetchParams) -> bool {
        let min_bytes = usize::try_from(params.min_bytes).unwrap_or(0);
        self.must_respond_now
            || self.backlog.is_behind
            || self.bytes.max(self.backlog.bytes) >= min_bytes
    }
}

#[cfg(test)]
#[path = "planner_tests.rs"]
mod tests;
