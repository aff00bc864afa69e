//! Long outages and a slow world. Once a majority is sound, the cluster must serve within a bound.

use std::time::Duration;

use super::super::client::ClusterClient;
use super::super::findings::report;
use super::super::hosts::SimCluster;
use super::super::model::PartitionKey;
use super::super::scenarios::SECOND;
use super::super::topology::{NodeId, ip};
use super::super::{RECOVERY_TIME, balancer, operator, pick, topics};
use super::faults::Fault;
use super::plan::Feature;
use super::run::Run;
use ottla_base::common::BrokerId;
use ottla_base::env::{Instant, LinkState};

/// How long a failover may take in a slow world.
const SLOW_RECOVERY_TIME: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy)]
enum Slowness {
    Syncs(Duration),
    Lookups(Duration),
    Links(Duration),
    RoundTrips(Duration),
}

/// Also holds if the client's brokers have too few replicas of the partition.
async fn is_writable_by(mut client: ClusterClient, key: PartitionKey, deadline: Instant) -> bool {
    let can_serve = |client: &ClusterClient| {
        let partition = &client.observer.lock().records[key];
        let registration = &partition.registration;
        let stays = |id: &&BrokerId| {
            client.brokers.contains(&id.0) && !registration.adding_replicas.contains(id)
        };
        registration.replicas.iter().filter(stays).count() >= partition.min_isr()
    };
    while can_serve(&client)
        && topics::write_values(&mut client, key.topic_id, key.index).await.is_none()
    {
        if client.env.clock.now() > deadline {
            return false;
        }
    }
    true
}

