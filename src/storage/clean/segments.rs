//! The cleaner's I/O: reading sealed segments and writing their replacement.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;

use super::filter::{BatchRetention, FilteredBatch};
use super::view::CleanView;
use crate::error::{DiskError, IoContext};
use crate::formats::file_names::{CLEANED_SUFFIX, FileKind};
use crate::formats::txn_index::AbortedTxn;
use crate::segments::sealed_segment::SealedSegment;
use crate::segments::segment::{ActiveSegment, SEGMENT_BYTES_MAX};
use crate::segments::segment_files::SegmentFiles;
use crate::writing::log::LogDirContext;
use ottla_base::common::Offset;
use ottla_base::env::{File, Files, OpenMode, is_unreadable};
use ottla_protocol::batch::{BatchError, BatchHeader, HEADER_BYTES, compute_crc};

/// Reads the batches of a sealed segment and verifies their CRCs, and their offsets, which those do not cover.
pub(crate) struct CleanerReader {
    segment: Arc<SegmentFiles>,
    file: Arc<File>,
    is_uncached: bool,
    size_bytes: u64,
    chunk_bytes: usize,
    /// The read-ahead bytes, which start at `position`.
    buffer: Bytes,
    position: u64,
    /// The offsets that the remaining batches may have.
    offsets: Range<Offset>,
    /// The bytes read since the last call of [`CleanerReader::take_read_bytes`].
    read_bytes: u64,
}

impl CleanerReader {
    pub(crate) fn new(
        segment: &Arc<SealedSegment>,
        position: u32,
        chunk_bytes: usize,
    ) -> Result<Self, DiskError> {
        Ok(Self {
            segment: segment.file.clone(),
            file: segment.file.open_log()?,
            is_uncached: false,
            size_bytes: u64::from(segment.size_bytes),
            chunk_bytes,
            buffer: Bytes::new(),
            position: u64::from(position),
            offsets: 0..segment.next_base_offset,
            read_bytes: 0,
        })
    }

    /// Makes the reader stop at byte `end`, a batch boundary after which a block may be bad. It reads
    /// past the page cache, where a bad block can fail its neighbours too.
    pub(crate) fn before_damage(self, dir: &LogDirContext, end: u32) -> Result<Self, DiskError> {
        let path = self.segment.path(FileKind::Log);
        let file = dir.fd_cache.open_with_eviction(|| dir.files.open_uncached(&path));
        let file = Arc::new(file.context("open", &path)?);
        Ok(Self { file, is_uncached: true, size_bytes: end.into(), ..self })
    }

    /// Returns the next batch, or `None` at the end of the segment.
    ///
    /// # Errors
    /// [`DiskError`] on an I/O error or a corrupt batch.
    pub(crate) fn next(&mut self) -> Result<Option<(BatchHeader, Bytes)>, DiskError> {
        if self.position >= self.size_bytes {
            return Ok(None);
        }
        let position = self.position;
        self.fill(HEADER_BYTES)?;
        let header = BatchHeader::parse(&self.buffer).map_err(|error| {
            self.corruption_at(position, format!("invalid batch header: {error}"))
        })?;
        let size_bytes = header.size_bytes();
        if position + size_bytes as u64 > self.size_bytes {
            return Err(
                self.corruption_at(position, "the batch extends past the segment".to_owned())
            );
        }
        self.fill(size_bytes)?;
        if self.buffer.len() < size_bytes {
            return Err(self.corruption_at(position, "the file ends inside the batch".to_owned()));
        }
        let bytes = self.buffer.split_to(size_bytes);
        self.position += size_bytes as u64;
        if compute_crc(&bytes) != header.crc {
            return Err(self.corruption_at(position, "the batch's checksum is wrong".to_owned()));
        }
        let relative_offset = header.last_offset() - self.segment.base_offset;
        if !(0..=i64::from(i32::MAX)).contains(&relative_offset) || header.last_offset_delta < 0 {
            return Err(self.corruption_at(position, "offsets outside the segment".to_owned()));
        }
        if header.base_offset < self.offsets.start || header.last_offset() >= self.offsets.end {
            let reason = format!("offset {} is out of order", header.base_offset);
            return Err(self.corruption_at(position, reason));
        }
        self.offsets.start = header.next_offset();
        Ok(Some((header, bytes)))
    }

