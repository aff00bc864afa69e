//! A deterministic simulation of a whole cluster. Each node is a simulated process with its own
//! disk, wall clock and host on a simulated network, and is started with ordinary settings.
//!
//! A seed picks a topology and a series of faults. Clients work through any broker meanwhile, and
//! the invariants of the quorum and the partitions are checked after every poll of every task. Then
//! all faults are healed: the cluster must be complete within [`RECOVERY_TIME`] plus a session
//! timeout, and must have kept all that it acknowledged.
//!
//! - `topology.rs`: the nodes' roles and settings. `hosts.rs`: starting and ending nodes.
//! - `faults.rs`: what goes wrong. Add new faults here. `disks.rs`: backups, mounts and damage.
//! - `invariants.rs`, `partitions.rs`: the checks that look into the nodes.
//! - `client.rs`: routing and retries. `topics.rs`, `offsets.rs`, `txns.rs`: the clients' actions,
//!   each with its model. Add new actions here. `operator.rs`: elections and reassignments.
//! - `sessions.rs`: a consumer that notices a lost wakeup.
//! - `seeds.rs`: the tests of random runs. `scenarios.rs`, `replication_scenarios.rs`,
//!   `capacity_scenarios.rs`, `coordinator_scenarios.rs`, `disk_scenarios.rs`,
//!   `election_scenarios.rs`, `health_scenarios.rs`, `repair_scenarios.rs`: the tests of particular faults.
//! - `growth.rs`: how the work of a cluster grows with its size.
//! - `events/`: random runs with an operator's events, such as a restore or a full disk.
//! - `control/`: resets, snapshots and restores of `--test`, among the same faults.
//! - `shares.rs`, `registry.rs`: a share group and the schema registry among those faults.
//! - `balancer.rs`: a cluster that moves its replicas by itself, among those faults and events.
//! - `mirror/`: the copy of another cluster's topic among those faults.
//! - `tiering/`: tiered and backed-up topics among those faults and the store's, and their restore.
//! - `log.rs`: the nodes' log, for the checks and for finding out why a seed fails.
//!
//! A seed replays as long as the code is the same. Keep a bug that it finds as a scenario.
//!
//! To run one seed with its log:
//!
//! ```text
//! OTTLA_SIM_SEEDS=7..8 OTTLA_SIM_LOG=ottla=debug cargo test -p ottla-simulation many_clusters -- --ignored
//! ```

mod balancer;
mod capacity_scenarios;
mod client;
mod control;
mod coordinator_scenarios;
mod disk_scenarios;
mod disks;
mod election_scenarios;
mod events;
mod faults;
mod growth;
mod health_scenarios;
mod history_scenarios;
mod hosts;
mod invariants;
mod log;
mod mirror;
mod offsets;
mod operator;
mod partitions;
mod registry;
mod repair_scenarios;
mod replication_scenarios;
mod scenarios;
mod seeds;
mod sessions;
mod shares;
mod tiering;
mod topics;
mod topology;
mod txns;

use std::time::Duration;

use tokio::task::JoinHandle;

use hosts::SimCluster;
use offsets::OffsetCommitter;
use ottla_base::env::Random;
use topics::{TopicOwner, TopicsModel};
use topology::Topology;
use txns::TxnProducer;

/// How long a healed cluster may take to serve again, beyond the expiry of old sessions.
const RECOVERY_TIME: Duration = Duration::from_secs(10);
/// The topic that is never deleted. It takes the transactions, and groups commit offsets for it.
const LEDGER_TOPIC: &str = "ledger";
const LEDGER_PARTITION_COUNT: i32 = 3;

/// What the clients have been told.
#[derive(Default)]
struct ClusterModel {
    topics: TopicsModel,
    txns: super::txns::TxnModel,
    tiering: tiering::TieringModel,
    producer_ids: std::collections::BTreeSet<i64>,
    last_value: super::model::RecordValue,
    /// Tells the clients to finish.
    is_workload_over: bool,
}

impl ClusterModel {
    fn next_value(&mut self) -> super::model::RecordValue {
        self.last_value += 1;
        self.last_value
    }
}

/// The clients that work while faults are injected.
struct Workload {
    owners: [JoinHandle<()>; 2],
    consumer: JoinHandle<()>,
    committer: JoinHandle<OffsetCommitter>,
    producer: JoinHandle<TxnProducer>,
}

impl Workload {
    fn start(cluster: &SimCluster) -> Self {
        let tasks = &cluster.client_env.tasks;
        Self {
            owners: ["left", "right"]
                .map(|name| tasks.spawn_data(TopicOwner::new(cluster.client(), name).run())),
            consumer: tasks.spawn_data(sessions::consume(cluster.client())),
            committer: tasks.spawn_data(OffsetCommitter::new(cluster.client()).run()),
            producer: tasks.spawn_data(TxnProducer::new(cluster.client()).run()),
        }
    }

    /// Ends the work, and asserts that a cluster without faults has kept all of it.
    async fn verify(self, cluster: &SimCluster) {
        cluster.model().is_workload_over = true;
        for owner in self.owners {
            owner.await.expect("finished");
        }
        self.consumer.await.expect("finished");
        self.committer.await.expect("finished").verify().await;
        self.producer.await.expect("finished").verify().await;
        topics::verify_all(&mut cluster.client()).await;
    }
}

/// The statistics and digests of a run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct ClusterSimResult {
    /// The digests of all traffic and of all disk operations.
    trace: (u64, u64),
    faults: u64,
    terms: u64,
    acknowledged_batches: u64,
    committed_txns: u64,
}

/// Runs the simulation for one seed. Panics if the cluster violates an invariant or the model.
fn run_seed(seed: u64) -> ClusterSimResult {
    let random = Random::seeded(seed);
    let mut topology = Topology::pick(&random);
    let has_disk_faults = seed % 3 == 1;
    if has_disk_faults {
        topology.settings.push(("ottla.disk.stall.timeout.ms", "1000"));
    }
    SimCluster::run(random.next_u64(), topology, async |cluster| {
        cluster.expects_storage_errors = has_disk_faults;
        cluster.has_disk_faults = has_disk_faults;
        cluster.start_all().await;
        // In the other runs, the faults hit the founding of the cluster.
        if random.below(4) > 0 {
            cluster.wait_until_complete(RECOVERY_TIME).await;
        }
        let workload = Workload::start(cluster);
        if cluster.topology.replication.factor > 1 && random.below(2) == 0 {
            cluster.client_env.tasks.spawn_data(operator::run(cluster.client()));
        }

        let faults = faults::inject_series(cluster).await;
        cluster.heal().await;
        cluster.verify_recovery().await;
        workload.verify(cluster).await;

        let (trace, terms) = (cluster.trace(), cluster.term() as u64);
        let model = cluster.model();
        let acknowledged_batches = model.topics.acknowledged_batches;
        let committed_txns = model.txns.committed_count;
        ClusterSimResult { trace, faults, terms, acknowledged_batches, committed_txns }
    })
}
