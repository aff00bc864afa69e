//! Repairs corrupt segments with the records of other replicas or the bucket, while the partition keeps its role
//! and takes writes. `scan.rs` looks for such segments, and so does every read.
//!
//! One task repairs one segment at a time: it checks the segment, makes sure that a replica has the
//! first bad record, writes a repaired copy, and swaps that in. `storage::repair` has the file work.
//! Where no patch can be made although a replica in sync has the records, this replica counts as
//! damaged instead, and fetches its log again from that segment on (`partition/follow.rs`).

mod scan;
#[cfg(test)]
mod tests;

use std::ops::Range;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;

use crate::log_dirs::{DeletedFiles, LogDirectories};
use crate::partition::{FlushScope, Partition, RepairSource, RewritePermit};
use crate::remote::RemoteStorage;
use crate::topics::TopicTable;
use ottla_base::common::{BrokerId, IntoBTree, Offset, TopicId};
use ottla_base::env::{Env, Instant};
use ottla_base::reached;
use ottla_base::telemetry::Metrics;
use ottla_storage::{DiskError, OfferOutcome, RepairStep, SegmentCheck, SegmentRepair};

/// The pause before the other replicas are asked again.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The pause after an attempt that may have copied most of a segment doubles up to this.
const REWRITE_RETRY_DELAY_MAX: Duration = Duration::from_secs(60);
/// For this long, readers are told to try again instead of that the records are corrupt.
const PATIENCE: Duration = Duration::from_secs(10);
/// How long a leader waits for bad records to be committed. Followers that lack them never will.
const COMMIT_PATIENCE: Duration = Duration::from_secs(2);
/// How much of a segment is checked in one call on the blocking pool.
const STEP_BYTES: u32 = 1 << 20;

/// A request for the batches from `offset` on.
#[derive(Debug, Clone, Copy)]
pub struct RepairFetch {
    pub replica: BrokerId,
    pub topic_id: TopicId,
    pub index: i32,
    pub offset: Offset,
}

/// Another replica's answer to a [`RepairFetch`].
#[derive(Default)]
pub struct ReplicaRecords {
    pub batches: Bytes,
    pub high_watermark: Offset,
    pub purged_below: Offset,
    /// That replica's log starts here or later.
    pub start_offset: Offset,
}

/// Resolves to `None` if the replica does not answer, and to no batches if it is fenced or cannot
/// read the offset.
pub type RepairFetchCallback = Box<
    dyn Fn(RepairFetch) -> Pin<Box<dyn Future<Output = Option<ReplicaRecords>> + Send>>
        + Send
        + Sync,
>;

/// Finds and repairs the corrupt segments of all replicas.
pub struct LogRepairer {
    env: Env,
    metrics: Arc<Metrics>,
    topics: Arc<TopicTable>,
    log_dirs: Arc<LogDirectories>,
    /// Present if the node has a bucket.
    pub(crate) remote: OnceLock<Arc<RemoteStorage>>,
}

/// A segment that is marked as corrupt.
struct RepairJob {
    partition: Arc<Partition>,
    base_offset: Offset,
    /// Kept between the attempts that only ask the other replicas.
    check: Option<SegmentCheck>,
    /// The offset for which the last copy was given up. The next one begins when a replica has it.
    stuck_at: Offset,
    first_failure_at: Option<Instant>,
    retry_at: Instant,
    is_overdue: bool,
    has_given_advice: bool,
}

/// Why an attempt has not repaired its segment.
enum RepairFailure {
    /// The segment is intact, has changed, or is in use by the cleaner or a move.
    Postponed,
    /// No replica has supplied these offsets as committed records.
    NoSource(Range<Offset>),
    /// The same, but a replica that may have them is up and has not answered.
    Silence(Range<Offset>),
    /// A replica in sync has the records, but they cannot be put into this log.
    Different,
    Disk(DiskError),
}

/// The files of the copy must be gone before the permit is, so the order of the fields matters.
struct Rewrite {
    repair: SegmentRepair,
    _permit: RewritePermit,
}

