//! `cub kafka-ready` and `ub kafka-ready`, with which compose files for Confluent's images wait for
//! the brokers, `sr-ready` for the schema registry, and `zk-ready` for ZooKeeper.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::time::{Duration, Instant};

use clap::Parser;

use super::admin::{Admin, Bootstrap, address};
use super::client::properties::ClientProperties;
use super::client::registry::{RegistryClient, RegistryError, URL_KEY};
use super::{Output, ToolError, ToolResult, argparse};

const PAUSE: Duration = Duration::from_millis(100);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
const ANSWER_BYTES_MAX: u64 = 4096;

/// Of the commands of Confluent's cub and ub, only these are included.
#[derive(Parser)]
#[command(name = "cub")]
enum Command {
    /// Wait until the cluster has enough brokers.
    KafkaReady(KafkaReady),
    /// Wait until a schema registry serves.
    #[command(name = "sr-ready")]
    Registry(SrReady),
    /// Wait until a ZooKeeper, or a controller that stands in for it, serves.
    ZkReady {
        /// The servers, of which one must serve.
        #[arg(value_name = "HOST:PORT,...")]
        servers: String,
        /// How long to wait.
        seconds: u32,
    },
}

#[derive(clap::Args)]
struct KafkaReady {
    /// How many brokers to wait for.
    brokers: usize,
    /// How long to wait.
    seconds: u32,
    /// The brokers to connect to. Default: bootstrap.servers of the properties.
    #[arg(short, long, alias = "bootstrap_broker_list", value_name = "HOST:PORT,...")]
    bootstrap_servers: Option<String>,
    /// Properties of the client, as Kafka's Java client takes them.
    #[arg(short, long, value_name = "FILE")]
    config: Option<String>,
    /// Overrides security.protocol of the properties.
    #[arg(short, long, value_name = "PROTOCOL")]
    security_protocol: Option<String>,
}

#[derive(clap::Args)]
struct SrReady {
    host: String,
    port: u16,
    /// How long to wait.
    seconds: u32,
    /// Use TLS.
    #[arg(long)]
    secure: bool,
    /// Trust any certificate.
    #[arg(long, alias = "ignore_cert")]
    ignore_cert: bool,
    /// The user of a Basic login.
    #[arg(long)]
    username: Option<String>,
    /// That user's password.
    #[arg(long)]
    password: Option<String>,
}

fn wait_for_registry(options: SrReady) -> ToolResult {
    let SrReady { host, port, seconds, secure, ignore_cert, username, password } = options;
    let deadline = Instant::now() + Duration::from_secs(seconds.into());
    let address = address(host.trim_matches(['[', ']']), port.into());
    let mut properties = ClientProperties::default();
    properties.set(URL_KEY, format!("{}://{address}", if secure { "https" } else { "http" }));
    properties.set("max.retries", "0");
    if let Some(user) = username.filter(|user| !user.is_empty()) {
        properties.set("basic.auth.user.info", format!("{user}:{}", password.unwrap_or_default()));
    }
    let mut client = RegistryClient::new(&mut properties)?;
    if ignore_cert {
        client.trust_any_certificate();
    }
    loop {
        client.timeout = deadline.saturating_duration_since(Instant::now()).max(ANSWER_TIMEOUT);
        match client.call("/config", None) {
            Ok(config) if config["compatibilityLevel"].is_string() => return Ok(()),
            Ok(_) => return Err(ToolError::message(format!("{address} is no schema registry."))),
            Err(RegistryError::Outage(_)) if Instant::now() < deadline => std::thread::sleep(PAUSE),
            Err(error) => return Err(error.into()),
        }
    }
}

fn wait_for_zookeeper(servers: &str, timeout: Duration) -> ToolResult {
    let start = Instant::now();
    let ask = |address: SocketAddr| -> io::Result<String> {
        let mut stream = TcpStream::connect_timeout(&address, ANSWER_TIMEOUT)?;
        stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
        stream.write_all(b"srvr")?;
        io::read_to_string(stream.take(ANSWER_BYTES_MAX))
    };
    let list = servers.split_once('/').map_or(servers, |(list, _chroot)| list);
    loop {
        let resolved = list.split(',').filter_map(|server| server.trim().to_socket_addrs().ok());
        if resolved.flatten().any(|address| ask(address).is_ok_and(|it| it.contains("Mode: "))) {
            return Ok(());
        }
        if start.elapsed() >= timeout {
            return Err(ToolError::message(format!("Nobody at {servers} serves.")));
        }
        std::thread::sleep(PAUSE);
    }
}

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    match argparse::parse(arguments, out)? {
        Command::KafkaReady(options) => wait_for_brokers(options, out),
        Command::Registry(options) => wait_for_registry(options),
        Command::ZkReady { servers, seconds } => {
            wait_for_zookeeper(&servers, Duration::from_secs(seconds.into()))
        }
    }
}

fn wait_for_brokers(options: KafkaReady, out: &mut Output) -> ToolResult {
    let KafkaReady { brokers, seconds, bootstrap_servers, config, security_protocol } = options;
    let timeout = Duration::from_secs(seconds.into());
    let start = Instant::now();
    let mut properties = config.map(ClientProperties::from_file).transpose()?.unwrap_or_default();
    if let Some(protocol) = security_protocol {
        properties.set("security.protocol", protocol);
    }
    // The name of a container resolves only once it runs.
    let timeout_ms = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
    properties.set("bootstrap.resolve.timeout.ms", timeout_ms.to_string());
    let addresses = bootstrap_servers
        .or_else(|| properties.get("bootstrap.servers").map(str::to_owned))
        .ok_or_else(|| ToolError::message("Name the brokers with -b HOST:PORT."))?;
    let mut admin = Admin::new(Bootstrap::Brokers(&addresses), properties)?;
    loop {
        admin.set_timeout(timeout.saturating_sub(start.elapsed()).max(PAUSE));
        let cluster = admin.cluster().inspect_err(|error| out.warn(error));
        let count = cluster.as_ref().map_or(0, |cluster| cluster.nodes.len());
        if count >= brokers.max(1) {
            return Ok(());
        }
        if cluster.is_err() || start.elapsed() >= timeout {
            let message = format!("Expected {brokers} brokers but found only {count}.");
            return Err(ToolError::message(message));
        }
        std::thread::sleep(PAUSE);
    }
}
