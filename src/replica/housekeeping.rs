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

/// How often each kind of work is due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HousekeepingIntervals {
    /// `log.initial.task.delay.ms`: before the first retention and flush.
    pub initial_delay: Duration,
    /// `log.retention.check.interval.ms`
    pub retention: Duration,
    /// `replica.high.watermark.checkpoint.interval.ms`
    pub checkpoints: Duration,
    /// `producer.id.expiration.check.interval.ms`
    pub producer_expiration: Duration,
    /// `log.flush.scheduler.interval.ms`; `None`: never.
    pub flush: Option<Duration>,
}

/// When each kind of work is due next.
struct HousekeepingSchedule {
    intervals: HousekeepingIntervals,
    retention: Instant,
    checkpoints: Instant,
    producer_expiration: Instant,
    flush: Option<Instant>,
    last_flush_round: Instant,
}

impl HousekeepingSchedule {
    fn new(every: HousekeepingIntervals, start: Instant) -> Self {
        let after_delay = start + every.initial_delay;
        Self {
            intervals: every,
            retention: after_delay,
            checkpoints: start + every.checkpoints,
            producer_expiration: start + every.producer_expiration,
            flush: every.flush.map(|_| after_delay),
            last_flush_round: start,
        }
    }

    fn next_deadline(&self) -> Instant {
        let next = self.retention.min(self.checkpoints).min(self.producer_expiration);
        self.flush.map_or(next, |flush| next.min(flush))
    }

    /// What is due now; each is due again an interval later.
    fn take_due(&mut self, now: Instant) -> DueTasks {
        let due = |at: &mut Instant, interval: Duration| {
            let is_due = *at <= now;
            if is_due {
                *at = now + interval;
            }
            is_due
        };
        let every = self.intervals;
        let flush = self.flush.as_mut().zip(every.flush);
        DueTasks {
            retention: due(&mut self.retention, every.retention),
            checkpoints: due(&mut self.checkpoints, every.checkpoints),
            producer_expiration: due(&mut self.producer_expiration, every.producer_expiration),
            flush: flush.is_some_and(|(at, interval)| due(at, interval)).then(|| FlushRound {
                previous: std::mem::replace(&mut self.last_flush_round, now),
                now,
            }),
        }
    }
}

impl Replicas {
    /// Runs until dropped.
    pub async fn run_housekeeping(self: Arc<Self>, every: HousekeepingIntervals) {
        let clock = self.env().clock.clone();
        let mut schedule = HousekeepingSchedule::new(every, clock.now());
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

/// What is due.
#[derive(Clone, Copy)]
struct DueTasks {
    retention: bool,
    checkpoints: bool,
    producer_expiration: bool,
    flush: Option<FlushRound>,
}

/// When the logs are looked through for `flush.ms`, and when they were before.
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

/// Segments that end at or below the result may go, all from the oldest on and never one that is
/// not committed: those below the log start, but not the active one; with the policy `delete` then
/// those over the size, then those too old, the active one too (the second value).
fn deletable_until(
    log: &Log,
    high_watermark: Offset,
    config: &TopicConfig,
    now_ms: i64,
) -> Result<(Offset, bool), StorageError> {
    let segments = log.segments();
    let mut until = log.start_offset();
    let below = segments.partition_point(|s| !s.is_active && s.next_base_offset <= until);
    let committed = |segment: &&SegmentInfo| segment.next_base_offset <= high_watermark;
    let mut left = segments[below..].iter().take_while(committed).peekable();
    if !config.cleanup_policy.delete || config.retains_all_records() {
        return Ok((until, false));
    }
    let mut active_too = false;
    if let Ok(most) = u64::try_from(config.retention_bytes) {
        let size_bytes: u64 = segments[below..].iter().map(|segment| segment.size_bytes).sum();
        let mut too_much = size_bytes.saturating_sub(most);
        while let Some(over) = left.next_if(|segment| segment.size_bytes <= too_much) {
            too_much -= over.size_bytes;
            (until, active_too) = (over.next_base_offset, over.is_active);
        }
    }
    if config.retention_ms >= 0 {
        for segment in left {
            let newest = log.segment_largest_timestamp(segment.base_offset)?;
            if newest.is_none_or(|at| now_ms.saturating_sub(at) <= config.retention_ms) {
                break;
            }
            (until, active_too) = (segment.next_base_offset, segment.is_active);
        }
    }
    Ok((until, active_too))
}
