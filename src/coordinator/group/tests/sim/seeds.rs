//! The tests that run the simulation: fixed seeds by default, and any range on request.

use super::{GroupSimStats, run_seed};
use ottla_base::env::seeds;

fn run_seeds(seeds: std::ops::Range<u64>) -> GroupSimStats {
    let mut total = GroupSimStats::default();
    for stats in seeds::run_each(seeds, run_seed) {
        total.assignments += stats.assignments;
        total.commits += stats.commits;
        total.failovers += stats.failovers;
    }
    total
}

#[test]
fn invariants_hold_for_the_first_seeds() {
    let seed_count = u64::from(250 / seeds::stride());
    let total = run_seeds(0..seed_count);
    // Guard against a simulation that passes because it does nothing.
    let counts = [total.assignments, total.commits, total.failovers];
    assert!(counts.iter().all(|count| *count >= seed_count), "{total:?}");
}

#[test]
fn the_same_seed_produces_the_same_run() {
    for seed in 2_000..2_000 + u64::from(10_u32.div_ceil(seeds::stride())) {
        assert_eq!(run_seed(seed), run_seed(seed), "seed {seed}");
    }
}

#[test]
#[ignore = "for long runs: OTTLA_SIM_SEEDS=FIRST..END"]
fn simulation_of_many_groups() {
    let seeds = seeds::from_env();
    let first = seeds.start;
    let count = seeds.end - seeds.start;
    let total = run_seeds(seeds);
    println!(
        "simulation of groups: {count} seeds from {first}, {} assignments, {} commits, {} failovers",
        total.assignments, total.commits, total.failovers
    );
}
