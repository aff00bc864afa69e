//! Turns a record's JSON into a payload. Fields are written in the order of their numbers, and the
//! unknown ones last, as Protobuf's own libraries do.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};

use prost::encoding::WireType;

use super::layout::{Content, Layout, MessageType, Presence, Slot};
use super::well_known::{self, Form, NULL_ENUM};
use super::{ANY_BYTES_KEY, ANY_TYPE_KEY, FieldNames, UNKNOWN_KEY, scalars};
use crate::SchemaError;
use crate::document::{Json, Members};
use crate::limits::excerpt;
use crate::protobuf::limits::{Budget, RECORD_DEPTH_MAX, deeper};
use crate::protobuf::tree::{Scalar, scalar_name};
use crate::protobuf::wire::{Output, next_item};
use crate::protobuf::{Result, invalid};
use crate::record::Notation;

impl Layout {
    pub fn encode(&self, json: &str, name: Option<&str>, notation: Notation) -> Result<Vec<u8>> {
        let mut out = Output::default();
        let message = self.write_path(name, &mut out.0).ok_or_else(|| {
            let name = name.map(|name| format!(" '{name}'")).unwrap_or_default();
            invalid(format!("the schema has no message{name}"))
        })?;
        let mut encoder = Encoder { layout: self, notation, out, depth: 0, steps: Budget::steps() };
        encoder.message(message, &Json::record(json)?)?;
        Ok(encoder.out.0)
    }
}

struct Encoder<'a> {
    layout: &'a Layout,
    notation: Notation,
    out: Output,
    depth: usize,
    steps: Budget,
}

