//! A deterministic keyed workload with rotating codecs, keys that recur at varying distances, and
//! tombstones. After compaction, the last record of each key must remain.

use crate::support::client::Client;
use crate::wire::batch;
use crate::wire::codec::to_hex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};

/// Enough batches for several megabytes, which fills four segments of the minimum size.
const BATCHES: usize = 150;
const RECORDS_PER_BATCH: usize = 100;
const CODECS: [&str; 5] = ["none", "gzip", "xerial", "lz4", "zstd"];
/// This many commits of [`PARTITIONS`] offsets with large metadata fill more than a segment.
const COMMITS: i64 = 12;
pub const PARTITIONS: i32 = 50;

pub struct Record {
    pub key: String,
    /// `None` is a tombstone.
    pub value: Option<String>,
}

impl Record {
    /// The digest of the value, in the format that `read_all.py` prints.
    fn digest(&self) -> String {
        let hash = |value: &String| to_hex(&Sha256::digest(value.as_bytes()));
        self.value.as_ref().map_or("-".into(), hash)
    }
}

/// Returns the workload's records in offset order.
pub fn generate_records() -> Vec<Record> {
    let mut random = StdRng::seed_from_u64(1);
    let mut next = move || random.random_range(0..1_u64 << 31);
    let mut record = |index: usize| {
        let key = format!("key-{}", next() % 900);
        let args: Vec<String> = (0..60).map(|_| format!("{:08x}", next())).collect();
        let deleted = next() % 10 == 0;
        Record { key, value: (!deleted).then(|| format!("{index} {}", args.join(""))) }
    };
    (0..BATCHES * RECORDS_PER_BATCH).map(&mut record).collect()
}

pub fn send(client: &mut Client, topic: &str, records: &[Record]) -> Result<(), String> {
    let configs = [("cleanup.policy", "compact"), ("segment.bytes", "1048576")];
    let configs: Vec<Value> =
        configs.iter().map(|(name, value)| json!({ "name": name, "value": value })).collect();
    let new_topic =
        json!({ "name": topic, "numPartitions": 1, "replicationFactor": 1, "configs": configs });
    client.call("CreateTopics", 5, json!({ "topics": [new_topic], "timeoutMs": 10000 }))?;
    for (batch_index, chunk) in records.chunks(RECORDS_PER_BATCH).enumerate() {
        let timestamp = 1_700_000_000_000_i64 + 1_000 * batch_index as i64;
        let record = |(index, record): (usize, &Record)| {
            json!({
                "key": record.key, "value": record.value, "timestamp": timestamp + index as i64
            })
        };
        let lines: Vec<Value> = chunk.iter().enumerate().map(record).collect();
        let codec = CODECS[batch_index % CODECS.len()];
        let spec = json!({ "records": lines, "codec": codec, "baseTimestamp": timestamp });
        let partition = json!({ "index": 0, "records": to_hex(&batch::build(&spec)?) });
        let data = json!([{ "name": topic, "partitionData": [partition] }]);
        let request = json!({ "acks": -1, "timeoutMs": 10000, "topicData": data });
        let is_accepted =
            |response: &Value| response["responses"][0]["partitionResponses"][0]["errorCode"] == 0;
        client.call_until("Produce", 9, request, is_accepted)?;
    }
    Ok(())
}

