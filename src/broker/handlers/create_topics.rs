//! CreateTopics (key 19): creates topics, each of which succeeds or fails on its own. v5 returns
//! the topic's configs (KIP-525), v7 its id (KIP-516).

use super::{Call, Handler};
use crate::broker::Broker;
use crate::broker::convert::{arc_str, wire_str};
use crate::broker::duplicates::any_occurs_once;
use crate::broker::error_mapping;
use crate::broker::partition_memory::PartitionMemoryError;
use crate::common;
use crate::config::ConfigEntry;
use crate::controller::{CreateTopicResult, CreateTopicsParams, CreatedTopic, NewTopic};
use crate::metadata::METADATA_TOPIC;
use crate::protocol::error::ErrorCode;
use crate::protocol::messages::create_topics_request::CreatableTopic;
use crate::protocol::messages::create_topics_response::{
    CreatableTopicConfigs, CreatableTopicResult,
};
use crate::protocol::messages::{CreateTopicsRequest, CreateTopicsResponse, TopicName};

pub struct Api;

impl Handler for Api {
    type Request = CreateTopicsRequest;

    async fn handle(broker: &Broker, call: &Call<CreateTopicsRequest>) -> CreateTopicsResponse {
        let request = &call.request;
        let mut params = CreateTopicsParams {
            topics: request.topics.iter().map(to_new_topic).collect(),
            validate_only: request.validate_only,
        };
        let reservation = broker.reserve_topics(&params.topics);
        let mut over_quota = Vec::new();
        if let Err(shortage) = &reservation {
            // Existing topics must still get TOPIC_ALREADY_EXISTS: applications create their topics
            // on every startup.
            for topic in
                params.topics.extract_if(.., |topic| broker.new_partition_count(topic).is_some())
            {
                let name = TopicName(wire_str(&topic.name));
                over_quota.push(topic_error(
                    name,
                    PartitionMemoryError::CODE,
                    Some(shortage.to_string()),
                ));
            }
        }
        let names = params.topics.iter().map(|topic| &*topic.name);
        let has_work = any_occurs_once(names.filter(|name| *name != METADATA_TOPIC));
        let timeout_ms = broker.topics_timeout_ms(request.timeout_ms, has_work);
        let topics = match broker.call_controller(params, timeout_ms).await {
            Ok(results) => results.into_iter().map(topic_result).chain(over_quota).collect(),
            Err(error) => {
                let code = error_mapping::controller_call_code(&error);
                request
                    .topics
                    .iter()
                    .map(|topic| topic_error(topic.name.clone(), code, None))
                    .collect()
            }
        };
        CreateTopicsResponse::default().with_topics(topics)
    }
}

fn to_new_topic(topic: &CreatableTopic) -> NewTopic {
    let assignments = topic.assignments.iter().map(|assignment| {
        let brokers = assignment.broker_ids.iter().map(|id| common::BrokerId(id.0));
        (assignment.partition_index, brokers.collect())
    });
    let configs = topic
        .configs
        .iter()
        .map(|config| (config.name.to_string(), config.value.as_ref().map(ToString::to_string)));
    NewTopic {
        name: arc_str(&topic.name),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: assignments.collect(),
        configs: configs.collect(),
    }
}

fn topic_result(result: CreateTopicResult) -> CreatableTopicResult {
    let name = TopicName(wire_str(&result.name));
    match result.result {
        Ok(created) => created_topic_result(name, &created),
        Err(error) => {
            let code = error_mapping::controller_code(&error);
            topic_error(name, code, Some(error.to_string()))
        }
    }
}

fn created_topic_result(name: TopicName, created: &CreatedTopic) -> CreatableTopicResult {
    CreatableTopicResult::default()
        .with_name(name)
        .with_error_message(None)
        .with_topic_id(created.id.0)
        .with_num_partitions(created.partitions)
        .with_replication_factor(created.replication_factor)
        .with_configs(Some(created.configs.iter().map(config_entry).collect()))
}

fn config_entry(config: &ConfigEntry) -> CreatableTopicConfigs {
    CreatableTopicConfigs::default()
        .with_name(wire_str(&config.name))
        .with_value(config.value.as_deref().map(wire_str))
        .with_read_only(config.is_read_only)
        .with_config_source(config.source as i8)
        .with_is_sensitive(config.is_sensitive)
}

fn topic_error(name: TopicName, code: ErrorCode, message: Option<String>) -> CreatableTopicResult {
    CreatableTopicResult::default()
        .with_name(name)
        .with_error_code(code as i16)
        .with_error_message(message.map(|message| wire_str(&message)))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_configs(Some(Vec::new()))
}
