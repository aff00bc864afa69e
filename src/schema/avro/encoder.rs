//! Turns a record from Avro's JSON encoding into the binary one.

use indexmap::IndexMap;

use super::Schema;
use super::plain::{self, LogicalType};
use super::types::{Fields, Kind, Type, TypeId};
use crate::decimal::integer;
use crate::document::{Json, Members};
use crate::limits::excerpt;
use crate::record::{Notation, double, float};
use crate::{Result, SchemaError};

/// Each `{}` in an array may stand for large defaults.
const DEFAULTED_BYTES_MAX: usize = 4 << 20;

impl Schema {
    pub fn encode(&self, json: &str, notation: Notation) -> Result<Vec<u8>> {
        let value = Json::record(json)?;
        let mut out = Vec::new();
        match (&self.types[self.root].kind, &value) {
            // Confluent's serializers write a record of plain bytes without its length.
            (Kind::Bytes, Json::String(text)) => {
                out = latin1(text).ok_or_else(|| unfit(&value, "bytes"))?
            }
            _ => self.write(self.root, &value, notation, &mut out)?,
        }
        Ok(out)
    }

    fn write(&self, id: TypeId, value: &Json, notation: Notation, out: &mut Vec<u8>) -> Result<()> {
        match (&self.types[id].kind, value) {
            (Kind::Array(item), Json::Array(items)) => {
                write_long(out, items.len() as i64);
                for value in items {
                    self.write(*item, value, notation, out)?;
                }
                out.extend((!items.is_empty()).then_some(0));
            }
            (Kind::Map(item), Json::Object(members)) => {
                write_long(out, members.len() as i64);
                for (key, value) in members.iter() {
                    write_bytes(out, key.as_bytes());
                    self.write(*item, value, notation, out)
                        .map_err(|error| error.within("key", key))?;
                }
                out.extend((!members.is_empty()).then_some(0));
            }
            (Kind::Record { fields, .. }, Json::Object(members)) => {
                for (name, field, value) in field_values(fields, members, notation)? {
                    let written = match value {
                        FieldValue::Given(value) => self.write(field, value, notation, out),
                        FieldValue::Default(value) => self.write_default(field, value, out),
                    };
                    written.map_err(|error| error.within("field", name))?;
                }
            }
            (Kind::Union(branches), _) => {
                let (index, value) = branch(branches, value, notation)?;
                write_long(out, index as i64);
                self.write(branches[index], value, notation, out)?;
            }
            _ => write_leaf(&self.types[id], value, notation, out)?,
        }
        Ok(())
    }

    /// A default names no branch of its union, and has the values of logical types as they are stored.
    fn write_default(&self, id: TypeId, value: &Json, out: &mut Vec<u8>) -> Result<()> {
        if out.len() > DEFAULTED_BYTES_MAX {
            return Err(SchemaError::new(
                "it is missing, and the record is too large for defaults".to_owned(),
            ));
        }
        let other = match &self.types[id].kind {
            Kind::Union(branches) if !matches!(value, Json::Null) => {
                branches.iter().enumerate().find(|(_, (name, _))| *name != "null")
            }
            _ => None,
        };
        other.inspect(|(index, _)| write_long(out, *index as i64));
        self.write(other.map_or(id, |(_, (_, branch))| *branch), value, Notation::Java, out)
    }
}

enum FieldValue<'a> {
    Given(&'a Json),
    Default(&'a Json),
}

/// Only the plain notation fills a gap with a default. Java's notation ignores unknown members after the last field.
fn field_values<'a>(
    fields: &'a Fields,
    members: &'a Members,
    notation: Notation,
) -> Result<Vec<(&'a str, TypeId, FieldValue<'a>)>> {
    let mut values = Vec::new();
    let mut is_used = vec![false; members.len()];
    for (name, field) in fields {
        let by_alias = || field.annotations.aliases.iter().find_map(|it| members.get_index_of(it));
        let index = members.get_index_of(name).or_else(by_alias).filter(|index| !is_used[*index]);
        let value = match (index, &field.default) {
            (Some(index), _) => {
                is_used[index] = true;
                FieldValue::Given(&members[index])
            }
            (None, Some(default)) if notation == Notation::Plain => FieldValue::Default(default),
            _ => return Err(SchemaError::new(format!("the field {name} is missing"))),
        };
        values.push((name.as_str(), field.type_id, value));
    }
    let heeded = if notation == Notation::Java { fields.len() } else { members.len() };
    match members.keys().zip(is_used).take(heeded).find(|(_, is_used)| !is_used) {
        Some((key, _)) => {
            Err(SchemaError::new(format!("the schema has no field {}", excerpt(key))))
        }
        None => Ok(values),
    }
}

