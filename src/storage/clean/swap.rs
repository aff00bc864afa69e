//! Putting a cleaned segment in the place of the old ones. A crash at any rename leaves the old
//! segments or the new one whole; `leftovers.rs` tells which by the suffixes.

use std::sync::Arc;

use super::segments::CleanedSegment;
use crate::env::Files;
use crate::storage::error::{DiskError, IoContext};
use crate::storage::log::Log;
use crate::storage::names::SWAP_SUFFIX;
use crate::storage::segment::SealedSegment;
use crate::storage::trim::DeletedSegments;

impl Log {
    /// Puts a cleaned segment in the place of those it was made from; `None`: the log does not
    /// have them any more (retention, a truncation). Renames only, no fsync.
    ///
    /// # Errors
    /// [`DiskError`]: the log is as it was. Where even that failed, the error is none of a full
    /// disk, and the next start puts the files in order.
    pub fn swap_in(
        &mut self,
        cleaned: &CleanedSegment,
    ) -> Result<Option<DeletedSegments>, DiskError> {
        let old = cleaned.sources();
        let first = old.first().map_or(0, |segment| segment.base_offset());
        let at = self.sealed.partition_point(|segment| segment.base_offset() < first);
        let found = self.sealed.get(at..at + old.len());
        let same = |pair: (&Arc<SealedSegment>, &Arc<SealedSegment>)| Arc::ptr_eq(pair.0, pair.1);
        if !found.is_some_and(|found| found.iter().zip(old).all(same)) {
            return Ok(None);
        }
        let new = cleaned.file();
        new.change_suffix(SWAP_SUFFIX)?;
        for (count, segment) in old.iter().enumerate() {
            if let Err(error) = segment.file.mark_deleted() {
                return Err(roll_back_renames(&old[..count], error));
            }
        }
        if let Err(error) = new.change_suffix("") {
            return Err(roll_back_renames(old, error));
        }
        let sealed = Arc::new(cleaned.to_sealed());
        Arc::make_mut(&mut self.sealed).splice(at..at + old.len(), [sealed]);
        self.dir_unsynced = true;
        // What cannot be removed now goes with the next load.
        drop(self.remove_snapshots(&old[1..]));
        Ok(Some(DeletedSegments::new(old)))
    }

    /// No segment begins there any more, so no recovery does.
    fn remove_snapshots(&self, gone: &[Arc<SealedSegment>]) -> Result<(), DiskError> {
        let files: &Files = &self.dir.files;
        for segment in gone {
            let offset = segment.base_offset();
            let needed = self.producers.snapshot_offset == offset
                || self.snapshots_unsynced.contains(&offset);
            let path = segment.file.snapshot_path();
            if !needed && files.exists(&path) {
                files.remove_file(&path).context("remove", &path)?;
            }
        }
        Ok(())
    }
}

/// Gives the old segments their names back.
fn roll_back_renames(renamed: &[Arc<SealedSegment>], error: DiskError) -> DiskError {
    for segment in renamed.iter().rev() {
        if let Err(second) = segment.file.change_suffix("") {
            // Half of a swap is on the disk: worse than any shortage that may be behind it.
            let DiskError { operation: doing, path, source } = second;
            let source = std::io::Error::other(source.to_string());
            return DiskError { operation: doing, path, source };
        }
    }
    error
}
