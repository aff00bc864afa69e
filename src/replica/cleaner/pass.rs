//! One cleaner pass over a partition's log, with its throttling and error handling.

use std::sync::Arc;
use std::time::Duration;

use super::{LogCleaner, LogToClean};
use crate::log_dirs::DeletedFiles;
use crate::partition::{Partition, PurgeLimit, PurgeWait};
use ottla_base::common::{Offset, lock, millis};
use ottla_base::env::JobThread;
use ottla_base::reached;
use ottla_storage::{
    CleanError, CleanLimits, CleanStats, CleanView, CleanedSegment, CleanerHooks, DiskError, clean,
};

/// Throttle delays accumulate until they reach this length.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// Longer delays are split up, so that an aborted pass ends promptly.
const PAUSE_MAX: Duration = Duration::from_millis(200);

impl LogCleaner {
    /// Compacts the log as if `ahead_ms` had passed. Returns `None` if the pass failed or was aborted.
    pub(super) fn clean_log(
        &self,
        selected: &LogToClean,
        ahead_ms: i64,
        thread: &dyn JobThread,
    ) -> Option<CleanStats> {
        let partition = &selected.partition;
        let _permit = partition.try_rewrite()?;
        // The markers of the transactions that displace older values may be in the active segment.
        // If a power loss took them, neither the old nor the new values would be committed.
        if !self.log_dirs.flush_now(partition) {
            return None;
        }
        // Write the recovery points first. Crash recovery scans the log above them and would treat
        // the offset gaps that compaction leaves as corruption.
        if !self.log_dirs.write_checkpoints_in(partition.dir_index()) {
            return None;
        }
        thread.give_way();
        let (view, context) =
            partition.with_log(|log| (log.clean_view(), log.clean_context())).ok()?;
        if !view.has_range(&selected.cleanable) {
            return None;
        }
        let mut pass = PartitionPass { cleaner: self, partition, thread };
        let now_ms = selected.expiry_ms.unwrap_or(self.env.clock.wall_ms());
        let purges = match selected.expiry_ms {
            Some(_) => partition.purge_limit(self.env.clock.now() + millis(ahead_ms)),
            None => PurgeLimit::NONE,
        };
        let limits = CleanLimits { now_ms, ahead_ms, ..self.limits(partition, purges.end_offset) };
        let result = clean(&view, &context, &selected.cleanable, &limits, &mut pass);
        thread.give_way();
        match result {
            Ok(stats) => {
                let (topic, index) = (&*partition.topic, partition.index);
                tracing::debug!(topic, index, ?stats, "log compacted");
                reached!("pass");
                reached!(
                    "pass with a full offset map",
                    stats.clean_until < selected.cleanable.end_offset
                );
                partition.complete_pass(&view, stats.clean_until);
                self.log_dirs.store_state(partition);
                self.log_dirs.write_checkpoints_in(partition.dir_index());
                if let Some(wait) = purges.wait.filter(|_| stats.purges_withheld > 0) {
                    self.warn_about_wait(partition, &wait);
                }
                Some(stats)
            }
            Err(error) => {
                self.handle_pass_error(partition, &view, error);
                None
            }
        }
    }

    fn handle_pass_error(&self, partition: &Partition, view: &CleanView, error: CleanError) {
        match error {
            CleanError::Aborted => {
                reached!("pass aborted");
            }
            CleanError::OffsetMapTooSmall => self.warn(&error.to_string()),
            CleanError::Disk(error) => {
                // A follower may have cut a segment while the pass was reading it.
                let is_uncut = partition.with_log(|log| view.is_uncut(log));
                if partition.is_cleanable() && is_uncut.unwrap_or(false) {
                    self.handle_disk_error(partition, error);
                }
            }
        }
    }

