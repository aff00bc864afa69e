//! A single pass over the records of a batch that checks their structure without buffering them.
//! This is the hot loop of Produce validation.

use bytes::Bytes;

use super::decompress::Decompressor;
use super::{BatchError, BatchHeader, Compression, HEADER_BYTES, InvalidBatchError, TimestampType};

/// The record fields that [`walk_records`] passes to its visitor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RecordInfo {
    pub index: i32,
    pub offset_delta: i32,
    pub timestamp: i64,
    /// The key size in bytes, or -1 for null.
    pub key_size: i32,
    /// The value size in bytes, or -1 for null.
    pub value_size: i32,
}

/// Calls `visit` for each record of `batch`, which is one complete batch including its header.
///
/// - `record_bytes_max`: the size limit of a record in a compressed batch, excluding its length
///   field.
/// - `work_bytes`: the decompression budget, which is reduced by the bytes decompressed.
///
/// # Errors
/// - [`BatchError::Invalid`] if a record is malformed, or bytes are missing or left over.
/// - [`BatchError::Undecodable`] if the payload cannot be decompressed.
/// - [`BatchError::BudgetExceeded`] if `work_bytes` runs out.
pub(super) fn walk_records(
    batch: &Bytes,
    header: &BatchHeader,
    record_bytes_max: i32,
    work_bytes: &mut usize,
    visit: impl FnMut(RecordInfo),
) -> Result<(), BatchError> {
    let mut walker = RecordWalker { header, next_index: 0, record_bytes_max, visit };
    let has_more = match header.compression()? {
        Compression::None => {
            walker.record_bytes_max = i32::MAX;
            let (remaining_bytes, result) = walker.walk_slice(&batch[HEADER_BYTES..]);
            result.map_err(|error| error.into_batch_error(walker.next_index))?;
            remaining_bytes > 0
        }
        compression => {
            let mut stream = StreamSource::new(compression, batch.slice(HEADER_BYTES..))?;
            stream.bytes_max = *work_bytes;
            let has_more = walker.walk_stream(&mut stream).map(|()| stream.fill());
            *work_bytes = work_bytes.saturating_sub(stream.position() + stream.buffered().len());
            let has_more =
                has_more.map_err(|error| stream.to_batch_error(error, walker.next_index))?;
            stream.failure.map_or(Ok(has_more), Err)?
        }
    };
    if has_more { Err(InvalidBatchError::TrailingBytes.into()) } else { Ok(()) }
}

struct RecordWalker<'a, V> {
    header: &'a BatchHeader,
    next_index: i32,
    record_bytes_max: i32,
    visit: V,
}

