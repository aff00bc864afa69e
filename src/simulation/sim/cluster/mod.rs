//! A deterministic simulation of a whole cluster. Each node is a simulated process with its own
//! disk, wall clock and host on a simulated network, and is started with ordinary settings. The
//! invariants of the quorum and the partitions are checked after every poll of every task.
//!
//! - `topology.rs`: the nodes' roles and settings. `hosts.rs`: starting and ending nodes.
//!   `disks.rs`: backups, mounts and damage.
//! - `invariants.rs`, `model/`: the checks. `findings.rs`: the counters and the known faults.
//! - `client.rs`: routing and retries. `topics.rs`, `offsets.rs`, `operator.rs`: single requests.
//!   `workload/`: the clients that keep a cluster busy.
//! - `balancer.rs`, `control/`, `mirror/`, `registry.rs`, `shares.rs`, `tiering/`: the clients, checks
//!   and scenarios of each feature.
//! - `search/`: random runs with all of that.
//! - `scenarios.rs` and the other files of such names: the tests of particular faults.
//! - `growth.rs`: how the work of a cluster grows with its size.
//! - `log.rs`: the nodes' log, for the checks and for finding out why a seed fails.
//!
//! A seed replays as long as the code is the same. Keep a bug that it finds as a scenario.

mod balancer;
mod capacity_scenarios;
mod check_scenarios;
mod client;
mod control;
mod coordinator_scenarios;
mod disk_scenarios;
mod disks;
mod distance_scenarios;
mod election_scenarios;
mod findings;
mod growth;
mod handover_scenarios;
mod health_scenarios;
mod history_scenarios;
mod hosts;
mod invariants;
mod log;
mod mirror;
mod model;
mod offsets;
mod operator;
mod registry;
mod repair_scenarios;
mod replication_scenarios;
mod scenarios;
mod search;
mod shares;
mod slowness_scenarios;
mod tiering;
mod topics;
mod topology;
mod workload;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use ottla_base::env::Random;
use topics::TopicsModel;
use workload::Workload;

/// How long a healed cluster may take to serve again, beyond the expiry of old sessions.
const RECOVERY_TIME: Duration = Duration::from_secs(10);
/// The topic that is never deleted. It takes the transactions, and groups commit offsets for it.
const LEDGER_TOPIC: &str = "ledger";
const LEDGER_PARTITION_COUNT: i32 = 3;

/// What the clients share.
#[derive(Default)]
struct ClusterModel {
    topics: TopicsModel,
    producer_ids: std::collections::BTreeSet<i64>,
    last_value: super::model::RecordValue,
    /// Tells the clients to finish.
    is_workload_over: bool,
    /// The operator changes nothing while waiting for the cluster to recover.
    is_operator_waiting: bool,
    /// Wakes the producers just before a fault.
    burst: Arc<Notify>,
}

impl ClusterModel {
    fn next_value(&mut self) -> super::model::RecordValue {
        self.last_value += 1;
        self.last_value
    }
}

fn pick<T: Copy>(random: &Random, choices: &[T]) -> T {
    choices[random.below(choices.len() as u64) as usize]
}
