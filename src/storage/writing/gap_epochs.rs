//! The leader epochs that begin in gaps, where no batch shows them. See [`EpochStarts`].
//!
//! A copy is told them by its source, and stores them before it appends the batch after the gap. A
//! recovery reads them from the checkpoint. If nobody knows them, the epoch is taken to begin with its first
//! remaining batch, and [`Log::epochs_exact_from`] records that.

use std::ops::Range;

use super::leader_epochs::LeaderEpochs;
use super::log::Log;
use crate::error::{DiskError, IoContext};
use crate::formats::file_names::{EPOCH_CHECKPOINT, PLANNED_EPOCH_CHECKPOINT, TMP_SUFFIX};
use crate::optional_files::remove_if_exists;
use ottla_base::common::{EpochStarts, LeaderEpoch, Offset};
use ottla_base::env::OpenMode;
use ottla_base::reached;

impl Log {
    /// From this offset on, each offset has its true leader epoch. Below it, an offset in a gap may belong
    /// to a later one. It is 0 unless the log is from Kafka or an earlier release, has copied from such
    /// a log, or has lost its epoch checkpoint.
    #[inline]
    pub fn epochs_exact_from(&self) -> Offset {
        self.state_file.state().epochs_exact_from.unwrap_or(Offset::MAX).min(self.end_offset)
    }

    /// What a copy that ends at `offset` is told.
    pub fn epoch_starts_from(&self, offset: Offset) -> EpochStarts {
        EpochStarts::new(self.epochs.entries(), offset.max(self.epochs_exact_from()))
    }

    /// Gives the offsets of `gap` their epochs, before the batch of `epoch` that follows it.
    pub(super) fn assign_gap_epochs(
        &mut self,
        gap: Range<Offset>,
        epoch: LeaderEpoch,
        source: &EpochStarts,
    ) {
        if gap.is_empty() {
            return;
        }
        let previous = self.epoch_for_offset(gap.start - 1);
        if previous == Some(epoch) {
            self.epochs.assign(epoch, gap.start);
        } else if let Some(starts) = source.across(gap.clone(), previous, epoch) {
            reached!("epoch that begins in a gap");
            for (epoch, start) in starts.entries() {
                self.epochs.assign(*epoch, *start);
            }
        } else {
            reached!("epoch whose start is unknown");
            self.state_file.change(|state| {
                state.epochs_exact_from = state.epochs_exact_from.map(|it| it.max(gap.end));
            });
        }
    }

    /// Like [`Self::assign_gap_epochs`], and durably. It stores all that `source` tells, so that a
    /// response with many epochs costs one sync.
    pub(super) fn copy_gap_epochs(
        &mut self,
        gap: Range<Offset>,
        epoch: LeaderEpoch,
        source: &EpochStarts,
    ) -> Result<(), DiskError> {
        let has_new_epoch = !gap.is_empty() && self.last_epoch() != Some(epoch);
        self.assign_gap_epochs(gap.clone(), epoch, source);
        self.store_state()?;
        if !has_new_epoch || self.state_file.state().epochs_exact_from >= Some(gap.end) {
            return Ok(());
        }
        let mut epochs = self.epochs.clone();
        for (epoch, start) in source.entries().iter().filter(|it| it.1 > gap.end) {
            epochs.assign(*epoch, *start);
        }
        if self.checkpointed_epochs.as_ref() == Some(&epochs) {
            return Ok(());
        }
        self.replace_epoch_checkpoint(epochs)
    }

    fn replace_epoch_checkpoint(&mut self, epochs: LeaderEpochs) -> Result<(), DiskError> {
        let (files, path) = (&self.dir.files, self.location.file_path(EPOCH_CHECKPOINT));
        let copy = self.location.file_path(&format!("{EPOCH_CHECKPOINT}.copy{TMP_SUFFIX}"));
        files.write(&copy, &epochs.encode()).context("write", &copy)?;
        let file = files.open(&copy, OpenMode::ReadWrite).context("open", &copy)?;
        file.sync_data().context("sync", &copy)?;
        drop(file);
        // A flush that is under way would put its older epochs in the place of these. It counts on
        // one of the two being stored, so an error from here on takes the directory offline.
        remove_if_exists(files, &self.location.file_path(PLANNED_EPOCH_CHECKPOINT))?;
        files.rename(&copy, &path).context("rename", &copy).map_err(DiskError::into_fatal)?;
        self.checkpointed_epochs = Some(epochs);
        self.sync_dir().map_err(DiskError::into_fatal)
    }
}
