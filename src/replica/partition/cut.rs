//! The one way in which a replica cuts its log. The caller says what its source has, a pure planner
//! decides how far to cut and what to keep, and one routine brings the partition in line afterwards.

use super::Partition;
use super::follow::{FetchPosition, log_at};
use super::state::PartitionState;
use super::transition::Event;
use super::waiters::PendingWakeups;
use ottla_base::common::{LeaderEpoch, Offset};
use ottla_base::{invariant, reached};
use ottla_storage::{Cut, CutCause, CutOutcome, DiskError, LocalBase, Log, SourceOffsets};

/// Why a log has to be cut. Its source is its leader, the bucket or a mirror's source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Truncation {
    /// The source's last epoch that this log may share, and where it ends there.
    Diverged { epoch: LeaderEpoch, end_offset: Offset },
    /// The source has other records from this offset on, or none.
    DivergedAt(Offset),
    /// The source has the records from this offset on, and they are damaged here or cannot be continued.
    Refetch(Offset),
    /// The source has deleted or evicted all that this log has.
    Skip(LocalBase),
    /// The bucket was cut among the evicted records, and now ends at this base.
    Rewind(LocalBase),
}

impl Truncation {
    pub fn skip_to_start(start_offset: Offset) -> Self {
        Self::Skip(LocalBase::at_start(start_offset))
    }

    /// Decodes what a leader has sent in place of evicted records. Returns `None` if it is of no use.
    pub fn skip_history(base: &[u8], position: FetchPosition) -> Option<Self> {
        let base = LocalBase::decode(base)?;
        (base.history.end_offset > position.end_offset).then_some(Self::Skip(base))
    }
}

/// A cut that has failed in the current or in the future log.
#[derive(Debug)]
pub struct TruncationError {
    pub dir_index: usize,
    pub source: DiskError,
}

pub struct TruncationProgress {
    /// The cut is made, or the replica has left the position for which it was meant.
    pub is_done: bool,
    /// The checkpoints of these directories must be written before anything else happens to the log.
    pub stale_dirs: Vec<usize>,
}

/// What the planner needs to know besides the log.
#[derive(Clone, Copy)]
struct CutContext {
    committed_offset: Offset,
    is_elected: bool,
    is_replicated: bool,
    is_closed: bool,
    /// The partition's record has a cut at offset 0, so no replica has any record that this one lacks.
    is_emptied: bool,
}

struct CutPlan {
    cut: Cut,
    /// From here on, the log counts as damaged until it has caught up.
    damaged_from: Option<Offset>,
}

fn plan_cut(log: &Log, truncation: &Truncation, context: CutContext) -> Result<CutPlan, DiskError> {
    let damaged_from = log.damaged_from();
    Ok(match *truncation {
        Truncation::Diverged { epoch, end_offset } => {
            plan_divergence(log, shared_end(log, epoch, end_offset), context)?
        }
        Truncation::DivergedAt(offset) => plan_divergence(log, offset, context)?,
        Truncation::Refetch(offset) => {
            let offset = log.refetch_offset(offset);
            // A sole replica has no election that would remind it of an unfinished download.
            let unfinished = (!context.is_replicated).then_some(offset);
            // A complete copy that its leader cannot continue may be the last to have some keys.
            let is_outrun = !context.is_elected
                && log.purged_below() > log.end_offset()
                && !log.is_incomplete();
            CutPlan {
                cut: cut_end(
                    log,
                    offset,
                    if is_outrun { CutCause::Committed } else { CutCause::Refetch },
                ),
                damaged_from: damaged_from.into_iter().chain(unfinished).min(),
            }
        }
        Truncation::Skip(ref base) => CutPlan { cut: Cut::Skip(base.clone()), damaged_from },
        Truncation::Rewind(ref base) => CutPlan { cut: Cut::Rewind(base.clone()), damaged_from },
    })
}

