//! What one fetch has brought for one partition, on its way to the thread that prints it.

use std::cmp::Reverse;
use std::collections::HashSet;

use bytes::Bytes;
use ottla_base::common::{Offset, TopicPartition};
use ottla_protocol::batch::{
    BatchError, BatchHeader, Record, TimestampType, batches, compute_crc, records_with_limit,
};
use ottla_protocol::messages::fetch::AbortedTransaction;

use crate::Exception;
use crate::admin::{Position, RESPONSE_BYTES_MAX};
use crate::console::kafka_exception;

/// It is the same in all message formats.
const MAGIC_POSITION: usize = 16;

pub struct Delivery {
    pub partition: TopicPartition,
    pub claim_id: u64,
    first_offset: Offset,
    batches: Vec<(BatchHeader, Bytes)>,
    /// This is past any markers and aborted records at the end, which would otherwise count as lag.
    pub end: Position,
}

pub struct ConsumerRecord {
    pub record: Record,
    pub partition: i32,
    leader_epoch: i32,
    pub timestamp_type: TimestampType,
    /// Only a share group counts deliveries.
    pub delivery_count: Option<i16>,
}

impl ConsumerRecord {
    pub fn position(&self) -> Position {
        Position { offset: self.record.offset, leader_epoch: self.leader_epoch }
    }
}

impl Delivery {
    pub fn new(partition: TopicPartition, claim_id: u64, start: Position) -> Self {
        Self { partition, claim_id, first_offset: start.offset, batches: Vec::new(), end: start }
    }

    /// Takes the batches that are meant for a consumer, up to the first corrupt one.
    pub fn add_batches(
        &mut self,
        bytes: &Bytes,
        mut aborted: Vec<AbortedTransaction>,
        checks_crcs: bool,
    ) -> Result<(), Exception> {
        // Such a message may be shorter than a batch's header, and would be fetched forever.
        if let Some(magic @ 0..=1) = bytes.get(MAGIC_POSITION) {
            let text = format!(
                "{} has message format {magic}, which this tool cannot read.",
                self.partition
            );
            return Err(kafka_exception(text));
        }
        aborted.sort_by_key(|it| Reverse(it.first_offset));
        let mut aborting_producers = HashSet::new();
        for batch in batches(bytes) {
            let (header, bytes) = batch.map_err(|error| self.corruption(&error))?;
            if checks_crcs && compute_crc(&bytes) != header.crc {
                let error = BatchError::Corrupt { size_bytes: bytes.len(), crc: header.crc };
                return Err(self.corruption(&error));
            }
            while let Some(next) = aborted.pop_if(|it| it.first_offset <= header.last_offset()) {
                aborting_producers.insert(next.producer_id);
            }
            let producer = header.producer_id.0;
            if header.is_control() {
                aborting_producers.remove(&producer);
            } else if !(header.is_transactional() && aborting_producers.contains(&producer)) {
                self.batches.push((header, bytes));
            }
            if header.next_offset() > self.end.offset {
                let leader_epoch = header.leader_epoch.0;
                self.end = Position { offset: header.next_offset(), leader_epoch };
            }
        }
        Ok(())
    }

    /// Decompresses one record at a time.
    pub fn records(&self) -> impl Iterator<Item = Result<ConsumerRecord, Exception>> {
        let records = self.batches.iter().flat_map(move |(header, bytes)| {
            records_with_limit(bytes, RESPONSE_BYTES_MAX).map(move |record| {
                Ok(ConsumerRecord {
                    record: record.map_err(|error| self.corruption(&error))?,
                    partition: self.partition.partition,
                    leader_epoch: header.leader_epoch.0,
                    timestamp_type: header.timestamp_type(),
                    delivery_count: None,
                })
            })
        });
        // The first batch may begin before the offset that was asked for.
        records.filter(|it| !matches!(it, Ok(it) if it.record.offset < self.first_offset))
    }

    fn corruption(&self, error: &BatchError) -> Exception {
        kafka_exception(format!("A record batch of {} is invalid: {error}", self.partition))
    }
}

#[cfg(test)]
mod tests {
    use ottla_base::common::{ProducerEpoch, ProducerId};
    use ottla_protocol::batch::{BatchBuilder, BatchProducer};

    use super::*;

    fn batch(offset: Offset, producer: i64, count: usize) -> BatchBuilder {
        let (id, epoch) = (ProducerId(producer), ProducerEpoch(0));
        let producer = BatchProducer { id, epoch, base_sequence: 0, transactional: true };
        let mut builder = BatchBuilder::new(offset).producer(producer);
        (0..count).for_each(|_| builder.push(0, None, None, &[]));
        builder
    }

    fn offsets(delivery: &Delivery) -> Vec<Offset> {
        delivery.records().map(|it| it.unwrap().record.offset).collect()
    }

    #[test]
    fn aborted_records_markers_and_records_before_the_start_are_skipped() {
        let marker = |offset, producer| batch(offset, producer, 1).control();
        let log = [
            batch(0, 1, 2),
            batch(2, 2, 1),
            marker(3, 2),
            batch(4, 2, 1),
            marker(5, 2),
            marker(6, 1),
            batch(7, 1, 1),
            marker(8, 1),
        ];
        let aborted = [[1, 7], [2, 2]]
            .map(|[producer_id, first_offset]| AbortedTransaction { producer_id, first_offset });
        let mut delivery = Delivery::new(TopicPartition::new("t", 0), 0, 1.into());
        let bytes = log.map(BatchBuilder::build).concat().into();
        delivery.add_batches(&bytes, aborted.into(), true).unwrap();
        assert_eq!((offsets(&delivery), delivery.end.offset), (vec![1, 4], 9));
    }

    #[test]
    fn an_old_message_format_is_an_error_however_short_the_message() {
        let mut message = vec![0; 34];
        (message[11], message[MAGIC_POSITION]) = (22, 1);
        let mut delivery = Delivery::new(TopicPartition::new("t", 0), 0, 0.into());
        let error = delivery.add_batches(&message.into(), Vec::new(), true).unwrap_err();
        assert!(error.message.contains("t-0 has message format 1"), "{error}");
    }

    #[test]
    fn the_records_before_a_corrupt_batch_are_delivered() {
        let mut bytes = [batch(0, 1, 1).build(), batch(1, 1, 1).build()].concat();
        *bytes.last_mut().unwrap() ^= 1;
        let mut delivery = Delivery::new(TopicPartition::new("t", 0), 0, 0.into());
        let error = delivery.add_batches(&bytes.into(), Vec::new(), true).unwrap_err();
        assert!(error.message.contains("t-0 is invalid"), "{error}");
        assert_eq!((offsets(&delivery), delivery.end.offset), (vec![0], 1));
    }
}
