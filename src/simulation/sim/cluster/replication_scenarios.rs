//! What replicated partitions do under particular faults, and that their checks can fail. Most
//! scenarios watch partition 0 of the topic `t`.

use std::panic::RefUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;

use super::super::client::topic_name;
use super::super::{DATA_DIR, SHUTDOWN_GRACE};
use super::client::{ClusterClient, Destination};
use super::disks::DiskFault;
use super::hosts::{NodeStatus, SimCluster};
use super::model::Extent;
use super::offsets::OffsetCommitter;
use super::scenarios::{SECOND, run};
use super::tiering::GENERATION_KEY;
use super::topology::{NodeId, Topology, ip};
use super::{RECOVERY_TIME, Workload, operator, topics};
use ottla_base::common::{BrokerId, Offset, TopicId};
use ottla_base::env::{Files, LinkState};
use ottla_metadata::{GROUP_TOPIC, Image, PartitionRegistration};
use ottla_replica::{Partition, ReplicaSnapshot};

const CONTROLLER: NodeId = 1;
const BROKERS: [NodeId; 3] = [2, 3, 4];

/// Three brokers that flush nothing, and a controller that their faults do not touch.
pub fn three_brokers(factor: i16, min_isr: i16) -> Topology {
    Topology::new(&[CONTROLLER], &BROKERS).replicated(factor, min_isr)
}

pub fn watched_partition(image: &Image) -> Arc<PartitionRegistration> {
    image.topic("t").and_then(|topic| topic.partition(0)).expect("created").clone()
}

fn segment_path() -> PathBuf {
    Path::new(DATA_DIR).join("t-0/00000000000000000000.log")
}

pub fn brokers_except(node: NodeId) -> Vec<NodeId> {
    BROKERS.into_iter().filter(|broker| *broker != node).collect()
}

impl SimCluster {
    pub fn leader(&self) -> NodeId {
        watched_partition(&self.image()).leader.expect("a leader").0
    }

    pub fn follower(&self) -> NodeId {
        let partition = watched_partition(&self.image());
        partition.replicas.iter().find(|id| Some(**id) != partition.leader).expect("a follower").0
    }

    pub fn is_in_isr(&self, node: NodeId) -> bool {
        watched_partition(&self.image()).isr.contains(&BrokerId(node))
    }

    fn replica(&self, node: NodeId, topic_id: Uuid) -> Arc<Partition> {
        self.observer().replica(node, TopicId(topic_id), 0).expect("a running replica")
    }

    pub fn offsets(&self, node: NodeId, topic_id: Uuid) -> ReplicaSnapshot {
        self.replica(node, topic_id).snapshot().expect("a log")
    }

    pub fn insisting_client(&self) -> ClusterClient {
        let mut client = self.client();
        client.insist();
        client
    }

    pub async fn produce(&self, topic_id: Uuid) {
        topics::produce(&mut self.insisting_client(), topic_id, 0).await;
    }

    pub async fn wait_for_other_leader(&self, limit: Duration, old: NodeId) {
        let has_moved = |it: &Self| watched_partition(&it.image()).leader != Some(BrokerId(old));
        self.wait_until(limit, "another broker leads", has_moved).await;
        assert_ne!(self.leader(), old);
    }

    /// Like [`Self::edit_segment`], and excuses what that destroys.
    pub fn damage_segment(&self, node: NodeId, edit: impl FnOnce(&mut Vec<u8>)) {
        let before = self.inventory(node);
        self.edit_segment(node, edit);
        self.excuse_difference(node, &before, DiskFault::File(&segment_path()));
    }

    fn edit_segment(&self, node: NodeId, edit: impl FnOnce(&mut Vec<u8>)) {
        let files = Files::Sim(self.disk(node).clone());
        let mut bytes = files.read(&segment_path()).expect("read");
        edit(&mut bytes);
        files.write(&segment_path(), &bytes).expect("written");
    }

