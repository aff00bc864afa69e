//! One pass over the records of a batch without keeping them: structure, timestamps, keys.

use bytes::Bytes;

use super::decompress::Decompressor;
use super::{BatchError, BatchHeader, Compression, HEADER_BYTES, InvalidBatchError, TimestampType};

/// What the pass tells of each record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RecordInfo {
    pub index: i32,
    pub offset_delta: i32,
    pub timestamp: i64,
    /// Bytes of the key, negative for null.
    pub key_size: i32,
    /// Bytes of the value, negative for null.
    pub value_size: i32,
}

/// Shows every record of `batch` (whole, header included) to `visit`.
/// - `record_bytes_max`: largest record in a compressed batch, without its length field.
/// - `work_bytes`: how much may be decompressed; what was is taken off.
///
/// # Errors
/// [`BatchError::Invalid`]: a record's structure is broken, or bytes are missing or left over.
/// [`BatchError::Undecodable`]: the payload does not decompress.
/// [`BatchError::Heavy`]: `work_bytes` are used up.
pub(super) fn walk_records(
    batch: &Bytes,
    header: &BatchHeader,
    record_bytes_max: i32,
    work_bytes: &mut usize,
    visit: impl FnMut(RecordInfo),
) -> Result<(), BatchError> {
    let mut walk = RecordWalker { header, next_index: 0, record_bytes_max, visit };
    let has_more = match header.compression()? {
        Compression::None => {
            walk.record_bytes_max = i32::MAX;
            let (rest, outcome) = walk.walk_slice(&batch[HEADER_BYTES..]);
            outcome.map_err(|flaw| flaw.into_batch_error(walk.next_index))?;
            rest > 0
        }
        compression => {
            let mut stream = StreamSource::new(compression, batch.slice(HEADER_BYTES..))?;
            stream.bytes_max = *work_bytes;
            let has_more = walk.walk_stream(&mut stream).map(|()| stream.fill());
            *work_bytes = work_bytes.saturating_sub(stream.position() + stream.buffered().len());
            let has_more = has_more.map_err(|flaw| stream.to_batch_error(flaw, walk.next_index))?;
            stream.failure.map_or(Ok(has_more), Err)?
        }
    };
    if has_more { Err(InvalidBatchError::TrailingBytes.into()) } else { Ok(()) }
}

struct RecordWalker<'a, V> {
    header: &'a BatchHeader,
    /// Of the next record.
    next_index: i32,
    record_bytes_max: i32,
    visit: V,
}

impl<V: FnMut(RecordInfo)> RecordWalker<'_, V> {
    /// Visits records until the last one, or until one cannot be read from `bytes`. Returns how many
    /// bytes follow those that were visited. Nearly all of a batch's time is spent in this loop.
    #[inline(never)]
    fn walk_slice(&mut self, bytes: &[u8]) -> (usize, Result<(), RecordParseError>) {
        let mut source = SliceSource { bytes, position: 0 };
        while self.next_index < self.header.records_count {
            let start = source.position;
            if let Err(flaw) = self.visit_record(&mut source) {
                return (bytes.len() - start, Err(flaw));
            }
        }
        (bytes.len() - source.position, Ok(()))
    }

    /// Walks each block as a slice. Only a record that lies across blocks is read through the stream.
    fn walk_stream(&mut self, stream: &mut StreamSource) -> Result<(), RecordParseError> {
        while self.next_index < self.header.records_count {
            stream.fill();
            let (rest, outcome) = self.walk_slice(stream.buffered());
            stream.position_in_block += stream.buffered().len() - rest;
            if outcome.is_err() {
                self.visit_record(stream)?;
            }
        }
        Ok(())
    }

    /// Reads one record, and visits it if it is sound.
    #[inline(always)]
    fn visit_record(&mut self, source: &mut impl ByteSource) -> Result<(), RecordParseError> {
        let size = read_varint(source)?;
        if size > self.record_bytes_max {
            return Err(RecordParseError::TooLarge);
        }
        let end = source.position() as i64 + i64::from(size);
        source.read_byte()?; // attributes of a record are not used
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

/// What is wrong with a record. Unlike a [`BatchError`] it fits a register, which the walk needs.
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
        let what = match self {
            Self::Truncated => "bytes end inside it",
            Self::VarintTooLong => "a varint has no end",
            Self::TooLarge => "larger than max.decompressed.message.bytes",
            Self::NegativeHeaderCount => "negative number of headers",
            Self::NullHeaderKey => "header without a key",
            Self::SizeMismatch => "size does not match its fields",
        };
        InvalidBatchError::Record { index, reason: what }.into()
    }
}

