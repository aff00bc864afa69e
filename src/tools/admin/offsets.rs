//! Looks up offsets by timestamp and deletes records, with one request for each leader.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::DeleteRecordsRequest;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use ottla_base::common::{Offset, TopicPartition};
use ottla_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};

use super::{Admin, AttemptError, RequestTarget, by_topic, check_retriable, partition_of};
use crate::Exception;

pub const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;

/// The offset is -1 if the partition has no record at or after the timestamp.
pub type OffsetResults = BTreeMap<TopicPartition, Result<Offset, Exception>>;

/// With these replica ids, ListOffsets tells the high watermark and the log's end.
const CONSUMER_ID: i32 = -1;
pub const DEBUGGER_ID: i32 = -2;

type AttemptResult = Result<(), AttemptError>;

#[derive(Clone, Copy)]
pub struct OffsetQuery {
    pub timestamp: i64,
    pub isolation_level: i8,
}

impl Admin {
    /// Returns an entry for every partition. A failure in one does not affect the others.
    pub fn list_offsets(&mut self, partitions: &[TopicPartition], timestamp: i64) -> OffsetResults {
        let query = OffsetQuery { timestamp, isolation_level: 0 };
        self.retry_on_leaders("listOffsets", partitions, |admin, leader, partitions, offsets| {
            admin.query_leader(leader, partitions, query, CONSUMER_ID, offsets)
        })
    }

    /// Where the leaders' logs end, with the records that are not yet committed.
    pub fn list_log_ends(&mut self, partitions: &[TopicPartition]) -> OffsetResults {
        let query = OffsetQuery { timestamp: LATEST, isolation_level: 0 };
        self.retry_on_leaders("listOffsets", partitions, |admin, leader, partitions, offsets| {
            admin.query_leader(leader, partitions, query, DEBUGGER_ID, offsets)
        })
    }

    /// Like [`Self::list_offsets`], but returns each partition's new log start offset.
    pub fn delete_records(&mut self, targets: &BTreeMap<TopicPartition, Offset>) -> OffsetResults {
        let partitions = Vec::from_iter(targets.keys().cloned());
        self.retry_on_leaders("DeleteRecords", &partitions, |admin, leader, partitions, offsets| {
            let rows = by_topic(partitions.iter().copied(), |it| {
                let row = DeleteRecordsPartition::default().with_partition_index(it.partition);
                row.with_offset(targets[it])
            });
            let topics = rows.map(|(name, rows)| {
                DeleteRecordsTopic::default().with_name(name).with_partitions(rows)
            });
            let request = DeleteRecordsRequest::default()
                .with_topics(topics.collect())
                .with_timeout_ms(admin.timeout_ms());
            let mut result = Ok(());
            for topic in admin.send(RequestTarget::Node(leader), &request)?.topics {
                for row in topic.partitions {
                    let partition = TopicPartition::new(topic.name.as_str(), row.partition_index);
                    result =
                        result.and(keep(offsets, partition, row.error_code, row.low_watermark));
                }
            }
            result
        })
    }

    fn retry_on_leaders(
        &mut self,
        call: &str,
        partitions: &[TopicPartition],
        ask: impl Fn(&mut Self, i32, &[&TopicPartition], &mut OffsetResults) -> AttemptResult,
    ) -> OffsetResults {
        let mut offsets = OffsetResults::new();
        let result = self.retry(call, |admin| {
            let pending = partitions.iter().filter(|it| !offsets.contains_key(it)).collect();
            admin.ask_leaders(&pending, &mut offsets, &ask)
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

    pub fn query_leaders(
        &mut self,
        partitions: &BTreeSet<&TopicPartition>,
        query: OffsetQuery,
        offsets: &mut OffsetResults,
    ) -> AttemptResult {
        self.ask_leaders(partitions, offsets, |admin, leader, partitions, offsets| {
            admin.query_leader(leader, partitions, query, CONSUMER_ID, offsets)
        })
    }

    fn ask_leaders(
        &mut self,
        partitions: &BTreeSet<&TopicPartition>,
        offsets: &mut OffsetResults,
        ask: impl Fn(&mut Self, i32, &[&TopicPartition], &mut OffsetResults) -> AttemptResult,
    ) -> AttemptResult {
        let mut names: Vec<&str> = partitions.iter().map(|it| &*it.topic).collect();
        names.dedup();
        let topics = self.query_topics(Some(&names), false)?;
        let mut result = Ok(());
        let mut by_leader: BTreeMap<i32, Vec<&TopicPartition>> = BTreeMap::new();
        for &partition in partitions {
            match partition_of(&topics, partition) {
                Ok(it) => by_leader.entry(it.leader_id.0).or_default().push(partition),
                Err(AttemptError::Fatal(error)) => {
                    _ = offsets.insert(partition.clone(), Err(error))
                }
                Err(failure) => result = Err(failure),
            }
        }
        for (leader, partitions) in by_leader {
            result = result.and(ask(self, leader, &partitions, offsets));
        }
        result
    }

    fn query_leader(
        &mut self,
        leader: i32,
        partitions: &[&TopicPartition],
        query: OffsetQuery,
        replica_id: i32,
        offsets: &mut OffsetResults,
    ) -> AttemptResult {
        let OffsetQuery { timestamp, isolation_level } = query;
        let rows = by_topic(partitions.iter().copied(), |it| ListOffsetsPartition {
            partition_index: it.partition,
            current_leader_epoch: -1,
            timestamp,
        });
        let topics = rows.map(|(name, partitions)| ListOffsetsTopic { name: name.0, partitions });
        let (topics, timeout_ms) = (topics.collect(), self.timeout_ms());
        let request = ListOffsetsRequest { replica_id, isolation_level, topics, timeout_ms };
        let response =
            self.ask(RequestTarget::Node(leader), &request, min_version_for(timestamp)..=11)?;
        let mut result = Ok(());
        for topic in &response.topics {
            for entry in &topic.partitions {
                let partition = TopicPartition::new(topic.name.as_str(), entry.partition_index);
                result = result.and(keep(offsets, partition, entry.error_code, entry.offset));
            }
        }
        result
    }
}

/// Stores a leader's answer, unless it calls for another attempt.
fn keep(
    offsets: &mut OffsetResults,
    partition: TopicPartition,
    code: i16,
    offset: Offset,
) -> AttemptResult {
    check_retriable(code)?;
    offsets.insert(partition, Exception::check(code, None).map(|()| offset));
    Ok(())
}

/// The first ListOffsets version that supports a special timestamp. An older broker would interpret
/// it as an ordinary time.
fn min_version_for(timestamp: i64) -> i16 {
    match timestamp {
        -3 => 7,
        -4 => 8,
        -5 => 9,
        -6 => 11,
        _ => 1,
    }
}