impl LogRepairer {
    pub(crate) fn new(
        env: &Env,
        metrics: &Arc<Metrics>,
        topics: &Arc<TopicTable>,
        log_dirs: &Arc<LogDirectories>,
    ) -> Self {
        Self {
            env: env.clone(),
            metrics: metrics.clone(),
            topics: topics.clone(),
            log_dirs: log_dirs.clone(),
            remote: OnceLock::new(),
        }
    }

    /// Repairs what is reported, until the future is dropped. It has no timer while nothing is.
    pub async fn run(self: Arc<Self>, fetch: RepairFetchCallback) {
        let mut jobs = Vec::new();
        loop {
            let partitions = self.topics.local_partitions().into_iter();
            let (partitions, skipped): (Vec<_>, Vec<_>) =
                partitions.partition(|it| !it.disk().is_stalled() && it.is_responsive());
            jobs = Self::collect_jobs(partitions, jobs);
            self.metrics.corrupt_segments.set(jobs.len() as i64);
            if jobs.is_empty() && skipped.is_empty() {
                self.log_dirs.corruption_reported().await;
                continue;
            }
            let (now, mut has_repaired) = (self.env.clock.now(), false);
            for job in jobs.iter_mut().filter(|job| job.retry_at <= now) {
                match Box::pin(self.attempt(job, &fetch)).await {
                    Ok(()) => (has_repaired, job.first_failure_at) = (true, None),
                    Err(failure) => self.handle_failure(job, failure),
                }
            }
            if !has_repaired {
                self.env.clock.sleep(RETRY_DELAY).await;
            }
        }
    }

    /// Lists the marked segments, and keeps what is `known` about them.
    fn collect_jobs(partitions: Vec<Arc<Partition>>, known: Vec<RepairJob>) -> Vec<RepairJob> {
        let key = |job: &RepairJob| (job.partition.topic_id, job.partition.index, job.base_offset);
        let mut known = known.into_iter().map(|job| (key(&job), job)).into_btree_map();
        let mut jobs = Vec::new();
        for partition in partitions {
            let first = jobs.len();
            for base_offset in partition.corrupt_segments() {
                let new = RepairJob {
                    partition: partition.clone(),
                    base_offset,
                    check: None,
                    stuck_at: 0,
                    first_failure_at: None,
                    retry_at: Instant::default(),
                    is_overdue: false,
                    has_given_advice: false,
                };
                let job = known.remove(&key(&new));
                jobs.push(job.filter(|it| Arc::ptr_eq(&it.partition, &partition)).unwrap_or(new));
            }
            partition.set_repair_overdue(jobs[first..].iter().any(|job| job.is_overdue));
        }
        jobs
    }

    async fn attempt(
        &self,
        job: &mut RepairJob,
        fetch: &RepairFetchCallback,
    ) -> Result<(), RepairFailure> {
        let partition = job.partition.clone();
        let check = match job.check.take().filter(SegmentCheck::is_current) {
            Some(check) => check,
            None => self.check_segment(&partition, job.base_offset).await?,
        };
        let check = job.check.insert(check);
        // After a failure, the next attempt or the repair itself tries again.
        drop(partition.seal_checked(check, self.env.clock.wall_ms()));
        self.log_dirs.schedule_flush(&partition, FlushScope::SealedSegments);
        let missing =
            check.first_missing(partition.repair_sources().start_offset.max(job.stuck_at));
        if let Some(missing) = missing.clone() {
            self.find_source(&partition, job.base_offset, missing, fetch).await?;
        }
        let permit = partition.try_rewrite().ok_or(RepairFailure::Postponed)?;
        let begun = partition.begin_repair(check, self.env.clock.wall_ms());
        let repair = begun.map_err(RepairFailure::Disk)?.ok_or(RepairFailure::Postponed)?;
        let result = self.rewrite(&partition, Rewrite { repair, _permit: permit }, fetch).await;
        // A follower may have cut the segment while it was read.
        let is_current = check.is_current();
        let from = missing.map(|offsets| offsets.start);
        match result {
            Ok(()) => {
                self.metrics.repaired_segments.inc();
                let (partition, segment) = (partition.name(), job.base_offset);
                (job.check, job.stuck_at) = (None, 0);
                reached!("repair of a segment");
                tracing::warn!(%partition, segment, from, "repaired a corrupt segment");
                Ok(())
            }
            Err(_) if !is_current => Err(RepairFailure::Postponed),
            Err(RepairFailure::NoSource(missing) | RepairFailure::Silence(missing))
                if Some(missing.start) != from =>
            {
                job.stuck_at = missing.start;
                Err(RepairFailure::Postponed)
            }
            Err(failure) => {
                job.check = None;
                let now = self.env.clock.now();
                let waited = now - job.first_failure_at.unwrap_or(now);
                job.retry_at = now + waited.min(REWRITE_RETRY_DELAY_MAX);
                Err(failure)
            }
        }
    }

