//! The assignor `simple`. It is balanced and sticky, and gives each partition ⌈members / partitions⌉
//! members. As in Kafka, that holds over all topics if the members have the same subscription, and
//! otherwise for each topic.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::state::ShareGroup;
use crate::group::membership::Assignment;
use ottla_base::common::{IntoBTree, TopicId};
use ottla_metadata::Image;

pub const ASSIGNOR_NAME: &str = "simple";

/// Returns the new target of each member, in their order.
pub fn assign(group: &ShareGroup, image: &Image) -> Vec<Assignment> {
    let subscriptions = Vec::from_iter(group.members.values().map(|it| &it.metadata.topics));
    let is_homogeneous = subscriptions.windows(2).all(|pair| pair[0] == pair[1]);
    let mut pools: BTreeMap<Option<TopicId>, Pool> = BTreeMap::new();
    for (id, topic) in group.state_topics() {
        let Some(known) = image.topics().by_id(*id) else { continue };
        let is_subscribed = |member: &usize| subscriptions[*member].contains(&known.name);
        let members = Vec::from_iter((0..subscriptions.len()).filter(is_subscribed));
        if !members.is_empty() && !topic.initialized.is_empty() {
            let pool = pools.entry((!is_homogeneous).then_some(*id)).or_default();
            pool.members = members;
            pool.partitions.insert(*id, topic.initialized.clone());
        }
    }
    let previous = Vec::from_iter(group.members.keys().map(|id| group.target_assignment(id)));
    let mut targets = vec![Assignment::new(); previous.len()];
    for pool in pools.values() {
        for (member, share) in pool.members.iter().zip(pool.divide(&previous)) {
            for (topic, partition) in share {
                targets[*member].entry(topic).or_default().insert(partition);
            }
        }
    }
    targets
}

/// Partitions, and the positions of the members that share them. Neither is empty.
#[derive(Default)]
struct Pool {
    partitions: Assignment,
    members: Vec<usize>,
}

impl Pool {
    /// Returns the partitions of each of the pool's members.
    fn divide(&self, previous: &[Arc<Assignment>]) -> Vec<BTreeSet<(TopicId, i32)>> {
        let partitions = self.select(&self.partitions);
        let sharing = self.members.len().div_ceil(partitions.len());
        let seat_count = sharing * partitions.len();
        let mut free_seats = partitions.into_iter().map(|it| (it, sharing)).into_btree_map();
        // Each member gets `quota` partitions, and `extra_count` of them one more.
        let quota = seat_count / self.members.len();
        let mut extra_count = seat_count % self.members.len();
        let mut shares = vec![BTreeSet::new(); self.members.len()];
        for (member, share) in self.members.iter().zip(&mut shares) {
            let size_max = quota + usize::from(extra_count > 0);
            for partition in self.select(&previous[*member]) {
                let seats = free_seats.get_mut(&partition);
                if let Some(seats) = seats.filter(|seats| **seats > 0 && share.len() < size_max) {
                    *seats -= 1;
                    share.insert(partition);
                }
            }
            extra_count -= usize::from(share.len() > quota);
        }
        let mut by_size = BTreeSet::from_iter(shares.iter().map(BTreeSet::len).zip(0_usize..));
        for partition in free_seats.into_iter().flat_map(|(it, n)| std::iter::repeat_n(it, n)) {
            let smallest = by_size.iter().find(|(_, index)| !shares[*index].contains(&partition));
            let Some(&(size, index)) = smallest else { continue };
            shares[index].insert(partition);
            by_size.remove(&(size, index));
            by_size.insert((size + 1, index));
        }
        shares
    }

    /// The partitions that `assignment` has of the pool's topics.
    fn select(&self, assignment: &Assignment) -> Vec<(TopicId, i32)> {
        let topics = self.partitions.keys().filter_map(|id| assignment.get_key_value(id));
        topics.flat_map(|(id, partitions)| partitions.iter().map(|it| (*id, *it))).collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn shares_are_balanced_and_stay_as_they_are(
            sizes in prop::collection::vec((1..14_usize, 1..14_usize), 1..6),
        ) {
            let mut previous = Vec::new();
            for (members, partitions) in sizes {
                let all = Assignment::from([(TopicId::NONE, (0..partitions as i32).collect())]);
                let pool = Pool { partitions: all, members: (0..members).collect() };
                previous.resize(members, Arc::default());
                let shares = pool.divide(&previous);
                for partition in pool.select(&pool.partitions) {
                    let sharing = shares.iter().filter(|it| it.contains(&partition)).count();
                    prop_assert_eq!(sharing, members.div_ceil(partitions));
                }
                let least = shares.iter().map(BTreeSet::len).min().unwrap();
                prop_assert!(least > 0 && shares.iter().all(|it| it.len() <= least + 1));
                previous = Vec::from_iter(shares.iter().map(|share| {
                    Arc::new([(TopicId::NONE, share.iter().map(|it| it.1).collect())].into())
                }));
                prop_assert_eq!(pool.divide(&previous), shares);
            }
        }
    }
}
