//! The proof that foreign clients work on Ottla exactly as on Apache Kafka. Called by `compat-tests/run`.
//! Lives here: the command line, the order of a run. May not live here: tests, knowledge of the wire.

mod alone;
mod broker;
mod compaction;
mod containers;
mod differential;
mod faults;
mod folder;
mod formats;
mod from_kafka;
mod hostile;
mod install;
mod jbod;
mod kafka_tests;
mod metrics;
mod options;
mod places;
mod proxy;
mod report;
mod restart;
mod retention;
mod self_check;
mod suite;
mod tables;
mod tools;
mod torture;
mod verdict;
mod wire;

use broker::BrokerKind;
use folder::judge::{self, Comparison};
use folder::{expect, oracle::Oracle};
use options::{Mode, Options};
use places::RunContext;
use report::ReportRow;
use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;
use suite::{Suite, SuiteKind};
use verdict::{TestResult, Verdict};

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    if let [word, socket, order @ ..] = words.as_slice()
        && word == "ctl"
    {
        return to_exit_code(broker::control::send_command(socket.as_ref(), order).map(|()| 0));
    }
    if let [word, name] = words.as_slice()
        && word == "keep-format"
    {
        return to_exit_code(
            RunContext::from_env()
                .and_then(|places| formats::create_fixtures(&places, name))
                .map(|()| 0),
        );
    }
    if let [word, rules] = words.as_slice()
        && word == "record-metrics"
    {
        return to_exit_code(
            RunContext::from_env().and_then(|places| metrics::record(&places, rules)).map(|()| 0),
        );
    }
    to_exit_code(Options::parse(&words).and_then(|options| run(&options)))
}

fn to_exit_code(outcome: Result<u8, String>) -> ExitCode {
    outcome.map_or_else(
        |why| {
            eprintln!("error: {why}");
            ExitCode::from(2)
        },
        ExitCode::from,
    )
}

/// Not all was run, but what ran is well.
const EXIT_PARTIAL_RUN: u8 = 3;

fn run(options: &Options) -> Result<u8, String> {
    let mut places = RunContext::from_env()?;
    places.tier = options.tier;
    let suites = suite::all(&places)?;
    let chosen = options.select_suites(&suites)?;
    let rows = match options.mode {
        Mode::Ottla => {
            let serves = self_check::fetch_capabilities(&places)?;
            run_concurrently(SUITE_CONCURRENCY, &chosen, |suite| {
                run_on_ottla(&places, suite, &serves)
            })
        }
        // What is recorded is not to depend on a neighbour.
        Mode::Oracle => run_concurrently(1, &chosen, |suite| run_on_kafka(&places, suite)),
        Mode::SelfCheck(kind) => run_concurrently(SELF_CHECK_CONCURRENCY, &chosen, |suite| {
            self_check::run(&places, suite, kind)
        }),
    };
    let well = report::print_summary(&rows);
    if well {
        let _ = std::fs::remove_dir_all(&places.work_dir);
    } else {
        eprintln!("what brokers and clients wrote: {}", places.work_dir.display());
    }
    let left: Vec<&str> = suites
        .iter()
        .map(|suite| suite.dir.name.as_str())
        .filter(|name| !chosen.iter().any(|suite| suite.dir.name == **name))
        .collect();
    if options.is_partial() {
        left.iter().for_each(|name| println!("NOT RUN {name}"));
    }
    Ok(match (well, options.is_partial()) {
        (false, _) => 1,
        (true, true) => EXIT_PARTIAL_RUN,
        (true, false) => 0,
    })
}

type SuiteResult = Result<ReportRow, String>;

/// So many self-checks at once: scripts that ask a dead port wait most of the time.
const SELF_CHECK_CONCURRENCY: usize = 5;
/// So many suites at once: clients wait more than they work.
const SUITE_CONCURRENCY: usize = 2;

/// A suite begins when another has ended; rows are in the suites' order.
fn run_concurrently(
    at_once: usize,
    suites: &[&Suite],
    run: impl Fn(&Suite) -> SuiteResult + Sync,
) -> Vec<ReportRow> {
    let (next, rows) = (AtomicUsize::new(0), Mutex::new(BTreeMap::new()));
    let lane = || {
        while let Some((at, suite)) = claim_next(&next, suites) {
            let row = run_timed(suite, &run);
            rows.lock().unwrap_or_else(PoisonError::into_inner).insert(at, row);
        }
    };
    std::thread::scope(|scope| (0..at_once).for_each(|_| drop(scope.spawn(lane))));
    rows.into_inner().unwrap_or_else(PoisonError::into_inner).into_values().collect()
}

fn claim_next<'a>(next: &AtomicUsize, suites: &[&'a Suite]) -> Option<(usize, &'a Suite)> {
    let at = next.fetch_add(1, Ordering::Relaxed);
    suites.get(at).map(|suite| (at, *suite))
}

fn run_timed(suite: &Suite, run: impl Fn(&Suite) -> SuiteResult) -> ReportRow {
    let start = Instant::now();
    println!("--- {}", suite.dir.name);
    let failed = |why: String| {
        let judgement = Comparison { problems: vec![why], ..Comparison::default() };
        ReportRow {
            suite: String::new(),
            kafka: None,
            ottla: None,
            comparison: judgement,
            elapsed: start.elapsed(),
        }
    };
    let row = run(suite).unwrap_or_else(failed);
    ReportRow { suite: suite.dir.name.clone(), elapsed: start.elapsed(), ..row }
}

fn run_on_ottla(
    places: &RunContext,
    suite: &Suite,
    serves: &[String],
) -> Result<ReportRow, String> {
    // A record that cannot be used is told before minutes are spent.
    let oracle = match suite.kind {
        SuiteKind::Client | SuiteKind::SingleBroker(_) => {
            Some(Oracle::load_current(places, &suite.dir)?)
        }
        SuiteKind::Differential
        | SuiteKind::Tools
        | SuiteKind::SideBySide(_)
        | SuiteKind::Probes
        | SuiteKind::Standalone(_) => None,
    };
    let tests = suite.run(places, BrokerKind::Ottla)?;
    let kafka: BTreeMap<String, Verdict> = match suite.kind {
        SuiteKind::Probes => {
            suite.run(places, BrokerKind::Kafka)?.iter().map(name_and_verdict).collect()
        }
        // Kafka ran beside it, or is what the tables were compared with: its answers are the right ones.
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
    let serves = |name: &str| serves.iter().any(|served| served == name);
    let judgement = judge::compare_results(&kafka, &tests, &allowed, serves);
    let ottla = Some(report::count_tests(&tests));
    let kafka = Some(report::count_verdicts(kafka.values()));
    Ok(ReportRow {
        suite: String::new(),
        kafka,
        ottla,
        comparison: judgement,
        elapsed: Default::default(),
    })
}

fn name_and_verdict(test: &TestResult) -> (String, Verdict) {
    (test.name.clone(), test.verdict)
}

/// Runs a suite on Kafka: records what it did, or checks that the record holds.
fn run_on_kafka(places: &RunContext, suite: &Suite) -> Result<ReportRow, String> {
    let tests = suite.run(places, BrokerKind::Kafka)?;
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
            Oracle::record(places, &suite.dir, &tests)?
        }
    };
    let passed = tests.len() - problems.len().min(tests.len());
    let judgement = Comparison { passed, problems, allowed: 0 };
    let kafka = Some(report::count_tests(&tests));
    Ok(ReportRow {
        suite: String::new(),
        kafka,
        ottla: None,
        comparison: judgement,
        elapsed: Default::default(),
    })
}
