//! Helpers for running a simulation over a range of seeds, or a slow test over its cases.

use std::ops::Range;
use std::panic::{RefUnwindSafe, catch_unwind};

/// Lazily calls `run` for each seed and yields the results. A panic is reported with its seed.
pub fn run_each<O>(
    seeds: Range<u64>,
    run: impl Fn(u64) -> O + RefUnwindSafe,
) -> impl Iterator<Item = O> {
    seeds.map(move |seed| {
        let result = catch_unwind(|| run(seed));
        result.unwrap_or_else(|_| panic!("seed {seed} failed, see above"))
    })
}

/// The slowest tests try one of this many cases, so that a crate's tests take seconds. With
/// `OTTLA_ALL_CASES` set they try all. The suites `all-cases` and `simulation-scenarios` set it.
pub fn stride() -> u32 {
    // A prime, so that the sample falls in step with no pattern of the cases.
    if std::env::var_os("OTTLA_ALL_CASES").is_some() { 1 } else { 11 }
}

/// The first of `count` seeds, as many as the [`stride`] leaves.
pub fn sample(count: u64) -> Range<u64> {
    0..count.div_ceil(stride().into())
}

/// The seed range for long runs, from `OTTLA_SIM_SEEDS=FIRST..END`.
pub fn from_env() -> Range<u64> {
    let text = std::env::var("OTTLA_SIM_SEEDS").unwrap_or("1000..11000".to_owned());
    let range = text
        .split_once("..")
        .and_then(|(first, end)| Some(first.parse::<u64>().ok()?..end.parse::<u64>().ok()?));
    range.expect("OTTLA_SIM_SEEDS=FIRST..END")
}
