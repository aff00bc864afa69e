//! A JSON document that keeps the order of its keys and the digits of its numbers.
//!
//! serde_json's features for these would change JSON in the whole binary. So a first pass takes the
//! numbers and comments out of the text, and serde_json parses the rest.

use std::collections::VecDeque;
use std::fmt;
use std::str::FromStr;

use indexmap::IndexMap;
use serde::de::{self, DeserializeSeed, IgnoredAny, MapAccess, SeqAccess, Visitor};

use crate::decimal::NUMBER_BYTES_MAX;
use crate::limits::{Budget, ENTRY_STEPS, check_output, deeper, excerpt};
use crate::{Result, SchemaError, java};

pub type Members = IndexMap<String, Json>;

#[derive(Clone, PartialEq)]
pub enum Json {
    Null,
    Bool(bool),
    /// The number as it is printed.
    Number(String),
    String(String),
    Array(Vec<Json>),
    Object(Box<Members>),
}

#[derive(Clone, Copy, PartialEq)]
pub enum Dialect {
    /// It has comments, and its fractions are doubles.
    AvroSchema,
    /// It has `NaN` and `Infinity`, its fractions are decimals, and what follows it is ignored.
    JsonSchema,
    /// Plain JSON, whose numbers stay as they are written.
    Record,
}

impl Json {
    pub fn parse(text: &str, dialect: Dialect, budget: &mut Budget) -> Result<Self> {
        let mut numbers = Numbers(VecDeque::new());
        let rest = numbers.extract(text, dialect, budget)?;
        let mut parser = serde_json::Deserializer::from_slice(&rest);
        // The first pass has checked the depth.
        parser.disable_recursion_limit();
        let document = numbers.deserialize(&mut parser).map_err(invalid_json)?;
        if dialect != Dialect::JsonSchema {
            parser.end().map_err(invalid_json)?;
        }
        Ok(document)
    }

    pub fn record(text: &str) -> Result<Self> {
        check_output(text.len())?;
        Self::parse(text, Dialect::Record, &mut Budget::default())
    }

    pub fn get(&self, key: &str) -> Option<&Self> {
        self.members()?.get(key)
    }

    pub fn members(&self) -> Option<&Members> {
        if let Self::Object(members) = self { Some(members) } else { None }
    }

    pub fn items(&self) -> Option<&[Self]> {
        if let Self::Array(items) = self { Some(items) } else { None }
    }

    /// The items of an array, or the values of an object.
    pub fn children(&self) -> impl DoubleEndedIterator<Item = &Self> {
        let values = self.members().into_iter().flat_map(Members::values);
        self.items().into_iter().flatten().chain(values)
    }

    pub fn string(&self) -> Option<&str> {
        if let Self::String(text) = self { Some(text) } else { None }
    }

    pub fn string_at(&self, key: &str) -> Option<&str> {
        self.get(key)?.string()
    }

    pub fn strings(&self) -> Option<Vec<&str>> {
        self.items()?.iter().map(Self::string).collect()
    }

    pub fn number<N: FromStr>(&self) -> Option<N> {
        if let Self::Number(text) = self { text.parse().ok() } else { None }
    }

    /// A copy with the keys of all objects in order.
    pub fn sorted(&self) -> Self {
        let mut copy = self.clone();
        let mut pending = vec![&mut copy];
        while let Some(value) = pending.pop() {
            match value {
                Self::Array(items) => pending.extend(items),
                Self::Object(members) => {
                    members.sort_unstable_by(|left, _, right, _| java::string_order(left, right));
                    pending.extend(members.values_mut());
                }
                _ => {}
            }
        }
        copy
    }

    /// The text without blanks.
    pub fn text(&self) -> Result<String> {
        let mut out = String::new();
        self.write(&mut out, 0)?;
        Ok(out)
    }

    /// The start of the text, for a message.
    pub fn excerpt(&self) -> String {
        excerpt(&self.text().unwrap_or_default())
    }

    fn write(&self, out: &mut String, depth: usize) -> Result<()> {
        match self {
            Self::Null => out.push_str("null"),
            Self::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
            Self::Number(number) => java::write_number(out, number),
            Self::String(text) => java::write_string(out, text),
            Self::Array(items) => {
                let depth = deeper(depth)?;
                out.push('[');
                for item in items {
                    item.write(out, depth)?;
                    out.push(',');
                }
                close(out, ']');
            }
            Self::Object(members) => {
                let depth = deeper(depth)?;
                out.push('{');
                for (key, value) in members.iter() {
                    write_key(out, key);
                    value.write(out, depth)?;
                    out.push(',');
                }
                close(out, '}');
            }
        }
        check_output(out.len())
    }
}

