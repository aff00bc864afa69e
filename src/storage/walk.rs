//! Walking over the batches of a segment file: headers only, or whole batches with their CRC.

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;

use super::error::{DiskError, IoContext};
use super::fd_cache::SegmentFiles;
use super::names::FileKind;
use super::sound::VerifiedRange;
use crate::common::Offset;
use crate::env::File;
use crate::protocol::batch::{BatchHeader, HEADER_BYTES, compute_crc};

/// Read ahead for headers: small batches come many to a read.
const HEADER_WINDOW_BYTES: usize = 4 << 10;
/// Of what is looked at without being kept.
const FILE_WINDOW_BYTES: usize = 128 << 10;
/// Read ahead for whole batches.
const SCAN_BYTES: usize = 1 << 20;

/// The headers of the batches in `position..end` of a segment, in order.
pub(super) struct HeaderReader {
    file: Arc<File>,
    segment: Arc<SegmentFiles>,
    position: u64,
    end: u64,
    /// Offsets only grow.
    next_offset: Offset,
    window: [u8; HEADER_WINDOW_BYTES],
    window_position: u64,
    window_size: usize,
}

impl HeaderReader {
    /// # Errors
    /// [`DiskError`] when the segment cannot be opened.
    pub(super) fn new(
        segment: &Arc<SegmentFiles>,
        position: u32,
        end: u32,
    ) -> Result<Self, DiskError> {
        Ok(Self {
            file: segment.open_log()?,
            segment: segment.clone(),
            position: u64::from(position),
            end: u64::from(end),
            next_offset: segment.base_offset,
            window: [0; HEADER_WINDOW_BYTES],
            window_position: 0,
            window_size: 0,
        })
    }

    /// The next header and its position; `None` at the end.
    ///
    /// # Errors
    /// [`DiskError`]; damage when there is no batch, or one that runs over the end.
    pub(super) fn next(&mut self) -> Result<Option<(u32, BatchHeader)>, DiskError> {
        if self.position >= self.end {
            return Ok(None);
        }
        let at = self.position;
        let inside = at >= self.window_position
            && at + HEADER_BYTES as u64 <= self.window_position + self.window_size as u64;
        if !inside {
            let want = (self.end - at).min(HEADER_WINDOW_BYTES as u64) as usize;
            let read = self.file.read_at(&mut self.window[..want], at);
            self.window_size = read.context("read", &self.path())?;
            self.window_position = at;
        }
        let from = (at - self.window_position) as usize;
        let header = BatchHeader::parse(&self.window[from..self.window_size])
            .map_err(|error| self.corruption(&format!("no batch at byte {at}: {error}")))?;
        self.position = at + header.size_bytes() as u64;
        if self.position > self.end {
            return Err(self.corruption(&format!("the batch at byte {at} runs over the end")));
        }
        let in_order = header.base_offset >= self.next_offset && header.last_offset_delta >= 0;
        if !in_order || header.last_offset() - self.segment.base_offset > i64::from(i32::MAX) {
            let (base, last) = (header.base_offset, header.last_offset());
            let what = format!("the batch at byte {at} has the offsets {base} to {last}");
            return Err(self.corruption(&what));
        }
        self.next_offset = header.next_offset();
        Ok(Some((at as u32, header)))
    }

    fn path(&self) -> PathBuf {
        self.segment.path(FileKind::Log)
    }

    fn corruption(&self, what: &str) -> DiskError {
        DiskError::corrupt(&self.path(), what)
    }
}

/// Shows the headers of a segment as far as they can be read; told and returned is what ends that.
pub(super) fn for_each_header(
    file: &Arc<SegmentFiles>,
    size_bytes: u32,
    mut see: impl FnMut(u32, &BatchHeader) -> Result<(), DiskError>,
) -> Result<Option<DiskError>, DiskError> {
    let mut headers = HeaderReader::new(file, 0, size_bytes)?;
    loop {
        let seen = match headers.next() {
            Ok(Some((position, header))) => see(position, &header),
            Ok(None) => return Ok(None),
            Err(error) => Err(error),
        };
        match seen {
            Ok(()) => {}
            Err(error) if error.is_corruption() => {
                file.report_corruption(&error);
                return Ok(Some(error));
            }
            Err(error) => return Err(error),
        }
    }
}

