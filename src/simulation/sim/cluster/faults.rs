//! The faults of a random run. Each picks its victims by their present role, and may be left in
//! place while the next one begins.
//!
//! No fault may cost an acknowledged record. A wiped broker, and a power loss where appends are not
//! flushed, therefore hit one broker of a complete cluster, which then becomes complete again.

use std::time::Duration;

use super::hosts::SimCluster;
use super::topology::{NodeId, ip};
use ottla_base::env::{LinkState, Random};
use ottla_metadata::PartitionRegistration;

#[derive(Debug, Clone, Copy)]
enum Fault {
    Kill,
    PowerLoss,
    /// The power fails in the middle of the victim's work, after this many disk modifications.
    PowerLossAt(u64),
    OrderlyStop,
    Pause,
    Links {
        link: LinkState,
        direction: LinkDirection,
    },
    ClockStep {
        step_ms: i64,
    },
    SlowDisk {
        call_duration: Duration,
    },
    HungDisk {
        duration: Duration,
    },
    /// Reads of more than a few headers fail for a while.
    ReadErrors,
    /// A voter without the broker role comes back with an empty disk.
    Wipe,
    /// A broker comes back with an empty disk.
    BrokerWipe,
    /// A broker loses power, and with it acknowledged records that were not flushed.
    UnflushedPowerLoss,
}

/// Which of a victim's links a fault affects.
#[derive(Debug, Clone, Copy)]
enum LinkDirection {
    Outgoing,
    Incoming,
    Both,
    /// Incoming, but for the link from the active controller.
    FromFollowers,
    /// Both directions between the victim and this node only.
    With(NodeId),
}

pub fn pick<T: Copy>(random: &Random, choices: &[T]) -> T {
    choices[random.below(choices.len() as u64) as usize]
}

/// Injects a few faults and returns their number.
pub async fn inject_series(cluster: &mut SimCluster) -> u64 {
    let random = cluster.random.clone();
    let count = 2 + random.below(4);
    for _ in 0..count {
        let quiet_ms_max = pick(&random, &[20, 500, 2_000]);
        cluster.clock.sleep(Duration::from_millis(random.below(quiet_ms_max))).await;
        let mut fault = pick_fault(cluster);
        let loses_records = matches!(fault, Fault::BrokerWipe | Fault::UnflushedPowerLoss);
        if loses_records && !settle_with_second_copies(cluster).await {
            fault = Fault::Kill;
        }
        let victims = match fault {
            Fault::Wipe => vec![pick(&random, &cluster.topology.controllers)],
            Fault::BrokerWipe => vec![pick(&random, &wipeable_brokers(cluster))],
            Fault::UnflushedPowerLoss => vec![pick(&random, &cluster.topology.brokers)],
            _ => pick_victims(cluster),
        };
        tracing::info!(?fault, ?victims);
        begin(cluster, fault, &victims).await;
        // A duration falls within a lease, around an election, or beyond a session.
        let session_ms = cluster.topology.session_timeout.as_millis() as u64;
        let duration_ms = pick(&random, &[0, 0, 800, 800, session_ms]) + random.below(1_200);
        cluster.clock.sleep(Duration::from_millis(duration_ms)).await;
        if random.below(4) == 0 {
            tracing::info!("compact the metadata logs");
            cluster
                .topology
                .controllers
                .iter()
                .for_each(|node| cluster.compact_metadata_log(*node));
        }
        if let Fault::PowerLossAt(_) = fault {
            cluster.cut_power(&victims).await;
        }
        if loses_records {
            cluster.start_complete().await;
        } else if random.below(3) > 0 {
            cluster.heal().await;
        }
    }
    count
}

/// Heals the cluster, and returns whether each partition then has a second replica in sync.
pub async fn settle_with_second_copies(cluster: &mut SimCluster) -> bool {
    cluster.heal().await;
    cluster.start_complete().await;
    // A leader may still be asking to shrink its ISR because of an earlier fault.
    cluster.clock.sleep(Duration::from_secs(1)).await;
    cluster.start_complete().await;
    let image = cluster.image();
    image.topics().partitions().all(|(_, _, partition)| partition.isr.len() > 1)
}

/// The brokers whose disks the quorum can do without.
fn wipeable_brokers(cluster: &SimCluster) -> Vec<NodeId> {
    let controllers = &cluster.topology.controllers;
    let brokers = cluster.topology.brokers.iter().copied();
    brokers.filter(|broker| controllers.len() >= 3 || !controllers.contains(broker)).collect()
}

