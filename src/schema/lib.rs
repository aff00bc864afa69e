//! The schemas of the registry: how they are parsed, printed, normalized and compared, and how their
//! records are written and read as JSON.
//!
//! # Files
//! - `avro/`, `protobuf/`, `json/`: a format each.
//! - `document.rs`: the JSON in which Avro and JSON schemas are written, printed by `java.rs`.
//! - `faults.rs`, `limits.rs`: the messages and the bounds of these two formats.
//! - `record.rs`, `decimal.rs`: what the records of all formats share, and their exact numbers.
//! - `fuzz.rs`: the fuzz targets.
//!
//! # Invariants
//! - Texts and verdicts equal those of Confluent's registry, unless those lose a schema's meaning.
//!   Ids and GUIDs depend on every byte, so [`Schema::former_text`] still has such a text.
//! - Schemas and records are untrusted. Their size, their depth and the steps spent on them are
//!   bounded, and the deepest fits a stack of 2 MiB in a debug build.
//! - Nothing is fetched. A schema sees only its [`Import`]s.
//!
//! Subjects, versions and ids do not belong here, nor does any I/O.

mod avro;
mod decimal;
mod document;
mod faults;
#[cfg(any(test, feature = "testing"))]
pub mod fuzz;
mod java;
mod json;
mod limits;
mod protobuf;
mod record;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub use decimal::Decimal;
use protobuf::FieldNames;
pub use record::DECODING_BYTES_MAX;
use record::{Line, Notation};

/// The longest text of a schema together with its imports, and the longest that is printed.
pub const TEXT_BYTES_MAX: usize = 16 << 20;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum SchemaType {
    #[default]
    Avro,
    Json,
    Protobuf,
}

/// The stored text of a schema that another refers to by `name`.
#[derive(Clone, Debug)]
pub struct Import {
    pub name: String,
    pub text: Arc<str>,
}

/// Where a text comes from. Only a new one must have valid defaults and names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    New,
    Stored,
}

/// What to print where Confluent's registry changes the meaning of a schema.
#[derive(Clone, Copy, PartialEq)]
enum Fidelity {
    Faithful,
    /// What it prints, which earlier releases also stored.
    Former,
}

/// The config `compatibilityPolicy`, which only JSON Schema heeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    Strict,
    Lenient,
}

/// Why a schema or a record is invalid, or which limit it exceeds.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct SchemaError {
    reason: String,
    is_lack_of_room: bool,
}

type Result<T, E = SchemaError> = std::result::Result<T, E>;

impl SchemaError {
    fn new(reason: String) -> Self {
        Self { reason, is_lack_of_room: false }
    }

    /// Whether a record that may be sound was too large for the memory that it was given.
    pub fn is_lack_of_room(&self) -> bool {
        self.is_lack_of_room
    }

    /// Says where the error is. Of a long path, the inner end is kept.
    fn within(self, noun: &str, name: &str) -> Self {
        if self.reason.len() > 500 {
            return self;
        }
        Self { reason: format!("{noun} {}: {self}", limits::excerpt(name)), ..self }
    }
}

/// A parsed schema with its imports.
pub struct Schema(Format);

enum Format {
    Avro(avro::Schema),
    Json(json::Schema),
    Protobuf(protobuf::Schema),
}

impl Schema {
    /// Parses a text. `imports` has the indirect ones too, each name once, and each after its own.
    pub fn parse(
        schema_type: SchemaType,
        text: &str,
        imports: &[Import],
        origin: Origin,
    ) -> Result<Self, SchemaError> {
        let bytes = text.len() + imports.iter().map(|import| import.text.len()).sum::<usize>();
        if bytes > TEXT_BYTES_MAX {
            return Err(SchemaError::new(format!(
                "the schema and its references have {bytes} bytes, and the limit is {TEXT_BYTES_MAX}"
            )));
        }
        // Editors on Windows begin a file with a byte order mark.
        let text = text.trim_start_matches('\u{feff}');
        Ok(Self(match schema_type {
            SchemaType::Avro => Format::Avro(avro::Schema::parse(text, imports, origin)?),
            SchemaType::Json => Format::Json(json::Schema::parse(text, imports, origin)?),
            SchemaType::Protobuf => {
                Format::Protobuf(protobuf::Schema::parse(text, imports, origin)?)
            }
        }))
    }

    /// The full name of an Avro record or of the first Protobuf message, or a JSON schema's title.
    pub fn name(&self) -> Option<String> {
        match &self.0 {
            Format::Avro(schema) => schema.name(),
            Format::Json(schema) => schema.name(),
            Format::Protobuf(schema) => schema.name(),
        }
    }

    /// The text that the registry stores.
    pub fn text(&self, normalize: bool) -> Result<String, SchemaError> {
        match &self.0 {
            Format::Avro(schema) => schema.text(normalize, Fidelity::Faithful),
            Format::Json(schema) => schema.text(normalize),
            Format::Protobuf(schema) => schema.text(normalize),
        }
    }

