//! The calls that wait for an application. They take no turn, so a test may stop a node meanwhile, and
//! they may be dropped at any time.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::brokers::{RunningBrokers, STEP_TIMEOUT};
use super::{TestControl, TestError};
use ottla_base::common::TransactionalId;
use ottla_base::env::{Clock, Instant};
use ottla_broker::{Broker, WAIT_MS_MAX};
use ottla_metadata::TXN_TOPIC;

/// Longer than a rebalance and an automatic commit take together, with the clients' defaults.
pub const DEFAULT_WAIT_MS: u64 = 30_000;
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// A reason names this many partitions, groups or topics.
const ITEMS_SHOWN_MAX: usize = 20;

/// Why a wait is not over.
pub enum Obstacle {
    /// The application has yet to do something.
    Application(String),
    /// The brokers cannot tell. That is waited for even if the call has no time to wait.
    Outage(String),
    Error(TestError),
}

impl From<TestError> for Obstacle {
    fn from(error: TestError) -> Self {
        Self::Error(error)
    }
}

pub struct Wait<'a> {
    clock: &'a Clock,
    wait_ms: u64,
    deadline: Instant,
}

impl TestControl {
    pub(super) fn begin_wait(&self, wait_ms: u64) -> Result<Wait<'_>, TestError> {
        if wait_ms > WAIT_MS_MAX {
            return Err(TestError::Invalid(format!("`wait_ms` must be at most {WAIT_MS_MAX}")));
        }
        let clock = &self.env.clock;
        Ok(Wait { clock, wait_ms, deadline: clock.deadline_in(Duration::from_millis(wait_ms)) })
    }

    /// The brokers for one attempt.
    pub(super) fn inspect(&self) -> Result<RunningBrokers<'_>, Obstacle> {
        self.awake_brokers().map_err(Obstacle::Outage)
    }

    /// A producer is told of its commit before the markers make its records visible. This waits for
    /// those of the commits so far, but not for later ones.
    pub(super) async fn await_markers(&self, wait: &Wait<'_>) -> Result<(), TestError> {
        let mut awaited = None;
        while wait.try_once(self.check_markers(&mut awaited)).await?.is_none() {}
        Ok(())
    }

    async fn check_markers(
        &self,
        awaited: &mut Option<BTreeSet<(TransactionalId, i64)>>,
    ) -> Result<(), Obstacle> {
        let find = |broker: Arc<Broker>, shard| async move {
            broker.txns.find_unsettled(shard, false).await.map_err(|error| error.to_string())
        };
        let found = self.inspect()?.ask_shards(TXN_TOPIC, find).await.map_err(Obstacle::Outage)?;
        let mut completing = BTreeSet::from_iter(found.into_iter().flat_map(|it| it.completing));
        completing.retain(|it| awaited.as_ref().is_none_or(|earlier| earlier.contains(it)));
        match awaited.insert(completing).first() {
            Some((id, _)) => {
                Err(Obstacle::Outage(format!("the transaction of `{id}` does not end")))
            }
            None => Ok(()),
        }
    }
}

impl Wait<'_> {
    pub fn is_over(&self) -> bool {
        self.clock.now() >= self.deadline
    }

    /// Makes one attempt. Returns `None` when it is time for the next.
    pub async fn try_once<T>(
        &self,
        attempt: impl Future<Output = Result<T, Obstacle>>,
    ) -> Result<Option<T>, TestError> {
        // An attempt that began in time may have missed an event that came in time.
        let is_late = self.is_over();
        let outage_end = self.deadline + STEP_TIMEOUT;
        let result = self.clock.timeout_at(outage_end, attempt).await;
        match result.unwrap_or_else(|| Err(Obstacle::Outage("a node does not answer".to_owned()))) {
            Ok(value) => return Ok(Some(value)),
            Err(Obstacle::Error(error)) => return Err(error),
            Err(Obstacle::Application(reason)) if is_late => {
                return Err(TestError::Timeout(format!("after {} ms, {reason}", self.wait_ms)));
            }
            Err(Obstacle::Outage(reason)) if self.clock.now() >= outage_end => {
                return Err(TestError::Conflict(reason));
            }
            Err(_) => self.clock.sleep(POLL_INTERVAL).await,
        }
        Ok(None)
    }
}

/// Joins the first of `items`, and counts the rest.
pub fn list(items: impl IntoIterator<Item = impl ToString>, separator: &str) -> String {
    let mut items = items.into_iter();
    let mut shown = Vec::from_iter(items.by_ref().take(ITEMS_SHOWN_MAX).map(|it| it.to_string()));
    match items.count() {
        0 if shown.is_empty() => shown.push("none".to_owned()),
        0 => {}
        count => shown.push(format!("and {count} more")),
    }
    shown.join(separator)
}
