//! Encodes any message at any version from a JSON value. UUIDs, bytes and records are given as hex
//! strings. A missing field gets the schema's default, and a field that the version lacks is
//! omitted.

use super::schema::{Field, FieldType, Message, Versions};
use serde_json::{Value, json};

/// The unit that a length field counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LengthUnit {
    Elements,
    StringBytes,
    Bytes,
    TaggedFields,
}

/// The location of a length in an encoded message. Malformed bodies are built by overwriting one.
#[derive(Debug, Clone)]
pub struct LengthField {
    /// The path of the field, such as `topics[0].name`.
    pub path: String,
    pub unit: LengthUnit,
    /// The byte position of the length, which occupies `size` bytes.
    pub position: usize,
    pub size: usize,
    /// Whether the length is an unsigned varint. Except for tag counts, it stores the length plus
    /// one.
    pub compact: bool,
}

pub struct EncodedMessage {
    pub bytes: Vec<u8>,
    pub length_fields: Vec<LengthField>,
}

/// # Errors
/// A field has the wrong type or does not exist in any version of the message.
pub fn encode(message: &Message, version: i16, value: &Value) -> Result<EncodedMessage, String> {
    let mut writer = Writer { version, out: Vec::new(), length_fields: Vec::new() };
    let flexible = message.flexible.contains(version);
    writer
        .write_fields(&message.fields, value, flexible, "")
        .map_err(|e| format!("{} v{version}: {e}", message.name))?;
    Ok(EncodedMessage { bytes: writer.out, length_fields: writer.length_fields })
}

pub fn default_value(field: &Field, version: i16) -> Value {
    let nullable = field.nullable.contains(version);
    match (&field.default, &field.kind) {
        (Some(Value::String(text)), _) if text == "null" => {
            if nullable {
                Value::Null
            } else {
                zero_value(&field.kind, version)
            }
        }
        (Some(Value::String(text)), FieldType::String) => json!(text),
        (Some(Value::String(text)), FieldType::Bool) => json!(text == "true"),
        (Some(Value::String(text)), FieldType::Float64) => {
            json!(text.parse::<f64>().unwrap_or(0.0))
        }
        (Some(Value::String(text)), FieldType::Uuid) => json!(text),
        (Some(Value::String(text)), _) => json!(parse_integer(text).unwrap_or(0)),
        (Some(value), _) => value.clone(),
        (None, kind) => zero_value(kind, version),
    }
}

fn zero_value(kind: &FieldType, version: i16) -> Value {
    match kind {
        FieldType::Bool => json!(false),
        FieldType::Float64 => json!(0.0),
        FieldType::Uuid => json!("0".repeat(32)),
        FieldType::String | FieldType::Bytes | FieldType::Records => json!(""),
        FieldType::Array(_) => json!([]),
        FieldType::Struct(fields) => Value::Object(
            fields
                .iter()
                .filter(|f| f.versions.contains(version))
                .map(|f| (f.name.clone(), default_value(f, version)))
                .collect(),
        ),
        _ => json!(0),
    }
}

fn parse_integer(text: &str) -> Option<i64> {
    match text.strip_prefix("0x") {
        Some(digits) => i64::from_str_radix(digits, 16).ok(),
        None => text.parse().ok(),
    }
}

struct Writer {
    version: i16,
    out: Vec<u8>,
    length_fields: Vec<LengthField>,
}

impl Writer {
    fn write_fields(
        &mut self,
        fields: &[Field],
        value: &Value,
        flexible: bool,
        path: &str,
    ) -> Result<(), String> {
        let object = value.as_object().ok_or_else(|| format!("`{path}` is not an object"))?;
        if let Some(unknown) = object.keys().find(|k| !fields.iter().any(|f| f.name == **k)) {
            return Err(format!("unknown field `{path}{unknown}`"));
        }
        let mut tagged = Vec::new();
        let version = self.version;
        for field in fields.iter().filter(|f| f.versions.contains(version)) {
            let default = default_value(field, version);
            let value = object.get(&field.name).unwrap_or(&default);
            match field.tagged {
                Some((tag, versions)) if versions.contains(version) => {
                    if *value != default {
                        tagged.push((tag, field, value.clone()));
                    }
                }
                _ => self.write_field(field, value, flexible, &format!("{path}{}", field.name))?,
            }
        }
        if flexible {
            tagged.sort_by_key(|(tag, ..)| *tag);
            self.write_tagged_fields(&tagged, path)?;
        }
        Ok(())
    }

