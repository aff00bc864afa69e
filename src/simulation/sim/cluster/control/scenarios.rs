//! The traps of a reset and a restore, and the calls that must fail.

use std::collections::BTreeSet;
use std::panic::RefUnwindSafe;

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, CreatePartitionsRequest, IncrementalAlterConfigsRequest,
};
use kafka_protocol::protocol::StrBytes;

use super::super::super::DATA_DIR;
use super::super::super::client::topic_name;
use super::super::super::model::RecordValue;
use super::super::client::Destination;
use super::super::hosts::{NodeStatus, SimCluster};
use super::super::offsets::group_id;
use super::super::scenarios::SECOND;
use super::super::topology::Topology;
use super::super::{balancer, operator, topics};
use super::actions::{Actor, GROUP};
use super::named;
use crate::sim::cluster::invariants::Rewind;
use ottla_base::common::ProducerEpoch;
use ottla_base::env::{FileOp, LinkState, seeds};
use ottla_node::{AdvanceParams, Record, TestError};
use ottla_protocol::batch::BatchProducer;
use ottla_protocol::error::ErrorCode;

const ENOSPC: i32 = 28;
const AN_HOUR: AdvanceParams = AdvanceParams { ms: 3_600_000, sessions: true };

pub fn one_node() -> Topology {
    Topology::new(&[1], &[1])
}

pub fn three_nodes() -> Topology {
    Topology { session_timeout: 4 * SECOND, ..Topology::combined().replicated(3, 2) }
}

pub fn run_on(topology: &Topology, scenario: &(impl AsyncFn(&mut SimCluster) + RefUnwindSafe)) {
    let run_seed = |seed| {
        SimCluster::run(seed, topology.clone(), async |cluster| {
            cluster.start_under_test().await;
            cluster.actor().create("t", 1).await;
            scenario(cluster).await;
        });
    };
    seeds::run_each(0..2, run_seed).for_each(drop);
}

/// Runs `scenario` on one node and on three, which have the empty topic `t`.
pub fn run(scenario: impl AsyncFn(&mut SimCluster) + RefUnwindSafe) {
    [one_node(), three_nodes()].iter().for_each(|topology| run_on(topology, &scenario));
}

impl SimCluster {
    /// Writes several segments to the first partition of `t`.
    pub(super) async fn fill(&self) -> BTreeSet<RecordValue> {
        let (mut actor, mut values) = (self.actor(), BTreeSet::new());
        for _ in 0..6 {
            values.append(&mut actor.write("t", 0).await);
        }
        values
    }

    pub(super) async fn take_snapshot(&self) {
        self.control().snapshot(named("s")).await.expect("a snapshot");
    }

    fn leader_epoch(&self, name: &str) -> i32 {
        self.image().topic(name).expect("a topic").partitions[&0].leader_epoch.0
    }

    pub(super) fn assert_no_damage(&self) {
        let signs = ["lost records", "cut", "stray", "corrupt", "are gone", "anew", "gap"];
        for node in self.topology.nodes() {
            let mut warnings = self.warnings.of(node);
            warnings.retain(|line| signs.iter().any(|sign| line.contains(sign)));
            assert_eq!(warnings, [""; 0], "node {node}");
        }
    }
}

#[test]
fn reset_and_restore_work_under_windows_rules() {
    for topology in [one_node(), three_nodes()] {
        run_on(&Topology { has_windows_rules: true, ..topology }, &async |cluster| {
            let values = cluster.fill().await;
            cluster.take_snapshot().await;
            for _ in 0..2 {
                cluster.fill().await;
                cluster.reset(&[]).await.expect("reset");
                assert_eq!(cluster.actor().read("t", 0).await, BTreeSet::new());
                cluster.restore_snapshot("s").await.expect("restored");
                assert_eq!(cluster.actor().read("t", 0).await, values);
            }
            cluster.assert_no_damage();
        });
    }
}

