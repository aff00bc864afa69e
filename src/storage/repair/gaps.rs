//! What an offset gap means, and the search for gaps between segments.
//!
//! Only compaction leaves gaps, here or on the leader that a log was copied from. A new log's
//! `partition.metadata` says that it was never compacted, until just before its first gap is made.

use std::ops::Range;
use std::sync::Arc;

use crate::error::{DiskError, unless_corrupt};
use crate::formats::file_names::FileKind;
use crate::segments::sealed_segment::SealedSegment;
use crate::segments::segment_files::SegmentFiles;
use crate::writing::log::Log;
use ottla_base::common::Offset;

/// What it means if a log has no batch for some of its offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum GapMeaning {
    /// The log is on record as never compacted.
    Damage,
    /// The topic is not compacted now, but may have been.
    Unknown,
    Compaction,
}

impl GapMeaning {
    /// Logs a gap in `file`, unless compaction explains it.
    ///
    /// # Errors
    /// Corruption if the gap is damage. The segment is then marked.
    #[cold]
    pub(crate) fn judge(self, file: &SegmentFiles, gap: Range<Offset>) -> Result<(), DiskError> {
        match self {
            Self::Compaction => {}
            Self::Unknown => file.report_gap(gap),
            Self::Damage => {
                let reason = format!("the offsets {} to {} are missing", gap.start, gap.end - 1);
                let error = DiskError::corrupt(&file.path(FileKind::Log), reason);
                file.report_corruption(&error);
                return Err(error);
            }
        }
        Ok(())
    }
}

impl Log {
    pub(crate) fn gap_meaning(&self) -> GapMeaning {
        match self.is_never_compacted() {
            true => GapMeaning::Damage,
            false if self.config().compacted => GapMeaning::Compaction,
            false => GapMeaning::Unknown,
        }
    }

    /// The first corrupt segment of a log without legitimate gaps. Once the log has such a gap, what
    /// that segment lacks would pass for one too.
    pub fn segment_to_repair_before_gaps(&self) -> Option<Offset> {
        if self.is_never_compacted() { self.corrupt_segments().first().copied() } else { None }
    }

    /// Call this before a copied gap is appended. A source that has gaps cannot patch a log that has none.
    ///
    /// # Errors
    /// Corruption if the log has to be fetched again from an earlier segment. It is then marked as damaged.
    pub(crate) fn check_before_gap(&mut self) -> Result<(), DiskError> {
        let Some(offset) = self.segment_to_repair_before_gaps() else { return Ok(()) };
        if self.damaged_from().is_some_and(|from| from <= offset) {
            return Ok(());
        }
        self.set_damaged_from(Some(offset));
        let reason =
            format!("the segment {offset} is corrupt, and its source has been compacted since");
        Err(DiskError::corrupt(&self.location().dir(), reason))
    }

    /// Deals with first segments that the startup found removed. If other replicas may have them, an
    /// empty segment stands for them, so that the log start does not move here or on any follower.
    /// Returns its offset if no gap will show the loss. A sole replica begins with what it has.
    pub fn settle_lost_start(&mut self, has_other_replicas: bool, now_ms: i64) -> Option<Offset> {
        let (from, to) = (self.lost_start()?, self.first_base_offset());
        tracing::warn!(dir = %self.location().dir().display(), from, to, "the first segments of a log are gone");
        let empty = has_other_replicas.then(|| self.create_empty_segment(from..to, now_ms));
        let Some(Ok(empty)) = empty else {
            self.give_up_lost_start();
            return has_other_replicas.then_some(from);
        };
        self.cover_lost_start(empty);
        (!self.is_never_compacted()).then_some(from)
    }

    /// Creates a sealed segment that lacks all of `offsets`.
    pub(super) fn create_empty_segment(
        &mut self,
        offsets: Range<Offset>,
        now_ms: i64,
    ) -> Result<Arc<SealedSegment>, DiskError> {
        let mut empty = self.create_segment(offsets.start, now_ms)?;
        empty.seal_indexes(&self.dir().files).inspect_err(|_| drop(empty.file.remove()))?;
        Ok(Arc::new(SealedSegment::new(empty.file, 0, offsets.end)))
    }

    /// Looks at the ends of the sealed segments, which takes a few KiB of each. If a gap is damage,
    /// those that end early are marked for a repair, and no read passes over what they lack.
    /// Otherwise this returns the base offset of the first one that has lost its end.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub fn find_cut_segment(&self) -> Result<Option<Offset>, DiskError> {
        let meaning = self.gap_meaning();
        for segment in self.sealed().iter() {
            let is_cut = meaning != GapMeaning::Damage
                && unless_corrupt(segment.is_cut_short())? == Some(true);
            if !is_cut && meaning != GapMeaning::Compaction {
                self.has_damaging_gap_after(segment);
            }
            segment.file.close();
            if is_cut {
                return Ok(Some(segment.base_offset()));
            }
        }
        Ok(None)
    }

    /// Marks the whole segments that a gap follows, and returns the number of gaps.
    pub(crate) fn mark_removed_segments(&self) -> usize {
        let precedes_gap = |segment: &&Arc<SealedSegment>| {
            let is_marked = self.has_damaging_gap_after(segment);
            let precedes_gap = is_marked && !segment.is_cut_short().unwrap_or(true);
            segment.file.close();
            precedes_gap
        };
        self.sealed().iter().filter(precedes_gap).count() + usize::from(self.lost_start().is_some())
    }

    fn has_damaging_gap_after(&self, segment: &SealedSegment) -> bool {
        let next = segment.next_base_offset;
        let Ok(end_offset) = segment.end_offset() else { return false };
        let gap = end_offset.max(self.start_offset())..next;
        !gap.is_empty() && self.gap_meaning().judge(&segment.file, gap).is_err()
    }
}
