//! Takes the records out of a fetched batch, as many at a time as fit in memory.

use std::collections::VecDeque;
use std::fmt;
use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::memory::{Charge, Memory};
use super::source::Status;
use ottla_base::common::Offset;
use ottla_base::env::Shortage;
use ottla_protocol::batch::{
    self, BatchError, BatchHeader, Compression, HEADER_BYTES, InvalidBatchError, Record,
    RecordHeader,
};

/// The decompressed records that are held at once, unless one alone is larger.
const HELD_BYTES_MAX: usize = 4 << 20;
/// The size of a compressed record is not known beforehand, so the room for it grows from this.
const RECORD_BYTES_USUAL: usize = 256 << 10;
const RECORD_BYTES_MAX: usize = 64 << 20;
/// Each part is decompressed from the start of its batch, and nothing interrupts that.
const BATCH_BYTES_MAX: usize = 128 << 20;

#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub enum Order {
    #[default]
    NewestFirst,
    OldestFirst,
}

impl Order {
    /// What has the highest rank comes first.
    pub fn rank(self, timestamp: i64) -> i64 {
        match self {
            Self::NewestFirst => timestamp,
            Self::OldestFirst => timestamp.saturating_neg(),
        }
    }

    /// Takes `offset`, and all that come before it in this order, out of `unread`.
    pub fn pass(self, unread: &mut Range<Offset>, offset: Offset) {
        match self {
            Self::NewestFirst => unread.end = offset,
            Self::OldestFirst => unread.start = offset + 1,
        }
    }

    /// Makes `offset` the next to be read.
    pub fn rewind(self, unread: &mut Range<Offset>, offset: Offset) {
        match self {
            Self::NewestFirst => unread.end = offset + 1,
            Self::OldestFirst => unread.start = offset,
        }
    }
}

/// Why records are left out. Its text completes "they are".
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Omission {
    Memory(Shortage),
    Size,
    Expression,
    Damage,
    HeaderName,
    HeldBack,
    LineLength,
}

impl From<Shortage> for Omission {
    fn from(shortage: Shortage) -> Self {
        Self::Memory(shortage)
    }
}

impl fmt::Display for Omission {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Memory(_) => {
                "too large for the node's memory ceiling. Use a consumer, or raise ottla.memory.max.bytes."
            }
            Self::Size => "in a batch that is too large when decompressed. Use a consumer.",
            Self::Expression => {
                "too large for this regular expression. Shorten it, or search for text."
            }
Self::LineLength => "too large for an export, or for the memory ceiling. Use a consumer.",
            Self::Damage => "in a damaged batch.",
            Self::HeldBack => {
                "behind an open transaction, and so not known to be committed. Export again after its end."
            }
            Self::HeaderName => "unfit for JSON Lines, where a header's name must be UTF-8.",
        })
    }
}

#[derive(Clone)]
pub struct Batch {
    pub header: BatchHeader,
    /// `None` if the memory ceiling has no room to fetch it.
    pub bytes: Option<Bytes>,
    pub status: Status,
}

/// The records of a batch that come first in some order. They are sorted by offset.
pub struct BatchPart {
    pub records: VecDeque<Record>,
    pub is_whole: bool,
    pub charge: Charge,
}

impl Batch {
    pub fn part(
        &self,
        offsets: &Range<Offset>,
        order: Order,
        memory: &Memory,
    ) -> Result<BatchPart, Omission> {
        let mut record_bytes_max = RECORD_BYTES_USUAL;
        loop {
            if let Some(part) = self.read(offsets, order, memory, record_bytes_max)? {
                return Ok(part);
            }
            if record_bytes_max == RECORD_BYTES_MAX {
                return Err(Omission::Size);
            }
            record_bytes_max = (record_bytes_max / 2 * 3).min(RECORD_BYTES_MAX);
        }
    }

    /// Returns `None` if a record, or the list of its headers, exceeds `record_bytes_max`.
    fn read(
        &self,
        offsets: &Range<Offset>,
        order: Order,
        memory: &Memory,
        record_bytes_max: usize,
    ) -> Result<Option<BatchPart>, Omission> {
        let bytes = self.bytes.as_ref().ok_or(Shortage::Ceiling)?;
        let compression = self.header.compression().map_err(|_| Omission::Damage)?;
        let is_compressed = compression != Compression::None;
        let has_window = compression == Compression::Zstd;
        // The next record takes memory as its headers, as its bytes, and in zstd's window.
        let copies = 1 + usize::from(is_compressed) + usize::from(has_window);
        let block_bytes = batch::block_bytes_max(compression, &bytes[HEADER_BYTES..]);
        let mut workspace = memory.charge(block_bytes + copies * record_bytes_max)?;
        let cost = if is_compressed { decompressed_bytes } else { header_list_bytes };
        let count_max =
            (self.header.records_count as usize).min(HELD_BYTES_MAX / size_of::<Record>());
        let mut charge = memory.charge(count_max * size_of::<Record>())?;
        let list_bytes = charge.bytes();
        let mut records = VecDeque::with_capacity(count_max);
        let last_offset = self.header.last_offset().min(offsets.end - 1).max(offsets.start);
        let mut is_whole = true;
        let mut held_bytes = 0;
        let mut read_bytes = 0;
        'records: for record in batch::records_with_limit(bytes, record_bytes_max) {
            let record = match record {
                Ok(record) if record.offset >= offsets.end => break,
                Ok(record) => record,
                Err(BatchError::Invalid(InvalidBatchError::Record { .. })) => return Ok(None),
                Err(_) => return Err(Omission::Damage),
            };
            let record_bytes = cost(&record);
            read_bytes += size_of::<Record>() + record_bytes;
            if read_bytes > BATCH_BYTES_MAX {
                return Err(Omission::Size);
            }
            let is_last = record.offset >= last_offset;
            if is_last {
                workspace.resize(workspace.bytes() - copies * record_bytes_max)?;
            }
            if has_window {
                workspace.add(record_bytes)?;
            }
            if record.offset < offsets.start {
                continue;
            }
            held_bytes += record_bytes;
            while (held_bytes > HELD_BYTES_MAX || records.len() == count_max) && !records.is_empty()
            {
                is_whole = false;
                if order == Order::OldestFirst {
                    break 'records;
                }
                held_bytes -= records.pop_front().as_ref().map_or(0, cost);
            }
            if record_bytes > 0 {
                charge.resize(list_bytes + held_bytes)?;
            }
            records.push_back(record);
            if is_last {
                break;
            }
        }
        Ok(Some(BatchPart { records, is_whole, charge }))
    }
}

pub fn size_bytes(record: &Record) -> usize {
    let size = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    size(&record.key)
        + size(&record.value)
        + record.headers.iter().map(|it| it.key.len() + size(&it.value)).sum::<usize>()
}

/// All that an uncompressed record takes besides its batch.
fn header_list_bytes(record: &Record) -> usize {
    record.headers.len() * size_of::<RecordHeader>()
}

fn decompressed_bytes(record: &Record) -> usize {
    header_list_bytes(record) + size_bytes(record)
}

/// What a copy of a record takes, decoded or in a batch.
pub fn memory_bytes(record: &Record) -> usize {
    size_of::<Record>() + decompressed_bytes(record)
}