#[test]
fn a_shorter_log_is_no_damage_for_any_leader_or_after_any_restart() {
    run(async |cluster| {
        let mut values = cluster.fill().await;
        cluster.take_snapshot().await;
        cluster.fill().await;
        cluster.reset(&[]).await.expect("reset");
        let nodes = cluster.topology.nodes();
        // The checkpoints now have the longer log's offsets.
        cluster.stop(&nodes).await;
        cluster.start_complete().await;
        cluster.restore_snapshot("s").await.expect("restored");
        for _ in &nodes {
            let leader = cluster.image().topic("t").expect("a topic").partitions[&0].leader;
            cluster.kill(&[leader.expect("a leader").0]).await;
            cluster.clock.sleep(6 * SECOND).await;
            cluster.start_complete().await;
            assert_eq!(cluster.actor().read("t", 0).await, values);
        }
        cluster.cut_power(&nodes).await;
        cluster.start_complete().await;
        values.append(&mut cluster.fill().await);
        cluster.stop(&nodes).await;
        cluster.start_complete().await;
        assert_eq!(cluster.actor().read("t", 0).await, values);
        cluster.assert_no_damage();
    });
}

#[test]
fn a_reset_of_a_compacted_topic_outlasts_a_crash_right_after_it() {
    run(async |cluster| {
        let mut actor = cluster.actor();
        let values = cluster.fill().await;
        actor.set_config("cleanup.policy", "compact").await;
        cluster.reset(&["t"]).await.expect("reset");
        assert_eq!(actor.read("t", 0).await, values);
        cluster.reset(&[]).await.expect("reset");
        cluster.kill(&cluster.topology.nodes()).await;
        cluster.start_complete().await;
        assert_eq!(actor.bounds("t", 0).await, [values.len() as i64; 2]);
    });
}

#[test]
fn a_producer_goes_on_with_its_sequence_after_a_restore_and_two_crashes() {
    run(async |cluster| {
        let mut actor = cluster.actor();
        let producer = actor.init_producer(false).await;
        let first = actor.write_as("t", producer).await;
        cluster.take_snapshot().await;
        actor.write_as("t", BatchProducer { base_sequence: 1, ..producer }).await;
        cluster.restore_snapshot("s").await.expect("restored");
        for _ in 0..2 {
            cluster.kill(&cluster.topology.nodes()).await;
            cluster.start_complete().await;
            cluster.clock.sleep(6 * SECOND).await;
        }
        let last = actor.write_as("t", BatchProducer { base_sequence: 2, ..producer }).await;
        assert_eq!(actor.read("t", 0).await, [first, last].into());
    });
}

#[test]
fn a_late_commit_of_an_old_position_is_lowered_to_the_restored_end() {
    run(async |cluster| {
        let mut actor = cluster.actor();
        let end = cluster.fill().await.len() as i64;
        cluster.take_snapshot().await;
        let old_epoch = cluster.leader_epoch("t");
        cluster.restore_snapshot("s").await.expect("restored");
        let new_epoch = cluster.leader_epoch("t");
        let table = [(99, old_epoch, end), (2, old_epoch, 2), (99, new_epoch, 99), (98, -1, 98)];
        for (offset, epoch, expected) in table {
            actor.commit(Actor::commit_request("t", offset, epoch)).await;
            assert_eq!(actor.committed("t").await, Some(expected), "{offset} in epoch {epoch}");
        }
    });
}

#[test]
fn a_group_keeps_its_member_while_its_offsets_follow_a_reset_and_a_restore() {
    run(async |cluster| {
        let mut actor = cluster.actor();
        let member_id = StrBytes::from_static_str("member");
        let mut heartbeat = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group_id(GROUP))
            .with_member_id(member_id.clone())
            .with_rebalance_timeout_ms(30_000)
            .with_subscribed_topic_names(Some(vec![topic_name("t")]))
            .with_topic_partitions(Some(Vec::new()));
        let coordinator = Destination::GroupCoordinator(GROUP);
        let epoch = actor.ask(coordinator, &heartbeat, 1, |it| it.error_code).await.member_epoch;
        let commit = Actor::commit_request("t", 1, -1).with_member_id(member_id);
        let end = cluster.fill().await.len() as i64;
        actor.commit(commit.with_generation_id_or_member_epoch(epoch)).await;
        cluster.take_snapshot().await;
        cluster.reset(&[]).await.expect("reset");
        assert_eq!(actor.committed("t").await, Some(end));
        cluster.restore_snapshot("s").await.expect("restored");
        assert_eq!(actor.committed("t").await, Some(1));
        cluster.restore_snapshot("start").await.expect("restored");
        assert_eq!(actor.committed("t").await, None);
        heartbeat.member_epoch = epoch;
        actor.ask(coordinator, &heartbeat, 1, |it| it.error_code).await;
        // Once the member has expired the group goes, which must not be fatal for it.
        cluster.control().advance(AN_HOUR).await.expect("advanced");
        cluster.reset(&[]).await.expect("reset");
        let response = actor.0.request(coordinator, &heartbeat, 1, |it| it.error_code).await;
        assert_eq!(response.expect("served").error_code, ErrorCode::UnknownMemberId as i16);
    });
}

