//! An orderly stop of all nodes leaves everything in the bucket, whatever the controller was doing there.

use super::super::topics;
use super::super::topology::{NodeId, Topology};
use super::points::owner;
use super::scenarios::{TOPIC, key, prepare, single, write};
use super::*;
use ottla_base::env::LinkState;
use ottla_protocol::records::metadata::MetadataRecord;
use ottla_remote::{Owner, Precondition};

/// Only a new topic or broker makes the controller renew its token, and that takes a while.
pub(super) fn run_with_slow_store(
    topology: Topology,
    seed: u64,
    test: impl AsyncFnOnce(&mut SimCluster),
) {
    SimCluster::run(seed, topology, async |cluster| {
        prepare(cluster);
        cluster.topology.settings.extend([
            BACKUP,
            ("ottla.remote.upload.interval.ms", "3600000"),
            ("ottla.remote.shutdown.timeout.ms", "8000"),
        ]);
        store(cluster).set_faults(StoreFaults { latency_max: SECOND / 20, ..Default::default() });
        cluster.start_complete().await;
        topics::create_unmodelled(&mut cluster.insisting_client(), TOPIC, 1, &[]).await;
        Box::pin(test(cluster)).await;
    });
}

pub(super) async fn change_setting(cluster: &SimCluster) {
    configure(&mut cluster.insisting_client(), TOPIC, &[("retention.bytes", "123456")]).await;
}

pub(super) async fn has_setting(bucket: &Bucket, owner: &Owner) -> bool {
    let records = bucket.read_snapshot(&owner.snapshot, SnapshotFolder::Metadata).await;
    let is_setting = |it: &MetadataRecord| matches!(it, MetadataRecord::Config(it) if &*it.name == "retention.bytes");
    records.expect("intact").iter().any(is_setting)
}

pub(super) async fn verify_setting(cluster: &SimCluster) {
    let (bucket, owner) = (bucket(cluster), owner(cluster).await);
    assert!(has_setting(&bucket, &owner).await, "the last setting is lost");
}

/// Stops `node`, and tells whether it says that the bucket may lack metadata.
pub(super) async fn warns_at_stop(cluster: &mut SimCluster, node: NodeId) -> bool {
    let count = cluster.warnings.count();
    cluster.stop(&[node]).await;
    cluster.warnings.after(count, node).iter().any(|it| it.contains("stops with metadata"))
}

async fn verify_last_changes(cluster: &mut SimCluster) {
    write(cluster, 1).await;
    change_setting(cluster).await;
    cluster.stop(&cluster.topology.nodes()).await;

    let key = key(cluster);
    let committed_end = cluster.observer().records.committed_end(key);
    assert_eq!(manifest(cluster, key).end_offset, committed_end);
    verify_setting(cluster).await;
}

/// The store goes away between the commit of a token and its swap.
pub(super) async fn interrupt_renewal(cluster: &SimCluster) {
    cluster.clock.sleep(10 * SECOND).await;
    let pending_token = cluster.image().remote().pending_token;
    topics::create_unmodelled(&mut cluster.insisting_client(), "other", 1, &[]).await;
    while cluster.image().remote().pending_token == pending_token {
        cluster.clock.sleep(SECOND / 1000).await;
    }
    set_outage(cluster, true);
    cluster.clock.sleep(SECOND / 5).await;
}

/// Returns the controller that is cut off. The store stays away.
async fn depose_during_renewal(cluster: &mut SimCluster) -> NodeId {
    interrupt_renewal(cluster).await;
    let deposed = cluster.active_controller();
    cluster.set_links_from(deposed, LinkState::Cut);
    cluster.set_links_to(deposed, LinkState::Cut);
    cluster.clock.sleep(15 * SECOND).await;
    deposed
}

#[test]
fn a_stop_during_a_renewal_of_the_token_uploads_the_last_changes() {
    for step in 0..12 {
        run_with_slow_store(single(), 0, async |cluster| {
            cluster.clock.sleep(step * SECOND / 5).await;
            verify_last_changes(cluster).await;
        });
    }
}

#[test]
fn the_quorum_outlasts_a_stop_until_its_brokers_can_trust_the_token() {
    for seed in 0..3 {
        run_with_slow_store(Topology::combined(), seed, async |cluster| {
            cluster.stop(&cluster.topology.nodes()).await;
            set_outage(cluster, true);
            cluster.start_complete().await;
            set_outage(cluster, false);
            verify_last_changes(cluster).await;
        });
    }
}

#[test]
fn a_stop_after_a_failed_renewal_uploads_the_last_changes() {
    run_with_slow_store(single(), 0, async |cluster| {
        interrupt_renewal(cluster).await;
        set_outage(cluster, false);
        cluster.clock.sleep(5 * SECOND).await;
        verify_last_changes(cluster).await;
    });
}

