//! Conversion between journal records and the Kafka record batches that Raft entries carry.

use bytes::{Bytes, BytesMut};

use ottla_base::common::{LeaderEpoch, Offset};
use ottla_base::machine::{EntryKind, JournalBatch, JournalEntry, JournalRecord, Position};
use ottla_protocol::batch::{
    self, BatchBuilder, BatchError, BatchHeader, Compression, compute_crc,
};

/// Encodes `records` as one batch, stamped with the epoch and base offset they were decided for.
pub(super) fn encode(
    records: &[JournalRecord],
    timestamp_ms: i64,
    epoch: i32,
    base_offset: Offset,
) -> Bytes {
    let mut builder = BatchBuilder::new(base_offset).leader_epoch(LeaderEpoch(epoch));
    for record in records {
        builder.push(timestamp_ms, record.key.as_deref(), record.value.as_deref(), &[]);
    }
    builder.build()
}

/// Concatenates `batches`, with offsets starting at 0, into the first payload of a new log.
pub(super) fn encode_all(batches: &[JournalBatch], epoch: i32) -> Bytes {
    let mut out = BytesMut::new();
    let mut base_offset = 0;
    for batch in batches {
        out.extend_from_slice(&encode(&batch.records, batch.timestamp_ms, epoch, base_offset));
        base_offset += batch.records.len() as Offset;
    }
    out.freeze()
}

/// Appends the records of `batch` to `entries`. Keys and values are slices of `batch`.
///
/// # Errors
/// [`BatchError`] if the batch is corrupt.
pub(super) fn decode(batch: &Bytes, entries: &mut Vec<JournalEntry>) -> Result<(), BatchError> {
    for record in batch::records(batch) {
        let record = record?;
        let (position, timestamp_ms) = (Position(record.offset), record.timestamp);
        let record = JournalRecord { key: record.key, value: record.value };
        entries.push(JournalEntry {
            position,
            timestamp_ms,
            kind: EntryKind::Plain,
            record: Some(record),
        });
    }
    Ok(())
}

/// Decodes batches that have come over the network.
///
/// # Errors
/// [`BatchError`] if one is truncated, corrupt, or not of the kind that the quorum writes.
pub fn decode_batches(bytes: &Bytes) -> Result<Vec<JournalEntry>, BatchError> {
    let mut entries = Vec::new();
    for (header, batch) in split(bytes)? {
        let corrupt = BatchError::Corrupt { size_bytes: batch.len(), crc: header.crc };
        if compute_crc(&batch) != header.crc || header.compression()? != Compression::None {
            return Err(corrupt);
        }
        let first = entries.len();
        decode(&batch, &mut entries)?;
        let offsets = entries[first..].iter().map(|entry| entry.position.0);
        if entries.len() == first || !offsets.eq(header.base_offset..header.next_offset()) {
            return Err(corrupt);
        }
    }
    Ok(entries)
}

/// Splits the payload of a Raft entry into its batches.
///
/// # Errors
/// [`BatchError`] if a batch is unreadable or truncated. Only complete batches are ever proposed,
/// so either case means corruption.
pub(super) fn split(payload: &Bytes) -> Result<Vec<(BatchHeader, Bytes)>, BatchError> {
    let batches: Vec<_> = batch::batches(payload).collect::<Result<_, _>>()?;
    let parsed_bytes: usize = batches.iter().map(|(_, bytes)| bytes.len()).sum();
    if parsed_bytes < payload.len() {
        return Err(BatchError::Corrupt { size_bytes: payload.len(), crc: 0 });
    }
    Ok(batches)
}
