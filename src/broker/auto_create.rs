//! Topics that come to be because somebody asked for them: by Metadata (`auto.create.topics.enable`)
//! and the internal topics of the coordinators.

use std::sync::Arc;

use super::Broker;
use super::border;
use super::memory::PartitionMemoryError;
use crate::controller::{ControllerError, CreateTopicsParams, NewTopic, check_topic_name};
use crate::protocol::error::ErrorCode;

/// What Metadata says of each name that has no topic, in order; missing topics are made first
/// where that is allowed, so that the code matters only for those that are still missing.
pub async fn create_missing_topics(
    broker: &Broker,
    names: &[Arc<str>],
    may_create: bool,
) -> Vec<ErrorCode> {
    let image = broker.image();
    let wanted = names.iter().filter(|name| image.topic(name).is_none());
    let wanted: Vec<&Arc<str>> = wanted.collect();
    let is_enabled = may_create && broker.config.load().topics.auto_create_topics_enable;
    let mut refused = Vec::new();
    if is_enabled && !wanted.is_empty() {
        let topics: Vec<_> = wanted.iter().map(|name| new_topic(broker, name)).collect();
        refused = match broker.reserve_topics(&topics) {
            Ok(_reservation) => create_topics(broker, topics).await,
            Err(_) => {
                let new =
                    topics.into_iter().filter(|topic| broker.new_partition_count(topic).is_some());
                new.map(|topic| (topic.name, PartitionMemoryError::CODE)).collect()
            }
        };
    }
    let code = |name: &Arc<str>| {
        let refusal = refused.iter().find(|(of, _)| of == name).map(|(_, code)| *code);
        refusal.unwrap_or_else(|| match check_topic_name(name) {
            Ok(()) => ErrorCode::UnknownTopicOrPartition,
            Err(_) => ErrorCode::InvalidTopicException,
        })
    };
    names.iter().map(code).collect()
}

/// Makes the internal topic `name` unless it is there.
pub async fn ensure_internal_topic(broker: &Broker, name: &str) {
    if broker.image().topic(name).is_none() {
        create_topics(broker, vec![new_topic(broker, name)]).await;
    }
}

fn new_topic(broker: &Broker, name: &str) -> NewTopic {
    NewTopic::for_auto_creation(name, &broker.config.load())
}

async fn create_topics(broker: &Broker, topics: Vec<NewTopic>) -> Vec<(Arc<str>, ErrorCode)> {
    let ask = CreateTopicsParams { topics, validate_only: false };
    let Ok(results) = broker.call_controller(ask, broker.request_timeout_ms()).await else {
        return Vec::new();
    };
    let refused = results.into_iter().filter_map(|result| match result.result {
        Ok(_) | Err(ControllerError::TopicExists(_)) => None,
        Err(refusal) => Some((result.name, border::controller_code(&refusal))),
    });
    refused.collect()
}
