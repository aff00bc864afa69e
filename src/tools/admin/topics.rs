//! Fetches topic metadata and finds partition leaders.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{
    MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{CreateTopicsRequest, DeleteTopicsRequest, MetadataRequest};

use super::{Admin, AttemptError, RequestTarget, check_attempt, check_retriable, topic_name};
use crate::Exception;
use ottla_base::common::{CompactSort, IntoBTree, TopicPartition};
use ottla_protocol::error::ErrorCode;

/// Topics by name, each with its partitions in ascending order.
pub type Topics = BTreeMap<String, MetadataResponseTopic>;

impl Admin {
    /// Lists all topics, including internal ones.
    pub fn list_topics(&mut self) -> Result<Topics, Exception> {
        self.retry("listTopics", |admin| admin.query_topics(None, false))
    }

    /// Lists topic names in the broker's order, which breaks ties in Java's hash order.
    pub fn topic_names(&mut self) -> Result<Vec<String>, Exception> {
        let response =
            self.call(RequestTarget::Any, &MetadataRequest::default().with_topics(None))?;
        Ok(response.topics.into_iter().filter_map(|topic| Some(topic.name?.to_string())).collect())
    }

    /// Describes topics without auto-creating them. Each topic has its own error code.
    pub fn describe_topics(&mut self, names: &[&str]) -> Result<Topics, Exception> {
        names.iter().copied().try_for_each(reject_empty_name)?;
        self.retry("describeTopics", |admin| admin.query_topics(Some(names), false))
    }

    pub fn create_topic(&mut self, topic: CreatableTopic) -> Result<(), Exception> {
        let request = CreateTopicsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(self.timeout_ms());
        self.change(RequestTarget::Controller, &request, |response| {
            response.topics.into_iter().map(|it| (it.error_code, it.error_message)).collect()
        })
    }

    pub fn delete_topics(&mut self, topics: &BTreeSet<String>) -> Result<(), Exception> {
        if topics.is_empty() {
            return Ok(());
        }
        let names = topics.iter().map(|name| topic_name(name));
        let mut request = DeleteTopicsRequest::default().with_timeout_ms(self.timeout_ms());
        if self.version::<DeleteTopicsRequest>(RequestTarget::Controller)? >= 6 {
            request.topics =
                names.map(|name| DeleteTopicState::default().with_name(Some(name))).collect();
        } else {
            request.topic_names = names.collect();
        }
        self.change(RequestTarget::Controller, &request, |response| {
            response.responses.into_iter().map(|it| (it.error_code, it.error_message)).collect()
        })
    }

    pub fn query_topics(
        &mut self,
        names: Option<&[&str]>,
        allows_creation: bool,
    ) -> Result<Topics, AttemptError> {
        let topic = |name: &&str| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
        let request = MetadataRequest::default()
            .with_topics(names.map(|names| names.iter().map(topic).collect()))
            .with_allow_auto_topic_creation(allows_creation);
        let topics =
            self.send(RequestTarget::Any, &request)?.topics.into_iter().filter_map(|mut topic| {
                topic.partitions.compact_sort_by_key(|partition| partition.partition_index);
                Some((topic.name.as_ref()?.to_string(), topic))
            });
        Ok(topics.into_btree_map())
    }
}

/// Java's client rejects an empty topic name before it contacts a broker.
pub fn reject_empty_name(topic: &str) -> Result<(), Exception> {
    if topic.is_empty() {
        let message = "The given topic name '' cannot be represented in a request.";
        return Err(Exception::from_code(ErrorCode::InvalidTopicException, Some(message)));
    }
    Ok(())
}

pub fn check_topic_name(name: &str) -> Result<(), Exception> {
    ottla_controller::check_topic_name(name).map_err(|error| {
        Exception::from_code(ErrorCode::InvalidTopicException, Some(&error.to_string()))
    })
}

/// Every partition of `topics`, in order.
pub fn partitions_in(
    topics: &Topics,
) -> impl Iterator<Item = (TopicPartition, &MetadataResponsePartition)> {
    topics.iter().flat_map(|(name, topic)| {
        topic.partitions.iter().map(|it| (TopicPartition::new(&**name, it.partition_index), it))
    })
}

/// Fails if the partition has no leader.
pub fn partition_of<'a>(
    topics: &'a Topics,
    partition: &TopicPartition,
) -> Result<&'a MetadataResponsePartition, AttemptError> {
    let unknown = || Exception::from_code(ErrorCode::UnknownTopicOrPartition, None);
    let topic = topics.get(&*partition.topic).ok_or_else(unknown)?;
    check_attempt(topic.error_code, None)?;
    let index =
        topic.partitions.binary_search_by_key(&partition.partition, |it| it.partition_index);
    let metadata = &topic.partitions[index.map_err(|_| unknown())?];
    if metadata.leader_id.0 < 0 {
        check_retriable(ErrorCode::LeaderNotAvailable as i16)?;
    }
    Ok(metadata)
}