    /// Restarts the follower so that it is behind, is unfenced, and cannot reach its leader.
    async fn hold_back_follower(&mut self, topic_id: Uuid) {
        let (leader, follower) = (self.leader(), self.follower());
        self.stop(&[follower]).await;
        self.produce(topic_id).await;
        self.network.set_link(ip(follower), ip(leader), LinkState::Held);
        self.start_and_wait(follower).await;
        self.clock.sleep(SECOND).await;
        assert!(!self.is_in_isr(follower));
    }

    pub async fn start_and_wait(&mut self, node: NodeId) {
        self.start(node).await;
        let is_running = |it: &Self| it.status(node) == NodeStatus::Running;
        // With the setting of a restore, a broker waits for the store before it serves.
        let is_restoring = self.topology.settings.iter().any(|it| it.0 == GENERATION_KEY);
        let store_wait = if is_restoring { 10 * SECOND } else { Duration::ZERO };
        self.wait_until(RECOVERY_TIME + store_wait, "the broker runs", is_running).await;
    }

    /// Writes more, deletes all but the last record, and returns the new start offset.
    async fn delete_records(&self, topic_id: Uuid) -> Offset {
        self.produce(topic_id).await;
        self.produce(topic_id).await;
        let offset = self.offsets(self.leader(), topic_id).end_offset - 1;
        let (mut client, leader) = (self.insisting_client(), Destination::Broker(self.leader()));
        let start = operator::delete_records(&mut client, leader, topic_name("t"), 0, offset).await;
        assert_eq!(start, Some(offset));
        offset
    }

    /// Returns a client that has committed an offset.
    async fn commit_offset(&self, mut client: ClusterClient) -> OffsetCommitter {
        client.insist();
        topics::create_ledger(&mut client).await;
        let mut committer = OffsetCommitter::new(client);
        committer.commit().await;
        self.wait_until_complete(RECOVERY_TIME).await;
        committer
    }
}

#[test]
fn a_follower_that_lost_power_within_its_session_returns_outside_the_isr_and_the_elr() {
    run(three_brokers(2, 2), async |cluster| {
        cluster.fill_topic("t").await;
        let (follower, before) = (BrokerId(cluster.follower()), cluster.image());
        cluster.cut_power(&[follower.0]).await;
        cluster.heal_and_verify().await;
        let epoch = |image: &Image| image.broker(follower).expect("registered").epoch;
        let images = cluster.observer().images_since(&before);
        let first = images.iter().find(|image| epoch(image) > epoch(&before)).expect("restarted");
        let partition = watched_partition(first);
        assert!(!partition.is_electable(follower), "{follower:?} in {partition:?}");
    });
}

#[test]
fn a_leader_waits_for_a_follower_whose_admission_it_has_not_heard_of() {
    run(three_brokers(2, 1), async |cluster| {
        let topic_id = cluster.fill_topic("t").await;
        let (leader, follower) = (cluster.leader(), cluster.follower());
        cluster.hold_back_follower(topic_id).await;
        cluster.network.set_link(ip(CONTROLLER), ip(leader), LinkState::Slow(2 * SECOND));
        cluster.network.set_link(ip(follower), ip(leader), LinkState::Open);
        cluster.wait_until(RECOVERY_TIME, "the follower joins", |it| it.is_in_isr(follower)).await;
        cluster.set_paused(&[follower], true);
        let mut client = cluster.client();
        client.brokers = vec![leader];
        assert!(topics::produce(&mut client, topic_id, 0).await.is_none(), "acknowledged alone");
        cluster.kill(&[leader]).await;
        cluster.set_paused(&[follower], false);
        cluster.wait_for_other_leader(2 * RECOVERY_TIME, leader).await;
        cluster.heal_and_verify().await;
    });
}

