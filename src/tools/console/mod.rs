//! `kafka-console-producer` and `kafka-console-consumer`. They share `client`, which is the admin
//! client with the patience of a producer or consumer, `shutdown` and `telemetry`. `schemas/` makes
//! Confluent's tools of them, and `rpk` drives them with its own formats. The performance tests
//! drive them too.

mod client;
pub mod consumer;
pub mod producer;
mod schemas;
mod shutdown;
pub mod stdin;
mod telemetry;

use std::fmt::Display;
use std::time::Duration;

use ottla_protocol::error::ErrorCode;

use super::client::properties::ClientProperties;
use super::options::Options;
use super::output::warn;
use super::{Exception, ToolError, ToolResult};
pub use client::Client;
pub use shutdown::ShutdownSignal;

/// How often an idle thread looks for a signal or for work that has become due.
pub const IDLE_TICK: Duration = Duration::from_millis(25);
/// What the performance tests print as MB.
const MEGABYTE: f64 = 1024.0 * 1024.0;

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

/// For `--print-metrics` of the performance tests.
fn warn_of_missing_metrics() {
    warn(
        "Warning: --print-metrics has no effect, as this tool lacks the metrics of Java's client.",
    );
}

fn unknown_class(class: &str, choices: impl Display) -> ToolError {
    let message = format!("{class} (Java classes cannot be loaded; built in: {choices})");
    ToolError::exception("java.lang.ClassNotFoundException", message)
}

fn kafka_exception(message: impl Display) -> Exception {
    Exception::new("org.apache.kafka.common.KafkaException", message)
}

fn serialization_exception(message: &str) -> Exception {
    Exception::new("org.apache.kafka.common.errors.SerializationException", message)
}

fn timeout_exception(message: &str) -> Exception {
    Exception::from_code(ErrorCode::RequestTimedOut, Some(message))
}

pub fn spawn(work: impl FnOnce() + Send + 'static) -> Result<(), Exception> {
    let thread = std::thread::Builder::new().spawn(work);
    thread.map(drop).map_err(|error| kafka_exception(format!("Cannot start a thread: {error}")))
}
