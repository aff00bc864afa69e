//! Stored records as the JSON that Kafka's tools print, made from the schema table. Fields stand in
//! the order of the schema, and tagged ones only where the record has them.

use std::fmt::Display;
use std::sync::Arc;

use bytes::Bytes;
use uuid::Uuid;

use super::consumer_protocol::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use super::group::without_prefix;
use super::metadata;
use crate::common::format_uuid;
use crate::protocol::codec::{self, At, Wire};
use crate::protocol::schema::{HasMessageSchema, Field, Kind, Message, Schema};
use crate::protocol::wire::{DecodeError, FieldError};

type Json = Result<String, DecodeError>;

/// A message at the front of `bytes`.
///
/// # Errors
/// [`DecodeError`]: the bytes are not that message in that version.
pub fn format_message(message: &Message, version: i16, mut bytes: Bytes) -> Json {
    if !message.versions.contains(version) {
        return Err(DecodeError::Version { message: message.schema.name, version });
    }
    let at = At { version, flexible: message.flexible.contains(version) };
    Converter { at, is_consumer_protocol: false }.object(message.schema, &mut bytes)
}

/// A value of the metadata log, with its type and version.
///
/// # Errors
/// [`DecodeError`]: the record is damaged or of an unknown type.
pub fn format_metadata_record(mut bytes: Bytes) -> Json {
    let (id, version) = metadata::read_frame(&mut bytes)?;
    let message = metadata::schema_of(id)?;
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

struct Converter {
    at: At,
    /// Whether the record is of a classic group of consumers, whose members' bytes can be read too.
    is_consumer_protocol: bool,
}

impl Converter {
    fn object(&mut self, schema: &Schema, bytes: &mut Bytes) -> Json {
        let (fields, version) = (schema.fields, self.at.version);
        let mut members = vec![None; fields.len()];
        for (member, field) in members.iter_mut().zip(fields) {
            if field.is_in_order(version) {
                *member = Some(self.member(field, bytes)?);
            }
        }
        if self.at.flexible {
            codec::read_tagged(bytes, |tag, value| {
                if let Some(index) = fields.iter().position(|it| it.is_tagged_as(tag, version)) {
                    members[index] = Some(self.member(&fields[index], value)?);
                }
                Ok(())
            })?;
        }
        Ok(format!("{{{}}}", members.into_iter().flatten().collect::<Vec<_>>().join(",")))
    }

    fn member(&mut self, field: &Field, bytes: &mut Bytes) -> Json {
        let value = self.value(field, &field.kind, bytes).map_err(|error| error.at(field.name))?;
        self.is_consumer_protocol |= field.name == "protocol_type" && value == r#""consumer""#;
        let mut words = field.name.split('_');
        let mut name = words.next().unwrap_or_default().to_owned();
        for (initial, rest) in words.filter_map(|word| word.split_at_checked(1)) {
            name += &(initial.to_uppercase() + rest);
        }
        Ok(format!(r#""{name}":{value}"#))
    }

    fn value(&mut self, field: &Field, kind: &Kind, bytes: &mut Bytes) -> Json {
        let at = self.at;
        let is_nullable = field.nullable.contains(at.version);
        let value = match kind {
            Kind::Bool => plain::<bool>(bytes, at)?,
            Kind::Int8 => plain::<i8>(bytes, at)?,
            Kind::Int16 => plain::<i16>(bytes, at)?,
            Kind::Uint16 => plain::<u16>(bytes, at)?,
            Kind::Int32 => plain::<i32>(bytes, at)?,
            Kind::Uint32 => plain::<u32>(bytes, at)?,
            Kind::Int64 => plain::<i64>(bytes, at)?,
            Kind::Float64 => Some(java_double(f64::read(bytes, at)?)),
            Kind::Uuid => Some(string(&format_uuid(Uuid::read(bytes, at)?))),
            Kind::String => Arc::<str>::read_nullable(bytes, at)?.map(|text| string(&text)),
            Kind::Bytes | Kind::Records => Bytes::read_nullable(bytes, at)?.map(|content| {
                let base64 = || string(&openssl::base64::encode_block(&content));
                self.consumer_protocol(field, &content).unwrap_or_else(base64)
            }),
            Kind::Struct(schema) => {
                let has_marker = is_nullable && matches!(field.kind, Kind::Struct(_));
                let is_present = !has_marker || i8::read(bytes, at)? > 0;
                is_present.then(|| self.object(schema, bytes)).transpose()?
            }
            Kind::Array(element) => match codec::read_length(bytes, at)? {
                None => None,
                Some(count) if count > bytes.len() => return Err(FieldError::Length.into()),
                Some(count) => {
                    let elements = (0..count).map(|_| self.value(field, element, bytes));
                    Some(format!("[{}]", elements.collect::<Result<Vec<_>, _>>()?.join(",")))
                }
            },
        };
        value.or_else(|| is_nullable.then(|| "null".to_owned())).ok_or(FieldError::Null.into())
    }

    fn consumer_protocol(&self, field: &Field, content: &[u8]) -> Option<String> {
        let message = match field.name {
            "subscription" if self.is_consumer_protocol => ConsumerProtocolSubscription::MESSAGE,
            "assignment" if self.is_consumer_protocol => ConsumerProtocolAssignment::MESSAGE,
            _ => return None,
        };
        let (bytes, version) = without_prefix(content).ok()?;
        format_message(&message, version.min(message.versions.last), bytes).ok()
    }
}

fn plain<T: Wire + Display>(bytes: &mut Bytes, at: At) -> Result<Option<String>, DecodeError> {
    Ok(Some(T::read(bytes, at)?.to_string()))
}

fn string(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// As `Double.toString`, which has an exponent from ten million on.
fn java_double(number: f64) -> String {
    if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
        return format!("{number:?}");
    }
    let text = format!("{number:E}");
    if text.contains('.') { text } else { text.replace('E', ".0E") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::records::metadata::{ClientQuotaRecord, EntityData, KafkaOnlyRecord};

    fn quota() -> Bytes {
        let entity = vec![EntityData { entity_type: "user".into(), entity_name: None }];
        let record = ClientQuotaRecord { entity, key: "a\"b".into(), value: 2e7, remove: false };
        KafkaOnlyRecord::from(record).encode().unwrap()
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
    fn a_record_that_is_cut_anywhere_is_an_error() {
        assert!((0..quota().len()).all(|end| format_metadata_record(quota().slice(..end)).is_err()));
    }
}
