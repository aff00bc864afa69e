//! Who may use a bucket, what goes on without it, and that the audit can fail.

use super::super::hosts::NodeStatus;
use super::super::replication_scenarios::{three_brokers, watched_partition};
use super::super::topology::{NodeId, Topology};
use super::super::workload::Consumer;
use super::super::{operator, topics};
use super::*;
use crate::sim::client::topic_name;
use ottla_base::common::BrokerId;
use ottla_replica::Partition;

pub const TOPIC: &str = "t";
pub const KEYS_TOPIC: &str = "keys";
const KEYS_CONFIGS: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("delete.retention.ms", "1000"),
    ("internal.segment.bytes", "500"),
    ("min.cleanable.dirty.ratio", "0.1"),
];

pub fn prepare(cluster: &mut SimCluster) {
    add_store(cluster);
    cluster.topology.session_timeout = 4 * SECOND;
    cluster.topology.settings.extend(STORE_SETTINGS);
    cluster.topology.settings.extend([
        ("log.cleaner.backoff.ms", "500"),
        ("log.initial.task.delay.ms", "0"),
        ("log.retention.check.interval.ms", "2000"),
        ("log.segment.delete.delay.ms", "1000"),
    ]);
}

/// Runs `test` on a complete cluster whose topic has these further `configs`.
pub fn run(
    topology: Topology,
    configs: &[(&'static str, &'static str)],
    test: impl AsyncFnOnce(&mut SimCluster),
) {
    SimCluster::run(0, topology, async |cluster| {
        prepare(cluster);
        cluster.start_complete().await;
        let usual = [("remote.log.delete.on.disable", "true"), ("internal.segment.bytes", "500")];
        let mut client = cluster.insisting_client();
        topics::create_unmodelled(&mut client, TOPIC, 1, &[&usual, configs].concat()).await;
        if cluster.topology.settings.contains(&BACKUP) {
            topics::create_unmodelled(&mut client, KEYS_TOPIC, 1, &KEYS_CONFIGS).await;
        }
        Box::pin(test(cluster)).await;
    })
}

pub fn key(cluster: &SimCluster) -> PartitionKey {
    keys(cluster)[0]
}

pub fn keys(cluster: &SimCluster) -> Vec<PartitionKey> {
    [TOPIC, KEYS_TOPIC].map(|it| cluster.observer().records.keys_of(it)).concat()
}

pub fn leading_replica(cluster: &SimCluster) -> Arc<Partition> {
    let leader = cluster.leader();
    let key = key(cluster);
    cluster.observer().records.replica(leader, key).expect("a running leader")
}

pub async fn write(cluster: &SimCluster, batch_count: usize) {
    let mut client = cluster.insisting_client();
    for _ in 0..batch_count {
        topics::write_values(&mut client, key(cluster).topic_id, 0).await;
    }
}

/// Starts `heir`, and has it elected whatever it lacks.
pub async fn elect(cluster: &mut SimCluster, heir: NodeId) {
    cluster.start_and_wait(heir).await;
    let mut client = cluster.client();
    client.brokers = vec![heir];
    let deadline = cluster.clock.deadline_in(2 * RECOVERY_TIME);
    while watched_partition(&cluster.image()).leader != Some(BrokerId(heir)) {
        assert!(cluster.clock.now() < deadline, "broker {heir} is not elected");
        cluster.clock.sleep(SECOND).await;
        operator::elect_unclean_in(&mut client, topic_name(TOPIC), 0).await;
    }
}

/// Asserts that uploads and evictions catch up, and that everything reads back.
pub async fn verify(cluster: &SimCluster) {
    wait_for_uploads(cluster, &keys(cluster)).await;
    cluster.observer().records.check_whole_logs();
    for key in keys(cluster) {
        let end = cluster.observer().records.committed_end(key);
        Consumer::new(&mut cluster.client(), key, None).read_all(0..end).await;
    }
}

pub fn single() -> Topology {
    Topology::new(&[1], &[1])
}

/// Runs `scenario` after the first records have been evicted.
pub fn run_with_history(topology: Topology, scenario: impl AsyncFnOnce(&mut SimCluster)) {
    run(topology, &[(SWITCH, "true"), ("local.retention.bytes", "1")], async |cluster| {
        write(cluster, 20).await;
        verify(cluster).await;
        scenario(cluster).await;
    });
}

async fn disable(cluster: &SimCluster) {
    set_tiering(&mut cluster.insisting_client(), TOPIC, "false").await;
    let is_emptied = |it: &SimCluster| manifest(it, key(it)).is_empty();
    cluster.wait_until(RECOVERY_TIME, "the manifest is emptied", is_emptied).await;
}

