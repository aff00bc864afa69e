//! Particular restores, a node that only reads the bucket, and that their checks can fail.

use super::super::offsets::{GROUP, commit_offset, fetch_offset_in};
use super::super::replication_scenarios::watched_partition;
use super::super::topology::Topology;
use super::super::workload::{ClientKind, Consumer, Workload};
use super::super::{operator, topics};
use super::scenarios::*;
use super::*;
use crate::sim::client::topic_name;
use crate::sim::cluster::invariants::Rewind;
use ottla_base::common::BrokerId;
use ottla_metadata::GROUP_TOPIC;

fn start_clients(cluster: &SimCluster) -> Workload {
    cluster.observer().records.renew_expectations();
    Workload::start_on(
        cluster,
        &[TOPIC, KEYS_TOPIC],
        &[ClientKind::Idempotent, ClientKind::Processor],
    )
}

async fn group_offset(cluster: &SimCluster) -> Offset {
    fetch_offset_in(&mut cluster.insisting_client(), GROUP, TOPIC).await.expect("served")
}

/// Reads as far as `reader` has the topics, and compares that with the histories of `live`.
async fn read_through(reader: &SimCluster, live: &SimCluster) {
    reader.clock.sleep(SECOND).await;
    let mut client = live.client();
    client.env = reader.client_env.clone();
    for key in keys(live) {
        let end = reader.offsets(1, key.topic_id).end_offset;
        assert!(end > 0);
        Consumer::new(&mut client, key, None).read_all(0..end).await;
    }
}

async fn work(cluster: &SimCluster) {
    let clients = start_clients(cluster);
    cluster.clock.sleep(4 * SECOND).await;
    clients.verify(cluster).await;
    let end = leading_replica(cluster).high_watermark();
    commit_offset(&mut cluster.insisting_client(), GROUP, TOPIC, end).await;
    cluster.clock.sleep(2 * SECOND).await;
    verify(cluster).await;
}

fn run_with_backup(mut topology: Topology, scenario: impl AsyncFnOnce(&mut SimCluster)) {
    topology.settings.push(BACKUP);
    run_with_history(topology, async |cluster| {
        work(cluster).await;
        scenario(cluster).await;
    });
}

#[test]
#[should_panic(expected = "more than an upload interval would be lost")]
fn the_checks_catch_a_late_upload() {
    run_with_history(single(), async |cluster| {
        set_outage(cluster, true);
        write(cluster, 1).await;
        verify_upload_interval(cluster, &keys(cluster)).await;
    });
}

#[test]
#[should_panic(expected = "the bucket has only")]
fn the_checks_catch_a_restore_that_loses_keys() {
    run_with_backup(single(), async |cluster| {
        lose_all_disks(cluster).await;
        cluster.start_complete().await;
        let key = keys(cluster)[1];
        let replica = cluster.observer().records.replica(1, key).expect("a leader");
        replica.with_log_mut(|log| log.advance_start_offset(log.end_offset())).expect("raised");
        cluster.clock.sleep(RECOVERY_TIME).await;
        cluster.observer().records.check_uploads();
    });
}

#[test]
fn after_an_orderly_stop_a_restore_has_all_records_and_lets_a_sink_resume() {
    for topology in [single(), Topology::combined().replicated(3, 2)] {
        run_with_backup(topology, async |cluster| {
            cluster.observer().records.renew_expectations();
            let kinds = [ClientKind::Idempotent, ClientKind::Sink];
            let mut clients = Workload::start_on(cluster, &[TOPIC, KEYS_TOPIC], &kinds);
            cluster.clock.sleep(15 * SECOND).await;
            cluster.stop(&cluster.topology.nodes()).await;
            clients.abort();
            let ends = |it: &SimCluster| {
                Vec::from_iter(keys(it).into_iter().map(|key| manifest(it, key).end_offset))
            };
            let committed =
                keys(cluster).into_iter().map(|key| cluster.observer().records.committed_end(key));
            assert_eq!(ends(cluster), Vec::from_iter(committed));
            let batches = cluster.observer().records.committed_txn_batches();
            lose_all_disks(cluster).await;
            cluster.start_complete().await;
            verify(cluster).await;
            cluster.observer().records.verify_restored(&batches);
            assert!(repeat_commits(cluster).await > 0);
        });
    }
}