    fn write_tagged_fields(
        &mut self,
        tagged: &[(u32, &Field, Value)],
        path: &str,
    ) -> Result<(), String> {
        let position = self.out.len();
        put_varint(&mut self.out, tagged.len() as u64);
        self.record_length_field(format!("{path}tags"), LengthUnit::TaggedFields, position, true);
        for (tag, field, value) in tagged {
            put_varint(&mut self.out, u64::from(*tag));
            let mut inner =
                Writer { version: self.version, out: Vec::new(), length_fields: Vec::new() };
            inner.write_field(field, value, true, &format!("{path}{}", field.name))?;
            put_varint(&mut self.out, inner.out.len() as u64);
            let start = self.out.len();
            self.out.extend(inner.out);
            self.length_fields.extend(
                inner
                    .length_fields
                    .into_iter()
                    .map(|s| LengthField { position: s.position + start, ..s }),
            );
        }
        Ok(())
    }

    fn write_field(
        &mut self,
        field: &Field,
        value: &Value,
        flexible: bool,
        path: &str,
    ) -> Result<(), String> {
        let compact = field.flexible.map_or(flexible, |v: Versions| v.contains(self.version));
        let nullable = field.nullable.contains(self.version);
        if let (FieldType::Struct(fields), true) = (&field.kind, nullable) {
            self.out.push(if value.is_null() { -1i8 as u8 } else { 1 });
            return match value {
                Value::Null => Ok(()),
                value => self.write_fields(fields, value, flexible, &format!("{path}.")),
            };
        }
        self.write_value(&field.kind, value, compact, path)
    }

    fn write_value(
        &mut self,
        kind: &FieldType,
        value: &Value,
        compact: bool,
        path: &str,
    ) -> Result<(), String> {
        let type_error = || format!("`{path}` cannot be {value}");
        let int = || value.as_i64().ok_or_else(type_error);
        match kind {
            FieldType::Bool => self.out.push(u8::from(value.as_bool().ok_or_else(type_error)?)),
            FieldType::Int8 => self.out.push(int()? as u8),
            FieldType::Int16 | FieldType::Uint16 => self.out.extend((int()? as i16).to_be_bytes()),
            FieldType::Int32 | FieldType::Uint32 => self.out.extend((int()? as i32).to_be_bytes()),
            FieldType::Int64 => self.out.extend(int()?.to_be_bytes()),
            FieldType::Float64 => {
                self.out.extend(value.as_f64().ok_or_else(type_error)?.to_be_bytes());
            }
            FieldType::Uuid => {
                let bytes = value.as_str().and_then(from_hex).ok_or_else(type_error)?;
                self.out.extend(bytes);
            }
            FieldType::String => match value {
                Value::Null => self.write_null(LengthUnit::StringBytes, compact, path),
                value => {
                    let text = text_bytes(value.as_str().ok_or_else(type_error)?);
                    self.write_length(text.len(), LengthUnit::StringBytes, compact, path);
                    self.out.extend(text);
                }
            },
            FieldType::Bytes | FieldType::Records => match value {
                Value::Null => self.write_null(LengthUnit::Bytes, compact, path),
                value => {
                    let bytes = value.as_str().and_then(from_hex).ok_or_else(type_error)?;
                    self.write_length(bytes.len(), LengthUnit::Bytes, compact, path);
                    self.out.extend(bytes);
                }
            },
            FieldType::Struct(fields) => {
                self.write_fields(fields, value, compact, &format!("{path}."))?
            }
            FieldType::Array(element) => {
                if value.is_null() {
                    self.write_null(LengthUnit::Elements, compact, path);
                    return Ok(());
                }
                let elements = value.as_array().ok_or_else(type_error)?;
                self.write_length(elements.len(), LengthUnit::Elements, compact, path);
                for (index, value) in elements.iter().enumerate() {
                    self.write_value(element, value, compact, &format!("{path}[{index}]"))?;
                }
            }
        }
        Ok(())
    }

