//! Runs the selected suites in the order of the schedule, judges each, and records its result.

use crate::broker::settings::Settings;
use crate::broker::{Broker, BrokerKind, ottla};
use crate::cli::Options;
use crate::context::{RunContext, SEEDS_PER_ROUND, Tier};
use crate::report::ReportRow;
use crate::results::{Build, Results};
use crate::schedule::{self, QUEUE_WORKERS};
use crate::self_check;
use crate::suite_dir::description::Start;
use crate::suite_dir::oracle::Oracle;
use crate::suite_dir::{compare, expect, test_list};
use crate::suites::{Reference, Suite};
use crate::verdict::{Tally, Verdict};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// Self-checks mostly wait for scripts that are connecting to a dead port.
const SELF_CHECK_WORKERS: usize = 5;

struct Runner<'a> {
    context: &'a RunContext,
    options: &'a Options,
    /// The binary's build, if the results are recorded.
    build: Option<Build>,
    /// How long each suite of the long tier starts new rounds.
    long_time: Duration,
}

/// Returns a row for each of `suites`, in their order.
pub fn run(
    context: &RunContext,
    options: &Options,
    suites: &[&Suite],
) -> Result<Vec<ReportRow>, String> {
    let workers = match options.broker_kind() {
        _ if options.self_check => SELF_CHECK_WORKERS,
        BrokerKind::Ottla => QUEUE_WORKERS,
        // Record one suite at a time, so that results do not depend on concurrent load.
        BrokerKind::Kafka => 1,
    };
    if options.broker_kind() == BrokerKind::Ottla {
        // A binary that does not start is one error, and not a failure of every suite.
        Broker::start(BrokerKind::Ottla, context, "first", &Settings::base())?;
    }
    let build = options.records().then(|| Build::under_test(context)).transpose()?;
    if let Some(build) = build.as_ref().filter(|build| !build.is_of_a_commit()) {
        println!(
            "warning: results of `{}` count neither for --resume nor for a release",
            build.commit
        );
    }
    let long_count = suites.iter().filter(|suite| suite.description.tier == Tier::Long).count();
    let long_time = Duration::from_secs(u64::from(options.minutes) * 60) / long_count.max(1) as u32;
    let runner = Runner { context, options, build, long_time };
    Ok(runner.run_all(suites, workers))
}

impl Runner<'_> {
    fn run_all(&self, suites: &[&Suite], workers: usize) -> Vec<ReportRow> {
        let (sender, receiver) = mpsc::channel();
        let run = |suite: &Suite| sender.send(self.run_suite(suite)).expect("the receiver lives");
        let queue = schedule::lane(suites, Start::Queued);
        let next = AtomicUsize::new(0);
        let worker = || {
            while let Some(suite) = queue.get(next.fetch_add(1, Ordering::Relaxed)) {
                run(suite);
            }
        };
        std::thread::scope(|scope| {
            (0..workers).for_each(|_| drop(scope.spawn(worker)));
            schedule::lane(suites, Start::Beside).into_iter().for_each(run);
        });
        schedule::lane(suites, Start::Alone).into_iter().for_each(run);
        let mut rows = Vec::from_iter(receiver.try_iter());
        rows.sort_by_key(|row| suites.iter().position(|suite| suite.name() == row.suite));
        rows
    }

    fn run_suite(&self, suite: &Suite) -> ReportRow {
        let start = Instant::now();
        println!("--- {}", suite.name());
        let mut context = self.context.clone();
        context.tier = suite.description.tier;
        context.work_dir.push(suite.name());
        let build = self.build.as_ref().map(|build| build.recheck(self.context));
        let mut row = ReportRow { suite: suite.name().into(), ..ReportRow::default() };
        let tally = match self.options.broker_kind() {
            kind if self.options.self_check => {
                self_check::run(&context, suite, kind).map(|tests| Tally::of(&tests))
            }
            BrokerKind::Kafka => run_on_kafka(&context, suite),
            BrokerKind::Ottla if context.tier == Tier::Long => {
                self.run_rounds(context, suite, &mut row)
            }
            BrokerKind::Ottla => self.run_on_ottla(&context, suite),
        };
        row.tally =
            tally.unwrap_or_else(|reason| Tally { problems: vec![reason], ..Tally::default() });
        row.elapsed = start.elapsed();
        if let Some(build) = build.map(|build| build.recheck(self.context))
            && let Err(reason) = Results::record(&self.context.root_dir, &build, &row)
        {
            row.tally.problems.push(reason);
        }
        row.print_end();
        row
    }

    /// Repeats a suite with new seeds, until it fails or another round would not end in time.
    /// Returns the last round's tally, and notes the seeds in `row`.
    fn run_rounds(
        &self,
        mut context: RunContext,
        suite: &Suite,
        row: &mut ReportRow,
    ) -> Result<Tally, String> {
        suite.compile(&context)?;
        let start = Instant::now();
        loop {
            let round_start = Instant::now();
            println!("    {}: the round of --first-seed {}", suite.name(), context.seed);
            row.seeds = Some(self.context.seed..context.seed + SEEDS_PER_ROUND);
            let tally = self.run_on_ottla(&context, suite)?;
            let next_end = start.elapsed() + round_start.elapsed();
            if !tally.problems.is_empty() || next_end > self.long_time {
                return Ok(tally);
            }
            let dir = context.scratch_dir("")?;
            std::fs::remove_dir_all(&dir).map_err(|e| format!("{dir:?}: {e}"))?;
            context.seed += SEEDS_PER_ROUND;
        }
    }

    fn run_on_ottla(&self, context: &RunContext, suite: &Suite) -> Result<Tally, String> {
        let allowed = expect::load(context, suite.dir())?;
        let updates_list = self.options.update_tests && suite.reference != Reference::Recording;
        if !updates_list {
            // Report a missing or stale recording before spending minutes on the suite.
            suite.expected_tests(context)?;
        }
        let tests = suite.run(context, BrokerKind::Ottla)?;
        if updates_list {
            test_list::write(suite.dir(), &tests)?;
        }
        let expected = suite.expected_tests(context)?;
        let mut tally = compare::compare_results(&expected, &tests, &allowed);
        tally.problems.extend(ottla::find_crashes(&context.work_dir)?);
        Ok(tally)
    }
}

/// Runs a suite on Kafka and records the results, or verifies the existing recording.
fn run_on_kafka(context: &RunContext, suite: &Suite) -> Result<Tally, String> {
    let tests = suite.run(context, BrokerKind::Kafka)?;
    if suite.reference != Reference::Recording {
        return Ok(Tally::of(&tests));
    }
    let problems = Oracle::record(context, suite.dir(), &tests)?;
    let mut tally = Tally { problems, ..Tally::default() };
    for test in &tests {
        match test.verdict {
            Verdict::Fail => tally.excuse(&format!("Kafka fails {}: {}", test.name, test.detail)),
            Verdict::Pass | Verdict::Skip => tally.add(test),
        }
    }
    Ok(tally)
}
