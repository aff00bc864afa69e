//! Reads offsets and batches from this broker with the user's requests, and tells what became of them.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::batch::Batch;
use super::memory::{Charge, Memory};
use crate::PageError;
use crate::page::PageResult;
use crate::text::wire;
use crate::visit::Visit;
use ottla_base::common::{CompactSort, Offset};
use ottla_base::env::{Instant, Shortage};
use ottla_protocol::batch::{self, BatchError, EndTxnMarker};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::fetch::{
    AbortedTransaction, FetchPartition, FetchTopic, PartitionData,
};
use ottla_protocol::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::{FetchRequest, ListOffsetsRequest};
use ottla_protocol::wire::ResponseRecords;
use ottla_replica::Partition;
use ottla_security::{AclOperation, Resource};
use ottla_storage::LogSlices;

pub const EARLIEST: i64 = -2;
pub const LATEST: i64 = -1;
/// Long enough to learn that the bucket is away, and well below the time for which a page waits.
const BUCKET_WAIT: Duration = Duration::from_secs(5);

/// What a batch is to a consumer with `read_committed`.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Status {
    Readable,
    Aborted,
    Uncommitted,
    HeldBack,
    CommitMarker,
    AbortMarker,
}

impl Status {
    pub fn is_marker(self) -> bool {
        matches!(self, Self::CommitMarker | Self::AbortMarker)
    }

    /// The label, its tone and its meaning.
    pub(crate) fn badge(self) -> Option<(&'static str, &'static str, &'static str)> {
        Some(match self {
            Self::Readable => return None,
            Self::Aborted => (
                "aborted",
                "fault",
                "Its transaction was aborted, so consumers with read_committed skip it.",
            ),
            Self::Uncommitted => (
                "uncommitted",
                "warning",
                "Its transaction was still open when this was read. Consumers with read_committed wait for its end.",
            ),
            Self::HeldBack => (
                "held back",
                "note",
                "An earlier transaction was still open when this was read. After its end, consumers with read_committed get this record, unless its own was aborted.",
            ),
            Self::CommitMarker => (
                "commit marker",
                "ok",
                "It commits a transaction. It takes an offset, but no consumer gets it.",
            ),
            Self::AbortMarker => (
                "abort marker",
                "fault",
                "It aborts a transaction. It takes an offset, but no consumer gets it.",
            ),
        })
    }
}

pub struct FetchedBatches {
    /// At least one, unless the partition has no more.
    pub batches: Vec<Batch>,
    pub charge: Charge,
}

/// The partitions of a topic.
pub trait Source {
    /// Returns `None` if the offset is out of range.
    fn fetch(
        &self,
        partition: i32,
        offset: Offset,
        bytes_max: usize,
    ) -> PageResult<Option<FetchedBatches>>;
}

pub struct LocalTopic<'a> {
    visit: &'a Visit,
    name: &'a str,
    memory: &'a Memory,
    /// Until then it waits for evicted records. Their download goes on afterwards.
    pub bucket_deadline: Instant,
}

impl Source for LocalTopic<'_> {
    fn fetch(
        &self,
        partition: i32,
        offset: Offset,
        bytes_max: usize,
    ) -> PageResult<Option<FetchedBatches>> {
        // A response has its first batch whole, whatever its limit.
        let first = self.load_batch(partition, offset)?.unwrap_or(LogSlices::EMPTY);
        let size_bytes = first.size_bytes().max(bytes_max);
        // The broker may copy the batches into its response, which is then copied for the page.
        let mut charge = match self.memory.charge(2 * size_bytes) {
            Err(Shortage::Ceiling) if first.size_bytes() > bytes_max => {
                return self.unfetched(&first).map(Some);
            }
            charge => charge?,
        };
        let batches = self.send_fetch(partition, offset, bytes_max)?;
        charge.resize(size_bytes)?;
        Ok(batches.map(|batches| FetchedBatches { batches, charge }))
    }
}

impl<'a> LocalTopic<'a> {
    pub fn open(visit: &'a Visit, name: &'a str, memory: &'a Memory) -> PageResult<Self> {
        visit.require(AclOperation::Read, Resource::Topic(name))?;
        let bucket_deadline = visit.broker().env.clock.deadline_in(BUCKET_WAIT);
        Ok(Self { visit, name, memory, bucket_deadline })
    }

    fn partition_if_evicted(&self, index: i32, offset: Offset) -> Option<Arc<Partition>> {
        let partition = self.visit.broker().replicas.topics.partition(self.name, index)?;
        let evicted =
            partition.with_leader_log(|log, _, _| log.start_offset()..log.local_start_offset())?;
        evicted.contains(&offset).then_some(partition)
    }

