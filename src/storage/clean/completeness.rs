//! Whether a copy of a compacted log is complete: whether each key has the value there that it had
//! when the log ended where the copy does.
//!
//! The cleaner removes a record in favour of a later one, so a copy needs all that was relied on. It
//! removes a tombstone or a marker once the records before it are gone, so an older copy of those
//! cannot be continued from there. Followers, mirrors, moves and the bucket all ask this file.
//!
//! A log stores what its compaction has relied on, because no later look at its segments can tell.
//! Manifests need no such mark, since an incomplete upload is not published.

use ottla_base::common::{LeaderEpoch, Offset};

/// The records and markers in favour of which compaction may have removed earlier ones.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Reliance {
    /// They all lie below this offset, and were committed.
    pub until: Offset,
    /// The epoch of the last of them, if that is known. It tells them from the records that an
    /// unclean election has put at the same offsets.
    pub epoch: Option<LeaderEpoch>,
}

impl Reliance {
    pub const NONE: Self = Self { until: 0, epoch: None };

    /// The worst case for a source that ends at `end_offset`, and does not say what it has relied on.
    pub fn assumed(end_offset: Offset) -> Self {
        Self { until: end_offset.max(0), epoch: None }
    }
}

/// A log, the first part of one, or what the bucket has of one.
#[derive(Debug, Clone, Copy)]
pub struct LogCopy {
    pub start_offset: Offset,
    pub end_offset: Offset,
    pub relied_on_until: Offset,
    /// Its source had purged this far before the copy got any record.
    pub purged_below: Offset,
}

/// What a copy is going to get from its source.
#[derive(Debug, Clone, Copy)]
pub struct Sequel {
    /// The source has the records that the copy has relied on up to here.
    pub end_offset: Offset,
    pub purged_below: Offset,
}

impl Sequel {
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

    /// What the copy is once it has got `sequel`.
    pub fn completeness(self, sequel: Sequel) -> Completeness {
        if self.start_offset >= self.end_offset {
            Completeness::Empty
        } else if sequel.purged_below > self.end_offset.max(self.purged_below) {
            Completeness::LacksTombstones
        } else if self.relied_on_until > self.end_offset.max(sequel.end_offset) {
            Completeness::LacksValues
        } else {
            Completeness::Complete
        }
    }
}
