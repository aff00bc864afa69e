//! The steps of a test's calls that need a partition's lock (D32).

use super::Partition;
use super::transition::Event;
use ottla_base::common::Offset;
use ottla_base::reached;
use ottla_storage::{DeletedSegments, DiskError, Log, LogSnapshot, SnapshotDir};

/// A new segment for each small log would make a reset several times slower.
const DISCARDED_BYTES_MAX: u64 = 1 << 20;
/// Each snapshot adds a segment, with its files and a descriptor.
const DISCARDED_SEGMENTS_MAX: usize = 8;

impl Partition {
    /// Whether this replica leads, or can follow, with a whole log that is not being moved.
    pub fn is_restorable(&self) -> bool {
        self.with_state(|state, _| {
            state.damaged_from().is_none() && state.cleanable_log().is_some()
        })
    }

    pub fn is_leading(&self) -> bool {
        self.with_state(|state, _| state.leader_log().is_ok())
    }

    /// The log end offset, if this replica leads and all its records are committed.
    pub fn committed_end_offset(&self) -> Option<Offset> {
        self.with_state(|state, _| {
            let end_offset = state.leader_log().ok()?.end_offset();
            (end_offset == state.high_watermark()).then_some(end_offset)
        })
    }

    /// Like [`Partition::delete_records`], but for any `cleanup.policy`, and on any replica in
    /// sync. `offset` must be committed.
    pub(crate) fn discard_records_below(&self, offset: Offset) {
        self.with_state(|state, wakeups| {
            let high_watermark = state.high_watermark();
            if state.log_mut().is_some_and(|log| log.advance_start_offset(offset).unwrap_or(false))
            {
                state.set_high_watermark(high_watermark);
                state.waiters.wake_all(wakeups);
            }
        });
    }

    /// Deletes all segments if the log has no records left, and they are large or many. Retention
    /// would keep the active one for days. The caller removes the files.
    pub(crate) fn delete_discarded_segments(
        &self,
        now_ms: i64,
    ) -> Result<DeletedSegments, DiskError> {
        self.with_state(|state, _| {
            let log = state.log_mut().filter(|log| {
                log.start_offset() == log.end_offset()
                    && (log.size_bytes() > DISCARDED_BYTES_MAX
                        || log.segment_count() > DISCARDED_SEGMENTS_MAX)
            });
            let Some(log) = log else { return Ok(DeletedSegments::default()) };
            log.roll(now_ms)?;
            log.delete_segments_below(log.end_offset())
        })
    }

    /// Tells a follower in sync what its leader has committed, ahead of its next fetch.
    pub fn learn_high_watermark(&self, offset: Offset) {
        self.with_state(|state, _| {
            if state.leader_log().is_err() {
                state.set_high_watermark(offset.max(state.high_watermark()));
            }
        });
    }

    /// See [`ottla_storage::Log::take_snapshot`]. Returns `None` if there is no log.
    pub fn take_snapshot(
        &self,
        target: &SnapshotDir,
        number: usize,
        now_ms: i64,
    ) -> Option<Result<LogSnapshot, DiskError>> {
        self.with_state(|state, _| Some(state.log_mut()?.take_snapshot(target, number, now_ms)))
    }

    /// Keeps the log as it is until [`Self::thaw`], except for [`Self::replace_log`].
    pub(crate) fn freeze(&self) {
        self.with_state(|state, wakeups| self.transition(state, Event::Frozen, wakeups));
    }

    pub(crate) fn thaw(&self) {
        self.with_state(|state, wakeups| self.transition(state, Event::Thawed, wakeups));
    }

    /// Has `replace` put another log in the place of this one. Returns `None` if there is no log.
    pub(crate) fn replace_log<T, E>(
        &self,
        replace: impl FnOnce(&mut Log) -> Result<T, E>,
    ) -> Option<Result<T, E>> {
        self.with_state(|state, wakeups| {
            let replaced = replace(state.cleanable_log()?);
            if replaced.is_ok() {
                reached!("log replaced by a snapshot");
                self.transition(state, Event::LogReplaced, wakeups);
                // Otherwise a journal would take its next records for committed.
                if let Some(watches) = self.journal_watches.get() {
                    watches.committed.send_replace(state.high_watermark());
                }
            }
            Some(replaced)
        })
    }
}
