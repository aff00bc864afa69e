//! Makes a fixture with the present Ottla: `compat-tests keep-format NAME` once a format is about to change.

use super::seen::{self, PRODUCER_KEY};
use super::{ARCHIVE_SUFFIX, SNAPSHOT_FILE, SUITE_NAME};
use crate::broker::{Broker, BrokerKind, StopSignal, data};
use crate::folder::SuiteDir;
use crate::from_kafka::{idempotent_batch_spec, produce};
use crate::places::RunContext;
use crate::restart::capture_stdout;
use crate::restart::state::{Client, init_producer_id};
use serde_json::{Value, json};
use std::process::Command;
use std::time::{Duration, Instant};

const CODECS: [&str; 5] = ["none", "gzip", "xerial", "lz4", "zstd"];
pub const IDEMPOTENT_TOPIC: &str = "idempotent";
pub const COMPACTED_TOPIC: &str = "compacted";
const TRIMMED_TOPIC: &str = "trimmed";
/// In the middle of a batch.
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
/// The last sequence of the idempotent producer is the one before.
pub const NEXT_SEQUENCE: i64 = 5;
const FIRST_TIMESTAMP_MS: i64 = 1_700_000_000_000;
/// Of the second batch of a topic; each begins a segment.
pub const SECOND_TIMESTAMP_MS: i64 = FIRST_TIMESTAMP_MS + STEP_MS;
const STEP_MS: i64 = 10_000;
/// In the year 2100: what is known of a producer expires by the time of its last batch.
const FAR_FUTURE_MS: i64 = 4_102_444_800_000;
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(30);

/// Makes `NAME-clean` and `NAME-killed`.
pub fn create_fixtures(places: &RunContext, name: &str) -> Result<(), String> {
    for (how, ending) in [(StopSignal::Term, "clean"), (StopSignal::Kill, "killed")] {
        let settings = SuiteDir::built_in(places, SUITE_NAME).settings()?;
        let room = format!("keep-{ending}");
        let mut broker = Broker::start(BrokerKind::Ottla, places, &room, &settings)?;
        let mut client = Client::open(places, &broker.bootstrap())?;
        let producer = populate(&mut client, &broker)?;
        let mut seen = seen::capture(&mut client)?;
        broker.stop(how)?;
        seen.insert(PRODUCER_KEY.into(), json!(producer));
        let text = serde_json::to_string_pretty(&seen).map_err(|e| e.to_string())?;
        std::fs::write(broker.work_dir.join(SNAPSHOT_FILE), text)
            .map_err(|e| format!("{SNAPSHOT_FILE}: {e}"))?;
        let archive =
            places.root_dir.join(SUITE_NAME).join(format!("{name}-{ending}{ARCHIVE_SUFFIX}"));
        let mut tar = Command::new("tar");
        tar.args(["--sparse", "--owner=0", "--group=0", "-czf"]).arg(&archive);
        tar.arg("-C").arg(&broker.work_dir).args(["data", SNAPSHOT_FILE]);
        capture_stdout(tar)?;
        println!("{} is made", archive.display());
    }
    Ok(())
}

/// Makes some of everything; the idempotent producer's id.
fn populate(client: &mut Client, broker: &Broker) -> Result<i64, String> {
    let rolls = ("segment.ms", "1000");
    for codec in CODECS {
        create_topic(client, &format!("of-{codec}"), 2, &[rolls, ("index.interval.bytes", "1")])?;
    }
    create_topic(
        client,
        IDEMPOTENT_TOPIC,
        1,
        &[("message.timestamp.after.max.ms", "9223372036854775807")],
    )?;
    let compacts = [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.001")];
    create_topic(client, COMPACTED_TOPIC, 1, &[rolls, compacts[0], compacts[1]])?;
    create_topic(client, TRIMMED_TOPIC, 1, &[rolls])?;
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
    commit(client, 0, 5, "a later note")?;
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

/// Two records, one with headers, one without a key.
fn batch_spec(codec: &str, round: i64) -> Value {
    let at = FIRST_TIMESTAMP_MS + round * STEP_MS;
    let headers = json!([["first", "1"], ["first", "again"], ["empty", ""], ["none", null]]);
    let long =
        json!({ "key": format!("key {round}"), "value": codec, "times": 50, "headers": headers });
    let records = json!([long, { "value": format!("second of {round}"), "timestamp": at + 1 }]);
    json!({ "codec": codec, "baseTimestamp": at, "records": records })
}

/// With a time that no expiry reaches.
pub fn with_far_future_timestamp(mut spec: Value) -> Value {
    spec["baseTimestamp"] = json!(FAR_FUTURE_MS);
    spec
}

/// The same keys many times, a tombstone among them, and waits until only the last are left.
fn compact(client: &mut Client, broker: &Broker) -> Result<(), String> {
    for round in 0..5 {
        let record = |key: i64| match (key, round) {
            (3, 3) => json!({ "key": "key 3" }),
            _ => json!({ "key": format!("key {key}"), "value": format!("value {round}") }),
        };
        let keys = if round == 4 { 0..1 } else { 0..4 };
        let records: Vec<Value> = keys.map(record).collect();
        let at = FIRST_TIMESTAMP_MS + round * STEP_MS;
        produce(client, COMPACTED_TOPIC, &json!({ "baseTimestamp": at, "records": records }))?;
    }
    wait_for_checkpoint(broker, "cleaner-offset-checkpoint", COMPACTED_TOPIC, || {
        data::list_base_offsets(&broker.data_dir(), COMPACTED_TOPIC, ".log").pop()
    })
}

/// Waits until a checkpoint has this offset of a topic.
fn wait_for_checkpoint(
    broker: &Broker,
    file: &str,
    topic: &str,
    wanted: impl Fn() -> Option<i64>,
) -> Result<(), String> {
    let deadline = Instant::now() + CHECKPOINT_TIMEOUT;
    loop {
        let (at, wanted) = (data::read_checkpoint(&broker.data_dir(), file, topic), wanted());
        if at.is_some() && at == wanted {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(format!("{file} has {at:?} of {topic}, not {wanted:?}"));
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn create_topic(
    client: &mut Client,
    name: &str,
    partitions: i32,
    configs: &[(&str, &str)],
) -> Result<(), String> {
    let configs: Vec<Value> =
        configs.iter().map(|(name, value)| json!({ "name": name, "value": value })).collect();
    let topic = json!({ "name": name, "numPartitions": partitions, "replicationFactor": 1, "configs": configs });
    let answer =
        client.call("CreateTopics", 5, json!({ "topics": [topic], "timeoutMs": 10000 }))?;
    if answer["topics"][0]["errorCode"] == 0 { Ok(()) } else { Err(format!("{answer}")) }
}

pub fn commit(client: &mut Client, partition: i32, offset: i64, note: &str) -> Result<(), String> {
    // Makes the topic of the offsets, where there is none yet.
    let asked = json!({ "key": GROUP, "keyType": 0 });
    client.call_until("FindCoordinator", 3, asked, |answer| answer["errorCode"] == 0)?;
    let row = json!({
        "partitionIndex": partition, "committedOffset": offset, "committedMetadata": note
    });
    let topics = json!([{ "name": COMMITTED_TOPIC, "partitions": [row] }]);
    let taken = |answer: &Value| answer["topics"][0]["partitions"][0]["errorCode"] == 0;
    client.call_until("OffsetCommit", 8, json!({ "groupId": GROUP, "topics": topics }), taken)?;
    Ok(())
}
