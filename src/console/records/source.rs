//! Reads offsets and batches from this broker with the user's requests, and tells what became of them.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::batch::Batch;
use super::memory::{Charge, Memory};
use crate::PageError;
use crate::page::PageResult;
use crate::text::wire;
use crate::visit::Visit;
use ottla_base::common::Offset;
use ottla_base::env::Shortage;
use ottla_protocol::batch::{self, BatchError, EndTxnMarker};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::fetch::{
    AbortedTransaction, FetchPartition, FetchTopic, PartitionData,
};
use ottla_protocol::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::{FetchRequest, ListOffsetsRequest};
use ottla_protocol::wire::ResponseRecords;
use ottla_security::{AclOperation, Resource};
use ottla_storage::LogSlices;

pub const EARLIEST: i64 = -2;
pub const LATEST: i64 = -1;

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
}

impl Source for LocalTopic<'_> {
    fn fetch(
        &self,
        partition: i32,
        offset: Offset,
        bytes_max: usize,
    ) -> PageResult<Option<FetchedBatches>> {
        // A response has its first batch whole, whatever its limit.
        let first = self.locate_batch(partition, offset).unwrap_or(LogSlices::EMPTY);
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
        Ok(Self { visit, name, memory })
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
            check(data.error_code)?;
            if isolation_level == 0 {
                data.aborted_transactions = self.aborted_transactions(partition, offset, bytes_max);
            }
            let batches = label_batches(data, &open_before).map_err(PageError::unavailable)?;
            if !batches.is_empty() {
                return Ok(Some(batches));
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
        let response = self
            .visit
            .send(&ListOffsetsRequest { replica_id: -1, topics, ..Default::default() }, 6)?;
        let answers = response.topics.into_iter().flat_map(|it| it.partitions);
        let mut offsets: HashMap<_, _> = answers
            .map(|it| (it.partition_index, check(it.error_code).map(|()| it.offset)))
            .collect();
        Ok(indexes.iter().map(|index| offsets.remove(index).unwrap_or(Ok(-1))).collect())
    }

    /// That of the last segment. It spares reading the partitions that have nothing for the page.
    pub fn newest_timestamp(&self, index: i32) -> Option<i64> {
        let partition = self.visit.broker().replicas.topics.partition(self.name, index)?;
        partition.with_leader_log(|log, _, _| {
            log.segment_largest_timestamp(log.segments().last()?.base_offset).ok()?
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

fn label_batches(
    data: PartitionData,
    open: &HashMap<i64, Offset>,
) -> Result<Vec<Batch>, BatchError> {
    let Some(ResponseRecords::InMemory(bytes)) = data.records else { return Ok(Vec::new()) };
    let mut coming = data.aborted_transactions.unwrap_or_default();
    coming.sort_by_key(|it| std::cmp::Reverse(it.first_offset));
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
