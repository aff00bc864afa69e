//! Expiry of committed offsets and their groups. The broker's retention is configured in minutes,
//! so the commits carry their own, shorter retention time.

use crate::broker::Broker;
use crate::context::RunContext;
use crate::support::client::Client;
use crate::wire::codec::to_hex;
use serde_json::{Value, json};
use std::thread;
use std::time::Duration;

type CheckResult = Result<(), String>;
type ExpiryCase = fn(&mut Client) -> CheckResult;

/// Expires immediately. A retention of -1 would use the broker's setting.
const SHORT_RETENTION_MS: i64 = 1;
/// Long enough for a member to join before the offset is due to expire.
const LONG_RETENTION_MS: u64 = 5000;
const SUBSCRIBED_TOPIC: &str = "used";
const UNSUBSCRIBED_TOPIC: &str = "unused";

const CASES: &[(&str, ExpiryCase)] = &[
    ("offsets without a group expire one by one", check_offsets_expire_individually),
    ("a group goes with its last offset", check_group_expires_with_last_offset),
    ("a classic group keeps what its members subscribe to", check_classic_group),
    ("a consumer group keeps what its members subscribe to", check_consumer_group),
];

pub fn play(context: &RunContext, broker: &Broker) -> Vec<(String, CheckResult)> {
    let set_up = || {
        let mut client = Client::open(context, &broker.bootstrap())?;
        for name in [SUBSCRIBED_TOPIC, UNSUBSCRIBED_TOPIC] {
            crate::support::client::create_topic(context, &broker.bootstrap(), name, 1)?;
        }
        wait_for_coordinators(&mut client).map(|()| client)
    };
    let mut client = match set_up() {
        Ok(client) => client,
        Err(reason) => return vec![("groups".into(), Err(reason))],
    };
    CASES.iter().map(|(name, case)| (name.to_string(), case(&mut client))).collect()
}

fn wait_for_coordinators(client: &mut Client) -> CheckResult {
    for group in ["one-by-one", "last", "classic", "consumer"] {
        client.call("FindCoordinator", 3, json!({ "key": group, "keyType": 0 }))?;
        let request = json!({ "groupId": group, "memberId": "nobody", "generationId": 0 });
        client.call_until("Heartbeat", 3, request, |response| response["errorCode"] == 25)?;
    }
    Ok(())
}

fn check_offsets_expire_individually(client: &mut Client) -> CheckResult {
    commit(client, "one-by-one", UNSUBSCRIBED_TOPIC, SHORT_RETENTION_MS)?;
    commit(client, "one-by-one", SUBSCRIBED_TOPIC, -1)?;
    wait_for_offset_expiry(client, "one-by-one", UNSUBSCRIBED_TOPIC)?;
    check_offset_is_retained(client, "one-by-one", SUBSCRIBED_TOPIC)
}

fn check_group_expires_with_last_offset(client: &mut Client) -> CheckResult {
    commit(client, "last", SUBSCRIBED_TOPIC, SHORT_RETENTION_MS)?;
    wait_for_group_deletion(client, "last")
}

fn check_classic_group(client: &mut Client) -> CheckResult {
    commit(client, "classic", UNSUBSCRIBED_TOPIC, SHORT_RETENTION_MS)?;
    commit(client, "classic", SUBSCRIBED_TOPIC, LONG_RETENTION_MS as i64)?;
    let name =
        [&(SUBSCRIBED_TOPIC.len() as i16).to_be_bytes(), SUBSCRIBED_TOPIC.as_bytes()].concat();
    let subscription = [&[0, 0, 0, 0, 0, 1][..], &name, &(-1i32).to_be_bytes()].concat();
    let protocol = json!({ "name": "range", "metadata": to_hex(&subscription) });
    let join_response = client.call(
        "JoinGroup",
        3,
        json!({
            "groupId": "classic", "sessionTimeoutMs": 60_000, "rebalanceTimeoutMs": 60_000,
            "memberId": "", "protocolType": "consumer", "protocols": [protocol],
        }),
    )?;
    let member = json!({ "groupId": "classic", "memberId": join_response["memberId"] });
    let mut sync = member.clone();
    sync["generationId"] = join_response["generationId"].clone();
    expect_no_error(&client.call("SyncGroup", 3, sync)?)?;
    wait_for_offset_expiry(client, "classic", UNSUBSCRIBED_TOPIC)?;
    thread::sleep(Duration::from_millis(LONG_RETENTION_MS + 800));
    check_offset_is_retained(client, "classic", SUBSCRIBED_TOPIC)?;
    expect_no_error(&client.call("LeaveGroup", 2, member)?)?;
    wait_for_group_deletion(client, "classic")
}

