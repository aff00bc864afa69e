//! A share group whose coordinator, share coordinator and partitions are on three brokers.

use super::*;
use ottla_base::common::LeaderEpoch;
use ottla_metadata::{GROUP_TOPIC, SHARE_TOPIC};
use ottla_protocol::messages::describe_share_group_offsets::DescribeShareGroupOffsetsRequestGroup;
use ottla_protocol::messages::{
    DeleteGroupsRequest, DescribeShareGroupOffsetsRequest, ShareGroupHeartbeatRequest,
};
use ottla_protocol::records::share_state::{SharePartitionKey, ShareState, StateBatch};
use ottla_replica::share::{PersisterError, SharePersister};

const GROUP_COORDINATOR: i32 = 2;
const SHARE_COORDINATOR: i32 = 3;
const LEADER: i32 = 4;

/// Returns the number of the member's topics.
async fn heartbeat(cluster: &TestCluster, epoch: i32) -> usize {
    let request = ShareGroupHeartbeatRequest::default()
        .with_group_id("g".into())
        .with_member_id("m".into())
        .with_member_epoch(epoch)
        .with_subscribed_topic_names(Some(vec!["t".into()]));
    let response = cluster.call(GROUP_COORDINATOR, &request, 1).await;
    assert_eq!(response.error_code, 0);
    response.assignment.map_or(0, |assignment| assignment.topic_partitions.len())
}

#[tokio::test(start_paused = true)]
async fn the_state_of_a_share_group_is_kept_by_a_broker_that_is_away_at_first() {
    let cluster = TestCluster::start().await;
    cluster.create_topic(GROUP_TOPIC, &[GROUP_COORDINATOR]).await;
    cluster.create_topic(SHARE_TOPIC, &[SHARE_COORDINATOR]).await;
    cluster.create_topic("t", &[LEADER; 2]).await;
    for (is_unplugged, topic_count) in [(true, 0), (false, 1)] {
        cluster.set_unplugged(SHARE_COORDINATOR, is_unplugged);
        heartbeat(&cluster, 0).await;
        cluster.clock.sleep(SESSION_END).await;
        assert_eq!(heartbeat(&cluster, 0).await, topic_count);
    }

    let leader = cluster.nodes[&LEADER].broker();
    let topic_id = leader.image().topics().id("t").unwrap();
    let key = SharePartitionKey { group_id: "g".into(), topic_id, partition: 1 };
    let read = |epoch| leader.share_persister.read(&key, LeaderEpoch(epoch));
    let batches = vec![StateBatch::default().with_delivery_count(3)];
    let state = ShareState { start_offset: 0, batches, ..read(0).await.unwrap() };
    let change = ShareState { delivery_complete_count: 0, ..state.clone() };
    let write = || leader.share_persister.write(&key, LeaderEpoch(0), change.clone());
    assert_eq!((write().await, read(1).await), (Ok(()), Ok(state)));
    assert_eq!(write().await, Err(PersisterError::FencedLeaderEpoch));

    let groups = vec![DescribeShareGroupOffsetsRequestGroup { group_id: "g".into(), topics: None }];
    let offsets =
        cluster.call(GROUP_COORDINATOR, &DescribeShareGroupOffsetsRequest { groups }, 1).await;
    let partitions = offsets.groups[0].topics[0].partitions.iter();
    assert_eq!(Vec::from_iter(partitions.map(|it| (it.start_offset, it.lag))), [(-1, -1), (0, 0)]);

    heartbeat(&cluster, -1).await;
    let request = DeleteGroupsRequest::default().with_groups_names(vec!["g".into()]);
    assert_eq!(cluster.call(GROUP_COORDINATOR, &request, 2).await.results[0].error_code, 0);
    assert_eq!(read(1).await, Err(PersisterError::Uninitialized));
}