/// What batches that were not looked at since the start have to be like.
#[derive(Debug, Clone, Copy)]
pub(super) struct SegmentBounds {
    /// All batches end below.
    pub end_offset: Offset,
    /// Where the segment ends, in bytes.
    pub size_bytes: u64,
}

/// A file as [`look_at`] sees it: some of it at a time, whatever the size of a batch.
pub(super) struct FileWindow<'a> {
    file: &'a File,
    bytes: Vec<u8>,
    /// Where `bytes` begin in the file.
    position: u64,
}

impl<'a> FileWindow<'a> {
    pub(super) fn new(file: &'a File) -> Self {
        Self { file, bytes: Vec::new(), position: 0 }
    }

    /// Bytes from `at` on: some if there are any before `end`, and `least` if there are so many.
    pub(super) fn get(&mut self, at: u64, least: usize, end: u64) -> io::Result<&[u8]> {
        let left = end.saturating_sub(at);
        let least = left.min(least as u64);
        let there = self.position..self.position + self.bytes.len() as u64;
        if at < there.start || at + least > there.end {
            let count = left.min(FILE_WINDOW_BYTES as u64) as usize;
            self.bytes.clear();
            self.file.read_append(&mut self.bytes, at, count)?;
            self.position = at;
        }
        let bytes = &self.bytes[(at - self.position) as usize..];
        Ok(&bytes[..bytes.len().min(left as usize)])
    }

    /// The CRC of the batch in `batch`.
    pub(super) fn batch_crc(&mut self, batch: Range<u64>) -> io::Result<u32> {
        let first = self.get(batch.start, HEADER_BYTES, batch.end)?;
        let (mut crc, mut at) = (compute_crc(first), batch.start + first.len() as u64);
        while at < batch.end {
            let next = self.get(at, 1, batch.end)?;
            crc = crc32c::crc32c_append(crc, next);
            at += next.len() as u64;
        }
        Ok(crc)
    }
}

/// What [`look_at`] says of a part of a segment.
pub(super) struct BatchVerification {
    /// Batches that are whole, in order, with the right CRC.
    pub verified: VerifiedRange,
    /// What is wrong with the batch that begins there.
    pub corruption: Option<String>,
}

/// Goes through the batches that begin behind `known` and before `until`, up to the first damaged one.
/// What follows is looked at too, as far as it says whether the last offset can be.
pub(super) fn verify_batches(
    window: &mut FileWindow<'_>,
    known: VerifiedRange,
    until: u64,
    expected: &SegmentBounds,
) -> io::Result<BatchVerification> {
    let mut sound = known;
    let damaged = |sound, what| Ok(BatchVerification { verified: sound, corruption: Some(what) });
    // What was sound before the last batch, while that one's own offset is in doubt.
    let mut doubted: Option<VerifiedRange> = None;
    while sound.bytes.end + HEADER_BYTES as u64 <= expected.size_bytes {
        let at = sound.bytes.end;
        let header = match BatchHeader::parse(window.get(at, HEADER_BYTES, expected.size_bytes)?) {
            Ok(header) => header,
            Err(error) => return damaged(sound, error.to_string()),
        };
        let (base, next) = (header.base_offset, header.next_offset());
        if base < sound.end_offset {
            // One of the two offsets is wrong: this one, unless only the other is in doubt.
            let what = format!("offset {base} stands behind {}", sound.end_offset - 1);
            return damaged(doubted.unwrap_or(sound), what);
        }
        if header.last_offset_delta < 0 || next > expected.end_offset {
            return damaged(sound, format!("offsets {base} to {} cannot be here", next - 1));
        }
        let end = at + header.size_bytes() as u64;
        if at >= until || end > expected.size_bytes {
            break;
        }
        if window.batch_crc(at..end)? != header.crc {
            return damaged(sound, "the CRC is wrong".to_owned());
        }
        doubted = (base != sound.end_offset || sound.bytes.is_empty()).then(|| sound.clone());
        (sound.bytes.end, sound.end_offset) = (end, next);
    }
    Ok(BatchVerification { verified: sound, corruption: None })
}

/// One batch that [`ValidBatches`] found.
pub(super) struct ValidBatch<'a> {
    pub header: BatchHeader,
    pub bytes: &'a [u8],
}

