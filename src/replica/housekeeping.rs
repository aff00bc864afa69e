//! Periodic log maintenance: retention, producer expiration, `flush.ms`, checkpoints, and the
//! removal of deleted files. Each log directory has a task of its own, so that a disk that hangs
//! holds up no other.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use super::log_dirs::{DeletedFiles, LogDirectories};
use super::partition::{FlushRound, FlushScope, Partition};
use super::replication::BrokerClocks;
use super::topics::{ReplicaLifecycle, TopicTable};
use ottla_base::common::millis;
use ottla_base::env::{Env, Instant};

/// How often each housekeeping task runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HousekeepingIntervals {
    /// `log.initial.task.delay.ms`: the delay before the first retention check and flush.
    pub initial_delay: Duration,
    /// `log.retention.check.interval.ms`
    pub retention: Duration,
    /// `ottla.log.retention.from.startup`
    pub retains_from_startup: bool,
    /// `replica.high.watermark.checkpoint.interval.ms`
    pub checkpoints: Duration,
    /// `producer.id.expiration.check.interval.ms`
    pub producer_expiration: Duration,
    /// `log.flush.scheduler.interval.ms`. `None` disables flushing by age.
    pub flush: Option<Duration>,
}

/// The tasks to run in one round of housekeeping.
#[derive(Clone, Copy)]
struct DueTasks {
    retention: bool,
    /// No record counts as older than this.
    record_age_max: Duration,
    checkpoints: bool,
    producer_expiration: bool,
    flush: Option<FlushRound>,
}

/// When each housekeeping task is next due.
struct HousekeepingSchedule {
    intervals: HousekeepingIntervals,
    start: Instant,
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
            start,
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
            record_age_max: if intervals.retains_from_startup {
                now - self.start
            } else {
                Duration::MAX
            },
            checkpoints: due(&mut self.checkpoints, intervals.checkpoints),
            producer_expiration: due(&mut self.producer_expiration, intervals.producer_expiration),
            flush: flush.is_some_and(|(deadline, interval)| due(deadline, interval)).then(|| {
                FlushRound { previous: std::mem::replace(&mut self.last_flush_round, now), now }
            }),
        }
    }
}

/// Runs the periodic tasks on all replicas.
pub struct Housekeeper {
    env: Env,
    topics: Arc<TopicTable>,
    log_dirs: Arc<LogDirectories>,
    lifecycle: Arc<ReplicaLifecycle>,
    clocks: Arc<BrokerClocks>,
}

impl Housekeeper {
    pub(super) fn new(
        env: &Env,
        topics: &Arc<TopicTable>,
        log_dirs: &Arc<LogDirectories>,
        lifecycle: &Arc<ReplicaLifecycle>,
        clocks: &Arc<BrokerClocks>,
    ) -> Self {
        Self {
            env: env.clone(),
            topics: topics.clone(),
            log_dirs: log_dirs.clone(),
            lifecycle: lifecycle.clone(),
            clocks: clocks.clone(),
        }
    }

    /// Runs each task when it is due, until the future is dropped.
    pub async fn run_housekeeping(self: Arc<Self>, intervals: HousekeepingIntervals) {
        let dirs = 0..self.log_dirs.opened().len();
        join_all(dirs.map(|dir_index| self.keep_directory(dir_index, intervals))).await;
    }

    async fn keep_directory(self: &Arc<Self>, dir_index: usize, intervals: HousekeepingIntervals) {
        let mut schedule = HousekeepingSchedule::new(intervals, self.env.clock.now());
        loop {
            let deadline = schedule.next_deadline();
            tokio::select! {
                biased;
                // That round creates the logs of the partitions that have come during the stall.
                () = self.log_dirs.opened()[dir_index].stall_ended.notified() => {
                    schedule.checkpoints = self.env.clock.now();
                }
                () = self.log_dirs.wait_for_removals(dir_index, deadline) => {}
            }
            let due = schedule.take_due(self.env.clock.now());
            let housekeeper = self.clone();
            let result =
                self.env.tasks.spawn_blocking(move || housekeeper.run_tasks(dir_index, due)).await;
            if let Err(error) = result {
                tracing::error!(%error, "log housekeeping failed");
            }
        }
    }

