//! [`PartitionJournal`]: a partition of an internal topic as the [`Journal`] of a coordinator.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::watch;

use super::Replicas;
use super::error::ReplicaError;
use super::partition::{Partition, disk_failed};
use crate::common::{LeaderEpoch, Offset, TopicPartition, VerificationGuard};
use crate::machine::{
    AppendMode, EntryKind, Journal, JournalBatch, JournalEntry, JournalError, JournalProducerError,
    JournalRecord, Leadership, NotReadyError, Position,
};
use crate::protocol::batch::{
    BatchBuilder, BatchError, BatchHeader, BatchProducer, CheckedBatch, Codec, Compression,
    EndTxnMarker, Record, batches, records,
};
use crate::storage::{Log, LogAppendInfo, LogClientError, StorageError};

/// The journal of one coordinator shard. The shard's runtime is the partition's only writer.
pub struct PartitionJournal {
    replicas: Arc<Replicas>,
    partition: Arc<Partition>,
    compression: Compression,
}

impl PartitionJournal {
    pub fn new(replicas: Arc<Replicas>, partition: Arc<Partition>) -> Self {
        Self { replicas, partition, compression: Compression::None }
    }

    /// Compresses appended batches, except for markers, which Kafka never compresses.
    #[must_use]
    pub fn with_compression(self, compression: Compression) -> Self {
        Self { compression, ..self }
    }

    pub fn name(&self) -> TopicPartition {
        self.partition.name()
    }
}

impl Journal for PartitionJournal {
    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.partition.followed().leadership.subscribe()
    }

    fn check_ready(&self) -> Result<(), NotReadyError> {
        let config = self.partition.config.load();
        self.partition.with_state(|state, _| {
            match state.leader_log() {
                Ok(_) => {}
                Err(ReplicaError::Offline) => return Err(NotReadyError::Storage),
                Err(_) => return Err(NotReadyError::NotLeader),
            }
            match state.role.isr.len() < state.in_sync_needed(&config) {
                true => Err(NotReadyError::NotEnoughReplicas),
                false => Ok(()),
            }
        })
    }

    fn append(
        &self,
        epoch: i32,
        expected_base: Offset,
        batch: JournalBatch,
    ) -> Result<Offset, JournalError> {
        let now_ms = self.replicas.env().clock.wall_ms();
        let (batch, write) = (encode_batch(expected_base, &batch, self.compression), batch.mode);
        let config = self.partition.config.load();
        let (result, flush, failure) = self.partition.with_state(|state, wakes| {
            if !state.role.leads || state.role.epoch != LeaderEpoch(epoch) {
                return (Err(JournalError::NotLeader { epoch }), None, None);
            }
            let Ok(log) = state.log() else {
                return (Err(JournalError::Storage("offline".to_owned())), None, None);
            };
            let epoch = LeaderEpoch(epoch);
            match append(log, &batch, (write, expected_base), epoch, now_ms) {
                Ok(appended) => {
                    let records = i64::from(batch.header.records_count);
                    state.appended(records, appended.rolled);
                    self.partition.advance(state, wakes);
                    (Ok(appended.last_offset + 1), state.flush_due(&config), None)
                }
                Err(StorageError::EndOffsetMismatch { expected, actual: found }) => {
                    (Err(JournalError::OffsetMismatch { expected, actual: found }), None, None)
                }
                Err(error) => match producer_error(&error) {
                    Some(fault) => (Err(fault.into()), None, None),
                    None => {
                        let failure = disk_failed(&error);
                        (Err(JournalError::Storage(error.to_string())), None, failure)
                    }
                },
            }
        });
        if result.is_ok() {
            self.replicas.count_own_append(&self.partition, &batch);
        }
        self.replicas.after_append(&self.partition, flush, failure);
        result
    }

    fn committed(&self) -> watch::Receiver<Offset> {
        self.partition.followed().committed.subscribe()
    }

    fn end_offset(&self) -> Offset {
        self.partition.with_log(|log| log.end_offset()).unwrap_or(0)
    }

    fn start_offset(&self) -> Offset {
        self.partition.with_log(|log| log.start_offset()).unwrap_or(0)
    }

    fn batch_bytes_max(&self) -> usize {
        let config = self.partition.config.load();
        usize::try_from(config.max_message_bytes).unwrap_or(0)
    }

    fn read(&self, from: Offset, bytes_max: usize) -> Result<Vec<JournalEntry>, JournalError> {
        let bytes_max = bytes_max.min(self.replicas.config.memory.journal_read_bytes);
        let mut from = from;
        loop {
            let (entries, next) = self.read_from(from, bytes_max)?;
            // A range without entries (compacted away, or only control records) is not the end of
            // the log.
            if !entries.is_empty() || next == from {
                return Ok(entries);
            }
            from = next;
        }
    }
}