pub async fn assert_refusal(cluster: &mut SimCluster, node: NodeId, cause: &str) {
    cluster.excuse_exit(node);
    cluster.start(node).await;
    cluster.wait_until(RECOVERY_TIME, "the exit", |it| it.status(node) == NodeStatus::Down).await;
    let error = cluster.warnings.of(node).pop().expect("an error");
    assert!(error.contains(cause), "{error}");
}

#[test]
#[should_panic(expected = "has evicted records that the bucket lacks")]
fn the_checks_catch_an_early_eviction() {
    run_with_history(single(), async |cluster| {
        set_outage(cluster, true);
        write(cluster, 20).await;
        let evict = |log: &mut Log| log.flush().and_then(|()| log.evict(|_, _| true));
        drop(leading_replica(cluster).with_log_mut(evict).expect("evicted"));
        cluster.observer().records.check_whole_logs();
    });
}

#[test]
fn only_one_of_two_copies_of_a_cluster_writes() {
    run_with_history(single(), async |cluster| {
        cluster.stop(&[1]).await;
        let mut copy = cluster.neighbour();
        copy.restore(1, &cluster.back_up(1)).await;
        cluster.observer().records.watch_bucket(None);
        copy.observer().records = cluster.observer().records.clone();
        copy.model().last_value = 1_000;
        tokio::join!(biased; cluster.start_complete(), copy.start_complete());
        let old_end = manifest(cluster, key(cluster)).end_offset;
        tokio::join!(biased; write(cluster, 20), write(&copy, 20));
        cluster.clock.sleep(RECOVERY_TIME).await;
        let local_start = |it| leading_replica(it).with_log(Log::local_start_offset).unwrap();
        let mut rivals = [&*cluster, &copy];
        rivals.sort_by_key(|it| local_start(*it));
        let [loser, winner] = rivals;
        assert!(local_start(loser) <= old_end && local_start(winner) > old_end);
        assert!(cluster.warnings.of(1).iter().any(|it| it.contains("a copy of this one owns")));
        // The loser's log is now the longer one, so it has something to add.
        write(loser, 60).await;
        cluster.clock.sleep(RECOVERY_TIME).await;

        verify(winner).await;
        copy.kill(&[1]).await;
    });
}

#[test]
fn a_second_new_cluster_is_refused() {
    run_with_history(single(), async |cluster| {
        cluster.stop(&[1]).await;
        let objects = store(cluster).objects();
        assert_refusal(&mut cluster.neighbour(), 1, "the bucket belongs to the cluster").await;
        assert_eq!(store(cluster).objects(), objects);
    });
}

#[test]
fn a_store_without_conditional_puts_is_refused() {
    SimCluster::run(0, single(), async |cluster| {
        prepare(cluster);
        store(cluster)
            .set_faults(StoreFaults { ignores_preconditions: true, ..Default::default() });
        assert_refusal(cluster, 1, "ignores conditional puts").await;
        assert!(!store(cluster).objects().contains_key("cluster"));
    });
}

#[test]
fn a_node_without_the_url_is_refused() {
    for (topology, node) in [(single(), 1), (three_brokers(3, 2), 1), (three_brokers(3, 2), 2)] {
        run_with_history(topology, async |cluster| {
            cluster.stop(&[node]).await;
            cluster.topology.settings.retain(|it| *it != URL);
            assert_refusal(cluster, node, URL.0).await;
            cluster.topology.settings.push(URL);
            cluster.start_complete().await;
            verify(cluster).await;
        });
    }
}

#[test]
fn restarts_writes_local_reads_and_new_replicas_need_no_store() {
    run_with_history(Topology::combined().replicated(3, 2), async |cluster| {
        set_outage(cluster, true);
        cluster.kill(&[1, 2, 3]).await;
        cluster.start_complete().await;
        write(cluster, 20).await;
        cluster.wipe(cluster.leader()).await;
        cluster.start_complete().await;
        let (mut client, bucket_end) =
            (cluster.client(), manifest(cluster, key(cluster)).end_offset);
        assert!(Consumer::new(&mut client, key(cluster), None).fetch(bucket_end).await.is_some());
        for _ in 0..10 {
            assert_eq!(Consumer::new(&mut client, key(cluster), None).fetch(0).await, None);
        }
        set_outage(cluster, false);
        verify(cluster).await;
    });
}

#[test]
fn a_leader_removes_the_orphans_of_its_failed_uploads() {
    run_with_history(single(), async |cluster| {
        store(cluster).set_faults(StoreFaults { lost_reply_percent: 30, ..Default::default() });
        while count_orphans(cluster, &keys(cluster)).await < 10 {
            write(cluster, 5).await;
            cluster.clock.sleep(SECOND).await;
        }
        set_outage(cluster, false);
        verify(cluster).await;
        wait_for_sweep(cluster, &keys(cluster)).await;
    });
}

