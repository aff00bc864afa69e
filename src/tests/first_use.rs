//! What a new user sees first: the log, the list of tools, hints and completions.

use std::process::Command;

use crate::local_cluster::Process;

/// All that the binary prints.
fn output_of(arguments: &str) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ottla"));
    let output = command.args(arguments.split(' ')).output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[test]
fn the_log_begins_with_the_build_and_names_the_address_and_the_directory() {
    let build = output_of("--version").trim().replace("ottla", "Ottla");
    for nodes in ["", "--brokers 2"] {
        let dir = tempfile::tempdir().unwrap();
        let arguments = format!("--port 0 --override warned.about=1 {nodes}");
        let mut process = Process::spawn(&arguments, dir.path());
        let ready = process.ready_line();
        let log = process.terminate();
        assert!(log.lines().next().unwrap().contains(&build), "{log}");
        let bootstrap = ready["bootstrap"].as_str().unwrap();
        let data = dir.path().canonicalize().unwrap().join("data");
        let data = data.display();
        let line = format!("{build} serves clients at {bootstrap} and keeps its data in {data}\n");
        assert!(log.contains(&line), "{log}");
    }
}

#[test]
fn each_tool_is_described_and_completed_in_each_shell() {
    let listing = output_of("tools");
    let (_, tools) = listing.split_once("Tools:\n").unwrap();
    let (tools, _) = tools.split_once("\n\n").unwrap();
    let scripts = ["bash", "zsh", "fish"].map(|shell| output_of(&format!("completions {shell}")));
    for line in tools.lines() {
        let (name, _summary) = line.trim().split_once("  ").expect(line);
        assert!(line.len() <= 100, "{line}");
        assert!(scripts.iter().all(|script| script.contains(name)), "{name}");
    }
    assert!(output_of("tools --names").starts_with("kafka-topics\nkafka-configs\n"));
}

#[test]
fn a_tool_or_a_file_in_place_of_a_command_gets_the_right_command_without_passwords() {
    #[rustfmt::skip]
    let table = [
        ("topics",                                   "tools topics"),
        ("kafka-delegation-tokens.sh --hm hunter2",  "tools kafka-delegation-tokens.sh ..."),
        ("rpk acl user create ann -p hunter2",       "tools rpk ..."),
        ("configs --add-config password=my hunter2", "tools configs ..."),
        ("rpk topic list -X pass=hunter2",           "tools rpk ..."),
        ("server.properties -X pass=hunter2",        "--config server.properties ..."),
        ("server.properties --topic a*",             "--config server.properties --topic 'a*'"),
        ("server.properties",                        "--config server.properties"),
        ("--port 1 a/b.properties --override c=d",   "--port 1 --config a/b.properties --override c=d"),
        ("server.properties --sasl ann:hunter2",     "--config server.properties ..."),
    ];
    for (arguments, expected) in table {
        let text = output_of(arguments);
        assert!(text.ends_with(&format!("did you mean `ottla {expected}`?\n")), "{text}");
    }
    assert!(!output_of("--sasl ann:my hunter2.properties").contains("hunter2"));
    for arguments in ["--config=a b.properties", "help b.properties"] {
        assert!(!output_of(arguments).contains("did you mean"), "{arguments}");
    }
}

#[cfg(target_os = "linux")]
#[test]
fn output_that_does_not_fit_on_the_disk_is_a_failure() {
    let mut command = Command::new("sh");
    command.args(["-c", r#""$0" completions bash > /dev/full"#, env!("CARGO_BIN_EXE_ottla")]);
    let output = command.output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stderr).contains("cannot write to stdout"));
}

#[test]
fn the_console_producer_fails_if_the_broker_has_rejected_a_line() {
    let broker = ottla::EmbeddedBroker::builder().set("log.cleanup.policy", "compact");
    let broker = broker.topic("keyed", 1).start().unwrap();
    let lines = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&lines, "no key\n").unwrap();
    let line =
        format!("tools console-producer --topic keyed --bootstrap-server {}", broker.address());
    let mut command = Command::new(env!("CARGO_BIN_EXE_ottla"));
    let output = command.args(line.split(' ')).stdin(lines.reopen().unwrap()).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("1 record(s) could not be sent"));
}
