//! What a console tool measures of itself, under the names of KIP-714.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla_base::common::lock;
use ottla_protocol::api::ApiKey;

/// The default measures nothing.
#[derive(Clone, Default)]
pub struct ClientMetrics(Option<Arc<Mutex<Measurements>>>);

/// What has happened since the last push.
#[derive(Default)]
pub struct Measurements {
    pub new_connections: u32,
    pub timings: BTreeMap<Timing, TimingSummary>,
    pub assigned_partitions: Option<usize>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub enum Timing {
    Request { address: String },
    Produce,
    Throttle,
    Queue,
    Fetch,
    Commit,
    Rebalance,
}

#[derive(Default)]
pub struct TimingSummary {
    pub count: u32,
    pub total: Duration,
    pub max: Duration,
}

impl Timing {
    pub fn name(&self) -> &'static str {
        match self {
            Self::Request { .. } => "node.request.latency",
            Self::Produce => "request.latency",
            Self::Throttle => "produce.throttle.time",
            Self::Queue => "record.queue.time",
            Self::Fetch => "fetch.manager.fetch.latency",
            Self::Commit => "coordinator.commit.latency",
            Self::Rebalance => "coordinator.rebalance.latency",
        }
    }
}

impl ClientMetrics {
    pub fn new(is_enabled: bool) -> Self {
        Self(is_enabled.then(Arc::default))
    }

    pub fn is_enabled(&self) -> bool {
        self.0.is_some()
    }

    pub fn update(&self, change: impl FnOnce(&mut Measurements)) {
        if let Some(measurements) = &self.0 {
            change(&mut lock(measurements));
        }
    }

    pub fn record(&self, timing: Timing, duration: Duration) {
        self.update(|it| it.add(timing, duration));
    }

    pub fn record_request(&self, key: i16, address: &str, latency: Duration) {
        self.update(|it| it.add(Timing::Request { address: address.to_owned() }, latency));
        match ApiKey::try_from(key) {
            Ok(ApiKey::Produce) => self.record(Timing::Produce, latency),
            Ok(ApiKey::Fetch) => self.record(Timing::Fetch, latency),
            Ok(ApiKey::OffsetCommit) => self.record(Timing::Commit, latency),
            _ => {}
        }
    }

    pub fn take(&self) -> Measurements {
        self.0.as_ref().map(|it| std::mem::take(&mut *lock(it))).unwrap_or_default()
    }
}

impl Measurements {
    fn add(&mut self, timing: Timing, duration: Duration) {
        let summary = self.timings.entry(timing).or_default();
        summary.count = summary.count.saturating_add(1);
        summary.total += duration;
        summary.max = summary.max.max(duration);
    }
}
