//! One visit of a replica to the bucket.

use std::sync::Arc;
use std::time::Duration;

use super::reconcile::contradicts;
use super::{RemoteLog, RemoteStorage, TierError};
use crate::log_dirs::DeletedFiles;
use crate::partition::{BucketDuty, FlushScope, TierStatus, UploadPressure, UploadTerms};
use ottla_base::common::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, RetryBackoff, lock};
use ottla_base::reached;
use ottla_config::BucketMode;
use ottla_remote::{Manifest, ManifestChange, Stamp};
use ottla_storage::{DeletedSegments, History, LocalBase, Log};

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

pub(super) struct Job<'a> {
    pub storage: &'a RemoteStorage,
    pub log: &'a RemoteLog,
    pub urgency: Urgency,
}

pub(super) fn history_of(manifest: &Manifest) -> History {
    let Manifest { start_offset, end_offset, .. } = *manifest;
    History { start_offset, end_offset, newest_ms: manifest.newest_ms() }
}

/// What a log needs in order to begin after this part of the bucket's records.
pub(super) fn local_base(manifest: &Manifest, history: History) -> LocalBase {
    let open = manifest.open_txns().iter().filter(|_| history.end_offset == manifest.end_offset);
    let open = open.map(|it| {
        (ProducerId(it.producer_id), ProducerEpoch(it.producer_epoch as i16), it.first_offset)
    });
    LocalBase::of_bucket(history, manifest.epochs(), open)
}

pub(super) fn continues(log: &Log, manifest: &Manifest) -> bool {
    log.continues(manifest.end_offset, manifest.last_epoch())
}

