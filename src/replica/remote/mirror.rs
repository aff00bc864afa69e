//! The leader of a closed mirror uploads like any other, but its source may take records back (D47).
//!
//! A tiered log has the bucket cut first, so the bucket never has what the log has given up, and wins as usual.
//! Only if the topic is opened before the log has followed does the log win, because clients then write to it.
//! A backed-up log waits for no store. Its backup is replaced afterwards, once the new one is whole.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::future::join_all;
use tokio::sync::oneshot;

use super::job::{Job, Urgency, continues, history_of, local_base};
use super::{RemoteStorage, TierError};
use crate::Replicas;
use crate::partition::{BucketDuty, TierStatus, Truncation};
use crate::replication::PendingTruncation;
use ottla_base::common::{Offset, lock};
use ottla_base::reached;
use ottla_config::BucketMode;
use ottla_protocol::batch::{batches, compute_crc};
use ottla_remote::{Cleanup, Manifest, ManifestChange};
use ottla_storage::Log;

/// A cut that takes longer goes on without its caller.
const CUT_WAIT_MAX: Duration = Duration::from_secs(5);

impl Replicas {
    /// Cuts closed mirrors as their sources ask. The ends of the logs tell which cuts are made.
    pub async fn cut_mirrors(&self, mut cuts: Vec<PendingTruncation>) {
        if let Ok(storage) = self.reader.remote_storage() {
            let tiered = cuts.extract_if(.., |it| is_cut_first(it));
            join_all(tiered.map(|it| storage.cut_tiered_mirror(it))).await;
        }
        if !cuts.is_empty() {
            self.follower.truncate(cuts).await;
        }
    }
}

fn is_cut_first(cut: &PendingTruncation) -> bool {
    matches!(cut.partition.config().bucket_mode(), BucketMode::Tiered | BucketMode::Paused)
        && !matches!(cut.truncation, Truncation::Skip(_))
}

impl RemoteStorage {
    async fn cut_tiered_mirror(self: &Arc<Self>, cut: PendingTruncation) {
        let Some(log) = self.log_of(&cut.partition) else { return };
        let (storage, (done, end)) = (self.clone(), oneshot::channel::<()>());
        let cutting = async {
            let turn = log.turn.clone().lock_owned().await;
            self.spawn(async move {
                let job = Job { storage: &storage, log: &log, urgency: Urgency::Routine };
                if let Err(error) = Box::pin(job.cut_bucket_and_log(cut)).await {
                    storage.report_failure(&log, &error);
                }
                drop((turn, done));
            });
            end.await
        };
        let clock = &self.env.clock;
        clock.timeout_at(clock.deadline_in(CUT_WAIT_MAX), cutting).await;
    }
}

/// The batches of a cut `segment` that are of the log's own past, and go on at the start of `offsets`.
fn own_batches(log: &Log, segment: &Bytes, mut offsets: Range<Offset>) -> Bytes {
    let mut own = BytesMut::new();
    for (header, batch) in batches(segment).flatten() {
        let is_next = header.base_offset <= offsets.start || !log.is_never_compacted();
        if is_next
            && !offsets.is_empty()
            && (offsets.start..log.end_offset()).contains(&header.last_offset())
            && log.epoch_for_offset(header.last_offset()) == Some(header.leader_epoch)
            && compute_crc(&batch) == header.crc
        {
            own.extend_from_slice(&batch);
            offsets.start = header.next_offset();
        }
    }
    own.freeze()
}

