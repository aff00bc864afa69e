//! The leader epoch cache (KIP-101, KIP-320): the first offset written in each leader epoch.
//!
//! It is stored in `leader-epoch-checkpoint`, with `epoch start_offset` rows.

use crate::formats::checkpoint::{self, MalformedFileError};
use ottla_base::common::{LeaderEpoch, NO_OFFSET, Offset};

/// The leader epochs of one log. Epochs and start offsets are both strictly ascending.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LeaderEpochs {
    entries: Vec<(LeaderEpoch, Offset)>,
    /// The epoch and the offset of the last deleted record. Without it, a follower with an emptied
    /// log could not learn that its leader has other records below its end.
    last_deleted: Option<(LeaderEpoch, Offset)>,
}

impl FromIterator<(LeaderEpoch, Offset)> for LeaderEpochs {
    fn from_iter<T: IntoIterator<Item = (LeaderEpoch, Offset)>>(entries: T) -> Self {
        let mut epochs = Self::default();
        for (epoch, start_offset) in entries {
            epochs.assign(epoch, start_offset);
        }
        epochs
    }
}

impl LeaderEpochs {
    pub fn entries(&self) -> &[(LeaderEpoch, Offset)] {
        &self.entries
    }

    pub fn latest(&self) -> Option<LeaderEpoch> {
        self.entries.last().map(|entry| entry.0)
    }

    /// Records that `epoch` starts at `start_offset` at the latest, and removes the entries that
    /// contradict this. Returns whether anything changed.
    pub(crate) fn assign(&mut self, epoch: LeaderEpoch, start_offset: Offset) -> bool {
        if epoch.0 < 0 || self.latest() == Some(epoch) && start_offset >= self.latest_start_offset()
        {
            return false;
        }
        self.entries
            .truncate(self.entries.partition_point(|it| it.0 <= epoch && it.1 < start_offset));
        // A replica that has led without writing may go on to fetch records of the epoch before.
        if self.latest() != Some(epoch) {
            self.entries.push((epoch, start_offset));
        }
        true
    }

    pub(crate) fn latest_start_offset(&self) -> Offset {
        self.entries.last().map_or(NO_OFFSET, |entry| entry.1)
    }

    pub fn epoch_for_offset(&self, offset: Offset) -> Option<LeaderEpoch> {
        let after = self.entries.partition_point(|(_, start)| *start <= offset);
        let deleted = self.last_deleted.as_ref().filter(|deleted| deleted.1 == offset);
        after.checked_sub(1).map(|index| &self.entries[index]).or(deleted).map(|entry| entry.0)
    }

    /// Returns the largest known epoch ≤ `epoch` and its exclusive end offset (C098). Returns
    /// `None`, which is (-1, -1) on the wire, if `epoch` is undefined or newer than all known ones.
    pub fn end_offset_for(
        &self,
        epoch: LeaderEpoch,
        log_end_offset: Offset,
    ) -> Option<(LeaderEpoch, Offset)> {
        let latest = self.latest()?;
        if epoch.0 < 0 || epoch > latest {
            return None;
        }
        if epoch == latest {
            return Some((epoch, log_end_offset));
        }
        let after = self.entries.partition_point(|(e, _)| *e <= epoch);
        let end_offset = self.entries[after].1;
        // An epoch older than all entries is reported as ending where the first entry starts.
        let floor_epoch = after.checked_sub(1).map_or(epoch, |index| self.entries[index].0);
        Some((floor_epoch, end_offset))
    }

    /// Removes the epochs that start at or after `end_offset`.
    pub(crate) fn truncate_from_end(&mut self, end_offset: Offset) {
        self.entries.retain(|(_, start)| *start < end_offset);
        self.last_deleted.take_if(|(_, offset)| *offset >= end_offset);
    }

    /// Removes the epochs that end before `start_offset`, and starts the first remaining one there.
    pub(crate) fn truncate_from_start(&mut self, start_offset: Offset) {
        let offset = start_offset - 1;
        self.last_deleted = self.epoch_for_offset(offset).map(|epoch| (epoch, offset));
        let below = self.entries.partition_point(|(_, start)| *start <= start_offset);
        if let Some(first) = below.checked_sub(1) {
            self.entries.drain(..first);
            self.entries[0].1 = start_offset;
        }
    }

    /// What the checkpoint holds of a log that ends at `end_offset`. An epoch without records is left
    /// out, because the next one would replace it anyway. An emptied log has its last deleted record.
    pub(crate) fn to_checkpoint(&self, end_offset: Offset) -> Self {
        let mut epochs = self.clone();
        epochs.truncate_from_end(end_offset);
        let last_deleted = epochs.last_deleted.take().filter(|_| epochs.entries.is_empty());
        epochs.entries.extend(last_deleted);
        epochs
    }

    pub(crate) fn last_deleted_offset(&self) -> Option<Offset> {
        self.last_deleted.map(|(_, offset)| offset)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        checkpoint::encode(self.entries.iter().map(|(epoch, start)| format!("{epoch} {start}")))
    }

