//! Avro's texts, verdicts, records and limits. The suite registry-avro has the random cases.

use crate::tests::{ROOM_BYTES, assert_refused, listed, nested, parse, quoted, summary};
use crate::{Origin, Policy, Schema, SchemaType::Avro};

fn schema(text: &str) -> Schema {
    parse(Avro, text, &[]).unwrap()
}

fn record(name: &str, fields: &str) -> String {
    format!("{{'type':'record','name':'{name}','fields':[{fields}]}}")
}

/// A record with the one field `f`.
fn holder(name: &str, field_type: &str) -> String {
    record(name, &format!("{{'name':'f','type':{field_type}}}"))
}

fn faults(reader: &str, writer: &str) -> String {
    summary(schema(reader).incompatibilities(&schema(writer), Policy::Strict))
}

#[test]
fn the_recorded_schema_gets_the_recorded_normal_form() {
    let topic = include_str!("../../../compat-tests/registry/recorded/schemas-topic.txt");
    let [plain, normal] = ["\"t1\"", "\"t2\""].map(|subject| {
        let line = topic.lines().find(|line| line.contains(subject)).unwrap();
        let value: serde_json::Value = line.split_once(" => ").unwrap().1.parse().unwrap();
        value["schema"].as_str().unwrap().to_owned()
    });
    assert_eq!(schema(&plain).text(true), Ok(normal));
    assert_eq!(schema(&plain).name().unwrap(), "n.R");
}

#[test]
fn the_normal_form_converts_defaults_and_begins_with_a_valid_logical_type() {
    for (sent, normal) in [
        ("'float','default':0.123456789", "'float','default':0.12345679"),
        ("['null','int'],'default':1", "['null','int'],'default':1"),
        ("{'type':'int','a':1,'logicalType':'date'}", "{'type':'int','logicalType':'date','a':1}"),
        ("{'type':'int','logicalType':'uuid','a':1}", "{'type':'int','a':1,'logicalType':'uuid'}"),
    ] {
        assert_eq!(schema(&holder("R", sent)).text(true), Ok(quoted(&holder("R", normal))));
    }
}

#[test]
fn a_type_is_defined_where_it_is_first_used() {
    let later = record("B", "");
    let sent = format!("// 'one\n[{}, /* 2 */ {later}]", holder("A", "'B'"));
    assert_eq!(schema(&sent).text(false), Ok(quoted(&format!("[{},'B']", holder("A", &later)))));
}

#[test]
fn only_the_outermost_type_of_an_import_stays_a_name() {
    let inner = holder("Inner", "['null','Inner']");
    let outer = holder("Outer", &inner);
    let importer = |text: &str| parse(Avro, text, &[("outer", &outer)]).unwrap();
    let stored = quoted(&format!("['Outer',{inner}]"));
    for text in ["['Outer','Inner']", &stored] {
        assert_eq!(importer(text).text(false).unwrap(), stored);
        let resolved = importer(text).formatted_text("resolved").unwrap();
        assert_eq!(resolved, Some(quoted(&format!("[{outer},'Inner']"))));
    }
    assert_refused(parse(Avro, &record("Inner", ""), &[("outer", &outer)]), "two definitions");
}

#[test]
fn a_text_that_could_not_be_parsed_again_is_refused() {
    let cycle = format!("[{},{}]", holder("A", "'n.B'"), holder("n.B", "'A'"));
    assert_refused(schema(&cycle).text(false), "n.A is not defined");
}

#[test]
fn only_a_new_schema_needs_valid_names_and_defaults() {
    for (text, reason) in
        [(record("a-b.R", ""), "a-b"), (holder("R", "'int','default':null"), "field R.f")]
    {
        assert_refused(parse(Avro, &text, &[]), reason);
        assert!(Schema::parse(Avro, &quoted(&text), &[], Origin::Stored).is_ok());
    }
}

#[test]
fn a_refusal_names_the_field_and_the_rule() {
    let fixed = |name: &str, size| format!("{{'type':'fixed','name':'{name}','size':{size}}}");
    let symbols = |list: &str| format!("{{'type':'enum','name':'E','symbols':{list}}}");
    let [wide, narrow] = [holder("A", "'int'"), record("A", "")].map(|it| format!("['null',{it}]"));
    for (reader, writer, expected) in [
        ("'double'", "['int','float']", ""),
        ("'int'", "'long'", "TYPE_MISMATCH #/f"),
        (&fixed("A", 1), &fixed("B", 2), "NAME_MISMATCH #/f, FIXED_SIZE_MISMATCH #/f"),
        (&symbols("['A']"), &symbols("['A','B']"), "MISSING_ENUM_SYMBOLS #/f"),
        (&symbols("['A'],'default':'A'"), &symbols("['A','B']"), ""),
        (&wide, &narrow, "MISSING_UNION_BRANCH #/f, READER_FIELD_MISSING_DEFAULT_VALUE #/f/f"),
    ] {
        assert_eq!(faults(&holder("R", reader), &holder("R", writer)), expected);
    }
}

