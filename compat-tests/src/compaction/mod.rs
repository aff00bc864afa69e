//! Compaction: the same keyed batches go to the broker and to an Apache Kafka beside it; once both have
//! compacted all that they may, a real client must read the same records under the same offsets from both.
//! Then Kafka's dumper reads the files, and the broker opens them after kill -9. The offsets topic compacts
//! too, and the coordinator knows the last commits from what is left.

mod load;

use crate::broker::{Broker, BrokerKind, StopSignal, data};
use crate::folder::SuiteDir;
use crate::places::RunContext;
use crate::restart::state::{self, Client};
use crate::restart::{capture_stdout, find_python, tools};
use crate::verdict::TestResult;
use std::process::Command;
use std::time::{Duration, Instant};

const TOPIC: &str = "table";
/// Of whose partitions offsets are committed.
const COMMITTED_TOPIC: &str = "committed";
const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// For the cleaners, which look for work ten times a second.
const COMPACTION_TIMEOUT: Duration = Duration::from_secs(60);

pub fn run(
    places: &RunContext,
    folder: &SuiteDir,
    kind: BrokerKind,
) -> Result<Vec<TestResult>, String> {
    let settings = folder.settings()?;
    let mut broker = Broker::start(kind, places, "compaction", &settings)?;
    let kafka = Broker::start(BrokerKind::Kafka, places, "compaction-beside", &settings)?;
    let mut tests = Vec::new();
    let sent = load::generate_records();
    let mut actives = Vec::new();
    for broker in [&broker, &kafka] {
        let mut client = Client::open(places, &broker.bootstrap())?;
        load::send(&mut client, TOPIC, &sent)?;
        actives.push(wait_until_compacted(broker, TOPIC)?);
    }
    let read = |broker: &Broker| read_all(places, folder, broker);
    let (left, beside) = (read(&broker)?, read(&kafka)?);
    tests.push(TestResult::from_result(
        "each key has its last value",
        load::check_compacted(&sent, &left, actives[0]),
    ));
    tests.push(TestResult::from_result(
        "what is left is what Kafka leaves",
        check_same_records(&left, &beside),
    ));
    drop(kafka);
    tests.push(TestResult::from_result(
        "committed offsets outlive compaction",
        check_commits_survive(places, &mut broker),
    ));
    let again = read(&broker)?;
    tests.push(TestResult::from_result(
        "kill -9 changes nothing that is left",
        check_same_records(&again, &left),
    ));
    broker.stop(StopSignal::Term)?;
    tests.push(TestResult::from_result("files of the swap are gone", check_no_swap_files(&broker)));
    tests.extend(tools::check_dump_log(places, &broker));
    Ok(tests)
}

/// For the self-check: the judge names what is planted.
pub fn self_check() -> Result<(), String> {
    load::self_check()
}

fn read_all(
    places: &RunContext,
    folder: &SuiteDir,
    broker: &Broker,
) -> Result<Vec<String>, String> {
    let mut script = Command::new(find_python(places)?);
    script.arg(folder.path.join("read_all.py")).args([&broker.bootstrap(), TOPIC]);
    Ok(capture_stdout(script)?.lines().map(String::from).collect())
}

fn check_same_records(found: &[String], wanted: &[String]) -> Result<(), String> {
    let differs = found.iter().zip(wanted).find(|(found, wanted)| found != wanted);
    match differs {
        Some((found, wanted)) => Err(format!("`{found}` instead of `{wanted}`")),
        None if found.len() == wanted.len() => Ok(()),
        None => Err(format!("{} records instead of {}", found.len(), wanted.len())),
    }
}

/// Waits until the broker's checkpoint says that all below the active segment is compacted.
fn wait_until_compacted(broker: &Broker, topic: &str) -> Result<i64, String> {
    let deadline = Instant::now() + COMPACTION_TIMEOUT;
    loop {
        let active = data::list_base_offsets(&broker.data_dir(), topic, ".log").last().copied();
        let done = data::read_checkpoint(&broker.data_dir(), "cleaner-offset-checkpoint", topic);
        if let (Some(active @ 1..), Some(done)) = (active, done)
            && done == active
        {
            return Ok(active);
        }
        if Instant::now() > deadline {
            let kind = broker.kind;
            return Err(format!("{kind}: {topic} is compacted to {done:?}, of {active:?}"));
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Commits until the offsets topic has rolled, waits for its compaction, kills, and asks.
fn check_commits_survive(places: &RunContext, broker: &mut Broker) -> Result<(), String> {
    let mut client = Client::open(places, &broker.bootstrap())?;
    state::create_topic(places, &broker.bootstrap(), COMMITTED_TOPIC, load::PARTITIONS)?;
    let last = load::commit_repeatedly(&mut client, COMMITTED_TOPIC)?;
    let active = wait_until_compacted(broker, OFFSETS_TOPIC)?;
    broker.restart(StopSignal::Kill)?;
    let mut client = Client::open(places, &broker.bootstrap())?;
    let found = load::fetch_committed_offset(&mut client, COMMITTED_TOPIC)?;
    match found {
        found if found == last && active > last => Ok(()),
        found => Err(format!("{found} is committed, not {last}; compacted to {active}")),
    }
}

/// The files that a swap goes through, and deleted ones, are not there after a stop and their delay.
fn check_no_swap_files(broker: &Broker) -> Result<(), String> {
    let names = data::list_files(&broker.data_dir(), TOPIC);
    if names.is_empty() {
        return Err("the partition has no files".into());
    }
    let stray = |name: &&String| name.ends_with(".cleaned") || name.ends_with(".swap");
    names.iter().find(stray).map_or(Ok(()), |name| Err(format!("{name} is left")))
}
