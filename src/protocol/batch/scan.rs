//! Reading a client's records without holding them. A batch of some kilobytes can decompress to
//! gigabytes, so whoever needs no values reads it this way.

use bytes::Bytes;

use super::walk::{Flaw, Source, Stream, length, varint, varlong};
use super::{BatchError, BatchHeader, HEADER_BYTES, TimestampType};
use crate::common::Offset;

/// What stands at the front of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stamp {
    pub offset: Offset,
    /// Milliseconds since the Unix epoch: the batch's append time where the broker set it.
    pub timestamp: i64,
}

/// What compaction needs to know of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordSummary<'a> {
    pub offset: Offset,
    pub key: Option<&'a [u8]>,
    pub is_tombstone: bool,
}

/// A place among the records of a batch. The CRC is not checked.
pub struct RecordScanner {
    header: BatchHeader,
    stream: Stream,
    /// How many records were begun, and where in the stream the last of them ends.
    count: i32,
    end: usize,
    key: Vec<u8>,
}

impl RecordScanner {
    /// # Errors
    /// [`BatchError`]: `batch` does not begin with a whole batch of a known codec.
    pub fn new(batch: &Bytes) -> Result<Self, BatchError> {
        let header = BatchHeader::parse(batch)?;
        let size_bytes = header.size_bytes();
        if size_bytes > batch.len() {
            return Err(BatchError::Corrupt { size_bytes, crc: header.crc });
        }
        let stream = Stream::new(header.compression()?, batch.slice(HEADER_BYTES..size_bytes))?;
        Ok(Self { header, stream, count: 0, end: 0, key: Vec::new() })
    }

    /// Goes to the next record.
    ///
    /// # Errors
    /// [`BatchError`]: it cannot be read, or the rest of the one before.
    pub fn next_stamp(&mut self) -> Result<Option<Stamp>, BatchError> {
        self.take_rest(|_| {})?;
        if self.count >= self.header.records_count {
            return Ok(None);
        }
        self.count += 1;
        self.read_stamp().map(Some).map_err(|flaw| self.error(flaw))
    }

    /// Goes to the next record and reads its key.
    ///
    /// # Errors
    /// As [`Scan::next_stamp`].
    pub fn next_summary(&mut self) -> Result<Option<RecordSummary<'_>>, BatchError> {
        let Some(Stamp { offset, .. }) = self.next_stamp()? else { return Ok(None) };
        let has_key = self.read_key().map_err(|flaw| self.error(flaw))?;
        let is_tombstone = length(&mut self.stream).map_err(|flaw| self.error(flaw))?.is_none();
        Ok(Some(RecordSummary { offset, key: has_key.then_some(&self.key[..]), is_tombstone }))
    }

    /// How much of the current record is still to be read.
    pub(super) fn rest_bytes(&self) -> Result<usize, BatchError> {
        self.end.checked_sub(self.stream.taken()).ok_or_else(|| self.error(Flaw::Size))
    }

    pub(super) fn take_rest(&mut self, sink: impl FnMut(&[u8])) -> Result<(), BatchError> {
        let count = self.rest_bytes()?;
        self.stream.take(count, sink).map_err(|flaw| self.error(flaw))
    }

    fn read_stamp(&mut self) -> Result<Stamp, Flaw> {
        let Self { header, stream, .. } = self;
        let size = length(stream)?.ok_or(Flaw::Size)?;
        self.end = stream.taken() + size;
        stream.byte()?; // attributes of a record are not used
        let timestamp = match (varlong(stream)?, header.timestamp_type()) {
            (delta, TimestampType::CreateTime) => header.base_timestamp.wrapping_add(delta),
            (_, TimestampType::LogAppendTime) => header.max_timestamp,
        };
        Ok(Stamp { offset: header.base_offset.wrapping_add(varint(stream)?.into()), timestamp })
    }

    /// Returns whether there is one.
    fn read_key(&mut self) -> Result<bool, Flaw> {
        let Some(size) = length(&mut self.stream)? else { return Ok(false) };
        self.key.clear();
        self.stream.take(size, |bytes| self.key.extend_from_slice(bytes)).map(|()| true)
    }

    fn error(&self, flaw: Flaw) -> BatchError {
        self.stream.error(flaw, self.count - 1)
    }
}
