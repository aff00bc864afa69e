//! The chunks of tiered storage: reading one from a log for its upload, and keeping a downloaded one
//! in a file that is read like a segment.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::aborted_txns::ActiveAbortedTxns;
use super::read::ReadPlan;
use super::timestamp_search::TimestampSearch;
use super::view::LogView;
use crate::directory::log_dir::LogDir;
use crate::error::{DiskError, IoContext};
use crate::formats::file_names::{FileKind, LogLocation};
use crate::formats::txn_index::AbortedTxn;
use crate::segments::batch_reader::HeaderReader;
use crate::segments::segment::{ActiveSegment, SEGMENT_BYTES_MAX};
use crate::segments::segment_files::SegmentFiles;
use crate::writing::log::LogDirContext;
use ottla_base::common::{CompactSort, Offset};
use ottla_base::env::{OpenMode, if_found};
use ottla_protocol::batch::{batches, compute_crc};

pub const REMOTE_CACHE_DIR_NAME: &str = ".ottla-remote-cache";
/// The indexes stay in memory, so they are sparser than a log's.
const INDEX_INTERVAL_BYTES: u32 = 32 << 10;

/// Whole batches of one segment, whose CRCs were just checked.
pub struct CheckedBatches {
    pub batches: Bytes,
    pub end_offset: Offset,
    pub aborted_txns: Vec<AbortedTxn>,
}

impl ReadPlan {
    /// Reads up to `max_bytes`, or one larger batch. The plan must be for committed records.
    ///
    /// # Errors
    /// [`DiskError`] on an I/O error, or if the first batch is corrupt.
    pub fn read_checked(&self, max_bytes: usize) -> Result<CheckedBatches, DiskError> {
        let slices = self.locate(max_bytes, true)?;
        let bytes = slices.read()?;
        let (mut size_bytes, mut end_offset) = (0, self.from);
        for (header, batch) in batches(&bytes).flatten() {
            // No CRC covers a batch's offset and epoch.
            let is_in_place = (size_bytes == 0 || header.base_offset >= end_offset)
                && (end_offset..self.until).contains(&header.last_offset())
                && header.leader_epoch <= self.view.epoch_max;
            if !is_in_place || compute_crc(&batch) != header.crc {
                break;
            }
            size_bytes += batch.len();
            end_offset = header.next_offset();
        }
        if let Some((index, _)) = slices.end.filter(|_| size_bytes == 0 && !bytes.is_empty()) {
            let file = self.view.segment(index).file;
            let error = file.mark_corrupt(format!("the batch at offset {end_offset} is corrupt"));
            return Err(self.view.classify_read_error(error));
        }
        let mut aborted_txns = self.aborted_txns(&slices)?;
        aborted_txns.retain(|txn| txn.first_offset < end_offset);
        Ok(CheckedBatches { batches: bytes.slice(..size_bytes), end_offset, aborted_txns })
    }
}

/// A downloaded chunk. It is never synced, and dropping it removes its file.
pub struct ChunkFile {
    dir: Arc<LogDirContext>,
    segment: ActiveSegment,
    written_bytes: u64,
    end_offset: Offset,
    stable_offset: Offset,
}

impl LogDir {
    pub fn clear_remote_cache(&self) -> Result<(), DiskError> {
        let dir = self.path().join(REMOTE_CACHE_DIR_NAME);
        if_found(self.context.files.remove_dir_all(&dir)).context("remove", &dir).map(drop)
    }

    /// How much may be written before what the bucket has should give way.
    pub fn bytes_until_crowded(&self) -> u64 {
        const MARGIN_BYTES_MAX: u64 = 1 << 30;
        self.context.files.disk_space(self.path()).map_or(u64::MAX, |space| {
            let margin_bytes = MARGIN_BYTES_MAX.min(space.total_bytes / 5);
            let free_bytes = self.context.files.free_bytes(self.path()).unwrap_or(u64::MAX);
            free_bytes
                .min(space.usable_bytes)
                .saturating_sub(margin_bytes)
                .saturating_sub(self.context.reserve.reserve_bytes)
        })
    }

