//! Readers that iterate over the batches of a data file: headers only, or whole batches with CRCs.

use std::io;
use std::ops::{Range, RangeInclusive};
use std::path::PathBuf;
use std::sync::Arc;

use bytes::{Buf, Bytes};

use super::bad_blocks::BLOCK_BYTES;
use super::segment_files::SegmentFiles;
use crate::error::{DiskError, IoContext};
use crate::formats::file_names::FileKind;
use crate::writing::log::LogDirContext;
use ottla_base::common::Offset;
use ottla_base::env::{File, is_unreadable};
use ottla_protocol::batch::{BatchHeader, HEADER_BYTES, compute_crc};

/// The read-ahead size for headers, so that one read covers many small batches.
const HEADER_WINDOW_BYTES: usize = 4 << 10;
/// The read size of a [`FileWindow`].
const FILE_WINDOW_BYTES: usize = 128 << 10;
/// The read-ahead size for whole batches during recovery.
const SCAN_BYTES: usize = 1 << 20;

/// Reads the batch headers in `position..end` of a segment.
pub(crate) struct HeaderReader {
    file: Arc<File>,
    segment: Arc<SegmentFiles>,
    position: u64,
    end: u64,
    /// The lowest valid base offset for the next batch.
    next_offset: Offset,
    window: [u8; HEADER_WINDOW_BYTES],
    window_position: u64,
    window_size: usize,
}

impl HeaderReader {
    /// Opens the segment's data file. `position` must be a batch boundary.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub(crate) fn new(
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

    /// Returns the next header with its position, or `None` at the end.
    ///
    /// # Errors
    /// [`DiskError`] on an I/O error, or if the header, its length or its offsets are invalid.
    pub(crate) fn next(&mut self) -> Result<Option<(u32, BatchHeader)>, DiskError> {
        if self.position >= self.end {
            return Ok(None);
        }
        let position = self.position;
        let is_buffered = position >= self.window_position
            && position + HEADER_BYTES as u64 <= self.window_position + self.window_size as u64;
        if !is_buffered {
            let read_size = (self.end - position).min(HEADER_WINDOW_BYTES as u64) as usize;
            let mut read = self.file.read_at(&mut self.window[..read_size], position);
            let header_size = read_size.min(HEADER_BYTES);
            if read_size > header_size && read.as_ref().is_err_and(is_unreadable) {
                read = self.file.read_at(&mut self.window[..header_size], position);
            }
            let range = position..position + header_size as u64;
            self.window_size =
                read.map_err(|error| self.segment.read_failure(&self.file, range, error))?;
            self.window_position = position;
        }
        let from = (position - self.window_position) as usize;
        let header = BatchHeader::parse(&self.window[from..self.window_size]).map_err(|error| {
            self.corruption(&format!("invalid header at byte {position}: {error}"))
        })?;
        self.position = position + header.size_bytes() as u64;
        if self.position > self.end {
            return Err(
                self.corruption(&format!("the batch at byte {position} extends past the segment"))
            );
        }
        let in_order = header.base_offset >= self.next_offset && header.last_offset_delta >= 0;
        if !in_order || header.last_offset() - self.segment.base_offset > i64::from(i32::MAX) {
            let (base, last) = (header.base_offset, header.last_offset());
            let reason = format!("the batch at byte {position} has the offsets {base} to {last}");
            return Err(self.corruption(&reason));
        }
        self.next_offset = header.next_offset();
        Ok(Some((position as u32, header)))
    }

    fn path(&self) -> PathBuf {
        self.segment.path(FileKind::Log)
    }

    fn corruption(&self, reason: &str) -> DiskError {
        DiskError::corrupt(&self.path(), reason)
    }
}

/// Visits a segment's batch headers. Corruption ends the iteration; it is logged and returned as
/// `Ok(Some(_))`.
pub(crate) fn for_each_header(
    file: &Arc<SegmentFiles>,
    size_bytes: u32,
    mut visit: impl FnMut(u32, &BatchHeader) -> Result<(), DiskError>,
) -> Result<Option<DiskError>, DiskError> {
    let mut headers = HeaderReader::new(file, 0, size_bytes)?;
    loop {
        let result = match headers.next() {
            Ok(Some((position, header))) => visit(position, &header),
            Ok(None) => return Ok(None),
            Err(error) => Err(error),
        };
        match result {
            Ok(()) => {}
            Err(error) if error.is_corruption() => {
                file.report_corruption(&error);
                return Ok(Some(error));
            }
            Err(error) => return Err(error),
        }
    }
}

