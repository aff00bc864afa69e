//! Tests of Ottla's codecs and schema table, with kafka-protocol as an independent implementation.

use std::path::Path;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey as CrateKey, RequestKind, ResponseKind};

use super::StrBytes;
use super::api::{self, ApiKey};
use super::messages::*;
use super::sample::generate_sample;
use super::schema::{HasMessageSchema, MessageSchema, Versions};
use super::schema_json::all_messages;
use super::wire::{
    self, DecodeError, EncodeError, FieldError, MessageCodec, ResponseChunk, ResponseChunks,
    ResponseRecords,
};
use ottla_base::env::{FileSlice, Files, OpenMode};

fn find_schema(name: &str) -> &'static MessageSchema {
    all_messages().into_iter().find(|message| message.schema.name == name).unwrap()
}

#[test]
fn samples_round_trip_through_kafka_protocol() {
    for spec in api::supported_apis() {
        // The library does not know Ottla's own keys.
        let Ok(library_key) = CrateKey::try_from(spec.key as i16) else { continue };
        let request = find_schema(&format!("{}Request", spec.key));
        let response = find_schema(&format!("{}Response", spec.key));
        for (version, seed) in
            (spec.min_version..=spec.max_version).flat_map(|v| (0..20).map(move |s| (v, s)))
        {
            let mut out = BytesMut::new();
            // The library refuses null metrics, which Kafka reads.
            if spec.key != ApiKey::PushTelemetry {
                let body = Bytes::from(generate_sample(request, version, seed, 3).bytes);
                let mut rest = body.clone();
                let decoded = RequestKind::decode(library_key, &mut rest, version).unwrap();
                decoded.encode(&mut out, version).unwrap();
                assert_eq!((out.split().freeze(), rest.len()), (body, 0), "{spec:?} {version}");
            }
            let body = Bytes::from(generate_sample(response, version, seed, 3).bytes);
            let mut rest = body.clone();
            let decoded = ResponseKind::decode(library_key, &mut rest, version).unwrap();
            decoded.encode(&mut out, version).unwrap();
            assert_eq!((out.split().freeze(), rest.len()), (body, 0), "{spec:?} {version}");
        }
    }
}

/// Concatenates in-memory chunks. Panics on a file chunk.
fn concat_chunks(chunks: &[ResponseChunk]) -> Vec<u8> {
    let bytes = |chunk: &ResponseChunk| match chunk {
        ResponseChunk::Bytes(bytes) => bytes.clone(),
        ResponseChunk::File(slice) => panic!("{slice:?}"),
    };
    chunks.iter().map(bytes).collect::<Vec<Bytes>>().concat()
}

/// Asserts that samples of every version re-encode to the same bytes, contiguously and as chunks.
macro_rules! assert_round_trips {
    ($($message:ty),* $(,)?) => {$({
        let message = &<$message as HasMessageSchema>::MESSAGE;
        let Versions { first, last } = message.versions;
        for (version, seed) in (first..=last).flat_map(|v| (0..20).map(move |s| (v, s))) {
            let body = Bytes::from(generate_sample(message, version, seed, 3).bytes);
            let mut rest = body.clone();
            let value = <$message>::decode(&mut rest, version).unwrap();
            let (mut out, mut chunks) = (BytesMut::new(), ResponseChunks::new());
            value.encode(&mut out, version).unwrap();
            value.encode(&mut chunks, version).unwrap();
            let name = stringify!($message);
            assert_eq!((&out[..], rest.len()), (&body[..], 0), "{name} {version}: {value:?}");
            assert_eq!(concat_chunks(&chunks.finish()), body, "{name} {version}");
        }
    })*};
}