    async fn check_segment(
        &self,
        partition: &Partition,
        base_offset: Offset,
    ) -> Result<SegmentCheck, RepairFailure> {
        let check = partition.with_log(|log| log.check_segment(base_offset));
        let mut check = check.ok().flatten().ok_or(RepairFailure::Postponed)?;
        while !check.is_done() {
            (check, _) = self.run_blocking(check, |check| check.step(STEP_BYTES)).await?;
        }
        Some(check).filter(|it| it.is_current() && it.is_damaged()).ok_or(RepairFailure::Postponed)
    }

    async fn rewrite(
        &self,
        partition: &Arc<Partition>,
        mut rewrite: Rewrite,
        fetch: &RepairFetchCallback,
    ) -> Result<(), RepairFailure> {
        loop {
            let step;
            (rewrite, step) = self.run_blocking(rewrite, |it| it.repair.advance()).await?;
            match step {
                RepairStep::Advance => {}
                RepairStep::Fetch(offset) => {
                    rewrite = self.supply(partition, rewrite, offset, fetch).await?;
                }
                RepairStep::Swap => break,
            }
        }
        let (partition, log_dirs) = (partition.clone(), self.log_dirs.clone());
        let now_ms = self.env.clock.wall_ms();
        let swap = move |rewrite: &mut Rewrite| {
            if !log_dirs.write_checkpoints_in(partition.dir_index()) {
                return Ok(false);
            }
            let swapped = partition.swap_in_repaired(&rewrite.repair, now_ms);
            let swapped = swapped.inspect_err(|it| log_dirs.handle_swap_error(&partition, it));
            let Some(old) = swapped? else { return Ok(false) };
            if let Err(error) = rewrite.repair.sync_dir() {
                log_dirs.handle_dir_error(partition.dir_index(), &error);
            }
            let delay_ms = partition.config().file_delete_delay_ms;
            log_dirs.schedule_removal(partition.dir_index(), delay_ms, DeletedFiles::Segments(old));
            Ok(true)
        };
        let (_, is_swapped) = self.run_blocking(rewrite, swap).await?;
        is_swapped.then_some(()).ok_or(RepairFailure::Postponed)
    }

    /// Asks one replica after the other for the batches from `offset` on, until some are taken.
    async fn supply(
        &self,
        partition: &Partition,
        mut rewrite: Rewrite,
        offset: Offset,
        fetch: &RepairFetchCallback,
    ) -> Result<Rewrite, RepairFailure> {
        let sources = partition.repair_sources();
        let mut failure = RepairFailure::NoSource(offset..offset + 1);
        for (rank, source) in sources.copies.into_iter().enumerate() {
            let Some(records) = self.fetch_from(partition, source, offset, fetch).await else {
                if let RepairFailure::NoSource(missing) = failure {
                    failure = RepairFailure::Silence(missing);
                }
                continue;
            };
            let committed_until = records.high_watermark.max(sources.high_watermark);
            // Its range may lack a tombstone or a marker for records that this log still has.
            let is_purged = records.purged_below > sources.purged_below;
            let offer = move |it: &mut Rewrite| match is_purged {
                true => Ok(OfferOutcome::Different),
                false => it.repair.offer(&records.batches, committed_until),
            };
            let outcome;
            (rewrite, outcome) = self.run_blocking(rewrite, offer).await?;
            match outcome {
                OfferOutcome::Taken => return Ok(rewrite),
                OfferOutcome::Different if rank < sources.in_sync_count => {
                    failure = RepairFailure::Different;
                }
                OfferOutcome::Different | OfferOutcome::Useless => {}
            }
        }
        Err(failure)
    }

