//! Dumps indexes and producer snapshots. Whereas a broker discards a corrupt index, this prints
//! each entry as stored and checks it against the log.

use std::path::Path;

use bytes::Buf;

use super::input::{FileBatch, InputFile};
use super::{Dumper, base_offset, optional_long};
use crate::{ToolError, ToolResult};
use ottla_storage::{self as storage, AbortedTxn, TXN_INDEX_ENTRY_BYTES};

const OFFSET_ENTRY_BYTES: u64 = 8;
const TIME_ENTRY_BYTES: u64 = 12;

/// An offset index or a time index.
struct IndexReader {
    input: InputFile,
    base_offset: i64,
    entry_bytes: u64,
}

struct RawIndexEntry {
    offset: i64,
    /// A position in an offset index, a timestamp in a time index.
    value: i64,
}

impl IndexReader {
    fn open(path: &Path, entry_bytes: u64) -> ToolResult<Self> {
        Ok(Self { base_offset: base_offset(path)?, input: InputFile::open(path)?, entry_bytes })
    }

    fn slot_count(&self) -> u64 {
        self.input.size_bytes / self.entry_bytes
    }

    fn slot(&self, number: u64) -> ToolResult<RawIndexEntry> {
        let mut bytes = self.input.read(number * self.entry_bytes, self.entry_bytes as usize)?;
        let timestamp = (self.entry_bytes == TIME_ENTRY_BYTES).then(|| bytes.get_i64());
        let offset = self.base_offset.wrapping_add(bytes.get_i32().into());
        Ok(RawIndexEntry { offset, value: timestamp.unwrap_or_else(|| bytes.get_i32().into()) })
    }

    /// Returns `None` for the zero padding in an active segment's index.
    fn entry(&self, number: u64) -> ToolResult<Option<RawIndexEntry>> {
        Ok(Some(self.slot(number)?).filter(|it| number == 0 || it.offset != self.base_offset))
    }

    fn entries(&self) -> impl Iterator<Item = ToolResult<RawIndexEntry>> {
        (0..self.slot_count()).map_while(|number| self.entry(number).transpose())
    }

    /// The first batch of `log` that ends at `offset` or later, found through this offset index.
    fn find_batch(&self, log: &InputFile, offset: i64) -> ToolResult<Option<FileBatch>> {
        let mut low = 0;
        let mut high = self.slot_count();
        let mut position = 0;
        while low < high {
            let middle = low.midpoint(high);
            match self.entry(middle)?.filter(|entry| entry.offset <= offset) {
                Some(entry) => (low, position) = (middle + 1, entry.value as u64),
                None => high = middle,
            }
        }
        loop {
            match log.batch_at(position)? {
                Some(batch) if batch.header.last_offset() < offset => position = batch.end(),
                batch => return Ok(batch),
            }
        }
    }

    /// Returns the reason, if any, why Kafka would rebuild the index at startup.
    fn find_corruption(&self) -> ToolResult<Option<String>> {
        if let Some(last) = self.slot_count().checked_sub(1) {
            let first = self.slot(0)?;
            let last = self.slot(last)?;
            let base = self.base_offset;
            if self.entry_bytes == TIME_ENTRY_BYTES && last.value < first.value {
                return Ok(Some(format!(
                    "the last timestamp is {} which is less than the first timestamp {}",
                    last.value, first.value
                )));
            }
            if last.offset < base {
                return Ok(Some(format!(
                    "the last offset is {} which is less than the base offset {base}",
                    last.offset
                )));
            }
        }
        let size = self.input.size_bytes;
        let entry = self.entry_bytes;
        Ok((!size.is_multiple_of(entry)).then(|| {
            format!("found {size} bytes which is neither positive nor a multiple of {entry}")
        }))
    }
}

