//! `kafka-log-dirs`: the size of every replica, by broker and log directory, as JSON.

use std::collections::BTreeSet;

use serde::Serialize;

use super::admin::Admin;
use super::options::{BOOTSTRAP_SERVER, COMMAND_CONFIG, OptionSpec, Options, flag, value};
use super::{Exception, Output, ToolError, ToolResult, java};
use ottla_base::common::TopicPartition;
use ottla_protocol::messages::describe_log_dirs::DescribeLogDirsResult;

const ABOUT: &str = "Shows what the log directories of brokers hold.";
const OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP_SERVER,
    COMMAND_CONFIG,
    flag("describe", "Print the size of every replica as JSON."),
    value("topic-list", "TOPIC,...", "Only these topics."),
    value("broker-list", "ID,...", "Only these brokers."),
];

/// The fields of this and the following structs are in the order in which Kafka prints them.
#[derive(Serialize)]
struct LogDirsReport {
    brokers: Vec<BrokerReport>,
    version: u8,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct BrokerReport {
    broker: i32,
    log_dirs: Vec<DirectoryReport>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct DirectoryReport {
    partitions: Vec<ReplicaReport>,
    error: Option<String>,
    log_dir: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ReplicaReport {
    partition: String,
    size: i64,
    offset_lag: i64,
    is_future: bool,
}

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let options = Options::parse(ABOUT, OPTIONS, arguments, out)?;
    let mut admin = Admin::from_options(&options)?;
    options.require("describe")?;
    let list = |name| -> ToolResult<BTreeSet<&str>> {
        let words = options.value(name)?.unwrap_or_default().split(',');
        Ok(words.filter(|word| !word.is_empty()).collect())
    };
    let topics = list("topic-list")?;
    let requested = list("broker-list")?.into_iter().map(java::parse_number);
    let requested = requested.collect::<Result<BTreeSet<i32>, _>>()?;
    let live: BTreeSet<i32> = admin.cluster()?.nodes.iter().map(|node| node.id).collect();
    if !requested.is_subset(&live) {
        return Err(ToolError::message(format!(
            "ERROR: The given brokers do not exist from --broker-list: {}. \
             Current existent brokers: {}",
            java::join(requested.difference(&live), ","),
            java::join(&live, ",")
        )));
    }
    let mut ids = Vec::from_iter(if requested.is_empty() { live } else { requested });
    java::sort_in_hash_order(&mut ids, |id| *id);
    writeln!(out, "Querying brokers for log directories information")?;
    let brokers = ids.iter().map(|id| describe(&mut admin, *id, &topics));
    let mut brokers = brokers.collect::<Result<Vec<_>, _>>()?;
    java::sort_in_sized_hash_order(&mut brokers, ids.len(), |it| it.broker);
    writeln!(out, "Received log directory information from brokers {}", java::join(ids, ","))?;
    let json = serde_json::to_string(&LogDirsReport { brokers, version: 1 });
    writeln!(out, "{}", json.map_err(ToolError::message)?)
}

fn describe(
    admin: &mut Admin,
    broker: i32,
    topics: &BTreeSet<&str>,
) -> Result<BrokerReport, Exception> {
    let results = admin.log_dirs(broker)?;
    let mut log_dirs: Vec<_> = results.iter().map(|it| log_dir(it, topics)).collect();
    let count = log_dirs.len();
    java::sort_in_sized_hash_order(&mut log_dirs, count, |it| java::string_hash(&it.log_dir));
    Ok(BrokerReport { broker, log_dirs })
}

fn log_dir(result: &DescribeLogDirsResult, topics: &BTreeSet<&str>) -> DirectoryReport {
    let mut rows = Vec::new();
    for topic in &result.topics {
        let partition = |index| TopicPartition::new(topic.name.as_str(), index);
        rows.extend(topic.partitions.iter().map(|row| (partition(row.partition_index), row)));
    }
    // Kafka's tool copies the chosen topics from one hash map into another.
    java::sort_in_hash_order(&mut rows, |(partition, _)| java::partition_hash(partition));
    rows.retain(|(partition, _)| topics.is_empty() || topics.contains(&*partition.topic));
    java::sort_in_hash_order(&mut rows, |(partition, _)| java::partition_hash(partition));
    let replicas = rows.iter().map(|(partition, row)| ReplicaReport {
        partition: partition.to_string(),
        size: row.partition_size,
        offset_lag: row.offset_lag,
        is_future: row.is_future_key,
    });
    DirectoryReport {
        partitions: replicas.collect(),
        error: Exception::check(result.error_code, None).err().map(|exception| exception.class),
        log_dir: result.log_dir.to_string(),
    }
}
