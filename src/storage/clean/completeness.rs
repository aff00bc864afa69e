//! Whether a copy of a compacted log is complete: whether each key has the value there that it had
//! when the log ended where the copy does.
//!
//! The cleaner removes the value of a key at offset 2 because of the one at offset 8. The log is then
//! compacted against the records below 9, and a copy that ends at 5 lacks the key.
//!
//! If offset 8 is a tombstone, the cleaner later removes that too. A copy that has stopped at 5, with the
//! value at 2, would keep the key forever if it went on from there.
//!
//! Followers, mirrors, moves and the bucket all ask this file.
//! A log stores what it was compacted against, because no later look at its segments can tell.
//! Manifests need no such mark, since an incomplete upload is not published.

use ottla_base::common::{LeaderEpoch, Offset};

/// The records and markers in favour of which compaction may have removed earlier ones.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CompactedAgainst {
    /// They all lie below this offset, and were committed.
    pub until: Offset,
    /// The epoch of the last of them, if that is known. It tells them from the records that an
    /// unclean election has put at the same offsets.
    pub epoch: Option<LeaderEpoch>,
}

impl CompactedAgainst {
    pub const NONE: Self = Self { until: 0, epoch: None };

    /// The worst case for a source that ends at `end_offset`, and says no more.
    pub fn assumed(end_offset: Offset) -> Self {
        Self { until: end_offset.max(0), epoch: None }
    }
}

/// A log, the first part of one, or what the bucket has of one.
#[derive(Debug, Clone, Copy)]
pub struct LogCopy {
    pub start_offset: Offset,
    pub end_offset: Offset,
    pub compacted_until: Offset,
    /// Its source had purged this far before the copy got any record.
    pub purged_below: Offset,
}

/// What a copy is going to get from its source.
#[derive(Debug, Clone, Copy)]
pub struct SourceOffsets {
    /// The source has the records that the copy was compacted against, up to here.
    pub end_offset: Offset,
    pub purged_below: Offset,
}

impl SourceOffsets {
    /// For a copy that has to stand alone.
    pub const NONE: Self = Self { end_offset: 0, purged_below: 0 };

    /// For a source that has had all the records of the copy's own.
    pub fn of_same_log(purged_below: Offset) -> Self {
        Self { end_offset: Offset::MAX, purged_below }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Completeness {
    /// It has no records, so it can become a copy of anything.
    Empty,
    Complete,
    /// Keys may vanish.
    LacksValues,
    /// Deleted keys may return, and transactions may never end.
    LacksTombstones,
}

impl Completeness {
    pub fn is_lacking(self) -> bool {
        matches!(self, Self::LacksValues | Self::LacksTombstones)
    }
}

impl LogCopy {
    /// What is left after a cut at `offset`.
    #[must_use]
    pub fn below(self, offset: Offset) -> Self {
        Self { end_offset: self.end_offset.min(offset), ..self }
    }

    /// What the copy is once it has got all that `source` has.
    pub fn completeness(self, source: SourceOffsets) -> Completeness {
        if self.start_offset >= self.end_offset {
            Completeness::Empty
        } else if source.purged_below > self.end_offset.max(self.purged_below) {
            Completeness::LacksTombstones
        } else if self.compacted_until > self.end_offset.max(source.end_offset) {
            Completeness::LacksValues
        } else {
            Completeness::Complete
        }
    }
}
