//! How far a group is behind the leaders' logs, in each topic and partition.

use std::cmp::Ordering;

use crate::logs::Backlog;
use crate::{History, LogReports, PartitionSurvey};
use ottla_coordinator::group::{GroupOverview, GroupPartition};

/// A long group id counts as an item for each so many bytes.
const ITEM_BYTES: usize = 128;
/// For this long after a commit, a consumer that is no member counts as running. Flink commits only at its
/// checkpoints. It is less than the 15 minutes for which the alert waits, so a reset of offsets raises none.
const COMMIT_LIFETIME_MS: i64 = 14 * 60_000;

/// The size of a group, by which the work of a measurement is bounded.
pub fn count_items(group: &GroupOverview) -> usize {
    let members = group.members.iter().map(|it| 1 + it.topics.len());
    1 + group.id.len() / ITEM_BYTES
        + members.chain(group.topics.iter().map(|it| it.1.len())).sum::<usize>()
}

#[derive(Clone, Copy, Default)]
pub struct Lag {
    pub records: i64,
    /// How long the oldest record that is to be read next has waited.
    pub time_ms: Option<i64>,
    pub is_estimate: bool,
    /// Whether partitions with records have no offset to count from.
    pub is_lower_bound: bool,
}

impl Lag {
    pub fn plus(self, other: Self) -> Self {
        Self {
            records: self.records.saturating_add(other.records),
            time_ms: self.time_ms.max(other.time_ms),
            is_estimate: self.is_estimate || other.is_estimate,
            is_lower_bound: self.is_lower_bound || other.is_lower_bound,
        }
    }
}

#[derive(Clone, Default)]
pub struct TopicLag {
    pub name: String,
    pub partitions: Vec<PartitionLag>,
    pub lag: Option<Lag>,
    /// Whether the lag after some offset is unknown.
    pub is_partial: bool,
    pub history: History,
    /// The samples of [`Self::unread_max`].
    pub trend: History,
}

#[derive(Clone, Copy, Default)]
pub struct PartitionLag {
    pub position: GroupPartition,
    /// `None` if no leader has answered.
    pub log: Option<PartitionSurvey>,
    pub backlog: Backlog,
    /// `None` without a log or an offset.
    pub lag: Option<Lag>,
    /// The first commit of this offset that earlier measurements saw while records waited.
    pub first_commit_ms: Option<i64>,
    /// Whether measurements have seen the offset advance while no member had the partition.
    pub has_advanced_unowned: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RetentionLimit {
    Size,
    Time,
}

impl RetentionLimit {
    pub fn setting(self) -> &'static str {
        match self {
            Self::Size => "retention.bytes",
            Self::Time => "retention.ms",
        }
    }
}

impl TopicLag {
    /// Takes the topics out of `overview`, and returns the lag in each.
    pub fn take_all(overview: &mut GroupOverview, logs: &LogReports, now_ms: i64) -> Vec<Self> {
        let topics = std::mem::take(&mut overview.topics).into_iter().map(|(name, positions)| {
            let partitions = Vec::from_iter(
                positions.into_iter().map(|it| PartitionLag::new(&name, it, logs, now_ms)),
            );
            let is_partial =
                partitions.iter().any(|it| it.position.offset.is_some() && it.lag.is_none());
            let lag = partitions.iter().filter_map(|it| it.lag).reduce(Lag::plus);
            let lag = lag.map(|it| Lag {
                is_estimate: it.is_estimate || is_partial,
                is_lower_bound: it.records > 0 && partitions.iter().any(PartitionLag::is_unbegun),
                ..it
            });
            Self { name, partitions, lag, is_partial, ..Self::default() }
        });
        topics.collect()
    }

    pub fn partition_mut(&mut self, index: i32) -> Option<&mut PartitionLag> {
        let at = self.partitions.binary_search_by_key(&index, |it| it.position.index).ok()?;
        self.partitions.get_mut(at)
    }

    /// The lag, and all that the partitions without a commit hold. A new consumer works through one
    /// partition first, so the lag alone can shrink while it falls behind.
    pub fn unread_max(&self) -> i64 {
        let unbegun = self.partitions.iter().filter(|it| it.is_unbegun()).filter_map(|it| it.log);
        unbegun
            .map(|log| log.end_offset - log.start_offset)
            .fold(self.lag.unwrap_or_default().records, i64::saturating_add)
    }
}

impl PartitionLag {
    fn new(topic: &str, position: GroupPartition, logs: &LogReports, now_ms: i64) -> Self {
        let report = logs.get(topic, position.index);
        let mut partition = Self { position, log: report.map(|it| it.log), ..Self::default() };
        if let Some((report, offset)) = report.zip(position.offset)
            && let Some(backlog) = report.backlog(offset)
        {
            let unfinished =
                (report.log.end_offset - offset).saturating_sub(position.finished_count.into());
            let time_ms = backlog.first_ms.map(|it| (now_ms - it).max(0));
            partition.lag = Some(Lag {
                records: backlog.records.min(unfinished.max(0)),
                time_ms,
                is_estimate: backlog.is_estimate,
                is_lower_bound: false,
            });
            partition.backlog = backlog;
        }
        partition
    }

