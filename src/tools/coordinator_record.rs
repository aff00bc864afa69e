//! Decodes records of the coordinators' internal topics to JSON. The console consumer
//! and `kafka-dump-log` each wrap the parts in their own output format.

use bytes::{Buf, Bytes};

use ottla_protocol::records::{RecordSchemas, json};
use ottla_protocol::wire::{DecodeError, FieldError};

/// Looks up the key and value schemas of a record type.
pub type SchemaTable = fn(i16) -> Option<RecordSchemas>;

pub enum RecordJson {
    /// The record type is not in the schema table.
    Unknown { record_type: i16 },
    /// `value` is `None` for a tombstone.
    Known { record_type: i16, key: String, value: Option<ValueJson> },
}

pub struct ValueJson {
    pub version: i16,
    pub data: String,
}

pub fn decode(
    table: SchemaTable,
    mut key: Bytes,
    value: Option<Bytes>,
) -> Result<RecordJson, DecodeError> {
    let record_type = key.try_get_i16().map_err(|_| FieldError::Truncated)?;
    let Some(schemas) = table(record_type) else { return Ok(RecordJson::Unknown { record_type }) };
    let key = json::format_message(&schemas.key, 0, key)?;
    let value = match value {
        None => None,
        Some(mut value) => {
            let version = value.try_get_i16().map_err(|_| FieldError::Truncated)?;
            Some(ValueJson { version, data: json::format_message(&schemas.value, version, value)? })
        }
    };
    Ok(RecordJson::Known { record_type, key, value })
}
