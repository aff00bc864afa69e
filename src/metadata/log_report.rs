//! What a broker tells the controller about one of its logs, and how two such logs compare.

use ottla_base::common::{LeaderEpoch, Offset, TopicId};

/// A replica's log while its partition is in `leader_epoch`. Without a leader, it does not change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogReport {
    pub topic_id: TopicId,
    pub index: i32,
    pub leader_epoch: LeaderEpoch,
    /// The epoch of the log's last record, even if that is beyond its damage.
    pub highest_epoch: LeaderEpoch,
    /// All below it was committed. It is above `end_offset` if the log has lost such records.
    pub high_watermark: Offset,
    /// Where the log ends or its damage begins, or -1 if the replica has no log.
    pub end_offset: Offset,
    pub is_damaged: bool,
    /// That of the records below `end_offset`.
    pub completeness: LogCompleteness,
    /// The last epochs below `end_offset` with their end offsets, the newest first.
    pub last_epochs: Vec<(LeaderEpoch, Offset)>,
}

/// Whether a log has all that it was compacted against.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogCompleteness {
    Incomplete = -1,
    /// The log is empty.
    Unknown = 0,
    Complete = 1,
}

impl LogCompleteness {
    pub fn from_number(number: i8) -> Self {
        match number {
            -1 => Self::Incomplete,
            1 => Self::Complete,
            _ => Self::Unknown,
        }
    }
}

impl LogReport {
    /// The most entries of `last_epochs`.
    pub const EPOCHS_MAX: usize = 4;

    /// Whether a log's epoch proves that the metadata is older than the log. No batch's CRC covers
    /// its epoch, so one that no cluster reaches is taken for corrupt.
    pub fn is_epoch_ahead(log_epoch: LeaderEpoch, leader_epoch: LeaderEpoch) -> bool {
        log_epoch > leader_epoch && log_epoch.0 < 1 << 30
    }

    pub fn is_ahead_of_metadata(&self) -> bool {
        Self::is_epoch_ahead(self.highest_epoch, self.leader_epoch)
    }

    /// The epoch and the end of the last record. A log that goes further has a greater position.
    pub fn position(&self) -> (LeaderEpoch, Offset) {
        (self.last_epochs.first().map_or(LeaderEpoch::NONE, |last| last.0), self.end_offset)
    }

    /// Whether this log is certain to have every committed record of `other`. A later position
    /// does not prove that: a leader can commit records of an epoch before those of a deposed one.
    pub fn covers(&self, other: &Self) -> bool {
        let (epoch, end_offset) = other.position();
        end_offset <= self.high_watermark.min(self.end_offset)
            || self.last_epochs.iter().any(|own| own.0 == epoch && own.1 >= end_offset)
    }
}