impl Encoder<'_> {
    fn message(&mut self, message: &MessageType, value: &Json) -> Result<()> {
        self.depth = deeper(self.depth, RECORD_DEPTH_MAX)?;
        let slots = &message.slots;
        match (message.form, value) {
            (Form::Wrapper, _) => self.field(&slots[0], value)?,
            (Form::Value, _) => self.field(&slots[kind_index(value)], value)?,
            (Form::Any, Json::Object(members)) => self.any(message, members)?,
            (_, Json::Object(members)) => self.members(message, members.iter())?,
            (Form::Time(time), Json::String(text)) => {
                let parts = time.parse(text).ok_or_else(|| unfit(value, &message.name))?;
                for (slot, part) in slots.iter().zip(parts).filter(|it| it.1 != 0) {
                    self.out.number(slot.number, WireType::Varint, part as u64);
                }
            }
            (Form::FieldMask, Json::String(text)) => {
                for path in text.split(',').filter(|path| !path.is_empty()) {
                    let path = String::from_iter(well_known::snake_case(path.chars()));
                    self.out.bytes(slots[0].number, path);
                }
            }
            _ => return Err(unfit(value, &message.name)),
        }
        self.depth -= 1;
        Ok(())
    }

    fn members<'j>(
        &mut self,
        message: &MessageType,
        members: impl Iterator<Item = (&'j String, &'j Json)>,
    ) -> Result<()> {
        self.steps.spend(message.slots.len())?;
        let mut values = BTreeMap::new();
        let mut unknown = Vec::new();
        for (key, value) in members {
            if key == UNKNOWN_KEY {
                unknown = unknown_fields(message, value)?;
            } else if values.insert(self.slot_index(message, key)?, value).is_some() {
                return Err(invalid(format!("the field '{key}' is also set by its other name")));
            }
        }
        let mut oneofs = HashMap::new();
        for (index, slot) in message.slots.iter().enumerate() {
            let is_set = |value: &&Json| **value != Json::Null || self.holds_null(slot);
            let Some(value) = values.remove(&index).filter(is_set) else {
                if slot.presence == Presence::Required {
                    return Err(message.lack_of(slot));
                }
                continue;
            };
            if let Some(rival) = slot.oneof.and_then(|oneof| oneofs.insert(oneof, &slot.name)) {
                return Err(invalid(format!("'{rival}' and '{}' share a oneof", slot.name)));
            }
            self.field(slot, value).map_err(|error| error.within("field", &slot.name))?;
        }
        self.out.0.extend(unknown);
        Ok(())
    }

    /// One field's `json_name` may be the name of another. What the notation prints comes first.
    fn slot_index(&self, message: &MessageType, key: &str) -> Result<usize> {
        let order = match self.notation {
            Notation::Java => [FieldNames::CamelCase, FieldNames::Declared],
            Notation::Plain | Notation::Exact => [FieldNames::Declared, FieldNames::CamelCase],
        };
        let index = order.into_iter().find_map(|names| message.index_of_key(key, names));
        index.ok_or_else(|| invalid(format!("{} has no field '{}'", message.name, excerpt(key))))
    }

    /// For any other field, null means that it is not set.
    fn holds_null(&self, slot: &Slot) -> bool {
        match slot.content {
            _ if slot.repeats() => false,
            Content::Enum(id) => self.layout.enums[id].name == NULL_ENUM,
            _ => self.layout.message_in(slot).is_some_and(|it| it.form == Form::Value),
        }
    }

    fn field(&mut self, slot: &Slot, value: &Json) -> Result<()> {
        if !slot.repeats() {
            return self.value(slot, value, slot.presence);
        }
        if let Some(entry) = self.layout.message_in(slot).filter(|it| it.is_entry) {
            return self.map(slot, entry, value.members().ok_or_else(|| unfit(value, "object"))?);
        }
        let items = value.items().ok_or_else(|| unfit(value, "array"))?;
        if slot.presence == Presence::Repeated || items.is_empty() {
            return items.iter().try_for_each(|item| self.value(slot, item, Presence::Explicit));
        }
        let start = self.out.0.len();
        for item in items {
            self.out.bits(slot.content.wire_type(), self.bits(slot, item)?);
        }
        self.out.enclose(start, slot.number, WireType::LengthDelimited);
        Ok(())
    }

    fn value(&mut self, slot: &Slot, value: &Json, presence: Presence) -> Result<()> {
        if let Some(message) = self.layout.message_in(slot) {
            let start = self.out.0.len();
            self.message(message, value)?;
            self.out.enclose(start, slot.number, slot.content.wire_type());
        } else if slot.content.is_number() {
            let bits = self.bits(slot, value)?;
            if bits != 0 || presence != Presence::Implicit {
                self.out.number(slot.number, slot.content.wire_type(), bits);
            }
        } else {
            let bytes = string_or_bytes(slot, value)?;
            if !bytes.is_empty() || presence != Presence::Implicit {
                self.out.bytes(slot.number, bytes);
            }
        }
        Ok(())
    }

    fn bits(&self, slot: &Slot, value: &Json) -> Result<u64> {
        scalars::bits(self.layout, slot.content, value).ok_or_else(|| match slot.content {
            Content::Scalar(it) => unfit(value, scalar_name(it.into()).unwrap_or_default()),
            Content::Enum(id) => unfit(value, &self.layout.enums[id].name),
            Content::Message(_) | Content::Group(_) => unfit(value, "message"),
        })
    }

    fn map(&mut self, slot: &Slot, entry: &MessageType, members: &Members) -> Result<()> {
        let key_slot = &entry.slots[0];
        let typed = |key: &str| match (key_slot.content, key.parse()) {
            (Content::Scalar(Scalar::Bool), Ok(flag)) => Json::Bool(flag),
            _ => key.into(),
        };
        let mut members = Vec::from_iter(members);
        if self.notation == Notation::Java {
            // Equal maps get equal bytes, so that as keys they go to one partition.
            let is_number = key_slot.content.is_number();
            members.sort_by_key(|(key, _)| (key.parse::<i128>().ok().filter(|_| is_number), *key));
        }
        for (key, value) in members {
            let start = self.out.0.len();
            self.value(key_slot, &typed(key), Presence::Explicit)?;
            self.value(&entry.slots[1], value, Presence::Explicit)
                .map_err(|error| error.within("key", key))?;
            self.out.enclose(start, slot.number, WireType::LengthDelimited);
        }
        Ok(())
    }

    fn any(&mut self, any: &MessageType, members: &Members) -> Result<()> {
        if members.is_empty() {
            return Ok(());
        }
        let url = members.get(ANY_TYPE_KEY);
        let url = url.ok_or_else(|| invalid(format!("an Any needs the member {ANY_TYPE_KEY}")))?;
        self.field(&any.slots[0], url)?;
        let sole = |key: &str| members.get(key).filter(|_| members.len() == 2);
        if let Some(bytes) = sole(ANY_BYTES_KEY) {
            return self.field(&any.slots[1], bytes);
        }
        let message = url.string().and_then(|url| self.layout.message_of_url(url));
        let message = message.ok_or_else(|| {
            let url = url.excerpt();
            invalid(format!("the schema lacks {url}; give its base64 as {ANY_BYTES_KEY}"))
        })?;
        let start = self.out.0.len();
        match sole("value") {
            // Some libraries also wrap `Empty` in this way.
            Some(value) if message.form != Form::Object || message.slots.is_empty() => {
                self.message(message, value)?;
            }
            _ => self.members(message, members.iter().filter(|it| it.0 != ANY_TYPE_KEY))?,
        }
        if self.out.0.len() > start {
            self.out.enclose(start, any.slots[1].number, WireType::LengthDelimited);
        }
        Ok(())
    }
}

/// Which field of a `Value` holds this.
fn kind_index(value: &Json) -> usize {
    match value {
        Json::Null => 0,
        Json::Number(_) => 1,
        Json::String(_) => 2,
        Json::Bool(_) => 3,
        Json::Object(_) => 4,
        Json::Array(_) => 5,
    }
}

fn string_or_bytes<'j>(slot: &Slot, value: &'j Json) -> Result<Cow<'j, [u8]>> {
    if slot.content == Content::Scalar(Scalar::String) {
        return value.string().map(|it| it.as_bytes().into()).ok_or_else(|| unfit(value, "string"));
    }
    scalars::bytes(value).map(Cow::Owned).ok_or_else(|| unfit(value, "base64"))
}

/// They come last, so one with a known number would overwrite what the JSON says.
fn unknown_fields(message: &MessageType, value: &Json) -> Result<Vec<u8>> {
    let damage = || unfit(value, "base64 of fields");
    let bytes = scalars::bytes(value).ok_or_else(damage)?;
    let mut rest = &bytes[..];
    while !rest.is_empty() {
        let (number, _) = next_item(&mut rest).map_err(|_| damage())?;
        if let Some(index) = message.index_of_number(number) {
            let name = &message.slots[index].name;
            return Err(invalid(format!("{UNKNOWN_KEY} has '{name}', which the schema knows")));
        }
    }
    Ok(bytes)
}

fn unfit(value: &Json, expected: &str) -> SchemaError {
    invalid(format!("{} is no {expected}", value.excerpt()))
}
