//! `ottla tools rebalance` on a cluster of four nodes.

use std::time::Duration;

use crate::common::{leaders, run_tool};
use ottla::EmbeddedBroker;

/// A broker learns of an election a moment after the controller.
fn await_leaders(bootstrap: &str, topic: &str, expected: &[&str]) {
    for _ in 0..600 {
        if leaders(bootstrap, topic) == expected {
            return;
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    assert_eq!(leaders(bootstrap, topic), expected);
}

#[test]
fn partitions_are_spread_and_drained_unless_they_have_no_leader() {
    let cluster = EmbeddedBroker::builder().start_cluster(4).unwrap();
    let bootstrap = cluster.address(1).unwrap().to_string();
    let run = |arguments: &str| run_tool(&bootstrap, arguments, "");

    run("topics --create --topic orders --replica-assignment 1:2,1:2,1:2,1:2");
    assert!(run("rebalance --execute --throttle 1000000").contains("The cluster is balanced."));
    await_leaders(&bootstrap, "orders", &["1", "2", "3", "4"]);

    run("topics --create --topic single --replica-assignment 4");
    cluster.stop_node(4).unwrap();
    await_leaders(&bootstrap, "single", &["none"]);
    let plan = run("rebalance --drain 4");
    assert!(plan.contains("single-0: cannot be moved"), "{plan}");
    assert!(!plan.contains("single-0: replicas"), "{plan}");

    run("topics --delete --topic single");
    assert!(run("rebalance --execute --drain 4").contains("The cluster is balanced."));
    cluster.stop().unwrap();
}
