//! Moves replicas between log directories (KIP-113), and reports directory assignments and failures
//! to the controller (KIP-858).
//!
//! The steps of a move are ordered so that a crash at any point loses nothing:
//! 1. A future log is created in the target directory, filled and synced.
//! 2. The controller commits the replica's assignment to the target directory.
//! 3. Under the partition's lock, the last batches are copied, the future log is renamed to be the
//!    current one, and the old log is renamed for deletion.
//!
//! After a restart, `unclaimed.rs` resumes or completes the move from what is on disk.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::task::JoinError;
use uuid::Uuid;

use super::creation::NewLog;
use super::directories::{LogDirectories, disk_failure};
use super::directory::{DeletedFiles, ManagedLogDir};
use crate::error::{ReplicaClientError, ReplicaError};
use crate::partition::{FutureLog, FutureLogRead, MoveError, Partition};
use crate::topics::TopicTable;
use ottla_base::common::{CompactSort, TokenBucket, TopicId, TopicPartition, lock};
use ottla_base::env::{Env, JoinHandle, try_map_parallel};
use ottla_metadata::LOST_DIRECTORY_ID;
use ottla_storage::{Log, LogDir, StorageError};

/// A topic id, a partition index, and the id of the directory that holds the local replica.
pub type DirAssignment = (TopicId, i32, Uuid);

/// Resolves to whether the controller has accepted a report. If not, the report is sent again.
type ReportFuture = Pin<Box<dyn Future<Output = bool> + Send>>;

/// Reports directory assignments to the controller.
pub type AssignDirsCallback = Box<dyn Fn(Vec<DirAssignment>) -> ReportFuture + Send + Sync>;

/// Reports the ids of all failed directories to the controller.
pub type ReportFailedDirsCallback = Box<dyn Fn(Vec<Uuid>) -> ReportFuture + Send + Sync>;

/// How much is appended to a future log each time the partition's lock is taken.
const CHUNK_BYTES: usize = 256 << 10;
/// The delay before a report is sent again, and the longest pause between throttle checks.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// The number of assignments in one report.
const ASSIGNMENTS_MAX: usize = 2_000;

/// How long the reports to the controller wait for work on a disk, which may hang.
const STEP_PATIENCE: Duration = Duration::from_secs(10);

struct SlowStep {
    partition: Arc<Partition>,
    task: JoinHandle<MoveProgress>,
}

/// The state of a move after one step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MoveProgress {
    Copying,
    /// The future log has caught up, but the image does not name its directory yet.
    AwaitingAssignment,
    /// The target cannot write its checkpoints for now, the last step has not ended, or a download has not.
    Postponed,
    /// The move has completed or was abandoned, or there was none.
    Finished,
}

/// Kafka: `ReplicaAlterLogDirsThread` and `AssignmentsManager`.
pub struct ReplicaMover {
    env: Env,
    topics: Arc<TopicTable>,
    log_dirs: Arc<LogDirectories>,
    /// The throttle that all moves share.
    copied_bytes: Mutex<TokenBucket>,
    has_skipped: AtomicBool,
}

impl ReplicaMover {
    pub(crate) fn new(env: &Env, topics: &Arc<TopicTable>, log_dirs: &Arc<LogDirectories>) -> Self {
        Self {
            env: env.clone(),
            topics: topics.clone(),
            log_dirs: log_dirs.clone(),
            copied_bytes: Mutex::default(),
            has_skipped: AtomicBool::new(false),
        }
    }

    /// Checks that the partition may be moved to `path`, and returns that directory's index.
    pub(crate) fn resolve_target(
        &self,
        name: &TopicPartition,
        path: &str,
    ) -> Result<usize, ReplicaError> {
        if !LogDir::is_future_name_valid(name) {
            return Err(ReplicaClientError::NameTooLong.into());
        }
        let is_unopened = self.log_dirs.unopened_paths().iter().any(|unopened| unopened == path);
        let dir_index =
            match self.log_dirs.opened().iter().position(|dir| dir.absolute_path() == path) {
                Some(dir_index)
                    if !self.log_dirs.is_offline(dir_index)
                        && !self.log_dirs.is_stalled(dir_index) =>
                {
                    dir_index
                }
                None if !is_unopened => {
                    return Err(ReplicaClientError::UnknownDirectory(path.to_owned()).into());
                }
                _ => return Err(ReplicaError::Offline),
            };
        if self.log_dirs.is_cordoned(self.dir(dir_index)) {
            return Err(ReplicaClientError::CordonedDirectory(path.to_owned()).into());
        }
        Ok(dir_index)
    }

