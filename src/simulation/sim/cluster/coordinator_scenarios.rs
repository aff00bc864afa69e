//! What a group coordinator still serves when it lacks replicas or disk space.

use super::client::{ClusterClient, Destination};
use super::hosts::SimCluster;
use super::offsets::{OffsetCommitter, fetch_offset};
use super::scenarios::{SECOND, run};
use super::topology::{NodeId, Topology, ip};
use super::{RECOVERY_TIME, topics};
use ottla_base::env::LinkState;

const BROKERS: [NodeId; 3] = [2, 3, 4];
/// The group of every [`OffsetCommitter`].
const GROUP: &str = "readers";

fn three_brokers() -> Topology {
    Topology::new(&[1], &BROKERS).replicated(3, 2)
}

fn insisting_client(cluster: &SimCluster) -> ClusterClient {
    let mut client = cluster.client();
    client.insist();
    client
}

/// Commits the offsets 1 and 2, and returns the coordinator.
async fn commit_twice(cluster: &SimCluster) -> NodeId {
    let mut client = insisting_client(cluster);
    topics::create_ledger(&mut client).await;
    let mut committer = OffsetCommitter::new(insisting_client(cluster));
    committer.commit().await;
    committer.commit().await;
    cluster.wait_until_complete(RECOVERY_TIME).await;
    assert_eq!(fetch_offset(&mut client, GROUP).await, Some(2));
    client.last_broker
}

/// Asserts that a commit of the offset 1 is not acknowledged within a second.
async fn commit_in_vain(cluster: &SimCluster) {
    let mut committer = OffsetCommitter::new(insisting_client(cluster));
    let committing = cluster.client_env.tasks.spawn_data(async move { committer.commit().await });
    cluster.clock.sleep(SECOND).await;
    assert!(!committing.is_finished());
    committing.abort();
}

#[test]
fn a_commit_that_the_followers_never_got_neither_shows_nor_hides_the_one_before() {
    run(three_brokers(), async |cluster| {
        let coordinator = commit_twice(cluster).await;
        let followers = Vec::from_iter(BROKERS.into_iter().filter(|node| *node != coordinator));
        for follower in &followers {
            cluster.network.set_link(ip(*follower), ip(coordinator), LinkState::Held);
        }
        commit_in_vain(cluster).await;
        cluster.kill(&followers).await;
        let is_alone = |it: &SimCluster| it.image().alive_brokers().count() == 1;
        cluster.wait_until(RECOVERY_TIME, "the others are fenced", is_alone).await;
        assert_eq!(fetch_offset(&mut insisting_client(cluster), GROUP).await, Some(2));
    });
}

#[test]
fn commits_leave_the_last_of_the_disks_to_the_deletion_of_a_topic() {
    run(three_brokers(), async |cluster| {
        let topic_id = cluster.fill_topic("t").await;
        commit_twice(cluster).await;
        // A broker that restarts has to look at its disk.
        for node in BROKERS {
            cluster.stop(&[node]).await;
            cluster.disk(node).set_free_bytes(6 << 20);
        }
        cluster.start_complete().await;
        commit_in_vain(cluster).await;
        let mut client = insisting_client(cluster);
        assert_eq!(fetch_offset(&mut client, GROUP).await, Some(2));
        topics::delete(&mut client, Destination::AnyBroker, topic_id).await.expect("deleted");
    });
}
