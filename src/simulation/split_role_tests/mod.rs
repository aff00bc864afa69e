//! Tests of one controller and three brokers, each on a simulated host of its own.

mod health;
mod lag;
mod metrics;
mod releases;
mod share_groups;
mod transactions;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use super::testing::{NOW_MS, node_options};
use ottla_base::common::BrokerId;
use ottla_base::env::{Clock, Env, Files, Net, Random, SimFiles, SimNetwork, Tasks};
use ottla_controller::{
    BrokerHeartbeatParams, CreateTopicsParams, NewTopic, UnregisterControllerParams,
};
use ottla_net::{PeerConnector, PeerPool, PeerPurpose};
use ottla_node::{Node, NodeOptions};
use ottla_protocol::messages::{DescribeClusterRequest, MetadataRequest};
use ottla_protocol::peer::PeerRequest;

const CONTROLLER: i32 = 1;
const CLIENT: i32 = 9;
/// Long enough for a silent broker to be fenced, or for one that returns to be unfenced.
const SESSION_END: Duration = Duration::from_secs(12);

/// The controller 1 and the brokers 2, 3 and 4.
struct TestCluster {
    network: SimNetwork,
    clock: Clock,
    nodes: BTreeMap<i32, Node>,
    client: PeerPool,
}

fn ip(id: i32) -> IpAddr {
    [10, 0, 0, id as u8].into()
}

fn host_env(network: &SimNetwork, clock: &Clock, id: i32) -> Env {
    Env {
        clock: clock.clone(),
        files: Files::Sim(SimFiles::default()),
        net: Net::Sim(network.host(ip(id))),
        tasks: Tasks::simulated(Random::seeded(id as u64)),
        random: Random::seeded(id as u64),
    }
}

fn client_pool(network: &SimNetwork, clock: &Clock) -> PeerPool {
    PeerPool::new(
        &PeerConnector::plaintext(&host_env(network, clock, CLIENT)),
        PeerPurpose::Test,
        4,
    )
}

fn options_of(id: i32) -> NodeOptions {
    let (role, listener) = match id {
        CONTROLLER => ("controller", format!("CONTROLLER://{}:9093", ip(id))),
        _ => ("broker", format!("PLAINTEXT://{}:9092", ip(id))),
    };
    let settings = [
        ("node.id", &*id.to_string()),
        ("process.roles", role),
        ("listeners", &listener),
        ("controller.listener.names", "CONTROLLER"),
        ("controller.quorum.voters", "1@10.0.0.1:9093"),
        ("log.dirs", "/data"),
        // These tests stop coordinators that nobody is to replace.
        ("offsets.topic.replication.factor", "1"),
        ("transaction.state.log.replication.factor", "1"),
        ("share.coordinator.state.topic.replication.factor", "1"),
    ];
    let mut options = node_options(&settings, "unused");
    options.topics.clear();
    options
}

impl TestCluster {
    async fn start() -> Self {
        let network = SimNetwork::new(Random::seeded(1), Duration::ZERO);
        let clock = Clock::simulated(NOW_MS);
        let mut nodes = BTreeMap::new();
        for id in 1..=4 {
            let node = Node::start(options_of(id), host_env(&network, &clock, id)).await;
            nodes.insert(id, node.unwrap());
        }
        let client = client_pool(&network, &clock);
        Self { network, clock, nodes, client }
    }

    /// Creates a topic with one partition on each of `brokers`, and lets the news spread.
    async fn create_topic(&self, name: &str, brokers: &[i32]) {
        let assignments = (0..).zip(brokers.iter().map(|id| vec![BrokerId(*id)])).collect();
        let topics = vec![NewTopic { assignments, ..NewTopic::with_defaults(name) }];
        let controller = &self.nodes[&CONTROLLER].controller_apis().handle;
        let results = controller.submit(CreateTopicsParams { topics, ..Default::default() }).await;
        assert!(results.unwrap()[0].result.is_ok());
        self.clock.sleep(Duration::from_millis(100)).await;
    }

    async fn call<R: PeerRequest>(&self, broker: i32, request: &R, version: i16) -> R::Response {
        let deadline = self.clock.deadline_in(SESSION_END);
        self.client.call(&format!("{}:9092", ip(broker)), request, version, deadline).await.unwrap()
    }