    /// Creates the future log, which [`Self::run`] then fills. This cancels a move of the partition
    /// to another directory. Calls for one partition must not overlap.
    pub(crate) fn start_move(
        &self,
        partition: &Partition,
        dir_index: usize,
    ) -> Result<(), ReplicaError> {
        let cancelled = partition.cancel_move_unless_to(dir_index)?;
        let mut failure = None;
        let result = partition.start_move(dir_index, |start_offset| {
            if self.log_dirs.has_offline_dirs() {
                // An offline directory may already hold a future log of this partition.
                return Err(ReplicaError::Offline);
            }
            let created =
                self.log_dirs.create_future(dir_index, NewLog::of(partition), start_offset);
            let created = created.ok_or(ReplicaError::Offline)?;
            failure = created.as_ref().err().and_then(disk_failure);
            created.map_err(ReplicaError::from_storage_error)
        });
        if let Some(future) = cancelled {
            self.delete_future(partition, future);
        }
        // Needed even without a new move: the controller may know the cancelled move's target.
        self.log_dirs.notify_placement_changed();
        if let Some(failure) = failure {
            self.log_dirs.take_offline(dir_index, &failure);
        }
        result
    }

    /// Advances all moves and keeps the controller up to date, until the future is dropped.
    pub async fn run(
        self: Arc<Self>,
        assign: AssignDirsCallback,
        report_failed: ReportFailedDirsCallback,
    ) {
        let (mut reported_failures, mut slow_steps) = (0, Vec::new());
        let clock = &self.env.clock;
        loop {
            let storing = clock.timeout_at(clock.deadline_in(STEP_PATIENCE), self.store_damage());
            let is_stored = storing.await == Some(true);
            let pending = self.pending_assignments();
            let mut is_reported = true;
            for assignments in pending.chunks(ASSIGNMENTS_MAX) {
                is_reported &= assign(assignments.to_vec()).await;
            }
            // Assignments come first, so that the controller knows which replicas a failure
            // affects.
            let failed = self.log_dirs.directory_ids_where(ManagedLogDir::is_offline);
            let failure_count = failed.len();
            if is_reported && failure_count > reported_failures {
                is_reported = report_failed(failed).await;
                if is_reported {
                    reported_failures = failure_count;
                }
            }

            let mut has_more_work = false;
            is_reported &= is_stored;
            let mut backoff = (!is_reported).then_some(RETRY_BACKOFF);
            for partition in self.moving_partitions() {
                let throttle_time = self.throttle(0);
                if !throttle_time.is_zero() {
                    has_more_work = false;
                    backoff = Some(throttle_time.min(RETRY_BACKOFF));
                    break;
                }
                match self.run_step(partition, &mut slow_steps).await {
                    Ok(MoveProgress::Copying) => has_more_work = true,
                    // The next round reports the assignment, which is then in the image at once.
                    Ok(MoveProgress::AwaitingAssignment) => has_more_work |= is_reported,
                    Ok(MoveProgress::Postponed) => backoff = Some(RETRY_BACKOFF),
                    Ok(MoveProgress::Finished) => {}
                    Err(error) => tracing::error!(%error, "a move between directories failed"),
                }
            }
            if has_more_work {
                continue;
            }

            let changed = self.log_dirs.placement_changed();
            let has_skipped = self.has_skipped.swap(false, Ordering::Relaxed);
            match backoff.or(has_skipped.then_some(RETRY_BACKOFF)) {
                None => changed.await,
                Some(backoff) => {
                    clock.timeout_at(clock.deadline_in(backoff), changed).await;
                }
            }
        }
    }

    /// A step that takes too long goes on among the `slow_steps`, and its move waits for it.
    async fn run_step(
        self: &Arc<Self>,
        partition: Arc<Partition>,
        slow_steps: &mut Vec<SlowStep>,
    ) -> Result<MoveProgress, JoinError> {
        slow_steps.retain(|step| !step.task.is_finished());
        if slow_steps.iter().any(|step| Arc::ptr_eq(&step.partition, &partition)) {
            return Ok(MoveProgress::Postponed);
        }
        let (mover, moved, clock) = (self.clone(), partition.clone(), &self.env.clock);
        let mut task = self.env.tasks.spawn_blocking(move || mover.advance_move(&moved));
        let result = clock.timeout_at(clock.deadline_in(STEP_PATIENCE), &mut task).await;
        result.unwrap_or_else(|| {
            slow_steps.push(SlowStep { partition, task });
            Ok(MoveProgress::Postponed)
        })
    }

