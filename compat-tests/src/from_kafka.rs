//! A data directory that a real Kafka has written, opened in place: the same topics, records, offsets,
//! producers and commits; then Kafka's tools on what the broker wrote on top.

use crate::broker::{Broker, BrokerKind, StopSignal};
use crate::folder::SuiteDir;
use crate::places::RunContext;
use crate::restart::state::{Client, create_topic, init_producer_id};
use crate::restart::tools;
use crate::verdict::TestResult;
use crate::wire::batch;
use crate::wire::codec::to_hex;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

const CODECS: [&str; 5] = ["none", "gzip", "xerial", "lz4", "zstd"];
/// One of each protocol.
const GROUPS: [&str; 2] = ["readers", "members"];
const TRANSACTIONAL: &str = "payments";
/// Three batches of this many bytes need more than one segment of the smallest size.
const LARGE_VALUE_BYTES: usize = 700_000;

pub fn run(
    places: &RunContext,
    folder: &SuiteDir,
    kind: BrokerKind,
) -> Result<Vec<TestResult>, String> {
    let settings = folder.settings()?;
    let mut broker = Broker::start(BrokerKind::Kafka, places, "from-kafka", &settings)?;
    let mut client = Client::open(places, &broker.bootstrap())?;
    let producer = populate(places, &broker, &mut client)?;
    let before = capture_snapshot(&mut client)?;
    broker.stop(StopSignal::Term)?;
    let kept = broker.data_dir().join("__cluster_metadata-0");
    let metadata = read_dir_contents(&kept)?;
    broker.start_as(kind, &settings)?;
    let mut client = Client::open(places, &broker.bootstrap())?;
    let mut tests = vec![TestResult::from_result(
        "all is as Kafka left it",
        compare_snapshots(&before, &capture_snapshot(&mut client)?),
    )];
    tests.push(TestResult::from_result(
        "a retried batch has its first offset",
        check_retry_is_deduplicated(&mut client, producer),
    ));
    tests.push(TestResult::from_result(
        "a new producer id is new",
        check_new_producer_id(&mut client, producer),
    ));
    tests.push(TestResult::from_result(
        "new records go on behind",
        check_new_writes_survive(places, &mut broker),
    ));
    let left = match kind {
        BrokerKind::Ottla if read_dir_contents(&kept)? != metadata => {
            Err("it was changed".to_string())
        }
        _ => Ok(()),
    };
    tests.push(TestResult::from_result("the metadata log of Kafka is left alone", left));
    broker.stop(StopSignal::Term)?;
    tests.extend(tools::check_dump_log(places, &broker));
    Ok(tests)
}

fn topics() -> Vec<String> {
    let codecs = CODECS.iter().map(|codec| format!("of-{codec}"));
    codecs.chain(["segments", "idempotent", TRANSACTIONAL].map(str::to_string)).collect()
}

/// Makes the topics, their records and a commit; the idempotent producer's id.
fn populate(places: &RunContext, broker: &Broker, client: &mut Client) -> Result<i64, String> {
    for topic in topics() {
        create_topic(places, &broker.bootstrap(), &topic, 2)?;
    }
    let config = json!({ "name": "segment.bytes", "configOperation": 0, "value": "1048576" });
    let resource = json!({ "resourceType": 2, "resourceName": "segments", "configs": [config] });
    client.call("IncrementalAlterConfigs", 1, json!({ "resources": [resource] }))?;
    for codec in CODECS {
        let records = json!([{ "key": "k", "value": codec, "times": 100 }, { "value": "second" }]);
        produce(client, &format!("of-{codec}"), &json!({ "codec": codec, "records": records }))?;
    }
    for _ in 0..3 {
        let records = json!([{ "value": "x", "times": LARGE_VALUE_BYTES }]);
        produce(client, "segments", &json!({ "records": records }))?;
    }
    let id = init_producer_id(client)?;
    for sequence in 0..3 {
        produce(client, "idempotent", &idempotent_batch_spec(id, sequence))?;
    }
    commit_offsets(client)?;
    write_in_transaction(client)?;
    for remove in [false, true] {
        let quota = json!({ "key": "producer_byte_rate", "value": 1e9, "remove": remove });
        let entity = json!([{ "entityType": "client-id", "entityName": "somebody" }]);
        let entries = json!([{ "entity": entity, "ops": [quota] }]);
        client.call("AlterClientQuotas", 1, json!({ "entries": entries }))?;
    }
    Ok(id)
}

