//! Properties of the plans for seeded random clusters.

use std::collections::BTreeSet;

use super::plan::{Racks, spread_over_disks, spread_partitions};
use crate::reassign::Assignment;
use ottla_base::common::TopicPartition;
use ottla_base::env::Random;

const SEEDS: u64 = 200;

/// Partitions with `factor` replicas each, on the brokers below `brokers`.
fn random_assignment(random: &Random, brokers: u64, factor: u64) -> Assignment {
    let mut assignment = Assignment::new();
    for index in 0..random.below(30) as i32 {
        let mut unused: Vec<i32> = (0..brokers as i32).collect();
        let ids = (0..factor).map(|_| unused.remove(random.below(unused.len() as u64) as usize));
        assignment.insert(TopicPartition::new("orders", index), ids.collect());
    }
    assignment
}

fn loads(brokers: &Racks, ids: &[i32]) -> Vec<usize> {
    brokers.keys().map(|broker| ids.iter().filter(|id| *id == broker).count()).collect()
}

fn replica_loads(brokers: &Racks, assignment: &Assignment) -> Vec<usize> {
    let ids: Vec<i32> = assignment.values().flatten().copied().collect();
    loads(brokers, &ids)
}

fn is_even(loads: &[usize]) -> bool {
    loads.iter().max().unwrap() - loads.iter().min().unwrap() <= 1
}

/// The number of items that must leave their places for the loads to be even.
fn excess(mut loads: Vec<usize>) -> usize {
    loads.sort_unstable();
    let total: usize = loads.iter().sum();
    let share = |rank: usize| (total + rank) / loads.len();
    loads.iter().enumerate().map(|(rank, load)| load.saturating_sub(share(rank))).sum()
}

#[test]
fn replicas_and_leaders_become_even_with_the_fewest_copies() {
    for seed in 0..SEEDS {
        let random = Random::seeded(seed);
        let (factor, old) = (1 + random.below(3), 3 + random.below(3));
        let brokers: Racks = (0..(old + random.below(3)) as i32).map(|id| (id, None)).collect();
        let current = random_assignment(&random, old, factor);
        let planned = spread_partitions(&current, &brokers).unwrap();
        assert!(is_even(&replica_loads(&brokers, &planned)), "seed {seed}");
        let leaders: Vec<i32> = planned.values().map(|ids| ids[0]).collect();
        assert!(is_even(&loads(&brokers, &leaders)), "seed {seed}");
        let mut copies = 0;
        for (partition, ids) in &planned {
            copies += ids.iter().filter(|id| !current[partition].contains(id)).count();
        }
        assert_eq!(copies, excess(replica_loads(&brokers, &current)), "seed {seed}");
    }
}

#[test]
fn plans_use_all_racks_avoid_drained_brokers_and_are_final() {
    for seed in 0..SEEDS {
        let random = Random::seeded(seed);
        let (factor, count) = (1 + random.below(4), 5 + random.below(4));
        let current = random_assignment(&random, count, factor);
        // Broker 0 is drained.
        let brokers: Racks =
            (1..count as i32).map(|id| (id, Some(random.below(3).to_string()))).collect();
        let rack_count = brokers.values().collect::<BTreeSet<_>>().len();
        let planned = spread_partitions(&current, &brokers).unwrap();
        assert!(planned.keys().eq(current.keys()), "seed {seed}");
        for ids in planned.values() {
            assert!(!ids.contains(&0), "seed {seed}");
            assert_eq!(ids.iter().collect::<BTreeSet<_>>().len(), factor as usize, "seed {seed}");
            let racks: BTreeSet<_> = ids.iter().map(|id| &brokers[id]).collect();
            assert_eq!(racks.len(), rack_count.min(ids.len()), "seed {seed}");
        }
        assert_eq!(spread_partitions(&planned, &brokers).unwrap(), planned, "seed {seed}");
    }
}

#[test]
fn too_few_brokers_are_an_error() {
    let current = Assignment::from([(TopicPartition::new("orders", 0), vec![1, 2])]);
    let error = spread_partitions(&current, &Racks::from([(1, None)])).unwrap_err();
    assert!(error.message.contains("only 1 broker"), "{error}");
}

#[test]
fn new_replicas_fill_the_empty_disk_before_any_replica_moves() {
    assert_eq!(spread_over_disks(&[None, Some(0), None, Some(0)], 2), [1, 0, 1, 0]);
    let planned = spread_over_disks(&[Some(0); 6], 3);
    assert_eq!([0, 1, 2].map(|disk| planned.iter().filter(|it| **it == disk).count()), [2; 3]);
}
