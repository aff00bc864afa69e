//! Reads partitions at their leaders, as a consumer with `read_committed` would.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use super::TestError;
use super::brokers::RunningBrokers;
use super::wait::Obstacle;
use ottla_base::common::{LeaderEpoch, Offset, TopicPartition};
use ottla_broker::Broker;
use ottla_protocol::batch::{self, BatchHeader, Record, RecordHeader};
use ottla_replica::{
    CompactedAgainst, FetchParams, FetchPartition, FetchReader, IsolationLevel, LogReadInfo,
    ReplicaError, TopicRef,
};

const FETCH_BYTES: i32 = 256 << 10;
/// As much as a seed's line can have.
const RECORD_BYTES_MAX: usize = 160 << 20;
/// What a record and each of its headers take besides their bytes.
const RECORD_OVERHEAD_BYTES: usize = 200;
const HEADER_OVERHEAD_BYTES: usize = 64;

pub struct Leader {
    broker: Arc<Broker>,
    partition: TopicPartition,
    pub epoch: LeaderEpoch,
    /// From the log's start to its last stable offset.
    pub offsets: Range<Offset>,
    /// Whether an open transaction holds records back.
    pub has_open_txn: bool,
}

#[derive(Default)]
pub struct ReadStep {
    pub records: Vec<Record>,
    pub size_bytes: usize,
    pub next_offset: Offset,
}

impl RunningBrokers<'_> {
    pub fn leader(&self, partition: &TopicPartition) -> Result<Leader, Obstacle> {
        let leader = self.brokers.iter().filter_map(|broker| {
            let replica = self.replica(broker.id, &partition.topic, partition.partition)?;
            let epoch = replica.leader_epoch();
            replica.with_leader_log(|log, stable_offset, high_watermark| Leader {
                broker: broker.clone(),
                partition: partition.clone(),
                epoch,
                offsets: log.start_offset().min(stable_offset)..stable_offset,
                has_open_txn: stable_offset < high_watermark,
            })
        });
        let newest = leader.max_by_key(|it| it.epoch);
        newest.ok_or_else(|| Obstacle::Outage(format!("{partition} has no leader that runs")))
    }
}

impl Leader {
    /// Reads some records from `from` on, and stops once they have more than `bytes_max`.
    pub async fn read(&self, from: Offset, bytes_max: usize) -> Result<ReadStep, Obstacle> {
        let name = self.partition.clone();
        let info = self.fetch(from).await.map_err(|error| match error {
            ReplicaError::Corrupt => TestError::Failure(format!("{name}: {error}")).into(),
            _ => Obstacle::Outage(format!("{name}: {error}")),
        })?;
        if info.is_evicted && info.slices.is_none() {
            return Err(Obstacle::Outage(format!("{name}: its records are being downloaded")));
        }
        let reading = self.broker.env.tasks.spawn_blocking(move || take_records(info, bytes_max));
        let step = reading.await.unwrap_or_else(|error| Err(error.to_string()));
        // A segment may have been deleted meanwhile.
        step.map_err(|reason| Obstacle::Outage(format!("{name}: {reason}")))
    }

    async fn fetch(&self, fetch_offset: Offset) -> Result<LogReadInfo, ReplicaError> {
        let partition = FetchPartition {
            topic: TopicRef::Name(self.partition.topic.clone()),
            partition: self.partition.partition,
            position: 0,
            fetch_offset,
            partition_max_bytes: FETCH_BYTES,
            current_leader_epoch: None,
            last_fetched_epoch: None,
            compacted_against: CompactedAgainst::NONE,
            log_start_offset: -1,
            high_watermark: Offset::MAX,
            reported: None,
        };
        let params = FetchParams {
            reader: FetchReader::LeaderOnly,
            isolation: IsolationLevel::ReadCommitted,
            max_wait: Duration::ZERO,
            min_bytes: 0,
            max_bytes: FETCH_BYTES,
            by_topic_id: false,
            partitions: vec![partition],
            parked: None,
        };
        let mut fetched = self.broker.replicas.reader.fetch(params).await;
        fetched.partitions.pop().expect("a result for each partition").result
    }
}

fn take_records(info: LogReadInfo, bytes_max: usize) -> Result<ReadStep, String> {
    let Some(slices) = info.slices else {
        // Compaction has left nothing here.
        let next_offset = info.fetch_offset.max(info.last_stable_offset);
        return Ok(ReadStep { next_offset, ..ReadStep::default() });
    };
    let bytes = slices.verify().and_then(|it| it.read()).map_err(|error| error.to_string())?;
    let aborted = info.aborted_transactions.unwrap_or_default();
    let is_aborted = |header: &BatchHeader| {
        let mut own = aborted.iter().filter(|it| it.producer_id == header.producer_id);
        header.is_transactional()
            && own.any(|it| (it.first_offset..it.last_offset).contains(&header.base_offset))
    };
    let mut step = ReadStep { next_offset: info.fetch_offset, ..ReadStep::default() };
    for batch in batch::batches(&bytes) {
        let (header, batch) = batch.map_err(|error| error.to_string())?;
        if !header.is_control() && !is_aborted(&header) {
            for record in batch::records_with_limit(&batch, RECORD_BYTES_MAX) {
                step.add(record.map_err(|error| error.to_string())?);
                if step.size_bytes > bytes_max {
                    return Ok(step);
                }
            }
        }
        step.next_offset = header.next_offset();
    }
    Ok(step)
}

impl ReadStep {
    fn add(&mut self, record: Record) {
        if record.offset < self.next_offset {
            return;
        }
        let size_of = |bytes: &Option<bytes::Bytes>| bytes.as_deref().map_or(0, answer_bytes);
        let header_bytes =
            |it: &RecordHeader| HEADER_OVERHEAD_BYTES + it.key.len() + size_of(&it.value);
        self.size_bytes += RECORD_OVERHEAD_BYTES + size_of(&record.key) + size_of(&record.value);
        self.size_bytes += record.headers.iter().map(header_bytes).sum::<usize>();
        self.next_offset = record.offset + 1;
        self.records.push(record);
    }
}

/// In JSON, a control character of a text takes up to six bytes.
fn answer_bytes(bytes: &[u8]) -> usize {
    let text = str::from_utf8(bytes).unwrap_or_default();
    bytes.len() + 5 * text.bytes().filter(|byte| *byte < b' ').count()
}
