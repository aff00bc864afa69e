//! Turns a record from Avro's binary encoding into the JSON one. A value may take no byte of the
//! record, but it always prints some, so the limit of the output bounds the work.

use super::Schema;
use super::plain::{self, LogicalType};
use super::types::{Kind, Type, TypeId};
use crate::limits::deeper;
use crate::record::{Line, Notation};
use crate::{Result, SchemaError, java};

impl Schema {
    /// Java's notation ignores bytes behind the record.
    pub fn decode(&self, payload: &[u8], notation: Notation, out: Line) -> Result<String> {
        let mut decoder = Decoder { types: &self.types, rest: payload, out, notation, loss: None };
        match self.types[self.root].kind {
            // Confluent's serializers write a record of plain bytes without its length.
            Kind::Bytes => {
                decoder.write_bytes(payload);
                decoder.rest = &[];
            }
            _ => decoder.value(self.root, 0)?,
        }
        if notation != Notation::Java && !decoder.rest.is_empty() {
            return Err(SchemaError::new("the record goes on behind its last field".to_owned()));
        }
        decoder.out.finish()
    }
}

struct Decoder<'a> {
    types: &'a [Type],
    rest: &'a [u8],
    out: Line,
    notation: Notation,
    /// What the JSON has failed to keep.
    loss: Option<&'static str>,
}

impl<'a> Decoder<'a> {
    fn value(&mut self, id: TypeId, depth: usize) -> Result<()> {
        let this = &self.types[id];
        match &this.kind {
            Kind::Array(item) | Kind::Map(item) => self.blocks(this, *item, deeper(depth)?)?,
            Kind::Record { fields, .. } => {
                let depth = deeper(depth)?;
                self.out.put("{");
                for (name, field) in fields {
                    self.out.separate();
                    self.key(name);
                    self.value(field.type_id, depth).map_err(|it| it.within("field", name))?;
                }
                self.out.put("}");
            }
            Kind::Union(branches) => match self.size().and_then(|it| branches.get_index(it)) {
                Some((name, _)) if name == "null" => self.out.put("null"),
                Some((_, branch))
                    if self.notation != Notation::Java
                        && plain::sole_branch(branches).is_some() =>
                {
                    self.value(*branch, deeper(depth)?)?;
                }
                Some((name, branch)) => {
                    self.out.put("{");
                    self.key(name);
                    self.value(*branch, deeper(depth)?)?;
                    self.out.put("}");
                }
                None => return Err(damage(this)),
            },
            _ => self.leaf(this).ok_or_else(|| damage(this))?,
        }
        self.loss.take().map_or(Ok(()), |what| self.notation.allow_loss(what))?;
        self.out.check()
    }

    fn key(&mut self, name: &str) {
        java::write_string(&mut self.out, name);
        self.out.put(":");
    }

    fn leaf(&mut self, this: &Type) -> Option<()> {
        let start = self.rest;
        if self.notation != Notation::Java && self.logical_value(this).is_some() {
            return Some(());
        }
        self.rest = start;
        self.scalar(&this.kind)
    }

    fn logical_value(&mut self, this: &Type) -> Option<()> {
        match LogicalType::of(this)? {
            LogicalType::Time(time) => {
                let text = time.text(self.long()?)?;
                java::write_string(&mut self.out, &text);
            }
            LogicalType::Decimal { scale } => {
                let size = if let Kind::Fixed(size) = this.kind { size } else { self.size()? };
                let Some(text) = plain::decimal_text(self.bytes(size)?, scale) else {
                    self.loss = Some("a decimal that is empty or too long");
                    return None;
                };
                self.out.put(&text);
            }
        }
        Some(())
    }

    fn blocks(&mut self, this: &Type, item: TypeId, depth: usize) -> Result<()> {
        let is_map = matches!(this.kind, Kind::Map(_));
        self.out.put(if is_map { "{" } else { "[" });
        while let count @ 1.. = self.block_count().ok_or_else(|| damage(this))? {
            for _ in 0..count {
                self.out.separate();
                if is_map {
                    self.scalar(&Kind::String).ok_or_else(|| damage(this))?;
                    self.out.put(":");
                }
                self.value(item, depth)?;
            }
        }
        self.out.put(if is_map { "}" } else { "]" });
        Ok(())
    }

    fn block_count(&mut self) -> Option<usize> {
        let count = self.long()?;
        if count < 0 {
            // The block's size in bytes follows, for readers that skip it.
            self.long()?;
        }
        count.unsigned_abs().try_into().ok()
    }

    fn scalar(&mut self, kind: &Kind) -> Option<()> {
        match kind {
            Kind::Boolean => {
                let byte = self.bytes(1)?[0];
                if byte > 1 {
                    self.loss = Some("a boolean that is neither 0 nor 1");
                }
                self.out.print(byte == 1);
            }
            Kind::Int => i32::try_from(self.long()?).map(|it| self.out.print(it)).ok()?,
            Kind::Long => self.long().map(|it| self.out.print(it))?,
            Kind::Float => {
                let bits = u32::from_le_bytes(self.bytes(4)?.try_into().ok()?);
                let digits = match self.notation {
                    // Java prints a float with the digits of a double.
                    Notation::Java => java::float_text(f64::from(f32::from_bits(bits))),
                    Notation::Plain | Notation::Exact => java::float_text(f32::from_bits(bits)),
                };
                self.out.float(&digits, bits.into(), self.notation);
            }
            Kind::Double => {
                let bits = u64::from_le_bytes(self.bytes(8)?.try_into().ok()?);
                self.out.float(&java::float_text(f64::from_bits(bits)), bits, self.notation);
            }
            Kind::Fixed(size) => self.bytes(*size).map(|bytes| self.write_bytes(bytes))?,
            Kind::Bytes => self.sized_bytes().map(|bytes| self.write_bytes(bytes))?,
            Kind::String => self.sized_bytes().map(|bytes| self.write_text(bytes))?,
            Kind::Enum { symbols, .. } => {
                let symbol = symbols.get_index(self.size()?)?;
                java::write_string(&mut self.out, symbol);
            }
            _ => self.out.put("null"),
        }
        Some(())
    }

    fn write_text(&mut self, bytes: &[u8]) {
        self.out.put("\"");
        for chunk in bytes.utf8_chunks() {
            java::write_escaped(&mut self.out, chunk.valid());
            if !chunk.invalid().is_empty() {
                self.loss = Some("text that is not UTF-8");
                self.out.print(char::REPLACEMENT_CHARACTER);
            }
        }
        self.out.put("\"");
    }

    fn write_bytes(&mut self, bytes: &[u8]) {
        self.out.put("\"");
        for piece in bytes.chunks(1024) {
            let text: String = piece.iter().copied().map(char::from).collect();
            java::write_escaped(&mut self.out, &text);
        }
        self.out.put("\"");
    }

    fn long(&mut self) -> Option<i64> {
        let zigzag = prost::encoding::decode_varint(&mut self.rest).ok()?;
        Some((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64))
    }

    fn size(&mut self) -> Option<usize> {
        self.long()?.try_into().ok()
    }

    fn bytes(&mut self, count: usize) -> Option<&'a [u8]> {
        self.rest.split_off(..count)
    }

    fn sized_bytes(&mut self) -> Option<&'a [u8]> {
        self.size().and_then(|count| self.bytes(count))
    }
}

fn damage(expected: &Type) -> SchemaError {
    SchemaError::new(format!("the record ends early or has no valid {}", expected.description()))
}
