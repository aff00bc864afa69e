//! The command line of `kafka-consumer-perf-test`.

use crate::client::properties::ClientProperties;
use crate::console::{add_pairs, properties_file};
use crate::options::{
    BOOTSTRAP_SERVER, COMMAND_CONFIG, OptionSpec, Options, flag, optional, value,
};
use crate::output::warn;
use crate::{Output, ToolResult};

pub const ABOUT: &str = "Reads records as a member of a group, and prints their throughput.";

#[rustfmt::skip]
pub const OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP_SERVER,
    value("topic", "TOPIC", "The topic to read."),
    value("include", "REGEX", "Read all topics whose whole name matches."),
    value("num-records", "COUNT", "End after this many records."),
    optional("timeout", "MS", "End when no record has come for this long (10000)."),
    value("group", "GROUP", "The group to join and to commit for; a new one by default."),
    flag("from-latest", "Start at the end, not the oldest record, where the group has no offset."),
    value("fetch-size", "BYTES", "Sets max.partition.fetch.bytes (1048576)."),
    value("socket-buffer-size", "BYTES", "Sets receive.buffer.bytes (2097152)."),
    flag("show-detailed-stats", "Print a line for each interval instead of the summary."),
    value("reporting-interval", "MS", "The length of that interval (5000)."),
    value("date-format", "PATTERN", "How times are printed (yyyy-MM-dd HH:mm:ss:SSS)."),
    flag("hide-header", "Do not print the names of the columns."),
    COMMAND_CONFIG,
    value("command-property", "KEY=VALUE", "A property of the consumer; it wins over the file."),
    flag("print-metrics", "Has no effect, as the metrics are those of Java's client."),
    value("messages", "COUNT", "The old name of --num-records."),
    value("consumer.config", "FILE", "The old name of --command-config."),
];

pub struct PerfOptions<'a> {
    pub record_count: i64,
    pub timeout_ms: i64,
    /// `None` if only the summary is printed.
    pub interval_ms: Option<i64>,
    pub date_format: &'a str,
}

impl<'a> PerfOptions<'a> {
    pub fn new(options: &'a Options, out: &mut Output) -> ToolResult<Self> {
        let text = "Exactly one of the following arguments is required: [messages], [num-records]";
        options.ensure(options.count(&["messages", "num-records"]) == 1, text)?;
        options.exclude("consumer.config", &["command-config"])?;
        for [old, new] in [["messages", "num-records"], ["consumer.config", "command-config"]] {
            if options.has(old) {
                writeln!(out, "Warning: --{old} is deprecated. Use --{new} instead.")?;
            }
        }
        let interval_ms = options.number("reporting-interval")?.unwrap_or(5000);
        options.ensure(interval_ms > 0, "Reporting interval must be greater than 0.")?;
        Ok(Self {
            record_count: options
                .number("messages")?
                .or(options.number("num-records")?)
                .unwrap_or(0),
            timeout_ms: options.number("timeout")?.unwrap_or(10_000),
            interval_ms: options.has("show-detailed-stats").then_some(interval_ms),
            date_format: options.value("date-format")?.unwrap_or("yyyy-MM-dd HH:mm:ss:SSS"),
        })
    }
}

pub fn client_properties(options: &Options) -> ToolResult<ClientProperties> {
    let file = if options.has("consumer.config") { "consumer.config" } else { "command-config" };
    let mut properties = properties_file(options, file)?;
    add_pairs(&mut properties, &options.values("command-property"));
    let new_group = format!("perf-consumer-{}", rand::random::<u32>() % 100_000);
    let group = options.value("group")?.unwrap_or(&new_group);
    options.ensure(!group.trim().is_empty(), "The group cannot be empty.")?;
    for [key, value] in [
        ["group.id", group],
        ["receive.buffer.bytes", options.value("socket-buffer-size")?.unwrap_or("2097152")],
        ["max.partition.fetch.bytes", options.value("fetch-size")?.unwrap_or("1048576")],
        ["auto.offset.reset", if options.has("from-latest") { "latest" } else { "earliest" }],
        ["check.crcs", "false"],
    ] {
        if properties.get(key).is_some_and(|other| other != value) {
            warn(format!("Warning: {key} has no effect, as in Kafka's tool. It is {value} here."));
        }
        properties.set(key, value);
    }
    // These are the defaults of Java's consumer, where the console consumer has others.
    properties.set_default("fetch.max.bytes", "52428800");
    properties.set_default("fetch.max.wait.ms", "500");
    properties.set_default("client.id", "perf-consumer-client");
    Ok(properties)
}
