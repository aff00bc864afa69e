//! The `differential` suite: sends the same frames to a live Kafka and to the broker under test,
//! and compares the responses field by field. Messages are encoded and decoded with Kafka's
//! schemas, never with Ottla's.
//!
//! Every version of every advertised API gets a sample and an empty body, and the boundary versions
//! also get malformed bodies (`sample`). Scripted cases follow (`scenario`). `plan` orders them,
//! `play` runs them and `masks` compares the responses. Expected responses do not belong here:
//! Kafka defines them.

mod masks;
mod plan;
pub mod play;
pub mod sample;
mod scenario;

use crate::broker::{Broker, BrokerKind};
use crate::context::RunContext;
use crate::suite_dir::SuiteDir;
use crate::support::mutations::mutations;
use crate::verdict::TestResult;
use crate::wire::connection::{Connection, Response};
use crate::wire::schema::{Schemas, Versions};
use masks::Masks;
use play::{ApiVersions, Player, RecordedResponse};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Each version of each case counts as a test.
pub fn run(
    context: &RunContext,
    suite_dir: &SuiteDir,
    kind: BrokerKind,
) -> Result<Vec<TestResult>, String> {
    let settings = suite_dir.settings()?;
    let name = &suite_dir.name;
    let kafka = Broker::start(BrokerKind::Kafka, context, &format!("{name}-oracle"), &settings)?;
    let other = Broker::start(kind, context, name, &settings)?;
    let dir = context.root_dir.join("protocol/differential");
    let schemas = Schemas::load(&context.schemas_dir())?;
    let masks = Masks::load(&dir.join("masks"))?;
    let cases = scenario::load(&dir.join("cases"))?;
    let kafka_versions = fetch_api_versions(&schemas, &kafka.bootstrap())?;
    let mut other_versions = fetch_api_versions(&schemas, &other.bootstrap())?;
    if other.kind == BrokerKind::Kafka {
        // Running Kafka against itself validates the masks and shows that the cases are
        // deterministic.
        other_versions.retain(|api, _| cases.iter().any(|case| case.api_under_test() == Some(api)));
    }
    let (api_versions, mut tests) = compare_api_versions(&kafka_versions, &other_versions);
    let mut items = plan::build(&schemas, &cases, &api_versions)?;
    let word = chosen_word().unwrap_or_default();
    items.retain(|item| item.name().contains(&word));
    let play = |broker: &Broker| {
        warm_up(&schemas, &broker.bootstrap());
        let player =
            Player { schemas: &schemas, address: broker.bootstrap(), api_versions: &api_versions };
        items.iter().map(|item| plan::play(&player, item)).collect::<Vec<_>>()
    };
    let (kafka_responses, other_responses) = std::thread::scope(|scope| {
        let other_thread = scope.spawn(|| play(&other));
        (play(&kafka), other_thread.join())
    });
    let other_responses =
        other_responses.map_err(|_| "the thread for the broker under test panicked")?;
    for ((item, kafka), other) in items.iter().zip(&kafka_responses).zip(&other_responses) {
        tests.push(TestResult::new(item.name(), compare(&masks, item.name_prefix(), kafka, other)));
    }
    tests.extend(check_coverage(&cases, &api_versions));
    tests.retain(|test| test.name.contains(&word));
    Ok(tests)
}

/// If there is one, only the tests with this word in their names run.
pub fn chosen_word() -> Option<String> {
    std::env::var("OTTLA_DIFFERENTIAL_ONLY").ok()
}

/// Returns a broker's versions of the APIs that have a case. Kafka serves more APIs than that.
pub fn fetch_tested_versions(
    context: &RunContext,
    schemas: &Schemas,
    address: &str,
) -> Result<ApiVersions, String> {
    let cases = scenario::load(&context.root_dir.join("protocol/differential/cases"))?;
    let mut api_versions = fetch_api_versions(schemas, address)?;
    api_versions.retain(|api, _| cases.iter().any(|case| case.api_under_test() == Some(api)));
    Ok(api_versions)
}

fn fetch_api_versions(schemas: &Schemas, address: &str) -> Result<ApiVersions, String> {
    let mut connection = Connection::open(address, Duration::from_secs(15))?;
    let request = json!({ "clientSoftwareName": "compat", "clientSoftwareVersion": "1" });
    let Response::Body(response) = connection.call(schemas, "ApiVersions", 3, &request)? else {
        return Err(format!("{address} did not respond to ApiVersions"));
    };
    let empty = Vec::new();
    let rows = response["apiKeys"].as_array().unwrap_or(&empty);
    let number = |value: &Value| value.as_i64().unwrap_or(-1) as i16;
    let ranges = rows.iter().filter_map(|row| {
        let api = schemas.api_name(number(&row["apiKey"]))?;
        let min = number(&row["minVersion"]);
        let max = number(&row["maxVersion"]);
        Some((api.to_string(), Versions { min, max }))
    });
    Ok(ranges.collect())
}

