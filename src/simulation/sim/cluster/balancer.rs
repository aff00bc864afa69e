//! What the balancer must achieve: it replaces a dead broker, and its moves end in equal shares.

use std::collections::BTreeMap;

use super::hosts::SimCluster;
use super::scenarios::SECOND;
use super::topology::{NodeId, Topology};
use super::*;
use ottla_base::common::BrokerId;
use ottla_metadata::PartitionRegistration;

/// The balancer has had a report of each broker and has made several plans in this time.
const CALM_TIME: Duration = Duration::from_secs(6);

pub const SETTINGS: [(&str, &str); 3] = [
    ("ottla.balancer.enable", "true"),
    ("ottla.balancer.delay.ms", "1000"),
    ("ottla.balancer.dead.broker.timeout.ms", "3000"),
];

fn assignment(cluster: &SimCluster) -> Vec<Vec<BrokerId>> {
    cluster.image().topics().partitions().map(|it| it.2.replicas.clone()).collect()
}

/// Asserts that the moves end, and that the brokers of each rack then have equal shares.
pub async fn verify_balance(cluster: &SimCluster) {
    let deadline = cluster.clock.deadline_in(6 * RECOVERY_TIME);
    let (mut last, mut changed_at) = (Vec::new(), cluster.clock.now());
    while cluster.clock.now() < changed_at + CALM_TIME {
        assert!(cluster.clock.now() < deadline, "the moves do not end: {last:?}");
        cluster.clock.sleep(SECOND / 4).await;
        if last != assignment(cluster)
            || cluster.image().topics().partitions().any(|it| it.2.is_reassigning())
        {
            (last, changed_at) = (assignment(cluster), cluster.clock.now());
        }
    }
    let mut racks = BTreeMap::<_, Vec<usize>>::new();
    for &node in &cluster.topology.brokers {
        racks.entry(cluster.topology.rack(node)).or_default().push(count_replicas(cluster, node));
    }
    for counts in racks.values() {
        assert!(
            counts.iter().all(|a| counts.iter().all(|b| *a <= b + 1)),
            "the brokers have {racks:?} replicas"
        );
    }
}

fn count_replicas(cluster: &SimCluster, node: NodeId) -> usize {
    assignment(cluster).iter().filter(|ids| ids.contains(&BrokerId(node))).count()
}

/// Asserts that the replicas of a broker that stays away move to the others.
pub async fn verify_replacement(cluster: &SimCluster, victim: NodeId) {
    // The target of a move that had just begun is no second copy.
    let can_move = |it: &PartitionRegistration| {
        let count = it.replicas.len() - it.adding_replicas.len();
        it.replicas.contains(&BrokerId(victim))
            && (2..cluster.topology.brokers.len()).contains(&count)
    };
    cluster
        .wait_until(3 * RECOVERY_TIME, "the dead broker is replaced", |it| {
            !it.image().topics().partitions().any(|it| can_move(it.2))
        })
        .await;
}

#[test]
#[should_panic(expected = "the brokers have")]
fn the_checks_catch_a_broker_that_stays_empty() {
    SimCluster::run(0, Topology::new(&[1], &[2, 3]), async |cluster| {
        cluster.topology.brokers.pop();
        cluster.start_complete().await;
        topics::create_ledger(&mut cluster.client()).await;
        cluster.topology.brokers.push(3);
        cluster.start_complete().await;
        verify_balance(cluster).await;
    });
}
