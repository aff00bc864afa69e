//! DeleteRecords (key 21): advances and stores the log start offset, and waits until the followers
//! that are alive have done so too (KIP-107).

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Call, Handler};
use crate::Broker;
use crate::duplicates::merge_partitions;
use crate::error_mapping;
use ottla_base::common::{NO_OFFSET, RetryBackoff, millis};
use ottla_base::env::Instant;
use ottla_metadata as metadata;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use ottla_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};

const POLL_INTERVAL_MAX: Duration = Duration::from_millis(100);

impl Handler for DeleteRecordsRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let merged = merge_partitions(
            call.request.topics.clone(),
            |it| it.name.clone(),
            |it| &mut it.partitions,
            |it| it.partition_index,
        );
        let topics = merged.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|partition| {
                let index = partition.partition_index;
                let outcome = delete_records(broker, &topic.name, index, partition.offset);
                let (code, low_watermark) = match outcome {
                    Ok(low_watermark) => (ErrorCode::None, low_watermark),
                    Err(code) => (code, NO_OFFSET),
                };
                DeleteRecordsPartitionResult::default()
                    .with_partition_index(index)
                    .with_low_watermark(low_watermark)
                    .with_error_code(code as i16)
            });
            DeleteRecordsTopicResult::default()
                .with_name(topic.name.clone())
                .with_partitions(partitions.collect())
        });
        let mut topics: Vec<_> = topics.collect();
        let timeout = millis(call.request.timeout_ms);
        let deadline = broker.env.clock.deadline_in(timeout);
        store_starts(broker, &mut topics).await;
        for topic in &mut topics {
            for result in topic.partitions.iter_mut().filter(|result| result.error_code == 0) {
                wait_for_followers(broker, &topic.name, result, deadline).await;
            }
        }
        DeleteRecordsResponse::default().with_topics(topics)
    }
}

/// Fails the deletions that a crash could still undo.
async fn store_starts(broker: &Broker, topics: &mut [DeleteRecordsTopicResult]) {
    let mut results = BTreeMap::new();
    let mut partitions = Vec::new();
    for topic in topics {
        for result in topic.partitions.iter_mut().filter(|result| result.error_code == 0) {
            if let Ok(partition) = broker.replica(&topic.name, result.partition_index) {
                results.insert(partition.name(), result);
                partitions.push(partition);
            }
        }
    }
    if partitions.is_empty() {
        return;
    }
    let (replicas, all) = (broker.replicas.clone(), partitions.clone());
    let storing = broker.env.tasks.spawn_blocking(move || replicas.store_starts(partitions));
    for partition in storing.await.unwrap_or(all) {
        if let Some(result) = results.get_mut(&partition.name()) {
            result.error_code = ErrorCode::KafkaStorageError as i16;
        }
    }
}

/// Replaces the leader's start offset in `result` with the low watermark, once that has reached it.
async fn wait_for_followers(
    broker: &Broker,
    topic: &str,
    result: &mut DeleteRecordsPartitionResult,
    deadline: Instant,
) {
    let clock = &broker.env.clock;
    let start_offset = result.low_watermark;
    let mut backoff = RetryBackoff::default();
    let code = loop {
        let image = broker.image();
        let is_alive = |id| image.broker(id).is_some_and(|node| !node.is_fenced);
        let partition = broker.replica(topic, result.partition_index);
        match partition.and_then(|partition| partition.low_watermark(is_alive)) {
            Ok(low_watermark) => result.low_watermark = low_watermark,
            Err(error) => break error_mapping::replica_code(&error),
        }
        if result.low_watermark >= start_offset {
            return;
        }
        if clock.now() >= deadline {
            break ErrorCode::RequestTimedOut;
        }
        clock.sleep(backoff.next_delay(POLL_INTERVAL_MAX)).await;
    };
    result.error_code = code as i16;
}

fn delete_records(
    broker: &Broker,
    topic: &str,
    partition: i32,
    before: i64,
) -> Result<i64, ErrorCode> {
    if metadata::is_internal_topic(topic) {
        return Err(ErrorCode::InvalidTopicException);
    }
    if broker.image().is_read_only() {
        return Err(ErrorCode::PolicyViolation);
    }
    if broker.is_schemas_topic(topic) {
        // The response has no room for a message.
        tracing::warn!(
            "DeleteRecords is refused for {topic}: delete subjects in the schema registry, or turn ottla.registry off first"
        );
        return Err(ErrorCode::PolicyViolation);
    }
    let partition = broker.replica(topic, partition);
    let deleted = partition.and_then(|partition| partition.delete_records(before));
    deleted.map_err(|error| error_mapping::replica_code(&error))
}
