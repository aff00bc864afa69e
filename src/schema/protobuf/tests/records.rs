//! Records from and to JSON.

use super::{assert_refused, parse, proto3, schema};
use crate::tests::{ROOM_BYTES, quoted};

#[test]
fn a_payload_begins_with_the_path_to_its_message() {
    let schema = proto3("package p; message A {} message B { message C { int32 a_b = 1; } }");
    assert_eq!(schema.name().unwrap(), "p.A");
    assert_eq!(schema.encode("{}", None).unwrap(), [0]);
    let payload = schema.encode(r#"{"a_b":7}"#, Some("p.B.C")).unwrap();
    assert_eq!(payload, [4, 2, 0, 8, 7]);
    assert_eq!(schema.decode(&payload, false).unwrap(), r#"{"aB":7}"#);
    assert_eq!(schema.decode(&payload, true).unwrap(), r#"{"a_b":7}"#);
    for payload in [&[][..], &[1], &[2, 4], &[4, 2]] {
        assert_refused(schema.decode(payload, false), "the path to a message");
    }
    assert_refused(schema.encode("{}", Some("p.D")), "no message 'p.D'");
    assert_refused(schema.encode(r#"{"z":1}"#, None), "'z'");
}

#[test]
fn values_are_spelled_as_in_java() {
    for [kind, json] in [
        ["uint64", r#""18446744073709551615""#],
        ["repeated double", r#"[1.0,1.0E10,"NaN"]"#],
        ["string", r#""\u003cä\n""#],
        ["bytes", r#""AP8=""#],
        ["repeated google.type.Month", r#"["MAY",99]"#],
        ["map<int64, bool>", r#"{"2":false,"10":true}"#],
        ["google.protobuf.Timestamp", r#""2020-01-02T03:04:05.600Z""#],
        ["google.protobuf.Timestamp", r#"{"seconds":"1600000000000","nanos":0}"#],
        ["google.protobuf.Duration", r#""-0.500s""#],
        ["google.protobuf.FieldMask", r#""aB.c,d""#],
        ["google.protobuf.FieldMask", r#"{"paths":["aB"]}"#],
        ["google.protobuf.Value", "null"],
        ["google.protobuf.Any", r#"{"@type":"types/shop.Paid","@value":"CAE="}"#],
        ["google.protobuf.Int32Value", "0"],
        ["google.protobuf.Struct", r#"{"a":[null,1.0,{}]}"#],
        [
            "google.protobuf.Any",
            r#"{"@type":"type.googleapis.com/M","x":{"@type":"type.googleapis.com/M"}}"#,
        ],
    ] {
        let schema = proto3(&format!("message M {{ {kind} x = 1; optional bool unset = 2; }}"));
        let json = format!("{{\"x\":{json}}}");
        assert_eq!(schema.decode(&schema.encode(&json, None).unwrap(), false).unwrap(), json);
    }
}

#[test]
fn bytes_are_read_in_any_spelling_of_base64() {
    let schema = proto3("message M { bytes x = 1; }");
    for text in ["+/8=", "+/8", "-_8", "+/9="] {
        let json = format!(r#"{{"x":"{text}"}}"#);
        assert_eq!(schema.encode(&json, None).unwrap(), [0, 10, 2, 0xfb, 0xff]);
    }
}

#[test]
fn proto2_has_defaults_groups_and_required_fields() {
    let schema = schema(
        "message M { optional int32 a = 1 [default = 0x10];
        optional group G = 2 { required bool b = 3; } }",
    );
    let payload = schema.encode(r#"{"g":{"b":false}}"#, None).unwrap();
    assert_eq!(payload, [0, 19, 24, 0, 20]);
    assert_eq!(schema.decode(&payload, false).unwrap(), r#"{"a":16,"g":{"b":false}}"#);
    assert_refused(schema.encode(r#"{"g":{}}"#, None), "the required field 'M.G.b' is missing");
}

#[test]
fn a_map_is_written_in_the_order_of_its_keys() {
    let schema = proto3("message M { map<int32, int32> m = 1; }");
    let payload = schema.encode(r#"{"m":{"4":9,"2":9,"5":9,"1":9,"3":9}}"#, None).unwrap();
    assert_eq!(payload[1..], [1, 2, 3, 4, 5].map(|key| [10, 4, 8, key, 16, 9]).concat());
}

#[test]
fn public_imports_pass_messages_on() {
    let imports = [
        ["a", "message A {}"],
        ["b", "import public 'a';"],
        ["c", "import public 'b';"],
        ["d", "import 'c'; message D { optional A a = 1; }"],
    ];
    let schema = parse("import public 'd';", &imports).unwrap();
    assert_eq!(schema.decode(&[0, 10, 0], false).unwrap(), r#"{"a":{}}"#);
}

#[test]
fn an_unsound_entry_of_a_map_is_refused() {
    for fields in ["", "float key = 1; M value = 2;", "repeated bool key = 1; M value = 2;"] {
        let text = format!(
            "message M {{ repeated E e = 1; }} message E {{ option map_entry = true; {fields} }}"
        );
        assert_refused(proto3(&text).decode(&[0, 10, 0], false), "no valid entry");
    }
}

#[test]
fn people_see_the_fields_that_a_payload_has() {
    let schema = schema("message M { optional string a = 1; optional int32 b = 2; }");
    let json = schema.decode_for_reading(b"\0\x18\x01\x0a\x01<", ROOM_BYTES).unwrap();
    assert_eq!(json, r#"{"a":"<","@unknown":"GAE="}"#);
}

#[test]
fn json_that_would_lose_a_value_is_refused() {
    let schema = proto3(
        "message M { int32 a_b = 1; oneof o { float f = 2; uint64 u = 3; }
        google.protobuf.Timestamp t = 4; google.protobuf.Any any = 5; }",
    );
    for (json, reason) in [
        ("{'aB':2147483648}", "field a_b: 2147483648 is no int32"),
        ("{'u':-1}", "is no uint64"),
        ("{'f':1e39}", "is no float"),
        ("{'aB':1,'a_b':2}", "its other name"),
        ("{'f':1,'u':1}", "share a oneof"),
        ("{'t':'2020-01-01T00:00:00'}", "is no google.protobuf.Timestamp"),
        ("{'t':'2020-01-01T00:00:00.0000000001Z'}", "is no google.protobuf.Timestamp"),
        ("{'@unknown':'CAE='}", "which the schema knows"),
        ("{'any':{'@type':'/N','n':1}}", "the schema lacks"),
    ] {
        assert_refused(schema.encode(&quoted(json), None), reason);
    }
}

#[test]
fn a_path_that_counts_the_entries_of_maps_is_followed_where_that_is_certain() {
    let maps = "map<bool, M> a = 1; map<bool, M> b = 2; message A {}";
    let entry = "message E { option map_entry = true; bool key = 1; M value = 2; }";
    for (body, index, name) in [
        (maps, 1, Some("M.A")),
        (maps, 3, None),
        (&format!("{maps} message B {{}}"), 2, None),
        (&format!("{maps} message B {{}}"), 3, Some("M.B")),
        (entry, 0, None),
    ] {
        let schema = proto3(&format!("message M {{ {body} }}"));
        assert_eq!(schema.message_name(&[4, 0, 2 * index]).as_deref(), name, "{index} in {body}");
    }
}
