//! A tiered log, whose first records may be only in the bucket (D48).
//!
//! Eviction removes segments, but neither the start nor the leader epochs. So the log's state has the
//! start, and is durable before any file goes.

use super::log::Log;
use super::truncation::DeletedSegments;
use crate::error::DiskError;
use crate::formats::partition_metadata::History;
use crate::formats::txn_index::AbortedTxn;
use crate::reading::view::LogView;
use ottla_base::common::{LeaderEpoch, Offset};

impl Log {
    /// Returns `None` unless the log is tiered.
    #[inline]
    pub fn history(&self) -> Option<History> {
        self.state_file.state().history
    }

    /// The first offset that can be read without the bucket.
    #[inline]
    pub fn local_start_offset(&self) -> Offset {
        match self.history() {
            None => self.start_offset,
            Some(_) => self.start_offset.max(self.first_base_offset()),
        }
    }

    pub fn has_evicted_records(&self) -> bool {
        self.start_offset < self.local_start_offset()
    }

    /// The latest time from which the retention of any evicted record counts.
    pub fn newest_evicted_ms(&self) -> Option<i64> {
        let history = self.history().filter(|_| self.has_evicted_records())?;
        // Nothing is known of segments that somebody else has removed.
        Some(if history.end_offset < self.first_base_offset() {
            History::UNKNOWN_MS
        } else {
            history.newest_ms
        })
    }

    pub(super) fn set_history(&mut self, history: Option<History>) {
        self.state_file.change(|state| state.history = history);
    }

    pub(super) fn set_start_offset(&mut self, start_offset: Offset) {
        self.start_offset = start_offset;
        self.set_history(self.history().map(|it| History { start_offset, ..it }));
    }

    pub(super) fn restart_history(&mut self, offset: Offset) {
        let empty = History { start_offset: offset, end_offset: offset, newest_ms: 0 };
        self.set_history(self.history().and(Some(empty)));
    }

    /// Makes a tiered log's start durable. The checkpoint has it only while it is inside a segment.
    pub fn store_history(&mut self) -> Result<(), DiskError> {
        if self.history().is_some() { self.store_state() } else { Ok(()) }
    }

    /// Makes the log a tiered one, and completes what it has lost of its state and its epochs from
    /// those of the `bucket`. Call this before the log's start may delete anything there.
    pub fn adopt_history(
        &mut self,
        bucket: History,
        epochs: impl Iterator<Item = (LeaderEpoch, Offset)>,
    ) -> Result<(), DiskError> {
        let first = self.first_base_offset();
        let is_reached = bucket.start_offset < first && first <= bucket.end_offset;
        if self.history().is_none() && is_reached && self.start_offset == first {
            self.start_offset = bucket.start_offset;
        }
        let start_offset = self.start_offset;
        let known = self.history().unwrap_or(History {
            start_offset,
            end_offset: start_offset,
            newest_ms: 0,
        });
        self.set_history(Some(if !is_reached {
            known
        } else if known.end_offset.max(start_offset) < first {
            History { start_offset, end_offset: first, ..bucket }
        } else {
            History { newest_ms: known.newest_ms.min(bucket.newest_ms), ..known }
        }));
        if self.has_evicted_records() && self.epoch_for_offset(start_offset).is_none() {
            let earlier = epochs.take_while(|(_, offset)| *offset < first);
            self.epochs = earlier.chain(self.epochs.entries().iter().copied()).collect();
            self.epochs.truncate_from_start(start_offset);
        }
        self.store_state()
    }

    /// Makes a tiered log without evicted records an ordinary one.
    pub fn forget_history(&mut self) -> Result<(), DiskError> {
        ottla_base::invariant!(!self.has_evicted_records(), "a log forgets its evicted records");
        self.set_history(None);
        self.store_state()
    }

    /// Whether the segments below `offset` are durable, with their epochs and the snapshot after them.
    pub fn has_flushed_segments_below(&self, offset: Offset) -> bool {
        self.segment_base_for(offset) <= self.unsynced_from().max(self.first_base_offset())
    }

    /// Evicts the flushed segments up to the last end that `is_in_bucket` accepts, together with the
    /// leader epoch before it. A recovery needs the producer snapshot there.
    ///
    /// # Errors
    /// As for [`Log::delete_segments_below`].
    pub fn evict(
        &mut self,
        is_in_bucket: impl Fn(Offset, Option<LeaderEpoch>) -> bool,
    ) -> Result<DeletedSegments, DiskError> {
        for count in (1..=self.sealed.len()).rev() {
            let end = self.sealed[count - 1].next_base_offset;
            if self.history().is_some()
                && end <= self.unsynced_from()
                && is_in_bucket(end, self.epoch_for_offset(end - 1))
                && self.read_snapshot_at(end)?.is_some()
            {
                self.set_history(Some(self.history_below(end)?));
                self.store_state()?;
                return self.remove_first_segments(count);
            }
        }
        Ok(DeletedSegments::default())
    }

    /// Whether the log has, or had, the records of a copy that ends at `end_offset`. As between replicas,
    /// the epoch of the last one tells.
    pub fn continues(&self, end_offset: Offset, last_epoch: Option<LeaderEpoch>) -> bool {
        let has_epoch = match (self.epoch_for_offset(end_offset - 1), last_epoch) {
            (_, None) => true,
            // The copy's last epoch may have begun in a gap of this log.
            (Some(own), Some(epoch)) if own < epoch && end_offset <= self.epochs_exact_from() => {
                self.last_epoch() >= last_epoch
            }
            (Some(own), Some(epoch)) => own == epoch,
            (None, Some(epoch)) => {
                self.epoch_for_offset(self.start_offset).is_none_or(|own| own >= epoch)
            }
        };
        end_offset <= self.end_offset && has_epoch
    }

    /// The transactions that begin below `offset`, and whose abort markers are local.
    pub fn local_aborts_below(&self, offset: Offset) -> Result<Vec<AbortedTxn>, DiskError> {
        let first = self.first_base_offset();
        let mut txns =
            self.clean_view().aborted_txns(first, offset.max(first), &self.active.aborted_txns)?;
        txns.retain(|it| it.first_offset < offset);
        Ok(txns)
    }

    /// The size of the local batches from `offset` on.
    pub fn bytes_from(&self, offset: Offset) -> Result<u64, DiskError> {
        if offset >= self.end_offset {
            return Ok(0);
        }
        let later_bytes = LogView::new(self).bytes_after(self.segment_base_for(offset));
        let first = self.find_in_segment(offset.max(self.first_base_offset()))?;
        Ok(later_bytes
            + first.map_or(0, |(segment, it)| u64::from(segment.size_bytes - it.position)))
    }
}
