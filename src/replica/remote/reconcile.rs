//! In an unclean election the bucket wins. The new leader stamps the manifest, so that no earlier one
//! can add to it, and makes its own log continue it. A damaged sole replica does the same, and so does
//! the first leader after a restore. A tiered log skips what it lacks, and any other downloads it.

use std::sync::Arc;

use bytes::Bytes;

use super::TierError;
use super::job::{Job, continues, history_of};
use super::upload::CHUNKS_PER_SWAP_MAX;
use crate::partition::{FetchPosition, LeaderRecords, Truncation};
use crate::replication::PendingTruncation;
use ottla_base::common::{LeaderEpoch, Offset};
use ottla_base::reached;
use ottla_remote::{Manifest, ManifestChange, RemoteError};
use ottla_storage::{History, LocalBase, Log};

/// Up to where `log` is known to have the same records as the bucket.
fn common_end(log: &Log, manifest: &Manifest) -> Offset {
    let mut epoch_end = manifest.end_offset;
    for (epoch, start) in manifest.epochs().rev() {
        let own_end = log.end_offset_for_epoch(epoch).map_or(0, |(_, end)| end.min(epoch_end));
        if log.epoch_for_offset(own_end - 1) == Some(epoch) {
            return own_end;
        }
        epoch_end = start;
    }
    0
}

/// Where a damaged log lacks records before its end, if the bucket has all from there on or can get them.
fn fillable_hole(log: &Log, manifest: &Manifest) -> Option<Offset> {
    let from = log.damaged_from().filter(|it| *it < log.end_offset().min(manifest.end_offset))?;
    // A compacted log cannot tell where its hole is, and says 0.
    let has_more =
        from == 0 || from >= log.start_offset() || manifest.start_offset < log.start_offset();
    (has_more && log.start_offset() <= manifest.end_offset).then_some(from)
}

/// Whether a later leader than the bucket's has gone on with other records, as while the backup was off.
fn has_outlived(log: &Log, manifest: &Manifest) -> bool {
    log.last_epoch() > Some(LeaderEpoch(manifest.stamp.leader_epoch)) && !continues(log, manifest)
}

/// Whether the log has other committed records than the bucket, at offsets that both have.
fn contradicts(log: &Log, stable_offset: Offset, manifest: &Manifest) -> bool {
    let from = common_end(log, manifest).max(log.start_offset()).max(manifest.start_offset);
    from < stable_offset && !continues(log, manifest)
}

/// What `log` can keep. If either side has compacted beyond that, keys would vanish or return.
fn usable_end(log: &Log, manifest: &Manifest, hole: Option<Offset>) -> Offset {
    let common_end = common_end(log, manifest);
    let end = common_end.min(hole.unwrap_or(Offset::MAX));
    let misses_tombstones = manifest.compaction.purged_below > end.max(log.purged_below());
    // The records between a hole and the common end come back from the bucket.
    let loses_keys = common_end < log.end_offset() && log.may_have_displaced_records();
    if misses_tombstones || loses_keys || log.first_dirty_offset() > end { 0 } else { end }
}

