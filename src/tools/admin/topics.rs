//! Topics and the leaders of their partitions.

use std::collections::BTreeMap;

use kafka_protocol::messages::MetadataRequest;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;

use super::{Admin, Failure, Target, check_settled, topic_name};
use crate::common::TopicPartition;
use crate::protocol::error::ErrorCode;
use crate::tools::Exception;

/// By name; the partitions of each ascend.
pub type Topics = BTreeMap<String, MetadataResponseTopic>;

impl Admin {
    /// All topics, the internal ones too.
    pub fn list_topics(&mut self) -> Result<Topics, Exception> {
        self.retry("listTopics", |admin| admin.fetch_metadata(None))
    }

    /// The names of all topics in the broker's order, which decides between equal hashes in Java.
    pub fn topic_names(&mut self) -> Result<Vec<String>, Exception> {
        let response = self.call(Target::Any, &MetadataRequest::default().with_topics(None))?;
        Ok(response.topics.into_iter().filter_map(|topic| Some(topic.name?.to_string())).collect())
    }

    /// These topics, each with its own error code. None is created by asking.
    pub fn describe_topics(&mut self, names: &[&str]) -> Result<Topics, Exception> {
        names.iter().copied().try_for_each(refuse_empty_name)?;
        self.retry("describeTopics", |admin| admin.fetch_metadata(Some(names)))
    }

    pub(super) fn fetch_metadata(&mut self, names: Option<&[&str]>) -> Result<Topics, Failure> {
        let topic = |name: &&str| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
        let request = MetadataRequest::default()
            .with_topics(names.map(|names| names.iter().map(topic).collect()))
            .with_allow_auto_topic_creation(false);
        let topics =
            self.send(Target::Any, &request)?.topics.into_iter().filter_map(|mut topic| {
                topic.partitions.sort_by_key(|partition| partition.partition_index);
                Some((topic.name.as_ref()?.to_string(), topic))
            });
        Ok(topics.collect())
    }
}

/// Java's client does so before it asks a broker.
pub fn refuse_empty_name(topic: &str) -> Result<(), Exception> {
    if topic.is_empty() {
        let message = "The given topic name '' cannot be represented in a request.";
        return Err(Exception::of(ErrorCode::InvalidTopicException, Some(message)));
    }
    Ok(())
}

pub fn check_topic_name(name: &str) -> Result<(), Exception> {
    crate::controller::check_topic_name(name)
        .map_err(|fault| Exception::of(ErrorCode::InvalidTopicException, Some(&fault.to_string())))
}

pub(super) fn leader_of(topics: &Topics, partition: &TopicPartition) -> Result<i32, Failure> {
    let unknown = || Exception::of(ErrorCode::UnknownTopicOrPartition, None);
    let topic = topics.get(&*partition.topic).ok_or_else(unknown)?;
    check_settled(topic.error_code)?;
    Exception::check(topic.error_code, None)?;
    let at = topic.partitions.binary_search_by_key(&partition.partition, |it| it.partition_index);
    match topic.partitions[at.map_err(|_| unknown())?].leader_id.0 {
        ..0 => Err(Failure::Transient(Exception::of(ErrorCode::LeaderNotAvailable, None))),
        leader => Ok(leader),
    }
}