    /// Writes down which replicas are damaged. Returns `false` if that has to be tried again.
    pub(super) async fn store_damage(&self) -> bool {
        let changed = Vec::from_iter(
            self.partitions().filter(|it| !it.disk().is_stalled() && !it.is_state_stored()),
        );
        if changed.is_empty() {
            return true;
        }
        let (log_dirs, threads) = (self.log_dirs.clone(), self.env.files.sync_threads());
        let writing = self.env.tasks.spawn_blocking(move || {
            let store = |it: Arc<Partition>| Ok::<_, Infallible>(log_dirs.store_state(&it));
            let Ok(results) = try_map_parallel(threads, changed, store);
            !results.contains(&false)
        });
        writing.await.unwrap_or(false)
    }

    /// Tells the controller which replicas have lost records, however long that takes. Call it
    /// before the broker is unfenced, so that none of them is elected.
    pub async fn report_damaged_replicas(&self, assign: &AssignDirsCallback) {
        // Without its marks, a directory could later pass for the one that it stands in for.
        self.store_damage().await;
        let mut damaged = self.pending_assignments();
        damaged.retain(|(.., id)| *id == LOST_DIRECTORY_ID);
        for assignments in damaged.chunks(ASSIGNMENTS_MAX) {
            let is_pending = || {
                let pending = self.pending_assignments();
                assignments.iter().any(|it| pending.binary_search(it).is_ok())
            };
            while !assign(assignments.to_vec()).await && is_pending() {
                self.env.clock.sleep(RETRY_BACKOFF).await;
            }
        }
    }

    /// The assignments of all replicas whose directory differs from the one in the image, sorted.
    pub(super) fn pending_assignments(&self) -> Vec<DirAssignment> {
        let assignment = |partition: Arc<Partition>| {
            let placement = partition.placement()?;
            let id = self.log_dirs.get(placement.dir_index)?.id();
            let id = if placement.is_damaged { LOST_DIRECTORY_ID } else { id };
            // A repair is stored before the replica can return to the ISR.
            let is_due = id != placement.assigned_id
                && (placement.assigned_id != LOST_DIRECTORY_ID || partition.is_state_stored());
            is_due.then_some((partition.topic_id, partition.index, id))
        };
        let mut pending = Vec::from_iter(self.partitions().filter_map(assignment));
        pending.compact_sort_by(Ord::cmp);
        pending
    }

    pub(super) fn moving_partitions(&self) -> Vec<Arc<Partition>> {
        self.partitions().filter(|it| it.is_moving() && !it.is_move_stalled()).collect()
    }

    /// Leaves out the replicas that wait for a disk, and has another round look at them.
    fn partitions(&self) -> impl Iterator<Item = Arc<Partition>> {
        self.topics.local_partitions().into_iter().filter(|partition| {
            let is_responsive = partition.is_responsive();
            self.has_skipped.fetch_or(!is_responsive, Ordering::Relaxed);
            is_responsive
        })
    }

    /// Runs one short step of a move. Blocks on the disk.
    pub(super) fn advance_move(&self, partition: &Partition) -> MoveProgress {
        self.try_advance_move(partition).unwrap_or_else(|error| match error {
            // Retention or a truncation has overtaken the read, and the next step plans it anew.
            MoveError::Current(StorageError::Disk(error)) if error.is_deleted() => {
                MoveProgress::Copying
            }
            error => {
                self.abandon_move(partition, error);
                MoveProgress::Finished
            }
        })
    }

    fn try_advance_move(&self, partition: &Partition) -> Result<MoveProgress, MoveError> {
        let now_ms = self.env.clock.wall_ms();
        let chunk = match partition.read_for_future(CHUNK_BYTES, now_ms)? {
            FutureLogRead::NoMove => return Ok(MoveProgress::Finished),
            FutureLogRead::NeedsCheckpoint(dir_index) => {
                let is_written = self.log_dirs.write_checkpoints_in(dir_index);
                return Ok(if is_written {
                    MoveProgress::Copying
                } else {
                    MoveProgress::Postponed
                });
            }
            FutureLogRead::Chunk(chunk) => chunk,
        };
        if !chunk.batches.is_empty() {
            self.throttle(chunk.batches.len());
            partition.append_to_future(&chunk, now_ms)?;
            return Ok(MoveProgress::Copying);
        }
        // The download may need the records that it has cut, and they do not move.
        if partition.awaits_own_records() {
            return Ok(MoveProgress::Postponed);
        }
        let Some(placement) = partition.flush_caught_up_future(&chunk, &self.env.files)? else {
            return Ok(MoveProgress::Finished);
        };
        let target = self.dir(placement.dir_index);
        target.storage().sync_entries().map_err(MoveError::in_future)?;
        if placement.is_damaged {
            // The repair changes the placement, which resumes the move.
            return Ok(MoveProgress::Finished);
        }
        if target.id() != placement.assigned_id {
            return Ok(MoveProgress::AwaitingAssignment);
        }
        // The future log's checkpoint entry becomes the partition's entry with the swap.
        if !self.log_dirs.write_checkpoints_in(placement.dir_index) {
            return Ok(MoveProgress::Postponed);
        }
        self.swap_logs(partition)
    }

