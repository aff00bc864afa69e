//! The schema table, which describes the fields, types and versions of every message and stored
//! record as data.
//!
//! The guard walks this table, and Ottla's codecs are generated from the same declarations. A
//! compat test compares its JSON form with Kafka's schema files.

use std::fmt::Write as _;

use super::{messages, records};

/// An inclusive range of versions, which is empty if `first > last`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Versions {
    pub first: i16,
    pub last: i16,
}

impl Versions {
    pub const NONE: Self = Self { first: 0, last: -1 };

    /// Parses Kafka's notation: `"3+"`, `"0-12"`, `"1"` or `"none"`. This is meant for constants,
    /// where invalid text is a compile error.
    pub const fn parse(text: &str) -> Self {
        let bytes = text.as_bytes();
        if matches!(bytes, b"none") {
            return Self::NONE;
        }
        let (first, index) = parse_number(bytes, 0);
        if index == bytes.len() {
            return Self { first, last: first };
        }
        if bytes[index] == b'+' {
            assert!(index + 1 == bytes.len(), "nothing follows the plus");
            return Self { first, last: i16::MAX };
        }
        assert!(bytes[index] == b'-', "versions are written as 3+, 0-12, 1 or none");
        let (last, end) = parse_number(bytes, index + 1);
        assert!(end == bytes.len() && first <= last, "a range runs upwards and ends the text");
        Self { first, last }
    }

    pub const fn contains(self, version: i16) -> bool {
        self.first <= version && version <= self.last
    }

    pub const fn is_empty(self) -> bool {
        self.first > self.last
    }

    /// The inverse of [`Versions::parse`].
    pub fn to_notation(self) -> String {
        match self {
            _ if self.is_empty() => "none".to_owned(),
            Self { first, last: i16::MAX } => format!("{first}+"),
            Self { first, last } if first == last => format!("{first}"),
            Self { first, last } => format!("{first}-{last}"),
        }
    }
}

const fn parse_number(bytes: &[u8], start: usize) -> (i16, usize) {
    let (mut value, mut index) = (0, start);
    while index < bytes.len() && bytes[index].is_ascii_digit() {
        value = value * 10 + (bytes[index] - b'0') as i16;
        index += 1;
    }
    assert!(index > start, "a version is a number");
    (value, index)
}

#[derive(Debug, Clone, Copy)]
pub enum FieldType {
    Bool,
    Int8,
    Int16,
    Uint16,
    Int32,
    Uint32,
    Int64,
    Float64,
    Uuid,
    String,
    Bytes,
    /// Record batches, which are encoded like `Bytes`.
    Records,
    Struct(&'static Schema),
    Array(&'static FieldType),
}

impl FieldType {
    /// The inline size of one decoded value within its struct or array. Array contents are charged
    /// separately, and strings and bytes are slices of the frame.
    pub const fn decoded_bytes(&self) -> usize {
        match self {
            Self::Bool | Self::Int8 => 1,
            Self::Int16 | Self::Uint16 => 2,
            Self::Int32 | Self::Uint32 => 4,
            Self::Int64 | Self::Float64 => 8,
            Self::Uuid => 16,
            Self::String | Self::Bytes | Self::Records => size_of::<bytes::Bytes>(),
            Self::Array(_) => size_of::<Vec<u8>>(),
            Self::Struct(schema) => schema.decoded_bytes,
        }
    }

    /// The type's name in Kafka's schema files, such as `int32` or `[]string`.
    pub fn name(&self) -> String {
        match self {
            Self::Bool => "bool".into(),
            Self::Int8 => "int8".into(),
            Self::Int16 => "int16".into(),
            Self::Uint16 => "uint16".into(),
            Self::Int32 => "int32".into(),
            Self::Uint32 => "uint32".into(),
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

/// One field of a struct.
#[derive(Debug, Clone, Copy)]
pub struct Field {
    /// Kafka's name in `snake_case`.
    pub name: &'static str,
    pub kind: FieldType,
    /// Versions that have the field.
    pub versions: Versions,
    /// Versions in which the field may be null.
    pub nullable: Versions,
    /// The tag of a tagged field. Untagged fields are encoded in declaration order.
    pub tag: Option<u32>,
    /// The default as Rust source text, or empty for the type's own default (0, false, "", []).
    pub default: &'static str,
}

impl Field {
    /// Whether the field exists in `version` as a regular, untagged field.
    pub const fn is_untagged_in(&self, version: i16) -> bool {
        self.tag.is_none() && self.versions.contains(version)
    }

    /// Whether the field exists in `version` and has this `tag`.
    pub const fn is_tagged_as(&self, tag: u32, version: i16) -> bool {
        matches!(self.tag, Some(own_tag) if own_tag == tag) && self.versions.contains(version)
    }
}

/// The fields of one struct, in wire order.
#[derive(Debug, Clone, Copy)]
pub struct Schema {
    pub name: &'static str,
    pub fields: &'static [Field],
    /// The size of the decoded struct, excluding its heap allocations.
    pub decoded_bytes: usize,
    /// Whether kafka-protocol decodes the struct. That library stores unknown tagged fields, which
    /// the guard must charge for, and is stricter than Kafka about strings and nulls.
    pub uses_library_codec: bool,
}

/// The schema of a top-level request, response or stored record.
#[derive(Debug, Clone, Copy)]
pub struct MessageSchema {
    pub schema: &'static Schema,
    pub versions: Versions,
    /// Versions with compact lengths and tagged fields.
    pub flexible: Versions,
}

/// A struct that the table describes.
pub trait HasSchema {
    const SCHEMA: Schema;
}

/// A request, response or record that the table describes.
pub trait HasMessageSchema: HasSchema {
    const MESSAGE: MessageSchema;
}

/// Every message and record of the table.
pub fn all_messages() -> Vec<&'static MessageSchema> {
    [
        messages::MESSAGES,
        records::metadata::MESSAGES,
        records::group::MESSAGES,
        records::consumer_group::MESSAGES,
        records::consumer_protocol::MESSAGES,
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
    let messages = all_messages();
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
        let (kind, versions) = (field.kind.name(), field.versions.to_notation());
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
        assert_eq!(messages.len(), 2 * 42 + 27 + 6 + 14 + 2 + 2 + 5);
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
