//! Putting the segments that compaction and repair have made into a log. Their files are in place.

use std::ops::Range;
use std::sync::Arc;

use super::log::Log;
use crate::formats::partition_metadata::History;
use crate::segments::sealed_segment::SealedSegment;
use ottla_base::common::Offset;

impl Log {
    /// Replaces the sealed segments at `indexes` with others that span the same offsets.
    pub(crate) fn splice_sealed(&mut self, indexes: Range<usize>, segments: &[Arc<SealedSegment>]) {
        Arc::make_mut(&mut self.sealed).splice(indexes, segments.iter().cloned());
        self.durability.note_dir_change();
        self.assert_invariants();
    }

    /// Starts the log with `placeholder`, which stands for its lost records from the offset `from` on.
    pub(crate) fn cover_lost_start(&mut self, from: Offset, placeholder: Arc<SealedSegment>) {
        self.findings.lost_start = None;
        self.set_start_offset(self.start_offset.min(from));
        self.splice_sealed(0..0, &[placeholder]);
    }

    /// Lets the log begin with the segments that it still has.
    pub(crate) fn give_up_lost_start(&mut self) {
        self.findings.lost_start = None;
        self.epochs.truncate_from_start(self.start_offset);
        // No later startup finds the loss again, here or on a copy, since nothing could repair it.
        let (end_offset, newest_ms) = (self.first_base_offset(), History::UNKNOWN_MS);
        self.set_history(self.history().map(|it| History { end_offset, newest_ms, ..it }));
    }
}
