//! A fixture's share group and streams group, which format 6 brought.

use super::create::COMMITTED_TOPIC;
use super::snapshot::Snapshot;
use crate::support::client::Client;
use serde_json::{Value, json};

const SHARE_GROUP: &str = "workers";
const STREAMS_GROUP: &str = "counters";
const UNSUPPORTED_VERSION: i64 = 35;

fn is_success(response: &Value) -> bool {
    response["errorCode"] == 0
}

pub fn populate(client: &mut Client) -> Result<(), String> {
    let topic = json!({ "topicName": COMMITTED_TOPIC, "partitions": [{ "startOffset": 2 }] });
    let request = json!({ "groupId": SHARE_GROUP, "topics": [topic] });
    let altered = client.call_until("AlterShareGroupOffsets", 0, request, is_success)?;
    // Of the four records that are fetched, the third is released and the others are accepted.
    let accepted = json!([{ "firstOffset": 2, "lastOffset": 5, "acknowledgeTypes": [1, 1, 2, 1] }]);
    for (epoch, batches) in [(0, json!([])), (-1, accepted)] {
        let partition = json!({ "acknowledgementBatches": batches });
        let topic =
            json!({ "topicId": altered["responses"][0]["topicId"], "partitions": [partition] });
        let request = json!({
            "groupId": SHARE_GROUP, "memberId": "m", "shareSessionEpoch": epoch, "maxRecords": 4,
            "topics": [topic],
        });
        client.call_until("ShareFetch", 1, request, is_success)?;
    }

    let subtopology = json!({ "subtopologyId": "0", "sourceTopics": [COMMITTED_TOPIC] });
    let join = json!({
        "groupId": STREAMS_GROUP, "memberId": "m", "processId": "p", "rebalanceTimeoutMs": 1000,
        "topology": { "subtopologies": [subtopology] },
        "activeTasks": [], "standbyTasks": [], "warmupTasks": [],
    });
    client.call_until("StreamsGroupHeartbeat", 0, join, is_success).map(drop)
}

/// Earlier formats have neither feature, and get no entries.
pub fn capture(client: &mut Client, snapshot: &mut Snapshot) -> Result<(), String> {
    let offsets = json!({ "groups": [{ "groupId": SHARE_GROUP, "topics": null }] });
    for (api, request, field) in [
        ("DescribeShareGroupOffsets", offsets, "topics"),
        ("StreamsGroupDescribe", json!({ "groupIds": [STREAMS_GROUP] }), "topology"),
    ] {
        let response = client.call_until(api, 1, request, |response| {
            let group = &response["groups"][0];
            is_success(group) || group["errorCode"] == UNSUPPORTED_VERSION
        })?;
        if is_success(&response["groups"][0]) {
            snapshot.insert(api.into(), response["groups"][0][field].clone());
        }
    }
    Ok(())
}
