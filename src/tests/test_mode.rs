//! The real binary with `--test`: its guards, its end, and `ottla test`.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

use crate::common::run_tool;
use crate::local_cluster::{Process, http};
use serde_json::Value;

const ROUTES: [&str; 8] =
    ["reset", "snapshot", "restore", "records", "faults", "faults/clear", "requests", "advance"];

/// Runs `ottla test`, and returns its exit code with all that it has printed.
fn call(ready: &Value, arguments: &str) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ottla"));
    command
        .arg("test")
        .args(arguments.split(' '))
        .args(["--http", ready["http"].as_str().unwrap()]);
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), text)
}

fn end_offsets(ready: &Value, time: &str) -> String {
    let arguments = format!("get-offsets --topic orders --time {time}");
    run_tool(ready["bootstrap"].as_str().unwrap(), &arguments, "").trim().to_owned()
}

#[cfg(unix)]
#[test]
fn an_empty_stdin_that_does_not_block_has_not_ended() {
    use std::process::Stdio;
    let (reader, writer) = std::io::pipe().unwrap();
    rustix::io::ioctl_fionbio(&reader, true).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_ottla"));
    command.args(["--test", "--ephemeral", "--port=0", "--stop-with-stdin"]).stdin(reader);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut process = Process(command.spawn().unwrap());
    assert_eq!(call(&process.ready_line(), "reset").0, 0);
    drop(writer);
    assert!(process.0.wait().unwrap().success());
}

#[test]
fn the_end_of_stdin_stops_the_broker_and_removes_its_directory() {
    for nodes in ["", "--brokers 3"] {
        let dir = tempfile::tempdir().unwrap();
        let arguments = format!("--test --ephemeral --port 0 --stop-with-stdin {nodes}");
        let mut process = Process::spawn(&arguments, dir.path());
        assert_eq!(http(&process.ready_line(), "GET /health").0, 200);
        drop(process.0.stdin.take());
        let log = process.log();
        assert!(process.0.wait().unwrap().success(), "{log}");
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}

#[test]
fn a_broker_without_the_switch_has_no_routes_and_its_data_never_gets_them() {
    let dir = tempfile::tempdir().unwrap();
    let mut process = Process::spawn("--port 0", dir.path());
    let ready = process.ready_line();
    for route in ROUTES {
        assert_eq!(http(&ready, &format!("POST /test/{route}")).0, 404, "{route}");
    }
    let (code, text) = call(&ready, "reset");
    assert!(code == 1 && text.contains("start the broker with `--test`"), "{text}");
    process.terminate();

    let mut process = Process::spawn("--port 0 --test", dir.path());
    assert!(process.log().contains("has data that was written without `--test`"));
    assert!(!process.0.wait().unwrap().success());
    for _ in 0..2 {
        let mut process = Process::spawn("--port 0 --test --data-dir other", dir.path());
        process.ready_line();
        process.terminate();
    }
}

#[test]
fn a_broker_without_the_switch_copies_no_segment_that_has_hard_links() {
    let dir = tempfile::tempdir().unwrap();
    let segment = dir.path().join("data/orders-0/00000000000000000000.log");
    let mut process = Process::spawn("--port 0 --topic orders", dir.path());
    let ready = process.ready_line();
    run_tool(ready["bootstrap"].as_str().unwrap(), "console-producer --topic orders", "tea\n");
    process.terminate();
    std::fs::hard_link(&segment, dir.path().join("backup")).unwrap();
    Process::spawn("--port 0", dir.path()).ready_line();
    assert!(ottla_base::env::Files::Real.is_shared(&segment).unwrap());
}

#[test]
fn a_web_page_can_use_no_route() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("seed"), r#"{"topic":"orders","value":"a"}"#).unwrap();
    let mut process = Process::spawn("--test --ephemeral --port 0 --seed seed", dir.path());
    let ready = process.ready_line();
    for route in ROUTES {
        let mut stream = TcpStream::connect(ready["http"].as_str().unwrap()).unwrap();
        write!(stream, "POST /test/{route} HTTP/1.0\r\nOrigin: http://page.test\r\n\r\n").unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        assert!(response.starts_with("HTTP/1.0 403"), "{route}: {response}");
        assert_eq!(http(&ready, &format!("GET /test/{route}")).0, 405, "{route}");
    }
    assert_eq!(end_offsets(&ready, "earliest"), "orders:0:0");
}

#[test]
fn the_command_line_makes_each_call() {
    let dir = tempfile::tempdir().unwrap();
    let seed = dir.path().join("seed");
    std::fs::write(&seed, "{\"topic\":\"orders\",\"value\":1}\r\n".repeat(2)).unwrap();
    let seed = format!("seed {}", seed.display());
    let mut process = Process::spawn("--test --ephemeral --port 0 --brokers 1", dir.path());
    let ready = process.ready_line();
    #[rustfmt::skip]
    let table = [
        // arguments                                  exit  prints           log start and end
        (seed.as_str(),                               0,    r#"{"count":2}"#, Some((0, 2))),
        ("snapshot two",                              0,    "path",           None),
        (seed.as_str(),                               0,    "count",          Some((0, 4))),
        ("reset --keep orders",                       0,    "{}",             Some((0, 4))),
        ("reset",                                     0,    "{}",             Some((4, 4))),
        ("restore two",                               0,    "{}",             Some((0, 2))),
        ("restore three",                             2,    "three",          None),
        (r#"inject {"delay":1}"#,                     2,    "unknown field",  None),
        (r#"inject {"delay_ms":1,"count":"forever"}"#, 0,   "id",             None),
        ("clear-faults",                              0,    "{}",             None),
        (r#"requests {"match":{"api":"ListOffsets"},"min":1}"#, 0, "orders",  None),
        (r#"requests {"match":{"api":"Produce"},"min":1}"#, 1, "only 0 of 1", None),
        ("advance 8",                                 2,    "such as 8d",     None),
        ("advance 8d",                                0,    "deleted",        Some((2, 2))),
        ("kill-node 1",                               0,    "stopped",        None),
        ("reset",                                     1,    "no node runs",   None),
        ("start-node 1",                              0,    "running",        Some((2, 2))),
    ];
    for (arguments, exit, prints, offsets) in table {
        let (code, text) = call(&ready, arguments);
        assert!(code == exit && text.contains(prints), "{arguments}: {code}, {text}");
        if let Some((start, end)) = offsets {
            let found = ["earliest", "latest"].map(|time| end_offsets(&ready, time));
            assert_eq!(found, [start, end].map(|it| format!("orders:0:{it}")), "{arguments}");
        }
    }
}