#[test]
fn samples_round_trip_through_our_codecs() {
    use super::records::{group::*, metadata::*};
    assert_round_trips! {
        ProduceRequest, ProduceResponse, FetchRequest, FetchResponse, ListOffsetsRequest,
        ListOffsetsResponse, OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest,
        OffsetFetchResponse, ApiVersionsRequest, ApiVersionsResponse, DeleteGroupsRequest,
        DeleteGroupsResponse, WriteTxnMarkersRequest, WriteTxnMarkersResponse, TxnOffsetCommitRequest,
        TxnOffsetCommitResponse, OffsetCommitKey, OffsetCommitValue, GroupMetadataKey,
        GroupMetadataValue, LegacyOffsetCommitKey, LegacyOffsetCommitValue, RegisterBrokerRecord,
        UnregisterBrokerRecord, TopicRecord, PartitionRecord, ConfigRecord, PartitionChangeRecord,
        FenceBrokerRecord, UnfenceBrokerRecord, RemoveTopicRecord, FeatureLevelRecord,
        ProducerIdsRecord, BrokerRegistrationChangeRecord, NoOpRecord,
    }
    assert_round_trips! {
        EnvelopeRequest, EnvelopeResponse, FetchSnapshotRequest, FetchSnapshotResponse,
        BrokerRegistrationRequest, BrokerHeartbeatRequest, BrokerHeartbeatResponse,
        AssignReplicasToDirsRequest, UpdateRaftVoterRequest, UpdateRaftVoterResponse,
    }
}

#[test]
fn tables_and_api_keys_agree_on_versions_and_flexibility() {
    for spec in api::supported_apis() {
        let request = request_schema(spec.key).unwrap();
        let response = find_schema(&format!("{}Response", spec.key));
        for version in spec.min_version..=spec.max_version {
            for message in [request, response] {
                assert!(message.versions.contains(version), "{spec:?} {version}");
                assert_eq!(message.flexible.contains(version), spec.is_flexible(version));
            }
        }
    }
}

#[test]
fn every_sample_is_read_by_the_codec_that_serves_it() {
    for spec in api::supported_apis() {
        for version in spec.min_version..=spec.max_version {
            let sample = generate_sample(request_schema(spec.key).unwrap(), version, 1, 3);
            let mut body = Bytes::from(sample.bytes);
            assert_eq!(decode_any(spec.key, &mut body, version), Ok(()), "{spec:?} {version}");
            assert!(body.is_empty());
        }
    }
}

#[test]
fn records_of_a_produce_are_slices_of_the_frame() {
    let records = Bytes::from(vec![7; 5000]);
    let partition = produce::PartitionProduceData { index: 1, records: Some(records) };
    let request = ProduceRequest {
        topic_data: vec![produce::TopicProduceData {
            name: StrBytes::from_static_str("t"),
            partition_data: vec![partition],
            ..Default::default()
        }],
        ..Default::default()
    };
    let mut out = BytesMut::new();
    request.encode(&mut out, 12).unwrap();
    let frame = out.freeze();
    let decoded = ProduceRequest::decode(&mut frame.clone(), 12).unwrap();
    let slice = decoded.topic_data[0].partition_data[0].records.clone().unwrap();
    assert!(frame.as_ptr_range().contains(&slice.as_ptr()));
    assert_eq!(decoded, request);
}

#[test]
fn records_of_a_fetch_response_are_not_copied() {
    let records = Bytes::from(vec![7; 5000]);
    let stored = ResponseRecords::InMemory(records.clone());
    let partition = fetch::PartitionData { records: Some(stored), ..Default::default() };
    let topic = fetch::FetchableTopicResponse { partitions: vec![partition], ..Default::default() };
    let response = FetchResponse { responses: vec![topic], ..Default::default() };
    let mut contiguous = BytesMut::new();
    let mut chunks = ResponseChunks::new();
    wire::WireResponse::encode(&response, &mut contiguous, 16).unwrap();
    wire::WireResponse::encode_chunks(&response, &mut chunks, 16).unwrap();
    assert_eq!(chunks.size_bytes(), contiguous.len());
    let chunks = chunks.finish();
    assert_eq!(concat_chunks(&chunks), contiguous);
    let is_shared = |chunk: &ResponseChunk| match chunk {
        ResponseChunk::Bytes(bytes) => bytes.as_ptr() == records.as_ptr(),
        ResponseChunk::File(_) => false,
    };
    assert!(chunks.iter().any(is_shared));
}

