//! Generates request bodies from the schemas: a valid sample of any request, and malformed variants
//! of it.

use crate::wire::codec::{EncodedMessage, LengthField, LengthUnit, put_varint};
use crate::wire::schema::{Field, FieldType, Message};
use serde_json::{Value, json};

/// Returns a body with one element in every array. `name` is used for every topic, group and
/// member; a unique name isolates the request from the effects of others.
pub fn body(message: &Message, version: i16, name: &str) -> Value {
    sample_object(&message.fields, version, name)
}

fn sample_object(fields: &[Field], version: i16, name: &str) -> Value {
    let present = fields.iter().filter(|f| f.versions.contains(version));
    let field_value = |f: &Field| match f.name.as_str() {
        // With a zero timeout the response would be a race.
        "timeoutMs" => json!(60_000),
        _ => sample_value(&f.kind, version, name),
    };
    Value::Object(present.map(|f| (f.name.clone(), field_value(f))).collect())
}

/// Returns a body of default values. The exceptions are the timeout and the fields without which
/// there is no response: `acks` in Produce and a transaction in AddPartitionsToTxn.
pub fn empty_body(message: &Message) -> Value {
    let has = |name: &str| message.fields.iter().any(|f| f.name == name);
    let mut body = json!({});
    if has("timeoutMs") {
        body["timeoutMs"] = json!(60_000);
    }
    if has("acks") {
        body["acks"] = json!(-1);
    }
    if has("transactions") {
        body["transactions"] = json!([{}]);
    }
    body
}

fn sample_value(kind: &FieldType, version: i16, name: &str) -> Value {
    match kind {
        FieldType::Bool => json!(false),
        FieldType::Float64 => json!(0.0),
        FieldType::Uuid => json!("0".repeat(32)),
        FieldType::String => json!(name),
        FieldType::Bytes => json!("00"),
        FieldType::Records => json!(""),
        FieldType::Struct(fields) => sample_object(fields, version, name),
        FieldType::Array(element) => json!([sample_value(element, version, name)]),
        _ => json!(0),
    }
}

/// Returns named variants of a valid body that are truncated, padded or have one invalid length.
pub fn malformed_bodies(encoded: &EncodedMessage) -> Vec<(String, Vec<u8>)> {
    let mut bodies = Vec::new();
    let valid = &encoded.bytes;
    if valid.len() > 1 {
        bodies.push(("cut in half".into(), valid[..valid.len() / 2].to_vec()));
        bodies.push(("cut by a byte".into(), valid[..valid.len() - 1].to_vec()));
    }
    bodies.push(("bytes left over".into(), [valid.as_slice(), &[0; 7]].concat()));
    for field in &encoded.length_fields {
        for (name, length) in invalid_lengths(field) {
            let malformed =
                [&valid[..field.position], &length, &valid[field.position + field.size..]].concat();
            bodies.push((format!("{} {name}", field.path), malformed));
        }
    }
    bodies
}

fn invalid_lengths(field: &LengthField) -> Vec<(&'static str, Vec<u8>)> {
    let varint = |value: u64| {
        let mut out = Vec::new();
        put_varint(&mut out, value);
        out
    };
    match (field.compact, field.unit) {
        (true, _) => vec![
            ("2^31-2 long", varint((1 << 31) - 1)),
            ("2^32-1 long", varint((1 << 32) - 1)),
            ("a million long", varint(1_000_001)),
            ("a six-byte varint", vec![0x81, 0x80, 0x80, 0x80, 0x80, 0x00]),
            ("an unending varint", vec![0xff; 12]),
            ("null", vec![0]),
        ],
        (false, LengthUnit::StringBytes) => vec![
            ("32767 long", i16::MAX.to_be_bytes().to_vec()),
            ("-2 long", (-2i16).to_be_bytes().to_vec()),
            ("null", (-1i16).to_be_bytes().to_vec()),
        ],
        (false, _) => vec![
            ("2^31-1 long", i32::MAX.to_be_bytes().to_vec()),
            ("a million long", 1_000_001i32.to_be_bytes().to_vec()),
            ("-2^31 long", i32::MIN.to_be_bytes().to_vec()),
            ("-2 long", (-2i32).to_be_bytes().to_vec()),
            ("null", (-1i32).to_be_bytes().to_vec()),
        ],
    }
}

#[cfg(test)]
mod tests {
    use super::body;
    use crate::context::RunContext;
    use crate::wire::codec::encode;
    use crate::wire::decode::decode;
    use crate::wire::schema::Schemas;

    #[test]
    fn every_message_round_trips_at_every_version() {
        let context = RunContext::from_env().unwrap();
        if !context.schemas_dir().exists() {
            return; // The schemas exist only after `setup`; `run` exercises them too.
        }
        let schemas = Schemas::load(&context.schemas_dir()).unwrap();
        for message in schemas.all() {
            for version in message.valid.min..=message.valid.max {
                let sample = body(message, version, "sample");
                let encoded = encode(message, version, &sample).unwrap();
                let decoded = decode(message, version, &encoded.bytes).unwrap();
                assert_eq!(encode(message, version, &decoded).unwrap().bytes, encoded.bytes);
            }
        }
    }
}
