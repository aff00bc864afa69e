//! An empty file that tells a startup that the broker itself has deleted a log's first segments.
//!
//! Otherwise the leader epoch checkpoint tells that, but only after the next flush. A full disk can
//! refuse that flush for as long as it likes, while the segments' files must go to make room.

use super::log::Log;
use crate::error::{DiskError, IoContext};
use crate::formats::file_names::DELETION_MARK;
use crate::optional_files::remove_if_exists;
use ottla_base::common::Offset;

impl Log {
    /// Call this before the segments below `first` are deleted. The deletion goes on without the mark
    /// if there is no room even for that.
    pub(super) fn write_deletion_mark(&mut self, first: Offset) -> Result<(), DiskError> {
        let is_judged_by_epochs = self.history().is_none() && self.is_never_compacted();
        if self.has_deletion_mark || !is_judged_by_epochs || self.has_flushed_epochs_from(first) {
            return Ok(());
        }
        let path = self.location.file_path(DELETION_MARK);
        // A write that fails may still have created the file.
        self.has_deletion_mark = true;
        match self.dir.files.write(&path, &[]).context("write", &path) {
            Err(error) if error.is_transient() => Ok(()),
            result => result,
        }
    }

    /// Call this while no flush is under way. A mark that stayed would hide a real loss.
    pub(super) fn remove_needless_deletion_mark(&mut self) {
        if self.has_deletion_mark && self.has_flushed_epochs_from(self.first_base_offset()) {
            let path = self.location.file_path(DELETION_MARK);
            // The next flush tries again.
            self.has_deletion_mark = remove_if_exists(&self.dir.files, &path).is_err();
        }
    }

    /// Whether the leader epoch checkpoint names no record below `offset`.
    pub(super) fn has_flushed_epochs_from(&self, offset: Offset) -> bool {
        let Some(epochs) = &self.checkpointed_epochs else { return false };
        epochs.noted_start(offset).is_none_or(|it| it >= offset)
    }
}
