//! A record takes no more memory than its caller has reserved.

use super::values::{avro_bytes, avro_long, sized};
use super::{listed, nested, parse, quoted};
use crate::SchemaType::{Avro, Json, Protobuf};

const PROTO3: &str = "syntax = 'proto3'; message Track { repeated Point points = 1;
    map<string, bool> tags = 2; string note = 3; google.protobuf.Value any = 4; }
    message Point { int32 x = 1; int32 y = 2; }";

fn peak_bytes(work: impl FnOnce()) -> usize {
    allocation_counter::measure(work).bytes_max as usize
}

#[test]
fn decoding_stays_in_its_room_or_says_that_it_lacks_room() {
    let zeros = vec![0; 50_000];
    let track = |fields: Vec<u8>, count| [vec![0], fields.repeat(count)].concat();
    for (schema_type, text, payload) in [
        (Protobuf, PROTO3, track(sized(1, b"\x08\x01\x10\x02"), 5000)),
        (Protobuf, PROTO3, track([sized(1, b""), sized(9, b"")].concat(), 5000)),
        (Protobuf, PROTO3, track(sized(2, b""), 5000)),
        (Protobuf, PROTO3, track(sized(3, &zeros), 1)),
        (Avro, "{'type':'array','items':'null'}", [avro_long(20_000), vec![0]].concat()),
        (Avro, "'string'", avro_bytes(&zeros)),
        (Avro, "'bytes'", zeros.clone()),
        (Json, "{}", nested("[", "", "]", 20_000).into_bytes()),
    ] {
        let schema = parse(schema_type, text, &[]).unwrap();
        // What the first record links belongs to the schema.
        schema.message_name(&payload);
        let [small, _, large] = [64 << 10, 400 << 10, 4 << 20].map(|room_bytes| {
            let mut error = None;
            let peak = peak_bytes(|| error = schema.decode_for_reading(&payload, room_bytes).err());
            assert!(peak <= room_bytes, "{peak} of {room_bytes} for {text}");
            error
        });
        assert!(small.unwrap().is_lack_of_room());
        assert_eq!(large, None);
    }
}

#[test]
fn a_long_list_of_small_messages_needs_room_only_for_its_text() {
    let payload = [vec![0], sized(1, b"\x08\x01\x10\x02").repeat(10_000)].concat();
    let schema = parse(Protobuf, PROTO3, &[]).unwrap();
    let json = schema.decode_for_reading(&payload, 8 * payload.len()).unwrap();
    assert_eq!(json.matches(r#"{"x":1,"y":2}"#).count(), 10_000);
}

#[test]
fn encoding_takes_no_more_than_was_announced() {
    let decimals = "{'type':'map','values':{'type':'array','items':
        {'type':'fixed','name':'F','size':64,'logicalType':'decimal'}}}";
    let patterns = listed(100, |n| format!("{{'pattern':'^(?!-)[a-z]{{1,9}}{n}?'}}"));
    let properties = listed(2049, |n| format!("'{n}':{{'type':'object','required':[]}}"));
    for (schema_type, text, item, count) in [
        (Protobuf, PROTO3, "0", 4097),
        (Protobuf, PROTO3, "[[[]]]", 1025),
        (Protobuf, PROTO3, "{'':{'':{}}}", 1025),
        (Avro, decimals, "0", 4097),
        (Json, "{'not':{'additionalProperties':{'uniqueItems':true}}}", "0", 4097),
        (Json, &format!("{{'propertyNames':{{'not':{{'oneOf':[{patterns}]}}}}}}"), "0", 1),
        (Json, &format!("{{'properties':{{{properties}}}}}"), "0", 1),
        (Json, &format!("{{'allOf':[{}]}}", listed(4097, |_| "{}".to_owned())), "0", 1),
    ] {
        let schema = parse(schema_type, text, &[]).unwrap();
        schema.message_name(&[0]);
        let json = quoted(&format!("{{'any':[{}]}}", listed(count, |_| item.to_owned())));
        let peak = peak_bytes(|| drop(schema.encode_plain(&json, None).unwrap()));
        assert!(peak <= schema.encoding_bytes(&json), "{peak} for {item} and {text:.50}");
    }
}
