//! Replacing segments with their compacted copy.
//!
//! A crash at any rename leaves either the old segments or the new one complete.
//! `startup_cleanup.rs` determines which from the file suffixes.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::segments::CleanedSegment;
use crate::error::DiskError;
use crate::formats::file_names::SWAP_SUFFIX;
use crate::optional_files::remove_if_exists;
use crate::segments::sealed_segment::SealedSegment;
use crate::writing::log::Log;
use crate::writing::truncation::DeletedSegments;
use ottla_base::env::Files;
use ottla_base::invariant;

impl Log {
    /// Replaces the source segments of `cleaned` with it. Only a changed state needs an fsync.
    /// Returns `None` if the log was cut, or retention has removed one of the sources, in the meantime.
    ///
    /// # Errors
    /// [`DiskError`] if a rename fails; the log is then unchanged. If the rollback fails too, the
    /// error is never transient, and the next startup repairs the files.
    pub fn swap_in(
        &mut self,
        cleaned: &CleanedSegment,
    ) -> Result<Option<DeletedSegments>, DiskError> {
        let is_cut = cleaned.truncation_count != self.truncation_count();
        if is_cut || self.position_of(cleaned.sources()).is_none() {
            return Ok(None);
        }
        invariant!(
            cleaned.compacted_until <= self.end_offset(),
            "a pass relies on records that are gone"
        );
        if self.segment_to_repair_before_gaps().is_some() {
            return Ok(None);
        }
        // After a crash, a purge that is not on record would go unnoticed by old copies.
        self.set_purged_below(self.purged_below().max(cleaned.purged_below));
        self.allow_gaps(self.records_below(cleaned.compacted_until))?;
        self.replace_segments(cleaned)
    }

    /// Where `segments` begin among the sealed ones, if the log still has all of them.
    fn position_of(&self, segments: &[Arc<SealedSegment>]) -> Option<usize> {
        let first = segments.first().map_or(0, |segment| segment.base_offset());
        let index = self.sealed().partition_point(|segment| segment.base_offset() < first);
        let current = self.sealed().get(index..index + segments.len())?;
        current.iter().zip(segments).all(|(a, b)| Arc::ptr_eq(a, b)).then_some(index)
    }

    /// Like [`Log::swap_in`], for a replacement that makes no gaps.
    pub(crate) fn replace_segments(
        &mut self,
        cleaned: &CleanedSegment,
    ) -> Result<Option<DeletedSegments>, DiskError> {
        let old = cleaned.sources();
        let Some(index) = self.position_of(old) else { return Ok(None) };
        let (new, sealed) = (cleaned.file(), Arc::new(cleaned.to_sealed()));
        self.unlist_segments(sealed.base_offset()..sealed.next_base_offset)?;
        new.change_suffix(SWAP_SUFFIX).map_err(|error| roll_back_renames(cleaned, 0, error))?;
        for (count, segment) in old.iter().enumerate() {
            if let Err(error) = segment.file.mark_deleted() {
                return Err(roll_back_renames(cleaned, count, error));
            }
        }
        if let Err(error) = new.change_suffix("") {
            return Err(roll_back_renames(cleaned, old.len(), error));
        }
        self.list_segment(sealed.as_flushed());
        self.splice_sealed(index..index + old.len(), &[sealed]);
        // The next startup removes any snapshots that cannot be removed now.
        drop(self.remove_snapshots(&old[1..]));
        Ok(Some(DeletedSegments::new(old)))
    }

    /// Removes the producer snapshots of segments that were merged into an earlier one. Recovery
    /// starts only at a segment's base offset, so it can no longer use them.
    fn remove_snapshots(&self, merged: &[Arc<SealedSegment>]) -> Result<(), DiskError> {
        let files: &Files = &self.dir().files;
        for segment in merged {
            if !self.needs_snapshot(segment.base_offset()) {
                remove_if_exists(files, &segment.file.snapshot_path())?;
            }
        }
        Ok(())
    }
}

/// Restores the names of the first `count` sources after `error`, and returns the error to report.
fn roll_back_renames(cleaned: &CleanedSegment, count: usize, error: DiskError) -> DiskError {
    let (renamed, rest) = cleaned.sources().split_at(count);
    // Going on from a half-renamed segment could pair old data with new indexes.
    let is_whole = !cleaned.file().is_in_log() && rest.iter().all(|it| it.file.is_in_log());
    let is_undone = is_whole && renamed.iter().rev().all(|it| it.file.change_suffix("").is_ok());
    // A startup would swap in a `.swap` file that stays, however the log has changed by then.
    if is_undone && cleaned.discard().is_ok() {
        return error;
    }
    cleaned.is_half_swapped.store(true, Ordering::Relaxed);
    error.into_fatal()
}
