//! Data directories that earlier formats of Ottla wrote (`formats/*.tar.gz`), opened by this one: the same
//! topics, configs, records, offsets, producers and commits; then Kafka's dumper on what was written on top.
//! Lives here: opening and judging; `make` makes such a directory, `seen` says what a client sees of it.

mod make;
mod seen;

use crate::broker::{Broker, BrokerKind, StopSignal};
use crate::folder::SuiteDir;
use crate::from_kafka::{compare_snapshots, idempotent_batch_spec, produce, produce_request};
use crate::places::RunContext;
use crate::restart::capture_stdout;
use crate::restart::state::{Client, init_producer_id};
use crate::restart::tools;
use crate::self_check;
use crate::verdict::TestResult;
pub use make::create_fixtures;
use seen::Snapshot;
use serde_json::json;
use std::path::{Path, PathBuf};
use std::process::Command;

const SUITE_NAME: &str = "formats";
const ARCHIVE_SUFFIX: &str = ".tar.gz";
/// What a client saw of the directory `data` beside it.
const SNAPSHOT_FILE: &str = "seen.json";
const OUT_OF_ORDER: &str = "\"errorCode\":45";

pub fn run(places: &RunContext) -> Result<Vec<TestResult>, String> {
    let mut tests = Vec::new();
    for fixture in list_fixtures(places)? {
        tests.extend(check_fixture(places, &fixture)?);
    }
    Ok(tests)
}

/// All that are kept, by name.
fn list_fixtures(places: &RunContext) -> Result<Vec<String>, String> {
    let dir = places.root_dir.join(SUITE_NAME);
    let entries = std::fs::read_dir(&dir).map_err(|e| format!("{dir:?}: {e}"))?.flatten();
    let name =
        |path: PathBuf| Some(path.file_name()?.to_str()?.strip_suffix(ARCHIVE_SUFFIX)?.to_string());
    let mut names: Vec<String> = entries.filter_map(|entry| name(entry.path())).collect();
    names.sort();
    if names.is_empty() { Err(format!("{dir:?} has no *{ARCHIVE_SUFFIX}")) } else { Ok(names) }
}

/// A copy of a fixture in the room that a broker called `name` will start in.
struct UnpackedFixture {
    data: PathBuf,
    snapshot: Snapshot,
    /// The id of the idempotent producer.
    producer: i64,
}

fn unpack(places: &RunContext, fixture: &str, name: &str) -> Result<UnpackedFixture, String> {
    let room = places.scratch_dir(&format!("{name}-ottla"))?;
    let archive = places.root_dir.join(SUITE_NAME).join(format!("{fixture}{ARCHIVE_SUFFIX}"));
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(archive).arg("-C").arg(&room);
    capture_stdout(tar)?;
    let text = std::fs::read_to_string(room.join(SNAPSHOT_FILE))
        .map_err(|e| format!("{SNAPSHOT_FILE}: {e}"))?;
    let mut seen: Snapshot =
        serde_json::from_str(&text).map_err(|e| format!("{fixture}, {SNAPSHOT_FILE}: {e}"))?;
    let producer = seen.remove(seen::PRODUCER_KEY).and_then(|id| id.as_i64());
    let producer = producer.ok_or_else(|| format!("{fixture}, {SNAPSHOT_FILE}: no producer"))?;
    Ok(UnpackedFixture { data: room.join("data"), snapshot: seen, producer })
}

fn check_fixture(places: &RunContext, fixture: &str) -> Result<Vec<TestResult>, String> {
    let name = format!("{SUITE_NAME}-{fixture}");
    let UnpackedFixture { snapshot: before, producer, .. } = unpack(places, fixture, &name)?;
    let settings = SuiteDir::built_in(places, SUITE_NAME).settings()?;
    let mut broker = Broker::start(BrokerKind::Ottla, places, &name, &settings)?;
    let mut client = Client::open(places, &broker.bootstrap())?;
    let test = |what: &str, outcome| TestResult::from_result(format!("{fixture}: {what}"), outcome);
    let mut tests = vec![
        test("all is as it was", compare_snapshots(&before, &seen::capture(&mut client)?)),
        test("its producer goes on", check_producer_resumes(&mut client, producer)),
        test("a new producer id is new", check_new_producer_id(&mut client, producer)),
        test(
            "new records go on behind, kill -9 or not",
            check_new_writes_survive(places, &mut broker),
        ),
    ];
    let code = broker.stop(StopSignal::Term)?;
    let well = if code == Some(0) { Ok(()) } else { Err(format!("exit code {code:?}")) };
    tests.push(test("it stops well", well));
    for dumped in tools::check_dump_log(places, &broker) {
        tests.push(TestResult { name: format!("{fixture}: {}", dumped.name), ..dumped });
    }
    Ok(tests)
}