    /// Makes a node fall silent without closing its connections, or brings it back.
    fn set_unplugged(&self, id: i32, is_unplugged: bool) {
        self.network.set_unplugged(ip(id), is_unplugged);
    }
}

#[tokio::test(start_paused = true)]
async fn a_running_controller_that_is_unregistered_registers_again() {
    let cluster = TestCluster::start().await;
    // The active controller cannot be unregistered, so this takes a second one.
    let settings = [
        ("node.id", "5"),
        ("process.roles", "controller"),
        ("listeners", "CONTROLLER://10.0.0.5:9093"),
        ("controller.listener.names", "CONTROLLER"),
        ("controller.quorum.bootstrap.servers", "10.0.0.1:9093"),
        ("log.dirs", "/data"),
    ];
    let mut options = node_options(&settings, "unused");
    options.topics.clear();
    let _standby =
        Node::start(options, host_env(&cluster.network, &cluster.clock, 5)).await.unwrap();
    let controller = cluster.nodes[&CONTROLLER].controller_apis();
    for _ in 0..2 {
        cluster.clock.sleep(Duration::from_secs(2)).await;
        let removal = UnregisterControllerParams { id: BrokerId(5) };
        assert_eq!(controller.handle.submit(removal).await.unwrap(), Ok(()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_broker_lists_itself_when_all_are_fenced() {
    let cluster = TestCluster::start().await;
    let controller = cluster.nodes[&CONTROLLER].controller_apis();
    let fence = async |id: i32| {
        let broker_epoch =
            controller.committed_metadata.image().broker(BrokerId(id)).unwrap().epoch;
        let heartbeat = BrokerHeartbeatParams {
            id: BrokerId(id),
            broker_epoch,
            metadata_offset: broker_epoch,
            wants_fence: true,
            wants_shutdown: false,
            is_draining: false,
        };
        assert!(controller.handle.submit(heartbeat).await.unwrap().unwrap().is_fenced);
    };
    for id in [3, 4] {
        cluster.set_unplugged(id, true);
    }
    // Like a broker that shuts down, it sends no heartbeat that would unfence it again.
    cluster.nodes[&2].servers().broker.as_ref().unwrap().lifecycle.stop();
    for id in [3, 4, 2] {
        fence(id).await;
    }
    cluster.clock.sleep(Duration::from_millis(100)).await;
    let listed = cluster.call(2, &MetadataRequest::default(), 12).await;
    assert_eq!(listed.controller_id.0, -1);
    assert_eq!(listed.brokers.iter().map(|broker| broker.node_id.0).collect::<Vec<_>>(), [2]);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_asks_during_an_election_is_told_the_new_controller() {
    let network = SimNetwork::new(Random::seeded(1), Duration::ZERO);
    let clock = Clock::simulated(NOW_MS);
    let start = async |id: i32| {
        let settings = [
            ("node.id", &*id.to_string()),
            ("process.roles", "controller"),
            ("controller.listener.names", "CONTROLLER"),
            ("listeners", &format!("CONTROLLER://{}:9093", ip(id))),
            ("controller.quorum.voters", "1@10.0.0.1:9093,2@10.0.0.2:9093,3@10.0.0.3:9093"),
            ("log.dirs", "/data"),
        ];
        let mut options = node_options(&settings, "unused");
        options.topics.clear();
        Node::start(options, host_env(&network, &clock, id)).await.unwrap()
    };
    let (_founder, second, _third) = tokio::join!(start(1), start(2), start(3));
    clock.sleep(Duration::from_secs(2)).await;
    network.set_unplugged(ip(1), true);
    let mut leader = second.controller_apis().quorum.leader();
    let deadline = clock.deadline_in(SESSION_END);
    let election = async { leader.wait_for(|it| it.node_id != Some(1)).await.is_ok() };
    assert_eq!(clock.timeout_at(deadline, election).await, Some(true));
    let client = client_pool(&network, &clock);
    let request = DescribeClusterRequest::default().with_endpoint_type(2);
    let response = client.call("10.0.0.2:9093", &request, 1, deadline).await.unwrap();
    assert!([2, 3].contains(&response.controller_id.0), "{response:?}");
}
