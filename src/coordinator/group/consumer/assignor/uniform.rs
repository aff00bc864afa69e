//! The uniform assignor. Members keep their partitions where possible, and the rest go to the least
//! loaded members. If all subscriptions are equal (homogeneous), each member's quota is known up
//! front. Otherwise partitions move from the most to the least loaded subscriber of each topic
//! until no move improves the balance.

use std::collections::{BTreeMap, BTreeSet};

use super::{Assignment, GroupSpec};
use ottla_base::common::{CompactSort, IntoBTree, TopicId};

/// The maximum number of passes over all topics. Balancing one topic can unbalance another.
const ROUNDS_MAX: usize = 16;

pub fn assign(group: &GroupSpec) -> Vec<Assignment> {
    let mut builder = AssignmentBuilder::from_current_targets(group);
    let is_homogeneous = group.members.windows(2).all(|pair| pair[0].topics == pair[1].topics);
    if is_homogeneous {
        builder.balance_homogeneous(group);
    } else {
        builder.assign_remaining(group);
        builder.balance_heterogeneous(group);
    }
    builder.assigned
}

/// An assignment under construction. Members are identified by their index in the group.
struct AssignmentBuilder {
    assigned: Vec<Assignment>,
    /// The number of partitions assigned to each member.
    sizes: Vec<usize>,
    /// The owner of each partition, by topic and partition index.
    owners: BTreeMap<TopicId, Vec<Option<usize>>>,
}

impl AssignmentBuilder {
    /// Starts from the previous targets, without deleted partitions and unsubscribed topics.
    fn from_current_targets(group: &GroupSpec) -> Self {
        let unowned = |count: &i32| vec![None; usize::try_from(*count).unwrap_or(0)];
        let subscribed = group.members.iter().flat_map(|member| &member.topics).into_btree_set();
        let subscribed =
            group.partition_counts.iter().filter(|(topic, _)| subscribed.contains(topic));
        let owners = subscribed.map(|(topic, count)| (*topic, unowned(count)));
        let members = group.members.len();
        let mut builder = Self {
            assigned: vec![Assignment::new(); members],
            sizes: vec![0; members],
            owners: owners.into_btree_map(),
        };
        for (index, member) in group.members.iter().enumerate() {
            let subscribed =
                |(topic, _): &(&TopicId, &BTreeSet<i32>)| member.topics.contains(topic);
            for (topic, partitions) in member.target.iter().filter(subscribed) {
                for partition in partitions {
                    if builder.owner(*topic, *partition) == Some(None) {
                        builder.assign(*topic, *partition, index);
                    }
                }
            }
        }
        builder
    }

    /// Returns `None` if the partition does not exist, and `Some(None)` if it is unassigned.
    fn owner(&self, topic: TopicId, partition: i32) -> Option<Option<usize>> {
        let partition = usize::try_from(partition).ok()?;
        self.owners.get(&topic)?.get(partition).copied()
    }

    fn assign(&mut self, topic: TopicId, partition: i32, to: usize) {
        if let Some(owner) = self.owners.get_mut(&topic).and_then(|o| o.get_mut(partition as usize))
        {
            *owner = Some(to);
            self.assigned[to].entry(topic).or_default().insert(partition);
            self.sizes[to] += 1;
        }
    }

    fn unassign(&mut self, topic: TopicId, partition: i32, from: usize) {
        if let Some(partitions) = self.assigned[from].get_mut(&topic)
            && partitions.remove(&partition)
        {
            self.sizes[from] -= 1;
            if partitions.is_empty() {
                self.assigned[from].remove(&topic);
            }
        }
        if let Some(owner) = self.owners.get_mut(&topic).and_then(|o| o.get_mut(partition as usize))
        {
            *owner = None;
        }
    }

    fn unassigned_partitions(&self) -> Vec<(TopicId, i32)> {
        let topics = self.owners.iter();
        let free = topics.flat_map(|(topic, owners)| {
            let free = (0..).zip(owners).filter(|(_, owner)| owner.is_none());
            free.map(|(partition, _)| (*topic, partition))
        });
        free.collect()
    }

