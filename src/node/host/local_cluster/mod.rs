//! A local cluster (`--brokers N`): several nodes in one process, for development and tests.
//!
//! The nodes are ordinary ones that talk over loopback TCP. Each has its own threads, so that it
//! can be stopped, killed and started again while the others run. They share the process's memory
//! ceiling, its descriptors and its fate: a node that must abort ends them all.
//!
//! This file starts and stops the whole cluster. `ports` holds each node's ports, `nodes` starts
//! and stops single nodes, and `routes` connects them to the HTTP server.

mod nodes;
mod ports;
mod routes;

use std::net::SocketAddr;
use std::sync::Arc;

use crate::NodeOptions;
use crate::http::HttpServer;
use crate::ports::http_port::HttpPort;
use crate::ports::registry_port::RegistryPort;
use crate::security::switches;
use crate::startup::Servers;
use crate::{HTTP_GRACE, MemoryBudget, NodeError, NodeFuture, TestControl};
use ottla_base::env::Env;
use ottla_config::BrokerConfig;

pub use nodes::LocalNodes;
use ports::ReservedPorts;

/// A running local cluster. Dropping it stops the nodes, and blocks until they have ended.
pub struct LocalCluster {
    nodes: Arc<LocalNodes>,
    ports: ReservedPorts,
    http: Option<HttpServer>,
    http_address: Option<SocketAddr>,
    registry: Option<HttpServer>,
    registry_url: Option<String>,
    config: BrokerConfig,
}

impl LocalCluster {
    /// Starts all nodes, and returns when each of them knows all brokers and the initial topics.
    /// Dropping the future abandons the startup.
    pub fn start(options: NodeOptions, env: Env) -> NodeFuture<Self> {
        Box::pin(Self::run_startup(options, env))
    }

    async fn run_startup(options: NodeOptions, env: Env) -> Result<Self, NodeError> {
        options.create_ephemeral_dir(&env.files)?;
        let env = options.adapt_env(env);
        let NodeOptions { config, mut topics, is_embedded, .. } = options;
        MemoryBudget::from_config(&config, &env.files).check_share()?;
        let ports = ReservedPorts::reserve(&config, &env)?;
        switches::write_files(&config, &env)?;
        let http_port = HttpPort::reserve(&config, &env)?;
        let registry_port = RegistryPort::reserve(&config, &env)?;
        let test_control = TestControl::open(&config, &mut topics, &env)?;
        let configs = config.local_nodes(&ports.numbers)?;
        let nodes = LocalNodes::new(configs, is_embedded, test_control, ports.handed_over());
        let mut cluster = Self {
            nodes,
            ports,
            http: None,
            http_address: None,
            registry: None,
            registry_url: None,
            config,
        };
        cluster.nodes.start_all(topics).await?;
        let (nodes, config) = (&cluster.nodes, &cluster.config);
        if let Some(control) = nodes.test_control() {
            control.prepare().await?;
        }
        let running = nodes.clone();
        let images = Arc::new(move || running.image());
        let open = |port: HttpPort| port.serve(config, &env, routes::new(nodes), images);
        (cluster.http, cluster.http_address) = http_port.map(open).transpose()?.unzip();
        let running = nodes.clone();
        let open = |port: RegistryPort| {
            port.open(config, &env, Arc::new(move || running.first(Servers::registry)))
        };
        (cluster.registry, cluster.registry_url) = registry_port.map(open).transpose()?.unzip();
        Ok(cluster)
    }

    pub fn registry_url(&self) -> Option<&str> {
        self.registry_url.as_deref()
    }

    pub fn nodes(&self) -> &Arc<LocalNodes> {
        &self.nodes
    }

    /// Where each node's client listener is bound, in the order of their ids.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.ports.client_addresses
    }

    /// The `ottla ready {…}` line, with the fields of a single node's and `nodes`.
    pub fn ready_line(&self) -> String {
        let mut ready = serde_json::json!({
            "bootstrap": self.nodes.bootstrap_servers(),
            "http": self.http_address,
            "cluster_id": self.nodes.cluster_id(),
            "node_id": self.config.ottla.brokers_first_id,
            "data_dir": self.config.log.directories()[0],
            "nodes": self.nodes.describe(),
        });
        switches::add_ready_fields(&mut ready, &self.config, self.registry_url());
        format!("ottla ready {ready}")
    }

    /// Shuts all nodes down together.
    ///
    /// # Errors
    /// A node could not make something durable. It recovers as after a crash.
    pub async fn shut_down(mut self) -> Result<(), NodeError> {
        let turn = self.nodes.take_turn().await;
        self.nodes.prepare_stop().await;
        self.nodes.close();
        drop(turn);
        self.nodes.wait_until_stopped().await;
        for http in self.http.take().into_iter().chain(self.registry.take()) {
            http.close(HTTP_GRACE).await;
        }
        self.nodes.join()
    }
}

impl Drop for LocalCluster {
    fn drop(&mut self) {
        self.nodes.close();
        // The node's own thread has logged the error.
        let _ = self.nodes.join();
    }
}
