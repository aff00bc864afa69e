//! `kafka-console-producer` and `kafka-console-consumer`, built on librdkafka.
//!
//! `producer` uses `reader` and `partitioner`; `consumer` uses `assignment`, `formatter` and
//! `deserializer`. They share `metadata`, `monitor` and `shutdown`.
//!
//! Both deliberately leak their client, because destroying it waits for its threads and their
//! pending DNS lookups.

pub mod consumer;
mod metadata;
mod monitor;
pub mod producer;
mod shutdown;

use std::fmt::Display;
use std::time::Duration;

use super::admin::{Bootstrap, await_resolution};
use super::client::librdkafka;
use super::client::properties::ClientProperties;
use super::options::Options;
use super::output::warn;
use super::{Exception, ToolError, ToolResult};

/// How often an idle tool checks for a signal.
const IDLE_TICK: Duration = Duration::from_millis(25);
/// How often a tool polls while it waits for the broker.
const BUSY_TICK: Duration = Duration::from_millis(1);

/// Returns the one of an option's two names that was used, or `first` if neither was.
fn choose_option_name<'a>(
    options: &Options,
    first: &'a str,
    second: &'a str,
) -> ToolResult<&'a str> {
    if options.has(first) && options.has(second) {
        let message = format!("Options --{first} and --{second} cannot be specified together.");
        return Err(options.usage_error(message));
    }
    Ok(if options.has(second) { second } else { first })
}

fn deprecation_notice(old: &str, new: &str) -> String {
    format!("--{old} is deprecated and will be removed in a future version. Use --{new} instead.")
}

fn properties_file(options: &Options, option: &str) -> ToolResult<ClientProperties> {
    Ok(options.value(option)?.map(ClientProperties::from_file).transpose()?.unwrap_or_default())
}

fn add_pairs(properties: &mut ClientProperties, pairs: &[&str]) {
    for pair in pairs {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        properties.set(key, value);
    }
}

/// Validates and sets the bootstrap addresses as Java's clients do, and warns of unused properties.
fn complete_properties(properties: &mut ClientProperties, bootstrap: &str) -> ToolResult {
    let addresses = Bootstrap::Brokers(bootstrap).addresses()?;
    let timeout_ms = properties.number("bootstrap.resolve.timeout.ms")?.unwrap_or(0);
    await_resolution(&addresses, Duration::from_millis(timeout_ms))?;
    properties.set("bootstrap.servers", addresses.join(","));
    for key in librdkafka::unused_keys(properties) {
        warn(format!("Warning: the client property {key} has no effect in this tool."));
    }
    Ok(())
}

fn warn_of_unknown_keys(owner: &str, properties: &ClientProperties, known: &[&str]) {
    for (key, _) in properties.iter().filter(|(key, _)| !known.contains(key)) {
        warn(format!("Warning: the {owner} has no property {key}."));
    }
}

fn unknown_class(class: &str, choices: impl Display) -> ToolError {
    let message = format!("{class} (Java classes cannot be loaded; built in: {choices})");
    ToolError::exception("java.lang.ClassNotFoundException", message)
}

fn kafka_exception(message: impl Display) -> Exception {
    Exception::new("org.apache.kafka.common.KafkaException", message)
}

/// Writes a line to stderr in the log format of Kafka's tools.
fn log(level: &str, message: impl Display) {
    warn(format!("[{}] {level} {message}", jiff::ZonedDateTime::now().strftime("%F %T,%3f")));
}

fn spawn(work: impl FnOnce() + Send + 'static) -> ToolResult {
    let thread = std::thread::Builder::new().spawn(work);
    thread.map(drop).map_err(|error| ToolError::message(format!("Cannot start a thread: {error}")))
}
