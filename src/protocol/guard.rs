//! Validates a request body against the schema table before it is decoded, without allocating.
//! Unguarded, kafka-protocol would reserve a whole struct for each byte of a body. Any body that the
//! guard accepts decodes without error.
//!
//! The guard is as lenient as Kafka 4.4 was observed to be: it ignores bytes after the body, treats
//! any negative length as null, and skips unknown tagged fields. It is stricter only where the
//! decoder could otherwise parse the body differently from the guard:
//!
//! - A tagged field must have exactly its declared size.
//! - A varint must fit its type.
//! - In messages that kafka-protocol decodes, only -1 means null. Kafka reads any negative length
//!   as null, but the crate would misread what follows, and no client sends one.

use super::api::ApiKey;
use super::codec::{ARRAY_ELEMENTS_MAX, STRING_BYTES_MAX, TAGGED_FIELDS_MAX};
use super::messages;
use super::schema::{Field, FieldType, MessageSchema, Schema};
use super::text::replaced_bytes_max;
use super::wire::FieldError;
use ottla_base::common::{TOPIC_NAME_BYTES_MAX, varint};

/// The reason why a body is rejected. The caller logs one warning and closes the connection.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum GuardError {
    #[error("`{field}`: {error}")]
    Malformed { field: &'static str, error: FieldError },
    #[error("decoding would allocate more than {charge_max} bytes")]
    TooCostly { charge_max: usize },
    #[error("{key} is not supported in version {version}")]
    Unsupported { key: ApiKey, version: i16 },
}

/// The heap limit, in bytes, for decoding a body of `body_bytes`. Most requests need less than
/// 16 times their size. The constant term covers 100 000 mentions of a name of one letter.
pub const fn charge_max(body_bytes: usize) -> usize {
    16 * body_bytes + (8 << 20)
}

/// The heap cost of kafka-protocol's per-struct map of unknown tagged fields. The first entry
/// allocates a node, and each further entry takes a share of a half-full node.
const FIRST_TAG_BYTES: usize = 432;
const NEXT_TAG_BYTES: usize = 96;
/// The two counters in front of a copied string, and its padding.
const COPY_OVERHEAD_BYTES: usize = 24;

/// What the schemas call the name that precedes a topic's partitions.
const TOPIC_FIELDS: [&str; 3] = ["name", "topic", "topic_name"];

/// Checks a request body in one pass and returns its *charge*: an upper bound on the heap bytes
/// that decoding needs, excluding the frame itself. A topic name that is too long to be valid is
/// charged once for each of its partitions, because handlers copy, hash or quote it that often.
///
/// # Errors
/// [`GuardError`] if the key or version is unsupported, the body is malformed, or the charge
/// exceeds the given limit, which normally comes from [`charge_max`].
pub fn check(
    key: ApiKey,
    version: i16,
    body: &[u8],
    charge_max: usize,
) -> Result<usize, GuardError> {
    let is_supported = key.spec().is_some_and(|spec| spec.supports_version(version));
    let message = messages::request_schema(key).filter(|_| is_supported);
    let message = message.ok_or(GuardError::Unsupported { key, version })?;
    let mut walker = BodyWalker::new(message, version, body, charge_max);
    walker.add_charge(message.schema.decoded_bytes)?;
    walker.check_struct(message.schema)?;
    Ok(walker.charge)
}

/// Checks the body of another node's response. Its charge is limited only by its size.
pub fn check_response(
    message: &MessageSchema,
    version: i16,
    body: &[u8],
) -> Result<(), GuardError> {
    BodyWalker::new(message, version, body, usize::MAX).check_struct(message.schema)
}

/// Locates the strings of `body` that are not UTF-8, in order. Each is identified by the distance
/// from its start to the end of the body. This allocates only if there are any.
pub(super) fn find_invalid_utf8(message: &MessageSchema, version: i16, body: &[u8]) -> Vec<usize> {
    let mut walker = BodyWalker::new(message, version, body, usize::MAX);
    walker.invalid_utf8 = Some(Vec::new());
    // Reporting a malformed body is the job of `check`.
    let _ = walker.check_struct(message.schema);
    walker.invalid_utf8.unwrap_or_default()
}

/// A cursor over a request body that accumulates the charge.
struct BodyWalker<'a> {
    rest: &'a [u8],
    version: i16,
    flexible: bool,
    charge: usize,
    charge_max: usize,
    /// The length of an overlong topic name, until the array that follows it.
    long_name_bytes: usize,
    /// Collected only for [`find_invalid_utf8`].
    invalid_utf8: Option<Vec<usize>>,
}

