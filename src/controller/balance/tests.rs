//! Properties of the plans for seeded random clusters.

use std::collections::BTreeSet;
use std::ops::Range;

use super::*;
use ottla_base::common::BrokerId;
use ottla_base::env::Random;

const NAMES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

#[derive(Clone, Debug)]
struct Cluster {
    brokers: Vec<PlanBroker<'static>>,
    partitions: Vec<PlanPartition<'static>>,
}

fn for_each_seed(property: impl Fn(&Random)) {
    for seed in 0..200 {
        println!("seed {seed}");
        property(&Random::seeded(seed));
    }
}

fn spread_of(counts: &[usize]) -> usize {
    counts.iter().max().unwrap() - counts.iter().min().unwrap()
}

impl Cluster {
    /// The replicas are on the brokers below `used`.
    fn random(random: &Random, topic_count: usize, used: u64, brokers: Range<u64>) -> Self {
        let mut partitions = Vec::new();
        for topic in &NAMES[..topic_count] {
            let factor = 1 + random.below(3) as usize;
            for _ in 0..random.below(30) {
                let mut unused = Vec::from_iter((0..used as i32).map(BrokerId));
                let replicas = (0..factor)
                    .map(|_| unused.remove(random.below(unused.len() as u64) as usize))
                    .collect();
                partitions.push(PlanPartition {
                    topic,
                    replicas,
                    factor,
                    size_bytes: random.below(100),
                    is_pinned: false,
                });
            }
        }
        let brokers = brokers.map(|id| PlanBroker {
            id: BrokerId(id as i32),
            rack: None,
            room_bytes: Some(u64::MAX),
        });
        Self { brokers: brokers.collect(), partitions }
    }

    fn planned(&self, scope: PlanScope) -> Self {
        let mut after = self.clone();
        for (partition, ids) in
            after.partitions.iter_mut().zip(plan_replicas(&self.brokers, &self.partitions, scope))
        {
            assert_eq!(
                (ids.len(), BTreeSet::from_iter(&ids).len()),
                (partition.factor, partition.factor)
            );
            partition.replicas = ids;
        }
        after
    }

    /// What each broker has of the topics with `prefix`, among the first `positions` replicas.
    fn counts(&self, prefix: &str, positions: usize) -> Vec<usize> {
        let partitions = self.partitions.iter().filter(|it| it.topic.starts_with(prefix));
        let ids = Vec::from_iter(partitions.flat_map(|it| it.replicas.iter().take(positions)));
        self.brokers
            .iter()
            .map(|broker| ids.iter().filter(|id| ***id == broker.id).count())
            .collect()
    }

    /// The broker and the size of each replica that `before` lacks.
    fn copies(&self, before: &Self) -> Vec<(BrokerId, u64)> {
        let pairs = self.partitions.iter().zip(&before.partitions);
        pairs
            .flat_map(|(new, old)| {
                new.replicas
                    .iter()
                    .filter(|id| !old.replicas.contains(id))
                    .map(|id| (*id, new.size_bytes))
            })
            .collect()
    }

    fn replicas(&self) -> Vec<&[BrokerId]> {
        self.partitions.iter().map(|it| &it.replicas[..]).collect()
    }
}

#[test]
fn each_topic_and_all_replicas_become_even() {
    for_each_seed(|random| {
        let used = 3 + random.below(3);
        let after =
            Cluster::random(random, 6, used, 0..used + random.below(3)).planned(PlanScope::Even);
        for topic in NAMES {
            assert!(
                spread_of(&after.counts(topic, 3)) <= 1 && spread_of(&after.counts(topic, 1)) <= 1
            );
        }
        assert!(spread_of(&after.counts("", 3)) <= 1 && spread_of(&after.counts("", 1)) <= 2);
    });
}

#[test]
fn a_topic_becomes_even_with_at_most_one_needless_copy() {
    for_each_seed(|random| {
        let used = 3 + random.below(3);
        let before = Cluster::random(random, 1, used, 0..used + random.below(3));
        let after = before.planned(PlanScope::Even);
        let [mut old, mut new] = [&before, &after].map(|it| it.counts("", 3));
        old.sort_unstable();
        new.sort_unstable();
        let excess: usize = old.iter().zip(new).map(|(old, new)| old.saturating_sub(new)).sum();
        assert!(after.copies(&before).len() <= excess + 1);
    });
}

#[test]
fn plans_use_all_racks_and_empty_other_brokers_and_a_balanced_cluster_gets_no_move() {
    for_each_seed(|random| {
        let used = 5 + random.below(4);
        let mut before = Cluster::random(random, 4, used, 1..used);
        before.brokers.iter_mut().for_each(|it| it.rack = Some(NAMES[random.below(3) as usize]));
        let rack_count = BTreeSet::from_iter(before.brokers.iter().map(|it| it.rack)).len();
        let after = before.planned(PlanScope::Even);
        for ids in after.replicas() {
            let racks =
                ids.iter().map(|id| before.brokers.iter().find(|it| it.id == *id).unwrap().rack);
            assert_eq!(BTreeSet::from_iter(racks).len(), rack_count.min(ids.len()));
        }
        assert_eq!(after.planned(PlanScope::Even).replicas(), after.replicas());
    });
}

#[test]
fn a_necessary_plan_copies_only_what_is_missing() {
    for_each_seed(|random| {
        let mut before = Cluster::random(random, 3, 5, 1..7);
        let factor = 1 + random.below(5) as usize;
        before.partitions.iter_mut().filter(|it| it.topic == "a").for_each(|it| it.factor = factor);
        let missing = before
            .partitions
            .iter()
            .map(|it| it.factor.saturating_sub(it.replicas.iter().filter(|id| id.0 > 0).count()));
        let after = before.planned(PlanScope::Necessary);
        assert_eq!(after.copies(&before).len(), missing.sum::<usize>());
        assert!(!after.replicas().concat().contains(&BrokerId(0)));
    });
}

#[test]
fn no_broker_gets_more_than_its_room_and_a_pinned_partition_stays() {
    for_each_seed(|random| {
        let mut before = Cluster::random(random, 3, 4, 1..7);
        before.brokers.iter_mut().for_each(|it| it.room_bytes = random.below(600).checked_sub(100));
        before.partitions.iter_mut().for_each(|it| it.is_pinned = random.below(4) == 0);
        let after = before.planned(PlanScope::Even);
        for broker in &before.brokers {
            let copies = after.copies(&before).into_iter().filter(|(id, _)| *id == broker.id);
            assert!(
                copies.map(|(_, bytes)| bytes).reduce(u64::saturating_add) <= broker.room_bytes
            );
        }
        assert!(
            after
                .partitions
                .iter()
                .zip(&before.partitions)
                .all(|(new, old)| !old.is_pinned || new.replicas == old.replicas)
        );
    });
}
