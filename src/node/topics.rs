//! The topics that a node is told to create as it starts.

use super::error::NodeError;
use crate::broker::Broker;
use crate::cli::TopicSpec;
use crate::config::{BrokerConfig, TopicConfig};
use crate::controller::{
    ControllerError, CreateTopicsParams, NewTopic, PlacementError, check_topic_name,
};
use crate::metadata::Image;

fn topic_error(name: &str, reason: impl ToString) -> NodeError {
    NodeError::Topic { name: name.to_owned(), reason: reason.to_string() }
}

/// Refuses the topics that could not be created, while nothing has changed yet.
/// - `image`: has the topics that exist.
pub fn check(config: &BrokerConfig, topics: &[TopicSpec], image: &Image) -> Result<(), NodeError> {
    let default = config.topics.default_replication_factor;
    for topic in topics.iter().filter(|topic| image.topic(&topic.name).is_none()) {
        let asked = topic.replicas.map_or(default, i32::from);
        let placed = match asked {
            1 => Ok(()),
            2.. => Err(PlacementError::TooFewBrokers { requested: asked, brokers: 1 }),
            _ => Err(PlacementError::NotPositive),
        };
        let named = check_topic_name(&topic.name).map_err(ControllerError::from);
        named
            .and(placed.map_err(ControllerError::from))
            .map_err(|error| topic_error(&topic.name, error))?;
        TopicConfig::resolve(&config.topic_defaults, &topic.configs)
            .map_err(|error| topic_error(&topic.name, error))?;
    }
    Ok(())
}

/// Creates those that do not exist. The others stay as they are, with their settings.
pub async fn create(broker: &Broker, topics: Vec<TopicSpec>) -> Result<(), NodeError> {
    let missing = topics.into_iter().filter(|topic| broker.image().topic(&topic.name).is_none());
    let topics: Vec<_> = missing.map(new_topic).collect();
    let Some(last) = topics.last() else { return Ok(()) };
    let _reservation =
        broker.reserve_topics(&topics).map_err(|shortage| topic_error(&last.name, shortage))?;
    for result in
        broker.controller.submit(CreateTopicsParams { topics, validate_only: false }).await?
    {
        match result.result {
            Ok(_) | Err(ControllerError::TopicExists(_)) => {}
            Err(error) => return Err(topic_error(&result.name, error)),
        }
    }
    Ok(())
}

fn new_topic(topic: TopicSpec) -> NewTopic {
    NewTopic {
        partitions: topic.partitions.unwrap_or(-1),
        replication_factor: topic.replicas.unwrap_or(-1),
        configs: topic.configs.into_iter().map(|(key, value)| (key, Some(value))).collect(),
        ..NewTopic::with_defaults(topic.name.as_str())
    }
}
