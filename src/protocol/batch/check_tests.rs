//! Table-driven and property tests of batch validation.

use super::*;
use crate::batch::{BatchBuilder, BatchProducer, RecordHeader, records};
use ottla_base::common::{ProducerEpoch, ProducerId};
use proptest::prelude::*;

const NOW_MS: i64 = 1_700_000_000_000;

fn three_records(codec: Codec) -> BatchBuilder {
    let mut builder = BatchBuilder::new(0).codec(codec);
    builder.push(NOW_MS, Some(b"a"), Some(b"1"), &[]);
    builder.push(NOW_MS + 7, None, Some(b"2"), &[]);
    builder.push(NOW_MS - 7, Some(b""), None, &[]);
    builder
}

/// Overwrites bytes of `batch` at `position` and recomputes the CRC.
fn patch(batch: &Bytes, position: usize, replacement: &[u8]) -> Bytes {
    let mut bytes = batch.to_vec();
    bytes[position..position + replacement.len()].copy_from_slice(replacement);
    let crc = compute_crc(&bytes).to_be_bytes();
    bytes[17..21].copy_from_slice(&crc);
    bytes.into()
}

fn rules() -> BatchRules {
    BatchRules::defaults(NOW_MS)
}

fn all_codecs() -> [Codec; 5] {
    use Compression::{Gzip, Lz4, None, Snappy, Zstd};
    [None, Gzip, Snappy, Lz4, Zstd].map(Codec::with_default_level)
}

#[test]
fn a_valid_batch_keeps_its_bytes_and_gets_its_real_max_timestamp() {
    for codec in all_codecs() {
        let sent = patch(&three_records(codec).build(), 35, &0_i64.to_be_bytes());
        let checked = check(&sent, &rules()).expect("a valid batch");
        assert_eq!(checked.bytes, sent, "{codec:?}");
        assert_eq!((checked.max_timestamp, checked.offset_delta_of_max_timestamp), (NOW_MS + 7, 1));
    }
}

#[test]
fn invalid_header_fields_are_rejected() {
    let valid = three_records(Codec::NONE).build();
    let with_id = |sequence| {
        let producer = BatchProducer {
            id: ProducerId(7),
            epoch: ProducerEpoch(0),
            base_sequence: sequence,
            transactional: false,
        };
        let mut builder = BatchBuilder::new(0).producer(producer);
        builder.push(NOW_MS, None, None, &[]);
        builder.build()
    };
    let control = {
        let mut builder = BatchBuilder::new(0).control();
        builder.push(NOW_MS, None, None, &[]);
        builder.build()
    };
    let crc = BatchHeader::parse(&valid).expect("good").crc;
    #[rustfmt::skip]
    let table = [
        ("base offset",     patch(&valid, 0, &5_i64.to_be_bytes()),   InvalidBatchError::BaseOffset(5)),
        ("negative delta",  patch(&valid, 23, &(-1_i32).to_be_bytes()), InvalidBatchError::OffsetRange(-1)),
        ("no records",      patch(&valid, 57, &0_i32.to_be_bytes()),  InvalidBatchError::RecordCount(0)),
        ("wrong delta",     patch(&valid, 23, &5_i32.to_be_bytes()),  InvalidBatchError::CountMismatch { last_offset_delta: 5, count: 3 }),
        ("control",         control,                                   InvalidBatchError::ControlBatch),
        ("no sequence",     with_id(-1),                               InvalidBatchError::Sequence(-1)),
    ];
    for (name, batch, invalid) in table {
        assert_eq!(check(&batch, &rules()), Err(invalid.into()), "{name}");
    }
    let mut flipped = valid.to_vec();
    flipped[70] ^= 1;
    let corrupt = BatchError::Corrupt { size_bytes: valid.len(), crc };
    assert_eq!(check(&flipped.into(), &rules()), Err(corrupt));
    let small = BatchRules { max_bytes: 80, ..rules() };
    let too_large = BatchError::TooLarge { size_bytes: valid.len(), max_bytes: 80 };
    assert_eq!(check(&valid, &small), Err(too_large));
    let unknown_codec = patch(&valid, 21, &5_i16.to_be_bytes());
    assert!(matches!(check(&unknown_codec, &rules()), Err(BatchError::UnknownCodec(_))));
}