    /// Writes a null even where the schema forbids it, so that tests can send invalid requests.
    fn write_null(&mut self, unit: LengthUnit, compact: bool, path: &str) {
        let position = self.out.len();
        match (compact, unit) {
            (true, _) => self.out.push(0),
            (false, LengthUnit::StringBytes) => self.out.extend((-1i16).to_be_bytes()),
            (false, _) => self.out.extend((-1i32).to_be_bytes()),
        }
        self.record_length_field(path.to_string(), unit, position, compact);
    }

    fn write_length(&mut self, n: usize, unit: LengthUnit, compact: bool, path: &str) {
        let position = self.out.len();
        match (compact, unit) {
            (true, _) => put_varint(&mut self.out, n as u64 + 1),
            (false, LengthUnit::StringBytes) => self.out.extend((n as i16).to_be_bytes()),
            (false, _) => self.out.extend((n as i32).to_be_bytes()),
        }
        self.record_length_field(path.to_string(), unit, position, compact);
    }

    fn record_length_field(
        &mut self,
        path: String,
        unit: LengthUnit,
        position: usize,
        compact: bool,
    ) {
        let size = self.out.len() - position;
        self.length_fields.push(LengthField { path, unit, position, size, compact });
    }
}

pub fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Every fetched byte passes through this function and [`to_hex`], in a build without optimization.
/// There, iterators and `format!` cost many times as much as a plain loop.
pub fn from_hex(text: &str) -> Option<Vec<u8>> {
    let mut digits = text.as_bytes();
    let mut bytes = Vec::with_capacity(digits.len() / 2);
    while let [high, low, rest @ ..] = digits {
        let (Some(high), Some(low)) = (hex_value(*high), hex_value(*low)) else { return None };
        bytes.push((high << 4) | low);
        digits = rest;
    }
    digits.is_empty().then_some(bytes)
}

fn hex_value(digit: u8) -> Option<u8> {
    match digit {
        b'0'..=b'9' => Some(digit - b'0'),
        b'a'..=b'f' => Some(digit - b'a' + 10),
        b'A'..=b'F' => Some(digit - b'A' + 10),
        _ => None,
    }
}

/// UTF-8, except that the private characters U+F780 to U+F7FF stand for the single bytes 80 to FF:
/// JSON has no other way to spell a string that is not UTF-8.
fn text_bytes(text: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '\u{f780}'..='\u{f7ff}' => bytes.push(character as u8),
            _ => bytes.extend(character.encode_utf8(&mut [0; 4]).bytes()),
        }
    }
    bytes
}

pub fn to_hex(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let mut text = vec![0u8; bytes.len() * 2];
    let digits = text.as_mut_slice();
    let mut index = 0;
    while index < bytes.len() {
        digits[index * 2] = DIGITS[(bytes[index] >> 4) as usize];
        digits[index * 2 + 1] = DIGITS[(bytes[index] & 0xf) as usize];
        index += 1;
    }
    String::from_utf8(text).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::{from_hex, to_hex};

    #[test]
    fn hex_has_two_digits_for_every_byte() {
        for byte in 0..=u8::MAX {
            assert_eq!(to_hex(&[1, byte]), format!("01{byte:02x}"));
            assert_eq!(from_hex(&format!("{byte:02X}{byte:02x}")), Some(vec![byte, byte]));
        }
        assert_eq!(from_hex(""), Some(Vec::new()));
        assert_eq!(from_hex("abc"), None);
        assert_eq!(from_hex("0g"), None);
    }
}
