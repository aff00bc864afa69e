//! Tells the active controller which of this broker's disks do not work and which leaders it cannot
//! reach, and learns the other brokers' clocks in return. `controller/health.rs` has the rules.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;

use super::disk_survey::DiskSurveyor;
use super::{BrokerLifecycle, ReplicaFetchers};
use ottla_base::common::{BrokerId, lock};
use ottla_base::env::{Env, Instant};
use ottla_config::BrokerConfig;
use ottla_controller::{DiskReport, ReportHealthParams, ReportHealthResult};
use ottla_metadata::Publisher;
use ottla_replica::{DirectoryState, Replicas};

const INTERVAL_MAX: Duration = Duration::from_secs(1);
/// The interval while a handover is likely or open, since writes wait for it.
const INTERVAL_MIN: Duration = Duration::from_millis(200);
/// A cut is known after four intervals, and that must be before the leader shrinks its ISR.
const INTERVALS_PER_LAG_LIMIT: u32 = 8;
const DISK_INTERVAL: Duration = Duration::from_secs(3);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// No election of a controller takes this long.
const SILENCE_MAX: Duration = Duration::from_secs(10);

pub struct HealthReporter {
    lifecycle: Arc<BrokerLifecycle>,
    replicas: Arc<Replicas>,
    fetchers: Arc<ReplicaFetchers>,
    committed_metadata: Arc<Publisher>,
    unreachable_brokers: Mutex<Vec<BrokerId>>,
    unreachable_from: Mutex<Vec<BrokerId>>,
    /// Since when no controller has answered a report.
    unanswered_since: Mutex<Option<Instant>>,
    /// A measurement that the next report takes along.
    disks: Mutex<Option<DiskReport>>,
}

impl HealthReporter {
    pub fn new(
        lifecycle: &Arc<BrokerLifecycle>,
        replicas: &Arc<Replicas>,
        fetchers: &Arc<ReplicaFetchers>,
        committed_metadata: &Arc<Publisher>,
    ) -> Arc<Self> {
        lifecycle.controller.stall().replicas.get_or_init(|| Arc::downgrade(replicas));
        Arc::new(Self {
            lifecycle: lifecycle.clone(),
            replicas: replicas.clone(),
            fetchers: fetchers.clone(),
            committed_metadata: committed_metadata.clone(),
            unreachable_brokers: Mutex::default(),
            unreachable_from: Mutex::default(),
            unanswered_since: Mutex::default(),
            disks: Mutex::default(),
        })
    }

    /// The number of brokers that cannot reach this one.
    pub fn unreachable_from_count(&self) -> usize {
        lock(&self.unreachable_from).len()
    }

    /// The leaders that this broker cannot reach, once no controller has told it for long what came of that.
    pub fn lost_leaders(&self) -> Vec<BrokerId> {
        let now = self.lifecycle.controller.clock().now();
        match lock(&self.unanswered_since).is_some_and(|since| since + SILENCE_MAX <= now) {
            true => lock(&self.unreachable_brokers).clone(),
            false => Vec::new(),
        }
    }

    pub fn has_working_dir(&self) -> bool {
        self.replicas.log_dirs.has_working_dir()
    }

