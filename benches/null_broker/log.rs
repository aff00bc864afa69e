//! Stores each partition as one file with an in-memory index, and serves reads from it.

use std::io::IoSlice;

use rustix::fd::OwnedFd;
use rustix::fs::{Mode, OFlags};

/// The start of a batch, with its offset and leader epoch.
const PATCHED_BYTES: usize = 16;
const CRC_COVERAGE_START: usize = 21;

pub struct Log {
    pub file: OwnedFd,
    pub size: u64,
    flushed_size: u64,
    /// The end offset and end position of every batch. Only a leader has them.
    batch_ends: Vec<(i64, u64)>,
}

/// Whole batches in a partition's file.
#[derive(Clone, Copy)]
pub struct Slice {
    pub partition: usize,
    pub position: u64,
    pub size: usize,
}

impl Log {
    pub fn create(path: &str) -> rustix::io::Result<Self> {
        let flags = OFlags::CREATE | OFlags::TRUNC | OFlags::RDWR | OFlags::CLOEXEC;
        let file = rustix::fs::open(path, flags, Mode::from(0o644))?;
        Ok(Self { file, size: 0, flushed_size: 0, batch_ends: Vec::new() })
    }

    pub fn end_offset(&self) -> i64 {
        self.batch_ends.last().map_or(0, |end| end.0)
    }

    /// Appends a producer's batch, and returns its base offset.
    pub fn append(&mut self, batch: &[u8]) -> Option<i64> {
        if !check_first_batch(batch)?.is_empty() {
            return None;
        }
        let offset = self.end_offset();
        let mut patched = [0; PATCHED_BYTES];
        patched[..8].copy_from_slice(&offset.to_be_bytes());
        patched[8..12].copy_from_slice(&batch[8..12]);
        self.write(&[IoSlice::new(&patched), IoSlice::new(&batch[PATCHED_BYTES..])])?;
        self.batch_ends.push((offset + 1 + i64::from(number_at(batch, 23)?), self.size));
        Some(offset)
    }

    /// Appends a leader's batches unchanged, in one write.
    pub fn copy(&mut self, batches: &[u8]) -> Option<()> {
        let mut rest = batches;
        while !rest.is_empty() {
            rest = check_first_batch(rest)?;
        }
        self.write(&[IoSlice::new(batches)])
    }

    fn write(&mut self, parts: &[IoSlice<'_>]) -> Option<()> {
        let size = rustix::io::pwritev(&self.file, parts, self.size).ok()?;
        self.size += size as u64;
        (size == parts.iter().map(|part| part.len()).sum::<usize>()).then_some(())
    }

    pub fn flush(&mut self) -> rustix::io::Result<()> {
        if std::mem::replace(&mut self.flushed_size, self.size) < self.size {
            rustix::fs::fdatasync(&self.file)?;
        }
        Ok(())
    }

    /// Returns the position and size of the batches from `offset` on. With `min_one`, the first
    /// batch is included even if it exceeds `bytes_max`.
    pub fn find(&self, offset: i64, bytes_max: usize, min_one: bool) -> (u64, usize) {
        let first = self.batch_ends.partition_point(|end| end.0 <= offset);
        let position = first.checked_sub(1).map_or(0, |before| self.batch_ends[before].1);
        let last = self.batch_ends.partition_point(|end| end.1 <= position + bytes_max as u64);
        let last = last.max(first + usize::from(min_one)).min(self.batch_ends.len());
        let end = last.checked_sub(1).map_or(0, |last| self.batch_ends[last].1);
        (position, end.saturating_sub(position) as usize)
    }
}

/// Returns what follows the first batch, if that is complete and has a valid CRC.
fn check_first_batch(batches: &[u8]) -> Option<&[u8]> {
    let (batch, rest) = batches.split_at_checked(12 + number_at(batches, 8)? as usize)?;
    (crc32c::crc32c(batch.get(CRC_COVERAGE_START..)?) == number_at(batch, 17)?).then_some(rest)
}

fn number_at(batch: &[u8], position: usize) -> Option<u32> {
    Some(u32::from_be_bytes(*batch.get(position..)?.first_chunk()?))
}
