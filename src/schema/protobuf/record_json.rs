//! Prints a message as Java's `JsonFormat` does with default values and without blanks, except that
//! the keys of a map are sorted.
//!
//! prost-reflect's own printer spells numbers and strings differently, leaves out the defaults of
//! proto2, and follows an `Any` within an `Any` until the stack overflows.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost::bytes::Bytes;
use prost_reflect::{
    Cardinality, DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage,
    Value,
};

use super::limits::{Budget, RECORD_DEPTH_MAX, deeper};
use super::wire::{Input, Item};
use super::{Result, invalid, too_long};
use crate::{TEXT_BYTES_MAX, java};

pub fn print(
    descriptor: MessageDescriptor,
    bytes: Bytes,
    keeps_field_names: bool,
) -> Result<String> {
    let (values, steps) = (Budget::values(), Budget::steps());
    let mut printer = Printer { text: String::new(), depth: 0, values, steps, keeps_field_names };
    let message = printer.decoded(descriptor, bytes)?;
    printer.message(&message)?;
    Ok(printer.text)
}

/// How a message looks in JSON.
#[derive(PartialEq, Eq)]
enum Form {
    Object,
    Any,
    Text,
    /// The value of its only field, or of the one that is set.
    Content,
}

fn form(descriptor: &MessageDescriptor) -> Form {
    match descriptor.full_name().strip_prefix("google.protobuf.").unwrap_or("") {
        "Any" => Form::Any,
        "Timestamp" | "Duration" | "FieldMask" => Form::Text,
        "Struct" | "Value" | "ListValue" | "BoolValue" | "StringValue" | "BytesValue"
        | "FloatValue" | "DoubleValue" | "Int32Value" | "Int64Value" | "UInt32Value"
        | "UInt64Value" => Form::Content,
        _ => Form::Object,
    }
}

struct Printer {
    text: String,
    depth: usize,
    values: Budget,
    steps: Budget,
    keeps_field_names: bool,
}

impl Printer {
    fn decoded(&self, descriptor: MessageDescriptor, bytes: Bytes) -> Result<DynamicMessage> {
        self.measure(Some(&descriptor), &bytes, self.depth)?;
        DynamicMessage::decode(descriptor, bytes).map_err(invalid)
    }

    /// Counts what decoding will cost.
    fn measure(
        &self,
        descriptor: Option<&MessageDescriptor>,
        bytes: &[u8],
        depth: usize,
    ) -> Result<()> {
        let depth = deeper(depth, RECORD_DEPTH_MAX)?;
        for (number, item) in Input::new(bytes, &self.values)?.items {
            let field = descriptor.and_then(|it| it.get_field(number));
            // Setting a field clears each other one of its oneof.
            let oneof = field.as_ref().and_then(FieldDescriptor::containing_oneof);
            self.steps.spend(oneof.map_or(0, |oneof| oneof.fields().len()))?;
            match (item, field.map(|field| field.kind())) {
                (Item::Bytes(bytes) | Item::Group(bytes), Some(Kind::Message(nested))) => {
                    self.measure(Some(&nested), bytes, depth)?
                }
                (Item::Group(bytes), _) => self.measure(None, bytes, depth)?,
                (_, None | Some(Kind::String | Kind::Bytes)) => {}
                (Item::Bytes(packed), _) => self.values.spend(packed.len() / 4)?,
                _ => {}
            }
        }
        Ok(())
    }

    fn put(&mut self, text: &str) -> Result<()> {
        self.text.push_str(text);
        if self.text.len() > TEXT_BYTES_MAX { Err(too_long()) } else { Ok(()) }
    }

    fn separate(&mut self) -> Result<()> {
        if self.text.ends_with(['{', '[']) { Ok(()) } else { self.put(",") }
    }

    fn key(&mut self, key: &str) -> Result<()> {
        self.separate()?;
        self.string(key)?;
        self.put(":")
    }

    /// Java's printer also escapes what means something in HTML.
    fn string(&mut self, text: &str) -> Result<()> {
        serde_json::to_string(text).map_err(invalid)?.chars().try_for_each(|it| match it {
            '<' | '>' | '&' | '=' | '\'' | '\u{2028}' | '\u{2029}' => {
                self.put(&format!("\\u{:04x}", u32::from(it)))
            }
            _ => self.put(it.encode_utf8(&mut [0; 4])),
        })
    }

