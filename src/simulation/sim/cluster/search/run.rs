//! The one driver. In each round the plan's clients work through a series of faults. Then the cluster
//! must recover and must have kept everything, and an interlude may follow.

use std::collections::BTreeSet;
use std::time::Duration;

use super::super::control::TestCalls;
use super::super::hosts::SimCluster;
use super::super::mirror::Mirror;
use super::super::model::PartitionKey;
use super::super::registry::Registry;
use super::super::shares::Queue;
use super::super::workload::{Consumer, Workload, wait_for_orphans};
use super::super::{balancer, operator, pick, tiering, topics};
use super::administration;
use super::faults::Fault;
use super::plan::{Feature, Plan, TIERED_TOPIC, TopicPlan};
use ottla_base::env::{Instant, Random};

pub struct Run<'a> {
    pub cluster: &'a mut SimCluster,
    pub plan: &'a Plan,
    pub random: Random,
    pub injected: BTreeSet<Fault>,
    /// When the last call that met a fault of the store has landed.
    pub store_calm_at: Instant,
    pub link_delay_max: Duration,
    /// Unless it is zero, the leaders send ahead of their followers' requests.
    pub round_trip: Duration,
    /// The lines of the log on which the operator has acted.
    pub followed_advice: BTreeSet<String>,
    /// The partitions from which a fault has removed a `partition.metadata`.
    pub stateless_logs: BTreeSet<String>,
    mirror: Option<Mirror>,
    registry: Registry,
    test_calls: TestCalls,
}

#[derive(Debug, PartialEq, Eq)]
pub struct RunResult {
    /// The digests of all traffic and of all disk operations.
    trace: (u64, u64),
    pub injected: BTreeSet<Fault>,
}

/// Panics if the cluster violates an invariant or the model.
pub fn run_plan(seed: u64, plan: &Plan) -> RunResult {
    SimCluster::run(!seed, plan.topology.clone(), async |cluster| {
        let mut run = Run::new(cluster, plan);
        Box::pin(run.found_cluster()).await;
        for round in 0..plan.round_count {
            Box::pin(run.run_round()).await;
            // A node may be ready before its controller has tried the bucket, so this round may interrupt that.
            if round == 0 {
                tiering::delete_probes(run.cluster);
            }
            Box::pin(run.run_interlude()).await;
            // Older metadata gives producer ids and epochs out again, so producers would be confused with earlier ones.
            if run.injected.contains(&Fault::OldDisks) || run.injected.contains(&Fault::WipeOfMost)
            {
                break;
            }
        }
        Box::pin(run.verify_end()).await;
        Box::pin(run.undo_mistakes()).await;
        RunResult { trace: run.cluster.trace(), injected: run.injected }
    })
}

impl<'a> Run<'a> {
    pub fn new(cluster: &'a mut SimCluster, plan: &'a Plan) -> Self {
        let random = cluster.random.clone();
        Self {
            cluster,
            plan,
            link_delay_max: Duration::from_millis(pick(&random, &[0, 1, 1, 5])),
            round_trip: Duration::from_millis(pick(&random, &[0, 2, 10])),
            random,
            injected: BTreeSet::new(),
            store_calm_at: Instant::default(),
            followed_advice: BTreeSet::new(),
            stateless_logs: BTreeSet::new(),
            mirror: plan.has(Feature::Mirror).then(|| Mirror::new(plan.has(Feature::Tiering))),
            registry: Registry::default(),
            test_calls: TestCalls::default(),
        }
    }

    /// The partitions of the plan's topics.
    pub fn keys(&self) -> Vec<PartitionKey> {
        let observer = self.cluster.observer();
        self.plan.topics.iter().flat_map(|topic| observer.records.keys_of(topic.name)).collect()
    }

    pub fn pick_any<T>(&self, choices: Vec<T>) -> Option<T> {
        let index = self.random.below(choices.len().max(1) as u64);
        choices.into_iter().nth(index as usize)
    }

