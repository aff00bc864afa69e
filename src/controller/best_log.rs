//! Finds the most complete log of a partition that has no replica left which is certain to have all
//! committed records (decision D27).
//!
//! The last known ELR then holds the *last members*: those that had all when the leader was lost,
//! and have since returned from a crash or with damage. The last leader comes first.

use ottla_base::common::BrokerId;
use ottla_metadata::{LOST_DIRECTORY_ID, LogCompleteness, LogReport, PartitionRegistration};

/// What the controller knows of one replica's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LogAnswer<'a> {
    Reported(&'a LogReport),
    /// The broker counts as up, so its report or its fencing is due.
    Pending,
    /// The broker is down, or the replica's directory is offline.
    Absent {
        /// It may have been in sync until the last members failed.
        was_recent: bool,
    },
}

/// The answers of a partition's registered replicas, in order of precedence among equal logs.
pub(super) struct LogSurvey<'a> {
    partition: &'a PartitionRegistration,
    answers: Vec<(BrokerId, LogAnswer<'a>)>,
}

impl<'a> LogSurvey<'a> {
    pub fn new(
        partition: &'a PartitionRegistration,
        answer: impl Fn(BrokerId) -> Option<LogAnswer<'a>>,
    ) -> Self {
        let PartitionRegistration { replicas, last_known_elr, .. } = partition;
        let others = replicas.iter().filter(|id| !last_known_elr.contains(id));
        let answers =
            last_known_elr.iter().chain(others).filter_map(|id| Some((*id, answer(*id)?)));
        Self { partition, answers: answers.collect() }
    }

    pub fn has_pending(&self) -> bool {
        self.answers.iter().any(|(_, answer)| *answer == LogAnswer::Pending)
    }

    /// The replica that can lead without anybody's consent, because no disk is known to have more.
    /// If all last members are damaged, the rest may be on a volume that is not mounted.
    pub fn safe_leader(&self) -> Option<BrokerId> {
        let has_whole_member = self.first_whole().is_some_and(|id| self.is_last_member(id));
        let is_safe = has_whole_member && !self.has_pending() && self.missing().is_empty();
        self.best().filter(|_| is_safe).or_else(|| self.sole_original())
    }

    /// The sole replica from before a reassignment, if none of the new ones has a record. It leads
    /// as it would have without them, unless its log may stand in for one on a missing volume. A closed
    /// mirror would keep its holes, since only a sole replica asks the source again.
    fn sole_original(&self) -> Option<BrokerId> {
        let PartitionRegistration { replicas, adding_replicas, .. } = self.partition;
        let is_blank = |log: &LogReport| log.high_watermark == 0 && log.highest_epoch.0 < 0;
        let blank_count = self
            .reports()
            .filter(|(id, log)| adding_replicas.contains(id) && is_blank(log) && !log.is_damaged)
            .count();
        let (id, log) = self.reports().find(|(id, _)| !adding_replicas.contains(id))?;
        (blank_count + 1 == replicas.len() && !is_blank(log) && !self.partition.is_closed())
            .then_some(id)
    }

    /// Whether every replica has reported an undamaged log, which has all that it ever flushed. The
    /// last members alone would not do, since the leader that flushed a record may have left before them.
    pub fn has_only_whole_replicas(&self) -> bool {
        let is_whole =
            |member: &BrokerId| self.reports().any(|(id, log)| id == *member && !log.is_damaged);
        self.partition.replicas.iter().all(is_whole)
    }

    /// The leader for a topic that allows unclean elections. Damaged replicas alone elect nobody.
    pub fn unclean_leader(&self) -> Option<BrokerId> {
        self.best_despite_loss().filter(|_| !self.has_pending() && self.first_whole().is_some())
    }

    /// Like [`Self::best`], where the partition may lose records. A log that was compacted against
    /// records that it lacks then gives way to a shorter one that has all its keys.
    pub fn best_despite_loss(&self) -> Option<BrokerId> {
        let best = self.best()?;
        let with = |wanted| self.reports().filter(move |(_, log)| log.completeness == wanted);
        if !with(LogCompleteness::Incomplete).any(|(id, _)| id == best) {
            return Some(best);
        }
        let complete = with(LogCompleteness::Complete).rev();
        let longest = complete.max_by_key(|(_, log)| (log.position(), !log.is_damaged));
        Some(longest.map_or(best, |(id, _)| id))
    }

    /// The replicas that have not answered and may have more than those that have.
    pub fn missing(&self) -> Vec<BrokerId> {
        let committed = self.reports().map(|(_, log)| log.high_watermark).max();
        let has_loss = self.best_report().map(|(_, log)| log.end_offset) < committed;
        let may_have_more = |id: BrokerId, answer: LogAnswer<'_>| match answer {
            LogAnswer::Reported(_) => false,
            LogAnswer::Pending => true,
            LogAnswer::Absent { was_recent } => {
                let is_member = self.partition.is_electable(id) || self.is_last_member(id);
                is_member || was_recent || has_loss
            }
        };
        self.answers.iter().filter(|it| may_have_more(it.0, it.1)).map(|it| it.0).collect()
    }

    /// The most complete log among those that have answered.
    pub fn best(&self) -> Option<BrokerId> {
        self.best_report().map(|(id, _)| id)
    }

    /// Another replica beats the last members only if it has all that the best of them has.
    fn best_report(&self) -> Option<(BrokerId, &'a LogReport)> {
        // Damage at offset 0 gives a log the position of an empty one. A closed mirror would keep that
        // hole, while an empty one is copied again.
        let has_records = |log: &LogReport| log.highest_epoch.0 >= 0 && !self.partition.is_closed();
        let best_of = |is_candidate: &dyn Fn(BrokerId, &LogReport) -> bool| {
            let candidates = self.reports().rev().filter(|(id, log)| is_candidate(*id, log));
            candidates.max_by_key(|(_, log)| (log.position(), has_records(log), !log.is_damaged))
        };
        let member = best_of(&|id, _| self.is_last_member(id));
        best_of(&|id, log| member.is_none_or(|(best, its_log)| id == best || log.covers(its_log)))
    }

    fn reports(&self) -> impl DoubleEndedIterator<Item = (BrokerId, &'a LogReport)> {
        self.answers.iter().filter_map(|(id, answer)| match answer {
            LogAnswer::Reported(log) => Some((*id, *log)),
            _ => None,
        })
    }

    /// The first replica that is up and not damaged.
    fn first_whole(&self) -> Option<BrokerId> {
        let mut ids = self.reports().map(|(id, _)| id);
        ids.find(|id| self.partition.replica_directory(*id) != LOST_DIRECTORY_ID)
    }

    fn is_last_member(&self, id: BrokerId) -> bool {
        self.partition.last_known_elr.contains(&id)
    }
}
