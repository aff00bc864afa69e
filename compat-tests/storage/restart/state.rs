//! Checks the state that must survive a restart: topic ids and configs,
//! log end offsets, committed offsets and allocated producer ids.

use crate::broker::{Broker, StopSignal};
use crate::context::RunContext;
use crate::support::client::{Client, create_topic, init_producer_id, produce};
use serde_json::{Value, json};

/// Creates each kind of state, restarts the broker and checks that the state is unchanged.
pub fn check_survives_restart(
    context: &RunContext,
    broker: &mut Broker,
    signal: StopSignal,
) -> Result<(), String> {
    let name = format!("state-{signal:?}").to_lowercase();
    let bootstrap = broker.bootstrap();
    create_topic(context, &bootstrap, &name, 3)?;
    produce(context, &bootstrap, &name, &["a", "b"])?;
    let mut client = Client::open(context, &bootstrap)?;
    let config = json!({ "name": "retention.ms", "configOperation": 0, "value": "123456789" });
    let resource = json!({ "resourceType": 2, "resourceName": name, "configs": [config] });
    client.call("IncrementalAlterConfigs", 1, json!({ "resources": [resource] }))?;
    let committed =
        json!({ "partitionIndex": 0, "committedOffset": 1, "committedMetadata": "note" });
    let topics = json!([{ "name": name, "partitions": [committed] }]);
    let is_accepted = |response: &Value| response["topics"][0]["partitions"][0]["errorCode"] == 0;
    client.call_until(
        "OffsetCommit",
        8,
        json!({ "groupId": name, "topics": topics }),
        is_accepted,
    )?;
    let before = capture_snapshot(&mut client, &name)?;
    let old_id = init_producer_id(&mut client)?;
    broker.restart(signal)?;
    let mut client = Client::open(context, &bootstrap)?;
    let after = capture_snapshot(&mut client, &name)?;
    if before != after {
        return Err(format!("before {before}, after {after}"));
    }
    let new_id = init_producer_id(&mut client)?;
    if new_id > old_id { Ok(()) } else { Err(format!("producer id {new_id} after {old_id}")) }
}

fn capture_snapshot(client: &mut Client, name: &str) -> Result<Value, String> {
    let request = json!({ "topics": [{ "name": name }], "allowAutoTopicCreation": false });
    let has_leaders = |response: &Value| {
        let partitions = response["topics"][0]["partitions"].as_array();
        partitions.is_some_and(|all| all.len() == 3 && all.iter().all(|p| p["leaderId"] == 1))
    };
    let metadata = client.call_until("Metadata", 12, request, has_leaders)?;
    let request = json!({
        "resources": [{ "resourceType": 2, "resourceName": name,
        "configurationKeys": ["retention.ms"] }]
    });
    let is_applied =
        |response: &Value| response["results"][0]["configs"][0]["value"] == "123456789";
    let configs = client.call_until("DescribeConfigs", 4, request, is_applied)?;
    let latest_offsets =
        json!([{ "partitionIndex": 0, "timestamp": -1 }, { "partitionIndex": 1, "timestamp": -1 }]);
    let request =
        json!({ "replicaId": -1, "topics": [{ "name": name, "partitions": latest_offsets }] });
    let is_success = |response: &Value| response["topics"][0]["partitions"][1]["errorCode"] == 0;
    let mut offsets = client.call_until("ListOffsets", 6, request, is_success)?;
    let request = json!({ "groupId": name, "topics": [{ "name": name, "partitionIndexes": [0] }] });
    let is_loaded = |response: &Value| response["errorCode"] == 0;
    let committed = client.call_until("OffsetFetch", 7, request, is_loaded)?;
    // Ignore leader epochs, which a restart may increase.
    let mut partitions = metadata["topics"][0]["partitions"].clone();
    for row in partitions.as_array_mut().into_iter().flatten() {
        row["leaderEpoch"] = Value::Null;
    }
    for row in offsets["topics"][0]["partitions"].as_array_mut().into_iter().flatten() {
        row["leaderEpoch"] = Value::Null;
    }
    let mut rows = partitions.as_array().cloned().unwrap_or_default();
    rows.sort_by_key(|row| row["partitionIndex"].as_i64());
    let id = &metadata["topics"][0]["topicId"];
    Ok(json!({
        "id": id, "partitions": rows, "configs": configs["results"],
        "ends": offsets["topics"], "committed": committed["topics"]
    }))
}