    /// Like [`Self::locate_batch`], but waits for an evicted one.
    fn load_batch(&self, index: i32, offset: Offset) -> PageResult<Option<LogSlices>> {
        let Some(partition) = self.partition_if_evicted(index, offset) else {
            return Ok(self.locate_batch(index, offset));
        };
        let deadline = self.bucket_deadline;
        let chunk = self.visit.wait(|broker| async move {
            let remote = broker.replicas.reader.remote.get()?;
            broker.env.clock.timeout_at(deadline, remote.chunk(&partition, offset)).await
        })?;
        // After the deadline the fetch takes over, whose attempt lasts from one step to the next.
        let chunk = chunk.transpose().map_err(|_| PageError::bucket_unreadable())?;
        Ok(chunk.and_then(|it| it.plan_read(offset..it.end_offset(), 1).locate(1, true).ok()))
    }

    fn locate_batch(&self, index: i32, offset: Offset) -> Option<LogSlices> {
        let partition = self.visit.broker().replicas.topics.partition(self.name, index)?;
        let plan = partition.with_leader_log(|log, _, _| log.plan_read(offset, Offset::MAX))?;
        plan.ok()?.locate(1, true).ok()
    }

    /// A batch without its bytes, which tells a scan what it must skip.
    fn unfetched(&self, batch: &LogSlices) -> PageResult<FetchedBatches> {
        let mut batches = Vec::new();
        let visited = batch.visit_headers(|header, _| {
            batches.push(Batch { header: *header, bytes: None, status: Status::Readable });
            false
        });
        visited.map_err(PageError::unavailable)?;
        Ok(FetchedBatches { batches, charge: self.memory.charge(0)? })
    }

    fn send_fetch(
        &self,
        partition: i32,
        offset: Offset,
        bytes_max: usize,
    ) -> PageResult<Option<Vec<Batch>>> {
        let wanted = FetchPartition {
            partition,
            fetch_offset: offset,
            partition_max_bytes: bytes_max as i32,
            ..Default::default()
        };
        let topics = vec![FetchTopic {
            topic: wire(self.name),
            partitions: vec![wanted],
            ..Default::default()
        }];
        // Only read_committed names the aborted transactions, and only the other level reads on.
        for isolation_level in [1, 0] {
            let request =
                FetchRequest { isolation_level, topics: topics.clone(), ..Default::default() };
            let open_before = if isolation_level == 0 {
                self.open_transactions(partition)
            } else {
                HashMap::new()
            };
            let response = self.visit.send(&request, 12)?;
            check(response.error_code)?;
            let Some(mut data) = response.responses.into_iter().flat_map(|it| it.partitions).next()
            else {
                let throttle = Duration::from_millis(response.throttle_time_ms.max(1) as u64);
                return Err(PageError::throttled(throttle));
            };
            if ErrorCode::check(data.error_code) == Err(ErrorCode::OffsetOutOfRange) {
                return Ok(None);
            }
            let is_evicted = self.partition_if_evicted(partition, offset).is_some();
            if is_evicted {
                check_remote(data.error_code)?;
            }
            check(data.error_code)?;
            if isolation_level == 0 {
                data.aborted_transactions = self.aborted_transactions(partition, offset, bytes_max);
            }
            let batches = label_batches(data, &open_before).map_err(PageError::unavailable)?;
            if !batches.is_empty() {
                return Ok(Some(batches));
            }
            if is_evicted {
                return Err(PageError::downloading());
            }
        }
        Ok(Some(Vec::new()))
    }

    /// Each partition's first offset at or after a time, which is -1 if it has none.
    pub fn offsets_at(
        &self,
        indexes: &[i32],
        timestamp: i64,
    ) -> PageResult<Vec<PageResult<Offset>>> {
        let partitions = indexes
            .iter()
            .map(|it| ListOffsetsPartition {
                partition_index: *it,
                timestamp,
                ..Default::default()
            })
            .collect();
        let topics = vec![ListOffsetsTopic { name: wire(self.name), partitions }];
        let may_download = timestamp >= 0 && self.visit.image().is_tiered(self.name);
        let mut request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
        if may_download {
            let wait = self.bucket_deadline - self.visit.broker().env.clock.now();
            request.timeout_ms = wait.as_millis().max(1) as i32;
        }
        let response = self.visit.send(&request, if may_download { 10 } else { 6 })?;
        let check = if may_download { check_remote } else { check };
        let mut offsets = HashMap::new();
        for answer in response.topics.into_iter().flat_map(|it| it.partitions) {
            match check(answer.error_code) {
                Err(error) if error.is_throttle() => return Err(error),
                result => offsets.insert(answer.partition_index, result.map(|()| answer.offset)),
            };
        }
        Ok(indexes.iter().map(|index| offsets.remove(index).unwrap_or(Ok(-1))).collect())
    }

