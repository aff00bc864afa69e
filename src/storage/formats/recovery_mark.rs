//! `.ottla_recovery_mark`, which has what a scan of a segment would have found up to one of its batches.
//!
//! It is never synced, and nothing keeps it current. Instead it has checksums of all that it relies on.

use bytes::{Buf, BufMut};

use super::txn_index::{self, AbortedTxn};
use crate::segments::segment::MaxTimestamp;
use crate::writing::producer_state::{BatchMetadata, ProducerEntry};
use ottla_base::common::{LeaderEpoch, NO_OFFSET, Offset, ProducerEpoch, ProducerId};
use ottla_protocol::batch::BatchHeader;

const VERSION: u8 = 0;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RecoveryMark {
    pub segment_base_offset: Offset,
    pub last_batch: MarkedBatch,
    pub unindexed_bytes: u32,
    pub max_timestamp: MaxTimestamp,
    pub offset_index: IndexMark,
    pub time_index: IndexMark,
    pub aborted_txns: Vec<AbortedTxn>,
    pub producers: Vec<(ProducerId, ProducerEntry)>,
}

/// A log that has this very batch has the same ones before it too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MarkedBatch {
    pub position: u32,
    pub base_offset: Offset,
    pub leader_epoch: LeaderEpoch,
    pub crc: u32,
}

impl MarkedBatch {
    pub fn of(position: u32, header: &BatchHeader) -> Self {
        let BatchHeader { base_offset, leader_epoch, crc, .. } = *header;
        Self { position, base_offset, leader_epoch, crc }
    }
}

/// An index, as the start of its file and the entries that were still to be written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct IndexMark {
    pub written_bytes: u32,
    pub written_crc: u32,
    pub unwritten: Vec<u8>,
}

impl RecoveryMark {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        out.put_i64(self.segment_base_offset);
        out.put_u32(self.last_batch.position);
        out.put_i64(self.last_batch.base_offset);
        out.put_i32(self.last_batch.leader_epoch.0);
        out.put_u32(self.last_batch.crc);
        out.put_u32(self.unindexed_bytes);
        out.put_i64(self.max_timestamp.timestamp);
        out.put_i64(self.max_timestamp.offset);
        for index in [&self.offset_index, &self.time_index] {
            out.put_u32(index.written_bytes);
            out.put_u32(index.written_crc);
            put_sized(&mut out, &index.unwritten);
        }
        let mut aborted_txns = Vec::new();
        self.aborted_txns.iter().for_each(|txn| txn.encode(&mut aborted_txns));
        put_sized(&mut out, &aborted_txns);
        put_list(&mut out, &self.producers, put_producer);
        out.put_u32(crc32c::crc32c(&out));
        out
    }

    /// Returns `None` for a torn or corrupt file, or one of a later version.
    pub fn decode(file: &[u8]) -> Option<Self> {
        let (content, crc) = file.split_last_chunk()?;
        let content = Some(content).filter(|it| crc32c::crc32c(it) == u32::from_be_bytes(*crc))?;
        let bytes = &mut content.strip_prefix(&[VERSION])?;
        Some(Self {
            segment_base_offset: bytes.try_get_i64().ok()?,
            last_batch: MarkedBatch {
                position: bytes.try_get_u32().ok()?,
                base_offset: bytes.try_get_i64().ok()?,
                leader_epoch: LeaderEpoch(bytes.try_get_i32().ok()?),
                crc: bytes.try_get_u32().ok()?,
            },
            unindexed_bytes: bytes.try_get_u32().ok()?,
            max_timestamp: MaxTimestamp {
                timestamp: bytes.try_get_i64().ok()?,
                offset: bytes.try_get_i64().ok()?,
            },
            offset_index: get_index(bytes)?,
            time_index: get_index(bytes)?,
            aborted_txns: txn_index::decode(get_sized(bytes)?)?,
            producers: get_list(bytes, get_producer)?,
        })
    }
}

fn put_sized(out: &mut Vec<u8>, bytes: &[u8]) {
    out.put_u32(bytes.len() as u32);
    out.put_slice(bytes);
}

fn get_sized<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let size_bytes = bytes.try_get_u32().ok()?;
    bytes.split_off(..size_bytes as usize)
}

fn get_index(bytes: &mut &[u8]) -> Option<IndexMark> {
    Some(IndexMark {
        written_bytes: bytes.try_get_u32().ok()?,
        written_crc: bytes.try_get_u32().ok()?,
        unwritten: get_sized(bytes)?.to_vec(),
    })
}

fn put_list<T>(out: &mut Vec<u8>, items: &[T], put: fn(&mut Vec<u8>, &T)) {
    out.put_u32(items.len() as u32);
    items.iter().for_each(|item| put(out, item));
}

fn get_list<T>(bytes: &mut &[u8], get: fn(&mut &[u8]) -> Option<T>) -> Option<Vec<T>> {
    (0..bytes.try_get_u32().ok()?).map(|_| get(bytes)).collect()
}

fn put_producer(out: &mut Vec<u8>, entry: &(ProducerId, ProducerEntry)) {
    let (id, producer) = entry;
    out.put_i64(id.0);
    out.put_i16(producer.epoch.0);
    put_list(out, producer.batches(), put_batch);
    put_list(out, &producer.inherited, put_batch);
    out.put_i32(producer.leader_epoch.0);
    out.put_i32(producer.coordinator_epoch);
    out.put_i64(producer.marker_offset);
    out.put_i64(producer.last_timestamp);
    out.put_i64(producer.txn_first_offset.unwrap_or(NO_OFFSET));
}

fn get_producer(bytes: &mut &[u8]) -> Option<(ProducerId, ProducerEntry)> {
    let id = ProducerId(bytes.try_get_i64().ok()?);
    let mut producer = ProducerEntry::new(ProducerEpoch(bytes.try_get_i16().ok()?));
    get_list(bytes, get_batch)?.into_iter().for_each(|batch| producer.add_batch(batch));
    producer.inherited = get_list(bytes, get_batch)?.into();
    producer.leader_epoch = LeaderEpoch(bytes.try_get_i32().ok()?);
    producer.coordinator_epoch = bytes.try_get_i32().ok()?;
    producer.marker_offset = bytes.try_get_i64().ok()?;
    producer.last_timestamp = bytes.try_get_i64().ok()?;
    producer.txn_first_offset = Some(bytes.try_get_i64().ok()?).filter(|offset| *offset >= 0);
    Some((id, producer))
}

fn put_batch(out: &mut Vec<u8>, batch: &BatchMetadata) {
    out.put_i32(batch.last_sequence);
    out.put_i64(batch.last_offset);
    out.put_i32(batch.offset_delta);
    out.put_i64(batch.timestamp);
}

fn get_batch(bytes: &mut &[u8]) -> Option<BatchMetadata> {
    Some(BatchMetadata {
        last_sequence: bytes.try_get_i32().ok()?,
        last_offset: bytes.try_get_i64().ok()?,
        offset_delta: bytes.try_get_i32().ok()?,
        timestamp: bytes.try_get_i64().ok()?,
    })
}