#[test]
fn metadata_that_the_bucket_has_lost_is_back_within_ten_intervals() {
    run_with_history(single(), async |cluster| {
        cluster.clock.sleep(2 * UPLOAD_INTERVAL).await;
        store(cluster).with_objects(|all| all.retain(|name, _| !name.starts_with("metadata/")));
        cluster.clock.sleep(11 * UPLOAD_INTERVAL).await;
        cluster.kill(&[1]).await;
        lose_all_disks(cluster).await;
        cluster.start_complete().await;
        verify(cluster).await;
    });
}

#[test]
fn a_cluster_that_runs_on_during_its_restore_cannot_write_afterwards() {
    run_with_history(single(), async |old| {
        let mut new = old.neighbour();
        old.observer().records.watch_bucket(None);
        new.observer().records.watch_bucket(new.store.clone());
        new.excuse_rewind(Rewind::Records);
        new.expects_storage_errors = true;
        new.model().last_value = 1_000;
        set_generation(&mut new, 1);
        store(old).set_faults(StoreFaults { latency_max: SECOND / 20, ..Default::default() });
        let clients = start_clients(old);
        old.clock.sleep(2 * SECOND).await;
        new.start_complete().await;
        write(&new, 10).await;
        verify(&new).await;
        new.stop(&[1]).await;
        clients.verify(old).await;
        let objects = store(old).objects();
        // The old log is now the longer one, so it has something to add.
        write(old, 40).await;
        old.clock.sleep(RECOVERY_TIME).await;
        old.stop(&[1]).await;
        old.start_complete().await;
        old.clock.sleep(RECOVERY_TIME).await;
        assert!(store(old).objects() == objects, "the old cluster has changed the bucket");
        let local_start = leading_replica(old).with_log(Log::local_start_offset).unwrap();
        assert!(Some(local_start) <= restored_end(&new, TOPIC));
    });
}

#[test]
fn a_restore_that_another_has_overtaken_does_not_lock_that_one_out() {
    run_with_history(single(), async |cluster| {
        cluster.clock.sleep(SECOND).await;
        lose_all_disks(cluster).await;
        let owner = |it: &SimCluster| store(it).objects().remove("cluster");
        let (mut rival, old_owner) = (cluster.neighbour(), owner(cluster));
        store(cluster).set_faults(StoreFaults { latency_max: SECOND, ..Default::default() });
        rival.excuse_exit(1);
        rival.excuse_rewind(Rewind::Records);
        rival.start(1).await;
        cluster.wait_until(3 * RECOVERY_TIME, "the takeover", |it| owner(it) != old_owner).await;
        rival.set_paused(&[1], true);
        set_outage(cluster, false);
        cluster.start_complete().await;
        rival.set_paused(&[1], false);
        cluster.clock.sleep(RECOVERY_TIME).await;
        rival.kill(&[1]).await;
        write(cluster, 5).await;
        verify(cluster).await;
    });
}

#[test]
fn a_partition_whose_broker_never_returns_is_moved_and_downloaded() {
    run_with_history(Topology::new(&[4], &[1, 2]), async |cluster| {
        let old = watched_partition(&cluster.image()).replicas[0].0;
        let heir = 3 - old;
        cluster.stop(&[old]).await;
        let mut client = cluster.insisting_client();
        operator::reassign(&mut client, topic_name(TOPIC), 0, Some(vec![heir.into()])).await;
        elect(cluster, heir).await;
        let has_moved =
            |it: &SimCluster| watched_partition(&it.image()).replicas == [BrokerId(heir)];
        cluster.wait_until(RECOVERY_TIME, "the reassignment ends", has_moved).await;
        verify(cluster).await;
    });
}

