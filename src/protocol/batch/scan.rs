//! Reading a client's records without holding them. A batch of some kilobytes can decompress to
//! gigabytes, so whoever needs no values reads it this way.

use bytes::Bytes;

use super::walk::{
    ByteSource, RecordParseError, StreamSource, read_length, read_varint, read_varlong,
};
use super::{BatchError, BatchHeader, HEADER_BYTES, TimestampType};
use crate::common::Offset;

/// What stands at the front of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordStamp {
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
    stream: StreamSource,
    /// How many records were begun, and where in the stream the last of them ends.
    records_started: i32,
    record_end: usize,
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
        let stream =
            StreamSource::new(header.compression()?, batch.slice(HEADER_BYTES..size_bytes))?;
        Ok(Self { header, stream, records_started: 0, record_end: 0, key: Vec::new() })
    }

    /// Goes to the next record.
    ///
    /// # Errors
    /// [`BatchError`]: it cannot be read, or the rest of the one before.
    pub fn next_stamp(&mut self) -> Result<Option<RecordStamp>, BatchError> {
        self.consume_record(|_| {})?;
        if self.records_started >= self.header.records_count {
            return Ok(None);
        }
        self.records_started += 1;
        self.read_stamp().map(Some).map_err(|flaw| self.to_batch_error(flaw))
    }

    /// Goes to the next record and reads its key.
    ///
    /// # Errors
    /// As [`Scan::next_stamp`].
    pub fn next_summary(&mut self) -> Result<Option<RecordSummary<'_>>, BatchError> {
        let Some(RecordStamp { offset, .. }) = self.next_stamp()? else { return Ok(None) };
        let has_key = self.read_key().map_err(|flaw| self.to_batch_error(flaw))?;
        let is_tombstone =
            read_length(&mut self.stream).map_err(|flaw| self.to_batch_error(flaw))?.is_none();
        Ok(Some(RecordSummary { offset, key: has_key.then_some(&self.key[..]), is_tombstone }))
    }

    /// How much of the current record is still to be read.
    pub(super) fn remaining_record_bytes(&self) -> Result<usize, BatchError> {
        self.record_end
            .checked_sub(self.stream.position())
            .ok_or_else(|| self.to_batch_error(RecordParseError::SizeMismatch))
    }

    pub(super) fn consume_record(&mut self, sink: impl FnMut(&[u8])) -> Result<(), BatchError> {
        let count = self.remaining_record_bytes()?;
        self.stream.consume(count, sink).map_err(|flaw| self.to_batch_error(flaw))
    }

    fn read_stamp(&mut self) -> Result<RecordStamp, RecordParseError> {
        let Self { header, stream, .. } = self;
        let size = read_length(stream)?.ok_or(RecordParseError::SizeMismatch)?;
        self.record_end = stream.position() + size;
        stream.read_byte()?; // attributes of a record are not used
        let timestamp = match (read_varlong(stream)?, header.timestamp_type()) {
            (delta, TimestampType::CreateTime) => header.base_timestamp.wrapping_add(delta),
            (_, TimestampType::LogAppendTime) => header.max_timestamp,
        };
        Ok(RecordStamp {
            offset: header.base_offset.wrapping_add(read_varint(stream)?.into()),
            timestamp,
        })
    }

    /// Returns whether there is one.
    fn read_key(&mut self) -> Result<bool, RecordParseError> {
        let Some(size) = read_length(&mut self.stream)? else { return Ok(false) };
        self.key.clear();
        self.stream.consume(size, |bytes| self.key.extend_from_slice(bytes)).map(|()| true)
    }

    fn to_batch_error(&self, flaw: RecordParseError) -> BatchError {
        self.stream.to_batch_error(flaw, self.records_started - 1)
    }
}
