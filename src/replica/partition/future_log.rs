//! The future log: the copy that a move to another log directory builds, and that replaces the
//! current log at the end (KIP-113). `log_dirs/moves.rs` calls these steps in order.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use uuid::Uuid;

use super::Partition;
use super::state::PartitionState;
use crate::disks::JobOutcome;
use crate::error::ReplicaError;
use ottla_base::common::Offset;
use ottla_base::env::Files;
use ottla_base::reached;
use ottla_storage::{
    Cut, CutOutcome, DiskError, LocalBase, Log, ReadPlan, SourceGaps, SourceOffsets, StorageError,
};

/// The most that is copied under the lock during the swap. A larger backlog postpones the swap.
const FINAL_COPY_BYTES_MAX: usize = 1 << 20;

pub struct FutureLog {
    dir_index: usize,
    log: Box<Log>,
    /// The copy has reached the log end once, so its directory may be reported to the controller.
    has_caught_up: bool,
}

impl FutureLog {
    pub fn new(dir_index: usize, log: Box<Log>) -> Self {
        Self { dir_index, log, has_caught_up: false }
    }

    pub fn dir_index(&self) -> usize {
        self.dir_index
    }

    pub fn log(&self) -> &Log {
        &self.log
    }

    pub fn log_mut(&mut self) -> &mut Log {
        &mut self.log
    }

    pub(super) fn into_parts(self) -> (usize, Box<Log>) {
        (self.dir_index, self.log)
    }

    fn is_continued_by(&self, chunk: &FutureLogChunk) -> bool {
        self.log.end_offset() == chunk.future_end_offset
            && self.log.truncation_count() == chunk.truncation_count
    }

    /// Applies the start offset of `current` to the copy, and plans reading what the copy lacks. Returns
    /// `None` if the target's checkpoints must be written first.
    fn plan_copy(&mut self, current: &Log, now_ms: i64) -> Result<Option<ReadPlan>, MoveError> {
        if let Some(base) = self.find_new_base(current)? {
            match self.log.cut(&Cut::Skip(base), now_ms).map_err(MoveError::in_future)? {
                CutOutcome::Done => {}
                CutOutcome::NeedsCheckpoint => return Ok(None),
                CutOutcome::Postponed(error) => return Err(MoveError::in_future(error)),
            }
        }
        self.log.advance_start_offset(current.start_offset()).map_err(MoveError::in_future)?;
        self.log.set_purged_below(current.purged_below());
        if let Some(id) = current.copy_id() {
            self.log.set_copy_id(id);
            self.log.set_cut_epoch(Some(current.cut_epoch()));
        }
        let plan = current.plan_read(self.log.end_offset(), current.end_offset());
        plan.map(Some).map_err(MoveError::in_current)
    }

    /// Where the copy has to begin anew, if `current` cannot continue it.
    fn find_new_base(&self, current: &Log) -> Result<Option<LocalBase>, MoveError> {
        let local_start = current.local_start_offset();
        if current.has_evicted_records() && local_start > self.log.end_offset() {
            return current.local_base_at(local_start).map(Some).map_err(MoveError::in_current);
        }
        // Compaction waits for a move, but not for a copy whose directory is away.
        let source = SourceOffsets::of_same_log(current.purged_below());
        let misses_purges = self.log.as_copy().completeness(source).is_lacking();
        let is_outrun = current.start_offset() > self.log.end_offset() || misses_purges;
        Ok(is_outrun.then(|| LocalBase::at_start(current.start_offset())))
    }
}

/// Batches read from the current log for the future log.
///
/// The lock is released between the steps of a move, so an operator may restart the move with a
/// new, empty future log. Each step ignores work that was done for the previous one.
pub struct FutureLogChunk {
    /// The end offset of the future log when the batches were read.
    future_end_offset: Offset,
    truncation_count: u32,
    gaps: SourceGaps,
    pub batches: Bytes,
}

pub enum FutureLogRead {
    NoMove,
    /// The move goes on when the checkpoints of this directory are written.
    NeedsCheckpoint(usize),
    /// The chunk is empty if the future log has caught up.
    Chunk(FutureLogChunk),
}

/// A failed step of a move. The variant says which log, and thus which directory, caused it.
pub enum MoveError {
    Current(StorageError),
    Future(StorageError),
    /// The move has ended. A job of the target directory can take its future log.
    TargetStalled {
        dir_index: usize,
        take_future: Box<dyn FnOnce() -> Option<FutureLog> + Send>,
    },
}