#[test]
fn record_count_and_bytes_must_agree_in_every_codec() {
    for codec in all_codecs() {
        let valid = three_records(codec).build();
        for (count, has_trailing_bytes) in [(2, true), (4, false)] {
            let batch = patch(&valid, 57, &i32::to_be_bytes(count));
            let batch = patch(&batch, 23, &(count - 1).to_be_bytes());
            match check(&batch, &rules()) {
                Err(BatchError::Invalid(InvalidBatchError::TrailingBytes)) => {
                    assert!(has_trailing_bytes, "{codec:?}")
                }
                Err(BatchError::Invalid(InvalidBatchError::Record { index: 3, .. })) => {
                    assert!(!has_trailing_bytes)
                }
                other => panic!("{codec:?}, {count} records: {other:?}"),
            }
        }
    }
}

#[test]
fn a_partition_in_a_request_must_hold_exactly_one_batch() {
    use BatchError::{Framing, ZstdUnsupported};
    let valid = three_records(Codec::NONE).build();
    let join = |parts: &[&[u8]]| Bytes::from(parts.concat());
    let zstd = three_records(Codec::with_default_level(Compression::Zstd)).build();
    let corrupt = |error: &BatchError| matches!(error, BatchError::Corrupt { .. });
    #[rustfmt::skip]
    let table = [
        ("nothing",            Bytes::new(),                       9, Err(InvalidBatchError::NoBatch.into())),
        ("cut short",          valid.slice(..valid.len() - 1),       9, Err(InvalidBatchError::NoBatch.into())),
        ("magic 1",            patch(&valid, 16, &[1]),           9, Err(InvalidBatchError::Magic(1).into())),
        ("magic 3",            patch(&valid, 16, &[3]),           9, Err(Framing(BatchFramingError::Magic(3)))),
        ("size 13",            patch(&valid, 8, &[0, 0, 0, 13]),  9, Err(Framing(BatchFramingError::Size(13)))),
        ("two",                join(&[&valid, &valid]),              9, Err(InvalidBatchError::MultipleBatches.into())),
        ("one and a bit",      join(&[&valid, &valid[..40]]),        9, Ok(valid.clone())),
        ("zstd in v6",         zstd.clone(),                       6, Err(ZstdUnsupported { version: 6 })),
        ("zstd in v7",         zstd.clone(),                       7, Ok(zstd)),
    ];
    for (name, bytes, version, expected) in table {
        assert_eq!(extract_single_batch(&bytes, version), expected, "{name}");
    }
    let headless =
        extract_single_batch(&patch(&valid, 8, &[0, 0, 0, 40]), 9).expect_err("too small");
    assert!(corrupt(&headless), "{headless:?}");
}

#[test]
fn rejected_records_are_reported_with_kafkas_messages() {
    let compacted = BatchRules { is_compacted: true, ..rules() };
    let error = check(&three_records(Codec::NONE).build(), &compacted).expect_err("null key");
    let BatchError::InvalidRecords(errors) = &error else { panic!("{error:?}") };
    assert_eq!(errors.listed, [RecordError { batch_index: 1, kind: RecordErrorKind::NullKey }]);
    assert_eq!(
        error.message(&"t-0").as_deref(),
        Some(
            "One or more records have been rejected due to 1 record errors in total, and only \
             showing the first three errors at most: [RecordError(batchIndex=1, \
             message='Compacted topic cannot accept message without key in topic partition t-0')]"
        )
    );
    let strict = BatchRules { timestamp_after_max_ms: 5, timestamp_before_max_ms: 6, ..rules() };
    for codec in all_codecs() {
        let error = check(&three_records(codec).build(), &strict).expect_err("time");
        let BatchError::InvalidRecords(errors) = &error else { panic!("{error:?}") };
        let indexes: Vec<i32> = errors.listed.iter().map(|error| error.batch_index).collect();
        assert_eq!(indexes, [1, 2], "{codec:?}");
        assert_eq!(
            errors.listed[0].message(&"t-0"),
            format!(
                "Timestamp {} of message with offset 1 is out of range. The timestamp should be \
                 within [{}, {}]",
                NOW_MS + 7,
                NOW_MS - 6,
                NOW_MS + 5
            )
        );
    }
}

