//! Schedules the selected suites, and compares each one's results with Kafka's.

use crate::broker::BrokerKind;
use crate::cli::Options;
use crate::context::RunContext;
use crate::report::{self, ReportRow};
use crate::self_check;
use crate::suite_dir::compare::{self, Comparison};
use crate::suite_dir::description::Start;
use crate::suite_dir::expect;
use crate::suite_dir::oracle::Oracle;
use crate::suites::{Reference, Suite};
use crate::verdict::Verdict;
use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

type SuiteResult = Result<ReportRow, String>;

/// Self-checks mostly wait for scripts that are connecting to a dead port.
const SELF_CHECK_CONCURRENCY: usize = 5;
/// Clients spend more time waiting than computing.
const SUITE_CONCURRENCY: usize = 2;

/// Returns a row for each of `suites`, in their order.
pub fn run(
    context: &RunContext,
    options: &Options,
    suites: &[&Suite],
) -> Result<Vec<ReportRow>, String> {
    Ok(match options.broker_kind() {
        kind if options.self_check => run_concurrently(SELF_CHECK_CONCURRENCY, suites, |suite| {
            self_check::run(context, suite, kind)
        }),
        BrokerKind::Ottla => {
            let capabilities = self_check::fetch_capabilities(context)?;
            run_concurrently(SUITE_CONCURRENCY, suites, |suite| {
                run_on_ottla(context, suite, &capabilities)
            })
        }
        // Record one suite at a time, so that results do not depend on concurrent load.
        BrokerKind::Kafka => run_concurrently(1, suites, |suite| run_on_kafka(context, suite)),
    })
}

fn run_concurrently(
    concurrency: usize,
    suites: &[&Suite],
    run: impl Fn(&Suite) -> SuiteResult + Sync,
) -> Vec<ReportRow> {
    let rows: Vec<OnceLock<ReportRow>> = suites.iter().map(|_| OnceLock::new()).collect();
    let run_at = |index: usize| {
        rows[index].get_or_init(|| run_timed(suites[index], &run));
    };
    let start_of = |index: &usize| suites[*index].description.start;
    let (beside, mut queue): (Vec<usize>, Vec<usize>) =
        (0..suites.len()).partition(|index| start_of(index) == Start::Beside);
    queue.sort_by_key(start_of);
    let next = AtomicUsize::new(0);
    let worker = || {
        while let Some(index) = queue.get(next.fetch_add(1, Ordering::Relaxed)) {
            run_at(*index);
        }
    };
    std::thread::scope(|scope| {
        (0..concurrency).for_each(|_| drop(scope.spawn(worker)));
        beside.into_iter().for_each(run_at);
    });
    rows.into_iter().filter_map(OnceLock::into_inner).collect()
}

fn run_timed(suite: &Suite, run: impl Fn(&Suite) -> SuiteResult) -> ReportRow {
    let start = Instant::now();
    println!("--- {}", suite.name());
    let failed = |reason: String| {
        let comparison = Comparison { problems: vec![reason], ..Comparison::default() };
        ReportRow { comparison, ..ReportRow::default() }
    };
    let row = run(suite).unwrap_or_else(failed);
    ReportRow { suite: suite.name().into(), elapsed: start.elapsed(), ..row }
}

fn run_on_ottla(context: &RunContext, suite: &Suite, capabilities: &[String]) -> SuiteResult {
    // Report a stale recording before spending minutes on the suite.
    let oracle = (suite.reference == Reference::Recording)
        .then(|| Oracle::load_current(context, suite.dir()))
        .transpose()?;
    let tests = suite.run(context, BrokerKind::Ottla)?;
    let expected: BTreeMap<String, Verdict> = match oracle {
        Some(oracle) => oracle.tests,
        None if suite.reference == Reference::SecondRun => {
            let on_kafka = suite.run(context, BrokerKind::Kafka)?;
            on_kafka.into_iter().map(|test| (test.name, test.verdict)).collect()
        }
        None => tests.iter().map(|test| (test.name.clone(), Verdict::Pass)).collect(),
    };
    let allowed = expect::load(context, suite.dir())?;
    let serves = |name: &str| capabilities.iter().any(|served| served == name);
    let comparison = compare::compare_results(&expected, &tests, &allowed, serves);
    let ottla = Some(report::count_tests(&tests));
    // A recording in which every test is skipped was not run on Kafka either.
    let kafka = Some(report::count_verdicts(expected.values()))
        .filter(|counts| suite.reference != Reference::OwnAssertions && *counts != (0, 0));
    Ok(ReportRow { kafka, ottla, comparison, ..ReportRow::default() })
}

/// Runs a suite on Kafka and records the results, or verifies the existing recording.
fn run_on_kafka(context: &RunContext, suite: &Suite) -> SuiteResult {
    let tests = suite.run(context, BrokerKind::Kafka)?;
    for test in tests.iter().filter(|test| test.verdict != Verdict::Pass) {
        println!("{:?} {} -- {}", test.verdict, test.name, test.detail);
    }
    let problems = if suite.reference == Reference::Recording {
        Oracle::record(context, suite.dir(), &tests)?
    } else {
        let failed = tests.iter().filter(|test| test.verdict == Verdict::Fail);
        failed.map(|test| format!("{}: {}", test.name, test.detail)).collect()
    };
    let passed = tests.len() - problems.len().min(tests.len());
    let comparison = Comparison { passed, problems, allowed: 0 };
    let kafka = Some(report::count_tests(&tests));
    Ok(ReportRow { kafka, comparison, ..ReportRow::default() })
}
