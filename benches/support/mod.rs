//! Builds the batches and request frames that the benches share.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{FetchRequest, ProduceRequest, TopicName};
use kafka_protocol::protocol::{Encodable, Request, StrBytes};
use ottla_protocol::batch::{BatchBuilder, Codec};
use ottla_protocol::guard;
use ottla_protocol::header::RequestHeader;

/// A fixed timestamp, so that batches are identical in every run.
pub const NOW_MS: i64 = 1_700_000_000_000;
pub const TOPIC: &str = "measured";
pub const TOPIC_NAME: TopicName = TopicName(StrBytes::from_static_str(TOPIC));
/// The first version with compact fields, as today's clients send them.
pub const PRODUCE_VERSION: i16 = 9;

/// A batch of `records` keyless records of `value_bytes` each.
pub fn batch(records: usize, value_bytes: usize, codec: Codec) -> Bytes {
    let value: Vec<u8> = (0..value_bytes).map(|index| b'a' + (index % 23) as u8).collect();
    let mut builder = BatchBuilder::new(0).codec(codec);
    (0..records).for_each(|_| builder.push(NOW_MS, None, Some(&value), &[]));
    builder.build()
}

/// Produce with acks=all and one batch; without the size field.
pub fn produce_frame(version: i16, partition: i32, records: &Bytes) -> Bytes {
    let data =
        PartitionProduceData::default().with_index(partition).with_records(Some(records.clone()));
    let topic = TopicProduceData::default().with_name(TOPIC_NAME).with_partition_data(vec![data]);
    let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000);
    frame(&request.with_topic_data(vec![topic]), version)
}

/// Fetch v12 from `offset` of `partition`, outside a session; without the size field.
pub fn fetch_frame(partition: i32, offset: i64, bytes_max: i32) -> Bytes {
    let wanted = FetchPartition::default()
        .with_partition(partition)
        .with_fetch_offset(offset)
        .with_partition_max_bytes(bytes_max);
    let topic = FetchTopic::default().with_topic(TOPIC_NAME).with_partitions(vec![wanted]);
    let request = FetchRequest::default().with_max_wait_ms(500).with_min_bytes(1);
    frame(&request.with_max_bytes(bytes_max).with_topics(vec![topic]), 12)
}

/// Runs the steps that precede dispatch: header parsing and the wire guard. Panics on an invalid
/// frame.
pub fn parse_and_guard(mut frame: Bytes) -> (RequestHeader, Bytes) {
    let header = RequestHeader::parse(&mut frame).expect("a header");
    let charge_max = guard::charge_max(frame.len());
    guard::check(header.key, header.version, &frame, charge_max).expect("a valid body");
    (header, frame)
}

pub fn frame<R: Request>(request: &R, version: i16) -> Bytes {
    let header = kafka_protocol::messages::RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_client_id(Some(StrBytes::from_static_str("bench")));
    let mut out = BytesMut::with_capacity(128);
    header.encode(&mut out, R::header_version(version)).expect("a header");
    request.encode(&mut out, version).expect("a supported version");
    out.freeze()
}
