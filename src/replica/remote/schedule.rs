//! When a replica needs the store. An idle partition costs no request.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use super::job::{Job, JobProgress, Urgency};
use super::{RemoteLog, RemoteStorage, TierError};
use crate::partition::{BucketDuty, TierStatus};
use ottla_base::common::{CompactSort, IntoBTree, Offset, doubled_delay, lock};
use ottla_base::env::Instant;
use ottla_config::BucketMode;
use ottla_remote::{Cleanup, RemoteError};
use ottla_storage::DiskError;

const TICK_MIN: Duration = Duration::from_millis(10);
const TICK_MAX: Duration = Duration::from_secs(1);
/// One skips to the bucket's end, and the next leads.
const RECONCILING_TERMS_MAX: usize = 2;
pub(super) const SWEEP_INTERVAL: Duration = Duration::from_secs(24 * 3600);

#[derive(Clone, Copy)]
pub(super) struct Progress {
    /// All that could be uploaded at this time is in the bucket.
    pub caught_up_at: Instant,
    /// How long records had waited before that, under earlier leaders. It is unknown at first.
    pub inherited_lag: Option<Duration>,
    /// The size of the local records after the bucket's end.
    pub pending_bytes: u64,
    /// Whether the bucket has records below the log's start.
    has_deletions: bool,
    pub last_upload: Option<Instant>,
    pub next_sweep: Instant,
    pub has_swept: bool,
    /// See [`ottla_remote::Sweep::expired_bytes`].
    pub expired_bytes: Option<u64>,
    /// The last sweep has found objects missing, and has not brought them back.
    pub has_lost_objects: bool,
    last_job: Option<Instant>,
    backoff: Duration,
}

impl Progress {
    pub fn new(now: Instant) -> Self {
        Self {
            caught_up_at: now,
            inherited_lag: None,
            expired_bytes: None,
            pending_bytes: 0,
            has_deletions: false,
            last_upload: None,
            next_sweep: now + SWEEP_INTERVAL,
            has_swept: false,
            has_lost_objects: false,
            last_job: None,
            backoff: Duration::ZERO,
        }
    }

    pub fn catch_up(&mut self, time: Instant) {
        self.caught_up_at = time;
        self.inherited_lag = self.inherited_lag.and(Some(Duration::ZERO));
    }

    fn has_rested_for(&self, time: Duration, now: Instant) -> bool {
        self.last_job.is_none_or(|last| last + time <= now)
    }
}

impl RemoteStorage {
    /// Waits a while for the replicas that are to lead but lack records of the bucket.
    pub async fn wait_for_leaders(&self) {
        let deadline = self.env.clock.deadline_in(10 * TICK_MAX);
        for partition in Vec::from_iter(self.topics.responsive_partitions()) {
            while self.env.clock.now() < deadline
                && partition.tier_term().is_some_and(|it| it.duty == BucketDuty::Reconcile)
            {
                self.env.clock.sleep(TICK_MIN).await;
            }
        }
    }

    /// Starts the jobs when they are due. Dropping the future ends all work.
    pub async fn run(self: Arc<Self>) {
        let _stop = self.stopping.clone().drop_guard();
        join_all((0..self.log_dirs.opened().len()).map(|index| self.keep_directory(index))).await;
    }

    /// Uploads and evicts as if `ahead_ms` had passed. A store that is away is tried for a while.
    pub async fn sweep_ahead(&self, ahead_ms: i64) {
        let deadline = self.env.clock.deadline_in(10 * TICK_MAX);
        let logs =
            Vec::from_iter(self.topics.responsive_partitions().filter_map(|it| self.log_of(&it)));
        for duty in [BucketDuty::Lead, BucketDuty::Follow] {
            for log in logs.iter().filter(|log| log.term.duty == duty) {
                let _turn = log.turn.lock().await;
                loop {
                    if self.run_job(log, Urgency::Ahead(ahead_ms)).await {
                        self.note_uploads(log, log.manifest().map_or(0, |it| it.end_offset));
                        break;
                    }
                    if self.env.clock.now() >= deadline {
                        break;
                    }
                    self.env.clock.sleep(10 * TICK_MIN).await;
                }
            }
        }
    }

    fn tick(&self) -> Duration {
        let keys = &self.config.load().remote;
        keys.task_interval.min(keys.upload_interval).clamp(TICK_MIN, TICK_MAX)
    }

    async fn keep_directory(self: &Arc<Self>, dir_index: usize) {
        loop {
            let storage = self.clone();
            // A disk that hangs is looked at again when it is back.
            let _ = self.env.tasks.spawn_blocking(move || storage.start_jobs(dir_index)).await;
            self.env.clock.sleep(self.tick()).await;
        }
    }

