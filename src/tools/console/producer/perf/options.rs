//! The command line of `kafka-producer-perf-test`.

use clap::{ArgGroup, Parser, ValueEnum};
use ottla_base::common::format_uuid;
use uuid::Uuid;

use crate::client::properties::{ClientProperties, shown_key};
use crate::{Output, ToolError, ToolResult, argparse};

/// Sends generated records to a topic, and prints their throughput and latency.
#[derive(Parser)]
#[command(name = "kafka-producer-perf-test", group = ArgGroup::new("payload").required(true))]
pub struct PerfOptions {
    /// The brokers to connect to; it wins over bootstrap.servers.
    #[arg(long, value_name = "HOST:PORT,...")]
    bootstrap_server: Option<String>,
    /// The topic to write to.
    #[arg(long)]
    pub topic: String,
    /// How many records to send.
    #[arg(long, value_name = "COUNT")]
    pub num_records: i64,
    /// The most records a second, or -1 for no limit.
    #[arg(long, value_name = "RATE")]
    pub throughput: f64,
    /// Each value is this many random capital letters.
    #[arg(long, value_name = "BYTES", group = "payload")]
    pub record_size: Option<i64>,
    /// Each value is a random line of this file.
    #[arg(long, value_name = "FILE", group = "payload")]
    pub payload_file: Option<String>,
    /// The values are the numbers from 0 on.
    #[arg(long, group = "payload")]
    payload_monotonic: bool,
    /// What ends a line of --payload-file.
    #[arg(long, value_name = "REGEX", default_value = "\\n")]
    pub payload_delimiter: String,
    /// No keys, or numbers below --record-key-range, in turn or at random.
    #[arg(long, value_name = "KIND", default_value = "none")]
    pub key_distribution: KeyDistribution,
    /// How many different keys there are.
    #[arg(long, value_name = "COUNT")]
    pub record_key_range: Option<i64>,
    /// The seed of the random keys and values.
    #[arg(long, value_name = "NUMBER", default_value = "0")]
    pub random_seed: i64,
    /// Also print a summary that leaves out this many first records.
    #[arg(long, value_name = "COUNT", default_value = "0")]
    pub warmup_records: i64,
    /// How often to print the progress.
    #[arg(long, value_name = "MS", default_value = "5000")]
    pub reporting_interval: i64,
    /// Send in transactions with this id; it wins over transactional.id.
    #[arg(long, value_name = "ID")]
    transactional_id: Option<String>,
    /// Send in transactions, and commit each after this long (3000).
    #[arg(long, value_name = "MS")]
    pub transaction_duration_ms: Option<i64>,
    /// Properties of the client, as Kafka's Java client takes them.
    #[arg(long, value_name = "FILE")]
    command_config: Option<String>,
    /// Properties of the producer; they win over the file.
    #[arg(long, value_name = "KEY=VALUE", num_args = 1..)]
    command_property: Vec<String>,
    /// The old name of --command-config.
    #[arg(long = "producer.config", value_name = "FILE")]
    producer_config: Option<String>,
    /// The old name of --command-property.
    #[arg(long, value_name = "KEY=VALUE", num_args = 1..)]
    producer_props: Vec<String>,
    /// Has no effect, as the metrics are those of Java's client.
    #[arg(long)]
    pub print_metrics: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum KeyDistribution {
    None,
    Range,
    Random,
}

impl PerfOptions {
    /// As in Kafka's tool, the help exits with 0 only if it is for an empty command line.
    pub fn read(arguments: &[String], out: &mut Output) -> ToolResult<Self> {
        if arguments.is_empty() {
            return argparse::parse(&["--help".to_owned()], out);
        }
        let options: Self = argparse::parse(arguments, out).map_err(|error| {
            if error == ToolError::Exit(0) { ToolError::Exit(1) } else { error }
        })?;
        match options.objection() {
            Some(text) => {
                Err(ToolError::message(format!("kafka-producer-perf-test: error: {text}")))
            }
            None => Ok(options),
        }
    }

    fn objection(&self) -> Option<String> {
        let counts = [
            ("num-records", Some(self.num_records)),
            ("record-size", self.record_size),
            ("transaction-duration-ms", self.transaction_duration_ms),
            ("reporting-interval", Some(self.reporting_interval)),
            ("record-key-range", self.record_key_range),
        ];
        if let Some((name, _)) = counts.iter().find(|(_, count)| matches!(count, Some(..=0))) {
            return Some(format!("--{name} should be greater than zero."));
        }
        let has_keys = self.key_distribution != KeyDistribution::None;
        let text = if self.warmup_records >= self.num_records {
            "The value for --warmup-records must be strictly fewer than the number of records in \
             the test, --num-records."
        } else if self.record_size > Some(i32::MAX.into()) {
            "--record-size should be less than 2 GiB."
        } else if self.throughput == 0.0 || self.throughput.is_nan() {
            "--throughput should be greater than zero, or -1 for no limit."
        } else if !self.command_property.is_empty() && !self.producer_props.is_empty() {
            "--command-property and --producer-props cannot be specified together."
        } else if self.command_config.is_some() && self.producer_config.is_some() {
            "--command-config and --producer.config cannot be specified together."
        } else if has_keys && self.record_key_range.is_none() {
            "--record-key-range is required when --key-distribution is 'range' or 'random'."
        } else if !has_keys && self.record_key_range.is_some() {
            "--key-distribution must be 'range' or 'random' when --record-key-range is specified."
        } else {
            return None;
        };
        Some(text.to_owned())
    }

    pub fn properties(&self, out: &mut Output) -> ToolResult<ClientProperties> {
        let notice = "has been deprecated and will be removed in a future version. Use";
        if !self.producer_props.is_empty() {
            writeln!(out, "Option --producer-props {notice} --command-property instead.")?;
        }
        if self.producer_config.is_some() {
            writeln!(out, "Option --producer.config {notice} --command-config instead.")?;
        }
        let file = self.command_config.as_deref().or(self.producer_config.as_deref());
        let mut properties = file.map(ClientProperties::from_file).transpose()?.unwrap_or_default();
        for pair in self.command_property.iter().chain(&self.producer_props) {
            let Some((key, value)) = pair.split_once('=') else {
                let text = format!("Invalid property: {}", shown_key(pair, ""));
                return Err(ToolError::illegal_argument(text));
            };
            properties.set(key, value);
        }
        if let Some(servers) = &self.bootstrap_server {
            properties.set("bootstrap.servers", servers);
        }
        if let Some(id) = &self.transactional_id {
            properties.set("transactional.id", id);
        } else if self.transaction_duration_ms.is_some() {
            let id = format!("performance-producer-{}", format_uuid(Uuid::new_v4()));
            properties.set_default("transactional.id", &id);
        }
        // These are the defaults of Java's producer, where the console producer has others.
        properties.set_default("retries", "2147483647");
        properties.set_default("request.timeout.ms", "30000");
        properties.set_default("retry.backoff.ms", "100");
        properties.set_default("client.id", "perf-producer-client");
        Ok(properties)
    }
}
