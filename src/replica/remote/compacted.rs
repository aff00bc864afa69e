//! Backing up a compacted log. The bucket must never have a mix of older and newer chunks in which a
//! key vanishes, or in which a deleted one returns. So one swap takes all chunks, or none.

use std::time::Duration;

use super::download::THROTTLE_STEP;
use super::job::Job;
use super::upload::ChunkUpload;
use super::{RemoteLog, RemoteStorage, TierError};
use crate::partition::TierStatus;
use ottla_base::common::{Offset, lock};
use ottla_base::reached;
use ottla_remote::{Manifest, ManifestChange};

const MARKER_POLL: Duration = Duration::from_secs(1);

impl RemoteStorage {
    /// Whether the cleaner has made a pass since the log was last uploaded as a whole, and that can be
    /// done now. A new leader's stable offset may still be below the bucket's end.
    pub(super) fn is_replacement_due(
        &self,
        log: &RemoteLog,
        manifest: &Manifest,
        status: &TierStatus,
    ) -> bool {
        status.compaction.is_some_and(|it| it.is_ahead_of(manifest.compaction))
            && status.uploadable_end >= manifest.end_offset
            && !status.is_corrupt
            && !log.partition.is_rewriting()
            && self.replacement_permits.available_permits() > 0
    }
}

/// A restore aborts a transaction without its marker, whose records may have displaced others below
/// `cleaned_end`. Such a manifest must not land.
fn lacks_markers(change: &ManifestChange<'_>, cleaned_end: Offset) -> bool {
    change.manifest().has_open_txn_below(cleaned_end)
}

impl Job<'_> {
    /// Uploads all that `status` allows. After an error, `change` is as the bucket has it.
    pub(super) async fn upload_all_or_nothing(
        &self,
        change: &mut ManifestChange<'_>,
        status: TierStatus,
    ) -> Result<(), TierError> {
        let is_torn = status.uploadable_end < status.cleaned_end
            || lock(&self.log.progress).torn_end == Some(status.uploadable_end);
        if status.compaction.is_some() && is_torn {
            change.abandon();
            return Err(TierError::Postponed);
        }
        let result = if self.storage.is_replacement_due(self.log, change.manifest(), &status) {
            self.replace_chunks(change).await
        } else if status.compaction.is_some() {
            self.extend_chunks(change, status).await
        } else {
            self.upload_all(change, status.uploadable_end).await
        };
        if result.is_err() {
            change.abandon();
            lock(&self.log.progress).next_sweep = self.storage.env.clock.now();
        }
        result
    }

    async fn replace_chunks(&self, change: &mut ManifestChange<'_>) -> Result<(), TierError> {
        let _turn =
            self.storage.replacement_permits.try_acquire().map_err(|_| TierError::Postponed)?;
        // This keeps the cleaner away.
        let _permit = self.log.partition.try_rewrite().ok_or(TierError::Postponed)?;
        let status = self.status().await?;
        let mut compaction = status.compaction.ok_or(TierError::Postponed)?;
        // This leader may have purged less than the one before it, whose chunks a replica may have.
        compaction.purged_below =
            compaction.purged_below.max(change.manifest().compaction.purged_below);
        let bucket_end = change.manifest().end_offset;
        change.begin_anew(change.manifest().start_offset, compaction).await?;
        self.upload_all(change, status.uploadable_end).await?;
        while change.manifest().end_offset < status.end_offset
            && lacks_markers(change, status.cleaned_end)
        {
            self.storage.env.clock.sleep(MARKER_POLL).await;
            let status = Some(self.status().await?).filter(|it| it.compaction.is_some());
            self.upload_all(change, status.ok_or(TierError::Postponed)?.uploadable_end).await?;
        }
        reached!("upload of a whole compacted log");
        if change.manifest().end_offset < bucket_end {
            return Err(TierError::Disagreement { bucket_end, problem: "has fewer records" });
        }
        Ok(())
    }

    /// The cleaner goes on meanwhile, because a busy log would otherwise never be compacted.
    async fn extend_chunks(
        &self,
        change: &mut ManifestChange<'_>,
        mut status: TierStatus,
    ) -> Result<(), TierError> {
        let Manifest { end_offset, compaction, .. } = *change.manifest();
        // A small last chunk is read again.
        let first_offset = change.manifest().last_chunk().map_or(end_offset, |it| it.base_offset);
        let purged_below_max = compaction.purged_below.max(first_offset);
        let mut until = end_offset;
        let mut cleaned_end = 0;
        let mut needed_end = status.uploadable_end;
        loop {
            if status.compaction.is_none_or(|it| it.purged_below > purged_below_max) {
                return Err(TierError::Postponed);
            }
            if until >= needed_end {
                // A later upload includes the markers.
                let is_torn = |end| end > first_offset && lacks_markers(change, end);
                if !is_torn(cleaned_end) {
                    return Ok(());
                }
                reached!("upload that lacks markers");
                // A pass that is under way may end earlier than was assumed.
                lock(&self.log.progress).torn_end = is_torn(status.cleaned_end).then_some(until);
                return Err(TierError::Postponed);
            }
            until = status.uploadable_end;
            self.upload_all(change, until).await?;
            let is_in_pass = self.log.partition.is_rewriting();
            reached!("upload inside a pass", is_in_pass);
            status = self.status().await?;
            let pass_end = if is_in_pass { status.active_base } else { 0 };
            cleaned_end = status.cleaned_end.max(pass_end);
            // Records may have given way to any in a sealed segment.
            needed_end = status.active_base.min(status.uploadable_end);
        }
    }

    pub(super) async fn upload_all(
        &self,
        change: &mut ManifestChange<'_>,
        until: Offset,
    ) -> Result<(), TierError> {
        self.flush_for_upload(change, until).await?;
        loop {
            match self.upload_chunk(change, until).await? {
                ChunkUpload::Done => {}
                ChunkUpload::NothingLeft => return Ok(()),
                ChunkUpload::Throttled => {
                    let delay = self.storage.copy_throttle.delay();
                    self.storage.env.clock.sleep(delay.min(THROTTLE_STEP)).await;
                }
            }
        }
    }
}