impl Job<'_> {
    /// Returns whether more is to be done at once.
    pub async fn run(self) -> Result<bool, TierError> {
        let Self { storage, log, .. } = self;
        if storage.config.load().remote.read_only {
            return self.catch_up(&Arc::new(storage.read_manifest(log).await?), None).await;
        }
        if log.term.duty == BucketDuty::Reconcile
            && !log.mode().has_copy()
            && !self.is_restoring().await?
        {
            return self.take_back_own_records().await.map(|()| false);
        }
        let generation = storage.ownership.check().await?;
        let leader_epoch = match self.urgency {
            Urgency::Shutdown(epoch) => epoch,
            _ if log.term.duty == BucketDuty::Follow => {
                let manifest = Arc::new(log.folder.manifest().await?);
                self.check_regain(&manifest).await?;
                self.adopt(&manifest).await?;
                return self.release(manifest).await.map(|()| false);
            }
            _ => log.term.leader_epoch,
        };
        let mut change = self.begin_change(generation, leader_epoch).await?;
        if log.term.duty == BucketDuty::Reconcile {
            return self.reconcile(change).await;
        }
        if log.mode() == BucketMode::Leaving && !self.status().await?.is_adopted {
            return self.finish_deletion(&mut change).await.map(|()| false);
        }
        self.check_regain(change.landed()).await?;
        self.inherit_lag(change.landed()).await?;
        self.replace_backup_of_cut_mirror(&mut change).await?;
        self.follow_bucket_of_cut_mirror(change.landed()).await?;
        self.undo_missed_cut(&mut change).await?;
        self.cut_outlived_uploads(&mut change).await?;
        self.check_agreement(change.landed()).await?;
        self.adopt(change.landed()).await?;
        if let Urgency::Shutdown(_) = self.urgency {
            return self.finish_uploads(&mut change).await;
        }
        let result = self.update_bucket(&mut change).await;
        lock(&log.progress).continued_version = Some(change.landed().version);
        // After a failure, the bucket still has what it had.
        self.release(change.landed().clone()).await?;
        result
    }

    pub(super) async fn begin_change(
        &self,
        generation: i64,
        leader_epoch: LeaderEpoch,
    ) -> Result<ManifestChange<'_>, TierError> {
        let Self { storage, log, .. } = self;
        let stamp = Stamp { generation, leader_epoch: leader_epoch.0 };
        let change = ManifestChange::begin(&log.folder, &storage.env, stamp).await?;
        Ok(change.with_points(storage.ownership.points()))
    }

    pub(super) async fn status(&self) -> Result<TierStatus, TierError> {
        let (partition, term) = (self.log.partition.clone(), self.log.term);
        let terms = self.storage.upload_terms(self.urgency);
        let status =
            self.storage.on_disk(partition.dir_index(), move || partition.tier_status(term, terms));
        status.await?.ok_or(TierError::Postponed)
    }

    async fn check_agreement(&self, manifest: &Arc<Manifest>) -> Result<(), TierError> {
        let (manifest, bucket_end) = (manifest.clone(), manifest.end_offset);
        if self.log.mode() == BucketMode::Leaving {
            return Ok(());
        }
        let evicted_end = self.find_evicted_end(&manifest).await?;
        let is_replaced = self.is_bucket_replaced(&manifest, evicted_end).await?;
        let problem = self.storage.with_log(self.log, move |log, _| {
            // The operator has given these up, by disabling tiering while this replica was away, or
            // together with the bucket.
            if is_replaced || (bucket_end + 1..=manifest.cleared_until).contains(&evicted_end) {
                let _ = log.advance_start_offset(evicted_end);
            }
            Ok(if evicted_end > bucket_end.max(log.start_offset()) {
                Some("has evicted later ones, so its manifest was removed or replaced; if the bucket is an older \
                 copy, ottla.remote.skip.lost.records=true goes on after the gap")
            } else if !manifest.is_empty() && !continues(log, &manifest) {
                Some("has fewer or other records")
            } else {
                None
            })
        });
        problem
            .await?
            .map_or(Ok(()), |problem| Err(TierError::Disagreement { bucket_end, problem }))
    }

    /// Whether the evicted records were in a bucket that `ottla.remote.replace.generation` has given up.
    async fn is_bucket_replaced(
        &self,
        manifest: &Manifest,
        evicted_end: Offset,
    ) -> Result<bool, TierError> {
        let replaced = self.storage.config.load().remote.replace_generation;
        Ok(replaced == Some(self.log.generation - 1)
            && evicted_end > 0
            && manifest.version == 0
            && !self.log.folder.has_later_objects(manifest).await?)
    }

    /// How far the bucket must reach. A log that has lost its first segments, or whose source has, goes on
    /// after a gap, and so does one whose lost records are to be skipped, unless the folder shows that there was a later manifest.
    async fn find_evicted_end(&self, manifest: &Manifest) -> Result<Offset, TierError> {
        let reading =
            self.storage.with_log(self.log, |log, _| Ok((log.history(), log.local_start_offset())));
        let (Some(history), local_start) = reading.await? else { return Ok(0) };
        let evicted_end = history.end_offset.min(local_start);
        let may_skip = self.storage.config.load().remote.skips_lost_records;
        let has_gap = (!history.is_confirmed() || may_skip)
            && evicted_end > manifest.end_offset.max(manifest.cleared_until)
            && !self.log.folder.has_later_objects(manifest).await?;
        Ok(if has_gap { manifest.end_offset } else { evicted_end })
    }

    /// The higher of the log's and the manifest's start counts.
    pub(super) async fn adopt(&self, manifest: &Arc<Manifest>) -> Result<(), TierError> {
        self.log.replace_manifest(manifest.clone());
        let manifest = manifest.clone();
        let is_enabled = self.log.mode().is_tiered();
        let adoption = self.storage.with_log(self.log, move |log, stable_offset| {
            // An empty manifest may be left from an earlier time of tiering.
            let limit = if manifest.is_empty() { log.local_start_offset() } else { stable_offset };
            // The offset is within the log, so this cannot fail.
            let _ = log.advance_start_offset(manifest.start_offset.min(limit));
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
        while !storage.with_log(log, move |log, _| Ok(is_flushed(log))).await? {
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

    /// Lets go of what the bucket's `manifest` makes needless here.
    async fn release(&self, manifest: Arc<Manifest>) -> Result<(), TierError> {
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
