//! A batch made of another: in the codec that its topic asks for, or what compaction leaves of it.
//! The last offset stays, and with it the producer's last sequence. Records go from decoder to
//! encoder in pieces, so memory does not grow with what they decompress to.

use std::io::{self, BufWriter, Write};

use bytes::Bytes;

use super::builder::assemble;
use super::codec::CHUNK_BYTES;
use super::header::DELETE_HORIZON;
use super::{BatchError, BatchHeader, Codec, HEADER_BYTES, RecordScanner, RecordStamp};
use crate::common::{NO_TIMESTAMP, varint};

/// The lowest bits of the attributes: the codec.
const CODEC_MASK: i16 = 7;

/// `batch` with some of its records under their old offsets, in its codec.
/// - `stays`: for each record whether it is kept; at least one is.
/// - `delete_horizon_ms`: takes the place of the base timestamp (KIP-534), in milliseconds since
///   the Unix epoch.
///
/// # Errors
/// [`BatchError`]: it cannot be read.
pub fn retain_records(
    batch: &Bytes,
    stays: &[bool],
    delete_horizon_ms: Option<i64>,
) -> Result<(BatchHeader, Bytes), BatchError> {
    let old = BatchHeader::parse(batch)?;
    let horizon = if delete_horizon_ms.is_some() { DELETE_HORIZON } else { 0 };
    let header = BatchHeader {
        attributes: (old.attributes & !DELETE_HORIZON) | horizon,
        base_timestamp: delete_horizon_ms.unwrap_or(NO_TIMESTAMP),
        ..old
    };
    let mut stays = stays.iter();
    rewrite(
        batch,
        header,
        Codec::with_default_level(old.compression()?),
        i32::MAX as usize,
        |stamp| stays.next()?.then_some(stamp.offset.wrapping_sub(old.base_offset) as i32),
    )
}

/// All records of a client's `batch` in another codec, at offsets without holes.
///
/// # Errors
/// [`BatchError::TooLarge`] above `max_bytes`.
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

/// The records of `batch` to which `place` gives an offset delta, under `header` with their count
/// and their timestamps.
fn rewrite(
    batch: &Bytes,
    mut header: BatchHeader,
    codec: Codec,
    max_bytes: usize,
    mut place: impl FnMut(RecordStamp) -> Option<i32>,
) -> Result<(BatchHeader, Bytes), BatchError> {
    let mut scan = RecordScanner::new(batch)?;
    (header.records_count, header.max_timestamp) = (0, NO_TIMESTAMP);
    let payload = BoundedPayload { bytes: Vec::new(), size_bytes: HEADER_BYTES, max_bytes };
    let payload = codec.compress_into(payload, &mut |plain| {
        let mut plain = BufWriter::with_capacity(CHUNK_BYTES, plain);
        while let Some(stamp) = scan.next_stamp().map_err(io::Error::other)? {
            let Some(offset_delta) = place(stamp) else { continue };
            if header.records_count == 0 && header.attributes & DELETE_HORIZON == 0 {
                header.base_timestamp = stamp.timestamp;
            }
            header.records_count += 1;
            header.max_timestamp = header.max_timestamp.max(stamp.timestamp);
            let timestamp_delta = stamp.timestamp.wrapping_sub(header.base_timestamp);
            copy_record(&mut scan, timestamp_delta, offset_delta, &mut plain)?;
        }
        // A flush would reach the encoder too, and cost it bytes.
        plain.into_inner().map(drop).map_err(io::IntoInnerError::into_error)
    });
    let BoundedPayload { bytes, size_bytes, .. } =
        payload.map_err(|error| BatchError::Undecodable(error.to_string()))?;
    if size_bytes > max_bytes {
        return Err(BatchError::TooLarge { size_bytes, max_bytes });
    }
    let bytes = assemble(&mut header, &bytes);
    Ok((header, bytes))
}

/// Writes the record whose stamp was just read, with new deltas.
fn copy_record(
    scan: &mut RecordScanner,
    timestamp_delta: i64,
    offset_delta: i32,
    out: &mut impl Write,
) -> io::Result<()> {
    const PREFIX_BYTES_MAX: usize = 5 + 1 + 10 + 5;
    let rest_bytes = scan.remaining_record_bytes().map_err(io::Error::other)?;
    let size = 1 + varint::size_i64(timestamp_delta) + varint::size_i32(offset_delta) + rest_bytes;
    let mut front = [0; PREFIX_BYTES_MAX];
    let mut free = &mut front[..];
    varint::write_i32(&mut free, i32::try_from(size).map_err(io::Error::other)?);
    free.write_all(&[0])?;
    varint::write_i64(&mut free, timestamp_delta);
    varint::write_i32(&mut free, offset_delta);
    let front_bytes = PREFIX_BYTES_MAX - free.len();
    let mut written = out.write_all(&front[..front_bytes]);
    let read = scan.consume_record(|bytes| {
        if written.is_ok() {
            written = out.write_all(bytes);
        }
    });
    read.map_err(io::Error::other).and(written)
}