#[test]
fn records_have_avros_two_encodings() {
    for (text, json, payload) in [
        ("'long'", "-65", &b"\x81\x01"[..]),
        ("'float'", "0.10000000149011612", b"\xcd\xcc\xcc\x3d"),
        ("'double'", "'-Infinity'", b"\0\0\0\0\0\0\xf0\xff"),
        ("'bytes'", "'ÿ'", b"\xff"),
        ("['null','bytes']", "{'bytes':'ÿ'}", b"\x02\x02\xff"),
        ("{'type':'array','items':'string'}", "['é','']", b"\x04\x04\xc3\xa9\0\0"),
        ("{'type':'map','values':'boolean'}", "{'k':true}", b"\x02\x02k\x01\0"),
        ("{'type':'enum','name':'E','symbols':['A','B']}", "'B'", b"\x02"),
        (&holder("n.R", "['null','R']"), "{'f':{'n.R':{'f':null}}}", b"\x02\0"),
    ] {
        assert_eq!(schema(text).encode(&quoted(json), None).unwrap(), payload);
        assert_eq!(schema(text).decode(payload, false), Ok(quoted(json)));
    }
    let blocks = schema("{'type':'array','items':'int'}").decode(&[1, 2, 6, 2, 8, 0], false);
    assert_eq!(blocks.unwrap(), "[3,4]");
}

#[test]
fn a_wrong_record_is_refused_with_its_field() {
    let schema = schema(&holder("R", "['null','int']"));
    for (json, reason) in [
        ("{'f':1}", "field f: 1 names no branch of the union; write null or {\"int\": …}"),
        ("{'f':{'int':3000000000}}", "field f: 3000000000 is no int"),
        ("{}", "the field f is missing"),
        ("{'g':1,'f':null}", "no field g"),
    ] {
        assert_refused(schema.encode(&quoted(json), None), reason);
    }
    assert_refused(schema.decode(&[2], false), "field f: the record ends early");
}

#[test]
fn a_record_cannot_claim_endless_output() {
    let nulls = schema("{'type':'array','items':'null'}");
    let payload = b"\xfe\xff\xff\xff\x7f\0";
    assert_refused(nulls.decode_for_reading(payload, ROOM_BYTES), "too long to print");
    let ints = schema("{'type':'array','items':'int'}");
    assert_refused(ints.decode_for_reading(payload, ROOM_BYTES), "ends early");
    assert_refused(schema(&holder("R", "'R'")).decode(&[], false), "nested too deeply");
}

#[test]
fn the_deepest_schemas_fit_the_stack() {
    let maps = |core| nested("{'type':'map','values':", core, "}", 500);
    let records =
        |core: &str| (0..166).fold(core.to_owned(), |it, n| holder(&format!("R{n}"), &it));
    for (ints, longs, depth) in
        [(maps("'int'"), maps("'long'"), 500), (records("'int'"), records("'long'"), 166)]
    {
        assert!(faults(&ints, &longs).starts_with("TYPE_MISMATCH"));
        let (schema, json) = (schema(&ints), quoted(&nested("{'f':", "1", "}", depth)));
        assert_eq!(schema.text(true), Ok(quoted(&ints)));
        assert_eq!(schema.decode(&schema.encode(&json, None).unwrap(), false), Ok(json));
    }
}

#[test]
fn chains_through_names_are_bounded() {
    let link = |n| holder(&format!("R{n}"), &format!("'R{}'", (n + 1) % 1000));
    let chain = schema(&format!("[{}]", listed(1000, link)));
    assert_refused(chain.text(false), "nested too deeply");
    assert_refused(chain.incompatibilities(&chain, Policy::Strict), "nested too deeply");
    assert_refused(parse(Avro, &holder("R", "'R','default':{}"), &[]), "nested too deeply");
}

#[test]
fn a_union_of_thousands_of_records_is_compared() {
    let union = |item| format!("[{}]", listed(5000, |n| holder(&format!("R{n}"), item)));
    assert_eq!(faults(&union("'long'"), &union("'int'")), "");
}

#[test]
fn plain_json_has_decimals_and_times_as_values_and_encodes_back() {
    let logical =
        |base: &str, name: &str| format!("{{'type':'{base}','logicalType':'{name}','scale':2}}");
    for (field_type, plain, avro) in [
        (logical("bytes", "decimal"), "-0.05", "'û'"),
        (logical("bytes", "decimal"), "2.55", r"'\u0000ÿ'"),
        (logical("int", "date"), "'1969-12-31'", "-1"),
        (logical("int", "time-millis"), "'00:00:01.5'", "1500"),
        (logical("long", "timestamp-micros"), "'1970-01-01T00:00:00.000007Z'", "7"),
        (logical("long", "timestamp-millis"), "9223372036854775807", "9223372036854775807"),
        ("['null','int']".to_owned(), "1", "{'int':1}"),
        ("['long','int']".to_owned(), "{'int':1}", "{'int':1}"),
    ] {
        let schema = schema(&holder("R", &field_type));
        let [plain, avro] = [plain, avro].map(|value| quoted(&format!("{{'f':{value}}}")));
        let payload = schema.encode(&avro, None).unwrap();
        assert_eq!(schema.encode_plain(&plain, None).as_ref(), Ok(&payload));
        assert_eq!(schema.decode_for_reading(&payload, ROOM_BYTES), Ok(plain));
    }
    let price = schema(&holder("R", &logical("bytes", "decimal")));
    assert_eq!(price.encode_plain(r#"{"f":"0.5"}"#, None), Ok(vec![2, 50]));
    for text in ["0.555", "", "-", ".-5"] {
        assert_refused(price.encode_plain(&format!(r#"{{"f":"{text}"}}"#), None), "up to 2 places");
    }
    assert_refused(schema("'int'").decode_for_reading(&[2, 2], ROOM_BYTES), "goes on behind");
}
