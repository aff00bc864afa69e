//! The faults that hit the disks of all nodes, and so the metadata too.

use super::super::hosts::SimCluster;
use super::super::offsets::{GROUP, commit_offset, fetch_offset};
use super::super::scenarios::SECOND;
use super::super::tiering::points;
use super::super::{LEDGER_TOPIC, RECOVERY_TIME, pick, tiering, topics};
use super::faults::Fault;
use super::plan::Feature;
use super::remains::{Demand, Remains};
use super::run::Run;
use crate::sim::cluster::invariants::Rewind;
use ottla_config::Moment;

impl Run<'_> {
    /// All disks are lost under load, and the restore meets faults of the store and of the nodes.
    pub async fn lose_cluster(&mut self) {
        let ledger = self.keys()[0];
        let mut workload = self.start_workload();
        self.burst().await;
        self.pause(&[2_000, 6_000]).await;
        let group_offset =
            self.cluster.observer().records.committed_end(ledger) + pick(&self.random, &[0, 1_000]);
        commit_offset(&mut self.cluster.insisting_client(), "restored", LEDGER_TOPIC, group_offset)
            .await;
        let committed = self.cluster.observer().records.committed_txn_batches();
        tiering::verify_upload_interval(self.cluster, &self.keys()).await;
        if self.random.below(2) == 0 {
            self.disturb_store(Fault::StoreErrors);
            self.pause(&[0, 4_000]).await;
        }
        workload.abort();
        let generation = tiering::lose_all_disks(self.cluster).await;
        self.set_usual_speed();
        let interruption_count = self.random.below(3);
        let is_disturbed = interruption_count > 0 || self.store_calm_at > self.cluster.clock.now();
        for _ in 0..interruption_count {
            self.cluster.start_all().await;
            self.pause(&[300, 3_000]).await;
            self.cluster.cut_power(&[pick(&self.random, &self.cluster.topology.nodes())]).await;
        }
        self.cluster.start_all().await;
        let is_restored = |it: &SimCluster| it.image().remote().generation > generation;
        self.cluster.wait_until(6 * RECOVERY_TIME, "the metadata is restored", is_restored).await;
        for _ in 0..self.random.below(3) {
            self.ambush(&["roll", "skip of evicted records"]).await;
        }
        self.settle().await;
        if is_disturbed {
            self.cluster.clock.sleep_until(self.store_calm_at).await;
            tiering::delete_probes(self.cluster);
        }
        if self.plan.has(Feature::TopicChurn) {
            tiering::delete_unknown_folders(self.cluster);
        }
        self.cluster.observer().records.verify_restored(&committed);
        tiering::repeat_commits(self.cluster).await;
        let end = tiering::restored_end(self.cluster, LEDGER_TOPIC).unwrap_or(0);
        let mut client = self.cluster.insisting_client();
        assert_eq!(
            fetch_offset(&mut client, "restored").await,
            Some(group_offset.min(end)),
            "a restored group's offset"
        );
        assert!(
            fetch_offset(&mut client, GROUP).await <= Some(end),
            "a group is beyond the restored end"
        );
        self.forget_expectations().await;
    }

    /// Otherwise a time does not name one state.
    pub fn has_true_clocks(&self) -> bool {
        !self.injected.contains(&Fault::ClockStep)
    }

    /// Ends a run. The operator deletes records and a topic, and new nodes restore any earlier time.
    pub async fn undo_mistakes(&mut self) {
        let has_other_state =
            [Feature::TestCalls, Feature::Mirror].iter().any(|it| self.plan.has(*it));
        if !self.plan.has_long_points()
            || !self.has_true_clocks()
            || has_other_state
            || self.random.below(2) == 0
        {
            return;
        }
        let (keys, owner) = (self.keys(), points::owner(self.cluster).await);
        // Earlier metadata may lack the topics.
        let start_ms = points::first_time_with(self.cluster, &keys).await;
        let span_ms = (owner.written_ms - start_ms).max(0) as u64;
        let time_ms = start_ms + self.random.below(span_ms + 1) as i64;
        let moment = Moment::Time(time_ms);
        tracing::info!(%moment, "undo mistakes");
        let states = points::states_at(self.cluster, &keys, moment);
        points::make_mistakes(self.cluster, &keys).await;
        self.cluster.kill(&self.cluster.topology.nodes()).await;
        let mut new = points::successor(self.cluster, moment).await;
        for _ in 0..self.random.below(3) {
            new.start_all().await;
            self.pause(&[100, 1_000]).await;
            new.cut_power(&[pick(&self.random, &new.topology.nodes())]).await;
        }
        points::verify_states(&mut new, &keys, &states).await;
        new.kill(&new.topology.nodes()).await;
    }

    pub async fn put_old_disks_back(&mut self) {
        let mut workload = self.start_workload();
        let mut nodes = self.cluster.topology.nodes();
        nodes.sort_by_cached_key(|_| self.random.next_u64());
        let mut backups = Vec::new();
        for node in &nodes {
            if self.random.below(3) == 0 {
                self.cluster.stop(&[*node]).await;
            }
            backups.push(self.cluster.back_up(*node));
            self.recover().await;
            topics::create_unmodelled(&mut self.cluster.insisting_client(), "later", 1, &[]).await;
            self.pause(&[500, 3_000]).await;
        }
        self.end(&nodes).await;
        workload.abort();
        for (node, backup) in nodes.iter().zip(&backups) {
            self.cluster.restore(*node, backup).await;
        }
        self.go_back_in_time().await;
    }

    pub async fn wipe_most(&mut self) {
        let survivor = pick(&self.random, &self.cluster.topology.controllers);
        let mut victims = self.cluster.topology.nodes();
        victims.retain(|node| *node != survivor);
        self.cluster.kill(&victims).await;
        for node in victims {
            self.cluster.wipe(node).await;
        }
        self.go_back_in_time().await;
    }

    async fn go_back_in_time(&mut self) {
        let remains = Remains::find(self.cluster, &self.keys());
        self.cluster.excuse_rewind(Rewind::Metadata);
        self.restart(Demand::ServedOrKeptAside).await;
        remains.verify(self.cluster, Demand::ServedOrKeptAside);
        self.forget_expectations().await;
    }

    /// Together the nodes found another cluster on their empty directories.
    pub async fn unmount_all(&mut self) {
        let nodes = self.cluster.topology.nodes();
        self.end(&nodes).await;
        let mut volumes = Vec::new();
        for node in &nodes {
            self.cluster.set_stranger(*node, true);
            volumes.push(self.cluster.unmount(*node).await);
        }
        self.cluster.start_all().await;
        self.pause(&[300, 3_000, 8_000]).await;
        let is_rolling = self.random.below(2) == 0;
        for (node, volume) in nodes.into_iter().zip(volumes) {
            self.end(&[node]).await;
            self.cluster.mount(node, volume).await;
            self.cluster.set_stranger(node, false);
            if is_rolling {
                self.cluster.start(node).await;
                self.cluster.clock.sleep(SECOND).await;
            }
        }
        self.restart(Demand::Served).await;
    }
}