/// The records from `offset` on are lost. If the log was compacted against them, the rest is fetched whole.
fn plan_divergence(log: &Log, offset: Offset, context: CutContext) -> Result<CutPlan, DiskError> {
    let is_committed = offset < context.committed_offset;
    // The next leader of a mirror copies again what the last one had not committed.
    let comes_back = context.is_closed && !context.is_elected && !is_committed;
    let source = if comes_back { SourceOffsets::of_same_log(0) } else { SourceOffsets::NONE };
    // A damaged replica's high watermark has sunk with its log.
    let is_kept = is_committed || log.damaged_from().is_some();
    let cause = if is_kept { CutCause::Committed } else { CutCause::Unconfirmed };
    if !loses_keys(log, offset, source) {
        let cut = cut_end(log, log.end_after_cut(offset)?, cause);
        // A mirror's follower stays in the ISR through a cut, and must not lead without what lies below
        // `offset`, or with offsets that it has deleted.
        let is_short = |end: &Offset| *end < offset || log.has_deleted(*end);
        let has_source = !context.is_elected && !context.is_emptied;
        let given_up = Some(cut.end_offset()).filter(|end| has_source && is_short(end));
        let damaged_from = log.damaged_from().into_iter().chain(given_up).min();
        return Ok(CutPlan { cut, damaged_from });
    }
    if context.is_elected {
        // It has nobody to hand over to while it counts as damaged, so it starts over at once.
        let cut = cut_end(log, 0, CutCause::Committed);
        return Ok(CutPlan { cut, damaged_from: log.damaged_from() });
    }
    Ok(CutPlan { cut: cut_end(log, offset, cause), damaged_from: Some(log.segment_base_for(0)) })
}

fn loses_keys(log: &Log, offset: Offset, source: SourceOffsets) -> bool {
    log.as_copy().below(offset).completeness(source).is_lacking()
}

/// If this log does not have the source's epoch, it is cut to the end of the one before, and the next
/// fetch compares that. Nothing can be compared among deleted records, so a log that diverges there
/// starts anew.
fn shared_end(log: &Log, epoch: LeaderEpoch, end_offset: Offset) -> Offset {
    let own_end = log.end_offset_for_epoch(epoch).map_or(log.end_offset(), |it| it.1);
    let offset = own_end.min(end_offset);
    let is_among_deleted = log.has_deleted(offset)
        || log.epoch_for_offset(offset - 1) > Some(epoch)
        || (offset < log.end_offset() && log.epoch_for_offset(offset).is_none());
    if is_among_deleted { 0 } else { offset }
}

/// A log that began among its evicted records would give up those before them.
fn cut_end(log: &Log, offset: Offset, cause: CutCause) -> Cut {
    let is_evicted = offset < log.local_start_offset();
    Cut::End { offset: if is_evicted { offset.min(log.start_offset()) } else { offset }, cause }
}

impl Partition {
    /// From where the leader of a mirror gives up its records for a divergence, evicted or not.
    /// Returns `None` for any other `truncation`, or if the replica has left `position`.
    pub(crate) fn find_divergence(
        &self,
        position: FetchPosition,
        truncation: &Truncation,
    ) -> Result<Option<Offset>, DiskError> {
        self.with_state(|state, _| {
            let Some(log) = log_at(state, position) else { return Ok(None) };
            let offset = match *truncation {
                Truncation::Diverged { epoch, end_offset } => shared_end(log, epoch, end_offset),
                Truncation::DivergedAt(offset) => offset,
                Truncation::Refetch(_) | Truncation::Skip(_) | Truncation::Rewind(_) => {
                    return Ok(None);
                }
            };
            if offset >= log.end_offset() {
                return Ok(None);
            }
            Ok(Some(if loses_keys(log, offset, SourceOffsets::NONE) {
                0
            } else {
                log.end_after_cut(offset)?
            }))
        })
    }