/// Bytes taken from the front; [`Flaw::Cut`] when they are not there.
pub(super) trait ByteSource {
    fn read_byte(&mut self) -> Result<u8, RecordParseError>;
    fn skip(&mut self, count: usize) -> Result<(), RecordParseError>;
    /// How many were taken so far.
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

/// The decompressed bytes of a batch without the borders between their blocks.
pub(super) struct StreamSource {
    decompressor: Decompressor,
    /// Bytes taken of the current block, and of all before it.
    position_in_block: usize,
    block_start: usize,
    /// No block is begun after so many bytes.
    bytes_max: usize,
    /// Why the bytes have ended early, if they have.
    failure: Option<BatchError>,
}

impl StreamSource {
    /// # Errors
    /// Those of [`Decompressed::new`].
    pub fn new(compression: Compression, payload: Bytes) -> Result<Self, BatchError> {
        let blocks = Decompressor::new(compression, payload)?;
        Ok(Self {
            decompressor: blocks,
            position_in_block: 0,
            block_start: 0,
            bytes_max: usize::MAX,
            failure: None,
        })
    }

    /// The next record without its length field. Memory grows with the bytes that are there, not with
    /// what the field claims.
    ///
    /// # Errors
    /// As [`walk`].
    pub fn read_record_body(
        &mut self,
        index: i32,
        bytes_max: usize,
    ) -> Result<Vec<u8>, BatchError> {
        let mut body = Vec::new();
        let size = read_length(self).and_then(|size| size.ok_or(RecordParseError::Truncated));
        if size.as_ref().is_ok_and(|size| *size > bytes_max) {
            return Err(
                InvalidBatchError::Record { index, reason: "it is too large to be read" }.into()
            );
        }
        let read = size.and_then(|size| self.consume(size, |bytes| body.extend_from_slice(bytes)));
        read.map(|()| body).map_err(|flaw| self.to_batch_error(flaw, index))
    }

    pub fn to_batch_error(&self, flaw: RecordParseError, index: i32) -> BatchError {
        self.failure.clone().unwrap_or_else(|| flaw.into_batch_error(index))
    }

    fn buffered(&self) -> &[u8] {
        &self.decompressor.block()[self.position_in_block..]
    }

    /// Whether there is at least one more byte.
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

    /// Hands the next `count` bytes to `sink`, a piece at a time.
    pub fn consume(
        &mut self,
        mut count: usize,
        mut sink: impl FnMut(&[u8]),
    ) -> Result<(), RecordParseError> {
        while count > 0 {
            if !self.fill() {
                return Err(RecordParseError::Truncated);
            }
            let step = count.min(self.buffered().len());
            sink(&self.buffered()[..step]);
            self.position_in_block += step;
            count -= step;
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

/// Passes over a field with a length in front; returns that length, negative for null.
#[inline(always)]
fn skip_field(source: &mut impl ByteSource) -> Result<i32, RecordParseError> {
    match read_length(source)? {
        Some(size) => source.skip(size).map(|()| size as i32),
        None => Ok(-1),
    }
}

/// A [`varint`], or `None` if it is negative, which its lowest bit tells.
#[inline(always)]
pub(super) fn read_length(source: &mut impl ByteSource) -> Result<Option<usize>, RecordParseError> {
    let raw = read_unsigned(source, 5)? as u32;
    Ok((raw & 1 == 0).then_some((raw >> 1) as usize))
}

/// Zig-zag, at most 5 bytes; bits above the 32nd are dropped, as Kafka does.
#[inline(always)]
pub(super) fn read_varint(source: &mut impl ByteSource) -> Result<i32, RecordParseError> {
    let raw = read_unsigned(source, 5)? as u32;
    Ok((raw >> 1) as i32 ^ -((raw & 1) as i32))
}

/// Zig-zag, at most 10 bytes.
#[inline(always)]
pub(super) fn read_varlong(source: &mut impl ByteSource) -> Result<i64, RecordParseError> {
    let raw = read_unsigned(source, 10)?;
    Ok((raw >> 1) as i64 ^ -((raw & 1) as i64))
}

/// The usual one and two bytes are spelled out, which saves them the loop's variable shifts.
#[inline(always)]
fn read_unsigned(source: &mut impl ByteSource, longest: u32) -> Result<u64, RecordParseError> {
    let mut value = u64::from(source.read_byte()?);
    if value < 1 << 7 {
        return Ok(value);
    }
    value = value - (1 << 7) + (u64::from(source.read_byte()?) << 7);
    if value < 1 << 14 {
        return Ok(value);
    }
    value -= 1 << 14;
    for at in 2..longest {
        let byte = source.read_byte()?;
        value |= u64::from(byte & 0x7f) << (7 * at);
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(RecordParseError::VarintTooLong)
}
