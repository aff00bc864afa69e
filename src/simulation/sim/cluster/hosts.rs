//! The machines of a simulated cluster, and the ways in which their nodes start and end.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::watch;

use super::super::{SHUTDOWN_GRACE, START_MS};
use super::client::ClusterClient;
use super::disks::DiskFault;
use super::invariants::{ClusterObserver, Rewind, SharedObserver};
use super::log::Warnings;
use super::model::{Cause, Loss};
use super::topology::{NodeId, Topology, host_name, ip};
use super::{ClusterModel, RECOVERY_TIME, topics};
use ottla_base::env::{
    Clock, Env, Files, LinkState, Net, Random, Scheduler, SimFiles, SimNetwork, SimProcess, Tasks,
};
use ottla_metadata::Image;
use ottla_node::{Node, NodeOptions, TestControl};
use ottla_quorum::Quorum;
use ottla_remote::{Bucket, SimStore};

/// No test takes this much virtual time unless it is stuck.
const RUN_TIME_MAX: Duration = Duration::from_secs(600);
/// How often a test looks at a condition that it waits for.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const CLIENT_IP: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 1, 1));

/// With its type erased, the runtime is compiled once and not for each test.
type BoxedTest<'a> =
    Box<dyn FnOnce(SimCluster) -> Pin<Box<dyn Future<Output = SimCluster> + 'a>> + 'a>;

/// Where a node's process stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeStatus {
    Starting,
    Running,
    Stopping,
    Down,
}

struct SimHost {
    disk: SimFiles,
    /// How far the wall clock is ahead.
    wall_offset_ms: i64,
    boot: Option<Boot>,
}

/// One life of a node's process.
struct Boot {
    process: SimProcess,
    env: Env,
    status: watch::Sender<NodeStatus>,
}

/// A cluster, and a test's means of disturbing and watching it.
pub struct SimCluster {
    /// A change takes effect at each node's next startup.
    pub topology: Topology,
    pub random: Random,
    pub network: SimNetwork,
    pub clock: Clock,
    pub client_env: Env,
    pub warnings: Warnings,
    /// See [`ClusterClient::expects_full_disks`].
    pub expects_storage_errors: bool,
    /// The nodes that start from now on are under it.
    pub test_control: Option<Arc<TestControl>>,
    /// The bucket of the nodes that have `ottla.remote.url`.
    pub store: Option<SimStore>,
    pub scheduler: Scheduler,
    hosts: BTreeMap<NodeId, SimHost>,
    observer: SharedObserver,
    model: Arc<Mutex<ClusterModel>>,
}

impl Drop for Boot {
    /// The observer refers to its process, so a long search would otherwise keep every disk.
    fn drop(&mut self) {
        self.process.observe_steps(|_| {});
    }
}