/// The compressed records of a new batch. Once that is too large they are only counted.
struct BoundedPayload {
    bytes: Vec<u8>,
    /// Of the batch, with its header.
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

/// The batch of `header` without records: what is left when only its last offset or its producer's
/// sequence is still needed.
pub fn build_empty_batch(header: &BatchHeader) -> (BatchHeader, Bytes) {
    let mut made = BatchHeader {
        attributes: header.attributes & !(CODEC_MASK | DELETE_HORIZON),
        base_timestamp: NO_TIMESTAMP,
        records_count: 0,
        ..*header
    };
    let bytes = assemble(&mut made, &[]);
    (made, bytes)
}

#[cfg(test)]
mod tests {
    use super::super::{BatchBuilder, Compression, Record, records};
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// Whatever is kept reads as it did before, under any codec and horizon; a second rebuild
        /// too.
        #[test]
        fn retained_records_are_unchanged(
            values in proptest::collection::vec((0i64..10_000, "[a-c]{0,3}"), 1..20),
            keep in proptest::collection::vec(any::<bool>(), 20),
            codec in 0usize..5,
            horizon in proptest::option::of(0i64..1 << 45),
        ) {
            let mut builder = BatchBuilder::new(0).codec(Codec::with_default_level(Compression::ALL[codec]));
            for (timestamp, value) in &values {
                builder.push(*timestamp, Some(b"k"), Some(value.as_bytes()), &[]);
            }
            let whole = builder.build();
            let header = BatchHeader::parse(&whole).unwrap();
            let all: Vec<Record> = records(&whole).map(Result::unwrap).collect();
            let kept: Vec<Record> =
                all.iter().zip(&keep).filter(|(_, keep)| **keep).map(|(r, _)| r.clone()).collect();
            prop_assume!(!kept.is_empty());
            let (made, bytes) = retain_records(&whole, &keep, horizon).unwrap();
            prop_assert_eq!(BatchHeader::parse(&bytes).unwrap(), made);
            prop_assert_eq!(made.crc, super::super::compute_crc(&bytes));
            prop_assert_eq!(made.delete_horizon(), horizon);
            prop_assert_eq!(made.last_offset(), header.last_offset());
            prop_assert_eq!(made.compression().unwrap(), Compression::ALL[codec]);
            let read: Vec<Record> = records(&bytes).map(Result::unwrap).collect();
            prop_assert_eq!(&read, &kept);
            prop_assert_eq!(Some(made.max_timestamp), kept.iter().map(|r| r.timestamp).max());
            let (again, bytes) = retain_records(&bytes, &[true], made.delete_horizon()).unwrap();
            prop_assert_eq!(again.delete_horizon(), horizon);
            let read: Vec<Record> = records(&bytes).map(Result::unwrap).collect();
            prop_assert_eq!(&read[..], &kept[..1]);
        }
    }

    #[test]
    fn an_emptied_batch_keeps_its_producer_and_its_last_sequence() {
        let producer = super::super::BatchProducer {
            id: crate::common::ProducerId(7),
            epoch: crate::common::ProducerEpoch(2),
            base_sequence: 40,
            transactional: true,
        };
        let gzip = Codec::with_default_level(Compression::Gzip);
        let mut builder = BatchBuilder::new(9).producer(producer).codec(gzip);
        (0..3).for_each(|at| builder.push(100 + at, Some(b"k"), Some(b"v"), &[]));
        let header = BatchHeader::parse(&builder.build()).unwrap();
        let (made, bytes) = build_empty_batch(&header);
        assert_eq!(bytes.len(), super::super::HEADER_BYTES);
        assert_eq!(BatchHeader::parse(&bytes).unwrap(), made);
        assert_eq!(records(&bytes).count(), 0);
        let kept = |header: &BatchHeader| {
            let producer = (header.producer_id, header.producer_epoch, header.last_sequence());
            (producer, header.last_offset(), header.max_timestamp, header.is_transactional())
        };
        assert_eq!(kept(&made), kept(&header));
        assert_eq!(made.compression().unwrap(), Compression::None);
    }
}