    /// Sleeps for up to one of `limits_ms`.
    pub async fn pause(&self, limits_ms: &[u64]) {
        let limit_ms = pick(&self.random, limits_ms);
        self.cluster.clock.sleep(Duration::from_millis(self.random.below(limit_ms + 1))).await;
    }

    /// Has the producers send a burst, and returns while that is under way.
    pub async fn burst(&self) {
        self.cluster.model().burst.notify_waiters();
        self.pause(&[2, 10]).await;
    }

    /// Call this before a fault that may change an ISR.
    pub fn expect_failovers(&self) {
        self.cluster.observer().records.iter_mut().for_each(|it| it.has_failovers = true);
    }

    async fn found_cluster(&mut self) {
        use Fault::*;
        let disk_faults = [
            HungDisk,
            HungSyncs,
            ReadErrors,
            FullDisk,
            Wipe,
            OldDisk,
            Unmount,
            FlippedByte,
            BadBlock,
            RemovedFiles,
            ShortenedLog,
        ];
        self.cluster.expects_storage_errors =
            disk_faults.iter().any(|it| self.plan.faults.contains_key(it));
        if self.plan.has_bucket() {
            tiering::add_store(self.cluster);
        }
        self.set_usual_speed();
        if self.plan.has(Feature::TestCalls) {
            self.cluster.start_under_test().await;
        } else if self.plan.has(Feature::Balancer) {
            // The last broker joins when the others have all replicas.
            let newcomer = self.cluster.topology.brokers.pop();
            self.recover().await;
            self.create_topics().await;
            self.cluster.topology.brokers.extend(newcomer);
        } else if self.random.below(4) == 0 {
            self.cluster.start_all().await;
            self.pause(&[20, 500]).await;
            self.inject(pick(&self.random, &[Kill, PowerLoss, Pause, Links])).await;
            self.settle().await;
        }
        self.recover().await;
        self.create_topics().await;
    }

    async fn create_topics(&mut self) {
        for TopicPlan { name, partition_count, configs } in &self.plan.topics {
            topics::create_unmodelled(
                &mut self.cluster.insisting_client(),
                name,
                *partition_count,
                configs,
            )
            .await;
        }
    }

    pub fn start_workload(&self) -> Workload {
        self.cluster.observer().records.renew_expectations();
        let topics = Vec::from_iter(self.plan.topics.iter().map(|topic| topic.name));
        Workload::start_on(self.cluster, &topics, &self.plan.clients)
    }

    async fn inject_any(&mut self, is_wanted: fn(Fault) -> bool) -> Option<Fault> {
        let faults = self.plan.faults.iter().filter(|it| is_wanted(*it.0));
        let lots = faults.flat_map(|(fault, weight)| (0..*weight).map(|_| *fault));
        let fault = self.pick_any(lots.collect())?;
        tracing::info!(?fault);
        Box::pin(self.inject(fault)).await?;
        self.injected.insert(fault);
        Some(fault)
    }

    async fn run_round(&mut self) {
        tracing::info!("round");
        let workload = self.start_workload();
        let mut queue = None;
        if self.plan.has(Feature::ShareGroup) {
            queue = Some(Queue::start(self.cluster).await);
        }
        if self.plan.has(Feature::Registry) {
            self.registry.start(self.cluster);
        }
        if let Some(mirror) = &mut self.mirror {
            mirror.start(self.cluster).await;
        }
        let tasks = self.cluster.client_env.tasks.clone();
        let operate = |feature: &Feature| {
            tasks.spawn_data(administration::run(self.cluster.client(), *feature))
        };
        let operators = Vec::from_iter(self.plan.features.iter().map(operate));
        for _ in 0..3 + self.random.below(8) {
            self.pause(&[20, 300, 1_500]).await;
            self.inject_any(|fault| !fault.is_interlude()).await;
        }
        self.recover().await;
        self.cluster.model().is_workload_over = true;
        for operator in operators {
            operator.await.expect("finished");
        }
        self.cluster.clock.sleep_until(self.store_calm_at).await;
        self.settle().await;
        tracing::info!("verify");
        workload.verify(self.cluster).await;
        if let Some(queue) = queue {
            queue.verify(self.cluster).await;
        }
        if self.plan.has(Feature::Registry) {
            self.registry.verify(self.cluster).await;
        }
        if let Some(mirror) = self.mirror.take() {
            self.mirror = mirror.verify(self.cluster).await;
        }
        if self.plan.has(Feature::TieringSwitch) {
            tiering::set_tiering(&mut self.cluster.insisting_client(), TIERED_TOPIC, "true").await;
        }
        self.test_calls.verify(self.cluster).await;
        self.cluster.verify_recovery().await;
        if self.plan.has_bucket() {
            tiering::wait_for_uploads(self.cluster, &self.keys()).await;
            self.cluster.observer().records.iter_mut().for_each(|it| it.may_leave_bucket = false);
            if self.has_true_clocks() {
                self.cluster.observer().records.check_points(&self.random);
            }
        }
        self.cluster.observer().records.check_whole_logs();
    }