impl Dumper<'_> {
    pub(super) fn dump_offset_index(&mut self, path: &Path) -> ToolResult {
        let index = IndexReader::open(path, OFFSET_ENTRY_BYTES)?;
        let log = InputFile::open(&path.with_extension("log"))?;
        if index.slot_count() == 0 {
            return writeln!(self.out, "{} is empty.", path.display());
        }
        if self.options.has("index-sanity-check") {
            return self.sanity_check(&index);
        }
        for entry in index.entries() {
            let RawIndexEntry { offset, value: position } = entry?;
            let Some(batch) = log.batch_at(position as u64)? else {
                let message = format!("The log has no batch at position {position}.");
                return Err(ToolError::exception("java.util.NoSuchElementException", message));
            };
            let log_offset = batch.header.last_offset();
            if log_offset != offset {
                let line = format!("  Index offset: {offset}, log offset: {log_offset}");
                self.findings.add("Mismatches in :", path, line);
            }
            if !self.options.has("verify-index-only") {
                writeln!(self.out, "offset: {offset} position: {position}")?;
            }
        }
        Ok(())
    }

    pub(super) fn dump_time_index(&mut self, path: &Path) -> ToolResult {
        let index = IndexReader::open(path, TIME_ENTRY_BYTES)?;
        let log = InputFile::open(&path.with_extension("log"))?;
        let offsets = IndexReader::open(&path.with_extension("index"), OFFSET_ENTRY_BYTES)?;
        if self.options.has("index-sanity-check") {
            return self.sanity_check(&index);
        }
        let mut previous = -1;
        for entry in index.entries() {
            let RawIndexEntry { offset, value: timestamp } = entry?;
            match offsets.find_batch(&log, offset)?.map(|batch| batch.header) {
                Some(header) if header.last_offset() == offset => {
                    let start = format!("  Index timestamp: {timestamp}");
                    if header.max_timestamp != timestamp {
                        let line = format!("{start}, log timestamp: {}", header.max_timestamp);
                        self.findings.add("Found timestamp mismatch in :", path, line);
                    }
                    if previous >= timestamp {
                        let line = format!("{start}, Previously indexed timestamp: {previous}");
                        self.findings.add("Found out of order timestamp in :", path, line);
                    }
                }
                other => {
                    let log_offset = other.map_or(-1, |header| header.last_offset());
                    let line = format!("Indexed offset: {offset}, found log offset: {log_offset}");
                    let heading = "The following indexed offsets are not found in :";
                    self.findings.add(heading, path, line);
                }
            }
            if !self.options.has("verify-index-only") {
                writeln!(self.out, "timestamp: {timestamp} offset: {offset}")?;
            }
            previous = timestamp;
        }
        Ok(())
    }

    fn sanity_check(&mut self, index: &IndexReader) -> ToolResult {
        let path = index.input.path.display();
        match index.find_corruption()? {
            None => writeln!(self.out, "{path} passed sanity check."),
            Some(reason) => Err(ToolError::exception(
                "org.apache.kafka.storage.internals.log.CorruptIndexException",
                format!("Index file {path} is corrupt, {reason}"),
            )),
        }
    }

    pub(super) fn dump_transaction_index(&mut self, path: &Path) -> ToolResult {
        let input = InputFile::open(path)?;
        let entry_bytes = TXN_INDEX_ENTRY_BYTES as u64;
        for position in (0..input.size_bytes / entry_bytes).map(|number| number * entry_bytes) {
            let AbortedTxn { producer_id, first_offset, last_offset, last_stable_offset } =
                AbortedTxn::decode(&input.read(position, TXN_INDEX_ENTRY_BYTES)?).ok_or_else(
                    || input.corruption_error(position, "Unexpected aborted transaction version"),
                )?;
            writeln!(
                self.out,
                "version: 0 producerId: {producer_id} firstOffset: {first_offset} \
                 lastOffset: {last_offset} lastStableOffset: {last_stable_offset}"
            )?;
        }
        Ok(())
    }

    pub(super) fn dump_producer_snapshot(&mut self, path: &Path) -> ToolResult {
        let input = InputFile::open(path)?;
        let bytes = input.read_bounded(0, input.size_bytes as usize, self.message_bytes_max)?;
        let Some(producers) = storage::decode_producer_snapshot(&bytes) else {
            self.out.warn("Snapshot is corrupt (its version, size or CRC is not valid).");
            return Ok(());
        };
        for (id, producer) in producers {
            write!(
                self.out,
                "producerId: {id} producerEpoch: {} coordinatorEpoch: {} \
                 currentTxnFirstOffset: {} lastTimestamp: {}",
                producer.epoch,
                producer.coordinator_epoch,
                optional_long(producer.txn_first_offset),
                producer.last_timestamp
            )?;
            if let Some(batch) = producer.batches().first() {
                write!(
                    self.out,
                    " firstSequence: {} lastSequence: {} lastOffset: {} offsetDelta: {} \
                     timestamp: {}",
                    batch.base_sequence(),
                    batch.last_sequence,
                    batch.last_offset,
                    batch.offset_delta,
                    batch.timestamp
                )?;
            }
            writeln!(self.out)?;
        }
        Ok(())
    }
}
