//! The Kafka API layer: turns a validated request into a response. The crate `cluster` is the other
//! direction: this node's requests to other nodes, such as heartbeats and a follower's fetches.
//!
//! `dispatch.rs` decodes a request, authorizes it (`authorization/`), runs the handler for its
//! API key (`handlers/`, one file per key) and encodes the response into chunks that are sent with
//! one vectored write. A handler converts the request, calls one lower crate and builds the
//! response.
//!
//! A node serves in two roles (`role.rs`). Broker listeners lead to a [`Broker`]. Controller
//! listeners lead through `controller_dispatch.rs` to [`ControllerApis`] (`controller_apis.rs`), by
//! the same steps. A broker passes what only the active controller can answer to `forwarding.rs`,
//! which calls that handler directly or sends it an Envelope (`envelope.rs`).
//! A controller that stands in for ZooKeeper also answers `zookeeper_words.rs`.
//!
//! Handlers share these files:
//!
//! - `voters.rs`: the quorum's members and leader on the wire.
//! - `error_mapping.rs`, `group_errors.rs`: the errors of lower crates as Kafka's error codes.
//! - `convert.rs`, `duplicates.rs`: conversion of wire types; items that a request repeats.
//! - `repeats.rs`: the limit on what repeated items add to a response.
//! - `leader_hints.rs`: the current leaders in Produce and Fetch responses (KIP-951).
//! - `auto_create.rs`: automatic topic creation. `replica_growth.rs`: the replicas that a topic
//!   gains as brokers join.
//! - `transactions/`: the check before a transactional write, and the delivery of markers.
//! - `share_delivery/`: ShareFetch and ShareAcknowledge, and the topics for dead letters.
//! - `share_state/`: the way to the share coordinators. `registry/`: that to the schema registry.
//! - `throttling.rs`: what a request costs of its client's quotas, and the throttle time.
//! - `fetch_memory.rs`, `partition_memory.rs`: limits under a memory ceiling. `memory_census.rs`: what fills it.
//! - `loggers.rs`, `request_metrics.rs`: dynamic log levels; metrics per API key.
//! - `console.rs`: requests in the name of the console's user.
//! - `activity/`: what clients have done, for the console. `items.rs`: what a message names.
//! - `test_hooks/`: what `--test` puts in the way of requests.
//!
//! Invariants: a handler receives only the parts of a request that the client is authorized for.
//! Every address that a client should connect to comes from `Role::endpoint_for`.
//!
//! The only state here is that of work in progress, such as queued markers, topics being created or
//! grown and reserved memory, the request counters and `activity/`. None of it outlives the process.
//! Other state, and rules that a lower crate can enforce itself, do not belong here.

pub mod activity;
mod authorization;
mod auto_create;
mod console;
mod controller_apis;
mod controller_dispatch;
mod convert;
mod dispatch;
mod duplicates;
mod envelope;
mod error_mapping;
mod fetch_memory;
mod fetch_serving;
mod forwarding;
mod group_errors;
mod handlers;
mod items;
mod leader_hints;
mod loggers;
mod memory_census;
mod partition_memory;
mod registry;
mod repeats;
mod replica_growth;
mod request_metrics;
mod role;
mod share_delivery;
mod share_state;
mod test_hooks;
mod throttling;
mod transactions;
mod voters;
mod zookeeper_words;

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use tokio_util::sync::CancellationToken;

use ottla_base::common::{BrokerId, millis};
use ottla_base::env::{Env, Headroom};
use ottla_base::telemetry::{Metrics, RateLimit};
use ottla_cluster::{BrokerPeers, ControllerClient, ProducerIdAllocator};
use ottla_config::BrokerConfig;
use ottla_controller::GROUP_FEATURE;
use ottla_coordinator::group::GroupCoordinator;
use ottla_coordinator::txn::TxnCoordinator;
use ottla_metadata::{Image, Publisher};
use ottla_replica::{LogCleaner, Partition, ReplicaError, Replicas, RetriableReplicaError};
use ottla_security::client_metrics::ClientMetrics;
use ottla_security::quota::ClientQuotas;

use role::Role;