/// The index of the branch that a value names, and the value inside.
fn branch<'a>(
    branches: &IndexMap<String, TypeId>,
    value: &'a Json,
    notation: Notation,
) -> Result<(usize, &'a Json)> {
    // The plain notation may name its branch too, unless the name could be a key or a field.
    let is_named =
        |name: &String| name.contains('.') || name == "array" || Kind::primitive(name).is_some();
    let is_wrapped = value
        .members()
        .and_then(|it| it.first())
        .is_some_and(|(name, _)| name != "null" && is_named(name) && branches.contains_key(name));
    let implied =
        plain::sole_branch(branches).filter(|_| notation == Notation::Plain && !is_wrapped);
    let found = match value {
        Json::Null => branches.get_index_of("null").zip(Some(value)),
        _ if implied.is_some() => implied.zip(Some(value)),
        Json::Object(members) if notation == Notation::Java || members.len() == 1 => {
            members.first().and_then(|(name, inner)| branches.get_index_of(name).zip(Some(inner)))
        }
        _ => None,
    };
    found.ok_or_else(|| {
        let form = |name: &String| {
            if name == "null" { name.clone() } else { format!("{{{name:?}: …}}") }
        };
        let forms = excerpt(&branches.keys().map(form).collect::<Vec<_>>().join(" or "));
        SchemaError::new(format!("{} names no branch of the union; write {forms}", value.excerpt()))
    })
}

fn write_leaf(this: &Type, value: &Json, notation: Notation, out: &mut Vec<u8>) -> Result<()> {
    let logical = LogicalType::of(this).filter(|_| notation == Notation::Plain);
    let written = match &logical {
        Some(logical) => {
            logical.avro_value(&this.kind, value).and_then(|it| write_scalar(&this.kind, &it, out))
        }
        None => write_scalar(&this.kind, value, out),
    };
    written.ok_or_else(|| {
        let expected = logical.map_or_else(|| this.description(), |it| it.description());
        unfit(value, &expected)
    })
}

fn write_scalar(kind: &Kind, value: &Json, out: &mut Vec<u8>) -> Option<()> {
    match (kind, value) {
        (Kind::Null, Json::Null) => {}
        (Kind::Boolean, Json::Bool(value)) => out.push(u8::from(*value)),
        (Kind::Int, Json::Number(text)) => write_long(out, integer::<i32>(text)?.into()),
        (Kind::Long, Json::Number(text)) => write_long(out, integer(text)?),
        (Kind::Float, _) => out.extend(float(value)?.to_le_bytes()),
        (Kind::Double, _) => out.extend(double(value)?.to_le_bytes()),
        (Kind::String, Json::String(text)) => write_bytes(out, text.as_bytes()),
        (Kind::Bytes, Json::String(text)) => write_bytes(out, &latin1(text)?),
        (Kind::Fixed(size), Json::String(text)) if text.chars().count() == *size => {
            out.extend(latin1(text)?);
        }
        (Kind::Enum { symbols, .. }, Json::String(symbol)) => {
            write_long(out, symbols.get_index_of(symbol)? as i64);
        }
        _ => return None,
    }
    Some(())
}

/// Java would write a question mark for a character that is no byte.
fn latin1(text: &str) -> Option<Vec<u8>> {
    text.chars().map(|character| character.try_into().ok()).collect()
}

fn unfit(value: &Json, expected: &str) -> SchemaError {
    SchemaError::new(format!("{} is no {expected}", value.excerpt()))
}

fn write_long(out: &mut Vec<u8>, value: i64) {
    prost::encoding::encode_varint(((value << 1) ^ (value >> 63)) as u64, out);
}

fn write_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    write_long(out, bytes.len() as i64);
    out.extend(bytes);
}
