//! Wires the crates into one node, and starts and stops them in order. Protocol and storage logic
//! do not belong here.
//!
//! A node has a controller side (`controller_server.rs`), a broker side (`broker_server.rs`) or both.
//! [`Node::start`] goes through these steps, which `startup.rs` orders:
//! 1. Read the key stores and logins (`security/`), and bind the ports without listening (`ports/`).
//! 2. Lock and validate the directories, importing Kafka's (`directories/`).
//! 3. Open the controller listeners, found or find the cluster (`directories/membership.rs`), and
//!    start the quorum member and the controller.
//! 4. Let the broker's image catch up with the active controller (`controller_link.rs`).
//! 5. Open the logs and register the broker. Only then do the replicas and the coordinators
//!    subscribe to the metadata (`metadata_publisher.rs`).
//! 6. Start the background tasks, listen (`ports/socket_server.rs`), and wait to be unfenced.
//!
//! The sole voter of a quorum waits for nobody. A fresh directory costs it four fsyncs:
//! `meta.properties` and the quorum's first log file, each with its directory. Creating that
//! directory costs a fifth. A startup after a clean shutdown costs one, for the registration.
//!
//! `settings.rs`, `memory.rs` and `descriptors.rs` derive each crate's limits, `reconfigure.rs`
//! applies dynamic settings, `client_quotas.rs` follows the quotas, `gauges/` reads node-wide
//! metrics, and `http/` serves them. `coordinators.rs` builds the coordinators, `topics.rs` creates
//! the topics of `--topic`, and `dir_reports.rs` tells the controller about the log directories.
//! `monitoring.rs` starts the gauges of lag and the console. `remote/` holds the bucket of tiered
//! storage for this cluster, and restores the cluster from it.
//! `host/` gives a node threads of its own, and runs the local cluster of `--brokers`.
//! `recovery.rs` brings back a quorum that has lost its majority. `test_control/` has the calls of
//! `--test`.

mod balancer;
mod broker_server;
mod client_quotas;
mod context;
mod controller_link;
mod controller_server;
mod coordinators;
mod descriptors;
mod dir_reports;
mod directories;
mod error;
mod gauges;
mod host;
mod http;
mod memory;
mod metadata_publisher;
mod monitoring;
mod options;
mod ports;
mod reconfigure;
mod recovery;
mod remote;
mod security;
mod settings;
mod startup;
mod test_control;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod topic_spec;
mod topics;

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use context::NodeContext;
use directories::dirs;
use futures_util::future::{OptionFuture, join};
use ottla_base::env::Env;
use ottla_base::machine::Journal;
use ottla_metadata::{Endpoint, Publisher};
use ottla_quorum::QuorumError;
use ports::http_port::{ClusterView, HttpPort};
use ports::listeners;
use ports::registry_port::RegistryPort;
use security::switches;
use startup::{Servers, Startup};

pub use error::NodeError;
pub use host::control_thread::{ControlThread, StopMode, StopSignal};
pub use host::lifecycle::{ExitReason, Lifecycle};
pub use host::local_cluster::{LocalCluster, LocalNodes};
pub use host::runtimes::Runtimes;
pub use memory::MemoryBudget;
pub use options::NodeOptions;
pub use ottla_broker::{
    Eviction, Fault, FaultCount, JournalEntry, JournalItem, JournalQuery, JournalResult,
    RequestMatch,
};
pub use ottla_net::HEALTH_CHECK_CLIENT_ID;
pub use recovery::{RecoveryReport, recover_quorum};
pub use test_control::{
    AdvanceParams, AdvanceResult, AssignmentParams, ClearFaultsParams, GroupParams, PauseParams,
    ReadQuery, Record, ResetParams, SeedOptions, SnapshotParams, SnapshotResult, StoredRecord,
    TestControl, TestError,
};
pub use topic_spec::{TopicList, TopicSpec};

/// How long connections may take to finish their requests at shutdown.
pub const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);
/// How long the HTTP server may take to finish its responses at shutdown.
const HTTP_GRACE: Duration = Duration::from_millis(10);
/// The same for the schema registry, whose responses wait for a commit.
const REGISTRY_GRACE: Duration = Duration::from_millis(200);

/// A future that is not boxed is compiled again, with all that it awaits, in each crate that awaits it.
type NodeFuture<T> = std::pin::Pin<Box<dyn Future<Output = Result<T, NodeError>> + Send>>;

