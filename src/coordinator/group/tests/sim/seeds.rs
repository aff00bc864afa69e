//! Which seeds run when.

use super::{GroupSimStats, run_seed};
use crate::env::seeds;

fn run_seeds(seeds: std::ops::Range<u64>) -> GroupSimStats {
    let mut all = GroupSimStats::default();
    for outcome in seeds::run_each(seeds, run_seed) {
        all.assignments += outcome.assignments;
        all.commits += outcome.commits;
        all.failovers += outcome.failovers;
    }
    all
}

#[test]
fn invariants_hold_for_seeds_0_to_249() {
    let all = run_seeds(0..250);
    // A simulation that does nothing shows nothing.
    let did = [all.assignments, all.commits, all.failovers];
    assert!(did.iter().all(|count| *count >= 250), "{all:?}");
}

#[test]
fn the_same_seed_produces_the_same_run() {
    for seed in 2_000..2_010 {
        assert_eq!(run_seed(seed), run_seed(seed), "seed {seed}");
    }
}

#[test]
#[ignore = "for long runs: OTTLA_SIM_SEEDS=FIRST..END"]
fn simulation_of_many_groups() {
    let seeds = seeds::from_env();
    let (first, count) = (seeds.start, seeds.end - seeds.start);
    let all = run_seeds(seeds);
    println!(
        "simulation of groups: {count} seeds from {first}, {} assignments, {} commits, {} failovers",
        all.assignments, all.commits, all.failovers
    );
}