impl SimCluster {
    /// Runs `test` on a cluster whose nodes have not been started.
    pub fn run<T>(seed: u64, topology: Topology, test: impl AsyncFnOnce(&mut Self) -> T) -> T {
        let mut output = None;
        let slot = &mut output;
        let test: BoxedTest<'_> = Box::new(|mut cluster| {
            Box::pin(async move {
                *slot = Some(test(&mut cluster).await);
                cluster
            })
        });
        Self::run_boxed(seed, topology, test);
        output.expect("the test has ended")
    }

    fn run_boxed(seed: u64, topology: Topology, test: BoxedTest<'_>) {
        let random = Random::seeded(seed);
        Scheduler::run(Random::seeded(random.next_u64()), async |scheduler| {
            let cluster = Self::new(scheduler, random, topology, START_MS);
            let clock = cluster.clock.clone();
            let _log = cluster.warnings.subscribe(&clock);
            tracing::info!(topology = ?cluster.topology);
            let result = clock.timeout_at(clock.deadline_in(RUN_TIME_MAX), test(cluster)).await;
            let mut cluster = result.expect("the test is stuck");
            cluster.kill(&cluster.topology.nodes()).await;
        })
    }

    fn new(scheduler: Scheduler, random: Random, topology: Topology, wall_ms: i64) -> Self {
        let delay_max = Duration::from_millis([0, 1, 1, 5][random.below(4) as usize]);
        let network = SimNetwork::new(Random::seeded(random.next_u64()), delay_max);
        topology
            .nodes()
            .into_iter()
            .for_each(|node| network.set_name(&host_name(node), &[ip(node)]));
        let clock = Clock::simulated(wall_ms);
        let client_env = Env {
            clock: clock.clone(),
            random: Random::seeded(random.next_u64()),
            files: Files::Sim(SimFiles::default()),
            net: Net::Sim(network.host(CLIENT_IP)),
            tasks: Tasks::in_process(scheduler.new_process("clients"), random.clone()),
        };
        let host = || SimHost { disk: topology.empty_disk(), wall_offset_ms: 0, boot: None };
        Self {
            hosts: topology.nodes().into_iter().map(|node| (node, host())).collect(),
            topology,
            random,
            network,
            clock,
            client_env,
            warnings: Warnings::default(),
            expects_storage_errors: false,

            test_control: None,
            store: None,
            scheduler,
            observer: SharedObserver::default(),
            model: Arc::default(),
        }
    }

    /// Another cluster with the same settings, store and time, on a network of its own.
    pub fn neighbour(&self) -> Self {
        let (scheduler, random) = (self.scheduler.clone(), self.random.clone());
        let other = Self::new(scheduler, random, self.topology.clone(), self.clock.wall_ms());
        Self { store: self.store.clone(), warnings: self.warnings.clone(), ..other }
    }

    pub fn client(&self) -> ClusterClient {
        let env = Env { random: Random::seeded(self.random.next_u64()), ..self.client_env.clone() };
        let (model, observer) = (self.model.clone(), self.observer.clone());
        let mut client = ClusterClient::new(env, &self.topology, model, observer);
        client.expects_full_disks = self.expects_storage_errors;
        client
    }

    pub fn model(&self) -> MutexGuard<'_, ClusterModel> {
        self.model.lock().expect("no client has panicked")
    }

    pub fn observer(&self) -> MutexGuard<'_, ClusterObserver> {
        self.observer.lock()
    }

    pub fn disk(&self, node: NodeId) -> &SimFiles {
        &self.hosts[&node].disk
    }

    fn host_mut(&mut self, node: NodeId) -> &mut SimHost {
        self.hosts.get_mut(&node).expect("a node of the topology")
    }

    pub fn status(&self, node: NodeId) -> NodeStatus {
        self.hosts[&node].boot.as_ref().map_or(NodeStatus::Down, |boot| *boot.status.borrow())
    }

    /// The digests of all traffic and of all disk operations so far.
    pub fn trace(&self) -> (u64, u64) {
        let disks = self.hosts.values().map(|host| host.disk.trace());
        (self.network.trace(), disks.fold(0, |all, disk| all.rotate_left(1) ^ disk))
    }

    /// Starts the node unless it is up, and does not wait for its startup to finish.
    pub async fn start(&mut self, node: NodeId) {
        match self.status(node) {
            NodeStatus::Starting | NodeStatus::Running => return,
            NodeStatus::Stopping => self.wait_for_exit(&[node]).await,
            NodeStatus::Down => self.kill(&[node]).await,
        }
        tracing::info!(node, "start");
        self.network.set_unplugged(ip(node), false);
        let process = self.scheduler.new_process(&format!("node {node}"));
        let SimHost { disk, wall_offset_ms, .. } = &self.hosts[&node];
        let env = Env {
            clock: Clock::simulated(self.clock.wall_ms() + wall_offset_ms),
            random: Random::seeded(self.random.next_u64()),
            files: Files::Sim(disk.clone()),
            net: Net::Sim(self.network.host(ip(node))),
            tasks: Tasks::in_process(process.clone(), Random::seeded(self.random.next_u64())),
        };
        self.observer().records.disks.insert(node, disk.clone());
        let clock = env.clock.clone();
        let (disk, tasks) = (disk.clone(), env.tasks.clone());
        let (network, observer) = (self.network.clone(), self.observer.clone());
        let status = watch::Sender::new(NodeStatus::Starting);
        let exit_status = status.clone();
        process.observe_steps(move |process| {
            if !disk.has_power() {
                // What the last step has committed may have been answered.
                observer.lock().check_last_step(node, process);
                network.set_unplugged(ip(node), true);
                exit_status.send_replace(NodeStatus::Down);
            } else if tasks.is_aborted() {
                observer.lock().check_last_step(node, process);
                let is_excused = observer.lock().may_exit(node) && tasks.panicked_count() == 0;
                assert!(is_excused, "node {node} aborted its process");
                exit_status.send_replace(NodeStatus::Down);
            } else {
                // The checks read the metadata log too.
                let bytes_max = disk.fail_reads_above(usize::MAX);
                let mut observer = observer.lock();
                observer.records.wall_ms = observer.records.wall_ms.max(clock.wall_ms());
                observer.check_step(node, process);
                disk.fail_reads_above(bytes_max);
            }
            if *exit_status.borrow() == NodeStatus::Down {
                observer.lock().forget_process(node);
                disk.power_off();
                process.kill();
            }
        });
        let test_control = self.test_control.clone();
        let mut options = NodeOptions { test_control, ..self.topology.node_options(node) };
        options.bucket = self.store.clone().map(|store| Bucket(Arc::new(store)));
        // Loading would refuse this for a node of several, but a local cluster's nodes have it.
        options.config.ottla.test = options.test_control.is_some();
        env.tasks.spawn_control(run_node(
            options,
            env.clone(),
            self.disk(node).clone(),
            status.clone(),
            self.observer.clone(),
            self.clock.clone(),
        ));
        self.host_mut(node).boot = Some(Boot { process, env, status });
    }

    pub async fn start_all(&mut self) {
        for node in self.topology.nodes() {
            self.start(node).await;
        }
    }

    /// Starts the nodes that are down, and waits until the cluster is complete.
    pub async fn start_complete(&mut self) {
        self.start_all().await;
        self.wait_until_complete(RECOVERY_TIME + self.topology.session_timeout).await;
    }

    /// Like `kill -9`: the page cache survives, and the peers' streams close.
    pub async fn kill(&mut self, nodes: &[NodeId]) {
        let boots =
            nodes.iter().filter_map(|node| Some((*node, self.host_mut(*node).boot.take()?)));
        let mut ended = Vec::new();
        for (node, boot) in boots.collect::<Vec<_>>() {
            self.observer().forget_process(node);
            self.disk(node).power_off();
            boot.process.kill();
            ended.push(node);
        }
        if !ended.is_empty() {
            // The tasks are dropped before time advances.
            self.clock.sleep(Duration::from_millis(1)).await;
        }
        ended.into_iter().for_each(|node| self.disk(node).kill());
    }

    /// Unsynced writes are torn or lost, and the peers hear nothing until the next start.
    pub async fn cut_power(&mut self, nodes: &[NodeId]) {
        nodes.iter().for_each(|node| self.network.set_unplugged(ip(*node), true));
        self.kill(nodes).await;
        for node in nodes {
            let before = self.inventory(*node);
            self.disk(*node).crash(self.random.next_u64());
            self.excuse_difference(*node, &before, DiskFault::PowerLoss);
        }
    }

    /// Kills the node and gives it an empty disk.
    pub async fn wipe(&mut self, node: NodeId) {
        self.replace_disk(node, self.topology.empty_disk()).await;
    }

    pub async fn replace_disk(&mut self, node: NodeId, disk: SimFiles) {
        self.kill(&[node]).await;
        let before = self.inventory(node);
        self.host_mut(node).disk = disk;
        if !self.observer().is_stranger(node) {
            self.excuse_difference(node, &before, DiskFault::OtherDisk);
        }
        self.observer().forget_disk(node);
    }

    /// Kills all nodes, and gives those of the present topology empty disks.
    pub async fn replace_all_hosts(&mut self) {
        self.kill(&Vec::from_iter(self.hosts.keys().copied())).await;
        for node in self.topology.nodes() {
            let wall_offset_ms = self.hosts.get(&node).map_or(0, |it| it.wall_offset_ms);
            let disk = self.topology.empty_disk();
            self.hosts.insert(node, SimHost { disk, wall_offset_ms, boot: None });
        }
        self.observer().forget_all_disks();
        // Only what the bucket has must return.
        let loss = Loss { cause: Cause::ClusterLoss, from: 0 };
        self.observer().records.iter_mut().for_each(|it| it.excuse_loss(loss));
    }

    /// A stranger is a stopped node whose disk is of another cluster. Neither the checks nor the
    /// clients see it.
    pub fn set_stranger(&self, node: NodeId, is_stranger: bool) {
        self.observer().set_stranger(node, is_stranger);
        let link = if is_stranger { LinkState::Refusing } else { LinkState::Open };
        self.network.set_link(CLIENT_IP, ip(node), link);
    }

    /// From now on the node may exit with an error, which is then its last warning.
    pub fn excuse_exit(&self, node: NodeId) {
        self.observer().excused_exits.insert(node);
    }

    /// All logs are about to be replaced. Their histories begin anew when the cluster is next found
    /// complete, and its replicas must then agree with each other.
    /// With the metadata, so do the quorum's invariants, and any node may exit.
    pub fn excuse_rewind(&self, rewind: Rewind) {
        let mut observer = self.observer();
        observer.rewind = observer.rewind.max(Some(rewind));
        observer.records.rewind();
        if rewind == Rewind::Metadata {
            observer.excused_exits.extend(self.topology.nodes());
        }
    }

    /// Like SIGTERM, which ends a node at once if it is still starting.
    pub async fn request_stop(&mut self, nodes: &[NodeId]) {
        let mut starting = Vec::new();
        for node in nodes {
            match (self.status(*node), &self.hosts[node].boot) {
                (NodeStatus::Starting, _) => starting.push(*node),
                (NodeStatus::Running, Some(boot)) => {
                    _ = boot.status.send_replace(NodeStatus::Stopping)
                }
                _ => {}
            }
        }
        self.kill(&starting).await;
    }

    /// Stops the nodes in order.
    pub async fn stop(&mut self, nodes: &[NodeId]) {
        self.request_stop(nodes).await;
        self.wait_for_exit(nodes).await;
    }

    async fn wait_for_exit(&mut self, nodes: &[NodeId]) {
        self.set_paused(nodes, false);
        let have_exited = |it: &Self| nodes.iter().all(|node| it.status(*node) == NodeStatus::Down);
        // A stop waits for work that a slow disk still holds up.
        let limit = 2 * SHUTDOWN_GRACE + self.scheduler.longest_block();
        self.wait_until(limit, "the nodes exit", have_exited).await;
        self.kill(nodes).await;
    }

    pub fn set_paused(&self, nodes: &[NodeId], is_paused: bool) {
        let boots = nodes.iter().filter_map(|node| self.hosts[node].boot.as_ref());
        boots.for_each(|boot| boot.process.set_paused(is_paused));
    }

    pub fn wall_ms(&self, node: NodeId) -> i64 {
        self.clock.wall_ms() + self.hosts[&node].wall_offset_ms
    }

    pub fn step_wall_clock(&mut self, node: NodeId, step_ms: i64) {
        let host = self.host_mut(node);
        host.wall_offset_ms += step_ms;
        host.boot.iter().for_each(|boot| boot.env.clock.step_wall(step_ms));
    }

    /// Sets the links from `node` to all other nodes. Clients are not affected.
    pub fn set_links_from(&self, node: NodeId, link: LinkState) {
        self.hosts.keys().for_each(|other| self.network.set_link(ip(node), ip(*other), link));
    }

    pub fn set_links_to(&self, node: NodeId, link: LinkState) {
        self.hosts.keys().for_each(|other| self.network.set_link(ip(*other), ip(node), link));
    }

    /// Has a controller take a snapshot and drop the log before it, as if the log had grown long.
    pub fn compact_metadata_log(&self, node: NodeId) {
        if let (Some(boot), Some(quorum)) = (&self.hosts[&node].boot, self.quorum(node)) {
            boot.env.tasks.spawn_control(async move { quorum.compact().await });
        }
    }

    /// Ends all faults, and starts the nodes that are down.
    pub async fn heal(&mut self) {
        tracing::info!("heal");
        self.network.open_all_links();
        self.set_paused(&self.topology.nodes(), false);
        self.hosts.values().for_each(|host| host.disk.set_call_duration(Duration::ZERO));
        self.hosts.values().for_each(|host| host.disk.set_free_bytes(u64::MAX));
        self.start_all().await;
    }

    pub fn quorum(&self, node: NodeId) -> Option<Arc<Quorum>> {
        self.observer().quorum(node)
    }

    /// The highest term that any controller has reached.
    pub fn term(&self) -> i32 {
        self.observer().term()
    }

    /// The newest image that any node has had.
    pub fn image(&self) -> Arc<Image> {
        self.observer().newest_image()
    }

    pub fn active_controller(&self) -> NodeId {
        self.observer().active_controller().expect("an active controller")
    }

    /// Waits until `condition` holds, and returns whether that happened within `limit`.
    pub async fn holds_within(&self, limit: Duration, condition: impl Fn(&Self) -> bool) -> bool {
        let deadline = self.clock.deadline_in(limit);
        while !condition(self) {
            if self.clock.now() >= deadline {
                return false;
            }
            self.clock.sleep(POLL_INTERVAL).await;
        }
        true
    }

    /// Waits until `condition` holds, and panics if that takes longer than `limit`.
    pub async fn wait_until(&self, limit: Duration, what: &str, condition: impl Fn(&Self) -> bool) {
        assert!(self.holds_within(limit, condition).await, "not within {limit:?}: {what}");
    }

    /// Waits until all nodes run, all controllers vote, all nodes see all brokers unfenced, and all
    /// replicas are in sync.
    pub async fn wait_until_complete(&self, limit: Duration) {
        let is_complete = self.holds_within(limit, |it| it.find_defect().is_none()).await;
        assert!(is_complete, "after {limit:?}, {}", self.find_defect().unwrap_or_default());
    }

    pub fn find_defect(&self) -> Option<String> {
        let mut nodes = self.topology.nodes().into_iter();
        match nodes.find(|node| self.status(*node) != NodeStatus::Running) {
            Some(node) => Some(format!("node {node} is {:?}", self.status(node))),
            None => self.observer().find_defect(&self.topology),
        }
    }

    /// Asserts that a healed cluster becomes complete, and takes changes through every broker, in
    /// time.
    pub async fn verify_recovery(&self) {
        let limit = RECOVERY_TIME + self.topology.session_timeout;
        let mut client = self.client();
        client.insist_until(self.clock.deadline_in(limit));
        self.wait_until_complete(limit).await;
        topics::change_metadata_through_each_broker(&mut client).await;
        // A fencing from the time of the faults may have been committed only with these changes.
        self.wait_until_complete(limit).await;
    }
}

/// The main task of a node's process.
async fn run_node(
    options: NodeOptions,
    env: Env,
    disk: SimFiles,
    status: watch::Sender<NodeStatus>,
    observer: SharedObserver,
    cluster_clock: Clock,
) {
    let id = options.config.node.node_id;
    let result = async {
        let node = Node::start(options, env).await?;
        status.send_replace(NodeStatus::Running);
        // This task has a sender, so waiting cannot fail.
        let _ = status.subscribe().wait_for(|status| *status == NodeStatus::Stopping).await;
        node.shut_down(SHUTDOWN_GRACE).await
    };
    if let Err(error) = result.await {
        let hang_end = observer.lock().hang_ends.get(&id).copied();
        let has_met_stall = hang_end
            .is_some_and(|end| cluster_clock.now() < end + RECOVERY_TIME + SHUTDOWN_GRACE)
            && error.to_string().ends_with("its disk does not answer");
        let is_excused = has_met_stall || !disk.has_power() || observer.lock().may_exit(id);
        assert!(is_excused, "node {id} failed while {:?}: {error}", *status.borrow());
        tracing::error!("{}", error.into_failure());
    }
    status.send_replace(NodeStatus::Down);
}
