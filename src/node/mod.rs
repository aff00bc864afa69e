//! Wires the modules into one node, and starts and stops them in order. Protocol and storage logic
//! do not belong here.
//!
//! [`Node::start`] goes through these steps:
//! 1. Bind the ports without listening (`listeners.rs`, `http_port.rs`).
//! 2. Lock, validate and open the directories (`dirs.rs`), importing Kafka's (`import/`).
//! 3. Open the quorum and start the controller (`controller_server.rs`).
//! 4. Open the logs, build the coordinators, subscribe both to the metadata
//!    (`metadata_publisher.rs`), and register the broker (`broker_server.rs`).
//! 5. Create the initial topics (`topics.rs`) and start the background tasks.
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
mod broker_server;
mod controller_server;
mod coordinators;
mod descriptors;
mod dir_reports;
mod dirs;
mod error;
mod gauges;
mod http_port;
mod import;
mod lifecycle;
mod listeners;
mod memory;
#[cfg(test)]
mod memory_tests;
mod metadata_publisher;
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

use crate::broker::Broker;
use crate::cli::NodeOptions;
use crate::config::BrokerConfig;
use crate::env::{Env, Headroom};
use crate::http;
use crate::net::MemoryPool;
use crate::storage::LogDir;
use crate::telemetry::Metrics;

use broker_server::BrokerServer;
use controller_server::ControllerServer;
use dirs::OpenedDirs;
use http_port::HttpPort;
use socket_server::SocketServer;

pub use error::NodeError;
pub use lifecycle::{ExitReason, Lifecycle};
pub use memory::MemoryBudget;
pub use runtimes::Runtimes;

/// How long connections may take to finish their requests at shutdown.
pub const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);
/// How long the HTTP server may take to finish its responses at shutdown.
const HTTP_GRACE: Duration = Duration::from_millis(10);

/// The resources that all components of a node share.
struct NodeContext {
    env: Env,
    metrics: Arc<Metrics>,
    budget: MemoryBudget,
    frame_pool: MemoryPool,
    headroom: Headroom,
}

impl NodeContext {
    fn new(config: &BrokerConfig, env: Env) -> Self {
        let budget = MemoryBudget::from_config(config, &env.files);
        budget.log_limits(config);
        let frame_pool = budget.frame_pool(config);
        let headroom = budget.headroom(&env, &frame_pool);
        Self { env, metrics: Arc::new(Metrics::new()), budget, frame_pool, headroom }
    }
}

/// A running node.
pub struct Node {
    env: Env,
    broker: Arc<Broker>,
    controller: ControllerServer,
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
        let NodeOptions { config, topics, is_ephemeral, is_embedded, .. } = options;
        let context = NodeContext::new(&config, env.clone());

        let bound_listeners = listeners::bind_all(&config, &env)?;
        let address = bound_listeners[0].address;
        let http_port = HttpPort::reserve(&config, &env)?;

        let OpenedDirs { log_dirs, metadata, imported } =
            dirs::open(&config, &env, is_embedded, |image| topics::check(&config, &topics, image))?;

        let advertised = listeners::advertised_endpoints(&config, &bound_listeners, &env);
        let registration = controller_server::registration(
            &config,
            advertised.broker.clone(),
            log_dirs.online.iter().map(LogDir::directory_id).collect(),
            env.random.uuid(),
        );
        let controller =
            controller_server::start(&config, &env, metadata, &registration, imported).await?;

        let BrokerServer { broker, listener_changes } = broker_server::start(
            &context,
            &config,
            &controller,
            log_dirs,
            registration,
            advertised.controller,
        )
        .await?;
        topics::create(&broker, topics).await?;
        let draining = Arc::new(AtomicBool::new(false));
        gauges::register(&broker, context.frame_pool.clone(), draining.clone());
        broker_server::start_background_tasks(&broker).await;

        let socket_server =
            SocketServer::open(bound_listeners, &broker, context.budget, context.frame_pool)?;
        let http = http_port.map(|port| port.open(&config, &env, &context.metrics, &draining));
        let (http, http_address) = http.transpose()?.unzip();
        socket_server.open_dynamic(listener_changes);

        Ok(Self {
            ready_line: ready_line(&broker, &advertised.broker, http_address, &config),
            ephemeral_dir: is_ephemeral.then(|| PathBuf::from(&config.log.directories()[0])),
            env,
            broker,
            controller,
            socket_server,
            http,
            draining,
            address,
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
            tracing::warn!(?grace, connections, "shutting down with requests still in progress");
        }
        if let Some(http) = self.http {
            http.close(HTTP_GRACE).await;
        }
        self.broker.txns.stop();
        self.broker.groups.stop();
        self.controller.runtime.stop();
        let epoch = self.broker.image().broker(self.broker.id).map_or(-1, |node| node.epoch);
        let replicas = self.broker.replicas.clone();
        let closed = self.env.tasks.spawn_blocking(move || replicas.lifecycle.close(epoch)).await;
        self.controller.quorum.shutdown().await?;
        closed.map_err(NodeError::Close)?.map_err(|error| NodeError::Storage(error.into()))?;
        if let Some(dir) = &self.ephemeral_dir {
            let removed = self.env.files.remove_dir_all(dir);
            let dir = dir.display().to_string();
            removed.map_err(|source| NodeError::Directory { dir, source })?;
        }
        Ok(())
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
