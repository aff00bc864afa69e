//! The files beside a segment. A broker discards an index that is damaged; here each entry is
//! shown as it stands, and compared with the log.

use std::path::Path;

use bytes::Buf;

use super::input::{Batch, Input};
use super::{Dump, base_offset, optional_long};
use crate::storage::{self, AbortedTxn, TXN_INDEX_ENTRY_BYTES};
use crate::tools::{ToolError, ToolResult};

const OFFSET_ENTRY_BYTES: u64 = 8;
const TIME_ENTRY_BYTES: u64 = 12;

/// An offset index or a time index.
struct Index {
    input: Input,
    base_offset: i64,
    entry_bytes: u64,
}

struct Entry {
    offset: i64,
    /// A position in an offset index, a timestamp in a time index.
    value: i64,
}

impl Index {
    fn open(path: &Path, entry_bytes: u64) -> ToolResult<Self> {
        Ok(Self { base_offset: base_offset(path)?, input: Input::open(path)?, entry_bytes })
    }

    fn slots(&self) -> u64 {
        self.input.size_bytes / self.entry_bytes
    }

    fn slot(&self, number: u64) -> ToolResult<Entry> {
        let mut bytes = self.input.read(number * self.entry_bytes, self.entry_bytes as usize)?;
        let timestamp = (self.entry_bytes == TIME_ENTRY_BYTES).then(|| bytes.get_i64());
        let offset = self.base_offset.wrapping_add(bytes.get_i32().into());
        Ok(Entry { offset, value: timestamp.unwrap_or_else(|| bytes.get_i32().into()) })
    }

    /// `None` for the zeros that fill the index of an active segment.
    fn entry(&self, number: u64) -> ToolResult<Option<Entry>> {
        Ok(Some(self.slot(number)?).filter(|it| number == 0 || it.offset != self.base_offset))
    }

    fn entries(&self) -> impl Iterator<Item = ToolResult<Entry>> {
        (0..self.slots()).map_while(|number| self.entry(number).transpose())
    }

    /// The first batch of `log` that ends at `offset` or later, found through this offset index.
    fn find_batch(&self, log: &Input, offset: i64) -> ToolResult<Option<Batch>> {
        let (mut low, mut high, mut position) = (0, self.slots(), 0);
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

    /// Why Kafka would rebuild the index at its start.
    fn flaw(&self) -> ToolResult<Option<String>> {
        if let Some(last) = self.slots().checked_sub(1) {
            let (first, last, base) = (self.slot(0)?, self.slot(last)?, self.base_offset);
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
        let (size, entry) = (self.input.size_bytes, self.entry_bytes);
        Ok((!size.is_multiple_of(entry)).then(|| {
            format!("found {size} bytes which is neither positive nor a multiple of {entry}")
        }))
    }
}

impl Dump<'_> {
    pub(super) fn offset_index(&mut self, path: &Path) -> ToolResult {
        let index = Index::open(path, OFFSET_ENTRY_BYTES)?;
        let log = Input::open(&path.with_extension("log"))?;
        if index.slots() == 0 {
            return writeln!(self.out, "{} is empty.", path.display());
        }
        if self.options.has("index-sanity-check") {
            return self.sanity_check(&index);
        }
        for entry in index.entries() {
            let Entry { offset, value: position } = entry?;
            let Some(batch) = log.batch_at(position as u64)? else {
                let message = format!("The log has no batch at position {position}.");
                return Err(ToolError::exception("java.util.NoSuchElementException", message));
            };
            let in_log = batch.header.last_offset();
            if in_log != offset {
                let line = format!("  Index offset: {offset}, log offset: {in_log}");
                self.findings.add("Mismatches in :", path, line);
            }
            if !self.options.has("verify-index-only") {
                writeln!(self.out, "offset: {offset} position: {position}")?;
            }
        }
        Ok(())
    }

    pub(super) fn time_index(&mut self, path: &Path) -> ToolResult {
        let index = Index::open(path, TIME_ENTRY_BYTES)?;
        let log = Input::open(&path.with_extension("log"))?;
        let offsets = Index::open(&path.with_extension("index"), OFFSET_ENTRY_BYTES)?;
        if self.options.has("index-sanity-check") {
            return self.sanity_check(&index);
        }
        let mut previous = -1;
        for entry in index.entries() {
            let Entry { offset, value: timestamp } = entry?;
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
                    let found = other.map_or(-1, |header| header.last_offset());
                    let line = format!("Indexed offset: {offset}, found log offset: {found}");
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

    fn sanity_check(&mut self, index: &Index) -> ToolResult {
        let path = index.input.path.display();
        match index.flaw()? {
            None => writeln!(self.out, "{path} passed sanity check."),
            Some(flaw) => Err(ToolError::exception(
                "org.apache.kafka.storage.internals.log.CorruptIndexException",
                format!("Index file {path} is corrupt, {flaw}"),
            )),
        }
    }

    pub(super) fn transaction_index(&mut self, path: &Path) -> ToolResult {
        let input = Input::open(path)?;
        let entry_bytes = TXN_INDEX_ENTRY_BYTES as u64;
        for position in (0..input.size_bytes / entry_bytes).map(|number| number * entry_bytes) {
            let AbortedTxn { producer_id, first_offset, last_offset, last_stable_offset } =
                AbortedTxn::decode(&input.read(position, TXN_INDEX_ENTRY_BYTES)?).ok_or_else(
                    || input.damage(position, "Unexpected aborted transaction version"),
                )?;
            writeln!(
                self.out,
                "version: 0 producerId: {producer_id} firstOffset: {first_offset} \
                 lastOffset: {last_offset} lastStableOffset: {last_stable_offset}"
            )?;
        }
        Ok(())
    }

    pub(super) fn producer_snapshot(&mut self, path: &Path) -> ToolResult {
        let input = Input::open(path)?;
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
