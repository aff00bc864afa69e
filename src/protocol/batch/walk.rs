//! One pass over the records of a batch without keeping them: structure, timestamps, keys.

use bytes::Bytes;

use super::decompress::Decompressed;
use super::{BatchError, BatchHeader, Compression, HEADER_BYTES, InvalidBatchError, TimestampType};

/// What the pass tells of each record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Seen {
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
pub(super) fn walk(
    batch: &Bytes,
    header: &BatchHeader,
    record_bytes_max: i32,
    work_bytes: &mut usize,
    visit: impl FnMut(Seen),
) -> Result<(), BatchError> {
    let mut walk = Walk { header, index: 0, record_bytes_max, visit };
    let has_more = match header.compression()? {
        Compression::None => {
            walk.record_bytes_max = i32::MAX;
            let (rest, outcome) = walk.slice(&batch[HEADER_BYTES..]);
            outcome.map_err(|flaw| flaw.at(walk.index))?;
            rest > 0
        }
        compression => {
            let mut stream = Stream::new(compression, batch.slice(HEADER_BYTES..))?;
            stream.bytes_max = *work_bytes;
            let has_more = walk.stream(&mut stream).map(|()| stream.fill());
            *work_bytes = work_bytes.saturating_sub(stream.taken() + stream.buffered().len());
            let has_more = has_more.map_err(|flaw| stream.error(flaw, walk.index))?;
            stream.failure.map_or(Ok(has_more), Err)?
        }
    };
    if has_more { Err(InvalidBatchError::Trailing.into()) } else { Ok(()) }
}

struct Walk<'a, V> {
    header: &'a BatchHeader,
    /// Of the next record.
    index: i32,
    record_bytes_max: i32,
    visit: V,
}

impl<V: FnMut(Seen)> Walk<'_, V> {
    /// Visits records until the last one, or until one cannot be read from `bytes`. Returns how many
    /// bytes follow those that were visited. Nearly all of a batch's time is spent in this loop.
    #[inline(never)]
    fn slice(&mut self, bytes: &[u8]) -> (usize, Result<(), Flaw>) {
        let mut source = Slice { bytes, taken: 0 };
        while self.index < self.header.records_count {
            let start = source.taken;
            if let Err(flaw) = self.record(&mut source) {
                return (bytes.len() - start, Err(flaw));
            }
        }
        (bytes.len() - source.taken, Ok(()))
    }

    /// Walks each block as a slice. Only a record that lies across blocks is read through the stream.
    fn stream(&mut self, stream: &mut Stream) -> Result<(), Flaw> {
        while self.index < self.header.records_count {
            stream.fill();
            let (rest, outcome) = self.slice(stream.buffered());
            stream.from += stream.buffered().len() - rest;
            if outcome.is_err() {
                self.record(stream)?;
            }
        }
        Ok(())
    }

    /// Reads one record, and visits it if it is sound.
    #[inline(always)]
    fn record(&mut self, source: &mut impl Source) -> Result<(), Flaw> {
        let size = varint(source)?;
        if size > self.record_bytes_max {
            return Err(Flaw::TooLarge);
        }
        let end = source.taken() as i64 + i64::from(size);
        source.byte()?; // attributes of a record are not used
        let timestamp_delta = varlong(source)?;
        let offset_delta = varint(source)?;
        let key_size = sized(source)?;
        let value_size = sized(source)?;
        for _ in 0..length(source)?.ok_or(Flaw::HeaderCount)? {
            if sized(source)? < 0 {
                return Err(Flaw::HeaderKey);
            }
            sized(source)?;
        }
        if source.taken() as i64 != end {
            return Err(Flaw::Size);
        }
        let timestamp = match self.header.timestamp_type() {
            TimestampType::CreateTime => self.header.base_timestamp.wrapping_add(timestamp_delta),
            TimestampType::LogAppendTime => self.header.max_timestamp,
        };
        (self.visit)(Seen { index: self.index, offset_delta, timestamp, key_size, value_size });
        self.index += 1;
        Ok(())
    }
}

/// What is wrong with a record. Unlike a [`BatchError`] it fits a register, which the walk needs.
#[derive(Clone, Copy)]
pub(super) enum Flaw {
    Cut,
    Varint,
    TooLarge,
    HeaderCount,
    HeaderKey,
    Size,
}

impl Flaw {
    #[cold]
    fn at(self, index: i32) -> BatchError {
        let what = match self {
            Self::Cut => "bytes end inside it",
            Self::Varint => "a varint has no end",
            Self::TooLarge => "larger than max.decompressed.message.bytes",
            Self::HeaderCount => "negative number of headers",
            Self::HeaderKey => "header without a key",
            Self::Size => "size does not match its fields",
        };
        InvalidBatchError::Record { index, what }.into()
    }
}

/// Bytes taken from the front; [`Flaw::Cut`] when they are not there.
pub(super) trait Source {
    fn byte(&mut self) -> Result<u8, Flaw>;
    fn skip(&mut self, count: usize) -> Result<(), Flaw>;
    /// How many were taken so far.
    fn taken(&self) -> usize;
}

struct Slice<'a> {
    bytes: &'a [u8],
    taken: usize,
}

