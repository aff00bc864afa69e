//! Puts records at given offsets of Kafka's partitions. No write is ever repeated, so each partition has
//! only one in flight. Those of one leader share a request.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use kafka_protocol::messages::WriteTxnMarkersRequest;
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};

use super::link::{about, by_leader};
use crate::Exception;
use crate::admin::{Admin, AttemptError, DEBUGGER_ID, LATEST, RequestTarget, Topics, by_topic};
use ottla_base::common::{IntoBTree, Offset, TopicPartition};
use ottla_protocol::batch::{BatchBuilder, Codec, Compression, Record};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use ottla_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};

/// Kafka answers once for each producer id, so the markers of a partition in a request have different ones.
const MARKERS_PER_WRITE: i64 = 200;
/// No cluster gives out these ids, and JavaScript can still hold them.
const FILLER_ID_MIN: i64 = (1 << 53) - MARKERS_PER_WRITE;
/// What a marker takes on each of Kafka's replicas.
const MARKER_BYTES: usize = 78;
const FILLED_OFFSETS_MAX: i64 = 10_000_000;
const BATCH_BYTES_MAX: usize = 512 << 10;
/// A request ends with the write that exceeds this.
const REQUEST_BYTES: usize = 4 << 20;
/// More than a record's or a header's lengths and deltas take.
const OVERHEAD_BYTES: usize = 32;

/// Something that ends the way back for a partition.
pub fn surprise(message: String) -> Exception {
    Exception::new("java.lang.IllegalStateException", message)
}

fn to_exception(error: AttemptError) -> Exception {
    match error {
        AttemptError::Network(cause) => {
            Exception::from_code(ErrorCode::NetworkException, Some(&cause))
        }
        AttemptError::Retriable(cause) | AttemptError::Fatal(cause) => cause,
    }
}

/// So many offsets, which a batch takes, or else markers.
struct Write {
    count: i64,
    batch: Option<Bytes>,
}

/// What one partition is to get.
pub struct WritePlan {
    /// Where Kafka's log ends.
    pub end: Offset,
    planned_end: Offset,
    writes: VecDeque<Write>,
    /// After this, the log's end is unknown.
    pub failure: Option<Exception>,
}

pub type WritePlans = BTreeMap<TopicPartition, WritePlan>;

/// An offset or an error for each partition that a leader has answered for.
type Answers = BTreeMap<TopicPartition, Result<Offset, Exception>>;

impl WritePlan {
    pub fn new(end: Offset) -> Self {
        Self { end, planned_end: end, writes: VecDeque::new(), failure: None }
    }

    /// Neighbouring records share a batch.
    pub fn add_records(
        &mut self,
        records: impl Iterator<Item = Result<Record, Exception>>,
        compression: Compression,
        batch_bytes_max: Option<usize>,
    ) -> Result<(), Exception> {
        // Compression can add to the size.
        let bytes_max = batch_bytes_max.map_or(BATCH_BYTES_MAX, |it| BATCH_BYTES_MAX.min(it / 2));
        let new_batch = || BatchBuilder::new(0).codec(Codec::with_default_level(compression));
        let mut batch = new_batch();
        for record in records {
            let Record { offset, timestamp, key, value, headers } = record?;
            let header_parts = headers.iter().flat_map(|it| it.value.iter().chain([&it.key]));
            let parts = key.iter().chain(&value).chain(header_parts);
            let size_bytes: usize = parts.map(|it| it.len() + OVERHEAD_BYTES).sum();
            if offset != self.planned_end + i64::from(batch.records_count())
                || batch.size_bytes() + size_bytes > bytes_max
            {
                self.add_batch(std::mem::replace(&mut batch, new_batch()));
                self.fill_until(offset)?;
            }
            batch.push(timestamp, key.as_deref(), value.as_deref(), &headers);
        }
        self.add_batch(batch);
        Ok(())
    }

