//! In an unclean election the bucket wins. The new leader stamps the manifest, so that no earlier one
//! can add to it, and makes its own log continue it. A damaged sole replica does the same, and so does
//! the first leader after a restore. A tiered log skips what it lacks, and any other downloads it.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;

use super::TierError;
use super::compare::{Purpose, Step, Takeover, inexact_epoch_start, local_base};
use super::job::{Job, JobProgress};
use super::stand_in::{LOSS_PAUSES, is_lost_object};
use super::upload::CHUNKS_PER_SWAP_MAX;
use crate::partition::{FetchPosition, LeaderRecords, Partition, Truncation};
use crate::replication::PendingTruncation;
use ottla_base::common::{Offset, ProducerId};
use ottla_base::reached;
use ottla_config::BucketMode;
use ottla_metadata::is_internal_topic;
use ottla_protocol::batch::batches;
use ottla_remote::{Chunk, Manifest, ManifestChange, RemoteError, Transaction, retry};
use ottla_storage::{CompactedAgainst, History, Log, SourceGaps};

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

impl Job<'_> {
    /// Stamps the manifest, ends the transactions whose rest is lost, and catches up.
    pub(super) async fn take_over(
        &self,
        mut change: ManifestChange<'_>,
        takeover: Takeover,
    ) -> Result<JobProgress, TierError> {
        let log = self.log;
        // The mark of damage must outlast a crash, or half a download would pass for a whole log.
        self.with_partition(Partition::store_state).await?;
        // A live transaction stays as open as it would without the bucket. The log gets no other open
        // one, which may have been aborted since and would end with its producer's next commit.
        let live = self.in_term(|log| live_txns(log)).await?;
        change.note_whole_txns(|txn| {
            let is_live = live.get(&ProducerId(txn.producer_id)) == Some(&txn.first_offset);
            txn.is_whole || (txn.is_undecided && is_live)
        });
        let replacement = match takeover {
            Takeover::Continue => None,
            Takeover::Replace { refetch_from, deleted_end } => Some((refetch_from, deleted_end)),
            Takeover::UploadAndReplace { refetch_from, end_offset, deleted_end } => {
                let is_uploaded = self.upload_own_end(&mut change, end_offset).await?;
                is_uploaded.then_some((Some(refetch_from), deleted_end))
            }
            Takeover::KeepHole(from) => {
                tracing::error!(
                    partition = %log.partition.name(), from,
                    "lost records are not taken from the backup, which lacks tombstones that the log \
                     has removed; their keys may have no value or an older one"
                );
                None
            }
        };
        // A mirror aborts no open transaction, because its source will send the markers.
        if log.partition.is_closed() {
            change.note_whole_txns(|_| true);
        }
        if let Some((_refetch_from, deleted_end)) = replacement {
            reached!("hole filled from the bucket", _refetch_from.is_some());
            // The records that have replaced a coordinator's deleted ones may be among the lost.
            if log.mode() == BucketMode::Backup && !is_internal_topic(&log.partition.topic) {
                change.raise_start(deleted_end.min(change.manifest().end_offset)).await?;
            }
            for Transaction { producer_id, first_offset, .. } in
                change.abort_open_txns(|it| !it.is_whole).await?
            {
                let partition = log.partition.name();
                tracing::warn!(%partition, producer_id, first_offset, "aborting a transaction whose end is not in the bucket");
            }
        }
        change.reopen_outcomes();
        change.swap().await?;
        self.catch_up(change.landed(), replacement.and_then(|it| it.0)).await
    }

    /// Adds the log's records below `end_offset` to `change`. Returns `false` if they are corrupt too.
    async fn upload_own_end(
        &self,
        change: &mut ManifestChange<'_>,
        end_offset: Offset,
    ) -> Result<bool, TierError> {
        match self.upload_all(change, end_offset).await {
            Err(TierError::Disk(error)) if error.is_corruption() => {
                change.abandon();
                return Ok(false);
            }
            result => result?,
        }
        if self.in_term(|log| log.is_incomplete()).await? {
            tracing::warn!(
                partition = %self.log.partition.name(), end_offset,
                "a compacted log lacks records that had displaced earlier ones; keys that were written \
                 after `end_offset` may have only their backed-up value, or none"
            );
            change.note_lost_records();
        }
        let live = self.in_term(|log| live_txns(log)).await?;
        reached!("hole beside an open transaction", !live.is_empty());
        // The marker of the producer's earlier transaction may have been in the hole.
        change.note_whole_txns(|txn| {
            live.get(&ProducerId(txn.producer_id)).is_some_and(|first| *first <= txn.first_offset)
        });
        Ok(true)
    }

    /// Makes the log continue the bucket, and changes only the log.
    pub(super) async fn catch_up(
        &self,
        manifest: &Arc<Manifest>,
        refetch_from: Option<Offset>,
    ) -> Result<JobProgress, TierError> {
        let comparable_end = self.find_comparable_end(manifest).await?;
        let step =
            self.compare(manifest, Purpose::CatchUp { refetch_from, comparable_end }).await?;
        let (cut, history) = match step {
            Step::CatchUp { cut, history } => (cut, history),
            Step::Agree => {
                self.adopt(manifest).await?;
                return self.lead_at_end(manifest).await;
            }
            step => return self.carry_out(step, manifest).await,
        };
        if let Some(truncation) = cut {
            self.cut(truncation).await?;
        }
        if self.log.mode().is_tiered() {
            self.cut(Truncation::Skip(local_base(manifest, history))).await?;
            return self.lead_at_end(manifest).await;
        }
        if self.position().await?.end_offset < history.start_offset {
            let deleted = History { end_offset: history.start_offset, ..history };
            self.cut(Truncation::Skip(local_base(manifest, deleted))).await?;
        }
        self.download(manifest).await
    }

    /// Up to where the leader epochs tell whether the log has the bucket's records. An epoch whose start is
    /// not exact may have begun anywhere in the gap before it, and each chunk ends with a batch. So if it
    /// seems to begin at 9, in a chunk from 3 on, the log keeps nothing from 3 on.
    async fn find_comparable_end(
        &self,
        manifest: &Arc<Manifest>,
    ) -> Result<Option<Offset>, TierError> {
        let compared = manifest.clone();
        let start = self.inspect(move |log, replica| {
            // A sole replica has no other history, and a tiered log that is behind keeps no record.
            let matters = replica.was_replicated() && !replica.mode.is_tiered();
            Ok(if matters { inexact_epoch_start(log, &compared) } else { None })
        });
        let Some(start) = start.await? else { return Ok(None) };
        match self.log.folder.find_chunk(manifest, start - 1, i64::MIN).await {
            Ok(chunk) => Ok(chunk.filter(|it| it.end_offset > start).map(|it| it.base_offset)),
            // The log may be the last to have the records of a lost page.
            Err(error) if error.is_loss() => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    pub(super) async fn cut(&self, truncation: Truncation) -> Result<(), TierError> {
        let (partition, position) = (self.log.partition.clone(), self.position().await?);
        let pending = PendingTruncation { partition, position, truncation };
        let is_done = self.storage.follower.truncate(vec![pending]).await;
        if is_done { Ok(()) } else { Err(TierError::Postponed) }
    }

    /// Other partitions have their turn after a few chunks.
    async fn download(&self, manifest: &Manifest) -> Result<JobProgress, TierError> {
        let purged_below = manifest.compaction.purged_below;
        // After a cut this fails, because the term is over. The next job goes on.
        self.in_term(move |log| log.set_purged_below(log.purged_below().max(purged_below))).await?;
        let mut pauses = &LOSS_PAUSES[..];
        for _ in 0..CHUNKS_PER_SWAP_MAX {
            let offset = self.position().await?.end_offset;
            let attempt = || self.download_chunk(manifest, offset);
            match retry(&self.storage.env.clock, pauses, is_lost_object, attempt).await {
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
                    return self.lead_at_end(manifest).await;
                }
                // A log takes no batch of an epoch after its leader's.
                end if end == offset => return Err(RemoteError::Fenced.into()),
                _ => {}
            }
        }
        Ok(JobProgress::More)
    }

    /// A chunk counts as lost only while the bucket has `manifest`.
    async fn download_chunk(&self, manifest: &Manifest, offset: Offset) -> Result<(), TierError> {
        let Self { storage, log, .. } = self;
        let read = storage.read_chunk(&log.partition, &log.folder, manifest, offset).await;
        // A directory that is not mounted lacks the manifest too.
        if read.as_ref().is_err_and(is_lost_object)
            && !storage.read_manifest(log).await.is_ok_and(|it| it.version == manifest.version)
        {
            return Err(TierError::Postponed);
        }
        let Some((chunk, _memory)) = read? else { return Ok(()) };
        self.append(chunk.batches.clone(), manifest).await?;
        self.store_start_within(&chunk, offset).await
    }

    /// An empty log that started at `offset` inside a batch has taken all of it. Only the checkpoint
    /// tells a restart that the earlier records were deleted.
    async fn store_start_within(&self, chunk: &Chunk, offset: Offset) -> Result<(), TierError> {
        let mut headers = batches(&chunk.batches).flatten().map(|(header, _)| header);
        if headers.find(|it| it.next_offset() > offset).is_none_or(|it| it.base_offset >= offset) {
            return Ok(());
        }
        let log_dirs = self.storage.log_dirs.clone();
        let storing =
            self.with_partition(move |it| Ok(log_dirs.write_checkpoints_in(it.dir_index())));
        if storing.await? { Ok(()) } else { Err(TierError::Postponed) }
    }

    /// Leads with a log that has reached the end of the bucket.
    async fn lead_at_end(&self, manifest: &Manifest) -> Result<JobProgress, TierError> {
        // Any other node has put its markers into the bucket.
        if self.storage.config.load().remote.read_only
            && self.position().await?.end_offset == manifest.end_offset
        {
            let now_ms = self.storage.env.clock.wall_ms();
            self.append(manifest.abort_markers(self.log.term.leader_epoch, now_ms), manifest)
                .await?;
        }
        self.lead(manifest.end_offset).await
    }

    pub(super) async fn append(
        &self,
        batches: Bytes,
        manifest: &Manifest,
    ) -> Result<(), TierError> {
        // Only a complete copy is published, so it has all that it was compacted against.
        let compacted_against =
            CompactedAgainst { until: manifest.end_offset, epoch: manifest.last_epoch() };
        let gaps = SourceGaps { compacted_against, epoch_starts: manifest.epoch_starts() };
        self.append_of_copy(batches, manifest.start_offset, gaps).await
    }

    /// Appends batches of a copy that ends where its `gaps` were compacted against.
    pub(super) async fn append_of_copy(
        &self,
        batches: Bytes,
        start_offset: Offset,
        gaps: SourceGaps,
    ) -> Result<(), TierError> {
        let Self { storage, log, .. } = self;
        let (position, now_ms) = (self.position().await?, storage.env.clock.wall_ms());
        let high_watermark = gaps.compacted_against.until;
        let appending = self.with_partition(move |partition| {
            let records = LeaderRecords { batches: &batches, high_watermark, start_offset, gaps };
            partition.append_replicated(position, &records, now_ms)
        });
        if let Some(scope) = appending.await?.due_flush {
            storage.log_dirs.schedule_flush(&log.partition, scope);
        }
        Ok(())
    }

    pub(super) async fn position(&self) -> Result<FetchPosition, TierError> {
        let epoch = self.log.term.leader_epoch;
        let position = self.with_partition(move |it| Ok(it.reconciling_position(epoch)));
        position.await?.ok_or(TierError::Postponed)
    }

    /// Leads, once the log has flushed the records below `bucket_end`.
    pub(super) async fn lead(&self, bucket_end: Offset) -> Result<JobProgress, TierError> {
        self.flush(move |log| log.durable_until() >= bucket_end).await?;
        let epoch = self.position().await?.leader_epoch;
        let leading = self.with_partition(move |partition| {
            partition.lead_after_reconciling(epoch, bucket_end);
            partition.store_state()
        });
        leading.await?;
        Ok(JobProgress::Done)
    }
}
