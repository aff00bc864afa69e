//! What a cluster does when its metadata is restored from backups, recovered or founded anew.

use std::path::Path;

use uuid::Uuid;

use super::super::DATA_DIR;
use super::super::client::topic_name;
use super::client::Destination;
use super::disks::{Backup, dir_name, is_segment};
use super::hosts::{NodeStatus, SimCluster};
use super::scenarios::{SECOND, run};
use super::topology::{NodeId, Topology, ip};
use super::{operator, topics};
use crate::sim::cluster::invariants::Rewind;
use ottla_base::common::BrokerId;
use ottla_base::env::{Env, Net};
use ottla_node::{NodeError, RecoveryReport};

fn three_nodes() -> Topology {
    Topology::combined().replicated(3, 2)
}

impl SimCluster {
    /// Runs `recover-quorum` on a node that is down.
    async fn run_recovery(
        &self,
        node: NodeId,
        executes: bool,
    ) -> Result<RecoveryReport, NodeError> {
        let net = Net::Sim(self.network.host(ip(node)));
        let env = Env { files: self.files(node), net, ..self.client_env.clone() };
        let config = self.topology.node_options(node).config;
        ottla_node::recover_quorum(config, env, executes).await
    }

    async fn recover_quorum(&self, node: NodeId, executes: bool) -> RecoveryReport {
        self.run_recovery(node, executes).await.expect("a metadata log")
    }

    /// Follows `docs/operate/runbooks.md` up to the start of the survivor, which it returns.
    pub async fn recover_newest_controller(&mut self) -> Option<NodeId> {
        let controllers = self.topology.controllers.clone();
        self.kill(&controllers).await;
        self.excuse_rewind(Rewind::Metadata);
        let mut positions = Vec::new();
        for node in controllers {
            let before = self.back_up(node).files;
            if let Ok(report) = self.run_recovery(node, false).await {
                assert_eq!(self.back_up(node).files, before, "a dry run changes nothing");
                positions.push((report.epoch, report.image.end_offset, node));
            }
        }
        let (_, _, newest) = positions.into_iter().max()?;
        assert_eq!(self.recover_quorum(newest, true).await.refusal, None);
        self.start(newest).await;
        Some(newest)
    }

    fn has_set_metadata_aside(&self, node: NodeId) -> bool {
        let copy = Path::new(DATA_DIR).join("__ottla_metadata/conflict-1-stray/quorum.log");
        let is_named = self.warnings.of(node).iter().any(|line| line.contains("conflict-1-stray"));
        self.files(node).try_exists(&copy).unwrap() && is_named
    }

    /// Asserts that the cluster has gone on without the topic `later`, whose log `node` still has.
    async fn verify_without_later_topic(&mut self, node: NodeId, topic_id: Uuid) {
        self.model().topics.existing.remove(&topic_id);
        self.heal_and_verify().await;
        assert!(self.image().topic("later").is_none());
        let segment = &self.segments(node, "later-0")[0];
        assert!(!self.files(node).read(segment).expect("kept").is_empty());
    }
}

/// Kills all nodes, and puts nodes 1 and 2 back to before the topic `later`, whose id it returns.
async fn restore_two_of_three(cluster: &mut SimCluster) -> Uuid {
    cluster.fill_topic("t").await;
    let backups = [1, 2].map(|node| (node, cluster.back_up(node)));
    let topic_id = cluster.fill_topic("later").await;
    cluster.clock.sleep(SECOND).await;
    cluster.kill(&[1, 2, 3]).await;
    for (node, backup) in &backups {
        cluster.restore(*node, backup).await;
    }
    cluster.excuse_rewind(Rewind::Metadata);
    topic_id
}

#[test]
fn the_newest_backup_that_starts_last_keeps_its_metadata_aside_and_follows() {
    run(three_nodes(), async |cluster| {
        let topic_id = restore_two_of_three(cluster).await;
        cluster.start(1).await;
        cluster.start(2).await;
        cluster.clock.sleep(5 * SECOND).await;
        cluster.start_complete().await;
        assert!(cluster.has_set_metadata_aside(3));
        cluster.verify_without_later_topic(3, topic_id).await;
    });
}

/// These are the steps of `docs/operate/backup.md`.
#[test]
fn the_documented_restore_has_all_that_the_newest_backup_has() {
    run(three_nodes(), async |cluster| {
        let mut backups = Vec::new();
        for (node, topic) in [(2, "first"), (1, "second"), (3, "third")] {
            cluster.fill_topic("t").await;
            cluster.fill_topic(topic).await;
            cluster.stop(&[node]).await;
            backups.push((node, cluster.back_up(node)));
            cluster.start_complete().await;
        }
        cluster.stop(&[1, 2, 3]).await;
        for (node, backup) in &backups {
            cluster.restore(*node, backup).await;
        }
        assert_eq!(cluster.recover_newest_controller().await, Some(3));
        let is_ready = |it: &SimCluster| it.status(3) == NodeStatus::Running;
        cluster.wait_until(10 * SECOND, "the recovered node is ready", is_ready).await;
        cluster.heal_and_verify().await;
        assert!(cluster.has_set_metadata_aside(1) && cluster.has_set_metadata_aside(2));
    });
}

