//! Who leads after all replicas have stopped or crashed, or the metadata was restored.

use std::path::PathBuf;

use super::super::client::topic_name;
use super::RECOVERY_TIME;
use super::Workload;
use super::hosts::{NodeStatus, SimCluster};
use super::scenarios::{SECOND, run};
use super::topology::{NodeId, Topology};
use super::{operator, topics};
use crate::sim::cluster::invariants::Rewind;

impl SimCluster {
    async fn start_only(&mut self, nodes: &[NodeId]) {
        for node in nodes {
            self.start(*node).await;
        }
        let do_run = |it: &Self| nodes.iter().all(|node| it.status(*node) == NodeStatus::Running);
        self.wait_until(RECOVERY_TIME, "the nodes run", do_run).await;
    }

    async fn write_to_all_partitions(&self, brokers: &[NodeId]) {
        let mut client = self.client();
        client.brokers = brokers.to_vec();
        client.insist();
        let topic = self.image().topic("t").expect("created").clone();
        for index in 0..topic.partition_count() {
            topics::produce(&mut client, topic.id.0, index).await;
        }
    }

    fn is_led_by(&self, nodes: &[NodeId]) -> bool {
        let image = self.image();
        let mut leaders = image.topics().partitions().map(|(.., partition)| partition.leader);
        leaders.all(|leader| leader.is_some_and(|id| nodes.contains(&id.0)))
    }
}

#[test]
fn the_replica_that_returns_last_with_a_shorter_log_does_not_lead() {
    let separate = Topology::new(&[4], &[1, 2, 3]);
    for topology in [Topology::combined().replicated(3, 2), separate.replicated(3, 1)] {
        run(topology, async |cluster| {
            cluster.fill_topic("t").await;
            cluster.kill(&[1, 2, 3]).await;
            cluster.damage_segment(3, Vec::clear);
            cluster.start_only(&[1, 2]).await;
            cluster.clock.sleep(cluster.topology.session_timeout + SECOND).await;
            assert!(cluster.image().topics().partitions().all(|(.., it)| it.leader.is_none()));
            cluster.heal_and_verify().await;
        });
    }
}

#[test]
fn any_majority_serves_after_an_orderly_stop_of_all_nodes_under_load() {
    for majority in [[1, 2], [1, 3], [2, 3]] {
        run(Topology::combined().replicated(3, 1), async |cluster| {
            let workload = Workload::start(cluster).await;
            cluster.clock.sleep(2 * SECOND).await;
            cluster.wait_until_complete(RECOVERY_TIME).await;
            cluster.stop(&[1, 2, 3]).await;
            cluster.start_only(&majority).await;
            cluster.wait_until(SECOND, "the majority leads", |it| it.is_led_by(&majority)).await;
            cluster.start_complete().await;
            workload.verify(cluster).await;
        });
    }
}

#[test]
fn a_majority_that_flushes_every_record_serves_at_once_after_a_power_loss() {
    let mut topology = Topology::combined().replicated(3, 2);
    topology.replication.flushes_every_append = true;
    run(topology, async |cluster| {
        cluster.fill_topic("t").await;
        cluster.clock.sleep(SECOND).await;
        cluster.cut_power(&[1, 2, 3]).await;
        cluster.start_only(&[1, 2]).await;
        cluster.wait_until(SECOND, "the majority leads", |it| it.is_led_by(&[1, 2])).await;
        let mut client = cluster.client();
        client.brokers = vec![1, 2];
        topics::verify_all(&mut client).await;
        cluster.heal_and_verify().await;
    });
}

/// This is the advice of `docs/operate/backup.md`.
#[test]
fn a_snapshot_of_a_node_that_flushes_every_record_does_not_lead_without_its_registration() {
    let mut topology = Topology::new(&[4], &[1, 2, 3]).replicated(3, 2);
    topology.replication.flushes_every_append = true;
    run(topology, async |cluster| {
        cluster.fill_topic("t").await;
        cluster.clock.sleep(SECOND).await;
        let mut snapshot = cluster.back_up(1);
        cluster.write_to_all_partitions(&[1, 2, 3]).await;
        cluster.cut_power(&[1, 2, 3, 4]).await;
        snapshot.files.retain(|path, _| !path.ends_with(".ottla_registration"));
        cluster.restore(1, &snapshot).await;
        cluster.start_only(&[4, 1]).await;
        cluster.clock.sleep(SECOND).await;
        assert!(cluster.image().topics().partitions().all(|(.., it)| it.leader.is_none()));
        cluster.heal_and_verify().await;
    });
}

