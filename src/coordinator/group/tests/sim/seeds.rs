//! Which seeds run when.

use super::{Outcome, run};
use crate::env::seeds;

fn run_all(seeds: std::ops::Range<u64>) -> Outcome {
    let mut all = Outcome::default();
    for outcome in seeds::run_each(seeds, run) {
        all.taken_up += outcome.taken_up;
        all.commits += outcome.commits;
        all.failovers += outcome.failovers;
    }
    all
}

#[test]
fn no_seed_of_0_to_249_breaks_a_promise() {
    let all = run_all(0..250);
    // A simulation that does nothing shows nothing.
    let did = [all.taken_up, all.commits, all.failovers];
    assert!(did.iter().all(|count| *count >= 250), "{all:?}");
}

#[test]
fn a_seed_replays_decision_for_decision() {
    for seed in 2_000..2_010 {
        assert_eq!(run(seed), run(seed), "seed {seed}");
    }
}

#[test]
#[ignore = "for long runs: OTTLA_SIM_SEEDS=FIRST..END"]
fn simulation_of_many_groups() {
    let seeds = seeds::from_env();
    let (first, count) = (seeds.start, seeds.end - seeds.start);
    let all = run_all(seeds);
    println!(
        "simulation of groups: {count} seeds from {first}, {} assignments, {} commits, {} failovers",
        all.taken_up, all.commits, all.failovers
    );
}