    /// Continues an `earlier` measurement of the same partition.
    pub fn follow(&mut self, earlier: &Self) {
        let was_held =
            earlier.log.is_some_and(|it| earlier.backlog.first_offset == Some(it.stable_offset));
        let had_work = !was_held && earlier.lag.is_some_and(|it| it.records > 0);
        if had_work && earlier.position.offset == self.position.offset {
            self.first_commit_ms = earlier.progress_ms();
        }
        let is_unowned = self.position.owner.is_none() && earlier.position.owner.is_none();
        self.has_advanced_unowned = is_unowned
            && match self.position.offset.cmp(&earlier.position.offset) {
                Ordering::Greater => earlier.position.offset.is_some(),
                Ordering::Equal => earlier.has_advanced_unowned,
                Ordering::Less => false,
            };
    }

    /// Whether a member has the partition, or something has lately committed an offset for it.
    pub fn has_reader(&self, now_ms: i64) -> bool {
        self.position.owner.is_some()
            || self
                .position
                .commit_ms
                .is_some_and(|it| now_ms.saturating_sub(it) < COMMIT_LIFETIME_MS)
    }

    /// When the offset may last have moved. Some clients commit the same one again and again.
    pub fn progress_ms(&self) -> Option<i64> {
        self.first_commit_ms.or(self.position.commit_ms)
    }

    pub fn is_out_of_range(&self) -> bool {
        self.lost_count() > 0
            || self.log.is_some_and(|log| self.position.offset > Some(log.end_offset))
    }

    pub fn has_records(&self) -> bool {
        self.log.is_some_and(|log| log.start_offset < log.end_offset)
    }

    /// Whether a member has it and it has records, but nothing is committed.
    pub fn is_unbegun(&self) -> bool {
        self.has_records() && self.position.owner.is_some() && self.position.offset.is_none()
    }

    /// How many offsets were deleted beyond the committed one.
    pub fn deleted_count(&self) -> i64 {
        self.log
            .zip(self.position.offset)
            .map_or(0, |(log, offset)| (log.start_offset - offset).max(0))
    }

    /// The same, unless they may all have been markers or aborted records, which many clients never
    /// commit. What they were has gone with them.
    pub fn lost_count(&self) -> i64 {
        let count = self.deleted_count();
        let Some(producers) = self.log.and_then(|it| it.transactional_producers) else {
            return count;
        };
        // A log forgets a producer long before retention takes its last marker.
        let may_be_markers = count <= producers.max(1) as i64;
        let is_waiting = self.position.owner.is_some() && self.backlog.records == 0;
        if may_be_markers || producers > 0 && is_waiting { 0 } else { count }
    }

    /// In how many milliseconds retention may delete the next record, and by which setting.
    pub fn deletion(&self, now_ms: i64) -> Option<(i64, RetentionLimit)> {
        let log = self.log?;
        let size_bytes = log.size_bytes.max(log.remote_bytes.unwrap_or(0));
        let bytes_per_second =
            log.rate * size_bytes as f64 / (log.end_offset - log.start_offset).max(1) as f64;
        let room_bytes =
            self.backlog.room_bytes.filter(|room| *room <= 0 || bytes_per_second >= 1.0);
        let by_size = room_bytes.map(|room| {
            ((room as f64 * 1000.0 / bytes_per_second.max(1.0)) as i64, RetentionLimit::Size)
        });
        let by_time =
            self.backlog.expiry_ms.map(|it| (it.saturating_sub(now_ms), RetentionLimit::Time));
        by_size.into_iter().chain(by_time).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deleted_offsets_are_lost_unless_they_may_have_been_no_records() {
        let lost = |offset, transactional_producers, owner| {
            let log = PartitionSurvey {
                start_offset: 9,
                end_offset: 9,
                transactional_producers,
                ..Default::default()
            };
            let position = GroupPartition { offset: Some(offset), owner, ..Default::default() };
            PartitionLag { position, log: Some(log), ..Default::default() }.lost_count()
        };
        assert_eq!(lost(8, None, None), 1, "there are no transactions");
        assert_eq!(lost(8, Some(0), None), 0, "the marker of a forgotten producer");
        assert_eq!(lost(4, Some(0), Some(0)), 5);
        assert_eq!(lost(4, Some(1), None), 5);
        assert_eq!(lost(4, Some(1), Some(0)), 0, "a member has passed an aborted transaction");
    }

    #[test]
    fn a_commit_shows_a_reader_for_a_while_and_a_member_always() {
        let has_reader = |owner, age_minutes: i64| {
            let position = GroupPartition { owner, commit_ms: Some(0), ..Default::default() };
            PartitionLag { position, ..Default::default() }.has_reader(age_minutes * 60_000)
        };
        assert!(has_reader(None, 10) && has_reader(Some(0), 100) && !has_reader(None, 15));
    }

    #[test]
    fn unread_records_go_by_whichever_limit_comes_first() {
        let deletion = |rate, room_bytes| {
            let log =
                PartitionSurvey { end_offset: 10, size_bytes: 1000, rate, ..Default::default() };
            let backlog = Backlog { expiry_ms: Some(61_000), room_bytes, ..Default::default() };
            PartitionLag { log: Some(log), backlog, ..Default::default() }.deletion(1000)
        };
        assert_eq!(deletion(5.0, None), Some((60_000, RetentionLimit::Time)));
        assert_eq!(deletion(5.0, Some(2000)), Some((4000, RetentionLimit::Size)));
        assert_eq!(deletion(0.0, Some(1)), Some((60_000, RetentionLimit::Time)));
        assert_eq!(deletion(0.0, Some(0)), Some((0, RetentionLimit::Size)));
    }
}
