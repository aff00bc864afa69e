//! The batches of one partition, from their first record until the leader has answered.
//!
//! # Invariants
//!
//! - A batch keeps its sequence number over retries, so the leader recognizes a duplicate. It gets
//!   another only after the leader has said that it does not have the batch.
//! - Only one batch is in flight until one has been acknowledged. A leader that does not know the
//!   producer accepts any sequence number, so a later batch could overtake a rejected one.
//! - After a failure, nothing is sent until all batches in flight have their results.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use ottla_base::common::ProducerEpoch;
use ottla_protocol::batch::{BatchBuilder, BatchHeader, BatchProducer, HEADER_BYTES, compute_crc};
use ottla_protocol::error::ErrorCode;

use super::options::ProducerSettings;
use super::reader::ParsedRecord;
use crate::Exception;

#[derive(Default)]
pub struct PartitionQueue {
    /// `None` while the partition has no leader, and after a failure until the next metadata.
    pub leader: Option<i32>,
    /// The id, the epoch and the next sequence number of an idempotent producer.
    pub producer: Option<BatchProducer>,
    /// The size of all batches before compression.
    pub size_bytes: usize,
    open_batch: Option<OpenBatch>,
    batches: VecDeque<Batch>,
    /// How many of the first batches are in flight, or wait for the results of those that are.
    sent_count: usize,
    /// The results of the first batches, from a failure on.
    results: Vec<Result<(), Exception>>,
    is_last_batch_acknowledged: bool,
}

/// What a measuring producer remembers of a record until its acknowledgement.
#[derive(Clone, Copy)]
pub struct Stamp {
    pub start_us: u64,
    pub value_bytes: u32,
    pub is_steady: bool,
}

struct OpenBatch {
    builder: BatchBuilder,
    is_full: bool,
    stamps: Vec<Stamp>,
    creation: Instant,
}

struct Batch {
    bytes: Bytes,
    stamps: Vec<Stamp>,
    uncompressed_bytes: usize,
    creation: Instant,
    retries: i64,
    has_sequence: bool,
}

/// A batch that will not be sent again.
pub struct Rejection {
    pub batch: Bytes,
    pub cause: Exception,
}

impl PartitionQueue {
    /// `field_bytes` is the size of the record's key, value and headers.
    pub fn append(
        &mut self,
        record: &ParsedRecord<'_>,
        field_bytes: usize,
        settings: &ProducerSettings,
    ) {
        let size_bytes = self.open_batch.as_ref().map_or(0, |it| it.builder.size_bytes());
        if size_bytes + super::RECORD_OVERHEAD_BYTES + field_bytes > settings.batch_bytes_max {
            self.close_batch(Duration::ZERO);
        }
        let OpenBatch { builder, is_full, .. } = self.open_batch.get_or_insert_with(|| {
            self.size_bytes += HEADER_BYTES;
            let builder = BatchBuilder::new(0).codec(settings.codec);
            // This marks a transactional batch. Its numbers are written when it is sent.
            let builder = self.producer.into_iter().fold(builder, BatchBuilder::producer);
            OpenBatch { builder, is_full: false, stamps: Vec::new(), creation: Instant::now() }
        });
        let now_ms = jiff::Timestamp::now().as_millisecond();
        let old_size_bytes = builder.size_bytes();
        builder.push(now_ms, record.key, record.value, &record.headers);
        self.size_bytes += builder.size_bytes() - old_size_bytes;
        *is_full = builder.size_bytes() >= settings.batch_bytes_max;
    }

    /// Adds a stamp for the record that was appended last.
    pub fn stamp(&mut self, stamp: Stamp) {
        self.open_batch.iter_mut().for_each(|batch| batch.stamps.push(stamp));
    }

    /// Whether a batch is full, or is as old as `linger`.
    pub fn is_due(&self, linger: Duration) -> bool {
        self.has_unsent_batch()
            || self
                .open_batch
                .as_ref()
                .is_some_and(|it| it.is_full || it.creation.elapsed() >= linger)
    }

    pub fn has_unsent_batch(&self) -> bool {
        self.batches.len() > self.sent_count
    }

    /// Makes the open batch ready to send if it is at least as old as `linger`.
    pub fn close_batch(&mut self, linger: Duration) {
        let batch = self.open_batch.take_if(|it| it.creation.elapsed() >= linger);
        self.batches.extend(batch.map(|OpenBatch { builder, stamps, creation, .. }| Batch {
            uncompressed_bytes: builder.size_bytes(),
            bytes: builder.build(),
            stamps,
            creation,
            retries: 0,
            has_sequence: false,
        }));
    }

