//! Creates the topics of `--topic` and `OTTLA_TOPICS` during startup.

use std::time::Duration;

use super::error::NodeError;
use crate::TopicSpec;
use crate::directories::membership;
use ottla_broker::Broker;
use ottla_config::{BrokerConfig, TopicConfig};
use ottla_controller::{
    ControllerError, NewTopic, PARTITIONS_MAX, PlacementError, check_topic_name,
};
use ottla_metadata::Image;
use ottla_protocol::error::ErrorCode;

/// How long the topics wait for a controller, should the active one fail just then.
const CREATION_TIMEOUT: Duration = Duration::from_secs(60);
/// How long topics with several replicas wait for the brokers of a ZooKeeper service.
const BROKERS_WAIT_MAX: Duration = Duration::from_secs(30);

fn topic_error(name: &str, reason: impl ToString) -> NodeError {
    NodeError::Topic { name: name.to_owned(), reason: reason.to_string() }
}

/// Validates the topics that `image` lacks, so that a mistake fails startup before anything is
/// written.
pub fn check(config: &BrokerConfig, topics: &[TopicSpec], image: &Image) -> Result<(), NodeError> {
    let default = config.topics.default_replication_factor;
    for topic in topics.iter().filter(|topic| image.topic(&topic.name).is_none()) {
        let requested = topic.replicas.map_or(default, i32::from);
        let placement_check = match requested {
            1 => Ok(()),
            2.. if !membership::other_controllers(config).is_empty() => Ok(()),
            2.. => Err(PlacementError::TooFewBrokers { requested, brokers: 1 }),
            _ => Err(PlacementError::NotPositive),
        };
        let name_check = check_topic_name(&topic.name).map_err(ControllerError::from);
        name_check
            .and(placement_check.map_err(ControllerError::from))
            .map_err(|error| topic_error(&topic.name, error))?;
        TopicConfig::resolve(&config.topic_defaults, &topic.configs)
            .map_err(|error| topic_error(&topic.name, error))?;
    }
    Ok(())
}

/// Creates the missing topics. Existing ones keep their partitions and settings.
pub async fn create(broker: &Broker, topics: Vec<TopicSpec>) -> Result<(), NodeError> {
    let missing = topics.into_iter().filter(|topic| broker.image().topic(&topic.name).is_none());
    let mut topics: Vec<_> = missing.map(new_topic).collect();
    if broker.config.load().node.replaces_zookeeper() {
        fit_to_brokers(broker, &mut topics).await;
    }
    let Some(last) = topics.last() else { return Ok(()) };
    let _reservation =
        broker.reserve_topics(&topics).map_err(|shortage| topic_error(&last.name, shortage))?;
    let deadline = broker.env.clock.deadline_in(CREATION_TIMEOUT);
    let mut results = Vec::new();
    for batch in batches(&topics, broker.config.load().topics.num_partitions) {
        results.extend(broker.create_topics(batch, deadline).await);
    }
    for result in results {
        if let Err(code) = ErrorCode::check(result.error_code)
            && code != ErrorCode::TopicAlreadyExists
        {
            let reason = result.error_message.as_deref().unwrap_or(code.name());
            return Err(topic_error(&result.name, reason));
        }
    }
    Ok(())
}

/// Splits `topics` into requests that stay within the controller's limit of records.
fn batches(topics: &[NewTopic], default_partitions: i32) -> impl Iterator<Item = &[NewTopic]> {
    let records = |topic: &NewTopic| {
        let partitions = if topic.partitions < 0 { default_partitions } else { topic.partitions };
        1 + i64::from(partitions) + topic.configs.len() as i64
    };
    let fitting = PARTITIONS_MAX / topics.iter().map(records).max().unwrap_or(1);
    topics.chunks(fitting.max(1) as usize)
}

/// In a file for ZooKeeper, one broker names the topics and all start together. As on a single
/// node, too many replicas do not stop it.
async fn fit_to_brokers(broker: &Broker, topics: &mut [NewTopic]) {
    let config = broker.config.load_full();
    let clock = &broker.env.clock;
    let deadline = clock.deadline_in(BROKERS_WAIT_MAX);
    let count = || broker.image().alive_brokers().count().clamp(1, i16::MAX as usize) as i16;
    let mut applied = broker.applied_metadata.applied_offset();
    for topic in topics {
        if topic.partitions == -1 {
            topic.partitions = config.topics.num_partitions;
        }
        let wanted = match (topic.replication_factor, config.own_replication_factor()) {
            (-1, None) => continue,
            (-1, Some(factor)) => factor.try_into().unwrap_or(i16::MAX),
            (factor, _) => factor,
        };
        let enough = async { while count() < wanted && applied.changed().await.is_ok() {} };
        clock.timeout_at(deadline, enough).await;
        let replicas = wanted.min(count());
        if replicas < wanted {
            tracing::warn!(topic = &*topic.name, wanted, replicas, "too few brokers have come");
        }
        topic.replication_factor = replicas;
    }
}

fn new_topic(topic: TopicSpec) -> NewTopic {
    NewTopic {
        partitions: topic.partitions.unwrap_or(-1),
        replication_factor: topic.replicas.unwrap_or(-1),
        configs: topic.configs.into_iter().map(|(key, value)| (key, Some(value))).collect(),
        ..NewTopic::with_defaults(topic.name.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_topics_are_created_in_several_requests() {
        for (spec, sizes) in
            [("a:3", vec![1000]), ("a:12", vec![769, 231]), ("a:retention.ms=1", vec![500, 500])]
        {
            let topics: Vec<_> = (0..1000).map(|_| new_topic(spec.parse().unwrap())).collect();
            assert_eq!(batches(&topics, 18).map(<[_]>::len).collect::<Vec<_>>(), sizes, "{spec}");
        }
    }
}
