//! Generates random valid bodies of any message for tests, and records where their length fields
//! are.

use bytes::BufMut;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::schema::{Field, FieldType, MessageSchema, Schema};
use ottla_base::common::varint;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LengthKind {
    ArrayLength,
    /// The length of a string, bytes or records field.
    ByteLength,
    TagCount,
}

/// A valid message body without trailing bytes.
#[derive(Default)]
pub(super) struct SampleBody {
    pub bytes: Vec<u8>,
    /// The kind and byte position of each length field.
    pub length_fields: Vec<(LengthKind, usize)>,
}

/// Generates a body whose arrays have 1 to `elements_max` elements. No value equals its field's
/// default, so re-encoding has to write every tagged field.
pub(super) fn generate_sample(
    message: &MessageSchema,
    version: i16,
    seed: u64,
    elements_max: usize,
) -> SampleBody {
    let mut generator = SampleGenerator {
        version,
        flexible: message.flexible.contains(version),
        elements_max,
        random: StdRng::seed_from_u64(seed),
        sample: SampleBody { bytes: Vec::new(), length_fields: Vec::new() },
    };
    generator.write_struct(message.schema);
    generator.sample
}

struct SampleGenerator {
    version: i16,
    flexible: bool,
    elements_max: usize,
    random: StdRng,
    sample: SampleBody,
}

impl SampleGenerator {
    fn write_struct(&mut self, schema: &Schema) {
        let version = self.version;
        for field in schema.fields.iter().filter(|field| field.is_untagged_in(version)) {
            self.write_field(field);
        }
        if self.flexible {
            self.write_tagged_fields(schema);
        }
    }

    fn write_tagged_fields(&mut self, schema: &Schema) {
        let version = self.version;
        let mut tagged: Vec<_> = schema
            .fields
            .iter()
            .filter(|field| field.tag.is_some() && field.versions.contains(version))
            .filter(|_| self.random.random_bool(0.7))
            .collect();
        tagged.sort_by_key(|field| field.tag);
        self.mark_length_field(LengthKind::TagCount);
        varint::write_u64(&mut self.sample.bytes, tagged.len() as u64);
        for field in tagged {
            let outer = std::mem::take(&mut self.sample);
            self.write_field(field);
            let value = std::mem::replace(&mut self.sample, outer);
            varint::write_u32(&mut self.sample.bytes, field.tag.unwrap());
            varint::write_u64(&mut self.sample.bytes, value.bytes.len() as u64);
            let start = self.sample.bytes.len();
            self.sample.bytes.extend(value.bytes);
            self.sample.length_fields.extend(
                value.length_fields.iter().map(|(kind, position)| (*kind, position + start)),
            );
        }
    }

    fn write_field(&mut self, field: &Field) {
        let is_null = field.tag.is_none()
            && field.nullable.contains(self.version)
            && self.random.random_bool(0.2);
        match field.kind {
            FieldType::Struct(schema) => {
                if field.nullable.contains(self.version) {
                    self.sample.bytes.put_i8(if is_null { -1 } else { 1 });
                }
                if !is_null {
                    self.write_struct(schema);
                }
            }
            FieldType::Array(element) => {
                let count = self.random.random_range(1..=self.elements_max);
                self.mark_length_field(LengthKind::ArrayLength);
                self.write_length((!is_null).then_some(count));
                for _ in 0..if is_null { 0 } else { count } {
                    match element {
                        FieldType::Struct(schema) => self.write_struct(schema),
                        kind => self.write_scalar(kind, false),
                    }
                }
            }
            kind => self.write_scalar(&kind, is_null),
        }
    }

    fn write_scalar(&mut self, kind: &FieldType, is_null: bool) {
        let number = self.random.random_range(1..100_u8);
        let out = &mut self.sample.bytes;
        match kind {
            FieldType::Bool => out.put_u8(1),
            FieldType::Int8 => out.put_u8(number),
            FieldType::Int16 | FieldType::Uint16 => out.put_u16(number.into()),
            FieldType::Int32 => out.put_u32(number.into()),
            FieldType::Int64 => out.put_u64(number.into()),
            FieldType::Float64 => out.put_f64(number.into()),
            FieldType::Uuid => out.put_u128(u128::from(number) << 100 | 7),
            FieldType::String | FieldType::Bytes | FieldType::Records => {
                let length = usize::from(number % 20 + 1);
                self.mark_length_field(LengthKind::ByteLength);
                if !matches!(kind, FieldType::String) || self.flexible {
                    self.write_length((!is_null).then_some(length));
                } else {
                    self.sample.bytes.put_i16(if is_null { -1 } else { length as i16 });
                }
                self.sample.bytes.put_bytes(b'a' + number % 26, if is_null { 0 } else { length });
            }
            FieldType::Struct(_) | FieldType::Array(_) => {
                unreachable!("no array of arrays in Kafka")
            }
        }
    }

    fn write_length(&mut self, length: Option<usize>) {
        if self.flexible {
            varint::write_u64(&mut self.sample.bytes, length.map_or(0, |length| length as u64 + 1));
        } else {
            self.sample.bytes.put_i32(length.map_or(-1, |length| length as i32));
        }
    }

    fn mark_length_field(&mut self, kind: LengthKind) {
        self.sample.length_fields.push((kind, self.sample.bytes.len()));
    }
}
