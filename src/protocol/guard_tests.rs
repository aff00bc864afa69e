//! The guard against hostile bodies, generated from the tables for every served key and version,
//! and the heap that it and the decoders behind it take.

use allocation_counter::measure;
use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::api::{self, ApiKey};
use super::guard::{GuardError, charge_max, check};
use super::messages::{decode_any, request_schema};
use super::sample::{LengthKind, SampleBody, generate_sample};
use super::wire::FieldError;

/// What the count of a frame's sharers takes, whatever the body.
const SLACK_BYTES: u64 = 64;

fn every_version() -> impl Iterator<Item = (ApiKey, i16, bool)> {
    api::supported_apis().flat_map(|row| {
        (row.min_version..=row.max_version)
            .map(|version| (row.key, version, row.is_flexible(version)))
    })
}

fn sample_request(key: ApiKey, version: i16, seed: u64, elements_max: usize) -> SampleBody {
    generate_sample(request_schema(key).unwrap(), version, seed, elements_max)
}

/// Runs the guard, proves that it allocated nothing, and that a body it passed is decoded, within
/// its charge.
fn check_and_decode(key: ApiKey, version: i16, body: &[u8]) -> Result<usize, GuardError> {
    let limit = charge_max(body.len());
    let mut answer = Ok(0);
    let guard = measure(|| answer = check(key, version, body, limit));
    assert_eq!(guard.count_total, 0, "the guard allocates: {key} {version} {body:x?}");
    if let Ok(charge) = answer {
        let mut frame = Bytes::copy_from_slice(body);
        let mut decoded = Ok(());
        let decoder = measure(|| decoded = decode_any(key, &mut frame, version));
        assert_eq!(decoded, Ok(()), "{key} {version}: {body:x?}");
        let allowed = charge as u64 + SLACK_BYTES;
        assert!(
            decoder.bytes_max <= allowed,
            "{key} {version}: {} bytes, charged {charge}: {body:x?}",
            decoder.bytes_max
        );
    }
    answer
}

fn encode_varint(value: u64) -> Vec<u8> {
    let mut out = Vec::new();
    crate::common::varint::write_u64(&mut out, value);
    out
}

/// `body` up to `at`, then `hostile`, then `padding` zeros.
fn replace_tail(body: &[u8], at: usize, hostile: &[u8], padding: usize) -> Vec<u8> {
    [&body[..at], hostile, &vec![0; padding]].concat()
}

#[test]
fn valid_bodies_of_any_size_are_accepted() {
    for (key, version, _) in every_version() {
        for (seed, elements_max) in [(1, 1), (2, 3), (3, 3), (4, 10), (5, 40)] {
            let sample = sample_request(key, version, seed, elements_max);
            let answer = check_and_decode(key, version, &sample.bytes);
            assert!(answer.is_ok(), "{key} {version} {answer:?}: {} bytes", sample.bytes.len());
        }
    }
}

#[test]
fn invalid_utf8_is_decoded_in_every_field() {
    for (key, version, flexible) in every_version() {
        let sample = sample_request(key, version, 7, 3);
        let mut body = sample.bytes.clone();
        for &(_, at) in
            sample.length_fields.iter().filter(|(spot, _)| *spot == LengthKind::ByteLength)
        {
            let length_bytes = match (flexible, body[at]) {
                (true, 0) | (false, 0xff) => continue, // null
                (true, _) => 1,
                (false, _) if is_string_length(&sample, at) => 2,
                (false, _) => 4,
            };
            body[at + length_bytes] = 0xe9;
            assert_eq!(
                check_and_decode(key, version, &body).err(),
                None,
                "{key} {version} at {at}"
            );
        }
    }
}

#[test]
fn a_huge_array_length_in_a_tiny_metadata_body_is_rejected_without_allocating() {
    let refused = Err(GuardError::Malformed { field: "topics", error: FieldError::InvalidLength });
    assert_eq!(check_and_decode(ApiKey::Metadata, 1, &[0x7f, 0xff, 0xff, 0xff]), refused);
    assert_eq!(check_and_decode(ApiKey::Metadata, 9, &[0xff, 0xff, 0xff, 0xff, 0x0f]), refused);
}

#[test]
fn a_length_beyond_the_body_is_rejected_in_every_field() {
    for (key, version, flexible) in every_version() {
        let sample = sample_request(key, version, 7, 2);
        for &(spot, at) in
            sample.length_fields.iter().filter(|(spot, _)| *spot != LengthKind::TagCount)
        {
            for length in [1_000_001, 0x7fff_fffe, 0x0fff_ffff] {
                let hostile = match (flexible, spot) {
                    (true, _) => encode_varint(length + 1),
                    (false, LengthKind::ByteLength) if is_string_length(&sample, at) => {
                        vec![0x7f, 0xff]
                    }
                    (false, _) => (length as u32).to_be_bytes().to_vec(),
                };
                for padding in [0, 1, 3000] {
                    let body = replace_tail(&sample.bytes, at, &hostile, padding);
                    let answer = check_and_decode(key, version, &body);
                    assert!(answer.is_err(), "{key} {version} at {at} {spot:?}: {body:x?}");
                }
            }
        }
    }
}

/// Whether the length at `at` has two bytes: that of a string where lengths are not compact. The
/// samples' strings and bytes are shorter than 256 bytes, so that a longer length starts with 0, 0.
fn is_string_length(sample: &SampleBody, at: usize) -> bool {
    !matches!(sample.bytes[at..], [0, 0, 0, _, ..] | [0xff, 0xff, 0xff, 0xff, ..])
}