#[test]
fn waiting_nodes_name_the_command_that_brings_a_lost_majority_back() {
    for topology in [three_nodes(), Topology::separate().replicated(2, 1)] {
        run(topology, async |cluster| {
            cluster.fill_topic("t").await;
            cluster.clock.sleep(SECOND).await;
            cluster.kill(&[2, 3]).await;
            let is_advised = |it: &SimCluster| {
                it.warnings.of(1).iter().any(|line| line.contains("recover-quorum"))
            };
            cluster.clock.sleep(12 * SECOND).await;
            assert!(!is_advised(cluster), "silence is no evidence of a loss");
            cluster.excuse_rewind(Rewind::Metadata);
            for node in [2, 3] {
                cluster.wipe(node).await;
                cluster.start(node).await;
            }
            cluster.clock.sleep(12 * SECOND).await;
            assert!(is_advised(cluster));
            cluster.stop(&[1]).await;
            let report = cluster.recover_quorum(1, true).await;
            assert_eq!(report.refusal, None);
            cluster.heal_and_verify().await;
            assert!(
                cluster.image().next_producer_id() > report.image.next_producer_id() + 1_000_000
            );
            cluster.kill(&[1]).await;
            cluster.fill_topic("t").await;
        });
    }
}

#[test]
fn a_recovered_voter_does_not_overrule_a_working_quorum_that_is_far_away() {
    run(three_nodes(), async |cluster| {
        cluster.fill_topic("t").await;
        cluster.kill(&[1, 2, 3]).await;
        cluster.excuse_rewind(Rewind::Metadata);
        assert_eq!(cluster.recover_quorum(1, true).await.refusal, None);
        cluster.network.set_round_trip(SECOND * 3 / 10);
        cluster.start(2).await;
        cluster.start(3).await;
        cluster.clock.sleep(15 * SECOND).await;
        cluster.start(1).await;
        cluster.clock.sleep(5 * SECOND).await;
        assert!(cluster.warnings.of(1).iter().any(|line| line.contains("the earlier one")));
        assert!(!cluster.has_set_metadata_aside(2));
    });
}

#[test]
fn a_recovery_on_an_outdated_survivor_keeps_the_logs_that_it_does_not_know() {
    run(three_nodes(), async |cluster| {
        let topic_id = restore_two_of_three(cluster).await;
        assert_eq!(cluster.recover_quorum(1, true).await.refusal, None);
        cluster.start_complete().await;
        assert!(cluster.has_set_metadata_aside(3));
        cluster.verify_without_later_topic(3, topic_id).await;
    });
}

#[test]
fn a_log_is_kept_if_the_restored_metadata_lacks_the_reassignment_that_brought_it() {
    run(Topology::new(&[1], &[2, 3]), async |cluster| {
        let mut client = cluster.client();
        client.insist();
        let topic_id = topics::create(&mut client, Destination::AnyBroker, "t", 1).await;
        let replicas = |it: &SimCluster| {
            it.image().topics().partitions().next().expect("created").2.replicas.to_vec()
        };
        let (old, backup) = (replicas(cluster)[0].0, cluster.back_up(1));
        let new = BrokerId(5 - old);
        operator::reassign(&mut client, topic_name("t"), 0, Some(vec![new.0.into()])).await;
        cluster.wait_until(5 * SECOND, "it has moved", |it| replicas(it) == [new]).await;
        topics::produce(&mut client, topic_id.expect("created"), 0).await;
        cluster.kill(&[1, 2, 3]).await;
        cluster.restore(1, &backup).await;
        cluster.excuse_rewind(Rewind::Metadata);
        for node in [1, old, new.0] {
            cluster.start(node).await;
            let is_ready = |it: &SimCluster| it.status(node) == NodeStatus::Running;
            cluster.wait_until(15 * SECOND, "the node is ready", is_ready).await;
        }
        let files = cluster.back_up(new.0).files;
        let mut strays = files.iter().filter(|(path, _)| dir_name(path).ends_with("-stray"));
        assert!(strays.any(|(path, content)| is_segment(path) && !content.is_empty()));
    });
}

#[test]
fn a_node_of_another_founding_stops_untouched_although_the_cluster_knows_its_id() {
    for (topology, stray) in [(three_nodes(), 3), (Topology::new(&[1], &[2, 3]), 3)] {
        run(topology, async |cluster| {
            let topic_id = cluster.fill_topic("t").await;
            cluster.model().topics.existing.remove(&topic_id);
            let nodes = cluster.topology.nodes();
            cluster.kill(&nodes).await;
            cluster.excuse_rewind(Rewind::Metadata);
            let old_disk = cluster.back_up(stray);
            // The ids of the cluster and of the directories are all that the nodes keep.
            for node in nodes {
                let mut formatted: Backup = cluster.back_up(node);
                formatted.files.retain(|path, _| path.ends_with("meta.properties"));
                formatted.dirs.truncate(1);
                cluster.restore(node, &formatted).await;
            }
            cluster.start_complete().await;
            cluster.fill_topic("t").await;
            topics::verify_all(&mut cluster.client()).await;

            cluster.restore(stray, &old_disk).await;
            cluster.excuse_rewind(Rewind::Metadata);
            cluster.start(stray).await;
            let has_stopped = |it: &SimCluster| it.status(stray) == NodeStatus::Down;
            cluster.wait_until(5 * SECOND, "the stray node stops", has_stopped).await;
            cluster.kill(&[stray]).await;
            let error = cluster.warnings.of(stray).pop().expect("an error");
            assert!(error.contains("founded separately"), "{error}");
            assert_eq!(cluster.back_up(stray).files, old_disk.files);
        });
    }
}