    fn run_tasks(&self, dir_index: usize, due: DueTasks) {
        let now_ms = self.env.clock.wall_ms();
        if due.retention {
            self.delete_old_segments(dir_index, now_ms, due.record_age_max);
        }
        if due.producer_expiration {
            for partition in self.topics.partitions_in(dir_index) {
                let expiry_ms = self.expiry_time_ms(&partition, now_ms);
                partition.change_log(|log| log.check_idle_producers(expiry_ms));
            }
        }
        if let Some(round) = due.flush {
            for partition in self.topics.partitions_in(dir_index) {
                if partition.take_flush_by_age(round) {
                    self.log_dirs.schedule_flush(&partition, FlushScope::WholeLog);
                }
            }
        }
        if due.checkpoints {
            self.log_dirs.write_checkpoints_in(dir_index);
            self.lifecycle.create_missing_logs(dir_index);
            self.lifecycle.store_flushed_topics();
            self.lifecycle.follower.cut_mirrors(self.topics.partitions_in(dir_index));
            self.tidy_up(dir_index, now_ms);
        }
        self.log_dirs.remove_due_files(dir_index);
    }

    /// Nothing expires on a follower that does not know its leader's time.
    fn expiry_time_ms(&self, partition: &Partition, now_ms: i64) -> i64 {
        partition.expiry_time_ms(now_ms, &self.clocks).map_or(0, |time_ms| time_ms.min(now_ms))
    }

    fn tidy_up(&self, dir_index: usize, now_ms: i64) {
        let dir = self.log_dirs.opened()[dir_index].storage();
        for partition in self.topics.partitions_in(dir_index) {
            self.lifecycle.finish_opening(&partition);
            let (cuts, result) = partition.tidy_up(now_ms);
            if !cuts.is_empty() {
                self.log_dirs.schedule_removal(dir_index, 0, DeletedFiles::Segments(cuts));
            }
            if let Err(error) = result.and_then(|()| partition.collect_cuts(dir)) {
                self.log_dirs.handle_dir_error(dir_index, &error);
            }
        }
    }

    /// Applies retention to the replicas of one directory.
    pub(super) fn delete_old_segments(&self, dir_index: usize, now_ms: i64, age_max: Duration) {
        for partition in self.topics.partitions_in(dir_index) {
            let may_expire = millis(partition.config().retention_ms) <= age_max;
            let expiry_ms = if may_expire { self.expiry_time_ms(&partition, now_ms) } else { 0 };
            self.apply_retention(&partition, now_ms, expiry_ms);
        }
    }

    /// Applies retention and expires producers as if `ahead_ms` had passed. Returns how many
    /// segments the leaders among the replicas have lost. This blocks.
    pub fn sweep_ahead(&self, ahead_ms: i64) -> usize {
        let now_ms = self.env.clock.wall_ms();
        let sweep = |partition: &Arc<Partition>| {
            partition.change_log(|log| log.expire_producers(now_ms + ahead_ms));
            let count = self.apply_retention(partition, now_ms, now_ms + ahead_ms);
            if partition.stats().is_leader { count } else { 0 }
        };
        self.topics.local_partitions().iter().map(sweep).sum()
    }

    /// Returns the number of deleted segments. Their files go after `file.delete.delay.ms`.
    fn apply_retention(&self, partition: &Arc<Partition>, now_ms: i64, expiry_ms: i64) -> usize {
        let segments = partition.delete_old_segments(now_ms, expiry_ms).unwrap_or_else(|error| {
            self.log_dirs.take_offline_if_failed(partition.dir_index(), &error);
            Default::default()
        });
        let count = segments.count();
        if count > 0 {
            // The flush notes the new start, by which a startup tells retention from a loss.
            self.log_dirs.schedule_flush(partition, FlushScope::SealedSegments);
            let delay_ms = partition.config().file_delete_delay_ms;
            let files = DeletedFiles::Segments(segments);
            self.log_dirs.schedule_removal(partition.dir_index(), delay_ms, files);
        }
        count
    }
}
