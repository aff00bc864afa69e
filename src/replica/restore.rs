//! Replaces the logs of a broker's replicas with those of a test's snapshot (D32).
//!
//! Replicas whose logs differ would copy or cut each other's records. So all brokers begin a
//! [`LogRestore`] before the first replaces a log, and none ends it before the last has done so.

use std::sync::Arc;

use crate::log_dirs::DeletedFiles;
use crate::partition::{FlushScope, Partition};
use crate::replicas::Replicas;
use ottla_base::common::{IntoBTree, LeaderEpoch, Offset, TopicPartition};
use ottla_base::env::{Env, try_map_parallel};
use ottla_metadata::is_internal_topic;
use ottla_storage::{
    LogDir, LogSnapshot, SnapshotDir, StageLogParams, StagedLog, StorageError, flush_staged_logs,
};

/// Staging is mostly the work of creating files, for which more threads would only contend.
const STAGING_THREADS: usize = 2;
/// Removing the old logs would slow down the rest of the restore.
const REMOVAL_DELAY_MS: i64 = 100;

#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("the log of {0} is offline, or has no room on its disk")]
    Offline(TopicPartition),
    #[error("the checkpoints cannot be written; the broker's log says why")]
    Checkpoints,
}

/// What one replica is to have.
pub struct RestoredLog {
    pub partition: Arc<Partition>,
    pub snapshot: Arc<LogSnapshot>,
    pub leader_epoch: LeaderEpoch,
}

/// While this lives, the replicas of users' topics fetch nothing and have no checkpoints.
pub struct LogRestore {
    env: Env,
    replicas: Arc<Replicas>,
    staged: Vec<(Arc<Partition>, StagedLog)>,
}

impl LogRestore {
    /// Raise the leader epochs after this, which voids the fetches that are under way.
    pub fn begin(env: &Env, replicas: &Arc<Replicas>) -> Self {
        let restore = Self { env: env.clone(), replicas: replicas.clone(), staged: Vec::new() };
        restore.for_each_replica(Partition::freeze);
        restore
    }

    /// Takes in the replicas that have been created since the beginning.
    pub fn include_new_replicas(&self) {
        self.for_each_replica(Partition::freeze);
    }

    fn for_each_replica(&self, change: fn(&Partition)) {
        let partitions = self.replicas.topics.local_partitions();
        let of_users = partitions.iter().filter(|partition| !is_internal_topic(&partition.topic));
        of_users.for_each(|partition| change(partition));
    }

    fn storage(&self, partition: &Partition) -> Result<&LogDir, RestoreError> {
        let dir = self.replicas.log_dirs.get(partition.dir_index()).filter(|it| !it.is_offline());
        let dir = dir.filter(|_| partition.is_restorable());
        dir.map(|dir| dir.storage()).ok_or_else(|| RestoreError::Offline(partition.name()))
    }