#[test]
fn disabling_leaves_no_chunk_although_the_leader_dies_before_it_deletes() {
    run_with_history(single(), async |cluster| {
        let latency_max = SECOND / 2;
        store(cluster).set_faults(StoreFaults { latency_max, ..Default::default() });
        disable(cluster).await;
        cluster.kill(&[1]).await;
        cluster.start_complete().await;
        wait_for_sweep(cluster, &keys(cluster)).await;
    });
}

#[test]
fn uploads_go_on_under_a_leader_that_has_missed_a_disabling() {
    let mut topology = three_brokers(2, 1);
    topology.settings.push(("follower.fetch.last.tiered.offset.enable", "true"));
    run(topology, &[(SWITCH, "true"), ("local.retention.bytes", "1500")], async |cluster| {
        write(cluster, 30).await;
        let (old, heir) = (cluster.leader(), cluster.follower());
        cluster.clock.sleep(4 * SECOND).await;
        // It begins again after records that its leader keeps.
        cluster.wipe(heir).await;
        cluster.start_complete().await;
        cluster.stop(&[heir]).await;
        disable(cluster).await;
        set_outage(cluster, true);
        set_tiering(&mut cluster.insisting_client(), TOPIC, "true").await;
        cluster.start_complete().await;
        cluster.stop(&[old]).await;
        set_outage(cluster, false);
        write(cluster, 1).await;
        verify(cluster).await;
    });
}

#[test]
fn a_topic_that_was_deleted_in_an_outage_is_purged_and_foreign_objects_stay() {
    run_with_history(single(), async |cluster| {
        let id = key(cluster).topic_id;
        let foreign =
            [format!("topics/{:032}/0/manifest", 7), format!("topics/{}/0/notes", id.simple())];
        store(cluster).with_objects(|it| it.extend(foreign.clone().map(|key| (key, "x".into()))));
        set_outage(cluster, true);
        topics::delete(&mut cluster.insisting_client(), Destination::AnyBroker, id).await;
        cluster.kill(&[1]).await;
        cluster.start_complete().await;
        set_outage(cluster, false);
        cluster.clock.sleep(RECOVERY_TIME).await;
        assert_eq!(
            Vec::from_iter(store(cluster).objects().split_off("topics/").into_keys()),
            foreign
        );
    });
}

#[test]
fn an_unclean_leader_waits_for_the_store_and_then_has_the_records_of_the_bucket() {
    run_with_history(three_brokers(2, 1), async |cluster| {
        let (old, heir) = (cluster.leader(), cluster.follower());
        cluster.stop(&[heir]).await;
        write(cluster, 20).await;
        verify(cluster).await;
        set_outage(cluster, true);
        write(cluster, 5).await;
        cluster.kill(&[old]).await;
        elect(cluster, heir).await;
        cluster.clock.sleep(RECOVERY_TIME).await;
        let id = key(cluster).topic_id;
        assert_eq!(topics::write_values(&mut cluster.client(), id, 0).await, None);
        set_outage(cluster, false);
        write(cluster, 1).await;
        verify(cluster).await;
        cluster.start_complete().await;
        verify(cluster).await;
    });
}

#[test]
fn uploads_go_on_after_a_damaged_replica_has_led_while_tiering_was_off() {
    run(single(), &[(SWITCH, "true")], async |cluster| {
        write(cluster, 20).await;
        verify(cluster).await;
        set_outage(cluster, true);
        cluster.observer().records.iter_mut().for_each(|it| it.excuse_leaving_bucket());
        set_tiering(&mut cluster.insisting_client(), TOPIC, "false").await;
        cluster.stop(&[1]).await;
        for path in &cluster.segments(1, "t-0")[1..] {
            cluster.remove_file(1, path);
        }
        cluster.start_complete().await;
        write(cluster, 1).await;
        set_tiering(&mut cluster.insisting_client(), TOPIC, "true").await;
        set_outage(cluster, false);
        verify(cluster).await;
        assert!(cluster.warnings.of(1).iter().any(|it| it.contains("set aside in the bucket")));
    });
}

#[test]
fn a_sole_replica_that_is_reassigned_before_its_refill_needs_no_operator() {
    run(Topology::new(&[4], &[1, 2]), &[(SWITCH, "true")], async |cluster| {
        write(cluster, 20).await;
        verify(cluster).await;
        let (old, heir) = (cluster.leader(), 3 - cluster.leader());
        cluster.stop(&[old]).await;
        let last = cluster.segments(old, "t-0").pop().expect("a segment");
        cluster.remove_file(old, &last);
        let mut client = cluster.insisting_client();
        operator::reassign(&mut client, topic_name(TOPIC), 0, Some(vec![heir.into()])).await;
        cluster.start_complete().await;
        assert_eq!(cluster.leader(), heir);
        verify(cluster).await;
    });
}