impl<V: FnMut(RecordInfo)> RecordWalker<'_, V> {
    /// Visits records until the batch ends or one cannot be read from `bytes`. Returns the number
    /// of bytes after the last visited record.
    #[inline(never)]
    fn walk_slice(&mut self, bytes: &[u8]) -> (usize, Result<(), RecordParseError>) {
        let mut source = SliceSource { bytes, position: self.walk_plain(bytes) };
        while self.next_index < self.header.records_count {
            let start = source.position;
            if let Err(error) = self.visit_record(&mut source) {
                return (bytes.len() - start, Err(error));
            }
        }
        (bytes.len() - source.position, Ok(()))
    }

    /// Visits records for as long as they are [plain](PlainRecord), and returns their size.
    /// Validation spends nearly all of its time here.
    #[inline(never)]
    fn walk_plain(&mut self, bytes: &[u8]) -> usize {
        let BatchHeader { base_timestamp, records_count, .. } = *self.header;
        if self.header.timestamp_type() != TimestampType::CreateTime
            || self.record_bytes_max < PlainRecord::BYTES_MAX
        {
            return 0;
        }
        let (mut rest, mut index) = (bytes, self.next_index);
        while index < records_count
            && let Some(record) = PlainRecord::split_from(&mut rest)
        {
            let PlainRecord { timestamp_delta, offset_delta, key_size, value_size } = record;
            let timestamp = base_timestamp.wrapping_add(timestamp_delta.into());
            (self.visit)(RecordInfo { index, offset_delta, timestamp, key_size, value_size });
            index += 1;
        }
        self.next_index = index;
        bytes.len() - rest.len()
    }

    /// Walks each decompressed block as a slice. Only a record that spans blocks takes the slower
    /// path through the stream.
    fn walk_stream(&mut self, stream: &mut StreamSource) -> Result<(), RecordParseError> {
        while self.next_index < self.header.records_count {
            stream.fill();
            let (remaining_bytes, result) = self.walk_slice(stream.buffered());
            stream.position_in_block += stream.buffered().len() - remaining_bytes;
            if result.is_err() {
                self.visit_record(stream)?;
            }
        }
        Ok(())
    }

    /// Parses one record and visits it if it is well formed.
    #[inline(always)]
    fn visit_record(&mut self, source: &mut impl ByteSource) -> Result<(), RecordParseError> {
        let size = read_varint(source)?;
        if size > self.record_bytes_max {
            return Err(RecordParseError::TooLarge);
        }
        let end = source.position() as i64 + i64::from(size);
        source.read_byte()?; // skip the unused record attributes
        let timestamp_delta = read_varlong(source)?;
        let offset_delta = read_varint(source)?;
        let key_size = skip_field(source)?;
        let value_size = skip_field(source)?;
        for _ in 0..read_length(source)?.ok_or(RecordParseError::NegativeHeaderCount)? {
            if skip_field(source)? < 0 {
                return Err(RecordParseError::NullHeaderKey);
            }
            skip_field(source)?;
        }
        if source.position() as i64 != end {
            return Err(RecordParseError::SizeMismatch);
        }
        let timestamp = match self.header.timestamp_type() {
            TimestampType::CreateTime => self.header.base_timestamp.wrapping_add(timestamp_delta),
            TimestampType::LogAppendTime => self.header.max_timestamp,
        };
        (self.visit)(RecordInfo {
            index: self.next_index,
            offset_delta,
            timestamp,
            key_size,
            value_size,
        });
        self.next_index += 1;
        Ok(())
    }
}

/// A well-formed record with a value and no headers, whose numbers take one or two bytes each and
/// are not negative. Most small records are such, and take half the instructions this way.
struct PlainRecord {
    timestamp_delta: i32,
    offset_delta: i32,
    key_size: i32,
    value_size: i32,
}

impl PlainRecord {
    const BYTES_MAX: i32 = (1 << 13) - 1;
    /// The zig-zag encoding of -1.
    const NULL: u8 = 1;

    /// Leaves `bytes` as they are unless they start with a plain record.
    #[inline(always)]
    fn split_from(bytes: &mut &[u8]) -> Option<Self> {
        // One check of the bounds covers all fields up to the key.
        let head = bytes.first_chunk::<10>()?;
        let mut position = 0;
        let size = Self::read_number(head, &mut position)?;
        let (record, rest) = bytes.split_at_checked(position + size as usize)?;
        position += 1;
        let timestamp_delta = Self::read_number(head, &mut position)?;
        let offset_delta = Self::read_number(head, &mut position)?;
        let mut key_size = -1;
        if *head.get(position)? == Self::NULL {
            position += 1;
        } else {
            key_size = Self::read_number(head, &mut position)?;
            position += key_size as usize;
        }
        let value_size = Self::read_number(bytes, &mut position)?;
        if position + value_size as usize + 1 != record.len() || record.last() != Some(&0) {
            return None;
        }
        *bytes = rest;
        Some(Self { timestamp_delta, offset_delta, key_size, value_size })
    }