fn pick_fault(cluster: &SimCluster) -> Fault {
    let SimCluster { random, topology, .. } = cluster;
    // Raft survives the loss of one disk at a time.
    let may_wipe = topology.controllers.len() == 3
        && !topology.brokers.contains(&topology.controllers[0])
        && cluster.observer().do_all_controllers_vote(topology);
    let replication = topology.replication;
    if cluster.has_disk_faults && random.below(2) == 0 {
        let hang = Fault::HungDisk { duration: Duration::from_millis(random.below(6_000)) };
        let cut = Fault::Links { link: LinkState::Held, direction: LinkDirection::FromFollowers };
        return pick(random, &[hang, hang, cut, Fault::ReadErrors]);
    }
    match random.below(19) {
        0..3 => Fault::Kill,
        3..6 if !replication.flushes_every_append => match replication.min_isr {
            1 => Fault::Kill,
            _ => Fault::UnflushedPowerLoss,
        },
        3 => Fault::PowerLoss,
        4 | 5 => Fault::PowerLossAt(random.below(30)),
        6 | 7 => Fault::OrderlyStop,
        8 | 9 => Fault::Pause,
        // A broker whose clock is an hour behind would rightly reject the clients' timestamps.
        10 => Fault::ClockStep { step_ms: pick(random, &[-600_000, -5_000, 5_000, 3_600_000]) },
        11 => Fault::SlowDisk { call_duration: Duration::from_millis(1 + random.below(20)) },
        12 | 13 if may_wipe => Fault::Wipe,
        14 if replication.factor > 1 => Fault::BrokerWipe,
        _ => {
            let slow = LinkState::Slow(Duration::from_millis(random.below(1_000)));
            let link = pick(random, &[slow, LinkState::Held, LinkState::Cut, LinkState::Refusing]);
            let with_one = LinkDirection::With(pick(random, &topology.nodes()));
            let directions =
                [LinkDirection::Outgoing, LinkDirection::Incoming, LinkDirection::Both, with_one];
            Fault::Links { link, direction: pick(random, &directions) }
        }
    }
}

fn pick_victims(cluster: &SimCluster) -> Vec<NodeId> {
    let SimCluster { random, topology, .. } = cluster;
    let any_controller = pick(random, &topology.controllers);
    let active = cluster.observer().active_controller().unwrap_or(any_controller);
    let [leader, follower] = pick_leader_and_follower(cluster, false);
    let [coordinator, standby] = pick_leader_and_follower(cluster, true);
    let mut victims = match random.below(16) {
        0..3 => vec![active],
        3 => vec![any_controller],
        4..7 => vec![leader],
        7 | 8 => vec![follower],
        9 => vec![coordinator],
        10 => vec![leader, follower],
        11 => vec![coordinator, pick(random, &[leader, standby])],
        12 | 13 => vec![active, pick(random, &[leader, coordinator, any_controller])],
        14 => topology.controllers.clone(),
        _ => topology.nodes(),
    };
    victims.dedup();
    victims
}

/// Picks a partition of the coordinators or of the clients. Any broker fills a role that it lacks.
fn pick_leader_and_follower(cluster: &SimCluster, is_internal: bool) -> [NodeId; 2] {
    let (random, image) = (&cluster.random, cluster.image());
    let any = pick(random, &cluster.topology.brokers);
    let partitions =
        image.topics().partitions().filter(|(topic, _, _)| topic.is_internal() == is_internal);
    let partitions: Vec<&PartitionRegistration> = partitions.map(|(_, _, it)| it).collect();
    if partitions.is_empty() {
        return [any, any];
    }
    let partition = pick(random, &partitions);
    let follower = partition.replicas.iter().copied().find(|id| Some(*id) != partition.leader);
    [partition.leader, follower].map(|id| id.map_or(any, |id| id.0))
}

async fn begin(cluster: &mut SimCluster, fault: Fault, victims: &[NodeId]) {
    match fault {
        Fault::Kill => cluster.kill(victims).await,
        Fault::PowerLoss | Fault::UnflushedPowerLoss => cluster.cut_power(victims).await,
        Fault::PowerLossAt(calls) => {
            victims.iter().for_each(|node| cluster.disk(*node).lose_power_after(calls));
        }
        Fault::OrderlyStop => cluster.request_stop(victims).await,
        Fault::Pause => cluster.set_paused(victims, true),
        Fault::Links { link, direction } => {
            victims.iter().for_each(|node| set_links(cluster, *node, link, direction));
        }
        Fault::ClockStep { step_ms } => {
            victims.iter().for_each(|node| cluster.step_wall_clock(*node, step_ms));
        }
        Fault::SlowDisk { call_duration } => {
            victims.iter().for_each(|node| cluster.disk(*node).set_call_duration(call_duration));
        }
        Fault::HungDisk { duration } => {
            victims.iter().for_each(|node| cluster.disk(*node).hang_for(duration));
            let end = cluster.clock.deadline_in(duration);
            cluster.observer().hang_ends.extend(victims.iter().map(|node| (*node, end)));
            // The next fault may begin while the disk still hangs.
            cluster.clock.sleep(duration.saturating_sub(Duration::from_secs(1))).await;
        }
        Fault::ReadErrors => {
            victims.iter().for_each(|node| cluster.excuse_exit(*node));
            victims.iter().for_each(|node| _ = cluster.disk(*node).fail_reads_above(80));
            cluster.clock.sleep(Duration::from_secs(1)).await;
            victims.iter().for_each(|node| _ = cluster.disk(*node).fail_reads_above(usize::MAX));
            cluster.clock.sleep(Duration::from_secs(1)).await;
        }
        Fault::Wipe | Fault::BrokerWipe => cluster.wipe(victims[0]).await,
    }
}

fn set_links(cluster: &SimCluster, node: NodeId, link: LinkState, direction: LinkDirection) {
    match direction {
        LinkDirection::Outgoing => cluster.set_links_from(node, link),
        LinkDirection::Incoming => cluster.set_links_to(node, link),
        LinkDirection::Both => {
            cluster.set_links_from(node, link);
            cluster.set_links_to(node, link);
        }
        LinkDirection::FromFollowers => {
            let active = cluster.observer().active_controller();
            for other in cluster.topology.brokers.iter().filter(|it| Some(**it) != active) {
                cluster.network.set_link(ip(*other), ip(node), link);
            }
        }
        LinkDirection::With(other) => {
            cluster.network.set_link(ip(node), ip(other), link);
            cluster.network.set_link(ip(other), ip(node), link);
        }
    }
}
