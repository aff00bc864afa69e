//! Who may use a bucket, what goes on without it, and that the audit can fail.

use super::super::replication_scenarios::three_brokers;
use super::*;

pub fn single() -> Topology {
    Topology::new(&[1], &[1])
}

/// Runs `scenario` after the first records have been evicted.
pub fn run_with_history(topology: Topology, scenario: impl AsyncFnOnce(&mut SimCluster)) {
    run(0, topology, &[(SWITCH, "true"), ("local.retention.bytes", "1")], async |cluster| {
        write(cluster, 20).await;
        verify(cluster).await;
        scenario(cluster).await;
    });
}

pub fn set_outage(cluster: &SimCluster, is_down: bool) {
    store(cluster).set_faults(StoreFaults { is_down, ..StoreFaults::default() });
}

async fn disable(cluster: &SimCluster) {
    cluster.model().tiering.allow_disabling();
    seeds::set_tiering(&mut cluster.insisting_client(), "false").await;
    let is_emptied = |it: &SimCluster| it.model().tiering.manifest.is_empty();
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
        cluster.clock.sleep(SECOND).await;
    });
}

#[test]
fn only_one_of_two_copies_of_a_cluster_writes() {
    run_with_history(single(), async |cluster| {
        cluster.stop(&[1]).await;
        let mut copy = cluster.neighbour();
        copy.restore(1, &cluster.back_up(1)).await;
        copy.model().tiering.topic_id = cluster.model().tiering.topic_id;
        copy.model().last_value = 1_000;
        tokio::join!(biased; cluster.start_complete(), copy.start_complete());
        let old_end = cluster.model().tiering.manifest.end_offset;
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
        copy.model().tiering.manifest = cluster.model().tiering.manifest.clone();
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
        add_store(cluster);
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
            (cluster.client(), cluster.model().tiering.manifest.end_offset);
        assert!(clients::fetch(&mut client, bucket_end).await.is_some());
        for _ in 0..10 {
            assert_eq!(clients::fetch(&mut client, 0).await, None);
        }
        set_outage(cluster, false);
        verify(cluster).await;
    });
}

#[test]
fn a_leader_removes_the_orphans_of_its_failed_uploads() {
    run_with_history(single(), async |cluster| {
        store(cluster).set_faults(StoreFaults { lost_reply_percent: 30, ..Default::default() });
        while cluster.model().tiering.orphan_count < 10 {
            write(cluster, 5).await;
            cluster.clock.sleep(SECOND).await;
        }
        set_outage(cluster, false);
        verify(cluster).await;
        wait_for_sweep(cluster).await;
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
        wait_for_sweep(cluster).await;
    });
}

#[test]
fn uploads_go_on_under_a_leader_that_has_missed_a_disabling() {
    let mut topology = three_brokers(2, 1);
    topology.settings.push(("follower.fetch.last.tiered.offset.enable", "true"));
    run(0, topology, &[(SWITCH, "true"), ("local.retention.bytes", "1500")], async |cluster| {
        write(cluster, 30).await;
        let (old, heir) = (cluster.leader(), cluster.follower());
        cluster.clock.sleep(4 * SECOND).await;
        // It begins again after records that its leader keeps.
        cluster.wipe(heir).await;
        cluster.start_complete().await;
        cluster.stop(&[heir]).await;
        disable(cluster).await;
        set_outage(cluster, true);
        seeds::set_tiering(&mut cluster.insisting_client(), "true").await;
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
        let id = cluster.model().tiering.topic_id.0;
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
        let id = cluster.model().tiering.topic_id.0;
        assert_eq!(topics::write_values(&mut cluster.client(), id, 0).await, None);
        set_outage(cluster, false);
        write(cluster, 1).await;
        verify(cluster).await;
        cluster.start_complete().await;
        verify(cluster).await;
    });
}
