//! Wires the modules into one node, and starts and stops them in order. Protocol and storage logic
//! do not belong here.
//!
//! [`Node::start`] goes through these steps:
//! 1. Bind the ports without listening (`listeners.rs`, `http_port.rs`).
//! 2. Lock, validate and open the directories (`dirs.rs`), importing Kafka's (`import/`).
//! 3. Open the quorum and start the controller (`quorum.rs`).
//! 4. Open the logs, build the coordinators, and subscribe them to the metadata.
//! 5. Register the broker and create the initial topics (`topics.rs`).
//! 6. Listen (`socket_server.rs`).
//!
//! A fresh directory costs four fsyncs: `meta.properties` and the quorum's first log file, each
//! with its directory. A startup after a clean shutdown costs one, for the registration.
//!
//! `settings.rs`, `memory.rs` and `descriptors.rs` derive each module's limits, `reconfigure.rs`
//! applies dynamic settings, and `gauges/` reads node-wide metrics. `sim/` runs a whole node on the
//! simulated `env`.

#[cfg(test)]
mod authorization_tests;
mod coordinators;
mod cordon;
mod descriptors;
mod dirs;
mod error;
mod gauges;
mod http_port;
mod import;
mod lifecycle;
mod listeners;
mod lost_replicas;
mod memory;
#[cfg(test)]
mod memory_tests;
mod metadata_publisher;
mod quorum;
mod reconfigure;
mod runtimes;
mod settings;
#[cfg(test)]
mod settings_tests;
#[cfg(test)]
mod sim;
mod socket_server;
#[cfg(test)]
mod testing;
mod topics;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;

use crate::broker::{Broker, RequestCounters};
use crate::cli::NodeOptions;
use crate::common::BrokerId;
use crate::config::BrokerConfig;
use crate::env::Env;
use crate::http;
use crate::replica::{HousekeepingIntervals, LogCleaner};
use crate::storage::LogDir;
use crate::telemetry::Metrics;

use coordinators::Coordinators;
use http_port::HttpPort;
use metadata_publisher::BrokerMetadataPublisher;
use socket_server::SocketServer;

pub use error::NodeError;
pub use lifecycle::{ExitReason, Lifecycle};
pub use memory::MemoryBudget;
pub use runtimes::Runtimes;

/// How long connections may take to finish their requests at shutdown.
pub const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);
/// How long the HTTP server may take to finish its responses at shutdown.
const HTTP_GRACE: Duration = Duration::from_millis(10);

/// A running node.
pub struct Node {
    env: Env,
    broker: Arc<Broker>,
    metadata: quorum::ControllerServer,
    socket_server: Arc<SocketServer>,
    http: Option<http::HttpServer>,
    draining: Arc<AtomicBool>,
    address: SocketAddr,
    ready_line: String,
    /// The data directory, if shutdown must remove it (`--ephemeral`).
    ephemeral_dir: Option<PathBuf>,
}

impl Node {
    /// Starts a node. It serves clients by the time this returns.
    pub async fn start(options: NodeOptions, env: Env) -> Result<Self, NodeError> {
        let NodeOptions { config, topics, is_ephemeral, .. } = options;
        let metrics = Arc::new(Metrics::new());
        let budget = MemoryBudget::from_config(&config, &env.files);
        budget.log_limits(&config);
        let frames = budget.frame_pool(&config);
        let headroom = budget.headroom(&env, &frames);
        let bound_listeners = listeners::bind_all(&config, &env)?;
        let address = bound_listeners[0].address;
        let http_port = HttpPort::reserve(&config, &env)?;
        let opened = dirs::open(&config, &env, |image| topics::check(&config, &topics, image))?;
        let dirs::OpenedDirs { dirs, offline, metadata, imported } = opened;
        let cluster_id: Arc<str> = dirs[0].cluster_id().into();
        let advertised = listeners::advertised_endpoints(&config, &bound_listeners, &env);
        let directory_ids = dirs.iter().map(LogDir::directory_id).collect();
        let mut registration = quorum::registration(
            &config,
            advertised.broker.clone(),
            directory_ids,
            env.random.uuid(),
        );
        let metadata = quorum::start(&config, &env, metadata, &registration, imported).await?;
        let id = BrokerId(config.node.node_id);
        let last_epoch = metadata.previous_broker_epoch(id);
        let image = metadata.publisher.image();
        // From here on, the configuration includes the dynamic settings stored in the metadata.
        let config = Arc::new(settings::with_dynamic(&config, &image));
        let live_config = Arc::new(ArcSwap::new(config.clone()));
        let dirs = (dirs, offline);
        let replicas =
            dirs::open_replicas((&config, &image), &env, &metrics, dirs, last_epoch, budget)?;
        drop(image);
        let coordinators =
            Coordinators::new(&env, &live_config, &headroom, &metadata, (&metrics, &replicas));
        let cleaner = LogCleaner::start(&env, &metrics, &replicas, budget.cleaner_config(&config));
        let broker_publisher =
            BrokerMetadataPublisher::new(&live_config, &replicas, cleaner, &coordinators, budget);
        let listener_changes = broker_publisher.listener_changes();
        metadata.publisher.subscribe(broker_publisher);
        if !metadata.is_fresh {
            registration.previous_broker_epoch =
                last_epoch.filter(|_| replicas.log_dirs.had_clean_shutdown()).unwrap_or(-1);
            let registered = metadata.handle.submit(registration).await?;
            registered.map_err(NodeError::Register)?;
        }
        let broker = Arc::new(Broker {
            id,
            cluster_id,
            env: env.clone(),
            metrics: metrics.clone(),
            config: live_config,
            publisher: metadata.publisher.clone(),
            replicas,
            groups: coordinators.groups,
            txns: coordinators.txns,
            markers: coordinators.markers,
            producer_ids: coordinators.producer_ids,
            controller: metadata.handle.clone(),
            quorum: metadata.quorum.clone(),
            controller_endpoints: advertised.controller,
            request_counters: RequestCounters::default(),
            headroom,
            partition_quota: budget.partition_quota(),
            fetch_quota: budget.fetch_quota(),
        });
        topics::create(&broker, topics).await?;
        let draining = Arc::new(AtomicBool::new(false));
        gauges::register(&broker, frames.clone(), draining.clone());
        start_housekeeping(&broker).await;
        let socket_server = SocketServer::open(bound_listeners, &broker, budget, frames)?;
        let http = http_port.map(|port| port.open((&config, &env), &metrics, &draining));
        let (http, http_address) = http.transpose()?.unzip();
        socket_server.open_dynamic(listener_changes);
        let ready_line = ready_line(&broker, &advertised.broker, http_address, &config);
        let ephemeral_dir = is_ephemeral.then(|| PathBuf::from(&config.log.directories()[0]));
        Ok(Self {
            env,
            broker,
            metadata,
            socket_server,
            http,
            draining,
            address,
            ready_line,
            ephemeral_dir,
        })
    }

