//! Decodes any message at any version to JSON, in the representation that `codec` describes.
//! Decoding is strict: trailing bytes, forbidden nulls and unknown tags are errors.

use super::codec::{default_value, to_hex};
use super::schema::{Field, FieldType, Message, Versions};
use serde_json::{Map, Value, json};

/// # Errors
/// The bytes do not match the schema. The message names the field and position.
pub fn decode(message: &Message, version: i16, bytes: &[u8]) -> Result<Value, String> {
    let mut reader = Reader { version, bytes, position: 0 };
    let flexible = message.flexible.contains(version);
    let value = reader.read_fields(&message.fields, flexible).and_then(|value| {
        let trailing = bytes.len() - reader.position;
        if trailing == 0 { Ok(value) } else { Err(format!("{trailing} bytes are left over")) }
    });
    value.map_err(|e| format!("{} v{version}, at byte {}: {e}", message.name, reader.position))
}

/// Decodes a message from the start of `bytes`. Also returns the number of bytes consumed.
pub fn decode_prefix(
    message: &Message,
    version: i16,
    bytes: &[u8],
) -> Result<(Value, usize), String> {
    let mut reader = Reader { version, bytes, position: 0 };
    let value = reader.read_fields(&message.fields, message.flexible.contains(version))?;
    Ok((value, reader.position))
}

struct Reader<'a> {
    version: i16,
    bytes: &'a [u8],
    position: usize,
}

impl Reader<'_> {
    fn take(&mut self, n: usize) -> Result<&[u8], String> {
        let end = self.position.checked_add(n).filter(|end| *end <= self.bytes.len());
        let end = end.ok_or_else(|| format!("expected {n} more bytes"))?;
        let slice = &self.bytes[self.position..end];
        self.position = end;
        Ok(slice)
    }

    fn read_array<const N: usize>(&mut self) -> Result<[u8; N], String> {
        Ok(self.take(N)?.try_into().expect("`take` returns exactly N bytes"))
    }

    fn read_varint(&mut self) -> Result<u64, String> {
        let mut value = 0u64;
        for shift in (0..=28).step_by(7) {
            let byte = self.take(1)?[0];
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err("a varint is longer than five bytes".into())
    }

    fn read_fields(&mut self, fields: &[Field], flexible: bool) -> Result<Value, String> {
        let mut object = Map::new();
        let present = fields.iter().filter(|f| f.versions.contains(self.version));
        let version = self.version;
        let is_tagged = |f: &&Field| f.tagged.is_some_and(|(_, v)| v.contains(version));
        let (tagged, plain): (Vec<_>, Vec<_>) = present.partition(is_tagged);
        for field in plain {
            let value =
                self.read_field(field, flexible).map_err(|e| format!("{}: {e}", field.name))?;
            object.insert(field.name.clone(), value);
        }
        for field in &tagged {
            object.insert(field.name.clone(), default_value(field, self.version));
        }
        if flexible {
            self.read_tagged_fields(&tagged, &mut object)?;
        }
        Ok(Value::Object(object))
    }

    fn read_tagged_fields(
        &mut self,
        known: &[&Field],
        object: &mut Map<String, Value>,
    ) -> Result<(), String> {
        let mut last = None;
        for _ in 0..self.read_varint()? {
            let tag = self.read_varint()? as u32;
            if last.is_some_and(|last| tag <= last) {
                return Err(format!("tag {tag} is out of order"));
            }
            last = Some(tag);
            let size = self.read_varint()? as usize;
            let start = self.position;
            let field = known.iter().find(|f| f.tagged.is_some_and(|(t, _)| t == tag));
            let field = field.ok_or_else(|| format!("tag {tag} is not in the schema"))?;
            let value = self.read_field(field, true).map_err(|e| format!("{}: {e}", field.name))?;
            if self.position - start != size {
                return Err(format!("tag {tag} is {} bytes, not {size}", self.position - start));
            }
            object.insert(field.name.clone(), value);
        }
        Ok(())
    }

    fn read_field(&mut self, field: &Field, flexible: bool) -> Result<Value, String> {
        let compact = field.flexible.map_or(flexible, |v: Versions| v.contains(self.version));
        let nullable = field.nullable.contains(self.version);
        if let (FieldType::Struct(fields), true) = (&field.kind, nullable) {
            return match self.read_array::<1>()?[0] as i8 {
                -1 => Ok(Value::Null),
                _ => self.read_fields(fields, flexible),
            };
        }
        let value = self.read_value(&field.kind, compact)?;
        if value.is_null() && !nullable {
            return Err("null is not allowed here".into());
        }
        Ok(value)
    }

    fn read_value(&mut self, kind: &FieldType, compact: bool) -> Result<Value, String> {
        Ok(match kind {
            FieldType::Bool => json!(self.read_array::<1>()?[0] != 0),
            FieldType::Int8 => json!(self.read_array::<1>()?[0] as i8),
            FieldType::Int16 => json!(i16::from_be_bytes(self.read_array()?)),
            FieldType::Uint16 => json!(u16::from_be_bytes(self.read_array()?)),
            FieldType::Int32 => json!(i32::from_be_bytes(self.read_array()?)),
            FieldType::Uint32 => json!(u32::from_be_bytes(self.read_array()?)),
            FieldType::Int64 => json!(i64::from_be_bytes(self.read_array()?)),
            FieldType::Float64 => json!(f64::from_be_bytes(self.read_array()?)),
            FieldType::Uuid => json!(to_hex(self.take(16)?)),
            FieldType::String => match self.read_length(compact, 2)? {
                None => Value::Null,
                Some(n) => {
                    let bytes = self.take(n)?.to_vec();
                    json!(String::from_utf8(bytes).map_err(|_| "not UTF-8".to_string())?)
                }
            },
            FieldType::Bytes | FieldType::Records => match self.read_length(compact, 4)? {
                None => Value::Null,
                Some(n) => json!(to_hex(self.take(n)?)),
            },
            FieldType::Struct(fields) => self.read_fields(fields, compact)?,
            FieldType::Array(element) => match self.read_length(compact, 4)? {
                None => Value::Null,
                Some(n) => {
                    let mut elements = Vec::new();
                    for index in 0..n {
                        let value = self.read_value(element, compact);
                        elements.push(value.map_err(|e| format!("[{index}]: {e}"))?);
                    }
                    Value::Array(elements)
                }
            },
        })
    }

    /// Returns `None` for null.
    fn read_length(&mut self, compact: bool, size: usize) -> Result<Option<usize>, String> {
        let length = match (compact, size) {
            (true, _) => self.read_varint()? as i64 - 1,
            (false, 2) => i64::from(i16::from_be_bytes(self.read_array()?)),
            (false, _) => i64::from(i32::from_be_bytes(self.read_array()?)),
        };
        match length {
            -1 => Ok(None),
            n if n < -1 => Err(format!("a length of {n}")),
            n => Ok(Some(n as usize)),
        }
    }
}
