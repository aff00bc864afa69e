//! What `/health/restart` learns of the quorum, on nodes of each role.

use super::*;
use ottla_node::testing::QuorumHealth::{self, Degraded, Ready, Unreachable};
use ottla_node::testing::probe_quorum;

async fn probe_all(nodes: &[Node]) -> Vec<QuorumHealth> {
    let mut results = Vec::new();
    for node in nodes {
        results.push(probe_quorum(node.servers().controller_client()).await);
    }
    results
}

#[tokio::test(start_paused = true)]
async fn no_node_allows_a_restart_while_one_of_three_voters_is_cut_off() {
    let network = SimNetwork::new(Random::seeded(1), Duration::ZERO);
    let clock = Clock::simulated(NOW_MS);
    let start = async |id: i32| {
        let (role, listener) = match id {
            1..=3 => ("controller", format!("CONTROLLER://{}:9093", ip(id))),
            _ => ("broker", format!("PLAINTEXT://{}:9092", ip(id))),
        };
        let settings = [
            ("node.id", &*id.to_string()),
            ("process.roles", role),
            ("listeners", &listener),
            ("controller.listener.names", "CONTROLLER"),
            ("controller.quorum.voters", "1@10.0.0.1:9093,2@10.0.0.2:9093,3@10.0.0.3:9093"),
            ("log.dirs", "/data"),
        ];
        let mut options = node_options(&settings, "unused");
        options.topics.clear();
        Node::start(options, host_env(&network, &clock, id)).await.unwrap()
    };
    let (first, second, third) = tokio::join!(start(1), start(2), start(3));
    let nodes = [first, second, third, start(4).await];
    clock.sleep(Duration::from_secs(2)).await;
    assert_eq!(probe_all(&nodes).await, [Ready; 4]);

    network.set_unplugged(ip(3), true);
    clock.sleep(Duration::from_secs(2)).await;
    assert_eq!(probe_all(&nodes).await, [Degraded, Degraded, Unreachable, Degraded]);

    network.set_unplugged(ip(3), false);
    clock.sleep(SESSION_END).await;
    assert_eq!(probe_all(&nodes).await, [Ready; 4]);
}

#[tokio::test(start_paused = true)]
async fn a_sole_voter_may_be_restarted_but_a_broker_that_is_cut_off_cannot_tell() {
    let cluster = TestCluster::start().await;
    cluster.set_unplugged(4, true);
    let nodes: Vec<Node> = cluster.nodes.into_values().collect();
    assert_eq!(probe_all(&nodes).await, [Ready, Ready, Ready, Unreachable]);
}
