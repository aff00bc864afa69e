//! The schema table, which describes the fields, types and versions of every message and stored
//! record as data.
//!
//! The guard walks this table, and Ottla's codecs are generated from the same declarations. A
//! compat test compares its JSON form with Kafka's schema files.

#[cfg(any(test, feature = "testing"))]
pub use super::schema_json::to_json;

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
            assert!(index + 1 == bytes.len(), "nothing may follow the plus sign");
            return Self { first, last: i16::MAX };
        }
        assert!(bytes[index] == b'-', "versions are written as 3+, 0-12, 1 or none");
        let (last, end) = parse_number(bytes, index + 1);
        assert!(end == bytes.len() && first <= last, "a range must be ascending and end the text");
        Self { first, last }
    }

    pub const fn contains(self, version: i16) -> bool {
        self.first <= version && version <= self.last
    }
}

const fn parse_number(bytes: &[u8], start: usize) -> (i16, usize) {
    let mut value = 0;
    let mut index = start;
    while index < bytes.len() && bytes[index].is_ascii_digit() {
        value = value * 10 + (bytes[index] - b'0') as i16;
        index += 1;
    }
    assert!(index > start, "a version must be a number");
    (value, index)
}

#[derive(Debug, Clone, Copy)]
pub enum FieldType {
    Bool,
    Int8,
    Int16,
    Uint16,
    Int32,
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
            Self::Int32 => 4,
            Self::Int64 | Self::Float64 => 8,
            Self::Uuid => 16,
            Self::String | Self::Bytes | Self::Records => size_of::<bytes::Bytes>(),
            Self::Array(_) => size_of::<Vec<u8>>(),
            Self::Struct(schema) => schema.decoded_bytes,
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
    /// Whether decoding copies the field's strings, so that keeping them does not keep the frame.
    pub is_copied: bool,
    /// The default as Rust source text, or empty for the type's own default (0, false, "", []).
    #[cfg(any(test, feature = "testing"))]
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
