//! Formats stored records as the JSON that Kafka's tools print, driven by the schema table. Fields
//! appear in schema order, and tagged fields only if the record contains them.

use std::fmt::Display;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use uuid::Uuid;

use super::consumer_protocol::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use super::group::split_prefix;
use super::metadata;
use crate::codec::{self, WireFormat, WireValue};
use crate::schema::{Field, FieldType, HasMessageSchema, MessageSchema, Schema};
use crate::wire::{DecodeError, FieldError};
use ottla_base::common::{format_java_float, format_uuid};

type JsonResult = Result<String, DecodeError>;

/// Formats the message at the start of `bytes`.
///
/// # Errors
/// [`DecodeError`] if the bytes do not match `message` in `version`.
pub fn format_message(message: &MessageSchema, version: i16, mut bytes: Bytes) -> JsonResult {
    if !message.versions.contains(version) {
        return Err(DecodeError::Version { message: message.schema.name, version });
    }
    let format = WireFormat { version, flexible: message.flexible.contains(version) };
    JsonConverter { format, is_consumer_protocol: false }.convert_struct(message.schema, &mut bytes)
}

/// Formats a record of the metadata log, including its type and version.
///
/// # Errors
/// [`DecodeError`] if the record is corrupt or of an unknown type.
pub fn format_metadata_record(mut bytes: Bytes) -> JsonResult {
    let (id, version) = metadata::read_frame_header(&mut bytes)?;
    let message = metadata::schema_for_type(id)?;
    let mut kind = String::new();
    for letter in message.schema.name.chars() {
        if letter.is_ascii_uppercase() && !kind.is_empty() {
            kind.push('_');
        }
        kind.push(letter.to_ascii_uppercase());
    }
    let data = format_message(message, version, bytes)?;
    Ok(format!(r#"{{"type":"{kind}","version":{version},"data":{data}}}"#))
}

struct JsonConverter {
    format: WireFormat,
    /// Whether the record describes a classic group of consumers, in which case the members'
    /// subscriptions and assignments are decoded too.
    is_consumer_protocol: bool,
}

impl JsonConverter {
    fn convert_struct(&mut self, schema: &Schema, bytes: &mut Bytes) -> JsonResult {
        let fields = schema.fields;
        let version = self.format.version;
        let mut members = vec![None; fields.len()];
        for (member, field) in members.iter_mut().zip(fields) {
            if field.is_untagged_in(version) {
                *member = Some(self.convert_field(field, bytes)?);
            }
        }
        if self.format.flexible {
            codec::read_tagged_fields(bytes, |tag, value| {
                if let Some(index) = fields.iter().position(|it| it.is_tagged_as(tag, version)) {
                    members[index] = Some(self.convert_field(&fields[index], value)?);
                }
                Ok(())
            })?;
        }
        Ok(format!("{{{}}}", members.into_iter().flatten().collect::<Vec<_>>().join(",")))
    }

    fn convert_field(&mut self, field: &Field, bytes: &mut Bytes) -> JsonResult {
        let value = self
            .convert_value(field, &field.kind, bytes)
            .map_err(|error| error.in_field(field.name))?;
        self.is_consumer_protocol |= field.name == "protocol_type" && value == r#""consumer""#;
        let mut words = field.name.split('_');
        let mut name = words.next().unwrap_or_default().to_owned();
        for (initial, rest) in words.filter_map(|word| word.split_at_checked(1)) {
            name += &(initial.to_uppercase() + rest);
        }
        Ok(format!(r#""{name}":{value}"#))
    }

    fn convert_value(&mut self, field: &Field, kind: &FieldType, bytes: &mut Bytes) -> JsonResult {
        let format = self.format;
        let is_nullable = field.nullable.contains(format.version);
        let value = match kind {
            FieldType::Bool => convert_primitive::<bool>(bytes, format)?,
            FieldType::Int8 => convert_primitive::<i8>(bytes, format)?,
            FieldType::Int16 => convert_primitive::<i16>(bytes, format)?,
            FieldType::Uint16 => convert_primitive::<u16>(bytes, format)?,
            FieldType::Int32 => convert_primitive::<i32>(bytes, format)?,
            FieldType::Int64 => convert_primitive::<i64>(bytes, format)?,
            FieldType::Float64 => Some(format_java_float(f64::read(bytes, format)?)),
            FieldType::Uuid => Some(quote(&format_uuid(Uuid::read(bytes, format)?))),
            FieldType::String => Arc::<str>::read_nullable(bytes, format)?.map(|text| quote(&text)),
            FieldType::Bytes | FieldType::Records => {
                Bytes::read_nullable(bytes, format)?.map(|content| {
                    let base64 = || quote(&BASE64_STANDARD.encode(&content));
                    self.convert_consumer_protocol(field, &content).unwrap_or_else(base64)
                })
            }
            FieldType::Struct(schema) => {
                let has_marker = is_nullable && matches!(field.kind, FieldType::Struct(_));
                let is_present = !has_marker || i8::read(bytes, format)? > 0;
                is_present.then(|| self.convert_struct(schema, bytes)).transpose()?
            }
            FieldType::Array(element) => match codec::read_length(bytes, format)? {
                None => None,
                Some(count) if count > bytes.len() => return Err(FieldError::InvalidLength.into()),
                Some(count) => {
                    let elements = (0..count).map(|_| self.convert_value(field, element, bytes));
                    Some(format!("[{}]", elements.collect::<Result<Vec<_>, _>>()?.join(",")))
                }
            },
        };
        value
            .or_else(|| is_nullable.then(|| "null".to_owned()))
            .ok_or(FieldError::UnexpectedNull.into())
    }

    fn convert_consumer_protocol(&self, field: &Field, content: &[u8]) -> Option<String> {
        let message = match field.name {
            "subscription" if self.is_consumer_protocol => ConsumerProtocolSubscription::MESSAGE,
            "assignment" if self.is_consumer_protocol => ConsumerProtocolAssignment::MESSAGE,
            _ => return None,
        };
        let (bytes, version) = split_prefix(content).ok()?;
        format_message(&message, version.min(message.versions.last), bytes).ok()
    }
}

fn convert_primitive<T: WireValue + Display>(
    bytes: &mut Bytes,
    format: WireFormat,
) -> Result<Option<String>, DecodeError> {
    Ok(Some(T::read(bytes, format)?.to_string()))
}

fn quote(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::metadata::{ClientQuotaRecord, EntityData, MetadataRecord};

    fn quota() -> Bytes {
        let entity = vec![EntityData { entity_type: "user".into(), entity_name: None }];
        let record = ClientQuotaRecord { entity, key: "a\"b".into(), value: 2e7, remove: false };
        MetadataRecord::from(record).encode().unwrap()
    }

    #[test]
    fn names_nulls_and_numbers_are_written_as_java_writes_them() {
        let expected = concat!(
            r#"{"type":"CLIENT_QUOTA_RECORD","version":0,"data":{"entity":[{"entityType":"user","#,
            r#""entityName":null}],"key":"a\"b","value":2.0E7,"remove":false}}"#
        );
        assert_eq!(format_metadata_record(quota()).unwrap(), expected);
    }

    #[test]
    fn a_record_truncated_anywhere_is_an_error() {
        assert!(
            (0..quota().len()).all(|end| format_metadata_record(quota().slice(..end)).is_err())
        );
    }
}
