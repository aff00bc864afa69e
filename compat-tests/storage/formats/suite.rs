//! The `formats` suite: opens data directories written by earlier Ottla versions
//! (`*.tar.gz`). Topics, configs, records, offsets, producers and commits must be
//! unchanged, and Kafka's log dumper must accept the files after further writes.
//!
//! `create` builds a fixture and `snapshot` captures what a client sees of it. A fixture is the
//! directory of a single node, or of a local cluster whose first node has all partitions.

mod backup;
mod create;
mod groups;
mod mirrors;
mod security;
mod snapshot;
mod tiering;

use crate::broker::settings::Settings;
use crate::broker::{Broker, BrokerKind, StopSignal, ports};
use crate::context::RunContext;
use crate::suites::from_kafka::{
    compare_snapshots, idempotent_batch_spec, produce, produce_request,
};
use crate::support::client::{Client, init_producer_id};
use crate::support::commands::capture_stdout;
use crate::support::kafka_tools;
use crate::support::mutations::mutations;
use crate::verdict::TestResult;
use backup::Access;
pub use create::create_fixtures;
use serde_json::json;
use snapshot::Snapshot;
use std::path::{Path, PathBuf};
use std::process::Command;

const FOLDER: &str = "storage/formats";
const ARCHIVE_SUFFIX: &str = ".tar.gz";
/// Stored in each archive next to `data`. Holds the snapshot taken when the fixture was created.
const SNAPSHOT_FILE: &str = "seen.json";
const CLUSTER_NODES: u16 = 3;
const FIRST_NODE_DIR: &str = "node-1";
const OUT_OF_ORDER: &str = "\"errorCode\":45";

pub fn run(context: &RunContext) -> Result<Vec<TestResult>, String> {
    let mut tests = Vec::new();
    for fixture in list_fixtures(context)? {
        tests.extend(check_fixture(context, &fixture)?);
        tests.extend(check_bucket(context, &fixture)?);
    }
    Ok(tests)
}

fn list_fixtures(context: &RunContext) -> Result<Vec<String>, String> {
    let dir = context.root_dir.join(FOLDER);
    let entries = std::fs::read_dir(&dir).map_err(|e| format!("{dir:?}: {e}"))?.flatten();
    let name =
        |path: PathBuf| Some(path.file_name()?.to_str()?.strip_suffix(ARCHIVE_SUFFIX)?.to_string());
    let mut names: Vec<String> = entries.filter_map(|entry| name(entry.path())).collect();
    names.sort();
    if names.is_empty() { Err(format!("{dir:?} has no *{ARCHIVE_SUFFIX}")) } else { Ok(names) }
}

/// The settings that open the directory `data`.
fn settings_for(context: &RunContext, data: &Path, has_acls: bool) -> Result<Settings, String> {
    let mut settings = Settings::from_dir(&context.root_dir.join(FOLDER))?;
    if has_acls {
        security::enable_authorizer(&mut settings);
    }
    let bucket = data.with_file_name(tiering::BUCKET_DIR);
    if bucket.exists() {
        let url = format!("file://{}", bucket.display());
        settings.properties.insert("ottla.remote.url".into(), url);
        settings.add_file(&context.root_dir.join(FOLDER).join("bucket.properties"))?;
    }
    if data.join(FIRST_NODE_DIR).exists() {
        let listener = format!("PLAINTEXT://127.0.0.1:{}", ports::find_consecutive(CLUSTER_NODES)?);
        settings.properties.remove("node.id");
        settings.properties.insert("ottla.brokers".into(), CLUSTER_NODES.to_string());
        settings.properties.insert("listeners".into(), listener);
    }
    Ok(settings)
}

/// A fixture extracted into the working directory of the broker that will open it.
struct UnpackedFixture {
    data: PathBuf,
    snapshot: Snapshot,
    /// The id of the idempotent producer.
    producer: i64,
}