impl Job<'_> {
    /// Returns whether more is to be downloaded.
    pub(super) async fn reconcile(
        &self,
        mut change: ManifestChange<'_>,
    ) -> Result<bool, TierError> {
        let Self { storage, log, .. } = self;
        let (manifest, partition) = (change.landed().clone(), log.partition.clone());
        let is_backed_up = partition.config().is_backed_up();
        let compared = manifest.clone();
        let may_be_cut = self.was_mirror_since(&manifest).await?;
        let is_newer = storage.with_log(log, move |log, stable_offset| {
            let is_cut = may_be_cut && contradicts(log, stable_offset, &compared);
            Ok(is_cut || has_outlived(log, &compared))
        });
        // Both sides keep what they have, and the leader's next job deals with the disagreement.
        if is_backed_up && is_newer.await? {
            return self.lead(0).await.map(|()| false);
        }
        // The mark of damage must outlast a crash, or half a download would pass for a whole log.
        storage.on_disk(partition.dir_index(), move || partition.store_state()).await?;
        let comparison = storage.with_log(log, move |log, _| {
            let hole = fillable_hole(log, &manifest).filter(|_| is_backed_up);
            Ok((continues(log, &manifest).then(|| log.end_offset()), hole))
        });
        let (own_end, mut hole) = comparison.await?;
        // Filling a hole replaces all after it, so the bucket must have that first.
        if let Some(end_offset) = own_end.filter(|_| hole.is_some()) {
            match self.upload_all(&mut change, end_offset).await {
                Err(TierError::Disk(error)) if error.is_corruption() => {
                    change.abandon();
                    hole = None;
                }
                result => result?,
            }
        }
        if own_end.is_none() || hole.is_some() {
            if is_backed_up && self.may_have_lost_commit(change.manifest()).await? {
                reached!("commit marker lost to damage");
                // This is stored first, because the manifest shows the transactions only until the swap.
                let partition = log.partition.clone();
                storage.on_disk(partition.dir_index(), move || partition.widen_damage()).await?;
                hole = Some(0);
            }
            reached!("hole filled from the bucket", hole.is_some());
            change.abort_open_txns().await?;
        }
        change.swap().await?;
        self.catch_up(change.landed(), hole).await
    }

    /// Whether damage may have taken the marker of a transaction that is open in `manifest`, after
    /// its records had displaced others. If it is aborted, only the bucket has the values that count.
    async fn may_have_lost_commit(&self, manifest: &Manifest) -> Result<bool, TierError> {
        let suspect_end = self.storage.with_log(self.log, |log, _| {
            let is_suspect = log.damaged_from().is_some() && log.may_have_displaced_records();
            Ok(is_suspect.then(|| log.end_offset()))
        });
        Ok(suspect_end.await?.is_some_and(|end| manifest.has_open_txn_below(end)))
    }

    /// Like [`Self::reconcile`], but it changes only the log.
    pub(super) async fn catch_up(
        &self,
        manifest: &Arc<Manifest>,
        hole: Option<Offset>,
    ) -> Result<bool, TierError> {
        let compared = manifest.clone();
        let comparison = self.storage.with_log(self.log, move |log, _| {
            Ok((hole.is_some() || !continues(log, &compared)).then(|| {
                (log.history().map_or(0, |it| it.start_offset), usable_end(log, &compared, hole))
            }))
        });
        let Some((own_start, usable_end)) = comparison.await? else {
            self.adopt(manifest).await?;
            return self.lead_when_flushed(manifest.end_offset).await.map(|()| false);
        };
        let mut history = history_of(manifest);
        history.start_offset = history.start_offset.max(own_start.min(usable_end));
        let is_tiered = self.log.partition.config().remote_storage_enable;
        let position = self.position().await?;
        let is_blank = position.end_offset == history.start_offset && position.last_epoch.is_none();
        if usable_end < position.end_offset && !is_blank {
            self.cut(position, usable_end).await?;
        }
        if is_tiered {
            self.skip_to(history, manifest).await?;
            return self.lead(manifest.end_offset).await.map(|()| false);
        }
        if self.position().await?.end_offset < history.start_offset {
            self.skip_to(History { end_offset: history.start_offset, ..history }, manifest).await?;
        }
        self.download(manifest).await
    }

    async fn cut(&self, position: FetchPosition, offset: Offset) -> Result<(), TierError> {
        let (partition, truncation) = (self.log.partition.clone(), Truncation::To(offset));
        self.storage
            .follower
            .truncate(vec![PendingTruncation { partition, position, truncation }])
            .await;
        if offset < self.position().await?.end_offset { Err(TierError::Postponed) } else { Ok(()) }
    }

    async fn skip_to(&self, history: History, manifest: &Manifest) -> Result<(), TierError> {
        let base = LocalBase::without_producers(history, manifest.epochs());
        let (partition, now_ms) = (self.log.partition.clone(), self.storage.env.clock.wall_ms());
        let position = self.position().await?;
        self.storage
            .on_disk(partition.dir_index(), move || partition.skip_to(position, &base, now_ms))
            .await
    }

    /// Returns whether more is to be downloaded, after other partitions have had their turn.
    async fn download(&self, manifest: &Manifest) -> Result<bool, TierError> {
        let Self { storage, log, .. } = self;
        let purged_below = manifest.compaction.purged_below;
        // After a cut this fails, because the term is over. The next job goes on.
        let preparation = storage.with_log(log, move |log, _| {
            log.set_purged_below(log.purged_below().max(purged_below));
            Ok(())
        });
        preparation.await?;
        for _ in 0..CHUNKS_PER_SWAP_MAX {
            let offset = self.position().await?.end_offset;
            if let Some(entry) = log.folder.find_chunk(manifest, offset, i64::MIN).await? {
                let size_bytes = storage.chunk_bytes.min(entry.size_bytes as usize);
                let _memory = storage.upload_memory.acquire_many(size_bytes as u32).await;
                self.append(log.folder.read(manifest, &entry).await?.batches, manifest).await?;
                storage.count(&log.partition, |counts| {
                    counts.fetch_requests += 1;
                    counts.fetch_bytes += entry.size_bytes;
                });
            }
            match self.position().await?.end_offset {
                end if end >= manifest.end_offset => {
                    return self.finish_download(manifest).await.map(|()| false);
                }
                // A log takes no batch of an epoch after its leader's.
                end if end == offset => return Err(RemoteError::Fenced.into()),
                _ => {}
            }
        }
        Ok(true)
    }

    async fn finish_download(&self, manifest: &Manifest) -> Result<(), TierError> {
        reached!("download of a backup");
        // Only a node that cannot write to the bucket still finds open transactions there.
        let now_ms = self.storage.env.clock.wall_ms();
        self.append(manifest.abort_markers(self.log.term.leader_epoch, now_ms), manifest).await?;
        self.lead_when_flushed(manifest.end_offset).await
    }

    async fn append(&self, batches: Bytes, manifest: &Manifest) -> Result<(), TierError> {
        let Self { storage, log, .. } = self;
        let Manifest { start_offset, end_offset: high_watermark, .. } = *manifest;
        let (partition, now_ms) = (log.partition.clone(), storage.env.clock.wall_ms());
        let position = self.position().await?;
        let appending = storage.on_disk(partition.dir_index(), move || {
            let records = LeaderRecords { batches: &batches, high_watermark, start_offset };
            partition.append_replicated(position, &records, now_ms)
        });
        if let Some(scope) = appending.await?.due_flush {
            storage.log_dirs.schedule_flush(&log.partition, scope);
        }
        Ok(())
    }

    async fn lead_when_flushed(&self, bucket_end: Offset) -> Result<(), TierError> {
        self.flush(move |log| log.durable_until() >= bucket_end).await?;
        self.lead(bucket_end).await
    }

    async fn position(&self) -> Result<FetchPosition, TierError> {
        let (partition, epoch) = (self.log.partition.clone(), self.log.term.leader_epoch);
        let position = self
            .storage
            .on_disk(partition.dir_index(), move || Ok(partition.reconciling_position(epoch)));
        position.await?.ok_or(TierError::Postponed)
    }

    async fn lead(&self, bucket_end: Offset) -> Result<(), TierError> {
        let (partition, epoch) = (self.log.partition.clone(), self.log.term.leader_epoch);
        if self.position().await?.end_offset < bucket_end {
            return Err(TierError::Postponed);
        }
        let leading = self.storage.on_disk(partition.dir_index(), move || {
            partition.lead_after_reconciling(epoch, bucket_end);
            partition.store_state()
        });
        leading.await
    }
}