#[test]
fn a_cluster_from_older_disks_regains_its_bucket() {
    for topology in [single(), Topology::combined().replicated(3, 2)] {
        run_with_backup(topology, async |cluster| {
            let nodes = cluster.topology.nodes();
            let backups = Vec::from_iter(nodes.iter().map(|node| cluster.back_up(*node)));
            topics::create_ledger(&mut cluster.insisting_client()).await;
            work(cluster).await;
            let (offset, topic_count) =
                (group_offset(cluster).await, cluster.image().topics().len());
            let old = cluster.observer().records.clone();
            lose_all_disks(cluster).await;
            cluster.excuse_rewind(Rewind::Metadata);
            for (node, backup) in nodes.iter().zip(&backups) {
                cluster.restore(*node, backup).await;
            }
            cluster.start_complete().await;
            verify(cluster).await;
            for key in keys(cluster) {
                let history = &cluster.observer().records[key].history;
                let copy = Vec::from_iter(history.entries().iter().map(|it| it.batch.clone()));
                let flaws = old[key].history.find_key_flaws(
                    &copy,
                    0..Offset::MAX,
                    Offset::MAX,
                    &Default::default(),
                );
                assert!(flaws.is_empty() && history.end() == old[key].history.end(), "{flaws:?}");
            }
            assert_eq!(cluster.image().topics().len(), topic_count);
            assert_eq!(group_offset(cluster).await, offset);
            // The transactions' log has gone back in time, so the old ids would get epochs that they have used.
            let clients = Workload::start_on(
                cluster,
                &[TOPIC, KEYS_TOPIC],
                &[ClientKind::Idempotent, ClientKind::Sink],
            );
            cluster.clock.sleep(4 * SECOND).await;
            clients.verify(cluster).await;
            verify(cluster).await;
        });
    }
}

#[test]
fn a_forgotten_setting_does_not_restore_twice() {
    run_with_history(single(), async |cluster| {
        // The topic reaches the bucket's metadata within an interval.
        cluster.clock.sleep(SECOND).await;
        lose_all_disks(cluster).await;
        cluster.start_complete().await;
        let end = restored_end(cluster, TOPIC);
        write(cluster, 5).await;
        verify(cluster).await;
        set_outage(cluster, true);
        write(cluster, 5).await;
        cluster.kill(&[1]).await;
        cluster.start_complete().await;
        set_outage(cluster, false);
        assert_refusal(&mut cluster.neighbour(), 1, "in generation 2").await;
        verify(cluster).await;
        assert_eq!((cluster.image().remote().generation, restored_end(cluster, TOPIC)), (2, end));
    });
}

#[test]
fn the_offsets_of_a_single_node_reach_three_brokers_although_their_download_waits() {
    run_with_backup(single(), async |cluster| {
        let offset = group_offset(cluster).await;
        (cluster.topology.controllers, cluster.topology.brokers) = (vec![4], vec![1, 2, 3]);
        lose_all_disks(cluster).await;
        cluster.start(4).await;
        let is_restored = |it: &SimCluster| it.image().remote().generation == 2;
        cluster.wait_until(RECOVERY_TIME, "the metadata is restored", is_restored).await;
        set_outage(cluster, true);
        // The topic grows in one step only if its leader starts last.
        for node in [2, 3, 1] {
            cluster.start(node).await;
            cluster.clock.sleep(3 * SECOND).await;
        }
        let has_grown = |it: &SimCluster| {
            let topic = it.image().topic(GROUP_TOPIC).cloned().expect("restored");
            topic.partitions.values().all(|it| it.replicas.len() == 3)
        };
        cluster.wait_until(3 * RECOVERY_TIME, "the groups' topic grows", has_grown).await;
        cluster.clock.sleep(2 * SECOND).await;
        set_outage(cluster, false);
        cluster.start_complete().await;
        verify(cluster).await;
        cluster.stop(&[1]).await;
        assert_eq!(group_offset(cluster).await, offset);
    });
}

#[test]
fn a_read_only_node_follows_replaced_chunks_and_never_writes() {
    run_with_backup(single(), async |live| {
        let mut reader = live.neighbour();
        reader.topology.settings.push(("ottla.remote.read.only", "true"));
        // The simulated store stands in for this directory, which a reader requires.
        reader.files(1).create_dir_all("/bucket".as_ref()).expect("created");

        // It drops its log to go on at the end of one that was compacted.
        reader.excuse_rewind(Rewind::Records);
        reader.start_and_wait(1).await;
        assert_eq!(group_offset(&reader).await, group_offset(live).await);
        let old_objects = store(live).objects();
        work(live).await;
        live.stop(&[1]).await;
        let (objects, before) = (store(live).objects(), store(live).counts());
        assert!(old_objects.keys().any(|it| it.ends_with(".chunk") && !objects.contains_key(it)));
        read_through(&reader, live).await;

        reader.stop(&[1]).await;
        reader.start_and_wait(1).await;
        commit_offset(&mut reader.insisting_client(), GROUP, TOPIC, 1).await;
        read_through(&reader, live).await;
        reader.clock.sleep(RECOVERY_TIME).await;
        reader.stop(&[1]).await;
        let after = store(live).counts();
        assert_eq!((after.puts, after.deletes), (before.puts, before.deletes));
    });
}
