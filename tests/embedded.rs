//! The library as another crate sees it, with librdkafka (through `ottla tools`) as the client.
//! This file has a single test, because it counts the threads and descriptors of its process.
#![cfg(feature = "tools")]
#![expect(clippy::disallowed_methods, reason = "a user of the library has no `env` module")]

use std::io::Write;
use std::process::{Command, Stdio};
use std::time::Duration;

use ottla::EmbeddedBroker;

fn run_tool(broker: &EmbeddedBroker, arguments: &str, input: &str) -> String {
    let line = format!("tools {arguments} --bootstrap-server {}", broker.address());
    let mut child = Command::new(env!("CARGO_BIN_EXE_ottla"))
        .args(line.split(' '))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// The names of the broker's threads, and what the process's descriptors refer to.
fn resources() -> Vec<String> {
    let entries = |dir| std::fs::read_dir(dir).unwrap().flatten().map(|entry| entry.path());
    let threads = entries("/proc/self/task")
        .filter_map(|task| std::fs::read_to_string(task.join("comm")).ok());
    let descriptors = entries("/proc/self/fd")
        .filter_map(|descriptor| Some(descriptor.read_link().ok()?.display().to_string()));
    threads.chain(descriptors).collect()
}

#[test]
fn a_stopped_broker_releases_everything_and_the_next_one_continues_with_its_data() {
    // Tokio's first runtime opens a socket pair for signals, which it never closes.
    drop(tokio::runtime::Builder::new_current_thread().enable_all().build());
    let before = resources();
    let dir = tempfile::tempdir().unwrap();
    let builder = EmbeddedBroker::builder()
        .set("log.dirs", dir.path().to_str().unwrap())
        .set("log.flush.interval.messages", "1")
        .set("group.initial.rebalance.delay.ms", "0")
        .set("ottla.http.port", "0")
        .topic("orders", 1);
    let consume = "console-consumer --topic orders --group g --from-beginning --max-messages 1";

    let first = builder.clone().start().unwrap();
    run_tool(&first, "console-producer --topic orders", "one\ntwo\n");
    assert_eq!(run_tool(&first, consume, ""), "one\n");
    assert!(builder.clone().start().is_err(), "the directory is locked");
    first.stop().unwrap();

    assert!(builder.clone().topic("invalid", 0).start().is_err());

    let second = builder.start().unwrap();
    assert_eq!(run_tool(&second, consume, ""), "two\n");
    drop(second);

    // A thread that has finished its work may still be listed for a moment.
    for _ in 0..3000 {
        if resources().len() > before.len() {
            std::thread::sleep(Duration::from_millis(10));
        }
    }
    assert_eq!(resources(), before);
}
