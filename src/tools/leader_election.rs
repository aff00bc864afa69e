//! `kafka-leader-election`: elects preferred leaders, or any replica where there is no leader.

use serde::Deserialize;

use super::admin::{Admin, Bootstrap, ElectionType};
use super::client::properties::ClientProperties;
use super::input::json::{self, JsonPlan};
use super::input::{Notes, read_text};
use super::options::{BOOTSTRAP_SERVER, COMMAND_CONFIG, OptionSpec, Options, flag, value};
use super::reassign::duplicates;
use super::{Exception, Output, ToolError, ToolResult, java};
use ottla_base::common::TopicPartition;
use ottla_protocol::error::ErrorCode;

const ABOUT: &str = "Elects the leaders of partitions.";
const OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP_SERVER,
    COMMAND_CONFIG,
    value("admin.config", "FILE", "The deprecated name of --command-config."),
    value(
        "election-type",
        "preferred|unclean",
        "Elect the first replica if it is in sync, or any replica where there is no leader, which may lose records.",
    ),
    flag("all-topic-partitions", "Every partition that needs the election."),
    value("topic", "TOPIC", "The topic of --partition."),
    value("partition", "NUMBER", "One partition of --topic."),
    value(
        "path-to-json-file",
        "FILE",
        r#"The partitions, as in {"partitions": [{"topic": "orders", "partition": 0}]}."#,
    ),
];

#[derive(Deserialize)]
#[serde(expecting = "a JSON object")]
struct ElectionFile {
    partitions: Option<Vec<ElectionFileEntry>>,
}

#[derive(Deserialize)]
#[serde(expecting = "a JSON object")]
struct ElectionFileEntry {
    topic: String,
    partition: i32,
}

impl JsonPlan for ElectionFile {
    const LIST: &str = "partitions";
    const MEMBERS: &[&str] = &["topic", "partition"];
}

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let options = Options::parse(ABOUT, OPTIONS, arguments, out)?;
    validate(&options)?;
    let type_name = options.required("election-type")?;
    let election_type = match type_name.to_lowercase().as_str() {
        "preferred" => ElectionType::Preferred,
        "unclean" => ElectionType::Unclean,
        _ => {
            let message = format!("Value [{type_name}] is not one of: [PREFERRED, UNCLEAN]");
            return Err(ToolError::Message(message));
        }
    };
    let partitions = match (options.value("topic")?, options.number::<i32>("partition")?) {
        (Some(topic), Some(index)) => Some(vec![TopicPartition::new(topic, index)]),
        _ => options.value("path-to-json-file")?.map(read_partitions).transpose()?,
    };
    let outcomes = match connect(&options, out)?.elect_leaders(election_type, partitions.as_deref())
    {
        Ok(outcomes) => outcomes,
        Err(error) => {
            if error.is(ErrorCode::RequestTimedOut) {
                writeln!(out, "Timeout waiting for election results")?;
            } else if error.is(ErrorCode::ClusterAuthorizationFailed) {
                writeln!(out, "Not authorized to perform leader election")?;
            }
            return Err(error.into());
        }
    };
    report(&type_name.to_uppercase(), outcomes.into_iter().collect(), out)
}

fn validate(options: &Options) -> ToolResult {
    let mut missing = vec!["bootstrap-server", "election-type"];
    missing.retain(|name| !options.has(name));
    options.exclude("admin.config", &["command-config"])?;
    let selectors = ["topic", "all-topic-partitions", "path-to-json-file"];
    Err(ToolError::Message(if !missing.is_empty() {
        format!("Missing required option(s): {}", missing.join(", "))
    } else if options.count(&selectors) != 1 {
        format!("One and only one of the following options is required: {}", selectors.join(", "))
    } else if options.has("topic") && !options.has("partition") {
        "Missing required option(s): partition".into()
    } else if options.has("partition") && !options.has("topic") {
        "Option partition is only allowed if topic is used".into()
    } else {
        return Ok(());
    }))
}

fn connect(options: &Options, out: &mut Output) -> ToolResult<Admin> {
    if options.has("admin.config") {
        writeln!(
            out,
            "Option --admin.config has been deprecated and will be removed in a future version. \
             Use --command-config instead."
        )?;
    }
    let path = options.value("admin.config")?.or(options.value("command-config")?);
    let mut properties = path.map(ClientProperties::from_file).transpose()?.unwrap_or_default();
    properties.set_default("default.api.timeout.ms", "30000");
    properties.set_default("request.timeout.ms", "15000");
    Admin::new(Bootstrap::Brokers(options.required("bootstrap-server")?), properties)
}

fn read_partitions(path: &str) -> ToolResult<Vec<TopicPartition>> {
    let text = read_text(path)?;
    let file: ElectionFile =
        Notes::report(path, |notes| json::parse(&text, notes)).map_err(|error| {
            ToolError::message(format!("Replica election data is empty or invalid: {error}"))
        })?;
    let Some(entries) = file.partitions else {
        return Err(ToolError::message("Replica election data is missing \"partitions\" field"));
    };
    let partitions: Vec<TopicPartition> =
        entries.into_iter().map(|it| TopicPartition::new(it.topic, it.partition)).collect();
    let repeated = java::join(duplicates(&partitions), ", ");
    if !repeated.is_empty() {
        let message = format!("Replica election data contains duplicate partitions: [{repeated}]");
        return Err(ToolError::Message(message));
    }
    Ok(partitions)
}

fn report(
    type_name: &str,
    outcomes: Vec<(TopicPartition, Result<(), Exception>)>,
    out: &mut Output,
) -> ToolResult {
    let (mut elected, mut unchanged, mut failures) = (Vec::new(), Vec::new(), Vec::new());
    for (partition, outcome) in outcomes {
        match outcome {
            Ok(()) => elected.push(partition),
            Err(error) if error.is(ErrorCode::ElectionNotNeeded) => unchanged.push(partition),
            Err(error) => failures.push((partition, error)),
        }
    }
    let success = format!("Successfully completed leader election ({type_name})");
    for (text, mut partitions) in
        [(success.as_str(), elected), ("Valid replica already elected", unchanged)]
    {
        if !partitions.is_empty() {
            java::sort_in_hash_order(&mut partitions, java::partition_hash);
            writeln!(out, "{text} for partitions {}", java::join(partitions, ", "))?;
        }
    }
    java::sort_in_hash_order(&mut failures, |(partition, _)| java::partition_hash(partition));
    for (partition, error) in &failures {
        writeln!(
            out,
            "Error completing leader election ({type_name}) for partition: {partition}: {error}"
        )?;
    }
    match failures.len() {
        0 => Ok(()),
        count => Err(ToolError::message(format!("{count} replica(s) could not be elected"))),
    }
}
