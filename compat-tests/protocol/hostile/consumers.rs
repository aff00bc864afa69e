//! Misbehaving members of consumer groups (KIP-848).

use super::TOPIC;
use super::member::{GroupEndpoint, NONE, UNKNOWN_MEMBER_ID, error_code, expect_body, expect_eq};
use crate::wire::connection::Connection;
use serde_json::{Value, json};

const INVALID_REQUEST: i64 = 42;
const FENCED_MEMBER_EPOCH: i64 = 110;
const INVALID_REGULAR_EXPRESSION: i64 = 128;

fn join_request(endpoint: GroupEndpoint<'_>, member: &str) -> Value {
    json!({
        "groupId": endpoint.group, "memberId": member, "memberEpoch": 0,
        "rebalanceTimeoutMs": 10_000,
        "subscribedTopicNames": [TOPIC], "topicPartitions": [],
    })
}

fn with_field(mut request: Value, field: &str, value: Value) -> Value {
    request[field] = value;
    request
}

fn heartbeat(
    endpoint: GroupEndpoint<'_>,
    connection: &mut Connection,
    request: &Value,
) -> Result<Value, String> {
    expect_body(connection.call(endpoint.schemas, "ConsumerGroupHeartbeat", 1, request)?)
}

pub fn send_invalid_epochs(endpoint: GroupEndpoint<'_>) -> Result<(), String> {
    let mut connection = endpoint.connect()?;
    let request = join_request(endpoint, "first");
    let response = heartbeat(endpoint, &mut connection, &request)?;
    expect_eq("joining", error_code(&response), NONE)?;
    let epoch = response["memberEpoch"].as_i64().ok_or("no member epoch")?;
    let heartbeat_request = |member: &str, epoch: i64| {
        json!({
            "groupId": endpoint.group, "memberId": member, "memberEpoch": epoch
        })
    };
    for (member, epoch, expected) in [
        ("first", epoch + 1, FENCED_MEMBER_EPOCH),
        ("first", i32::MAX.into(), FENCED_MEMBER_EPOCH),
        ("first", -3, INVALID_REQUEST),
        ("first", i32::MIN.into(), INVALID_REQUEST),
        ("stranger", epoch, UNKNOWN_MEMBER_ID),
        ("", epoch, INVALID_REQUEST),
        ("first", epoch, NONE),
    ] {
        let actual =
            error_code(&heartbeat(endpoint, &mut connection, &heartbeat_request(member, epoch))?);
        expect_eq(&format!("{member:?} at epoch {epoch}"), actual, expected)?;
    }
    Ok(())
}

pub fn send_long_subscriptions(endpoint: GroupEndpoint<'_>) -> Result<(), String> {
    let mut connection = endpoint.connect()?;
    let names: Vec<String> = (0..4000).map(|i| format!("{i:0>249}")).collect();
    for member in ["one", "two"] {
        let request =
            with_field(join_request(endpoint, member), "subscribedTopicNames", json!(names));
        let response = heartbeat(endpoint, &mut connection, &request)?;
        expect_eq("a megabyte of topics", error_code(&response), NONE)?;
    }
    Ok(())
}

/// Every pattern must promptly get the same error code as on Kafka.
pub fn send_extreme_patterns(endpoint: GroupEndpoint<'_>) -> Result<(), String> {
    let mut connection = endpoint.connect()?;
    let nested = |depth: usize| format!("{}a{}", "(".repeat(depth), ")".repeat(depth));
    for (name, pattern, expected) in [
        ("one that is not closed", "(".to_owned(), INVALID_REGULAR_EXPRESSION),
        ("a backreference", r"(a)\1".to_owned(), INVALID_REGULAR_EXPRESSION),
        ("a look ahead", "(?=a)".to_owned(), INVALID_REGULAR_EXPRESSION),
        ("as long as a string can be", "a".repeat(i16::MAX as usize), NONE),
        ("a thousand groups in each other", nested(1000), NONE),
        ("a hundred thousand states", "[a-z]{1000}".repeat(100), NONE),
    ] {
        let request = with_field(join_request(endpoint, name), "subscribedTopicNames", Value::Null);
        let request = with_field(request, "subscribedTopicRegex", json!(pattern));
        expect_eq(name, error_code(&heartbeat(endpoint, &mut connection, &request)?), expected)?;
    }
    Ok(())
}

/// Joins 1,000 members over one connection and closes it. A well-behaved member must be able to
/// join before they expire.
pub fn join_many_and_disconnect(endpoint: GroupEndpoint<'_>) -> Result<(), String> {
    let mut connection = endpoint.connect()?;
    for round in 0..10 {
        for member in 0..100 {
            let request = join_request(endpoint, &format!("{round}-{member}"));
            connection.send(endpoint.schemas, "ConsumerGroupHeartbeat", 1, &request)?;
        }
        for _ in 0..100 {
            expect_eq(
                "joining",
                error_code(&expect_body(connection.receive(endpoint.schemas)?)?),
                NONE,
            )?;
        }
    }
    drop(connection);
    let mut connection = endpoint.connect()?;
    let response = heartbeat(endpoint, &mut connection, &join_request(endpoint, "proper"))?;
    expect_eq("joining after them", error_code(&response), NONE)
}
