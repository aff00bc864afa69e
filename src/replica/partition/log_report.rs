//! Describes a replica's log to the controller, which elects the most complete one.

use super::Partition;
use ottla_base::common::{LeaderEpoch, NO_OFFSET, Offset};
use ottla_metadata::{LogCompleteness, LogReport};
use ottla_storage::{Completeness, Log, SourceOffsets};

impl Partition {
    /// Returns `None` if the controller needs no report: the partition has a leader or no other
    /// replica, and its log is not newer than the metadata.
    pub fn log_report(&self) -> Option<LogReport> {
        self.with_state(|state, _| {
            let (role, log) = (state.role(), state.log());
            let highest_epoch = log.and_then(Log::last_epoch).unwrap_or(LeaderEpoch::NONE);
            let is_needed = (role.partition.leader.is_none() && role.is_replicated())
                || LogReport::is_epoch_ahead(highest_epoch, role.leader_epoch);
            let end_offset = log.map_or(NO_OFFSET, Log::end_offset);
            let end_offset = state.damaged_from().map_or(end_offset, |from| from.min(end_offset));
            is_needed.then(|| LogReport {
                topic_id: self.topic_id,
                index: self.index,
                leader_epoch: role.leader_epoch,
                highest_epoch,
                high_watermark: state.committed_offset(),
                end_offset,
                is_damaged: state.damaged_from().is_some(),
                completeness: log
                    .map_or(LogCompleteness::Unknown, |log| completeness(log, end_offset)),
                last_epochs: log.map_or(Vec::new(), |log| last_epochs(log, end_offset)),
            })
        })
    }
}

fn completeness(log: &Log, end_offset: Offset) -> LogCompleteness {
    match log.as_copy().below(end_offset).completeness(SourceOffsets::NONE) {
        Completeness::Empty => LogCompleteness::Unknown,
        Completeness::Complete => LogCompleteness::Complete,
        Completeness::LacksValues | Completeness::LacksTombstones => LogCompleteness::Incomplete,
    }
}

fn last_epochs(log: &Log, end_offset: Offset) -> Vec<(LeaderEpoch, Offset)> {
    let last = log.epoch_for_offset(end_offset - 1).map(|epoch| (epoch, end_offset));
    let previous = |later: &(LeaderEpoch, Offset)| {
        let (_, end_offset) = log.end_offset_for_epoch(LeaderEpoch(later.0.0 - 1))?;
        let epoch = log.epoch_for_offset(end_offset - 1).filter(|epoch| *epoch < later.0)?;
        Some((epoch, end_offset))
    };
    std::iter::successors(last, previous).take(LogReport::EPOCHS_MAX).collect()
}