impl<'a> BodyWalker<'a> {
    fn new(message: &MessageSchema, version: i16, body: &'a [u8], charge_max: usize) -> Self {
        let flexible = message.flexible.contains(version);
        Self {
            rest: body,
            version,
            flexible,
            charge: 0,
            charge_max,
            long_name_bytes: 0,
            invalid_utf8: None,
        }
    }

    fn add_charge(&mut self, bytes: usize) -> Result<(), GuardError> {
        self.charge = self.charge.saturating_add(bytes);
        if self.charge > self.charge_max {
            return Err(GuardError::TooCostly { charge_max: self.charge_max });
        }
        Ok(())
    }

    fn check_struct(&mut self, schema: &'static Schema) -> Result<(), GuardError> {
        for field in schema.fields {
            if !field.is_untagged_in(self.version) {
                continue;
            }
            // Most fields have a fixed size and only need a bounds check.
            match fixed_size_bytes(&field.kind).and_then(|size| self.rest.get(size..)) {
                Some(rest) => self.rest = rest,
                None => self.check_field(field, schema)?,
            }
        }
        if self.flexible { self.check_tagged_fields(schema) } else { Ok(()) }
    }

    fn check_tagged_fields(&mut self, schema: &'static Schema) -> Result<(), GuardError> {
        let malformed = |error| GuardError::Malformed { field: schema.name, error };
        let count = self.read_varint().map_err(malformed)?;
        if count > TAGGED_FIELDS_MAX {
            return Err(malformed(FieldError::TooManyTags));
        }
        let mut unknown_count = 0;
        for _ in 0..count {
            let tag = self.read_varint().map_err(malformed)?;
            let size = self.read_varint().map_err(malformed)? as usize;
            let Some(after) = self.rest.get(size..) else {
                return Err(malformed(FieldError::InvalidLength));
            };
            let known = schema.fields.iter().find(|field| field.is_tagged_as(tag, self.version));
            if let Some(field) = known {
                self.check_field(field, schema)?;
                if self.rest.len() != after.len() {
                    return Err(GuardError::Malformed {
                        field: field.name,
                        error: FieldError::TagSizeMismatch,
                    });
                }
            } else {
                self.rest = after;
                unknown_count += 1;
                if schema.uses_library_codec {
                    self.add_charge(if unknown_count == 1 {
                        FIRST_TAG_BYTES
                    } else {
                        NEXT_TAG_BYTES
                    })?;
                }
            }
        }
        Ok(())
    }

    fn check_field(
        &mut self,
        field: &'static Field,
        parent: &'static Schema,
    ) -> Result<(), GuardError> {
        let malformed = |error| GuardError::Malformed { field: field.name, error };
        let is_present = match &field.kind {
            FieldType::Struct(schema) => {
                let is_nullable = field.nullable.contains(self.version);
                let is_present = !is_nullable || self.read_presence(parent).map_err(malformed)?;
                if is_present {
                    self.check_struct(schema)?;
                }
                is_present
            }
            FieldType::Array(element) => {
                let bytes = element.decoded_bytes() + std::mem::take(&mut self.long_name_bytes);
                let count = self.read_array_length(parent).map_err(malformed)?;
                if let Some(count) = count {
                    self.add_charge(count.saturating_mul(bytes))?;
                    self.check_elements(count, element, field, parent)?;
                }
                count.is_some()
            }
            kind => self.check_scalar(kind, field, parent)?,
        };
        if is_present || field.nullable.contains(self.version) {
            Ok(())
        } else {
            Err(malformed(FieldError::UnexpectedNull))
        }
    }

    fn check_elements(
        &mut self,
        count: usize,
        element: &'static FieldType,
        field: &'static Field,
        parent: &'static Schema,
    ) -> Result<(), GuardError> {
        let malformed = |error| GuardError::Malformed { field: field.name, error };
        if let Some(size) = fixed_size_bytes(element) {
            return self.skip(count * size).map_err(malformed);
        }
        for _ in 0..count {
            let is_present = match element {
                FieldType::Struct(schema) => {
                    self.check_struct(schema)?;
                    true
                }
                kind => self.check_scalar(kind, field, parent)?,
            };
            if !is_present {
                return Err(malformed(FieldError::UnexpectedNull));
            }
        }
        Ok(())
    }