impl From<&str> for Json {
    fn from(text: &str) -> Self {
        Self::String(text.to_owned())
    }
}

fn write_key(out: &mut String, key: &str) {
    java::write_string(out, key);
    out.push(':');
}

/// Ends an array or an object in which a comma follows each entry.
fn close(out: &mut String, bracket: char) {
    if out.ends_with(',') {
        out.pop();
    }
    out.push(bracket);
}

impl Dialect {
    /// How a word is printed, if it is a number.
    fn number(self, word: &str) -> Option<String> {
        if self == Self::JsonSchema && matches!(word, "NaN" | "Infinity" | "-Infinity") {
            return Some(word.to_owned());
        }
        if word.len() > NUMBER_BYTES_MAX || serde_json::from_str::<IgnoredAny>(word).is_err() {
            return None;
        }
        match self {
            Self::Record => Some(word.to_owned()),
            Self::AvroSchema if word.contains(['.', 'e', 'E']) => {
                word.parse::<f64>().ok().map(java::float_text)
            }
            _ => java::decimal_text(word),
        }
    }
}

/// The numbers of a text in their order, with `None` for an invalid one.
struct Numbers(VecDeque<Option<String>>);

impl Numbers {
    /// Returns the text with 0 for each number and blanks for comments. Nothing moves, so that
    /// errors name the right line and column.
    fn extract(&mut self, text: &str, dialect: Dialect, budget: &mut Budget) -> Result<Vec<u8>> {
        let mut bytes = text.as_bytes().to_vec();
        let (mut at, mut depth) = (0, 0);
        while let Some(&byte) = bytes.get(at) {
            let mut length = 1;
            match byte {
                b'"' => length = string_length(&bytes[at..]),
                b'[' | b'{' => {
                    depth = deeper(depth)?;
                    budget.spend(ENTRY_STEPS)?;
                }
                b',' => budget.spend(ENTRY_STEPS / 4)?,
                b']' | b'}' if depth <= 1 => break,
                b']' | b'}' => depth -= 1,
                b'/' if dialect == Dialect::AvroSchema => {
                    let Some(comment) = comment_length(&text[at..]) else { break };
                    length = comment;
                    let comment = bytes[at..at + length].iter_mut();
                    comment.filter(|byte| **byte != b'\n').for_each(|byte| *byte = b' ');
                }
                b'-' | b'0'..=b'9' | b'N' | b'I' => {
                    let in_word = |it: &&u8| it.is_ascii_alphanumeric() || b"+-.".contains(it);
                    length = bytes[at..].iter().take_while(in_word).count();
                    budget.spend(ENTRY_STEPS / 4)?;
                    self.0.push_back(dialect.number(&text[at..at + length]));
                    bytes[at..at + length].fill(b' ');
                    bytes[at] = b'0';
                }
                _ => {}
            }
            at += length;
        }
        Ok(bytes)
    }
}

pub fn invalid_json(error: impl fmt::Display) -> SchemaError {
    SchemaError::new(format!("invalid JSON: {error}"))
}

/// The length, with both quotes, of the string that begins `bytes`.
pub fn string_length(bytes: &[u8]) -> usize {
    let mut length = 1;
    while let Some(&next) = bytes.get(length) {
        length += if next == b'\\' { 2 } else { 1 };
        if next == b'"' {
            break;
        }
    }
    length
}

fn comment_length(text: &str) -> Option<usize> {
    if text.starts_with("//") {
        return text.find(['\n', '\r']);
    }
    Some(text.strip_prefix("/*")?.find("*/")? + "/**/".len())
}

impl<'de> DeserializeSeed<'de> for &mut Numbers {
    type Value = Json;

    fn deserialize<D: de::Deserializer<'de>>(self, parser: D) -> Result<Json, D::Error> {
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut Numbers {
    type Value = Json;

    fn expecting(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Json, E> {
        Ok(Json::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Json, E> {
        Ok(Json::Bool(value))
    }

    fn visit_u64<E: de::Error>(self, _: u64) -> Result<Json, E> {
        self.0.pop_front().flatten().map(Json::Number).ok_or_else(|| E::custom("invalid value"))
    }

    fn visit_str<E>(self, text: &str) -> Result<Json, E> {
        Ok(text.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Json, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = array.next_element_seed(&mut *self)? {
            items.push(item);
        }
        Ok(Json::Array(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Json, A::Error> {
        let mut members = Box::<Members>::default();
        while let Some(key) = object.next_key()? {
            // As in Jackson, a repeated key has its first place and its last value.
            members.insert(key, object.next_value_seed(&mut *self)?);
        }
        Ok(Json::Object(members))
    }
}
