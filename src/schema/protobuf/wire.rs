//! One level of Protobuf's encoding at a time.
//!
//! prost's types for descriptors drop Confluent's options, and decoding a whole message at once
//! can take a hundred times its size before anything is counted.

use prost::DecodeError;
use prost::bytes::Buf;
use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, key_len,
    skip_field,
};

use super::limits::Budget;
use super::{Result, invalid};

#[derive(Clone, Copy)]
pub enum Item<'a> {
    Number(WireType, u64),
    Bytes(&'a [u8]),
    Group(&'a [u8]),
}

/// The fields of a message with their numbers. Of a singular field, the last counts.
pub struct Input<'a> {
    pub items: Vec<(u32, Item<'a>)>,
    values: &'a Budget,
}

impl<'a> Input<'a> {
    pub fn new(mut bytes: &'a [u8], values: &'a Budget) -> Result<Self> {
        let mut items = Vec::new();
        while !bytes.is_empty() {
            values.spend(1)?;
            items.push(next_item(&mut bytes).map_err(invalid)?);
        }
        Ok(Self { items, values })
    }

    pub fn integers(&self, number: u32) -> impl DoubleEndedIterator<Item = i32> {
        self.items.iter().filter_map(move |item| match item.1 {
            Item::Number(WireType::Varint, value) if item.0 == number => Some(value as i32),
            _ => None,
        })
    }

    pub fn integer(&self, number: u32) -> Option<i32> {
        self.integers(number).next_back()
    }

    pub fn flag(&self, number: u32) -> bool {
        self.integer(number).is_some_and(|value| value != 0)
    }

    fn slices(&self, number: u32) -> impl DoubleEndedIterator<Item = &'a [u8]> {
        self.items.iter().filter_map(move |item| match item.1 {
            Item::Bytes(bytes) if item.0 == number => Some(bytes),
            _ => None,
        })
    }

    pub fn strings(&self, number: u32) -> impl DoubleEndedIterator<Item = String> {
        self.slices(number).map(|bytes| String::from_utf8_lossy(bytes).into_owned())
    }

    pub fn string(&self, number: u32) -> Option<String> {
        self.strings(number).next_back()
    }

    pub fn messages<T>(
        &self,
        number: u32,
        mut read: impl FnMut(&Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        self.slices(number).map(|bytes| read(&Self::new(bytes, self.values)?)).collect()
    }

    /// A singular message may come in parts. A missing one is empty.
    pub fn message(&self, number: u32) -> Result<Self> {
        let parts = self.messages(number, |part| Ok(part.items.clone()))?;
        Ok(Self { items: parts.concat(), values: self.values })
    }
}

pub fn next_item<'a>(rest: &mut &'a [u8]) -> Result<(u32, Item<'a>), DecodeError> {
    let (number, wire_type) = decode_key(rest)?;
    let start = *rest;
    skip_field(wire_type, number, rest, DecodeContext::default())?;
    let mut bytes = &start[..start.len() - rest.len()];
    let item = match wire_type {
        WireType::LengthDelimited => decode_varint(&mut bytes).map(|_| Item::Bytes(bytes))?,
        WireType::StartGroup => Item::Group(&bytes[..bytes.len() - key_len(number)]),
        // Skipping it has shown that it is whole.
        _ => Item::Number(wire_type, next_bits(wire_type, &mut bytes).unwrap_or_default()),
    };
    Ok((number, item))
}

/// Reads a number that has no key.
pub fn next_bits(wire_type: WireType, rest: &mut &[u8]) -> Option<u64> {
    match wire_type {
        WireType::ThirtyTwoBit => rest.try_get_u32_le().ok().map(u64::from),
        WireType::SixtyFourBit => rest.try_get_u64_le().ok(),
        _ => decode_varint(rest).ok(),
    }
}

#[derive(Default)]
pub struct Output(pub Vec<u8>);

impl Output {
    pub fn integer(&mut self, number: u32, value: i32) {
        self.number(number, WireType::Varint, value as u64);
    }

    pub fn number(&mut self, number: u32, wire_type: WireType, bits: u64) {
        encode_key(number, wire_type, &mut self.0);
        self.bits(wire_type, bits);
    }

    /// Writes a number without a key.
    pub fn bits(&mut self, wire_type: WireType, bits: u64) {
        match wire_type {
            WireType::ThirtyTwoBit => self.0.extend((bits as u32).to_le_bytes()),
            WireType::SixtyFourBit => self.0.extend(bits.to_le_bytes()),
            _ => encode_varint(bits, &mut self.0),
        }
    }

    pub fn bytes(&mut self, number: u32, bytes: impl AsRef<[u8]>) {
        encode_key(number, WireType::LengthDelimited, &mut self.0);
        encode_varint(bytes.as_ref().len() as u64, &mut self.0);
        self.0.extend_from_slice(bytes.as_ref());
    }

    /// Makes a group, or a field with a length, of all that was written from `start` on.
    pub fn enclose(&mut self, start: usize, number: u32, wire_type: WireType) {
        let length = self.0.len() - start;
        encode_key(number, wire_type, &mut self.0);
        if wire_type == WireType::LengthDelimited {
            encode_varint(length as u64, &mut self.0);
        }
        self.0[start..].rotate_left(length);
        if wire_type == WireType::StartGroup {
            encode_key(number, WireType::EndGroup, &mut self.0);
        }
    }
}

impl AsRef<[u8]> for Output {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}
