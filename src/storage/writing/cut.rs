//! The one way to take records from the end of a log, or all of them.
//!
//! A checkpoint from before a cut would make a startup trust unflushed records, or hide new ones. So
//! a cut first lowers what the next checkpoint says, and is made only when that has been written.

use super::local_base::LocalBase;
use super::log::Log;
use crate::error::{DiskError, unless_corrupt};
use crate::reading::view::LogView;
use crate::segments::batch_reader::HeaderReader;
use ottla_base::common::Offset;
use ottla_protocol::batch::BatchHeader;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cut {
    /// Takes the records from `offset` on, with the whole batch that has it.
    End { offset: Offset, cause: CutCause },
    /// Takes all records, which the source has deleted or evicted, and goes on where its segments begin.
    Skip(LocalBase),
    /// Like `Skip`, back to a base among the evicted records. The local ones are kept as `Committed`.
    Rewind(LocalBase),
}

/// Why records are cut, which decides what becomes of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CutCause {
    /// The replica fetches them again. Each segment stays until its records are back and durable, so
    /// that this needs little more space than the log had.
    Refetch,
    /// They were committed, and are lost to the partition. Only the operator removes them.
    Committed,
    /// They are not known to be committed, as after any failover. They expire.
    Unconfirmed,
    /// The log is the copy of a move, and its original keeps what has to be kept.
    Duplicate,
    /// Like `Committed`, for a log that is removed next and so needs no checkpoint.
    GivenUp,
}

#[must_use]
#[derive(Debug)]
pub enum CutOutcome {
    Done,
    /// Nothing was cut. Write the directory's checkpoints, and try again.
    NeedsCheckpoint,
    /// The disk lacks space or descriptors. The log may have been emptied.
    Postponed(DiskError),
}

impl Cut {
    /// The log ends here afterwards, or at the start of the batch that has this offset.
    pub fn end_offset(&self) -> Offset {
        match self {
            Self::End { offset, .. } => *offset,
            Self::Skip(base) | Self::Rewind(base) => base.history.end_offset,
        }
    }
}

impl Log {
    /// Makes `cut`, and rolls back the producer state and the leader epochs. It voids all work that was
    /// planned on the log, even if there is nothing to cut.
    ///
    /// # Errors
    /// [`DiskError`]. Even after a transient one, the log may be partly cut, and must be reloaded or dropped.
    pub fn cut(&mut self, cut: &Cut, now_ms: i64) -> Result<CutOutcome, DiskError> {
        let offset = cut.end_offset();
        self.location.count_truncation();
        if let Cut::End { cause: CutCause::Refetch, .. } = cut {
            // They would mix with the records that are cut now, which may lack their tombstones.
            // A disk that cannot remove them fails the cut too.
            drop(self.take_obsolete_cuts(now_ms).remove());
        }
        let is_kept = !matches!(cut, Cut::End { cause: CutCause::GivenUp, .. });
        if offset < self.end_offset && is_kept && !self.is_checkpointed_for_cut(offset) {
            self.prepare_truncation(offset);
            return Ok(CutOutcome::NeedsCheckpoint);
        }
        let result = match cut {
            // These two keep nothing, so they need no room and are never put off.
            Cut::End { cause: CutCause::Duplicate, .. } => {
                return self.truncate_to(offset, now_ms).map(|_| CutOutcome::Done);
            }
            Cut::Skip(base) if base.history.is_empty() => {
                return self.restart_at(offset, now_ms).map(|()| CutOutcome::Done);
            }
            Cut::End { cause, .. } if is_kept && self.starts_over(offset) => {
                self.start_over(offset, |log| log.set_aside_from(offset, *cause, now_ms))
            }
            Cut::End { cause, .. } => self.set_aside_from(offset, *cause, now_ms),
            Cut::Skip(base) => self.skip_to(base, now_ms),
            Cut::Rewind(base) => self.start_over(self.start_offset, |log| {
                log.set_aside_from(log.start_offset, CutCause::Committed, now_ms)?;
                log.skip_to(base, now_ms)
            }),
        };
        match result {
            Ok(()) => Ok(CutOutcome::Done),
            Err(error) if error.is_transient() => Ok(CutOutcome::Postponed(error)),
            Err(error) => Err(error),
        }
    }

    /// Whether a cut takes more than the source can see: the log's start, or records with gaps.
    fn starts_over(&self, offset: Offset) -> bool {
        let first = self.first_base_offset();
        offset < first || (offset == first && self.compacted_against().until > 0)
    }

