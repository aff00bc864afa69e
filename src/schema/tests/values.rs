//! No value changes on its way through JSON.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use prost::encoding::{WireType, encode_key, encode_varint};
use prost_reflect::{DescriptorPool, DynamicMessage};

use super::{ROOM_BYTES, assert_refused, parse, quoted};
use crate::Schema;
use crate::SchemaType::{Avro, Json, Protobuf};

fn varint(number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_varint(number, &mut bytes);
    bytes
}

fn field(number: u32, wire_type: WireType, content: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_key(number, wire_type, &mut bytes);
    if wire_type == WireType::LengthDelimited {
        bytes.extend(varint(content.len() as u64));
    }
    bytes.extend(content);
    if wire_type == WireType::StartGroup {
        encode_key(number, WireType::EndGroup, &mut bytes);
    }
    bytes
}

pub fn sized(number: u32, content: &[u8]) -> Vec<u8> {
    field(number, WireType::LengthDelimited, content)
}

pub fn avro_long(number: i64) -> Vec<u8> {
    varint(((number << 1) ^ (number >> 63)) as u64)
}

pub fn avro_bytes(bytes: &[u8]) -> Vec<u8> {
    [&avro_long(bytes.len() as i64), bytes].concat()
}

/// As a double or a float, they often are zero, infinite or NaN.
fn any_bits() -> impl Strategy<Value = u64> {
    let marks = select(vec![0, 1 << 63 | 1 << 31, 1 << 63, 0x7ff << 52, 0xff << 23, 0xfff8 << 48]);
    prop_oneof![any::<u64>(), (marks, 0..2_u64).prop_map(|(mark, low)| mark | low)]
}

fn any_long() -> impl Strategy<Value = i64> {
    (any::<i64>(), 0..64).prop_map(|(number, shift)| number >> shift)
}

/// A type, and a value of it in the binary encoding.
fn avro_value() -> impl Strategy<Value = (String, Vec<u8>)> {
    let logical = |base: &str, name: &str| {
        format!("{{'type':'{base}','name':'F','size':20,'logicalType':'{name}','scale':3}}")
    };
    let times = select(vec!["none", "time-micros", "timestamp-millis", "local-timestamp-nanos"]);
    let leaf = prop_oneof![
        any_bits().prop_map(|it| ("'double'".to_owned(), it.to_le_bytes().to_vec())),
        any_bits().prop_map(|it| ("'float'".to_owned(), it.to_le_bytes()[..4].to_vec())),
        (times, any_long()).prop_map(move |(name, it)| (logical("long", name), avro_long(it))),
        any_long().prop_map(move |it| (logical("int", "date"), avro_long(it >> 32))),
        vec(any::<u8>(), 20).prop_map(move |it| (logical("fixed", "decimal"), it)),
        vec(1..255_u8, 1..40).prop_map(move |it| (logical("bytes", "decimal"), avro_bytes(&it))),
        vec(any::<u8>(), 0..9).prop_map(|it| ("'bytes'".to_owned(), avro_bytes(&it))),
        ".{0,5}".prop_map(|it| ("'string'".to_owned(), avro_bytes(it.as_bytes()))),
    ];
    let wrappers = select(vec![
        ("{'type':'array','items':['null',IT]}", &b"\x04\0\x02"[..]),
        ("{'type':'array','items':['boolean','null',IT]}", b"\x02\x04"),
        ("{'type':'map','values':IT}", b"\x02\x06map"),
    ]);
    (leaf, vec(wrappers, 0..3)).prop_map(|(leaf, wrappers)| {
        wrappers.into_iter().fold(leaf, |(inner, bytes), (outer, head)| {
            (outer.replace("IT", &inner), [head, &bytes, &[0]].concat())
        })
    })
}

const PROTO2: &str = "message M { optional string name = 1; optional int64 a = 2 [default = 7];
    repeated sint64 b = 3 [packed = true]; optional E e = 4; optional sfixed64 f = 5;
    optional bytes y = 6; optional M m = 7; repeated M list = 8; map<string, M> map = 9;
    oneof o { uint64 u = 10; M n = 11; } optional group G = 12 { optional M m = 13; }
    enum E { A = 1; } }";

