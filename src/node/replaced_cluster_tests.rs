//! A broker whose controller has lost its disk, and has founded a cluster with the same id.

use std::time::Duration;

use super::testing::{TestHost, node_options};
use super::{Node, NodeError, SHUTDOWN_GRACE};
use crate::env::{Env, Random, Tasks};

const CLUSTER_ID: (&str, &str) = ("ottla.cluster.id", "MkU3OEVBNTcwNTJENDM2Qg");
const VOTERS: (&str, &str) = ("controller.quorum.voters", "1@127.0.0.1:7001");

async fn start_controller(env: &Env, dir: &str, topic: &str) -> Node {
    let listeners = ("listeners", "PLAINTEXT://127.0.0.1:7000,CONTROLLER://127.0.0.1:7001");
    let options = node_options(&[CLUSTER_ID, VOTERS, listeners, ("log.dirs", dir)], topic);
    Node::start(options, env.clone()).await.unwrap()
}

async fn start_broker(env: &Env) -> Result<Node, NodeError> {
    let settings = [
        VOTERS,
        ("node.id", "2"),
        ("process.roles", "broker"),
        ("listeners", "PLAINTEXT://127.0.0.1:7002"),
        ("log.dirs", "/broker"),
    ];
    let tasks = Tasks::simulated(Random::seeded(1));
    Node::start(node_options(&settings, "orders:2"), Env { tasks, ..env.clone() }).await
}

#[test]
fn the_broker_stops_instead_of_following_the_new_log_and_does_not_start_again() {
    let scenario = async |host: &Node| {
        let env = &host.context.env;
        // The new log is longer than the old one, so its length gives nothing away.
        let new = start_controller(env, "/new", "other:50").await;
        new.shut_down(SHUTDOWN_GRACE).await.unwrap();
        let old = start_controller(env, "/old", "t:1").await;
        let broker = start_broker(env).await.unwrap();
        old.shut_down(SHUTDOWN_GRACE).await.unwrap();

        let _new = start_controller(env, "/new", "other:50").await;
        env.clock.sleep(Duration::from_secs(5)).await;
        assert!(broker.context.env.tasks.is_aborted());
        let image = broker.broker().image();
        assert_eq!(image.topics().names().map(|name| &**name).collect::<Vec<_>>(), ["orders", "t"]);

        broker.shut_down(SHUTDOWN_GRACE).await.unwrap();
        env.clock.sleep(Duration::from_secs(60)).await;
        let error = start_broker(env).await.err().expect("the startup fails");
        assert!(matches!(error, NodeError::UnknownToCluster { .. }), "{error}");
    };
    TestHost::new().start(&[], scenario, false).unwrap();
}
