//! Replication between brokers that are far apart (D55).

use std::time::Duration;

use uuid::Uuid;

use super::hosts::SimCluster;
use super::offsets::{GROUP, commit_offset};
use super::replication_scenarios::{three_brokers, watched_partition};
use super::scenarios::{SECOND, run};
use super::topology::ip;
use super::{LEDGER_TOPIC, topics};
use ottla_base::env::{JoinHandle, LinkState};

const ROUND_TRIP: Duration = Duration::from_millis(200);
/// The clients are as far away as the brokers, and each message has some jitter.
const ONE_REPLICATED_WRITE: Duration = Duration::from_millis(450);

/// Writers that keep several records on their way to the followers of partition 0 at any time.
async fn start_writers(cluster: &SimCluster, topic_id: Uuid) -> Vec<JoinHandle<()>> {
    cluster.network.set_round_trip(ROUND_TRIP);
    let mut writers = Vec::new();
    for _ in 0..6 {
        let mut client = cluster.client();
        writers.push(client.env.tasks.clone().spawn_data(async move {
            loop {
                client.insist();
                topics::produce(&mut client, topic_id, 0).await;
            }
        }));
        cluster.clock.sleep(ROUND_TRIP / 3).await;
    }
    cluster.clock.sleep(3 * SECOND).await;
    writers
}

async fn longest_of(cluster: &SimCluster, mut action: impl AsyncFnMut()) -> Duration {
    action().await;
    let mut longest = Duration::ZERO;
    for step in 0..10 {
        cluster.clock.sleep(step * ROUND_TRIP / 10).await;
        let start = cluster.clock.now();
        action().await;
        longest = longest.max(cluster.clock.now() - start);
    }
    longest
}

#[test]
fn a_write_beside_others_takes_one_round_trip_between_the_brokers() {
    run(three_brokers(3, 2), async |cluster| {
        let topic_id = cluster.fill_topic("t").await;
        let writers = start_writers(cluster, topic_id).await;
        let mut client = cluster.insisting_client();
        let write = async || {
            client.insist();
            topics::produce(&mut client, topic_id, 0).await.expect("written");
        };
        let longest = longest_of(cluster, write).await;
        assert!(longest < ONE_REPLICATED_WRITE, "{longest:?}");
        writers.iter().for_each(JoinHandle::abort);
    });
}

#[test]
fn offset_commits_take_one_round_trip_between_the_brokers() {
    run(three_brokers(3, 2), async |cluster| {
        topics::create_ledger(&mut cluster.insisting_client()).await;
        let mut client = cluster.client();
        let mut commit = async || {
            client.insist();
            commit_offset(&mut client, GROUP, LEDGER_TOPIC, 1).await.expect("committed");
        };
        commit().await;
        cluster.network.set_round_trip(ROUND_TRIP);
        cluster.clock.sleep(3 * SECOND).await;
        let longest = longest_of(cluster, commit).await;
        assert!(longest < ONE_REPLICATED_WRITE, "{longest:?}");
    });
}

#[test]
fn followers_that_always_have_records_on_their_way_stay_in_the_isr_until_they_stall() {
    let mut topology = three_brokers(3, 2);
    topology.settings.push(("replica.lag.time.max.ms", "3000"));
    run(topology, async |cluster| {
        let topic_id = cluster.fill_topic("t").await;
        let writers = start_writers(cluster, topic_id).await;
        let epoch = watched_partition(&cluster.image()).partition_epoch;
        cluster.clock.sleep(10 * SECOND).await;
        assert_eq!(watched_partition(&cluster.image()).partition_epoch, epoch);
        let (leader, follower) = (cluster.leader(), cluster.follower());
        cluster.network.set_link(ip(follower), ip(leader), LinkState::Held);
        cluster.wait_until(7 * SECOND, "it is out of sync", |it| !it.is_in_isr(follower)).await;
        writers.iter().for_each(JoinHandle::abort);
        cluster.heal_and_verify().await;
    });
}