/// A running node.
pub struct Node {
    context: Arc<NodeContext>,
    servers: Servers,
    http: Option<http::HttpServer>,
    address: SocketAddr,
    /// The endpoints that are advertised to clients. A node that is no broker has none.
    advertised: Vec<Endpoint>,
    http_address: Option<SocketAddr>,
    registry: Option<http::HttpServer>,
    registry_url: Option<String>,
    attachment: Option<test_control::Attachment>,
}

impl Node {
    /// Starts a node. It serves clients by the time this returns, for which a node of several has
    /// to wait until the quorum has a leader. Dropping the future abandons the startup.
    pub fn start(options: NodeOptions, env: Env) -> NodeFuture<Self> {
        Box::pin(async move {
            loop {
                match Self::run_startup(options.clone(), env.clone()).await {
                    // For the broker this is like a crash. An empty log cannot conflict again.
                    Err(NodeError::Quorum(error @ QuorumError::SetAside { .. })) => {
                        tracing::warn!("{error}, which it does now");
                    }
                    result => return result,
                }
            }
        })
    }

    async fn run_startup(options: NodeOptions, env: Env) -> Result<Self, NodeError> {
        options.create_ephemeral_dir(&env.files)?;
        let (env, bound_ports) = (options.adapt_env(env), options.bound_ports.clone());
        let NodeOptions { config, mut topics, is_embedded, test_control, bucket, .. } = options;
        let own_control = match test_control {
            Some(_) => None,
            None => TestControl::open(&config, &mut topics, &env)?,
        };
        switches::write_files(&config, &env)?;
        let test_control = test_control.or(own_control.clone());
        let context = NodeContext::new(config, env, is_embedded, test_control, bucket)?;
        let NodeContext { env, config, metrics, security, test_control, .. } = &*context;
        let bound_listeners = listeners::bind_all(&context, &bound_ports)?;
        for listener in &bound_listeners {
            listener.fetch_keys().await?;
        }
        let address = bound_listeners[0].address;
        let mut http_port = HttpPort::reserve(config, env)?;
        let registry_port = RegistryPort::reserve(config, env)?;
        let (log_dirs, controller_dirs) = dirs::inspect(config, env)?;

        let endpoints = listeners::advertised_endpoints(config, &bound_listeners, env);
        let advertised = endpoints.broker.clone();
        let (controller_listeners, client_listeners) =
            bound_listeners.into_iter().partition(|listener| listener.info.is_controller);
        let startup = Startup {
            context: context.clone(),
            log_dirs,
            client_listeners,
            controller_listeners,
            advertised: endpoints,
            topics,
        };
        let view = Arc::new(OnceLock::new());
        let mut open_http = || http_port.take().map(|port| port.open(&context, &view)).transpose();
        let mut running = env.tasks.govern(startup.run(controller_dirs));
        // A node that is locked out never gets ready, and `/health` must be able to say why.
        let (early_http, mut servers) = tokio::select! {
            biased;
            servers = &mut running => (None, servers?),
            () = security.to_controllers.lockout().wait() => (open_http()?, running.await?),
        };

        let controlled = test_control.as_ref().zip(servers.broker.as_ref());
        let attachment = controlled.map(|(control, server)| control.attach(&server.broker));
        if let Some(control) = own_control {
            control.prepare().await?;
        }
        gauges::register_process(metrics, env);
        view.get_or_init(|| ClusterView::new(&servers));
        let (http, http_address) = early_http.or(open_http()?).unzip();
        if let Some(broker) = &mut servers.broker {
            broker.open_dynamic_listeners().await;
        }
        let backend = servers.registry().as_ref().map(Arc::downgrade);
        let backends = Arc::new(move || backend.as_ref()?.upgrade());
        let (registry, registry_url) =
            registry_port.map(|it| it.open(config, env, backends)).transpose()?.unzip();
        Ok(Self {
            context,
            servers,
            http,
            address,
            advertised,
            http_address,
            registry,
            registry_url,
            attachment,
        })
    }

    /// The `ottla ready {…}` line, which scripts read from stdout.
    pub fn ready_line(&self) -> String {
        let mut ready = serde_json::json!({
            "bootstrap": self.advertised_address(),
            "http": self.http_address,
            "cluster_id": self.cluster_id(),
            "node_id": self.context.id.0,
            "data_dir": self.context.config.log.directories()[0],
        });
        let inter_broker = &self.context.config.listeners.inter_broker;
        if let Some(endpoint) = self.advertised.iter().skip(1).find(|it| *it.name == **inter_broker)
        {
            ready["inter_broker"] = endpoint.address().into();
        }
        switches::add_ready_fields(&mut ready, &self.context.config, self.registry_url());
        format!("ottla ready {ready}")
    }