impl Run<'_> {
    /// A node without which the quorum has a majority.
    pub fn pick_spare(&self, mut nodes: Vec<NodeId>) -> Option<NodeId> {
        nodes.retain(|node| self.cluster.topology.controllers != [*node]);
        self.pick_any(nodes)
    }

    /// Says what the cluster does not do within `limit`, although it can do that without `absent`.
    pub async fn find_refusal(&self, absent: &[NodeId], limit: Duration) -> Option<String> {
        let cluster = &*self.cluster;
        let deadline = cluster.clock.deadline_in(limit);
        if !cluster.holds_within(limit, |it| it.observer().active_controller().is_some()).await {
            return Some(format!("no controller is active after {limit:?}"));
        }
        // Each partition has the whole time, so each gets a producer of its own.
        let probes = Vec::from_iter(self.keys().into_iter().map(|key| {
            let mut client = cluster.client();
            client.brokers.retain(|node| !absent.contains(node));
            client.request_timeout = limit / 6;
            (key, cluster.client_env.tasks.spawn_data(is_writable_by(client, key, deadline)))
        }));
        for (key, probe) in probes {
            if !probe.await.expect("finished") {
                let partition = &cluster.observer().records[key];
                return Some(format!("a partition takes no writes after {limit:?}\n{partition}"));
            }
        }
        None
    }

    pub async fn lose_minority(&mut self) -> Option<()> {
        let victim = self.pick_spare(self.cluster.topology.nodes())?;
        self.settle().await;
        self.expect_failovers();
        self.burst().await;
        tracing::info!(victim);
        match self.random.below(3) {
            0 => self.cluster.kill(&[victim]).await,
            1 => self.cluster.set_paused(&[victim], true),
            _ => self.cluster.network.set_unplugged(ip(victim), true),
        }
        if let Some(refusal) = self.find_refusal(&[victim], self.recovery_time()).await {
            report(format!("without node {victim}, {refusal}"));
        }
        if !self.plan.has(Feature::Reassignments) && !self.injected.contains(&Fault::FullDisk) {
            if self.plan.has(Feature::Balancer) {
                balancer::verify_replacement(self.cluster, victim).await;
            } else {
                self.replace_by_hand(victim).await;
            }
        }
        // This is long enough for a tombstone to be written, to expire and to be removed.
        self.pause(&[0, 10_000]).await;
        self.cluster.network.set_unplugged(ip(victim), false);
        self.cluster.heal().await;
        Some(())
    }

    /// Asserts that an operator can move the replicas of the plan's topics off a broker that is away.
    async fn replace_by_hand(&self, victim: NodeId) {
        let mut client = self.cluster.client();
        client.brokers.retain(|it| *it != victim);
        for key in self.keys() {
            let replicas_now = |it: &SimCluster| {
                Vec::from_iter(
                    it.observer().records[key].registration.replicas.iter().map(|id| id.0),
                )
            };
            let replicas = replicas_now(self.cluster);
            let Some(&spare) = client.brokers.iter().find(|it| !replicas.contains(it)) else {
                continue;
            };
            if replicas.len() == 1 || !replicas.contains(&victim) {
                continue;
            }
            let target = replicas
                .iter()
                .map(|id| if *id == victim { spare } else { *id })
                .map(Into::into)
                .collect();
            let topic = self.topic_name(key).expect("a topic of the plan");
            client.insist_until(self.cluster.clock.deadline_in(self.recovery_time()));
            operator::reassign(&mut client, topic, key.index, Some(target)).await;
            let is_moved = |it: &SimCluster| !replicas_now(it).contains(&victim);
            self.cluster
                .wait_until(3 * RECOVERY_TIME, "a replica leaves a dead broker", is_moved)
                .await;
        }
    }

    /// A broker falls behind, and the others that have its partitions fail.
    pub async fn elect_uncleanly(&mut self) -> Option<()> {
        self.recover().await;
        let key = self.pick_partition()?;
        let registration = self.cluster.observer().records[key].registration.clone();
        let mut others = Vec::from_iter(registration.replicas.iter().map(|id| id.0));
        let heir = others.remove(self.random.below(others.len() as u64) as usize);
        let controllers = &self.cluster.topology.controllers;
        if 2 * others.iter().filter(|it| controllers.contains(it)).count() > controllers.len()
            || *controllers == [heir]
        {
            return None;
        }
        tracing::info!(heir, ?others);
        self.expect_failovers();
        let splits_txn = self.random.below(2) == 0 && self.wait_for_sealed_txn(key).await;
        match self.random.below(8) {
            _ if splits_txn => self.cluster.kill(&[heir]).await,
            0 if !controllers.contains(&heir) => self.cluster.wipe(heir).await,
            1 => self.cluster.cut_power(&[heir]).await,
            _ => self.cluster.stop(&[heir]).await,
        }
        let is_copying = !splits_txn && self.random.below(2) == 0;
        if is_copying {
            self.burst().await;
            self.cluster.clock.sleep(2 * SECOND).await;
        }
        if self.plan.has_bucket() && self.random.below(4) > 0 {
            self.disturb_store(Fault::StoreOutage);
        }
        if splits_txn {
            let stable_offset =
                |it: &SimCluster| it.observer().records[key].history.stable_offset();
            let before = stable_offset(self.cluster);
            self.cluster.holds_within(2 * SECOND, |it| stable_offset(it) > before).await;
        }
        let burst_counts = if is_copying { [3, 6] } else { [0, usize::from(!splits_txn)] };
        for _ in 0..pick(&self.random, &burst_counts) {
            self.burst().await;
            self.pause(&[1_000]).await;
        }
        self.wait_for_pass().await;
        if is_copying {
            self.begin_catching_up(heir, key).await;
        }
        match self.random.below(4) {
            0 => self.cluster.set_paused(&others, true),
            _ => self.cluster.kill(&others).await,
        }
        self.cluster.start(heir).await;
        let deadline = self.cluster.clock.deadline_in(self.recovery_time());
        while self.cluster.observer().records[key].leader() != Some(heir)
            && self.cluster.clock.now() < deadline
        {
            self.cluster.clock.sleep(SECOND / 2).await;
            self.request_elections(self.keys()).await;
        }
        self.burst().await;
        self.pause(&[100, 2_000]).await;
        if self.random.below(2) == 0 {
            self.ambush(&["cut of committed records"]).await;
        }
        self.recover().await;
        Some(())
    }

    /// Waits for an open transaction that a cleaner can reach as soon as it ends. Returns whether one came.
    async fn wait_for_sealed_txn(&self, key: PartitionKey) -> bool {
        let has_one = |cluster: &SimCluster| {
            let records = &cluster.observer().records;
            let leader = records[key].leader().and_then(|node| records.replica(node, key));
            let sealed_end = leader.and_then(|it| it.peek_log(|log| log.active_base_offset()));
            let first = records[key].history.open_txns().next();
            first.is_some_and(|it| Some(it.batch.header.base_offset) < sealed_end)
        };
        self.cluster.holds_within(3 * SECOND, has_one).await
    }

    /// Gives a cleaner the time to rely on what is about to be lost.
    pub async fn wait_for_pass(&self) {
        let pass = self.cluster.observer().await_branch(&["pass"]);
        let clock = &self.cluster.clock;
        clock.timeout_at(clock.deadline_in(2 * SECOND), pass).await;
        self.pause(&[100]).await;
    }

    /// Starts `node` behind slow links, and returns when it has fetched its first records.
    async fn begin_catching_up(&mut self, node: NodeId, key: PartitionKey) {
        let held_end =
            |it: &SimCluster| it.observer().records[key].replicas.get(&node).map(|it| it.held_end);
        let before = held_end(self.cluster);
        self.cluster.set_links_from(node, LinkState::Slow(SECOND / 10));
        self.cluster.start(node).await;
        self.cluster.holds_within(2 * SECOND, |it| held_end(it) > before).await;
        self.pause(&[0, 300]).await;
    }

    /// Sets the durations that the world has between its faults.
    pub fn set_usual_speed(&self) {
        let unit = Duration::from_millis(self.plan.has(Feature::SlowWorld).into());
        self.set_speed(Slowness::Syncs(2 * unit));
        self.set_speed(Slowness::Lookups(40 * unit));
        self.set_speed(Slowness::RoundTrips(self.round_trip));
        self.set_speed(Slowness::Links(self.link_delay_max + 15 * unit));
    }

    fn set_speed(&self, slowness: Slowness) {
        let cluster = &*self.cluster;
        match slowness {
            Slowness::Syncs(time) => cluster
                .topology
                .nodes()
                .iter()
                .for_each(|it| cluster.disk(*it).set_sync_duration(time)),
            Slowness::Lookups(time) => cluster.network.set_lookup_duration(time),
            Slowness::Links(time) => cluster.network.set_delay_max(time),
            Slowness::RoundTrips(time) => cluster.network.set_round_trip(time),
        }
    }

    /// The active controller's node crashes while one thing is slow everywhere.
    pub async fn slow_down(&mut self, fault: Fault) {
        self.settle().await;
        self.expect_failovers();
        let time = |choices_ms: &[u64]| Duration::from_millis(pick(&self.random, choices_ms));
        let replication = &self.cluster.topology.replication;
        let slowness = match fault {
            // Simulated files are synced one by one, so a flush of a few rolled logs takes a dozen syncs.
            // They must fit into the plan's short `replica.lag.time.max.ms`.
            Fault::SlowSyncs if replication.flushes_every_append => {
                Slowness::Syncs(time(&[20, 50, 500, 1_000]).min(replication.lag_max / 16))
            }
            Fault::SlowSyncs => Slowness::Syncs(time(&[20, 50, 500, 1_000])),
            Fault::SlowLookups => Slowness::Lookups(time(&[50, 100, 700, 5_000])),
            _ if self.random.below(2) == 0 => Slowness::RoundTrips(time(&[100, 300])),
            _ => Slowness::Links(time(&[20, 50, 150])),
        };
        tracing::info!(?slowness);
        let victims = Vec::from_iter(self.pick_spare(vec![self.cluster.active_controller()]));
        self.set_speed(slowness);
        self.cluster.kill(&victims).await;
        if let Some(refusal) = self.find_refusal(&victims, SLOW_RECOVERY_TIME).await {
            report(format!("with {slowness:?}, {refusal}"));
        }
        self.set_usual_speed();
        // A call that has begun takes its whole time.
        self.cluster.clock.sleep(RECOVERY_TIME).await;
        if let Slowness::Syncs(_) = slowness {
            // So does each sync of a job that has begun.
            self.cluster.start_all().await;
            let rest = self.cluster.scheduler.longest_block();
            tracing::info!(?rest, "slow jobs");
            self.cluster.clock.sleep(rest).await;
        }
    }
}
