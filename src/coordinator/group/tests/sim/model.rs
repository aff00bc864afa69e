//! The invariants of the simulation: a partition has at most one consumer per group, and an
//! acknowledged offset is never lost.

use std::collections::BTreeMap;

use super::super::GroupId;
use super::GroupSimStats;
use ottla_base::common::Offset;

/// A group and a partition of topic `t`.
type GroupPartition = (GroupId, i32);

#[derive(Debug, Default)]
pub struct GroupModel {
    /// The member that is consuming each partition, from the client's point of view.
    owners: BTreeMap<GroupPartition, u64>,
    /// The highest offset acknowledged or fetched so far. A fetch must return at least this.
    acknowledged: BTreeMap<GroupPartition, Offset>,
    last_offset: Offset,
    pub stats: GroupSimStats,
}

impl GroupModel {
    /// Records that `member` starts to consume `partitions`, and panics if another member still
    /// does.
    pub fn acquire(&mut self, member: u64, group_id: &GroupId, partitions: &[i32]) {
        self.stats.assignments += u64::from(!partitions.is_empty());
        for partition in partitions {
            let key = (group_id.clone(), *partition);
            let other = self.owners.insert(key.clone(), member).filter(|other| *other != member);
            assert_eq!(other, None, "{key:?} was assigned to {member} but still has an owner");
        }
    }

    /// Records that `member` stops consuming all partitions except `retained`.
    pub fn release_all_except(&mut self, member: u64, retained: &[i32]) {
        self.owners
            .retain(|(_, partition), owner| *owner != member || retained.contains(partition));
    }

    pub fn release_all(&mut self, member: u64) {
        self.release_all_except(member, &[]);
    }

    /// Returns an offset higher than any committed before.
    pub fn next_offset(&mut self) -> Offset {
        self.last_offset += 1;
        self.last_offset
    }

    pub fn acknowledged_offset(&self, group_id: &GroupId, partition: i32) -> Option<Offset> {
        self.acknowledged.get(&(group_id.clone(), partition)).copied()
    }

    /// Records that a commit of `offset` was acknowledged or that a fetch returned it.
    pub fn acknowledge(&mut self, group_id: &GroupId, partition: i32, offset: Offset) {
        assert!(offset <= self.last_offset, "{offset} was never committed");
        let highest = self.acknowledged.entry((group_id.clone(), partition)).or_default();
        *highest = offset.max(*highest);
    }
}
