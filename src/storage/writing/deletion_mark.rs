//! An empty file whose name tells a startup how far the broker itself has deleted a log's first segments.
//!
//! Otherwise the leader epoch checkpoint tells that, but only after the next flush. A full disk can
//! refuse that flush for as long as it likes, while the segments' files must go to make room.

use std::path::PathBuf;

use super::log::Log;
use crate::error::{DiskError, IoContext};
use crate::formats::file_names::{DELETION_MARK_PREFIX, EPOCH_CHECKPOINT};
use crate::optional_files::remove_if_exists;
use ottla_base::common::Offset;

impl Log {
    /// Call this before the segments below `first` are deleted.
    pub(super) fn write_deletion_mark(&mut self, first: Offset) -> Result<(), DiskError> {
        let is_judged_by_epochs = self.history().is_none() && self.is_never_compacted();
        if !is_judged_by_epochs || self.has_flushed_epochs_from(first) {
            return Ok(());
        }
        let (files, path) = (&self.dir.files, self.deletion_mark_path(first));
        let result = match self.deletion_mark {
            Some(earlier) if earlier == first => return Ok(()),
            Some(earlier) => files.rename(&self.deletion_mark_path(earlier), &path),
            None => files.write(&path, &[]),
        };
        match result.context("write", &path) {
            Ok(()) => self.deletion_mark = Some(first),
            Err(error) if error.is_transient() => self.remove_epoch_checkpoint()?,
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Some file systems have no room even for an empty file. A startup that finds no checkpoint reads
    /// the epochs from the batches, and expects no earlier segment.
    fn remove_epoch_checkpoint(&mut self) -> Result<(), DiskError> {
        self.checkpointed_epochs = None;
        remove_if_exists(&self.dir.files, &self.location.file_path(EPOCH_CHECKPOINT))
    }

    /// Call this while no flush is under way. A mark that stayed would hide a loss after a cut.
    pub(super) fn remove_needless_deletion_mark(&mut self) {
        let Some(offset) = self.deletion_mark else { return };
        // After a failure, the next flush tries again.
        if self.has_flushed_epochs_from(offset.min(self.first_base_offset()))
            && remove_if_exists(&self.dir.files, &self.deletion_mark_path(offset)).is_ok()
        {
            self.deletion_mark = None;
        }
    }

    fn deletion_mark_path(&self, offset: Offset) -> PathBuf {
        self.location.file_path(&format!("{DELETION_MARK_PREFIX}{offset}"))
    }

    /// Whether the leader epoch checkpoint names no record below `offset`.
    pub(super) fn has_flushed_epochs_from(&self, offset: Offset) -> bool {
        let Some(epochs) = &self.checkpointed_epochs else { return false };
        epochs.noted_start(offset).is_none_or(|it| it >= offset)
    }
}