    /// In a zig-zag varint, the lowest bit is the sign, and a byte's highest announces another.
    #[inline(always)]
    fn read_number(bytes: &[u8], position: &mut usize) -> Option<i32> {
        let raw =
            i32::from(u16::from_le_bytes(bytes.get(*position..*position + 2)?.try_into().ok()?));
        if raw & 0x81 == 0 {
            *position += 1;
            return Some((raw & 0x7f) >> 1);
        }
        *position += 2;
        (raw & 0x8001 == 0).then_some((raw & 0x7f) >> 1 | (raw >> 8) << 6)
    }
}

/// A structural error in a record. Unlike [`BatchError`] it fits in a register, which keeps the
/// loop fast.
#[derive(Clone, Copy)]
pub(super) enum RecordParseError {
    Truncated,
    VarintTooLong,
    TooLarge,
    NegativeHeaderCount,
    NullHeaderKey,
    SizeMismatch,
}

impl RecordParseError {
    #[cold]
    fn into_batch_error(self, index: i32) -> BatchError {
        let reason = match self {
            Self::Truncated => "unexpected end of input",
            Self::VarintTooLong => "a varint is too long",
            Self::TooLarge => "larger than max.decompressed.message.bytes",
            Self::NegativeHeaderCount => "negative number of headers",
            Self::NullHeaderKey => "header without a key",
            Self::SizeMismatch => "size does not match its fields",
        };
        InvalidBatchError::Record { index, reason }.into()
    }
}

/// Sequential input. Reading past its end fails with [`RecordParseError::Truncated`].
pub(super) trait ByteSource {
    fn read_byte(&mut self) -> Result<u8, RecordParseError>;
    fn skip(&mut self, count: usize) -> Result<(), RecordParseError>;
    /// The number of bytes consumed so far.
    fn position(&self) -> usize;
}

struct SliceSource<'a> {
    bytes: &'a [u8],
    position: usize,
}

impl ByteSource for SliceSource<'_> {
    #[inline(always)]
    fn read_byte(&mut self) -> Result<u8, RecordParseError> {
        let byte = *self.bytes.get(self.position).ok_or(RecordParseError::Truncated)?;
        self.position += 1;
        Ok(byte)
    }

    #[inline(always)]
    fn skip(&mut self, count: usize) -> Result<(), RecordParseError> {
        self.position += count;
        if self.position <= self.bytes.len() { Ok(()) } else { Err(RecordParseError::Truncated) }
    }

    #[inline(always)]
    fn position(&self) -> usize {
        self.position
    }
}

/// Presents the decompressed blocks of a batch as one continuous stream.
pub(super) struct StreamSource {
    decompressor: Decompressor,
    position_in_block: usize,
    /// The stream position at which the current block starts.
    block_start: usize,
    /// No further block is decompressed once this many bytes have been consumed.
    bytes_max: usize,
    /// The error that ended the stream early, if any.
    failure: Option<BatchError>,
}

impl StreamSource {
    /// # Errors
    /// The same as [`Decompressor::new`].
    pub fn new(compression: Compression, payload: Bytes) -> Result<Self, BatchError> {
        let decompressor = Decompressor::new(compression, payload)?;
        Ok(Self {
            decompressor,
            position_in_block: 0,
            block_start: 0,
            bytes_max: usize::MAX,
            failure: None,
        })
    }

    /// Reads the next record, without its length field. Memory grows with the bytes actually read,
    /// not with the declared length.
    ///
    /// # Errors
    /// The same as [`walk_records`].
    pub fn read_record_body(
        &mut self,
        index: i32,
        bytes_max: usize,
    ) -> Result<Vec<u8>, BatchError> {
        let mut body = Vec::new();
        let size = read_length(self).and_then(|size| size.ok_or(RecordParseError::Truncated));
        if size.as_ref().is_ok_and(|size| *size > bytes_max) {
            return Err(InvalidBatchError::Record {
                index,
                reason: "exceeds the reader's size limit",
            }
            .into());
        }
        let result =
            size.and_then(|size| self.consume(size, |bytes| body.extend_from_slice(bytes)));
        result.map(|()| body).map_err(|error| self.to_batch_error(error, index))
    }

