//! A fixture's tiered topic and its bucket, which format 9 brought.

use super::create::{SECOND_TIMESTAMP_MS, batch_spec, create_topic};
use super::snapshot::{Snapshot, capture_topic_metadata, list_offset};
use crate::suites::from_kafka::{idempotent_batch_spec, produce, produce_request};
use crate::support::client::Client;
use serde_json::{Value, json};

/// Stored in an archive next to `data`.
pub const BUCKET_DIR: &str = "bucket";
/// It is also the transactional id.
const TOPIC: &str = "tiered";
/// Each becomes a chunk, and 256 chunks fill a page.
const SEGMENTS: i64 = 258;
/// The marker alone stays on the disk.
const MARKER_OFFSET: i64 = 2 * SEGMENTS + 1;
const EARLIEST_LOCAL: i64 = -4;
const UNKNOWN_TOPIC: i64 = 3;

/// An aborted transaction spans all chunks.
pub fn populate(client: &mut Client) -> Result<(), String> {
    let configs =
        [("remote.storage.enable", "true"), ("local.retention.bytes", "1"), ("segment.ms", "1000")];
    create_topic(client, TOPIC, 1, &configs)?;
    produce(client, TOPIC, &batch_spec("none", 0))?;
    let is_success = |response: &Value| response["errorCode"] == 0;
    client.call_until("FindCoordinator", 3, json!({ "key": TOPIC, "keyType": 1 }), is_success)?;
    let request = json!({ "transactionalId": TOPIC, "transactionTimeoutMs": 600_000 });
    let producer = client.call_until("InitProducerId", 4, request, is_success)?;
    let id = producer["producerId"].as_i64().ok_or("no producer id")?;
    let mut spec = idempotent_batch_spec(id, 0);
    spec["transactional"] = json!(true);
    spec["baseTimestamp"] = json!(SECOND_TIMESTAMP_MS);
    let mut request = produce_request(TOPIC, &spec)?;
    request["transactionalId"] = json!(TOPIC);
    client.call_until("Produce", 12, request, |response| {
        is_success(&response["responses"][0]["partitionResponses"][0])
    })?;
    for round in 1..SEGMENTS {
        produce(client, TOPIC, &batch_spec("none", round))?;
    }
    let abort = json!({ "transactionalId": TOPIC, "producerId": id, "committed": false });
    client.call_until("EndTxn", 5, abort, is_success)?;
    let topics = json!([{ "name": TOPIC, "partitions": [{ "timestamp": EARLIEST_LOCAL }] }]);
    let request = json!({ "replicaId": -1, "topics": topics });
    let is_evicted =
        |response: &Value| response["topics"][0]["partitions"][0]["offset"] == MARKER_OFFSET;
    client.call_until("ListOffsets", 8, request, is_evicted).map(drop)
}

/// Earlier formats have no tiered topic, and get no entries.
pub fn capture(client: &mut Client, snapshot: &mut Snapshot) -> Result<(), String> {
    let request = json!({ "topics": [{ "name": TOPIC }], "allowAutoTopicCreation": false });
    if client.call("Metadata", 12, request)?["topics"][0]["errorCode"] == UNKNOWN_TOPIC {
        return Ok(());
    }
    capture_topic_metadata(client, TOPIC, snapshot)?;
    for timestamp in [-2, -1, SECOND_TIMESTAMP_MS] {
        let offset = list_offset(client, TOPIC, 0, timestamp)?;
        snapshot.insert(format!("{TOPIC}, offset by {timestamp}"), offset);
    }
    for offset in [2, SEGMENTS, MARKER_OFFSET - 1, MARKER_OFFSET] {
        let partition = json!({ "fetchOffset": offset, "partitionMaxBytes": 1 });
        let topics = json!([{ "topic": TOPIC, "partitions": [partition] }]);
        let request = json!({ "replicaId": -1, "isolationLevel": 1, "topics": topics });
        let response = client.call_until("Fetch", 11, request, |response| {
            let records = response["responses"][0]["partitions"][0]["records"].as_str();
            records.is_some_and(|hex| !hex.is_empty())
        })?;
        snapshot.insert(format!("{TOPIC}, fetch at {offset}"), response["responses"].clone());
    }
    Ok(())
}
