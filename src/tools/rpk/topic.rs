//! `rpk topic create`, `list` and `delete`, and what the other commands for topics share.

use clap::Parser;
use indexmap::IndexSet;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::error::ErrorCode;

use super::connection::Connection;
use super::table;
use crate::admin::{Admin, Topics, check_topic_name, str_bytes, topic_name};
use crate::{Exception, Output, ToolError, ToolResult, topics};

/// Create topics. Exits with 1 if one of them cannot be created.
#[derive(Parser)]
#[command(name = "rpk topic create")]
pub struct CreateOptions {
    #[arg(required = true)]
    topics: Vec<String>,
    /// How many partitions each topic has. Default: the broker's.
    #[arg(short, long)]
    partitions: Option<i32>,
    /// How many replicas a partition has. Default: the broker's.
    #[arg(short, long)]
    replicas: Option<i16>,
    /// A setting of the topics. May be repeated.
    #[arg(short = 'c', long, alias = "config", value_name = "KEY=VALUE", value_parser = parse_config)]
    topic_config: Vec<CreatableTopicConfig>,
    /// Do not fail for a topic that is there already.
    #[arg(long)]
    if_not_exists: bool,
}

/// List topics, or those that are named.
#[derive(Parser)]
#[command(name = "rpk topic list")]
pub struct ListOptions {
    topics: Vec<String>,
    /// List the internal topics too.
    #[arg(short, long)]
    internal: bool,
}

/// Delete topics. One that is not there is no failure.
#[derive(Parser)]
#[command(name = "rpk topic delete")]
pub struct DeleteOptions {
    #[arg(required = true)]
    topics: Vec<String>,
}

fn parse_config(pair: &str) -> Result<CreatableTopicConfig, &'static str> {
    let (key, value) = pair.split_once(['=', ':']).ok_or("expected KEY=VALUE")?;
    let config = CreatableTopicConfig::default().with_name(str_bytes(key.trim()));
    Ok(config.with_value(Some(str_bytes(value.trim()))))
}

pub fn create(options: &CreateOptions, connection: &Connection, out: &mut Output) -> ToolResult {
    let admin = &mut connection.admin()?;
    admin.cluster()?;
    let template = CreatableTopic::default()
        .with_num_partitions(options.partitions.unwrap_or(-1))
        .with_replication_factor(options.replicas.unwrap_or(-1))
        .with_configs(options.topic_config.clone());
    let mut newest = None;
    let result = change_each(&options.topics, out, |name| {
        match admin.create_topic(template.clone().with_name(topic_name(name))) {
            Err(error) if options.if_not_exists && error.is(ErrorCode::TopicAlreadyExists) => {
                return Ok("OK (topic already exists)".to_owned());
            }
            result => result?,
        }
        newest = Some(name.to_owned());
        Ok("OK".to_owned())
    });
    if let Some(name) = newest {
        topics::await_metadata(admin, &name);
    }
    result
}

pub fn delete(options: &DeleteOptions, connection: &Connection, out: &mut Output) -> ToolResult {
    let admin = &mut connection.admin()?;
    admin.cluster()?;
    change_each(&options.topics, out, |name| match admin.delete_topics(&[name.to_owned()].into()) {
        Err(error) if error.is(ErrorCode::UnknownTopicOrPartition) => Ok(status(&error)),
        result => result.map(|()| "OK".to_owned()),
    })
}

/// Prints the status of each topic. A failure does not keep the others from their `change`.
fn change_each(
    names: &[String],
    out: &mut Output,
    mut change: impl FnMut(&str) -> Result<String, Exception>,
) -> ToolResult {
    let mut exit = Ok(());
    let rows = names.iter().collect::<IndexSet<_>>().into_iter().map(|name| {
        let text = check_topic_name(name).and_then(|()| change(name)).unwrap_or_else(|error| {
            exit = Err(ToolError::Exit(1));
            status(&error)
        });
        [name.clone(), text]
    });
    write!(out, "{}", table(["TOPIC", "STATUS"], rows))?;
    exit
}

/// Fails unless all these topics exist.
pub fn find(admin: &mut Admin, names: &[String]) -> Result<Topics, Exception> {
    let topics = admin.describe_topics(&Vec::from_iter(names.iter().map(String::as_str)))?;
    for (name, topic) in &topics {
        Exception::check(topic.error_code, None).map_err(|error| Exception {
            message: format!("{} (topic {name})", error.message),
            ..error
        })?;
    }
    Ok(topics)
}

/// Names a broker's error by its code, as rpk does, and not by Java's class.
pub fn failure(action: &str, error: ToolError) -> ToolError {
    match error {
        ToolError::Exception(cause) => ToolError::message(format!("{action}: {}", status(&cause))),
        other => other,
    }
}

pub fn status(error: &Exception) -> String {
    format!("{}: {}", error.code.map_or(error.class.as_str(), |code| code.name()), error.message)
}

pub fn list(options: &ListOptions, connection: &Connection, out: &mut Output) -> ToolResult {
    let mut topics = connection.probe()?.list_topics()?;
    topics.retain(|name, topic| match options.topics.is_empty() {
        true => options.internal || !topic.is_internal,
        false => options.topics.contains(name),
    });
    write!(out, "{}", summary(&topics))
}

pub fn summary(topics: &Topics) -> String {
    let rows = topics.iter().map(|(name, topic)| {
        let replicas = topic.partitions.first().map_or(0, |it| it.replica_nodes.len());
        [name.clone(), topic.partitions.len().to_string(), replicas.to_string()]
    });
    table(["NAME", "PARTITIONS", "REPLICAS"], rows)
}