    /// The `ottla ready {…}` line, which scripts read from stdout.
    pub fn ready_line(&self) -> &str {
        &self.ready_line
    }

    /// Where the first client listener is bound.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Lets benchmarks send requests without a socket.
    #[cfg(feature = "internals")]
    pub fn dispatch(&self) -> crate::broker::Dispatcher {
        crate::broker::Dispatcher::new(self.broker.clone(), None)
    }

    /// Closes the listeners, waits up to `grace` for requests in progress, and flushes the logs.
    ///
    /// # Errors
    /// Something could not be made durable. The next startup then recovers as after a crash.
    pub async fn shut_down(self, grace: Duration) -> Result<(), NodeError> {
        let clock = &self.env.clock;
        let deadline = clock.deadline_in(grace);
        self.draining.store(true, Ordering::Relaxed);
        let stop = self.socket_server.close();
        if clock.timeout_at(deadline, stop.drained()).await.is_none() {
            let connections = stop.connection_count();
            tracing::warn!(?grace, connections, "grace is over, stopping with work left");
        }
        if let Some(http) = self.http {
            http.close(HTTP_GRACE).await;
        }
        self.broker.txns.stop();
        self.broker.groups.stop();
        self.metadata.controller.stop();
        let epoch = self.broker.image().broker(self.broker.id).map_or(-1, |node| node.epoch);
        let replicas = self.broker.replicas.clone();
        let closed = self.env.tasks.spawn_blocking(move || replicas.lifecycle.close(epoch)).await;
        self.metadata.quorum.shutdown().await?;
        if let Ok(closed) = closed {
            closed.map_err(|error| NodeError::Storage(error.into()))?;
        }
        if let Some(dir) = &self.ephemeral_dir {
            let removed = self.env.files.remove_dir_all(dir);
            let dir = dir.display().to_string();
            removed.map_err(|source| NodeError::Directory { dir, source })?;
        }
        Ok(())
    }
}

async fn start_housekeeping(broker: &Arc<Broker>) {
    let Broker { env, replicas, .. } = &**broker;
    replicas.log_dirs.flush_recovered_logs().await;
    env.tasks.spawn_data(
        replicas
            .housekeeper
            .clone()
            .run_housekeeping(housekeeping_intervals(&broker.config.load())),
    );
    env.tasks.spawn_data(dirs::run_directory_tasks(
        replicas.clone(),
        &broker.controller,
        broker.id,
    ));
    cordon::start_reporting(broker).await;
}

/// Kafka splits the slots evenly over eight cache shards and leaves the remainder unused.
fn session_slots(config: &BrokerConfig) -> usize {
    let slots = config.network.max_incremental_fetch_session_cache_slots;
    usize::try_from(slots).unwrap_or(0) / 8 * 8
}

fn housekeeping_intervals(config: &BrokerConfig) -> HousekeepingIntervals {
    let millis = |ms: i64| Duration::from_millis(ms.max(1) as u64);
    let flush = config.log.flush_scheduler_interval_ms;
    // Kafka does not repeat a task whose interval is not positive. Here one task writes all three
    // checkpoints and also creates missing logs, so it always runs.
    let checkpoints = [
        config.topics.replica_high_watermark_checkpoint_interval_ms,
        config.log.flush_offset_checkpoint_interval_ms.into(),
        config.log.flush_start_offset_checkpoint_interval_ms.into(),
    ];
    let checkpoints = checkpoints.into_iter().filter(|ms| *ms > 0).min().unwrap_or(60_000);
    HousekeepingIntervals {
        initial_delay: millis(config.log.initial_task_delay_ms),
        retention: millis(config.log.retention_check_interval_ms),
        checkpoints: millis(checkpoints),
        producer_expiration: millis(i64::from(config.log.producer_id_expiration_check_interval_ms)),
        flush: (1..i64::MAX).contains(&flush).then(|| millis(flush)),
    }
}

fn ready_line(
    broker: &Broker,
    endpoints: &[crate::metadata::Endpoint],
    http: Option<SocketAddr>,
    config: &BrokerConfig,
) -> String {
    let bootstrap =
        endpoints.first().map(|endpoint| format!("{}:{}", endpoint.host, endpoint.port));
    let ready = serde_json::json!({
        "bootstrap": bootstrap,
        "http": http,
        "cluster_id": &*broker.cluster_id,
        "node_id": broker.id.0,
        "data_dir": config.log.directories()[0],
    });
    format!("ottla ready {ready}")
}