    /// Checks a value that is neither a struct nor an array. Returns `false` if it is null.
    #[inline(always)]
    fn check_scalar(
        &mut self,
        kind: &'static FieldType,
        field: &'static Field,
        parent: &'static Schema,
    ) -> Result<bool, GuardError> {
        let malformed = |error| GuardError::Malformed { field: field.name, error };
        if let Some(size) = fixed_size_bytes(kind) {
            return self.skip(size).map(|()| true).map_err(malformed);
        }
        let is_string = matches!(kind, FieldType::String);
        let length =
            if is_string { self.read_string_length(parent) } else { self.read_length(parent) };
        let Some(length) = length.map_err(malformed)? else { return Ok(false) };
        let value = self.rest;
        self.skip(length).map_err(malformed)?;
        if length > TOPIC_NAME_BYTES_MAX && is_string && TOPIC_FIELDS.contains(&field.name) {
            self.long_name_bytes = length;
        }
        // The test for ASCII is much the cheaper one for short text.
        let text = &value[..length];
        let mut decoded_bytes = length;
        if is_string && !text.is_ascii() && std::str::from_utf8(text).is_err() {
            if let Some(positions) = &mut self.invalid_utf8 {
                positions.push(value.len());
            }
            decoded_bytes = replaced_bytes_max(length);
            self.add_charge(decoded_bytes)?;
        }
        if field.is_copied {
            self.add_charge(decoded_bytes + COPY_OVERHEAD_BYTES)?;
        }
        Ok(true)
    }

    /// Reads the presence byte of a nullable struct. Kafka treats any non-negative value as
    /// present, but kafka-protocol only 1.
    fn read_presence(&mut self, parent: &Schema) -> Result<bool, FieldError> {
        match i8::from_be_bytes(self.read_fixed()?) {
            marker if parent.uses_library_codec && !matches!(marker, -1 | 1) => {
                Err(FieldError::InvalidPresenceByte)
            }
            marker => Ok(marker >= 0),
        }
    }

    fn skip(&mut self, bytes: usize) -> Result<(), FieldError> {
        self.rest = self.rest.get(bytes..).ok_or(FieldError::Truncated)?;
        Ok(())
    }

    #[inline]
    fn read_varint(&mut self) -> Result<u32, FieldError> {
        Ok(varint::read_u32(&mut self.rest)?)
    }

    fn read_fixed<const N: usize>(&mut self) -> Result<[u8; N], FieldError> {
        let (number, rest) = self.rest.split_first_chunk().ok_or(FieldError::Truncated)?;
        self.rest = rest;
        Ok(*number)
    }

    /// Reads the length of a bytes or array field. Returns `None` for null.
    fn read_length(&mut self, parent: &Schema) -> Result<Option<usize>, FieldError> {
        if self.flexible {
            return Ok((self.read_varint()? as usize).checked_sub(1));
        }
        nullable_length(i32::from_be_bytes(self.read_fixed()?), parent)
    }

    fn read_string_length(&mut self, parent: &Schema) -> Result<Option<usize>, FieldError> {
        let length = if self.flexible {
            (self.read_varint()? as usize).checked_sub(1)
        } else {
            nullable_length(i16::from_be_bytes(self.read_fixed()?).into(), parent)?
        };
        match length {
            Some(length) if length > STRING_BYTES_MAX => Err(FieldError::InvalidLength),
            length => Ok(length),
        }
    }

    /// Reads an array length, which cannot exceed the remaining bytes since no element is empty.
    fn read_array_length(&mut self, parent: &Schema) -> Result<Option<usize>, FieldError> {
        match self.read_length(parent)? {
            Some(count) if count > self.rest.len() => Err(FieldError::InvalidLength),
            Some(count) if count > ARRAY_ELEMENTS_MAX => Err(FieldError::TooManyElements),
            length => Ok(length),
        }
    }
}

/// Interprets a non-compact length. Any negative value is null, but kafka-protocol allows only -1.
fn nullable_length(length: i32, parent: &Schema) -> Result<Option<usize>, FieldError> {
    if parent.uses_library_codec && length < -1 {
        return Err(FieldError::InvalidLength);
    }
    Ok(usize::try_from(length).ok())
}

/// The wire size of a fixed-size type.
const fn fixed_size_bytes(kind: &FieldType) -> Option<usize> {
    match kind {
        FieldType::Bool | FieldType::Int8 => Some(1),
        FieldType::Int16 | FieldType::Uint16 => Some(2),
        FieldType::Int32 => Some(4),
        FieldType::Int64 | FieldType::Float64 => Some(8),
        FieldType::Uuid => Some(16),
        FieldType::String
        | FieldType::Bytes
        | FieldType::Records
        | FieldType::Array(_)
        | FieldType::Struct(_) => None,
    }
}