pub(crate) use auto_create::AutoCreations;
pub use controller_apis::ControllerApis;
pub use controller_dispatch::ControllerDispatcher;
pub use dispatch::Dispatcher;
pub use fetch_memory::FetchMemoryLimit;
pub use handlers::ottla_query::QueryMessage;
pub use partition_memory::PartitionMemoryLimit;
pub use registry::Registry;
pub use request_metrics::RequestCounters;
pub use share_state::StatePersister;
pub use test_hooks::{
    Eviction, Fault, FaultCount, GateHold, InvalidParams, JournalEntry, JournalItem, JournalQuery,
    JournalResult, RequestMatch, TestHooks, WAIT_MS_MAX,
};
pub use transactions::{LocalMarkerWriter, MarkerChannel};

/// Tries the files that a proposed configuration names, and says what is wrong. It blocks.
pub type ConfigCheck = Arc<dyn Fn(&BrokerConfig) -> Result<(), String> + Send + Sync>;

/// The components that a broker's handlers call.
pub struct Broker {
    pub id: BrokerId,
    pub cluster_id: Arc<str>,
    pub env: Env,
    pub metrics: Arc<Metrics>,
    pub config: Arc<ArcSwap<BrokerConfig>>,
    pub config_check: ConfigCheck,
    /// What this broker has applied, which may lag behind what is committed.
    pub applied_metadata: Arc<Publisher>,
    pub replicas: Arc<Replicas>,
    pub cleaner: Arc<LogCleaner>,
    pub groups: Arc<GroupCoordinator>,
    pub txns: Arc<TxnCoordinator>,
    pub share_persister: Arc<StatePersister>,
    pub registry: Registry,
    /// Answers what the consoles and the gauges of lag on other brokers ask.
    pub monitoring_queries: std::sync::OnceLock<handlers::ottla_query::QueryHandler>,
    /// `None` if the console is off.
    pub activity: Option<Arc<activity::Activity>>,
    pub markers: LocalMarkerWriter,
    /// The connections to the transaction coordinators on other brokers.
    pub txn_peers: BrokerPeers,
    pub controller: ControllerClient,
    /// The controller of a combined node.
    pub local_controller: Option<Arc<ControllerApis>>,
    pub producer_ids: Arc<ProducerIdAllocator>,
    pub request_counters: Arc<RequestCounters>,
    pub quotas: Arc<ClientQuotas>,
    pub client_metrics: ClientMetrics,
    pub auto_creations: AutoCreations,
    pub feature_warnings: RateLimit,
    pub headroom: Headroom,
    pub partition_memory: PartitionMemoryLimit,
    /// `None` without a memory ceiling.
    pub fetch_memory: Option<FetchMemoryLimit>,
    /// `None` without `--test`.
    pub test_hooks: Option<Arc<TestHooks>>,
    /// Cancelled when the broker stops serving, which ends the delays that a test has injected.
    pub stopping: CancellationToken,
}

impl Broker {
    /// `replica.lag.time.max.ms`
    pub fn replica_lag_max(&self) -> Duration {
        millis(self.config.load().replication.replica_lag_time_max_ms.min(i32::MAX.into()))
    }

    /// This node's controller, if it is the one to ask.
    fn active_local_controller(&self) -> Option<&ControllerApis> {
        self.local_controller.as_deref().filter(|_| self.controller.is_local())
    }

    /// This broker's replica of a partition.
    ///
    /// # Errors
    /// The partition does not exist, or only on other brokers. Clients refresh their metadata in
    /// both cases, but some give up on an unknown partition.
    fn replica(&self, topic: &str, index: i32) -> Result<Arc<Partition>, ReplicaError> {
        let topic = self.replicas.topics.by_name(topic);
        topic.ok_or(RetriableReplicaError::UnknownPartition)?.partition(index)
    }

    /// Whether consumer groups (KIP-848) are enabled both by the cluster's `group.version` and by
    /// this broker's configuration.
    pub fn has_consumer_groups(&self) -> bool {
        let config = self.config.load();
        let is_configured = config.group.rebalance_protocols.iter().any(|name| name == "consumer");
        is_configured && self.image().feature_level(GROUP_FEATURE) > 0
    }

    /// The client's own error does not say that an older cluster lacks the feature.
    fn warn_of_feature(&self, effect: &str, level: &str) {
        if self.feature_warnings.try_acquire(self.env.clock.now().0).is_some() {
            tracing::warn!("{effect}; run `kafka-features upgrade --feature {level}`");
        }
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

    /// The latest cluster metadata that this broker has applied.
    pub fn image(&self) -> Arc<Image> {
        self.applied_metadata.image()
    }
}
