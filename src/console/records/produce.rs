//! Writes one record with the user's Produce, on the node that leads its partition.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::batch::memory_bytes;
use super::leader_of;
use super::memory::{Blob, Memory};
use crate::PageError;
use crate::audit::Target;
use crate::page::PageResult;
use crate::query::{Change, Query};
use crate::text::{NumberText, wire};
use crate::topics::refuse_internal;
use crate::visit::Visit;
use ottla_base::common::Offset;
use ottla_metadata::TopicImage;
use ottla_protocol::batch::{BatchBuilder, Codec, Compression, Record, RecordHeader};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::ProduceRequest;
use ottla_protocol::messages::produce::{PartitionProduceData, TopicProduceData};

/// A record is copied into a batch, into a request, and perhaps for the log.
const PRODUCE_MEMORY_FACTOR: usize = 3;
/// A query holds a record's base64 in its JSON, in its message, and in its frame.
const QUERY_MEMORY_FACTOR: usize = 4;
/// What a codec takes at its default level.
const COMPRESSOR_BYTES: usize = 4 << 20;
/// Every node takes a query with a record up to this size.
const SMALL_BYTES_MAX: usize = 1 << 20;

#[derive(Serialize, Deserialize)]
pub struct SendQuery {
    topic: String,
    partition: i32,
    key: Option<Blob>,
    value: Option<Blob>,
    headers: Vec<(Blob, Option<Blob>)>,
    /// That of the original, as its page names it.
    compression: String,
}

impl Query for SendQuery {
    const NAME: &'static str = "send";
    type Answer = Offset;

    fn answer(&self, visit: &Visit) -> PageResult<Offset> {
        let bytes = |blob: &Option<Blob>| -> Option<Bytes> { Some(blob.as_ref()?.0.clone()) };
        let headers =
            self.headers.iter().map(|it| RecordHeader { key: it.0.0.clone(), value: bytes(&it.1) });
        let record = Record {
            offset: 0,
            timestamp: visit.now_ms(),
            key: bytes(&self.key),
            value: bytes(&self.value),
            headers: headers.collect(),
        };
        // The query is in memory already, so it must not wait for more.
        produce_here(
            visit,
            &self.topic,
            self.partition,
            &record,
            &self.compression,
            &Memory::of(visit),
        )
    }
}

impl Change for SendQuery {
    fn target(&self) -> Target {
        Target::of(&[("topic", &self.topic), ("partition", &self.partition.to_string())])
    }
}

/// Returns the record's offset.
pub fn produce(
    visit: &Visit,
    topic: &TopicImage,
    partition: i32,
    record: Record,
    compression: &str,
    memory: &Memory,
) -> PageResult<Offset> {
    let leader = leader_of(topic, partition)?;
    if leader == visit.broker().id {
        return produce_here(visit, &topic.name, partition, &record, compression, memory);
    }
    let size_bytes = memory_bytes(&record);
    let _query = memory.charge(QUERY_MEMORY_FACTOR * size_bytes)?;
    let query = SendQuery {
        topic: topic.name.to_string(),
        partition,
        key: record.key.map(Blob),
        value: record.value.map(Blob),
        headers: record.headers.into_iter().map(|it| (Blob(it.key), it.value.map(Blob))).collect(),
        compression: compression.to_owned(),
    };
    match visit.ask(leader, &query) {
        // A node closes the connection on a request that exceeds its limit.
        Err(_) if size_bytes > SMALL_BYTES_MAX && visit.frozen_nodes.borrow().contains(&leader) => {
            Err(PageError::unavailable(format!(
                "Node {leader} has not confirmed the record. On the way there it has {}, which may exceed that node's largest request. Look whether it has arrived, and otherwise use that node's console or a producer.",
                (size_bytes / 3 * 4).bytes_text()
            )))
        }
        result => result,
    }
}

/// A record that would exceed `bytes_max` is compressed as its original was.
pub fn build_batch(
    record: &Record,
    compression: &str,
    bytes_max: usize,
    memory: &Memory,
) -> PageResult<Bytes> {
    let mut batch = BatchBuilder::new(0);
    batch.push(record.timestamp, record.key.as_deref(), record.value.as_deref(), &record.headers);
    let compression = [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd]
        .into_iter()
        .find(|it| format!("{it:?}").eq_ignore_ascii_case(compression));
    match compression {
        Some(compression) if batch.size_bytes() > bytes_max => {
            let _compressor = memory.charge(COMPRESSOR_BYTES)?;
            Ok(batch.codec(Codec::with_default_level(compression)).build())
        }
        _ => Ok(batch.build()),
    }
}

fn produce_here(
    visit: &Visit,
    topic: &str,
    index: i32,
    record: &Record,
    compression: &str,
    memory: &Memory,
) -> PageResult<Offset> {
    refuse_internal(topic)?;
    let _copies = memory.charge(PRODUCE_MEMORY_FACTOR * memory_bytes(record))?;
    let partition = visit.broker().replicas.topics.partition(topic, index);
    let bytes_max = partition.map_or(usize::MAX, |it| it.config().max_message_bytes as usize);
    let batch = build_batch(record, compression, bytes_max, memory)?;
    let size = batch.len().bytes_text();
    let partition_data = vec![PartitionProduceData { index, records: Some(batch) }];
    let topic_data =
        vec![TopicProduceData { name: wire(topic), partition_data, ..Default::default() }];
    let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 8000, topic_data };
    let response = visit.send(&request, 9)?;
    let answer = response.responses.iter().flat_map(|it| &it.partition_responses).next();
    let answer = answer.ok_or_else(|| {
        PageError::unavailable("The leader gave no offset. Look whether the record is there.")
    })?;
    let too_large =
        format!("The record has {size}. Shorten it, or raise the topic's max.message.bytes.");
    let reason = match ErrorCode::check(answer.error_code) {
        Err(ErrorCode::MessageTooLarge) => Some(&*too_large),
        Err(ErrorCode::KafkaStorageError) => {
            Some("The leader's disk is full or has failed. See Cluster.")
        }
        _ => answer
            .record_errors
            .iter()
            .find_map(|it| it.batch_index_error_message.as_deref())
            .or(answer.error_message.as_deref()),
    };
    PageError::check(answer.error_code, reason)?;
    Ok(answer.base_offset)
}
