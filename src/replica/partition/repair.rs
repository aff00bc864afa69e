//! The steps of a segment's repair that need a partition's lock, and what readers are told meanwhile.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::Partition;
use super::transition::Event;
use ottla_base::common::{BrokerId, Offset};
use ottla_storage::{DeletedSegments, DiskError, SegmentCheck, SegmentRepair};

#[derive(Default)]
pub(super) struct RepairFlags {
    /// A cleaner pass or a repair is writing new segments.
    is_rewriting: AtomicBool,
    /// An upload waits for the [`RewritePermit`], so the cleaner begins no further pass.
    is_awaited: AtomicBool,
    /// No replica has supplied the bad records of a segment, although it was asked for a while.
    is_overdue: AtomicBool,
    was_repaired: AtomicBool,
}

impl RepairFlags {
    /// For a log that was cut or replaced, and may have lost its corrupt segments with that.
    pub fn mark_replaced(&self) {
        self.is_overdue.store(false, Ordering::Relaxed);
        self.was_repaired.store(true, Ordering::Relaxed);
    }
}

/// The right to write new segments for a partition. The cleaner and a repair use the same file
/// names, and a startup could not tell whose swap a crash had interrupted. The upload of a whole
/// compacted log holds it too, so that the log stays as it is.
pub struct RewritePermit(Arc<Partition>);

impl Drop for RewritePermit {
    fn drop(&mut self) {
        self.0.repair_flags.is_rewriting.store(false, Ordering::Release);
    }
}

/// Keeps the cleaner from beginning a pass.
pub struct RewriteClaim<'a>(&'a Partition);

impl Drop for RewriteClaim<'_> {
    fn drop(&mut self) {
        self.0.repair_flags.is_awaited.store(false, Ordering::Relaxed);
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RepairSource {
    Replica(BrokerId),
    Bucket,
}

/// Where a repair may get records from.
pub struct RepairSources {
    /// The replicas in the ISR come first, and the bucket last.
    pub copies: Vec<RepairSource>,
    pub in_sync_count: usize,
    pub start_offset: Offset,
    pub high_watermark: Offset,
    pub purged_below: Offset,
    pub is_leader: bool,
}

impl Partition {
    pub(crate) fn try_rewrite(self: &Arc<Self>) -> Option<RewritePermit> {
        let is_taken = self.repair_flags.is_rewriting.swap(true, Ordering::Acquire);
        (!is_taken).then(|| RewritePermit(self.clone()))
    }

    pub(crate) fn claim_next_rewrite(&self) -> RewriteClaim<'_> {
        self.repair_flags.is_awaited.store(true, Ordering::Relaxed);
        RewriteClaim(self)
    }

    pub(crate) fn is_rewrite_awaited(&self) -> bool {
        self.repair_flags.is_awaited.load(Ordering::Relaxed)
    }

    pub(crate) fn is_rewriting(&self) -> bool {
        self.repair_flags.is_rewriting.load(Ordering::Relaxed)
    }

    /// Leaves out the segments that a damaged replica is going to fetch again anyway.
    pub(crate) fn corrupt_segments(&self) -> Vec<Offset> {
        self.with_state(|state, _| {
            let mut segments = state.log().map(|log| log.corrupt_segments()).unwrap_or_default();
            segments.retain(|base| state.damaged_from().is_none_or(|from| *base < from));
            segments
        })
    }

    pub(crate) fn repair_sources(&self) -> RepairSources {
        self.with_state(|state, _| {
            let role = state.role();
            let others = role.partition.replicas.iter().copied().filter(|id| *id != self.broker_id);
            let (in_sync, behind): (Vec<_>, Vec<_>) =
                others.partition(|id| role.isr().contains(id));
            let replicas = in_sync.iter().chain(&behind).copied().map(RepairSource::Replica);
            let has_bucket = state.policy(&self.config()).repairs_from_bucket();
            RepairSources {
                in_sync_count: in_sync.len(),
                copies: replicas.chain(has_bucket.then_some(RepairSource::Bucket)).collect(),
                start_offset: state.log().map_or(0, |log| log.start_offset()),
                high_watermark: state.high_watermark(),
                purged_below: state.log().map_or(0, |log| log.purged_below()),
                is_leader: state.is_leader(),
            }
        })
    }

    /// Whether a reader that has met corruption should try again, because a repair is likely.
    pub(crate) fn expects_repair(&self) -> bool {
        let RepairSources { copies, in_sync_count, .. } = self.repair_sources();
        !self.is_repair_overdue() && (in_sync_count > 0 || copies.contains(&RepairSource::Bucket))
    }

    pub(super) fn is_repair_overdue(&self) -> bool {
        self.repair_flags.is_overdue.load(Ordering::Relaxed)
    }

    pub(crate) fn set_repair_overdue(&self, is_overdue: bool) {
        self.repair_flags.is_overdue.store(is_overdue, Ordering::Relaxed);
    }

    /// Whether a segment was repaired since the last call.
    pub(crate) fn take_repaired(&self) -> bool {
        self.repair_flags.was_repaired.swap(false, Ordering::Relaxed)
    }

    /// A recovery after a crash would cut all records after the corrupt ones from an active segment.
    pub(crate) fn seal_checked(&self, check: &SegmentCheck, now_ms: i64) -> Result<(), DiskError> {
        self.with_disk(|state, _| {
            state.cleanable_log().map_or(Ok(()), |log| log.seal_checked(check, now_ms))
        })
    }

    /// Returns `None` if the segment has changed, or the log is moving to another directory.
    pub(crate) fn begin_repair(
        &self,
        check: &SegmentCheck,
        now_ms: i64,
    ) -> Result<Option<SegmentRepair>, DiskError> {
        self.with_disk(|state, _| {
            state.cleanable_log().map_or(Ok(None), |log| log.begin_repair(check, now_ms))
        })
    }

    /// Returns the replaced segment, or `None` if nothing was swapped.
    pub(crate) fn swap_in_repaired(
        &self,
        repair: &SegmentRepair,
        now_ms: i64,
    ) -> Result<Option<DeletedSegments>, DiskError> {
        let old = self.with_disk(|state, _| {
            state.cleanable_log().map_or(Ok(None), |log| log.swap_in_repaired(repair, now_ms))
        })?;
        self.repair_flags.was_repaired.fetch_or(old.is_some(), Ordering::Relaxed);
        Ok(old)
    }

    /// If the segment at `base_offset` is the first and empty, gives up those of its offsets that lie
    /// before `others_start`, where all other replicas begin. Returns whether there were any.
    pub(crate) fn skip_missing_start(&self, base_offset: Offset, others_start: Offset) -> bool {
        self.with_state(|state, _| {
            let Some(log) = state.log_mut() else { return false };
            let first = log.segments().first().copied();
            let empty = first.filter(|it| it.base_offset == base_offset && it.size_bytes == 0);
            let start = empty.map(|it| it.next_base_offset.min(others_start));
            start.is_some_and(|start| log.advance_start_offset(start).unwrap_or(false))
        })
    }

    /// Marks this replica as damaged from the segment with `offset` on, if another one in sync can
    /// take over. Returns whether that is so.
    pub(crate) fn give_up_corrupt_records(&self, offset: Offset) -> bool {
        self.with_state(|state, wakeups| {
            let has_other_copy = state.role().isr().iter().any(|id| *id != self.broker_id);
            let Some(log) = state.log().filter(|_| has_other_copy) else { return false };
            let event = Event::Damaged(log.segment_base_for(offset));
            self.transition(state, event, wakeups);
            true
        })
    }
}
