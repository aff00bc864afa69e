//! The range assignor splits each topic into contiguous ranges, one per subscriber. Topics with the
//! same partition count and subscribers are split identically.

use std::collections::BTreeMap;

use super::{Assignment, GroupSpec, MemberSpec};
use ottla_base::common::{CompactSort, TopicId};

pub fn assign(group: &GroupSpec) -> Vec<Assignment> {
    let mut order: Vec<usize> = (0..group.members.len()).collect();
    // Static members come first, ordered by instance id, which survives restarts.
    order.compact_sort_by_key(|index| {
        let MemberSpec { instance_id, id, .. } = &group.members[*index];
        (instance_id.is_none(), instance_id.clone(), id.clone())
    });
    let mut subscribers: BTreeMap<TopicId, Vec<usize>> = BTreeMap::new();
    for index in order {
        for topic in &group.members[index].topics {
            subscribers.entry(*topic).or_default().push(index);
        }
    }
    let mut assigned = vec![Assignment::new(); group.members.len()];
    for (topic, members) in subscribers {
        let partitions = group.partition_counts.get(&topic).copied().unwrap_or(0);
        let count = members.len() as i32;
        let (quota, extra) = (partitions / count, partitions % count);
        let mut next = 0;
        for (rank, index) in (0..).zip(members) {
            let end = next + quota + i32::from(rank < extra);
            if next < end {
                assigned[index].insert(topic, (next..end).collect());
            }
            next = end;
        }
    }
    assigned
}