    /// `base_offset` is that of the chunk's first batch.
    pub fn create_chunk_file(&self, base_offset: Offset) -> Result<ChunkFile, DiskError> {
        let LogDirContext { files, fd_cache, random, .. } = &*self.context;
        let dir = self.path().join(REMOTE_CACHE_DIR_NAME);
        let location = Arc::new(LogLocation::new(dir.clone()));
        // In a location that counts as deleted, a missing file does not fail the log directory.
        location.relocate(&dir, true, |dir| files.create_dir_all(dir).context("create", dir))?;
        let suffix = format!(".{:016x}", random.next_u64());
        let file = SegmentFiles::new(files, &location, base_offset, fd_cache, &suffix);
        let path = file.path(FileKind::Log);
        fd_cache
            .open_with_eviction(|| files.open(&path, OpenMode::Create))
            .context("create", &path)?;
        let segment = ActiveSegment::empty(file, 0, 0);
        Ok(ChunkFile {
            dir: self.context.clone(),
            segment,
            written_bytes: 0,
            end_offset: base_offset,
            stable_offset: base_offset,
        })
    }
}

impl ChunkFile {
    pub fn append(&mut self, bytes: &[u8]) -> Result<(), DiskError> {
        let path = self.segment.file.path(FileKind::Log);
        let file = self.segment.file.open_log()?;
        self.dir.reserve.charge_replicated(bytes.len(), || path.clone())?;
        file.write_all_at(&[bytes], self.written_bytes).context("write", &path)?;
        self.written_bytes += bytes.len() as u64;
        Ok(())
    }

    /// Makes the appended batches readable. `aborted_txns` has all that begin below `stable_offset`.
    pub fn index(
        &mut self,
        mut aborted_txns: Vec<AbortedTxn>,
        stable_offset: Offset,
    ) -> Result<(), DiskError> {
        self.stable_offset = stable_offset;
        let size_bytes = self.written_bytes.min(SEGMENT_BYTES_MAX) as u32;
        let mut headers = HeaderReader::new(&self.segment.file, 0, size_bytes)?;
        while let Some((_, header)) = headers.next()? {
            self.segment.index_batch(&header, INDEX_INTERVAL_BYTES);
            self.end_offset = header.next_offset();
        }
        aborted_txns.compact_sort_by_key(|txn| txn.last_offset);
        // With these, a lookup stops at the first transaction after which none can overlap.
        let mut later_start = Offset::MAX;
        for txn in aborted_txns.iter_mut().rev() {
            txn.last_stable_offset = later_start;
            later_start = later_start.min(txn.first_offset);
        }
        self.segment.aborted_txns = Arc::new(aborted_txns);
        Ok(())
    }

    pub fn end_offset(&self) -> Offset {
        self.end_offset
    }

    /// From where the chunk has transactions that were open when it was indexed.
    pub fn first_unstable_offset(&self) -> Option<Offset> {
        (self.stable_offset < self.end_offset).then_some(self.stable_offset)
    }

    /// Somebody may have emptied the file to free the disk, which only its sending would show.
    pub fn is_cut_short(&self) -> bool {
        let file = self.segment.file.open_log();
        file.is_ok_and(|it| it.size_bytes().is_ok_and(|size_bytes| size_bytes < self.written_bytes))
    }

    fn view(&self) -> LogView {
        LogView::of_chunk(&self.segment, self.end_offset)
    }

    /// See [`crate::Log::plan_read_committed`].
    pub fn plan_read(&self, offsets: Range<Offset>, max_bytes: usize) -> ReadPlan {
        let aborted = ActiveAbortedTxns::new(&self.segment, offsets.start, max_bytes);
        let mut plan = ReadPlan::new(self.view(), &self.segment, offsets);
        plan.active_aborted = Some(aborted);
        plan
    }

    pub fn plan_timestamp_search(&self, start_offset: Offset, timestamp: i64) -> TimestampSearch {
        TimestampSearch::new(self.view(), &self.segment, start_offset, timestamp)
    }
}

impl Drop for ChunkFile {
    fn drop(&mut self) {
        // The next startup removes what is left.
        let _ = self.dir.files.remove_file(&self.segment.file.path(FileKind::Log));
    }
}
