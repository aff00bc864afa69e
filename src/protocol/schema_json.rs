//! Exports the schema table as JSON for the compat test that compares it with Kafka's schema files.

use std::fmt::Write as _;

use super::schema::{Field, FieldType, MessageSchema, Versions};
use super::{messages, records};

impl Versions {
    const fn is_empty(self) -> bool {
        self.first > self.last
    }

    /// The inverse of [`Versions::parse`].
    fn to_notation(self) -> String {
        match self {
            _ if self.is_empty() => "none".to_owned(),
            Self { first, last: i16::MAX } => format!("{first}+"),
            Self { first, last } if first == last => format!("{first}"),
            Self { first, last } => format!("{first}-{last}"),
        }
    }
}

impl FieldType {
    /// The type's name in Kafka's schema files, such as `int32` or `[]string`.
    fn name(&self) -> String {
        match self {
            Self::Bool => "bool".into(),
            Self::Int8 => "int8".into(),
            Self::Int16 => "int16".into(),
            Self::Uint16 => "uint16".into(),
            Self::Int32 => "int32".into(),
            Self::Int64 => "int64".into(),
            Self::Float64 => "float64".into(),
            Self::Uuid => "uuid".into(),
            Self::String => "string".into(),
            Self::Bytes => "bytes".into(),
            Self::Records => "records".into(),
            Self::Struct(schema) => schema.name.into(),
            Self::Array(element) => format!("[]{}", element.name()),
        }
    }
}

/// Every message and record of the table.
pub fn all_messages() -> Vec<&'static MessageSchema> {
    [
        messages::MESSAGES,
        records::metadata::MESSAGES,
        records::group::MESSAGES,
        records::consumer_group::MESSAGES,
        records::consumer_protocol::MESSAGES,
        records::share_group::MESSAGES,
        records::share_state::MESSAGES,
        records::streams_group::MESSAGES,
        records::txn::MESSAGES,
        records::control::MESSAGES,
    ]
    .concat()
}

/// Renders the table as a JSON array of messages, with the keys and version notation of Kafka's
/// schema files but with field names in `snake_case`.
///
/// A message has `name`, `validVersions`, `flexibleVersions` and `fields`. A field has `name`,
/// `type` and `versions`, and where applicable `nullableVersions`, `tag`, `default` and `fields`.
pub fn to_json() -> String {
    let mut messages = all_messages();
    // Kafka has no schema file for a record of Ottla's own.
    messages.retain(|message| message.schema.name != "RemoteStateRecord");
    let mut out = String::from("[\n");
    for (index, message) in messages.iter().enumerate() {
        let _ = write!(
            out,
            "{{\"name\":\"{}\",\"validVersions\":\"{}\",\"flexibleVersions\":\"{}\",\"fields\":",
            message.schema.name,
            message.versions.to_notation(),
            message.flexible.to_notation()
        );
        write_fields(&mut out, message.schema.fields);
        out.push_str(if index + 1 < messages.len() { "},\n" } else { "}\n" });
    }
    out.push_str("]\n");
    out
}

fn write_fields(out: &mut String, fields: &[Field]) {
    out.push('[');
    for (index, field) in fields.iter().enumerate() {
        if index > 0 {
            out.push(',');
        }
        let kind = field.kind.name();
        let versions = field.versions.to_notation();
        let _ = write!(
            out,
            "{{\"name\":\"{}\",\"type\":\"{kind}\",\"versions\":\"{versions}\"",
            field.name
        );
        if !field.nullable.is_empty() {
            let _ = write!(out, ",\"nullableVersions\":\"{}\"", field.nullable.to_notation());
        }
        if let Some(tag) = field.tag {
            let _ = write!(out, ",\"tag\":{tag}");
        }
        match field.default {
            "" => {}
            "None" if matches!(field.kind, FieldType::Records) => {} // null is implied
            "None" => out.push_str(",\"default\":\"null\""),
            "i32::MIN" => out.push_str(",\"default\":\"-2147483648\""),
            "i32::MAX" => out.push_str(",\"default\":\"2147483647\""),
            "i64::MAX" => out.push_str(",\"default\":\"9223372036854775807\""),
            other => {
                let _ = write!(out, ",\"default\":{other:?}");
            }
        }
        if let FieldType::Struct(schema) | FieldType::Array(&FieldType::Struct(schema)) = field.kind
        {
            out.push_str(",\"fields\":");
            write_fields(out, schema.fields);
        }
        out.push('}');
    }
    out.push(']');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_json_uses_the_notation_of_kafkas_schema_files() {
        let json: serde_json::Value = serde_json::from_str(&to_json()).unwrap();
        let messages = json.as_array().unwrap();
        assert_eq!(messages.len(), 2 * 92 + 27 + 6 + 14 + 12 + 12 + 4 + 2 + 2 + 5);
        let produce = &messages[0];
        assert_eq!(produce["name"], "ProduceRequest");
        assert_eq!(
            (&produce["validVersions"], &produce["flexibleVersions"]),
            (&"3-13".into(), &"9+".into())
        );
        let id = serde_json::json!({
            "name": "transactional_id", "type": "string", "versions": "3+",
            "nullableVersions": "3+", "default": "null",
        });
        assert_eq!(produce["fields"][0], id);
        assert_eq!(produce["fields"][3]["fields"][2]["type"], "[]PartitionProduceData");
    }

    #[test]
    fn versions_are_written_as_kafka_writes_them() {
        #[rustfmt::skip]
        let table = [
            ("3+",   3, i16::MAX),
            ("0-12", 0, 12),
            ("1",    1, 1),
            ("none", 0, -1),
        ];
        for (text, first, last) in table {
            assert_eq!(Versions::parse(text), Versions { first, last });
            assert_eq!(Versions { first, last }.to_notation(), text);
        }
    }
}