/// Whole, CRC-valid batches from the front of a segment, as recovery reads it: whatever is not
/// one ends the walk without an error.
pub(super) struct RecoveryReader {
    file: Arc<File>,
    path: PathBuf,
    buffer: Vec<u8>,
    /// Where the buffer starts in the file.
    buffer_position: u64,
    position: u64,
    size_bytes: u64,
    /// The next batch begins here, or above where holes are allowed.
    next_offset: Offset,
    contiguous_from: Option<Offset>,
    base_offset: Offset,
}

impl RecoveryReader {
    /// - `next_offset`: where the first batch begins, or above.
    /// - `tear_from`: from this offset on a hole in the offsets ends the walk: writes behind it
    ///   reached the disk, those before did not. `None`: holes are compaction's.
    ///
    /// # Errors
    /// [`DiskError`].
    pub(super) fn new(
        segment: &Arc<SegmentFiles>,
        next_offset: Offset,
        tear_from: Option<Offset>,
    ) -> Result<Self, DiskError> {
        let (file, path) = (segment.open_log()?, segment.path(FileKind::Log));
        let size_bytes = file.size_bytes().context("stat", &path)?;
        Ok(Self {
            file,
            path,
            buffer: Vec::new(),
            buffer_position: 0,
            position: 0,
            size_bytes,
            next_offset: next_offset.max(segment.base_offset),
            contiguous_from: tear_from,
            base_offset: segment.base_offset,
        })
    }

    /// Bytes of valid batches so far: where the file is to be cut when the walk has ended.
    pub(super) fn valid_bytes(&self) -> u64 {
        self.position
    }

    pub(super) fn file_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// The next batch, until the next call.
    ///
    /// # Errors
    /// [`DiskError`] of reading.
    pub(super) fn next(&mut self) -> Result<Option<ValidBatch<'_>>, DiskError> {
        let at = self.position;
        let Some(head) = self.peek(HEADER_BYTES)? else { return Ok(None) };
        let Ok(header) = BatchHeader::parse(head) else { return Ok(None) };
        let limit = self.base_offset + i64::from(i32::MAX);
        // A hole of compaction lies where all was durable.
        let torn = self.contiguous_from.is_some_and(|from| header.base_offset > from);
        let fits = header.base_offset >= self.next_offset
            && (header.base_offset == self.next_offset || !torn)
            && header.last_offset_delta >= 0
            && header.last_offset() <= limit
            && at + header.size_bytes() as u64 <= i32::MAX as u64;
        if !fits {
            return Ok(None);
        }
        let whole = self.peek(header.size_bytes())?;
        if whole.is_none_or(|bytes| compute_crc(bytes) != header.crc) {
            return Ok(None);
        }
        self.position = at + header.size_bytes() as u64;
        self.next_offset = header.next_offset();
        let from = (at - self.buffer_position) as usize;
        let bytes = &self.buffer[from..from + header.size_bytes()];
        Ok(Some(ValidBatch { header, bytes }))
    }

    /// `count` bytes from the position on; `None` where the file ends before.
    fn peek(&mut self, count: usize) -> Result<Option<&[u8]>, DiskError> {
        if self.size_bytes - self.position < count as u64 {
            return Ok(None);
        }
        let from = (self.position - self.buffer_position) as usize;
        if self.buffer.len() < from + count {
            let want = (self.size_bytes - self.position).min(SCAN_BYTES.max(count) as u64);
            self.buffer.clear();
            let read = self.file.read_append(&mut self.buffer, self.position, want as usize);
            read.context("read", &self.path)?;
            self.buffer_position = self.position;
        }
        let from = (self.position - self.buffer_position) as usize;
        Ok(Some(&self.buffer[from..from + count]))
    }
}

/// The bytes of the batch at `position`.
///
/// # Errors
/// [`DiskError`]; damage when the CRC is wrong.
pub(super) fn read_batch(
    segment: &Arc<SegmentFiles>,
    position: u32,
    header: &BatchHeader,
) -> Result<Bytes, DiskError> {
    let mut bytes = Vec::new();
    let read =
        segment.open_log()?.read_append(&mut bytes, u64::from(position), header.size_bytes());
    read.context("read", &segment.path(FileKind::Log))?;
    if compute_crc(&bytes) != header.crc {
        let what = format!("the batch at byte {position}: the CRC is wrong");
        let error = DiskError::corrupt(&segment.path(FileKind::Log), what);
        segment.report_corruption(&error);
        return Err(error);
    }
    Ok(Bytes::from(bytes))
}
