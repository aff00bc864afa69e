//! Prints a schema as Java's `Schema.toString` does, or in Confluent's normal form.

use std::collections::HashSet;

use super::types::{Annotations, Field, Kind, Type, TypeId, namespace, simple_name};
use super::{Schema, defaults};
use crate::document::{Json, Members};
use crate::limits::{Budget, deeper};
use crate::{Fidelity, Result, java};
use ottla_base::common::CompactSort;

#[derive(Clone, Copy, PartialEq)]
pub enum Form {
    /// The outermost type of each import is only named. Its inner types are defined again.
    Stored,
    /// As `Stored`, with full names, sorted annotations and converted defaults.
    Normal(Fidelity),
    /// All types are defined.
    Resolved,
}

pub fn print(schema: &Schema, form: Form) -> Result<Json> {
    let imported = schema.import_roots.iter().map(|id| schema.types[*id].name.as_str());
    let mut printer = Printer {
        types: &schema.types,
        known: imported.filter(|_| form != Form::Resolved).collect(),
        form,
        budget: Budget::default(),
    };
    printer.any_type(schema.root, "", 0)
}

struct Printer<'a> {
    types: &'a [Type],
    known: HashSet<&'a str>,
    form: Form,
    budget: Budget,
}

impl Printer<'_> {
    fn is_normal(&self) -> bool {
        matches!(self.form, Form::Normal(_))
    }

    fn any_type(&mut self, id: TypeId, space: &str, depth: usize) -> Result<Json> {
        let this = &self.types[id];
        self.budget.spend_on(&this.name)?;
        if this.is_named() && !self.known.insert(&this.name) {
            return Ok(self.reference(&this.name, space));
        }
        let (key, content) = match &this.kind {
            Kind::Array(item) => ("items", self.any_type(*item, space, deeper(depth)?)?),
            Kind::Map(item) => ("values", self.any_type(*item, space, deeper(depth)?)?),
            Kind::Union(branches) => {
                let mut list = Vec::new();
                for branch in branches.values() {
                    list.push(self.any_type(*branch, space, deeper(depth)?)?);
                }
                return Ok(Json::Array(list));
            }
            Kind::Record { fields, .. } => {
                let (mut list, space) = (Vec::new(), namespace(&this.name));
                for (name, field) in fields {
                    let field_type = self.any_type(field.type_id, space, deeper(depth + 2)?)?;
                    list.push(self.field(name, field, field_type));
                }
                ("fields", Json::Array(list))
            }
            Kind::Enum { symbols, .. } => {
                ("symbols", Json::Array(symbols.iter().cloned().map(Json::String).collect()))
            }
            Kind::Fixed(size) => ("size", Json::Number(size.to_string())),
            _ if this.annotations.properties.is_empty() => return Ok(this.keyword().into()),
            _ => ("type", this.keyword().into()),
        };
        Ok(self.definition(this, space, key, content))
    }

    fn definition(&self, this: &Type, space: &str, key: &str, content: Json) -> Json {
        let (annotations, own_space) = (&this.annotations, namespace(&this.name));
        let mut out = Members::new();
        let is_error =
            matches!(this.kind, Kind::Record { is_error: true, .. }) && !self.is_normal();
        put(&mut out, "type", Some(if is_error { "error" } else { this.keyword() }));
        if this.is_named() && self.is_normal() {
            put(&mut out, "name", Some(this.name.as_str()));
            // Without this, a type that has no namespace moves into the one around it.
            let stays_outside =
                own_space.is_empty() && self.form == Form::Normal(Fidelity::Faithful);
            put(&mut out, "namespace", stays_outside.then_some(""));
            put(&mut out, "doc", annotations.doc.as_deref().filter(|doc| !doc.is_empty()));
        } else if this.is_named() {
            put(&mut out, "name", Some(simple_name(&this.name)));
            put(&mut out, "namespace", (own_space != space).then_some(own_space));
            put(&mut out, "doc", annotations.doc.as_deref());
        }
        put(&mut out, key, Some(content));
        if let Kind::Enum { default, .. } = &this.kind {
            put(&mut out, "default", default.as_deref());
        }
        // Java copies arrays and records while it parses, beginning with the logical type.
        if self.is_normal() || matches!(this.kind, Kind::Array(_) | Kind::Record { .. }) {
            for key in logical_keys(self.types, this).unwrap_or_default() {
                put(&mut out, key, annotations.properties.get(*key).cloned());
            }
        }
        out.extend(self.properties(annotations));
        put(&mut out, "aliases", self.aliases(annotations, |it| self.reference(it, own_space)));
        Json::Object(out.into())
    }

    fn field(&mut self, name: &str, field: &Field, field_type: Json) -> Json {
        let default = match (&field.default, self.form) {
            (Some(default), Form::Normal(fidelity)) => {
                let mut default = default.sorted();
                let is_converted = defaults::normalize(
                    self.types,
                    field.type_id,
                    &mut default,
                    fidelity,
                    &mut self.budget,
                );
                (is_converted || fidelity == Fidelity::Faithful).then_some(default)
            }
            (default, _) => default.clone(),
        };
        let mut out = Members::new();
        put(&mut out, "name", Some(name));
        put(&mut out, "type", Some(field_type));
        put(&mut out, "doc", field.annotations.doc.as_deref());
        put(&mut out, "default", default);
        put(&mut out, "order", field.order.as_deref());
        put(&mut out, "aliases", self.aliases(&field.annotations, |alias| alias.into()));
        out.extend(self.properties(&field.annotations));
        Json::Object(out.into())
    }

    fn reference(&self, name: &str, space: &str) -> Json {
        let simple = simple_name(name);
        let is_keyword = Kind::primitive(simple).is_some()
            || matches!(simple, "record" | "enum" | "fixed" | "array" | "map" | "union");
        let is_short = namespace(name).is_empty() || namespace(name) == space && !is_keyword;
        if is_short && !self.is_normal() { simple.into() } else { name.into() }
    }

    fn aliases(&self, annotations: &Annotations, spelling: impl Fn(&str) -> Json) -> Option<Json> {
        let mut aliases: Vec<_> = annotations.aliases.iter().map(String::as_str).collect();
        if self.is_normal() {
            aliases.compact_sort_by(|left, right| java::string_order(left, right));
        }
        (!aliases.is_empty()).then(|| Json::Array(aliases.into_iter().map(spelling).collect()))
    }

    fn properties(&self, annotations: &Annotations) -> Members {
        let mut properties = annotations.properties.clone();
        if self.is_normal() {
            properties.sort_unstable_by(|left, _, right, _| java::string_order(left, right));
            properties.values_mut().for_each(|value| *value = value.sorted());
        }
        properties
    }
}

