//! The Kafka API layer: turns a validated request into a response.
//!
//! `dispatch.rs` decodes a request, authorizes it (`authorization/`), runs the handler for its
//! API key (`handlers/`, one file per key) and encodes the response into chunks that are sent with
//! one vectored write. A handler converts the request, calls one lower module and builds the
//! response. Handlers share these files:
//!
//! - `error_mapping.rs`: the errors of lower modules as Kafka's error codes.
//! - `convert.rs`, `duplicates.rs`: conversion of wire types; items that a request repeats.
//! - `leader_hints.rs`: the current leaders in Produce and Fetch responses (KIP-951).
//! - `auto_create.rs`: automatic topic creation.
//! - `txn_enrollment.rs`: the check that precedes a transactional write (KIP-890).
//! - `txn_markers.rs`: writes transaction markers to the local partitions.
//! - `fetch_memory.rs`, `partition_memory.rs`: limits under a memory ceiling.
//! - `loggers.rs`, `request_metrics.rs`: dynamic log levels; metrics per API key.
//!
//! Invariants: a handler receives only the parts of a request that the client is authorized for.
//! Every broker address that a client should connect to comes from [`Broker::endpoint_for`].
//!
//! State, and rules that a lower module can enforce itself, do not belong here.

mod authorization;
mod auto_create;
mod convert;
mod dispatch;
mod duplicates;
mod error_mapping;
mod fetch_memory;
mod handlers;
mod leader_hints;
mod loggers;
mod partition_memory;
mod request_metrics;
mod txn_enrollment;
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
use crate::telemetry::Metrics;

pub use dispatch::Dispatcher;
pub use fetch_memory::FetchMemoryLimit;
pub use partition_memory::PartitionMemoryLimit;
pub use request_metrics::RequestCounters;
pub use txn_markers::LocalMarkerWriter;

/// The controller did not respond. The requested change may still have been applied.
#[derive(Debug, thiserror::Error)]
pub enum ControllerCallError {
    #[error(transparent)]
    Controller(#[from] SubmitError),
    #[error("the controller did not respond in time")]
    TimedOut,
}

/// The components that handlers call. There is one per node.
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
    /// The endpoints of this node's controller listeners.
    pub controller_endpoints: Vec<Endpoint>,
    pub producer_ids: Arc<ProducerIdAllocator>,
    pub request_counters: RequestCounters,
    pub headroom: Headroom,
    pub partition_memory: PartitionMemoryLimit,
    /// `None` without a memory ceiling.
    pub fetch_memory: Option<FetchMemoryLimit>,
}

impl Broker {
    /// Sends a request to the active controller and waits for the result.
    ///
    /// # Errors
    /// The timeout expired or there is no active controller. The error applies to the whole
    /// request.
    pub async fn call_controller<Q: ControllerRequest>(
        &self,
        request: Q,
        timeout_ms: i32,
    ) -> Result<Q::Response, ControllerCallError> {
        let response = self.controller.submit(request);
        Ok(with_request_timeout(&self.env.clock, timeout_ms, self.request_timeout_ms(), response)
            .await??)
    }

    /// The timeout for a request that changes topics. Kafka rejects malformed items before it
    /// checks the deadline, so a request that leaves the controller no work cannot time out.
    pub fn topics_timeout_ms(&self, requested_ms: i32, has_work: bool) -> i32 {
        if has_work { requested_ms } else { self.request_timeout_ms() }
    }

    /// `request.timeout.ms`: how long a request without a timeout of its own may take.
    pub fn request_timeout_ms(&self) -> i32 {
        self.config.load().network.request_timeout_ms.max(1)
    }

    /// Whether consumer groups (KIP-848) are enabled both by the cluster's `group.version` and by
    /// this broker's configuration.
    pub fn has_consumer_groups(&self) -> bool {
        let config = self.config.load();
        let is_configured = config.group.rebalance_protocols.iter().any(|name| name == "consumer");
        is_configured && self.image().feature_level(GROUP_FEATURE) > 0
    }

    /// Picks the broker that responses name as the controller, or -1 if none is alive. Any broker
    /// accepts requests that are meant for the controller.
    pub fn random_alive_broker_id(&self, image: &Image) -> i32 {
        let alive = image.alive_brokers().count() as u64;
        if alive == 0 {
            return -1;
        }
        let nth = self.env.random.below(alive) as usize;
        image.alive_brokers().nth(nth).map_or(-1, |node| node.id.0)
    }

    /// The address at which a client of `listener` reaches `node`, given the node's registered
    /// `endpoints`.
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

    /// The latest cluster metadata that this broker has applied.
    pub fn image(&self) -> Arc<Image> {
        self.publisher.image()
    }
}

/// As in Kafka, a request's timeout limits when its change may *start*. Here a change starts at
/// once unless the timeout is not positive. It is then awaited for at least `min_wait_ms`, so that
/// a change that merely waits for an fsync is not reported as timed out.
async fn with_request_timeout<T>(
    clock: &Clock,
    timeout_ms: i32,
    min_wait_ms: i32,
    change: impl Future<Output = T>,
) -> Result<T, ControllerCallError> {
    if timeout_ms <= 0 {
        return Err(ControllerCallError::TimedOut);
    }
    let wait = Duration::from_millis(timeout_ms.max(min_wait_ms) as u64);
    clock.timeout_at(clock.deadline_in(wait), change).await.ok_or(ControllerCallError::TimedOut)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_change_starts_only_with_a_positive_timeout_and_is_then_awaited() {
        #[rustfmt::skip]
        let table = [
            // timeout  takes   starts completes
            (0,         0,      false, false),
            (-1,        5,      false, false),
            (i32::MIN,  5,      false, false),
            (1,         5,      true,  true),
            (1,         40_000, true,  false),
            (60_000,    40_000, true,  true),
        ];
        let clock = Clock::simulated(0);
        for (timeout_ms, takes_ms, starts, completes) in table {
            let mut has_started = false;
            let change = async {
                has_started = true;
                clock.sleep(Duration::from_millis(takes_ms)).await;
            };
            let outcome = with_request_timeout(&clock, timeout_ms, 30_000, change).await;
            assert_eq!(
                (has_started, outcome.is_ok()),
                (starts, completes),
                "{timeout_ms} {takes_ms}"
            );
        }
    }
}
