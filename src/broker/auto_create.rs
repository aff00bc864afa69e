//! Automatic topic creation: topics named by a Metadata request (`auto.create.topics.enable`) and
//! the coordinators' internal topics.

use std::sync::Arc;

use super::Broker;
use super::error_mapping;
use super::partition_memory::PartitionMemoryError;
use crate::controller::{ControllerError, CreateTopicsParams, NewTopic, check_topic_name};
use crate::protocol::error::ErrorCode;

/// Creates the missing topics among `names` if the request and the configuration allow it. Returns
/// one error code per name, which Metadata reports if that topic still does not exist.
pub async fn create_missing_topics(
    broker: &Broker,
    names: &[Arc<str>],
    may_create: bool,
) -> Vec<ErrorCode> {
    let image = broker.image();
    let missing = names.iter().filter(|name| image.topic(name).is_none());
    let missing: Vec<&Arc<str>> = missing.collect();
    let is_enabled = may_create && broker.config.load().topics.auto_create_topics_enable;
    let mut rejected = Vec::new();
    if is_enabled && !missing.is_empty() {
        let topics: Vec<_> = missing.iter().map(|name| new_topic(broker, name)).collect();
        rejected = match broker.reserve_topics(&topics) {
            Ok(_reservation) => create_topics(broker, topics).await,
            Err(_) => {
                let over_quota =
                    topics.into_iter().filter(|topic| broker.new_partition_count(topic).is_some());
                over_quota.map(|topic| (topic.name, PartitionMemoryError::CODE)).collect()
            }
        };
    }
    let code = |name: &Arc<str>| {
        let rejection = rejected.iter().find(|(topic, _)| topic == name).map(|(_, code)| *code);
        rejection.unwrap_or_else(|| match check_topic_name(name) {
            Ok(()) => ErrorCode::UnknownTopicOrPartition,
            Err(_) => ErrorCode::InvalidTopicException,
        })
    };
    names.iter().map(code).collect()
}

/// Creates the internal topic `name` unless it exists.
pub async fn ensure_internal_topic(broker: &Broker, name: &str) {
    if broker.image().topic(name).is_none() {
        create_topics(broker, vec![new_topic(broker, name)]).await;
    }
}

fn new_topic(broker: &Broker, name: &str) -> NewTopic {
    NewTopic::for_auto_creation(name, &broker.config.load())
}

/// Returns the topics that the controller rejected. A topic that already exists is not an error.
async fn create_topics(broker: &Broker, topics: Vec<NewTopic>) -> Vec<(Arc<str>, ErrorCode)> {
    let params = CreateTopicsParams { topics, validate_only: false };
    let Ok(results) = broker.call_controller(params, broker.request_timeout_ms()).await else {
        return Vec::new();
    };
    let rejected = results.into_iter().filter_map(|result| match result.result {
        Ok(_) | Err(ControllerError::TopicExists(_)) => None,
        Err(error) => Some((result.name, error_mapping::controller_code(&error))),
    });
    rejected.collect()
}
