//! One visit of a replica to the bucket.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use super::compare::{Conflict, Lookups, Purpose, Step, compare, contradicts, history_of};
use super::older_disks::has_deleted_records;
use super::{RemoteLog, RemoteStorage, TierError};
use crate::log_dirs::DeletedFiles;
use crate::partition::{
    BucketDuty, FlushScope, Partition, ReplicaFacts, TierStatus, UploadPressure, UploadTerms,
};
use ottla_base::common::{LeaderEpoch, Offset, RetryBackoff};
use ottla_base::reached;
use ottla_config::BucketMode;
use ottla_remote::{Cleanup, Manifest, ManifestChange, Stamp};
use ottla_storage::{DeletedSegments, DiskError, Log};

const FLUSH_WAIT_MAX: Duration = Duration::from_secs(10);
const FLUSH_POLL_MAX: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Urgency {
    Routine,
    CrowdedDisk,
    /// A test pretends that this many milliseconds have passed.
    Ahead(i64),
    /// The broker stops, and uploads what it has committed as the leader of this epoch.
    Shutdown(LeaderEpoch),
}

impl RemoteStorage {
    pub(super) fn upload_terms(&self, urgency: Urgency) -> UploadTerms {
        let (pressure, ahead_ms) = match urgency {
            Urgency::Routine => (UploadPressure::None, 0),
            Urgency::CrowdedDisk => (UploadPressure::CrowdedDisk, 0),
            Urgency::Ahead(ms) => (UploadPressure::None, ms),
            Urgency::Shutdown(_) => (UploadPressure::Shutdown, 0),
        };
        UploadTerms { pressure, now_ms: self.env.clock.wall_ms().saturating_add(ahead_ms) }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum JobProgress {
    Done,
    /// Another job is to follow at once.
    More,
}

pub(super) struct Job<'a> {
    pub storage: &'a RemoteStorage,
    pub log: &'a RemoteLog,
    pub urgency: Urgency,
}

impl Job<'_> {
    pub async fn run(self) -> Result<JobProgress, TierError> {
        let Self { storage, log, .. } = self;
        if storage.config.load().remote.read_only {
            return self.catch_up(&Arc::new(storage.read_manifest(log).await?), None).await;
        }
        let purpose = match (log.term.duty, self.urgency) {
            (BucketDuty::Reconcile, _) => Purpose::TakeOver,
            (BucketDuty::Lead, _) | (_, Urgency::Shutdown(_)) => Purpose::Upload,
            (BucketDuty::Follow | BucketDuty::Read, _) => Purpose::Follow,
        };
        if purpose == Purpose::TakeOver && !log.mode().has_copy() && !self.is_restoring().await? {
            return self.take_back_own_records().await;
        }
        let generation = storage.ownership.check().await?;
        if purpose == Purpose::Follow {
            return self.follow(Arc::new(log.folder.manifest().await?)).await;
        }
        let mut change = self.begin_change(generation).await?;
        if purpose == Purpose::TakeOver && change.landed().end_offset == 0 {
            // A directory that is not mounted looks empty, but lacks its owner too.
            storage.ownership.ask().await?;
        }
        if purpose == Purpose::Upload {
            if log.mode() == BucketMode::Leaving && !self.status().await?.is_adopted {
                self.finish_deletion(&mut change).await?;
                return Ok(JobProgress::Done);
            }
            self.inherit_lag(change.landed()).await?;
        }
        loop {
            match self.compare(change.landed(), purpose).await? {
                Step::CutBucket { start_offset, end_offset, cut_epoch } => {
                    self.cut_bucket(&mut change, start_offset..end_offset, cut_epoch).await?;
                }
                Step::RaiseLogStart(offset) => {
                    self.in_term(move |log| log.raise_start_offset(offset)).await?;
                }
                Step::Agree => return self.upload(change).await,
                Step::TakeOver(takeover) => return self.take_over(change, takeover).await,
                Step::TakeBack => {
                    change.swap().await?;
                    return self.take_back_own_records().await;
                }
                step => return self.carry_out(step, change.landed()).await,
            }
        }
    }

    /// For the steps that change nothing in the bucket.
    pub(super) async fn carry_out(
        &self,
        step: Step,
        manifest: &Manifest,
    ) -> Result<JobProgress, TierError> {
        let problem = match step {
            Step::Lead => return self.lead(0).await,
            Step::CutLog(truncation) => {
                self.cut(truncation).await?;
                return Ok(JobProgress::Done);
            }
            Step::Wait => return Err(TierError::Postponed),
            Step::Stop(Conflict::OlderDisk) => return Err(TierError::LocalRecords),
            Step::Stop(Conflict::OtherRecords) => "has fewer or other records",
            Step::Stop(Conflict::EvictedRecordsAreMissing) => {
                "has evicted later ones, so its manifest was removed or replaced; if the bucket is an older \
                 copy, ottla.remote.skip.lost.records=true goes on after the gap"
            }
            step => unreachable!("{step:?} is no answer to this purpose"),
        };
        Err(TierError::Disagreement { bucket_end: manifest.end_offset, problem })
    }

