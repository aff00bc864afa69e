//! Microbenchmarks of the hot functions (`cargo bench -p benches`): decoding, validating and
//! appending a 16 KB Produce, lookups by offset and timestamp, and response encoding.
//!
//! Use the timings to compare two builds on one quiet machine. CI catches regressions with the
//! `instructions` bench instead.

#[allow(dead_code, reason = "shared with the other bench, which uses the rest")]
mod support;

use std::hint::black_box;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use ottla_base::common::{BrokerId, LeaderEpoch, TopicId, TopicPartition, VerificationGuard};
use ottla_base::env::{Files, Random};
use ottla_protocol::StrBytes;
use ottla_protocol::batch::{
    BatchBuilder, BatchRules, CheckedBatch, Codec, Compression, check, compute_crc,
};
use ottla_protocol::messages::{FetchResponse, ProduceRequest, ProduceResponse, fetch, produce};
use ottla_protocol::wire::{ResponseChunks, ResponseRecords, WireRequest, WireResponse};
use ottla_storage::{
    Cut, CutOutcome, LocalBase, LockedDir, Log, LogConfig, LogDirOptions, LogDirOwner,
};
use support::{NOW_MS, PRODUCE_VERSION, TOPIC, batch, produce_frame};

/// The number of 100-byte records in a Java producer's default batch.
const RECORDS: usize = 150;
const RECORD_BYTES: usize = 100;
/// The log is truncated above this size, so that the bench cannot fill the disk.
const LOG_BYTES_MAX: u64 = 64 << 20;
/// Small enough that the search log has sealed segments, whose indexes are memory-mapped.
const SEARCH_SEGMENT_BYTES: u32 = 16 << 20;
const SEARCH_LOG_BYTES: u64 = 120 << 20;

fn uncompressed_batch() -> Bytes {
    batch(RECORDS, RECORD_BYTES, Codec::NONE)
}

fn bench_requests(criterion: &mut Criterion) {
    let records = uncompressed_batch();
    let frame = produce_frame(PRODUCE_VERSION, 0, &records);
    let mut group = criterion.benchmark_group("produce 16 KB");
    group.throughput(Throughput::Bytes(records.len() as u64));
    group.bench_function("guard and decode", |bench| {
        bench.iter(|| {
            let (header, mut body) = support::parse_and_guard(black_box(frame.clone()));
            ProduceRequest::decode(&mut body, header.version).expect("a Produce")
        });
    });
    group.bench_function("crc", |bench| bench.iter(|| compute_crc(black_box(&records))));
    group.finish();
}

fn bench_batch_validation(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("batch check, 16 KB of records");
    let lz4 = batch(RECORDS, RECORD_BYTES, Codec::with_default_level(Compression::Lz4));
    for (name, batch) in [("uncompressed", uncompressed_batch()), ("lz4", lz4)] {
        group.throughput(Throughput::Bytes((RECORDS * RECORD_BYTES) as u64));
        group.bench_function(name, |bench| bench.iter(|| validate(black_box(&batch))));
    }
    group.finish();
}

fn bench_log(criterion: &mut Criterion) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut log = new_log(dir.path(), LogConfig::default());
    let batch = validate(&uncompressed_batch());
    let mut group = criterion.benchmark_group("log");
    group.throughput(Throughput::Bytes(batch.bytes.len() as u64));
    group.bench_function("append 16 KB", |bench| bench.iter(|| append(&mut log, &batch)));
    while log.size_bytes() < LOG_BYTES_MAX / 2 {
        append(&mut log, &batch);
    }
    let end = log.end_offset();
    group.bench_function("plan a fetch", |bench| {
        bench.iter(|| {
            log.read(black_box(end / 2), end, 1 << 20, true).expect("the offset is in the log")
        });
    });
    group.finish();
}

/// Finds a batch by offset and by timestamp, in a sealed segment and in the active one.
fn bench_searches(criterion: &mut Criterion) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let log = build_search_log(dir.path());
    let end = log.end_offset();
    let mut group = criterion.benchmark_group("find a batch");
    let active = log.active_base_offset();
    for (name, offset) in [("sealed", end / 2 + 7), ("active", active + (end - active) / 2)] {
        let plan = log.plan_read(offset, end).expect("the offset is in the log");
        group.bench_function(format!("by offset, {name}"), |bench| {
            bench.iter(|| black_box(&plan).locate(1, true).expect("the bench's log is accessible"));
        });
        // Timestamps advance by one millisecond per offset.
        let plan = log.plan_timestamp_search(NOW_MS + offset);
        group.bench_function(format!("by time, {name}"), |bench| {
            let lookup =
                || black_box(&plan).first_at_or_after().expect("the bench's log is accessible");
            assert_eq!(lookup().map(|lookup| lookup.offset), Some(offset));
            bench.iter(lookup);
        });
    }
    group.bench_function("plan by offset", |bench| {
        bench.iter(|| log.plan_read(black_box(end / 2), end).expect("the offset is in the log"));
    });
    group.bench_function("plan by time", |bench| {
        bench.iter(|| log.plan_timestamp_search(black_box(NOW_MS + end / 2)));
    });
    group.finish();
}

