//! The parts of a log that the rest of the crate may read.

use std::sync::Arc;

use arc_swap::Guard;

use super::leader_epochs::LeaderEpochs;
use super::log::{Log, LogConfig, LogDirContext};
use crate::formats::file_names::LogLocation;
use crate::segments::sealed_segment::SealedSegment;
use crate::segments::segment::ActiveSegment;
use ottla_base::common::Offset;

impl Log {
    #[inline]
    pub(crate) fn dir(&self) -> &Arc<LogDirContext> {
        &self.dir
    }

    #[inline]
    pub(crate) fn location(&self) -> &Arc<LogLocation> {
        &self.location
    }

    #[inline]
    pub(crate) fn config(&self) -> Guard<Arc<LogConfig>> {
        self.config.load()
    }

    /// The sealed segments by base offset. A clone of the list is a snapshot.
    #[inline]
    pub(crate) fn sealed(&self) -> &Arc<Vec<Arc<SealedSegment>>> {
        &self.sealed
    }

    #[inline]
    pub(crate) fn active(&self) -> &ActiveSegment {
        &self.active
    }

    #[inline]
    pub(crate) fn epochs(&self) -> &LeaderEpochs {
        &self.epochs
    }

    /// Where the log began before its first segments were removed, until that is settled.
    #[inline]
    pub fn lost_start(&self) -> Option<Offset> {
        self.lost_start
    }

    /// The records below this had been deleted on purpose before the startup. Unlike the start offset,
    /// it does not rise if the first segments are lost.
    pub(crate) fn recorded_start(&self) -> Offset {
        self.recorded_start.min(self.start_offset)
    }

    /// From where a compacted log may have lost whole segments before the startup. Its epochs and indexes
    /// prove no loss, but are reason enough to ask a backup.
    pub fn doubtful_from(&self) -> Option<Offset> {
        if self.reliance().until == 0 {
            None
        } else if self.recorded_start() < self.start_offset - 1 {
            // One offset less proves nothing: an emptied log notes the epoch of its last deleted record.
            Some(self.recorded_start())
        } else {
            self.first_hole
                .filter(|offset| (self.start_offset..self.active_base_offset()).contains(offset))
        }
    }

    /// Batches below this offset have their CRCs verified when first read.
    #[inline]
    pub(crate) fn verified_from(&self) -> Offset {
        self.verified_from
    }

    /// The base offset of the first segment that a flush has yet to sync.
    #[inline]
    pub(crate) fn unsynced_from(&self) -> Offset {
        self.durability.unsynced_from()
    }

    /// Whether the producer snapshot at `offset` is the latest, or one that a flush will open.
    pub(crate) fn needs_snapshot(&self, offset: Offset) -> bool {
        self.producers.snapshot_offset == offset
            || self.durability.unsynced_snapshots().contains(&offset)
    }
}