#[test]
fn what_an_old_process_has_fetched_does_not_admit_its_successor_to_the_isr() {
    run(three_brokers(2, 1), async |cluster| {
        let topic_id = cluster.fill_topic("t").await;
        let (leader, follower) = (cluster.leader(), cluster.follower());
        cluster.hold_back_follower(topic_id).await;
        cluster.network.set_link(ip(leader), ip(CONTROLLER), LinkState::Held);
        cluster.network.set_link(ip(follower), ip(leader), LinkState::Open);
        let end = cluster.offsets(leader, topic_id).end_offset;
        let has_all = |it: &SimCluster| it.offsets(follower, topic_id).end_offset == end;
        cluster.wait_until(3 * SECOND, "the follower catches up", has_all).await;
        cluster.clock.sleep(SECOND / 10).await;

        cluster.network.set_link(ip(follower), ip(leader), LinkState::Held);
        cluster.cut_power(&[follower]).await;
        cluster.start_and_wait(follower).await;
        cluster.network.set_link(ip(leader), ip(CONTROLLER), LinkState::Open);
        cluster.clock.sleep(3 * SECOND).await;
        assert!(!cluster.is_in_isr(follower));
        // The refused proposal must not hold the high watermark back for ever.
        cluster.produce(topic_id).await;
        cluster.heal_and_verify().await;
    });
}

#[test]
fn a_waiting_produce_is_not_acknowledged_by_another_leaders_records() {
    run(three_brokers(3, 2), async |cluster| {
        let topic_id = cluster.fill_topic("t").await;
        let old = cluster.leader();
        cluster.set_links_from(old, LinkState::Held);
        cluster.set_links_to(old, LinkState::Held);
        let mut client = cluster.client();
        (client.brokers, client.request_timeout) = (vec![old], 60 * SECOND);
        let waiting = async move { topics::produce(&mut client, topic_id, 0).await };
        let waiting = cluster.client_env.tasks.spawn_data(waiting);
        cluster.wait_for_other_leader(2 * RECOVERY_TIME, old).await;
        let lost_end = cluster.offsets(old, topic_id).end_offset;
        let mut client = cluster.insisting_client();
        client.brokers = brokers_except(old);
        while cluster.offsets(cluster.leader(), topic_id).end_offset <= lost_end {
            topics::produce(&mut client, topic_id, 0).await;
        }

        cluster.heal().await;
        cluster.wait_until_complete(RECOVERY_TIME).await;
        operator::elect_preferred(&mut cluster.insisting_client(), topic_name("t"), 0).await;
        assert_eq!(cluster.leader(), old);
        assert!(waiting.await.expect("finished").is_none(), "a lost record was acknowledged");
        cluster.heal_and_verify().await;
    });
}

#[test]
fn a_leader_that_wrote_nothing_follows_the_next_one() {
    run(three_brokers(3, 2), async |cluster| {
        let topic_id = cluster.fill_topic("t").await;
        for _ in 0..3 {
            let leader = cluster.leader();
            cluster.stop(&[leader]).await;
            cluster.start_and_wait(leader).await;
            cluster.wait_until_complete(2 * SECOND).await;
        }
        cluster.produce(topic_id).await;
        cluster.heal_and_verify().await;
    });
}

#[test]
fn a_pause_of_all_nodes_moves_no_leader_and_shrinks_no_isr() {
    let mut topology = three_brokers(3, 2);
    topology.replication.lag_max = 10 * SECOND;
    run(topology, async |cluster| {
        let topic_id = cluster.fill_topic("t").await;
        cluster.clock.sleep(SECOND).await;
        let (leader, image, nodes) = (cluster.leader(), cluster.image(), cluster.topology.nodes());
        // Only a follower that lacks a record can lag.
        cluster.set_paused(&brokers_except(leader), true);
        let mut client = cluster.client();
        client.brokers = vec![leader];
        assert!(topics::produce(&mut client, topic_id, 0).await.is_none());
        cluster.set_paused(&nodes, true);
        cluster.clock.sleep(30 * SECOND).await;
        cluster.set_paused(&nodes, false);
        cluster.clock.sleep(15 * SECOND).await;
        assert_eq!(cluster.image().topics(), image.topics());
        cluster.heal_and_verify().await;
    });
}

