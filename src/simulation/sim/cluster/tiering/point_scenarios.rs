//! Mistakes that the bucket undoes, and restores that must destroy nothing.

use super::super::topology::Topology;
use super::super::workload::Consumer;
use super::super::{operator, topics};
use super::points::*;
use super::scenarios::*;
use super::*;
use crate::sim::client::topic_name;
use crate::sim::cluster::invariants::Rewind;
use ottla_base::common::TopicId;
use ottla_config::Moment;

fn now(cluster: &SimCluster) -> Moment {
    Moment::Time(cluster.clock.wall_ms())
}

fn committed_end(cluster: &SimCluster) -> Offset {
    let key = key(cluster);
    cluster.observer().records.committed_end(key)
}

fn count_chunks(cluster: &SimCluster, key: PartitionKey) -> usize {
    let folder = key.topic_id.simple().to_string();
    store(cluster)
        .objects()
        .keys()
        .filter(|it| it.contains(&folder) && it.ends_with(".chunk"))
        .count()
}

async fn delete_all_records(cluster: &SimCluster) {
    delete_records(cluster, key(cluster)).await;
    write(cluster, 1).await;
    cluster.clock.sleep(3 * SECOND).await;
}

fn with_backup(mut topology: Topology) -> Topology {
    topology.settings.push(BACKUP);
    topology
}

#[test]
fn a_restore_to_a_time_undoes_deletions_and_can_itself_be_undone() {
    for topology in [single(), Topology::combined().replicated(3, 2)] {
        run(with_backup(topology), &[], async |old| {
            write(old, 20).await;
            verify(old).await;
            old.clock.sleep(2 * SECOND).await;
            let (keys, before) = (keys(old), now(old));
            let states = states_at(old, &keys, before);
            write(old, 5).await;
            make_mistakes(old, &keys).await;
            old.stop(&old.topology.nodes()).await;
            let last_states = states_at(old, &keys[..1], Moment::Generation(1));
            assert!(last_states[0].manifest.is_empty() && !states[0].manifest.is_empty());
            let mut new = successor(old, before).await;
            verify_states(&mut new, &keys, &states).await;
            new.stop(&new.topology.nodes()).await;
            let mut third = successor(&new, Moment::Generation(1)).await;
            verify_states(&mut third, &keys[..1], &last_states).await;
            third.stop(&third.topology.nodes()).await;
        });
    }
}

#[test]
fn a_deleted_topic_leaves_the_bucket_with_the_last_point_that_has_it() {
    let mut topology = with_backup(single());
    topology.settings.push((POINTS_KEY, "30000"));
    run_with_history(topology, async |cluster| {
        let key = key(cluster);
        topics::delete(&mut cluster.insisting_client(), Destination::AnyBroker, key.topic_id).await;
        cluster.clock.sleep(28 * SECOND).await;
        assert!(count_chunks(cluster, key) > 0);
        cluster.clock.sleep(6 * SECOND).await;
        assert_eq!(count_chunks(cluster, key), 0);
    });
}

#[test]
fn a_young_bucket_keeps_a_topic_that_is_deleted_before_the_metadata_has_followed() {
    SimCluster::run(0, with_backup(single()), async |cluster| {
        prepare(cluster);
        let settings = &mut cluster.topology.settings;
        settings.retain(|it| !it.0.ends_with(".interval.ms"));
        settings.push(("remote.log.manager.task.interval.ms", "20"));
        cluster.start_complete().await;
        let mut client = cluster.insisting_client();
        let configs = [(SWITCH, "true"), ("internal.segment.bytes", "500")];
        topics::create_unmodelled(&mut client, TOPIC, 1, &configs).await;
        let key = key(cluster);
        write(cluster, 20).await;
        cluster.wait_until(RECOVERY_TIME, "an upload", |it| count_chunks(it, key) > 0).await;
        topics::delete(&mut client, Destination::AnyBroker, key.topic_id).await;
        cluster.clock.sleep(RECOVERY_TIME).await;
        assert!(count_chunks(cluster, key) > 0);
    });
}

