//! What must hold: who has which partition, and which offsets were promised.

use std::collections::BTreeMap;

use super::super::super::GroupId;
use super::GroupSimStats;
use crate::common::Offset;

/// A group and one of its partitions.
type GroupPartition = (GroupId, i32);

#[derive(Debug, Default)]
pub struct GroupModel {
    /// Who reads a partition now, as far as the member that reads it knows.
    owners: BTreeMap<GroupPartition, u64>,
    /// Least that must be found: acknowledged, or found before.
    acknowledged: BTreeMap<GroupPartition, Offset>,
    last_offset: Offset,
    pub stats: GroupSimStats,
}

impl GroupModel {
    /// A member begins to read partitions that it was given.
    pub fn acquire(&mut self, member: u64, group_id: &GroupId, partitions: &[i32]) {
        self.stats.assignments += u64::from(!partitions.is_empty());
        for partition in partitions {
            let place = (group_id.clone(), *partition);
            let other = self.owners.insert(place.clone(), member).filter(|other| *other != member);
            assert_eq!(other, None, "{place:?} is given to {member} while another reads it");
        }
    }

    /// A member reads nothing any more but `kept`.
    pub fn release_all_except(&mut self, member: u64, kept: &[i32]) {
        self.owners.retain(|(_, partition), owner| *owner != member || kept.contains(partition));
    }

    pub fn release_all(&mut self, member: u64) {
        self.release_all_except(member, &[]);
    }

    /// An offset above all that were committed before.
    pub fn next_offset(&mut self) -> Offset {
        self.last_offset += 1;
        self.last_offset
    }

    pub fn acknowledged_offset(&self, group_id: &GroupId, partition: i32) -> Option<Offset> {
        self.acknowledged.get(&(group_id.clone(), partition)).copied()
    }

    /// An offset is acknowledged, or was found.
    pub fn acknowledge(&mut self, group_id: &GroupId, partition: i32, offset: Offset) {
        assert!(offset <= self.last_offset, "{offset} was never committed");
        let promised = self.acknowledged.entry((group_id.clone(), partition)).or_default();
        *promised = offset.max(*promised);
    }
}