/// Fields in any order, with repetitions. 20 is unknown.
fn protobuf_fields() -> impl Strategy<Value = Vec<u8>> {
    let number = |number, it: i64| field(number, WireType::Varint, &varint(it as u64));
    let leaf = prop_oneof![
        (select(vec![2, 3, 10, 20]), any_long()).prop_map(move |(at, it)| number(at, it)),
        (-1..3_i64).prop_map(move |it| number(4, it)),
        any_bits().prop_map(|it| field(5, WireType::SixtyFourBit, &it.to_le_bytes())),
        (select(vec![3, 6, 20]), vec(0..128_u8, 1..4)).prop_map(|(at, it)| sized(at, &it)),
    ];
    let fields = leaf.prop_recursive(3, 30, 4, |inner| {
        (select(vec![7, 8, 9, 11, 12]), "[ab]", vec(inner, 0..4)).prop_map(|(at, key, fields)| {
            let bytes = fields.concat();
            match at {
                9 => sized(at, &[sized(1, key.as_bytes()), sized(2, &bytes)].concat()),
                12 => field(at, WireType::StartGroup, &sized(13, &bytes)),
                _ => sized(at, &bytes),
            }
        })
    });
    vec(fields, 0..9).prop_map(|fields| fields.concat())
}

fn resent(schema: &Schema, payload: &[u8]) -> Vec<u8> {
    let json = schema.decode_for_editing(payload, ROOM_BYTES).unwrap();
    schema.encode_plain(&json.replacen("\"tea\"", "\"mate\"", 1), None).expect(&json)
}

proptest! {
    #[test]
    fn a_number_keeps_every_digit(double: f64, float: f32, long: i64) {
        let json = format!("{{\"d\":{double:?},\"f\":{float:?},\"l\":{long}.0}}");
        let avro = "{'type':'record','name':'R','fields':[{'name':'d','type':'double'},
            {'name':'f','type':'float'},{'name':'l','type':'long'}]}";
        let protobuf = "message M { optional double d = 1; optional float f = 2;
            optional sint64 l = 3; }";
        let [d, f, l] = [&double.to_le_bytes()[..], &float.to_le_bytes(), &avro_long(long)];
        for (schema_type, text, payload) in [
            (Avro, avro, [d, f, l].concat()),
            (Protobuf, protobuf, [&[0, 9], d, &[21], f, &[24], l].concat()),
            (Json, "{}", json.clone().into_bytes()),
        ] {
            let schema = parse(schema_type, text, &[]).unwrap();
            prop_assert_eq!(&schema.encode(&json, None)?, &payload);
            prop_assert_eq!(schema.encode(&schema.decode(&payload, false)?, None)?, payload);
        }
    }

    #[test]
    fn an_edit_of_avro_changes_nothing_else((field_type, value) in avro_value()) {
        let fields = format!("{{'name':'n','type':'string'}},{{'name':'v','type':{field_type}}}");
        let schema = parse(Avro, &format!("{{'type':'record','name':'R','fields':[{fields}]}}"), &[])?;
        let payload = |name: &str| [&avro_bytes(name.as_bytes())[..], &value].concat();
        prop_assert_eq!(resent(&schema, &payload("tea")), payload("mate"));
    }

    #[test]
    fn an_edit_of_protobuf_changes_nothing_else_for_another_library(fields in protobuf_fields()) {
        let schema = parse(Protobuf, PROTO2, &[])?;
        let file = BASE64_STANDARD.decode(schema.formatted_text("serialized")?.unwrap())?;
        let descriptor = DescriptorPool::decode(&sized(1, &file)[..])?.get_message_by_name("M").unwrap();
        let read = |payload: &[u8]| DynamicMessage::decode(descriptor.clone(), &payload[1..]).unwrap();
        let payload = |name: &str| [&[0], &fields[..], &sized(1, name.as_bytes())].concat();
        let sent = resent(&schema, &payload("tea"));
        prop_assert_eq!(read(&sent), read(&payload("mate")));
    }

    #[test]
    fn protobuf_keeps_the_bits_of_nan_and_of_negative_zero(bits in any_bits()) {
        let schema = parse(Protobuf, "syntax = 'proto3'; message M { double d = 1; repeated float f = 2; }", &[])?;
        let bytes = bits.max(1).to_le_bytes();
        let payload = [&[0, 9], &bytes[..], &sized(2, &bytes)].concat();
        prop_assert_eq!(resent(&schema, &payload), payload);
    }

    #[test]
    fn an_edit_of_json_changes_nothing_else(
        value in r#"-?[1-9][0-9]{0,30}\.[0-9]{1,30}(E\+[0-9]{1,2})?|"( |é|\\/|\\"|\\u00e9){0,5}""#,
    ) {
        let payload = |name| format!(r#"{{"n":"{name}","a":1,"a":{value}}}"#).into_bytes();
        prop_assert_eq!(resent(&parse(Json, "{}", &[])?, &payload("tea")), payload("mate"));
    }
}

