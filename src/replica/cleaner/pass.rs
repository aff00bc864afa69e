//! One cleaner pass over a partition's log, with its throttling and error handling.

use std::sync::Arc;
use std::time::Duration;

use super::cleaner::{LogCleaner, LogToClean};
use super::housekeeping::DeletedFiles;
use super::partition::{Partition, disk_failed};
use super::replicas::lock;
use crate::storage::{
    CleanError, CleanLimits, CleanStats, CleanedSegment, CleanerHooks, DiskError, StorageError,
    clean,
};

/// Pauses for `log.cleaner.io.max.bytes.per.second` are no shorter, and none is longer, so that a
/// pass that is called off ends.
const PAUSES: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(200));

impl LogCleaner {
    /// Compacts the log. Returns `None` if the pass failed or was aborted.
    pub(super) fn clean_log(&self, selected: &LogToClean) -> Option<CleanStats> {
        let partition = &selected.partition;
        // Write the recovery points first. Crash recovery scans the log above them and would treat
        // the offset gaps that compaction leaves as corruption.
        self.replicas.write_checkpoints();
        let seen = partition.with_state(|state, _| {
            let log = state.log.as_ref()?;
            Some((log.clean_view(), log.clean_context()))
        });
        let (view, order) = seen?;
        let mut pass = PartitionPass { cleaner: self, partition };
        match clean(&view, &order, &selected.cleanable, &self.limits(partition), &mut pass) {
            Ok(stats) => {
                let (topic, index) = (&*partition.topic, partition.index);
                tracing::debug!(topic, index, ?stats, "log compacted");
                self.update_checkpoint(partition, stats.clean_until);
                Some(stats)
            }
            Err(CleanError::Aborted) => None,
            Err(error @ CleanError::OffsetMapTooSmall) => {
                self.warn(&error.to_string());
                None
            }
            Err(CleanError::Disk(error)) => {
                if pass.is_still_cleanable() {
                    self.handle_disk_error(partition, error);
                }
                None
            }
        }
    }

    fn limits(&self, partition: &Partition) -> CleanLimits {
        let settings = self.settings.borrow().clone();
        let threads = i64::from(settings.threads.max(1));
        let io_bytes = i64::from(settings.io_buffer_size) / threads / 2;
        CleanLimits {
            map_bytes: u64::try_from(settings.dedupe_buffer_size / threads).unwrap_or(0),
            load_factor: settings.io_buffer_load_factor,
            io_bytes: usize::try_from(io_bytes).unwrap_or(0),
            delete_retention_ms: partition.config.load().delete_retention_ms,
            now_ms: self.replicas.env().clock.wall_ms(),
        }
    }

    /// Marks a corrupt log uncleanable and takes a failed disk offline. Other errors are retried.
    pub(super) fn handle_disk_error(&self, partition: &Partition, error: DiskError) {
        let text = error.to_string();
        if error.is_corruption() {
            return self.mark_uncleanable(partition, &text);
        }
        match disk_failed(&StorageError::Disk(error)) {
            Some(text) => self.replicas.directory_failed(partition, &text),
            None => self.warn(&text),
        }
    }

    fn warn(&self, error: &str) {
        let now = self.replicas.env().clock.now();
        if let Some(suppressed) = self.warnings.try_acquire(now.0) {
            tracing::warn!(error, suppressed, "a log was not compacted, it is tried again");
        }
    }

    /// Charges `bytes` against `log.cleaner.io.max.bytes.per.second` and returns how long to pause.
    fn throttle(&self, bytes: u64) -> Option<Duration> {
        let rate = self.settings.borrow().io_max_bytes_per_second.max(1.0);
        let cost_secs = bytes as f64 / rate;
        if cost_secs < 1e-9 {
            return None;
        }
        let now = self.replicas.env().clock.now();
        let mut throttled_until = lock(&self.throttled_until);
        *throttled_until =
            (*throttled_until).max(now) + Duration::try_from_secs_f64(cost_secs).ok()?;
        let delay = *throttled_until - now;
        (delay >= PAUSES.0).then_some(delay)
    }
}

/// Connects a running pass to its partition and to the throttle.
struct PartitionPass<'a> {
    cleaner: &'a LogCleaner,
    partition: &'a Arc<Partition>,
}

impl PartitionPass<'_> {
    fn is_still_cleanable(&self) -> bool {
        self.partition.config.load().is_compacted()
            && self.partition.with_state(|state, _| state.log.is_some() && state.future.is_none())
    }
}

impl CleanerHooks for PartitionPass<'_> {
    fn should_continue(&mut self, bytes: u64) -> bool {
        let Some(mut delay) = self.cleaner.throttle(bytes) else {
            return self.is_still_cleanable();
        };
        // A pass runs on the blocking pool, so it may block on the clock.
        let Ok(runtime) = tokio::runtime::Handle::try_current() else {
            return self.is_still_cleanable();
        };
        while self.is_still_cleanable() {
            let pause = delay.min(PAUSES.1);
            runtime.block_on(self.cleaner.replicas.env().clock.sleep(pause));
            delay = delay.saturating_sub(pause);
            if delay.is_zero() {
                return true;
            }
        }
        false
    }

    fn swap_in(&mut self, cleaned: &CleanedSegment) -> Result<bool, DiskError> {
        let swapped = self.partition.with_state(|state, _| {
            // A move goes by the segments as it found them.
            let log = state.log.as_mut().filter(|_| state.future.is_none());
            log.map_or(Ok(None), |log| log.swap_in(cleaned))
        })?;
        let Some(old) = swapped else { return Ok(false) };
        let delay_ms = self.partition.config.load().file_delete_delay_ms;
        let replicas = &self.cleaner.replicas;
        replicas.schedule_removal(
            self.partition.dir_index(),
            delay_ms,
            DeletedFiles::Segments(old),
        );
        Ok(true)
    }
}
