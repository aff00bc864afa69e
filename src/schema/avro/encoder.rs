//! Turns a record from Avro's JSON encoding into the binary one.

use std::str::FromStr;

use indexmap::IndexMap;

use super::Schema;
use super::plain::{self, LogicalType, Notation};
use super::types::{Fields, Kind, Type, TypeId};
use crate::document::{Dialect, Json, Members};
use crate::limits::{Budget, excerpt};
use crate::{Result, SchemaError, java};

impl Schema {
    pub fn encode(&self, json: &str, notation: Notation) -> Result<Vec<u8>> {
        let value = Json::parse(json, Dialect::Record, &mut Budget::default())?;
        let mut out = Vec::new();
        match (&self.types[self.root].kind, &value) {
            // Confluent's serializers write a record of plain bytes without its length.
            (Kind::Bytes, Json::String(text)) => out.extend(java::latin1(text)),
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
                for (name, field, value) in field_values(fields, members)? {
                    self.write(field, value, notation, out)
                        .map_err(|error| error.within("field", name))?;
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
}

/// As in Java, no default fills a gap, and unknown members are ignored after the last field only.
fn field_values<'a>(
    fields: &'a Fields,
    members: &'a Members,
) -> Result<Vec<(&'a str, TypeId, &'a Json)>> {
    let mut values = Vec::new();
    let mut is_used = vec![false; members.len()];
    for (name, field) in fields {
        let by_alias = || field.annotations.aliases.iter().find_map(|it| members.get_index_of(it));
        let index = members.get_index_of(name).or_else(by_alias).filter(|index| !is_used[*index]);
        let index = index.ok_or_else(|| SchemaError(format!("the field {name} is missing")))?;
        is_used[index] = true;
        values.push((name.as_str(), field.type_id, &members[index]));
    }
    match members.keys().zip(is_used).take(fields.len()).find(|(_, is_used)| !is_used) {
        Some((key, _)) => Err(SchemaError(format!("the schema has no field {}", excerpt(key)))),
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
        Json::Object(members) => {
            members.first().and_then(|(name, inner)| branches.get_index_of(name).zip(Some(inner)))
        }
        _ => None,
    };
    found.ok_or_else(|| {
        let form = |name: &String| {
            if name == "null" { name.clone() } else { format!("{{{name:?}: …}}") }
        };
        let forms = excerpt(&branches.keys().map(form).collect::<Vec<_>>().join(" or "));
        SchemaError(format!("{} names no branch of the union; write {forms}", value.excerpt()))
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
        SchemaError(format!("{} is no {expected}", value.excerpt()))
    })
}

fn write_scalar(kind: &Kind, value: &Json, out: &mut Vec<u8>) -> Option<()> {
    match (kind, value) {
        (Kind::Null, Json::Null) => {}
        (Kind::Boolean, Json::Bool(value)) => out.push(u8::from(*value)),
        (Kind::Int, _) => write_long(out, i32::try_from(integer(value)?).ok()?.into()),
        (Kind::Long, _) => write_long(out, integer(value)?),
        (Kind::Float, _) => out.extend(float::<f32>(value)?.to_le_bytes()),
        (Kind::Double, _) => out.extend(float::<f64>(value)?.to_le_bytes()),
        (Kind::String, Json::String(text)) => write_bytes(out, text.as_bytes()),
        (Kind::Bytes, Json::String(text)) => write_bytes(out, &Vec::from_iter(java::latin1(text))),
        (Kind::Fixed(size), Json::String(text)) if text.chars().count() == *size => {
            out.extend(java::latin1(text));
        }
        (Kind::Enum { symbols, .. }, Json::String(symbol)) => {
            write_long(out, symbols.get_index_of(symbol)? as i64);
        }
        _ => return None,
    }
    Some(())
}

/// Takes `1.0` too.
fn integer(value: &Json) -> Option<i64> {
    let is_whole = |number: &f64| number.fract() == 0.0 && number.abs() < i64::MAX as f64;
    value.number().or_else(|| value.number().filter(is_whole).map(|number| number as i64))
}

/// Takes the strings that the decoder prints too.
fn float<F: FromStr>(value: &Json) -> Option<F> {
    match value.string() {
        Some(word @ ("NaN" | "Infinity" | "-Infinity")) => word.parse().ok(),
        _ => value.number(),
    }
}

fn write_long(out: &mut Vec<u8>, value: i64) {
    prost::encoding::encode_varint(((value << 1) ^ (value >> 63)) as u64, out);
}

fn write_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    write_long(out, bytes.len() as i64);
    out.extend(bytes);
}