impl MoveError {
    pub fn in_current(error: impl Into<StorageError>) -> Self {
        Self::Current(error.into())
    }

    pub fn in_future(error: impl Into<StorageError>) -> Self {
        Self::Future(error.into())
    }
}

/// Where a replica is, compared with where the metadata image says that it is.
pub struct ReplicaDirPlacement {
    /// The directory of the future log once that has caught up, and of the current log otherwise.
    pub dir_index: usize,
    pub assigned_id: Uuid,
    /// The replica lacks records that it once had, so it must be reported as lost instead.
    pub is_damaged: bool,
}

impl Partition {
    pub(crate) fn is_moving(&self) -> bool {
        self.with_state(|state, _| state.future().is_some())
    }

    pub(crate) fn is_move_stalled(&self) -> bool {
        let target = self.disks.get(self.last_move_target.load(Ordering::Acquire));
        self.disk().is_stalled() || target.is_stalled()
    }

    pub(crate) fn may_move_to(&self, dir_index: usize) -> bool {
        self.last_move_target.load(Ordering::Acquire) == dir_index
    }

    /// Waits until the lock is free or the disk is stalled.
    pub(crate) fn wait_if_moving_to(&self, dir_index: usize) {
        if self.dir_index() != dir_index && self.may_move_to(dir_index) {
            drop(self.disk().lock_unless_stalled(&self.state));
        }
    }

    /// Returns `None` if the controller does not need to know the replica's directory.
    pub(crate) fn placement(&self) -> Option<ReplicaDirPlacement> {
        self.with_state(|state, _| {
            let future = state.future().filter(|future| future.has_caught_up);
            state.needs_dir_assignment().then(|| ReplicaDirPlacement {
                dir_index: future.map_or(self.dir_index(), FutureLog::dir_index),
                assigned_id: state.role().directory_id,
                is_damaged: state.reports_damage(),
            })
        })
    }

    /// Cancels a move to any directory other than `dir_index`, and returns its future log.
    pub(crate) fn cancel_move_unless_to(
        &self,
        dir_index: usize,
    ) -> Result<Option<FutureLog>, ReplicaError> {
        self.with_state(|state, _| {
            state.online_log()?;
            let has_other_target =
                state.future().is_some_and(|future| future.dir_index != dir_index);
            Ok(if has_other_target { state.take_future() } else { None })
        })
    }

    pub(crate) fn cancel_move(&self) -> Option<FutureLog> {
        self.with_state(|state, _| state.take_future())
    }

    /// Starts a move, unless the log is already in `dir_index` or is moving. `create_log` is called
    /// under the lock, with the log start offset.
    pub(crate) fn start_move(
        &self,
        dir_index: usize,
        create_log: impl FnOnce(Offset) -> Result<Log, ReplicaError>,
    ) -> Result<(), ReplicaError> {
        self.with_state(|state, _| {
            let start_offset = state.online_log()?.start_offset();
            if self.dir_index() != dir_index && state.future().is_none() {
                self.last_move_target.store(dir_index, Ordering::Release);
                state.set_future(FutureLog::new(dir_index, create_log(start_offset)?.into()));
            }
            Ok(())
        })
    }

    /// Reads the next batches that the future log lacks.
    pub(crate) fn read_for_future(
        &self,
        bytes_max: usize,
        now_ms: i64,
    ) -> Result<FutureLogRead, MoveError> {
        let planned = self.with_state(|state, _| {
            let (log, future) = state.log_and_future()?;
            let plan = future.plan_copy(log, now_ms);
            let chunk = FutureLogChunk {
                future_end_offset: future.log.end_offset(),
                truncation_count: future.log.truncation_count(),
                gaps: log.gaps_from(future.log.end_offset()),
                batches: Bytes::new(),
            };
            Some((plan, chunk, future.dir_index))
        });
        let Some((plan, chunk, dir_index)) = planned else { return Ok(FutureLogRead::NoMove) };
        let Some(plan) = plan? else { return Ok(FutureLogRead::NeedsCheckpoint(dir_index)) };
        let batches = read_batches(&plan, bytes_max)?;
        Ok(FutureLogRead::Chunk(FutureLogChunk { batches, ..chunk }))
    }

    pub(crate) fn append_to_future(
        &self,
        chunk: &FutureLogChunk,
        now_ms: i64,
    ) -> Result<(), MoveError> {
        self.with_state(|state, _| {
            if state.future().is_some_and(|future| future.is_continued_by(chunk)) {
                let batches = chunk.batches.clone();
                let gaps = chunk.gaps.clone();
                self.write_future(state, move |log| log.append_copied(&batches, &gaps, now_ms))?;
            }
            Ok(())
        })
    }