    // A future is compiled in each crate that runs it (D26). This leaves the jobs to `node`, which
    // runs them too, so that their 300 KB are not compiled twice.
    #[inline]
    fn start_jobs(self: &Arc<Self>, dir_index: usize) {
        let keys = &self.config.load().remote;
        self.copy_throttle.set_rate(keys.copy_bytes_per_second);
        self.fetch_throttle.set_rate(keys.fetch_bytes_per_second);
        let room_bytes = self.log_dirs.opened()[dir_index].storage().bytes_until_crowded();
        let urgency = if room_bytes == 0 { Urgency::CrowdedDisk } else { Urgency::Routine };
        if self.cache_dir() == Some(dir_index) {
            self.cache.trim(room_bytes);
            self.forget_counts_of_deleted_topics();
            self.check_backup_setting();
        }
        let mut logs =
            Vec::from_iter(self.topics.partitions_in(dir_index).filter_map(|it| self.log_of(&it)));
        // A job may have begun a newer term of one of them, whose entry has the turn.
        let keys = logs.iter().map(|it| (it.partition.topic_id, it.partition.index));
        let keys = keys.into_btree_set();
        lock(&self.logs)
            .retain(|key, it| it.partition.dir_index() != dir_index || keys.contains(key));
        // Under a quota, the partitions take turns.
        logs.compact_sort_by_key(|log| lock(&log.progress).last_upload);
        for log in logs {
            let is_due = self.has_work(&log, urgency).unwrap_or_else(|error| {
                self.handle_disk_error(&log, &error);
                false
            });
            if is_due && let Ok(turn) = log.turn.clone().try_lock_owned() {
                let storage = self.clone();
                self.spawn(async move {
                    storage.run_job(&log, urgency).await;
                    if log.term.duty == BucketDuty::Reconcile {
                        storage.reconcile_after(log, urgency).await;
                    }
                    drop(turn);
                });
            }
        }
    }

    /// A cut ends the term of `log`, and the partition serves only after the jobs of the next ones.
    async fn reconcile_after(&self, mut log: Arc<RemoteLog>, urgency: Urgency) {
        for _ in 0..RECONCILING_TERMS_MAX {
            let Some(next) = self.next_reconciling_log(&log).await else { return };
            self.run_job(&next, urgency).await;
            log = next;
        }
    }

    async fn next_reconciling_log(&self, log: &RemoteLog) -> Option<Arc<RemoteLog>> {
        let partition = log.partition.clone();
        let term = self.on_disk(partition.dir_index(), move || Ok(partition.tier_term())).await;
        let term = term.ok()?.filter(|it| *it != log.term && it.duty == BucketDuty::Reconcile)?;
        Some(self.log_in(&log.partition, term))
    }

    /// Also does what needs no store.
    fn has_work(&self, log: &RemoteLog, urgency: Urgency) -> Result<bool, DiskError> {
        let (partition, term, now) = (&log.partition, log.term, self.env.clock.now());
        let (config, is_crowded) = (partition.config(), urgency == Urgency::CrowdedDisk);
        if term.duty == BucketDuty::Reconcile
            && !partition.can_reconcile()
            && !partition.is_behind_restore()
        {
            partition.lead_after_reconciling(term.leader_epoch, 0);
        }
        if config.gives_up_evicted_records() {
            partition.in_term(term, |log, _| log.raise_start_offset(log.local_start_offset()));
        }
        let Some(status) = partition.tier_status(term, self.upload_terms(urgency))? else {
            return Ok(false);
        };
        let is_due = match term.duty {
            BucketDuty::Reconcile => return Ok(true),
            BucketDuty::Read => return Ok(false),
            BucketDuty::Lead => self.has_leader_work(log, &status),
            BucketDuty::Follow => status.has_pending_cut,
        };
        let progress = *lock(&log.progress);
        let interval =
            if is_crowded { Duration::ZERO } else { self.config.load().remote.task_interval };
        let has_chore = (config.bucket_mode().is_tiered() && !status.is_adopted)
            || status.evictable_end > status.local_start
            || (config.gives_up_evicted_records() && status.is_adopted);
        let is_due = is_due || (has_chore && progress.has_rested_for(interval, now));
        Ok(is_due && progress.has_rested_for(progress.backoff, now))
    }

    /// Also measures the lag, which must go on while the store is away.
    fn has_leader_work(&self, log: &RemoteLog, status: &TierStatus) -> bool {
        let (manifest, now) = (log.manifest(), self.env.clock.now());
        let bucket_end = manifest.as_ref().map_or(0, |it| it.end_offset).max(status.local_start);
        let pending_bytes = log
            .partition
            .in_term(log.term, |log, _| log.bytes_from(bucket_end).unwrap_or(log.size_bytes()));
        let progress = {
            let mut progress = lock(&log.progress);
            progress.pending_bytes = pending_bytes.unwrap_or(0);
            progress.has_deletions = manifest
                .as_ref()
                .is_some_and(|it| status.start_offset > it.start_offset && !it.is_empty());
            let is_uploaded = status.uploadable_end <= bucket_end || progress.pending_bytes == 0;
            // While jobs fail, the bucket's end may be that of another cluster's records.
            if is_uploaded && progress.backoff.is_zero() {
                progress.catch_up(now);
            }
            *progress
        };
        // A failed job may have found that the manifest is not of this log.
        if manifest.is_none() || progress.last_job.is_none() || !progress.backoff.is_zero() {
            return true;
        }
        if log.mode() == BucketMode::Leaving && !status.is_adopted {
            return progress.next_sweep <= now;
        }
        self.note_uploads(log, bucket_end);
        let cleanup = Some(Cleanup::of(&log.partition.config()));
        self.is_upload_due(&progress, status, bucket_end)
            || manifest.is_some_and(|it| {
                !it.is_empty()
                    && (it.cleanup != cleanup || self.is_replacement_due(log, &it, status))
            })
            || (progress.has_deletions && progress.has_rested_for(self.deletion_pause(), now))
            || status.has_retention_check
            || progress.next_sweep <= now
    }

