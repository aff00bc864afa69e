//! Stores each partition as one file with an in-memory index, and serves reads from it.

use std::collections::HashMap;
use std::io::IoSlice;
use std::path::PathBuf;
use std::rc::Rc;

use rustix::fd::OwnedFd;
use rustix::fs::{Mode, OFlags};

use crate::wire::{Frame, Reader, for_each_partition};

/// The header size of a v2 batch. Its first `PATCHED_BYTES` hold the offset and leader epoch.
const BATCH_HEADER_BYTES: usize = 61;
const PATCHED_BYTES: usize = 16;
const CRC_COVERAGE_START: usize = 21;

pub struct Topics {
    dir: PathBuf,
    partitions: u16,
    by_name: HashMap<Vec<u8>, Vec<Log>>,
}

pub struct Log {
    file: Rc<OwnedFd>,
    /// The end offset and end position of every batch.
    batch_ends: Vec<(i64, u64)>,
}

impl Topics {
    pub fn new(dir: PathBuf, partitions: u16) -> Self {
        Self { dir, partitions, by_name: HashMap::new() }
    }

    /// Creates the topic if necessary and returns its partition count.
    pub fn open(&mut self, name: &[u8]) -> Option<i32> {
        if !self.by_name.contains_key(name) {
            let text = std::str::from_utf8(name).ok()?;
            let open = |index: u16| {
                let path = self.dir.join(format!("{text}-{index}"));
                let flags = OFlags::CREATE | OFlags::TRUNC | OFlags::RDWR | OFlags::CLOEXEC;
                let file = rustix::fs::open(path, flags, Mode::from(0o644)).ok()?;
                Some(Log { file: Rc::new(file), batch_ends: Vec::new() })
            };
            let logs = (0..self.partitions).map(open).collect::<Option<Vec<Log>>>()?;
            self.by_name.insert(name.to_vec(), logs);
        }
        Some(self.partitions.into())
    }

    pub fn log(&mut self, name: &[u8], index: i32) -> Option<&mut Log> {
        self.by_name.get_mut(name)?.get_mut(usize::try_from(index).ok()?)
    }

    /// Returns the number of record bytes in the response.
    pub fn fetch(&mut self, body: &mut Reader<'_>, out: &mut Frame) -> Option<usize> {
        body.take(4 + 4 + 4)?; // replica id, max wait, min bytes
        let mut budget = usize::try_from(body.i32()?).ok()?;
        body.take(1)?; // isolation level
        let mut record_bytes = 0;
        out.i32(0); // throttle
        for_each_partition(body, out, |name, body, out| {
            let index = body.i32()?;
            let offset = body.i64()?;
            let bytes_max = body.i32()?;
            let log = self.log(name, index)?;
            let bytes_max = usize::try_from(bytes_max).ok()?.min(budget);
            let (position, size) = log.find(offset, bytes_max, record_bytes == 0);
            out.i32(index);
            out.i16(0);
            out.i64(log.end_offset()); // high watermark
            out.i64(log.end_offset()); // last stable offset
            out.i32(-1); // no aborted transactions
            out.i32(size as i32);
            out.file(&log.file, position, size);
            budget = budget.saturating_sub(size);
            record_bytes += size;
            Some(())
        })?;
        Some(record_bytes)
    }

    pub fn list_offsets(&mut self, body: &mut Reader<'_>, out: &mut Frame) -> Option<()> {
        const EARLIEST: i64 = -2;
        body.i32()?; // replica id
        for_each_partition(body, out, |name, body, out| {
            let index = body.i32()?;
            let timestamp = body.i64()?;
            let end = self.log(name, index)?.end_offset();
            out.i32(index);
            out.i16(0);
            out.i64(-1); // timestamp
            out.i64(if timestamp == EARLIEST { 0 } else { end });
            Some(())
        })
    }
}

impl Log {
    fn end_offset(&self) -> i64 {
        self.batch_ends.last().map_or(0, |end| end.0)
    }

    /// Appends complete batches with valid CRCs and returns the first base offset.
    pub fn append(&mut self, mut records: &[u8]) -> Option<i64> {
        let base_offset = self.end_offset();
        while !records.is_empty() {
            let header = records.get(..BATCH_HEADER_BYTES)?;
            let number = |index: usize| Some(i32::from_be_bytes(*header[index..].first_chunk()?));
            let size = 12 + usize::try_from(number(8)?).ok()?;
            let (batch, rest) = records.split_at_checked(size.max(BATCH_HEADER_BYTES))?;
            if crc32c::crc32c(&batch[CRC_COVERAGE_START..]) != number(17)? as u32 {
                return None;
            }
            let (offset, position) = self.batch_ends.last().copied().unwrap_or_default();
            let mut patched = [0; PATCHED_BYTES];
            patched[..8].copy_from_slice(&offset.to_be_bytes());
            patched[8..12].copy_from_slice(&batch[8..12]);
            let slices = [IoSlice::new(&patched), IoSlice::new(&batch[PATCHED_BYTES..])];
            if rustix::io::pwritev(&*self.file, &slices, position).ok()? != size {
                return None;
            }
            self.batch_ends.push((offset + 1 + i64::from(number(23)?), position + size as u64));
            records = rest;
        }
        Some(base_offset)
    }

    /// Returns the position and size of the batches from `offset` on. With `min_one`, the first
    /// batch is included even if it exceeds `bytes_max`.
    fn find(&self, offset: i64, bytes_max: usize, min_one: bool) -> (u64, usize) {
        let first = self.batch_ends.partition_point(|end| end.0 <= offset);
        let position = first.checked_sub(1).map_or(0, |before| self.batch_ends[before].1);
        let last = self.batch_ends.partition_point(|end| end.1 <= position + bytes_max as u64);
        let last = last.max(first + usize::from(min_one)).min(self.batch_ends.len());
        let end = last.checked_sub(1).map_or(0, |last| self.batch_ends[last].1);
        (position, end.saturating_sub(position) as usize)
    }
}
