//! `cub kafka-ready` and `ub kafka-ready`, with which compose files for Confluent's images wait for
//! the brokers.

use std::time::{Duration, Instant};

use clap::Parser;

use super::admin::{Admin, Bootstrap};
use super::client::properties::ClientProperties;
use super::{Output, ToolError, ToolResult, argparse};

const PAUSE: Duration = Duration::from_millis(100);

/// Of the commands of Confluent's cub and ub, only kafka-ready is included.
#[derive(Parser)]
#[command(name = "cub")]
enum Command {
    /// Wait until the cluster has enough brokers.
    KafkaReady {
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
    },
}

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let Command::KafkaReady { brokers, seconds, bootstrap_servers, config, security_protocol } =
        argparse::parse(arguments, out)?;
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
