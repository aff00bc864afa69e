//! The assignors with which the leader of a classic group divides the partitions. Only the leader
//! runs one, so it need not give the same result as that of another client.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use ottla_base::common::{CompactSort, TopicPartition};

use crate::client::ClientError;
use crate::client::properties::ClientProperties;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Assignor {
    Range,
    RoundRobin,
    CooperativeSticky,
}

#[derive(Default)]
pub struct Subscription {
    pub topics: BTreeSet<String>,
    pub owned_partitions: BTreeSet<TopicPartition>,
    pub generation: i32,
    pub rack: Option<String>,
    /// The partitions that have a replica in `rack`.
    pub local_partitions: BTreeSet<TopicPartition>,
}

impl Subscription {
    fn covers(&self, partition: &TopicPartition) -> bool {
        self.topics.contains(&*partition.topic)
    }
}

impl Assignor {
    pub fn read_list(properties: &ClientProperties) -> Result<Vec<Self>, ClientError> {
        const KEY: &str = "partition.assignment.strategy";
        if properties.list(KEY).next().is_none() {
            return Ok(vec![Self::Range, Self::RoundRobin, Self::CooperativeSticky]);
        }
        let parse = |class: &str| match class.strip_prefix("org.apache.kafka.clients.consumer.") {
            Some("RangeAssignor") => Ok(Self::Range),
            Some("RoundRobinAssignor") => Ok(Self::RoundRobin),
            Some("CooperativeStickyAssignor") => Ok(Self::CooperativeSticky),
            _ => Err(ClientError::invalid_value(
                KEY,
                class,
                "the tools have Kafka's RangeAssignor, RoundRobinAssignor and CooperativeStickyAssignor",
            )),
        };
        properties.list(KEY).map(parse).collect()
    }

    /// The name of the protocol in JoinGroup.
    pub fn name(self) -> &'static str {
        match self {
            Self::Range => "range",
            Self::RoundRobin => "roundrobin",
            Self::CooperativeSticky => "cooperative-sticky",
        }
    }

    /// Returns the partitions of each member. Every topic in `partition_counts` has a subscriber.
    pub fn assign(
        self,
        members: &[Subscription],
        partition_counts: &BTreeMap<String, usize>,
    ) -> Vec<BTreeSet<TopicPartition>> {
        let mut shares = vec![BTreeSet::new(); members.len()];
        // Topics with the same subscribers and count get the same ranges, so that they can be joined.
        let mut families: BTreeMap<_, Vec<&str>> = BTreeMap::new();
        let mut orphans = Vec::new();
        let mut turn = 0;
        for (topic, count) in partition_counts {
            let subscribers =
                Vec::from_iter((0..members.len()).filter(|it| members[*it].topics.contains(topic)));
            if self == Self::Range {
                families.entry((subscribers, *count)).or_default().push(topic);
                continue;
            }
            for partition in (0..*count).map(|index| TopicPartition::new(&**topic, index as i32)) {
                let member = if self == Self::RoundRobin {
                    let next = subscribers.iter().find(|it| **it >= turn);
                    next.or(subscribers.first()).inspect(|it| turn = **it + 1)
                } else {
                    (subscribers.iter())
                        .filter(|it| members[**it].owned_partitions.contains(&partition))
                        .max_by_key(|it| members[**it].generation)
                };
                match member {
                    Some(member) => _ = shares[*member].insert(partition),
                    None => orphans.push(partition),
                }
            }
        }
        for ((subscribers, count), topics) in families {
            let partitions = |index| topics.iter().map(move |it| TopicPartition::new(*it, index));
            let is_local = |rank: usize, index| {
                partitions(index)
                    .all(|it| members[subscribers[rank]].local_partitions.contains(&it))
            };
            for (member, range) in
                subscribers.iter().zip(ranges(count, subscribers.len(), is_local))
            {
                shares[*member].extend(range.into_iter().flat_map(partitions));
            }
        }
        if self == Self::CooperativeSticky {
            balance(members, orphans, &mut shares);
            bring_home(members, &mut shares);
            // A partition that changes hands waits for the next rebalance, after it was given up.
            for (member, share) in members.iter().zip(&mut shares) {
                let is_free = |it: &_| !members.iter().any(|m| m.owned_partitions.contains(it));
                share.retain(|it| member.owned_partitions.contains(it) || is_free(it));
            }
        }
        shares
    }
}