impl Source for Slice<'_> {
    #[inline(always)]
    fn byte(&mut self) -> Result<u8, Flaw> {
        let byte = *self.bytes.get(self.taken).ok_or(Flaw::Cut)?;
        self.taken += 1;
        Ok(byte)
    }

    #[inline(always)]
    fn skip(&mut self, count: usize) -> Result<(), Flaw> {
        self.taken += count;
        if self.taken <= self.bytes.len() { Ok(()) } else { Err(Flaw::Cut) }
    }

    #[inline(always)]
    fn taken(&self) -> usize {
        self.taken
    }
}

/// The decompressed bytes of a batch without the borders between their blocks.
pub(super) struct Stream {
    blocks: Decompressed,
    /// Bytes taken of the current block, and of all before it.
    from: usize,
    before: usize,
    /// No block is begun after so many bytes.
    bytes_max: usize,
    /// Why the bytes have ended early, if they have.
    failure: Option<BatchError>,
}

impl Stream {
    /// # Errors
    /// Those of [`Decompressed::new`].
    pub fn new(compression: Compression, payload: Bytes) -> Result<Self, BatchError> {
        let blocks = Decompressed::new(compression, payload)?;
        Ok(Self { blocks, from: 0, before: 0, bytes_max: usize::MAX, failure: None })
    }

    /// The next record without its length field. Memory grows with the bytes that are there, not with
    /// what the field claims.
    ///
    /// # Errors
    /// As [`walk`].
    pub fn record_body(&mut self, index: i32, bytes_max: usize) -> Result<Vec<u8>, BatchError> {
        let mut body = Vec::new();
        let size = length(self).and_then(|size| size.ok_or(Flaw::Cut));
        if size.as_ref().is_ok_and(|size| *size > bytes_max) {
            return Err(InvalidBatchError::Record { index, what: "it is too large to be read" }.into());
        }
        let read = size.and_then(|size| self.take(size, |bytes| body.extend_from_slice(bytes)));
        read.map(|()| body).map_err(|flaw| self.error(flaw, index))
    }

    pub fn error(&self, flaw: Flaw, index: i32) -> BatchError {
        self.failure.clone().unwrap_or_else(|| flaw.at(index))
    }

    fn buffered(&self) -> &[u8] {
        &self.blocks.block()[self.from..]
    }

    /// Whether there is at least one more byte.
    fn fill(&mut self) -> bool {
        if self.buffered().is_empty() && self.failure.is_none() {
            if self.taken() >= self.bytes_max {
                self.failure = Some(BatchError::BudgetExceeded);
                return false;
            }
            self.before += std::mem::take(&mut self.from);
            self.failure = self.blocks.advance().err();
        }
        !self.buffered().is_empty()
    }

    /// Hands the next `count` bytes to `sink`, a piece at a time.
    pub fn take(&mut self, mut count: usize, mut sink: impl FnMut(&[u8])) -> Result<(), Flaw> {
        while count > 0 {
            if !self.fill() {
                return Err(Flaw::Cut);
            }
            let step = count.min(self.buffered().len());
            sink(&self.buffered()[..step]);
            self.from += step;
            count -= step;
        }
        Ok(())
    }
}

impl Source for Stream {
    fn byte(&mut self) -> Result<u8, Flaw> {
        let mut byte = 0;
        self.take(1, |bytes| byte = bytes[0]).map(|()| byte)
    }

    fn skip(&mut self, count: usize) -> Result<(), Flaw> {
        self.take(count, |_| {})
    }

    fn taken(&self) -> usize {
        self.before + self.from
    }
}

/// Passes over a field with a length in front; returns that length, negative for null.
#[inline(always)]
fn sized(source: &mut impl Source) -> Result<i32, Flaw> {
    match length(source)? {
        Some(size) => source.skip(size).map(|()| size as i32),
        None => Ok(-1),
    }
}

/// A [`varint`], or `None` if it is negative, which its lowest bit tells.
#[inline(always)]
pub(super) fn length(source: &mut impl Source) -> Result<Option<usize>, Flaw> {
    let raw = unsigned(source, 5)? as u32;
    Ok((raw & 1 == 0).then_some((raw >> 1) as usize))
}

/// Zig-zag, at most 5 bytes; bits above the 32nd are dropped, as Kafka does.
#[inline(always)]
pub(super) fn varint(source: &mut impl Source) -> Result<i32, Flaw> {
    let raw = unsigned(source, 5)? as u32;
    Ok((raw >> 1) as i32 ^ -((raw & 1) as i32))
}

/// Zig-zag, at most 10 bytes.
#[inline(always)]
pub(super) fn varlong(source: &mut impl Source) -> Result<i64, Flaw> {
    let raw = unsigned(source, 10)?;
    Ok((raw >> 1) as i64 ^ -((raw & 1) as i64))
}

/// The usual one and two bytes are spelled out, which saves them the loop's variable shifts.
#[inline(always)]
fn unsigned(source: &mut impl Source, longest: u32) -> Result<u64, Flaw> {
    let mut value = u64::from(source.byte()?);
    if value < 1 << 7 {
        return Ok(value);
    }
    value = value - (1 << 7) + (u64::from(source.byte()?) << 7);
    if value < 1 << 14 {
        return Ok(value);
    }
    value -= 1 << 14;
    for at in 2..longest {
        let byte = source.byte()?;
        value |= u64::from(byte & 0x7f) << (7 * at);
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(Flaw::Varint)
}
