//! Starts, stops and kills the nodes of a local cluster, and keeps track of their states.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use futures_util::future::join_all;
use serde::Serialize;
use tokio::sync::{Barrier, watch};

use crate::ports::listeners::BoundPorts;
use crate::startup::Servers;
use crate::{ControlThread, Node, NodeError, StopMode, StopSignal};
use crate::{NodeOptions, TestControl, TopicSpec};
use ottla_base::common::lock;
use ottla_base::env::Env;
use ottla_base::telemetry::Metrics;
use ottla_config::{BrokerConfig, ConfigWarnings};
use ottla_metadata::Image;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeState {
    Starting,
    Running,
    Stopping,
    /// Nothing of the node is left, so it can be started again.
    #[default]
    Stopped,
}

/// A node as `GET /nodes` and the ready line show it.
#[derive(Debug, Serialize)]
pub struct NodeDescription {
    pub node_id: i32,
    pub state: NodeState,
    /// The address that clients are told.
    pub bootstrap: Option<String>,
    /// The address of its controller listener, if it is a voter.
    pub controller: Option<String>,
    pub active_controller: bool,
    pub data_dir: String,
    /// Why the node is stopped, if it failed.
    pub error: Option<String>,
}

/// The reason why a node was not started or stopped as asked.
#[derive(Debug, thiserror::Error)]
pub enum NodeActionError {
    #[error("there is no node {0}")]
    UnknownNode(i32),
    #[error("the cluster is shutting down")]
    ShuttingDown,
    #[error("node {id}: {reason}")]
    Failure { id: i32, reason: String },
}

/// The nodes of a local cluster, in the order of their ids.
pub struct LocalNodes {
    nodes: Vec<LocalNode>,
    is_embedded: bool,
    test_control: Option<Arc<TestControl>>,
    bound_ports: BoundPorts,
    cluster_id: OnceLock<String>,
    status: Mutex<ClusterStatus>,
    /// Signals each change of `status`.
    changes: watch::Sender<()>,
}

struct LocalNode {
    config: BrokerConfig,
    advertised_address: OnceLock<String>,
    /// The node's thread keeps the node here while it runs, so that others can look at it.
    running: Mutex<Option<Node>>,
}

struct ClusterStatus {
    is_closed: bool,
    runs: Vec<NodeRun>,
}

/// The current or last run of a node.
#[derive(Default)]
struct NodeRun {
    state: NodeState,
    thread: Option<ControlThread>,
    error: Option<String>,
}

impl Drop for NodeRun {
    fn drop(&mut self) {
        // The thread has logged its error, and the caller that waited for it has been told.
        let _ = self.thread.as_mut().map(ControlThread::join);
    }
}

impl LocalNodes {
    pub(super) fn new(
        configs: Vec<BrokerConfig>,
        is_embedded: bool,
        test_control: Option<Arc<TestControl>>,
        bound_ports: BoundPorts,
    ) -> Arc<Self> {
        let runs = configs.iter().map(|_| NodeRun::default()).collect();
        let to_node = |config| LocalNode {
            config,
            advertised_address: OnceLock::new(),
            running: Mutex::default(),
        };
        Arc::new(Self {
            nodes: configs.into_iter().map(to_node).collect(),
            is_embedded,
            test_control,
            bound_ports,
            cluster_id: OnceLock::new(),
            status: Mutex::new(ClusterStatus { is_closed: false, runs }),
            changes: watch::Sender::new(()),
        })
    }

    /// Starts all nodes at once, and waits until they run or one of them fails.
    pub(super) async fn start_all(
        self: &Arc<Self>,
        topics: Vec<TopicSpec>,
    ) -> Result<(), NodeError> {
        let count = self.nodes.len();
        let startup = Arc::new(JointStartup { count, barrier: Barrier::new(count), topics });
        for index in 0..count {
            self.update(|status| self.spawn(index, Some(startup.clone()), status))?;
        }
        self.wait_for(|status| {
            status.count(NodeState::Starting) == 0 || status.count(NodeState::Stopped) > 0
        })
        .await;
        let failed = self.update(|status| {
            status.runs.iter_mut().find(|run| run.state == NodeState::Stopped)?.thread.take()
        });
        failed.map_or(Ok(()), |mut thread| thread.join())
    }

