//! What the tests of this folder share, and those of decoding.

mod exporting;
mod memory;
mod reading;
mod searching;
mod sending;

use bytes::Bytes;

use super::decoder::{Decoder, Format};
use super::draft::parse_headers;
use super::memory::Memory;
use super::registry::RegisteredSchema;
use crate::PageError;
use memory::Machine;
use ottla_base::env::{Headroom, Random};
use ottla_protocol::batch::Record;
use ottla_registry::{SchemaId, Side};
use ottla_schema::{Origin, Schema, SchemaType};

const MIB: usize = 1 << 20;

fn unlimited() -> Memory {
    Memory::new(Headroom::default().reservation(1))
}

/// Up to `count_max` of the pieces, in any order.
fn any_text(random: &Random, pieces: &[&str], count_max: u64) -> String {
    (0..random.below(count_max + 1))
        .map(|_| pieces[random.below(pieces.len() as u64) as usize])
        .collect()
}

fn decoder(topic: &str) -> Decoder<'static> {
    decoder_in(topic, &unlimited())
}

/// Its registry has only schema 7, a record with the number `n`.
fn decoder_in(topic: &str, memory: &Memory) -> Decoder<'static> {
    let lookup = |id: SchemaId, _: Side| {
        let text = r#"{"type":"record","name":"R","fields":[{"name":"n","type":"long"}]}"#;
        let schema_type = SchemaType::Avro;
        let schema = Schema::parse(schema_type, text, &[], Origin::New).unwrap().into();
        let found = RegisteredSchema {
            id: 7,
            subject: "t-key".to_owned(),
            schema_type,
            schema,
            charge: unlimited().charge(0)?,
        };
        (id == SchemaId::Number(7)).then_some(found).ok_or_else(|| PageError::not_found("unknown"))
    };
    Decoder::with_lookup(topic, Format::Detected, memory, Box::new(lookup))
}

fn record(key: &[u8], value: &[u8], headers: &str) -> Record {
    let [key, value] = [key, value].map(|it| Some(Bytes::copy_from_slice(it)));
    Record { offset: 0, timestamp: 0, key, value, headers: parse_headers(headers).unwrap() }
}

fn shown(value: &[u8], headers: &str) -> String {
    let record = record(b"", value, headers);
    let decoded = decoder("t").decode(&record, Side::Value, usize::MAX).unwrap();
    format!("{}: {}", decoded.encoding.name(), decoded.text)
}

#[test]
fn a_schema_is_used_only_if_it_is_known_and_fits_the_whole_payload() {
    assert_eq!(shown(&[0, 0, 0, 0, 7, 84], ""), r#"Avro: {"n":42}"#);
    assert_eq!(shown(&[84], "__value_schema_id=hex:0000000007"), r#"Avro: {"n":42}"#);
    assert_eq!(shown(&[0, 0, 0, 0, 8, 84], ""), "hex: 00 00 00 00 08 54");
    assert_eq!(shown(&[0, 0, 0, 0, 7, 84, 1], ""), "hex: 00 00 00 00 07 54 01");
}

#[test]
fn other_bytes_are_json_or_text_or_hex() {
    assert_eq!(
        shown(br#"[9223372036854775807,"\u00e9"]"#, ""),
        r#"JSON: [9223372036854775807,"é"]"#
    );
    assert_eq!(shown(b"[INFO] up", ""), "text: [INFO] up");
    assert_eq!(shown(&(-2_i32).to_be_bytes(), ""), "hex: -2 (ff ff ff fe)");
    assert!(shown(&b"[".repeat(100_000), "").starts_with("text"));
}

#[test]
fn the_key_of_a_committed_offset_is_decoded() {
    let record = record(b"\0\x01\0\x01g\0\x01t\0\0\0\x02", b"", "");
    let key = decoder("__consumer_offsets").decode(&record, Side::Key, usize::MAX).unwrap();
    assert_eq!(key.text, r#"{"group":"g","topic":"t","partition":2,"type":"OffsetCommit"}"#);
}

#[test]
fn a_record_that_lacks_the_memory_for_its_schema_is_not_passed_over_in_silence() {
    let record = record(b"", &[&[0, 0, 0, 0, 7][..], &vec![0; 2 * MIB]].concat(), "");
    let mut decoder = decoder_in("t", &Machine::with_ceiling(8 * MIB).memory());
    assert_eq!(decoder.decode(&record, Side::Value, 2).unwrap().text, "00 00");
    assert!(decoder.lapse.is_some_and(|it| it.contains("memory ceiling")));
}

#[test]
fn a_key_of_eight_bytes_is_a_number_unless_the_schema_is_that_of_the_topic() {
    let record = record(&[0, 0, 0, 0, 7, 0x80, 0x80, 1], b"", "");
    let encoding = |topic| decoder(topic).decode(&record, Side::Key, 8).unwrap().encoding.name();
    assert_eq!(["t", "other"].map(encoding), ["Avro", "hex"]);
}

#[test]
fn numbers_and_random_bytes_do_not_count_as_undecoded() {
    for status in [403, 404] {
        let lookup = Box::new(move |_, _| Err(PageError { status, message: String::new() }));
        let mut decoder = Decoder::with_lookup("t", Format::Detected, &unlimited(), lookup);
        let mut has_lapse = |first_id: i32, payload: &[u8]| {
            for id in first_id..first_id + 500 {
                let key = SchemaId::Number(id).prepend_to(payload);
                decoder.decode(&record(&key, b"", ""), Side::Key, 8).unwrap();
            }
            decoder.lapse.is_some()
        };
        assert!(!has_lapse(1, &[0; 3]));
        assert!(!has_lapse(1 << 30, &[0; 11]));
        assert!(has_lapse(1, &[0; 11]));
    }
}