    fn add_batch(&mut self, batch: BatchBuilder) {
        let count = i64::from(batch.records_count());
        if count > 0 {
            self.planned_end += count;
            self.writes.push_back(Write { count, batch: Some(batch.build()) });
        }
    }

    /// Takes the offsets below `offset` with markers, which no consumer delivers.
    pub fn fill_until(&mut self, offset: Offset) -> Result<(), Exception> {
        if offset - self.planned_end > FILLED_OFFSETS_MAX {
            let from = self.planned_end;
            return Err(surprise(format!(
                "The offsets {from} to {offset} are too many to fill with markers."
            )));
        }
        while self.planned_end < offset {
            let count = MARKERS_PER_WRITE.min(offset - self.planned_end);
            self.planned_end += count;
            self.writes.push_back(Write { count, batch: None });
        }
        Ok(())
    }

    fn next_write(&self) -> Option<&Write> {
        self.writes.front().filter(|_| self.failure.is_none())
    }

    fn finish_write(&mut self) {
        self.end += self.writes.pop_front().map_or(0, |write| write.count);
    }

    fn expect_end(&mut self, answer: Result<Offset, Exception>) {
        let failure = match answer {
            Ok(actual) if actual == self.end => return,
            Ok(actual) => surprise(format!(
                "Kafka is at offset {actual} instead of {}. Has something else written to it?",
                self.end
            )),
            Err(cause) => cause,
        };
        self.failure.get_or_insert(failure);
    }
}

/// Carries out the `plans` of the partitions that have a leader.
pub fn write(admin: &mut Admin, topics: &Topics, plans: &mut WritePlans) {
    let names = Vec::from_iter(
        plans.iter().filter(|it| it.1.next_write().is_some()).map(|it| it.0.clone()),
    );
    admin.deadline = None;
    for (leader, mut names) in by_leader(topics, &names) {
        let mut writer = LeaderWriter { admin, leader: RequestTarget::Node(leader), plans };
        writer.check_ends(&names);
        while !names.is_empty() {
            writer.write_next(&names);
            names.retain(|name| writer.plans[*name].next_write().is_some());
        }
    }
}

struct LeaderWriter<'a> {
    admin: &'a mut Admin,
    leader: RequestTarget<'static>,
    plans: &'a mut WritePlans,
}

