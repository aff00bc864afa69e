//! Chooses the directories of new logs, and creates the logs there.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::directories::{LogDirectories, NO_DIR};
use crate::partition::SharedLogConfig;
use ottla_base::common::{TopicId, TopicPartition, lock};
use ottla_storage::Log;

/// A disk that is this slow gets no new logs, whose creation the whole metadata would wait for.
const AVOIDED_DELAY: Duration = Duration::from_millis(500);

pub(crate) struct NewLog {
    pub name: TopicPartition,
    pub topic_id: TopicId,
    pub config: SharedLogConfig,
}

impl LogDirectories {
    /// Chooses the directory for a new log: `preferred` if it is online, or else the online
    /// directory with the fewest logs, counting those `planned` for each. A cordoned directory is the
    /// last resort, because the controller may have assigned the replica before it learned of the cordon.
    pub(crate) fn select_for_new_log(
        &self,
        preferred: Option<usize>,
        planned: &[Vec<NewLog>],
    ) -> usize {
        let rank = |index: &usize| {
            let (dir, disk) = (&self.opened()[*index], self.disks.get(*index));
            let is_avoided = disk.is_stalled() || disk.timer().recent_delay() >= AVOIDED_DELAY;
            let log_count = dir.log_count() + planned.get(*index).map_or(0, Vec::len);
            (dir.is_offline(), self.is_cordoned(dir), is_avoided, log_count)
        };
        preferred
            .filter(|index| !self.is_offline(*index) && !self.is_stalled(*index))
            .or_else(|| (0..self.opened().len()).min_by_key(rank))
            .unwrap_or(NO_DIR)
    }

    /// Creates a partition directory with an empty log. Returns `None` if the disk is full, is
    /// stalled or has failed.
    pub(crate) fn create_log(self: &Arc<Self>, dir_index: usize, log: NewLog) -> Option<Log> {
        self.create_logs(dir_index, vec![log]).pop()?.1
    }

    /// Returns the outcomes of the first few of `logs`. It stops at an error and at a slow disk, so
    /// that the rest can go to another directory.
    pub(super) fn create_logs(
        self: &Arc<Self>,
        dir_index: usize,
        logs: Vec<NewLog>,
    ) -> Vec<(TopicPartition, Option<Log>)> {
        if logs.is_empty() || self.is_stalled(dir_index) {
            return Vec::new();
        }
        let outcomes = Arc::new(Mutex::new(Vec::new()));
        let slot = outcomes.clone();
        let job = move |it: &Self| *lock(&slot) = it.create_until_trouble(dir_index, logs);
        if self.run_job(dir_index, job).is_some() {
            return std::mem::take(&mut lock(&outcomes));
        }
        // The replicas go elsewhere. A start without that directory would take these logs for theirs.
        self.run_job(dir_index, move |log_dirs| {
            for (name, log) in lock(&outcomes).drain(..) {
                if let Some(log) = log {
                    log_dirs.delete_log(dir_index, &name, &log);
                }
            }
        });
        Vec::new()
    }

    fn create_until_trouble(
        &self,
        dir_index: usize,
        logs: Vec<NewLog>,
    ) -> Vec<(TopicPartition, Option<Log>)> {
        let dir = &self.opened()[dir_index];
        let mut outcomes = Vec::with_capacity(logs.len());
        for NewLog { name, topic_id, config } in logs {
            let result = dir.storage().create_log(&name, topic_id, config, self.now_ms());
            match &result {
                Ok(_) => {
                    dir.increment_log_count();
                    self.mark_entries_unsynced(dir_index);
                }
                Err(error) => self.handle_dir_error(dir_index, error),
            }
            let is_last = result.is_err() || dir.storage().disk().is_slow();
            outcomes.push((name, result.ok()));
            if is_last {
                break;
            }
        }
        outcomes
    }
}
