//! The `from-kafka` suite: opens, in place, a data directory written by a real Kafka. Topics,
//! records, offsets, producers, commits, quotas and SCRAM users must be unchanged, and Kafka's log
//! dumper must accept the files after further writes. `way_back` then hands the directory to Kafka
//! again.

mod foreign_groups;
mod way_back;

use crate::broker::{Broker, BrokerKind, StopSignal};
use crate::context::RunContext;
use crate::suite_dir::SuiteDir;
use crate::support::client::{Client, create_topic, init_producer_id};
use crate::support::kafka_tools;
use crate::verdict::TestResult;
use crate::wire::batch;
use crate::wire::codec::to_hex;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

const CODECS: [&str; 5] = ["none", "gzip", "xerial", "lz4", "zstd"];
/// One classic group and one consumer group.
const GROUPS: [&str; 2] = ["readers", "members"];
const TRANSACTIONAL: &str = "payments";
/// Three values of this size need more than one segment of the minimum size.
const LARGE_VALUE_BYTES: usize = 700_000;

pub fn run(
    context: &RunContext,
    suite_dir: &SuiteDir,
    kind: BrokerKind,
) -> Result<Vec<TestResult>, String> {
    let settings = suite_dir.settings()?;
    let mut broker = Broker::start(BrokerKind::Kafka, context, "from-kafka", &settings)?;
    let kafka = way_back::KafkaSetup::capture(&broker)?;
    let mut client = Client::open(context, &broker.bootstrap())?;
    let producer = populate(context, &broker, &mut client)?;
    let before = capture_snapshot(&mut client)?;
    broker.stop(StopSignal::Term)?;
    let metadata_dir = broker.data_dir().join("__cluster_metadata-0");
    let metadata = read_dir_contents(&metadata_dir)?;
    broker.start_as(kind, &settings)?;
    let mut client = Client::open(context, &broker.bootstrap())?;
    let mut tests = vec![TestResult::new(
        "all is as Kafka left it",
        compare_snapshots(&before, &capture_snapshot(&mut client)?),
    )];
    tests.push(TestResult::new(
        "a retried batch has its first offset",
        check_retry_is_deduplicated(&mut client, producer),
    ));
    tests.push(TestResult::new(
        "a new producer id is new",
        check_new_producer_id(&mut client, producer),
    ));
    tests.push(TestResult::new(
        "new records go on behind",
        check_new_writes_survive(context, &mut broker),
    ));
    let metadata_result = match kind {
        BrokerKind::Ottla if read_dir_contents(&metadata_dir)? != metadata => {
            Err("Kafka's metadata log was modified".to_string())
        }
        _ => Ok(()),
    };
    tests.push(TestResult::new("the metadata log of Kafka is left alone", metadata_result));
    broker.stop(StopSignal::Term)?;
    tests.extend(kafka_tools::check_dump_log(context, &broker));
    broker.start_again()?;
    tests.extend(way_back::run(context, suite_dir, &mut broker, &kafka)?);
    Ok(tests)
}

fn topics() -> Vec<String> {
    let codecs = CODECS.iter().map(|codec| format!("of-{codec}"));
    codecs.chain(["segments", "idempotent", TRANSACTIONAL].map(str::to_string)).collect()
}

