//! The balancer among all faults and an operator's moves: a cluster grows, loses a broker for long, and
//! gets it back. Nothing may be lost, and the moves must come to an end.

use std::collections::BTreeMap;

use super::faults::pick;
use super::scenarios::SECOND;
use super::topology::{NodeId, ReplicationSettings};
use super::*;
use ottla_base::common::BrokerId;
use ottla_base::env::seeds;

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
    // A directory that could not create a log takes none for a minute.
    if cluster.expects_storage_errors {
        cluster.clock.sleep(60 * SECOND).await;
    }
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

fn pick_topology(random: &Random) -> Topology {
    let controllers: &[NodeId] = if random.below(2) == 0 { &[1, 2, 3] } else { &[6] };
    let mut topology = Topology::new(controllers, &Vec::from_iter(1..=pick(random, &[4, 5])));
    let mut settings = std::iter::repeat_with(|| ReplicationSettings::pick(random, 3));
    topology.replication = settings.find(|it| it.factor > 1).expect("endless");
    topology.session_timeout = 4 * SECOND;
    topology.rack_count = pick(random, &[None, Some(2), Some(3)]);
    topology.settings.extend(SETTINGS);
    topology.settings.push(("ottla.disk.stall.timeout.ms", "1000"));
    topology
}

fn run_seed(seed: u64) {
    let random = Random::seeded(seed);
    SimCluster::run(random.next_u64(), pick_topology(&random), async |cluster| {
        cluster.has_disk_faults = random.below(3) == 0;
        cluster.expects_storage_errors = cluster.has_disk_faults;
        let newcomers = cluster.topology.brokers.split_off(3);
        cluster.start_complete().await;
        let workload = Workload::start(cluster);
        cluster.clock.sleep(3 * SECOND).await;
        cluster.topology.brokers.extend(newcomers);
        cluster.start_all().await;
        let operator = (random.below(3) == 0)
            .then(|| cluster.client_env.tasks.spawn_data(operator::run(cluster.client())));
        faults::inject_series(cluster).await;
        operator.iter().for_each(JoinHandle::abort);
        cluster.heal().await;
        cluster.verify_recovery().await;

        let victim = pick(&random, &cluster.topology.brokers);
        cluster.kill(&[victim]).await;
        // The operator may have given a partition a replica on every broker.
        let can_move = |ids: &Vec<BrokerId>| {
            ids.contains(&BrokerId(victim))
                && (2..cluster.topology.brokers.len()).contains(&ids.len())
        };
        cluster
            .wait_until(3 * RECOVERY_TIME, "the dead broker is replaced", |it| {
                !assignment(it).iter().any(can_move)
            })
            .await;
        cluster.heal().await;
        cluster.verify_recovery().await;
        cluster.model().is_workload_over = true;
        verify_balance(cluster).await;
        workload.verify(cluster).await;
    });
}

#[test]
fn a_cluster_grows_heals_and_comes_to_rest() {
    seeds::run_each(0..1, run_seed).for_each(drop);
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

/// Every other seed has an operator's event instead.
#[test]
#[ignore = "for long runs: OTTLA_SIM_SEEDS=FIRST..END"]
fn simulation_of_many_balancers() {
    let run = |seed| if seed % 2 == 0 { run_seed(seed) } else { events::run_with_balancer(seed) };
    seeds::run_each(seeds::from_env(), run).for_each(drop);
}
