//! Broker keys of log directories and background log maintenance.
//!
//! Defaults for topic keys are declared in `config/keys/topic.rs`, unless the broker key has a different
//! unit or no default.

use crate::keys::table::config_keys;

config_keys! {
    /// `log.*` keys that are not simply defaults of topic keys.
    LogKeys;

    /// Log directory, used if `log.dirs` is not set.
    dir: Vec<String> = "/tmp/kafka-logs", NotEmptyList;
        key "log.dir", dynamic ReadOnly;
    /// Comma-separated list of log directories.
    dirs: Option<Vec<String>> = null, NotEmptyList;
        key "log.dirs", dynamic ReadOnly;
    /// Entries of `log.dirs` that accept no new replicas, or `*` for all.
    cordoned_dirs: Vec<String> = "", Any;
        key "cordoned.log.dirs", dynamic PerBroker;
    /// Limit on the combined rate of moves between log directories.
    move_bytes_per_second: i64 = "9223372036854775807", AtLeast(0);
        key "replica.alter.log.dirs.io.max.bytes.per.second", dynamic ClusterWide, internal;
    /// Number of windows over which the rate of moves between log directories is measured.
    move_quota_window_num: i32 = "11", AtLeast(1);
        key "alter.log.dirs.replication.quota.window.num", dynamic ReadOnly;
    /// Length of each window for the rate of moves between log directories.
    move_quota_window_size_seconds: i32 = "1", AtLeast(1);
        key "alter.log.dirs.replication.quota.window.size.seconds", dynamic ReadOnly;
    /// Threads per log directory that open its logs at startup.
    recovery_threads: i32 = "2", AtLeast(1);
        key "num.recovery.threads.per.data.dir", dynamic ClusterWide;
    /// Time since the last sync after which a log is synced. Defaults to
    /// `log.flush.scheduler.interval.ms`.
    flush_interval_ms: Option<i64> = null, Any;
        key "log.flush.interval.ms", dynamic ClusterWide;
    /// Interval between checks for logs that are due to be synced.
    flush_scheduler_interval_ms: i64 = "9223372036854775807", Any;
        key "log.flush.scheduler.interval.ms", dynamic ReadOnly;
    /// Age at which segments are deleted, or -1 for never. Defaults to `log.retention.minutes`.
    retention_ms: Option<i64> = null, Any;
        key "log.retention.ms", dynamic ClusterWide;
    /// Age at which segments are deleted. Defaults to `log.retention.hours`.
    retention_minutes: Option<i32> = null, Any;
        key "log.retention.minutes", dynamic ReadOnly;
    /// Age in hours at which segments are deleted.
    retention_hours: i32 = "168", Any;
        key "log.retention.hours", dynamic ReadOnly;
    /// Interval between checks for segments to delete.
    retention_check_interval_ms: i64 = "300000", AtLeast(1);
        key "log.retention.check.interval.ms", dynamic ReadOnly;
    /// Delay after startup before the first retention and flush checks.
    initial_task_delay_ms: i64 = "30000", AtLeast(0);
        key "log.initial.task.delay.ms", dynamic ReadOnly, internal;
    /// Maximum interval between checkpoints of recovery points.
    flush_offset_checkpoint_interval_ms: i32 = "60000", AtLeast(0);
        key "log.flush.offset.checkpoint.interval.ms", dynamic ReadOnly;
    /// Maximum interval between checkpoints of log start offsets.
    flush_start_offset_checkpoint_interval_ms: i32 = "60000", AtLeast(0);
        key "log.flush.start.offset.checkpoint.interval.ms", dynamic ReadOnly;
    /// Age at which a segment is rolled. Defaults to `log.roll.hours`.
    roll_ms: Option<i64> = null, Any;
        key "log.roll.ms", dynamic ClusterWide;
    /// Age in hours at which a segment is rolled.
    roll_hours: i32 = "168", AtLeast(1);
        key "log.roll.hours", dynamic ReadOnly;
    /// Maximum random reduction of the roll age. Defaults to `log.roll.jitter.hours`.
    roll_jitter_ms: Option<i64> = null, Any;
        key "log.roll.jitter.ms", dynamic ClusterWide;
    /// Maximum random reduction of the roll age, in hours.
    roll_jitter_hours: i32 = "0", AtLeast(0);
        key "log.roll.jitter.hours", dynamic ReadOnly;
    /// How long a producer's state is retained after its last write.
    producer_id_expiration_ms: i32 = "86400000", AtLeast(1);
        key "producer.id.expiration.ms", dynamic ClusterWide;
    /// Interval between checks for expired producer ids.
    producer_id_expiration_check_interval_ms: i32 = "600000", AtLeast(1);
        key "producer.id.expiration.check.interval.ms", dynamic ReadOnly, internal;
}

const HOUR_MS: i64 = 3_600_000;
const MINUTE_MS: i64 = 60_000;

impl LogKeys {
    /// The log directories; never empty.
    pub fn directories(&self) -> &[String] {
        self.dirs.as_deref().unwrap_or(&self.dir)
    }

    /// The log directories that accept no new replicas.
    pub fn cordoned_directories(&self) -> &[String] {
        if self.cordoned_dirs == ["*"] { self.directories() } else { &self.cordoned_dirs }
    }

    pub(crate) fn topic_flush_ms(&self) -> i64 {
        self.flush_interval_ms.unwrap_or(self.flush_scheduler_interval_ms)
    }

    pub(crate) fn topic_retention_ms(&self) -> i64 {
        let minutes = self.retention_minutes.map(|minutes| i64::from(minutes) * MINUTE_MS);
        let hours = i64::from(self.retention_hours) * HOUR_MS;
        self.retention_ms.or(minutes).unwrap_or(hours).max(-1)
    }

    pub(crate) fn topic_segment_ms(&self) -> i64 {
        self.roll_ms.unwrap_or(i64::from(self.roll_hours) * HOUR_MS)
    }

    pub(crate) fn topic_segment_jitter_ms(&self) -> i64 {
        self.roll_jitter_ms.unwrap_or(i64::from(self.roll_jitter_hours) * HOUR_MS)
    }
}
