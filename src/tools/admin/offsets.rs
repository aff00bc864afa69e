//! Looks up offsets by timestamp on each partition's leader.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::ListOffsetsRequest;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};

use super::connection::unsupported;
use super::topics::leader_of;
use super::{Admin, AttemptError, RequestTarget, check_retriable, topic_name};
use crate::Exception;
use ottla_base::common::{Offset, TopicPartition};

pub const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;

/// The offset is -1 if the partition has no record at or after the timestamp.
pub type OffsetResults = BTreeMap<TopicPartition, Result<Offset, Exception>>;

impl Admin {
    /// Returns an entry for every partition. A failure in one does not affect the others.
    pub fn list_offsets(&mut self, partitions: &[TopicPartition], timestamp: i64) -> OffsetResults {
        let mut offsets = OffsetResults::new();
        let result = self.retry("listOffsets", |admin| {
            let pending = partitions.iter().filter(|it| !offsets.contains_key(it)).collect();
            admin.query_leaders(&pending, timestamp, &mut offsets)
        });
        let exception = result.err().unwrap_or_else(|| {
            let class = "org.apache.kafka.common.errors.ApiException";
            Exception::new(class, "The leader's response has no result for the partition.")
        });
        for partition in partitions {
            offsets.entry(partition.clone()).or_insert_with(|| Err(exception.clone()));
        }
        offsets
    }

    fn query_leaders(
        &mut self,
        partitions: &BTreeSet<&TopicPartition>,
        timestamp: i64,
        offsets: &mut OffsetResults,
    ) -> Result<(), AttemptError> {
        let mut names: Vec<&str> = partitions.iter().map(|it| &*it.topic).collect();
        names.dedup();
        let topics = self.fetch_metadata(Some(&names))?;
        let mut result = Ok(());
        let mut by_leader: BTreeMap<i32, Vec<&TopicPartition>> = BTreeMap::new();
        for &partition in partitions {
            match leader_of(&topics, partition) {
                Ok(leader) => by_leader.entry(leader).or_default().push(partition),
                Err(AttemptError::Fatal(error)) => {
                    _ = offsets.insert(partition.clone(), Err(error))
                }
                Err(failure) => result = Err(failure),
            }
        }
        for (leader, partitions) in by_leader {
            result = result.and(self.query_leader(leader, &partitions, timestamp, offsets));
        }
        result
    }

    fn query_leader(
        &mut self,
        leader: i32,
        partitions: &[&TopicPartition],
        timestamp: i64,
        offsets: &mut OffsetResults,
    ) -> Result<(), AttemptError> {
        let query = ListOffsetsPartition::default().with_timestamp(timestamp);
        let topics = partitions.chunk_by(|a, b| a.topic == b.topic).map(|chunk| {
            let queries = chunk.iter().map(|it| query.clone().with_partition_index(it.partition));
            ListOffsetsTopic::default()
                .with_name(topic_name(&chunk[0].topic))
                .with_partitions(queries.collect())
        });
        let request = ListOffsetsRequest::default()
            .with_replica_id((-1).into())
            .with_timeout_ms(self.timeout_ms())
            .with_topics(topics.collect());
        let address = self.address_of(RequestTarget::Node(leader))?;
        let response = self.on_connection(&address, |connection| {
            let version = connection.version::<ListOffsetsRequest>()?;
            if version < min_version_for(timestamp) {
                let message = format!("Broker {leader} does not support the timestamp {timestamp}");
                return Err(unsupported(&message).into());
            }
            connection.send(&request, version)
        })?;
        let mut result = Ok(());
        for topic in &response.topics {
            for entry in &topic.partitions {
                if let Err(failure) = check_retriable(entry.error_code) {
                    result = Err(failure);
                    continue;
                }
                let partition = TopicPartition::new(topic.name.as_str(), entry.partition_index);
                let offset = Exception::check(entry.error_code, None).map(|()| entry.offset);
                offsets.insert(partition, offset);
            }
        }
        result
    }
}

/// The first ListOffsets version that supports a special timestamp. An older broker would interpret
/// it as an ordinary time.
fn min_version_for(timestamp: i64) -> i16 {
    match timestamp {
        -3 => 7,
        -4 => 8,
        -5 => 9,
        -6 => 11,
        _ => 0,
    }
}