#[test]
fn a_renewal_that_overtakes_the_last_upload_causes_no_warning() {
    for seed in 0..4 {
        run_with_slow_store(single(), seed, async |cluster| {
            cluster.clock.sleep(10 * SECOND).await;
            set_outage(cluster, true);
            topics::create_unmodelled(&mut cluster.insisting_client(), "other", 1, &[]).await;
            change_setting(cluster).await;
            cluster.clock.sleep(SECOND / 5).await;
            // Only the calls that begin with the stop are slow.
            store(cluster)
                .set_faults(StoreFaults { latency_max: 3 * SECOND, ..Default::default() });
            cluster.request_stop(&[1]).await;
            cluster.clock.sleep(SECOND / 5).await;
            set_outage(cluster, false);
            cluster.stop(&[1]).await;
            let warnings = cluster.warnings.of(1);
            assert!(!warnings.iter().any(|it| it.contains("stops with metadata")), "{warnings:?}");
            verify_setting(cluster).await;
        });
    }
}

#[test]
fn a_last_snapshot_that_the_store_refuses_gets_a_warning() {
    run_with_slow_store(single(), 0, async |cluster| {
        cluster.clock.sleep(10 * SECOND).await;
        change_setting(cluster).await;
        store(cluster).set_faults(StoreFaults { is_full: true, ..Default::default() });
        assert!(warns_at_stop(cluster, 1).await);
    });
}

#[test]
fn a_stop_while_an_empty_bucket_replaces_a_lost_one_gets_a_warning() {
    run_with_slow_store(single(), 0, async |cluster| {
        cluster.stop(&[1]).await;
        cluster.observer().records.watch_bucket(None);
        store(cluster).with_objects(|all| all.clear());
        cluster.topology.settings.push(("ottla.remote.replace.generation", "1"));
        set_outage(cluster, true);
        cluster.start_complete().await;
        set_outage(cluster, false);
        while cluster.image().remote().generation == 1 {
            cluster.clock.sleep(SECOND / 1000).await;
        }
        let hang = StoreFaults { latency_max: 3600 * SECOND, ..Default::default() };
        store(cluster).set_faults(hang);
        assert!(warns_at_stop(cluster, 1).await);
    });
}

#[test]
fn a_controller_that_has_not_reached_the_store_since_its_election_uploads_at_its_stop() {
    run_with_slow_store(Topology::separate(), 0, async |cluster| {
        cluster.clock.sleep(10 * SECOND).await;
        change_setting(cluster).await;
        cluster.kill(&[cluster.active_controller()]).await;
        set_outage(cluster, true);
        cluster.clock.sleep(8 * SECOND).await;
        cluster.stop(&[4, 5]).await;
        set_outage(cluster, false);
        cluster.stop(&[1, 2, 3]).await;
        verify_setting(cluster).await;
    });
}

/// Returns a deposed controller, which still runs. Its successor has uploaded under the same token.
async fn stop_successor(cluster: &mut SimCluster) -> NodeId {
    let deposed = depose_during_renewal(cluster).await;
    change_setting(cluster).await;
    let successor = cluster.active_controller();
    cluster.stop(&[4, 5]).await;
    cluster.stop(&Vec::from_iter((1..=3).filter(|it| ![successor, deposed].contains(it)))).await;
    set_outage(cluster, false);
    cluster.stop(&[successor]).await;
    verify_setting(cluster).await;
    deposed
}

#[test]
fn a_deposed_controller_leaves_what_its_successor_has_uploaded_under_the_same_token() {
    run_with_slow_store(Topology::separate(), 0, async |cluster| {
        let deposed = stop_successor(cluster).await;
        cluster.stop(&[deposed]).await;
        verify_setting(cluster).await;
    });
}

#[test]
fn a_deposed_controller_leaves_what_a_successor_of_an_earlier_release_has_uploaded() {
    run_with_slow_store(Topology::separate(), 0, async |cluster| {
        let deposed = stop_successor(cluster).await;
        let earlier = Owner { snapshot_offset: 0, ..owner(cluster).await };
        bucket(cluster).swap_owner(&earlier, Precondition::None).await.expect("written");
        assert!(warns_at_stop(cluster, deposed).await);
        verify_setting(cluster).await;
    });
}

#[test]
fn a_deposed_controller_that_stops_last_leaves_the_newer_metadata() {
    run_with_slow_store(Topology::separate(), 0, async |cluster| {
        let deposed = depose_during_renewal(cluster).await;
        set_outage(cluster, false);
        cluster.clock.sleep(3 * SECOND).await;
        change_setting(cluster).await;
        cluster.stop(&Vec::from_iter((1..=5).filter(|it| *it != deposed))).await;
        cluster.stop(&[deposed]).await;
        verify_setting(cluster).await;
    });
}