/// Divides `count` partitions evenly. Each member first takes those that are local to it, and the
/// first members get the ones that do not divide evenly.
fn ranges(
    count: usize,
    member_count: usize,
    is_local: impl Fn(usize, i32) -> bool,
) -> Vec<Vec<i32>> {
    let (quota, mut surplus) = (count / member_count, count % member_count);
    let mut free = Vec::from_iter(0..count as i32);
    let mut ranges = vec![Vec::new(); member_count];
    for takes_any in [false, true] {
        for (rank, range) in ranges.iter_mut().enumerate() {
            free.retain(|index| {
                let has_room = range.len() < quota + usize::from(surplus > 0);
                let is_taken = has_room && (takes_any || is_local(rank, *index));
                if is_taken {
                    range.push(*index);
                    surplus -= usize::from(range.len() > quota);
                }
                !is_taken
            });
        }
    }
    ranges
}

/// Hands out the `orphans`, and then moves partitions from the largest shares while that evens them.
fn balance(
    members: &[Subscription],
    orphans: Vec<TopicPartition>,
    shares: &mut [BTreeSet<TopicPartition>],
) {
    let taker = |partition: &TopicPartition, shares: &[BTreeSet<TopicPartition>]| {
        let subscribers = (0..members.len()).filter(|it| members[*it].covers(partition));
        subscribers.min_by_key(|it| shares[*it].len()).unwrap_or_default()
    };
    for partition in orphans {
        shares[taker(&partition, shares)].insert(partition);
    }
    loop {
        let mut givers = Vec::from_iter(0..members.len());
        givers.compact_sort_by_key(|it| Reverse(shares[*it].len()));
        let transfer = givers.into_iter().find_map(|giver| {
            let evens = |it: &&_| shares[taker(it, shares)].len() + 1 < shares[giver].len();
            Some((giver, shares[giver].iter().rfind(evens)?.clone()))
        });
        let Some((giver, partition)) = transfer else { return };
        shares[giver].remove(&partition);
        shares[taker(&partition, shares)].insert(partition);
    }
}