impl Job<'_> {
    /// If this is interrupted, the log still diverges from its source, which asks again.
    async fn cut_bucket_and_log(&self, mut cut: PendingTruncation) -> Result<(), TierError> {
        let Self { storage, log, .. } = self;
        let _permit = storage.job_permits.acquire().await;
        let generation = storage.ownership.check().await?;
        let mut change = self.begin_change(generation, cut.position.leader_epoch).await?;
        self.check_regain(change.landed()).await?;
        let (partition, position, truncation) =
            (cut.partition.clone(), cut.position, cut.truncation.clone());
        let search = storage.on_disk(partition.dir_index(), move || {
            partition
                .is_closed()
                .then(|| partition.find_divergence(position, &truncation))
                .transpose()
        });
        let offset = search.await?.flatten().ok_or(TierError::Postponed)?;
        let status = self.status().await?;
        let (from, path) = (change.landed().end_offset, change.cut_path());
        let memory = storage.upload_memory.acquire_many(storage.chunk_bytes as u32).await;
        change.cut(offset).await?;
        drop(memory);
        change.note_cleanup(Cleanup::of(&log.partition.config()));
        // In any case, this keeps an earlier leader from adding what is cut.
        change.swap().await?;
        log.replace_manifest(change.landed().clone());
        let (partition, to) = (cut.partition.clone(), change.landed().end_offset);
        if to < from {
            tracing::warn!(partition = %partition.name(), from, to, path, "records that a mirror's source lacks are set aside in the bucket");
        }
        if to.max(status.start_offset) < status.local_start {
            let mut history = history_of(change.landed());
            history.start_offset = history.start_offset.max(status.start_offset);
            cut.truncation = match history.start_offset < to {
                true => Truncation::Rewind(local_base(change.landed(), history)),
                false => Truncation::DivergedAt(to),
            };
        }
        storage.follower.truncate(vec![cut]).await;
        Ok(())
    }

    /// Has the bucket take back from `cut/` what this log has evicted and has not given up.
    pub(super) async fn undo_missed_cut(
        &self,
        change: &mut ManifestChange<'_>,
    ) -> Result<(), TierError> {
        let Self { storage, log, .. } = self;
        if !log.partition.has_mirror() || log.partition.is_closed() || !log.mode().is_tiered() {
            return Ok(());
        }
        let TierStatus { start_offset, local_start, .. } = self.status().await?;
        let manifest = change.landed().clone();
        let from = manifest.end_offset.max(start_offset);
        let is_continued = move |log: &mut Log, _| Ok(continues(log, &manifest));
        if from >= local_start || !storage.with_log(log, is_continued).await? {
            return Ok(());
        }
        self.flush(move |log| log.durable_until() >= start_offset).await?;
        change.raise_start(start_offset).await?;
        for key in log.folder.cut_segments(from..local_start).await? {
            let _memory = storage.upload_memory.acquire_many(storage.chunk_bytes as u32).await;
            let segment = log.folder.read_cut_segment(&key).await?;
            let offsets = change.manifest().end_offset..local_start;
            let own = storage.with_log(log, move |log, _| Ok(own_batches(log, &segment, offsets)));
            change.take_back(own.await?).await?;
        }
        if change.manifest().end_offset < local_start {
            change.abandon();
            return Ok(());
        }
        change.commit().await?;
        reached!("cut of the bucket undone");
        tracing::warn!(partition = %log.partition.name(), from, to = local_start, "the topic was opened before a mirror's cut was complete, so the bucket takes the records back");
        Ok(())
    }

    /// The log may have been cut without the bucket, while the topic was not tiered.
    pub(super) async fn follow_bucket_of_cut_mirror(
        &self,
        manifest: &Arc<Manifest>,
    ) -> Result<(), TierError> {
        let Self { storage, log, .. } = self;
        let is_tiered = log.mode().is_tiered() && manifest.is_tiered() && !manifest.is_empty();
        if !is_tiered || !log.partition.is_closed() || log.term.duty != BucketDuty::Lead {
            return Ok(());
        }
        let manifest = manifest.clone();
        let is_behind = storage.with_log(log, move |log, _| Ok(!continues(log, &manifest)));
        if is_behind.await? {
            let partition = log.partition.clone();
            let change = storage.on_disk(partition.dir_index(), move || {
                partition.await_bucket();
                Ok(())
            });
            change.await?;
            return Err(TierError::Postponed);
        }
        Ok(())
    }

    /// Whether the log may have been cut back to a source, while its backup was not.
    pub(super) async fn may_have_been_cut(&self, manifest: &Manifest) -> Result<bool, TierError> {
        let is_tiered = self.log.mode().is_tiered() && manifest.is_tiered();
        if is_tiered || !self.log.partition.has_mirror() {
            return Ok(false);
        }
        let status = self.status().await?;
        Ok(status.source_end.is_some() || status.copied_epochs_end.0 > manifest.stamp.leader_epoch)
    }

    pub(super) async fn replace_backup_of_cut_mirror(
        &self,
        change: &mut ManifestChange<'_>,
    ) -> Result<(), TierError> {
        let (partition, manifest) = (&self.log.partition, change.landed().clone());
        let is_uploaded = matches!(self.log.mode(), BucketMode::Backup | BucketMode::Tiered);
        // A cut ends the term. Within one, only the cleaner can take the backup's last batch from the log.
        let is_known = lock(&self.log.progress).continued_version == Some(manifest.version);
        if !is_uploaded || is_known || !self.may_have_been_cut(&manifest).await? {
            return Ok(());
        }
        let bucket_end = manifest.end_offset;
        let start = self.storage.with_log(self.log, move |log, _| {
            if log.has_evicted_records() {
                return Ok(None);
            }
            let is_continued = match manifest.last_epoch() {
                Some(epoch) => log.has_last_batch_of(bucket_end, epoch)?,
                None => continues(log, &manifest),
            };
            Ok((!is_continued).then(|| log.start_offset()))
        });
        let Some(start_offset) = start.await? else { return Ok(()) };
        // The old backup stays until the new one is whole.
        let status = self.status().await?;
        if status.uploadable_end < status.end_offset.min(bucket_end) {
            return Err(TierError::Postponed);
        }
        if status.source_end.is_some_and(|end| status.uploadable_end < end.min(bucket_end)) {
            let problem = "is a mirror that was cut, and has not caught up with its source since";
            return Err(TierError::Disagreement { bucket_end, problem });
        }
        change.begin_anew(start_offset, Default::default()).await?;
        self.upload_all_or_nothing(change, status).await?;
        change.note_cleanup(Cleanup::of(&partition.config()));
        change.commit().await?;
        Ok(())
    }
}
