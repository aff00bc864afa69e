//! Which seeds run when.

use super::{Fates, Outcome, run};
use crate::env::seeds;

fn run_all(seeds: std::ops::Range<u64>, fates: Fates) -> Outcome {
    let mut all = Outcome { trace: (0, 0), lives: 0, acknowledged: 0, committed: 0 };
    for outcome in seeds::run_each(seeds, |seed| run(seed, fates)) {
        all.lives += outcome.lives;
        all.acknowledged += outcome.acknowledged;
        all.committed += outcome.committed;
    }
    all
}

#[test]
fn no_seed_of_0_to_249_breaks_a_promise() {
    let all = run_all(0..250, Fates::Any);
    assert!(all.acknowledged > 0 && all.committed > 0, "{all:?}");
}

/// Beyond those that always run.
const FAILED_ONCE: &[u64] = &[
    1_205, 9_418, 13_746, 14_724, 38_256, 40_052, 41_011, 47_033, 57_411, 68_293, 69_366, 74_177,
    81_029, 83_295, 85_002, 88_966, 89_798, 90_877,
];

#[test]
fn seeds_that_once_failed_break_no_promise() {
    for seed in FAILED_ONCE {
        run_all(*seed..seed + 1, Fates::Any);
    }
}

#[test]
fn a_process_short_of_descriptors_or_memory_breaks_no_promise_and_lives_on() {
    let all = run_all(0..120, Fates::Shortages);
    assert!(all.acknowledged > 0 && all.committed > 0, "{all:?}");
}

/// Answers, their times, and every call to the disk.
#[test]
fn a_seed_replays_byte_for_byte() {
    for seed in 2_000..2_020 {
        let run = || run(seed, Fates::Any);
        assert_eq!(run(), run(), "seed {seed}");
    }
}

#[test]
#[ignore = "for long runs: OTTLA_SIM_SEEDS=FIRST..END"]
fn simulation_of_many() {
    let seeds = seeds::from_env();
    let count = seeds.end - seeds.start;
    let all = run_all(seeds.clone(), Fates::Any);
    println!(
        "simulation: {count} seeds from {}, {} lives, {} acknowledged batches, {} committed \
         transactions",
        seeds.start, all.lives, all.acknowledged, all.committed
    );
}