    fn message(&mut self, message: &DynamicMessage) -> Result<()> {
        self.depth = deeper(self.depth, RECORD_DEPTH_MAX)?;
        match form(&message.descriptor()) {
            Form::Text => self.put(&serde_json::to_string(message).map_err(invalid)?)?,
            Form::Content => match self.printed_fields(message)?.first() {
                Some(field) => self.value(&message.get_field(field), &field.kind())?,
                None => self.put("null")?,
            },
            form => {
                self.put("{")?;
                if form == Form::Any { self.any(message) } else { self.members(message) }?;
                self.put("}")?;
            }
        }
        self.depth -= 1;
        Ok(())
    }

    fn printed_fields(&self, message: &DynamicMessage) -> Result<Vec<FieldDescriptor>> {
        let descriptor = message.descriptor();
        self.steps.spend(descriptor.fields().len())?;
        let has_default = |it: &FieldDescriptor| {
            it.cardinality() != Cardinality::Optional
                || (it.containing_oneof().is_none() && it.kind().as_message().is_none())
        };
        Ok(descriptor.fields().filter(|it| has_default(it) || message.has_field(it)).collect())
    }

    fn members(&mut self, message: &DynamicMessage) -> Result<()> {
        for field in self.printed_fields(message)? {
            if field.cardinality() == Cardinality::Required && !message.has_field(&field) {
                return Err(invalid(format!(
                    "the required field '{}' is missing",
                    field.full_name()
                )));
            }
            self.key(if self.keeps_field_names { field.name() } else { field.json_name() })?;
            self.value(&message.get_field(&field), &field.kind())?;
        }
        Ok(())
    }

    fn any(&mut self, any: &DynamicMessage) -> Result<()> {
        let [url, bytes] = [1, 2].map(|number| any.get_field_by_number(number));
        let url = url.as_deref().and_then(Value::as_str).unwrap_or_default();
        let bytes = bytes.as_deref().and_then(Value::as_bytes).cloned().unwrap_or_default();
        if url.is_empty() && bytes.is_empty() {
            return Ok(());
        }
        let name = url.rsplit_once('/').map_or(url, |parts| parts.1);
        let descriptor = any.descriptor().parent_pool().get_message_by_name(name);
        let descriptor = descriptor
            .ok_or_else(|| invalid(format!("an Any holds '{name}', which the schema lacks")))?;
        let message = self.decoded(descriptor, bytes)?;
        self.key("@type")?;
        self.string(url)?;
        if form(&message.descriptor()) == Form::Object {
            return self.members(&message);
        }
        self.key("value")?;
        self.message(&message)
    }

    fn value(&mut self, value: &Value, kind: &Kind) -> Result<()> {
        match (value, kind) {
            (Value::Message(message), _) => self.message(message),
            (Value::String(text), _) => self.string(text),
            (Value::List(items), _) => {
                self.put("[")?;
                for item in items {
                    self.separate()?;
                    self.value(item, kind)?;
                }
                self.put("]")
            }
            (Value::Map(map), Kind::Message(entry)) => {
                self.put("{")?;
                for (key, value) in BTreeMap::from_iter(map) {
                    match key {
                        MapKey::String(key) => self.key(key)?,
                        key => self.key(literal(&key.clone().into(), kind).trim_matches('"'))?,
                    }
                    self.value(value, &entry.map_entry_value_field().kind())?;
                }
                self.put("}")
            }
            _ => self.put(&literal(value, kind)),
        }
    }
}

fn literal(value: &Value, kind: &Kind) -> String {
    match (value, kind) {
        (Value::Bool(it), _) => it.to_string(),
        (Value::I32(it), _) => it.to_string(),
        (Value::U32(it), _) => it.to_string(),
        (Value::I64(it), _) => format!("\"{it}\""),
        (Value::U64(it), _) => format!("\"{it}\""),
        (Value::F32(it), _) => number(&java::float_text(*it)),
        (Value::F64(it), _) => number(&java::float_text(*it)),
        (Value::Bytes(it), _) => format!("\"{}\"", BASE64_STANDARD.encode(it)),
        (Value::EnumNumber(number), Kind::Enum(it))
            if it.full_name() != "google.protobuf.NullValue" =>
        {
            it.get_value(*number)
                .map_or_else(|| number.to_string(), |it| format!("\"{}\"", it.name()))
        }
        _ => "null".to_owned(),
    }
}

fn number(text: &str) -> String {
    let mut number = String::new();
    java::write_number(&mut number, text);
    number
}
