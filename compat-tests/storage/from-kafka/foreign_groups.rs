//! Share and streams groups that Kafka creates and the next broker keeps or deletes. Kafka loads
//! their partitions of `__consumer_offsets` again only if it accepts the tombstones.

use crate::support::client::Client;
use serde_json::{Value, json};

/// Each group, and whether its member leaves before the broker changes.
const GROUPS: [(&str, bool); 6] = [
    ("share-left", true),
    ("share-stayed", false),
    ("streams-left", true),
    ("streams-stayed", false),
    ("streams-left-converted", true),
    ("streams-stayed-converted", false),
];
const KEPT_GROUPS: [&str; 2] = ["share-kept", "streams-kept"];
const MEMBER_ID_REQUIRED: i16 = 79;

pub fn create(client: &mut Client) -> Result<(), String> {
    for (group, leaves) in GROUPS {
        heartbeat(client, group, 0)?;
        if leaves {
            heartbeat(client, group, -1)?;
        }
    }
    continue_kept(client, 0)
}

/// Checks that the kept groups have what `round` earlier brokers have added, and adds to it.
pub fn continue_kept(client: &mut Client, round: i64) -> Result<(), String> {
    let [share, streams] = KEPT_GROUPS;
    if round > 0 {
        let has_topology = |response: &Value| {
            response["groups"][0]["topology"]["subtopologies"][0]["sourceTopics"][0] == "of-none"
        };
        client.call_until(
            "StreamsGroupDescribe",
            0,
            json!({ "groupIds": [streams] }),
            has_topology,
        )?;
    }
    KEPT_GROUPS.iter().try_for_each(|group| heartbeat(client, group, 0))?;
    let topic_id = |response: &Value| response["groups"][0]["topics"][0]["topicId"].clone();
    let request = json!({ "groups": [{ "groupId": share, "topics": null }] });
    let offsets =
        client.call_until("DescribeShareGroupOffsets", 1, request, |it| !topic_id(it).is_null())?;
    let accepted = |round: i64| json!({ "firstOffset": 2 * round, "lastOffset": 2 * round, "deliveryState": 2, "deliveryCount": 1 });
    let mut call = |api: &str, partition: Value| {
        let topic = json!({ "topicId": topic_id(&offsets), "partitions": [partition] });
        let result = |response: &Value| response["results"][0]["partitions"][0].clone();
        let request = json!({ "groupId": share, "topics": [topic] });
        client.call_until(api, 0, request, |it| result(it)["errorCode"] == 0).map(|it| result(&it))
    };
    let state = call("ReadShareGroupState", json!({ "leaderEpoch": round }))?;
    if state["stateBatches"] != Value::from_iter((0..round).map(accepted)) {
        return Err(format!("after {round} brokers the share group has {state}"));
    }
    let change = json!({
        "leaderEpoch": round, "stateEpoch": state["stateEpoch"], "stateBatches": [accepted(round)]
    });
    call("WriteShareGroupState", change).map(drop)
}

fn heartbeat(client: &mut Client, group: &str, epoch: i32) -> Result<(), String> {
    let mut request = json!({ "groupId": group, "memberId": "m", "memberEpoch": epoch });
    let is_success = |response: &Value| response["errorCode"] == 0;
    if group.starts_with("share") {
        request["subscribedTopicNames"] = json!(["of-none"]);
        return client.call_until("ShareGroupHeartbeat", 1, request, is_success).map(drop);
    }
    if epoch == 0 {
        let subtopology = json!({ "subtopologyId": "0", "sourceTopics": ["of-none"] });
        request["topology"] = json!({ "subtopologies": [subtopology] });
        request["rebalanceTimeoutMs"] = json!(60_000);
        request["processId"] = json!("p");
        for tasks in ["activeTasks", "standbyTasks", "warmupTasks"] {
            request[tasks] = json!([]);
        }
    }
    client.call_until("StreamsGroupHeartbeat", 0, request, is_success).map(drop)
}

pub fn delete_and_convert(client: &mut Client) -> Result<(), String> {
    for (group, has_left) in GROUPS {
        if !has_left {
            heartbeat(client, group, -1)?;
        }
        if group.ends_with("converted") {
            let request = json!({
                "groupId": group, "sessionTimeoutMs": 10_000, "rebalanceTimeoutMs": 10_000,
                "protocolType": "consumer", "protocols": [{ "name": "range", "metadata": "" }]
            });
            let is_converted = |response: &Value| response["errorCode"] == MEMBER_ID_REQUIRED;
            client.call_until("JoinGroup", 4, request, is_converted)?;
        } else {
            let is_deleted = |response: &Value| response["results"][0]["errorCode"] == 0;
            client.call_until("DeleteGroups", 2, json!({ "groupsNames": [group] }), is_deleted)?;
        }
    }
    Ok(())
}

pub fn check_gone(client: &mut Client) -> Result<(), String> {
    let is_loaded = |response: &Value| response["errorCode"] == 0;
    for (group, _) in GROUPS {
        client.call_until(
            "OffsetFetch",
            7,
            json!({ "groupId": group, "topics": [] }),
            is_loaded,
        )?;
    }
    let request = json!({ "typesFilter": ["share", "streams"] });
    match &client.call_until("ListGroups", 5, request, is_loaded)?["groups"] {
        groups if groups.as_array().map(Vec::len) == Some(KEPT_GROUPS.len()) => Ok(()),
        groups => Err(format!("Kafka lists {groups}")),
    }
}
