//! `kafka-console-producer` and `kafka-console-consumer`, on librdkafka.
//!
//! Both leave their client to the end of the process once their work is with the broker, because
//! destroying it waits for its threads and for every name that they are looking up.

mod assignment;
pub mod consumer;
mod consumer_options;
mod deserializer;
mod formatter;
mod metadata;
mod monitor;
mod partitioner;
pub mod producer;
mod producer_options;
mod reader;
mod shutdown;

use std::fmt::Display;
use std::time::Duration;

use super::admin::{Bootstrap, await_resolution};
use super::client::librdkafka;
use super::client::properties::ClientProperties;
use super::options::Options;
use super::output::warn;
use super::{Exception, ToolError, ToolResult};

/// How often an idle tool looks for a signal.
const IDLE_TICK: Duration = Duration::from_millis(25);
/// How often a tool looks whether the broker has answered.
const BUSY_TICK: Duration = Duration::from_millis(1);

/// The one that was given of two names for the same option.
fn either<'a>(options: &Options, first: &'a str, second: &'a str) -> ToolResult<&'a str> {
    if options.has(first) && options.has(second) {
        let message = format!("Options --{first} and --{second} cannot be specified together.");
        return Err(options.usage_error(message));
    }
    Ok(if options.has(second) { second } else { first })
}

fn deprecation(old: &str, new: &str) -> String {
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

/// Checks the addresses as Java's clients do before they start, and names what will be ignored.
fn complete_properties(properties: &mut ClientProperties, bootstrap: &str) -> ToolResult {
    let addresses = Bootstrap::Brokers(bootstrap).addresses()?;
    let patience = properties.number("bootstrap.resolve.timeout.ms")?.unwrap_or(0);
    await_resolution(&addresses, Duration::from_millis(patience))?;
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

/// A line on stderr in the form that the log of Kafka's tools has.
fn log(level: &str, message: impl Display) {
    warn(format!("[{}] {level} {message}", jiff::ZonedDateTime::now().strftime("%F %T,%3f")));
}

fn spawn(work: impl FnOnce() + Send + 'static) -> ToolResult {
    let thread = std::thread::Builder::new().spawn(work);
    thread.map(drop).map_err(|error| ToolError::message(format!("Cannot start a thread: {error}")))
}
