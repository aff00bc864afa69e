//! Creates fixtures with the current Ottla. Run `compat-tests/run keep-format NAME` before changing
//! an on-disk format.

use super::backup::{self, Access, RESTORED_SUFFIX};
use super::snapshot::PRODUCER_KEY;
use super::tiering::{self, BUCKET_DIR};
use super::{ARCHIVE_SUFFIX, FIRST_NODE_DIR, FOLDER, SNAPSHOT_FILE, security, settings_for};
use crate::broker::{Broker, BrokerKind, StopSignal, data_dir};
use crate::context::RunContext;
use crate::suites::from_kafka::{idempotent_batch_spec, produce};
use crate::support::client::{Client, init_producer_id};
use crate::support::commands::capture_stdout;
use serde_json::{Value, json};
use std::process::Command;
use std::time::{Duration, Instant};

const CODECS: [&str; 5] = ["none", "gzip", "xerial", "lz4", "zstd"];
pub const IDEMPOTENT_TOPIC: &str = "idempotent";
pub const COMPACTED_TOPIC: &str = "compacted";
const TRIMMED_TOPIC: &str = "trimmed";
/// This offset lies in the middle of a batch.
const TRIMMED_START_OFFSET: i64 = 5;
const CONFIGURED_TOPIC: &str = "configured";
pub const TOPICS: [&str; 9] = [
    "of-none",
    "of-gzip",
    "of-xerial",
    "of-lz4",
    "of-zstd",
    IDEMPOTENT_TOPIC,
    COMPACTED_TOPIC,
    TRIMMED_TOPIC,
    CONFIGURED_TOPIC,
];
pub const DELETED_TOPIC: &str = "deleted";
pub const GROUP: &str = "readers";
pub const COMMITTED_TOPIC: &str = "of-none";
/// The first sequence number that the fixture's idempotent producer has not used.
pub const NEXT_SEQUENCE: i64 = 5;
const FIRST_TIMESTAMP_MS: i64 = 1_700_000_000_000;
/// The timestamp of a topic's second round of batches. Each round starts a new segment.
pub const SECOND_TIMESTAMP_MS: i64 = FIRST_TIMESTAMP_MS + STEP_MS;
const STEP_MS: i64 = 10_000;
/// The year 2100. Producer state expires by the timestamp of the last batch, and a fixture's must
/// not.
const FAR_FUTURE_MS: i64 = 4_102_444_800_000;
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(30);

/// Creates the archives `NAME-clean`, `NAME-killed` and `NAME-restored`, of a single node or of three.
pub fn create_fixtures(context: &RunContext, name: &str, is_cluster: bool) -> Result<(), String> {
    for suffix in ["clean", "killed", RESTORED_SUFFIX] {
        let signal = if suffix == "clean" { StopSignal::Term } else { StopSignal::Kill };
        let broker_name = format!("keep-{suffix}");
        let bucket = context.scratch_dir(&format!("{broker_name}-ottla/{BUCKET_DIR}"))?;
        let settings = settings_for(context, &bucket.with_file_name("data"), true)?;
        let mut broker = Broker::start(BrokerKind::Ottla, context, &broker_name, &settings)?;
        let mut client = Client::open(context, &broker.bootstrap())?;
        // An opened bucket does not show these, but has them once it has the topics.
        security::populate(&mut client)?;
        populate(&mut client, &broker)?;
        super::groups::populate(&mut client)?;
        tiering::populate(&mut client)?;
        // A restore would forget the mirrors' producers.
        if suffix == RESTORED_SUFFIX {
            let before = backup::stop_after_uploads(context, &mut broker, signal)?;
            let access = Access::Restore { generation: 1 };
            broker = backup::check(context, &broker_name, &broker.data_dir(), &before, access)?;
        } else {
            super::mirrors::populate(context, &broker, &broker_name)?;
        }
        let producer = produce_idempotently(&mut Client::open(context, &broker.bootstrap())?)?;
        if is_cluster {
            broker = grow_into_cluster(context, broker, &broker_name)?;
        }
        let mut snapshot = backup::stop_after_uploads(context, &mut broker, signal)?;
        snapshot.insert(PRODUCER_KEY.into(), json!(producer));
        let text = serde_json::to_string_pretty(&snapshot).map_err(|e| e.to_string())?;
        std::fs::write(broker.work_dir.join(SNAPSHOT_FILE), text)
            .map_err(|e| format!("{SNAPSHOT_FILE}: {e}"))?;
        let archive =
            context.root_dir.join(FOLDER).join(format!("{name}-{suffix}{ARCHIVE_SUFFIX}"));
        let mut tar = Command::new("tar");
        tar.args(["--sparse", "--owner=0", "--group=0", "-czf"]).arg(&archive);
        tar.arg("-C").arg(&broker.work_dir).args(["data", BUCKET_DIR, SNAPSHOT_FILE]);
        capture_stdout(tar)?;
        println!("created {}", archive.display());
    }
    Ok(())
}

