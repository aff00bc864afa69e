//! Three nodes that are no super users. Their listeners are plaintext, so ACLs tell them from a
//! client by their addresses.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::{DescribeClusterRequest, FindCoordinatorRequest, MetadataRequest};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::acls::{AUTHORIZER, grant, metadata_request};
use super::*;
use crate::testing::{NOW_MS, node_options};
use ottla_base::env::{Clock, Env, Files, Net, Random, SimFiles, SimNetwork, Tasks};
use ottla_net::Reply;
use ottla_protocol::messages::EnvelopeRequest;
use ottla_security::acl::StandardAuthorizer;

struct Hosts {
    network: SimNetwork,
    clock: Clock,
    disks: [SimFiles; 3],
}

impl Hosts {
    fn new() -> Self {
        let network = SimNetwork::new(Random::seeded(1), Duration::ZERO);
        Self { network, clock: Clock::simulated(NOW_MS), disks: Default::default() }
    }

    /// Starts all nodes. `run` seeds them, so that each run has its own incarnation ids.
    async fn start(&self, run: u64, super_users: &str) -> [Node; 3] {
        let start = async |id: u8| {
            let ip = IpAddr::from([10, 0, 0, id]);
            let settings = [
                AUTHORIZER,
                ("super.users", super_users),
                ("node.id", &*id.to_string()),
                ("listeners", &format!("PLAINTEXT://{ip}:9092,CONTROLLER://{ip}:9093")),
                ("controller.quorum.voters", "1@10.0.0.1:9093,2@10.0.0.2:9093,3@10.0.0.3:9093"),
                ("log.dirs", "/data"),
                ("ottla.http.host", &ip.to_string()),
                ("ottla.http.port", "9664"),
                ("offsets.topic.num.partitions", "1"),
            ];
            let random = Random::seeded(run * 10 + u64::from(id));
            let env = Env {
                clock: self.clock.clone(),
                files: Files::Sim(self.disks[usize::from(id) - 1].clone()),
                net: Net::Sim(self.network.host(ip)),
                tasks: Tasks::simulated(Random::seeded(random.next_u64())),
                random,
            };
            Node::start(node_options(&settings, &format!("initial-{run}-{id}")), env).await.unwrap()
        };
        let all = async {
            tokio::join!(Box::pin(start(1)), Box::pin(start(2)), Box::pin(start(3))).into()
        };
        let deadline = self.clock.deadline_in(Duration::from_secs(60));
        self.clock.timeout_at(deadline, all).await.expect("the nodes have started")
    }

    /// Each node's response to `GET /health`.
    async fn health(&self) -> Vec<String> {
        let (net, mut responses) = (Net::Sim(self.network.host([10, 0, 0, 9].into())), Vec::new());
        for id in 1..=3 {
            let mut stream = net.connect(&format!("10.0.0.{id}:9664")).await.unwrap();
            stream.write_all(b"GET /health HTTP/1.0\r\n\r\n").await.unwrap();
            let mut response = String::new();
            stream.read_to_string(&mut response).await.unwrap();
            responses.push(response);
        }
        responses
    }

    async fn assert_locked_out(&self) {
        for _ in 0..10 {
            self.clock.sleep(Duration::from_secs(4)).await;
            for response in self.health().await {
                let parts = [" 503 ", "locked_out", "User:ANONYMOUS", "super.users"];
                assert!(parts.iter().all(|part| response.contains(part)), "{response}");
            }
        }
    }

    async fn stop(&self, nodes: [Node; 3]) {
        self.clock.sleep(Duration::from_millis(100)).await;
        let [a, b, c] = nodes.map(|node| Box::pin(node.shut_down(Duration::from_secs(1))));
        drop(tokio::join!(a, b, c));
        self.disks.iter().for_each(SimFiles::kill);
    }
}