#[test]
fn a_producer_that_commits_what_a_reset_has_aborted_is_told_to_abort() {
    run(async |cluster| {
        let mut actor = cluster.actor();
        let mut producer = actor.init_producer(true).await;
        actor.write_as("t", producer).await;
        cluster.reset(&[]).await.expect("reset");
        assert_eq!(actor.try_end_txn(producer, true).await, ErrorCode::TransactionAbortable as i16);
        actor.end_txn(producer, false).await;
        // A commit after the producer's own abort is its mistake, as in Kafka.
        producer.epoch = ProducerEpoch(producer.epoch.0 + 1);
        actor.write_as("t", producer).await;
        actor.end_txn(producer, false).await;
        assert_eq!(actor.try_end_txn(producer, true).await, ErrorCode::InvalidTxnState as i16);
    });
}

#[test]
fn advance_waits_for_no_marker_that_needs_a_stopped_node_but_for_a_node_that_catches_up() {
    run_on(&three_nodes(), &async |cluster: &mut SimCluster| {
        let mut actor = cluster.actor();
        actor.set_config("min.insync.replicas", "3").await;
        let producer = actor.init_producer(true).await;
        actor.write_as("t", producer).await;
        cluster.stop(&[3]).await;
        let result = cluster.control().advance(AN_HOUR).await.expect("advanced");
        assert_eq!(result.aborted_transactions, 1);
        cluster.start(3).await;
        while cluster.status(3) != NodeStatus::Running {
            cluster.clock.sleep(SECOND / 1000).await;
        }
        cluster.control().advance(AN_HOUR).await.expect("advanced");
        assert_eq!(cluster.image().topic("t").expect("a topic").partitions[&0].isr.len(), 3);
        assert_eq!(actor.read("t", 0).await, BTreeSet::new());
    });
}

#[test]
fn a_call_that_needs_a_majority_or_room_on_the_disk_says_so() {
    let records = || vec![Record::new("new", 0_u64.to_be_bytes())];
    run_on(&three_nodes(), &async |cluster: &mut SimCluster| {
        cluster.kill(&[2, 3]).await;
        let error = cluster.control().seed(records()).await.expect_err("refused");
        assert_eq!(error.to_string(), "cannot create topic `new`; start a majority of the nodes");
    });
    run_on(&Topology::new(&[1], &[1, 2]).replicated(2, 1), &async |cluster: &mut SimCluster| {
        cluster.fill_disk(2);
        cluster.actor().create("new", 1).await;
        let error = cluster.control().restore(named("start")).await.expect_err("refused");
        assert!(error.to_string().starts_with("node 2 has no log of new-0"), "{error}");
    });
}

#[test]
fn a_reset_frees_the_room_of_a_large_log_which_is_no_damage_after_a_crash() {
    run(async |cluster| {
        let (mut actor, nodes) = (cluster.actor(), cluster.topology.nodes());
        actor.set_config("internal.segment.bytes", "9000000").await;
        cluster.clock.sleep(SECOND).await;
        let records = vec![Record::new("t", 0_u64.to_be_bytes()).key(vec![0; 600_000]); 2];
        cluster.control().seed(records).await.expect("seeded");
        let segment = format!("{DATA_DIR}/t-0/{:020}.log", 0);
        assert!(
            nodes.iter().all(|node| cluster.files(*node).try_exists(segment.as_ref()).unwrap())
        );
        cluster.reset(&[]).await.expect("reset");
        assert!(
            !nodes.iter().any(|node| cluster.files(*node).try_exists(segment.as_ref()).unwrap())
        );
        cluster.kill(&nodes).await;
        cluster.start_complete().await;
        assert_eq!(actor.bounds("t", 0).await, [2, 2]);
        cluster.assert_no_damage();
    });
}

impl Actor {
    async fn set_config(&mut self, key: &'static str, value: &'static str) {
        let config = AlterableConfig::default()
            .with_name(StrBytes::from_static_str(key))
            .with_value(Some(StrBytes::from_static_str(value)));
        let resource = AlterConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(StrBytes::from_static_str("t"))
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        self.ask(Destination::AnyBroker, &request, 1, |it| it.responses[0].error_code).await;
    }
}

