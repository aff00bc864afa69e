//! Backing up a compacted log. The bucket must never have a mix of older and newer chunks in which a
//! key vanishes, or in which a deleted one returns. So one swap takes all chunks, or none.

use std::time::Duration;

use super::download::THROTTLE_STEP;
use super::job::Job;
use super::upload::ChunkUpload;
use super::{RemoteLog, RemoteStorage, TierError};
use crate::partition::{RewritePermit, TierStatus};
use ottla_base::common::{Offset, lock};
use ottla_base::reached;
use ottla_remote::{Manifest, ManifestChange};
use ottla_storage::{Completeness, LogCopy, SourceOffsets};

const MARKER_POLL: Duration = Duration::from_secs(1);
const PASS_POLL: Duration = Duration::from_millis(100);
/// After these, other partitions get their turn.
const PASS_POLLS_MAX: usize = 100;

impl RemoteStorage {
    /// Whether the cleaner has made a pass since the log was last uploaded as a whole, and that can be
    /// done now. A new leader's stable offset may still be below the bucket's end.
    pub(super) fn is_replacement_due(
        &self,
        log: &RemoteLog,
        manifest: &Manifest,
        status: &TierStatus,
    ) -> bool {
        let now_ms = self.env.clock.wall_ms();
        let is_only_way =
            !can_extend(manifest.compaction.purged_below, manifest.end_offset, status);
        status.compaction.is_some_and(|it| it.is_ahead_of(manifest.compaction))
            && status.uploadable_end >= manifest.end_offset
            && !status.is_corrupt
            && (is_only_way || !log.partition.is_rewriting())
            && self.replacement_permits.available_permits() > 0
            && (self.ownership.points().is_none_or(|it| manifest.is_worth_rewriting(it, now_ms))
                || is_only_way
                || completeness(manifest, status.uploadable_end, status).is_lacking())
    }
}

/// What the bucket would be with the log's records below `end_offset`, as they were before `status`.
fn completeness(manifest: &Manifest, end_offset: Offset, status: &TierStatus) -> Completeness {
    let Manifest { start_offset, compaction, .. } = *manifest;
    let compacted_until = status.compacted_until;
    let purged_below = compaction.purged_below;
    LogCopy { start_offset, end_offset, compacted_until, purged_below }
        .completeness(SourceOffsets::NONE)
}

/// Whether the log still has all tombstones and markers that follow the chunks of `manifest` below
/// `end_offset`.
fn can_extend(purged_below: Offset, end_offset: Offset, status: &TierStatus) -> bool {
    // Only a replacement notes purges in the manifest, so even an empty one cannot take any.
    let kept = LogCopy { start_offset: Offset::MIN, end_offset, compacted_until: 0, purged_below };
    let source = status.compaction.map(|it| SourceOffsets::of_same_log(it.purged_below));
    source.is_some_and(|it| !kept.completeness(it).is_lacking())
}

impl Job<'_> {
    /// Uploads all that `status` allows. After an error, `change` is as the bucket has it.
    pub(super) async fn upload_all_or_nothing(
        &self,
        change: &mut ManifestChange<'_>,
        status: TierStatus,
    ) -> Result<(), TierError> {
        let is_replaced = self.storage.is_replacement_due(self.log, change.manifest(), &status);
        // A replacement keeps the cleaner away while it waits for open transactions, so it cannot starve.
        let reach = if is_replaced { status.high_watermark } else { status.uploadable_end };
        if status.compaction.is_some()
            && completeness(change.manifest(), reach, &status).is_lacking()
        {
            change.abandon();
            return Err(TierError::Postponed);
        }
        let result = if is_replaced {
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

    pub(super) async fn replace_chunks(
        &self,
        change: &mut ManifestChange<'_>,
    ) -> Result<(), TierError> {
        // This keeps the cleaner away.
        let _permit = self.wait_for_pass().await.ok_or(TierError::Postponed)?;
        let _turn =
            self.storage.replacement_permits.try_acquire().map_err(|_| TierError::Postponed)?;
        let mut status = self.status().await?;
        let mut compaction = status.compaction.ok_or(TierError::Postponed)?;
        // This leader may have purged less than the one before it, whose chunks a replica may have.
        compaction.purged_below =
            compaction.purged_below.max(change.manifest().compaction.purged_below);
        let bucket_end = change.manifest().end_offset;
        change.begin_anew(change.manifest().start_offset, compaction).await?;
        self.upload_all(change, status.uploadable_end).await?;
        while completeness(change.manifest(), status.uploadable_end, &status).is_lacking() {
            self.storage.env.clock.sleep(MARKER_POLL).await;
            status = self.status().await?;
            status.compaction.ok_or(TierError::Postponed)?;
            self.upload_all(change, status.uploadable_end).await?;
        }
        reached!("upload of a whole compacted log");
        change.note_rewrite();
        if change.manifest().end_offset < bucket_end {
            return Err(TierError::Disagreement { bucket_end, problem: "has fewer records" });
        }
        Ok(())
    }

    /// A cleaner with a backlog begins each pass as the last one ends, unless somebody is waiting.
    async fn wait_for_pass(&self) -> Option<RewritePermit> {
        let _claim = self.log.partition.claim_next_rewrite();
        for _ in 0..PASS_POLLS_MAX {
            if let Some(permit) = self.log.partition.try_rewrite() {
                return Some(permit);
            }
            self.storage.env.clock.sleep(PASS_POLL).await;
        }
        None
    }

    /// The cleaner goes on meanwhile, because a busy log would otherwise never be compacted.
    async fn extend_chunks(
        &self,
        change: &mut ManifestChange<'_>,
        mut status: TierStatus,
    ) -> Result<(), TierError> {
        let kept = change.manifest();
        // The small chunks at the end may be read again, except where the cleaner has purged.
        let kept_end = kept.merge_base(u64::MAX, status.compaction.map_or(0, |it| it.purged_below));
        let (kept_purges, mut until) = (kept.compaction.purged_below, None);
        loop {
            if !can_extend(kept_purges, kept_end, &status) {
                return Err(TierError::Postponed);
            }
            // A pass stores what it compacts against before it changes a record.
            let is_lacking = |end| completeness(change.manifest(), end, &status).is_lacking();
            if until.is_some_and(|end| !is_lacking(end)) {
                return Ok(());
            }
            if is_lacking(status.uploadable_end) {
                reached!("upload that lacks markers");
                return Err(TierError::Postponed);
            }
            until = Some(status.uploadable_end);
            self.upload_all(change, status.uploadable_end).await?;
            reached!("upload inside a pass", self.log.partition.is_rewriting());
            status = self.status().await?;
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
