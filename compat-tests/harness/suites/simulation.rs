//! The `simulation` suite: runs the crate's deterministic broker, cluster and group simulations with many
//! more seeds than `cargo test` does, and a cluster of 100 brokers.

use crate::context::RunContext;
use crate::verdict::TestResult;
use std::process::{Command, Output};

const SEEDS: std::ops::Range<u64> = 0..100_000;
const SEEDS_PER_PROCESS: usize = 1_000;

/// The start of each simulation's summary line. The test runner may print dots before it.
const SUMMARY_PREFIXES: [&str; 4] =
    ["simulation:", "simulation of clusters:", "simulation of events:", "simulation of groups:"];

/// Runs the seeds in chunks, one process per chunk, because every simulated crash leaks the file
/// descriptors of its runtime.
pub fn run(context: &RunContext) -> Result<Vec<TestResult>, String> {
    let chunks =
        SEEDS.step_by(SEEDS_PER_PROCESS).map(|first_seed| simulate_seeds(context, first_seed));
    std::iter::once(simulate_growth(context)).chain(chunks).collect()
}

fn run_ignored_tests(
    context: &RunContext,
    filter: &str,
    seeds: Option<&str>,
) -> Result<Output, String> {
    Command::new("cargo")
        .args(["test", "--release", "--quiet", "--lib", filter])
        .args(["-p", "ottla-simulation", "-p", "ottla-coordinator"])
        .args(["--", "--ignored", "--nocapture"])
        .envs(seeds.map(|seeds| ("OTTLA_SIM_SEEDS", seeds)))
        .current_dir(context.repository_dir())
        .output()
        .map_err(|e| format!("cargo: {e}"))
}

fn simulate_growth(context: &RunContext) -> Result<TestResult, String> {
    let output = run_ignored_tests(context, "a_hundred_brokers", None)?;
    let printed = String::from_utf8_lossy(&output.stdout);
    print!("{printed}");
    let result = match output.status.success() && printed.contains("100 brokers") {
        true => Ok(()),
        false => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
    };
    Ok(TestResult::new("simulation of 100 brokers".to_owned(), result))
}

fn simulate_seeds(context: &RunContext, first_seed: u64) -> Result<TestResult, String> {
    let seeds = format!("{first_seed}..{}", first_seed + SEEDS_PER_PROCESS as u64);
    let output = run_ignored_tests(context, "simulation_of_many", Some(&seeds))?;
    let printed = String::from_utf8_lossy(&output.stdout);
    let summaries = SUMMARY_PREFIXES
        .map(|name| printed.lines().find_map(|line| line.find(name).map(|index| &line[index..])));
    for (name, line) in SUMMARY_PREFIXES.iter().zip(summaries) {
        println!("{}", line.unwrap_or(&format!("{name} did not finish")));
    }
    let result = match output.status.success() && summaries.iter().all(Option::is_some) {
        true => Ok(()),
        false => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
    };
    Ok(TestResult::new(format!("simulation of seeds {seeds}"), result))
}
