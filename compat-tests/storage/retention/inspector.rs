//! Modifies a partition and observes it, both over the wire and in its directory.

use crate::broker::{Broker, data_dir};
use crate::context::RunContext;
use crate::support::client::Client;
use crate::wire::batch;
use crate::wire::codec::{from_hex, to_hex};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};

/// The externally visible state of partition 0 of a topic.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct PartitionState {
    pub earliest: i64,
    pub latest: i64,
    /// The error code of a Fetch below the earliest offset, or 0 if the earliest offset is 0.
    pub error_below_start: i64,
    /// The base offset of the first batch that a Fetch at the earliest offset returns, if any.
    pub first_batch_offset: Option<i64>,
    /// Base offsets of the `.log` files.
    pub segments: Vec<i64>,
    /// The partition's entry in `log-start-offset-checkpoint`.
    pub checkpoint: Option<i64>,
}

pub struct Inspector {
    client: Client,
    data_dir: PathBuf,
}

/// Numbers the topics that [`Inspector::wait_for_metadata`] creates, across all brokers.
static BARRIER_TOPIC_COUNT: AtomicU32 = AtomicU32::new(0);
const DEFAULT_TIMESTAMP_MS: i64 = 1_700_000_000_000;

impl Inspector {
    pub fn new(context: &RunContext, broker: &Broker) -> Result<Inspector, String> {
        let client = Client::open(context, &broker.bootstrap())?;
        Ok(Inspector { client, data_dir: broker.data_dir() })
    }

    pub fn create_topic(&mut self, name: &str, configs: &[(&str, &str)]) -> Result<(), String> {
        let configs: Vec<Value> =
            configs.iter().map(|(k, v)| json!({ "name": k, "value": v })).collect();
        let topic = json!({
            "name": name, "numPartitions": 1, "replicationFactor": 1, "configs": configs
        });
        let request = json!({ "topics": [topic], "timeoutMs": 10000 });
        let response = self.client.call("CreateTopics", 5, request)?;
        if response["topics"][0]["errorCode"] != 0 {
            return Err(format!("CreateTopics: {response}"));
        }
        super::poll_until(|| {
            let response = self.list_offset(name, -1)?;
            Ok(if response >= 0 { Ok(()) } else { Err("not served".into()) })
        })
    }

    /// Produces one batch and returns its base offset. `timestamp` applies to all records and
    /// defaults to a fixed value.
    pub fn produce(
        &mut self,
        topic: &str,
        values: &[&str],
        timestamp: Option<i64>,
    ) -> Result<i64, String> {
        let timestamp_ms = timestamp.unwrap_or(DEFAULT_TIMESTAMP_MS);
        let record = |v: &&str| json!({ "value": v, "timestamp": timestamp_ms });
        let records: Vec<Value> = values.iter().map(record).collect();
        let spec = json!({
            "records": records, "baseTimestamp": timestamp_ms, "maxTimestamp": timestamp_ms
        });
        let bytes = to_hex(&batch::build(&spec)?);
        let data = json!({ "name": topic, "partitionData": [{ "index": 0, "records": bytes }] });
        let request = json!({ "acks": -1, "timeoutMs": 10000, "topicData": [data] });
        let response = self.client.call("Produce", 9, request)?;
        let part = &response["responses"][0]["partitionResponses"][0];
        match (part["errorCode"].as_i64(), part["baseOffset"].as_i64()) {
            (Some(0), Some(offset)) => Ok(offset),
            _ => Err(format!("Produce: {response}")),
        }
    }