/// Checks `retained`, the output of `read_all.py`, against the records that were sent. Records from
/// `active_base_offset` on are not subject to compaction.
///
/// # Errors
/// A record is lost, has the wrong value or offset, or should have been compacted away.
pub fn check_compacted(
    sent: &[Record],
    retained: &[String],
    active_base_offset: i64,
) -> Result<(), String> {
    let active_base_offset = active_base_offset as usize;
    let mut newest: BTreeMap<&str, usize> = BTreeMap::new();
    for (offset, record) in sent.iter().enumerate().take(active_base_offset) {
        newest.insert(&record.key, offset);
    }
    let mut expected: BTreeSet<usize> = newest.into_values().collect();
    expected.extend(active_base_offset..sent.len());
    let mut actual = BTreeSet::new();
    for line in retained {
        let args: Vec<&str> = line.split(' ').collect();
        let [offset, _, key, digest] = args[..] else {
            return Err(format!("`{line}` is truncated"));
        };
        let offset: usize = offset.parse().map_err(|e| format!("`{line}`: {e}"))?;
        let record = sent.get(offset).ok_or_else(|| format!("`{line}` was never sent"))?;
        if record.key != key || record.digest() != digest {
            return Err(format!("`{line}` was sent with key {}", record.key));
        }
        actual.insert(offset);
    }
    if let Some(lost) = expected.difference(&actual).next() {
        return Err(format!("record {lost} is lost"));
    }
    let superseded = actual.difference(&expected).next();
    superseded.map_or(Ok(()), |superseded| {
        Err(format!("record {superseded} is superseded but was not removed"))
    })
}

/// Verifies that [`check_compacted`] reports each kind of injected anomaly.
pub fn self_check() -> Result<(), String> {
    let sent: Vec<Record> = (0..60)
        .map(|index| Record { key: format!("k{}", index % 3), value: Some(format!("v{index}")) })
        .collect();
    let line = |offset: usize| {
        let record = &sent[offset];
        format!("{offset} 1 {} {}", record.key, record.digest())
    };
    let lines = |offsets: &[usize]| offsets.iter().map(|index| line(*index)).collect::<Vec<_>>();
    let valid = lines(&[51, 52, 53, 54, 55, 56, 57, 58, 59]);
    check_compacted(&sent, &valid, 54).map_err(|e| format!("a valid history was rejected: {e}"))?;
    let all: Vec<usize> = (0..60).collect();
    let replace_in_valid = |from: &str, to: &str| -> Vec<String> {
        valid.iter().map(|line| line.replace(from, to)).collect()
    };
    let anomalies: [(&str, Vec<String>); 5] = [
        ("record 51 is lost", valid[1..].to_vec()),
        ("record 59 is lost", valid[..8].to_vec()),
        ("was sent with key", replace_in_valid("57 1 k0", "57 1 k1")),
        ("was sent with key", replace_in_valid(&sent[57].digest(), "-")),
        ("record 0 is superseded", lines(&all)),
    ];
    for (name, retained) in anomalies {
        match check_compacted(&sent, &retained, 54) {
            Err(report) if report.contains(name) => {}
            report => return Err(format!("injected `{name}` was missed: {report:?}")),
        }
    }
    Ok(())
}

/// Returns the last offset of partition 0. Only the others are committed after it, so that it leaves
/// the active segment, which is never compacted.
pub fn commit_repeatedly(client: &mut Client, topic: &str) -> Result<i64, String> {
    let metadata = "n".repeat(4_000);
    let last_offset = 2;
    for offset in 1..=COMMITS {
        let partitions: Vec<Value> = (0..PARTITIONS)
            .filter(|partition| *partition != 0 || offset <= last_offset)
            .map(|p| {
                json!({
                    "partitionIndex": p, "committedOffset": offset, "committedMetadata": metadata
                })
            })
            .collect();
        let request =
            json!({ "groupId": "much", "topics": [{ "name": topic, "partitions": partitions }] });
        let is_accepted =
            |response: &Value| response["topics"][0]["partitions"][0]["errorCode"] == 0;
        client.call_until("OffsetCommit", 8, request, is_accepted)?;
    }
    Ok(last_offset)
}

/// Returns the committed offset of partition 0.
pub fn fetch_committed_offset(client: &mut Client, topic: &str) -> Result<i64, String> {
    let topics = json!([{ "name": topic, "partitionIndexes": [0] }]);
    let request = json!({ "groupId": "much", "topics": topics, "requireStable": false });
    let response =
        client.call_until("OffsetFetch", 7, request, |response| response["errorCode"] == 0)?;
    let offset = &response["topics"][0]["partitions"][0]["committedOffset"];
    offset.as_i64().ok_or_else(|| format!("{response}"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_injected_anomaly_is_reported() {
        super::self_check().unwrap();
    }
}