/// Gives each partition to a member in one of its racks where the shares stay as even: in exchange
/// for one that is not local to that member either, or if its share is the smaller.
fn bring_home(members: &[Subscription], shares: &mut [BTreeSet<TopicPartition>]) {
    let is_local = |member: usize, it: &TopicPartition| {
        members[member].covers(it) && members[member].local_partitions.contains(it)
    };
    let find_trade = |giver: usize, taker: usize, shares: &[BTreeSet<TopicPartition>]| {
        let given = shares[giver].iter().find(|it| is_local(taker, it) && !is_local(giver, it))?;
        if shares[taker].len() < shares[giver].len() {
            return Some((given.clone(), None));
        }
        let is_no_loss = |it: &&TopicPartition| {
            is_local(giver, it) || !is_local(taker, it) && members[giver].covers(it)
        };
        Some((given.clone(), Some(shares[taker].iter().find(is_no_loss)?.clone())))
    };
    // Each trade makes one more partition local, so this ends.
    let mut has_traded = members.iter().any(|it| !it.local_partitions.is_empty());
    while std::mem::take(&mut has_traded) {
        for giver in 0..members.len() {
            for taker in 0..members.len() {
                while let Some((given, returned)) = find_trade(giver, taker, shares) {
                    shares[giver].remove(&given);
                    shares[taker].insert(given);
                    let returned = returned.and_then(|it| shares[taker].take(&it));
                    shares[giver].extend(returned);
                    has_traded = true;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A topic is a letter, and a partition a letter and a digit.
    fn member(topics: &str, owned: &str) -> Subscription {
        let partition = |it: &str| TopicPartition::new(&it[..1], it[1..].parse().unwrap());
        Subscription {
            topics: topics.chars().map(String::from).collect(),
            owned_partitions: owned.split_whitespace().map(partition).collect(),
            generation: 1,
            ..Subscription::default()
        }
    }

    /// The topics a and b have three partitions each.
    fn assign(assignor: Assignor, members: &[Subscription]) -> Vec<String> {
        let shares = assignor.assign(members, &[("a".into(), 3), ("b".into(), 3)].into());
        shares.iter().map(|share| crate::java::join(share, " ").replace('-', "")).collect()
    }

    #[test]
    fn range_divides_each_topic_and_round_robin_all_of_them() {
        let members = [member("ab", ""), member("ab", "")];
        assert_eq!(assign(Assignor::Range, &members), ["a0 a1 b0 b1", "a2 b2"]);
        assert_eq!(assign(Assignor::RoundRobin, &members), ["a0 a2 b1", "a1 b0 b2"]);
    }

    #[test]
    fn range_prefers_a_members_rack_but_stays_even_and_keeps_topics_aligned() {
        let in_rack = |local| Subscription {
            local_partitions: member("", local).owned_partitions,
            ..member("ab", "")
        };
        for (local, shares) in [
            (["a1 b1", "a0 a2 b0 b2"], ["a1 b1", "a0 a2 b0 b2"]),
            (["", "a0 a1 a2 b0 b1 b2"], ["a2 b2", "a0 a1 b0 b1"]),
            (["a2 b0", "a0 b2"], ["a0 a1 b0 b1", "a2 b2"]),
        ] {
            assert_eq!(assign(Assignor::Range, &local.map(in_rack)), shares);
        }
    }

    #[test]
    fn a_cooperative_group_settles_on_its_racks_but_stays_even() {
        for (local, expected) in [
            (["a0 a1 a2", "b0 b1 b2"], ["a0 a1 a2", "b0 b1 b2"]),
            (["", "a0 a2 b1"], ["a1 b0 b2", "a0 a2 b1"]),
            (["a0 a1 a2 b0 b1 b2", ""], ["a0 a1 a2", "b0 b1 b2"]),
        ] {
            let mut owned = vec!["a0 a1 a2 b0 b1 b2".to_owned(), String::new()];
            for _ in 0..2 {
                let members = [0, 1].map(|it| Subscription {
                    local_partitions: member("", local[it]).owned_partitions,
                    ..member("ab", &owned[it])
                });
                owned = assign(Assignor::CooperativeSticky, &members);
            }
            assert_eq!(owned, expected);
        }
    }

    #[test]
    fn a_member_gets_only_the_topics_that_it_subscribes_to() {
        for assignor in [Assignor::Range, Assignor::RoundRobin, Assignor::CooperativeSticky] {
            let members = [member("b", ""), member("", ""), member("a", "")];
            assert_eq!(assign(assignor, &members), ["b0 b1 b2", "", "a0 a1 a2"]);
        }
    }

    #[test]
    fn a_partition_is_given_up_before_a_cooperative_member_gets_it() {
        let first = [member("ab", "a0 a1 a2 b0 b1 b2"), member("ab", "")];
        assert_eq!(assign(Assignor::CooperativeSticky, &first), ["a0 a1 a2", ""]);
        let second = [member("ab", "a0 a1 a2"), member("ab", "")];
        assert_eq!(assign(Assignor::CooperativeSticky, &second), ["a0 a1 a2", "b0 b1 b2"]);
    }

    #[test]
    fn the_claim_of_the_later_generation_wins() {
        let members = [Subscription { generation: 2, ..member("ab", "b0") }, member("ab", "b0")];
        let shares = assign(Assignor::CooperativeSticky, &members);
        assert!(shares[0].contains("b0") && !shares[1].contains("b0"), "{shares:?}");
    }
}
