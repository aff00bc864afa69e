//! Keeps an idempotent producer's batches in order around one that was made to fail.
//!
//! A log accepts any sequence from a producer that it does not know. If the first batch in flight
//! failed and the second were appended, the retry of the first would be out of order for good. So
//! the later ones fail too: with the same error if that is retriable, as they would if its cause were
//! real, and otherwise with OUT_OF_ORDER_SEQUENCE_NUMBER, as from a log that knew the producer.

use std::sync::Mutex;

use indexmap::IndexMap;

use crate::items::{Item, ProducedBatch};
use ottla_base::common::{TopicName, lock};
use ottla_protocol::error::ErrorCode;

/// Beyond this the oldest are forgotten. Only a producer that never comes back leaves one behind.
const FAILED_BATCHES_MAX: usize = 10_000;

#[derive(PartialEq, Eq, Hash)]
struct Writer {
    producer_id: i64,
    topic: TopicName,
    partition: i32,
}

/// `None` unless an idempotent producer writes to a known topic.
fn batch_of(item: &Item) -> Option<(Writer, ProducedBatch)> {
    let batch = item.batch.filter(|it| it.producer_id >= 0)?;
    let (topic, partition) = item.topic.clone().zip(item.partition)?;
    Some((Writer { producer_id: batch.producer_id, topic, partition }, batch))
}

struct FailedBatch {
    batch: ProducedBatch,
    error_code: i16,
    /// The highest sequence that has failed with `error_code`.
    held_sequence: i32,
}

impl FailedBatch {
    /// The error code for a later batch. One that comes again shows that its producer has given
    /// up the failed batch, and must learn of the gap.
    fn hold(&mut self, sequence: i32) -> i16 {
        let is_new = sequence > self.held_sequence;
        self.held_sequence = self.held_sequence.max(sequence);
        match is_new && ErrorCode::try_from(self.error_code).is_ok_and(ErrorCode::is_retriable) {
            true => self.error_code,
            false => ErrorCode::OutOfOrderSequenceNumber as i16,
        }
    }
}

/// For each producer and partition, the earliest failed batch that has not been sent again.
#[derive(Default)]
pub struct HeldBatches(Mutex<IndexMap<Writer, FailedBatch>>);

impl HeldBatches {
    /// Marks the items of a Produce that [`Self::hold_back`] will fail, before they meet a rule.
    pub fn mark_held(&self, items: &mut [Item]) {
        let failed = lock(&self.0);
        for item in items {
            let Some((writer, batch)) = batch_of(item) else { continue };
            item.is_held = failed.get(&writer).is_some_and(|earliest| {
                earliest.batch.producer_epoch == batch.producer_epoch
                    && earliest.batch.base_sequence < batch.base_sequence
            });
        }
    }

    /// Takes the items of a Produce, in which those that are to fail have their error code. Gives
    /// one to those that must wait for an earlier batch.
    pub fn hold_back(&self, items: &mut [Item]) {
        let mut failed = lock(&self.0);
        for item in items {
            let Some((writer, batch)) = batch_of(item) else { continue };
            let (sequence, error_code) = (batch.base_sequence, item.error_code);
            let earliest = failed
                .get_mut(&writer)
                .filter(|it| it.batch.producer_epoch == batch.producer_epoch);
            match (earliest, error_code) {
                (Some(earliest), 0) if earliest.batch.base_sequence < sequence => {
                    item.error_code = earliest.hold(sequence);
                }
                (Some(earliest), _) if earliest.batch.base_sequence < sequence => {}
                // The retry of an even earlier batch, whose response was lost, changes nothing.
                (Some(earliest), 0) if earliest.batch.base_sequence > sequence => {}
                (_, 0) => _ = failed.shift_remove(&writer),
                _ => {
                    failed
                        .insert(writer, FailedBatch { batch, error_code, held_sequence: sequence });
                }
            }
            if failed.len() > FAILED_BATCHES_MAX {
                failed.shift_remove_index(0);
            }
        }
    }
}