/// Creates topics, records and commits. Returns the id of the idempotent producer.
fn populate(context: &RunContext, broker: &Broker, client: &mut Client) -> Result<i64, String> {
    for topic in topics() {
        create_topic(context, &broker.bootstrap(), &topic, 2)?;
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
    foreign_groups::create(client)?;
    write_in_transaction(client)?;
    for (name, remove) in [("kept", false), ("removed", false), ("removed", true)] {
        let quota = json!({ "key": "producer_byte_rate", "value": 1e9, "remove": remove });
        let entity = json!([{ "entityType": "client-id", "entityName": name }]);
        let entries = json!([{ "entity": entity, "ops": [quota] }]);
        client.call("AlterClientQuotas", 1, json!({ "entries": entries }))?;
    }
    let user = json!({
        "name": "sam", "mechanism": 2, "iterations": 8192, "salt": "01", "saltedPassword": "02"
    });
    client.call("AlterUserScramCredentials", 0, json!({ "upsertions": [user] }))?;
    Ok(id)
}

/// Commits once as a standalone consumer, and once as a consumer group member that stays in its
/// group.
fn commit_offsets(client: &mut Client) -> Result<(), String> {
    let committed =
        json!({ "partitionIndex": 0, "committedOffset": 1, "committedMetadata": "note" });
    let topics = json!([{ "name": "of-none", "partitions": [committed] }]);
    // FindCoordinator creates the offsets topic.
    let request = json!({ "key": GROUPS[0], "keyType": 0 });
    client.call_until("FindCoordinator", 3, request, |response| response["errorCode"] == 0)?;
    let is_accepted = |response: &Value| response["topics"][0]["partitions"][0]["errorCode"] == 0;
    client.call_until(
        "OffsetCommit",
        8,
        json!({ "groupId": GROUPS[0], "topics": topics }),
        is_accepted,
    )?;
    let member = json!({
        "groupId": GROUPS[1], "memberId": "a member", "memberEpoch": 0, "rebalanceTimeoutMs": 60000,
        "subscribedTopicNames": ["of-none"], "topicPartitions": []
    });
    let has_joined = |response: &Value| response["errorCode"] == 0;
    let epoch =
        client.call_until("ConsumerGroupHeartbeat", 1, member, has_joined)?["memberEpoch"].clone();
    let request = json!({
        "groupId": GROUPS[1], "memberId": "a member", "generationIdOrMemberEpoch": epoch,
        "topics": topics
    });
    client.call_until("OffsetCommit", 9, request, is_accepted).map(|_| ())
}

/// Commits a transaction of one record.
fn write_in_transaction(client: &mut Client) -> Result<(), String> {
    let is_success = |response: &Value| response["errorCode"] == 0;
    let request = json!({ "key": TRANSACTIONAL, "keyType": 1 });
    client.call_until("FindCoordinator", 3, request, is_success)?;
    let request = json!({
        "transactionalId": TRANSACTIONAL, "transactionTimeoutMs": 60000, "producerId": -1,
        "producerEpoch": -1
    });
    let producer = client.call_until("InitProducerId", 4, request, is_success)?;
    let id = &producer["producerId"];
    let epoch = &producer["producerEpoch"];
    let request = json!({
        "v3AndBelowTransactionalId": TRANSACTIONAL, "v3AndBelowProducerId": id,
        "v3AndBelowProducerEpoch": epoch,
        "v3AndBelowTopics": [{ "name": TRANSACTIONAL, "partitions": [0] }]
    });
    let is_added = |response: &Value| {
        let row = &response["resultsByTopicV3AndBelow"][0]["resultsByPartition"][0];
        row["partitionErrorCode"] == 0
    };
    client.call_until("AddPartitionsToTxn", 3, request, is_added)?;
    let mut request = produce_request(
        TRANSACTIONAL,
        &json!({
            "transactional": true, "producerId": id, "producerEpoch": epoch, "baseSequence": 0,
            "records": [{ "value": "paid" }]
        }),
    )?;
    request["transactionalId"] = json!(TRANSACTIONAL);
    client.call_until("Produce", 9, request, |response| {
        partition_response(response)["errorCode"] == 0
    })?;
    let request = json!({
        "transactionalId": TRANSACTIONAL, "producerId": id, "producerEpoch": epoch,
        "committed": true
    });
    client.call_until("EndTxn", 3, request, is_success)?;
    // The commit marker is written asynchronously.
    let partition = json!({ "partitionIndex": 0, "timestamp": -1 });
    let topics = json!([{ "name": TRANSACTIONAL, "partitions": [partition] }]);
    let request = json!({ "replicaId": -1, "isolationLevel": 1, "topics": topics });
    let has_marker = |response: &Value| response["topics"][0]["partitions"][0]["offset"] == 2;
    client.call_until("ListOffsets", 6, request, has_marker).map(|_| ())
}

pub fn idempotent_batch_spec(id: i64, sequence: i64) -> Value {
    let records = json!([{ "value": format!("of sequence {sequence}") }]);
    json!({ "producerId": id, "producerEpoch": 0, "baseSequence": sequence, "records": records })
}

/// Produces to partition 0 and returns the base offset.
pub fn produce(client: &mut Client, topic: &str, spec: &Value) -> Result<i64, String> {
    let request = produce_request(topic, spec)?;
    let response = client.call_until("Produce", 9, request, |response| {
        partition_response(response)["errorCode"] == 0
    })?;
    partition_response(&response)["baseOffset"].as_i64().ok_or_else(|| "no base offset".into())
}

/// Builds a request with one batch for partition 0. The timestamp defaults to the current time,
/// because retention and producer expiry depend on it.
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

fn partition_response(response: &Value) -> &Value {
    &response["responses"][0]["partitionResponses"][0]
}

/// Captures what a client can observe of the data that [`populate`] created.
fn capture_snapshot(client: &mut Client) -> Result<BTreeMap<String, Value>, String> {
    let mut snapshot = BTreeMap::new();
    for topic in topics() {
        let request = json!({ "topics": [{ "name": topic }], "allowAutoTopicCreation": false });
        let has_leaders = |response: &Value| {
            let partitions = response["topics"][0]["partitions"].as_array();
            partitions.is_some_and(|all| all.len() == 2 && all.iter().all(|p| p["leaderId"] == 1))
        };
        let metadata = client.call_until("Metadata", 12, request, has_leaders)?;
        snapshot.insert(format!("id of {topic}"), metadata["topics"][0]["topicId"].clone());
        for (name, timestamp) in [("start", -2), ("end", -1), ("by time", 1_700_000_000_000_i64)] {
            let partition = json!({ "partitionIndex": 0, "timestamp": timestamp });
            let topics = json!([{ "name": topic, "partitions": [partition] }]);
            let request = json!({ "replicaId": -1, "topics": topics });
            let is_success =
                |response: &Value| response["topics"][0]["partitions"][0]["errorCode"] == 0;
            let result = client.call_until("ListOffsets", 6, request, is_success)?;
            let offset = &result["topics"][0]["partitions"][0]["offset"];
            snapshot.insert(format!("{name} of {topic}"), offset.clone());
        }
        for offset in 0..3 {
            let result = fetch(client, &topic, offset)?;
            snapshot.insert(format!("{topic} from {offset}"), result);
        }
    }
    let request = json!({
        "resources": [{ "resourceType": 2, "resourceName": "segments",
        "configurationKeys": ["segment.bytes"] }]
    });
    let configs = client.call("DescribeConfigs", 4, request)?;
    snapshot.insert("configs".into(), configs["results"][0]["configs"][0]["value"].clone());
    for group in GROUPS {
        let topics = json!([{ "name": "of-none", "partitionIndexes": [0, 1] }]);
        let request = json!({ "groupId": group, "topics": topics });
        let is_loaded = |response: &Value| response["errorCode"] == 0;
        let committed = client.call_until("OffsetFetch", 7, request, is_loaded)?;
        snapshot.insert(format!("commits of {group}"), committed["topics"].clone());
    }
    // The user was created last, so a broker that knows it has the quotas too.
    let has_user = |response: &Value| response["results"][0]["errorCode"] == 0;
    let users = client.call_until("DescribeUserScramCredentials", 0, json!({}), has_user)?;
    snapshot.insert("SCRAM users".into(), users["results"].clone());
    let quotas = client.call("DescribeClientQuotas", 1, json!({}))?;
    snapshot.insert("quotas".into(), quotas["entries"].clone());
    Ok(snapshot)
}

fn fetch(client: &mut Client, topic: &str, offset: i64) -> Result<Value, String> {
    let partition =
        json!({ "partition": 0, "fetchOffset": offset, "partitionMaxBytes": 1_000_000 });
    let topics = json!([{ "topic": topic, "partitions": [partition] }]);
    let request =
        json!({ "replicaId": -1, "maxWaitMs": 10, "maxBytes": 10_000_000, "topics": topics });
    let response = client.call("Fetch", 11, request)?;
    let row = &response["responses"][0]["partitions"][0];
    Ok(json!([row["errorCode"], row["highWatermark"], row["records"]]))
}

/// # Errors
/// Describes the first entry of `before` that differs in `after`.
pub fn compare_snapshots(
    before: &BTreeMap<String, Value>,
    after: &BTreeMap<String, Value>,
) -> Result<(), String> {
    let difference = before.iter().find(|(name, value)| after.get(*name) != Some(value));
    difference.map_or(Ok(()), |(name, value)| {
        let abbreviate = |value: Option<&Value>| -> String {
            value.map(Value::to_string).unwrap_or_default().chars().take(300).collect()
        };
        Err(format!(
            "{name}: before {}, now {}",
            abbreviate(Some(value)),
            abbreviate(after.get(name))
        ))
    })
}

fn check_retry_is_deduplicated(client: &mut Client, producer: i64) -> Result<(), String> {
    let retry = produce(client, "idempotent", &idempotent_batch_spec(producer, 2))?;
    let next = produce(client, "idempotent", &idempotent_batch_spec(producer, 3))?;
    if (retry, next) == (2, 3) { Ok(()) } else { Err(format!("offsets {retry} and {next}")) }
}

fn check_new_producer_id(client: &mut Client, producer: i64) -> Result<(), String> {
    let new = init_producer_id(client)?;
    if new > producer { Ok(()) } else { Err(format!("producer id {new} after {producer}")) }
}

/// Appends to every topic and checks that the records survive SIGKILL.
fn check_new_writes_survive(context: &RunContext, broker: &mut Broker) -> Result<(), String> {
    let mut client = Client::open(context, &broker.bootstrap())?;
    for topic in topics() {
        let codec = topic.strip_prefix("of-").unwrap_or("none");
        let records = json!([{ "value": "x", "times": LARGE_VALUE_BYTES }]);
        produce(&mut client, &topic, &json!({ "codec": codec, "records": records }))?;
    }
    let before = capture_snapshot(&mut client)?;
    broker.restart(StopSignal::Kill)?;
    let mut client = Client::open(context, &broker.bootstrap())?;
    compare_snapshots(&before, &capture_snapshot(&mut client)?)
}

/// Returns the contents of every file in `dir`, by name.
fn read_dir_contents(dir: &Path) -> Result<BTreeMap<String, Vec<u8>>, String> {
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(dir).map_err(|e| format!("{dir:?}: {e}"))?.flatten() {
        let bytes = std::fs::read(entry.path()).map_err(|e| e.to_string())?;
        files.insert(entry.file_name().to_string_lossy().to_string(), bytes);
    }
    Ok(files)
}