#[test]
fn records_that_share_a_timestamp_are_each_validated() {
    let key = Some(&b"k"[..]);
    let late = NOW_MS + 6;
    let mut builder = BatchBuilder::new(0);
    for (timestamp, key) in [(NOW_MS, key), (NOW_MS, None), (late, key), (late, key), (NOW_MS, key)]
    {
        builder.push(timestamp, key, None, &[]);
    }
    let result = check(
        &builder.build(),
        &BatchRules { is_compacted: true, timestamp_after_max_ms: 5, ..rules() },
    );
    let Err(BatchError::InvalidRecords(errors)) = result else { panic!("{result:?}") };
    assert_eq!(errors.listed.iter().map(|error| error.batch_index).collect::<Vec<_>>(), [1, 2, 3]);
}

#[test]
fn a_topic_with_log_append_time_accepts_any_timestamp() {
    let append = BatchRules {
        timestamp_type: TimestampType::LogAppendTime,
        timestamp_after_max_ms: 0,
        ..rules()
    };
    assert!(check(&three_records(Codec::NONE).build(), &append).is_ok());
    let stamped = patch(&three_records(Codec::NONE).build(), 21, &8_i16.to_be_bytes());
    let error = check(&stamped, &append).expect_err("producer set the bit");
    assert!(matches!(error, BatchError::InvalidRecords(errors) if errors.count == 3));
}

#[test]
fn a_record_in_a_compressed_batch_may_not_be_larger_than_the_topic_allows() {
    for codec in all_codecs() {
        let mut builder = BatchBuilder::new(0).codec(codec);
        builder.push(NOW_MS, Some(b"k"), Some(&[0; 1000]), &[]);
        let small = BatchRules { max_record_bytes: 900, ..rules() };
        let passes = check(&builder.build(), &small).is_ok();
        assert_eq!(passes, codec == Codec::NONE, "{codec:?}");
    }
}

#[test]
fn a_batch_is_recompressed_if_the_topic_uses_another_codec() {
    for from in all_codecs() {
        for to in all_codecs() {
            let sent = three_records(from).build();
            let rules = BatchRules { codec: Some(to), ..rules() };
            let checked = check(&sent, &rules).expect("rewritten");
            assert_eq!(checked.header.compression(), Ok(to.compression));
            assert_eq!(checked.header.crc, compute_crc(&checked.bytes));
            assert_eq!(from == to, checked.bytes == sent, "{from:?} to {to:?}");
            let read: Result<Vec<_>, _> = records(&checked.bytes).collect();
            let written: Result<Vec<_>, _> = records(&sent).collect();
            assert_eq!(read, written);
        }
    }
}

type RecordFields = (i64, Option<Vec<u8>>, Option<Vec<u8>>, Vec<(Vec<u8>, Option<Vec<u8>>)>);

