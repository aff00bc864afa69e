//! Compacts all logs at once, as the workers would have after some time (D34).

use std::sync::Arc;
use std::time::Duration;

use super::{LogCleaner, LogToClean};
use crate::partition::Partition;
use ottla_base::common::{CompactSort, TopicPartition};
use ottla_base::env::JobThread;
use ottla_metadata::is_internal_topic;

const RETRY_PAUSE: Duration = Duration::from_millis(1);

/// What has become of an attempt to compact one log.
enum Attempt {
    Done,
    /// A worker has the log, or its sealed segments are still being flushed.
    Busy,
    Failed,
}

impl LogCleaner {
    /// Compacts the logs of users' topics as if `ahead_ms` had passed, however little is dirty.
    ///
    /// # Errors
    /// Names the first log that could not be compacted. The cause has been logged.
    pub async fn compact_ahead(self: &Arc<Self>, ahead_ms: i64) -> Result<(), TopicPartition> {
        let is_enabled = self.settings.borrow().enable;
        let mut pending = self.topics.local_partitions();
        pending.retain(|it| is_enabled && it.is_cleanable() && !is_internal_topic(&it.topic));
        pending.compact_sort_by_key(|partition| partition.name());
        while !pending.is_empty() {
            for partition in std::mem::take(&mut pending) {
                let (cleaner, log) = (self.clone(), partition.clone());
                let attempt =
                    self.env.tasks.spawn_job(move |thread| cleaner.claim(&log, ahead_ms, thread));
                match attempt.await.unwrap_or(Attempt::Failed) {
                    Attempt::Busy => pending.push(partition),
                    Attempt::Failed if partition.is_rewriting() => pending.push(partition),
                    Attempt::Failed if partition.is_cleanable() => return Err(partition.name()),
                    Attempt::Done | Attempt::Failed => {}
                }
            }
            self.env.clock.sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }

    fn claim(&self, partition: &Arc<Partition>, ahead_ms: i64, thread: &dyn JobThread) -> Attempt {
        if !self.state().in_progress.insert(partition.name()) {
            return Attempt::Busy;
        }
        let attempt = self.clean_completely(partition, ahead_ms, thread).unwrap_or(Attempt::Failed);
        self.state().in_progress.remove(&partition.name());
        attempt
    }

    /// The pass that meets a tombstone only marks it, so one more follows when nothing is dirty.
    fn clean_completely(
        &self,
        partition: &Arc<Partition>,
        ahead_ms: i64,
        thread: &dyn JobThread,
    ) -> Option<Attempt> {
        let now_ms = self.env.clock.wall_ms();
        let rolled = partition.roll_if_due(now_ms, ahead_ms);
        rolled.map_err(|error| self.handle_disk_error(partition, error)).ok()?;
        loop {
            let mut cleanable = self.find_cleanable(partition, now_ms + ahead_ms)?;
            if cleanable.awaits_flush {
                return Some(Attempt::Busy);
            }
            // A pass must stay below the end of the range, where all transactions are decided.
            cleanable.first_dirty_offset = cleanable.first_dirty_offset.min(cleanable.end_offset);
            if cleanable.clean_bytes + cleanable.cleanable_bytes > 0 {
                let selected = LogToClean {
                    partition: partition.clone(),
                    cleanable,
                    expiry_ms: Some(self.env.clock.wall_ms()),
                    overdue_ms: 0,
                };
                self.clean_log(&selected, ahead_ms, thread)?;
            }
            if cleanable.cleanable_bytes == 0 {
                return Some(Attempt::Done);
            }
        }
    }
}
