//! Iterators over the batches in a buffer and over the decoded records of a batch.

use bytes::Bytes;

use super::walk::StreamSource;
use super::{BatchError, BatchHeader, Compression, HEADER_BYTES, InvalidBatchError, TimestampType};
use ottla_base::common::{Offset, varint};

/// A record as a consumer sees it. Null and empty are distinct in keys, values and header values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub offset: Offset,
    /// Milliseconds since the Unix epoch. For LogAppendTime this is the batch's append time.
    pub timestamp: i64,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    /// The headers in their original order. Keys may repeat.
    pub headers: Vec<RecordHeader>,
}

/// A record header. The key is UTF-8 by convention, but this is not enforced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordHeader {
    pub key: Bytes,
    pub value: Option<Bytes>,
}

/// Iterates over the records of the batch at the start of `batch`, without verifying its CRC.
///
/// Uncompressed records are slices of `batch`. Compressed records are decoded one at a time.
pub fn records(batch: &Bytes) -> RecordIter {
    records_with_limit(batch, usize::MAX)
}

/// Like [`records`], but for an untrusted batch. It yields an error if a decompressed record, or
/// its list of headers, would take more than `bytes_max`.
pub fn records_with_limit(batch: &Bytes, bytes_max: usize) -> RecordIter {
    let open = || {
        let header = BatchHeader::parse(batch)?;
        let size_bytes = header.size_bytes();
        if size_bytes > batch.len() {
            return Err(BatchError::Corrupt { size_bytes, crc: header.crc });
        }
        let payload = batch.slice(HEADER_BYTES..size_bytes);
        let input = match header.compression()? {
            Compression::None => RecordInput::Slice(payload),
            compression => RecordInput::Stream(StreamSource::new(compression, payload)?),
        };
        Ok(RecordCursor { header, input, index: 0, bytes_max })
    };
    RecordIter(open().map(Some))
}

/// Iterates over the complete batches in `bytes` and stops at a truncated one.
///
/// # Errors
/// Yields the error of [`BatchHeader::parse`] for an invalid header, and then ends.
pub fn batches(
    bytes: &Bytes,
) -> impl Iterator<Item = Result<(BatchHeader, Bytes), BatchError>> + use<> {
    let mut rest = bytes.clone();
    std::iter::from_fn(move || {
        if rest.len() < HEADER_BYTES {
            return None;
        }
        match BatchHeader::parse(&rest) {
            Ok(header) if header.size_bytes() > rest.len() => None,
            Ok(header) => Some(Ok((header, rest.split_to(header.size_bytes())))),
            Err(error) => {
                rest.clear();
                Some(Err(error))
            }
        }
    })
}

/// The iterator returned by [`records`]. It ends after the first error.
pub struct RecordIter(Result<Option<RecordCursor>, BatchError>);

struct RecordCursor {
    header: BatchHeader,
    input: RecordInput,
    index: i32,
    bytes_max: usize,
}

enum RecordInput {
    Slice(Bytes),
    Stream(StreamSource),
}

impl Iterator for RecordIter {
    type Item = Result<Record, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        let next = match &mut self.0 {
            Ok(None) => return None,
            Ok(Some(cursor)) if cursor.index >= cursor.header.records_count => return None,
            Ok(Some(cursor)) => cursor.read_record(),
            Err(error) => Err(error.clone()),
        };
        if next.is_err() {
            self.0 = Ok(None);
        }
        Some(next)
    }
}

impl RecordCursor {
    fn read_record(&mut self) -> Result<Record, BatchError> {
        let index = self.index;
        self.index += 1;
        let truncated = || {
            BatchError::Invalid(InvalidBatchError::Record {
                index,
                reason: "unexpected end of input",
            })
        };
        let body = match &mut self.input {
            RecordInput::Slice(rest) => {
                let mut after_length = &rest[..];
                let size = varint::read_i32(&mut after_length).map_err(|_| truncated())?;
                let size = usize::try_from(size).map_err(|_| truncated())?;
                let start = rest.len() - after_length.len();
                if size > after_length.len() {
                    return Err(truncated());
                }
                let body = rest.slice(start..start + size);
                *rest = rest.slice(start + size..);
                body
            }
            RecordInput::Stream(stream) => stream.read_record_body(index, self.bytes_max)?.into(),
        };
        parse_record(&body, &self.header, self.bytes_max).ok_or(BatchError::Invalid(
            InvalidBatchError::Record { index, reason: "size does not match its fields" },
        ))
    }
}

fn parse_record(body: &Bytes, header: &BatchHeader, bytes_max: usize) -> Option<Record> {
    let mut rest = body.get(1..)?; // skip the unused record attributes
    let timestamp_delta = varint::read_i64(&mut rest).ok()?;
    let offset_delta = varint::read_i32(&mut rest).ok()?;
    let key = read_nullable_bytes(body, &mut rest)?;
    let value = read_nullable_bytes(body, &mut rest)?;
    let count = usize::try_from(varint::read_i32(&mut rest).ok()?).ok()?;
    if count > rest.len().min(bytes_max / size_of::<RecordHeader>()) {
        return None;
    }
    let mut headers = Vec::with_capacity(count);
    for _ in 0..count {
        let key = read_nullable_bytes(body, &mut rest)??;
        headers.push(RecordHeader { key, value: read_nullable_bytes(body, &mut rest)? });
    }
    let timestamp = match header.timestamp_type() {
        TimestampType::CreateTime => header.base_timestamp.wrapping_add(timestamp_delta),
        TimestampType::LogAppendTime => header.max_timestamp,
    };
    let offset = header.base_offset.wrapping_add(i64::from(offset_delta));
    rest.is_empty().then_some(Record { offset, timestamp, key, value, headers })
}

/// Reads a length-prefixed field as a slice of `body`. Returns `Some(None)` for null, and `None` if
/// the field is malformed.
fn read_nullable_bytes(body: &Bytes, rest: &mut &[u8]) -> Option<Option<Bytes>> {
    let size = varint::read_i32(rest).ok()?;
    let Ok(size) = usize::try_from(size) else { return Some(None) };
    let (field, after) = rest.split_at_checked(size)?;
    *rest = after;
    Some(Some(body.slice_ref(field)))
}