    /// Gives every member the same number of partitions, plus one for some. Members that already
    /// exceed the base quota get the extra ones first.
    fn balance_homogeneous(&mut self, group: &GroupSpec) {
        let members = group.members.len();
        let total: usize = self.owners.values().map(Vec::len).sum();
        let (base_quota, mut extra) = (total / members, total % members);
        let mut quotas = vec![base_quota; members];
        let is_above_quota = |index: &usize| self.sizes[*index] > base_quota;
        let (above_quota, others): (Vec<usize>, Vec<usize>) =
            (0..members).partition(is_above_quota);
        for index in above_quota.into_iter().chain(others) {
            quotas[index] += usize::from(extra > 0);
            extra = extra.saturating_sub(1);
        }
        for (index, quota) in quotas.iter().enumerate() {
            let surplus = self.sizes[index].saturating_sub(*quota);
            let owned = self.assigned[index].iter().rev();
            let owned =
                owned.flat_map(|(topic, partitions)| partitions.iter().rev().map(|p| (*topic, *p)));
            for (topic, partition) in owned.take(surplus).collect::<Vec<_>>() {
                self.unassign(topic, partition, index);
            }
        }
        let mut free = self.unassigned_partitions().into_iter();
        for (index, quota) in quotas.into_iter().enumerate() {
            let missing = quota.saturating_sub(self.sizes[index]);
            for (topic, partition) in free.by_ref().take(missing) {
                self.assign(topic, partition, index);
            }
        }
    }

    /// Gives each unassigned partition to the least loaded subscriber, starting with the topics
    /// that have the most partitions per subscriber.
    fn assign_remaining(&mut self, group: &GroupSpec) {
        for (topic, subscribers) in topics_by_load(group) {
            let mut by_size: BTreeSet<(usize, usize)> =
                subscribers.iter().map(|index| (self.sizes[*index], *index)).collect();
            let owners = self.owners.get(&topic).cloned().unwrap_or_default();
            for (partition, _) in (0..).zip(owners).filter(|(_, owner)| owner.is_none()) {
                let Some((_, least_loaded)) = by_size.pop_first() else { break };
                self.assign(topic, partition, least_loaded);
                by_size.insert((self.sizes[least_loaded], least_loaded));
            }
        }
    }

    fn balance_heterogeneous(&mut self, group: &GroupSpec) {
        let topics = topics_by_load(group);
        for _ in 0..ROUNDS_MAX {
            let mut moved = false;
            for (topic, subscribers) in &topics {
                moved |= self.balance_topic(*topic, subscribers);
            }
            if !moved {
                break;
            }
        }
    }

    fn balance_topic(&mut self, topic: TopicId, subscribers: &[usize]) -> bool {
        let mut by_size: BTreeSet<(usize, usize)> =
            subscribers.iter().map(|index| (self.sizes[*index], *index)).collect();
        let mut moved = false;
        while let (Some((min_size, to)), Some((max_size, from))) =
            (by_size.first().copied(), by_size.last().copied())
        {
            if max_size <= min_size + 1 {
                break;
            }
            by_size.remove(&(max_size, from));
            let last = self.assigned[from].get(&topic).and_then(|p| p.last().copied());
            // This member has no partition of this topic to give away.
            let Some(partition) = last else { continue };
            by_size.remove(&(min_size, to));
            self.unassign(topic, partition, from);
            self.assign(topic, partition, to);
            by_size.extend([(self.sizes[from], from), (self.sizes[to], to)]);
            moved = true;
        }
        moved
    }
}

/// Returns each topic with its subscribers, in descending order of partitions per subscriber.
fn topics_by_load(group: &GroupSpec) -> Vec<(TopicId, Vec<usize>)> {
    let mut subscribers: BTreeMap<TopicId, Vec<usize>> = BTreeMap::new();
    for (index, member) in group.members.iter().enumerate() {
        for topic in &member.topics {
            subscribers.entry(*topic).or_default().push(index);
        }
    }
    let count = |topic: &TopicId| group.partition_counts.get(topic).copied().unwrap_or(0) as usize;
    let mut topics: Vec<_> = subscribers.into_iter().collect();
    // Cross-multiply to compare the ratios without division.
    topics.compact_sort_by(|(a, a_members), (b, b_members)| {
        let by_load = (count(b) * a_members.len()).cmp(&(count(a) * b_members.len()));
        by_load.then(a_members.len().cmp(&b_members.len()))
    });
    topics
}