    /// Each deletion costs a point, so those of one upload interval go together.
    fn deletion_pause(&self) -> Duration {
        let interval = self.config.load().remote.upload_interval;
        self.ownership.points().map_or(Duration::ZERO, |_| interval)
    }

    /// Tells the leader's followers and its cleaner that the bucket has the records below `end_offset`.
    fn note_uploads(&self, log: &RemoteLog, end_offset: Offset) {
        let are_skipped = self.config.load().remote.follower_fetch_last_tiered_offset;
        log.partition.note_uploads(log.term, end_offset, are_skipped);
    }

    pub(super) fn is_upload_due(
        &self,
        progress: &Progress,
        status: &TierStatus,
        bucket_end: i64,
    ) -> bool {
        let deadline = progress.caught_up_at + self.config.load().remote.upload_interval;
        let is_ripe = bucket_end < status.active_base
            || progress.inherited_lag > Some(Duration::ZERO)
            || progress.pending_bytes >= self.chunk_bytes as u64
            || deadline <= self.env.clock.deadline_in(self.tick());
        is_ripe
            && progress.pending_bytes > 0
            && bucket_end < status.uploadable_end
            && self.copy_throttle.delay().is_zero()
    }

    /// Returns whether the job has succeeded.
    async fn run_job(&self, log: &RemoteLog, urgency: Urgency) -> bool {
        let result = loop {
            let _permit = self.job_permits.acquire().await;
            match Box::pin(Job { storage: self, log, urgency }.run()).await {
                Ok(JobProgress::More) => {}
                result => break result,
            }
        };
        let (keys, now) = (&self.config.load().remote, self.env.clock.now());
        let mut progress = lock(&log.progress);
        progress.last_job = Some(now);
        progress.backoff = match &result {
            Ok(_) => Duration::ZERO,
            Err(TierError::Postponed) => TICK_MIN,
            Err(_) => doubled_delay(
                progress.backoff,
                keys.task_retry_backoff,
                keys.task_retry_backoff_max,
            ),
        };
        drop(progress);
        result.inspect_err(|error| self.report_failure(log, error)).is_ok()
    }

    fn report_failure(&self, log: &RemoteLog, error: &TierError) {
        match error {
            TierError::Postponed => return,
            TierError::Disk(error) => self.handle_disk_error(log, error),
            _ => {}
        }
        let progress = *lock(&log.progress);
        self.count(&log.partition, |counts| {
            counts.copy_errors += u64::from(progress.pending_bytes > 0);
            counts.delete_errors += u64::from(progress.has_deletions);
        });
        if self.job_warnings.try_acquire(self.env.clock.now().0).is_none() {
            return;
        }
        let partition = log.partition.name();
        match (log.term.duty, error) {
            (BucketDuty::Reconcile, _)
                if log.mode() == BucketMode::Backup && !log.partition.is_behind_restore() =>
            {
                tracing::error!(
                    %partition, %error,
                    "a replica that may lack records does not lead before it has seen the bucket. To go on \
                     without the backup, and lose what only that has, run: ottla tools configs --bootstrap-server \
                     HOST:PORT --alter --topic {} --add-config remote.log.copy.disable=true",
                    log.partition.topic
                )
            }
            (BucketDuty::Reconcile, _) => {
                tracing::error!(%partition, %error, "a replica that may lack records does not lead before it has seen the bucket")
            }
            (
                _,
                TierError::NotOwner
                | TierError::Remote(RemoteError::NoOwner)
                | TierError::Disagreement { .. }
                | TierError::LocalRecords,
            ) => {
                tracing::error!(%partition, %error, "nothing is uploaded or evicted")
            }
            _ if log.mode() == BucketMode::Leaving => {
                tracing::warn!(%partition, %error, "a topic that is no longer tiered stays in the bucket for now")
            }
            _ => tracing::warn!(%partition, %error, "uploads and evictions wait"),
        }
    }

    fn handle_disk_error(&self, log: &RemoteLog, error: &DiskError) {
        if error.is_corruption() {
            self.log_dirs.report_corruption();
        } else {
            self.log_dirs.handle_dir_error(log.partition.dir_index(), error);
        }
    }
}
