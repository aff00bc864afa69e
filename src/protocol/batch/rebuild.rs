//! Rewrites a batch, either in the codec that its topic requires or without the records that
//! compaction removes.
//!
//! The last offset is preserved, and with it the producer's last sequence number. Records stream
//! from the decoder to the encoder, so memory use does not grow with their decompressed size.

use std::io::{self, BufWriter, Write};

use bytes::Bytes;

use super::builder::assemble;
use super::codec::CHUNK_BYTES;
use super::header::DELETE_HORIZON;
use super::{BatchError, BatchHeader, Codec, HEADER_BYTES, RecordScanner, RecordStamp};
use ottla_base::common::{NO_TIMESTAMP, varint};

/// The attribute bits that hold the codec id.
const CODEC_MASK: i16 = 7;

/// Rebuilds `batch` with a subset of its records, preserving their offsets and the codec.
///
/// - `retain`: one flag per record, of which at least one must be set.
/// - `delete_horizon_ms`: replaces the base timestamp (KIP-534); in milliseconds since the Unix
///   epoch.
///
/// # Errors
/// [`BatchError`] if the batch cannot be read.
pub fn retain_records(
    batch: &Bytes,
    retain: &[bool],
    delete_horizon_ms: Option<i64>,
) -> Result<(BatchHeader, Bytes), BatchError> {
    let old = BatchHeader::parse(batch)?;
    let horizon = if delete_horizon_ms.is_some() { DELETE_HORIZON } else { 0 };
    let header = BatchHeader {
        attributes: (old.attributes & !DELETE_HORIZON) | horizon,
        base_timestamp: delete_horizon_ms.unwrap_or(NO_TIMESTAMP),
        ..old
    };
    let mut retain = retain.iter();
    rewrite(
        batch,
        header,
        Codec::with_default_level(old.compression()?),
        i32::MAX as usize,
        |stamp| retain.next()?.then_some(stamp.offset.wrapping_sub(old.base_offset) as i32),
    )
}

/// Re-encodes a client's `batch` with `codec` and renumbers its records consecutively.
///
/// # Errors
/// [`BatchError::TooLarge`] if the result exceeds `max_bytes`.
#[cold]
pub(super) fn recompress(
    batch: &Bytes,
    codec: Codec,
    max_bytes: usize,
) -> Result<(BatchHeader, Bytes), BatchError> {
    let old = BatchHeader::parse(batch)?;
    let attributes =
        BatchHeader::encode_attributes(codec.compression, old.is_transactional(), false);
    let mut offset_deltas = 0..;
    rewrite(batch, BatchHeader { attributes, ..old }, codec, max_bytes, |_| offset_deltas.next())
}

/// Builds a batch from the records for which `assign_delta` returns an offset delta. The record
/// count and timestamps in `header` are recomputed.
fn rewrite(
    batch: &Bytes,
    mut header: BatchHeader,
    codec: Codec,
    max_bytes: usize,
    mut assign_delta: impl FnMut(RecordStamp) -> Option<i32>,
) -> Result<(BatchHeader, Bytes), BatchError> {
    let mut scanner = RecordScanner::new(batch)?;
    header.records_count = 0;
    header.max_timestamp = NO_TIMESTAMP;
    let payload = BoundedPayload { bytes: Vec::new(), size_bytes: HEADER_BYTES, max_bytes };
    let payload = codec.compress_into(payload, &mut |encoder| {
        let mut encoder = BufWriter::with_capacity(CHUNK_BYTES, encoder);
        while let Some(stamp) = scanner.next_stamp().map_err(io::Error::other)? {
            let Some(offset_delta) = assign_delta(stamp) else { continue };
            if header.records_count == 0 && header.attributes & DELETE_HORIZON == 0 {
                header.base_timestamp = stamp.timestamp;
            }
            header.records_count += 1;
            header.max_timestamp = header.max_timestamp.max(stamp.timestamp);
            let timestamp_delta = stamp.timestamp.wrapping_sub(header.base_timestamp);
            copy_record(&mut scanner, timestamp_delta, offset_delta, &mut encoder)?;
        }
        // Avoid `flush`, which would also flush the encoder and enlarge its output.
        encoder.into_inner().map(drop).map_err(io::IntoInnerError::into_error)
    });
    let BoundedPayload { bytes, size_bytes, .. } =
        payload.map_err(|error| BatchError::Undecodable(error.to_string()))?;
    if size_bytes > max_bytes {
        return Err(BatchError::TooLarge { size_bytes, max_bytes });
    }
    let bytes = assemble(&mut header, &bytes);
    Ok((header, bytes))
}