#[test]
fn a_restore_brings_back_settings_and_keeps_added_partitions_empty() {
    run(async |cluster| {
        let mut actor = cluster.actor();
        let configs = cluster.image().topic_configs("t").cloned();
        cluster.take_snapshot().await;
        actor.set_config("retention.ms", "5000000").await;
        actor.set_config("internal.segment.bytes", "999").await;
        let topic = CreatePartitionsTopic::default().with_name(topic_name("t")).with_count(2);
        let request = CreatePartitionsRequest::default()
            .with_topics(vec![topic.with_assignments(None)])
            .with_timeout_ms(30_000);
        actor.ask(Destination::AnyBroker, &request, 3, |it| it.results[0].error_code).await;
        actor.write("t", 1).await;
        cluster.restore_snapshot("s").await.expect("restored");
        assert_eq!(cluster.image().topic_configs("t"), configs.as_ref());
        assert_eq!(actor.bounds("t", 1).await, [0, 0]);
    });
}

#[test]
fn only_a_topic_that_a_restore_has_deleted_is_created_with_its_old_id() {
    run(async |cluster| {
        let mut actor = cluster.actor();
        let (id, epoch) = (actor.topic_id("t"), cluster.leader_epoch("t"));
        cluster.fill().await;
        cluster.restore_snapshot("start").await.expect("restored");
        assert_eq!(actor.create("t", 1).await, id);
        assert!(cluster.leader_epoch("t") > epoch);
        assert_eq!(cluster.fill().await, actor.read("t", 0).await);
        topics::delete(&mut actor.0, Destination::AnyBroker, id).await;
        assert_ne!(actor.create("t", 1).await, id);
        cluster.assert_no_damage();
    });
}

#[test]
fn a_reset_knows_a_topic_that_only_a_killed_node_has_applied() {
    run_on(&three_nodes(), &async |cluster: &mut SimCluster| {
        let leader = cluster.active_controller();
        cluster.set_links_from(leader, LinkState::Slow(SECOND / 10));
        let request = topics::create_request("new", 1, 3);
        let via = Destination::Broker(leader);
        cluster.actor().ask(via, &request, 7, |it| it.topics[0].error_code).await;
        cluster.kill(&[leader]).await;
        let id = cluster.image().topics().id("new").expect("created");
        assert!((1..=3).all(|node| cluster.observer().replica(node, id, 0).is_none()));
        cluster.reset(&["new"]).await.expect("reset");
    });
}

#[test]
fn a_wrong_call_names_its_cause_and_changes_nothing() {
    run_on(&one_node(), &async |cluster: &mut SimCluster| {
        let (control, values) = (cluster.control(), cluster.fill().await);
        let table = [
            (cluster.reset(&["t", "absent"]).await, "there is no topic `absent`"),
            (control.restore(named("absent")).await, "no snapshot `absent`; there are: start"),
            (control.restore(named("../start")).await, "letters, digits"),
            (control.snapshot(named("")).await.map(drop), "1 to 64"),
            (control.snapshot(named(&"n".repeat(65))).await.map(drop), "1 to 64"),
        ];
        for (result, cause) in table {
            assert!(
                matches!(&result, Err(TestError::Invalid(it)) if it.contains(cause)),
                "{result:?}"
            );
        }
        assert_eq!(cluster.actor().read("t", 0).await, values);
    });
}

#[test]
fn a_reset_that_needs_a_stopped_majority_fails_at_once() {
    run_on(&three_nodes(), &async |cluster: &mut SimCluster| {
        cluster.start_complete().await;
        cluster.kill(&[2, 3]).await;
        let deadline = cluster.clock.deadline_in(SECOND);
        let error = cluster.reset(&[]).await.expect_err("refused");
        assert!(error.to_string().ends_with("is stopped, and t-0 needs it; start it"), "{error}");
        assert!(cluster.clock.now() < deadline);
    });
}

#[test]
fn a_stopped_node_prevents_a_restore_but_not_a_reset_that_can_do_without_it() {
    run_on(&three_nodes(), &async |cluster: &mut SimCluster| {
        let values = cluster.fill().await;
        cluster.kill(&[3]).await;
        let error = cluster.control().restore(named("start")).await.expect_err("refused");
        assert_eq!(error.to_string(), "node 3 is stopped; start it first");
        assert_eq!(cluster.actor().read("t", 0).await, values);
        cluster.reset(&[]).await.expect("reset");
        cluster.start_complete().await;
        assert_eq!(cluster.actor().read("t", 0).await, BTreeSet::new());
    });
}