/// A sliding window over a file, which bounds memory use regardless of batch size.
pub(crate) struct FileWindow<'a> {
    file: &'a File,
    bytes: Vec<u8>,
    /// The file position of `bytes`.
    position: u64,
    is_uncached: bool,
}

impl<'a> FileWindow<'a> {
    pub(crate) fn new(file: &'a File) -> Self {
        Self { file, bytes: Vec::new(), position: 0, is_uncached: false }
    }

    /// For a file from `Files::open_uncached`.
    pub(crate) fn uncached(file: &'a File) -> Self {
        Self { is_uncached: true, ..Self::new(file) }
    }

    /// Returns a prefix of `position..end` that has at least `min_bytes`, or all of it if shorter.
    pub(crate) fn get(&mut self, position: u64, min_bytes: usize, end: u64) -> io::Result<&[u8]> {
        let remaining = end.saturating_sub(position);
        let min_bytes = remaining.min(min_bytes as u64);
        let buffered = self.position..self.position + self.bytes.len() as u64;
        if position < buffered.start || position + min_bytes > buffered.end {
            let count = remaining.min(FILE_WINDOW_BYTES as u64);
            // A bad block further on must not fail this read.
            let needed = (position + min_bytes).next_multiple_of(BLOCK_BYTES) - position;
            match self.fill(position, count) {
                Err(error) if needed < count && is_unreadable(&error) => {
                    self.fill(position, needed)?
                }
                result => result?,
            }
            if (self.bytes.len() as u64) < min_bytes {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        let bytes = &self.bytes[(position - self.position) as usize..];
        Ok(&bytes[..bytes.len().min(remaining as usize)])
    }

    fn fill(&mut self, position: u64, count: u64) -> io::Result<()> {
        self.bytes.clear();
        self.position = position;
        match self.is_uncached {
            true => self.file.read_uncached(position, count as usize).map(|it| self.bytes = it),
            false => self.file.read_append(&mut self.bytes, position, count as usize),
        }
    }

    /// The blocks that a failed read has needed.
    pub(crate) fn failed_range(&self) -> Range<u64> {
        self.position..(self.position + HEADER_BYTES as u64).next_multiple_of(BLOCK_BYTES)
    }

    /// Computes the CRC of the batch that occupies the byte range `batch`.
    pub(crate) fn batch_crc(&mut self, batch: Range<u64>) -> io::Result<u32> {
        let first = self.get(batch.start, HEADER_BYTES, batch.end)?;
        let mut crc = compute_crc(first);
        let mut position = batch.start + first.len() as u64;
        while position < batch.end {
            let next = self.get(position, 1, batch.end)?;
            crc = crc32c::crc32c_append(crc, next);
            position += next.len() as u64;
        }
        Ok(crc)
    }
}

/// A batch returned by [`RecoveryReader`].
pub(crate) struct ValidBatch<'a> {
    pub header: BatchHeader,
    pub bytes: &'a [u8],
}

/// What [`RecoveryReader::skip_corruption`] has passed over.
pub(crate) struct SkippedBytes {
    pub size_bytes: u32,
    /// The offset of the intact batch that follows.
    pub next_offset: Offset,
    /// Present if the bytes are one batch. Any of its fields but the length may be wrong.
    pub header: Option<BatchHeader>,
}

/// Reads complete batches with valid CRCs from the start of a segment. Anything else ends the
/// iteration without an error.
pub(crate) struct RecoveryReader {
    file: Arc<File>,
    segment: Arc<SegmentFiles>,
    dir: Arc<LogDirContext>,
    buffer: Vec<u8>,
    buffer_position: u64,
    position: u64,
    size_bytes: u64,
    /// The next batch's expected base offset, or its lower bound where gaps are allowed.
    next_offset: Offset,
    contiguous_from: Option<Offset>,
    base_offset: Offset,
    has_met_bad_block: bool,
}

impl RecoveryReader {
    /// The first batch must start at or above `next_offset`. An offset gap past `contiguous_from`
    /// ends the iteration, because later writes reached the disk while earlier ones did not. With
    /// `None`, all gaps are attributed to compaction.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub(crate) fn new(
        dir: &Arc<LogDirContext>,
        segment: &Arc<SegmentFiles>,
        next_offset: Offset,
        contiguous_from: Option<Offset>,
    ) -> Result<Self, DiskError> {
        let file = segment.open_log()?;
        let path = segment.path(FileKind::Log);
        let size_bytes = file.size_bytes().context("stat", &path)?;
        Ok(Self {
            file,
            segment: segment.clone(),
            dir: dir.clone(),
            buffer: Vec::new(),
            buffer_position: 0,
            position: 0,
            size_bytes,
            next_offset: next_offset.max(segment.base_offset),
            contiguous_from,
            base_offset: segment.base_offset,
            has_met_bad_block: false,
        })
    }

