//! What one fetch has brought for one partition, on its way to the thread that prints it.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use ottla_base::common::{CompactSort, Offset, TopicPartition};
use ottla_protocol::batch::{
    BatchError, BatchHeader, LegacyMessage, Record, TimestampType, batches, compute_crc,
    records_with_limit,
};
use ottla_protocol::messages::fetch::AbortedTransaction;

use crate::Exception;
use crate::admin::{Position, RESPONSE_BYTES_MAX};
use crate::console::kafka_exception;

enum FetchedBatch {
    Current(BatchHeader, Bytes),
    Legacy(LegacyMessage),
}

impl FetchedBatch {
    fn records(&self) -> Box<dyn Iterator<Item = Result<Record, BatchError>> + '_> {
        match self {
            Self::Current(_, bytes) => Box::new(records_with_limit(bytes, RESPONSE_BYTES_MAX)),
            Self::Legacy(message) => match message.records(RESPONSE_BYTES_MAX) {
                Ok(records) => Box::new(records.into_iter().map(Ok)),
                Err(error) => Box::new(std::iter::once(Err(error))),
            },
        }
    }
}

pub struct Delivery {
    pub partition: TopicPartition,
    pub claim_id: u64,
    first_offset: Offset,
    batches: Vec<FetchedBatch>,
    /// This is past any markers and aborted records at the end, which would otherwise count as lag.
    pub end: Position,
}

pub struct ConsumerRecord {
    pub record: Record,
    pub topic: Arc<str>,
    pub partition: i32,
    leader_epoch: i32,
    /// Message format 0 has none.
    pub timestamp_type: Option<TimestampType>,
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
        aborted.compact_sort_by_key(|it| Reverse(it.first_offset));
        let mut aborting_producers = HashSet::new();
        let mut rest = bytes.clone();
        loop {
            self.add_legacy_messages(&mut rest, checks_crcs)
                .map_err(|error| self.corruption(&error))?;
            let Some(batch) = batches(&rest).next() else { return Ok(()) };
            let (header, bytes) = batch.map_err(|error| self.corruption(&error))?;
            rest.advance(bytes.len());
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
                self.batches.push(FetchedBatch::Current(header, bytes));
            }
            if header.next_offset() > self.end.offset {
                let leader_epoch = header.leader_epoch.0;
                self.end = Position { offset: header.next_offset(), leader_epoch };
            }
        }
    }

    /// Takes the messages of formats 0 and 1 with which `rest` begins.
    fn add_legacy_messages(
        &mut self,
        rest: &mut Bytes,
        checks_crcs: bool,
    ) -> Result<(), BatchError> {
        while LegacyMessage::is_next(rest) {
            let Some(message) = LegacyMessage::take(rest)? else {
                rest.clear();
                break;
            };
            if checks_crcs {
                message.check_crc()?;
            }
            if message.next_offset() > self.end.offset {
                self.end = message.next_offset().into();
            }
            self.batches.push(FetchedBatch::Legacy(message));
        }
        Ok(())
    }

    /// Decompresses one record at a time, or one message of an earlier format.
    pub fn records(&self) -> impl Iterator<Item = Result<ConsumerRecord, Exception>> {
        let records = self.batches.iter().flat_map(move |batch| {
            let (leader_epoch, timestamp_type) = match batch {
                FetchedBatch::Current(header, _) => {
                    (header.leader_epoch.0, Some(header.timestamp_type()))
                }
                FetchedBatch::Legacy(message) => (-1, message.timestamp_type),
            };
            batch.records().map(move |record| {
                Ok(ConsumerRecord {
                    record: record.map_err(|error| self.corruption(&error))?,
                    topic: self.partition.topic.clone(),
                    partition: self.partition.partition,
                    leader_epoch,
                    timestamp_type,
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
    fn old_messages_are_read_before_and_after_a_batch_unless_they_are_cut_or_corrupt() {
        let message = |offset: Offset| {
            let mut bytes = [&offset.to_be_bytes()[..], &[0; 92]].concat();
            bytes[11] = 88;
            Bytes::from(bytes)
        };
        let log = [message(0), batch(1, 1, 1).build(), message(2), message(3).slice(..99)];
        let mut delivery = Delivery::new(TopicPartition::new("t", 0), 0, 0.into());
        delivery.add_batches(&log.concat().into(), Vec::new(), false).unwrap();
        assert_eq!((offsets(&delivery), delivery.end.offset), (vec![0, 1, 2], 3));
        assert!(delivery.add_batches(&message(3), Vec::new(), true).is_err());
    }

    #[test]
    fn an_old_message_that_is_shorter_than_a_batch_header_is_read() {
        let mut message = vec![0; 26];
        message[11] = 14;
        let mut delivery = Delivery::new(TopicPartition::new("t", 0), 0, 0.into());
        delivery.add_batches(&message.into(), Vec::new(), false).unwrap();
        assert_eq!((offsets(&delivery), delivery.end.offset), (vec![0], 1));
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