/// The clients assert that every error is one to retry.
#[test]
fn a_rolling_restart_under_load_leaves_no_partition_without_a_leader() {
    for topology in [Topology::combined().replicated(3, 2), three_brokers(3, 2)] {
        run(topology, async |cluster| {
            let workload = Workload::start(cluster).await;
            cluster.clock.sleep(3 * SECOND).await;
            let before = cluster.image();
            for node in cluster.topology.brokers.clone() {
                cluster.stop(&[node]).await;
                cluster.start_complete().await;
            }
            let images = cluster.observer().images_since(&before);
            for (topic, index, partition) in images.iter().flat_map(|it| it.topics().partitions()) {
                assert!(partition.leader.is_some(), "{}-{index}: {partition:?}", topic.name);
            }
            workload.verify(cluster).await;
        });
    }
}

#[test]
fn replicas_that_are_all_stopped_at_once_under_load_exit_cleanly() {
    for topology in [Topology::combined().replicated(3, 2), three_brokers(3, 2)] {
        run(topology, async |cluster| {
            let workload = Workload::start(cluster).await;
            cluster.clock.sleep(3 * SECOND).await;
            let start = cluster.clock.now();
            cluster.stop(&cluster.topology.nodes()).await;
            assert!(cluster.clock.now() - start <= SHUTDOWN_GRACE + SECOND / 10);
            cluster.assert_clean_shutdowns();
            cluster.start_complete().await;
            workload.verify(cluster).await;
        });
    }
}

#[test]
fn the_last_broker_serves_committed_offsets_below_the_minimum_isr() {
    for survivor in BROKERS {
        run(three_brokers(3, 2), async |cluster| {
            let committer = cluster.commit_offset(cluster.client()).await;
            // A follower learns of the commit with its next fetch, and alone it could never tell.
            cluster.clock.sleep(SECOND).await;
            cluster.kill(&brokers_except(survivor)).await;
            let is_alone = |it: &SimCluster| it.image().alive_brokers().count() == 1;
            cluster.wait_until(RECOVERY_TIME, "the others are fenced", is_alone).await;
            committer.verify().await;
        });
    }
}

#[test]
fn a_killed_leader_is_replaced_within_a_second() {
    run(three_brokers(3, 2), async |cluster| {
        let topic_id = cluster.fill_topic("t").await;
        let (leader, mut client) = (cluster.leader(), cluster.client());
        client.brokers = brokers_except(leader);
        client.insist_until(cluster.clock.deadline_in(SECOND));
        cluster.kill(&[leader]).await;
        topics::produce(&mut client, topic_id, 0).await;
        cluster.heal_and_verify().await;
    });
}

#[test]
fn a_wiped_broker_is_refilled() {
    run(three_brokers(3, 1), async |cluster| {
        cluster.fill_topic("t").await;
        let wiped = cluster.leader();
        cluster.wipe(wiped).await;
        cluster.heal_and_verify().await;
        cluster.stop(&brokers_except(wiped)).await;
        topics::verify_all(&mut cluster.client()).await;
    });
}

#[test]
fn a_truncated_file_of_the_last_leader_makes_no_other_replica_cut_its_own() {
    run(three_brokers(3, 2), async |cluster| {
        let topic_id = cluster.fill_topic("t").await;
        cluster.produce(topic_id).await;
        let leader = cluster.leader();
        for node in brokers_except(leader).into_iter().chain([leader]) {
            cluster.stop(&[node]).await;
        }
        cluster.damage_segment(leader, |bytes| bytes.truncate(bytes.len() / 2));
        cluster.start_and_wait(leader).await;
        cluster.clock.sleep(SECOND).await;
        assert_eq!(watched_partition(&cluster.image()).leader, None);
        cluster.heal_and_verify().await;
    });
}

#[test]
fn the_offsets_of_a_single_node_get_three_replicas_when_two_nodes_join() {
    SimCluster::run(0, Topology::combined(), async |cluster| {
        let client = cluster.client();
        cluster.topology = Topology::new(&[1], &[1]);
        cluster.start_complete().await;
        let committer = cluster.commit_offset(client).await;
        cluster.stop(&[1]).await;
        cluster.topology = Topology::combined();
        cluster.start_complete().await;
        let has_grown = |it: &SimCluster| {
            let topic = it.image().topic(GROUP_TOPIC).expect("created").clone();
            topic.partitions.values().all(|partition| partition.isr.len() == 3)
        };
        cluster.wait_until(RECOVERY_TIME, "the offsets have three replicas", has_grown).await;
        cluster.kill(&[1]).await;
        committer.verify().await;
    });
}