    /// Leaves out the bytes before the batch at `position`, if the file has them.
    pub(crate) fn starting_at(mut self, position: u32) -> Self {
        self.position = u64::from(position).min(self.size_bytes);
        self.buffer_position = self.position;
        self
    }

    /// The file has zeros in its place then.
    pub(crate) fn has_met_bad_block(&self) -> bool {
        self.has_met_bad_block
    }

    pub(crate) fn file_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// Returns the next valid batch.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub(crate) fn next(&mut self) -> Result<Option<ValidBatch<'_>>, DiskError> {
        let position = self.position;
        let Some(header) = self.peek_header()? else { return Ok(None) };
        let limit = self.base_offset + i64::from(i32::MAX);
        // Compaction leaves gaps only in the part of the log that was durable.
        let must_be_contiguous = self.contiguous_from.is_some_and(|from| header.base_offset > from);
        let is_plausible = header.base_offset >= self.next_offset
            && (header.base_offset == self.next_offset || !must_be_contiguous)
            && header.last_offset_delta >= 0
            && header.last_offset() <= limit
            && position + header.size_bytes() as u64 <= i32::MAX as u64;
        if !is_plausible {
            return Ok(None);
        }
        let batch = self.peek(header.size_bytes())?;
        if batch.is_none_or(|bytes| compute_crc(bytes) != header.crc) {
            return Ok(None);
        }
        self.position = position + header.size_bytes() as u64;
        self.next_offset = header.next_offset();
        let from = (position - self.buffer_position) as usize;
        let bytes = &self.buffer[from..from + header.size_bytes()];
        Ok(Some(ValidBatch { header, bytes }))
    }

    /// Call this where [`Self::next`] has found no batch. Moves on to the next intact one and returns what
    /// lay between, or else stays. Only a batch up to `offset_max` is searched for.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub(crate) fn skip_corruption(
        &mut self,
        offset_max: Offset,
    ) -> Result<Option<SkippedBytes>, DiskError> {
        let (start, first_offset) = (self.position, self.next_offset);
        let header = self.peek_header()?;
        if let Some(bad) = header {
            // Both fields give the number of offsets, and one may be the bad one.
            let counts = [i64::from(bad.last_offset_delta) + 1, bad.records_count.into()];
            let offset_max = offset_max.max(first_offset.saturating_add(counts[0].min(counts[1])));
            if self.resume_at(start + bad.size_bytes() as u64, first_offset + 1..=offset_max)? {
                return Ok(Some(self.skipped_from(start, header)));
            }
        }
        for position in start + 1..self.size_bytes {
            if self.resume_at(position, first_offset + 1..=offset_max)? && self.is_continued()? {
                return Ok(Some(self.skipped_from(start, None)));
            }
        }
        self.seek(start);
        self.next_offset = first_offset;
        Ok(None)
    }

    fn skipped_from(&self, start: u64, header: Option<BatchHeader>) -> SkippedBytes {
        SkippedBytes {
            size_bytes: (self.position - start) as u32,
            next_offset: self.next_offset,
            header,
        }
    }

    /// Returns whether an intact batch with one of the `offsets` is at `position`, and so comes next.
    fn resume_at(
        &mut self,
        position: u64,
        offsets: RangeInclusive<Offset>,
    ) -> Result<bool, DiskError> {
        self.seek(position);
        let base_offset = self.peek(size_of::<Offset>())?.map(|mut bytes| bytes.get_i64());
        let Some(base_offset) = base_offset.filter(|it| offsets.contains(it)) else {
            return Ok(false);
        };
        self.next_offset = base_offset;
        let is_intact = self.next()?.is_some();
        self.seek(position);
        self.next_offset = base_offset;
        Ok(is_intact)
    }

    /// Whether the file or a later batch goes on from the next one. A record's value may be a batch too,
    /// but then the rest of that record follows.
    fn is_continued(&mut self) -> Result<bool, DiskError> {
        let position = self.position;
        let Some(header) = self.peek_header()? else { return Ok(false) };
        self.seek(position + header.size_bytes() as u64);
        let is_last = self.position == self.size_bytes;
        let is_continued =
            self.peek_header()?.is_some_and(|it| it.base_offset >= header.next_offset());
        self.seek(position);
        Ok(is_last || is_continued)
    }

    fn peek_header(&mut self) -> Result<Option<BatchHeader>, DiskError> {
        Ok(self.peek(HEADER_BYTES)?.and_then(|bytes| BatchHeader::parse(bytes).ok()))
    }

    fn seek(&mut self, position: u64) {
        self.position = position.min(self.size_bytes);
        if self.position < self.buffer_position {
            self.buffer.clear();
            self.buffer_position = self.position;
        }
    }

    fn fill(&mut self, size_bytes: u64) -> Result<(), DiskError> {
        self.buffer.clear();
        let read = self.file.read_append(&mut self.buffer, self.position, size_bytes as usize);
        let range = self.position..self.position + size_bytes;
        read.map_err(|error| self.segment.read_failure(&self.file, range, error))
    }

    /// Returns `count` bytes at the current position, or `None` if the file ends first.
    fn peek(&mut self, count: usize) -> Result<Option<&[u8]>, DiskError> {
        if self.size_bytes - self.position < count as u64 {
            return Ok(None);
        }
        let from = (self.position - self.buffer_position) as usize;
        if self.buffer.len() < from + count {
            let read_size = (self.size_bytes - self.position).min(SCAN_BYTES.max(count) as u64);
            match self.fill(read_size) {
                Err(error) if error.is_corruption() => {
                    self.segment.blank_bad_blocks(&self.dir)?;
                    self.has_met_bad_block = true;
                    self.file = self.segment.open_log()?;
                    self.fill(read_size)?;
                }
                result => result?,
            }
            self.buffer_position = self.position;
        }
        let from = (self.position - self.buffer_position) as usize;
        Ok(Some(&self.buffer[from..from + count]))
    }
}

