//! Reads partitions from their leaders, for `--plan`, `--verify` and `--back`.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::messages::TopicName;

use super::link::{Offsets, about, by_leader};
use crate::Exception;
use crate::admin::{
    Admin, AttemptError, RequestTarget, Topics, by_topic, partition_of, single_result, str_bytes,
};
use crate::console::consumer::delivery::Delivery;
use ottla_base::common::{Offset, TopicPartition};
use ottla_protocol::batch::{Record, batches};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData};
use ottla_protocol::wire::ResponseRecords;

pub const LAST_FETCH_BY_NAME: i16 = 12;
pub const FETCH_BYTES: i32 = 1 << 20;
const FETCH_BYTES_MIN: i32 = 16 << 10;
/// What the partitions of one prefetch share.
pub const PREFETCH_BYTES: i32 = 32 << 20;
/// A batch that is larger than a quota's whole window never comes.
const THROTTLE_PATIENCE: Duration = Duration::from_secs(120);
const DOWNLOAD_PATIENCE: Duration = Duration::from_secs(60);
const DOWNLOAD_PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone, Copy)]
pub enum Isolation {
    Uncommitted = 0,
    Committed = 1,
}

#[derive(Clone, Copy)]
pub enum Side {
    Source,
    Target,
}

impl Side {
    fn blame(self) -> impl Fn(Exception) -> Exception {
        about(match self {
            Self::Source => "At the source",
            Self::Target => "On the target",
        })
    }
}

pub fn bytes_of(data: &PartitionData) -> Bytes {
    match &data.records {
        Some(ResponseRecords::InMemory(bytes)) => bytes.clone(),
        _ => Bytes::new(),
    }
}

/// Whether the broker has records at `offset`, but has sent none. It is still getting them from its bucket.
fn is_pending(data: &PartitionData, offset: Offset, isolation: Isolation) -> bool {
    let end = match isolation {
        Isolation::Uncommitted => data.high_watermark,
        Isolation::Committed => data.last_stable_offset,
    };
    offset < end && bytes_of(data).is_empty()
}

enum Answer {
    Data(Box<PartitionData>),
    Throttle(Duration),
}

pub struct LogReader<'a> {
    side: Side,
    admin: &'a mut Admin,
    partition: TopicPartition,
    /// Looking it up costs as much as the topic has partitions, so that is left to retries.
    leader: Option<i32>,
    fetch_bytes: i32,
    prefetched: Option<Prefetched>,
    /// An empty answer below the end is no gap, which only compaction leaves, so it is asked again.
    pub awaits_downloads: bool,
}

/// What a `read_committed` consumer gets at an offset, or its error.
pub struct Prefetched {
    offset: Offset,
    pub data: PartitionData,
}

/// Fetches at all `offsets`, with one request for each leader. It tries only once, and may give a
/// partition too few bytes for a batch, so a [`LogReader`] has to get what is missing.
pub fn prefetch(
    admin: &mut Admin,
    topics: &Topics,
    offsets: &Offsets,
) -> BTreeMap<TopicPartition, Prefetched> {
    let share = PREFETCH_BYTES / offsets.len().max(1) as i32;
    let (share, mut results) = (share.clamp(FETCH_BYTES_MIN, FETCH_BYTES), BTreeMap::new());
    admin.deadline = None;
    for (leader, names) in by_leader(topics, offsets.keys()) {
        let rows = by_topic(names, |name| {
            let row = FetchPartition::default().with_partition(name.partition);
            row.with_fetch_offset(offsets[name]).with_partition_max_bytes(share)
        });
        let topic = |(name, rows): (TopicName, _)| {
            FetchTopic::default().with_topic(name.0).with_partitions(rows)
        };
        let request = FetchRequest::default()
            .with_isolation_level(Isolation::Committed as i8)
            .with_max_bytes(2 * PREFETCH_BYTES)
            .with_topics(rows.map(topic).collect());
        let response = admin.ask(RequestTarget::Node(leader), &request, 5..=LAST_FETCH_BY_NAME);
        for topic in response.into_iter().flat_map(|it| it.responses) {
            for data in topic.partitions {
                let name = TopicPartition::new(&*topic.topic, data.partition_index);
                results
                    .extend(offsets.get(&name).map(|&offset| (name, Prefetched { offset, data })));
            }
        }
    }
    results
}

impl<'a> LogReader<'a> {
    pub fn new(
        side: Side,
        admin: &'a mut Admin,
        partition: TopicPartition,
        topics: &Topics,
    ) -> Self {
        let leader = partition_of(topics, &partition).ok().map(|it| it.leader_id.0);
        let (fetch_bytes, prefetched) = (FETCH_BYTES, None);
        Self { side, admin, partition, leader, fetch_bytes, prefetched, awaits_downloads: false }
    }

    pub fn with_prefetched(self, prefetched: Option<Prefetched>) -> Self {
        let has_batch = |it: &Prefetched| {
            it.data.error_code == 0 && batches(&bytes_of(&it.data)).next().is_some()
        };
        Self { prefetched: prefetched.filter(has_batch), ..self }
    }