fn any_records() -> impl Strategy<Value = Vec<RecordFields>> {
    let bytes = || proptest::collection::vec(any::<u8>(), 0..20);
    let field = || proptest::option::of(bytes());
    let headers = proptest::collection::vec((bytes(), field()), 0..3);
    proptest::collection::vec((0..NOW_MS, field(), field(), headers), 1..30)
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::with_cases(128)
    })]

    /// Null, empty and repeated fields are all read back exactly as they were written.
    #[test]
    fn records_survive_every_codec(parts in any_records(), codec in 0_usize..5) {
        let codec = all_codecs()[codec];
        let mut builder = BatchBuilder::new(100).codec(codec);
        let mut expected = Vec::new();
        for (index, (timestamp, key, value, headers)) in parts.iter().enumerate() {
            let headers: Vec<RecordHeader> = headers
                .iter()
                .map(|(k, v)| RecordHeader { key: k.clone().into(), value: v.clone().map(Into::into) })
                .collect();
            builder.push(*timestamp, key.as_deref(), value.as_deref(), &headers);
            expected.push(crate::batch::Record {
                offset: 100 + index as i64,
                timestamp: *timestamp,
                key: key.clone().map(Into::into),
                value: value.clone().map(Into::into),
                headers,
            });
        }
        let batch = builder.build();
        let read: Result<Vec<_>, _> = records(&batch).collect();
        prop_assert_eq!(read, Ok(expected));
    }

    /// A mutated batch never causes a panic, and is readable if it is accepted.
    #[test]
    fn every_accepted_batch_is_readable(
        parts in any_records(), codec in 0_usize..5, position in 61_usize..400, byte: u8,
    ) {
        let mut builder = BatchBuilder::new(0).codec(all_codecs()[codec]);
        for (timestamp, key, value, _) in &parts {
            builder.push(*timestamp, key.as_deref(), value.as_deref(), &[]);
        }
        let batch = builder.build();
        let mutated = patch(&batch, position.min(batch.len() - 1), &[byte]);
        if let Ok(checked) = check(&mutated, &rules()) {
            let read: Result<Vec<_>, _> = records(&checked.bytes).collect();
            prop_assert_eq!(read.map(|r| r.len()), Ok(parts.len()));
        }
    }
}
/// Batches of two records captured from the Java client of Kafka 4.4.0, one for each codec.
const JAVA_CLIENT_BATCHES: [&str; 5] = [
    "0000000000000000000000a70000000002b3a2cd7e000000000001000001a234465748000001a23446577600\
     0000000000000000000000000000000002660000000a66697273745061616161616161616161616161616161\
     616161616161616161616161616161616161616161616161008001005c020c7365636f6e6468626262626262\
     6262626262626262626262626262626262626262626262626262626262626262626262626262626262626262\
     626200",
    "0000000000000000000000640000000002dc801f26000100000001000001a23446dc6b000001a23446dc7e00\
     00000000000005000000000000000000021f8b08000000000000ff4b636060e04acb2c2a2e09482412303430\
     32a831f114a726e7e7a564249101180051d6ed5076000000",
    "00000000000000000000006c000000000235b05e31000200000001000001a23446ea6f000001a23446eabe00\
     000000000000060000000000000000000282534e4150505900000000010000000100000027772c660000000a\
     666972737450619a01003c008201009e01020c7365636f6e646862ca01000000",
    "00000000000000000000006a00000000022c233753000300000001000001a23446f72e000001a23446f76a00\
     000000000000070000000000000000000204224d186040822a000000cf660000000a66697273745061010014\
     ff000080010078020c7365636f6e64686201001c50626262620000000000",
    "0000000000000000000000620000000002d323c22e000400000001000001a2344700a1000001a2344700f400\
     000000000000080000000000000000000228b52ffd00582c0100e8660000000a6669727374506100820100a6\
     01020c7365636f6e64686200020000cea50449010000",
];

fn from_hex(text: &str) -> Bytes {
    let digits: Vec<u8> = text.bytes().filter(u8::is_ascii_hexdigit).collect();
    data_encoding::HEXLOWER.decode(&digits).unwrap().into()
}

#[test]
fn batches_compressed_by_the_java_client_are_readable() {
    for (codec, hex) in all_codecs().into_iter().zip(JAVA_CLIENT_BATCHES) {
        let sent = from_hex(hex);
        let lenient = BatchRules { timestamp_after_max_ms: i64::MAX, ..rules() };
        let checked = check(&sent, &lenient).expect("a good batch");
        assert_eq!(checked.header.compression(), Ok(codec.compression));
        let read: Vec<_> = records(&sent).map(|record| record.expect("readable")).collect();
        let fields = |index: usize| (read[index].key.as_deref(), read[index].value.as_deref());
        assert_eq!(fields(0), (Some(&b"first"[..]), Some(&[b'a'; 40][..])), "{codec:?}");
        assert_eq!(fields(1), (Some(&b"second"[..]), Some(&[b'b'; 52][..])), "{codec:?}");
    }
}