impl LeaderWriter<'_> {
    fn write_next(&mut self, names: &[&TopicPartition]) {
        let (mut batches, mut markers, mut size_bytes) = (Vec::new(), Vec::new(), 0);
        for &name in names {
            let write = self.plans[name].next_write().filter(|_| size_bytes < REQUEST_BYTES);
            let Some(Write { count, batch }) = write else { continue };
            size_bytes += batch.as_ref().map_or(*count as usize * MARKER_BYTES, Bytes::len);
            if batch.is_some() { batches.push(name) } else { markers.push(name) }
        }
        if !batches.is_empty() {
            let answers = self.produce(&batches);
            self.judge(&batches, answers);
            self.finish_writes(&batches);
        }
        if !markers.is_empty() {
            let answers = self.write_markers(&markers);
            self.judge(&markers, answers);
            self.finish_writes(&markers);
            self.check_ends(&markers);
        }
    }

    /// Each answer must be the end of its log, as it was before any write.
    fn judge(&mut self, names: &[&TopicPartition], answers: Result<Answers, AttemptError>) {
        let lost =
            || Exception::from_code(ErrorCode::NetworkException, Some("Kafka has not answered."));
        let mut answers = answers.map_err(to_exception);
        for name in names {
            let answer = answers.as_mut().map_err(|cause| cause.clone());
            let answer = answer.and_then(|it| it.remove(*name).unwrap_or_else(|| Err(lost())));
            self.plans.entry((*name).clone()).and_modify(|plan| plan.expect_end(answer));
        }
    }

    fn finish_writes(&mut self, names: &[&TopicPartition]) {
        for name in names {
            self.plans.entry((*name).clone()).and_modify(WritePlan::finish_write);
        }
    }

    fn check_ends(&mut self, names: &[&TopicPartition]) {
        let rows = by_topic(names.iter().copied(), |it| ListOffsetsPartition {
            partition_index: it.partition,
            current_leader_epoch: -1,
            timestamp: LATEST,
        });
        let topics = rows.map(|(name, partitions)| ListOffsetsTopic { name: name.0, partitions });
        let request = ListOffsetsRequest::default()
            .with_replica_id(DEBUGGER_ID)
            .with_topics(topics.collect());
        let answers = self.admin.ask(self.leader, &request, 1..=6).map(|response| {
            let mut answers = Answers::new();
            for topic in response.topics {
                for row in topic.partitions {
                    let name = TopicPartition::new(&*topic.name, row.partition_index);
                    answers
                        .insert(name, Exception::check(row.error_code, None).map(|()| row.offset));
                }
            }
            answers
        });
        self.judge(names, answers);
    }

    fn produce(&mut self, names: &[&TopicPartition]) -> Result<Answers, AttemptError> {
        let rows = by_topic(names.iter().copied(), |it| PartitionProduceData {
            index: it.partition,
            records: self.plans[it].writes[0].batch.clone(),
        });
        let topics = rows.map(|(name, rows)| {
            TopicProduceData::default().with_name(name.0).with_partition_data(rows)
        });
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(self.admin.timeout_ms())
            .with_topic_data(topics.collect());
        let mut answers = Answers::new();
        for topic in self.admin.ask(self.leader, &request, 7..=11)?.responses {
            for row in topic.partition_responses {
                let result = Exception::check(row.error_code, row.error_message.as_deref());
                answers.insert(
                    TopicPartition::new(&*topic.name, row.index),
                    result.map(|()| row.base_offset),
                );
            }
        }
        Ok(answers)
    }

    /// The response has no offsets, so a success counts as the expected one.
    fn write_markers(&mut self, names: &[&TopicPartition]) -> Result<Answers, AttemptError> {
        let markers = (0..MARKERS_PER_WRITE).map_while(|number| {
            let needy = names.iter().copied().filter(|it| self.plans[*it].writes[0].count > number);
            let topics =
                Vec::from_iter(by_topic(needy, |it| it.partition).map(|(name, indexes)| {
                    WritableTxnMarkerTopic::default()
                        .with_name(name)
                        .with_partition_indexes(indexes)
                }));
            let marker =
                WritableTxnMarker::default().with_producer_id((FILLER_ID_MIN + number).into());
            (!topics.is_empty()).then(|| marker.with_topics(topics))
        });
        let request = WriteTxnMarkersRequest::default().with_markers(markers.collect());
        let mut answers: Answers =
            names.iter().map(|&it| (it.clone(), Ok(self.plans[it].end))).into_btree_map();
        for topic in
            self.admin.send(self.leader, &request)?.markers.iter().flat_map(|it| &it.topics)
        {
            for row in &topic.partitions {
                if let Err(cause) = Exception::check(row.error_code, None) {
                    let name = TopicPartition::new(topic.name.as_str(), row.partition_index);
                    answers.insert(name, Err(about("Cannot write markers")(cause)));
                }
            }
        }
        Ok(answers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markers_take_the_offsets_between_records() {
        let record = |offset| {
            Ok(Record { offset, timestamp: 0, key: None, value: None, headers: Default::default() })
        };
        let mut plan = WritePlan::new(5);
        plan.add_records([6, 7, 300].map(record).into_iter(), Compression::None, None).unwrap();
        plan.fill_until(302).unwrap();
        let writes = Vec::from_iter(plan.writes.iter().map(|it| (it.count, it.batch.is_some())));
        assert_eq!(
            writes,
            [(1, false), (2, true), (200, false), (92, false), (1, true), (1, false)]
        );
    }
}