#[test]
fn a_node_that_missed_a_reset_keeps_it_through_a_crash_of_all() {
    run_on(&three_nodes(), &async |cluster: &mut SimCluster| {
        cluster.fill().await;
        cluster.kill(&[3]).await;
        cluster.reset(&[]).await.expect("reset");
        cluster.start_complete().await;
        cluster.clock.sleep(SECOND).await;
        cluster.kill(&[1, 2, 3]).await;
        let checkpoint = |node| {
            let path = format!("{DATA_DIR}/log-start-offset-checkpoint");
            cluster.files(node).read(path.as_ref()).map(String::from_utf8).expect("written")
        };
        assert_eq!(checkpoint(3), checkpoint(1));
    });
}

#[test]
fn a_disk_that_fills_at_any_step_of_a_snapshot_leaves_the_one_before() {
    run_on(&one_node(), &async |cluster: &mut SimCluster| {
        let mut values = cluster.fill().await;
        cluster.take_snapshot().await;
        let mut failure_count = 0;
        for calls in (0..).step_by(2) {
            cluster.actor().write("t", 0).await;
            cluster.clock.sleep(SECOND / 10).await;
            cluster.disk(1).inject_fault(FileOp::DirChange, calls, ENOSPC);
            cluster.disk(1).inject_fault(FileOp::DirChange, calls, ENOSPC);
            let Err(error) = cluster.control().snapshot(named("s")).await else {
                // A log does without an entry in its list of segments, so the fault may cost nothing.
                values = cluster.actor().read("t", 0).await;
                if calls > 40 {
                    return assert!(failure_count > 3, "{failure_count}");
                }
                cluster.kill(&[1]).await;
                cluster.disk(1).clear_faults();
                cluster.start_complete().await;
                continue;
            };
            failure_count += 1;
            assert!(error.to_string().contains("No space left"), "{error}");
            cluster.kill(&[1]).await;
            cluster.start_complete().await;
            cluster.restore_snapshot("s").await.expect("restored");
            assert_eq!(cluster.actor().read("t", 0).await, values);
        }
    });
}

#[test]
fn a_full_disk_on_one_node_fails_a_restore_before_any_log_is_replaced() {
    run_on(&Topology::new(&[1], &[1, 2]).replicated(2, 1), &async |cluster: &mut SimCluster| {
        let first = cluster.fill().await;
        cluster.take_snapshot().await;
        let all = &first | &cluster.fill().await;
        cluster.fill_disk(2);
        let error = cluster.restore_snapshot("s").await.expect_err("failed").to_string();
        assert!(error.contains("node 2: ") && error.contains("No space left"), "{error}");
        cluster.free_disk(2);
        assert_eq!(cluster.actor().read("t", 0).await, all);
        cluster.restore_snapshot("s").await.expect("restored");
        assert_eq!(cluster.actor().read("t", 0).await, first);
        cluster.assert_no_damage();
    });
}

#[test]
fn the_balancer_moves_no_replica_while_a_restore_runs() {
    let topology = Topology::new(&[1], &[1, 2, 3, 4]).replicated(2, 1);
    let topology = Topology { settings: balancer::SETTINGS.to_vec(), ..topology };
    run_on(&topology, &async |cluster: &mut SimCluster| {
        cluster.actor().create("crowded", 8).await;
        cluster.take_snapshot().await;
        for index in 0..8 {
            let replicas = Some(vec![1.into(), 2.into()]);
            let mut client = cluster.insisting_client();
            operator::reassign(&mut client, topic_name("crowded"), index, replicas).await;
        }
        let is_crowded = |it: &SimCluster| {
            let image = it.image();
            let mut partitions = image.topic("crowded").expect("a topic").partitions.values();
            partitions.all(|it| it.replicas.len() == 2 && it.replicas.iter().all(|id| id.0 <= 2))
        };
        cluster.wait_until(SECOND, "the reassignments end", is_crowded).await;
        cluster.disk(2).hang_syncs_for(4 * SECOND);
        cluster.excuse_rewind(Rewind::Records);
        cluster.control().restore(named("s")).await.expect("restored");
        assert!(is_crowded(cluster));
        cluster.start_complete().await;
        balancer::verify_balance(cluster).await;
    });
}
