//! The compatibility test harness, started by `compat-tests/run`. It checks that unmodified clients
//! behave the same on Ottla as on Apache Kafka.
//!
//! This file schedules the suites that `suite` lists; most have a module of the same name. They
//! share `broker` (processes), `wire` (an independent protocol client), `suite_dir` (scripts and
//! recorded results) and `context` (paths).

mod broker;
mod cluster;
mod compaction;
mod containers;
mod context;
mod differential;
#[cfg(test)]
mod docs;
mod faults;
mod formats;
mod from_kafka;
mod fuzz;
mod hostile;
mod install;
mod jbod;
mod kafka_tests;
mod metrics;
mod options;
mod proxy;
mod report;
mod restart;
mod retention;
mod self_check;
mod simulation;
mod suite;
mod suite_dir;
mod tables;
mod tools;
mod torture;
mod verdict;
mod wire;

use broker::BrokerKind;
use context::RunContext;
use options::{Mode, Options};
use report::ReportRow;
use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;
use suite::{Suite, SuiteKind};
use suite_dir::compare::{self, Comparison};
use suite_dir::{expect, oracle::Oracle};
use verdict::{TestResult, Verdict};

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    if let [subcommand, socket, command @ ..] = args.as_slice()
        && subcommand == "ctl"
    {
        return to_exit_code(broker::control::send_command(socket.as_ref(), command).map(|()| 0));
    }
    if let [subcommand, name, options @ ..] = args.as_slice()
        && subcommand == "keep-format"
        && (options.is_empty() || options == ["--cluster"])
    {
        return to_exit_code(
            RunContext::from_env()
                .and_then(|context| formats::create_fixtures(&context, name, !options.is_empty()))
                .map(|()| 0),
        );
    }
    if let [subcommand, rules] = args.as_slice()
        && subcommand == "record-metrics"
    {
        return to_exit_code(
            RunContext::from_env().and_then(|context| metrics::record(&context, rules)).map(|()| 0),
        );
    }
    to_exit_code(Options::parse(&args).and_then(|options| run(&options)))
}

fn to_exit_code(result: Result<u8, String>) -> ExitCode {
    result.map_or_else(
        |reason| {
            eprintln!("error: {reason}");
            ExitCode::from(2)
        },
        ExitCode::from,
    )
}

/// The exit code when the selected suites passed but `--only` excluded others.
const EXIT_PARTIAL_RUN: u8 = 3;

fn run(options: &Options) -> Result<u8, String> {
    let mut context = RunContext::from_env()?;
    context.tier = options.tier;
    let suites = suite::all(&context)?;
    let selected = options.select_suites(&suites)?;
    let rows = match options.mode {
        Mode::Ottla => {
            let capabilities = self_check::fetch_capabilities(&context)?;
            run_concurrently(SUITE_CONCURRENCY, &selected, |suite| {
                run_on_ottla(&context, suite, &capabilities)
            })
        }
        // Record one suite at a time, so that results do not depend on concurrent load.
        Mode::Oracle => run_concurrently(1, &selected, |suite| run_on_kafka(&context, suite)),
        Mode::SelfCheck(kind) => run_concurrently(SELF_CHECK_CONCURRENCY, &selected, |suite| {
            self_check::run(&context, suite, kind)
        }),
    };
    let all_passed = report::print_summary(&rows);
    if all_passed {
        let _ = std::fs::remove_dir_all(&context.work_dir);
    } else {
        eprintln!("broker and client logs are in {}", context.work_dir.display());
    }
    let skipped: Vec<&str> = suites
        .iter()
        .map(|suite| suite.dir.name.as_str())
        .filter(|name| !selected.iter().any(|suite| suite.dir.name == **name))
        .collect();
    if options.is_partial() {
        skipped.iter().for_each(|name| println!("NOT RUN {name}"));
    }
    Ok(match (all_passed, options.is_partial()) {
        (false, _) => 1,
        (true, true) => EXIT_PARTIAL_RUN,
        (true, false) => 0,
    })
}

type SuiteResult = Result<ReportRow, String>;

/// Self-checks mostly wait for scripts that are connecting to a dead port.
const SELF_CHECK_CONCURRENCY: usize = 5;
/// Clients spend more time waiting than computing.
const SUITE_CONCURRENCY: usize = 2;
/// This suite sleeps through most of its ten minutes, so it does not count.
const WAITING_SUITE: &str = "replication";