/// As a client without a group, and as a member by the consumer protocol, which stays.
fn commit_offsets(client: &mut Client) -> Result<(), String> {
    let committed =
        json!({ "partitionIndex": 0, "committedOffset": 1, "committedMetadata": "note" });
    let topics = json!([{ "name": "of-none", "partitions": [committed] }]);
    // Makes the topic of the offsets.
    let asked = json!({ "key": GROUPS[0], "keyType": 0 });
    client.call_until("FindCoordinator", 3, asked, |answer| answer["errorCode"] == 0)?;
    let taken = |answer: &Value| answer["topics"][0]["partitions"][0]["errorCode"] == 0;
    client.call_until(
        "OffsetCommit",
        8,
        json!({ "groupId": GROUPS[0], "topics": topics }),
        taken,
    )?;
    let member = json!({
        "groupId": GROUPS[1], "memberId": "a member", "memberEpoch": 0, "rebalanceTimeoutMs": 60000,
        "subscribedTopicNames": ["of-none"], "topicPartitions": []
    });
    let joined = |answer: &Value| answer["errorCode"] == 0;
    let epoch =
        client.call_until("ConsumerGroupHeartbeat", 1, member, joined)?["memberEpoch"].clone();
    let asked = json!({
        "groupId": GROUPS[1], "memberId": "a member", "generationIdOrMemberEpoch": epoch, "topics": topics
    });
    client.call_until("OffsetCommit", 9, asked, taken).map(|_| ())
}

/// A committed transaction of one record.
fn write_in_transaction(client: &mut Client) -> Result<(), String> {
    let fine = |answer: &Value| answer["errorCode"] == 0;
    let asked = json!({ "key": TRANSACTIONAL, "keyType": 1 });
    client.call_until("FindCoordinator", 3, asked, fine)?;
    let asked = json!({
        "transactionalId": TRANSACTIONAL, "transactionTimeoutMs": 60000, "producerId": -1, "producerEpoch": -1
    });
    let producer = client.call_until("InitProducerId", 4, asked, fine)?;
    let (id, epoch) = (&producer["producerId"], &producer["producerEpoch"]);
    let asked = json!({
        "v3AndBelowTransactionalId": TRANSACTIONAL, "v3AndBelowProducerId": id, "v3AndBelowProducerEpoch": epoch,
        "v3AndBelowTopics": [{ "name": TRANSACTIONAL, "partitions": [0] }]
    });
    let added = |answer: &Value| {
        let row = &answer["resultsByTopicV3AndBelow"][0]["resultsByPartition"][0];
        row["partitionErrorCode"] == 0
    };
    client.call_until("AddPartitionsToTxn", 3, asked, added)?;
    let mut asked = produce_request(
        TRANSACTIONAL,
        &json!({
            "transactional": true, "producerId": id, "producerEpoch": epoch, "baseSequence": 0,
            "records": [{ "value": "paid" }]
        }),
    )?;
    asked["transactionalId"] = json!(TRANSACTIONAL);
    client
        .call_until("Produce", 9, asked, |answer| partition_response(answer)["errorCode"] == 0)?;
    let asked = json!({
        "transactionalId": TRANSACTIONAL, "producerId": id, "producerEpoch": epoch, "committed": true
    });
    client.call_until("EndTxn", 3, asked, fine)?;
    // The marker comes a little later.
    let partition = json!({ "partitionIndex": 0, "timestamp": -1 });
    let topics = json!([{ "name": TRANSACTIONAL, "partitions": [partition] }]);
    let asked = json!({ "replicaId": -1, "isolationLevel": 1, "topics": topics });
    let ended = |answer: &Value| answer["topics"][0]["partitions"][0]["offset"] == 2;
    client.call_until("ListOffsets", 6, asked, ended).map(|_| ())
}

pub fn idempotent_batch_spec(id: i64, sequence: i64) -> Value {
    let records = json!([{ "value": format!("of sequence {sequence}") }]);
    json!({ "producerId": id, "producerEpoch": 0, "baseSequence": sequence, "records": records })
}

/// Produces to partition 0; the base offset.
pub fn produce(client: &mut Client, topic: &str, spec: &Value) -> Result<i64, String> {
    let asked = produce_request(topic, spec)?;
    let answer = client
        .call_until("Produce", 9, asked, |answer| partition_response(answer)["errorCode"] == 0)?;
    partition_response(&answer)["baseOffset"].as_i64().ok_or_else(|| "no base offset".into())
}

/// One batch for partition 0, of now unless it has a time: retention and the expiry of producers go by it.
pub fn produce_request(topic: &str, spec: &Value) -> Result<Value, String> {
    let mut spec = spec.clone();
    if spec["baseTimestamp"].is_null() {
        spec["baseTimestamp"] = json!(now_ms()?);
    }
    let records = to_hex(&batch::build(&spec)?);
    let partition = json!({ "index": 0, "records": records });
    let topic = json!({ "name": topic, "partitionData": [partition] });
    Ok(json!({ "acks": -1, "timeoutMs": 10000, "topicData": [topic] }))
}

fn now_ms() -> Result<u64, String> {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).map_err(|e| e.to_string())?;
    Ok(since.as_millis() as u64)
}

fn partition_response(answer: &Value) -> &Value {
    &answer["responses"][0]["partitionResponses"][0]
}