    /// Sets a config, or deletes it if `new_value` is `-`. `resource_type` is 2 for a topic, or 4
    /// with an empty name for the cluster-wide broker defaults.
    pub fn alter_config(
        &mut self,
        resource_type: i8,
        name: &str,
        key: &str,
        new_value: &str,
    ) -> Result<(), String> {
        let operation = if new_value == "-" { 1 } else { 0 };
        let value = if new_value == "-" { Value::Null } else { json!(new_value) };
        let config = json!({ "name": key, "configOperation": operation, "value": value });
        let resource =
            json!({ "resourceType": resource_type, "resourceName": name, "configs": [config] });
        let request = json!({ "resources": [resource] });
        let response = self.client.call("IncrementalAlterConfigs", 1, request)?;
        match response["responses"][0]["errorCode"].as_i64() {
            Some(0) => self.wait_for_metadata(),
            _ => Err(format!("IncrementalAlterConfigs: {response}")),
        }
    }

    /// Waits until the broker has applied all acknowledged metadata changes. Kafka applies metadata
    /// in deltas, topics before configs, so only the second topic created here is certain to follow
    /// the change.
    fn wait_for_metadata(&mut self) -> Result<(), String> {
        for _ in 0..2 {
            let number = BARRIER_TOPIC_COUNT.fetch_add(1, Ordering::Relaxed);
            self.create_topic(&format!("settled-{number}"), &[])?;
        }
        Ok(())
    }

    pub fn delete_records(&mut self, topic: &str, offset: i64) -> Result<(), String> {
        let part = json!({ "partitionIndex": 0, "offset": offset });
        let request =
            json!({ "topics": [{ "name": topic, "partitions": [part] }], "timeoutMs": 10000 });
        let response = self.client.call("DeleteRecords", 1, request)?;
        match response["topics"][0]["partitions"][0]["errorCode"].as_i64() {
            Some(0) => Ok(()),
            _ => Err(format!("DeleteRecords: {response}")),
        }
    }

    /// Runs ListOffsets for a timestamp or sentinel. Returns -1 if the offset is not available.
    fn list_offset(&mut self, topic: &str, timestamp: i64) -> Result<i64, String> {
        let part = json!({ "partitionIndex": 0, "timestamp": timestamp });
        let request =
            json!({ "replicaId": -1, "topics": [{ "name": topic, "partitions": [part] }] });
        let response = self.client.call("ListOffsets", 6, request)?;
        let offset = response["topics"][0]["partitions"][0]["offset"].as_i64();
        offset.ok_or_else(|| format!("ListOffsets: {response}"))
    }

    fn fetch(&mut self, topic: &str, offset: i64) -> Result<(i64, Option<i64>), String> {
        let part = json!({ "partition": 0, "fetchOffset": offset, "partitionMaxBytes": 1 });
        let request = json!({ "maxWaitMs": 0, "minBytes": 0, "topics": [
            { "topic": topic, "partitions": [part] }
        ] });
        let response = self.client.call("Fetch", 11, request)?;
        let part = &response["responses"][0]["partitions"][0];
        let code = part["errorCode"].as_i64().ok_or_else(|| format!("Fetch: {response}"))?;
        let bytes = part["records"].as_str().and_then(from_hex).unwrap_or_default();
        Ok((code, batch::describe(&bytes)[0]["baseOffset"].as_i64()))
    }

    pub fn read_state(&mut self, topic: &str) -> Result<PartitionState, String> {
        let earliest = self.list_offset(topic, -2)?;
        let error_below_start = if earliest > 0 { self.fetch(topic, earliest - 1)?.0 } else { 0 };
        let (_, first_batch_offset) = self.fetch(topic, earliest)?;
        let latest = self.list_offset(topic, -1)?;
        let segments = self.list_base_offsets(topic, ".log");
        let checkpoint =
            data_dir::read_checkpoint(&self.data_dir, "log-start-offset-checkpoint", topic);
        Ok(PartitionState {
            earliest,
            latest,
            error_below_start,
            first_batch_offset,
            segments,
            checkpoint,
        })
    }

    /// Returns the base offsets of partition 0's files with the given suffix.
    pub fn list_base_offsets(&self, topic: &str, suffix: &str) -> Vec<i64> {
        data_dir::list_base_offsets(&self.data_dir, topic, suffix)
    }
}
