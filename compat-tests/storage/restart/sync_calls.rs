//! Uses strace to count Ottla's sync calls between exec and the ready line.

use crate::broker::{Broker, BrokerKind, StopSignal};
use crate::context::RunContext;
use crate::suite_dir::SuiteDir;
use crate::verdict::TestResult;

/// One of these is for the parent of the log directory, which the broker creates here.
const FRESH_START_SYNCS_MAX: usize = 5;
const WARM_START_SYNCS_MAX: usize = 1;

pub fn run(context: &RunContext, suite_dir: &SuiteDir, kind: BrokerKind) -> Vec<TestResult> {
    let names = ["sync calls of a fresh start", "sync calls of a warm start"];
    if kind == BrokerKind::Kafka {
        return names.map(TestResult::skipped_on_kafka).into();
    }
    let counts = count_sync_calls(context, suite_dir);
    let check = |counts: &Result<(usize, usize), String>, fresh: bool| match counts {
        Err(reason) => Err(reason.clone()),
        Ok((first, second)) => {
            let (n, max) = if fresh {
                (*first, FRESH_START_SYNCS_MAX)
            } else {
                (*second, WARM_START_SYNCS_MAX)
            };
            if n <= max { Ok(()) } else { Err(format!("{n} calls, at most {max} are allowed")) }
        }
    };
    vec![
        TestResult::new(names[0], check(&counts, true)),
        TestResult::new(names[1], check(&counts, false)),
    ]
}

/// Returns the counts for a fresh start and for a start after a clean shutdown.
fn count_sync_calls(context: &RunContext, suite_dir: &SuiteDir) -> Result<(usize, usize), String> {
    let trace = context.scratch_dir("sync-calls")?.join("strace");
    let wrapper = [
        "strace",
        "-f",
        "-qq",
        "-e",
        "trace=fsync,fdatasync,sync_file_range,syncfs,sync,msync",
        "-o",
    ];
    let wrapper: Vec<String> =
        wrapper.iter().map(|word| word.to_string()).chain([trace.display().to_string()]).collect();
    let calls = || {
        let text = std::fs::read_to_string(&trace).unwrap_or_default();
        text.lines().filter(|line| line.contains("sync") && !line.contains("resumed")).count()
    };
    let settings = suite_dir.settings()?;
    let mut broker =
        Broker::start_wrapped(BrokerKind::Ottla, context, "sync-calls", &settings, wrapper)?;
    let fresh = calls();
    broker.stop(StopSignal::Term)?;
    // strace truncates its output file on each start.
    broker.start_again()?;
    Ok((fresh, calls()))
}