    /// Starts a node unless it runs, and waits until it and all other starting nodes serve clients.
    /// While too few voters are up for that it does not wait, so that the next can be started.
    pub async fn start(self: &Arc<Self>, id: i32) -> Result<(), NodeActionError> {
        let index = self.index_of(id)?;
        let _turn = self.take_turn().await;
        self.wait_for(|status| status.runs[index].state != NodeState::Stopping).await;
        self.update(|status| match status.runs[index].state {
            _ if status.is_closed => Err(NodeActionError::ShuttingDown),
            NodeState::Stopped => self
                .spawn(index, None, status)
                .map_err(|error| NodeActionError::Failure { id, reason: error.to_string() }),
            _ => Ok(()),
        })?;
        self.wait_for(|status| {
            status.count(NodeState::Starting) == 0 || !self.has_majority(status)
        })
        .await;
        self.outcome(id, index)
    }

    /// Ends a node unless it is stopped, and waits until nothing of it is left.
    pub async fn stop(&self, id: i32, mode: StopMode) -> Result<(), NodeActionError> {
        let index = self.index_of(id)?;
        let _turn = self.take_turn().await;
        if !self.update(|status| status.runs[index].request_stop(mode)) {
            return Ok(());
        }
        self.wait_for(|status| status.runs[index].state != NodeState::Stopping).await;
        self.outcome(id, index)
    }

    pub fn test_control(&self) -> Option<&Arc<TestControl>> {
        self.test_control.as_ref()
    }