    /// That of the last segment. It spares reading the partitions that have nothing for the page.
    pub fn newest_timestamp(&self, index: i32) -> Option<i64> {
        let partition = self.visit.broker().replicas.topics.partition(self.name, index)?;
        partition.with_leader_log(|log, _, _| {
            let Some(last) = log.segments().pop() else { return log.newest_evicted_ms() };
            log.segment_largest_timestamp(last.base_offset).ok()?
        })?
    }

    /// That with which the batch at `offset` begins. It does the same for reading forward.
    pub fn first_timestamp(&self, index: i32, offset: Offset) -> Option<i64> {
        let fetched = self.unfetched(&self.locate_batch(index, offset)?).ok()?;
        let header = fetched.batches.first()?.header;
        // A marker has the broker's time, and compaction may have put a deadline in this field.
        Some(header.base_timestamp).filter(|it| !header.is_control() && *it <= header.max_timestamp)
    }

    pub fn start_offset(&self, index: i32) -> Option<Offset> {
        let partition = self.visit.broker().replicas.topics.partition(self.name, index)?;
        partition.with_leader_log(|log, _, _| log.start_offset())
    }

    /// No response names those that lie behind an open transaction, but the log knows them.
    fn aborted_transactions(
        &self,
        index: i32,
        offset: Offset,
        bytes_max: usize,
    ) -> Option<Vec<AbortedTransaction>> {
        let partition = self.visit.broker().replicas.topics.partition(self.name, index)?;
        let plan = partition
            .with_leader_log(|log, _, end| log.plan_read_committed(offset, end, bytes_max))?
            .ok()?;
        let aborted = plan.aborted_txns(&plan.locate(bytes_max, true).ok()?).ok()?;
        let named = aborted.iter().map(|it| AbortedTransaction {
            producer_id: it.producer_id.0,
            first_offset: it.first_offset,
        });
        Some(named.collect())
    }

    /// The first offset of each producer's open transaction.
    fn open_transactions(&self, index: i32) -> HashMap<i64, Offset> {
        let partition = self.visit.broker().replicas.topics.partition(self.name, index);
        let producers = partition.and_then(|it| it.active_producers().ok()).unwrap_or_default();
        producers
            .into_iter()
            .filter_map(|(id, entry)| Some((id.0, entry.txn_first_offset?)))
            .collect()
    }
}

fn check(code: i16) -> PageResult<()> {
    PageError::check(
        code,
        Some("The leader has refused the read. Try again, or see Cluster for what is wrong."),
    )
}

fn check_remote(code: i16) -> PageResult<()> {
    match ErrorCode::check(code) {
        Err(ErrorCode::RequestTimedOut) => Err(PageError::downloading()),
        Err(ErrorCode::KafkaStorageError) => Err(PageError::bucket_unreadable()),
        _ => check(code),
    }
}

fn label_batches(
    data: PartitionData,
    open: &HashMap<i64, Offset>,
) -> Result<Vec<Batch>, BatchError> {
    let Some(ResponseRecords::InMemory(bytes)) = data.records else { return Ok(Vec::new()) };
    let mut coming = data.aborted_transactions.unwrap_or_default();
    coming.compact_sort_by_key(|it| std::cmp::Reverse(it.first_offset));
    let mut aborting = HashSet::new();
    let labelled = batch::batches(&bytes).map(|batch| {
        let (header, bytes) = batch?;
        while let Some(begun) = coming.pop_if(|it| it.first_offset <= header.last_offset()) {
            aborting.insert(begun.producer_id);
        }
        let producer = &header.producer_id.0;
        let status = if header.is_control() {
            aborting.remove(producer);
            let marker = batch::records(&bytes)
                .flatten()
                .find_map(|it| EndTxnMarker::parse(&it.key?, &it.value?));
            if marker.is_some_and(|it| !it.commit) {
                Status::AbortMarker
            } else {
                Status::CommitMarker
            }
        } else if header.is_transactional() && aborting.contains(producer) {
            Status::Aborted
        } else if open.get(producer).is_some_and(|first| *first <= header.base_offset) {
            Status::Uncommitted
        } else if header.base_offset >= data.last_stable_offset {
            Status::HeldBack
        } else {
            Status::Readable
        };
        Ok(Batch { header, bytes: Some(bytes), status })
    });
    labelled.collect()
}
