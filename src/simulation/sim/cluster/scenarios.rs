//! What a cluster does under particular faults. The invariants are checked throughout.

use std::path::{Path, PathBuf};
use std::time::Duration;

use uuid::Uuid;

use super::super::{DATA_DIR, SHUTDOWN_GRACE};
use super::client::Destination;
use super::hosts::{NodeStatus, SimCluster};
use super::topology::{CONTROLLER_PORT, NodeId, Topology, ip};
use super::{RECOVERY_TIME, topics};
use ottla_base::common::{BrokerId, TopicId};
use ottla_base::env::{Files, LinkState, seeds};
use ottla_base::machine::Journal;
use ottla_metadata::Image;

pub const SECOND: Duration = Duration::from_secs(1);
const NOT_CONTROLLER: i16 = 41;

/// Runs `scenario` on a complete cluster, in a few orders of events.
pub fn run(
    topology: Topology,
    scenario: impl AsyncFn(&mut SimCluster) + std::panic::RefUnwindSafe,
) {
    let run_seed = |seed| {
        SimCluster::run(seed, topology.clone(), async |cluster| {
            cluster.start_complete().await;
            scenario(cluster).await;
        });
    };
    seeds::run_each(0..3, run_seed).for_each(drop);
}

impl SimCluster {
    /// Creates a topic with a partition on each broker, and writes to all of them.
    pub async fn fill_topic(&self, name: &'static str) -> Uuid {
        let mut client = self.client();
        // Each question to a silent broker would use up a third of the client's time.
        client.brokers.retain(|broker| self.status(*broker) == NodeStatus::Running);
        client.insist();
        let count = self.topology.brokers.len() as i32;
        let topic_id = topics::create(&mut client, Destination::AnyBroker, name, count).await;
        let topic_id = topic_id.expect("created");
        for index in 0..count {
            topics::produce(&mut client, topic_id, index).await;
        }
        topic_id
    }

    pub async fn delete_topic(&self, topic_id: Uuid) {
        let mut client = self.client();
        client.insist();
        topics::delete(&mut client, Destination::AnyBroker, topic_id).await;
    }

    pub async fn heal_and_verify(&mut self) {
        self.heal().await;
        self.verify_recovery().await;
        topics::verify_all(&mut self.client()).await;
    }

    pub fn assert_clean_shutdowns(&self) {
        let mark = Path::new(DATA_DIR).join(".kafka_cleanshutdown");
        for broker in &self.topology.brokers {
            assert!(
                Files::Sim(self.disk(*broker).clone()).try_exists(&mark).unwrap(),
                "broker {broker}"
            );
        }
    }

    fn is_fenced(&self, broker: NodeId) -> bool {
        self.image().broker(BrokerId(broker)).expect("registered").is_fenced
    }

    fn assert_nobody_was_fenced(&self, since: &Image) {
        for broker in &self.topology.brokers {
            assert!(!self.observer().was_fenced(*broker, since), "broker {broker} was fenced");
        }
    }

    /// The files of the partitions of topic `t`, under whatever name, with their contents.
    fn log_files(&self, node: NodeId) -> Vec<(PathBuf, Vec<u8>)> {
        let files = Files::Sim(self.disk(node).clone());
        let mut contents = Vec::new();
        let dirs = files.list(DATA_DIR.as_ref()).expect("listed");
        for dir in dirs.iter().filter(|entry| entry.name.starts_with("t-")) {
            let dir = Path::new(DATA_DIR).join(&dir.name);
            for path in files.list(&dir).expect("listed").iter().map(|it| dir.join(&it.name)) {
                contents.push((path.clone(), files.read(&path).expect("read")));
            }
        }
        contents
    }
}

#[test]
fn a_wiped_voter_waits_for_its_cluster_and_joins_as_a_new_member() {
    run(Topology::separate(), async |cluster| {
        cluster.fill_topic("t").await;
        let old_key = cluster.quorum(1).expect("a member").key();
        cluster.kill(&[1, 2, 3]).await;
        cluster.wipe(1).await;
        cluster.start(1).await;
        cluster.clock.sleep(20 * SECOND).await;
        assert!(cluster.status(1) == NodeStatus::Starting && cluster.quorum(1).is_none());

        cluster.heal_and_verify().await;
        assert_ne!(cluster.quorum(1).expect("a member").key(), old_key);
        cluster.kill(&[2]).await;
        cluster.fill_topic("with-the-new-vote").await;
    });
}

