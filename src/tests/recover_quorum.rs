//! `ottla tools storage recover-quorum` beside real controllers whose listener needs a login.

use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use crate::local_cluster::Process;

fn settings(id: usize, addresses: &[String]) -> String {
    let voters = Vec::from_iter(addresses.iter().enumerate().map(|(id, it)| format!("{id}@{it}")));
    format!(
        "node.id={id}\nprocess.roles=controller\nlog.dirs=data-{id}\nottla.http.port=-1\n\
         listeners=CONTROLLER://{}\ncontroller.listener.names=CONTROLLER\n\
         controller.quorum.voters={}\nlistener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\n\
         sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.controller.protocol=PLAIN\n\
         listener.name.controller.plain.sasl.jaas.config=\
         org.apache.kafka.common.security.plain.PlainLoginModule required \
         username=node password=right user_node=right;\n",
        addresses[id],
        voters.join(",")
    )
}

/// Returns whether the tool has succeeded, and all that it has printed.
fn recover(arguments: &str, dir: &Path) -> (bool, String) {
    let line = format!("tools storage recover-quorum --config {arguments}");
    let mut command = Command::new(env!("CARGO_BIN_EXE_ottla"));
    let output = command.args(line.split(' ')).current_dir(dir).output().unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn it_refuses_beside_controllers_that_run_and_then_makes_the_survivor_the_only_voter() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path();
    let ports = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let addresses = ports.map(|port| port.local_addr().unwrap().to_string());
    let write = |name: &str, content: String| std::fs::write(dir.join(name), content).unwrap();
    let start = |id: usize| Process::with_variables(&format!("--config {id}.properties"), &[], dir);
    let expect = |arguments: &str, succeeds: bool, words: &[&str]| {
        let (has_succeeded, text) = recover(arguments, dir);
        assert!(has_succeeded == succeeds && words.iter().all(|it| text.contains(it)), "{text}");
    };
    (0..3).for_each(|id| write(&format!("{id}.properties"), settings(id, &addresses)));
    let mut nodes = [0, 1, 2].map(start);
    nodes.iter_mut().for_each(|node| _ = node.ready_line());
    let [survivor, others @ ..] = nodes;
    expect("0.properties", false, &["is in use. Stop the node first."]);

    survivor.terminate();
    let own = settings(0, &addresses);
    write("password.properties", own.replace("password=right", "password=wrong"));
    write("protocol.properties", own.replace("SASL_PLAINTEXT", "PLAINTEXT"));
    let (has_succeeded, text) = recover("0.properties --execute", dir);
    assert!(!has_succeeded && !text.contains("does not"), "{text}");
    for file in ["password", "protocol"] {
        let words = ["runs, but does not say what it has", "Nothing was changed, because"];
        expect(&format!("{file}.properties --execute"), false, &words);
    }

    drop(others);
    let absent = format!("The controller at {} does not answer", addresses[1]);
    let words = ["Node 0 has metadata up to epoch", &absent, "would become the only voter"];
    expect("0.properties", true, &words);
    expect("0.properties --execute", true, &["nodes 0, 1, 2.", "is now the only voter"]);
    start(0).ready_line();
}