    async fn run_interlude(&mut self) {
        if self.random.below(2) == 0 {
            self.inject_any(Fault::is_interlude).await;
            self.settle().await;
        }
        if self.plan.has(Feature::TestCalls) {
            if self.plan.has(Feature::Balancer) {
                self.verify_balance().await;
            }
            self.test_calls.run(self.cluster).await;
            self.forget_expectations().await;
            // A fault strikes at once, before any checkpoint or flush could hide what a call has left.
            let fault = self.inject_any(|fault| fault <= Fault::PowerLoss).await;
            self.settle().await;
            self.test_calls.verify(self.cluster).await;
            // The next round knows nothing of the markers that this fault has taken.
            if fault == Some(Fault::PowerLoss) {
                self.abort_transactions().await;
            }
        }
    }

    /// The cluster has gone back in time, so the applications begin anew.
    pub async fn forget_expectations(&mut self) {
        self.mirror = None;
        self.registry = Registry::default();
        self.cluster.model().topics = Default::default();
        self.cluster.model().producer_ids.clear();
        self.create_topics().await;
        self.abort_transactions().await;
        self.cluster.observer().records.renew_expectations();
    }

    async fn abort_transactions(&self) {
        let keys = self.cluster.observer().records.keys();
        for key in keys {
            operator::abort_transactions(&mut self.cluster.insisting_client(), key, &|_| true)
                .await;
        }
    }

    async fn verify_balance(&self) {
        // A directory that could not create a log takes none for a minute.
        if self.injected.contains(&Fault::FullDisk) {
            self.cluster.clock.sleep(Duration::from_secs(60)).await;
        }
        balancer::verify_balance(self.cluster).await;
    }

    async fn verify_end(&mut self) {
        tracing::info!("end");
        if self.plan.has(Feature::Balancer) {
            self.verify_balance().await;
        }
        let has_sweep = self.plan.has_bucket()
            && self.random.below(4) == 0
            && !self.plan.has_long_points()
            && self.has_true_clocks();
        if has_sweep {
            // What has landed after the last sweep waits a day, or for a leader's first upload.
            self.cluster.clock.sleep_until(self.store_calm_at).await;
            self.cluster.stop(&self.cluster.topology.nodes()).await;
            tiering::forget_generations(self.cluster);
            self.recover().await;
        }
        let mut client = self.cluster.client();
        for key in self.keys() {
            // A fault after the last round may have taken a marker.
            wait_for_orphans(self.cluster, key).await;
            client.insist();
            topics::write_values(&mut client, key.topic_id, key.index).await;
            let replicas = self.cluster.observer().records[key].registration.replicas.clone();
            for id in replicas {
                Consumer::new(&mut client, key, Some(id.0)).verify_log().await;
            }
        }
        if has_sweep {
            tiering::wait_for_sweep(self.cluster, &self.keys()).await;
        }
        self.cluster.observer().records.check_whole_logs();
    }
}