fn check_consumer_group(client: &mut Client) -> CheckResult {
    commit(client, "consumer", UNSUBSCRIBED_TOPIC, SHORT_RETENTION_MS)?;
    commit(client, "consumer", SUBSCRIBED_TOPIC, LONG_RETENTION_MS as i64)?;
    let mut heartbeat = json!({
        "groupId": "consumer", "memberId": "one", "memberEpoch": 0, "rebalanceTimeoutMs": 60_000,
        "subscribedTopicNames": [SUBSCRIBED_TOPIC], "topicPartitions": [],
    });
    expect_no_error(&client.call("ConsumerGroupHeartbeat", 0, heartbeat.clone())?)?;
    wait_for_offset_expiry(client, "consumer", UNSUBSCRIBED_TOPIC)?;
    thread::sleep(Duration::from_millis(LONG_RETENTION_MS + 800));
    check_offset_is_retained(client, "consumer", SUBSCRIBED_TOPIC)?;
    heartbeat["memberEpoch"] = json!(-1);
    expect_no_error(&client.call("ConsumerGroupHeartbeat", 0, heartbeat)?)?;
    wait_for_group_deletion(client, "consumer")
}

fn commit(client: &mut Client, group: &str, topic: &str, retention_ms: i64) -> CheckResult {
    let partition = json!({ "partitionIndex": 0, "committedOffset": 7, "committedMetadata": "" });
    let request = json!({
        "groupId": group, "generationIdOrMemberEpoch": -1, "memberId": "",
        "retentionTimeMs": retention_ms, "topics": [{ "name": topic, "partitions": [partition] }],
    });
    let response = client.call("OffsetCommit", 4, request)?;
    expect_no_error(&response["topics"][0]["partitions"][0])
}

fn offset_fetch_request(group: &str, topic: &str) -> Value {
    json!({ "groupId": group, "topics": [{ "name": topic, "partitionIndexes": [0] }] })
}

fn committed_offset(response: &Value) -> &Value {
    &response["topics"][0]["partitions"][0]["committedOffset"]
}

fn wait_for_offset_expiry(client: &mut Client, group: &str, topic: &str) -> CheckResult {
    let is_expired = |response: &Value| committed_offset(response) == -1;
    client.call_until("OffsetFetch", 5, offset_fetch_request(group, topic), is_expired).map(drop)
}

fn check_offset_is_retained(client: &mut Client, group: &str, topic: &str) -> CheckResult {
    let response = client.call("OffsetFetch", 5, offset_fetch_request(group, topic))?;
    if committed_offset(&response) == 7 {
        Ok(())
    } else {
        Err(format!("{group}, {topic}: {response}"))
    }
}

fn wait_for_group_deletion(client: &mut Client, group: &str) -> CheckResult {
    let is_gone = |response: &Value| {
        let listed = response["groups"].as_array();
        listed.is_some_and(|groups| groups.iter().all(|entry| entry["groupId"] != group))
    };
    client.call_until("ListGroups", 4, json!({}), is_gone).map(drop)
}

fn expect_no_error(response: &Value) -> CheckResult {
    if response["errorCode"] == 0 { Ok(()) } else { Err(format!("{response}")) }
}
