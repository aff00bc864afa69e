//! `kafka-topics --create`, `--alter` and `--delete`.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::{BrokerId, CreatePartitionsRequest};

use super::existing_topics;
use crate::admin::{
    Admin, RequestTarget, check_topic_name, config_exception, reject_empty_name, str_bytes,
    topic_name,
};
use crate::options::Options;
use crate::reassign::{command_failure, duplicates, operation_failure};
use crate::{Exception, Output, ToolError, ToolResult, java};
use ottla_config::{self as config, ConfigError, KeyDialect};
use ottla_protocol::api::ApiKey;
use ottla_protocol::error::ErrorCode;

pub(super) fn create(options: &Options, admin: &mut Admin, out: &mut Output) -> ToolResult {
    let name = options.required("topic")?;
    let partitions: Option<i32> = options.number("partitions")?;
    let replication_factor: Option<i32> = options.number("replication-factor")?;
    let assignments = replica_assignment(options)?.into_iter().zip(0..).map(|(brokers, index)| {
        CreatableReplicaAssignment::default().with_partition_index(index).with_broker_ids(brokers)
    });
    let configs = parse_configs(options, admin)?;
    if name.contains(['.', '_']) {
        writeln!(
            out,
            "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore \
             ('_') could collide. To avoid issues it is best to use either, but not both."
        )?;
    }
    if replication_factor.is_some_and(|factor| !(1..=i16::MAX.into()).contains(&factor)) {
        let message = "The replication factor must be between 1 and 32767 inclusive";
        return Err(ToolError::illegal_argument(message));
    }
    if partitions.is_some_and(|count| count < 1) {
        return Err(ToolError::illegal_argument("The partitions must be greater than 0"));
    }
    reject_empty_name(name)?;
    check_topic_name(name)?;
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(partitions.unwrap_or(-1))
        .with_replication_factor(replication_factor.unwrap_or(-1) as i16)
        .with_assignments(assignments.collect())
        .with_configs(configs);
    match admin.create_topic(topic) {
        Ok(()) => {
            await_metadata(admin, name);
            writeln!(out, "Created topic {name}.")
        }
        Err(error) if error.is(ErrorCode::TopicAlreadyExists) && options.has("if-not-exists") => {
            Ok(())
        }
        Err(error) => Err(error.into()),
    }
}

/// Kafka's brokers learn of a topic shortly after the controller confirms it. JVM startup time
/// hides that from a script's next command, but these tools start fast enough to expose it.
pub fn await_metadata(admin: &mut Admin, name: &str) {
    const PAUSE: Duration = Duration::from_millis(20);
    const PAUSES_MAX: u32 = 100;
    admin.set_timeout(PAUSE * PAUSES_MAX);
    for _ in 0..PAUSES_MAX {
        let topics = admin.describe_topics(&[name]).unwrap_or_default();
        if topics.values().all(|it| it.error_code != ErrorCode::UnknownTopicOrPartition as i16) {
            return;
        }
        std::thread::sleep(PAUSE);
    }
}

pub(super) fn add_partitions(options: &Options, admin: &mut Admin) -> ToolResult {
    let count = options.number("partitions")?.unwrap_or_default();
    let assignment = replica_assignment(options)?;
    let mut request = CreatePartitionsRequest::default().with_timeout_ms(admin.timeout_ms());
    for (name, topic) in existing_topics(options, admin)? {
        let additions = assignment.iter().skip(topic.partitions.len()).cloned();
        let additions =
            additions.map(|it| CreatePartitionsAssignment::default().with_broker_ids(it));
        let topic = CreatePartitionsTopic::default()
            .with_name(topic_name(&name))
            .with_count(count)
            .with_assignments((!assignment.is_empty()).then(|| additions.collect()));
        request.topics.push(topic);
    }
    if request.topics.is_empty() {
        return Ok(());
    }
    Ok(admin.change(RequestTarget::Controller, &request, |response| {
        response.results.into_iter().map(|it| (it.error_code, it.error_message)).collect()
    })?)
}

pub(super) fn delete(options: &Options, admin: &mut Admin) -> ToolResult {
    let topics = existing_topics(options, admin)?;
    Ok(admin.delete_topics(&topics.into_keys().collect())?)
}

/// Parses the replicas of each partition. An empty result leaves the assignment to the controller.
fn replica_assignment(options: &Options) -> ToolResult<Vec<Vec<BrokerId>>> {
    let mut assignment: Vec<Vec<BrokerId>> = Vec::new();
    let Some(list) = options.value("replica-assignment")?.filter(|list| !list.is_empty()) else {
        return Ok(assignment);
    };
    for (index, replicas) in java::split(list, ',').into_iter().enumerate() {
        let brokers =
            java::split(replicas, ':').into_iter().map(|id| java::parse_number(id.trim()));
        let brokers: Vec<i32> = brokers.collect::<Result<_, _>>()?;
        let ids = java::join(duplicates(&brokers), ",");
        if !ids.is_empty() {
            let message =
                format!("Partition replica lists may not contain duplicate entries: {ids}");
            return Err(command_failure(message));
        }
        if assignment.first().is_some_and(|first| first.len() != brokers.len()) {
            let message =
                format!("Partition {index} has different replication factor: {brokers:?}");
            return Err(operation_failure(message));
        }
        assignment.push(brokers.into_iter().map(BrokerId).collect());
    }
    Ok(assignment)
}

/// What only Kafka 3 takes is left to a broker that still has that release's oldest versions.
fn validate_config(key: &str, value: &str, admin: &mut Admin) -> Result<(), ConfigError> {
    let result = config::topic::validate(key, value);
    if result.is_ok() || KeyDialect::Kafka3.validate(key, value).is_err() {
        return result;
    }
    let apis = admin.api_versions(RequestTarget::Any).unwrap_or_default().api_keys;
    let is_old =
        apis.iter().any(|it| it.api_key == ApiKey::CreateTopics as i16 && it.min_version == 0);
    if is_old { Ok(()) } else { result }
}

/// Parses and validates `--config`, so that `--if-not-exists` cannot hide an invalid value.
fn parse_configs(options: &Options, admin: &mut Admin) -> ToolResult<Vec<CreatableTopicConfig>> {
    let mut values = BTreeMap::new();
    for config in options.values("config") {
        let [key, value] = java::split(config.trim_end(), '=')[..] else {
            return Err(ToolError::illegal_argument(
                "requirement failed: Invalid topic config: all configs to be added must be in the \
                 format \"key=val\".",
            ));
        };
        values.insert(key.trim(), value.trim());
    }
    let configs = values.into_iter().map(|(key, value)| match validate_config(key, value, admin) {
        Ok(()) => Ok(CreatableTopicConfig::default()
            .with_name(str_bytes(key))
            .with_value(Some(str_bytes(value)))),
        Err(error @ ConfigError::UnknownName { .. }) => {
            Err(Exception::from_code(ErrorCode::InvalidConfig, Some(&error.to_string())).into())
        }
        Err(error) => Err(config_exception(error).into()),
    });
    configs.collect()
}
