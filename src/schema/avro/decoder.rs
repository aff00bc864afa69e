//! Turns a record from Avro's binary encoding into the JSON one. A value may take no byte of the
//! record, but it always prints some, so the limit of the output bounds the work.

use super::Schema;
use super::plain::{self, LogicalType, Notation};
use super::types::{Kind, Type, TypeId};
use crate::document::{close, write_key};
use crate::limits::{check_output, deeper};
use crate::{Result, SchemaError, java};

/// A search decodes many records, so a small one may print only this much, and 256 bytes per byte.
const PLAIN_FREE_BYTES: usize = 256 << 10;

impl Schema {
    /// Like Java, Avro's notation ignores bytes behind the record.
    pub fn decode(&self, payload: &[u8], notation: Notation) -> Result<String> {
        let bytes_max = match notation {
            Notation::Avro => usize::MAX,
            Notation::Plain => PLAIN_FREE_BYTES + 256 * payload.len(),
        };
        let out = String::with_capacity(256);
        let mut decoder = Decoder { types: &self.types, rest: payload, out, notation, bytes_max };
        match self.types[self.root].kind {
            // Confluent's serializers write a record of plain bytes without its length.
            Kind::Bytes => {
                decoder.write_bytes(payload);
                decoder.rest = &[];
            }
            _ => decoder.value(self.root, 0)?,
        }
        if notation == Notation::Plain && !decoder.rest.is_empty() {
            return Err(SchemaError("the record goes on behind its last field".to_owned()));
        }
        Ok(decoder.out)
    }
}

struct Decoder<'a> {
    types: &'a [Type],
    rest: &'a [u8],
    out: String,
    notation: Notation,
    bytes_max: usize,
}

impl<'a> Decoder<'a> {
    fn value(&mut self, id: TypeId, depth: usize) -> Result<()> {
        let this = &self.types[id];
        match &this.kind {
            Kind::Array(item) | Kind::Map(item) => self.blocks(this, *item, deeper(depth)?)?,
            Kind::Record { fields, .. } => {
                let depth = deeper(depth)?;
                self.out.push('{');
                for (name, field) in fields {
                    write_key(&mut self.out, name);
                    self.value(field.type_id, depth).map_err(|it| it.within("field", name))?;
                    self.out.push(',');
                }
                close(&mut self.out, '}');
            }
            Kind::Union(branches) => match self.size().and_then(|it| branches.get_index(it)) {
                Some((name, _)) if name == "null" => self.out.push_str("null"),
                Some((_, branch))
                    if self.notation == Notation::Plain
                        && plain::sole_branch(branches).is_some() =>
                {
                    self.value(*branch, deeper(depth)?)?;
                }
                Some((name, branch)) => {
                    self.out.push('{');
                    write_key(&mut self.out, name);
                    self.value(*branch, deeper(depth)?)?;
                    self.out.push('}');
                }
                None => return Err(damage(this)),
            },
            _ => self.leaf(this).ok_or_else(|| damage(this))?,
        }
        self.check_size()
    }

    fn check_size(&self) -> Result<()> {
        if self.out.len() > self.bytes_max {
            return Err(SchemaError("too long to print for a record of its size".to_owned()));
        }
        check_output(self.out.len())
    }

    fn leaf(&mut self, this: &Type) -> Option<()> {
        let start = self.rest;
        if self.notation == Notation::Plain && self.logical_value(this).is_some() {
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
                let text = plain::decimal_text(self.bytes(size)?, scale)?;
                self.out.push_str(&text);
            }
        }
        Some(())
    }

    fn blocks(&mut self, this: &Type, item: TypeId, depth: usize) -> Result<()> {
        let is_map = matches!(this.kind, Kind::Map(_));
        self.out.push(if is_map { '{' } else { '[' });
        while let count @ 1.. = self.block_count().ok_or_else(|| damage(this))? {
            check_output(count)?;
            for _ in 0..count {
                if is_map {
                    self.scalar(&Kind::String).ok_or_else(|| damage(this))?;
                    self.out.push(':');
                }
                self.value(item, depth)?;
                self.out.push(',');
            }
        }
        close(&mut self.out, if is_map { '}' } else { ']' });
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
        let word = match kind {
            Kind::Boolean => (self.bytes(1)? == [1]).to_string(),
            Kind::Int => i32::try_from(self.long()?).ok()?.to_string(),
            Kind::Long => self.long()?.to_string(),
            // Java prints a float with the digits of a double.
            Kind::Float => {
                java::float_text(f64::from(f32::from_le_bytes(self.bytes(4)?.try_into().ok()?)))
            }
            Kind::Double => java::float_text(f64::from_le_bytes(self.bytes(8)?.try_into().ok()?)),
            Kind::Fixed(size) => return self.bytes(*size).map(|bytes| self.write_bytes(bytes)),
            Kind::Bytes => return self.sized_bytes().map(|bytes| self.write_bytes(bytes)),
            Kind::String => {
                let text = self.sized_bytes().map(String::from_utf8_lossy);
                return text.map(|text| java::write_string(&mut self.out, &text));
            }
            Kind::Enum { symbols, .. } => {
                let symbol = symbols.get_index(self.size()?);
                return symbol.map(|symbol| java::write_string(&mut self.out, symbol));
            }
            _ => "null".to_owned(),
        };
        java::write_number(&mut self.out, &word);
        Some(())
    }

    fn write_bytes(&mut self, bytes: &[u8]) {
        let text: String = bytes.iter().copied().map(char::from).collect();
        java::write_string(&mut self.out, &text);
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
    SchemaError(format!("the record ends early or has no valid {}", expected.description()))
}