#[test]
fn an_independent_decoder_reads_built_batches() {
    use kafka_protocol::records::RecordBatchDecoder;
    let mut builder = BatchBuilder::new(42).leader_epoch(LeaderEpoch(3)).producer(BatchProducer {
        id: ProducerId(7),
        epoch: ProducerEpoch(1),
        base_sequence: 5,
        transactional: true,
    });
    let headers = [
        RecordHeader { key: Bytes::from_static(b"h"), value: None },
        RecordHeader { key: Bytes::new(), value: Some(Bytes::new()) },
    ];
    builder.push(NOW_MS, Some(b"key"), None, &[]);
    builder.push(NOW_MS - 5, None, Some(b"value"), &headers);
    let set = RecordBatchDecoder::decode(&mut builder.build()).expect("decoded");
    let read = &set.records;
    assert_eq!((read[0].offset, read[1].offset), (42, 43));
    assert_eq!((read[0].timestamp, read[1].timestamp), (NOW_MS, NOW_MS - 5));
    assert_eq!((read[0].producer_id, read[0].producer_epoch, read[1].sequence), (7, 1, 6));
    assert_eq!((read[0].partition_leader_epoch, read[0].transactional), (3, true));
    assert_eq!((read[0].key.as_deref(), read[0].value.as_deref()), (Some(&b"key"[..]), None));
    let headers: Vec<_> = read[1].headers.iter().map(|(k, v)| (k.to_string(), v.clone())).collect();
    assert_eq!(headers, [("h".to_owned(), None), (String::new(), Some(Bytes::new()))]);
}

/// Compresses the records of `plain` into snappy blocks of `block_bytes` each.
fn compress_in_blocks(plain: &Bytes, block_bytes: usize) -> Bytes {
    let mut bytes = plain[..HEADER_BYTES].to_vec();
    for block in plain[HEADER_BYTES..].chunks(block_bytes) {
        bytes.extend(
            Codec::with_default_level(Compression::Snappy)
                .compress(block)
                .expect("bytes in memory"),
        );
    }
    let length = (bytes.len() - LOG_OVERHEAD_BYTES) as u32;
    patch(&patch(&bytes.into(), 8, &length.to_be_bytes()), 22, &[Compression::Snappy.id()])
}

#[test]
fn block_boundaries_do_not_affect_records_or_errors() {
    let mut builder = BatchBuilder::new(0);
    builder.push(NOW_MS, None, Some(b"1"), &[]);
    // Blocks of 3 bytes hold no whole record, so this also compares the way of plain records, here
    // with numbers of two bytes, with the general one.
    builder.push(NOW_MS + 8_000, Some(&[0; 64]), Some(&[0; 64]), &[]);
    builder.push(NOW_MS - 7, Some(b""), None, &[]);
    let header = RecordHeader { key: "name".into(), value: Some("value".into()) };
    builder.push(NOW_MS + 100_000, Some(b"key"), Some(&[7; 70]), &[header]);
    let valid = builder.build();
    let walk = |batch: &Bytes| {
        let header = BatchHeader::parse(batch).expect("a header");
        let mut visited = Vec::new();
        (
            walk_records(batch, &header, i32::MAX, &mut (1 << 20), |record| visited.push(record)),
            visited,
        )
    };
    for index in HEADER_BYTES..valid.len() {
        for byte in [valid[index], 0, 1, 2, 0x80, 0xfe] {
            let plain = patch(&valid, index, &[byte]);
            for block_bytes in [3, index - HEADER_BYTES + 1, valid.len()] {
                let compressed = compress_in_blocks(&plain, block_bytes);
                assert_eq!(walk(&compressed), walk(&plain), "{byte} at {index}, by {block_bytes}");
                assert!(records(&compressed).flatten().eq(records(&plain).flatten()));
            }
        }
    }
}