    /// Runs `write` as a job of the target directory, whose stall must not keep the partition locked.
    /// Returns `None` if there is no move.
    fn write_future<R: Send + 'static>(
        &self,
        state: &mut PartitionState,
        write: impl FnOnce(&mut Log) -> Result<R, DiskError> + Send + 'static,
    ) -> Result<Option<R>, MoveError> {
        let Some(mut lent) = state.take_future() else { return Ok(None) };
        let dir_index = lent.dir_index;
        match self.disks.run_job(dir_index, move || (write(&mut lent.log), lent)) {
            JobOutcome::Done((result, future)) => {
                state.set_future(future);
                result.map(Some).map_err(MoveError::in_future)
            }
            late => {
                let take_future = Box::new(|| late.wait().map(|(_, future)| future));
                Err(MoveError::TargetStalled { dir_index, take_future })
            }
        }
    }

    /// Marks the future log as caught up and flushes it. Returns `None` if the move was cancelled
    /// or restarted since `empty_chunk` was read.
    pub(crate) fn flush_caught_up_future(
        &self,
        empty_chunk: &FutureLogChunk,
        files: &Files,
    ) -> Result<Option<ReplicaDirPlacement>, MoveError> {
        let planned = self.with_state(|state, _| {
            let assigned_id = state.role().directory_id;
            let is_damaged = state.reports_damage();
            let future = state.future_mut().filter(|future| future.is_continued_by(empty_chunk))?;
            future.has_caught_up = true;
            let placement =
                ReplicaDirPlacement { dir_index: future.dir_index, assigned_id, is_damaged };
            Some((
                self.write_future(state, |log| log.plan_flush(log.end_offset())).transpose()?,
                placement,
            ))
        });
        let Some((plan, placement)) = planned else { return Ok(None) };
        let plan = plan?;
        let _call = self.disks.get(placement.dir_index).begin_long_call();
        plan.run(files).map_err(MoveError::in_future)?;
        self.with_state(|state, _| {
            if let Some(future) = state.future_mut().filter(|future| future.has_caught_up) {
                future.log.complete_flush(&plan);
            }
        });
        Ok(Some(placement))
    }

    /// Copies the last batches, renames the future log, makes it the current one and retires the old
    /// one, all under the lock. Returns `None` if too much remains to be copied or if there is no move.
    pub(crate) fn promote_future<T>(
        &self,
        now_ms: i64,
        rename: impl FnOnce(&mut FutureLog) -> Result<(), MoveError>,
        retire: impl FnOnce(Box<Log>) -> T,
    ) -> Result<Option<T>, MoveError> {
        self.with_state(|state, wakeups| {
            let damaged_from = state.damaged_from();
            let Some((log, future)) = state.log_and_future() else { return Ok(None) };
            if !future.has_caught_up {
                return Ok(None);
            }
            let Some(plan) = future.plan_copy(log, now_ms)? else { return Ok(None) };
            let batches = read_batches(&plan, FINAL_COPY_BYTES_MAX)?;
            let (end_offset, gaps) = (log.end_offset(), log.gaps_from(future.log.end_offset()));
            let compacted_against = log.compacted_against();
            self.write_future(state, move |copy| {
                copy.append_copied(&batches, &gaps, now_ms)?;
                if copy.end_offset() != end_offset {
                    return Ok(());
                }
                copy.flush()?;
                copy.set_damaged_from(damaged_from);
                copy.set_compacted_against(compacted_against);
                copy.store_state()
            })?;
            let complete =
                state.log_and_future().filter(|(_, it)| it.log.end_offset() == end_offset);
            let Some((log, future)) = complete else { return Ok(None) };
            log.keep_unreturned_cuts(now_ms).map_err(MoveError::in_current)?;
            rename(future)?;
            reached!("move between directories");
            future.log.take_state_from(log);
            let dir_index = future.dir_index;
            let retired = state.promote_future().map(retire);
            self.dir_index.store(dir_index, Ordering::Release);
            self.advance_high_watermark(state, wakeups);
            Ok(retired)
        })
    }
}

fn read_batches(plan: &ReadPlan, bytes_max: usize) -> Result<Bytes, MoveError> {
    plan.locate(bytes_max, true).and_then(|slices| slices.read()).map_err(MoveError::in_current)
}
