//! Tests of the guard with malformed bodies, generated from the schema table for every supported
//! key and version. They also measure the heap use of the guard and the decoders.

use allocation_counter::measure;
use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::api::{self, ApiKey};
use super::guard::{GuardError, charge_max, check};
use super::messages::{decode_any, request_schema};
use super::sample::{LengthKind, SampleBody, generate_sample};
use super::wire::FieldError;

/// Allows for the frame's reference count, which is allocated regardless of the body.
const SLACK_BYTES: u64 = 64;

fn every_version() -> impl Iterator<Item = (ApiKey, i16, bool)> {
    api::supported_apis().flat_map(|spec| {
        (spec.min_version..=spec.max_version)
            .map(|version| (spec.key, version, spec.is_flexible(version)))
    })
}

fn sample_request(key: ApiKey, version: i16, seed: u64, elements_max: usize) -> SampleBody {
    generate_sample(request_schema(key).unwrap(), version, seed, elements_max)
}

/// Runs the guard and asserts that it allocates nothing, and that an accepted body decodes within
/// its charge.
fn check_and_decode(key: ApiKey, version: i16, body: &[u8]) -> Result<usize, GuardError> {
    let limit = charge_max(body.len());
    let mut result = Ok(0);
    let guard = measure(|| result = check(key, version, body, limit));
    assert_eq!(guard.count_total, 0, "the guard allocates: {key} {version} {body:x?}");
    if let Ok(charge) = result {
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
    result
}

fn encode_varint(value: u64) -> Vec<u8> {
    let mut out = Vec::new();
    ottla_base::common::varint::write_u64(&mut out, value);
    out
}

/// Returns `body` up to `position`, followed by `malformed` and `padding` zeros.
fn replace_tail(body: &[u8], position: usize, malformed: &[u8], padding: usize) -> Vec<u8> {
    [&body[..position], malformed, &vec![0; padding]].concat()
}

#[test]
fn valid_bodies_of_any_size_are_accepted() {
    for (key, version, _) in every_version() {
        for (seed, elements_max) in [(1, 1), (2, 3), (3, 3), (4, 10), (5, 40)] {
            let sample = sample_request(key, version, seed, elements_max);
            let result = check_and_decode(key, version, &sample.bytes);
            assert!(result.is_ok(), "{key} {version} {result:?}: {} bytes", sample.bytes.len());
        }
    }
}

#[test]
fn invalid_utf8_is_decoded_in_every_field() {
    for (key, version, flexible) in every_version() {
        let sample = sample_request(key, version, 7, 3);
        let mut body = sample.bytes.clone();
        for &(_, position) in
            sample.length_fields.iter().filter(|(kind, _)| *kind == LengthKind::ByteLength)
        {
            let length_bytes = match (flexible, body[position]) {
                (true, 0) | (false, 0xff) => continue, // null
                (true, _) => 1,
                (false, _) if is_string_length(&sample, position) => 2,
                (false, _) => 4,
            };
            body[position + length_bytes] = 0xe9;
            assert_eq!(
                check_and_decode(key, version, &body).err(),
                None,
                "{key} {version} at {position}"
            );
        }
    }
}

#[test]
fn a_huge_array_length_in_a_tiny_metadata_body_is_rejected_without_allocating() {
    let expected = Err(GuardError::Malformed { field: "topics", error: FieldError::InvalidLength });
    assert_eq!(check_and_decode(ApiKey::Metadata, 1, &[0x7f, 0xff, 0xff, 0xff]), expected);
    assert_eq!(check_and_decode(ApiKey::Metadata, 9, &[0xff, 0xff, 0xff, 0xff, 0x0f]), expected);
}

#[test]
fn a_length_beyond_the_body_is_rejected_in_every_field() {
    for (key, version, flexible) in every_version() {
        let sample = sample_request(key, version, 7, 2);
        for &(kind, position) in
            sample.length_fields.iter().filter(|(kind, _)| *kind != LengthKind::TagCount)
        {
            for length in [1_000_001, 0x7fff_fffe, 0x0fff_ffff] {
                let malformed = match (flexible, kind) {
                    (true, _) => encode_varint(length + 1),
                    (false, LengthKind::ByteLength) if is_string_length(&sample, position) => {
                        vec![0x7f, 0xff]
                    }
                    (false, _) => (length as u32).to_be_bytes().to_vec(),
                };
                for padding in [0, 1, 3000] {
                    let body = replace_tail(&sample.bytes, position, &malformed, padding);
                    let result = check_and_decode(key, version, &body);
                    assert!(result.is_err(), "{key} {version} at {position} {kind:?}: {body:x?}");
                }
            }
        }
    }
}

/// Whether the non-compact length at `position` is the two-byte length of a string. Sample values
/// are shorter than 256 bytes, so a four-byte length starts with zeros unless it is null.
fn is_string_length(sample: &SampleBody, position: usize) -> bool {
    !matches!(sample.bytes[position..], [0, 0, 0, _, ..] | [0xff, 0xff, 0xff, 0xff, ..])
}

#[test]
fn an_array_of_over_a_million_elements_is_rejected_even_if_the_body_is_long_enough() {
    for (key, version, flexible) in every_version() {
        let sample = sample_request(key, version, 7, 1);
        let Some(&(_, position)) =
            sample.length_fields.iter().find(|(kind, _)| *kind == LengthKind::ArrayLength)
        else {
            continue;
        };
        let length = 1_000_001_u32;
        let malformed = if flexible {
            encode_varint(u64::from(length) + 1)
        } else {
            length.to_be_bytes().to_vec()
        };
        let body = replace_tail(&sample.bytes, position, &malformed, 1_100_000);
        let result = check_and_decode(key, version, &body);
        let too_many =
            matches!(result, Err(GuardError::Malformed { error: FieldError::TooManyElements, .. }));
        assert!(too_many, "{key} {version} {result:?}");
    }
}

#[test]
fn overlong_varints_are_rejected_in_every_field() {
    for (key, version, _) in every_version().filter(|(.., flexible)| *flexible) {
        let sample = sample_request(key, version, 7, 2);
        for &(_, position) in &sample.length_fields {
            for overlong in [&[0xff, 0xff, 0xff, 0xff, 0x1f][..], &[0x80; 5], &[0xff; 11]] {
                let result = check_and_decode(
                    key,
                    version,
                    &replace_tail(&sample.bytes, position, overlong, sample.bytes.len() + 100),
                );
                let is_rejected = matches!(
                    result,
                    Err(GuardError::Malformed { error: FieldError::VarintTooLong, .. })
                );
                assert!(is_rejected, "{key} {version} at {position}: {result:?}");
            }
        }
    }
}

#[test]
fn tag_floods_are_rejected_or_stay_within_the_charge() {
    for (key, version, _) in every_version()
        .filter(|(.., flexible)| *flexible)
        .step_by(ottla_base::env::seeds::stride() as usize)
    {
        let sample = sample_request(key, version, 7, 2);
        for &(_, position) in
            sample.length_fields.iter().filter(|(kind, _)| *kind == LengthKind::TagCount)
        {
            let flood = |count: u64| {
                let mut malformed = encode_varint(count);
                for tag in 0..count {
                    malformed.extend(encode_varint(tag + 100));
                    malformed.push(0);
                }
                malformed.extend_from_slice(&sample.bytes[position + 1..]);
                replace_tail(&sample.bytes, position, &malformed, 0)
            };
            let result = check_and_decode(key, version, &flood(10_001));
            let too_many =
                matches!(result, Err(GuardError::Malformed { error: FieldError::TooManyTags, .. }));
            assert!(too_many, "{key} {version} at {position}: {result:?}");
            for count in [1, 5, 6, 7, 11, 12, 40, 100, 1000, 10_000] {
                let _ = check_and_decode(key, version, &flood(count));
            }
        }
    }
}

#[test]
fn many_structs_with_one_unknown_tag_each_are_too_costly() {
    let topic = [0; 16].into_iter().chain([2, b't', 1, 100, 0]);
    let mut body = encode_varint(100_001);
    for _ in 0..100_000 {
        body.extend(topic.clone());
    }
    body.extend([1, 0, 0]);
    let expected = Err(GuardError::TooCostly { charge_max: charge_max(body.len()) });
    assert_eq!(check_and_decode(ApiKey::Metadata, 12, &body), expected);
}

/// A compact array with `count` copies of `element`.
fn repeated(element: &[u8], count: usize) -> Vec<u8> {
    [encode_varint(count as u64 + 1), element.repeat(count)].concat()
}

#[test]
fn a_name_of_one_letter_may_be_repeated_a_hundred_thousand_times() {
    #[rustfmt::skip]
    let table: [(ApiKey, i16, [&[u8]; 3]); 4] = [
        //                           before    each mention          after
        (ApiKey::OffsetFetch,     8, [b"",     b"\x02g\0\0",         b"\0\0"]),
        (ApiKey::LeaveGroup,      4, [b"\x02g", b"\x02m\0\0",        b"\0"]),
        (ApiKey::DescribeConfigs, 4, [b"",     b"\x04\x021\0\0",     b"\0\0\0"]),
        (ApiKey::Metadata,        9, [b"",     b"\x02t\0",           b"\0\0\0\0"]),
    ];
    for (key, version, [before, mention, after]) in table {
        let body = [before, &repeated(mention, 100_000), after].concat();
        assert_eq!(check_and_decode(key, version, &body).err(), None, "{key}");
    }
}

#[test]
fn an_overlong_topic_name_is_charged_for_each_partition() {
    #[rustfmt::skip]
    let table: [(ApiKey, i16, [&[u8]; 3]); 5] = [
        //                                       before         each partition  after
        (ApiKey::ElectLeaders,                2, [b"\0",        &[0; 4],        &[0; 5]]),
        (ApiKey::AlterPartitionReassignments, 0, [&[0; 4],      &[0; 6],        b"\0"]),
        (ApiKey::DescribeProducers,           0, [b"",          &[0; 4],        b"\0"]),
        (ApiKey::DescribeLogDirs,             4, [b"",          &[0; 4],        b"\0"]),
        (ApiKey::ListOffsets,                 6, [&[0; 5],      &[0; 17],       b"\0"]),
    ];
    for (key, version, [before, partition, after]) in table {
        for (length, count, is_accepted) in
            [(249, 100_000, true), (300, 10_000, true), (30_000, 100, true), (30_000, 1_000, false)]
        {
            let topic = [repeated(b"t", length), repeated(partition, count), vec![0]].concat();
            let body = [before, &repeated(&topic, 1), after].concat();
            let refusal = GuardError::TooCostly { charge_max: charge_max(body.len()) };
            let error = check_and_decode(key, version, &body).err();
            assert_eq!(error, (!is_accepted).then_some(refusal), "{key}: {count} of {length}");
        }
    }
}

#[test]
fn a_tagged_field_must_match_its_declared_size() {
    let check_with_size =
        |size| check_and_decode(ApiKey::Fetch, 12, &fetch_v12_with_cluster_id(size));
    assert!(check_with_size(2).is_ok());
    let expected =
        GuardError::Malformed { field: "cluster_id", error: FieldError::TagSizeMismatch };
    assert_eq!(check_with_size(1), Err(expected));
}

/// Builds a Fetch v12 body without topics, whose cluster id `c` has the declared `size`.
fn fetch_v12_with_cluster_id(size: u8) -> Vec<u8> {
    let numbers = [0; 4 + 4 + 4 + 4 + 1 + 4 + 4];
    [&numbers[..], &[1, 1, 1], &[1, 0, size, 2, b'c']].concat()
}

#[test]
fn a_body_truncated_anywhere_is_rejected() {
    for (key, version, _) in every_version() {
        let sample = sample_request(key, version, 9, 2);
        for end in 0..sample.bytes.len() {
            let result = check_and_decode(key, version, &sample.bytes[..end]);
            assert!(result.is_err(), "{key} {version} cut at {end}: {:x?}", sample.bytes);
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
    let mut accepted = 0;
    for (key, version, _) in every_version() {
        for seed in ottla_base::env::seeds::sample(150) {
            let mut body = sample_request(key, version, seed, 4).bytes;
            for _ in 0..random.random_range(1..4) {
                if let Some(position) =
                    body.len().checked_sub(1).map(|last| random.random_range(0..=last))
                {
                    body[position] = random.random();
                }
            }
            accepted += usize::from(check_and_decode(key, version, &body).is_ok());
        }
    }
    let enough = 1000 / ottla_base::env::seeds::stride() as usize;
    assert!(accepted > enough, "{accepted} of the mutated bodies were accepted");
}

#[test]
fn unsupported_keys_and_versions_are_rejected() {
    let expected = |key, version| Err(GuardError::Unsupported { key, version });
    assert_eq!(check_and_decode(ApiKey::StopReplica, 0, &[]), expected(ApiKey::StopReplica, 0));
    assert_eq!(check_and_decode(ApiKey::Produce, 2, &[]), expected(ApiKey::Produce, 2));
    assert_eq!(
        check_and_decode(ApiKey::InitProducerId, 6, &[]),
        expected(ApiKey::InitProducerId, 6)
    );
}
