//! How a topic answers while it is closed, and once it is open.

use kafka_protocol::messages::OffsetForLeaderEpochRequest;
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};

use super::*;
use crate::sim::client::topic_name;
use ottla_base::common::LeaderEpoch;

/// Asks before and after the cut-over of a copy whose epochs 0 and 1 end at the offsets 2 and 4.
fn answers<T>(retention_ms: &'static str, ask: impl AsyncFn(&mut ClusterClient) -> T) -> [T; 2] {
    let mut topology = Topology::new(&[1], &[1]);
    topology.settings = [&FREQUENT_RETENTION[..], &[("log.retention.ms", retention_ms)]].concat();
    SimCluster::run(0, topology, async |cluster| {
        cluster.start_complete().await;
        let mut client = cluster.client();
        tool::change_topic(&client, Declare, 1).await;
        cluster.start_complete().await;
        let batch =
            |it| random_batch(&client.env, 2 * i64::from(it), 2).leader_epoch(LeaderEpoch(it));
        let batches = (0..2).flat_map(|epoch| batch(epoch).build()).collect();
        let append = MirrorAppend { end_offset: 0, batches, source_start: 0, ..Default::default() };
        tool::append(&client, 1, append).await.expect("appended");
        let while_closed = ask(&mut client).await;
        tool::change_topic(&client, CutOver, 1).await;
        cluster.start_complete().await;
        [while_closed, ask(&mut client).await]
    })
}

async fn fetch_code(client: &mut ClusterClient, offset: Offset) -> i16 {
    let request = topics::fetch_request(TOPIC_ID, 0, offset, topics::READ_UNCOMMITTED);
    client.call_broker(1, &request, 13).await.unwrap().responses[0].partitions[0].error_code
}

#[test]
fn a_consumer_that_is_ahead_of_the_copy_waits() {
    let codes = answers("-1", async |it| [fetch_code(it, 4).await, fetch_code(it, 5).await]);
    assert_eq!(codes, [[0, topics::OFFSET_NOT_AVAILABLE], [0, 1]]);
}

#[test]
fn the_last_copied_epoch_has_an_end_only_for_followers() {
    let ends = answers("-1", async |client| {
        let mut ends = Vec::new();
        for (replica_id, epoch) in [(-1, 0), (-1, 1), (-1, 2), (2, 1)] {
            let partitions = vec![OffsetForLeaderPartition::default().with_leader_epoch(epoch)];
            let topic = OffsetForLeaderTopic::default().with_topic(topic_name(TOPIC));
            let request = OffsetForLeaderEpochRequest::default()
                .with_replica_id(replica_id.into())
                .with_topics(vec![topic.with_partitions(partitions)]);
            let response = client.call_broker(1, &request, 4).await.unwrap();
            ends.push(response.topics[0].partitions[0].end_offset);
        }
        ends
    });
    assert_eq!(ends, [[2, Offset::MAX, Offset::MAX, 4], [2, 4, 4, 4]]);
}

#[test]
fn neither_a_client_nor_retention_deletes_records() {
    let starts = answers("-1", async |it| {
        operator::delete_records(it, LEADER, topic_name(TOPIC), 0, 3).await
    });
    assert_eq!(starts, [None, Some(3)]);
    let codes = answers("1000", async |client| {
        client.env.clock.sleep(Duration::from_secs(10)).await;
        fetch_code(client, 0).await
    });
    assert_eq!(codes, [0, 1]);
}
