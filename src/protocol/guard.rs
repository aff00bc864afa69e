//! The guard before every decoder: walks a request body by the schema table, allocates nothing, and
//! refuses what no honest client sends before anything is reserved for it. (A 4-byte Metadata body
//! makes kafka-protocol reserve 154 GB.)
//!
//! Where Kafka 4.4 is lenient, so is the guard (tried on a real one): bytes after the body are
//! ignored, any negative length is null, unknown tagged fields are skipped. It is stricter where a
//! decoder could lose step with it: a tagged field fills exactly the size that it names, a varint
//! fits its type. Of messages that kafka-protocol decodes null is -1; our own codecs take any
//! negative length, as Kafka does.
//! What it passes, the decoder behind it reads without an error.

use super::api::ApiKey;
use super::codec::{ARRAY_ELEMENTS_MAX, STRING_BYTES_MAX, TAGGED_FIELDS_MAX};
use super::messages;
use super::schema::{Field, FieldType, MessageSchema, Schema};
use super::text::replaced_bytes_max;
use super::wire::FieldError;
use crate::common::varint;

/// Why a body is not decoded; the connection is closed with one warning.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum GuardError {
    #[error("`{field}`: {error}")]
    Malformed { field: &'static str, error: FieldError },
    #[error("decoding takes more than {charge_max} bytes")]
    TooCostly { charge_max: usize },
    #[error("{key} is not served in version {version}")]
    Unsupported { key: ApiKey, version: i16 },
}

/// Heap bytes that decoding a body of `body_bytes` may take: an honest one stays below 16 times its
/// size but for the smallest.
pub const fn charge_max(body_bytes: usize) -> usize {
    16 * body_bytes + 64 * 1024
}

/// Heap bytes of the map of unknown tagged fields that the crate keeps per struct: one node for the
/// first, then each one's share of half-filled nodes.
const FIRST_TAG_BYTES: usize = 432;
const NEXT_TAG_BYTES: usize = 96;

/// Checks a request body before it is decoded.
/// - `version`: one that the table serves.
/// - `charge_max`: limit of the charge, as by [`charge_max`].
/// - Returns the charge: an upper bound of the heap bytes that decoding takes, the frame itself not
///   counted.
/// - Cost: one walk over the body, no allocation.
///
/// # Errors
/// [`GuardError`]: the connection is closed.
pub fn check(
    key: ApiKey,
    version: i16,
    body: &[u8],
    charge_max: usize,
) -> Result<usize, GuardError> {
    let served = key.row().is_some_and(|row| row.supports_version(version));
    let message = messages::request_schema(key).filter(|_| served);
    let message = message.ok_or(GuardError::Unsupported { key, version })?;
    let mut walk = BodyWalker::new(message, version, body, charge_max);
    walk.add_charge(message.schema.decoded_bytes)?;
    walk.check_struct(message.schema)?;
    Ok(walk.charge)
}

/// The strings of a body that are not UTF-8, in order, each as the number of bytes from its start to
/// the end of the body. Allocates only if there are any.
pub(super) fn find_invalid_utf8(message: &MessageSchema, version: i16, body: &[u8]) -> Vec<usize> {
    let mut walk = BodyWalker::new(message, version, body, usize::MAX);
    walk.invalid_utf8 = Some(Vec::new());
    // What else may be wrong with the body is for `check` to say.
    let _ = walk.check_struct(message.schema);
    walk.invalid_utf8.unwrap_or_default()
}

/// The place in a body, and what it costs so far.
struct BodyWalker<'a> {
    rest: &'a [u8],
    version: i16,
    flexible: bool,
    charge: usize,
    charge_max: usize,
    /// Kept for [`strings_not_utf8`] only.
    invalid_utf8: Option<Vec<usize>>,
}