#[tokio::test(start_paused = true)]
async fn a_quorum_whose_nodes_have_only_cluster_action_restarts_and_serves() {
    let hosts = Hosts::new();
    let nodes = Box::pin(hosts.start(1, "User:admin;User:ANONYMOUS")).await;
    let acls = [
        "ALLOW User:ANONYMOUS 10.0.0.0/30 CLUSTER_ACTION CLUSTER kafka-cluster",
        "ALLOW User:alice 127.0.0.1 ALL TOPIC by-…",
        "ALLOW User:alice * READ GROUP g",
    ];
    grant(&nodes[0], &acls).await;
    hosts.stop(nodes).await;

    // Each node creates its initial topic in its own name, two of them through an envelope.
    let nodes = Box::pin(hosts.start(2, "User:admin")).await;
    for (node, name) in nodes.iter().zip(["by-1", "by-2", "by-3"]) {
        let alice = DispatchClient::user(node, "alice");
        assert_eq!(alice.call(&metadata_request(name), 12).await.topics[0].error_code, 0, "{name}");
        assert_eq!(
            alice.call(&create_request("other"), 7).await.topics[0].error_code,
            TOPIC_DENIED
        );
        let all = MetadataRequest::default().with_topics(None);
        assert_eq!(DispatchClient::user(node, "nobody").call(&all, 12).await.topics, []);
    }
    let is_standby = |node: &&Node| !node.broker().controller.is_local();
    let alice = DispatchClient::user(nodes.iter().find(is_standby).unwrap(), "alice");
    let request = FindCoordinatorRequest::default().with_key("g".into());
    assert_eq!(alice.call(&request, 3).await.error_code, 0);
    // Followers that could not fetch would have left the ISR by now.
    hosts.clock.sleep(Duration::from_secs(50)).await;
    let image = nodes[0].broker().image();
    assert_eq!(image.topic("__consumer_offsets").unwrap().partition(0).unwrap().isr.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn nodes_that_an_acl_locks_out_tell_the_principal_and_a_remedy_that_works() {
    let hosts = Hosts::new();
    let nodes = Box::pin(hosts.start(1, "User:admin;User:ANONYMOUS")).await;
    grant(&nodes[0], &["ALLOW User:ANONYMOUS * ALL CLUSTER kafka-cluster"]).await;
    hosts.stop(nodes).await;
    let nodes = Box::pin(hosts.start(2, "User:admin")).await;
    assert!(hosts.health().await.iter().all(|response| response.contains(" 200 ")));
    grant(&nodes[0], &["DENY User:* * CLUSTER_ACTION CLUSTER kafka-cluster"]).await;
    hosts.clock.sleep(Duration::from_secs(5)).await;
    hosts.assert_locked_out().await;
    hosts.stop(nodes).await;

    let nodes = Box::pin(hosts.start(3, "User:admin;User:ANONYMOUS")).await;
    assert!(hosts.health().await.iter().all(|response| response.contains(" 200 ")));
    hosts.stop(nodes).await;
    tokio::select! {
        biased;
        _ = Box::pin(hosts.start(4, "User:admin")) => panic!("they have a quorum"),
        () = hosts.assert_locked_out() => {}
    }
}

#[tokio::test(start_paused = true)]
async fn a_standby_serves_no_user_until_it_has_caught_up_and_judges_no_envelope() {
    let hosts = Hosts::new();
    let nodes = Box::pin(hosts.start(1, "User:ANONYMOUS")).await;
    let standby = nodes.iter().find(|node| !node.broker().controller.is_local()).unwrap();
    let authorizer = Arc::new(StandardAuthorizer::new([], true, hosts.clock.clone()));
    let client = DispatchClient::new(standby, Some(authorizer.clone())).on_controller_listener();
    let request = DescribeClusterRequest::default().with_endpoint_type(2);
    assert!(matches!(client.send(&request, 1).await, Reply::Close(_)));
    authorizer.complete_initial_load();
    assert_eq!(client.call(&request, 1).await.error_code, 0);
    let response = client.call_as_node(&EnvelopeRequest::default()).await;
    assert_eq!(response.error_code, ErrorCode::NotController as i16);
}
