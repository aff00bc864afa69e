//! The suites `simulation` and `simulation-scenarios`, which run what is too slow for
//! `cargo test`: the deterministic simulations with further seeds, and a cluster of 100 brokers.

use crate::context::{RunContext, SEEDS_PER_ROUND};
use crate::verdict::TestResult;
use std::process::Command;

/// The names of the tests that take their seeds from `OTTLA_SIM_SEEDS` begin with this.
const SEARCHES: &str = "simulation_of_many";

/// Runs each simulation with the seeds of one round.
pub fn run(context: &RunContext) -> Result<Vec<TestResult>, String> {
    let seeds = context.seed..context.seed + SEEDS_PER_ROUND;
    let mut command = cargo_test(context);
    command.args(["--", SEARCHES]).env("OTTLA_SIM_SEEDS", format!("{seeds:?}"));
    run_tests(command).map_err(|reason| format!("with OTTLA_SIM_SEEDS={seeds:?}, {reason}"))
}

/// Runs the simulations whose seeds are fixed.
pub fn run_scenarios(context: &RunContext) -> Result<Vec<TestResult>, String> {
    let mut command = cargo_test(context);
    command.args(["--", "sim::", "--skip", SEARCHES]).env("OTTLA_ALL_CASES", "1");
    run_tests(command)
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
    command.args(["test", "--profile", "search", "--locked", "--tests", "--no-fail-fast"]);
    command.args(["-p", "ottla-simulation", "-p", "ottla-coordinator"]);
    command.args(["--features", "ottla-simulation/sim"]);
    command.current_dir(context.repository_dir());
    command
}

fn run_tests(mut command: Command) -> Result<Vec<TestResult>, String> {
    // With one thread, what a test prints would come between its name and its verdict.
    command.args(["--include-ignored", "--test-threads=2", "--show-output"]);
    let output = command.output().map_err(|e| format!("cargo: {e}"))?;
    let printed = String::from_utf8_lossy(&output.stdout);
    print!("{printed}");
    if !output.status.success() {
        let error = String::from_utf8_lossy(&output.stderr);
        return Err(format!("the tests failed as printed above: {error}"));
    }
    let names =
        printed.lines().filter_map(|line| line.strip_prefix("test ")?.strip_suffix(" ... ok"));
    Ok(names.map(|name| TestResult::pass(name.trim_end_matches(" - should panic"))).collect())
}