    /// Ensures that the buffer holds `count` bytes, or the rest of the segment if that is less.
    fn fill(&mut self, count: usize) -> Result<(), DiskError> {
        let remaining_bytes = (self.size_bytes - self.position) as usize;
        if self.buffer.len() >= count.min(remaining_bytes) {
            return Ok(());
        }
        let read_size = remaining_bytes.min(self.chunk_bytes.max(count));
        let mut bytes = Vec::new();
        let read = match self.is_uncached {
            true => self.file.read_uncached(self.position, read_size).map(|it| bytes = it),
            false => self.file.read_append(&mut bytes, self.position, read_size),
        };
        let range = self.position..self.position + read_size as u64;
        read.map_err(|error| match self.is_uncached && is_unreadable(&error) {
            // The repair's next check decides whether the block is bad.
            true => self.corruption_at(self.position, error.to_string()),
            false => self.segment.read_failure(&self.file, range, error),
        })?;
        self.read_bytes += bytes.len() as u64;
        self.buffer = Bytes::from(bytes);
        Ok(())
    }

    pub(super) fn take_read_bytes(&mut self) -> u64 {
        std::mem::take(&mut self.read_bytes)
    }

    /// Builds the error for a decoding failure in the batch that was returned last.
    pub(super) fn corrupt_batch_error(
        &self,
        header: &BatchHeader,
        error: &BatchError,
    ) -> DiskError {
        self.corruption_at(self.position - header.size_bytes() as u64, error.to_string())
    }

    fn corruption_at(&self, position: u64, reason: String) -> DiskError {
        self.segment.mark_corrupt(format!("byte {position}: {reason}"))
    }
}

/// The compacted or repaired replacement for one or more adjacent segments.
pub struct CleanedSegment {
    files: Files,
    sources: Vec<Arc<SealedSegment>>,
    segment: ActiveSegment,
    /// Batches that are already indexed but not yet written to the file.
    write_buffer: Vec<u8>,
    written_bytes: u32,
    /// The offset after the last tombstone or marker that it lacks because that has expired, or 0.
    pub purged_below: Offset,
    /// What it lacks has given way to records and markers below this offset.
    pub(super) compacted_until: Offset,
    /// That of the log when the work began.
    pub(super) truncation_count: u32,
    /// Its swap could be neither finished nor undone, so the next startup needs its files.
    pub(super) is_half_swapped: AtomicBool,
}

impl CleanedSegment {
    /// Creates an empty replacement for `sources`, with `.cleaned` file names.
    pub(crate) fn create(
        view: &CleanView,
        sources: &[Arc<SealedSegment>],
        now_ms: i64,
    ) -> Result<Self, DiskError> {
        let (files, cache) = (view.dir.files.clone(), &view.dir.fd_cache);
        let base_offset = sources.first().map_or(0, |segment| segment.base_offset());
        let file = SegmentFiles::new(&files, &view.location, base_offset, cache, CLEANED_SUFFIX);
        // An earlier pass that failed may have left files under these names.
        file.remove()?;
        let path = file.path(FileKind::Log);
        files.open(&path, OpenMode::CreateNew).context("create", &path)?;
        let segment = ActiveSegment::empty(file, now_ms, 0);
        Ok(Self {
            files,
            sources: sources.to_vec(),
            segment,
            write_buffer: Vec::new(),
            written_bytes: 0,
            purged_below: 0,
            compacted_until: 0,
            truncation_count: view.truncation_count,
            is_half_swapped: AtomicBool::new(false),
        })
    }

    /// The segments that this one replaces; never empty.
    pub(crate) fn sources(&self) -> &[Arc<SealedSegment>] {
        &self.sources
    }

    pub(crate) fn file(&self) -> &Arc<SegmentFiles> {
        &self.segment.file
    }

    pub(crate) fn size_bytes(&self) -> u32 {
        self.segment.size_bytes
    }

    pub(crate) fn set_aborted_txns(&mut self, aborted: Vec<AbortedTxn>) {
        self.segment.aborted_txns = Arc::new(aborted);
    }