#[test]
fn a_node_with_an_old_image_touches_no_log_until_it_has_caught_up() {
    run(Topology::combined(), async |cluster| {
        let old_id = cluster.fill_topic("t").await;
        cluster.stop(&[2]).await;
        let path = Path::new(DATA_DIR).join("__ottla_metadata/quorum.log");
        let old_metadata = cluster.files(2).read(&path).expect("read");
        cluster.start_complete().await;
        cluster.delete_topic(old_id).await;
        cluster.fill_topic("t").await;
        cluster.kill(&[2]).await;
        cluster.files(2).write_atomic(&path, &old_metadata).expect("written");
        let logs = cluster.log_files(2);
        assert!(!logs.is_empty());

        cluster.set_links_from(2, LinkState::Held);
        cluster.set_links_to(2, LinkState::Held);
        cluster.start(2).await;
        cluster.clock.sleep(15 * SECOND).await;
        assert_eq!(cluster.status(2), NodeStatus::Starting);
        let known_id = cluster.observer().image(2).topics().id("t");
        assert_eq!(known_id, Some(TopicId(old_id)), "the image is too new for this test");
        assert_eq!(cluster.log_files(2), logs);
        cluster.heal_and_verify().await;
    });
}

#[test]
fn creating_thousands_of_partitions_on_slow_disks_costs_no_election() {
    const CALL_DURATION: Duration = Duration::from_millis(2);
    SimCluster::run(0, Topology::combined(), async |cluster| {
        cluster.start_complete().await;
        let (term, image, start) = (cluster.term(), cluster.image(), cluster.clock.now());
        (1..=3).for_each(|node| cluster.disk(node).set_call_duration(CALL_DURATION));
        let mut client = cluster.client();
        client.request_timeout = 60 * SECOND;
        topics::create(&mut client, Destination::AnyBroker, "t", 5_000).await.expect("created");
        // A broker applies this change only when it is done with the one before.
        topics::create(&mut client, Destination::AnyBroker, "next", 1).await.expect("created");
        assert!(cluster.clock.now() - start > 5 * SECOND, "the disks are too fast for this test");
        cluster.clock.sleep(cluster.topology.session_timeout).await;
        assert_eq!(cluster.term(), term);
        cluster.assert_nobody_was_fenced(&image);
    });
}

#[test]
fn a_pause_of_all_nodes_changes_nothing_but_one_election() {
    for topology in [Topology::combined(), Topology::separate(), Topology::new(&[1], &[2, 3])] {
        run(topology, async |cluster| {
            cluster.fill_topic("t").await;
            cluster.clock.sleep(SECOND).await;
            let (term, image, nodes) = (cluster.term(), cluster.image(), cluster.topology.nodes());
            cluster.set_paused(&nodes, true);
            cluster.clock.sleep(30 * SECOND).await;
            cluster.set_paused(&nodes, false);
            cluster.clock.sleep(cluster.topology.session_timeout + 3 * SECOND).await;
            assert!(cluster.term() <= term + 1, "from term {term} to {}", cluster.term());
            assert_eq!(cluster.image().topics(), image.topics());
            cluster.assert_nobody_was_fenced(&image);
            cluster.heal_and_verify().await;
        });
    }
}

#[test]
fn a_paused_active_controller_answers_nothing_from_its_old_state() {
    run(Topology::separate(), async |cluster| {
        let topic_id = cluster.fill_topic("t").await;
        let (leader, image) = (cluster.active_controller(), cluster.image());
        cluster.set_paused(&[leader], true);
        let resume_at = cluster.clock.deadline_in(15 * SECOND);
        cluster.delete_topic(topic_id).await;
        // The request waits in the socket. In the old state, the topic exists already.
        let mut client = cluster.client();
        client.request_timeout = 60 * SECOND;
        let request = topics::create_request("t", 1, 1);
        let response = client.call((ip(leader), CONTROLLER_PORT).into(), &request, 7);
        let (response, ()) = tokio::join!(response, async {
            cluster.clock.sleep_until(resume_at).await;
            cluster.set_paused(&[leader], false);
        });
        assert_eq!(response.expect("a response").topics[0].error_code, NOT_CONTROLLER);
        cluster.heal_and_verify().await;
        cluster.assert_nobody_was_fenced(&image);
    });
}