    /// The text that Confluent's registry and earlier releases store, if that is another. It has
    /// lost some of the meaning, so it only serves to find a version that exists.
    pub fn former_text(&self, normalize: bool) -> Option<String> {
        let former = match &self.0 {
            Format::Avro(schema) if normalize => schema.text(normalize, Fidelity::Former).ok()?,
            Format::Protobuf(schema) => schema.former_text(normalize)?,
            _ => return None,
        };
        (self.text(normalize).as_ref() != Ok(&former)).then_some(former)
    }

    /// The text that equivalent schemas share, whichever release printed them. Avro's has the
    /// references inlined, as serializers send it, and no order among properties.
    pub fn common_text(&self) -> Result<String, SchemaError> {
        if let Format::Avro(schema) = &self.0 { schema.common_text() } else { self.text(false) }
    }

    /// The text for the parameter `format`, or `None` if this type has no such format. Avro has
    /// `resolved`, which inlines the imports, and Protobuf `serialized` and `ignore_extensions`.
    pub fn formatted_text(&self, format: &str) -> Result<Option<String>, SchemaError> {
        match &self.0 {
            Format::Avro(schema) => schema.formatted_text(format),
            Format::Json(_) => Ok(None),
            Format::Protobuf(schema) => schema.formatted_text(format),
        }
    }

    /// Says, in at most 100 messages, what keeps this schema from reading the data of `writer`.
    /// The messages call the two "the reader's schema" and "the writer's schema".
    pub fn incompatibilities(
        &self,
        writer: &Self,
        policy: Policy,
    ) -> Result<Vec<String>, SchemaError> {
        match (&self.0, &writer.0) {
            (Format::Avro(reader), Format::Avro(writer)) => reader.incompatibilities(writer),
            (Format::Json(reader), Format::Json(writer)) => {
                reader.incompatibilities(writer, policy)
            }
            (Format::Protobuf(reader), Format::Protobuf(writer)) => {
                reader.incompatibilities(writer)
            }
            _ => Ok(vec!["Incompatible because of different schema type".to_owned()]),
        }
    }

    /// Turns a record's JSON into the payload behind the schema's id. For Protobuf, `message` is a
    /// full name or `None` for the first, and the payload begins with the path to that message.
    pub fn encode(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>, SchemaError> {
        match &self.0 {
            Format::Avro(schema) => schema.encode(json, Notation::Java),
            Format::Json(schema) => schema.encode(json),
            Format::Protobuf(schema) => schema.encode(json, message, Notation::Java),
        }
    }

    /// Turns a whole payload into one line of JSON, as Confluent's console consumers print it.
    /// Only Protobuf heeds `keeps_field_names`, without which it has them in camel case.
    pub fn decode(&self, payload: &[u8], keeps_field_names: bool) -> Result<String, SchemaError> {
        let out = Line::new(DECODING_BYTES_MAX);
        let names = if keeps_field_names { FieldNames::Declared } else { FieldNames::CamelCase };
        match &self.0 {
            Format::Avro(schema) => schema.decode(payload, Notation::Java, out),
            Format::Json(schema) => schema.decode(payload),
            Format::Protobuf(schema) => schema.decode(payload, Notation::Java, names, out),
        }
    }

    /// Like [`Self::decode`], for people: Avro's decimals, times and optional values are plain
    /// values, and Protobuf shows the fields that the payload has. It takes at most `room_bytes` of
    /// memory, which must be 64 KiB or more. The result is at most a third of that.
    pub fn decode_for_reading(&self, payload: &[u8], room_bytes: usize) -> Result<String> {
        // A search decodes many records, so a small one may not print much.
        let fair_bytes = (768 << 10) + 768 * payload.len();
        self.plain_json(payload, Notation::Plain, room_bytes.min(fair_bytes))
    }

    /// Like [`Self::decode_for_reading`], but fails unless [`Self::encode_plain`] keeps all values.
    pub fn decode_for_editing(&self, payload: &[u8], room_bytes: usize) -> Result<String> {
        self.plain_json(payload, Notation::Exact, room_bytes)
    }

    fn plain_json(&self, payload: &[u8], notation: Notation, room_bytes: usize) -> Result<String> {
        let out = Line::new(room_bytes);
        match &self.0 {
            Format::Avro(schema) => schema.decode(payload, notation, out),
            Format::Json(_) => json::without_blanks(payload, out),
            Format::Protobuf(schema) => schema.decode(payload, notation, FieldNames::Declared, out),
        }
    }

    /// Like [`Self::encode`], but takes the JSON of [`Self::decode_for_editing`].
    pub fn encode_plain(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>, SchemaError> {
        match &self.0 {
            Format::Avro(schema) => schema.encode(json, Notation::Plain),
            Format::Json(schema) => schema.encode_plain(json),
            Format::Protobuf(schema) => schema.encode(json, message, Notation::Plain),
        }
    }

    /// The most memory that [`Self::encode_plain`] takes for this text.
    pub fn encoding_bytes(&self, json: &str) -> usize {
        let check_bytes = if let Format::Json(schema) = &self.0 { schema.check_bytes() } else { 0 };
        record::encoding_bytes(json) + check_bytes
    }

    /// The full name of the Protobuf message in a payload.
    pub fn message_name(&self, payload: &[u8]) -> Option<String> {
        let Format::Protobuf(schema) = &self.0 else { return None };
        schema.message_name(payload)
    }
}