#[test]
fn the_last_replica_in_sync_leads_again_after_one_start_without_its_volume() {
    run(Topology::new(&[3], &[1, 2]).replicated(2, 1), async |cluster| {
        cluster.fill_topic("t").await;
        cluster.stop(&[2]).await;
        cluster.write_to_all_partitions(&[1]).await;
        cluster.stop(&[1]).await;
        let volume = cluster.unmount(1).await;
        cluster.start_only(&[1, 2]).await;
        cluster.clock.sleep(2 * SECOND).await;
        assert!(cluster.warnings.of(3).iter().any(|line| line.contains("leader-election")));
        cluster.stop(&[1]).await;
        cluster.mount(1, volume).await;
        cluster.heal_and_verify().await;
    });
}

#[test]
fn a_broker_names_the_partition_that_was_created_while_it_had_another_volume() {
    run(Topology::new(&[2], &[1]), async |cluster| {
        let topic_id = cluster.fill_topic("t").await;
        cluster.stop(&[1]).await;
        let volume = cluster.unmount(1).await;
        cluster.start_only(&[1]).await;
        cluster.delete_topic(topic_id).await;
        cluster.fill_topic("t").await;
        cluster.stop(&[1]).await;
        cluster.mount(1, volume).await;
        let old_lines = cluster.warnings.count();
        cluster.start_only(&[1]).await;
        let lines = cluster.warnings.after(old_lines, 1);
        assert!(
            lines.iter().any(|it| it.contains("--election-type unclean --topic t --partition 0"))
        );
    });
}

#[test]
fn epochs_rise_above_those_of_the_logs_after_the_metadata_alone_was_restored() {
    run(Topology::new(&[4], &[1, 2, 3]).replicated(3, 2), async |cluster| {
        cluster.fill_topic("t").await;
        let backup = cluster.back_up(4);
        for node in [1, 2, 3, 1, 2, 3] {
            cluster.stop(&[node]).await;
            cluster.start_complete().await;
            cluster.write_to_all_partitions(&[1, 2, 3]).await;
        }
        let epochs = |it: &SimCluster| {
            Vec::from_iter(it.image().topics().partitions().map(|(.., it)| it.leader_epoch))
        };
        let before = epochs(cluster);
        cluster.stop(&[1, 2, 3, 4]).await;
        cluster.restore(4, &backup).await;
        cluster.excuse_rewind(Rewind::Metadata);
        cluster.start_complete().await;
        assert!(epochs(cluster).iter().min() > before.iter().max());
        cluster.write_to_all_partitions(&[1, 2, 3]).await;
        cluster.heal_and_verify().await;
    });
}

#[test]
fn a_broker_that_was_not_restored_keeps_no_records_of_an_epoch_that_was_used_again() {
    // If broker 3 does not restart after the backup, only its epochs show that it is newer.
    for restarted in [&[1, 2, 3][..], &[1, 2, 1, 2, 1, 2]] {
        run(Topology::new(&[4], &[1, 2, 3]).replicated(3, 2), async |cluster| {
            cluster.fill_topic("t").await;
            let backups = [1, 2, 4].map(|node| (node, cluster.back_up(node)));
            for node in restarted {
                cluster.stop(&[*node]).await;
                cluster.start_complete().await;
                // Otherwise all leaderships may end up on broker 3, and their epochs stand still.
                for index in 0..3 {
                    operator::elect_preferred(
                        &mut cluster.insisting_client(),
                        topic_name("t"),
                        index,
                    )
                    .await;
                }
                cluster.write_to_all_partitions(&[1, 2, 3]).await;
            }
            cluster.stop(&[1, 2, 3, 4]).await;
            for (node, backup) in &backups {
                cluster.restore(*node, backup).await;
            }
            cluster.excuse_rewind(Rewind::Metadata);
            cluster.model().topics = Default::default();
            cluster.start_only(&[4, 1, 2]).await;
            cluster.clock.sleep(cluster.topology.session_timeout + SECOND).await;
            operator::elect_unclean(&mut cluster.client()).await;
            for _ in restarted {
                cluster.write_to_all_partitions(&[1, 2]).await;
            }
            cluster.start_complete().await;
            cluster.clock.sleep(SECOND).await;
            assert!(cluster.warnings.of(3).iter().any(|line| line.contains("logs are newer")));
            for index in 0..cluster.image().topic("t").expect("created").partition_count() {
                let log = |node| {
                    let segments = cluster.segments(node, &format!("t-{index}")).into_iter();
                    let read = |path: PathBuf| cluster.files(node).read(&path).expect("read");
                    Vec::from_iter(segments.flat_map(read))
                };
                assert_eq!(log(3), log(1));
            }
        });
    }
}