    async fn follow(&self, manifest: Arc<Manifest>) -> Result<JobProgress, TierError> {
        match self.compare(&manifest, Purpose::Follow).await? {
            Step::Agree => self.adopt(&manifest).await?,
            step => return self.carry_out(step, &manifest).await,
        }
        self.evict_uploaded_segments(manifest).await?;
        Ok(JobProgress::Done)
    }

    async fn upload(&self, mut change: ManifestChange<'_>) -> Result<JobProgress, TierError> {
        self.adopt(change.landed()).await?;
        if let Urgency::Shutdown(_) = self.urgency {
            return self.finish_uploads(&mut change).await;
        }
        let result = self.update_bucket(&mut change).await;
        // After a failure, the bucket still has what it had.
        self.evict_uploaded_segments(change.landed().clone()).await?;
        result
    }

    /// Sets the bucket's records after `kept` aside.
    async fn cut_bucket(
        &self,
        change: &mut ManifestChange<'_>,
        kept: Range<Offset>,
        cut_epoch: LeaderEpoch,
    ) -> Result<(), TierError> {
        let Self { storage, log, .. } = self;
        let (from, path) = (change.landed().end_offset, change.cut_path());
        // A power loss must not leave the bucket's start beyond the log.
        self.flush(move |log| log.durable_until() >= kept.start).await?;
        change.raise_start(kept.start).await?;
        let _memory = storage.reserve_memory(storage.chunk_bytes).await;
        change.cut(kept.end).await?;
        change.note_cut(cut_epoch);
        // In any case, this keeps an earlier leader from adding what is cut.
        change.swap().await?;
        let (partition, to) = (log.partition.name(), change.landed().end_offset);
        if to < from {
            tracing::warn!(%partition, from, to, path, "records that the partition has given up are set aside in the bucket");
        }
        Ok(())
    }

