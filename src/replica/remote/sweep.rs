//! A leader's look at its folder, once it leads and then daily. It deletes the orphans, and uploads again what
//! the bucket has lost.

use std::time::Duration;

use bytes::BytesMut;

use super::job::Job;
use super::schedule::SWEEP_INTERVAL;
use super::upload::to_transaction;
use super::{RemoteStorage, TierError};
use crate::partition::TierStatus;
use ottla_base::common::{lock, millis};
use ottla_base::reached;
use ottla_config::BucketMode;
use ottla_remote::{Chunk, Cleanup, Entry, ManifestChange, RemoteError, Sweep};

/// A loss that stays is looked at again after this many upload intervals, so that its alert can end.
const LOSS_CHECK_INTERVALS: u32 = 10;

impl RemoteStorage {
    /// Only a sweep deletes the points that have expired.
    fn sweep_interval(&self) -> Duration {
        let interval_min = self.config.load().remote.upload_interval;
        let patience = self.ownership.points().map(|it| millis(it.patience_ms()).max(interval_min));
        patience.map_or(SWEEP_INTERVAL, |it| it.min(SWEEP_INTERVAL))
    }
}

impl Job<'_> {
    /// A sweep that fails must not hold up the uploads.
    pub(super) async fn sweep_if_due(&self, change: &mut ManifestChange<'_>) {
        let Self { storage, log, .. } = self;
        if lock(&log.progress).next_sweep > storage.env.clock.now() {
            return;
        }
        let result = self.sweep(change).await;
        let keys = &storage.config.load().remote;
        let mut progress = lock(&log.progress);
        let pause = match result {
            Err(TierError::Remote(RemoteError::Store(_)) | TierError::Postponed) => {
                keys.task_retry_backoff_max
            }
            _ if progress.has_lost_objects => {
                keys.upload_interval.saturating_mul(LOSS_CHECK_INTERVALS)
            }
            _ => storage.sweep_interval(),
        };
        progress.has_swept = true;
        progress.next_sweep = storage.env.clock.deadline_in(pause);
    }

    async fn sweep(&self, change: &mut ManifestChange<'_>) -> Result<(), TierError> {
        let Self { storage, log, .. } = self;
        let memory = storage.reserve_memory(change.listing_bytes()).await;
        let sweep = change.sweep().await?;
        drop(memory);
        self.count_deletions(sweep.deleted_count);
        lock(&log.progress).expired_bytes = Some(sweep.expired_bytes);
        let first =
            sweep.lost_chunks.iter().chain(&sweep.lost_pages).map(|it| it.base_offset).min();
        let Some(from) = first.filter(|_| log.mode().has_copy()) else {
            lock(&log.progress).has_lost_objects = false;
            return Ok(());
        };
        let (partition, result) =
            (log.partition.name(), self.upload_lost_objects(change, sweep).await);
        let had_loss = std::mem::replace(
            &mut lock(&log.progress).has_lost_objects,
            !matches!(result, Ok(None)),
        );
        match &result {
            Ok(None) => {
                tracing::warn!(%partition, from, "objects were missing from the bucket, and are uploaded again")
            }
            _ if had_loss => {}
            Ok(Some(Entry { base_offset, end_offset, .. })) => tracing::error!(
                %partition, from = base_offset, to = end_offset,
                "an object is missing from the bucket, and this replica cannot upload it again"
            ),
            Err(error) => {
                tracing::error!(%partition, from, %error, "an object is missing from the bucket")
            }
        }
        result.map(drop)
    }

    /// Returns the last entry that stays lost.
    async fn upload_lost_objects(
        &self,
        change: &mut ManifestChange<'_>,
        sweep: Sweep,
    ) -> Result<Option<Entry>, TierError> {
        let (status, mut lost) = (self.status().await?, sweep.lost_pages);
        for entry in sweep.lost_chunks {
            if !self.put_again(change, &entry, &status).await? {
                lost.push(entry);
            }
        }
        if !lost.is_empty() && self.log.mode() == BucketMode::Backup {
            reached!("upload of a backup that has lost objects");
            return self.replace_backup(change, status).await.map(|()| None);
        }
        Ok(lost.into_iter().max_by_key(|it| it.end_offset))
    }

    /// Returns `false` if the log no longer has the very batches of the chunk.
    async fn put_again(
        &self,
        change: &ManifestChange<'_>,
        entry: &Entry,
        status: &TierStatus,
    ) -> Result<bool, TierError> {
        let is_local = entry.base_offset >= status.local_start && entry.surplus_bytes == 0;
        if !is_local || status.compaction.is_some() {
            return Ok(false);
        }
        let size_bytes = entry.size_bytes as usize;
        let _memory = self.storage.reserve_memory(size_bytes).await;
        let (mut batches, mut aborted_txns, mut offset) =
            (BytesMut::new(), Vec::new(), entry.base_offset);
        // Another leader may have had other segments.
        while offset < entry.end_offset && batches.len() < size_bytes {
            let (read, stable_offset) =
                self.read_batches(offset..entry.end_offset, size_bytes).await?;
            // The lost chunk may have had an abort that is not stable here yet.
            if stable_offset < entry.end_offset {
                return Err(TierError::Postponed);
            }
            if read.batches.is_empty() {
                break;
            }
            batches.extend_from_slice(&read.batches);
            aborted_txns.extend(read.aborted_txns.iter().map(to_transaction));
            offset = read.end_offset;
        }
        if (offset, batches.len()) != (entry.end_offset, size_bytes) {
            return Ok(false);
        }
        reached!("upload of a lost chunk");
        let chunk =
            Chunk { base_offset: entry.base_offset, batches: batches.freeze(), aborted_txns };
        change.put_again(entry, chunk).await?;
        Ok(true)
    }

    /// Uploads the whole log anew. The old objects stay until the new ones reach as far.
    async fn replace_backup(
        &self,
        change: &mut ManifestChange<'_>,
        status: TierStatus,
    ) -> Result<(), TierError> {
        let bucket_end = change.landed().end_offset;
        let check = self.in_term(|log| log.corrupt_segments().is_empty());
        if status.uploadable_end < bucket_end || !check.await? {
            return Err(TierError::Postponed);
        }
        if status.compaction.is_some() {
            self.replace_chunks(change).await?;
        } else {
            change.begin_anew(status.start_offset, Default::default()).await?;
            self.upload_all(change, status.uploadable_end).await?;
        }
        if change.manifest().end_offset < bucket_end {
            return Err(TierError::Disagreement { bucket_end, problem: "has fewer records" });
        }
        change.note_cleanup(Cleanup::of(&self.log.partition.config()));
        self.count_deletions(change.commit().await?);
        // The chunks of a lost page are orphans now.
        self.count_deletions(change.sweep().await?.deleted_count);
        Ok(())
    }
}
