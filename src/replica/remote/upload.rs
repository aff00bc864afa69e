//! A leader's changes of the bucket: retention and uploads.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use super::TierError;
use super::job::{Job, JobProgress, Urgency};
use super::schedule::SWEEP_INTERVAL;
use crate::partition::{BucketDuty, TierStatus};
use ottla_base::common::{Offset, lock};
use ottla_base::reached;
use ottla_config::BucketMode;
use ottla_metadata::is_internal_topic;
use ottla_remote::{
    Chunk, Cleanup, Expiry, Manifest, ManifestChange, RemoteError, StoreError, Transaction,
};
use ottla_storage::{AbortedTxn, CheckedBatches};

/// After these, other partitions get their turn.
pub(super) const CHUNKS_PER_SWAP_MAX: usize = 8;

#[derive(PartialEq, Eq)]
pub(super) enum ChunkUpload {
    Done,
    NothingLeft,
    Throttled,
}

pub(super) fn to_transaction(txn: &AbortedTxn) -> Transaction {
    let AbortedTxn { producer_id, first_offset, last_offset, .. } = *txn;
    Transaction {
        producer_id: producer_id.0,
        first_offset,
        marker_offset: last_offset,
        ..Transaction::default()
    }
}

impl Job<'_> {
    pub(super) async fn update_bucket(
        &self,
        change: &mut ManifestChange<'_>,
    ) -> Result<JobProgress, TierError> {
        let previous_upload = lock(&self.log.progress).last_upload;
        let result = self.change_manifest(change).await;
        let is_first_upload =
            previous_upload.is_none() && lock(&self.log.progress).last_upload.is_some();
        let has_objects = !change.landed().is_empty() || change.landed().past.is_kept();
        // This leader or the one before it may have left orphans.
        if is_first_upload
            || (!lock(&self.log.progress).has_swept && has_objects)
            || matches!(result, Err(TierError::Remote(_)))
            || self.log.mode() == BucketMode::Leaving
        {
            lock(&self.log.progress).next_sweep = self.storage.env.clock.now();
        }
        // Only the expiry of points frees a full bucket that has them.
        if let Err(TierError::Remote(RemoteError::Store(error))) = &result
            && *error != StoreError::Conflict
            && change.landed().past.is_kept()
        {
            change.abandon();
        }
        if *change.manifest() == **change.landed() {
            self.sweep_if_due(change).await;
        }
        result
    }

    /// The partition may have left all replicas that were tiered before they could delete its chunks.
    pub(super) async fn finish_deletion(
        &self,
        change: &mut ManifestChange<'_>,
    ) -> Result<(), TierError> {
        self.delete_tiered_records(change, self.status().await?).await?;
        // A sweep may stamp the manifest, and a paused backup need not be of this log anymore.
        let pause = if change.manifest().is_empty() { Duration::ZERO } else { SWEEP_INTERVAL };
        lock(&self.log.progress).next_sweep = self.storage.env.clock.deadline_in(pause);
        self.sweep_if_due(change).await;
        self.log.replace_manifest(change.landed().clone());
        Ok(())
    }

    async fn delete_tiered_records(
        &self,
        change: &mut ManifestChange<'_>,
        status: TierStatus,
    ) -> Result<(), TierError> {
        if status.is_adopted || change.manifest().is_tiered() {
            change.clear(status.local_start).await?;
            self.count_deletions(change.commit().await?);
        }
        Ok(())
    }

    pub(super) async fn change_manifest(
        &self,
        change: &mut ManifestChange<'_>,
    ) -> Result<JobProgress, TierError> {
        let Self { storage, log, .. } = self;
        let retention = self.apply_retention(change.manifest()).await;
        let (time, time_ms) = (storage.env.clock.now(), storage.env.clock.wall_ms());
        let status = self.status().await?;
        change.note_caught_up(time_ms - storage.lag_of(log).as_millis() as i64);
        let manifest = change.manifest();
        let config = Arc::clone(&log.partition.config());
        if config.bucket_mode() == BucketMode::Leaving {
            return self.delete_tiered_records(change, status).await.map(|()| JobProgress::Done);
        }
        let is_outdated = manifest.is_empty() && manifest.start_offset > status.start_offset;
        let bucket_end = if is_outdated { 0 } else { manifest.end_offset }.max(status.local_start);
        // A coordinator deletes only what its later records replace, so both must land in one swap.
        let is_pruned =
            is_internal_topic(&log.partition.topic) && status.start_offset > manifest.start_offset;
        let is_due = self.urgency != Urgency::Routine
            || is_outdated
            || storage.is_replacement_due(log, manifest, &status)
            || is_pruned
            || status.evictable_end > bucket_end
            || storage.is_upload_due(&lock(&log.progress), &status, bucket_end);
        let until = if is_due { status.uploadable_end } else { 0 };
        // A power loss must not leave the bucket's start beyond the log.
        self.flush(move |log| log.durable_until() >= status.start_offset).await?;
        if is_outdated {
            change.clear(status.start_offset).await?;
        }
        change.raise_start(status.start_offset).await?;
        // Their producers can write again.
        change.note_whole_txns(|_| false);
        // This comes first, because it is what frees a full bucket.
        if !is_pruned {
            self.count_deletions(change.commit().await?);
        }
        // With this, the names of all chunks tell a lost manifest from an interrupted first upload.
        if change.manifest().version == 0 && until > change.manifest().end_offset {
            change.swap().await?;
        }
        let progress = if is_pruned || (is_due && status.compaction.is_some()) {
            self.upload_all_or_nothing(change, status).await.map(|()| JobProgress::Done)
        } else {
            self.upload_chunks(change, until).await
        };
        // If only the log has failed, the chunks so far are good.
        if let Err(TierError::Remote(_)) = progress {
            return progress;
        }
        change.note_cleanup(Cleanup::of(&config));
        let is_caught_up = change.manifest().end_offset >= status.uploadable_end;
        if is_caught_up {
            change.note_caught_up(time_ms);
        }
        self.count_deletions(change.commit().await?);
        if is_caught_up {
            lock(&log.progress).catch_up(time);
        }
        retention.and(progress)
    }

    async fn upload_chunks(
        &self,
        change: &mut ManifestChange<'_>,
        until: Offset,
    ) -> Result<JobProgress, TierError> {
        self.flush_for_upload(change, until).await?;
        for _ in 0..CHUNKS_PER_SWAP_MAX {
            if self.upload_chunk(change, until).await? != ChunkUpload::Done {
                return Ok(JobProgress::Done);
            }
        }
        Ok(JobProgress::More)
    }

    /// A power loss must not leave the bucket ahead of the log. A chunk also says which of its
    /// transactions were aborted, and their markers may be anywhere up to the log's end.
    pub(super) async fn flush_for_upload(
        &self,
        change: &ManifestChange<'_>,
        until: Offset,
    ) -> Result<(), TierError> {
        if until <= change.manifest().end_offset {
            return Ok(());
        }
        let end_offset = self.in_term(|log| log.end_offset()).await?;
        self.flush(move |log| log.durable_until() >= end_offset).await
    }

    pub(super) fn count_deletions(&self, count: usize) {
        self.storage.count(&self.log.partition, |counts| counts.delete_requests += count as u64);
    }

    /// Raises the log's start past the evicted records that have expired. Housekeeping does the rest.
    async fn apply_retention(&self, manifest: &Manifest) -> Result<(), TierError> {
        let Self { storage, log, .. } = self;
        let check = self.with_partition(|it| Ok(it.take_retention_check()));
        let Some((retention, expiry_ms)) = check.await? else { return Ok(()) };
        let bucket_end = manifest.end_offset;
        let pending_bytes = storage.with_log(log, move |log, _| log.bytes_from(bucket_end)).await?;
        let size_bytes = manifest.size_bytes().saturating_add(pending_bytes);
        let expiry = Expiry {
            start: retention.start,
            excess_bytes: u64::try_from(retention.bytes)
                .map_or(0, |it| size_bytes.saturating_sub(it)),
            before_ms: if retention.ms < 0 {
                i64::MIN
            } else {
                expiry_ms.saturating_sub(retention.ms)
            },
        };
        let until = log.folder.expired_until(manifest, expiry).await?;
        self.in_term(move |log| log.raise_start_offset(until.min(log.local_start_offset()))).await
    }

    pub(super) async fn upload_chunk(
        &self,
        change: &mut ManifestChange<'_>,
        until: Offset,
    ) -> Result<ChunkUpload, TierError> {
        let Self { storage, log, .. } = self;
        let bucket_end = change.manifest().end_offset;
        if bucket_end >= until {
            return Ok(ChunkUpload::NothingLeft);
        }
        let position = storage.with_log(log, move |log, _| {
            let floor = log.segment_base_for(bucket_end).max(log.local_start_offset());
            // A small chunk must keep the tombstones that the log has purged.
            let floor = floor.max(log.purged_below());
            Ok((floor, log.bytes_from(bucket_end)?, log.epoch_starts_from(bucket_end)))
        });
        let (floor, new_bytes, epoch_starts) = position.await?;
        // The last chunks may have records that a log lacks before it leads.
        let floor = if log.term.duty == BucketDuty::Lead { floor } else { bucket_end };
        let mut base_offset = change.manifest().merge_base(new_bytes, floor);
        let pending_bytes =
            storage.with_log(log, move |log, _| log.bytes_from(base_offset)).await?;
        let bytes_max = storage.chunk_bytes.min(pending_bytes as usize);
        let _memory = storage.reserve_memory(bytes_max).await;
        if !storage.copy_throttle.delay().is_zero() {
            return Ok(ChunkUpload::Throttled);
        }
        let mut read = self.read_batches(base_offset..until, bytes_max).await;
        // The batches of the small chunks may be corrupt by now, or leave no room for the next.
        if base_offset < bucket_end && !read.as_ref().is_ok_and(|it| it.0.end_offset > bucket_end) {
            base_offset = bucket_end;
            read = self.read_batches(base_offset..until, bytes_max).await;
        }
        let (read, stable_offset) = read?;
        if read.batches.is_empty() {
            return Ok(ChunkUpload::NothingLeft);
        }
        let size_bytes = read.batches.len();
        storage.copy_throttle.record(size_bytes);
        lock(&log.progress).last_upload = Some(storage.env.clock.now());
        reached!("upload");
        let aborted_txns = read.aborted_txns.iter().map(to_transaction).collect();
        let chunk = Chunk { base_offset, batches: read.batches, aborted_txns };
        change.add_chunk(chunk, &epoch_starts, stable_offset).await?;
        storage.count(&log.partition, |counts| {
            counts.copy_requests += 1;
            counts.copy_bytes += size_bytes as u64;
        });
        Ok(ChunkUpload::Done)
    }

    /// Also returns the last stable offset, below which the aborts are complete.
    pub(super) async fn read_batches(
        &self,
        offsets: Range<Offset>,
        bytes_max: usize,
    ) -> Result<(CheckedBatches, Offset), TierError> {
        let Self { storage, log, .. } = self;
        let until = offsets.end;
        let plan = storage.with_log(log, move |log, stable_offset| {
            // An open transaction may begin below the log's start, which the stable offset never does.
            let stable_offset = if stable_offset > log.start_offset() { stable_offset } else { 0 };
            // A sole replica may have lost its first segments, which leaves a gap in the bucket.
            let from = offsets.start.max(log.local_start_offset());
            let plan = log.plan_read_committed(from, offsets.end, bytes_max).ok();
            Ok(plan.filter(|_| offsets.start >= log.start_offset()).zip(Some(stable_offset)))
        });
        let (plan, stable_offset) = plan.await?.ok_or(TierError::Postponed)?;
        let plan = plan.with_epoch_max(log.term.leader_epoch);
        let mut read = self.with_partition(move |_| plan.read_checked(bytes_max)).await?;
        // An election may still cut a later marker.
        read.aborted_txns.retain(|it| it.first_offset < stable_offset || it.last_offset < until);
        Ok((read, stable_offset))
    }
}
