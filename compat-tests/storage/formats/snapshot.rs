//! Captures everything a client can observe of a fixture, as named values. The names are stored in
//! the fixtures and must not change.

use super::{create, security};
use crate::support::client::Client;
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub type Snapshot = BTreeMap<String, Value>;

pub const BROKER_CONFIGS_KEY: &str = "broker configs";
/// The snapshot key for the id of the idempotent producer.
pub const PRODUCER_KEY: &str = "producer";
const DYNAMIC_TOPIC_CONFIG: i64 = 1;
const DYNAMIC_DEFAULT_BROKER_CONFIG: i64 = 3;
/// ListOffsets timestamps: earliest, latest, and two lookups by time.
const LOOKUP_TIMESTAMPS: [i64; 4] = [-2, -1, 0, create::SECOND_TIMESTAMP_MS];

pub fn capture(client: &mut Client) -> Result<Snapshot, String> {
    let mut snapshot = Snapshot::new();
    for topic in create::TOPICS {
        let partitions = capture_topic_metadata(client, topic, &mut snapshot)?;
        for partition in 0..partitions {
            for timestamp in LOOKUP_TIMESTAMPS {
                let offset = list_offset(client, topic, partition, timestamp)?;
                snapshot.insert(format!("{topic}-{partition}, offset by {timestamp}"), offset);
            }
            let start = &snapshot[&format!("{topic}-{partition}, offset by -2")]["offset"];
            let batches = fetch_batches(client, topic, partition, start.as_i64().unwrap_or(0))?;
            snapshot.insert(format!("{topic}-{partition}, batches"), batches);
        }
        let configs = describe_configs(client, 2, topic, DYNAMIC_TOPIC_CONFIG)?;
        snapshot.insert(format!("{topic}, configs"), configs);
    }
    let configs = describe_configs(client, 4, "", DYNAMIC_DEFAULT_BROKER_CONFIG)?;
    snapshot.insert(BROKER_CONFIGS_KEY.into(), configs);
    let request =
        json!({ "topics": [{ "name": create::DELETED_TOPIC }], "allowAutoTopicCreation": false });
    let deleted = client.call("Metadata", 12, request)?;
    snapshot.insert("code of a deleted topic".into(), deleted["topics"][0]["errorCode"].clone());
    let topics = json!([{ "name": create::COMMITTED_TOPIC, "partitionIndexes": [0, 1] }]);
    let request = json!({ "groupId": create::GROUP, "topics": topics });
    let committed =
        client.call_until("OffsetFetch", 7, request, |response| response["errorCode"] == 0)?;
    snapshot.insert("commits".into(), committed["topics"].clone());
    super::groups::capture(client, &mut snapshot)?;
    super::mirrors::capture(client, &mut snapshot)?;
    super::tiering::capture(client, &mut snapshot)?;
    security::capture(client, &mut snapshot)?;
    Ok(snapshot)
}

/// Waits until every partition has a leader, then records the topic id and cluster id. Returns the
/// partition count.
pub fn capture_topic_metadata(
    client: &mut Client,
    topic: &str,
    snapshot: &mut Snapshot,
) -> Result<i64, String> {
    let request = json!({ "topics": [{ "name": topic }], "allowAutoTopicCreation": false });
    let has_leaders = |response: &Value| {
        let partitions = response["topics"][0]["partitions"].as_array();
        partitions.is_some_and(|all| !all.is_empty() && all.iter().all(|p| p["leaderId"] == 1))
    };
    let metadata = client.call_until("Metadata", 12, request, has_leaders)?;
    snapshot.insert("cluster id".into(), metadata["clusterId"].clone());
    snapshot.insert(format!("{topic}, id"), metadata["topics"][0]["topicId"].clone());
    let partitions = metadata["topics"][0]["partitions"].as_array().map_or(0, Vec::len);
    snapshot.insert(format!("{topic}, partitions"), json!(partitions));
    Ok(partitions as i64)
}

pub fn list_offset(
    client: &mut Client,
    topic: &str,
    partition: i64,
    timestamp: i64,
) -> Result<Value, String> {
    let partition = json!({ "partitionIndex": partition, "timestamp": timestamp });
    let topics = json!([{ "name": topic, "partitions": [partition] }]);
    let is_success = |response: &Value| response["topics"][0]["partitions"][0]["errorCode"] == 0;
    let request = json!({ "replicaId": -1, "topics": topics });
    let response = client.call_until("ListOffsets", 6, request, is_success)?;
    let row = &response["topics"][0]["partitions"][0];
    Ok(json!({ "offset": row["offset"], "timestamp": row["timestamp"] }))
}

/// Fetches all batches byte for byte, which covers keys, values, timestamps, headers and codecs.
pub fn fetch_batches(
    client: &mut Client,
    topic: &str,
    partition: i64,
    from: i64,
) -> Result<Value, String> {
    let mut batches = Vec::new();
    let mut next = from;
    loop {
        let request =
            json!({ "partition": partition, "fetchOffset": next, "partitionMaxBytes": 1_000_000 });
        let topics = json!([{ "topic": topic, "partitions": [request] }]);
        let request =
            json!({ "replicaId": -1, "maxWaitMs": 0, "maxBytes": 10_000_000, "topics": topics });
        let response = client.call("Fetch", 11, request)?;
        let row = &response["responses"][0]["partitions"][0];
        if row["errorCode"] != 0 {
            return Err(format!("{topic}-{partition} at {next}: {response}"));
        }
        let bytes = crate::wire::codec::from_hex(row["records"].as_str().unwrap_or(""));
        let described = crate::wire::batch::describe(&bytes.ok_or("records are not hex")?);
        let rows = described.as_array().cloned().unwrap_or_default();
        let last = rows.iter().rev().find_map(|row| {
            Some(row["baseOffset"].as_i64()? + row["lastOffsetDelta"].as_i64()? + 1)
        });
        batches.extend(rows);
        match last {
            Some(after) if after > next => next = after,
            _ => return Ok(Value::Array(batches)),
        }
    }
}

/// Returns the configs of a resource that come from the given config source.
fn describe_configs(
    client: &mut Client,
    resource_type: i8,
    name: &str,
    source: i64,
) -> Result<Value, String> {
    let resource =
        json!({ "resourceType": resource_type, "resourceName": name, "configurationKeys": null });
    let response = client.call("DescribeConfigs", 4, json!({ "resources": [resource] }))?;
    let result = &response["results"][0];
    if result["errorCode"] != 0 {
        return Err(format!("configs of `{name}`: {response}"));
    }
    let rows = result["configs"].as_array().cloned().unwrap_or_default();
    let overrides = rows.iter().filter(|row| row["configSource"] == source);
    let pair = |row: &Value| (row["name"].as_str().unwrap_or("").to_string(), row["value"].clone());
    Ok(Value::Object(overrides.map(pair).collect()))
}
