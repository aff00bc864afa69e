//! What an offset gap means, and the empty segments that stand for lost ones.
//!
//! Only compaction leaves gaps, here or on the leader that a log was copied from. A new log's
//! `partition.metadata` says that it was never compacted, until just before its first gap is made.

use std::ops::Range;
use std::sync::Arc;

use crate::error::DiskError;
use crate::formats::segment_list::ListedSegment;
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
                return Err(file.mark_corrupt(reason));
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
        // The log may start at 5, inside a batch from 3 on, which has to fit into the segment.
        let base_offset = self.listed_base_for(from);
        let empty = has_other_replicas.then(|| self.create_empty_segment(base_offset..to, now_ms));
        let Some(Ok(empty)) = empty else {
            self.give_up_lost_start();
            return has_other_replicas.then_some(from);
        };
        self.cover_lost_start(from, empty);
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
        if self.is_never_compacted() {
            drop(GapMeaning::Damage.judge(&empty.file, offsets.clone()));
        }
        let empty = SealedSegment::new(empty.file, 0, offsets.end);
        // It should have at least a byte, so a startup before its repair finds the loss again.
        self.list_segment(ListedSegment { flushed_bytes: 1, ..empty.as_flushed() });
        Ok(Arc::new(empty))
    }
}
