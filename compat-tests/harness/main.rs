//! The compatibility test harness, started by `compat-tests/run`. It checks that unmodified clients
//! behave the same on Ottla as on Apache Kafka.
//!
//! `selection` picks from `suites`, and `runner` runs those by the `schedule`, judges them, and
//! keeps their `results`. The suites share `support`, `suite_dir` (descriptions, scripts and expected
//! tests), `broker` (processes), `wire` (an independent protocol client) and `context` (paths), none
//! of which knows a suite.

mod broker;
mod cli;
mod context;
#[cfg(test)]
mod docs;
mod process_group;
mod proxy;
mod report;
mod results;
mod runner;
mod schedule;
mod selection;
mod self_check;
mod suite_dir;
mod suites;
mod support;
mod verdict;
mod wire;

use clap::Parser;
use cli::{Cli, Options, Task};
use context::RunContext;
use results::Results;
use selection::{Selection, User};
use std::process::ExitCode;
use std::time::Instant;

const EXIT_FAILED: u8 = 1;
const EXIT_NOTHING_RUN: u8 = 2;
/// The suites that ran have passed, but others could not run, or `--only` excluded them.
const EXIT_PARTIAL_RUN: u8 = 3;

fn main() -> ExitCode {
    let cli = Cli::parse();
    let result = match cli.task {
        Some(task) => run_task(task).map(|()| 0),
        None => run_suites(&cli.options),
    };
    ExitCode::from(result.unwrap_or_else(|reason| {
        eprintln!("error: {reason}");
        EXIT_NOTHING_RUN
    }))
}

fn run_task(task: Task) -> Result<(), String> {
    match task {
        Task::CheckResults => check_results(&RunContext::from_env()?),
        Task::Ctl { socket, command } => broker::control::send_command(&socket, &command),
        Task::KeepFormat { name, cluster } => {
            suites::formats::create_fixtures(&RunContext::from_env()?, &name, cluster)
        }
        Task::RecordMetrics { rules, cluster } => {
            suites::metrics::record(&RunContext::from_env()?, &rules, cluster)
        }
    }
}

fn check_results(context: &RunContext) -> Result<(), String> {
    let version = env!("CARGO_PKG_VERSION");
    let results = Results::load(&context.root_dir)?;
    let mut obstacles = String::new();
    let suites = suites::all(context)?;
    for name in results.0.keys().filter(|name| suites.iter().all(|suite| suite.name() != *name)) {
        obstacles += &format!("\n  {name} has vanished; if that is meant, delete its result");
    }
    for suite in suites {
        if let Some(obstacle) = results.obstacle_to_release(suite.name(), version) {
            obstacles += &format!("\n  {} {obstacle}", suite.name());
        }
    }
    if !obstacles.is_empty() {
        return Err(format!("not every suite has passed on {version}:{obstacles}"));
    }
    println!("every suite has passed on {version}");
    Ok(())
}

fn run_suites(options: &Options) -> Result<u8, String> {
    let started = Instant::now();
    let mut context = RunContext::from_env()?;
    broker::ports::port_range()?;
    context.seed = options.first_seed.unwrap_or(context.seed);
    let is_whole_run = options.only.is_empty() || options.records() || options.update_tests;
    if is_whole_run && suites::differential::chosen_word().is_some() {
        return Err("OTTLA_DIFFERENTIAL_ONLY is only for `--only differential`".into());
    }
    let suites = suites::all(&context)?;
    let results = Results::load(&context.root_dir)?;
    let user = if rustix::process::geteuid().is_root() { User::Root } else { User::Other };
    let mut selection = Selection::new(&suites, options, &results, user)?;
    let resumed_count = match options.resume {
        true => selection.resume(&results, |build| build.is_current(&context)),
        false => 0,
    };
    if options.list {
        selection.suites.iter().for_each(|suite| println!("{}", suite.name()));
        return Ok(0);
    }
    if options.resume {
        println!("{resumed_count} suites have passed already");
    }
    let rows = runner::run(&context, options, &selection.suites)?;
    if options.records() {
        println!("results.json has changed; run `UPDATE_DOCS=1 cargo test -p compat-tests docs`");
    }
    report::print_summary(&rows, &selection.not_run, started.elapsed());
    if rows.iter().any(|row| !row.tally.problems.is_empty()) {
        eprintln!("broker and client logs are in {}", context.work_dir.display());
        return Ok(EXIT_FAILED);
    }
    let _ = std::fs::remove_dir_all(&context.work_dir);
    let is_complete = options.only.is_empty() && selection.not_run.is_empty();
    Ok(if is_complete { 0 } else { EXIT_PARTIAL_RUN })
}
