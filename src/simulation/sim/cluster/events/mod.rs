//! Random runs in which something happens to the disks that no ordinary fault does. After each, the
//! cluster must have kept this promise:
//!
//! - While any disk holds an acknowledged record, it is served, or kept aside and named in the log.
//! - The cluster returns by itself, or its log names the command that brings it back.
//!
//! A run is given by an [`Event`] and a seed, and has one event, in half of the runs after faults.
//!
//! - `course.rs`: what happens in each event, and what it excuses. Add new events here.
//! - `records.rs`: the first half of the promise. `keys.rs`: the same for a compacted topic.
//! - `remedies.rs`: the second half.
//! - `seeds.rs`: the tests.

mod course;
mod keys;
mod records;
mod remedies;
mod seeds;

use std::fmt;
use std::time::Duration;

use super::hosts::SimCluster;
use super::topology::Topology;
use super::{Workload, faults};
use keys::KeyWriter;
use ottla_base::env::Random;
use records::Records;

/// After this long, a broker has repaired a segment or says that it cannot.
const REPAIR_TIME: Duration = Duration::from_secs(15);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum EventKind {
    /// An older copy is put back. The copies of several nodes are of different times.
    Restore,
    /// A start on an empty directory, and then on the real one again.
    Unmount,
    /// An empty disk for good. "All" spares one controller, or nothing would be left to keep.
    Wipe,
    Full,
    /// A flipped byte, in another batch on each node.
    Flip,
    Remove,
    /// A stop for longer than `delete.retention.ms`.
    Absence,
    /// A kill or a power loss, so that the nodes lose different amounts.
    Crash,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scope {
    /// A node without which the quorum has a majority.
    One,
    All,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Event(EventKind, Scope);

impl Event {
    fn all() -> impl Iterator<Item = Self> {
        use EventKind::*;
        let kinds = [Restore, Unmount, Wipe, Full, Flip, Remove, Absence, Crash];
        kinds.into_iter().flat_map(|kind| [Self(kind, Scope::One), Self(kind, Scope::All)])
    }

    /// Whether it can take the last copy of a record, or the end of every replica's log.
    fn may_lose_records(self) -> bool {
        use EventKind::*;
        matches!(self, Self(Restore | Wipe | Flip | Remove | Crash, Scope::All))
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{:?}-{:?}", self.0, self.1).to_lowercase())
    }
}

/// The statistics and digests of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct EventSimResult {
    trace: (u64, u64),
    served_records: usize,
    records_kept_aside: usize,
    commands: usize,
}

fn pick_topology(random: &Random) -> Topology {
    let mut topologies = std::iter::repeat_with(|| Topology::pick(random));
    let mut topology = topologies.find(|it| it.replication.factor > 1).expect("endless");
    topology.has_preallocation = random.below(2) == 0;
    if random.below(3) == 0 {
        // Then the id does not tell a cluster from one that empty disks have founded.
        topology.settings.push(("ottla.cluster.id", "MkU3OEVBNTcwNTJENDM2Qk"));
    }
    topology
}

fn run_seed(event: Event, seed: u64) -> EventSimResult {
    let random = Random::seeded(seed);
    run_on(pick_topology(&random), event, &random)
}

pub fn run_with_balancer(seed: u64) {
    let random = Random::seeded(seed);
    let mut topologies = std::iter::repeat_with(|| pick_topology(&random));
    let mut topology =
        topologies.find(|it| it.brokers.len() > it.replication.factor as usize).expect("endless");
    topology.settings.extend(super::balancer::SETTINGS);
    run_on(topology, faults::pick(&random, &Vec::from_iter(Event::all())), &random);
}

/// Panics if the cluster breaks the promise, or an invariant that `event` does not excuse.
fn run_on(mut topology: Topology, event: Event, random: &Random) -> EventSimResult {
    let has_compaction =
        event.0 == EventKind::Absence || (!event.may_lose_records() && random.below(3) == 0);
    if has_compaction {
        topology.settings.extend(keys::BROKER_SETTINGS);
    }
    SimCluster::run(random.next_u64(), topology, async |cluster| {
        cluster.start_complete().await;
        cluster.expects_storage_errors = event.0 == EventKind::Full;
        let mut records = Records::start(cluster).await;
        // Their models allow no loss at all.
        let workload = (!event.may_lose_records()).then(|| Workload::start(cluster));
        let keys = match has_compaction {
            true => Some(KeyWriter::start(cluster).await),
            false => None,
        };
        if random.below(2) == 0 {
            faults::inject_series(cluster).await;
        }
        cluster.clock.sleep(Duration::from_millis(random.below(2_000))).await;
        faults::settle_with_second_copies(cluster).await;

        tracing::info!(%event);
        course::run(event, cluster, &mut records).await;
        let commands = remedies::bring_back(cluster, &records).await;
        let mut may_have_gaps =
            matches!(event, Event(EventKind::Remove | EventKind::Flip, Scope::All));
        while may_have_gaps {
            cluster.clock.sleep(REPAIR_TIME).await;
            may_have_gaps = records.give_up_missing(cluster).await;
        }
        cluster.verify_recovery().await;

        cluster.model().is_workload_over = true;
        if cluster.topology.has_balancer() {
            super::balancer::verify_balance(cluster).await;
        }
        let (served_records, records_kept_aside) = records.verify(cluster).await;
        if let Some(keys) = keys {
            keys.await.expect("finished").verify(cluster).await;
        }
        if let Some(workload) = workload {
            workload.verify(cluster).await;
        }
        EventSimResult { trace: cluster.trace(), served_records, records_kept_aside, commands }
    })
}
