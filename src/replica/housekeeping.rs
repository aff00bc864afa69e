//! What happens to logs by themselves: old segments go, checkpoints are written, silent producers
//! are forgotten, logs are flushed by age. One task per node; it takes a partition's lock only for
//! short steps.

use std::sync::Arc;
use std::time::Duration;

use super::flusher::FlushScope;
use super::partition::{Partition, disk_failed};
use super::replicas::{Dir, Replicas, lock};
use crate::common::Offset;
use crate::config::TopicConfig;
use crate::env::Instant;
use crate::storage::{CheckpointRow, DeletedLog, DeletedSegments, Log, SegmentInfo, StorageError};

/// Files that could not be removed for a shortage are tried again after this.
const REMOVE_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// How often each housekeeping task runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HousekeepingIntervals {
    /// `log.initial.task.delay.ms`: the delay before the first retention check and flush.
    pub initial_delay: Duration,
    /// `log.retention.check.interval.ms`
    pub retention: Duration,
    /// `replica.high.watermark.checkpoint.interval.ms`
    pub checkpoints: Duration,
    /// `producer.id.expiration.check.interval.ms`
    pub producer_expiration: Duration,
    /// `log.flush.scheduler.interval.ms`. `None` disables flushing by age.
    pub flush: Option<Duration>,
}

/// When each housekeeping task is next due.
struct HousekeepingSchedule {
    intervals: HousekeepingIntervals,
    retention: Instant,
    checkpoints: Instant,
    producer_expiration: Instant,
    flush: Option<Instant>,
    last_flush_round: Instant,
}

impl HousekeepingSchedule {
    fn new(intervals: HousekeepingIntervals, start: Instant) -> Self {
        let after_delay = start + intervals.initial_delay;
        Self {
            intervals,
            retention: after_delay,
            checkpoints: start + intervals.checkpoints,
            producer_expiration: start + intervals.producer_expiration,
            flush: intervals.flush.map(|_| after_delay),
            last_flush_round: start,
        }
    }

    fn next_deadline(&self) -> Instant {
        let next = self.retention.min(self.checkpoints).min(self.producer_expiration);
        self.flush.map_or(next, |flush| next.min(flush))
    }

    /// Returns the tasks that are due and reschedules each of them one interval later.
    fn take_due(&mut self, now: Instant) -> DueTasks {
        let due = |deadline: &mut Instant, interval: Duration| {
            let is_due = *deadline <= now;
            if is_due {
                *deadline = now + interval;
            }
            is_due
        };
        let intervals = self.intervals;
        let flush = self.flush.as_mut().zip(intervals.flush);
        DueTasks {
            retention: due(&mut self.retention, intervals.retention),
            checkpoints: due(&mut self.checkpoints, intervals.checkpoints),
            producer_expiration: due(&mut self.producer_expiration, intervals.producer_expiration),
            flush: flush.is_some_and(|(deadline, interval)| due(deadline, interval)).then(|| {
                FlushRound { previous: std::mem::replace(&mut self.last_flush_round, now), now }
            }),
        }
    }
}

impl Replicas {
    /// Runs until dropped.
    pub async fn run_housekeeping(self: Arc<Self>, intervals: HousekeepingIntervals) {
        let clock = self.env().clock.clone();
        let mut schedule = HousekeepingSchedule::new(intervals, clock.now());
        loop {
            let next = self
                .next_removal()
                .map_or(schedule.next_deadline(), |at| at.min(schedule.next_deadline()));
            // Woken early when files were deleted, which may be due sooner.
            let _ = clock.timeout_at(next, self.deletions.notified()).await;
            let work = schedule.take_due(clock.now());
            let replicas = self.clone();
            let done = self.env().tasks.spawn_blocking(move || replicas.tidy_up(work)).await;
            if let Err(error) = done {
                tracing::error!(%error, "log housekeeping failed");
            }
        }
    }

    fn tidy_up(self: &Arc<Self>, work: DueTasks) {
        let now_ms = self.env().clock.wall_ms();
        if work.retention {
            self.delete_old_segments(now_ms);
        }
        if work.producer_expiration {
            for partition in self.partitions() {
                partition.with_state(|state, _| {
                    if let Some(log) = &mut state.log {
                        log.expire_producers(now_ms);
                    }
                });
            }
        }
        if let Some(round) = work.flush {
            for partition in self.partitions().iter().filter(|it| it.take_flush_by_age(round)) {
                self.schedule_flush(partition, FlushScope::WholeLog);
            }
        }
        if work.checkpoints {
            self.write_checkpoints();
            self.create_missing_logs();
        }
        self.remove_due_files();
    }

    /// One round of retention over all replicas: by time, by size, below the log start. The files
    /// go after `file.delete.delay.ms`.
    pub fn delete_old_segments(&self, now_ms: i64) {
        for partition in self.partitions() {
            match partition.delete_old_segments(now_ms) {
                Ok(deleted) if deleted.is_empty() => {}
                Ok(deleted) => {
                    let delay_ms = partition.config.load().file_delete_delay_ms;
                    self.schedule_removal(
                        partition.dir_index(),
                        delay_ms,
                        DeletedFiles::Segments(deleted),
                    );
                }
                Err(error) => {
                    if let Some(error) = disk_failed(&error) {
                        self.directory_failed(&partition, &error);
                    }
                }
            }
        }
    }

    /// Writes down where each log starts, what is committed and what is durable.
    pub fn write_checkpoints(&self) {
        let partitions = self.partitions();
        for (at, dir) in self.dirs.iter().enumerate() {
            if self.is_offline(at) {
                continue;
            }
            let row = |partition: &Arc<Partition>| partition.checkpoint_row(at);
            if let Err(error) = dir.logs.write_checkpoints(partitions.iter().filter_map(row)) {
                self.handle_dir_error(at, &error);
            }
        }
    }
}

