//! A fuzz target for each format. The input is a schema, a second schema and a record, with a zero
//! byte between them.

use crate::{Import, Origin, Policy, Schema, SchemaType};

pub fn avro(data: &[u8]) {
    let sample = r#"{"type":"record","name":"R","fields":[{"name":"a","type":["null","R","int",
        "float","double","bytes",{"type":"enum","name":"E","symbols":["A"]},
        {"type":"array","items":"R"},{"type":"map","values":"string"}]}]}"#;
    run(SchemaType::Avro, sample, data);
}

pub fn json(data: &[u8]) {
    let sample = r##"{"properties":{"a":{"oneOf":[{"$ref":"#"},{"type":"string"}]}}}"##;
    run(SchemaType::Json, sample, data);
}

pub fn protobuf(data: &[u8]) {
    let sample =
        r#"syntax = "proto3"; message M { M m = 1; repeated sint64 n = 2; string s = 3; }"#;
    run(SchemaType::Protobuf, sample, data);
}

/// Random bytes seldom are a schema, so `sample` stands in for a second one that is invalid.
fn run(schema_type: SchemaType, sample: &str, data: &[u8]) {
    let mut pieces = data.splitn(3, |byte| *byte == 0);
    let [first, second] =
        [(); 2].map(|()| String::from_utf8_lossy(pieces.next().unwrap_or_default()));
    let record = pieces.next().unwrap_or(data);
    let parse = |text: &str| Schema::parse(schema_type, text, &[], Origin::Stored);
    let other = parse(&second).or_else(|_| parse(sample)).expect("a valid sample");
    convert(&other, record);

    let import = [Import { name: "a".to_owned(), text: second.into() }];
    for imports in [&[][..], &import] {
        let Ok(schema) = Schema::parse(schema_type, &first, imports, Origin::New) else { continue };
        for text in [schema.text(false), schema.text(true)].into_iter().flatten() {
            let stored = Schema::parse(schema_type, &text, imports, Origin::Stored);
            assert_eq!(stored.err(), None, "a stored text must parse: {text}");
        }
        for format in ["resolved", "serialized"] {
            _ = schema.formatted_text(format);
        }
        _ = schema.incompatibilities(&other, Policy::Strict);
        _ = other.incompatibilities(&schema, Policy::Lenient);
        convert(&schema, record);
    }
}

fn convert(schema: &Schema, record: &[u8]) {
    let json =
        schema.decode(record, false).unwrap_or_else(|_| String::from_utf8_lossy(record).into());
    if let Ok(payload) = schema.encode(&json, None) {
        assert_eq!(
            schema.decode(&payload, true).err(),
            None,
            "an encoded record must decode: {json}"
        );
    }
}
