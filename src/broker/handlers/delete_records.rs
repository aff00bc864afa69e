//! DeleteRecords (key 21): advances the log start offset (KIP-107).

use super::{Call, Handler};
use crate::broker::Broker;
use crate::broker::duplicates::dedup_partitions;
use crate::broker::error_mapping;
use crate::metadata;
use crate::protocol::error::ErrorCode;
use crate::protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use crate::protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};

/// The low watermark that Kafka reports with an error.
const NO_LOW_WATERMARK: i64 = -1;

pub struct Api;

impl Handler for Api {
    type Request = DeleteRecordsRequest;

    async fn handle(broker: &Broker, call: &Call<DeleteRecordsRequest>) -> DeleteRecordsResponse {
        let offsets_by_topic = dedup_partitions(call.request.topics.iter().map(|topic| {
            (
                &topic.name,
                topic
                    .partitions
                    .iter()
                    .map(|partition| (partition.partition_index, partition.offset)),
            )
        }));
        let topics = offsets_by_topic.into_iter().map(|(name, offsets)| {
            let partitions = offsets.into_iter().map(|(index, offset)| {
                let outcome = delete_records(broker, name, index, offset);
                let (code, low_watermark) = match outcome {
                    Ok(low_watermark) => (ErrorCode::None, low_watermark),
                    Err(code) => (code, NO_LOW_WATERMARK),
                };
                DeleteRecordsPartitionResult::default()
                    .with_partition_index(index)
                    .with_low_watermark(low_watermark)
                    .with_error_code(code as i16)
            });
            DeleteRecordsTopicResult::default()
                .with_name(name.clone())
                .with_partitions(partitions.collect())
        });
        DeleteRecordsResponse::default().with_topics(topics.collect())
    }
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
    let partition = broker.replica(topic, partition);
    let deleted = partition.and_then(|partition| partition.delete_records(before));
    deleted.map_err(|error| error_mapping::replica_code(&error))
}