/// Waits until every partition of the internal topics has a coordinator, so that responses do not
/// depend on loading speed. A timeout is not reported here because the cases will expose it.
fn warm_up(schemas: &Schemas, address: &str) {
    const UNKNOWN_TOPIC_ID: &str = "00000000000000000000000000000002";
    const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
    let deadline = Instant::now() + Duration::from_secs(60);
    let call = |api: &str, version: i16, body: Value| -> Option<Value> {
        let mut connection = Connection::open(address, Duration::from_secs(15)).ok()?;
        match connection.call(schemas, api, version, &body).ok()? {
            Response::Body(response) => Some(response),
            _ => None,
        }
    };
    // Wait until the broker has its first block of producer ids.
    while Instant::now() < deadline {
        let response = call("InitProducerId", 0, json!({ "transactionalId": null }));
        if response.is_some_and(|response| response["errorCode"] == json!(0)) {
            break;
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    for group in 0..WARM_UP_KEYS {
        let name = format!("warm-up-{group}");
        while Instant::now() < deadline {
            call("FindCoordinator", 3, json!({ "key": name }));
            let response = call("OffsetFetch", 7, json!({ "groupId": name, "topics": [] }));
            call("FindCoordinator", 3, json!({ "key": name, "keyType": 1 }));
            let key = format!("{name}:AAAAAAAAAAAAAAAAAAAAAg:0");
            call("FindCoordinator", 6, json!({ "coordinatorKeys": [key], "keyType": 2 }));
            let topic = json!({ "topicId": UNKNOWN_TOPIC_ID, "partitions": [{}] });
            let request = json!({ "groupId": name, "topics": [topic] });
            let summary = call("ReadShareGroupStateSummary", 0, request).unwrap_or_default();
            let description =
                call("DescribeTransactions", 0, json!({ "transactionalIds": [name] }));
            let state = &description.unwrap_or_default()["transactionStates"][0];
            if response.is_some_and(|response| response["errorCode"] == json!(0))
                && summary["results"][0]["partitions"][0]["errorCode"] == UNKNOWN_TOPIC_OR_PARTITION
                && state["errorCode"] == json!(TRANSACTIONAL_ID_NOT_FOUND)
            {
                break;
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}

/// This many coordinator keys are enough to hit every partition of an internal topic.
const WARM_UP_KEYS: usize = 40;
const TRANSACTIONAL_ID_NOT_FOUND: i16 = 105;

/// Checks that Kafka advertises the same versions for each of the other broker's APIs. Returns the
/// APIs that match, and one result per API.
fn compare_api_versions(
    kafka: &ApiVersions,
    other: &ApiVersions,
) -> (ApiVersions, Vec<TestResult>) {
    let mut tests = Vec::new();
    let mut api_versions = BTreeMap::new();
    for (api, range) in other {
        let name = format!("advertised {api}");
        match kafka.get(api) {
            Some(kafka_range) if kafka_range == range => {
                api_versions.insert(api.clone(), *range);
                tests.push(TestResult::pass(name));
            }
            kafka_range => {
                tests.push(TestResult::fail(name, format!("Kafka {kafka_range:?}, here {range:?}")))
            }
        }
    }
    (api_versions, tests)
}

fn check_coverage(cases: &[scenario::Case], api_versions: &ApiVersions) -> Vec<TestResult> {
    let has_case = |api: &str| cases.iter().any(|case| case.api_under_test() == Some(api));
    let test = |api: &String| {
        let result =
            if has_case(api) { Ok(()) } else { Err("add a case to differential/cases".into()) };
        TestResult::new(format!("table for {api}"), result)
    };
    api_versions.keys().map(test).collect()
}

/// Verifies that changing any single field of a sample response is detected, unless the field is
/// masked and the change preserves its shape.
pub fn self_check(context: &RunContext) -> Result<(), String> {
    let schemas = Schemas::load(&context.schemas_dir())?;
    let masks = Masks::load(&context.root_dir.join("protocol/differential/masks"))?;
    let cases = scenario::load(&context.root_dir.join("protocol/differential/cases"))?;
    let mut missed = Vec::new();
    for api in cases.iter().filter_map(|case| case.api_under_test()) {
        let response = schemas.response(api)?;
        let original = sample::body(response, response.valid.max, "sample");
        for mutated in mutations(&original) {
            if masks.differences(api, &original, &mutated).is_empty()
                && !masks.covers(api, &original, &mutated)
            {
                missed.push(format!("{api}: {original} and {mutated}"));
            }
        }
    }
    missed.first().map_or(Ok(()), |first| {
        Err(format!("{} changes were missed, such as {first}", missed.len()))
    })
}

type PlayResult = Result<Vec<RecordedResponse>, String>;

fn compare(
    masks: &Masks,
    name_prefix: &str,
    kafka: &PlayResult,
    other: &PlayResult,
) -> Result<(), String> {
    let kafka = kafka.as_ref().map_err(|e| format!("on Kafka: {e}"))?;
    let other = other.as_ref().map_err(Clone::clone)?;
    let mut problems = Vec::new();
    for (left, right) in kafka.iter().zip(other) {
        let filter = |recorded: &RecordedResponse| {
            masks.filter_by_case(&recorded.api, name_prefix, &recorded.response)
        };
        let differences = masks.differences(&left.api, &filter(left), &filter(right));
        let location = format!("step {}, {} v{}", left.step + 1, left.api, left.version);
        if right.response == "timed out" {
            problems.push(format!("{location}: timed out"));
        }
        problems.extend(differences.into_iter().map(|d| format!("{location}: {d}")));
    }
    if kafka.len() != other.len() {
        problems.push(format!("{} responses on Kafka, {} here", kafka.len(), other.len()));
    }
    if problems.is_empty() { Ok(()) } else { Err(problems.join("\n")) }
}
