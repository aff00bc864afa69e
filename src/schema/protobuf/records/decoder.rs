//! Prints a payload as JSON, without building a tree of it.
//!
//! Java's notation is that of `JsonFormat` with default values and without blanks, except that the
//! keys of a map are sorted. The others show what the payload has: no absent field that could have
//! been set, the unknown fields, and maps in their order.

use std::cmp::Reverse;

use base64::display::Base64Display;
use base64::prelude::BASE64_STANDARD;

use super::layout::{Content, Layout, MessageType, Presence, Slot};
use super::runs::{Runs, UNKNOWN, Values};
use super::well_known::{self, Form, NULL_ENUM, Time};
use super::{ANY_BYTES_KEY, ANY_TYPE_KEY, FieldNames, UNKNOWN_KEY};
use crate::protobuf::limits::{Budget, RECORD_DEPTH_MAX, deeper};
use crate::protobuf::tree::Scalar;
use crate::protobuf::wire::{Item, next_bits};
use crate::protobuf::{Result, invalid};
use crate::record::{Line, Notation};
use crate::{SchemaError, java};

/// What looking at a field costs. A byte of the payload costs one step at each level.
const FIELD_STEPS: usize = 4;

impl Layout {
    pub fn decode(
        &self,
        mut payload: &[u8],
        notation: Notation,
        names: FieldNames,
        out: Line,
    ) -> Result<String> {
        let message = self.read_path(&mut payload)?;
        let mut decoder = Decoder {
            layout: self,
            notation,
            names,
            out,
            runs: Runs::default(),
            entries: Vec::new(),
            depth: 0,
            steps: Budget::steps(),
        };
        let base = decoder.open(message, payload)?;
        decoder.message(message, base)?;
        decoder.out.finish()
    }
}

/// In its methods, `base` is where the runs of the message at hand begin.
struct Decoder<'a> {
    layout: &'a Layout,
    notation: Notation,
    names: FieldNames,
    out: Line,
    runs: Runs<'a>,
    /// Those of the maps that are open.
    entries: Vec<(Key<'a>, &'a [u8])>,
    depth: usize,
    steps: Budget,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Key<'a> {
    Negative(i64),
    Natural(u64),
    Text(&'a str),
}

impl<'a> Decoder<'a> {
    /// Comes before a stack may double. The old copy then has the share of that of the text.
    fn check_stacks(&self) -> Result<()> {
        let entry_bytes = self.entries.capacity() * size_of::<(Key, &[u8])>();
        self.out.check_share(2 * (self.runs.size_bytes() + entry_bytes))
    }

    fn add_part(&mut self, message: &MessageType, mut bytes: &'a [u8]) -> Result<()> {
        self.steps.spend(bytes.len())?;
        while !bytes.is_empty() {
            self.check_stacks()?;
            self.runs.push(message, &mut bytes)?;
        }
        Ok(())
    }

    fn open(&mut self, message: &MessageType, bytes: &'a [u8]) -> Result<usize> {
        let base = self.runs.height();
        self.add_part(message, bytes)?;
        self.runs.arrange(message, base);
        Ok(base)
    }

    /// Prints a message that is open, and closes it.
    fn message(&mut self, message: &'a MessageType, base: usize) -> Result<()> {
        self.depth = deeper(self.depth, RECORD_DEPTH_MAX)?;
        if message.form != Form::Object {
            self.skip_unknown_fields(base)?;
        }
        match message.form {
            Form::Object => self.object(message, base),
            Form::Any => self.any(message, base),
            Form::Time(time) => self.time(time, message, base),
            Form::FieldMask => self.field_mask(message, base),
            Form::Wrapper => self.field(&message.slots[0], self.runs.values(base, 0)),
            Form::Value => self.json_value(message, base),
        }?;
        self.depth -= 1;
        self.runs.close(base);
        self.out.check()
    }

    fn object(&mut self, message: &'a MessageType, base: usize) -> Result<()> {
        self.out.put("{");
        self.members(message, base)?;
        self.out.put("}");
        Ok(())
    }