/// What is out of its log or directory, and still has files.
pub(super) enum DeletedFiles {
    Log(DeletedLog),
    Segments(DeletedSegments),
}

impl Replicas {
    /// Removes files `delay_ms` from now.
    pub(super) fn schedule_removal(&self, dir: usize, delay_ms: i64, deleted: DeletedFiles) {
        let delay = Duration::from_millis(u64::try_from(delay_ms).unwrap_or(0));
        let due = self.env().clock.deadline_in(delay);
        lock(&self.dirs[dir].deleted).push((due, deleted));
        self.deletions.notify_one();
    }

    fn next_removal(&self) -> Option<Instant> {
        let of_dir = |dir: &Dir| lock(&dir.deleted).iter().map(|(due, _)| *due).min();
        self.dirs.iter().filter_map(of_dir).min()
    }

    /// Removes what was deleted long enough ago.
    pub(super) fn remove_due_files(&self) {
        let now = self.env().clock.now();
        for (at, dir) in self.dirs.iter().enumerate() {
            let due: Vec<DeletedFiles> = {
                let mut deleted = lock(&dir.deleted);
                deleted.extract_if(.., |(due, _)| *due <= now).map(|(_, files)| files).collect()
            };
            for deleted in due {
                let removed = match &deleted {
                    DeletedFiles::Log(log) => dir.logs.remove_deleted(log),
                    DeletedFiles::Segments(segments) => segments.remove(),
                };
                if let Err(error) = removed {
                    self.handle_dir_error(at, &error);
                    if error.is_transient() {
                        lock(&dir.deleted).push((now + REMOVE_AGAIN_AFTER, deleted));
                    }
                }
            }
        }
    }
}

/// The tasks to run in one round of housekeeping.
#[derive(Clone, Copy)]
struct DueTasks {
    retention: bool,
    checkpoints: bool,
    producer_expiration: bool,
    flush: Option<FlushRound>,
}

/// The times of the current and the previous check of `flush.ms`.
#[derive(Clone, Copy)]
struct FlushRound {
    previous: Instant,
    now: Instant,
}

impl Partition {
    /// Whether `flush.ms` asks for a flush in this round; if so, its time begins anew.
    fn take_flush_by_age(&self, round: FlushRound) -> bool {
        let interval = Duration::from_millis(self.config.load().flush_ms.max(0) as u64);
        self.with_state(|state, _| {
            // A log that no round has seen was made after the previous one.
            let last_flush = state.last_flush.get_or_insert(round.previous);
            let is_due = state.unflushed_records > 0 && round.now - *last_flush >= interval;
            if is_due {
                *last_flush = round.now;
            }
            is_due
        })
    }

    /// Of the log in directory `dir`, be it a future one: it has no other there.
    fn checkpoint_row(&self, dir: usize) -> Option<CheckpointRow> {
        self.with_state(|state, _| {
            let future = state.future.as_ref().filter(|future| future.dir == dir);
            let log = match future {
                Some(future) => &future.log,
                None => state.log.as_ref().filter(|_| self.dir_index() == dir)?,
            };
            Some(log.checkpoint_row(self.name(), state.high_watermark))
        })
    }

    /// Takes out the segments that retention lets go.
    pub(super) fn delete_old_segments(&self, now_ms: i64) -> Result<DeletedSegments, StorageError> {
        let config = self.config.load();
        self.with_state(|state, _| {
            let high_watermark = state.high_watermark;
            let Some(log) = &mut state.log else { return Ok(DeletedSegments::default()) };
            let (until, active_too) = deletable_until(log, high_watermark, &config, now_ms)?;
            if active_too {
                log.roll(now_ms)?;
            }
            Ok(log.delete_segments_below(until)?)
        })
    }
}

/// Computes which segments retention may delete: those that end at or below the returned offset.
/// The returned flag says whether they include the active segment.
///
/// Sealed segments below the log start offset are always deletable. With `cleanup.policy=delete`,
/// so are the oldest committed segments that exceed `retention.bytes` and then `retention.ms`.
fn deletable_until(
    log: &Log,
    high_watermark: Offset,
    config: &TopicConfig,
    now_ms: i64,
) -> Result<(Offset, bool), StorageError> {
    let segments = log.segments();
    let mut until = log.start_offset();
    let first_live = segments.partition_point(|s| !s.is_active && s.next_base_offset <= until);
    let is_committed = |segment: &&SegmentInfo| segment.next_base_offset <= high_watermark;
    let mut candidates = segments[first_live..].iter().take_while(is_committed).peekable();
    if !config.cleanup_policy.delete || config.retains_all_records() {
        return Ok((until, false));
    }
    let mut includes_active = false;
    if let Ok(retention_bytes) = u64::try_from(config.retention_bytes) {
        let size_bytes: u64 = segments[first_live..].iter().map(|segment| segment.size_bytes).sum();
        let mut excess_bytes = size_bytes.saturating_sub(retention_bytes);
        while let Some(oldest) = candidates.next_if(|segment| segment.size_bytes <= excess_bytes) {
            excess_bytes -= oldest.size_bytes;
            (until, includes_active) = (oldest.next_base_offset, oldest.is_active);
        }
    }
    if config.retention_ms >= 0 {
        for segment in candidates {
            let newest = log.segment_largest_timestamp(segment.base_offset)?;
            if newest
                .is_none_or(|newest_ms| now_ms.saturating_sub(newest_ms) <= config.retention_ms)
            {
                break;
            }
            (until, includes_active) = (segment.next_base_offset, segment.is_active);
        }
    }
    Ok((until, includes_active))
}
