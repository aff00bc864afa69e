//! What all share partitions of a broker have in common, and what they need of the layers above.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Waker};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Semaphore, watch};

use super::persister::SharePersister;
use crate::fetch::ReplicaReader;
use ottla_base::common::lock;
use ottla_base::env::{Env, Headroom, Instant};
use ottla_base::telemetry::Metrics;
use ottla_config::ShareSettings;

/// How many batches of dead letters are in memory at once.
const DEAD_LETTER_BATCHES_MAX: usize = 2;
const WARNING_INTERVAL: Duration = Duration::from_secs(30);
const WARNED_GROUPS_MAX: usize = 50;

/// Its error tells the operator what to do.
pub type DeadLetterFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, String>> + Send + 'a>>;

/// The broker around the share partitions.
pub trait ShareHost: Send + Sync + 'static {
    fn persister(&self) -> &dyn SharePersister;

    fn reader(&self) -> &ReplicaReader;

    fn headroom(&self) -> &Headroom;

    /// Whether the cluster has other brokers, which could lead a partition before or after this one.
    fn has_peers(&self) -> bool;

    fn share_settings(&self, group_id: &Arc<str>) -> ShareSettings;

    /// Checks or creates the topic, and returns the size of the largest batch that it takes.
    fn prepare_dead_letter_topic<'a>(&'a self, topic: &'a str) -> DeadLetterFuture<'a, usize>;

    /// Produces the dead letters of the partition `source`, with acks=all.
    fn write_dead_letters<'a>(
        &'a self,
        topic: &'a str,
        source: i32,
        batch: Bytes,
    ) -> DeadLetterFuture<'a, ()>;
}

pub(super) struct ShareContext {
    pub env: Env,
    pub metrics: Arc<Metrics>,
    pub dead_letter_permits: Semaphore,
    pub is_stopped: watch::Sender<bool>,
    last_warnings: Mutex<BTreeMap<Arc<str>, Instant>>,
}

impl ShareContext {
    pub fn new(env: &Env, metrics: &Arc<Metrics>) -> Self {
        Self {
            env: env.clone(),
            metrics: metrics.clone(),
            dead_letter_permits: Semaphore::new(DEAD_LETTER_BATCHES_MAX),
            is_stopped: watch::Sender::new(false),
            last_warnings: Mutex::default(),
        }
    }

    /// Each group has a turn of its own, or one group's trouble would hide that of all others.
    pub fn may_warn(&self, group_id: &Arc<str>) -> bool {
        let (now, mut warnings) = (self.env.clock.now(), lock(&self.last_warnings));
        warnings.retain(|_, time| now - *time < WARNING_INTERVAL);
        let has_turn = warnings.len() < WARNED_GROUPS_MAX && !warnings.contains_key(group_id);
        warnings.extend(has_turn.then(|| (group_id.clone(), now)));
        has_turn
    }

    /// Runs `work` in a task, until the broker stops.
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        let mut is_stopped = self.is_stopped.subscribe();
        self.env.tasks.spawn_data(async move {
            tokio::select! {
                biased;
                _ = is_stopped.wait_for(|is_stopped| *is_stopped) => {}
                () = work => {}
            }
        });
    }

    /// Runs `work` on this thread, and spawns it only if it has to wait. The caller holds no lock.
    pub fn run_eagerly(&self, mut work: Pin<Box<dyn Future<Output = ()> + Send>>) {
        if work.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
            self.spawn(work);
        }
    }
}
