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
