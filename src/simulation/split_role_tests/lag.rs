//! The lag of a group whose coordinator leads only one of its partitions.

use serde_json::{Value, json};

use super::*;
use crate::testing::produce;
use ottla_metadata::GROUP_TOPIC;
use ottla_protocol::StrBytes;
use ottla_protocol::messages::offsets::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use ottla_protocol::messages::{OffsetCommitRequest, OttlaQueryRequest};

const COORDINATOR: i32 = 2;
const LEADER: i32 = 3;

/// The topic `t` has 10 records on the coordinator, and 200 on the other leader.
async fn start_cluster() -> TestCluster {
    let cluster = TestCluster::start().await;
    cluster.create_topic(GROUP_TOPIC, &[COORDINATOR]).await;
    cluster.create_topic("t", &[COORDINATOR, LEADER]).await;
    produce(&cluster.nodes[&COORDINATOR], 0, 10).await;
    produce(&cluster.nodes[&LEADER], 1, 200).await;
    cluster
}

async fn commit(cluster: &TestCluster, offsets: [i64; 2]) {
    let partitions = (0..).zip(offsets).map(|(partition_index, committed_offset)| {
        OffsetCommitRequestPartition { partition_index, committed_offset, ..Default::default() }
    });
    let topic = OffsetCommitRequestTopic {
        name: StrBytes::from("t"),
        partitions: partitions.collect(),
        ..Default::default()
    };
    let request = OffsetCommitRequest {
        group_id: StrBytes::from("g"),
        topics: vec![topic],
        ..Default::default()
    };
    let response = cluster.call(COORDINATOR, &request, 8).await;
    assert!(response.topics[0].partitions.iter().all(|it| it.error_code == 0), "{response:?}");
}

/// In a simulation, a scrape shows the lag at the one before.
async fn gauge(cluster: &TestCluster, series: &str) -> Option<i64> {
    cluster.metric(COORDINATOR, series);
    cluster.clock.sleep(Duration::from_secs(1)).await;
    cluster.metric(COORDINATOR, series)
}

#[tokio::test(start_paused = true)]
async fn the_gauge_adds_up_all_leaders_and_is_omitted_while_one_is_silent() {
    let lag = r#"ottla_group_lag_records{group="g",topic="t"}"#;
    let omitted = "ottla_group_lags_omitted";
    let cluster = start_cluster().await;
    commit(&cluster, [3, 50]).await;
    assert_eq!(gauge(&cluster, lag).await, Some(7 + 150));
    assert_eq!(gauge(&cluster, omitted).await, Some(0));

    cluster.set_unplugged(LEADER, true);
    assert_eq!(gauge(&cluster, lag).await, None);
    assert_eq!(gauge(&cluster, omitted).await, Some(1));

    cluster.set_unplugged(LEADER, false);
    cluster.clock.sleep(SESSION_END).await;
    commit(&cluster, [10, 200]).await;
    assert_eq!(gauge(&cluster, lag).await, Some(0));
}

#[tokio::test(start_paused = true)]
async fn a_leader_answers_the_query_as_the_previous_release_sends_it() {
    let cluster = start_cluster().await;
    let query = json!({ "wants_all": false, "topics": { "t": [[1, 50]] } });
    let message = json!({ "user": null, "name": "survey-logs", "json": query.to_string() });
    let request = OttlaQueryRequest { message: message.to_string().into() };
    let response = cluster.call(LEADER, &request, 0).await;
    let answer: Value = serde_json::from_slice(&response.message).unwrap();
    let report = &answer["Ok"][0][1];
    assert_eq!(report["log"]["end_offset"], 200, "{answer}");
    assert_eq!(report["backlogs"][0][1]["records"], 150, "{answer}");
}