fn put(out: &mut Members, key: &str, value: Option<impl Into<Json>>) {
    out.extend(value.map(|value| (key.to_owned(), value.into())));
}

/// The properties of a logical type that Java finds valid. The normal form has them first.
fn logical_keys(types: &[Type], this: &Type) -> Option<&'static [&'static str]> {
    let properties = &this.annotations.properties;
    let text = |key: &str| properties.get(key).and_then(Json::string);
    let rivals = ["avro.java.string", "java-class", "java-key-class", "java-element-class"];
    if rivals.into_iter().any(|key| text(key).is_some()) {
        return None;
    }
    let precision_max = match (text("logicalType")?, &this.kind) {
        ("decimal", Kind::Bytes) => i32::MAX,
        ("decimal", Kind::Fixed(size)) => (2_f64.log10() * (8.0 * *size as f64 - 1.0)) as i32,
        ("big-decimal", Kind::Bytes)
        | ("uuid", Kind::String | Kind::Fixed(16))
        | ("duration", Kind::Fixed(12))
        | ("date" | "time-millis", Kind::Int)
        | ("time-micros", Kind::Long) => return Some(&["logicalType"]),
        // Confluent adds these two.
        ("map", Kind::Array(item)) => {
            let Kind::Record { fields, .. } = &types[*item].kind else { return None };
            return fields.keys().eq(["key", "value"]).then_some(&["logicalType"]);
        }
        ("variant", Kind::Record { fields, .. }) if fields.len() == 2 => {
            let names =
                [fields.get("metadata")?, fields.get("value")?].map(|it| &types[it.type_id].name);
            return (names == ["bytes"; 2]).then_some(&["logicalType"]);
        }
        (name, Kind::Long) => {
            let unit = name.strip_prefix("local-").unwrap_or(name).strip_prefix("timestamp-")?;
            return matches!(unit, "millis" | "micros" | "nanos").then_some(&["logicalType"]);
        }
        _ => return None,
    };
    let precision = properties.get("precision")?.number()?;
    let scale = properties.get("scale").map_or(Some(0), Json::number)?;
    let keys: &[&str] = &["logicalType", "precision", "scale"];
    ((1..=precision_max).contains(&precision) && (0..=precision).contains(&scale))
        .then(|| if scale == 0 { &keys[..2] } else { keys })
}