fn unpack(context: &RunContext, fixture: &str, name: &str) -> Result<UnpackedFixture, String> {
    let work_dir = context.scratch_dir(&format!("{name}-ottla"))?;
    let archive = context.root_dir.join(FOLDER).join(format!("{fixture}{ARCHIVE_SUFFIX}"));
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(archive).arg("-C").arg(&work_dir);
    capture_stdout(tar)?;
    let text = std::fs::read_to_string(work_dir.join(SNAPSHOT_FILE))
        .map_err(|e| format!("{SNAPSHOT_FILE}: {e}"))?;
    let mut snapshot: Snapshot =
        serde_json::from_str(&text).map_err(|e| format!("{fixture}, {SNAPSHOT_FILE}: {e}"))?;
    let producer = snapshot.remove(snapshot::PRODUCER_KEY).and_then(|id| id.as_i64());
    let producer = producer.ok_or_else(|| format!("{fixture}, {SNAPSHOT_FILE}: no producer"))?;
    Ok(UnpackedFixture { data: work_dir.join("data"), snapshot, producer })
}

fn check_fixture(context: &RunContext, fixture: &str) -> Result<Vec<TestResult>, String> {
    let name = format!("formats-{fixture}");
    let UnpackedFixture { data, snapshot: mut before, producer } = unpack(context, fixture, &name)?;
    // Before format 16, a cluster stored the 1 that nobody had set. It now gets the default.
    if data.join(FIRST_NODE_DIR).exists()
        && let Some(configs) = before.get_mut(snapshot::BROKER_CONFIGS_KEY)
    {
        configs["min.insync.replicas"] = json!("2");
    }
    let settings = settings_for(context, &data, before.contains_key(security::ACLS_KEY))?;
    let mut broker = Broker::start(BrokerKind::Ottla, context, &name, &settings)?;
    let mut client = Client::open(context, &broker.bootstrap())?;
    let test = |label: &str, outcome| TestResult::new(format!("{fixture}: {label}"), outcome);
    let mut tests = vec![
        test("all is as it was", compare_snapshots(&before, &snapshot::capture(&mut client)?)),
        test("its producer goes on", check_producer_resumes(&mut client, producer)),
        test("a new producer id is new", check_new_producer_id(&mut client, producer)),
        test(
            "new records go on behind, kill -9 or not",
            check_new_writes_survive(context, &mut broker),
        ),
    ];
    tests.push(test("it stops well", broker.stop(StopSignal::Term).map(drop)));
    for result in kafka_tools::check_dump_log(context, &broker) {
        tests.push(TestResult { name: format!("{fixture}: {}", result.name), ..result });
    }
    Ok(tests)
}

fn check_bucket(context: &RunContext, fixture: &str) -> Result<Vec<TestResult>, String> {
    let name = format!("formats-bucket-{fixture}");
    let UnpackedFixture { data, snapshot, .. } = unpack(context, fixture, &name)?;
    if !backup::exists(&data) {
        return Ok(Vec::new());
    }
    let test = |label: &str, access| {
        let outcome = backup::check(context, &name, &data, &snapshot, access).map(drop);
        TestResult::new(format!("{fixture}: its bucket is {label}"), outcome)
    };
    let generation = if fixture.ends_with(backup::RESTORED_SUFFIX) { 2 } else { 1 };
    Ok(vec![test("opened", Access::Open), test("restored", Access::Restore { generation })])
}

/// Checks that a retry of the last batch is deduplicated, the next sequence is accepted, and a
/// sequence gap is rejected.
fn check_producer_resumes(client: &mut Client, id: i64) -> Result<(), String> {
    for sequence in [create::NEXT_SEQUENCE - 1, create::NEXT_SEQUENCE] {
        let offset = produce(
            client,
            create::IDEMPOTENT_TOPIC,
            &create::with_far_future_timestamp(idempotent_batch_spec(id, sequence)),
        )?;
        if offset != sequence {
            return Err(format!("sequence {sequence} was assigned offset {offset}"));
        }
    }
    let gap =
        create::with_far_future_timestamp(idempotent_batch_spec(id, create::NEXT_SEQUENCE + 5));
    let request = produce_request(create::IDEMPOTENT_TOPIC, &gap)?;
    let response = client.call("Produce", 9, request)?.to_string();
    if response.contains(OUT_OF_ORDER) { Ok(()) } else { Err(format!("after a gap: {response}")) }
}

