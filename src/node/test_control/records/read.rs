//! `read`: the records of a topic, once there are enough of them.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::ser::SerializeMap;
use serde::{Deserialize, Serialize, Serializer};

use super::schemas::Decoders;
use super::{Header, TestControl, TestError, TestFuture};
use crate::test_control::brokers::RunningBrokers;
use crate::test_control::wait::{DEFAULT_WAIT_MS, Obstacle, list};
use ottla_base::common::{LeaderEpoch, Offset, TopicId, TopicPartition, quoted};
use ottla_protocol::batch;

/// What the records of one answer may take in memory.
const ANSWER_BYTES_MAX: usize = 128 << 20;
const STEP_BYTES: usize = 8 << 20;

/// Chooses the records of a topic, and says how many to wait for.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ReadQuery {
    topic: String,
    partition: Option<i32>,
    offset: Offset,
    min: usize,
    wait_ms: u64,
    decode: bool,
}

impl Default for ReadQuery {
    fn default() -> Self {
        Self::new("")
    }
}

impl ReadQuery {
    /// All records that the topic has now.
    pub fn new(topic: impl Into<String>) -> Self {
        let (topic, wait_ms) = (topic.into(), DEFAULT_WAIT_MS);
        Self { topic, partition: None, offset: 0, min: 0, wait_ms, decode: false }
    }

    #[must_use]
    pub fn partition(self, index: i32) -> Self {
        Self { partition: Some(index), ..self }
    }

    /// Leaves out the records below this offset.
    #[must_use]
    pub fn offset(self, offset: i64) -> Self {
        Self { offset, ..self }
    }

    /// Waits until there are `min` records, and fails after `timeout`.
    #[must_use]
    pub fn wait_for(self, min: usize, timeout: Duration) -> Self {
        Self { min, wait_ms: timeout.as_millis().try_into().unwrap_or(u64::MAX), ..self }
    }

    /// Replaces each key and value that names a schema by its JSON.
    #[must_use]
    pub fn decode(self) -> Self {
        Self { decode: true, ..self }
    }
}

/// A record as a consumer gets it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredRecord {
    pub partition: i32,
    pub offset: i64,
    /// Milliseconds since the Unix epoch.
    pub timestamp: i64,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<Header>,
    /// Whether `key` is the JSON that a schema has made of it.
    pub is_key_decoded: bool,
    pub is_value_decoded: bool,
}

impl StoredRecord {
    fn new(partition: i32, record: batch::Record) -> Self {
        let header = |it: batch::RecordHeader| {
            (String::from_utf8_lossy(&it.key).into_owned(), it.value.map(Vec::from))
        };
        Self {
            partition,
            offset: record.offset,
            timestamp: record.timestamp,
            key: record.key.map(Vec::from),
            value: record.value.map(Vec::from),
            headers: record.headers.into_iter().map(header).collect(),
            is_key_decoded: false,
            is_value_decoded: false,
        }
    }
}

/// `None` if the bytes are no text.
fn as_text(bytes: Option<&Vec<u8>>) -> Option<Option<&str>> {
    bytes.map(|it| str::from_utf8(it)).transpose().ok()
}

/// Has the fields of a seed's line, in base64 where they are no text.
impl Serialize for StoredRecord {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let encode = |bytes: &Option<Vec<u8>>| bytes.as_ref().map(|it| STANDARD.encode(it));
        let mut fields = serializer.serialize_map(None)?;
        fields.serialize_entry("partition", &self.partition)?;
        fields.serialize_entry("offset", &self.offset)?;
        fields.serialize_entry("timestamp", &self.timestamp)?;
        for (name, bytes, is_decoded) in
            [("key", &self.key, self.is_key_decoded), ("value", &self.value, self.is_value_decoded)]
        {
            match as_text(bytes.as_ref()) {
                Some(text) => fields.serialize_entry(name, &text)?,
                None => fields.serialize_entry(&format!("{name}_base64"), &encode(bytes))?,
            }
            if is_decoded {
                fields.serialize_entry(&format!("{name}_decoded"), &true)?;
            }
        }
        let texts = self.headers.iter().map(|(name, value)| Some((name, as_text(value.as_ref())?)));
        match texts.collect::<Option<Vec<_>>>() {
            Some(texts) => fields.serialize_entry("headers", &texts)?,
            None => {
                let encoded = self.headers.iter().map(|(name, value)| (name, encode(value)));
                fields.serialize_entry("headers_base64", &Vec::from_iter(encoded))?;
            }
        }
        fields.end()
    }
}

#[derive(Serialize)]
pub struct ReadResult {
    /// In the order of their partitions and offsets.
    pub records: Vec<StoredRecord>,
}

#[derive(Default)]
struct PartitionRead {
    /// A reset, a restore or a new topic of the same name changes this, and the read begins anew.
    log: Option<(TopicId, LeaderEpoch, Offset)>,
    next_offset: Offset,
    size_bytes: usize,
    records: Vec<StoredRecord>,
}

/// What the attempts of one call have read so far.
struct TopicRead<'a> {
    query: &'a ReadQuery,
    partitions: BTreeMap<i32, PartitionRead>,
    size_bytes: usize,
}