/// Reads the batch at `position` and verifies its CRC.
///
/// # Errors
/// [`DiskError`] on an I/O error or a wrong CRC.
pub(crate) fn read_batch(
    segment: &Arc<SegmentFiles>,
    position: u32,
    header: &BatchHeader,
) -> Result<Bytes, DiskError> {
    let mut bytes = Vec::new();
    let (file, from) = (segment.open_log()?, u64::from(position));
    let read = file.read_append(&mut bytes, from, header.size_bytes());
    read.map_err(|error| {
        segment.read_failure(&file, from..from + header.size_bytes() as u64, error)
    })?;
    if compute_crc(&bytes) != header.crc {
        return Err(segment.mark_corrupt(format!("the batch at byte {position}: the CRC is wrong")));
    }
    Ok(Bytes::from(bytes))
}

/// A batch header and its position in the data file.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PositionedHeader {
    pub position: u32,
    pub header: BatchHeader,
}

impl PositionedHeader {
    pub(crate) fn location(&self) -> BatchLocation {
        let base_offset = self.header.base_offset;
        let size_bytes = self.header.size_bytes();
        BatchLocation { position: self.position, base_offset, size_bytes }
    }
}

/// The position and size of a batch in the data file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BatchLocation {
    pub position: u32,
    pub base_offset: Offset,
    pub size_bytes: usize,
}

/// Finds the first batch in `position..end` whose last offset is ≥ `offset`. If `position` came
/// from a corrupt index and is not a batch at or before `offset`, the search restarts at 0.
///
/// # Errors
/// [`DiskError`] if a file operation fails.
pub(crate) fn find_batch(
    file: &Arc<SegmentFiles>,
    position: u32,
    end: u32,
    offset: Offset,
) -> Result<Option<PositionedHeader>, DiskError> {
    let mut headers = HeaderReader::new(file, position, end)?;
    let mut next = headers.next();
    let is_misled = match &next {
        // A valid index entry never points to the end of the segment.
        Ok(first) => first.is_none_or(|(_, header)| header.base_offset > offset),
        Err(error) => error.is_corruption(),
    };
    if position > 0 && is_misled {
        file.report_corrupt_index(FileKind::OffsetIndex);
        return find_batch(file, 0, end, offset);
    }
    while next.as_ref().is_ok_and(|it| it.is_some_and(|(_, header)| header.last_offset() < offset))
    {
        next = headers.next();
    }
    if let Err(error) = &next
        && error.is_corruption()
    {
        file.report_corruption(error);
    }
    Ok(next?.map(|(position, header)| PositionedHeader { position, header }))
}
