//! The `compaction` suite. The broker under test and a live Kafka receive the same keyed batches
//! (see `load`). Once both have compacted, a real client must read the same records at the same
//! offsets from both.
//!
//! The suite also checks that the result survives SIGKILL, that Kafka's log dumper reads the files,
//! and that committed offsets survive the compaction of `__consumer_offsets`.

mod load;

use crate::broker::{Broker, BrokerKind, StopSignal, data_dir};
use crate::context::RunContext;
use crate::suite_dir::SuiteDir;
use crate::support::client::{self, Client};
use crate::support::commands::{capture_stdout, find_python};
use crate::support::kafka_tools;
use crate::verdict::TestResult;
use std::process::Command;
use std::time::{Duration, Instant};

const TOPIC: &str = "table";
/// The topic for which offsets are committed.
const COMMITTED_TOPIC: &str = "committed";
const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// The cleaners poll for work ten times a second.
const COMPACTION_TIMEOUT: Duration = Duration::from_secs(60);

pub fn run(
    context: &RunContext,
    suite_dir: &SuiteDir,
    kind: BrokerKind,
) -> Result<Vec<TestResult>, String> {
    let settings = suite_dir.settings()?;
    let mut broker = Broker::start(kind, context, "compaction", &settings)?;
    let kafka = Broker::start(BrokerKind::Kafka, context, "compaction-beside", &settings)?;
    let mut tests = Vec::new();
    let sent = load::generate_records();
    let mut active_base_offsets = Vec::new();
    for broker in [&broker, &kafka] {
        let mut client = Client::open(context, &broker.bootstrap())?;
        load::send(&mut client, TOPIC, &sent)?;
        active_base_offsets.push(wait_until_compacted(broker, TOPIC)?);
    }
    let read = |broker: &Broker| read_all(context, suite_dir, broker);
    let retained = read(&broker)?;
    let retained_by_kafka = read(&kafka)?;
    tests.push(TestResult::new(
        "each key has its last value",
        load::check_compacted(&sent, &retained, active_base_offsets[0]),
    ));
    tests.push(TestResult::new(
        "what is left is what Kafka leaves",
        check_same_records(&retained, &retained_by_kafka),
    ));
    drop(kafka);
    tests.push(TestResult::new(
        "committed offsets outlive compaction",
        check_commits_survive(context, &mut broker),
    ));
    let after_restart = read(&broker)?;
    tests.push(TestResult::new(
        "kill -9 changes nothing that is left",
        check_same_records(&after_restart, &retained),
    ));
    broker.stop(StopSignal::Term)?;
    tests.push(TestResult::new("files of the swap are gone", check_no_swap_files(&broker)));
    tests.extend(kafka_tools::check_dump_log(context, &broker));
    Ok(tests)
}

/// Verifies that the suite's checker detects injected anomalies.
pub fn self_check() -> Result<(), String> {
    load::self_check()
}

fn read_all(
    context: &RunContext,
    suite_dir: &SuiteDir,
    broker: &Broker,
) -> Result<Vec<String>, String> {
    let mut script = Command::new(find_python(context)?);
    script.arg(suite_dir.path.join("read_all.py")).args([&broker.bootstrap(), TOPIC]);
    Ok(capture_stdout(script)?.lines().map(String::from).collect())
}

fn check_same_records(actual: &[String], expected: &[String]) -> Result<(), String> {
    let difference = actual.iter().zip(expected).find(|(actual, expected)| actual != expected);
    match difference {
        Some((actual, expected)) => Err(format!("`{actual}` instead of `{expected}`")),
        None if actual.len() == expected.len() => Ok(()),
        None => Err(format!("{} records instead of {}", actual.len(), expected.len())),
    }
}

/// Waits until the cleaner checkpoint reaches the active segment, and returns that offset.
fn wait_until_compacted(broker: &Broker, topic: &str) -> Result<i64, String> {
    let deadline = Instant::now() + COMPACTION_TIMEOUT;
    loop {
        let active = data_dir::list_base_offsets(&broker.data_dir(), topic, ".log").last().copied();
        let cleaned_to =
            data_dir::read_checkpoint(&broker.data_dir(), "cleaner-offset-checkpoint", topic);
        if let (Some(active @ 1..), Some(cleaned_to)) = (active, cleaned_to)
            && cleaned_to == active
        {
            return Ok(active);
        }
        if Instant::now() > deadline {
            let kind = broker.kind;
            return Err(format!(
                "{kind}: {topic} is compacted to {cleaned_to:?}, expected {active:?}"
            ));
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Commits until the offsets topic rolls, waits for compaction, kills the broker and reads the
/// commit back.
fn check_commits_survive(context: &RunContext, broker: &mut Broker) -> Result<(), String> {
    let mut client = Client::open(context, &broker.bootstrap())?;
    client::create_topic(context, &broker.bootstrap(), COMMITTED_TOPIC, load::PARTITIONS)?;
    let last = load::commit_repeatedly(&mut client, COMMITTED_TOPIC)?;
    let active = wait_until_compacted(broker, OFFSETS_TOPIC)?;
    broker.restart(StopSignal::Kill)?;
    let mut client = Client::open(context, &broker.bootstrap())?;
    let actual = load::fetch_committed_offset(&mut client, COMMITTED_TOPIC)?;
    match actual {
        actual if actual == last && active > last * i64::from(load::PARTITIONS) => Ok(()),
        actual => Err(format!("{actual} is committed, not {last}; compacted to {active}")),
    }
}

/// Checks that compaction left no temporary files behind after a shutdown.
fn check_no_swap_files(broker: &Broker) -> Result<(), String> {
    let names = data_dir::list_files(&broker.data_dir(), TOPIC);
    if names.is_empty() {
        return Err("the partition has no files".into());
    }
    let is_temporary = |name: &&String| name.ends_with(".cleaned") || name.ends_with(".swap");
    names.iter().find(is_temporary).map_or(Ok(()), |name| Err(format!("{name} was left behind")))
}
