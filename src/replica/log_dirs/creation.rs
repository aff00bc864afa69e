//! Chooses the directories of new logs, and creates the logs there.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::directories::{LogDirectories, NO_DIR};
use super::watchdog::DirectoryState;
use crate::disks::JobOutcome;
use crate::partition::{Partition, SharedLogConfig};
use ottla_base::common::{Offset, TopicId, TopicPartition, lock};
use ottla_storage::{DiskError, Log, StorageError};

/// A disk that is this slow gets no new logs, whose creation the whole metadata would wait for.
const AVOIDED_DELAY: Duration = Duration::from_millis(500);
/// How long a directory is avoided after a creation has found no room. Its free bytes do not show a
/// lack of inodes, or a quota.
const REFUSAL_LIFETIME: Duration = Duration::from_secs(60);

pub(crate) struct NewLog {
    pub name: TopicPartition,
    pub topic_id: TopicId,
    pub config: SharedLogConfig,
}

impl NewLog {
    pub fn of(partition: &Partition) -> Self {
        Self {
            name: partition.name(),
            topic_id: partition.topic_id,
            config: partition.log_config(),
        }
    }
}

impl LogDirectories {
    /// Chooses the directory for a new log: `preferred` if it is online, or else the online
    /// directory with the fewest logs, counting those `planned` for each. A cordoned directory is the
    /// last resort, because the controller may have assigned the replica before it learned of the cordon.
    pub(crate) fn select_for_new_log(
        self: &Arc<Self>,
        preferred: Option<usize>,
        planned: &[Vec<NewLog>],
    ) -> usize {
        let rank = |index: &usize| {
            let (dir, disk) = (&self.opened()[*index], self.disks.get(*index));
            let is_avoided = self.state(*index) == DirectoryState::Stalled
                || disk.timer().recent_delay() >= AVOIDED_DELAY;
            let log_count = dir.log_count() + planned.get(*index).map_or(0, Vec::len);
            let is_full = !is_avoided && !dir.is_offline() && self.is_exhausted(*index);
            (
                dir.is_offline(),
                self.is_cordoned(dir),
                disk.is_stalled(),
                self.refuses_new_logs(*index),
                is_full,
                is_avoided,
                log_count,
            )
        };
        preferred
            .filter(|index| !self.is_offline(*index) && !self.refuses_new_logs(*index))
            .or_else(|| (0..self.opened().len()).min_by_key(rank))
            .unwrap_or(NO_DIR)
    }

    /// From now on, the replicas that reassignments add go to the directories at `paths`, if there are any.
    pub fn direct_moves_to(&self, paths: &[&str]) {
        for dir in self.opened() {
            dir.takes_moves.store(paths.contains(&dir.absolute_path()), Ordering::Relaxed);
        }
    }

    /// Of those, the one with the fewest logs.
    pub(super) fn select_for_move(&self) -> Option<usize> {
        let dirs = self.opened().iter().enumerate();
        let dirs =
            dirs.filter(|(_, it)| it.takes_moves.load(Ordering::Relaxed) && !self.is_cordoned(it));
        dirs.min_by_key(|(_, it)| it.log_count()).map(|(index, _)| index)
    }

    fn is_exhausted(self: &Arc<Self>, dir_index: usize) -> bool {
        let query = move |it: &Self| it.opened()[dir_index].storage().is_exhausted();
        self.opened()[dir_index].storage().was_found_full()
            && self.run_job(dir_index, query).timely_result().unwrap_or(true)
    }

    pub(super) fn refuses_new_logs(&self, dir_index: usize) -> bool {
        self.is_stalled(dir_index)
            || self.env.clock.now() < lock(&self.opened()[dir_index].findings).refusal_end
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
        let create = move |it: &Self| it.create_until_trouble(dir_index, logs);
        // The replicas go elsewhere. A start without that directory would take these logs for theirs.
        let outcomes = self.run_job_or_undo(dir_index, create, move |log_dirs, outcomes| {
            for (name, log) in outcomes {
                if let Some(log) = log {
                    log_dirs.delete_log(dir_index, &name, &log);
                }
            }
        });
        outcomes.unwrap_or_default()
    }

    /// Creates the copy for a move. Returns `None` if the disk is stalled.
    pub(super) fn create_future(
        self: &Arc<Self>,
        dir_index: usize,
        log: NewLog,
        start_offset: Offset,
    ) -> Option<Result<Log, StorageError>> {
        let name = log.name.clone();
        let create = move |it: &Self| {
            let dir = &it.opened()[dir_index];
            let created = dir.storage().create_future(
                &log.name,
                log.topic_id,
                log.config,
                start_offset,
                it.now_ms(),
            );
            created.inspect(|_| dir.increment_log_count())
        };
        // The next startup would carry out the move that was refused.
        self.run_job_or_undo(dir_index, create, move |log_dirs, created| {
            if let Ok(log) = created {
                log_dirs.delete_log(dir_index, &name, &log);
            }
        })
    }