#[test]
fn an_array_of_over_a_million_elements_is_rejected_even_if_the_body_is_long_enough() {
    for (key, version, flexible) in every_version() {
        let sample = sample_request(key, version, 7, 1);
        let Some(&(_, at)) =
            sample.length_fields.iter().find(|(spot, _)| *spot == LengthKind::ArrayLength)
        else {
            continue;
        };
        let length = 1_000_001_u32;
        let hostile = if flexible {
            encode_varint(u64::from(length) + 1)
        } else {
            length.to_be_bytes().to_vec()
        };
        let body = replace_tail(&sample.bytes, at, &hostile, 1_100_000);
        let answer = check_and_decode(key, version, &body);
        let too_many =
            matches!(answer, Err(GuardError::Malformed { error: FieldError::TooManyElements, .. }));
        assert!(too_many, "{key} {version} {answer:?}");
    }
}

#[test]
fn overlong_varints_are_rejected_in_every_field() {
    for (key, version, _) in every_version().filter(|(.., flexible)| *flexible) {
        let sample = sample_request(key, version, 7, 2);
        for &(_, at) in &sample.length_fields {
            for overlong in [&[0xff, 0xff, 0xff, 0xff, 0x1f][..], &[0x80; 5], &[0xff; 11]] {
                let answer =
                    check_and_decode(key, version, &replace_tail(&sample.bytes, at, overlong, 100));
                let refused = matches!(
                    answer,
                    Err(GuardError::Malformed { error: FieldError::VarintTooLong, .. })
                );
                assert!(refused, "{key} {version} at {at}: {answer:?}");
            }
        }
    }
}

#[test]
fn tag_floods_are_rejected_or_stay_within_the_charge() {
    for (key, version, _) in every_version().filter(|(.., flexible)| *flexible) {
        let sample = sample_request(key, version, 7, 2);
        for &(_, at) in
            sample.length_fields.iter().filter(|(spot, _)| *spot == LengthKind::TagCount)
        {
            let flood = |count: u64| {
                let mut hostile = encode_varint(count);
                for tag in 0..count {
                    hostile.extend(encode_varint(tag + 100));
                    hostile.push(0);
                }
                hostile.extend_from_slice(&sample.bytes[at + 1..]);
                replace_tail(&sample.bytes, at, &hostile, 0)
            };
            let answer = check_and_decode(key, version, &flood(10_001));
            let too_many =
                matches!(answer, Err(GuardError::Malformed { error: FieldError::TooManyTags, .. }));
            assert!(too_many, "{key} {version} at {at}: {answer:?}");
            for count in [1, 5, 6, 7, 11, 12, 40, 100, 1000, 10_000] {
                let _ = check_and_decode(key, version, &flood(count));
            }
        }
    }
}

#[test]
fn many_structs_with_one_unknown_tag_each_are_too_costly() {
    let topic = [0; 16].into_iter().chain([2, b't', 1, 100, 0]);
    let mut body = encode_varint(5001);
    for _ in 0..5000 {
        body.extend(topic.clone());
    }
    body.extend([1, 0, 0]);
    let refused = Err(GuardError::TooCostly { charge_max: charge_max(body.len()) });
    assert_eq!(check_and_decode(ApiKey::Metadata, 12, &body), refused);
}

#[test]
fn a_tagged_field_must_match_its_declared_size() {
    let with = |size| check_and_decode(ApiKey::Fetch, 12, &fetch_v12_with_cluster_id(size));
    assert!(with(2).is_ok());
    let refused = GuardError::Malformed { field: "cluster_id", error: FieldError::TagSizeMismatch };
    assert_eq!(with(1), Err(refused));
}

/// A Fetch v12 without topics whose cluster id `c` is said to take `size` bytes.
fn fetch_v12_with_cluster_id(size: u8) -> Vec<u8> {
    let numbers = [0; 4 + 4 + 4 + 4 + 1 + 4 + 4];
    [&numbers[..], &[1, 1, 1], &[1, 0, size, 2, b'c']].concat()
}

#[test]
fn a_body_truncated_anywhere_is_rejected() {
    for (key, version, _) in every_version() {
        let sample = sample_request(key, version, 9, 2);
        for end in 0..sample.bytes.len() {
            let answer = check_and_decode(key, version, &sample.bytes[..end]);
            assert!(answer.is_err(), "{key} {version} cut at {end}: {:x?}", sample.bytes);
        }
    }
}

#[test]
fn bytes_after_the_body_are_ignored_as_kafka_does() {
    for (key, version, _) in every_version() {
        let mut body = sample_request(key, version, 9, 2).bytes;
        body.extend([0xff; 9]);
        assert!(check_and_decode(key, version, &body).is_ok(), "{key} {version}");
    }
}

#[test]
fn mutated_bodies_stay_within_the_charge() {
    let mut random = StdRng::seed_from_u64(1);
    let mut passed = 0;
    for (key, version, _) in every_version() {
        for seed in 0..150 {
            let mut body = sample_request(key, version, seed, 4).bytes;
            for _ in 0..random.gen_range(1..4) {
                if let Some(at) = body.len().checked_sub(1).map(|last| random.gen_range(0..=last)) {
                    body[at] = random.r#gen();
                }
            }
            passed += usize::from(check_and_decode(key, version, &body).is_ok());
        }
    }
    assert!(passed > 1000, "{passed} of the spoilt bodies are still whole");
}

#[test]
fn unsupported_keys_and_versions_are_rejected() {
    let refused = |key, version| Err(GuardError::Unsupported { key, version });
    assert_eq!(check_and_decode(ApiKey::StopReplica, 0, &[]), refused(ApiKey::StopReplica, 0));
    assert_eq!(check_and_decode(ApiKey::Produce, 2, &[]), refused(ApiKey::Produce, 2));
    assert_eq!(
        check_and_decode(ApiKey::InitProducerId, 6, &[]),
        refused(ApiKey::InitProducerId, 6)
    );
}