    /// Takes one step of a cut, unless the replica has left `position`. Blocks on the disk.
    pub(crate) fn truncate(
        &self,
        position: FetchPosition,
        truncation: &Truncation,
        now_ms: i64,
    ) -> Result<TruncationProgress, TruncationError> {
        let _call = self.disk().begin_long_call();
        self.with_state(|state, wakeups| {
            let context = CutContext {
                committed_offset: state.committed_offset(),
                is_elected: state.role().is_elected,
                is_replicated: state.role().is_replicated(),
                is_closed: state.role().partition.is_closed(),
                is_emptied: state.pending_cut() == Some(0),
            };
            let Some(log) = log_at(state, position) else {
                return Ok(TruncationProgress { is_done: true, stale_dirs: Vec::new() });
            };
            let dir_index = self.dir_index();
            let plan = match plan_cut(log, truncation, context) {
                Ok(plan) => plan,
                Err(error) if error.is_transient() => {
                    return Ok(TruncationProgress { is_done: false, stale_dirs: Vec::new() });
                }
                Err(source) => return Err(TruncationError { dir_index, source }),
            };
            if let Some(dir_index) = cut_future(state, plan.cut.end_offset(), now_ms)? {
                return Ok(TruncationProgress { is_done: false, stale_dirs: vec![dir_index] });
            }
            let high_watermark = state.high_watermark();
            let log = state.log_mut().expect("a position has a log");
            let old_damage = log.damaged_from();
            // The cut stores this before it takes a record.
            log.set_damaged_from(plan.damaged_from);
            let outcome = match log.cut(&plan.cut, now_ms) {
                Ok(outcome) => outcome,
                Err(source) => {
                    // Nobody may see a log that is partly cut, not even until its directory is offline.
                    self.transition(state, Event::DirFailed, wakeups);
                    return Err(TruncationError { dir_index, source });
                }
            };
            let is_done = matches!(outcome, CutOutcome::Done);
            if is_done || log.end_offset() != position.end_offset {
                self.follow_cut(state, &plan, position.end_offset, wakeups);
                reached!("cut that loses keys", plan.damaged_from != old_damage);
            } else {
                // The next plan must see the log as this one did.
                log.set_damaged_from(old_damage);
            }
            let mut stale_dirs = Vec::new();
            // After a restart, the old high watermark would pass the next records off as committed.
            if matches!(outcome, CutOutcome::NeedsCheckpoint)
                || state.high_watermark() < high_watermark
            {
                stale_dirs.push(dir_index);
                stale_dirs.extend(state.future().map(|future| future.dir_index()));
            }
            Ok(TruncationProgress { is_done, stale_dirs })
        })
    }

    /// Forgets what concerned the records of a log that ended at `from`, and tells those who wait.
    fn follow_cut(
        &self,
        state: &mut PartitionState,
        plan: &CutPlan,
        from: Offset,
        wakeups: &mut PendingWakeups,
    ) {
        let partition = self.name();
        let high_watermark = state.high_watermark();
        let to = state.log().expect("a log that was cut").end_offset();
        invariant!(to <= plan.cut.end_offset(), "{partition} ends beyond its cut");
        let damaged_from = match &plan.cut {
            Cut::Skip(_base) => {
                tracing::info!(%partition, from, to, "the log goes on where its source's segments begin");
                reached!("restart at the leader's start", _base.history.is_empty());
                reached!("skip of evicted records", !_base.history.is_empty());
                plan.damaged_from.and(Some(to))
            }
            Cut::Rewind(_) => {
                tracing::warn!(%partition, from, to, "cutting committed records that a mirror's source lacks");
                reached!("cut among evicted records");
                // A full disk may have stopped it halfway.
                state.damaged_from()
            }
            Cut::End { cause, .. } => {
                match to < high_watermark && *cause != CutCause::Refetch {
                    true => {
                        tracing::warn!(%partition, from, to, high_watermark, "cutting committed records that the leader lacks")
                    }
                    false => {
                        tracing::info!(%partition, from, to, "the log now ends where the leader's continues it")
                    }
                }
                reached!("cut");
                reached!("cut of committed records", *cause == CutCause::Committed);
                reached!("cut for a refetch", *cause == CutCause::Refetch);
                plan.damaged_from.map(|offset| offset.min(to))
            }
        };
        reached!("cut inside a pass", self.is_rewriting());
        reached!("cut inside a move", state.future().is_some());
        reached!("cut on a mirror's leader", state.is_leader());
        state.set_high_watermark(high_watermark);
        state.set_damaged_from(damaged_from);
        self.transition(state, Event::LogCut, wakeups);
    }
}

/// The copy of a move is cut first, so that it never has records that its log has lost. Returns the
/// index of its directory if that needs a checkpoint.
fn cut_future(
    state: &mut PartitionState,
    offset: Offset,
    now_ms: i64,
) -> Result<Option<usize>, TruncationError> {
    let Some(future) = state.future_mut() else { return Ok(None) };
    let dir_index = future.dir_index();
    match future.log_mut().cut(&Cut::End { offset, cause: CutCause::Duplicate }, now_ms) {
        Ok(CutOutcome::Done) => Ok(None),
        Ok(CutOutcome::NeedsCheckpoint | CutOutcome::Postponed(_)) => Ok(Some(dir_index)),
        Err(source) => {
            // The move must not go on with a copy that is partly cut.
            state.take_future();
            Err(TruncationError { dir_index, source })
        }
    }
}
