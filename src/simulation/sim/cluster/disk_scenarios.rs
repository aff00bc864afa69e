//! What a cluster does when something happens to its disks.

use super::hosts::SimCluster;
use super::scenarios::{SECOND, run};
use super::topology::Topology;
use super::{operator, topics};
use crate::sim::client::topic_name;
use crate::sim::cluster::invariants::Rewind;

fn three_brokers() -> Topology {
    Topology::new(&[1], &[2, 3, 4]).replicated(3, 2)
}

async fn verify_alone_on_broker_2(cluster: &mut SimCluster) {
    cluster.heal_and_verify().await;
    // A follower learns of a commit with its next fetch, and alone it could never tell.
    cluster.clock.sleep(2 * SECOND).await;
    cluster.stop(&[3, 4]).await;
    topics::verify_all(&mut cluster.client()).await;
}

#[test]
fn a_broker_that_is_restored_from_a_backup_fetches_what_came_later() {
    run(three_brokers(), async |cluster| {
        cluster.fill_topic("t").await;
        let backup = cluster.back_up(2);
        cluster.fill_topic("t").await;
        cluster.restore(2, &backup).await;
        verify_alone_on_broker_2(cluster).await;
    });
}

#[test]
fn a_broker_that_started_without_its_volume_catches_up_on_it() {
    run(three_brokers(), async |cluster| {
        cluster.fill_topic("t").await;
        let volume = cluster.unmount(2).await;
        cluster.start_complete().await;
        cluster.fill_topic("t").await;
        cluster.mount(2, volume).await;
        verify_alone_on_broker_2(cluster).await;
    });
}

#[test]
fn a_broker_warns_of_its_full_disk_and_catches_up_when_it_has_room() {
    run(three_brokers(), async |cluster| {
        let topic_id = cluster.fill_topic("t").await;
        cluster.fill_disk(2);
        for index in 0..3 {
            topics::produce(&mut cluster.client(), topic_id, index).await;
        }
        cluster.clock.sleep(SECOND).await;
        assert!(cluster.warnings.of(2).iter().any(|line| line.contains("full")));
        cluster.free_disk(2);
        verify_alone_on_broker_2(cluster).await;
    });
}

#[test]
fn a_flipped_byte_and_a_removed_segment_are_fetched_again() {
    run(three_brokers(), async |cluster| {
        cluster.fill_topic("t").await;
        cluster.stop(&[2]).await;
        cluster.flip_byte(2, &cluster.segments(2, "t-0")[0], 70);
        cluster.remove_file(2, &cluster.segments(2, "t-1")[0]);
        cluster.start_complete().await;
        // Only a reader finds the flipped byte.
        cluster.stop(&[3]).await;
        topics::verify_all(&mut cluster.client()).await;
        cluster.heal_and_verify().await;
    });
}

#[test]
fn a_cluster_that_is_restored_from_one_instant_has_the_topics_of_then() {
    run(Topology::combined().replicated(3, 2), async |cluster| {
        cluster.fill_topic("t").await;
        let backups = [1, 2, 3].map(|node| (node, cluster.back_up(node)));
        cluster.fill_topic("later").await;
        cluster.kill(&[1, 2, 3]).await;
        for (node, backup) in &backups {
            cluster.restore(*node, backup).await;
        }
        cluster.excuse_rewind(Rewind::Metadata);
        cluster.start_complete().await;
        assert!(cluster.image().topic("t").is_some() && cluster.image().topic("later").is_none());
        cluster.verify_recovery().await;
    });
}

#[test]
#[should_panic(expected = "committed another batch")]
fn the_checks_catch_replicas_that_differ_after_an_excused_loss() {
    /// The last byte of a batch's leader epoch, which its CRC does not cover.
    const EPOCH_POSITION: usize = 15;
    SimCluster::run(0, three_brokers(), async |cluster| {
        cluster.start_complete().await;
        cluster.fill_topic("t").await;
        cluster.stop(&[2]).await;
        let (files, path) = (cluster.files(2), cluster.segments(2, "t-0").remove(0));
        let mut content = files.read(&path).expect("read");
        content[EPOCH_POSITION] ^= 1;
        files.write(&path, &content).expect("written");
        cluster.excuse_rewind(Rewind::Records);
        cluster.heal_and_verify().await;
    });
}

#[test]
fn a_lost_sole_replica_follows_the_leader_that_a_reassignment_has_brought() {
    run(Topology::new(&[1], &[2, 3]), async |cluster| {
        cluster.fill_topic("t").await;
        let lost = cluster.leader();
        let heir = 5 - lost;
        cluster.wipe(lost).await;
        cluster.start_and_wait(lost).await;
        let mut client = cluster.insisting_client();
        operator::reassign(&mut client, topic_name("t"), 0, Some(vec![heir.into(), lost.into()]))
            .await;
        cluster.clock.sleep(2 * SECOND).await;
        operator::elect_unclean_in(&mut client, topic_name("t"), 0).await;
        cluster.start_complete().await;
    });
}
