//! A copy of the disks that is so recent that it knows the bucket's token, but lacks the last metadata.

use super::points::owner;
use super::scenarios::{TOPIC, single};
use super::stop_scenarios::{
    change_setting, has_setting, interrupt_renewal, run_with_slow_store, verify_setting,
    warns_at_stop,
};
use super::*;
use ottla_config::Moment;

/// Returns a copy of the disks from after the last token. The stop has uploaded far more than it has.
async fn copy_before_stop(cluster: &mut SimCluster) -> SimCluster {
    cluster.clock.sleep(10 * SECOND).await;
    let backup = cluster.back_up(1);
    for bytes in 1..=50 {
        let setting = ("retention.bytes", &*format!("{bytes}000000").leak());
        configure(&mut cluster.insisting_client(), TOPIC, &[setting]).await;
    }
    cluster.stop(&[1]).await;
    verify_setting(cluster).await;
    let mut copy = cluster.neighbour();
    copy.restore(1, &backup).await;
    copy
}

#[test]
fn disks_from_before_a_late_swap_leave_the_newer_metadata() {
    run_with_slow_store(single(), 0, async |cluster| {
        interrupt_renewal(cluster).await;
        let backup = cluster.back_up(1);
        change_setting(cluster).await;
        set_outage(cluster, false);
        cluster.clock.sleep(5 * SECOND).await;
        verify_setting(cluster).await;
        cluster.kill(&[1]).await;
        let mut copy = cluster.neighbour();
        copy.restore(1, &backup).await;
        copy.start_complete().await;
        cluster.clock.sleep(5 * SECOND).await;
        copy.kill(&[1]).await;
        verify_setting(cluster).await;
    });
}

#[test]
fn disks_from_before_a_stop_keep_its_metadata_as_a_point() {
    run_with_slow_store(single(), 0, async |cluster| {
        let mut copy = copy_before_stop(cluster).await;
        copy.start_complete().await;
        cluster.clock.sleep(10 * SECOND).await;
        copy.kill(&[1]).await;

        let (bucket, newest) = (bucket(cluster), owner(cluster).await);
        assert!(!has_setting(&bucket, &newest).await, "the bucket follows its owner");
        let states = bucket.kept_states(&newest).await.expect("listed");
        let point = states.iter().rfind(|it| matches!(it.moment, Moment::Time(_)));
        let earlier = bucket.owner_of(point.expect("a point")).await.expect("intact");
        assert!(has_setting(&bucket, &earlier).await);
    });
}

#[test]
fn disks_from_before_a_stop_warn_if_the_store_refuses_their_own_metadata() {
    run_with_slow_store(single(), 0, async |cluster| {
        let mut copy = copy_before_stop(cluster).await;
        store(cluster).set_faults(StoreFaults { is_full: true, ..Default::default() });
        copy.start_complete().await;
        cluster.clock.sleep(3 * SECOND).await;
        assert!(warns_at_stop(&mut copy, 1).await);
    });
}
