//! Puts records at given offsets of a Kafka partition. No write is ever repeated.

use kafka_protocol::messages::WriteTxnMarkersRequest;
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};

use super::link::about;
use crate::Exception;
use crate::admin::{
    Admin, AttemptError, DEBUGGER_ID, LATEST, RequestTarget, Topics, partition_of, single_result,
    str_bytes, topic_name,
};
use ottla_base::common::{Offset, TopicPartition};
use ottla_protocol::batch::{BatchBuilder, Codec, Compression, Record};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use ottla_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};

/// Kafka answers once for each producer id, so the markers of a request have different ones.
const MARKERS_PER_REQUEST: i64 = 200;
/// No cluster gives out these ids, and JavaScript can still hold them.
const FILLER_ID_MIN: i64 = (1 << 53) - MARKERS_PER_REQUEST;
/// A marker takes 78 bytes on each of Kafka's replicas.
const FILLED_OFFSETS_MAX: i64 = 10_000_000;
const BATCH_BYTES_MAX: usize = 512 << 10;
/// More than a record's or a header's lengths and deltas take.
const OVERHEAD_BYTES: usize = 32;

/// Something that ends the way back.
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

pub struct LogWriter<'a> {
    admin: &'a mut Admin,
    partition: &'a TopicPartition,
    leader: RequestTarget<'a>,
    end: Offset,
}

impl<'a> LogWriter<'a> {
    /// Fails unless the log ends at `end`.
    pub fn at(
        admin: &'a mut Admin,
        partition: &'a TopicPartition,
        topics: &Topics,
        end: Offset,
    ) -> Result<Self, Exception> {
        let leader = partition_of(topics, partition).map_err(to_exception)?.leader_id.0;
        admin.deadline = None;
        let mut writer = Self { admin, partition, leader: RequestTarget::Node(leader), end };
        writer.check_end().map(|()| writer)
    }

    fn check_end(&mut self) -> Result<(), Exception> {
        let row = ListOffsetsPartition {
            partition_index: self.partition.partition,
            current_leader_epoch: -1,
            timestamp: LATEST,
        };
        let topic =
            ListOffsetsTopic { name: str_bytes(&self.partition.topic), partitions: vec![row] };
        let request =
            ListOffsetsRequest::default().with_replica_id(DEBUGGER_ID).with_topics(vec![topic]);
        let response = self.admin.ask(self.leader, &request, 1..=6).map_err(to_exception)?;
        let row = single_result(single_result(response.topics)?.partitions)?;
        Exception::check(row.error_code, None)?;
        self.expect_end(row.offset)
    }

    fn expect_end(&self, actual: Offset) -> Result<(), Exception> {
        if actual == self.end {
            return Ok(());
        }
        Err(surprise(format!(
            "Kafka is at offset {actual} instead of {}. Has something else written to it?",
            self.end
        )))
    }

    /// Neighbouring records share a batch, because only one can be in flight.
    pub fn write(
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
            let size_bytes: usize = key
                .iter()
                .chain(&value)
                .chain(header_parts)
                .map(|it| it.len() + OVERHEAD_BYTES)
                .sum();
            if offset != self.end + i64::from(batch.records_count())
                || batch.size_bytes() + size_bytes > bytes_max
            {
                self.produce(std::mem::replace(&mut batch, new_batch()))?;
                self.fill_until(offset)?;
            }
            batch.push(timestamp, key.as_deref(), value.as_deref(), &headers);
        }
        self.produce(batch)
    }

    fn produce(&mut self, batch: BatchBuilder) -> Result<(), Exception> {
        let count = i64::from(batch.records_count());
        if count == 0 {
            return Ok(());
        }
        let row =
            PartitionProduceData { index: self.partition.partition, records: Some(batch.build()) };
        let topic = TopicProduceData::default()
            .with_name(str_bytes(&self.partition.topic))
            .with_partition_data(vec![row]);
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(self.admin.timeout_ms())
            .with_topic_data(vec![topic]);
        let response = self.admin.ask(self.leader, &request, 7..=11).map_err(to_exception)?;
        let row = single_result(single_result(response.responses)?.partition_responses)?;
        Exception::check(row.error_code, row.error_message.as_deref())?;
        self.expect_end(row.base_offset)?;
        self.end += count;
        Ok(())
    }

    /// Takes the offsets below `offset` with markers, which no consumer delivers.
    pub fn fill_until(&mut self, offset: Offset) -> Result<(), Exception> {
        if offset - self.end > FILLED_OFFSETS_MAX {
            return Err(surprise(format!(
                "The offsets {} to {offset} are too many to fill with markers.",
                self.end
            )));
        }
        let topic = WritableTxnMarkerTopic::default()
            .with_name(topic_name(&self.partition.topic))
            .with_partition_indexes(vec![self.partition.partition]);
        let marker = WritableTxnMarker::default().with_topics(vec![topic]);
        while self.end < offset {
            let count = MARKERS_PER_REQUEST.min(offset - self.end);
            let markers =
                (0..count).map(|it| marker.clone().with_producer_id((FILLER_ID_MIN + it).into()));
            let request = WriteTxnMarkersRequest::default().with_markers(markers.collect());
            let response = self.admin.send(self.leader, &request).map_err(to_exception)?;
            let mut rows =
                response.markers.iter().flat_map(|it| &it.topics).flat_map(|it| &it.partitions);
            rows.try_for_each(|it| Exception::check(it.error_code, None))
                .map_err(about("Cannot write markers"))?;
            self.end += count;
            self.check_end()?;
        }
        Ok(())
    }
}
