//! Offsets by time, asked of each partition's leader.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::ListOffsetsRequest;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};

use super::connection::unsupported;
use super::topics::leader_of;
use super::{Admin, Failure, Target, check_settled, topic_name};
use crate::common::{Offset, TopicPartition};
use crate::tools::Exception;

pub const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;

/// The offset is -1 where no record is as late as the timestamp.
pub type Offsets = BTreeMap<TopicPartition, Result<Offset, Exception>>;

impl Admin {
    /// Every partition gets an entry; those that fail do not keep the others from an answer.
    pub fn list_offsets(&mut self, partitions: &[TopicPartition], timestamp: i64) -> Offsets {
        let mut offsets = Offsets::new();
        let outcome = self.retry("listOffsets", |admin| {
            let rest = partitions.iter().filter(|it| !offsets.contains_key(it)).collect();
            admin.ask_leaders(&rest, timestamp, &mut offsets)
        });
        let exception = outcome.err().unwrap_or_else(|| {
            let class = "org.apache.kafka.common.errors.ApiException";
            Exception::new(class, "The leader's response has no result for the partition.")
        });
        for partition in partitions {
            offsets.entry(partition.clone()).or_insert_with(|| Err(exception.clone()));
        }
        offsets
    }

    fn ask_leaders(
        &mut self,
        partitions: &BTreeSet<&TopicPartition>,
        timestamp: i64,
        offsets: &mut Offsets,
    ) -> Result<(), Failure> {
        let mut names: Vec<&str> = partitions.iter().map(|it| &*it.topic).collect();
        names.dedup();
        let topics = self.fetch_metadata(Some(&names))?;
        let mut outcome = Ok(());
        let mut by_leader: BTreeMap<i32, Vec<&TopicPartition>> = BTreeMap::new();
        for &partition in partitions {
            match leader_of(&topics, partition) {
                Ok(leader) => by_leader.entry(leader).or_default().push(partition),
                Err(Failure::Final(error)) => _ = offsets.insert(partition.clone(), Err(error)),
                Err(failure) => outcome = Err(failure),
            }
        }
        for (leader, partitions) in by_leader {
            outcome = outcome.and(self.ask_leader(leader, &partitions, timestamp, offsets));
        }
        outcome
    }

    fn ask_leader(
        &mut self,
        leader: i32,
        partitions: &[&TopicPartition],
        timestamp: i64,
        offsets: &mut Offsets,
    ) -> Result<(), Failure> {
        let query = ListOffsetsPartition::default().with_timestamp(timestamp);
        let topics = partitions.chunk_by(|a, b| a.topic == b.topic).map(|of_topic| {
            let queries =
                of_topic.iter().map(|it| query.clone().with_partition_index(it.partition));
            ListOffsetsTopic::default()
                .with_name(topic_name(&of_topic[0].topic))
                .with_partitions(queries.collect())
        });
        let request = ListOffsetsRequest::default()
            .with_replica_id((-1).into())
            .with_timeout_ms(self.timeout_ms())
            .with_topics(topics.collect());
        let address = self.address_of(Target::Node(leader))?;
        let response = self.on_connection(&address, |connection| {
            let version = connection.version::<ListOffsetsRequest>()?;
            if version < first_version_with(timestamp) {
                let message = format!("Broker {leader} does not support the timestamp {timestamp}");
                return Err(unsupported(&message).into());
            }
            connection.send(&request, version)
        })?;
        let mut outcome = Ok(());
        for topic in &response.topics {
            for answer in &topic.partitions {
                if let Err(failure) = check_settled(answer.error_code) {
                    outcome = Err(failure);
                    continue;
                }
                let partition = TopicPartition::new(topic.name.as_str(), answer.partition_index);
                let offset = Exception::check(answer.error_code, None).map(|()| answer.offset);
                offsets.insert(partition, offset);
            }
        }
        outcome
    }
}

/// An older broker would take a special timestamp that it does not know for a time.
fn first_version_with(timestamp: i64) -> i16 {
    match timestamp {
        -3 => 7,
        -4 => 8,
        -5 => 9,
        -6 => 11,
        _ => 0,
    }
}