/// Runs up to `concurrency` suites at a time. The rows are returned in the order of `suites`.
fn run_concurrently(
    concurrency: usize,
    suites: &[&Suite],
    run: impl Fn(&Suite) -> SuiteResult + Sync,
) -> Vec<ReportRow> {
    let rows = Mutex::new(BTreeMap::new());
    let run_at = |index: usize| {
        let row = run_timed(suites[index], &run);
        rows.lock().unwrap_or_else(PoisonError::into_inner).insert(index, row);
    };
    let (waiting, queue): (Vec<usize>, Vec<usize>) =
        (0..suites.len()).partition(|index| suites[*index].dir.name == WAITING_SUITE);
    let next = AtomicUsize::new(0);
    let worker = || {
        while let Some(index) = queue.get(next.fetch_add(1, Ordering::Relaxed)) {
            run_at(*index);
        }
    };
    std::thread::scope(|scope| {
        (0..concurrency).for_each(|_| drop(scope.spawn(worker)));
        waiting.into_iter().for_each(run_at);
    });
    rows.into_inner().unwrap_or_else(PoisonError::into_inner).into_values().collect()
}

fn run_timed(suite: &Suite, run: impl Fn(&Suite) -> SuiteResult) -> ReportRow {
    let start = Instant::now();
    println!("--- {}", suite.dir.name);
    let failed = |reason: String| {
        let comparison = Comparison { problems: vec![reason], ..Comparison::default() };
        ReportRow { comparison, ..ReportRow::default() }
    };
    let row = run(suite).unwrap_or_else(failed);
    ReportRow { suite: suite.dir.name.clone(), elapsed: start.elapsed(), ..row }
}

fn run_on_ottla(
    context: &RunContext,
    suite: &Suite,
    capabilities: &[String],
) -> Result<ReportRow, String> {
    // Report a stale recording before spending minutes on the suite.
    let oracle = match suite.kind {
        SuiteKind::Client | SuiteKind::SingleBroker(_) => {
            Some(Oracle::load_current(context, &suite.dir)?)
        }
        SuiteKind::Differential
        | SuiteKind::Tools
        | SuiteKind::SideBySide(_)
        | SuiteKind::Probes
        | SuiteKind::Standalone(_) => None,
    };
    let tests = suite.run(context, BrokerKind::Ottla)?;
    let kafka: BTreeMap<String, Verdict> = match suite.kind {
        SuiteKind::Probes => {
            suite.run(context, BrokerKind::Kafka)?.iter().map(name_and_verdict).collect()
        }
        // These suites compare with Kafka themselves or have their own rules, so every test must
        // pass.
        SuiteKind::Differential
        | SuiteKind::Tools
        | SuiteKind::SideBySide(_)
        | SuiteKind::Standalone(_) => {
            tests.iter().map(|test| (test.name.clone(), Verdict::Pass)).collect()
        }
        SuiteKind::Client | SuiteKind::SingleBroker(_) => {
            oracle.map_or_else(BTreeMap::new, |oracle| oracle.tests)
        }
    };
    let allowed = expect::load(&suite.dir.path)?;
    let serves = |name: &str| capabilities.iter().any(|served| served == name);
    let comparison = compare::compare_results(&kafka, &tests, &allowed, serves);
    let ottla = Some(report::count_tests(&tests));
    let kafka = Some(report::count_verdicts(kafka.values()));
    Ok(ReportRow { kafka, ottla, comparison, ..ReportRow::default() })
}

fn name_and_verdict(test: &TestResult) -> (String, Verdict) {
    (test.name.clone(), test.verdict)
}

/// Runs a suite on Kafka and records the results, or verifies the existing recording.
fn run_on_kafka(context: &RunContext, suite: &Suite) -> Result<ReportRow, String> {
    let tests = suite.run(context, BrokerKind::Kafka)?;
    for test in tests.iter().filter(|test| test.verdict != Verdict::Pass) {
        println!("{:?} {} -- {}", test.verdict, test.name, test.detail);
    }
    let failing = |tests: &[TestResult]| -> Vec<String> {
        let failed = tests.iter().filter(|t| t.verdict == Verdict::Fail);
        failed.map(|t| format!("{}: {}", t.name, t.detail)).collect()
    };
    let problems = match suite.kind {
        SuiteKind::Differential
        | SuiteKind::Tools
        | SuiteKind::SideBySide(_)
        | SuiteKind::Standalone(_)
        | SuiteKind::Probes => failing(&tests),
        SuiteKind::Client | SuiteKind::SingleBroker(_) => {
            Oracle::record(context, &suite.dir, &tests)?
        }
    };
    let passed = tests.len() - problems.len().min(tests.len());
    let comparison = Comparison { passed, problems, allowed: 0 };
    let kafka = Some(report::count_tests(&tests));
    Ok(ReportRow { kafka, comparison, ..ReportRow::default() })
}
