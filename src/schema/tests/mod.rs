//! Tests of what the formats share, and the helpers of Avro and JSON Schema.
//!
//! # Files
//! - `values.rs`, `memory.rs`: what records keep, and what they take.
//! - `normal_forms.rs`: what normalizing keeps.

mod memory;
mod normal_forms;
mod values;

use crate::{Import, Origin, Result, Schema, SchemaType, fuzz};

pub const ROOM_BYTES: usize = 1 << 20;

/// The tests write JSON with single quotes.
pub fn quoted(text: &str) -> String {
    text.replace('\'', "\"")
}

pub fn parse(schema_type: SchemaType, text: &str, imports: &[(&str, &str)]) -> Result<Schema> {
    let imports = imports
        .iter()
        .map(|(name, text)| Import { name: name.to_string(), text: quoted(text).into() });
    Schema::parse(schema_type, &quoted(text), &Vec::from_iter(imports), Origin::New)
}

pub fn nested(before: &str, core: &str, after: &str, depth: usize) -> String {
    format!("{}{core}{}", before.repeat(depth), after.repeat(depth))
}

pub fn listed(count: usize, item: impl Fn(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(",")
}

/// The error type and the path of each message.
pub fn summary(messages: Result<Vec<String>>) -> String {
    let messages = messages.unwrap();
    let summaries = messages.iter().map(|message| {
        let words: Vec<_> = message.split(['\'', ',']).collect();
        words[1].to_owned() + words[4].strip_prefix("At").unwrap()
    });
    summaries.collect::<Vec<_>>().join(", ")
}

#[track_caller]
pub fn assert_refused<T>(result: Result<T>, reason: &str) {
    let error = result.err().expect(reason).to_string();
    assert!(error.contains(reason), "{error:?} lacks {reason:?}");
}

#[test]
fn the_texts_in_a_topic_of_confluent_are_printed_unchanged() {
    let mut count = 0;
    for line in include_str!("../../../compat-tests/registry/recorded/schemas-topic.txt").lines() {
        let value = line.split_once(" => ").map_or("", |(_, value)| value);
        let value: serde_json::Value = serde_json::from_str(value).unwrap_or_default();
        let (schema_type, imports) = match (value["schemaType"].as_str(), value.get("references")) {
            (Some("JSON"), _) => (SchemaType::Json, vec![]),
            (Some("AVRO"), None) => (SchemaType::Avro, vec![]),
            (Some("AVRO"), _) => {
                (SchemaType::Avro, vec![("B", "{'type':'record','name':'B','fields':[]}")])
            }
            _ => continue,
        };
        let text = value["schema"].as_str().unwrap();
        assert_eq!(parse(schema_type, text, &imports).unwrap().text(false).unwrap(), text);
        count += 1;
    }
    assert_eq!(count, 56);
}

#[test]
fn values_are_printed_as_jackson_prints_them() {
    for (sent, avro, json) in [
        ("[1.10,1e2,-0,-0.0]", "[1.1,100.0,0,-0.0]", "[1.10,1E+2,0,0.0]"),
        ("[0.001,1e-4,0.00000012]", "[0.001,1.0E-4,1.2E-7]", "[0.001,0.0001,1.2E-7]"),
        ("[10000000.0,5e-324,1e999]", "[1.0E7,4.9E-324,'Infinity']", "[10000000.0,5E-324,1E+999]"),
        ("123456789012345678901", "123456789012345678901", "123456789012345678901"),
        (r"'\u001f\/\u00e9\'1'", r"'\u001F/é\'1'", r"'\u001F/é\'1'"),
        ("{'b':1, 'a':2, 'b':3}", "{'b':3,'a':2}", "{'b':3,'a':2}"),
    ] {
        let text = |value| quoted(&format!("{{'type':'string','x':{value}}}"));
        for (schema_type, printed) in [(SchemaType::Avro, avro), (SchemaType::Json, json)] {
            assert_eq!(
                parse(schema_type, &text(sent), &[]).unwrap().text(false),
                Ok(text(printed))
            );
        }
    }
}

#[test]
fn invalid_json_is_refused_with_its_place() {
    for schema_type in [SchemaType::Avro, SchemaType::Json] {
        assert_refused(parse(schema_type, "{'a':1.50,\n'b':01}", &[]), "line 2 column 5");
        assert_refused(parse(schema_type, &"[".repeat(100_000), &[]), "the limit is 500 levels");
        assert_refused(
            parse(schema_type, &format!("[{}", "{},".repeat(600_000)), &[]),
            "too complex",
        );
    }
}

#[test]
fn damaged_schemas_and_records_cause_no_panic() {
    let avro = "{'type':'record','name':'a.R',/*é*/'fields':[{'name':'f','type':['float','R','E'],\
        'default':1e3}]}\0{'type':'enum','name':'E','symbols':['A']}\0{'f':{'E':'A'}}";
    let json =
        "{'$id':'b','oneOf':[{'$ref':'a#/not'},{'enum':[1.5]}]}\0{'not':{'items':[true]}}\0[1]";
    for (target, input) in [(fuzz::avro as fn(&[u8]), avro), (fuzz::json, json)] {
        for at in 0..input.len() {
            for byte in *b" .\\" {
                let mut damaged = quoted(input).into_bytes();
                damaged[at] = byte;
                target(&damaged);
            }
        }
    }
}