    fn swap_logs(&self, partition: &Partition) -> Result<MoveProgress, MoveError> {
        let name = partition.name();
        let source_index = partition.dir_index();
        let source = self.dir(source_index).storage();
        let rename = |future: &mut FutureLog| {
            let target = self.dir(future.dir_index()).storage();
            let renamed = target.disk().call(|| target.promote_future(&name, future.log_mut()));
            renamed.map_err(MoveError::in_future)
        };
        // By now the swap is irreversible, even if the old log cannot be renamed or its disk stalls.
        let retire = |log: Box<Log>| {
            let name = name.clone();
            self.log_dirs.run_job(source_index, move |it| {
                (it.opened()[source_index].storage().delete_log(&name, &log), log)
            })
        };
        let swapped = partition.promote_future(self.env.clock.wall_ms(), rename, retire)?;
        let Some(retired) = swapped else { return Ok(MoveProgress::Copying) };

        // Sync the new name before removing the old files. If a transient error prevents a step,
        // the next flush syncs the name, and until then either log has all flushed records.
        let target = self.dir(partition.dir_index());
        let target_sync = target.storage().sync_entries();
        if let Err(error) = &target_sync {
            self.log_dirs.handle_dir_error(partition.dir_index(), error);
        }
        let Some((deletion, old_log)) = retired.wait() else { return Ok(MoveProgress::Finished) };
        match deletion.and_then(|deleted| source.sync_entries().map(|()| deleted)) {
            Ok(deleted) => {
                let delay_ms = partition.config().file_delete_delay_ms;
                self.log_dirs.record_log_removed(source_index);
                self.log_dirs.schedule_removal(source_index, delay_ms, DeletedFiles::Log(deleted));
            }
            // Windows renames no directory that still has a reader.
            Err(error) if error.is_denied() && target_sync.is_ok() => {
                self.log_dirs.delete_log(source_index, &name, &old_log)
            }
            Err(error) => self.log_dirs.handle_dir_error(source_index, &error),
        }
        self.log_dirs.write_checkpoints_in(partition.dir_index());
        self.log_dirs.write_checkpoints_in(source_index);
        let dir = target.absolute_path();
        tracing::info!(partition = %name, dir, "replica moved to another log directory");
        Ok(MoveProgress::Finished)
    }

    fn abandon_move(&self, partition: &Partition, error: MoveError) {
        let name = partition.name();
        let (dir_index, error, future) = match (error, partition.cancel_move()) {
            (MoveError::TargetStalled { dir_index, take_future }, _) => {
                tracing::error!(partition = %name, "a move to a stalled directory was abandoned");
                self.log_dirs.run_job(dir_index, move |log_dirs| {
                    if let Some(future) = take_future() {
                        log_dirs.delete_log(dir_index, &name, future.log());
                    }
                });
                return self.log_dirs.notify_placement_changed();
            }
            (MoveError::Current(error), Some(future)) => (partition.dir_index(), error, future),
            (MoveError::Future(error), Some(future)) => (future.dir_index(), error, future),
            (_, None) => return,
        };
        let to = self.dir(future.dir_index()).absolute_path();
        tracing::error!(partition = %name, to, %error, "a move between directories was abandoned");
        match disk_failure(&error) {
            Some(failure) => self.log_dirs.take_offline(dir_index, &failure),
            None => self.delete_future(partition, future),
        }
        self.log_dirs.notify_placement_changed();
    }

    pub(crate) fn delete_future(&self, partition: &Partition, future: FutureLog) {
        let (dir_index, name) = (future.dir_index(), partition.name());
        self.log_dirs.run_job(dir_index, move |it| it.delete_log(dir_index, &name, future.log()));
    }

    /// Charges copied bytes against the quota and returns how long all moves have to pause.
    fn throttle(&self, size_bytes: usize) -> Duration {
        let quota = self.log_dirs.settings().move_quota;
        lock(&self.copied_bytes).record(size_bytes as f64, quota, self.env.clock.now().0)
    }

    fn dir(&self, dir_index: usize) -> &ManagedLogDir {
        &self.log_dirs.opened()[dir_index]
    }
}
