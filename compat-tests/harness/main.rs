//! The compatibility test harness, started by `compat-tests/run`. It checks that unmodified clients
//! behave the same on Ottla as on Apache Kafka.
//!
//! `selection` picks from `suites`, and `runner` runs those and judges them. The suites share
//! `support`, `suite_dir` (descriptions, scripts and recorded results), `broker` (processes), `wire`
//! (an independent protocol client) and `context` (paths), none of which knows a suite.

mod broker;
mod cli;
mod context;
#[cfg(test)]
mod docs;
mod proxy;
mod report;
mod runner;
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
use selection::Selection;
use std::os::unix::fs::MetadataExt;
use std::process::ExitCode;
use std::time::Instant;

const EXIT_FAILED: u8 = 1;
const EXIT_NOTHING_RUN: u8 = 2;
/// The selected suites passed, but `--only` excluded others.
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
        Task::Ctl { socket, command } => broker::control::send_command(&socket, &command),
        Task::KeepFormat { name, cluster } => {
            suites::formats::create_fixtures(&RunContext::from_env()?, &name, cluster)
        }
        Task::RecordMetrics { rules } => suites::metrics::record(&RunContext::from_env()?, &rules),
    }
}

fn run_suites(options: &Options) -> Result<u8, String> {
    let started = Instant::now();
    let mut context = RunContext::from_env()?;
    context.tier = options.tier();
    let suites = suites::all(&context)?;
    let is_root =
        std::fs::metadata("/proc/self").map_err(|e| format!("/proc/self: {e}"))?.uid() == 0;
    let selection = Selection::new(&suites, options, is_root)?;
    let rows = runner::run(&context, options, &selection.suites)?;
    let all_passed = report::print_summary(&rows, &selection.not_run, started.elapsed());
    if !all_passed {
        eprintln!("broker and client logs are in {}", context.work_dir.display());
        return Ok(EXIT_FAILED);
    }
    let _ = std::fs::remove_dir_all(&context.work_dir);
    Ok(if options.only.is_empty() { 0 } else { EXIT_PARTIAL_RUN })
}