#[test]
fn a_node_that_has_lost_its_settings_ends_no_point() {
    run_with_history(with_backup(single()), async |cluster| {
        let before = now(cluster);
        let end = states_at(cluster, &[key(cluster)], before)[0].manifest.end_offset;
        delete_all_records(cluster).await;
        cluster.stop(&[1]).await;
        cluster.topology.settings.retain(|it| *it != BACKUP);
        cluster.start_complete().await;
        cluster.clock.sleep(RECOVERY_TIME).await;
        let manifest = states_at(cluster, &[key(cluster)], before).remove(0).manifest;
        assert_eq!(manifest.start_offset..manifest.end_offset, 0..end);
    });
}

#[test]
fn a_time_without_a_point_is_refused_before_anything_changes() {
    run_with_history(with_backup(single()), async |old| {
        old.stop(&[1]).await;
        let (objects, now_ms) = (store(old).objects(), old.clock.wall_ms());
        for (ms, cause) in
            [(now_ms - 3_600_000, "no restore point"), (now_ms + 3_600_000, "not come yet")]
        {
            assert_refusal(&mut successor(old, Moment::Time(ms)).await, 1, cause).await;
            assert!(store(old).objects() == objects);
        }
    });
}

#[test]
fn a_cluster_reads_its_history_after_another_has_taken_the_bucket_and_deleted_it() {
    run_with_history(single(), async |live| {
        live.clock.sleep(2 * SECOND).await;
        live.observer().records.watch_bucket(None);
        let mut trial = successor(live, Moment::Generation(1)).await;
        trial.start_and_wait(1).await;
        let (mut client, end) = (trial.insisting_client(), committed_end(live));
        operator::delete_records(&mut client, Destination::Broker(1), topic_name(TOPIC), 0, end)
            .await;
        trial.clock.sleep(3 * SECOND).await;
        assert!(manifest(live, key(live)).is_empty());
        let advice = "generation=2 and ottla.remote.restore.point=generation-1";
        assert!(live.warnings.of(1).iter().any(|it| it.contains(advice)));
        trial.stop(&[1]).await;
        live.stop(&[1]).await;
        live.start_complete().await;
        Consumer::new(&mut live.client(), key(live), None).read_all(0..end).await;

        live.stop(&[1]).await;
        set_generation(live, 2);
        live.topology.settings.push((POINT_KEY, "generation-1"));
        live.start_complete().await;
        write(live, 20).await;
        verify(live).await;
        assert_eq!(manifest(live, key(live)).start_offset, 0);
    });
}

#[test]
fn older_disks_keep_what_the_bucket_has_deleted_until_the_operator_gives_it_up() {
    run(with_backup(single()), &[], async |cluster| {
        write(cluster, 20).await;
        verify(cluster).await;
        cluster.stop(&[1]).await;
        let key = key(cluster);
        let (backup, end) = (cluster.back_up(1), committed_end(cluster));
        cluster.start_complete().await;
        delete_all_records(cluster).await;
        lose_all_disks(cluster).await;
        cluster.excuse_rewind(Rewind::Metadata);
        cluster.restore(1, &backup).await;
        assert_refusal(cluster, 1, "discard.local.records=true").await;

        cluster.topology.settings.retain(|it| it.0 != GENERATION_KEY);
        cluster.start_and_wait(1).await;
        cluster.clock.sleep(RECOVERY_TIME).await;
        let offsets = |it: &SimCluster| {
            let offsets = it.offsets(1, key.topic_id);
            offsets.start_offset..offsets.end_offset
        };
        assert_eq!(offsets(cluster), 0..end);

        cluster.stop(&[1]).await;
        set_generation(cluster, 2);
        cluster.topology.settings.push(("ottla.remote.restore.discard.local.records", "true"));
        cluster.start_complete().await;
        assert_eq!(offsets(cluster), end..manifest(cluster, key).end_offset);
    });
}