    /// Lends `state` to `work` on the blocking pool.
    async fn run_blocking<S: Send + 'static, R: Send + 'static>(
        &self,
        mut state: S,
        work: impl FnOnce(&mut S) -> Result<R, DiskError> + Send + 'static,
    ) -> Result<(S, R), RepairFailure> {
        let done = self.env.tasks.spawn_blocking(move || work(&mut state).map(|it| (state, it)));
        done.await.map_err(|_| RepairFailure::Postponed)?.map_err(RepairFailure::Disk)
    }

    fn handle_failure(&self, job: &mut RepairJob, failure: RepairFailure) {
        let (partition, now) = (&job.partition, self.env.clock.now());
        let (name, segment, sources) =
            (partition.name(), job.base_offset, partition.repair_sources());
        let waited = now - *job.first_failure_at.get_or_insert(now);
        let gives_up = match &failure {
            RepairFailure::Postponed => return,
            RepairFailure::NoSource(missing) | RepairFailure::Silence(missing) => {
                let is_uncommitted = missing.start >= sources.high_watermark;
                sources.is_leader && is_uncommitted && waited >= COMMIT_PATIENCE
            }
            RepairFailure::Different => true,
            RepairFailure::Disk(error) => {
                self.log_dirs.handle_dir_error(partition.dir_index(), error);
                sources.is_leader && error.is_full()
            }
        };
        if gives_up && partition.give_up_corrupt_records(segment) {
            tracing::warn!(partition = %name, segment, "a corrupt segment cannot be patched, fetching the log anew from there");
            return self.log_dirs.notify_placement_changed();
        }
        let is_overdue = waited >= PATIENCE || sources.copies.is_empty();
        let was_overdue = std::mem::replace(&mut job.is_overdue, is_overdue);
        if matches!(failure, RepairFailure::Silence(_)) && is_overdue && !was_overdue {
            tracing::error!(partition = %name, segment, "records are corrupt or missing, and another replica or the bucket does not answer");
        }
        if let RepairFailure::NoSource(Range { start: from, end: to }) = failure
            && is_overdue
            && !std::mem::replace(&mut job.has_given_advice, true)
        {
            tracing::error!(
                partition = %name, segment, from, to,
                "records are corrupt or missing, and no other replica supplies them; start one that \
                 has them, restore the segment, or give up all before `to` with kafka-delete-records; \
                 a compacted topic needs retention.ms=-1, retention.bytes=-1 and \
                 cleanup.policy=compact,delete for that; docs/reference/files.md#gaps has another way"
            );
        }
    }

    async fn fetch_from(
        &self,
        partition: &Partition,
        source: RepairSource,
        offset: Offset,
        fetch: &RepairFetchCallback,
    ) -> Option<ReplicaRecords> {
        let Partition { topic_id, index, .. } = *partition;
        match source {
            RepairSource::Replica(replica) => {
                fetch(RepairFetch { replica, topic_id, index, offset }).await
            }
            RepairSource::Bucket => self.remote.get()?.read_for_repair(partition, offset).await,
        }
    }

    /// Succeeds if the `missing` records are committed and a source has the first, so that a copy of the
    /// segment at `base_offset` is worth beginning.
    async fn find_source(
        &self,
        partition: &Partition,
        base_offset: Offset,
        missing: Range<Offset>,
        fetch: &RepairFetchCallback,
    ) -> Result<(), RepairFailure> {
        let sources = partition.repair_sources();
        let (mut starts, mut has_silent) = (Vec::new(), false);
        for source in sources.copies {
            let answer = self.fetch_from(partition, source, missing.start, fetch).await;
            has_silent |= answer.is_none();
            let records = answer.unwrap_or_default();
            let committed_until = records.high_watermark.max(sources.high_watermark);
            if !records.batches.is_empty() && missing.end <= committed_until {
                return Ok(());
            }
            if source != RepairSource::Bucket {
                starts.push(records.start_offset);
            }
        }
        match starts.into_iter().min() {
            Some(start) if partition.skip_missing_start(base_offset, start) => {
                Err(RepairFailure::Postponed)
            }
            _ if has_silent => Err(RepairFailure::Silence(missing)),
            _ => Err(RepairFailure::NoSource(missing)),
        }
    }
}