impl PartitionJournal {
    /// Reads entries starting at `from`. Also returns the offset at which to continue, which equals
    /// `from` at the end of the log.
    fn read_from(
        &self,
        from: Offset,
        bytes_max: usize,
    ) -> Result<(Vec<JournalEntry>, Offset), JournalError> {
        let storage = |error: StorageError| JournalError::Storage(error.to_string());
        let plan = self.partition.with_state(|state, _| {
            let offline = |_| JournalError::Storage("offline".to_owned());
            let log = state.log().map_err(offline)?;
            let (from, end) = (from.max(log.start_offset()), log.end_offset());
            if from >= end {
                return Ok(None);
            }
            log.plan_read(from, end).map(Some).map_err(storage)
        })?;
        let Some(plan) = plan else { return Ok((Vec::new(), from)) };
        let slices = plan.locate(bytes_max, true).map_err(|error| storage(error.into()))?;
        let bytes = slices.read().map_err(|error| storage(error.into()))?;
        decode_entries(&bytes, from)
            .map_err(|error| JournalError::Storage(format!("{}: {error}", self.name())))
    }
}

fn append(
    log: &mut Log,
    batch: &CheckedBatch,
    (write, base): (AppendMode, Offset),
    epoch: LeaderEpoch,
    now_ms: i64,
) -> Result<LogAppendInfo, StorageError> {
    match write {
        AppendMode::Plain => {
            log.append_journal(batch, base, VerificationGuard::NotRequired, epoch, now_ms)
        }
        AppendMode::Transactional { verification_guard: proof, .. } => {
            log.append_journal(batch, base, proof, epoch, now_ms)
        }
        AppendMode::Marker(end) => {
            log.append_marker(batch, Some(base), end.transaction_version, epoch, now_ms)
        }
    }
}

/// Extracts the errors that reject one producer's write and leave the journal usable.
fn producer_error(error: &StorageError) -> Option<JournalProducerError> {
    let StorageError::Client(client_error) = error else { return None };
    match client_error {
        LogClientError::StaleEpoch { .. } => Some(JournalProducerError::StaleEpoch),
        LogClientError::StaleCoordinator { .. } => {
            Some(JournalProducerError::StaleCoordinatorEpoch)
        }
        LogClientError::NoTransaction { .. } | LogClientError::InsideTransaction { .. } => {
            Some(JournalProducerError::NoTransaction)
        }
        LogClientError::OffsetOutOfRange { .. }
        | LogClientError::BatchExceedsSegment { .. }
        | LogClientError::OutOfOrderSequence { .. } => None,
    }
}

fn encode_batch(
    base_offset: Offset,
    batch: &JournalBatch,
    compression: Compression,
) -> CheckedBatch {
    let mut builder = BatchBuilder::new(base_offset).codec(Codec::with_default_level(compression));
    let timestamp = batch.timestamp_ms;
    match batch.mode {
        AppendMode::Plain => {}
        AppendMode::Transactional { producer_id: id, producer_epoch: epoch, .. } => {
            let producer = BatchProducer { id, epoch, base_sequence: -1, transactional: true };
            builder = builder.producer(producer);
        }
        AppendMode::Marker(end) => builder = BatchBuilder::marker(base_offset, &end, timestamp),
    }
    for record in &batch.records {
        builder.push(timestamp, record.key.as_deref(), record.value.as_deref(), &[]);
    }
    builder.build_checked()
}

/// Decodes the records at or after offset `from`, ignoring a partial batch at the end of `bytes`.
/// Also returns the offset that follows the last complete batch.
fn decode_entries(bytes: &Bytes, from: Offset) -> Result<(Vec<JournalEntry>, Offset), BatchError> {
    let (mut entries, mut next) = (Vec::new(), from);
    for batch in batches(bytes) {
        let (header, batch) = batch?;
        next = header.next_offset();
        for record in records(&batch) {
            let Record { offset, key, value, .. } = record?;
            let Some(kind) = entry_kind(&header, &key, &value).filter(|_| offset >= from) else {
                continue;
            };
            let record = (!header.is_control()).then_some(JournalRecord { key, value });
            entries.push(JournalEntry { position: Position(offset), kind, record });
        }
    }
    Ok((entries, next))
}

/// Returns `None` for a control record that is not a transaction marker.
fn entry_kind(
    header: &BatchHeader,
    key: &Option<Bytes>,
    value: &Option<Bytes>,
) -> Option<EntryKind> {
    let (producer_id, producer_epoch) = (header.producer_id, header.producer_epoch);
    if header.is_control() {
        let marker = EndTxnMarker::parse(key.as_deref()?, value.as_deref()?)?;
        return Some(EntryKind::Marker { producer_id, producer_epoch, commit: marker.commit });
    }
    Some(match header.is_transactional() {
        true => EntryKind::Transactional { producer_id, producer_epoch },
        false => EntryKind::Plain,
    })
}

#[cfg(test)]
#[path = "journal_tests.rs"]
mod tests;
