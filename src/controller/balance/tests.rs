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
                    offline: Vec::new(),
                    factor,
                    size_bytes: random.below(100),
                    is_pinned: false,
                });
            }
        }
        let brokers = brokers.map(|id| PlanBroker {
            id: BrokerId(id as i32),
            rack: None,
            space: Some(PlanSpace::UNLIMITED),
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

    /// Gives each broker a disk of `capacity_bytes`, with its present replicas on it.
    fn with_disks(mut self, capacity_bytes: impl Fn(BrokerId) -> u64) -> Self {
        for broker in &mut self.brokers {
            let own = self.partitions.iter().filter(|it| it.replicas.contains(&broker.id));
            let (used_bytes, capacity_bytes) =
                (own.map(|it| it.size_bytes).sum(), capacity_bytes(broker.id));
            let space = PlanSpace::new(used_bytes, capacity_bytes.saturating_sub(used_bytes));
            broker.space = Some(PlanSpace { capacity_bytes, ..space });
        }
        self
    }

    /// One broker for each list, with a partition of its own topic for each size.
    fn of_sizes(sizes: &[&[u64]]) -> Self {
        let ids = || (0..).map(BrokerId).zip(sizes);
        let partitions = ids().flat_map(|(id, sizes)| sizes.iter().map(move |it| (id, *it)));
        let partitions =
            partitions.zip(NAMES.iter().cycle()).map(|((id, size_bytes), topic)| PlanPartition {
                topic,
                replicas: vec![id],
                offline: Vec::new(),
                factor: 1,
                size_bytes,
                is_pinned: false,
            });
        let brokers = ids().map(|(id, _)| PlanBroker { id, rack: None, space: None });
        Self { brokers: brokers.collect(), partitions: partitions.collect() }.with_disks(|_| 100)
    }

    fn used_bytes(&self) -> Vec<u64> {
        self.clone()
            .with_disks(|_| 0)
            .brokers
            .iter()
            .map(|it| it.space.unwrap().used_bytes)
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
        before.brokers.iter_mut().for_each(|it| {
            it.space = random.below(600).checked_sub(100).map(|it| PlanSpace::new(0, it))
        });
        before.partitions.iter_mut().for_each(|it| it.is_pinned = random.below(4) == 0);
        let after = before.planned(PlanScope::Even);
        for broker in &before.brokers {
            let copies = after.copies(&before).into_iter().filter(|(id, _)| *id == broker.id);
            assert!(
                copies.map(|(_, bytes)| bytes).reduce(u64::saturating_add)
                    <= broker.space.map(|it| it.room_bytes)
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

#[test]
fn a_new_broker_takes_bytes_off_full_ones_and_not_only_empty_partitions() {
    let full = [0, 0, 0, 0, 0, 0, 32, 32, 32];
    let after = Cluster::of_sizes(&[&full, &full, &[]]).planned(PlanScope::Even);
    assert_eq!((after.used_bytes(), after.counts("", 1)), (vec![64; 3], vec![6; 3]));
}

#[test]
fn disks_that_are_half_empty_or_equally_full_are_left_alone() {
    for sizes in [[&[25, 25], &[1, 1]], [&[45, 45], &[40, 40]]] {
        let before = Cluster::of_sizes(&sizes.map(|it| &it[..]));
        assert_eq!(before.planned(PlanScope::Even).copies(&before), []);
    }
}

#[test]
fn a_log_that_fits_nowhere_does_not_drive_the_small_ones_away() {
    let before = Cluster::of_sizes(&[&[90, 1, 1], &[20, 1, 1]]);
    assert_eq!(before.planned(PlanScope::Even).copies(&before), []);
}

#[test]
fn a_replica_is_not_given_to_a_broker_whose_directories_are_each_too_small() {
    let mut before = Cluster::of_sizes(&[&[], &[40]]);
    before.brokers = vec![PlanBroker {
        space: Some(PlanSpace::sum([PlanSpace::new(0, 32); 2].into_iter())),
        ..before.brokers[0]
    }];
    assert_eq!(before.planned(PlanScope::Necessary).copies(&before), []);
}

#[test]
fn on_disks_of_any_size_the_plans_come_to_an_end_and_leave_none_much_fuller_than_another() {
    for_each_seed(|random| {
        let capacities = [(); 6].map(|()| 1500 + random.below(4000));
        let capacity_of = |id: BrokerId| capacities[id.0 as usize];
        let mut cluster = Cluster::random(random, 4, 4, 0..6).with_disks(capacity_of);
        for _ in 0..5 {
            cluster = cluster.planned(PlanScope::Even).with_disks(capacity_of);
        }
        assert_eq!(cluster.planned(PlanScope::Even).replicas(), cluster.replicas());
        let used = cluster.used_bytes();
        let mean_percent = 100 * used.iter().sum::<u64>() / capacities.iter().sum::<u64>();
        for (used_bytes, capacity_bytes) in used.into_iter().zip(capacities) {
            assert!(100 * used_bytes / capacity_bytes <= 55.max(mean_percent + 17));
        }
    });
}

#[test]
fn an_offline_replica_is_replaced_on_another_broker() {
    for_each_seed(|random| {
        let mut before = Cluster::random(random, 3, 4, 0..4);
        let failed = before.partitions.iter_mut().filter(|_| random.below(3) == 0);
        failed.for_each(|it| it.offline = vec![it.replicas[0]]);
        for scope in [PlanScope::Necessary, PlanScope::Even] {
            for partition in before.planned(scope).partitions {
                assert!(partition.offline.iter().all(|id| !partition.replicas.contains(id)));
            }
        }
    });
}