    /// The source would continue what a crash has left of the log, so that counts as damaged meanwhile.
    fn start_over(
        &mut self,
        offset: Offset,
        steps: impl FnOnce(&mut Self) -> Result<(), DiskError>,
    ) -> Result<(), DiskError> {
        let (damaged_from, end_offset) = (self.damaged_from(), self.end_offset);
        self.set_damaged_from(Some(offset.min(damaged_from.unwrap_or(offset))));
        let result = steps(self);
        if result.as_ref().is_err_and(|it| !it.is_transient() || self.end_offset != end_offset) {
            return result;
        }
        self.set_damaged_from(damaged_from);
        result?;
        self.store_state()
    }

    /// Whether the record at `offset` is known as deleted. Unlike the start offset, this does not change
    /// while a cut waits for its checkpoint.
    pub fn has_deleted(&self, offset: Offset) -> bool {
        Some(offset) <= self.epochs.last_deleted_offset()
    }

    /// Where the last batch below `offset` ends. A gap before lost records is cut with them, because the
    /// source may have records there: a log with batches at 2 and 9 that has to give up 9 ends at 3.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub fn end_after_cut(&self, offset: Offset) -> Result<Offset, DiskError> {
        let local_start = self.local_start_offset();
        if offset <= local_start || offset >= self.end_offset {
            return Ok(offset);
        }
        // The read that comes to corrupt batches has them repaired.
        Ok(unless_corrupt(self.batches_end_below(offset))?.unwrap_or(offset).max(local_start))
    }

    /// Where the records below `offset` end, or else the log's start. A batch goes as a whole, so a gap
    /// before the one that has `offset` counts too.
    ///
    /// # Errors
    /// [`DiskError`] if the headers near `offset` cannot be read.
    fn batches_end_below(&self, offset: Offset) -> Result<Offset, DiskError> {
        if self.is_never_compacted() {
            return Ok(offset);
        }
        let Some(last) = self.last_batch_below(offset)? else { return Ok(self.start_offset) };
        if last.next_offset() > offset && last.base_offset > self.local_start_offset() {
            let end = self.batches_end_below(last.base_offset)?;
            return Ok(if end < last.base_offset { end } else { offset });
        }
        // A log may start inside a batch, and so may that batch's epoch.
        Ok(last.next_offset().min(offset).max(self.start_offset))
    }

    /// The last batch that begins below `offset`.
    fn last_batch_below(&self, offset: Offset) -> Result<Option<BatchHeader>, DiskError> {
        let view = LogView::new(self);
        view.read(|| {
            for segment in (0..=view.segment_index(offset - 1)).rev().map(|it| view.segment(it)) {
                let position = match segment.sealed {
                    Some(sealed) => sealed.position_before(offset - 1)?,
                    None => self.active.position_before(offset - 1),
                };
                let mut headers = HeaderReader::new(segment.file, position, segment.size_bytes)?;
                let mut last = None;
                while let Some((_, header)) = headers.next()?.filter(|it| it.1.base_offset < offset)
                {
                    last = Some(header);
                }
                if last.is_some() {
                    return Ok(last);
                }
            }
            Ok(None)
        })
    }

    /// Where to cut for records that are damaged from `offset` on. Their segment goes as a whole, which
    /// needs no reading of it.
    pub fn refetch_offset(&self, offset: Offset) -> Offset {
        if offset < self.end_offset { self.segment_base_for(offset).min(offset) } else { offset }
    }

    /// Lowers the recovery point to where a cut at `offset` can reach at the earliest. It also lowers a
    /// start offset above that, which would hide the new records after a crash.
    pub(crate) fn prepare_truncation(&mut self, offset: Offset) {
        self.set_start_offset(self.start_offset.min(self.start_after_cut(offset)));
        self.durability.prepare_cut(self.segment_base_for(offset).min(offset));
        self.location.count_lowering();
    }

    fn start_after_cut(&self, offset: Offset) -> Offset {
        offset.max(self.first_base_offset())
    }

    /// Whether no checkpoint that a startup may find says more than is true after a cut at `offset`.
    fn is_checkpointed_for_cut(&self, offset: Offset) -> bool {
        let base_offset = self.segment_base_for(offset).min(offset);
        self.durable_until().max(self.unsynced_from()) <= base_offset
            && self.start_offset <= self.start_after_cut(offset)
            && self.location.are_lowerings_checkpointed()
    }

    /// Removes the records from `offset` on without any care, as a fault would.
    #[cfg(any(test, feature = "testing"))]
    pub fn lose_records_from(&mut self, offset: Offset, now_ms: i64) -> Result<(), DiskError> {
        self.prepare_truncation(offset);
        self.truncate_to(offset, now_ms).map(drop)
    }
}