#[test]
fn the_directory_of_a_single_node_becomes_node_1_of_three() {
    for is_killed in [false, true] {
        SimCluster::run(0, Topology::combined(), async |cluster| {
            cluster.topology = Topology::new(&[1], &[1]);
            cluster.start_complete().await;
            cluster.fill_topic("t").await;
            match is_killed {
                true => cluster.kill(&[1]).await,
                false => cluster.stop(&[1]).await,
            }
            cluster.topology = Topology::combined();
            cluster.heal_and_verify().await;
            cluster.stop(&[1]).await;
            cluster.fill_topic("without-node-1").await;
            cluster.heal_and_verify().await;
        });
    }
}

#[test]
fn a_silent_broker_is_fenced_after_its_session_timeout_while_the_others_go_on() {
    run(Topology::new(&[1], &[2, 3, 4]), async |cluster| {
        cluster.fill_topic("t").await;
        let (interval, image) = (cluster.topology.heartbeat_interval(), cluster.image());
        cluster.cut_power(&[3]).await;
        cluster.clock.sleep(cluster.topology.session_timeout - interval - SECOND / 10).await;
        assert!(!cluster.is_fenced(3));
        cluster.wait_until(interval + SECOND, "it is fenced", |it| it.is_fenced(3)).await;
        cluster.fill_topic("on-the-others").await;
        assert!(![2, 4].into_iter().any(|other| cluster.observer().was_fenced(other, &image)));
        cluster.heal_and_verify().await;
    });
}

#[test]
fn topics_are_created_again_within_two_seconds_of_the_leaders_kill() {
    for topology in [Topology::combined(), Topology::separate()] {
        run(topology, async |cluster| {
            cluster.clock.sleep(Duration::from_millis(cluster.random.below(2_000))).await;
            let (leader, start) = (cluster.active_controller(), cluster.clock.now());
            cluster.kill(&[leader]).await;
            let broker = cluster.topology.brokers.iter().find(|broker| **broker != leader);
            let via = Destination::Broker(*broker.expect("a survivor"));
            topics::create(&mut cluster.client(), via, "t", 1).await.expect("created");
            assert!(cluster.clock.now() - start <= 2 * SECOND);
        });
    }
}

#[test]
fn a_rolling_restart_waits_for_no_session_to_expire() {
    for topology in [Topology::combined(), Topology::separate()] {
        run(topology, async |cluster| {
            cluster.fill_topic("t").await;
            for node in cluster.topology.nodes() {
                let start = cluster.clock.now();
                cluster.stop(&[node]).await;
                assert!(cluster.clock.now() - start < SECOND, "node {node} is slow to stop");
                assert!(!cluster.topology.brokers.contains(&node) || cluster.is_fenced(node));
                cluster.start(node).await;
                cluster.wait_until_complete(2 * SECOND).await;
            }
            topics::verify_all(&mut cluster.client()).await;
        });
    }
}

#[test]
fn nodes_that_are_all_stopped_at_once_exit_cleanly_within_their_grace() {
    for topology in [Topology::combined(), Topology::separate()] {
        run(topology, async |cluster| {
            cluster.fill_topic("t").await;
            let start = cluster.clock.now();
            cluster.stop(&cluster.topology.nodes()).await;
            assert!(cluster.clock.now() - start <= SHUTDOWN_GRACE);
            cluster.assert_clean_shutdowns();
            cluster.heal_and_verify().await;
        });
    }
}

#[test]
fn a_broker_and_a_voter_that_were_away_start_from_a_snapshot() {
    run(Topology::separate(), async |cluster| {
        let old_id = cluster.fill_topic("t").await;
        cluster.stop(&[3, 4]).await;
        let seen_end = cluster.image().end_offset;
        cluster.delete_topic(old_id).await;
        cluster.fill_topic("t").await;
        for node in [1, 2] {
            cluster.compact_metadata_log(node);
            let is_purged =
                |it: &SimCluster| it.quorum(node).expect("up").start_offset() > seen_end;
            cluster.wait_until(RECOVERY_TIME, "the log is purged", is_purged).await;
        }
        cluster.heal_and_verify().await;
    });
}