impl<'a> BodyWalker<'a> {
    fn new(message: &MessageSchema, version: i16, body: &'a [u8], charge_max: usize) -> Self {
        let flexible = message.flexible.contains(version);
        Self { rest: body, version, flexible, charge: 0, charge_max, invalid_utf8: None }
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
            // Most fields are numbers, which only have to be there.
            match fixed_size_bytes(&field.kind).and_then(|size| self.rest.get(size..)) {
                Some(rest) => self.rest = rest,
                None => self.check_field(field, schema)?,
            }
        }
        if self.flexible { self.check_tagged_fields(schema) } else { Ok(()) }
    }

    /// The tagged fields at the end of a struct.
    fn check_tagged_fields(&mut self, schema: &'static Schema) -> Result<(), GuardError> {
        let malformed = |fault| GuardError::Malformed { field: schema.name, error: fault };
        let count = self.read_varint().map_err(malformed)?;
        if count > TAGGED_FIELDS_MAX {
            return Err(malformed(FieldError::TooManyTags));
        }
        let mut unknown = 0;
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
                unknown += 1;
                if schema.uses_library_codec {
                    self.add_charge(if unknown == 1 { FIRST_TAG_BYTES } else { NEXT_TAG_BYTES })?;
                }
            }
        }
        Ok(())
    }

    fn check_field(
        &mut self,
        field: &'static Field,
        of: &'static Schema,
    ) -> Result<(), GuardError> {
        let malformed = |fault| GuardError::Malformed { field: field.name, error: fault };
        let present = match &field.kind {
            FieldType::Struct(schema) => {
                let nullable = field.nullable.contains(self.version);
                let present = !nullable || self.read_presence(of).map_err(malformed)?;
                if present {
                    self.check_struct(schema)?;
                }
                present
            }
            FieldType::Array(element) => match self.read_array_length(of).map_err(malformed)? {
                None => false,
                Some(count) => {
                    self.add_charge(count.saturating_mul(element.decoded_bytes()))?;
                    self.check_elements(count, element, field, of)?;
                    true
                }
            },
            kind => self.check_scalar(kind, field, of)?,
        };
        if present || field.nullable.contains(self.version) {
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
        of: &'static Schema,
    ) -> Result<(), GuardError> {
        let malformed = |fault| GuardError::Malformed { field: field.name, error: fault };
        if let Some(size) = fixed_size_bytes(element) {
            return self.skip(count * size).map_err(malformed);
        }
        for _ in 0..count {
            let present = match element {
                FieldType::Struct(schema) => {
                    self.check_struct(schema)?;
                    true
                }
                kind => self.check_scalar(kind, field, of)?,
            };
            if !present {
                return Err(malformed(FieldError::UnexpectedNull));
            }
        }
        Ok(())
    }

    /// A value that is neither struct nor array; returns whether it is there (not null).
    fn check_scalar(
        &mut self,
        kind: &'static FieldType,
        field: &'static Field,
        of: &'static Schema,
    ) -> Result<bool, GuardError> {
        let malformed = |fault| GuardError::Malformed { field: field.name, error: fault };
        if let Some(size) = fixed_size_bytes(kind) {
            return self.skip(size).map(|()| true).map_err(malformed);
        }
        let is_text = matches!(kind, FieldType::String);
        let length = if is_text { self.read_string_length(of) } else { self.read_length(of) };
        let Some(length) = length.map_err(malformed)? else { return Ok(false) };
        let value = self.rest;
        self.skip(length).map_err(malformed)?;
        if is_text && std::str::from_utf8(&value[..length]).is_err() {
            if let Some(places) = &mut self.invalid_utf8 {
                places.push(value.len());
            }
            self.add_charge(replaced_bytes_max(length))?;
        }
        Ok(true)
    }

    /// Whether a struct that may be null follows. To Kafka any number from 0 on says yes, to
    /// kafka-protocol 1 only.
    fn read_presence(&mut self, of: &Schema) -> Result<bool, FieldError> {
        match i8::from_be_bytes(self.read_fixed()?) {
            marker if of.uses_library_codec && !matches!(marker, -1 | 1) => {
                Err(FieldError::InvalidPresenceByte)
            }
            marker => Ok(marker >= 0),
        }
    }

    fn skip(&mut self, bytes: usize) -> Result<(), FieldError> {
        self.rest = self.rest.get(bytes..).ok_or(FieldError::Truncated)?;
        Ok(())
    }

    fn read_varint(&mut self) -> Result<u32, FieldError> {
        Ok(varint::read_u32(&mut self.rest)?)
    }

    fn read_fixed<const N: usize>(&mut self) -> Result<[u8; N], FieldError> {
        let (number, rest) = self.rest.split_first_chunk().ok_or(FieldError::Truncated)?;
        self.rest = rest;
        Ok(*number)
    }

    /// The length of bytes or of an array; `None` is null.
    fn read_length(&mut self, of: &Schema) -> Result<Option<usize>, FieldError> {
        if self.flexible {
            return Ok((self.read_varint()? as usize).checked_sub(1));
        }
        nullable_length(i32::from_be_bytes(self.read_fixed()?), of)
    }

    fn read_string_length(&mut self, of: &Schema) -> Result<Option<usize>, FieldError> {
        let length = if self.flexible {
            (self.read_varint()? as usize).checked_sub(1)
        } else {
            nullable_length(i16::from_be_bytes(self.read_fixed()?).into(), of)?
        };
        match length {
            Some(length) if length > STRING_BYTES_MAX => Err(FieldError::InvalidLength),
            length => Ok(length),
        }
    }

    /// The number of elements, none of which takes less than a byte.
    fn read_array_length(&mut self, of: &Schema) -> Result<Option<usize>, FieldError> {
        match self.read_length(of)? {
            Some(count) if count > self.rest.len() => Err(FieldError::InvalidLength),
            Some(count) if count > ARRAY_ELEMENTS_MAX => Err(FieldError::TooManyElements),
            length => Ok(length),
        }
    }
}

/// A length that is not compact; any negative one is null, for kafka-protocol only -1.
fn nullable_length(length: i32, of: &Schema) -> Result<Option<usize>, FieldError> {
    if of.uses_library_codec && length < -1 {
        return Err(FieldError::InvalidLength);
    }
    Ok(usize::try_from(length).ok())
}

/// Bytes on the wire of a type that always takes the same.
const fn fixed_size_bytes(kind: &FieldType) -> Option<usize> {
    match kind {
        FieldType::Bool | FieldType::Int8 => Some(1),
        FieldType::Int16 | FieldType::Uint16 => Some(2),
        FieldType::Int32 | FieldType::Uint32 => Some(4),
        FieldType::Int64 | FieldType::Float64 => Some(8),
        FieldType::Uuid => Some(16),
        FieldType::String
        | FieldType::Bytes
        | FieldType::Records
        | FieldType::Array(_)
        | FieldType::Struct(_) => None,
    }
}