    /// One sentence for each trouble of this broker.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = self.replicas.log_dirs.warnings();
        warnings.extend(
            lock(&self.unreachable_from)
                .iter()
                .map(|id| format!("broker {id} cannot reach this broker")),
        );
        warnings.extend(
            lock(&self.unreachable_brokers)
                .iter()
                .map(|id| format!("this broker cannot reach broker {id}")),
        );
        let (image, id) = (self.committed_metadata.image(), self.lifecycle.id);
        warnings.extend(
            image
                .node_marks()
                .is_in_maintenance(id)
                .then(|| "this node is in maintenance".to_owned()),
        );
        warnings
            .extend(image.node_marks().is_retired(id).then(|| "this node is retired".to_owned()));
        warnings
    }

    /// Reports until the broker shuts down. It has no timer before there is replication, and belongs
    /// on the control runtime. `lag_max` is `replica.lag.time.max.ms`.
    pub async fn run(
        self: Arc<Self>,
        lag_max: Duration,
        env: Env,
        config: Arc<ArcSwap<BrokerConfig>>,
    ) {
        let mut committed = self.committed_metadata.applied_offset();
        while !self.committed_metadata.image().has_replication()
            && committed.changed().await.is_ok()
        {}
        if self.committed_metadata.image().node_marks().is_marked(self.lifecycle.id) {
            tracing::warn!("this node is retired or in maintenance; see `ottla tools maintenance`");
        }
        let interval = (lag_max / INTERVALS_PER_LAG_LIMIT).clamp(INTERVAL_MIN, INTERVAL_MAX);
        tokio::select! {
            biased;
            () = self.send_reports(interval) => {}
            () = self.watch_leaders(interval) => {}
            () = self.watch_disks(&env, &config) => {}
        }
    }

    async fn watch_disks(&self, env: &Env, config: &ArcSwap<BrokerConfig>) {
        let surveyor = Arc::new(Mutex::new(DiskSurveyor::new(self.lifecycle.id, &self.replicas)));
        loop {
            let config = config.load_full();
            if config.replication.balancer_enable {
                let (surveyor, image) = (surveyor.clone(), self.committed_metadata.image());
                let survey = move || lock(&surveyor).survey(&image, &config.replication);
                let report = env.tasks.spawn_blocking(survey).await;
                *lock(&self.disks) = report.ok();
            } else {
                self.replicas.log_dirs.direct_moves_to(&[]);
            }
            env.clock.sleep(DISK_INTERVAL).await;
        }
    }

    async fn watch_leaders(&self, interval: Duration) {
        let clock = self.lifecycle.controller.clock();
        loop {
            let next_round = clock.deadline_in(interval);
            let known = lock(&self.unreachable_brokers).clone();
            *lock(&self.unreachable_brokers) =
                self.fetchers.find_unreachable(&known, interval).await;
            clock.sleep_until(next_round).await;
        }
    }

    async fn send_reports(&self, interval: Duration) {
        let (controller, log_dirs) = (&self.lifecycle.controller, &self.replicas.log_dirs);
        let clock = controller.clock();
        while self.lifecycle.is_running() {
            let report = self.report();
            controller.set_local_disk_suspect(!report.stalled_dirs.is_empty());
            // The heartbeats log it if the controller does not answer.
            let result = controller.submit(report, clock.deadline_in(REQUEST_TIMEOUT)).await;
            let since = lock(&self.unanswered_since).unwrap_or(clock.now());
            *lock(&self.unanswered_since) = result.is_err().then_some(since);
            let is_handover_open = result.as_ref().is_ok_and(|it| it.is_handover_open);
            result.into_iter().for_each(|result| self.apply(result));
            let is_urgent = is_handover_open || log_dirs.has_slow_dir();
            clock.sleep(if is_urgent { INTERVAL_MIN } else { interval }).await;
        }
    }

    fn report(&self) -> ReportHealthParams {
        let mut report = ReportHealthParams {
            broker: self.lifecycle.id,
            broker_epoch: self.lifecycle.epoch(),
            wall_ms: self.lifecycle.controller.clock().wall_ms(),
            committed_offset: self.committed_metadata.image().end_offset,
            stalled_dirs: Vec::new(),
            unreadable_dirs: Vec::new(),
            proven_dirs: Vec::new(),
            unreachable_brokers: lock(&self.unreachable_brokers).clone(),
            disks: lock(&self.disks).take().map(Arc::new),
        };
        for (id, state) in self.replicas.log_dirs.states() {
            match state {
                DirectoryState::Stalled => report.stalled_dirs.push(id),
                DirectoryState::Unreadable(_) => report.unreadable_dirs.push(id),
                DirectoryState::Proven => report.proven_dirs.push(id),
                DirectoryState::Online | DirectoryState::Offline => {}
            }
        }
        report
    }

    fn apply(&self, result: ReportHealthResult) {
        if result.is_handover_open {
            self.replicas.log_dirs.start_probes();
        }
        if result.is_handover_open && result.is_fenced {
            self.lifecycle.send_heartbeat_now();
        }
        for (broker, wall_ms) in result.clocks {
            self.replicas.clocks.record(broker, wall_ms);
        }
        let mut unreachable_from = lock(&self.unreachable_from);
        for broker in result.unreachable_from.iter().filter(|id| !unreachable_from.contains(id)) {
            tracing::warn!(
                broker = broker.0,
                "another broker cannot reach this one; where no follower can, another takes over"
            );
        }
        *unreachable_from = result.unreachable_from;
    }
}
