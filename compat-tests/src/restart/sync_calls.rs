//! How often Ottla waits for the disk between exec and its ready line, counted with strace.

use crate::broker::{Broker, BrokerKind, StopSignal};
use crate::folder::SuiteDir;
use crate::places::RunContext;
use crate::verdict::{TestResult, Verdict};

const FRESH_START_SYNCS_MAX: usize = 4;
const WARM_START_SYNCS_MAX: usize = 1;

pub fn run(places: &RunContext, folder: &SuiteDir, kind: BrokerKind) -> Vec<TestResult> {
    let names = ["sync calls of a fresh start", "sync calls of a warm start"];
    if kind == BrokerKind::Kafka {
        let skip = |name: &str| TestResult {
            name: name.into(),
            verdict: Verdict::Skip,
            detail: "not asked of Kafka".into(),
        };
        return names.map(skip).into();
    }
    let counted = count_sync_calls(places, folder);
    let judge = |counted: &Result<(usize, usize), String>, fresh: bool| match counted {
        Err(why) => Err(why.clone()),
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
        TestResult::from_result(names[0], judge(&counted, true)),
        TestResult::from_result(names[1], judge(&counted, false)),
    ]
}

/// Calls before the ready line of a fresh start, and of one after SIGTERM.
fn count_sync_calls(places: &RunContext, folder: &SuiteDir) -> Result<(usize, usize), String> {
    let trace = places.scratch_dir("sync-calls")?.join("strace");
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
    let settings = folder.settings()?;
    let mut broker =
        Broker::start_wrapped(BrokerKind::Ottla, places, "sync-calls", &settings, wrapper)?;
    let fresh = calls();
    broker.stop(StopSignal::Term)?;
    // strace writes its file anew with each start.
    broker.start_again()?;
    Ok((fresh, calls()))
}