/// Makes `single` the first node of a local cluster, so that one connection reaches all records.
fn grow_into_cluster(
    context: &RunContext,
    mut single: Broker,
    name: &str,
) -> Result<Broker, String> {
    single.stop(StopSignal::Term)?;
    let data = single.data_dir();
    let aside = single.work_dir.join(FIRST_NODE_DIR);
    std::fs::rename(&data, &aside)
        .and_then(|()| std::fs::create_dir(&data))
        .and_then(|()| std::fs::rename(&aside, data.join(FIRST_NODE_DIR)))
        .map_err(|e| format!("{data:?}: {e}"))?;
    Broker::start(BrokerKind::Ottla, context, name, &settings_for(context, &data, true)?)
}

/// Creates topics, configs, records and commits.
fn populate(client: &mut Client, broker: &Broker) -> Result<(), String> {
    let fast_roll = ("segment.ms", "1000");
    for codec in CODECS {
        create_topic(
            client,
            &format!("of-{codec}"),
            2,
            &[fast_roll, ("index.interval.bytes", "1")],
        )?;
    }
    create_topic(
        client,
        IDEMPOTENT_TOPIC,
        1,
        &[("message.timestamp.after.max.ms", "9223372036854775807")],
    )?;
    let compaction = [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.001")];
    create_topic(client, COMPACTED_TOPIC, 1, &[fast_roll, compaction[0], compaction[1]])?;
    create_topic(client, TRIMMED_TOPIC, 1, &[fast_roll])?;
    let configs = [("retention.bytes", "123456789"), ("compression.type", "zstd")];
    create_topic(client, CONFIGURED_TOPIC, 3, &configs)?;
    create_topic(client, DELETED_TOPIC, 1, &[])?;
    client.call("DeleteTopics", 5, json!({ "topicNames": [DELETED_TOPIC], "timeoutMs": 10000 }))?;
    let config = json!({ "name": "message.max.bytes", "configOperation": 0, "value": "2000000" });
    let resource = json!({ "resourceType": 4, "resourceName": "", "configs": [config] });
    client.call("IncrementalAlterConfigs", 1, json!({ "resources": [resource] }))?;
    for topic in
        TOPICS.iter().filter(|topic| **topic != IDEMPOTENT_TOPIC && **topic != COMPACTED_TOPIC)
    {
        let codec = topic.strip_prefix("of-").unwrap_or("none");
        for round in 0..3 {
            for _ in 0..2 {
                produce(client, topic, &batch_spec(codec, round))?;
            }
        }
    }
    compact(client, broker)?;
    let trimmed = json!({ "partitionIndex": 0, "offset": TRIMMED_START_OFFSET });
    let topics = json!([{ "name": TRIMMED_TOPIC, "partitions": [trimmed] }]);
    client.call("DeleteRecords", 2, json!({ "topics": topics, "timeoutMs": 10000 }))?;
    wait_for_checkpoint(broker, "log-start-offset-checkpoint", TRIMMED_TOPIC, || {
        Some(TRIMMED_START_OFFSET)
    })?;
    commit(client, 0, 4, "note")?;
    commit(client, 0, 5, "a later note")
}

/// Returns the producer's id.
fn produce_idempotently(client: &mut Client) -> Result<i64, String> {
    let id = init_producer_id(client)?;
    for sequence in 0..NEXT_SEQUENCE {
        produce(
            client,
            IDEMPOTENT_TOPIC,
            &with_far_future_timestamp(idempotent_batch_spec(id, sequence)),
        )?;
    }
    Ok(id)
}

/// Describes a batch of two records: one with headers and one without a key.
pub fn batch_spec(codec: &str, round: i64) -> Value {
    let timestamp = FIRST_TIMESTAMP_MS + round * STEP_MS;
    let headers = json!([["first", "1"], ["first", "again"], ["empty", ""], ["none", null]]);
    let long =
        json!({ "key": format!("key {round}"), "value": codec, "times": 50, "headers": headers });
    let records =
        json!([long, { "value": format!("second of {round}"), "timestamp": timestamp + 1 }]);
    json!({ "codec": codec, "baseTimestamp": timestamp, "records": records })
}

pub fn with_far_future_timestamp(mut spec: Value) -> Value {
    spec["baseTimestamp"] = json!(FAR_FUTURE_MS);
    spec
}

/// Writes the same keys repeatedly, including a tombstone, and waits for compaction.
fn compact(client: &mut Client, broker: &Broker) -> Result<(), String> {
    for round in 0..5 {
        let record = |key: i64| match (key, round) {
            (3, 3) => json!({ "key": "key 3" }),
            _ => json!({ "key": format!("key {key}"), "value": format!("value {round}") }),
        };
        let keys = if round == 4 { 0..1 } else { 0..4 };
        let records: Vec<Value> = keys.map(record).collect();
        let timestamp = FIRST_TIMESTAMP_MS + round * STEP_MS;
        produce(
            client,
            COMPACTED_TOPIC,
            &json!({ "baseTimestamp": timestamp, "records": records }),
        )?;
    }
    wait_for_checkpoint(broker, "cleaner-offset-checkpoint", COMPACTED_TOPIC, || {
        data_dir::list_base_offsets(&broker.data_dir(), COMPACTED_TOPIC, ".log").pop()
    })
}

/// Waits until the checkpoint `file` has the expected offset for `topic`.
fn wait_for_checkpoint(
    broker: &Broker,
    file: &str,
    topic: &str,
    expected: impl Fn() -> Option<i64>,
) -> Result<(), String> {
    let deadline = Instant::now() + CHECKPOINT_TIMEOUT;
    loop {
        let actual = data_dir::read_checkpoint(&broker.data_dir(), file, topic);
        let expected = expected();
        if actual.is_some() && actual == expected {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(format!("{file} has {actual:?} for {topic}, expected {expected:?}"));
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

pub fn create_topic(
    client: &mut Client,
    name: &str,
    partitions: i32,
    configs: &[(&str, &str)],
) -> Result<(), String> {
    let configs: Vec<Value> =
        configs.iter().map(|(name, value)| json!({ "name": name, "value": value })).collect();
    let topic = json!({
        "name": name, "numPartitions": partitions, "replicationFactor": 1, "configs": configs
    });
    let response =
        client.call("CreateTopics", 5, json!({ "topics": [topic], "timeoutMs": 10000 }))?;
    if response["topics"][0]["errorCode"] == 0 { Ok(()) } else { Err(format!("{response}")) }
}

pub fn commit(
    client: &mut Client,
    partition: i32,
    offset: i64,
    metadata: &str,
) -> Result<(), String> {
    // FindCoordinator creates the offsets topic if necessary.
    let request = json!({ "key": GROUP, "keyType": 0 });
    client.call_until("FindCoordinator", 3, request, |response| response["errorCode"] == 0)?;
    let row = json!({
        "partitionIndex": partition, "committedOffset": offset, "committedMetadata": metadata
    });
    let topics = json!([{ "name": COMMITTED_TOPIC, "partitions": [row] }]);
    let is_accepted = |response: &Value| response["topics"][0]["partitions"][0]["errorCode"] == 0;
    client.call_until(
        "OffsetCommit",
        8,
        json!({ "groupId": GROUP, "topics": topics }),
        is_accepted,
    )?;
    Ok(())
}
