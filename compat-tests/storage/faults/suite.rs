//! The `faults` suite, which injects real faults: repeated SIGKILL (here), `power_loss`,
//! `full_disk`, `io_errors` and `bit_flips`.
//!
//! Acknowledged data must survive, data that could not be stored must not be acknowledged, and the
//! broker must log what happened. These are Ottla's own guarantees, so the tests are skipped on
//! Kafka.

mod bit_flips;
mod full_disk;
mod io_errors;
mod power_loss;

use crate::broker::{Broker, BrokerKind, StopSignal, data_dir};
use crate::context::{RunContext, Tier};
use crate::suite_dir::SuiteDir;
use crate::support::client::Client;
use crate::support::ledger;
use crate::support::load::Load;
use crate::verdict::TestResult;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

const KILL_LOOP_TEST: &str = "kill -9 in a loop loses, doubles and moves nothing";

/// Labelled counts of what a test exercised, printed next to its name.
pub type ActivityCounts = Vec<(&'static str, usize)>;

pub fn run(context: &RunContext, suite_dir: &SuiteDir) -> Result<Vec<TestResult>, String> {
    let scenario = FaultScenario { context, suite_dir };
    println!("    seed {}", context.seed);
    let mut tests = vec![report_activity(KILL_LOOP_TEST, scenario.run_kill_loop())];
    tests.extend(power_loss::run(&scenario));
    tests.extend(full_disk::run(&scenario));
    tests.extend(io_errors::run(&scenario));
    tests.extend(bit_flips::run(&scenario));
    Ok(tests)
}

/// Runs only the test of `io_errors` that has this name.
pub fn run_io_error(
    context: &RunContext,
    suite_dir: &SuiteDir,
    name: &str,
) -> Result<Vec<TestResult>, String> {
    let scenario = FaultScenario { context, suite_dir };
    Ok(io_errors::run_cases(&scenario, |case| case == name))
}

pub struct FaultScenario<'a> {
    pub context: &'a RunContext,
    pub suite_dir: &'a SuiteDir,
}

impl FaultScenario<'_> {
    pub fn is_long(&self) -> bool {
        self.context.tier == Tier::Long
    }

    /// Returns a seeded generator, which yields numbers below the bound it is called with.
    pub fn random(&self, salt: u64) -> impl FnMut(u64) -> u64 + use<> {
        let mut random = StdRng::seed_from_u64(self.context.seed ^ (salt << 32));
        move |bound| random.random_range(0..bound.max(1))
    }

    fn run_kill_loop(&self) -> Result<ActivityCounts, String> {
        let mut broker = Broker::start(
            BrokerKind::Ottla,
            self.context,
            "faults-kills",
            &self.suite_dir.settings()?,
        )?;
        let mut client = Client::open(self.context, &broker.bootstrap())?;
        // Use small segments, so that some kills interrupt a segment roll.
        let configs = [("segment.bytes", "1048576"), ("segment.ms", "50")];
        ledger::ensure_topic(&mut client, "kills", 4, &configs)?;
        let records = if self.is_long() { 50_000 } else { 500 };
        let load = Load {
            name: "kills",
            outages: 20,
            records_between_outages: records,
            records_per_second: if self.is_long() { 0 } else { 4000 },
        };
        let mut kills = 0;
        let acked = load.run(self.context, &mut broker, |broker, _| {
            kills += 1;
            broker.restart(StopSignal::Kill)
        })?;
        if self.is_long() && acked < 1_000_000 {
            return Err(format!("only {acked} records were acknowledged"));
        }
        let segments = data_dir::list_base_offsets(&broker.data_dir(), "kills", ".log");
        let rolls = segments.len().saturating_sub(1);
        Ok(vec![("kills", kills), ("segments rolled", rolls), ("records acknowledged", acked)])
    }
}

/// Prints a test's counts and converts them to a result. A count of zero fails the test, because it
/// did not exercise what it claims to.
pub fn report_activity(
    name: impl Into<String>,
    result: Result<ActivityCounts, String>,
) -> TestResult {
    let name = name.into();
    let result = result.and_then(|counts| {
        let summary: Vec<String> = counts.iter().map(|(label, n)| format!("{n} {label}")).collect();
        println!("    {name}: {}", summary.join(", "));
        match counts.iter().find(|(_, count)| *count == 0) {
            Some((label, _)) => Err(format!("no {label}")),
            None => Ok(()),
        }
    });
    TestResult::new(name, result)
}