    /// Whether it has a leader and nothing that may be a retry.
    pub fn is_healthy(&self) -> bool {
        self.leader.is_some() && (self.is_last_batch_acknowledged || self.batches.is_empty())
    }

    /// Whether another batch may join those in flight.
    pub fn has_room(&self) -> bool {
        self.results.is_empty() && (self.is_last_batch_acknowledged || self.sent_count == 0)
    }

    /// The size of the batch that may be sent now.
    pub fn next_batch_bytes(&self) -> Option<usize> {
        self.batches.get(self.sent_count).filter(|_| self.has_room()).map(|it| it.bytes.len())
    }

    /// Puts that batch in flight, and returns it with its age.
    pub fn send_batch(&mut self) -> (Bytes, Duration) {
        let batch = &mut self.batches[self.sent_count];
        self.sent_count += 1;
        if let Some(producer) = self.producer.as_mut().filter(|_| !batch.has_sequence) {
            batch.has_sequence = true;
            batch.bytes = number_batch(&batch.bytes, producer).unwrap_or_default();
        }
        (batch.bytes.clone(), batch.creation.elapsed())
    }

    /// Takes the stamps of the batch whose result is next.
    pub fn take_stamps(&mut self) -> Vec<Stamp> {
        std::mem::take(&mut self.batches[self.results.len()].stamps)
    }

    /// Takes the result of the oldest batch in flight. Returns the results to [`Self::complete`].
    pub fn land(&mut self, result: Result<(), Exception>) -> Option<Vec<Result<(), Exception>>> {
        self.results.push(result);
        let is_settled = self.results[0].is_ok() || self.results.len() == self.sent_count;
        is_settled.then(|| std::mem::take(&mut self.results))
    }

    /// Takes the results of the first batches, which were in flight.
    pub fn complete(
        &mut self,
        results: Vec<Result<(), Exception>>,
        retries: i64,
    ) -> Vec<Rejection> {
        self.sent_count -= results.len();
        self.is_last_batch_acknowledged = results.iter().all(Result::is_ok);
        let mut rejections = Vec::new();
        // The batches before `index` stay for a retry.
        let mut index = 0;
        for result in results {
            match result {
                Err(cause) if self.may_retry(index, &cause, retries) => index += 1,
                Err(cause) => rejections.push(Rejection { batch: self.remove(index), cause }),
                Ok(()) => drop(self.remove(index)),
            }
        }
        rejections
    }

    fn may_retry(&mut self, index: usize, cause: &Exception, retries: i64) -> bool {
        match cause.code {
            Some(ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId) => {
                // No retry of an earlier batch will close the gap, so a new sequence begins.
                if let (0, Some(producer)) = (index, self.producer) {
                    // Only the coordinator may give a transaction another epoch.
                    if producer.transactional {
                        return false;
                    }
                    self.producer = producer.epoch.0.checked_add(1).map(|epoch| BatchProducer {
                        epoch: ProducerEpoch(epoch),
                        base_sequence: 0,
                        ..producer
                    });
                    self.batches.iter_mut().for_each(|batch| batch.has_sequence = false);
                }
                true
            }
            // A change of leaders takes longer than a few retries, and the batch was not written.
            Some(ErrorCode::NotLeaderOrFollower | ErrorCode::UnknownTopicOrPartition) => true,
            code => {
                self.batches[index].retries += 1;
                code.is_some_and(ErrorCode::is_retriable) && self.batches[index].retries <= retries
            }
        }
    }

    /// Gives up the oldest ready batch if it is at least as old as `age`, and not in flight.
    pub fn pop_older_than(&mut self, age: Duration) -> Option<Bytes> {
        (self.batches.front()?.creation.elapsed() >= age && self.sent_count == 0)
            .then(|| self.remove(0))
    }

    fn remove(&mut self, index: usize) -> Bytes {
        let batch = self.batches.remove(index);
        self.size_bytes -= batch.as_ref().map_or(0, |it| it.uncompressed_bytes);
        batch.map(|it| it.bytes).unwrap_or_default()
    }
}

/// Writes the producer into the header of a batch, and advances its sequence number.
fn number_batch(batch: &[u8], producer: &mut BatchProducer) -> Option<Bytes> {
    let mut bytes = BytesMut::from(batch);
    let mut header = BatchHeader::parse(batch).ok()?;
    header.producer_id = producer.id;
    header.producer_epoch = producer.epoch;
    header.base_sequence = producer.base_sequence;
    header.write(bytes.first_chunk_mut()?);
    header.crc = compute_crc(&bytes);
    header.write(bytes.first_chunk_mut()?);
    producer.base_sequence = header.last_sequence().checked_add(1).unwrap_or(0);
    Some(bytes.freeze())
}

