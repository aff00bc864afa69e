//! What several of these tests need: clients, in the form of `ottla tools`.

use std::fmt::Display;
use std::io::Write;
use std::process::{Command, Stdio};

/// Runs a tool that must succeed, and returns its output.
pub fn run_tool(bootstrap: impl Display, arguments: &str, input: &str) -> String {
    let line = format!("tools {arguments} --bootstrap-server {bootstrap}");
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

/// The leaders of a topic's partitions, sorted.
pub fn leaders(bootstrap: impl Display, topic: &str) -> Vec<String> {
    let description = run_tool(bootstrap, &format!("topics --describe --topic {topic}"), "");
    let rests = description.split("Leader: ").skip(1);
    let mut leaders: Vec<_> = rests.flat_map(|it| it.split('\t').next()).map(Into::into).collect();
    leaders.sort();
    leaders
}