    /// Converts `error`, unless a stream failure caused it, which is then returned instead.
    pub fn to_batch_error(&self, error: RecordParseError, index: i32) -> BatchError {
        self.failure.clone().unwrap_or_else(|| error.into_batch_error(index))
    }

    fn buffered(&self) -> &[u8] {
        &self.decompressor.block()[self.position_in_block..]
    }

    /// Decompresses the next block if necessary. Returns whether at least one byte is available.
    fn fill(&mut self) -> bool {
        if self.buffered().is_empty() && self.failure.is_none() {
            if self.position() >= self.bytes_max {
                self.failure = Some(BatchError::BudgetExceeded);
                return false;
            }
            self.block_start += std::mem::take(&mut self.position_in_block);
            self.failure = self.decompressor.advance().err();
        }
        !self.buffered().is_empty()
    }

    /// Passes the next `count` bytes to `sink`, in one or more chunks.
    pub fn consume(
        &mut self,
        mut count: usize,
        mut sink: impl FnMut(&[u8]),
    ) -> Result<(), RecordParseError> {
        while count > 0 {
            if !self.fill() {
                return Err(RecordParseError::Truncated);
            }
            let chunk_bytes = count.min(self.buffered().len());
            sink(&self.buffered()[..chunk_bytes]);
            self.position_in_block += chunk_bytes;
            count -= chunk_bytes;
        }
        Ok(())
    }
}

impl ByteSource for StreamSource {
    fn read_byte(&mut self) -> Result<u8, RecordParseError> {
        let mut byte = 0;
        self.consume(1, |bytes| byte = bytes[0]).map(|()| byte)
    }

    fn skip(&mut self, count: usize) -> Result<(), RecordParseError> {
        self.consume(count, |_| {})
    }

    fn position(&self) -> usize {
        self.block_start + self.position_in_block
    }
}

/// Skips a length-prefixed field and returns its length, or -1 for null.
#[inline(always)]
fn skip_field(source: &mut impl ByteSource) -> Result<i32, RecordParseError> {
    match read_length(source)? {
        Some(size) => source.skip(size).map(|()| size as i32),
        None => Ok(-1),
    }
}

/// Reads a zig-zag varint as a length. Returns `None` if it is negative (lowest bit set).
#[inline(always)]
pub(super) fn read_length(source: &mut impl ByteSource) -> Result<Option<usize>, RecordParseError> {
    let raw = read_unsigned(source, 5)? as u32;
    Ok((raw & 1 == 0).then_some((raw >> 1) as usize))
}

/// Reads a zig-zag varint of at most 5 bytes. As in Kafka, bits above the 32nd are dropped.
#[inline(always)]
pub(super) fn read_varint(source: &mut impl ByteSource) -> Result<i32, RecordParseError> {
    let raw = read_unsigned(source, 5)? as u32;
    Ok((raw >> 1) as i32 ^ -((raw & 1) as i32))
}

/// Reads a zig-zag varint of at most 10 bytes.
#[inline(always)]
pub(super) fn read_varlong(source: &mut impl ByteSource) -> Result<i64, RecordParseError> {
    let raw = read_unsigned(source, 10)?;
    Ok((raw >> 1) as i64 ^ -((raw & 1) as i64))
}

/// Reads an unsigned varint. The common one- and two-byte cases are unrolled to avoid the loop's
/// variable shifts.
#[inline(always)]
fn read_unsigned(source: &mut impl ByteSource, bytes_max: u32) -> Result<u64, RecordParseError> {
    let mut value = u64::from(source.read_byte()?);
    if value < 1 << 7 {
        return Ok(value);
    }
    value = value - (1 << 7) + (u64::from(source.read_byte()?) << 7);
    if value < 1 << 14 {
        return Ok(value);
    }
    value -= 1 << 14;
    for index in 2..bytes_max {
        let byte = source.read_byte()?;
        value |= u64::from(byte & 0x7f) << (7 * index);
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(RecordParseError::VarintTooLong)
}
