//! The real binary as a local cluster, and as a node that waits for others.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use crate::common::leaders;
use serde_json::Value;

/// A process of the binary, whose temporary directory is `dir`. Dropping it kills it.
pub struct Process(pub Child);

impl Process {
    pub fn spawn(arguments: &str, dir: &Path) -> Self {
        Self::with_variables(arguments, &[], dir)
    }

    pub fn with_variables(arguments: &str, variables: &[(&str, &str)], dir: &Path) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ottla"));
        command.envs(variables.iter().copied());
        command.args(arguments.split_whitespace()).env("TMPDIR", dir).current_dir(dir);
        // Windows has no SIGTERM, and another name for the temporary directory.
        if cfg!(windows) && !arguments.contains("--stop-with-stdin") {
            command.arg("--stop-with-stdin");
        }
        command.env("TMP", dir).stdin(Stdio::piped());
        Self(command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap())
    }

    /// In the image, other lines come first.
    pub fn ready_line(&mut self) -> Value {
        let mut lines = BufReader::new(self.0.stdout.as_mut().unwrap()).lines().map(Result::unwrap);
        let line = lines.find(|line| line.starts_with("ottla ready ")).unwrap_or_default();
        let Some(json) = line.strip_prefix("ottla ready ") else { panic!("{}", self.log()) };
        serde_json::from_str(json).unwrap()
    }

    /// Sends SIGTERM, expects a successful exit, and returns the log.
    pub fn terminate(mut self) -> String {
        #[cfg(unix)]
        {
            use rustix::process::{Pid, Signal, kill_process};
            kill_process(Pid::from_child(&self.0), Signal::TERM).unwrap();
        }
        #[cfg(windows)]
        drop(self.0.stdin.take());
        let log = self.log();
        assert!(self.0.wait().unwrap().success(), "{log}");
        log
    }

    pub fn log(&mut self) -> String {
        std::io::read_to_string(self.0.stderr.as_mut().unwrap()).unwrap()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Sends a request such as `GET /health`, and returns the status and the body.
pub fn http(ready: &Value, request: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(ready["http"].as_str().unwrap()).unwrap();
    write!(stream, "{request} HTTP/1.0\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
}

fn states(ready: &Value) -> Vec<Value> {
    let nodes: Vec<Value> = serde_json::from_str(&http(ready, "GET /nodes").1).unwrap();
    nodes.iter().map(|node| node["state"].clone()).collect()
}

fn is_empty(dir: &Path) -> bool {
    dir.read_dir().unwrap().next().is_none()
}

#[test]
fn the_nodes_of_a_local_cluster_are_stopped_killed_and_started_over_http() {
    let dir = tempfile::tempdir().unwrap();
    let arguments = "--brokers 3 --ephemeral --port 0 --topic orders:3 \
                     --set broker.heartbeat.interval.ms=200 --set broker.session.timeout.ms=2000";
    let mut process = Process::spawn(arguments, dir.path());
    let ready = process.ready_line();
    let addresses: Vec<_> = ready["bootstrap"].as_str().unwrap().split(',').collect();
    for (index, address) in addresses.iter().enumerate() {
        assert_eq!(ready["nodes"][index]["bootstrap"], *address);
        assert_eq!(leaders(address, "orders"), ["1", "2", "3"]);
    }

    assert_eq!(http(&ready, "POST /nodes/2/stop").0, 200);
    assert!(TcpStream::connect(addresses[1]).is_err());
    assert_eq!(http(&ready, "GET /health").0, 200);
    let (_, metrics) = http(&ready, "GET /metrics");
    assert!(metrics.contains("{node_id=\"3\"") && !metrics.contains("{node_id=\"2\""), "{metrics}");

    for (request, status) in [
        ("POST /nodes/1/kill", 200),
        ("POST /nodes/3/kill", 200),
        ("POST /nodes/3/kill", 200),
        ("GET /health", 503),
        ("POST /nodes/4/start", 404),
        ("POST /nodes/1/pause", 404),
        ("GET /nodes/1/start", 405),
        ("POST /nodes/2/start", 202),
    ] {
        assert_eq!(http(&ready, request).0, status, "{request}");
    }
    assert_eq!(states(&ready), ["stopped", "starting", "stopped"]);
    assert_eq!(http(&ready, "POST /nodes/1/start").0, 200);
    assert_eq!(states(&ready), ["running", "running", "stopped"]);

    let log = process.terminate();
    assert!(log.contains("node{id=3}: running") && !log.contains("ERROR"), "{log}");
    assert!(is_empty(dir.path()));
}

#[test]
fn a_single_node_has_no_routes_for_nodes_and_its_directory_can_become_node_1_of_three() {
    let dir = tempfile::tempdir().unwrap();
    let mut single = Process::spawn("--port 0 --data-dir data/node-1 --topic old", dir.path());
    let before = single.ready_line();
    assert_eq!(http(&before, "POST /nodes/1/kill").0, 404);
    single.terminate();

    let mut cluster = Process::spawn("--port 0 --brokers 3 --topic new:3", dir.path());
    let after = cluster.ready_line();
    assert_eq!(after["cluster_id"], before["cluster_id"]);
    let third = after["nodes"][2]["bootstrap"].as_str().unwrap();
    assert_eq!(leaders(third, "old"), ["1"]);
    assert_eq!(leaders(third, "new"), ["1", "2", "3"]);
    cluster.terminate();
}

#[test]
fn sigterm_ends_an_ephemeral_node_that_waits_for_its_quorum() {
    let dir = tempfile::tempdir().unwrap();
    let silent_voters = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [first, second] = silent_voters.each_ref().map(|voter| voter.local_addr().unwrap());
    let arguments = format!(
        "--ephemeral --http-port -1 --set controller.quorum.voters=1@{first},2@{second} \
         --set listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"
    );
    let process = Process::spawn(&arguments, dir.path());
    let _first_message = silent_voters[1].accept().unwrap();
    assert!(!is_empty(dir.path()));
    process.terminate();
    assert!(is_empty(dir.path()));
}

#[test]
fn a_comma_in_tmpdir_is_refused_and_costs_no_other_directory() {
    for nodes in ["", "--brokers 3"] {
        let dir = tempfile::tempdir().unwrap();
        let [other, temporary] = ["a", "a,b"].map(|name| dir.path().join(name));
        [&other, &temporary].iter().for_each(|path| std::fs::create_dir(path).unwrap());
        std::fs::write(other.join("precious"), "").unwrap();
        let log = Process::spawn(&format!("--ephemeral --port 0 {nodes}"), &temporary).log();
        assert!(log.contains("set another TMPDIR"), "{log}");
        assert!(other.join("precious").exists());
    }
}