/// What a client sees of all that was made.
fn capture_snapshot(client: &mut Client) -> Result<BTreeMap<String, Value>, String> {
    let mut seen = BTreeMap::new();
    for topic in topics() {
        let asked = json!({ "topics": [{ "name": topic }], "allowAutoTopicCreation": false });
        let led = |answer: &Value| {
            let partitions = answer["topics"][0]["partitions"].as_array();
            partitions.is_some_and(|all| all.len() == 2 && all.iter().all(|p| p["leaderId"] == 1))
        };
        let metadata = client.call_until("Metadata", 12, asked, led)?;
        seen.insert(format!("id of {topic}"), metadata["topics"][0]["topicId"].clone());
        for (name, timestamp) in [("start", -2), ("end", -1), ("by time", 1_700_000_000_000_i64)] {
            let partition = json!({ "partitionIndex": 0, "timestamp": timestamp });
            let topics = json!([{ "name": topic, "partitions": [partition] }]);
            let asked = json!({ "replicaId": -1, "topics": topics });
            let there = |answer: &Value| answer["topics"][0]["partitions"][0]["errorCode"] == 0;
            let found = client.call_until("ListOffsets", 6, asked, there)?;
            let offset = &found["topics"][0]["partitions"][0]["offset"];
            seen.insert(format!("{name} of {topic}"), offset.clone());
        }
        for offset in 0..3 {
            let found = fetch(client, &topic, offset)?;
            seen.insert(format!("{topic} from {offset}"), found);
        }
    }
    let asked = json!({ "resources": [{ "resourceType": 2, "resourceName": "segments", "configurationKeys": ["segment.bytes"] }] });
    let configs = client.call("DescribeConfigs", 4, asked)?;
    seen.insert("configs".into(), configs["results"][0]["configs"][0]["value"].clone());
    for group in GROUPS {
        let topics = json!([{ "name": "of-none", "partitionIndexes": [0, 1] }]);
        let asked = json!({ "groupId": group, "topics": topics });
        let loaded = |answer: &Value| answer["errorCode"] == 0;
        let committed = client.call_until("OffsetFetch", 7, asked, loaded)?;
        seen.insert(format!("commits of {group}"), committed["topics"].clone());
    }
    Ok(seen)
}

fn fetch(client: &mut Client, topic: &str, offset: i64) -> Result<Value, String> {
    let partition =
        json!({ "partition": 0, "fetchOffset": offset, "partitionMaxBytes": 1_000_000 });
    let topics = json!([{ "topic": topic, "partitions": [partition] }]);
    let asked =
        json!({ "replicaId": -1, "maxWaitMs": 10, "maxBytes": 10_000_000, "topics": topics });
    let answer = client.call("Fetch", 11, asked)?;
    let row = &answer["responses"][0]["partitions"][0];
    Ok(json!([row["errorCode"], row["highWatermark"], row["records"]]))
}

/// # Errors
/// The first difference.
pub fn compare_snapshots(
    before: &BTreeMap<String, Value>,
    after: &BTreeMap<String, Value>,
) -> Result<(), String> {
    let differs = before.iter().find(|(name, value)| after.get(*name) != Some(value));
    differs.map_or(Ok(()), |(name, value)| {
        let brief = |value: Option<&Value>| -> String {
            value.map(Value::to_string).unwrap_or_default().chars().take(300).collect()
        };
        Err(format!("{name}: before {}, now {}", brief(Some(value)), brief(after.get(name))))
    })
}

fn check_retry_is_deduplicated(client: &mut Client, producer: i64) -> Result<(), String> {
    let again = produce(client, "idempotent", &idempotent_batch_spec(producer, 2))?;
    let next = produce(client, "idempotent", &idempotent_batch_spec(producer, 3))?;
    if (again, next) == (2, 3) { Ok(()) } else { Err(format!("offsets {again} and {next}")) }
}

fn check_new_producer_id(client: &mut Client, producer: i64) -> Result<(), String> {
    let new = init_producer_id(client)?;
    if new > producer { Ok(()) } else { Err(format!("producer id {new} after {producer}")) }
}

/// Appends to every topic, stops hard, and looks for what was acknowledged.
fn check_new_writes_survive(places: &RunContext, broker: &mut Broker) -> Result<(), String> {
    let mut client = Client::open(places, &broker.bootstrap())?;
    for topic in topics() {
        let codec = topic.strip_prefix("of-").unwrap_or("none");
        let records = json!([{ "value": "x", "times": LARGE_VALUE_BYTES }]);
        produce(&mut client, &topic, &json!({ "codec": codec, "records": records }))?;
    }
    let before = capture_snapshot(&mut client)?;
    broker.restart(StopSignal::Kill)?;
    let mut client = Client::open(places, &broker.bootstrap())?;
    compare_snapshots(&before, &capture_snapshot(&mut client)?)
}

/// Every file of a directory.
fn read_dir_contents(dir: &Path) -> Result<BTreeMap<String, Vec<u8>>, String> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(dir).map_err(|e| format!("{dir:?}: {e}"))?.flatten() {
        let bytes = std::fs::read(entry.path()).map_err(|e| e.to_string())?;
        found.insert(entry.file_name().to_string_lossy().to_string(), bytes);
    }
    Ok(found)
}
