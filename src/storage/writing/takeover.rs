//! Giving a log the state of another: of the one that it replaces in a move between directories, or
//! of the one in a test's snapshot.

use std::sync::Arc;

use arc_swap::ArcSwap;

use super::leader_epochs::LeaderEpochs;
use super::log::{Log, LogConfig};
use super::producer_state::ProducerTable;
use crate::error::DiskError;
use crate::segments::sealed_segment::SealedSegment;
use ottla_base::common::Offset;

impl Log {
    /// Takes over the producer state, leader epochs and configuration of `other`, which holds the
    /// same records. That state also reflects batches that retention has deleted.
    pub fn take_state_from(&mut self, other: &mut Log) {
        let snapshot_offset = self.producers.snapshot_offset.min(other.producers.end_offset);
        self.producers = std::mem::take(&mut other.producers);
        self.producers.snapshot_offset = snapshot_offset;
        self.epochs = other.epochs.clone();
        // The copy of a compacted log begins at its first remaining batch.
        self.epochs.truncate_from_start(self.start_offset);
        self.config = other.config.clone();
    }

    /// Makes the log follow the live configuration of its partition.
    pub fn set_config(&mut self, config: Arc<ArcSwap<LogConfig>>) {
        self.config = config;
    }

    /// Gives a new log, which starts at a snapshot's end, the segments and epochs before that.
    pub(crate) fn begin_restore(
        &mut self,
        sealed: Vec<Arc<SealedSegment>>,
        start_offset: Offset,
        epochs: LeaderEpochs,
    ) {
        self.sealed = Arc::new(sealed);
        self.start_offset = start_offset;
        self.epochs = epochs;
        self.epochs.truncate_from_start(start_offset);
    }

    /// Forgets the producers of a restored log, also for a recovery, and leaves it to be flushed.
    pub(crate) fn complete_restore(&mut self) -> Result<(), DiskError> {
        self.producers = ProducerTable::new(self.end_offset);
        self.producers.snapshot_offset = 0;
        self.write_snapshot()?;
        self.trusted_end = self.end_offset;
        let unsynced_from =
            if self.dir.files.skips_syncs() { self.end_offset } else { self.first_base_offset() };
        self.durability.note_all_segments_replaced(unsynced_from);
        self.assert_invariants();
        Ok(())
    }
}