impl TestControl {
    /// Returns the committed records of a topic.
    ///
    /// # Errors
    /// [`TestError::Timeout`] if there are too few, or the topic does not exist.
    pub fn read(&self, query: ReadQuery) -> TestFuture<'_, ReadResult> {
        Box::pin(self.run_read(query))
    }

    async fn run_read(&self, query: ReadQuery) -> Result<ReadResult, TestError> {
        if query.topic.is_empty() {
            return Err(TestError::Invalid("`topic` is missing".to_owned()));
        }
        // Only records are worth waiting for.
        let wait = self.begin_wait(if query.min == 0 { 0 } else { query.wait_ms })?;
        self.await_markers(&wait).await?;
        let mut read = TopicRead { query: &query, partitions: BTreeMap::new(), size_bytes: 0 };
        while wait.try_once(async { read.advance(&self.inspect()?).await }).await?.is_none() {}
        let mut records = Vec::from_iter(read.partitions.into_values().flat_map(|it| it.records));
        if query.decode {
            let decoders = Decoders::load(&self.registry()?, &query.topic, &records).await?;
            records = self.run_blocking(move |_| decode(&decoders, &query.topic, records)).await?;
        }
        Ok(ReadResult { records })
    }
}

fn decode(
    decoders: &Decoders,
    topic: &str,
    mut records: Vec<StoredRecord>,
) -> Result<Vec<StoredRecord>, TestError> {
    let mut size_bytes = 0;
    for record in &mut records {
        decoders.decode(record).map_err(|reason| {
            let StoredRecord { partition, offset, .. } = record;
            TestError::Conflict(format!("offset {offset} of {topic}-{partition}: {reason}"))
        })?;
        size_bytes += record.key.iter().chain(&record.value).map(Vec::len).sum::<usize>();
        check_size(size_bytes)?;
    }
    Ok(records)
}

fn check_size(size_bytes: usize) -> Result<(), TestError> {
    if size_bytes <= ANSWER_BYTES_MAX {
        return Ok(());
    }
    Err(TestError::Invalid(format!(
        "the records take more than {} MiB; give a `partition` or a later `offset`, or use a consumer",
        ANSWER_BYTES_MAX >> 20
    )))
}

impl TopicRead<'_> {
    /// Reads each partition to its end.
    async fn advance(&mut self, running: &RunningBrokers<'_>) -> Result<(), Obstacle> {
        let (image, query) = (running.image(), self.query);
        let Some(topic) = image.topic(&query.topic) else {
            let others = image.topics().iter().filter(|it| !it.is_internal()).map(|it| &it.name);
            let (name, others) = (quoted(&query.topic), list(others, ", "));
            return Err(Obstacle::Application(format!(
                "there is no topic {name}; the topics are: {others}"
            )));
        };
        let all = 0..topic.partition_count();
        if let Some(index) = query.partition.filter(|it| !all.contains(it)) {
            let reason = format!("there is no partition {index}, only {} from 0 on", all.end);
            return Err(TestError::Invalid(reason).into());
        }
        let mut states = Vec::new();
        for index in all.filter(|index| query.partition.is_none_or(|it| it == *index)) {
            let name = TopicPartition::new(topic.name.clone(), index);
            let leader = running.leader(&name)?;
            // A restore raises the epoch before it replaces the log.
            if running.control.hooks.gate.is_held() {
                return Err(Obstacle::Outage("another call holds the brokers".to_owned()));
            }
            let read = self.partitions.entry(index).or_default();
            let log = Some((topic.id, leader.epoch, leader.offsets.start));
            if read.log != log {
                self.size_bytes -= read.size_bytes;
                *read = PartitionRead { log, ..PartitionRead::default() };
            }
            read.next_offset = read.next_offset.max(leader.offsets.start).max(query.offset);
            while read.next_offset < leader.offsets.end {
                let step = leader.read(read.next_offset, STEP_BYTES).await?;
                if step.next_offset <= read.next_offset {
                    return Err(Obstacle::Outage(format!("{name} has been cut")));
                }
                self.size_bytes += step.size_bytes;
                read.size_bytes += step.size_bytes;
                check_size(self.size_bytes)?;
                // The answer takes as much again.
                if running.brokers[0].headroom.is_critical_with(self.size_bytes as u64) {
                    let reason =
                        "the records would exceed the memory ceiling; read fewer at a time";
                    return Err(TestError::Conflict(reason.to_owned()).into());
                }
                read.next_offset = step.next_offset;
                read.records
                    .extend(step.records.into_iter().map(|it| StoredRecord::new(index, it)));
            }
            states.push((name, read.records.len(), leader.has_open_txn));
        }
        let count: usize = states.iter().map(|(_, count, _)| count).sum();
        if count >= query.min {
            return Ok(());
        }
        let lines = states.iter().map(|(name, count, has_open_txn)| match has_open_txn {
            true => format!("{name}: {count}, and an open transaction holds back more"),
            false => format!("{name}: {count}"),
        });
        let (min, lines) = (query.min, list(lines, "\n  "));
        Err(Obstacle::Application(format!("only {count} of {min} records have come:\n  {lines}")))
    }
}
