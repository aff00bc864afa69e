//! A snapshot of a log's segments, which readers use without the partition lock.

use std::sync::Arc;

use crate::error::DiskError;
use crate::repair::gaps::GapMeaning;
use crate::segments::sealed_segment::SealedSegment;
use crate::segments::segment::ActiveSegment;
use crate::segments::segment_files::SegmentFiles;
use crate::writing::log::Log;
use ottla_base::common::{LeaderEpoch, Offset};
use ottla_base::env::SliceSource;

/// The segments of a log at one point in time.
#[derive(Clone)]
pub(crate) struct LogView {
    sealed: Arc<Vec<Arc<SealedSegment>>>,
    active: Arc<SegmentFiles>,
    active_bytes: u32,
    end_offset: Offset,
    /// See [`Log::verified_from`].
    pub verified_from: Offset,
    pub gap_meaning: GapMeaning,
    /// See [`ReadPlan::with_epoch_max`](super::read::ReadPlan::with_epoch_max).
    pub epoch_max: LeaderEpoch,
    /// See [`Log::truncation_count`].
    pub truncation_count: u32,
}

/// One segment of a [`LogView`].
#[derive(Clone, Copy)]
pub(crate) struct SegmentView<'a> {
    pub file: &'a Arc<SegmentFiles>,
    pub size_bytes: u32,
    pub next_base_offset: Offset,
    /// `None` for the active segment, whose index files may be incomplete.
    pub sealed: Option<&'a Arc<SealedSegment>>,
}

impl LogView {
    pub fn new(log: &Log) -> Self {
        Self {
            sealed: log.sealed().clone(),
            active: log.active().file.clone(),
            active_bytes: log.active().size_bytes,
            end_offset: log.end_offset(),
            verified_from: log.verified_from(),
            gap_meaning: log.gap_meaning(),
            epoch_max: LeaderEpoch(i32::MAX),
            truncation_count: log.truncation_count(),
        }
    }

    /// The view of a downloaded chunk, whose checksum covers its batches and its gaps.
    pub fn of_chunk(chunk: &ActiveSegment, end_offset: Offset) -> Self {
        Self {
            sealed: Arc::default(),
            active: chunk.file.clone(),
            active_bytes: chunk.size_bytes,
            end_offset,
            verified_from: 0,
            gap_meaning: GapMeaning::Compaction,
            epoch_max: LeaderEpoch(i32::MAX),
            truncation_count: 0,
        }
    }

    /// See [`SegmentFiles::classify_read_error`].
    pub fn classify_read_error(&self, error: DiskError) -> DiskError {
        self.active.classify_read_error(self.truncation_count, error)
    }

    /// Runs `read` as a call of the log's disk.
    #[inline]
    pub fn read<T>(&self, read: impl FnOnce() -> Result<T, DiskError>) -> Result<T, DiskError> {
        self.active.disk().call(read).map_err(|error| self.classify_read_error(error))
    }

    pub fn segment_count(&self) -> usize {
        self.sealed.len() + 1
    }

    pub fn segment(&self, index: usize) -> SegmentView<'_> {
        match self.sealed.get(index) {
            Some(sealed) => SegmentView {
                file: &sealed.file,
                size_bytes: sealed.size_bytes,
                next_base_offset: sealed.next_base_offset,
                sealed: Some(sealed),
            },
            None => SegmentView {
                file: &self.active,
                size_bytes: self.active_bytes,
                next_base_offset: self.end_offset,
                sealed: None,
            },
        }
    }

    /// The total size of the segments after the one at `base_offset`.
    pub fn bytes_after(&self, base_offset: Offset) -> u64 {
        if base_offset == self.active.base_offset {
            return 0;
        }
        let sealed = self.sealed.iter().rev().take_while(|s| s.base_offset() > base_offset);
        sealed.map(|s| u64::from(s.size_bytes)).sum::<u64>() + u64::from(self.active_bytes)
    }

    /// The index of the last segment that starts at or below `offset`.
    pub fn segment_index(&self, offset: Offset) -> usize {
        if offset >= self.active.base_offset {
            return self.sealed.len();
        }
        self.sealed.partition_point(|s| s.base_offset() <= offset).saturating_sub(1)
    }
}