/// Builds several segments of one-record batches, so that a lookup also has to scan past an index
/// entry.
fn build_search_log(path: &std::path::Path) -> Log {
    let config = LogConfig { segment_bytes: SEARCH_SEGMENT_BYTES, ..LogConfig::default() };
    let mut log = new_log(path, config);
    while log.size_bytes() < SEARCH_LOG_BYTES {
        let mut builder = BatchBuilder::new(0);
        builder.push(NOW_MS + log.end_offset(), None, Some(&[b'v'; 1000]), &[]);
        log.append(
            &builder.build_checked(),
            VerificationGuard::NotRequired,
            LeaderEpoch(0),
            NOW_MS,
            None,
        )
        .expect("the disk has space");
    }
    log
}

/// Encodes a handler's response into the buffers that are written to the socket.
fn bench_responses(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("encode a response");
    for partitions in [1, 100] {
        let produce = produce_response(partitions);
        group.bench_function(format!("produce v12, partitions: {partitions}"), |bench| {
            bench.iter(|| encode_response(black_box(&produce), 12));
        });
        let fetch = fetch_response(partitions, &uncompressed_batch());
        group.bench_function(format!("fetch v12, partitions: {partitions}"), |bench| {
            bench.iter(|| encode_response(black_box(&fetch), 12));
        });
    }
    group.finish();
}

fn encode_response(response: &impl WireResponse, version: i16) -> usize {
    let mut pieces = ResponseChunks::new();
    response.encode_chunks(&mut pieces, version).expect("a valid response");
    black_box(pieces.finish()).len()
}

fn produce_response(partitions: i32) -> ProduceResponse {
    let partition = |index| produce::PartitionProduceResponse {
        index,
        base_offset: 1_000_000,
        log_start_offset: 0,
        ..Default::default()
    };
    let topic = produce::TopicProduceResponse {
        name: StrBytes::from_static_str(TOPIC),
        partition_responses: (0..partitions).map(partition).collect(),
        ..Default::default()
    };
    ProduceResponse { responses: vec![topic], ..Default::default() }
}

fn fetch_response(partitions: i32, records: &Bytes) -> FetchResponse {
    let partition = |partition_index| fetch::PartitionData {
        partition_index,
        high_watermark: 1_000_000,
        last_stable_offset: 1_000_000,
        log_start_offset: 0,
        records: Some(ResponseRecords::InMemory(records.clone())),
        ..Default::default()
    };
    let topic = fetch::FetchableTopicResponse {
        topic: StrBytes::from_static_str(TOPIC),
        partitions: (0..partitions).map(partition).collect(),
        ..Default::default()
    };
    FetchResponse { responses: vec![topic], ..Default::default() }
}

fn validate(batch: &Bytes) -> CheckedBatch {
    check(batch, &BatchRules::defaults(NOW_MS)).expect("a valid batch")
}

fn append(log: &mut Log, batch: &CheckedBatch) {
    if log.size_bytes() > LOG_BYTES_MAX {
        let skip = Cut::Skip(LocalBase::at_start(log.end_offset()));
        assert!(matches!(log.cut(&skip, NOW_MS), Ok(CutOutcome::Done)));
    }
    log.append(batch, VerificationGuard::NotRequired, LeaderEpoch(0), NOW_MS, None)
        .expect("the disk has space");
}

fn new_log(path: &std::path::Path, config: LogConfig) -> Log {
    let identity = LogDirOwner { cluster_id: None, node_id: BrokerId(1) };
    let options = LogDirOptions::default();
    let dir = LockedDir::acquire(&Files::Real, path, &identity)
        .and_then(|it| it.open(&Random::seeded(1), &identity, &options));
    let config = Arc::new(ArcSwap::from_pointee(config));
    let topic_id = TopicId(uuid::Uuid::from_u128(1));
    let dir = dir.expect("a log directory");
    dir.create_log(&TopicPartition::new(TOPIC, 0), topic_id, config, NOW_MS).expect("a log")
}

fn short_run_config() -> Criterion {
    Criterion::default()
        .warm_up_time(Duration::from_millis(500))
        .measurement_time(Duration::from_secs(2))
}

criterion_group! {
    name = hot;
    config = short_run_config();
    targets = bench_requests, bench_batch_validation, bench_log, bench_searches, bench_responses
}
criterion_main!(hot);
