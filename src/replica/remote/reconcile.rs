//! In an unclean election the bucket wins. The new leader stamps the manifest, so that no earlier one
//! can add to it, and makes its own log continue it. A damaged sole replica does the same, and so does
//! the first leader after a restore. A tiered log skips what it lacks, and any other downloads it.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::SemaphorePermit;

use super::TierError;
use super::job::{Job, continues, history_of, local_base};
use super::stand_in::{LOSS_PAUSES, is_lost_object};
use super::upload::CHUNKS_PER_SWAP_MAX;
use crate::partition::{FetchPosition, LeaderRecords, Truncation};
use crate::replication::PendingTruncation;
use ottla_base::common::{LeaderEpoch, Offset, ProducerId};
use ottla_base::reached;
use ottla_config::BucketMode;
use ottla_metadata::is_internal_topic;
use ottla_protocol::batch::batches;
use ottla_remote::{Chunk, Manifest, ManifestChange, RemoteError, Transaction, retry};
use ottla_storage::{Completeness, History, Log, LogCopy, Reliance, Sequel, SourceGaps};

/// Up to where `log` is known to have the same records as the bucket.
pub(super) fn common_end(log: &Log, manifest: &Manifest) -> Offset {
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

/// What the bucket can add to a log that has relied on `reliance`.
fn bucket_sequel(manifest: &Manifest, reliance: Reliance) -> Sequel {
    let Reliance { until, epoch } = reliance;
    let has_all = until <= manifest.end_offset
        && epoch.is_some()
        && manifest.epoch_for_offset(until - 1) == epoch;
    Sequel {
        end_offset: if has_all { until } else { 0 },
        purged_below: manifest.compaction.purged_below,
    }
}

/// From where the log lacks records before its end that the bucket may have. One that has relied on
/// records which neither has may lack any.
fn fillable_hole(log: &Log, manifest: &Manifest) -> Option<Offset> {
    let completeness = log.as_copy().completeness(bucket_sequel(manifest, log.reliance()));
    let from = if completeness == Completeness::LacksValues { 0 } else { log.damaged_from()? };
    let overlaps = !manifest.is_empty() && log.start_offset() <= manifest.end_offset;
    (overlaps && from < log.end_offset().min(manifest.end_offset)).then_some(from)
}

/// Whether deleted keys would return if the bucket's records were continued with the log's.
fn has_purged_beyond(log: &Log, manifest: &Manifest) -> bool {
    let Manifest { start_offset, end_offset, compaction, .. } = *manifest;
    let copy = LogCopy {
        start_offset,
        end_offset,
        relied_on_until: 0,
        purged_below: compaction.purged_below,
    };
    copy.completeness(Sequel::of_same_log(log.purged_below())).is_lacking()
}

/// The first offset of each transaction that its producer may yet end.
fn live_txns(log: &Log) -> HashMap<ProducerId, Offset> {
    let open = log.producers().with_open_txns();
    let mut txns = HashMap::from_iter(open.filter_map(|(id, it)| Some((id, it.txn_first_offset?))));
    if log.is_incomplete() {
        // The cleaner has seen at least the oldest one end, so its marker is lost.
        let oldest = txns.values().copied().min();
        txns.retain(|_, first_offset| Some(*first_offset) != oldest);
    }
    txns
}

/// The records below this were deleted on purpose, which the bucket may not have heard of.
fn deleted_end(log: &Log, manifest: &Manifest) -> Offset {
    let start_offset = log.start_offset().min(log.damaged_from().unwrap_or(Offset::MAX));
    let common_end = common_end(log, manifest);
    let has_diverged =
        log.last_epoch().is_some() && common_end < log.end_offset().min(manifest.end_offset);
    if has_diverged { start_offset.min(common_end) } else { start_offset }
}

/// Whether a later leader than the bucket's has gone on with other records, as while uploads were off.
fn has_outlived(log: &Log, manifest: &Manifest) -> bool {
    log.last_epoch() > Some(LeaderEpoch(manifest.stamp.leader_epoch)) && !continues(log, manifest)
}

/// Whether the log has other committed records than the bucket, at offsets that both have.
pub(super) fn contradicts(log: &Log, stable_offset: Offset, manifest: &Manifest) -> bool {
    let from = common_end(log, manifest).max(log.start_offset()).max(manifest.start_offset);
    from < stable_offset && !continues(log, manifest)
}

/// The start of the bucket's first epoch after those that it shares with `log`, unless that is exact.
fn inexact_epoch_start(log: &Log, manifest: &Manifest) -> Option<Offset> {
    let common_epoch = log.epoch_for_offset(common_end(log, manifest) - 1)?;
    let (_, start) = manifest.epochs().find(|(epoch, _)| *epoch > common_epoch)?;
    (start <= manifest.epochs_exact_from()).then_some(start)
}

/// What `log` can keep, and why it has to give up the rest. See [`Job::find_comparable_end`].
fn plan_truncation(
    log: &Log,
    manifest: &Manifest,
    hole: Option<Offset>,
    comparable_end: Offset,
) -> (Offset, Truncation) {
    let common_end = common_end(log, manifest);
    let kept = log.as_copy().below(common_end.min(comparable_end).min(hole.unwrap_or(Offset::MAX)));
    // The bucket may have got what follows a hole from this very log.
    let reliance = if hole.is_some() { Reliance::NONE } else { log.reliance() };
    let is_lacking = kept.completeness(bucket_sequel(manifest, reliance)).is_lacking();
    let offset = if is_lacking { 0 } else { kept.end_offset };
    if common_end < log.end_offset() {
        (offset, Truncation::DivergedAt(offset))
    } else {
        (offset, Truncation::Refetch(offset))
    }
}

impl Job<'_> {
    /// Returns whether more is to be downloaded.
    pub(super) async fn reconcile(
        &self,
        mut change: ManifestChange<'_>,
    ) -> Result<bool, TierError> {
        let Self { storage, log, .. } = self;
        let (manifest, partition) = (change.landed().clone(), log.partition.clone());
        let is_backed_up = log.mode() == BucketMode::Backup;
        if self.has_lost_folder(&manifest).await? {
            change.swap().await?;
            return self.take_back_own_records().await.map(|()| false);
        }
        match self.check_regain(&manifest).await {
            Err(TierError::LocalRecords) => return self.lead(0).await.map(|()| false),
            result => result?,
        }
        let compared = manifest.clone();
        let may_be_cut = self.may_have_been_cut(&manifest).await?;
        let is_newer = storage.with_log(log, move |log, stable_offset| {
            let is_cut = may_be_cut && contradicts(log, stable_offset, &compared);
            Ok(is_cut || has_outlived(log, &compared))
        });
        // Both sides keep what they have, and the leader's next job deals with the disagreement.
        if is_newer.await? && (is_backed_up || !self.is_restoring().await?) {
            return self.lead(0).await.map(|()| false);
        }
        // The mark of damage must outlast a crash, or half a download would pass for a whole log.
        storage.on_disk(partition.dir_index(), move || partition.store_state()).await?;
        // A live transaction stays as open as it would without the bucket. The log gets no other open
        // one, which may have been aborted since and would end with its producer's next commit.
        let live = storage.with_log(log, |log, _| Ok(live_txns(log))).await?;
        change.note_whole_txns(|txn| {
            let is_live = live.get(&ProducerId(txn.producer_id)) == Some(&txn.first_offset);
            txn.is_whole || (txn.is_undecided && is_live)
        });
        let hole = if is_backed_up { self.find_hole(&mut change).await? } else { None };
        // Its source sends the rest of each.
        if log.partition.is_closed() {
            change.note_whole_txns(|_| true);
        }
        let compared = change.manifest().clone();
        let comparison = storage.with_log(log, move |log, _| {
            Ok((continues(log, &compared), deleted_end(log, &compared)))
        });
        let (is_continued, deleted_end) = comparison.await?;
        if !is_continued || hole.is_some() {
            reached!("hole filled from the bucket", hole.is_some());
            // The records that have replaced a coordinator's deleted ones may be among the lost.
            if is_backed_up && !is_internal_topic(&log.partition.topic) {
                change.raise_start(deleted_end.min(change.manifest().end_offset)).await?;
            }
            for Transaction { producer_id, first_offset, .. } in
                change.abort_open_txns(|it| !it.is_whole).await?
            {
                let partition = log.partition.name();
                tracing::warn!(%partition, producer_id, first_offset, "aborting a transaction whose end is not in the bucket");
            }
        }
        change.doubt_open_txns();
        change.swap().await?;
        self.catch_up(change.landed(), hole).await
    }

    /// Tiering may have been turned off and on before its records were deleted. If the log has lost some
    /// and gone on meanwhile, those are set aside so that its own can follow. Any other disagreement may
    /// come from an older disk, and is the operator's to settle.
    pub(super) async fn cut_outlived_uploads(
        &self,
        change: &mut ManifestChange<'_>,
    ) -> Result<(), TierError> {
        let Self { storage, log, .. } = self;
        let manifest = change.landed().clone();
        if log.mode() != BucketMode::Tiered
            || !log.partition.config().remote_log_delete_on_disable
            || log.partition.is_closed()
            || manifest.is_empty()
            || !manifest.is_tiered()
            || manifest.is_regained
        {
            return Ok(());
        }
        let comparison = storage.with_log(log, move |log, _| {
            // Turning tiering off gives up all evicted records.
            let has_left = !log.has_evicted_records() && has_outlived(log, &manifest);
            Ok(has_left.then(|| (log.start_offset(), common_end(log, &manifest))))
        });
        let Some((start_offset, common_end)) = comparison.await? else { return Ok(()) };
        self.flush(move |log| log.durable_until() >= start_offset).await?;
        let (from, path) = (change.landed().end_offset, change.cut_path());
        let to = common_end.max(start_offset).min(from);
        change.raise_start(start_offset.min(from)).await?;
        let _memory = storage.upload_memory.acquire_many(storage.chunk_bytes as u32).await;
        change.cut(to).await?;
        change.swap().await?;
        reached!("cut of outlived uploads");
        tracing::error!(
            partition = %log.partition.name(), from, to, path,
            "the log has gone on without records that it had uploaded; they are set aside in the bucket"
        );
        Ok(())
    }

    /// Returns from where the log is to be filled from its backup. That replaces all later records, so
    /// `change` gets those that only the log has.
    async fn find_hole(
        &self,
        change: &mut ManifestChange<'_>,
    ) -> Result<Option<Offset>, TierError> {
        let manifest = change.landed().clone();
        let partition = self.log.partition.name();
        let is_replicated = self.log.partition.was_replicated();
        let comparison = self.storage.with_log(self.log, move |log, _| {
            let hole = fillable_hole(log, &manifest);
            Ok(match hole {
                Some(_) if !continues(log, &manifest) => (hole, None),
                Some(_) if !has_purged_beyond(log, &manifest) => (hole, Some(log.end_offset())),
                // A repair must not cost the later records. After an election, the complete copy wins.
                Some(_) if is_replicated || log.damaged_from().is_none() => (hole, None),
                Some(from) => {
                    tracing::error!(
                        %partition, from,
                        "lost records are not taken from the backup, which lacks tombstones that the log \
                         has removed; their keys may have no value or an older one"
                    );
                    (None, None)
                }
                None => (None, None),
            })
        });
        let (hole, own_end) = comparison.await?;
        let Some(end_offset) = own_end else { return Ok(hole) };
        match self.upload_all(change, end_offset).await {
            Err(TierError::Disk(error)) if error.is_corruption() => {
                change.abandon();
                return Ok(None);
            }
            result => result?,
        }
        if self.storage.with_log(self.log, |log, _| Ok(log.is_incomplete())).await? {
            tracing::warn!(
                partition = %self.log.partition.name(), end_offset,
                "a compacted log lacks records that had displaced earlier ones; keys that were written \
                 after `end_offset` may have only their backed-up value, or none"
            );
            change.note_lost_records();
        }
        let live = self.storage.with_log(self.log, |log, _| Ok(live_txns(log))).await?;
        reached!("hole beside an open transaction", !live.is_empty());
        // The marker of the producer's earlier transaction may have been in the hole.
        change.note_whole_txns(|txn| {
            live.get(&ProducerId(txn.producer_id)).is_some_and(|first| *first <= txn.first_offset)
        });
        Ok(hole)
    }

    /// Like [`Self::reconcile`], but it changes only the log.
    pub(super) async fn catch_up(
        &self,
        manifest: &Arc<Manifest>,
        hole: Option<Offset>,
    ) -> Result<bool, TierError> {
        let (compared, comparable_end) =
            (manifest.clone(), self.find_comparable_end(manifest).await?);
        let comparison = self.storage.with_log(self.log, move |log, _| {
            Ok((hole.is_some() || !continues(log, &compared)).then(|| {
                (
                    log.history().map_or(0, |it| it.start_offset),
                    plan_truncation(log, &compared, hole, comparable_end),
                )
            }))
        });
        let Some((own_start, (usable_end, truncation))) = comparison.await? else {
            self.adopt(manifest).await?;
            return self.lead_at_end(manifest).await.map(|()| false);
        };
        let mut history = history_of(manifest);
        history.start_offset = history.start_offset.max(own_start.min(usable_end));
        let is_tiered = self.log.mode().is_tiered();
        let position = self.position().await?;
        let is_blank = position.end_offset == history.start_offset && position.last_epoch.is_none();
        if usable_end < position.end_offset && !is_blank {
            self.cut(position, truncation).await?;
        }
        if is_tiered {
            self.skip_to(history, manifest).await?;
            return self.lead_at_end(manifest).await.map(|()| false);
        }
        if self.position().await?.end_offset < history.start_offset {
            self.skip_to(History { end_offset: history.start_offset, ..history }, manifest).await?;
        }
        self.download(manifest).await
    }

    /// Up to where the leader epochs tell whether the log has the bucket's records. An epoch whose start is
    /// not exact may have begun anywhere in the gap before it, and each chunk ends with a batch. So if it
    /// seems to begin at 9, in a chunk from 3 on, the log keeps nothing from 3 on.
    async fn find_comparable_end(&self, manifest: &Arc<Manifest>) -> Result<Offset, TierError> {
        let Self { storage, log, .. } = self;
        // A sole replica has no other history, and a tiered log that is behind keeps no record.
        if !log.partition.was_replicated() || log.mode().is_tiered() {
            return Ok(Offset::MAX);
        }
        let compared = manifest.clone();
        let start = storage.with_log(log, move |log, _| Ok(inexact_epoch_start(log, &compared)));
        let Some(start) = start.await? else { return Ok(Offset::MAX) };
        Ok(match log.folder.find_chunk(manifest, start - 1, i64::MIN).await {
            Ok(Some(chunk)) if chunk.end_offset > start => chunk.base_offset,
            // The log may be the last to have the records of a lost page.
            Err(error) if !error.is_loss() => return Err(error.into()),
            _ => Offset::MAX,
        })
    }

    async fn cut(&self, position: FetchPosition, truncation: Truncation) -> Result<(), TierError> {
        let pending =
            PendingTruncation { partition: self.log.partition.clone(), position, truncation };
        let is_done = self.storage.follower.truncate(vec![pending]).await;
        if is_done { Ok(()) } else { Err(TierError::Postponed) }
    }

    async fn skip_to(&self, history: History, manifest: &Manifest) -> Result<(), TierError> {
        let base = local_base(manifest, history);
        self.cut(self.position().await?, Truncation::Skip(base)).await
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
        let mut pauses = &LOSS_PAUSES[..];
        for _ in 0..CHUNKS_PER_SWAP_MAX {
            let offset = self.position().await?.end_offset;
            let attempt = || self.download_chunk(manifest, offset);
            match retry(&storage.env.clock, pauses, is_lost_object, attempt).await {
                Err(loss) if is_lost_object(&loss) => {
                    self.stand_in_for_chunk(manifest, loss).await?;
                    // A run of lost chunks is waited for only once.
                    pauses = &LOSS_PAUSES[..1];
                }
                Err(error) => return Err(error),
                Ok(()) => pauses = &LOSS_PAUSES,
            }
            match self.position().await?.end_offset {
                end if end >= manifest.end_offset => {
                    reached!("download of a backup");
                    return self.lead_at_end(manifest).await.map(|()| false);
                }
                // A log takes no batch of an epoch after its leader's.
                end if end == offset => return Err(RemoteError::Fenced.into()),
                _ => {}
            }
        }
        Ok(true)
    }

    async fn download_chunk(&self, manifest: &Manifest, offset: Offset) -> Result<(), TierError> {
        let Some((chunk, _memory)) = self.read_current_chunk(manifest, offset).await? else {
            return Ok(());
        };
        self.append(chunk.batches.clone(), manifest).await?;
        self.store_start_within(&chunk, offset).await
    }

    /// Like [`Self::read_chunk`], but the chunk counts as lost only while the bucket has `manifest`.
    pub(super) async fn read_current_chunk(
        &self,
        manifest: &Manifest,
        offset: Offset,
    ) -> Result<Option<(Chunk, SemaphorePermit<'_>)>, TierError> {
        match self.read_chunk(manifest, offset).await {
            // A directory that is not mounted lacks the manifest too.
            Err(loss) if is_lost_object(&loss) => {
                match self.storage.read_manifest(self.log).await {
                    Ok(found) if found.version == manifest.version => Err(loss),
                    _ => Err(TierError::Postponed),
                }
            }
            result => result,
        }
    }

    /// An empty log that started at `offset` inside a batch has taken all of it. Only the checkpoint
    /// tells a restart that the earlier records were deleted.
    async fn store_start_within(&self, chunk: &Chunk, offset: Offset) -> Result<(), TierError> {
        let mut headers = batches(&chunk.batches).flatten().map(|(header, _)| header);
        if headers.find(|it| it.next_offset() > offset).is_none_or(|it| it.base_offset >= offset) {
            return Ok(());
        }
        let (log_dirs, dir_index) = (self.storage.log_dirs.clone(), self.log.partition.dir_index());
        let storing =
            self.storage.on_disk(dir_index, move || Ok(log_dirs.write_checkpoints_in(dir_index)));
        if storing.await? { Ok(()) } else { Err(TierError::Postponed) }
    }

    /// The first chunk that ends after `offset`, and the memory that it takes.
    pub(super) async fn read_chunk(
        &self,
        manifest: &Manifest,
        offset: Offset,
    ) -> Result<Option<(Chunk, SemaphorePermit<'_>)>, TierError> {
        let Self { storage, log, .. } = self;
        let Some(entry) = log.folder.find_chunk(manifest, offset, i64::MIN).await? else {
            return Ok(None);
        };
        let size_bytes = storage.chunk_bytes.min(entry.size_bytes as usize);
        let memory = storage.upload_memory.acquire_many(size_bytes as u32).await;
        let chunk = log.folder.read(manifest, &entry).await?;
        storage.count(&log.partition, |counts| {
            counts.fetch_requests += 1;
            counts.fetch_bytes += entry.size_bytes;
        });
        Ok(Some((chunk, memory.expect("nobody closes the semaphore"))))
    }

    /// Leads with a log that has reached the end of the bucket.
    async fn lead_at_end(&self, manifest: &Manifest) -> Result<(), TierError> {
        // Any other node has put its markers into the bucket.
        if self.storage.config.load().remote.read_only
            && self.position().await?.end_offset == manifest.end_offset
        {
            let now_ms = self.storage.env.clock.wall_ms();
            self.append(manifest.abort_markers(self.log.term.leader_epoch, now_ms), manifest)
                .await?;
        }
        self.lead_when_flushed(manifest.end_offset).await
    }

    pub(super) async fn append(
        &self,
        batches: Bytes,
        manifest: &Manifest,
    ) -> Result<(), TierError> {
        // Only a complete copy is published, so it has all that it has relied on.
        let reliance = Reliance { until: manifest.end_offset, epoch: manifest.last_epoch() };
        let gaps = SourceGaps { reliance, epoch_starts: manifest.epoch_starts() };
        self.append_of_copy(batches, manifest.start_offset, gaps).await
    }

    /// Appends batches of a copy that ends with the reliance of its `gaps`.
    pub(super) async fn append_of_copy(
        &self,
        batches: Bytes,
        start_offset: Offset,
        gaps: SourceGaps,
    ) -> Result<(), TierError> {
        let Self { storage, log, .. } = self;
        let (partition, now_ms) = (log.partition.clone(), storage.env.clock.wall_ms());
        let position = self.position().await?;
        let high_watermark = gaps.reliance.until;
        let appending = storage.on_disk(partition.dir_index(), move || {
            let records = LeaderRecords { batches: &batches, high_watermark, start_offset, gaps };
            partition.append_replicated(position, &records, now_ms)
        });
        if let Some(scope) = appending.await?.due_flush {
            storage.log_dirs.schedule_flush(&log.partition, scope);
        }
        Ok(())
    }

    pub(super) async fn lead_when_flushed(&self, bucket_end: Offset) -> Result<(), TierError> {
        self.flush(move |log| log.durable_until() >= bucket_end).await?;
        self.lead(bucket_end).await
    }

    pub(super) async fn position(&self) -> Result<FetchPosition, TierError> {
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