    /// A test's call must not lose a node halfway.
    pub(super) async fn take_turn(&self) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        Some(self.test_control.as_ref()?.take_turn().await)
    }

    /// Lets the followers catch up while all nodes still run, because any of them may lead next.
    pub(super) async fn prepare_stop(&self) {
        let unpaused = self.nodes.iter().filter(|node| !self.is_paused(node));
        let brokers = Vec::from_iter(unpaused.filter_map(|node| {
            Some(node.running().as_ref()?.servers.broker.as_ref()?.broker.clone())
        }));
        join_all(brokers.iter().map(|it| it.replicas.isr_manager.prepare_stop())).await;
    }

    /// Begins to shut all nodes down, for good.
    pub(super) fn close(&self) {
        self.update(|status| {
            status.is_closed = true;
            for run in &mut status.runs {
                if !run.request_stop(StopMode::WithCluster) {
                    // An earlier failure is not one of this shutdown.
                    *run = NodeRun::default();
                }
            }
        });
    }

    pub(super) fn is_closed(&self) -> bool {
        lock(&self.status).is_closed
    }

    pub(super) async fn wait_until_stopped(&self) {
        self.wait_for(|status| status.count(NodeState::Stopped) == self.nodes.len()).await;
    }

    /// Blocks until the threads of all nodes have ended, and returns the first of their errors.
    pub(super) fn join(&self) -> Result<(), NodeError> {
        let threads: Vec<_> =
            self.update(|status| status.runs.iter_mut().flat_map(|it| it.thread.take()).collect());
        threads.into_iter().map(|mut thread| thread.join()).fold(Ok(()), Result::and)
    }

    pub fn describe(&self) -> Vec<NodeDescription> {
        let status = lock(&self.status);
        let describe = |(node, run): (&LocalNode, &NodeRun)| {
            let controller = node.config.listeners.controller.first();
            NodeDescription {
                node_id: node.config.node.node_id,
                state: run.state,
                bootstrap: node.advertised_address.get().cloned(),
                controller: controller.map(|it| format!("{}:{}", it.host, it.port)),
                active_controller: !self.is_paused(node)
                    && node.running().as_ref().is_some_and(Node::is_active_controller),
                data_dir: node.config.log.directories()[0].clone(),
                error: run.error.clone(),
            }
        };
        self.nodes.iter().zip(&status.runs).map(describe).collect()
    }

    /// The addresses of all nodes, separated by commas.
    pub fn bootstrap_servers(&self) -> String {
        let addresses = self.nodes.iter().filter_map(|node| node.advertised_address.get());
        addresses.map(String::as_str).collect::<Vec<_>>().join(",")
    }

    pub(super) fn cluster_id(&self) -> Option<&String> {
        self.cluster_id.get()
    }

    /// The greatest count that a running node knows of.
    pub(super) fn under_replicated_count(&self) -> usize {
        let publishers =
            self.nodes.iter().filter_map(|node| Some(node.running().as_ref()?.metadata()));
        publishers.map(|it| it.image().topics().under_replicated_count()).max().unwrap_or(0)
    }

    /// The metadata as the first node that runs knows it.
    pub(super) fn image(&self) -> Option<Arc<Image>> {
        self.first(|servers| Some(servers.committed_metadata().image()))
    }

    /// A part of the first node that runs, and of a paused one only if all are.
    pub(super) fn first<T>(&self, part: fn(&Servers) -> Option<T>) -> Option<T> {
        let unpaused = self.nodes.iter().filter(|node| !self.is_paused(node));
        unpaused.chain(&self.nodes).find_map(|node| part(&node.running().as_ref()?.servers))
    }

    /// Why the first node that is locked out of the quorum is. All have the same principal.
    pub(super) fn lockout(&self) -> Option<String> {
        let explain = |node: &Node| node.context.security.to_controllers.lockout().explanation();
        self.nodes.iter().find_map(|node| node.running().as_ref().and_then(explain))
    }

    /// The id and the metrics of each node that runs.
    pub(super) fn metrics(&self) -> impl Iterator<Item = (i32, Arc<Metrics>)> {
        let of_node = |node: &Node| (node.context.id.0, node.context.metrics.clone());
        self.nodes.iter().filter_map(move |node| node.running().as_ref().map(of_node))
    }

    fn spawn(
        self: &Arc<Self>,
        index: usize,
        startup: Option<Arc<JointStartup>>,
        status: &mut ClusterStatus,
    ) -> Result<(), NodeError> {
        let config = self.nodes[index].config.clone();
        // At this level no filter of levels hides the span.
        let span = tracing::error_span!(parent: None, "node", id = config.node.node_id);
        let options = NodeOptions {
            is_embedded: self.is_embedded,
            test_control: self.test_control.clone(),
            bound_ports: self.bound_ports.clone(),
            ..NodeOptions::new(config, ConfigWarnings::default())
        };
        let nodes = self.clone();
        let work =
            async move |options, env, stop| nodes.run(index, options, env, startup, stop).await;
        let nodes = self.clone();
        let on_exit = move |error: Option<&NodeError>| nodes.mark_stopped(index, error);
        let thread = Some(ControlThread::spawn(options, span, work, on_exit)?);
        status.runs[index] = NodeRun { state: NodeState::Starting, thread, error: None };
        Ok(())
    }

    /// Runs a node from startup to shutdown, on its control thread.
    async fn run(
        &self,
        index: usize,
        options: NodeOptions,
        env: Env,
        startup: Option<Arc<JointStartup>>,
        mut stop: StopSignal,
    ) -> Result<(), NodeError> {
        let Some(node) = stop.interrupt(Node::start(options, env)).await else { return Ok(()) };
        let node = node?;
        if let Some(startup) = startup {
            stop.interrupt(startup.complete(&node)).await.transpose()?;
        }
        let local = &self.nodes[index];
        self.cluster_id.get_or_init(|| node.cluster_id().to_owned());
        local.advertised_address.get_or_init(|| node.advertised_address().unwrap_or_default());
        *local.running() = Some(node);
        let _guard = RunningNodeGuard(local);
        self.update(|status| {
            if status.runs[index].state == NodeState::Starting {
                status.runs[index].state = NodeState::Running;
            }
        });
        tracing::info!("running");
        let mode = stop.wait().await;
        let Some(node) = local.running().take() else { return Ok(()) };
        mode.shut_down(node).await
    }

    fn mark_stopped(&self, index: usize, error: Option<&NodeError>) {
        match error {
            Some(error) => tracing::error!(%error, "failed"),
            None => tracing::info!("stopped"),
        }
        self.update(|status| {
            let run = &mut status.runs[index];
            (run.state, run.error) = (NodeState::Stopped, error.map(ToString::to_string));
        });
    }

    fn is_paused(&self, node: &LocalNode) -> bool {
        self.test_control.as_ref().is_some_and(|it| it.is_paused(node.config.node.node_id))
    }

    fn has_majority(&self, status: &ClusterStatus) -> bool {
        let voters = &status.runs[..self.nodes[0].config.local_voter_count()];
        let up = self.nodes.iter().zip(voters).filter(|(node, run)| {
            matches!(run.state, NodeState::Starting | NodeState::Running) && !self.is_paused(node)
        });
        up.count() > voters.len() / 2
    }

    fn outcome(&self, id: i32, index: usize) -> Result<(), NodeActionError> {
        let reason = lock(&self.status).runs[index].error.clone();
        reason.map_or(Ok(()), |reason| Err(NodeActionError::Failure { id, reason }))
    }

    fn index_of(&self, id: i32) -> Result<usize, NodeActionError> {
        let index = self.nodes.iter().position(|node| node.config.node.node_id == id);
        index.ok_or(NodeActionError::UnknownNode(id))
    }

    fn update<T>(&self, change: impl FnOnce(&mut ClusterStatus) -> T) -> T {
        let output = change(&mut lock(&self.status));
        self.changes.send_replace(());
        output
    }

    async fn wait_for(&self, condition: impl Fn(&ClusterStatus) -> bool) {
        let mut changes = self.changes.subscribe();
        while !condition(&lock(&self.status)) {
            // The sender lives in `self`, so waiting cannot fail.
            let _ = changes.changed().await;
        }
    }
}

