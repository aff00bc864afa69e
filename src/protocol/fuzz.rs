//! Fuzz targets for the decoders of requests, record batches and stored records.

use bytes::Bytes;

use super::api::{ApiKey, ApiSpec, supported_apis};
use super::batch::{
    BatchHeader, BatchRules, Codec, Compression, LegacyMessage, TimestampType, check, records,
};
use super::header::RequestHeader;
use super::records::{group::GroupRecord, metadata::MetadataRecord, txn::TransactionRecord};
use super::removed_versions::RemovedVersion;
use super::{guard, messages};

/// Parses `data` as a request header. Then uses its first two bytes to pick an API key and version,
/// and passes the rest through the guard and the decoder.
pub fn requests(data: &[u8]) {
    let frame = Bytes::copy_from_slice(data);
    // Errors are expected; only a panic is a finding.
    let _ = RequestHeader::parse(&mut frame.clone());
    let [key, version, ..] = data else { return };
    let specs: Vec<&ApiSpec> = supported_apis().collect();
    let spec = specs[usize::from(*key) % specs.len()];
    if let Some(removed) = RemovedVersion::new(spec.key, i16::from(*version % 2)) {
        let _ = removed.upgrade_request(data);
    }
    let version_offset = i16::from(*version) % (spec.max_version - spec.min_version + 1);
    check_and_decode(spec.key, spec.min_version + version_offset, frame.slice(2..));
}

fn check_and_decode(key: ApiKey, version: i16, mut body: Bytes) {
    if guard::check(key, version, &body, guard::charge_max(body.len())).is_ok() {
        let _ = messages::decode_any(key, &mut body, version);
    }
}

/// Validates and reads a batch. The first byte selects the codec and rules, and whether the length,
/// magic and CRC are fixed up so that the input gets past the header checks.
pub fn batches(data: &[u8]) {
    let [flags, rest @ ..] = data else { return };
    if let Ok(Some(message)) = LegacyMessage::take(&mut Bytes::copy_from_slice(rest)) {
        drop(message.records(1 << 20));
    }
    let mut bytes = rest.to_vec();
    if flags & 1 == 0 && bytes.len() >= 61 {
        let length = (bytes.len() - 12) as u32;
        bytes[8..12].copy_from_slice(&length.to_be_bytes());
        bytes[16] = 2;
        let crc = crc32c::crc32c(&bytes[21..]);
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    }
    let target_codecs =
        [None, Some(Compression::None), Some(Compression::Lz4), Some(Compression::Zstd)];
    let rules = BatchRules {
        max_bytes: 1 << 20,
        max_record_bytes: 1 << 20,
        is_compacted: flags & 2 != 0,
        timestamp_type: match flags & 4 {
            0 => TimestampType::CreateTime,
            _ => TimestampType::LogAppendTime,
        },
        timestamp_before_max_ms: i64::MAX,
        timestamp_after_max_ms: i64::MAX,
        now_ms: 1_700_000_000_000,
        codec: target_codecs[usize::from(flags >> 3 & 3)].map(Codec::with_default_level),
    };
    let bytes = Bytes::from(bytes);
    let _ = BatchHeader::parse(&bytes);
    if let Ok(checked) = check(&bytes, &rules) {
        let read: Vec<_> = records(&checked.bytes).map(|record| record.expect("checked")).collect();
        assert_eq!(read.len() as i32, checked.header.records_count);
    }
    records(&bytes).take_while(Result::is_ok).take(1_000).for_each(drop);
}

pub fn group_records(data: &[u8]) {
    assert_round_trip(data, |key, value| GroupRecord::decode(key, value).ok()?.encode().ok());
}

pub fn txn_records(data: &[u8]) {
    assert_round_trip(data, |key, value| TransactionRecord::decode(key, value).ok()?.encode().ok());
}

/// Splits `data` into a key and a value, with the first byte as the key length, and asserts that
/// re-encoding is stable. `reencode` returns `None` if it cannot decode or encode the record.
fn assert_round_trip(
    data: &[u8],
    reencode: impl Fn(&[u8], Option<&[u8]>) -> Option<(Bytes, Option<Bytes>)>,
) {
    let [key_bytes, rest @ ..] = data else { return };
    let (key, value) = rest.split_at(usize::from(*key_bytes).min(rest.len()));
    for value in [None, Some(value)] {
        let Some((key, value)) = reencode(key, value) else { continue };
        assert_eq!(
            reencode(&key, value.as_deref()),
            Some((key, value)),
            "our own encoding round-trips"
        );
    }
}

pub fn metadata_records(data: &[u8]) {
    let Ok(record) = MetadataRecord::decode(data) else { return };
    let Ok(bytes) = record.encode() else { return };
    let decoded = MetadataRecord::decode(&bytes).expect("our own encoding round-trips");
    assert_eq!(decoded.encode().expect("re-encoded"), bytes);
}