/// The last batch is known again, the next one is taken, one after a gap is not.
fn check_producer_resumes(client: &mut Client, id: i64) -> Result<(), String> {
    for sequence in [make::NEXT_SEQUENCE - 1, make::NEXT_SEQUENCE] {
        let offset = produce(
            client,
            make::IDEMPOTENT_TOPIC,
            &make::with_far_future_timestamp(idempotent_batch_spec(id, sequence)),
        )?;
        if offset != sequence {
            return Err(format!("sequence {sequence} is answered with offset {offset}"));
        }
    }
    let gap = make::with_far_future_timestamp(idempotent_batch_spec(id, make::NEXT_SEQUENCE + 5));
    let asked = produce_request(make::IDEMPOTENT_TOPIC, &gap)?;
    let answer = client.call("Produce", 9, asked)?.to_string();
    if answer.contains(OUT_OF_ORDER) { Ok(()) } else { Err(format!("after a gap: {answer}")) }
}

fn check_new_producer_id(client: &mut Client, old: i64) -> Result<(), String> {
    let new = init_producer_id(client)?;
    if new > old { Ok(()) } else { Err(format!("producer id {new} after {old}")) }
}

/// Appends to every topic, makes one, commits; stops hard and looks for it, then softly.
fn check_new_writes_survive(places: &RunContext, broker: &mut Broker) -> Result<(), String> {
    let mut client = Client::open(places, &broker.bootstrap())?;
    for topic in make::TOPICS {
        let spec = json!({ "records": [{ "key": "on top", "value": "x", "times": 1000 }] });
        produce(&mut client, topic, &spec)?;
    }
    make::commit(&mut client, 1, 1, "on top")?;
    let mut before = seen::capture(&mut client)?;
    for how in [StopSignal::Kill, StopSignal::Term] {
        broker.restart(how)?;
        let after = seen::capture(&mut Client::open(places, &broker.bootstrap())?)?;
        // Compaction goes on meanwhile.
        before.retain(|name, _| !name.starts_with(make::COMPACTED_TOPIC));
        compare_snapshots(&before, &after).map_err(|why| format!("after {how:?}: {why}"))?;
    }
    Ok(())
}

/// For the self-check: a difference in anything that was seen is told, and so is a file that is gone.
pub fn self_check(places: &RunContext) -> Result<(), String> {
    for fixture in list_fixtures(places)? {
        let name = format!("{SUITE_NAME}-spoiled-{fixture}");
        let UnpackedFixture { data, snapshot: before, .. } = unpack(places, &fixture, &name)?;
        for (what, value) in &before {
            for other in self_check::mutations(value) {
                let after = Snapshot::from([(what.clone(), other)]);
                let only = Snapshot::from([(what.clone(), value.clone())]);
                if compare_snapshots(&only, &after).is_ok() {
                    return Err(format!("{fixture}: another value of `{what}` passes"));
                }
            }
        }
        empty_last_segment(&data)?;
        let settings = SuiteDir::built_in(places, SUITE_NAME).settings()?;
        let broker = Broker::start(BrokerKind::Ottla, places, &name, &settings)?;
        let mut client = Client::open(places, &broker.bootstrap())?;
        if compare_snapshots(&before, &seen::capture(&mut client)?).is_ok() {
            return Err(format!("{fixture}: a record that is gone is not missed"));
        }
    }
    Ok(())
}

/// Takes the end off a topic's last segment.
fn empty_last_segment(data: &Path) -> Result<(), String> {
    let dir = data.join("of-none-0");
    let entries = std::fs::read_dir(&dir).map_err(|e| format!("{dir:?}: {e}"))?.flatten();
    let mut logs: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    logs.retain(|path| path.extension().is_some_and(|ending| ending == "log"));
    logs.sort();
    let last = logs.pop().ok_or_else(|| format!("{dir:?} has no segment"))?;
    let file = std::fs::File::options().write(true).open(&last).map_err(|e| e.to_string())?;
    file.set_len(0).map_err(|e| format!("{last:?}: {e}"))
}
