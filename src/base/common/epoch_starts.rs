//! Where the leader epochs of a log begin. A log tells this to whoever copies it.
//!
//! Batches do not show it once compaction has removed the first of an epoch. Say that a log has a batch
//! of epoch 1 at offset 2, and the next, of epoch 2, at offset 9. If epoch 2 began at 4, a replica whose
//! epoch 1 goes on to 6 has two records that the partition has lost. If it began at 7, that replica has none.

use std::ops::Range;

use super::{LeaderEpoch, Offset};

/// The leader epoch of every offset from the first entry on. Epochs and offsets both ascend.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EpochStarts(Vec<(LeaderEpoch, Offset)>);

impl EpochStarts {
    pub const UNKNOWN: Self = Self(Vec::new());

    /// What `entries` say of the offsets from `offset` on. They say nothing unless they ascend.
    pub fn new(entries: &[(LeaderEpoch, Offset)], offset: Offset) -> Self {
        let first = entries.partition_point(|it| it.1 <= offset).saturating_sub(1);
        let mut entries = entries[first..].to_vec();
        if !entries.is_sorted_by(|a, b| a.0 < b.0 && a.1 < b.1) {
            return Self::UNKNOWN;
        }
        if let Some(first) = entries.first_mut() {
            first.1 = first.1.max(offset);
        }
        Self(entries)
    }

    pub fn entries(&self) -> &[(LeaderEpoch, Offset)] {
        &self.0
    }

    /// The epochs of the offsets in `gap`, and that of the batch after it, which is `epoch`. Returns
    /// `None` unless all of them are known, and none is lower than the `previous` batch's.
    pub fn across(
        &self,
        gap: Range<Offset>,
        previous: Option<LeaderEpoch>,
        epoch: LeaderEpoch,
    ) -> Option<Self> {
        let starts = Self::new(&self.0[..self.0.partition_point(|it| it.1 <= gap.end)], gap.start);
        let (first, last) = (starts.0.first()?, starts.0.last()?);
        let fits = first.1 == gap.start && Some(first.0) >= previous && last.0 == epoch;
        fits.then_some(starts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn starts(entries: &[(i32, Offset)], offset: Offset) -> EpochStarts {
        let entries = entries.iter().map(|(epoch, start)| (LeaderEpoch(*epoch), *start));
        EpochStarts::new(&Vec::from_iter(entries), offset)
    }

    #[test]
    fn a_gap_has_the_epochs_that_begin_in_it_and_the_one_that_reaches_into_it() {
        let table = [(1, 0), (2, 4), (5, 7), (6, 12)];
        let across = |offset, previous, epoch| {
            starts(&table, offset).across(3..9, Some(LeaderEpoch(previous)), LeaderEpoch(epoch))
        };
        assert_eq!(across(0, 1, 5), Some(starts(&[(1, 3), (2, 4), (5, 7)], 0)));
        assert_eq!(across(4, 1, 5), None, "offset 3 is unknown");
        assert_eq!(across(0, 1, 6), None, "the batch has another epoch");
        assert_eq!(across(0, 2, 5), None, "the copy has a later epoch before the gap");
    }

    #[test]
    fn entries_that_do_not_ascend_say_nothing() {
        assert_eq!(starts(&[(2, 4), (1, 7)], 0), EpochStarts::UNKNOWN);
        assert_eq!(starts(&[(1, 7), (2, 7)], 0), EpochStarts::UNKNOWN);
    }
}