/// Copies the scanner's current record to `out` with new timestamp and offset deltas.
fn copy_record(
    scanner: &mut RecordScanner,
    timestamp_delta: i64,
    offset_delta: i32,
    out: &mut impl Write,
) -> io::Result<()> {
    // The prefix holds the length, attributes, timestamp delta and offset delta.
    const PREFIX_BYTES_MAX: usize = 5 + 1 + 10 + 5;
    let remaining_bytes = scanner.remaining_record_bytes().map_err(io::Error::other)?;
    let size =
        1 + varint::size_i64(timestamp_delta) + varint::size_i32(offset_delta) + remaining_bytes;
    let mut prefix = [0; PREFIX_BYTES_MAX];
    let mut free = &mut prefix[..];
    varint::write_i32(&mut free, i32::try_from(size).map_err(io::Error::other)?);
    free.write_all(&[0])?;
    varint::write_i64(&mut free, timestamp_delta);
    varint::write_i32(&mut free, offset_delta);
    let prefix_bytes = PREFIX_BYTES_MAX - free.len();
    let mut write_result = out.write_all(&prefix[..prefix_bytes]);
    let read_result = scanner.consume_record(|bytes| {
        if write_result.is_ok() {
            write_result = out.write_all(bytes);
        }
    });
    read_result.map_err(io::Error::other).and(write_result)
}

/// Collects the compressed records of a new batch. Beyond `max_bytes` it only counts them.
struct BoundedPayload {
    bytes: Vec<u8>,
    /// The size of the batch so far, including its header.
    size_bytes: usize,
    max_bytes: usize,
}

impl Write for BoundedPayload {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.size_bytes += bytes.len();
        if self.size_bytes <= self.max_bytes {
            self.bytes.extend_from_slice(bytes);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Builds a batch with `header` and no records. Compaction leaves one when only the last offset or
/// the producer's sequence number is still needed.
pub fn build_empty_batch(header: &BatchHeader) -> (BatchHeader, Bytes) {
    let mut new_header = BatchHeader {
        attributes: header.attributes & !(CODEC_MASK | DELETE_HORIZON),
        base_timestamp: NO_TIMESTAMP,
        records_count: 0,
        ..*header
    };
    let bytes = assemble(&mut new_header, &[]);
    (new_header, bytes)
}

#[cfg(test)]
mod tests {
    use super::super::{BatchBuilder, Compression, Record, records};
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// Holds for every codec and delete horizon, and also after a second rebuild.
        #[test]
        fn retained_records_are_unchanged(
            values in proptest::collection::vec((0i64..10_000, "[a-c]{0,3}"), 1..20),
            keep in proptest::collection::vec(any::<bool>(), 20),
            codec in 0usize..5,
            horizon in proptest::option::of(0i64..1 << 45),
        ) {
            let mut builder =
                BatchBuilder::new(0).codec(Codec::with_default_level(Compression::ALL[codec]));
            for (timestamp, value) in &values {
                builder.push(*timestamp, Some(b"k"), Some(value.as_bytes()), &[]);
            }
            let original = builder.build();
            let header = BatchHeader::parse(&original).unwrap();
            let all: Vec<Record> = records(&original).map(Result::unwrap).collect();
            let retained: Vec<Record> =
                all.iter().zip(&keep).filter(|(_, keep)| **keep).map(|(r, _)| r.clone()).collect();
            prop_assume!(!retained.is_empty());
            let (new_header, bytes) = retain_records(&original, &keep, horizon).unwrap();
            prop_assert_eq!(BatchHeader::parse(&bytes).unwrap(), new_header);
            prop_assert_eq!(new_header.crc, super::super::compute_crc(&bytes));
            prop_assert_eq!(new_header.delete_horizon(), horizon);
            prop_assert_eq!(new_header.last_offset(), header.last_offset());
            prop_assert_eq!(new_header.compression().unwrap(), Compression::ALL[codec]);
            let read: Vec<Record> = records(&bytes).map(Result::unwrap).collect();
            prop_assert_eq!(&read, &retained);
            let max_timestamp = retained.iter().map(|record| record.timestamp).max();
            prop_assert_eq!(Some(new_header.max_timestamp), max_timestamp);
            let (second_header, bytes) =
                retain_records(&bytes, &[true], new_header.delete_horizon()).unwrap();
            prop_assert_eq!(second_header.delete_horizon(), horizon);
            let read: Vec<Record> = records(&bytes).map(Result::unwrap).collect();
            prop_assert_eq!(&read[..], &retained[..1]);
        }
    }

    #[test]
    fn an_emptied_batch_keeps_its_producer_and_its_last_sequence() {
        let producer = super::super::BatchProducer {
            id: ottla_base::common::ProducerId(7),
            epoch: ottla_base::common::ProducerEpoch(2),
            base_sequence: 40,
            transactional: true,
        };
        let gzip = Codec::with_default_level(Compression::Gzip);
        let mut builder = BatchBuilder::new(9).producer(producer).codec(gzip);
        (0..3).for_each(|index| builder.push(100 + index, Some(b"k"), Some(b"v"), &[]));
        let header = BatchHeader::parse(&builder.build()).unwrap();
        let (new_header, bytes) = build_empty_batch(&header);
        assert_eq!(bytes.len(), super::super::HEADER_BYTES);
        assert_eq!(BatchHeader::parse(&bytes).unwrap(), new_header);
        assert_eq!(records(&bytes).count(), 0);
        let preserved_fields = |header: &BatchHeader| {
            let producer = (header.producer_id, header.producer_epoch, header.last_sequence());
            (producer, header.last_offset(), header.max_timestamp, header.is_transactional())
        };
        assert_eq!(preserved_fields(&new_header), preserved_fields(&header));
        assert_eq!(new_header.compression().unwrap(), Compression::None);
    }
}