impl ClusterStatus {
    fn count(&self, state: NodeState) -> usize {
        self.runs.iter().filter(|run| run.state == state).count()
    }
}

impl NodeRun {
    /// Returns `false` if the node is stopped already.
    fn request_stop(&mut self, mode: StopMode) -> bool {
        if self.state == NodeState::Stopped {
            return false;
        }
        self.state = NodeState::Stopping;
        self.thread.iter().for_each(|thread| thread.request_stop(mode));
        true
    }
}

impl LocalNode {
    fn running(&self) -> MutexGuard<'_, Option<Node>> {
        lock(&self.running)
    }
}

/// Makes sure that a killed node is dropped with the rest of its tasks.
struct RunningNodeGuard<'a>(&'a LocalNode);

impl Drop for RunningNodeGuard<'_> {
    fn drop(&mut self) {
        let node = self.0.running().take();
        drop(node);
    }
}

/// The last steps of the cluster's startup, which all nodes take together.
struct JointStartup {
    count: usize,
    barrier: Barrier,
    topics: Vec<TopicSpec>,
}

impl JointStartup {
    async fn complete(&self, node: &Node) -> Result<(), NodeError> {
        // Until all have started, the metadata may still list the brokers of the previous process.
        let is_first = self.barrier.wait().await.is_leader();
        node.wait_for_brokers(self.count).await;
        if !self.topics.is_empty() {
            if is_first {
                node.create_topics(self.topics.clone()).await?;
            }
            self.barrier.wait().await;
            node.wait_for_brokers(self.count).await;
        }
        Ok(())
    }
}