fn check_new_producer_id(client: &mut Client, old: i64) -> Result<(), String> {
    let new = init_producer_id(client)?;
    if new > old { Ok(()) } else { Err(format!("producer id {new} after {old}")) }
}

/// Appends to every topic and commits an offset, then checks both after SIGKILL and after SIGTERM.
fn check_new_writes_survive(context: &RunContext, broker: &mut Broker) -> Result<(), String> {
    let mut client = Client::open(context, &broker.bootstrap())?;
    for topic in create::TOPICS {
        let spec = json!({ "records": [{ "key": "on top", "value": "x", "times": 1000 }] });
        produce(&mut client, topic, &spec)?;
    }
    create::commit(&mut client, 1, 1, "on top")?;
    let mut before = snapshot::capture(&mut client)?;
    for signal in [StopSignal::Kill, StopSignal::Term] {
        broker.restart(signal)?;
        let after = snapshot::capture(&mut Client::open(context, &broker.bootstrap())?)?;
        // Ignore the compacted topic, which the cleaner may still be changing.
        before.retain(|name, _| !name.starts_with(create::COMPACTED_TOPIC));
        compare_snapshots(&before, &after)
            .map_err(|reason| format!("after {signal:?}: {reason}"))?;
    }
    Ok(())
}

/// Verifies that a change to any snapshot value is detected, and that lost records are too.
pub fn self_check(context: &RunContext) -> Result<(), String> {
    for fixture in list_fixtures(context)? {
        let name = format!("formats-spoiled-{fixture}");
        let UnpackedFixture { data, snapshot: before, .. } = unpack(context, &fixture, &name)?;
        for (label, value) in &before {
            for other in mutations(value) {
                let after = Snapshot::from([(label.clone(), other)]);
                let original = Snapshot::from([(label.clone(), value.clone())]);
                if compare_snapshots(&original, &after).is_ok() {
                    return Err(format!("{fixture}: a change to `{label}` was not detected"));
                }
            }
        }
        // A backup would bring the lost records back.
        if backup::exists(&data) {
            continue;
        }
        let first_node = data.join(FIRST_NODE_DIR);
        empty_last_segment(if first_node.exists() { &first_node } else { &data })?;
        let settings = settings_for(context, &data, before.contains_key(security::ACLS_KEY))?;
        let broker = Broker::start(BrokerKind::Ottla, context, &name, &settings)?;
        let mut client = Client::open(context, &broker.bootstrap())?;
        if compare_snapshots(&before, &snapshot::capture(&mut client)?).is_ok() {
            return Err(format!("{fixture}: lost records were not detected"));
        }
    }
    check_wrong_index_is_reported(context)
}

fn check_wrong_index_is_reported(context: &RunContext) -> Result<(), String> {
    let fixtures = list_fixtures(context)?;
    let data = unpack(context, &fixtures[0], "formats-wrong-index")?.data;
    let index = data.join("of-none-0/00000000000000000000.index");
    let [offset, position] = [1_000_000_u32, 0].map(u32::to_be_bytes);
    std::fs::write(&index, [offset, position].concat()).map_err(|e| format!("{index:?}: {e}"))?;
    match kafka_tools::dump_log(context, &[index]) {
        Err(complaint) if complaint.contains("Index offset: 1000000") => Ok(()),
        other => Err(format!("a wrong index was not detected: {other:?}")),
    }
}

fn empty_last_segment(data: &Path) -> Result<(), String> {
    let dir = data.join("of-none-0");
    let entries = std::fs::read_dir(&dir).map_err(|e| format!("{dir:?}: {e}"))?.flatten();
    let mut logs: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    logs.retain(|path| path.extension().is_some_and(|suffix| suffix == "log"));
    logs.sort();
    let last = logs.pop().ok_or_else(|| format!("{dir:?} has no segment"))?;
    let file = std::fs::File::options().write(true).open(&last).map_err(|e| e.to_string())?;
    file.set_len(0).map_err(|e| format!("{last:?}: {e}"))
}
