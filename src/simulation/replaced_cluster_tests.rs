//! A broker whose controller has lost its disk, and has founded a cluster with the same id.

use std::time::Duration;

use super::testing::{Ending, TestHost, node_options};
use ottla_base::env::{Env, Files, Random, SimFiles, Tasks};
use ottla_node::{Node, NodeError, SHUTDOWN_GRACE};

const CLUSTER_ID: (&str, &str) = ("ottla.cluster.id", "MkU3OEVBNTcwNTJENDM2Qg");
const VOTERS: (&str, &str) = ("controller.quorum.voters", "1@127.0.0.1:7001");

/// A new process on `disk`, which releases the locks of the previous one.
fn process_env(host: &Env, disk: &SimFiles) -> Env {
    disk.kill();
    let tasks = Tasks::simulated(Random::seeded(1));
    Env { tasks, files: Files::Sim(disk.clone()), ..host.clone() }
}

async fn start_controller(env: Env, topic: &str) -> Node {
    let listeners = ("listeners", "PLAINTEXT://127.0.0.1:7000,CONTROLLER://127.0.0.1:7001");
    let options = node_options(&[CLUSTER_ID, VOTERS, listeners, ("log.dirs", "/data")], topic);
    Node::start(options, env).await.unwrap()
}

async fn start_broker(env: Env) -> Result<Node, NodeError> {
    let settings = [
        VOTERS,
        ("node.id", "2"),
        ("process.roles", "broker"),
        ("listeners", "PLAINTEXT://127.0.0.1:7002"),
        ("log.dirs", "/broker"),
    ];
    Node::start(node_options(&settings, "orders:2"), env).await
}

#[test]
fn the_broker_stops_instead_of_following_the_new_log_and_does_not_start_again() {
    let scenario = async |host: &Node| {
        let env = &host.context().env;
        let [old_disk, new_disk, broker_disk] = [(); 3].map(|()| SimFiles::default());
        // The new log is longer than the old one, so its length gives nothing away.
        let new = start_controller(process_env(env, &new_disk), "other:50").await;
        new.shut_down(SHUTDOWN_GRACE).await.unwrap();
        let old = start_controller(process_env(env, &old_disk), "t:1").await;
        let broker = start_broker(process_env(env, &broker_disk)).await.unwrap();
        old.shut_down(SHUTDOWN_GRACE).await.unwrap();

        let _new = start_controller(process_env(env, &new_disk), "other:50").await;
        env.clock.sleep(Duration::from_secs(5)).await;
        assert!(broker.context().env.tasks.is_aborted());
        let image = broker.broker().image();
        assert_eq!(image.topics().names().map(|name| &**name).collect::<Vec<_>>(), ["orders", "t"]);

        broker.shut_down(SHUTDOWN_GRACE).await.unwrap();
        let error =
            start_broker(process_env(env, &broker_disk)).await.err().expect("the startup fails");
        assert!(matches!(error, NodeError::UnknownToCluster { .. }), "{error}");
        assert!(error.into_failure().to_string().contains("recover-quorum"));
    };
    TestHost::new().start(&[], scenario, Ending::Shutdown).unwrap();
}