#[test]
fn decode_errors_name_the_malformed_field() {
    #[rustfmt::skip]
    let table: [(&[u8], i16, _, _); 5] = [
        (b"",                            8, "transactional_id", FieldError::Truncated),
        (b"\xff\xff\0\x01\0\0",          8, "timeout_ms",       FieldError::Truncated),
        (b"\0\x09t",                     8, "transactional_id", FieldError::InvalidLength),
        (b"\xff\xff\0\x01\0\0\0\0\xff\xff\xff\xff", 8, "topic_data", FieldError::UnexpectedNull),
        (b"\x00\0\x01\0\0\0\0\xff\xff\xff\x7f",     9, "topic_data", FieldError::TooManyElements),
    ];
    for (body, version, field, cause) in table {
        let error = ProduceRequest::decode(&mut Bytes::from_static(body), version).unwrap_err();
        assert_eq!(error, DecodeError::Field { field, error: cause });
    }
    let error = ProduceRequest::decode(&mut Bytes::new(), 2).unwrap_err();
    assert_eq!(error, DecodeError::Version { message: "ProduceRequest", version: 2 });
}

#[test]
fn text_that_is_not_utf8_is_replaced_as_kafka_does() {
    let mut body = Bytes::from_static(b"\0\0\0\x01\0\x03g\xffh");
    let request = DeleteGroupsRequest::decode(&mut body, 1).unwrap();
    assert_eq!(request.groups_names[0].as_str(), "g\u{fffd}h");
}

#[test]
fn encoding_rejects_unrepresentable_values_and_omits_fields_of_other_versions() {
    let response = |name: String| ListOffsetsResponse {
        topics: vec![list_offsets::ListOffsetsTopicResponse {
            name: StrBytes::from_string(name),
            ..Default::default()
        }],
        throttle_time_ms: 9,
    };
    let mut out = BytesMut::new();
    response("t".into()).encode(&mut out, 1).unwrap();
    assert_eq!(&out[..], b"\0\0\0\x01\0\x01t\0\0\0\0");
    for version in [1, 6] {
        let error = response("t".repeat(32_768)).encode(&mut out, version).unwrap_err();
        assert_eq!(error, EncodeError::TooLong { field: "name", length: 32_768 });
    }
    let request = OffsetFetchRequest { topics: None, ..Default::default() };
    assert!(request.encode(&mut out, 2).is_ok());
    let error = request.encode(&mut out, 1).unwrap_err();
    assert_eq!(error, EncodeError::Null { field: "topics", version: 1 });
}

#[test]
fn file_backed_records_become_a_separate_chunk() {
    let files = Files::Sim(Default::default());
    files.write(Path::new("/stored"), &[7; 100]).unwrap();
    let file = Arc::new(files.open(Path::new("/stored"), OpenMode::Read).unwrap());
    let slice = FileSlice::new(file, 10, 80);
    let response_with = |stored| {
        let partition = fetch::PartitionData { records: Some(stored), ..Default::default() };
        let partitions = vec![partition];
        let topic = fetch::FetchableTopicResponse { partitions, ..Default::default() };
        FetchResponse { responses: vec![topic], ..Default::default() }
    };
    for version in [4, 11, 12, 18] {
        let mut chunks = ResponseChunks::new();
        wire::WireResponse::encode_chunks(
            &response_with(ResponseRecords::InFile(slice.clone())),
            &mut chunks,
            version,
        )
        .unwrap();
        let mut expected = BytesMut::new();
        let stored = ResponseRecords::InMemory(Bytes::from(vec![7; 80]));
        wire::WireResponse::encode(&response_with(stored), &mut expected, version).unwrap();
        assert_eq!(chunks.size_bytes(), expected.len());
        let mut out = Vec::new();
        let mut file_chunks = 0;
        for chunk in chunks.finish() {
            match chunk {
                ResponseChunk::Bytes(bytes) => out.extend_from_slice(&bytes),
                ResponseChunk::File(sent) => {
                    assert_eq!(sent, slice);
                    file_chunks += 1;
                    out.extend_from_slice(&[7; 80]);
                }
            }
        }
        assert_eq!((&out[..], file_chunks), (&expected[..], 1), "version {version}");
    }
}