    /// Like [`Self::run_job`], but a result that comes too late for the caller goes to `undo`.
    fn run_job_or_undo<R: Send + 'static>(
        self: &Arc<Self>,
        dir_index: usize,
        job: impl FnOnce(&Self) -> R + Send + 'static,
        undo: impl FnOnce(&Self, R) + Send + 'static,
    ) -> Option<R> {
        match self.run_job(dir_index, job) {
            JobOutcome::Done(result) => Some(result),
            late => {
                self.run_job(dir_index, move |it| late.wait().map(|result| undo(it, result)));
                None
            }
        }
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
            if result.as_ref().is_err_and(DiskError::is_full) {
                lock(&dir.findings).refusal_end = self.env.clock.deadline_in(REFUSAL_LIFETIME);
                break;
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

#[cfg(test)]
mod tests {
    use crate::partition::{FollowerStep, LeaderRecords};
    use crate::testing::*;
    use ottla_base::env::{FileOp, Files, SimFiles};
    use ottla_protocol::records::metadata::MetadataRecord;
    use ottla_storage::{CompactedAgainst, LogDirOptions};

    async fn started_node(disk: &SimFiles) -> TestNode {
        let options = LogDirOptions { reserve_bytes: Some(1 << 20), ..LogDirOptions::default() };
        let mut node =
            TestNode::with_options(Files::Sim(disk.clone()), &["/a", "/b"], &[], &options);
        node.create_topic("t", 1, 2, &[]);
        node.wait_until_idle().await;
        node
    }

    /// Returns how many partitions of a new topic have a log in each directory.
    fn create_150_logs(node: &mut TestNode) -> [usize; 2] {
        node.create_topic("new", 2, 150, &[]);
        [0, 1].map(|dir_index| {
            let partitions = node.replicas.topics.partitions_in(dir_index);
            partitions.filter(|it| &*it.topic == "new" && it.offsets().is_ok()).count()
        })
    }

    #[tokio::test(start_paused = true)]
    async fn many_new_logs_are_spread_evenly() {
        assert_eq!(create_150_logs(&mut started_node(&SimFiles::default()).await), [75, 75]);
    }

    /// Broker 2 leads the partition, which a reassignment adds to this one.
    fn add_replica(node: &mut TestNode) {
        node.create_topic("new", 2, 0, &[]);
        let MetadataRecord::Partition(mut record) = partition_record(2, 0, 2, &[2]) else {
            unreachable!()
        };
        node.apply([record.clone().into()]);
        (record.replicas, record.adding_replicas) = (vec![2, 1], vec![1]);
        (record.directories, record.partition_epoch) = (Vec::new(), 1);
        node.apply([record.into()]);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_replica_that_is_moved_here_goes_where_the_balancer_has_found_room() {
        let mut node = started_node(&SimFiles::default()).await;
        node.replicas.log_dirs.direct_moves_to(&["/b"]);
        add_replica(&mut node);
        assert_eq!(node.replicas.topics.partition("new", 0).unwrap().dir_index(), 1);
        assert_eq!(node.replicas.log_dirs.select_for_new_log(None, &[]), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_replica_that_is_moved_here_stops_while_producers_still_have_room() {
        let disk = SimFiles::default();
        let mut node = started_node(&disk).await;
        add_replica(&mut node);
        let partition = node.replicas.topics.partition("new", 0).unwrap();
        let FollowerStep::Fetch { position, .. } = partition.next_follower_step() else {
            panic!("no fetch")
        };
        let (batches, compacted_against) = (&batch(&["v"]), CompactedAgainst::NONE);
        let records = LeaderRecords {
            batches,
            high_watermark: 0,
            start_offset: 0,
            gaps: compacted_against.into(),
        };
        disk.set_free_bytes(5 << 18);
        assert!(partition.append_replicated(position, &records, 0).is_err_and(|it| it.is_full()));
        assert_eq!(node.append(batch(&["v"])).await, 0);
        disk.set_free_bytes(2 << 20);
        assert!(partition.append_replicated(position, &records, 0).is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn the_rest_avoid_a_directory_that_fails_at_the_first() {
        let disk = SimFiles::default();
        let mut node = started_node(&disk).await;
        disk.inject_fault(FileOp::DirChange, 0, 5);
        assert_eq!(create_150_logs(&mut node), [0, 149]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_creation_that_finds_no_space_leaves_no_directory() {
        let disk = SimFiles::default();
        let mut node = started_node(&disk).await;
        disk.inject_fault(FileOp::Write, 0, 28);
        node.create_topic("new", 2, 1, &[]);
        assert_eq!(
            (disk.faults_hit(), node.env.files.try_exists("/a/new-0".as_ref()).unwrap()),
            (1, false)
        );
    }

    #[tokio::test(start_paused = true)]
    async fn new_logs_avoid_a_directory_without_inodes_for_a_while() {
        let disk = SimFiles::default();
        let mut node = started_node(&disk).await;
        disk.inject_fault(FileOp::DirChange, 0, 28);
        assert_eq!(create_150_logs(&mut node), [0, 150]);

        node.env.clock.sleep(super::REFUSAL_LIFETIME).await;
        assert_eq!(node.replicas.log_dirs.select_for_new_log(None, &[]), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn new_logs_avoid_a_directory_that_was_found_full() {
        let disk = SimFiles::default();
        let mut node = started_node(&disk).await;
        disk.set_free_bytes(1 << 20);
        disk.inject_fault(FileOp::Write, 0, 28);
        node.produce(vec![(0, batch(&["v"]))]).await;
        disk.clear_faults();
        assert_eq!(create_150_logs(&mut node), [0, 150]);
    }
}
