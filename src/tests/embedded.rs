//! The library as another crate sees it, with `ottla tools` as the client.

use std::process::Command;
use std::time::Duration;

use crate::common::{leaders, run_tool};
use ottla::EmbeddedBroker;

const ALONE_VARIABLE: &str = "TEST_RUNS_ALONE";

/// The names of the broker's threads, and what the process's descriptors refer to.
fn resources() -> Vec<String> {
    let entries = |dir| std::fs::read_dir(dir).unwrap().flatten().map(|entry| entry.path());
    let threads = entries("/proc/self/task")
        .filter_map(|task| std::fs::read_to_string(task.join("comm")).ok());
    let descriptors = entries("/proc/self/fd")
        .filter_map(|descriptor| Some(descriptor.read_link().ok()?.display().to_string()));
    threads.chain(descriptors).collect()
}

/// Waits until the process has no more resources than it had `before`.
fn assert_released(before: &[String]) {
    // A thread that has finished its work may still be listed for a moment.
    for _ in 0..3000 {
        if resources().len() > before.len() {
            std::thread::sleep(Duration::from_millis(10));
        }
    }
    assert_eq!(resources(), before);
}

/// Runs the current test again, as the only one of a new process.
fn rerun_alone() {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", std::thread::current().name().unwrap()]).env(ALONE_VARIABLE, "1");
    let output = command.output().unwrap();
    let report = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success() && report.contains(" 1 passed"), "{report}");
}

#[test]
fn what_is_stopped_releases_everything_and_the_next_one_continues_with_its_data() {
    // The threads and descriptors of other tests would be counted too.
    if std::env::var_os(ALONE_VARIABLE).is_none() {
        return rerun_alone();
    }
    // Tokio's first runtime opens a socket pair for signals, which it never closes.
    drop(tokio::runtime::Builder::new_current_thread().enable_all().build());
    let before = resources();
    restart_a_broker();
    assert_released(&before);
    restart_a_cluster_and_its_nodes();
    assert_released(&before);
}

fn restart_a_broker() {
    let dir = tempfile::tempdir().unwrap();
    let builder = EmbeddedBroker::builder()
        .set("log.dirs", dir.path().to_str().unwrap())
        .set("log.flush.interval.messages", "1")
        .set("group.initial.rebalance.delay.ms", "0")
        .set("ottla.http.port", "0")
        .topic("orders", 1);
    let consume = "console-consumer --topic orders --group g --from-beginning --max-messages 1";

    let first = builder.clone().start().unwrap();
    run_tool(first.address(), "console-producer --topic orders", "one\ntwo\n");
    assert_eq!(run_tool(first.address(), consume, ""), "one\n");
    assert!(builder.clone().start().is_err(), "the directory is locked");
    first.stop().unwrap();

    assert!(builder.clone().topic("invalid", 0).start().is_err());

    let second = builder.start().unwrap();
    assert_eq!(run_tool(second.address(), consume, ""), "two\n");
}

fn restart_a_cluster_and_its_nodes() {
    let dir = tempfile::tempdir().unwrap();
    let builder = EmbeddedBroker::builder()
        .set("log.dirs", dir.path().to_str().unwrap())
        .set("log.flush.interval.messages", "1")
        .set("broker.heartbeat.interval.ms", "200")
        .set("broker.session.timeout.ms", "2000")
        .set("group.initial.rebalance.delay.ms", "0")
        .set("offsets.topic.num.partitions", "4")
        .set("default.replication.factor", "1")
        .topic("orders", 4);
    let records: String = (0..40).map(|key| format!("{key}\tvalue\n")).collect();
    let produce = "console-producer --topic orders --reader-property parse.key=true";
    let consume = "console-consumer --topic orders --group g --from-beginning --max-messages 40";

    let cluster = builder.clone().start_cluster(4).unwrap();
    let (bootstrap, broker_only) = (cluster.bootstrap_servers(), cluster.address(4).unwrap());
    assert_eq!(leaders(broker_only, "orders"), ["1", "2", "3", "4"]);
    run_tool(&bootstrap, produce, &records);
    assert!(builder.clone().start_cluster(4).is_err(), "the directories are locked");

    let controller = cluster.active_controller().unwrap();
    cluster.kill_node(controller).unwrap();
    let node_dir = format!("{}/node-{controller}/", dir.path().display());
    assert!(!resources().iter().any(|resource| resource.starts_with(&node_dir)));
    run_tool(broker_only, "topics --create --topic after-failover", "");
    cluster.kill_node(4).unwrap();
    cluster.start_node(controller).unwrap();
    cluster.start_node(4).unwrap();
    assert!(cluster.start_node(5).is_err());
    assert_eq!(run_tool(&bootstrap, consume, "").lines().count(), 40);
    cluster.stop().unwrap();

    assert!(builder.clone().start_cluster(3).is_err(), "the data of node 4 would be hidden");
    let larger = builder.start_cluster(5).unwrap();
    assert_eq!(leaders(larger.address(5).unwrap(), "orders"), ["1", "2", "3", "4"]);
}