#[test]
fn deleted_records_are_gone_on_the_followers_when_the_response_arrives() {
    run(three_brokers(3, 2), async |cluster| {
        let topic_id = cluster.fill_topic("t").await;
        let start = cluster.delete_records(topic_id).await;
        for node in BROKERS {
            assert_eq!(cluster.offsets(node, topic_id).start_offset, start, "broker {node}");
        }
    });
}

#[test]
fn no_replica_gets_deleted_records_back_in_a_crash() {
    run(three_brokers(3, 2), async |cluster| {
        let topic_id = cluster.fill_topic("t").await;
        let start = cluster.delete_records(topic_id).await;
        cluster.kill(&BROKERS).await;
        cluster.start_complete().await;
        for node in BROKERS {
            assert_eq!(cluster.offsets(node, topic_id).start_offset, start, "broker {node}");
        }
    });
}

#[test]
fn a_follower_behind_its_leaders_log_start_begins_anew_there() {
    run(three_brokers(3, 2), async |cluster| {
        let topic_id = cluster.fill_topic("t").await;
        let follower = cluster.follower();
        cluster.stop(&[follower]).await;
        let start = cluster.delete_records(topic_id).await;
        cluster.start_complete().await;
        cluster.produce(topic_id).await;
        let offsets = cluster.offsets(follower, topic_id);
        // The first batch that it fetches may begin before the start offset.
        assert!(offsets.start_offset > 0 && offsets.start_offset <= start, "{start}: {offsets:?}");
        assert_eq!(offsets.end_offset, cluster.offsets(cluster.leader(), topic_id).end_offset);
    });
}

/// Runs `plant` once all replicas know that the topic's records are committed.
fn run_with_planted_fault(plant: impl AsyncFnOnce(&mut SimCluster, Uuid)) {
    SimCluster::run(0, three_brokers(3, 2), async |cluster| {
        cluster.start_complete().await;
        let topic_id = cluster.fill_topic("t").await;
        cluster.clock.sleep(2 * SECOND).await;
        plant(cluster, topic_id).await;
        cluster.start_complete().await;
    });
}

#[test]
#[should_panic(expected = "an epoch has two leaders")]
fn the_checks_catch_a_second_leader() {
    run_with_planted_fault(async |cluster, topic_id| {
        let (leading, follower) = (cluster.replica(cluster.leader(), topic_id), cluster.follower());
        cluster.observer().records.check_replica(follower, &leading, Extent::WholeLog);
    });
}

#[test]
#[should_panic(expected = "is beyond its log")]
fn the_checks_catch_a_cut_below_the_high_watermark() {
    run_with_planted_fault(async |cluster, topic_id| {
        let (leader, now_ms) = (cluster.leader(), cluster.clock.wall_ms());
        let replica = cluster.replica(leader, topic_id);
        replica.with_log_mut(|log| log.lose_records_from(0, now_ms).expect("cut"));
        cluster.observer().records.check_replica(leader, &replica, Extent::WholeLog);
    });
}

#[test]
#[should_panic(expected = "has cut its log below its high watermark")]
fn the_checks_catch_the_loss_of_all_unflushed_copies() {
    run_with_planted_fault(async |cluster, _| {
        cluster.kill(&BROKERS).await;
        BROKERS.into_iter().for_each(|node| cluster.edit_segment(node, Vec::clear));
    });
}

#[test]
#[should_panic(expected = "committed another batch")]
fn the_checks_catch_replicas_that_differ() {
    /// The last byte of a batch's leader epoch, which its CRC does not cover.
    const EPOCH_POSITION: usize = 15;
    run_with_planted_fault(async |cluster, _| {
        let follower = cluster.follower();
        cluster.stop(&[follower]).await;
        cluster.edit_segment(follower, |bytes| bytes[EPOCH_POSITION] ^= 1);
    });
}