#[test]
fn an_empty_bucket_replaces_a_lost_one_only_by_the_setting() {
    run_with_history(with_backup(single()), async |cluster| {
        cluster.observer().records.watch_bucket(None);
        store(cluster).with_objects(|all| all.clear());
        write(cluster, 1).await;
        cluster.clock.sleep(RECOVERY_TIME).await;
        assert!(store(cluster).objects().is_empty());
        let advice = "ottla.remote.replace.generation=1";
        assert!(cluster.warnings.of(1).iter().any(|it| it.contains(advice)));

        cluster.stop(&[1]).await;
        cluster.topology.settings.push(("ottla.remote.replace.generation", "1"));
        cluster.excuse_rewind(Rewind::Records);
        cluster.start_complete().await;
        wait_for_uploads(cluster, &keys(cluster)).await;
        assert_eq!(owner(cluster).await.generation, 2);
    });
}

#[test]
fn a_restore_skips_a_lost_chunk_only_by_the_setting() {
    run(with_backup(single()), &[], async |old| {
        write(old, 20).await;
        verify(old).await;
        old.stop(&[1]).await;
        let (key, folder) = (key(old), key(old).topic_id.simple().to_string());
        let end = manifest(old, key).end_offset;
        store(old).with_objects(|all| {
            let name =
                all.keys().find(|it| it.contains(&folder) && it.ends_with(".chunk")).cloned();
            all.remove(&name.expect("a chunk"));
        });
        let objects = store(old).objects();
        let mut new = successor(old, Moment::Generation(1)).await;
        assert_refusal(&mut new, 1, "ottla.remote.skip.lost.records=true").await;
        assert!(store(old).objects() == objects);
        new.topology.settings.push(("ottla.remote.skip.lost.records", "true"));
        new.start_and_wait(1).await;
        let (offsets, batches) = read_partition(&new, key, 0).await;
        assert!(offsets == (0..end) && batches.iter().any(|it| it.records().is_empty()));
        new.stop(&[1]).await;
    });
}

#[test]
fn the_mix_that_an_interrupted_restore_to_a_time_leaves_is_never_restored() {
    run(with_backup(single()), &[], async |old| {
        write(old, 5).await;
        verify(old).await;
        old.clock.sleep(2 * SECOND).await;
        let (keys, before) = (keys(old), now(old));
        old.clock.sleep(SECOND).await;
        write(old, 5).await;
        old.stop(&[1]).await;
        let last_states = states_at(old, &keys, Moment::Generation(1));
        store(old).set_faults(StoreFaults { latency_max: SECOND / 2, ..Default::default() });
        let mut interrupted = successor(old, before).await;
        interrupted.start(1).await;
        let has_begun = |it: &SimCluster| manifest(it, keys[0]).stamp.generation == 2;
        old.wait_until(6 * RECOVERY_TIME, "a partition has gone back", has_begun).await;
        interrupted.kill(&[1]).await;
        set_outage(old, false);
        let meanwhile = now(old);
        assert_refusal(&mut successor(old, Moment::Generation(2)).await, 1, "is a mix").await;
        let mut new = successor(old, Moment::Generation(1)).await;
        verify_states(&mut new, &keys, &last_states).await;
        new.stop(&[1]).await;
        assert_refusal(&mut successor(old, meanwhile).await, 1, "were a mix").await;
    });
}

#[test]
fn a_point_knows_when_its_topic_was_deleted_although_the_store_was_away() {
    run_with_history(with_backup(single()), async |cluster| {
        let id = key(cluster).topic_id;
        set_outage(cluster, true);
        let before_ms = cluster.clock.wall_ms();
        topics::delete(&mut cluster.insisting_client(), Destination::AnyBroker, id).await;
        let deletion = before_ms - 1..cluster.clock.wall_ms();
        cluster.clock.sleep(5 * SECOND).await;
        set_outage(cluster, false);
        cluster.clock.sleep(RECOVERY_TIME).await;
        let bucket = bucket(cluster);
        let states = bucket.kept_states(&owner(cluster).await).await.unwrap();
        let state = states.last().expect("a point");
        let last = bucket.owner_of(state).await.unwrap().last_moment_of(TopicId(id), state.moment);
        assert!(matches!(last, Moment::Time(ms) if deletion.contains(&ms)), "{last}");
    });
}
