//! The schemas of the registry: how they are parsed, printed, normalized and compared, and how their
//! records are written and read as JSON.
//!
//! # Files
//! - `avro/`, `protobuf/`, `json/`: a format each.
//! - `document.rs`: the JSON in which Avro and JSON schemas are written, printed by `java.rs`.
//! - `faults.rs`, `limits.rs`: the messages and the bounds of these two formats.
//! - `fuzz.rs`: the fuzz targets.
//!
//! # Invariants
//! - Texts and verdicts equal those of Confluent's registry. Ids and GUIDs depend on every byte.
//! - Schemas and records are untrusted. Their size, their depth and the steps spent on them are
//!   bounded, and the deepest fits a stack of 2 MiB in a debug build.
//! - Nothing is fetched. A schema sees only its [`Import`]s.
//!
//! Subjects, versions and ids do not belong here, nor does any I/O.

mod avro;
mod document;
mod faults;
#[cfg(any(test, feature = "testing"))]
pub mod fuzz;
mod java;
mod json;
mod limits;
mod protobuf;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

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

/// The config `compatibilityPolicy`, which only JSON Schema heeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    Strict,
    Lenient,
}

/// Why a schema or a record is invalid, or which limit it exceeds.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SchemaError(String);

type Result<T, E = SchemaError> = std::result::Result<T, E>;

impl SchemaError {
    /// Says where the error is. Of a long path, the inner end is kept.
    fn within(self, noun: &str, name: &str) -> Self {
        if self.0.len() > 500 {
            return self;
        }
        Self(format!("{noun} {}: {self}", limits::excerpt(name)))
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
            return Err(SchemaError(format!(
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
            Format::Avro(schema) => schema.text(normalize),
            Format::Json(schema) => schema.text(normalize),
            Format::Protobuf(schema) => schema.text(normalize),
        }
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
            Format::Avro(schema) => schema.encode(json, avro::Notation::Avro),
            Format::Json(schema) => schema.encode(json),
            Format::Protobuf(schema) => schema.encode(json, message),
        }
    }

    /// Turns a whole payload into one line of JSON, as Confluent's console consumers print it.
    /// Only Protobuf heeds `keeps_field_names`, without which it has them in camel case.
    pub fn decode(&self, payload: &[u8], keeps_field_names: bool) -> Result<String, SchemaError> {
        match &self.0 {
            Format::Avro(schema) => schema.decode(payload, avro::Notation::Avro),
            Format::Json(schema) => schema.decode(payload),
            Format::Protobuf(schema) => schema.decode(payload, keeps_field_names),
        }
    }

    /// Like [`Self::decode`], for people: Avro's decimals, times and optional values are plain values.
    pub fn decode_plain(&self, payload: &[u8]) -> Result<String, SchemaError> {
        match &self.0 {
            Format::Avro(schema) => schema.decode(payload, avro::Notation::Plain),
            _ => self.decode(payload, true),
        }
    }

    /// Like [`Self::encode`], but takes the JSON of [`Self::decode_plain`].
    pub fn encode_plain(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>, SchemaError> {
        let Format::Avro(schema) = &self.0 else { return self.encode(json, message) };
        schema.encode(json, avro::Notation::Plain)
    }

    /// The full name of the Protobuf message in a payload.
    pub fn message_name(&self, payload: &[u8]) -> Option<String> {
        let Format::Protobuf(schema) = &self.0 else { return None };
        schema.message_name(payload)
    }
}