#[test]
fn what_json_cannot_hold_can_be_read_but_not_edited() {
    let holder = |kind| format!("message M {{ optional {kind} x = 1; }}");
    for (schema_type, text, payload, cause) in [
        (Avro, "'string'", &b"\x02\xff"[..], "not UTF-8"),
        (Avro, "'boolean'", b"\x02", "neither 0 nor 1"),
        (Avro, "[{'type':'bytes','logicalType':'decimal'}]", b"\0\0", "decimal that is empty"),
        (Protobuf, &holder("int32"), b"\0\x08\x80\x80\x80\x80\x10", "beyond the range"),
        (Protobuf, &holder("M"), b"\0\x0b\x0c", "a group"),
        (Protobuf, &holder("google.protobuf.Value"), b"\0\x0a\0", "without a kind"),
        (Protobuf, &holder("google.protobuf.Value"), b"\0\x0a\x09\x11\0\0\0\0\0\0\xf8\x7f", "NaN"),
        (Protobuf, &holder("google.protobuf.Duration"), b"\0\x0a\x02\x18\x01", "unknown fields"),
    ] {
        let schema = parse(schema_type, text, &[]).unwrap();
        assert_eq!(schema.decode_for_reading(payload, ROOM_BYTES).err(), None);
        assert_refused(schema.decode_for_editing(payload, ROOM_BYTES), cause);
    }
}

#[test]
fn people_see_an_avro_float_as_they_wrote_it() {
    let (schema, payload) = (parse(Avro, "'float'", &[]).unwrap(), 19.99_f32.to_le_bytes());
    assert_eq!(schema.decode_for_reading(&payload, ROOM_BYTES).unwrap(), "19.99");
    assert_eq!(schema.decode(&payload, false).unwrap(), "19.989999771118164");
}

#[test]
fn people_may_leave_out_an_avro_field_that_has_a_default() {
    let text = "{'type':'record','name':'R','fields':[{'name':'a','type':'int','default':7},\
        {'name':'b','type':['null','int'],'default':null},{'name':'c','type':['int','null'],'default':1}]}";
    let schema = parse(Avro, text, &[]).unwrap();
    assert_eq!(schema.encode_plain("{}", None).unwrap(), [14, 0, 0, 2]);
    assert_refused(schema.encode_plain(&quoted("{'d':1}"), None), "no field d");
}

#[test]
fn avro_refuses_what_it_would_have_to_round_or_drop() {
    for (text, json, reason) in [
        ("'float'", "1e39", "is no float"),
        ("'long'", "1.00000000000000000001", "is no long"),
        ("'bytes'", "'€'", "is no bytes"),
        ("{'type':'int','logicalType':'time-millis'}", "'00:00:00.0005'", "is no time"),
        ("['int','long']", "{'int':1,'long':2}", "names no branch"),
        ("{'type':'record','name':'R','fields':[]}", "{'a':1}", "no field a"),
    ] {
        assert_refused(parse(Avro, text, &[]).unwrap().encode_plain(&quoted(json), None), reason);
    }
}