    /// Parses a leader epoch checkpoint.
    ///
    /// # Errors
    /// [`MalformedFileError`]; the caller then rebuilds the epochs from the batches.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, MalformedFileError> {
        let mut epochs = Self::default();
        for (number, line) in checkpoint::decode(bytes)? {
            let malformed = || checkpoint::malformed(number, format!("invalid epoch row `{line}`"));
            let (epoch, start) = line.split_once(' ').ok_or_else(malformed)?;
            let epoch = LeaderEpoch(epoch.parse().map_err(|_| malformed())?);
            let start = start.parse().map_err(|_| malformed())?;
            epochs.assign(epoch, start);
        }
        Ok(epochs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn epochs(entries: &[(i32, Offset)]) -> LeaderEpochs {
        let mut epochs = LeaderEpochs::default();
        entries.iter().for_each(|(epoch, start)| {
            epochs.assign(LeaderEpoch(*epoch), *start);
        });
        epochs
    }

    #[test]
    fn an_epoch_ends_where_the_next_begins() {
        let epochs = epochs(&[(2, 10), (4, 20), (7, 30)]);
        #[rustfmt::skip]
        let table = [
            (7, Some((7, 45))), // the current one: the log end
            (4, Some((4, 30))),
            (5, Some((4, 30))), // unknown: the one before it
            (2, Some((2, 20))),
            (1, Some((1, 10))), // older than all
            (8, None),
            (-1, None),
        ];
        for (requested, expected) in table {
            let actual = epochs
                .end_offset_for(LeaderEpoch(requested), 45)
                .map(|(epoch, end)| (epoch.0, end));
            assert_eq!(actual, expected, "epoch {requested}");
        }
        assert_eq!(LeaderEpochs::default().end_offset_for(LeaderEpoch(0), 45), None);
    }

    #[test]
    fn c024_each_offset_has_the_epoch_of_its_record() {
        let epochs = epochs(&[(2, 10), (4, 20)]);
        let epoch_at = |offset| epochs.epoch_for_offset(offset).map(|epoch| epoch.0);
        assert_eq!(
            [epoch_at(9), epoch_at(10), epoch_at(19), epoch_at(20), epoch_at(99)],
            [None, Some(2), Some(2), Some(4), Some(4)]
        );
    }

    #[test]
    fn a_new_entry_removes_conflicting_ones() {
        #[rustfmt::skip]
        let table: [(&[_], _, &[_]); 6] = [
            (&[(1, 10)],          (1, 12), &[(1, 10)]), // the same epoch goes on
            (&[(1, 10)],          (1, 5),  &[(1, 5)]),
            (&[(1, 10), (2, 20)], (3, 20), &[(1, 10), (3, 20)]), // epoch 2 wrote nothing
            (&[(1, 10), (2, 20)], (1, 20), &[(1, 10)]), // and the next leader has more of epoch 1
            (&[(1, 10), (5, 20)], (3, 30), &[(1, 10), (3, 30)]),
            (&[(1, 10), (2, 20)], (3, 5),  &[(3, 5)]),
        ];
        for (before, (epoch, start), after) in table {
            let mut entries = epochs(before);
            entries.assign(LeaderEpoch(epoch), start);
            assert_eq!(entries, epochs(after), "{before:?} and ({epoch}, {start})");
        }
    }

    #[test]
    fn truncation_at_either_end_keeps_the_epochs_of_remaining_records() {
        let mut entries = epochs(&[(1, 10), (2, 20), (3, 30)]);
        entries.truncate_from_end(30);
        assert_eq!(entries, epochs(&[(1, 10), (2, 20)]));
        entries.truncate_from_start(15);
        assert_eq!(entries.entries(), epochs(&[(1, 15), (2, 20)]).entries());
        entries.truncate_from_start(25);
        assert_eq!(entries.entries(), epochs(&[(2, 25)]).entries());
        entries.truncate_from_start(20);
        assert_eq!(entries.entries(), epochs(&[(2, 25)]).entries());
    }

    #[test]
    fn encoding_matches_kafka() {
        assert_eq!(epochs(&[(0, 0), (3, 170)]).encode(), b"0\n2\n0 0\n3 170\n");
        assert!(LeaderEpochs::decode(b"0\n1\nx 0\n").is_err());
        assert!(LeaderEpochs::decode(b"").is_err());
    }

    proptest! {
        #[test]
        fn entries_ascend_and_are_read_back(assigned in proptest::collection::vec((0i32..10, 0i64..50), 0..20)) {
            let entries = epochs(&assigned);
            let ascend = |pair: &[(LeaderEpoch, Offset)]| pair[0].0 < pair[1].0 && pair[0].1 < pair[1].1;
            prop_assert!(entries.entries().windows(2).all(ascend));
            prop_assert_eq!(LeaderEpochs::decode(&entries.encode()), Ok(entries));
        }
    }
}
