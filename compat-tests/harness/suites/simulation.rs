//! The suites `simulation` and `simulation-growth`, which run tests that `cargo test` ignores: the
//! deterministic simulations with further seeds, and a cluster of 100 brokers.

use crate::context::{RunContext, SEEDS_PER_ROUND};
use crate::verdict::TestResult;
use std::process::Command;

/// Runs each simulation with the seeds of one round.
pub fn run(context: &RunContext) -> Result<Vec<TestResult>, String> {
    run_ignored_tests(context, "simulation_of_many")
}

pub fn run_growth(context: &RunContext) -> Result<Vec<TestResult>, String> {
    run_ignored_tests(context, "a_hundred_brokers")
}

pub fn compile(context: &RunContext) -> Result<(), String> {
    let status = cargo_test(context).args(["--quiet", "--no-run"]).status();
    match status.map_err(|e| format!("cargo: {e}"))?.success() {
        true => Ok(()),
        false => Err("cargo failed to build the simulations".to_owned()),
    }
}

fn cargo_test(context: &RunContext) -> Command {
    let mut command = Command::new("cargo");
    command.args(["test", "--release", "--locked", "--lib", "--no-fail-fast"]);
    command.args(["-p", "ottla-simulation", "-p", "ottla-coordinator"]);
    command.current_dir(context.repository_dir());
    command
}

fn run_ignored_tests(context: &RunContext, filter: &str) -> Result<Vec<TestResult>, String> {
    let seeds = context.seed..context.seed + SEEDS_PER_ROUND;
    // With one thread, what a test prints would come between its name and its verdict.
    let output = cargo_test(context)
        .args(["--", filter, "--ignored", "--test-threads=2", "--show-output"])
        .env("OTTLA_SIM_SEEDS", format!("{seeds:?}"))
        .output()
        .map_err(|e| format!("cargo: {e}"))?;
    let printed = String::from_utf8_lossy(&output.stdout);
    print!("{printed}");
    if !output.status.success() {
        let error = String::from_utf8_lossy(&output.stderr);
        return Err(format!("failed with OTTLA_SIM_SEEDS={seeds:?}, as printed above: {error}"));
    }
    let names =
        printed.lines().filter_map(|line| line.strip_prefix("test ")?.strip_suffix(" ... ok"));
    Ok(names.map(TestResult::pass).collect())
}
