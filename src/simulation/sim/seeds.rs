//! The simulation's tests and the seeds that they run.

use super::{FaultMix, NodeSimResult, run_seed};
use ottla_base::env::seeds;

fn run_seeds(seeds: std::ops::Range<u64>, fault_mix: FaultMix) -> NodeSimResult {
    let mut total =
        NodeSimResult { trace: (0, 0), boots: 0, acknowledged_batches: 0, committed_txns: 0 };
    for result in seeds::run_each(seeds, |seed| run_seed(seed, fault_mix)) {
        total.boots += result.boots;
        total.acknowledged_batches += result.acknowledged_batches;
        total.committed_txns += result.committed_txns;
    }
    total
}

#[test]
fn the_first_seeds_satisfy_the_model() {
    let total = run_seeds(seeds::sample(250), FaultMix::Standard);
    assert!(total.acknowledged_batches > 0 && total.committed_txns > 0, "{total:?}");
}

#[test]
fn the_node_survives_descriptor_and_memory_shortages() {
    let total = run_seeds(seeds::sample(120), FaultMix::WithShortages);
    assert!(total.acknowledged_batches > 0 && total.committed_txns > 0, "{total:?}");
}

/// The digests cover all responses, their timing, and every disk operation.
#[test]
fn a_seed_replays_byte_for_byte() {
    for seed in 2_000..2_020 {
        let run = || run_seed(seed, FaultMix::Standard);
        assert_eq!(run(), run(), "seed {seed}");
    }
}

#[test]
#[ignore = "for long runs: OTTLA_SIM_SEEDS=FIRST..END"]
fn simulation_of_many() {
    let seeds = seeds::from_env();
    let count = seeds.end - seeds.start;
    let total = run_seeds(seeds.clone(), FaultMix::Standard);
    println!(
        "simulation: {count} seeds from {}, {} boots, {} acknowledged batches, {} committed \
         transactions",
        seeds.start, total.boots, total.acknowledged_batches, total.committed_txns
    );
}