/// Runs `scenario` with the id of a compacted topic that has a first batch, and whose cleaner is eager.
fn run_compacted(
    mut topology: Topology,
    scenario: impl AsyncFn(&mut SimCluster, Uuid) + RefUnwindSafe,
) {
    topology.settings.extend([
        ("log.roll.ms", "100"),
        ("log.cleaner.backoff.ms", "500"),
        ("log.cleaner.dedupe.buffer.size", "1100000"),
    ]);
    run(topology, async |cluster| {
        let mut client = cluster.insisting_client();
        let configs = [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0")];
        let topic_id = topics::create_unmodelled(&mut client, "t", 1, &configs).await;
        topics::write_values(&mut client, topic_id, 0).await;
        scenario(cluster, topic_id).await;
    });
}

async fn displace_earlier_values(cluster: &SimCluster, topic_id: Uuid) {
    let mut client = cluster.insisting_client();
    for _ in 0..6 {
        topics::write_values(&mut client, topic_id, 0).await;
        cluster.clock.sleep(SECOND).await;
    }
}

/// The leader of a compacted partition goes away with records that its follower lacks, and returns to a third
/// broker that has copied a gap there. `depose` gets the topic's id and the follower, and makes that the leader.
fn run_return_to_copied_gap(depose: impl AsyncFn(&mut SimCluster, Uuid, NodeId) + RefUnwindSafe) {
    run_compacted(three_brokers(2, 1), async |cluster, topic_id| {
        let (deposed, successor) = (cluster.leader(), cluster.follower());
        let copier = brokers_except(deposed).into_iter().find(|it| *it != successor).unwrap();
        depose(cluster, topic_id, successor).await;
        displace_earlier_values(cluster, topic_id).await;
        let mut client = cluster.insisting_client();
        let replicas = [copier, successor, deposed].map(Into::into).to_vec();
        operator::reassign(&mut client, topic_name("t"), 0, Some(replicas)).await;
        cluster.wait_until(RECOVERY_TIME, "the copy is whole", |it| it.is_in_isr(copier)).await;
        cluster.stop(&[successor]).await;
        cluster.heal_and_verify().await;
    });
}

#[test]
fn a_deposed_leader_loses_its_uncommitted_record_to_one_that_has_copied_a_gap_there() {
    run_return_to_copied_gap(async |cluster, topic_id, follower| {
        let (leader, mut client) = (cluster.leader(), cluster.insisting_client());
        cluster.network.set_link(ip(leader), ip(follower), LinkState::Cut);
        let write = topics::write_values(&mut client, topic_id, 0);
        assert!(cluster.clock.timeout_at(cluster.clock.deadline_in(SECOND), write).await.is_none());
        cluster.kill(&[leader]).await;
    });
}

#[test]
fn records_that_an_unclean_election_has_lost_do_not_survive_in_a_copied_gap() {
    run_return_to_copied_gap(async |cluster, topic_id, follower| {
        let leader = cluster.leader();
        cluster.stop(&[follower]).await;
        topics::write_values(&mut cluster.insisting_client(), topic_id, 0).await;
        cluster.stop(&[leader]).await;
        cluster.start_and_wait(follower).await;
        operator::elect_unclean_in(&mut cluster.insisting_client(), topic_name("t"), 0).await;
    });
}

#[test]
fn a_follower_keeps_its_records_in_a_gap_that_its_leader_has_made_after_a_crash_of_all() {
    run_compacted(three_brokers(3, 2), async |cluster, topic_id| {
        displace_earlier_values(cluster, topic_id).await;
        let absent = cluster.follower();
        cluster.stop(&[absent]).await;
        topics::write_values(&mut cluster.insisting_client(), topic_id, 0).await;
        cluster.kill(&brokers_except(absent)).await;
        for broker in brokers_except(absent) {
            cluster.start(broker).await;
        }
        cluster.clock.sleep(20 * SECOND).await;
        displace_earlier_values(cluster, topic_id).await;
        cluster.start_complete().await;
        let warnings = cluster.warnings.of(absent);
        assert!(!warnings.iter().any(|it| it.contains("cutting committed")), "{warnings:?}");
    });
}