    pub(super) fn limits(&self, partition: &Partition, purgeable_end: Offset) -> CleanLimits {
        let settings = self.settings.borrow().clone();
        let threads = i64::from(settings.threads.max(1));
        let io_bytes = i64::from(settings.io_buffer_size) / threads / 2;
        CleanLimits {
            map_bytes: u64::try_from(settings.dedupe_buffer_size / threads).unwrap_or(0),
            load_factor: settings.io_buffer_load_factor,
            io_bytes: usize::try_from(io_bytes).unwrap_or(0),
            delete_retention_ms: partition.config().delete_retention_ms,
            purgeable_end,
            now_ms: self.env.clock.wall_ms(),
            ahead_ms: 0,
        }
    }

    /// Marks a corrupt log uncleanable and takes a failed disk offline. Other errors are retried.
    pub(super) fn handle_disk_error(&self, partition: &Partition, error: DiskError) {
        let text = error.to_string();
        if error.is_corruption() {
            self.mark_uncleanable(partition, &text);
            self.log_dirs.report_corruption();
        } else if error.fails_directory() {
            self.log_dirs.take_offline(partition.dir_index(), &text);
        } else {
            self.warn(&text);
        }
    }

    fn warn(&self, error: &str) {
        let now = self.env.clock.now();
        if let Some(suppressed) = self.warnings.try_acquire(now.0) {
            tracing::warn!(error, suppressed, "log compaction failed and will be retried");
        }
    }

    fn warn_about_wait(&self, partition: &Partition, wait: &PurgeWait) {
        reached!("purge withheld for a replica", *wait != PurgeWait::Bucket);
        reached!("purge withheld for the backup", *wait == PurgeWait::Bucket);
        if let Some(suppressed) = self.waiting_warnings.try_acquire(self.env.clock.now().0) {
            tracing::warn!(partition = %partition.name(), suppressed, "{wait}");
        }
    }

    /// Charges `bytes` against `log.cleaner.io.max.bytes.per.second` and returns how long to pause.
    fn throttle(&self, bytes: u64) -> Option<Duration> {
        let rate = self.settings.borrow().io_max_bytes_per_second.max(1.0);
        let cost_secs = bytes as f64 / rate;
        if cost_secs < 1e-9 {
            return None;
        }
        let now = self.env.clock.now();
        let mut throttled_until = lock(&self.throttled_until);
        *throttled_until =
            (*throttled_until).max(now) + Duration::try_from_secs_f64(cost_secs).ok()?;
        let delay = *throttled_until - now;
        (delay >= PAUSE_MIN).then_some(delay)
    }
}

/// Connects a running pass to its partition and to the throttle.
struct PartitionPass<'a> {
    cleaner: &'a LogCleaner,
    partition: &'a Arc<Partition>,
    thread: &'a dyn JobThread,
}

impl CleanerHooks for PartitionPass<'_> {
    fn should_continue(&mut self, bytes: u64) -> bool {
        let Some(mut delay) = self.cleaner.throttle(bytes) else {
            return self.partition.is_cleanable();
        };
        while self.partition.is_cleanable() {
            let pause = delay.min(PAUSE_MAX);
            self.thread.sleep(pause);
            delay = delay.saturating_sub(pause);
            if delay.is_zero() {
                return true;
            }
        }
        false
    }

    fn swap_in(&mut self, cleaned: &CleanedSegment) -> Result<bool, DiskError> {
        self.thread.give_way();
        let log_dirs = &self.cleaner.log_dirs;
        let swapped = self.partition.swap_in_cleaned(cleaned);
        let swapped = swapped.inspect_err(|it| log_dirs.handle_swap_error(self.partition, it));
        let Some(old) = swapped? else { return Ok(false) };
        reached!("swap of a cleaned segment");
        reached!("purge", cleaned.purged_below > 0);
        let delay_ms = self.partition.config().file_delete_delay_ms;
        log_dirs.schedule_removal(
            self.partition.dir_index(),
            delay_ms,
            DeletedFiles::Segments(old),
        );
        Ok(true)
    }
}