    pub(crate) fn to_sealed(&self) -> SealedSegment {
        let next = self.sources.last().map_or(0, |segment| segment.next_base_offset);
        SealedSegment::new(self.segment.file.clone(), self.segment.size_bytes, next)
            .with_max_timestamp(self.segment.max_timestamp)
    }

    /// Appends the retained part of a batch.
    pub(super) fn push(
        &mut self,
        filtered: FilteredBatch,
        header: &BatchHeader,
        bytes: &Bytes,
        interval_bytes: u32,
    ) -> Result<(), DiskError> {
        self.segment.index_aborted_txn(filtered.aborted_txn);
        match filtered.retention {
            BatchRetention::Discard => Ok(()),
            BatchRetention::Unchanged => self.append(header, bytes, interval_bytes),
            BatchRetention::Rewritten(header, bytes) => {
                self.append(&header, &bytes, interval_bytes)
            }
        }
    }

    pub(crate) fn append(
        &mut self,
        header: &BatchHeader,
        bytes: &[u8],
        interval_bytes: u32,
    ) -> Result<(), DiskError> {
        let relative_offset = header.last_offset() - self.segment.base_offset();
        let size_bytes = u64::from(self.segment.size_bytes) + bytes.len() as u64;
        if relative_offset > i64::from(i32::MAX) || size_bytes > SEGMENT_BYTES_MAX {
            let path = self.segment.file.path(FileKind::Log);
            return Err(DiskError::corrupt(&path, "the cleaned data exceeds one segment"));
        }
        self.write_buffer.extend_from_slice(bytes);
        self.segment.index_batch(header, interval_bytes);
        Ok(())
    }

    /// Writes the buffer if it exceeds `threshold_bytes`. Returns the number of bytes written.
    pub(crate) fn write_if_above(&mut self, threshold_bytes: usize) -> Result<u64, DiskError> {
        let count = self.write_buffer.len();
        if count <= threshold_bytes {
            return Ok(0);
        }
        let file = self.segment.file.open_log()?;
        let written = file.write_all_at(&[&self.write_buffer], u64::from(self.written_bytes));
        written.context("append to", &self.segment.file.path(FileKind::Log))?;
        self.written_bytes += count as u32;
        self.write_buffer.clear();
        Ok(count as u64)
    }

    /// Completes the indexes and syncs all of the segment's files.
    pub(crate) fn finish(&mut self) -> Result<(), DiskError> {
        ottla_base::invariant!(
            self.written_bytes == self.segment.size_bytes,
            "the write buffer is empty"
        );
        self.segment.seal_indexes(&self.files)?;
        self.keep_arrival_time()?;
        let file = &self.segment.file;
        let mut plan = file.new_flush_plan();
        plan.segments.push(file.clone());
        plan.files.extend(file.index_file_names());
        plan.run(&self.files)
    }

    /// Retention may count from a file's time, so each pass would otherwise start it anew.
    fn keep_arrival_time(&self) -> Result<(), DiskError> {
        // A repair may replace a file that is gone.
        let time_of =
            |it: &Arc<SealedSegment>| self.files.modified_ms(&it.file.path(FileKind::Log)).ok()?;
        let Some(time_ms) = self.sources.iter().filter_map(time_of).max() else { return Ok(()) };
        let path = self.segment.file.path(FileKind::Log);
        self.files.set_modified_ms(&path, time_ms).context("set the time of", &path)
    }

    /// Makes the renames of a swap durable. This must precede any further rename or removal.
    pub(crate) fn sync_dir(&self) -> Result<(), DiskError> {
        let path = self.segment.file.path(FileKind::Log);
        let dir = path.parent().unwrap_or(&path);
        self.files.sync_dir(dir).context("sync", dir)
    }

    /// Removes the segment's files, unless it has been swapped into the log, wholly or in part.
    pub(crate) fn discard(&self) -> Result<(), DiskError> {
        let is_needed = self.file().is_in_log() || self.is_half_swapped.load(Ordering::Relaxed);
        if is_needed { Ok(()) } else { self.segment.file.remove() }
    }
}