    fn members(&mut self, message: &'a MessageType, base: usize) -> Result<()> {
        self.steps.spend(FIELD_STEPS * message.slots.len())?;
        for (index, slot) in message.slots.iter().enumerate() {
            let mut values = self.runs.values(base, index);
            match slot.presence {
                _ if !values.is_empty() => {}
                Presence::Implicit | Presence::Repeated | Presence::Packed => {}
                Presence::Defaulted if self.notation == Notation::Java => {
                    values = Values::of(&slot.default.0);
                }
                Presence::Defaulted | Presence::Explicit => continue,
                Presence::Required => return Err(message.lack_of(slot)),
            }
            self.key(slot.key(self.names));
            self.field(slot, values).map_err(|error| error.within("field", &slot.name))?;
        }
        let unknown = self.runs.values(base, UNKNOWN);
        if self.notation != Notation::Java && !unknown.is_empty() {
            self.unknown_fields(unknown);
        }
        Ok(())
    }

    fn unknown_fields(&mut self, values: Values) {
        // Pieces of a multiple of three bytes need no padding between them.
        const PIECE_BYTES: usize = 3 * 256;
        self.key(UNKNOWN_KEY);
        self.out.put("\"");
        let mut bytes = self.runs.bytes(values).flatten().copied().peekable();
        while bytes.peek().is_some() {
            let piece = Vec::from_iter(bytes.by_ref().take(PIECE_BYTES));
            self.out.print(Base64Display::new(&piece, &BASE64_STANDARD));
        }
        self.out.put("\"");
    }

    fn skip_unknown_fields(&self, base: usize) -> Result<()> {
        if self.runs.values(base, UNKNOWN).is_empty() {
            return Ok(());
        }
        self.notation.allow_loss("unknown fields in a map's entry or a well-known type")
    }

    fn field(&mut self, slot: &Slot, mut values: Values<'a>) -> Result<()> {
        match self.layout.message_in(slot) {
            Some(entry) if entry.is_entry && slot.repeats() => self.map(slot, entry, values),
            _ if slot.repeats() => self.list(slot, values),
            Some(message) => {
                let base = self.runs.height();
                while let Some(item) = self.runs.next(&mut values) {
                    self.add_part(message, self.bytes(slot, item)?)?;
                }
                self.runs.arrange(message, base);
                self.message(message, base)
            }
            None if slot.content.is_number() => self.number(slot, self.last_bits(slot, values)?),
            None => self.string_or_bytes(slot, self.last_bytes(slot, values)?),
        }
    }

    fn list(&mut self, slot: &Slot, mut values: Values<'a>) -> Result<()> {
        self.out.put("[");
        while let Some(item) = self.runs.next(&mut values) {
            if slot.content.is_number() {
                self.numbers(slot, item)?;
                continue;
            }
            self.out.separate();
            let bytes = self.bytes(slot, item)?;
            if let Some(message) = self.layout.message_in(slot) {
                let base = self.open(message, bytes)?;
                self.message(message, base)?;
            } else {
                self.string_or_bytes(slot, bytes)?;
            }
        }
        self.out.put("]");
        Ok(())
    }

    /// Numbers may be packed or not, whatever the schema says.
    fn numbers(&mut self, slot: &Slot, item: Item) -> Result<()> {
        let Item::Bytes(mut packed) = item else {
            self.out.separate();
            return self.number(slot, self.bits(slot, item)?);
        };
        while !packed.is_empty() {
            let wire_type = slot.content.wire_type();
            let bits = next_bits(wire_type, &mut packed).ok_or_else(mismatch)?;
            self.out.separate();
            self.number(slot, self.bits(slot, Item::Number(wire_type, bits))?)?;
        }
        Ok(())
    }

    fn map(&mut self, slot: &Slot, entry: &'a MessageType, values: Values<'a>) -> Result<()> {
        let first = self.entries.len();
        self.collect_entries(slot, entry, values)?;
        self.out.put("{");
        for index in first..self.entries.len() {
            let (key, bytes) = self.entries[index];
            match key {
                Key::Natural(it) if entry.slots[0].content == Content::Scalar(Scalar::Bool) => {
                    self.key(&(it != 0).to_string());
                }
                Key::Natural(it) => self.key(&it.to_string()),
                Key::Negative(it) => self.key(&it.to_string()),
                Key::Text(it) => self.key(it),
            }
            let base = self.open(entry, bytes)?;
            self.skip_unknown_fields(base)?;
            self.field(&entry.slots[1], self.runs.values(base, 1))?;
            self.runs.close(base);
        }
        self.out.put("}");
        self.entries.truncate(first);
        Ok(())
    }

