//! Requests to answers: dispatch, one handler per API key, and the border where the errors of the
//! rooms become Kafka's codes.
//! Lives here: which handler serves a key, decoding and encoding around it, the mapping of errors.
//! May not live here: state (a handler reads a request, asks one lower room, shapes the answer),
//! and rules that a lower room could keep itself.

mod auto_create;
mod border;
mod counters;
mod dispatch;
mod fetch_quota;
mod handlers;
mod loggers;
mod memory;
mod mentions;
mod shape;
mod transactions;
mod txn_markers;

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;

use crate::common::BrokerId;
use crate::config::BrokerConfig;
use crate::controller::{ControllerHandle, ControllerRequest, GROUP_FEATURE, ProducerIdAllocator};
use crate::coordinator::group::GroupCoordinator;
use crate::coordinator::txn::TxnCoordinator;
use crate::env::{Clock, Env, Headroom};
use crate::machine::{Journal, SubmitError};
use crate::metadata::{Endpoint, Image, Publisher};
use crate::net::{AdvertisedHost, ListenerInfo};
use crate::replica::Replicas;
use crate::security::Authorizer;
use crate::telemetry::Metrics;

pub use counters::RequestCounters;
pub use dispatch::Dispatcher;
pub use fetch_quota::FetchQuota;
pub use memory::PartitionQuota;
pub use txn_markers::LocalMarkerWriter;

/// Why the controller's answer is missing; the change may have happened.
#[derive(Debug, thiserror::Error)]
pub enum ControllerCallError {
    #[error(transparent)]
    Controller(#[from] SubmitError),
    #[error("the controller did not answer in time")]
    TimedOut,
}

/// The rooms that handlers ask. One per node.
pub struct Broker {
    pub id: BrokerId,
    pub cluster_id: Arc<str>,
    pub env: Env,
    pub metrics: Arc<Metrics>,
    pub config: Arc<ArcSwap<BrokerConfig>>,
    pub publisher: Arc<Publisher>,
    pub replicas: Arc<Replicas>,
    pub groups: Arc<GroupCoordinator>,
    pub txns: Arc<TxnCoordinator>,
    pub markers: LocalMarkerWriter,
    pub controller: ControllerHandle,
    /// The metadata log.
    pub quorum: Arc<dyn Journal>,
    /// Where this node is asked as a controller.
    pub controller_endpoints: Vec<Endpoint>,
    pub producer_ids: Arc<ProducerIdAllocator>,
    pub authorizer: Authorizer,
    pub request_counters: RequestCounters,
    pub headroom: Headroom,
    pub partition_quota: PartitionQuota,
    /// `None` without a memory ceiling.
    pub fetch_quota: Option<FetchQuota>,
}

impl Broker {
    /// Asks the active controller; `Err` with a code for the whole request when it cannot say.
    ///
    /// # Errors
    /// [`Unanswered`]: by the deadline, or for lack of a controller.
    pub async fn call_controller<Q: ControllerRequest>(
        &self,
        ask: Q,
        timeout_ms: i32,
    ) -> Result<Q::Answer, ControllerCallError> {
        let answer = self.controller.submit(ask);
        Ok(with_request_timeout(&self.env.clock, timeout_ms, self.request_timeout_ms(), answer)
            .await??)
    }

    /// The time for a request about topics. Kafka refuses what is wrong by its form alone before it
    /// looks at the clock, so a request that leaves the controller no work cannot time out.
    pub fn topics_timeout_ms(&self, sent_ms: i32, has_work: bool) -> i32 {
        if has_work { sent_ms } else { self.request_timeout_ms() }
    }

    /// `request.timeout.ms`: how long a request without a timeout of its own may take.
    pub fn request_timeout_ms(&self) -> i32 {
        self.config.load().network.request_timeout_ms.max(1)
    }

    /// Whether consumer groups (KIP-848) are on: by the cluster's `group.version`, and here.
    pub fn has_consumer_groups(&self) -> bool {
        let config = self.config.load();
        let here = config.group.rebalance_protocols.iter().any(|name| name == "consumer");
        here && self.image().feature_level(GROUP_FEATURE) > 0
    }

    /// A broker that is up: clients send it what is for the controller, it passes that on.
    pub fn random_alive_broker_id(&self, image: &Image) -> i32 {
        let alive = image.alive_brokers().count() as u64;
        if alive == 0 {
            return -1;
        }
        let nth = self.env.random.below(alive) as usize;
        image.alive_brokers().nth(nth).map_or(-1, |node| node.id.0)
    }

    /// Where a client of `listener` reaches `node`, which has registered `endpoints`.
    pub fn endpoint_for(
        &self,
        listener: &ListenerInfo,
        node: BrokerId,
        endpoints: &[Endpoint],
    ) -> Option<Endpoint> {
        let mut endpoint =
            endpoints.iter().find(|endpoint| endpoint.name == listener.name)?.clone();
        if let AdvertisedHost::Chosen(host) = &listener.host
            && node == self.id
        {
            endpoint.host = host.clone();
        }
        Some(endpoint)
    }

    /// The cluster as this broker knows it.
    pub fn image(&self) -> Arc<Image> {
        self.publisher.image()
    }
}

/// As in Kafka, a request's timeout is the time for its change to *begin*, which here it does at once
/// unless there is no time at all. What has begun is waited for, `patience_ms` at least, so that
/// "timed out" is not said of a change that merely takes an fsync.
async fn with_request_timeout<T>(
    clock: &Clock,
    timeout_ms: i32,
    patience_ms: i32,
    change: impl Future<Output = T>,
) -> Result<T, ControllerCallError> {
    if timeout_ms <= 0 {
        return Err(ControllerCallError::TimedOut);
    }
    let wait = Duration::from_millis(timeout_ms.max(patience_ms) as u64);
    clock.timeout_at(clock.deadline_in(wait), change).await.ok_or(ControllerCallError::TimedOut)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_change_starts_only_with_a_positive_timeout_and_is_then_awaited() {
        #[rustfmt::skip]
        let table = [
            // timeout  takes   begun  answered
            (0,         0,      false, false),
            (-1,        5,      false, false),
            (i32::MIN,  5,      false, false),
            (1,         5,      true,  true),
            (1,         40_000, true,  false),
            (60_000,    40_000, true,  true),
        ];
        let clock = Clock::simulated(0);
        for (timeout_ms, takes_ms, begun, answered) in table {
            let mut has_begun = false;
            let change = async {
                has_begun = true;
                clock.sleep(Duration::from_millis(takes_ms)).await;
            };
            let outcome = with_request_timeout(&clock, timeout_ms, 30_000, change).await;
            assert_eq!((has_begun, outcome.is_ok()), (begun, answered), "{timeout_ms} {takes_ms}");
        }
    }
}
