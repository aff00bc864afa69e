//! Moves replicas between brokers and between log directories, and elects leaders.

use std::collections::BTreeMap;
use std::fmt;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::list_partition_reassignments_response::OngoingPartitionReassignment;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest, BrokerId, ElectLeadersRequest,
    ListPartitionReassignmentsRequest,
};

use super::{Admin, RequestTarget, by_topic, single_result, str_bytes, topic_name};
use crate::Exception;
use ottla_base::common::TopicPartition;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::DescribeLogDirsRequest;
use ottla_protocol::messages::describe_log_dirs::DescribeLogDirsResult;

pub type Reassignments = BTreeMap<TopicPartition, OngoingPartitionReassignment>;

/// The outcome of a request for each partition.
type Outcomes = BTreeMap<TopicPartition, Result<(), Exception>>;

/// The discriminants are the wire values.
#[derive(Debug, Clone, Copy)]
pub enum ElectionType {
    Preferred = 0,
    Unclean = 1,
}

/// Sorts and displays as Kafka's tools do with a `TopicPartitionReplica`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Replica {
    pub broker: i32,
    pub partition: TopicPartition,
}

impl fmt::Display for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.partition, self.broker)
    }
}

impl Admin {
    /// Lists the reassignments in progress.
    pub fn reassignments(&mut self) -> Result<Reassignments, Exception> {
        let request =
            ListPartitionReassignmentsRequest::default().with_timeout_ms(self.timeout_ms());
        let response =
            self.call_with_retries(RequestTarget::Controller, &request, |it| [it.error_code])?;
        Exception::check(response.error_code, response.error_message.as_deref())?;
        let mut reassignments = Reassignments::new();
        for topic in response.topics {
            for it in topic.partitions {
                reassignments
                    .insert(TopicPartition::new(topic.name.as_str(), it.partition_index), it);
            }
        }
        Ok(reassignments)
    }

    /// Starts reassignments, or cancels those whose target is `None`. Returns the failures.
    pub fn reassign(
        &mut self,
        targets: &[(TopicPartition, Option<Vec<i32>>)],
        may_change_factor: bool,
    ) -> Result<BTreeMap<TopicPartition, Exception>, Exception> {
        let topics = targets.chunk_by(|a, b| a.0.topic == b.0.topic).map(|rows| {
            let partitions = rows.iter().map(|(partition, replicas)| {
                let replicas =
                    replicas.as_ref().map(|ids| ids.iter().copied().map(BrokerId).collect());
                ReassignablePartition::default()
                    .with_partition_index(partition.partition)
                    .with_replicas(replicas)
            });
            ReassignableTopic::default()
                .with_name(topic_name(&rows[0].0.topic))
                .with_partitions(partitions.collect())
        });
        let request = AlterPartitionReassignmentsRequest::default()
            .with_timeout_ms(self.timeout_ms())
            .with_allow_replication_factor_change(may_change_factor)
            .with_topics(topics.collect());
        let response =
            self.call_with_retries(RequestTarget::Controller, &request, |it| [it.error_code])?;
        Exception::check(response.error_code, response.error_message.as_deref())?;
        let mut failures = BTreeMap::new();
        for topic in &response.responses {
            for it in &topic.partitions {
                if let Err(error) = Exception::check(it.error_code, it.error_message.as_deref()) {
                    let partition = TopicPartition::new(topic.name.as_str(), it.partition_index);
                    failures.insert(partition, error);
                }
            }
        }
        Ok(failures)
    }

    /// Elects the leaders of `partitions`, or else of all partitions that need it.
    pub fn elect_leaders(
        &mut self,
        election_type: ElectionType,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<Outcomes, Exception> {
        let topics = partitions.map(|partitions| {
            let topics = by_topic(partitions, |it| it.partition).map(|(name, rows)| {
                TopicPartitions::default().with_topic(name).with_partitions(rows)
            });
            topics.collect::<Vec<_>>()
        });
        let request = ElectLeadersRequest::default()
            .with_election_type(election_type as i8)
            .with_topic_partitions(topics)
            .with_timeout_ms(self.timeout_ms());
        let response =
            self.call_with_retries(RequestTarget::Controller, &request, |it| [it.error_code])?;
        Exception::check(response.error_code, None)?;
        let mut outcomes = Outcomes::new();
        for topic in &response.replica_election_results {
            for it in &topic.partition_result {
                let outcome = Exception::check(it.error_code, it.error_message.as_deref());
                outcomes
                    .insert(TopicPartition::new(topic.topic.as_str(), it.partition_id), outcome);
            }
        }
        Ok(outcomes)
    }

    /// Describes every log directory of a broker, with all its replicas.
    pub fn log_dirs(&mut self, broker: i32) -> Result<Vec<DescribeLogDirsResult>, Exception> {
        let request =
            DescribeLogDirsRequest::default().with_topics(None).with_wants_evictable(true);
        let response = self
            .retry("DescribeLogDirs", |it| it.ask(RequestTarget::Node(broker), &request, 1..=5))?;
        Exception::check(response.error_code, None)?;
        Ok(response.results)
    }

    /// Starts to move a replica to the directory `path`. Returns `false` if the broker does not
    /// have the replica yet, in which case it will create the replica there.
    pub fn move_replica(&mut self, replica: &Replica, path: &str) -> Result<bool, Exception> {
        let topic = AlterReplicaLogDirTopic::default()
            .with_name(topic_name(&replica.partition.topic))
            .with_partitions(vec![replica.partition.partition]);
        let dir = AlterReplicaLogDir::default().with_path(str_bytes(path)).with_topics(vec![topic]);
        let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]);
        let response = self.call(RequestTarget::Node(replica.broker), &request)?;
        let result = single_result(single_result(response.results)?.partitions)?;
        match Exception::check(result.error_code, None) {
            Err(error) if error.is(ErrorCode::ReplicaNotAvailable) => Ok(false),
            outcome => outcome.map(|()| true),
        }
    }
}