    /// Of the entries with one key, the last counts.
    fn collect_entries(
        &mut self,
        slot: &Slot,
        entry: &MessageType,
        mut values: Values<'a>,
    ) -> Result<()> {
        let first = self.entries.len();
        while let Some(item) = self.runs.next(&mut values) {
            let bytes = self.bytes(slot, item)?;
            let base = self.open(entry, bytes)?;
            let key = self.map_key(&entry.slots[0], self.runs.values(base, 0))?;
            self.runs.close(base);
            self.check_stacks()?;
            self.entries.push((key, bytes));
        }
        self.entries[first..].sort_unstable_by_key(|(key, bytes)| (*key, Reverse(bytes.as_ptr())));
        let mut previous = None;
        self.entries.extract_if(first.., |it| previous.replace(it.0) == Some(it.0)).for_each(drop);
        if self.notation != Notation::Java {
            self.entries[first..].sort_unstable_by_key(|(_, bytes)| bytes.as_ptr());
        }
        Ok(())
    }

    fn map_key(&self, slot: &Slot, values: Values<'a>) -> Result<Key<'a>> {
        if !slot.content.is_number() {
            return utf8(self.last_bytes(slot, values)?).map(Key::Text);
        }
        let integer = slot.content.integer(self.last_bits(slot, values)?);
        Ok(integer.try_into().map_or(Key::Negative(integer as i64), Key::Natural))
    }

    fn any(&mut self, any: &MessageType, base: usize) -> Result<()> {
        let url = utf8(self.last_bytes(&any.slots[0], self.runs.values(base, 0))?)?;
        let bytes = self.last_bytes(&any.slots[1], self.runs.values(base, 1))?;
        if url.is_empty() && bytes.is_empty() {
            self.out.put("{}");
            return Ok(());
        }
        self.out.put("{");
        self.key(ANY_TYPE_KEY);
        self.string(url);
        if let Some(message) = self.layout.message_of_url(url) {
            let base = self.open(message, bytes)?;
            if message.form == Form::Object {
                self.members(message, base)?;
            } else {
                self.key("value");
                self.message(message, base)?;
            }
        } else {
            self.key(ANY_BYTES_KEY);
            self.string_or_bytes(&any.slots[1], bytes)?;
        }
        self.out.put("}");
        Ok(())
    }

    /// A time that is out of range, as with milliseconds for seconds, is shown by its fields.
    fn time(&mut self, time: Time, message: &'a MessageType, base: usize) -> Result<()> {
        let part = |index: usize| {
            let slot = &message.slots[index];
            let bits = self.last_bits(slot, self.runs.values(base, index));
            bits.map(|bits| slot.content.integer(bits) as i64)
        };
        let Some(text) = time.text([part(0)?, part(1)?]) else { return self.object(message, base) };
        self.string(&text);
        Ok(())
    }

    fn field_mask(&mut self, message: &'a MessageType, base: usize) -> Result<()> {
        let path = |item| match item {
            Item::Bytes(bytes) => utf8(bytes).ok().filter(|it| well_known::is_regular_path(it)),
            _ => None,
        };
        let values = self.runs.values(base, 0);
        if self.runs.items(values.clone()).any(|item| path(item).is_none()) {
            return self.object(message, base);
        }
        self.out.put("\"");
        for (index, path) in self.runs.items(values).filter_map(path).enumerate() {
            self.out.put(if index == 0 { "" } else { "," });
            well_known::camel_case(path).for_each(|letter| self.out.print(letter));
        }
        self.out.put("\"");
        Ok(())
    }

    fn json_value(&mut self, message: &MessageType, base: usize) -> Result<()> {
        let mut fields = message.slots.iter().zip((0..).map(|it| self.runs.values(base, it)));
        let Some((slot, values)) = fields.find(|(_, values)| !values.is_empty()) else {
            self.out.put("null");
            return self.notation.allow_loss("a Value without a kind");
        };
        let bits = || self.last_bits(slot, values.clone());
        let keeps_kind = match slot.content {
            Content::Scalar(Scalar::Double) => f64::from_bits(bits()?).is_finite(),
            Content::Enum(_) => bits()? == 0,
            _ => true,
        };
        if !keeps_kind {
            self.notation.allow_loss("a Value that JSON lacks, such as NaN")?;
        }
        self.field(slot, values)
    }

    fn bits(&self, slot: &Slot, item: Item) -> Result<u64> {
        let content = slot.content;
        match item {
            Item::Number(wire_type, bits) if wire_type == content.wire_type() => {
                if content.bits(content.integer(bits)) != Some(bits) {
                    self.notation.allow_loss("a number beyond the range of its type")?;
                }
                Ok(bits)
            }
            _ => Err(mismatch()),
        }
    }

    fn bytes(&self, slot: &Slot, item: Item<'a>) -> Result<&'a [u8]> {
        match (slot.content, item) {
            (Content::Scalar(_) | Content::Message(_), Item::Bytes(bytes))
            | (Content::Group(_), Item::Group(bytes)) => Ok(bytes),
            // Confluent's registry stores the group of a descriptor as a message.
            (Content::Message(_), Item::Group(bytes)) => {
                self.notation.allow_loss("a group that the schema calls a message").map(|()| bytes)
            }
            _ => Err(mismatch()),
        }
    }

    fn last_bits(&self, slot: &Slot, values: Values<'a>) -> Result<u64> {
        self.runs.items(values).try_fold(0, |_, item| self.bits(slot, item))
    }

    fn last_bytes(&self, slot: &Slot, values: Values<'a>) -> Result<&'a [u8]> {
        self.runs.items(values).try_fold(&[][..], |_, item| self.bytes(slot, item))
    }

    fn number(&mut self, slot: &Slot, bits: u64) -> Result<()> {
        use Scalar::{Bool, Double, Fixed64, Float, Int64, Sfixed64, Sint64, Uint64};
        let Self { out, notation, .. } = self;
        let integer = slot.content.integer(bits);
        match slot.content {
            Content::Scalar(Bool) => out.print(integer != 0),
            Content::Scalar(Float) => {
                out.float(&java::float_text(f32::from_bits(bits as u32)), bits, *notation);
            }
            Content::Scalar(Double) => {
                out.float(&java::float_text(f64::from_bits(bits)), bits, *notation);
            }
            Content::Scalar(Int64 | Uint64 | Sint64 | Fixed64 | Sfixed64) => {
                out.print(format_args!("\"{integer}\""));
            }
            Content::Enum(id) => match self.layout.enums[id].names.get(&(integer as i32)) {
                Some(_) if self.layout.enums[id].name == NULL_ENUM => out.put("null"),
                Some(name) => java::write_string(out, name),
                None => out.print(integer),
            },
            _ => out.print(integer),
        }
        out.check()
    }

    fn string_or_bytes(&mut self, slot: &Slot, bytes: &[u8]) -> Result<()> {
        if slot.content == Content::Scalar(Scalar::String) {
            self.string(utf8(bytes)?);
        } else {
            self.out.print(format_args!("\"{}\"", Base64Display::new(bytes, &BASE64_STANDARD)));
        }
        self.out.check()
    }

    fn key(&mut self, key: &str) {
        self.out.separate();
        self.string(key);
        self.out.put(":");
    }

    fn string(&mut self, text: &str) {
        match self.notation {
            Notation::Java => java::write_gson_string(&mut self.out, text),
            Notation::Plain | Notation::Exact => java::write_string(&mut self.out, text),
        }
    }
}

fn utf8(bytes: &[u8]) -> Result<&str> {
    str::from_utf8(bytes).map_err(|_| invalid("a string is not UTF-8"))
}

fn mismatch() -> SchemaError {
    invalid("the record has another type than the schema")
}