    /// Runs `step` on the blocking pool, since it takes the partition's lock.
    pub(super) fn with_partition<R: Send + 'static>(
        &self,
        step: impl FnOnce(&Partition) -> Result<R, DiskError> + Send + 'static,
    ) -> impl Future<Output = Result<R, TierError>> {
        let partition = self.log.partition.clone();
        self.storage.on_disk(partition.dir_index(), move || step(&partition))
    }

    /// Like [`RemoteStorage::with_log`], for a `step` that cannot fail.
    pub(super) fn in_term<R: Send + 'static>(
        &self,
        step: impl FnOnce(&mut Log) -> R + Send + 'static,
    ) -> impl Future<Output = Result<R, TierError>> {
        self.storage.with_log(self.log, move |log, _| Ok(step(log)))
    }

    /// Runs [`Partition::inspect`] on the blocking pool.
    pub(super) async fn inspect<R: Send + 'static>(
        &self,
        inspect: impl FnOnce(&Log, &ReplicaFacts) -> Result<R, DiskError> + Send + 'static,
    ) -> Result<R, TierError> {
        let term = self.log.term;
        let result = self.with_partition(move |it| it.inspect(term, inspect).transpose());
        result.await?.ok_or(TierError::Postponed)
    }

    pub(super) async fn compare(
        &self,
        manifest: &Arc<Manifest>,
        purpose: Purpose,
    ) -> Result<Step, TierError> {
        let Self { storage, log, .. } = self;
        let keys = &storage.config.load_full().remote;
        let mut lookups = Lookups {
            replaces_generation: keys.replace_generation == Some(log.generation - 1),
            skips_lost_records: keys.skips_lost_records,
            ..Lookups::default()
        };
        let bucket_end = manifest.end_offset;
        let is_beyond_bucket =
            move |log: &mut Log| log.has_evicted_records() && log.local_start_offset() > bucket_end;
        if purpose == Purpose::Upload && self.in_term(is_beyond_bucket).await? {
            lookups.has_later_objects = log.folder.has_later_objects(manifest).await?;
        }
        let (manifest, now_ms) = (manifest.clone(), storage.env.clock.wall_ms());
        let cleanup = Cleanup::of(&log.partition.config());
        let comparison = self.inspect(move |log, replica| {
            lookups.has_deleted_records =
                manifest.has_older_disks && has_deleted_records(log, &manifest, cleanup, now_ms)?;
            Ok(compare(log, &manifest, replica, lookups, purpose))
        });
        comparison.await
    }

    pub(super) async fn begin_change(
        &self,
        generation: i64,
    ) -> Result<ManifestChange<'_>, TierError> {
        let Self { storage, log, .. } = self;
        let leader_epoch = match self.urgency {
            Urgency::Shutdown(epoch) => epoch,
            _ => log.term.leader_epoch,
        };
        let stamp = Stamp { generation, leader_epoch: leader_epoch.0 };
        let change = ManifestChange::begin(&log.folder, &storage.env, stamp).await?;
        Ok(change.with_points(storage.ownership.points()))
    }

    pub(super) async fn status(&self) -> Result<TierStatus, TierError> {
        let (term, terms) = (self.log.term, self.storage.upload_terms(self.urgency));
        let status = self.with_partition(move |it| it.tier_status(term, terms));
        status.await?.ok_or(TierError::Postponed)
    }

    /// The higher of the log's and the manifest's start counts.
    pub(super) async fn adopt(&self, manifest: &Arc<Manifest>) -> Result<(), TierError> {
        self.log.replace_manifest(manifest.clone());
        let manifest = manifest.clone();
        let is_enabled = self.log.mode().is_tiered();
        let adoption = self.storage.with_log(self.log, move |log, stable_offset| {
            // An empty manifest may be left from an earlier time of tiering.
            let limit = if manifest.is_empty() { log.local_start_offset() } else { stable_offset };
            log.raise_start_offset(manifest.start_offset.min(limit));
            if is_enabled {
                log.adopt_history(history_of(&manifest), manifest.epochs())
            } else {
                Ok(())
            }
        });
        adoption.await
    }

    /// Flushes the log until `is_flushed` holds.
    pub(super) async fn flush(
        &self,
        is_flushed: impl Fn(&Log) -> bool + Copy + Send + 'static,
    ) -> Result<(), TierError> {
        let Self { storage, log, .. } = self;
        let (clock, mut backoff) = (&storage.env.clock, RetryBackoff::default());
        let mut deadline = None;
        while !self.in_term(move |log| is_flushed(log)).await? {
            let deadline = deadline.get_or_insert_with(|| {
                storage.log_dirs.schedule_flush(&log.partition, FlushScope::WriteBehind);
                clock.deadline_in(FLUSH_WAIT_MAX)
            });
            if clock.now() >= *deadline {
                return Err(TierError::Postponed);
            }
            clock.sleep(backoff.next_delay(FLUSH_POLL_MAX)).await;
        }
        Ok(())
    }

    /// Also ends the tiering of a log that has left the bucket.
    async fn evict_uploaded_segments(&self, manifest: Arc<Manifest>) -> Result<(), TierError> {
        let Self { storage, log, .. } = self;
        log.replace_manifest(manifest.clone());
        let status = self.status().await?;
        let has_evicted = status.start_offset < status.local_start;
        let config = Arc::clone(&log.partition.config());
        // Any replica may be the leader that has to finish the deletion.
        if !config.bucket_mode().is_tiered()
            && status.is_adopted
            && !has_evicted
            && (config.bucket_mode() == BucketMode::Backup
                || (manifest.is_empty() && !log.folder.has_orphans(&manifest).await?))
        {
            return storage.with_log(log, |log, _| log.forget_history()).await;
        }
        let (until, now_ms) =
            (status.evictable_end.min(manifest.end_offset), storage.env.clock.wall_ms());
        if until <= status.local_start || manifest.start_offset > status.start_offset {
            return Ok(());
        }
        // On a crowded disk, even a segment that keeps growing must be able to go.
        let is_crowded = self.urgency == Urgency::CrowdedDisk;
        let rolling = storage.with_log(log, move |log, _| {
            if until == log.end_offset() || (is_crowded && until > log.active_base_offset()) {
                log.roll(now_ms)
            } else {
                Ok(())
            }
        });
        // A full disk may fail these two, and older segments can go without them.
        let preparation =
            rolling.await.and(self.flush(move |log| log.has_flushed_segments_below(until)).await);
        let eviction = storage.with_log(log, move |log, stable_offset| {
            // Like its leader, a follower keeps all its records until a disagreement is settled.
            if contradicts(log, stable_offset, &manifest) {
                return Ok(DeletedSegments::default());
            }
            log.evict(|end, epoch| end <= until && manifest.epoch_for_offset(end - 1) == epoch)
        });
        let segments = eviction.await?;
        if !segments.is_empty() {
            reached!("eviction");
            reached!("eviction from a crowded disk", is_crowded);
            let delay_ms = if is_crowded { 0 } else { config.file_delete_delay_ms };
            storage.log_dirs.schedule_removal(
                log.partition.dir_index(),
                delay_ms,
                DeletedFiles::Segments(segments),
            );
        }
        preparation
    }
}
