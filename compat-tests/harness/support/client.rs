//! A simple request client, and the requests with which many suites prepare a broker.

use crate::context::RunContext;
use crate::wire::batch;
use crate::wire::codec::to_hex;
use crate::wire::connection::{Connection, Response};
use crate::wire::schema::Schemas;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(30);

pub struct Client {
    schemas: Schemas,
    connection: Connection,
}

impl Client {
    pub fn open(context: &RunContext, bootstrap: &str) -> Result<Client, String> {
        let schemas = Schemas::load(&context.schemas_dir())?;
        let connection = Connection::open(bootstrap, TIMEOUT)?;
        Ok(Client { schemas, connection })
    }

    pub fn call(&mut self, api: &str, version: i16, body: Value) -> Result<Value, String> {
        match self.connection.call(&self.schemas, api, version, &body)? {
            Response::Body(response) => Ok(response),
            other => Err(format!("{api}: {other:?}")),
        }
    }

    /// Repeats a request until its response satisfies `predicate`, or fails after a timeout.
    pub fn call_until(
        &mut self,
        api: &str,
        version: i16,
        body: Value,
        predicate: impl Fn(&Value) -> bool,
    ) -> Result<Value, String> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let response = self.call(api, version, body.clone())?;
            if predicate(&response) {
                return Ok(response);
            }
            if Instant::now() > deadline {
                return Err(format!("{api} timed out; last response: {response}"));
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

pub fn create_topic(
    context: &RunContext,
    bootstrap: &str,
    name: &str,
    partitions: i32,
) -> Result<(), String> {
    let mut client = Client::open(context, bootstrap)?;
    let topic = json!({ "name": name, "numPartitions": partitions, "replicationFactor": 1 });
    client.call("CreateTopics", 5, json!({ "topics": [topic], "timeoutMs": 10000 }))?;
    let latest_offsets: Vec<Value> =
        (0..partitions).map(|p| json!({ "partitionIndex": p, "timestamp": -1 })).collect();
    let request =
        json!({ "replicaId": -1, "topics": [{ "name": name, "partitions": latest_offsets }] });
    let is_ready = |response: &Value| {
        let partitions = response["topics"][0]["partitions"].as_array();
        partitions.is_some_and(|all| all.iter().all(|p| p["errorCode"] == 0))
    };
    client.call_until("ListOffsets", 6, request, is_ready).map(|_| ())
}

/// Produces one record per value to partition 0.
pub fn produce(
    context: &RunContext,
    bootstrap: &str,
    topic: &str,
    values: &[&str],
) -> Result<(), String> {
    let records: Vec<Value> = values.iter().map(|v| json!({ "value": v })).collect();
    let bytes = to_hex(&batch::build(&json!({ "records": records }))?);
    let partition = json!({ "index": 0, "records": bytes });
    let topic = json!({ "name": topic, "partitionData": [partition] });
    let mut client = Client::open(context, bootstrap)?;
    let request = json!({ "acks": -1, "timeoutMs": 10000, "topicData": [topic] });
    let is_accepted =
        |response: &Value| response["responses"][0]["partitionResponses"][0]["errorCode"] == 0;
    client.call_until("Produce", 9, request, is_accepted).map(|_| ())
}

pub fn init_producer_id(client: &mut Client) -> Result<i64, String> {
    let request = json!({ "transactionalId": null, "transactionTimeoutMs": 60000 });
    let is_success = |response: &Value| response["errorCode"] == 0;
    let response = client.call_until("InitProducerId", 4, request, is_success)?;
    response["producerId"].as_i64().ok_or_else(|| "no producer id".into())
}