    /// Runs `work` for each of `logs`, on a few threads.
    fn for_each_log<T: Send>(
        &self,
        logs: &[RestoredLog],
        source: &SnapshotDir,
        work: impl Fn(&Arc<Partition>, &StageLogParams<'_>) -> Result<T, RestoreError> + Sync,
    ) -> Result<Vec<T>, RestoreError> {
        let threads = if self.env.tasks.has_threads() { STAGING_THREADS } else { 1 };
        try_map_parallel(threads, logs.iter().collect(), |log: &RestoredLog| {
            let RestoredLog { partition, snapshot, leader_epoch } = log;
            let params = StageLogParams {
                partition: partition.name(),
                topic_id: partition.topic_id,
                config: partition.log_config(),
                snapshot,
                source,
                leader_epoch: *leader_epoch,
                now_ms: self.env.clock.wall_ms(),
            };
            work(partition, &params)
        })
    }

    /// Stands for [`Self::stage`] and [`Self::replace_logs`] where all logs are new, and nobody
    /// needs them after a failure. Blocks on the disk.
    pub fn fill(&mut self, logs: &[RestoredLog], source: &SnapshotDir) -> Result<(), RestoreError> {
        let filled = self.for_each_log(logs, source, |partition, params| {
            let dir = self.storage(partition)?;
            let filled = partition.replace_log(|log| dir.fill_log(log, params));
            Ok(filled.ok_or_else(|| RestoreError::Offline(partition.name()))??)
        });
        filled.map(drop)
    }

    /// Builds the new logs beside the live ones, which stay as they are. Blocks on the disk.
    pub fn stage(
        &mut self,
        logs: &[RestoredLog],
        source: &SnapshotDir,
    ) -> Result<(), RestoreError> {
        self.staged = self.for_each_log(logs, source, |partition, params| {
            Ok((partition.clone(), self.storage(partition)?.stage_log(params)?))
        })?;
        let staged = self.staged.iter_mut().map(|(_, staged)| staged);
        flush_staged_logs(&self.env.files, staged).map_err(StorageError::from)?;
        self.replicas.write_checkpoints()
    }

    /// Puts the staged logs in place. Blocks on the disk.
    pub fn replace_logs(&mut self) -> Result<(), RestoreError> {
        let staged = std::mem::take(&mut self.staged);
        let log_dirs = &self.replicas.log_dirs;
        let mut old_logs = Vec::new();
        let result = staged.into_iter().try_for_each(|(partition, staged)| {
            let (dir, name) = (self.storage(&partition)?, partition.name());
            let replaced = partition.replace_log(|log| dir.replace_log(&name, log, staged));
            let old = replaced.ok_or(RestoreError::Offline(name))?;
            let old = old.inspect_err(|it| log_dirs.handle_dir_error(partition.dir_index(), it));
            old_logs.push((partition.dir_index(), old.map_err(StorageError::from)?));
            Ok(())
        });
        log_dirs.sync_entries();
        for (dir_index, old) in old_logs {
            log_dirs.schedule_removal(dir_index, REMOVAL_DELAY_MS, DeletedFiles::Log(old));
        }
        result
    }

    /// Lets the replicas fetch again, and stores their new offsets. Blocks on the disk.
    pub fn finish(&mut self) -> Result<(), RestoreError> {
        self.for_each_replica(Partition::thaw);
        // A session would go on with a deleted topic even after its id has come back.
        self.replicas.fetch_sessions.drop_consumer_sessions();
        self.replicas.write_checkpoints()
    }
}

impl Drop for LogRestore {
    fn drop(&mut self) {
        self.for_each_replica(Partition::thaw);
    }
}

impl Replicas {
    /// Durably raises the start offset of each replica for a reset, and frees the room of large
    /// logs. Blocks on the disk.
    pub fn discard_records(
        &self,
        ends: &[(Arc<Partition>, Offset)],
        now_ms: i64,
    ) -> Result<(), RestoreError> {
        ends.iter().for_each(|(partition, offset)| partition.discard_records_below(*offset));
        self.write_checkpoints()?;
        for (partition, _) in ends {
            match partition.delete_discarded_segments(now_ms) {
                Ok(segments) if segments.is_empty() => {}
                Ok(segments) => {
                    // The flush notes the new start, by which a startup tells this from a loss.
                    self.log_dirs.schedule_flush(partition, FlushScope::SealedSegments);
                    let files = DeletedFiles::Segments(segments);
                    self.log_dirs.schedule_removal(partition.dir_index(), 0, files);
                }
                Err(error) => self.log_dirs.handle_dir_error(partition.dir_index(), &error),
            }
        }
        Ok(())
    }

    /// Writes the checkpoints of the directories of `partitions`, and touches no other disk. After a
    /// failure, housekeeping makes up for it. Returns the partitions whose start is not stored.
    pub fn store_starts(&self, mut partitions: Vec<Arc<Partition>>) -> Vec<Arc<Partition>> {
        let mut dirs = partitions.iter().map(|it| it.dir_index()).into_btree_set();
        dirs.retain(|dir_index| self.log_dirs.write_checkpoints_in(*dir_index));
        partitions.retain(|it| !dirs.contains(&it.dir_index()));
        partitions
    }

    fn write_checkpoints(&self) -> Result<(), RestoreError> {
        self.log_dirs.write_checkpoints().then_some(()).ok_or(RestoreError::Checkpoints)
    }
}
