//! Reads offsets, timestamps and keys without buffering record values. A batch of a few kilobytes
//! can decompress to gigabytes, so callers that need no values should read it this way.

use bytes::Bytes;

use super::walk::{
    ByteSource, RecordParseError, StreamSource, read_length, read_varint, read_varlong,
};
use super::{BatchError, BatchHeader, HEADER_BYTES, TimestampType};
use ottla_base::common::Offset;

/// The offset and timestamp of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordStamp {
    pub offset: Offset,
    /// Milliseconds since the Unix epoch. For LogAppendTime this is the batch's append time.
    pub timestamp: i64,
}

/// The parts of a record that compaction needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordSummary<'a> {
    pub offset: Offset,
    pub key: Option<&'a [u8]>,
    pub is_tombstone: bool,
}

/// A cursor over the records of a batch. It does not verify the CRC.
pub struct RecordScanner {
    header: BatchHeader,
    stream: StreamSource,
    records_started: i32,
    /// The stream position at which the current record ends.
    record_end: usize,
    key: Vec<u8>,
}

impl RecordScanner {
    /// # Errors
    /// [`BatchError`] if `batch` does not start with a complete batch in a known codec.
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

    /// Advances to the next record and returns its offset and timestamp.
    ///
    /// # Errors
    /// [`BatchError`] if that record, or the rest of the previous one, is malformed.
    pub fn next_stamp(&mut self) -> Result<Option<RecordStamp>, BatchError> {
        self.consume_record(|_| {})?;
        if self.records_started >= self.header.records_count {
            return Ok(None);
        }
        self.records_started += 1;
        self.read_stamp().map(Some).map_err(|error| self.to_batch_error(error))
    }

    /// Advances to the next record and reads it up to the length of its value.
    ///
    /// # Errors
    /// The same as [`RecordScanner::next_stamp`].
    pub fn next_summary(&mut self) -> Result<Option<RecordSummary<'_>>, BatchError> {
        let Some(RecordStamp { offset, .. }) = self.next_stamp()? else { return Ok(None) };
        let has_key = self.read_key().map_err(|error| self.to_batch_error(error))?;
        let is_tombstone =
            read_length(&mut self.stream).map_err(|error| self.to_batch_error(error))?.is_none();
        Ok(Some(RecordSummary { offset, key: has_key.then_some(&self.key[..]), is_tombstone }))
    }

    pub(super) fn remaining_record_bytes(&self) -> Result<usize, BatchError> {
        self.record_end
            .checked_sub(self.stream.position())
            .ok_or_else(|| self.to_batch_error(RecordParseError::SizeMismatch))
    }

    /// Passes the unread bytes of the current record to `sink`.
    pub(super) fn consume_record(&mut self, sink: impl FnMut(&[u8])) -> Result<(), BatchError> {
        let count = self.remaining_record_bytes()?;
        self.stream.consume(count, sink).map_err(|error| self.to_batch_error(error))
    }

    fn read_stamp(&mut self) -> Result<RecordStamp, RecordParseError> {
        let Self { header, stream, .. } = self;
        let size = read_length(stream)?.ok_or(RecordParseError::SizeMismatch)?;
        self.record_end = stream.position() + size;
        stream.read_byte()?; // skip the unused record attributes
        let timestamp = match (read_varlong(stream)?, header.timestamp_type()) {
            (delta, TimestampType::CreateTime) => header.base_timestamp.wrapping_add(delta),
            (_, TimestampType::LogAppendTime) => header.max_timestamp,
        };
        Ok(RecordStamp {
            offset: header.base_offset.wrapping_add(read_varint(stream)?.into()),
            timestamp,
        })
    }

    /// Reads the key into `self.key`. Returns `false` if it is null.
    fn read_key(&mut self) -> Result<bool, RecordParseError> {
        let Some(size) = read_length(&mut self.stream)? else { return Ok(false) };
        self.key.clear();
        self.stream.consume(size, |bytes| self.key.extend_from_slice(bytes)).map(|()| true)
    }

    fn to_batch_error(&self, error: RecordParseError) -> BatchError {
        self.stream.to_batch_error(error, self.records_started - 1)
    }
}