    pub fn fetch(
        &mut self,
        offset: Offset,
        isolation: Isolation,
    ) -> Result<PartitionData, Exception> {
        let start = Instant::now();
        while start.elapsed() < THROTTLE_PATIENCE {
            match self.fetch_once(offset, isolation).map_err(self.side.blame())? {
                Answer::Data(data)
                    if self.awaits_downloads && is_pending(&data, offset, isolation) =>
                {
                    if start.elapsed() > DOWNLOAD_PATIENCE {
                        let message =
                            format!("No records come at offset {offset}. Is its bucket away?");
                        let cause =
                            Exception::from_code(ErrorCode::RequestTimedOut, Some(&message));
                        return Err(self.side.blame()(cause));
                    }
                    std::thread::sleep(DOWNLOAD_PAUSE);
                    continue;
                }
                Answer::Data(data) => return Ok(*data),
                Answer::Throttle(time) => std::thread::sleep(time.min(THROTTLE_PATIENCE)),
            }
            self.fetch_bytes = FETCH_BYTES_MIN.max(self.fetch_bytes / 2);
        }
        let message = "This user's consumer_byte_rate lets no batch through.";
        Err(Exception::from_code(ErrorCode::ThrottlingQuotaExceeded, Some(message)))
            .map_err(self.side.blame())
    }

    fn fetch_once(&mut self, offset: Offset, isolation: Isolation) -> Result<Answer, Exception> {
        let row = FetchPartition::default()
            .with_partition(self.partition.partition)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(self.fetch_bytes);
        let topic = FetchTopic::default()
            .with_topic(str_bytes(&self.partition.topic))
            .with_partitions(vec![row]);
        let request =
            FetchRequest::default().with_isolation_level(isolation as i8).with_topics(vec![topic]);
        self.admin.retry("Fetch", |admin| {
            let leader = self.leader.take();
            let node = leader.map_or(RequestTarget::Leader(&self.partition), RequestTarget::Node);
            let response = admin.ask(node, &request, 5..=LAST_FETCH_BY_NAME)?;
            if response.responses.is_empty() && response.throttle_time_ms > 0 {
                self.leader = leader;
                return Ok(Answer::Throttle(Duration::from_millis(
                    response.throttle_time_ms as u64,
                )));
            }
            let topic = single_result(response.responses).map_err(AttemptError::Retriable)?;
            let data = single_result(topic.partitions)?;
            Exception::check(data.error_code, None).map_err(AttemptError::by_code)?;
            self.leader = leader;
            Ok(Answer::Data(Box::new(data)))
        })
    }

    /// What a `read_committed` consumer gets at `offset`, and all the batches that came with it.
    pub fn fetch_committed(
        &mut self,
        offset: Offset,
    ) -> Result<(Delivery, PartitionData), Exception> {
        let mut data = match self.prefetched.take().filter(|it| it.offset == offset) {
            Some(prefetched) => prefetched.data,
            None => self.fetch(offset, Isolation::Committed)?,
        };
        let mut delivery = Delivery::new(self.partition.clone(), 0, offset.into());
        let aborted = data.aborted_transactions.take().unwrap_or_default();
        delivery.add_batches(&bytes_of(&data), aborted, true).map_err(self.side.blame())?;
        Ok((delivery, data))
    }

    /// Visits the committed records in `offsets`. Returns how far the log is stable within them.
    pub fn scan(
        &mut self,
        offsets: Range<Offset>,
        mut visit: impl FnMut(Record),
    ) -> Result<Offset, Exception> {
        let mut offset = offsets.start;
        loop {
            let (delivery, data) = self.fetch_committed(offset)?;
            for record in delivery.records() {
                let record = record.map_err(self.side.blame())?.record;
                if record.offset < offsets.end {
                    visit(record);
                }
            }
            if delivery.end.offset == offset
                || delivery.end.offset >= data.last_stable_offset.min(offsets.end)
            {
                return Ok(delivery.end.offset.min(offsets.end));
            }
            offset = delivery.end.offset;
        }
    }
}

/// The `offsets` at which the committed records of two logs differ, with each log's digest if it has one.
pub fn differing_records(
    readers: [&mut LogReader<'_>; 2],
    offsets: Range<Offset>,
) -> Result<BTreeMap<Offset, [Option<u32>; 2]>, Exception> {
    let mut digests = BTreeMap::<Offset, [Option<u32>; 2]>::new();
    for (index, reader) in readers.into_iter().enumerate() {
        let stable_end = reader.scan(offsets.clone(), |record| {
            digests.entry(record.offset).or_default()[index] = Some(content_digest(&record));
        })?;
        if stable_end < offsets.end {
            let message = format!("Waiting for a transaction that is open at offset {stable_end}.");
            return Err(Exception::from_code(ErrorCode::OffsetNotAvailable, Some(&message)));
        }
    }
    digests.retain(|_, [one, other]| one != other);
    Ok(digests)
}

/// A checksum of a record without its offset and timestamp.
pub fn content_digest(record: &Record) -> u32 {
    let headers = record.headers.iter().flat_map(|it| [Some(&it.key), it.value.as_ref()]);
    let parts = [record.key.as_ref(), record.value.as_ref()].into_iter().chain(headers);
    parts.fold(0, |crc, part| {
        let length = part.map_or(-1, |it| it.len() as i64);
        crc32c::crc32c_append(
            crc32c::crc32c_append(crc, &length.to_be_bytes()),
            part.map_or(&[], |it| it),
        )
    })
}
