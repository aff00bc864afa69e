//! A minimal producer that tracks acknowledged records, and a reader that verifies the CRC, offsets
//! and records of every batch.

use crate::support::client::Client;
use crate::wire::batch;
use crate::wire::codec::{from_hex, to_hex};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt;

pub const KAFKA_STORAGE_ERROR: i64 = 56;
pub const CORRUPT_MESSAGE: i64 = 2;
pub const TOPIC_ALREADY_EXISTS: i64 = 36;
const OFFSET_NOT_AVAILABLE: i64 = 78;

/// Batches get distinct, increasing timestamps from this one on.
pub const FIRST_TIMESTAMP_MS: u64 = 1_700_000_000_000;

/// The size limit of one Fetch response.
const FETCH_BYTES: i64 = 4 << 20;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicPartition {
    pub topic: String,
    pub partition: i32,
}

impl TopicPartition {
    pub fn new(topic: &str, partition: i32) -> TopicPartition {
        TopicPartition { topic: topic.to_owned(), partition }
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// Tracks the value acknowledged at each offset of each partition.
#[derive(Default)]
pub struct Ledger {
    acked: BTreeMap<TopicPartition, BTreeMap<i64, String>>,
    records_sent: u64,
    pub rejections_by_code: BTreeMap<i64, u64>,
}

/// The values read from a partition, by offset.
pub struct PartitionContents {
    pub values: BTreeMap<i64, String>,
    /// The error that stopped the read before the high watermark, or 0.
    pub error_code: i64,
}

/// Returns the error code of the response.
pub fn create_topic(
    client: &mut Client,
    name: &str,
    partitions: i32,
    configs: &[(&str, &str)],
) -> Result<i64, String> {
    let configs: Vec<Value> =
        configs.iter().map(|(name, value)| json!({ "name": name, "value": value })).collect();
    let topic = json!({
        "name": name, "numPartitions": partitions, "replicationFactor": 1, "configs": configs
    });
    let request = json!({ "topics": [topic], "timeoutMs": 5000 });
    let response = client.call("CreateTopics", 5, request)?;
    response["topics"][0]["errorCode"].as_i64().ok_or_else(|| format!("no code in {response}"))
}

/// Creates a topic unless it already exists.
pub fn ensure_topic(
    client: &mut Client,
    name: &str,
    partitions: i32,
    configs: &[(&str, &str)],
) -> Result<(), String> {
    match create_topic(client, name, partitions, configs)? {
        0 | TOPIC_ALREADY_EXISTS => Ok(()),
        code => Err(format!("creating topic {name} failed with error {code}")),
    }
}

/// Returns the topics in `names` that the broker does not know.
pub fn find_missing_topics(client: &mut Client, names: &[String]) -> Result<Vec<String>, String> {
    let topics: Vec<Value> = names.iter().map(|name| json!({ "name": name })).collect();
    let request = json!({ "topics": topics, "allowAutoTopicCreation": false });
    let response = client.call("Metadata", 9, request)?;
    let rows = response["topics"].as_array().ok_or("no topics")?;
    let is_missing = |row: &&Value| row["errorCode"] != 0;
    Ok(rows.iter().filter(is_missing).map(|row| row["name"].to_string()).collect())
}

impl Ledger {
    /// Produces one batch of `count` records and returns the error code of the response.
    ///
    /// # Errors
    /// The broker did not respond, so the outcome of the write is unknown.
    pub fn produce(
        &mut self,
        client: &mut Client,
        topic: &str,
        partition: i32,
        count: usize,
        record_bytes: usize,
    ) -> Result<i64, String> {
        let values: Vec<String> = (0..count)
            .map(|_| {
                self.records_sent += 1;
                let prefix = format!("{topic}/{partition}/{}/", self.records_sent);
                format!("{prefix}{}", "x".repeat(record_bytes.saturating_sub(prefix.len())))
            })
            .collect();
        let records: Vec<Value> = values.iter().map(|value| json!({ "value": value })).collect();
        let bytes = to_hex(&batch::build(
            &json!({ "records": records, "baseTimestamp": FIRST_TIMESTAMP_MS + self.records_sent }),
        )?);
        let data =
            json!({ "name": topic, "partitionData": [{ "index": partition, "records": bytes }] });
        let request = json!({ "acks": -1, "timeoutMs": 3000, "topicData": [data] });
        let response = client.call("Produce", 9, request)?;
        let partition_response = &response["responses"][0]["partitionResponses"][0];
        let code = partition_response["errorCode"].as_i64();
        let base = partition_response["baseOffset"].as_i64();
        let (Some(code), Some(base)) = (code, base) else { return Err(format!("{response}")) };
        if code == 0 {
            let acked = self.acked.entry(TopicPartition::new(topic, partition)).or_default();
            if acked.range(base..).next().is_some() {
                return Err(format!("{topic}-{partition}: offset {base} was acknowledged before"));
            }
            acked.extend((base..).zip(values));
        } else {
            *self.rejections_by_code.entry(code).or_default() += 1;
        }
        Ok(code)
    }

    pub fn partitions(&self) -> Vec<TopicPartition> {
        self.acked.keys().cloned().collect()
    }

    pub fn acked_count(&self) -> usize {
        self.acked.values().map(BTreeMap::len).sum()
    }

    /// The offset that follows the last acknowledged record.
    pub fn end_offset(&self, topic_partition: &TopicPartition) -> i64 {
        let acked = self.acked.get(topic_partition);
        acked.and_then(|acked| acked.keys().next_back()).map_or(0, |last| last + 1)
    }

    /// Forgets the records beyond the end of `contents`, since later writes will reuse their
    /// offsets.
    pub fn truncate_to(&mut self, topic_partition: &TopicPartition, contents: &PartitionContents) {
        let end = contents.values.keys().next_back().map_or(0, |last| last + 1);
        self.acked.entry(topic_partition.clone()).or_default().retain(|offset, _| *offset < end);
    }

    /// Checks that the values read match the values written. With `require_all`, every acknowledged
    /// record must also be present.
    pub fn check(
        &self,
        topic_partition: &TopicPartition,
        contents: &PartitionContents,
        require_all: bool,
    ) -> Result<(), String> {
        let TopicPartition { topic, partition } = topic_partition;
        let prefix = format!("{topic}/{partition}/");
        let foreign = contents.values.iter().find(|(_, value)| !value.starts_with(&prefix));
        if let Some((offset, value)) = foreign {
            return Err(format!("{prefix}{offset} holds {:.40}", value));
        }
        let empty = BTreeMap::new();
        for (offset, value) in self.acked.get(topic_partition).unwrap_or(&empty) {
            match contents.values.get(offset) {
                Some(actual) if actual == value => {}
                Some(actual) => {
                    return Err(format!("{prefix}{offset}: {actual:.40}, not {value:.40}"));
                }
                None if require_all => {
                    let lost = self.count_lost(topic_partition, contents);
                    let last = contents.values.keys().next_back();
                    return Err(format!(
                        "{lost} records lost from {prefix}{offset} on; last offset: {last:?}"
                    ));
                }
                None => {}
            }
        }
        Ok(())
    }

    fn count_lost(&self, topic_partition: &TopicPartition, contents: &PartitionContents) -> usize {
        let acked = self.acked.get(topic_partition).into_iter().flatten();
        acked.filter(|(offset, _)| !contents.values.contains_key(offset)).count()
    }
}

/// Reads a partition from offset 0 to its high watermark.
///
/// # Errors
/// A batch has an invalid CRC, or offsets go backwards or have a gap.
pub fn read_partition(
    client: &mut Client,
    topic_partition: &TopicPartition,
) -> Result<PartitionContents, String> {
    // A new leader responds with OFFSET_NOT_AVAILABLE until it knows its high watermark.
    let TopicPartition { topic, partition } = topic_partition;
    let row = json!({ "partitionIndex": partition, "timestamp": -1 });
    let topics = json!([{ "name": topic, "partitions": [row] }]);
    let is_available = |response: &Value| {
        response["topics"][0]["partitions"][0]["errorCode"] != OFFSET_NOT_AVAILABLE
    };
    client.call_until(
        "ListOffsets",
        6,
        json!({ "replicaId": -1, "topics": topics }),
        is_available,
    )?;
    fetch_all(client, topic_partition, FETCH_BYTES)
}

pub fn fetch_all(
    client: &mut Client,
    topic_partition: &TopicPartition,
    fetch_bytes_max: i64,
) -> Result<PartitionContents, String> {
    let TopicPartition { topic, partition } = topic_partition;
    let mut values = BTreeMap::new();
    let mut next = 0;
    loop {
        let row = json!({
            "partition": partition, "fetchOffset": next, "partitionMaxBytes": fetch_bytes_max
        });
        let request = json!({
            "replicaId": -1, "maxWaitMs": 0, "minBytes": 0, "maxBytes": FETCH_BYTES,
            "topics": [{ "topic": topic, "partitions": [row] }]
        });
        let response = client.call("Fetch", 11, request)?;
        let part = &response["responses"][0]["partitions"][0];
        let code = part["errorCode"].as_i64().ok_or_else(|| format!("{response}"))?;
        let end = part["highWatermark"].as_i64().unwrap_or(-1);
        let bytes =
            from_hex(part["records"].as_str().unwrap_or("")).ok_or("records are not hex")?;
        let before = next;
        if code == 0 {
            next = decode_batches(&bytes, next, &mut values)
                .map_err(|reason| format!("{topic}/{partition} from {next} on: {reason}"))?;
        }
        if code != 0 || next >= end {
            return Ok(PartitionContents { values, error_code: code });
        }
        if next == before {
            return Err(format!(
                "{topic}/{partition}: nothing at {next}, the high watermark is {end}"
            ));
        }
    }
}

/// Adds the records of all complete batches to `values` and returns the next offset.
fn decode_batches(
    bytes: &[u8],
    from: i64,
    values: &mut BTreeMap<i64, String>,
) -> Result<i64, String> {
    let mut next = from;
    for batch in batch::describe(bytes).as_array().into_iter().flatten() {
        let Some(base) = batch["baseOffset"].as_i64() else { break };
        let last = base + batch["lastOffsetDelta"].as_i64().unwrap_or(0);
        if batch["crcIsRight"] != true {
            return Err(format!("the batch at {base} has a wrong CRC"));
        }
        if last < next || base > next {
            return Err(format!("expected offset {next}, got a batch of {base} to {last}"));
        }
        let body = from_hex(batch["body"].as_str().unwrap_or("")).ok_or("no body")?;
        let mut rest = &body[..];
        for _ in 0..batch["count"].as_i64().unwrap_or(0) {
            let (delta, value) = decode_record(&mut rest)
                .ok_or_else(|| format!("a record after {base} is truncated"))?;
            if base + delta >= from {
                values.insert(base + delta, value);
            }
        }
        next = last + 1;
    }
    Ok(next)
}

/// Returns the offset delta and value of an uncompressed record.
fn decode_record(rest: &mut &[u8]) -> Option<(i64, String)> {
    let size = usize::try_from(decode_varint(rest)?).ok()?;
    let (mut body, after) = rest.split_at_checked(size)?;
    *rest = after;
    body = body.get(1..)?;
    decode_varint(&mut body)?;
    let delta = decode_varint(&mut body)?;
    let key = decode_varint(&mut body)?;
    body = body.get(usize::try_from(key).unwrap_or(0)..)?;
    let size = usize::try_from(decode_varint(&mut body)?).unwrap_or(0);
    Some((delta, String::from_utf8_lossy(body.get(..size)?).into_owned()))
}

fn decode_varint(rest: &mut &[u8]) -> Option<i64> {
    let mut value = 0u64;
    let mut shift = 0;
    loop {
        let (byte, after) = rest.split_first()?;
        *rest = after;
        value |= u64::from(byte & 0x7f).checked_shl(shift)?;
        shift += 7;
        if byte & 0x80 == 0 {
            return Some((value >> 1) as i64 ^ -((value & 1) as i64));
        }
    }
}
