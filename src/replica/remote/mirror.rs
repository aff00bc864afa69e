//! The leader of a closed mirror uploads like any other, but its source may take records back (D47).
//!
//! A tiered log has the bucket cut first, so the bucket never has what the log has given up, and wins as usual.
//! A backed-up log waits for no store. Its backup is replaced afterwards, once the new one is whole.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::oneshot;

use super::job::{Job, Urgency, continues};
use super::{RemoteStorage, TierError};
use crate::Replicas;
use crate::partition::{BucketDuty, Truncation};
use crate::replication::PendingTruncation;
use ottla_base::reached;
use ottla_config::BucketMode;
use ottla_remote::{Cleanup, Manifest, ManifestChange};

/// A cut that takes longer goes on without its caller.
const CUT_WAIT_MAX: Duration = Duration::from_secs(5);

impl Replicas {
    /// Cuts closed mirrors as their sources ask. The ends of the logs tell which cuts are made.
    pub async fn cut_mirrors(&self, mut cuts: Vec<PendingTruncation>) {
        if let Ok(storage) = self.reader.remote_storage() {
            let tiered = cuts.extract_if(.., |it| storage.is_cut_first(it));
            join_all(tiered.map(|it| storage.cut_tiered_mirror(it))).await;
        }
        if !cuts.is_empty() {
            self.follower.truncate(cuts).await;
        }
    }
}

impl RemoteStorage {
    fn is_cut_first(&self, cut: &PendingTruncation) -> bool {
        matches!(cut.partition.config().bucket_mode(), BucketMode::Tiered | BucketMode::Paused)
            && !matches!(cut.truncation, Truncation::Skip(_))
            && self.metadata.image().uploads_mirrors()
    }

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
                storage.reconcile_after(log, Urgency::Routine).await;
                drop((turn, done));
            });
            end.await
        };
        let clock = &self.env.clock;
        clock.timeout_at(clock.deadline_in(CUT_WAIT_MAX), cutting).await;
    }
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
            Ok(partition.is_closed().then(|| partition.find_divergence(position, &truncation)))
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
            reached!("cut among evicted records");
            cut.truncation = Truncation::DivergedAt(to);
            self.await_bucket().await?;
        }
        storage.follower.truncate(vec![cut]).await;
        Ok(())
    }

    async fn await_bucket(&self) -> Result<(), TierError> {
        let partition = self.log.partition.clone();
        let change = self.storage.on_disk(partition.dir_index(), move || {
            partition.await_bucket();
            Ok(())
        });
        change.await
    }

    /// A cut among evicted records empties the log, and a crash may come before it has skipped them again.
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
            self.await_bucket().await?;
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
        if !is_uploaded || !self.may_have_been_cut(&manifest).await? {
            return Ok(());
        }
        let bucket_end = manifest.end_offset;
        let start = self.storage.with_log(self.log, move |log, _| {
            let is_replaced =
                manifest.last_epoch().is_some_and(|it| log.lacks_epoch_of(bucket_end, it));
            let is_cut = is_replaced || !continues(log, &manifest);
            Ok((is_cut && !log.has_evicted_records()).then(|| log.start_offset()))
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