#[cfg(test)]
mod tests {
    use ottla_base::common::ProducerId;

    use super::*;
    use crate::client::properties::ClientProperties;

    /// A queue of single records whose first has been acknowledged, so that sequence 1 is next.
    fn queue(count: usize) -> PartitionQueue {
        let mut properties = ClientProperties::default();
        properties.set("batch.size", "0");
        let settings = ProducerSettings::new(&properties).unwrap();
        let (id, epoch) = (ProducerId(7), ProducerEpoch(0));
        let producer = BatchProducer { id, epoch, base_sequence: 0, transactional: false };
        let mut queue = PartitionQueue { producer: Some(producer), ..PartitionQueue::default() };
        let record = ParsedRecord { headers: Vec::new(), key: None, value: Some(b"v") };
        (0..=count).for_each(|_| queue.append(&record, 3, &settings));
        queue.close_batch(Duration::ZERO);
        assert_eq!(send(&mut queue), [[0, 0]], "the first batch goes alone");
        answer(&mut queue, &[ErrorCode::None]);
        queue
    }

    /// Returns the epoch and the sequence number of each batch.
    fn send(queue: &mut PartitionQueue) -> Vec<[i32; 2]> {
        let batches = std::iter::from_fn(|| queue.next_batch_bytes().map(|_| queue.send_batch().0));
        let numbers = batches.map(|batch| {
            let header = BatchHeader::parse(&batch).unwrap();
            assert_eq!(header.crc, compute_crc(&batch));
            [header.producer_epoch.0.into(), header.base_sequence]
        });
        numbers.collect()
    }

    /// Returns the number of rejected batches, with one retry allowed.
    fn answer(queue: &mut PartitionQueue, codes: &[ErrorCode]) -> usize {
        let mut count = 0;
        for code in codes {
            if let Some(results) = queue.land(Exception::check(*code as i16, None)) {
                count += queue.complete(results, 1).len();
            }
        }
        count
    }

    #[test]
    fn a_failure_holds_back_new_batches_until_those_in_flight_have_landed() {
        let mut queue = queue(4);
        (0..3).for_each(|_| drop(queue.send_batch()));
        answer(&mut queue, &[ErrorCode::None]);
        assert!(queue.has_room());
        answer(&mut queue, &[ErrorCode::NotLeaderOrFollower]);
        assert!(send(&mut queue).is_empty() && queue.pop_older_than(Duration::ZERO).is_none());
        answer(&mut queue, &[ErrorCode::NotLeaderOrFollower]);
        assert_eq!(send(&mut queue), [[0, 2]]);
    }

    #[test]
    fn a_gap_in_a_transaction_is_not_retried() {
        let mut queue = queue(1);
        queue.producer.as_mut().unwrap().transactional = true;
        send(&mut queue);
        assert_eq!(answer(&mut queue, &[ErrorCode::OutOfOrderSequenceNumber]), 1);
    }

    #[test]
    fn batches_keep_their_numbers_and_their_order_over_a_retry() {
        let mut queue = queue(3);
        assert_eq!(send(&mut queue), [[0, 1], [0, 2], [0, 3]]);
        let codes =
            [ErrorCode::None, ErrorCode::RequestTimedOut, ErrorCode::OutOfOrderSequenceNumber];
        assert_eq!(answer(&mut queue, &codes), 0);
        for sequence in [2, 3] {
            assert_eq!(send(&mut queue), [[0, sequence]]);
            assert_eq!(answer(&mut queue, &[ErrorCode::None]), 0);
        }
        assert_eq!(queue.size_bytes, 0);
    }

    #[test]
    fn the_batches_after_a_rejected_one_begin_a_new_epoch() {
        let mut queue = queue(3);
        send(&mut queue);
        let gap = ErrorCode::OutOfOrderSequenceNumber;
        assert_eq!(answer(&mut queue, &[ErrorCode::MessageTooLarge, gap, gap]), 1);
        assert_eq!(send(&mut queue), [[1, 0]]);
        answer(&mut queue, &[ErrorCode::None]);
        assert_eq!(send(&mut queue), [[1, 1]]);
    }

    #[test]
    fn retries_are_limited_but_a_change_of_leaders_costs_none() {
        let mut queue = queue(1);
        let (moved, lost) = (ErrorCode::NotLeaderOrFollower, ErrorCode::NetworkException);
        let rejections = [moved, moved, lost, lost].map(|code| {
            send(&mut queue);
            answer(&mut queue, &[code])
        });
        assert_eq!((rejections, queue.size_bytes), ([0, 0, 0, 1], 0));
    }
}