    pub fn registry_url(&self) -> Option<&str> {
        self.registry_url.as_deref()
    }

    /// Where the first client listener is bound, or without one the first controller listener.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The `host:port` that clients are told, unless this node is no broker.
    pub fn advertised_address(&self) -> Option<String> {
        self.advertised.first().map(Endpoint::address)
    }

    pub fn cluster_id(&self) -> &str {
        let Servers { broker, controller } = &self.servers;
        let of_broker = broker.as_ref().map(|server| &*server.broker.cluster_id);
        of_broker.or(controller.as_ref().map(|server| &*server.apis.cluster_id)).unwrap_or_default()
    }

    pub fn is_active_controller(&self) -> bool {
        let controller = self.servers.controller.as_ref();
        controller.is_some_and(|server| server.apis.quorum.leadership().borrow().is_leader)
    }

    /// Waits until this broker has all metadata that is committed now, and knows `count` brokers.
    pub async fn wait_for_brokers(&self, count: usize) {
        let Some(server) = &self.servers.broker else { return };
        controller_link::catch_up(&server.broker.controller).await;
        let mut applied = server.broker.applied_metadata.applied_offset();
        while server.broker.image().alive_brokers().count() < count
            && applied.changed().await.is_ok()
        {}
    }

    /// The metadata as this node knows it.
    pub fn metadata(&self) -> Arc<Publisher> {
        self.servers.metadata()
    }

    pub fn test_control(&self) -> Option<&Arc<TestControl>> {
        self.context.test_control.as_ref()
    }

    /// Creates those of `topics` that do not exist, as `--topic` does.
    pub async fn create_topics(&self, topics: Vec<TopicSpec>) -> Result<(), NodeError> {
        let Some(server) = &self.servers.broker else { return Ok(()) };
        topics::create(&server.broker, topics).await
    }

    /// Lets tests and benchmarks send requests without a socket.
    ///
    /// # Panics
    /// The node is no broker.
    pub fn broker(&self) -> &Arc<ottla_broker::Broker> {
        &self.servers.broker.as_ref().expect("a node with the broker role").broker
    }

    /// Hands the broker's leaderships over, closes the listeners, waits up to `grace` for requests
    /// in progress, uploads what the bucket lacks, and flushes the logs.
    ///
    /// # Errors
    /// Something could not be made durable. The next startup then recovers as after a crash.
    pub async fn shut_down(self, grace: Duration) -> Result<(), NodeError> {
        self.context.begin_draining();
        let clock = &self.context.env.clock;
        let deadline = clock.deadline_in(grace);
        if let Some(server) = &self.servers.broker
            && self.context.config.node.controlled_shutdown_enable
        {
            server.lifecycle.drain(&server.broker.replicas.isr_manager).await;
            server.lifecycle.shut_down(deadline).await;
        }
        // A slow handover must leave the requests some time.
        let remaining = (deadline - clock.now()).max(grace / 2);
        self.shut_down_with_cluster(remaining).await
    }

    /// Like [`Node::shut_down`], but without a handover, because all other nodes stop too.
    pub fn shut_down_with_cluster(self, grace: Duration) -> NodeFuture<()> {
        Box::pin(self.run_shutdown(grace))
    }

    async fn run_shutdown(mut self, grace: Duration) -> Result<(), NodeError> {
        let env = &self.context.env;
        let deadline = env.clock.deadline_in(grace);
        if let Some(attachment) = &self.attachment {
            attachment.detach();
        }
        self.context.begin_draining();
        if let Some(registry) = self.registry {
            registry.close(REGISTRY_GRACE.min(grace)).await;
        }
        let Servers { broker, controller } = &mut self.servers;
        if let Some(broker) = broker {
            broker.stop_serving(deadline).await;
        }
        let records = OptionFuture::from(broker.as_mut().map(|it| it.finish_uploads()));
        let metadata = OptionFuture::from(controller.as_ref().map(|it| it.finish_uploads()));
        join(records, metadata).await;
        self.attachment = None;
        if let Some(http) = self.http {
            http.close(HTTP_GRACE).await;
        }
        let logs_closed = match broker {
            Some(broker) => broker.close_logs().await,
            None => Ok(()),
        };
        if let Some(controller) = controller {
            controller.shut_down(deadline).await?;
        }
        logs_closed
    }
}
