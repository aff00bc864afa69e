//! CreateTopics (key 19): creates topics, each of which succeeds or fails on its own. v5 returns
//! the topic's configs (KIP-525), v7 its id (KIP-516).

use super::{Call, Handler};
use crate::convert::{arc_str, wire_str};
use crate::duplicates::any_occurs_once;
use crate::error_mapping;
use crate::error_mapping::Outcome;
use crate::forwarding::{ForwardedHandler, forward};
use crate::partition_memory::PartitionMemoryError;
use crate::throttling::throttle_time_ms;
use crate::{Broker, ControllerApis};
use ottla_base::common;
use ottla_base::common::CompactSort;
use ottla_config::ConfigEntry;
use ottla_controller::{
    ControllerError, CreateTopicResult, CreateTopicsParams, CreatedTopic, InvalidRequestError,
    NewTopic,
};
use ottla_metadata::METADATA_TOPIC;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::messages::create_topics_response::{
    CreatableTopicConfigs, CreatableTopicResult,
};
use ottla_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse, TopicName};

/// The first version that knows THROTTLING_QUOTA_EXCEEDED (KIP-599).
pub const STRICT_QUOTA_VERSION: i16 = 6;

impl Handler<ControllerApis> for CreateTopicsRequest {
    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        let quota = controller.mutation_quota(call, STRICT_QUOTA_VERSION);
        let params = CreateTopicsParams {
            topics: request.topics.iter().map(to_new_topic).collect(),
            validate_only: request.validate_only,
            quota: quota.clone(),
        };
        let names = params.topics.iter().map(|topic| &*topic.name);
        let has_work = any_occurs_once(names.filter(|name| *name != METADATA_TOPIC));
        match controller.submit_within(params, has_work.then_some(request.timeout_ms)).await {
            Ok(mut results) => {
                results.compact_sort_by_key(rank);
                CreateTopicsResponse::default()
                    .with_throttle_time_ms(throttle_time_ms(quota.throttle_time()))
                    .with_topics(results.into_iter().map(topic_result).collect())
            }
            Err(error) => Self::error_response(call, error_mapping::controller_call_code(&error)),
        }
    }
}

/// Kafka adds the topics that it refuses for the form of the request after all others.
fn rank(topic: &CreateTopicResult) -> u8 {
    match &topic.result {
        Err(ControllerError::Request(InvalidRequestError::DuplicateTopic)) => 1,
        Err(ControllerError::Request(InvalidRequestError::MetadataTopic(_))) => 2,
        _ => 0,
    }
}

impl ForwardedHandler for CreateTopicsRequest {
    fn error_response(call: &Call<Self>, code: ErrorCode) -> Self::Response {
        let topics = call.request.topics.iter();
        let topics = topics.map(|topic| topic_error(topic.name.clone(), Outcome::bare(code)));
        CreateTopicsResponse::default().with_topics(topics.collect())
    }

    async fn handle_on_broker(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let completed = with_broker_defaults(broker, call);
        let call = completed.as_ref().unwrap_or(call);
        let topics: Vec<_> = call.request.topics.iter().map(to_new_topic).collect();
        let reservation = broker.reserve_topics(&topics);
        drop(topics);
        let Err(shortage) = &reservation else { return forward(broker, call).await };
        // Existing topics must still get TOPIC_ALREADY_EXISTS: applications create their topics on
        // every startup.
        let mut rest = call.with_request(call.request.clone());
        let is_new =
            |topic: &mut CreatableTopic| broker.new_partition_count(&to_new_topic(topic)).is_some();
        let over_quota = rest.request.topics.extract_if(.., is_new).map(|topic| {
            topic_error(topic.name, Outcome::new(PartitionMemoryError::CODE, &shortage.to_string()))
        });
        let over_quota: Vec<_> = over_quota.collect();
        let mut response = forward(broker, &rest).await;
        response.topics.extend(over_quota);
        response
    }
}

/// Settings that were written for ZooKeeper have the defaults of a topic on the brokers.
fn with_broker_defaults(
    broker: &Broker,
    call: &Call<CreateTopicsRequest>,
) -> Option<Call<CreateTopicsRequest>> {
    let config = Some(broker.config.load()).filter(|config| config.node.replaces_zookeeper())?;
    let mut request = call.request.clone();
    for topic in request.topics.iter_mut().filter(|topic| topic.assignments.is_empty()) {
        if topic.num_partitions == -1 {
            topic.num_partitions = config.topics.num_partitions;
        }
        if topic.replication_factor == -1
            && let Some(factor) = config.own_replication_factor()
        {
            topic.replication_factor = factor.try_into().unwrap_or(i16::MAX);
        }
    }
    Some(call.with_request(request))
}

/// The inverse of [`to_new_topic`], for a topic that the controller places.
pub fn to_creatable_topic(topic: &NewTopic) -> CreatableTopic {
    let configs = topic.configs.iter().map(|(name, value)| {
        let config = CreatableTopicConfig::default().with_name(wire_str(name));
        config.with_value(value.as_deref().map(wire_str))
    });
    CreatableTopic::default()
        .with_name(TopicName(wire_str(&topic.name)))
        .with_num_partitions(topic.partitions)
        .with_replication_factor(topic.replication_factor)
        .with_configs(configs.collect())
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
        Err(error) => topic_error(name, Outcome::from(&error)),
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

fn topic_error(name: TopicName, failure: Outcome) -> CreatableTopicResult {
    CreatableTopicResult::default()
        .with_name(name)
        .with_error_code(failure.code)
        .with_error_message(failure.message)
}
