//! Reads the types of a schema and of its imports.

use std::collections::{BTreeMap, HashMap};

use indexmap::{IndexMap, IndexSet};

use super::defaults;
use super::types::{Annotations, Field, Fields, Kind, Type, TypeId, namespace, simple_name};
use crate::document::{Dialect, Json, Members};
use crate::limits::{Budget, ENTRY_STEPS, excerpt};
use crate::{Origin, Result, SchemaError, java};

const NAME_BYTES_MAX: usize = 2000;
/// The keys that are no properties, even on a type that has no use for them.
const TYPE_KEYS: &[&str] = &[
    "type",
    "name",
    "namespace",
    "doc",
    "aliases",
    "fields",
    "items",
    "values",
    "size",
    "symbols",
];
const FIELD_KEYS: &[&str] = &["type", "name", "doc", "aliases", "default", "order"];

#[derive(Default)]
pub struct Parser {
    pub types: Vec<Type>,
    defined: HashMap<String, TypeId>,
    /// The places kept for names that are used before their definition ends.
    awaited: BTreeMap<String, TypeId>,
    is_strict: bool,
    budget: Budget,
}

impl Parser {
    /// Adds the types of a text, which may use those of earlier texts, and returns the outermost.
    pub fn parse(&mut self, text: &str, origin: Origin) -> Result<TypeId> {
        self.is_strict = origin == Origin::New;
        let first = self.types.len();
        let document = Json::parse(text, Dialect::AvroSchema, &mut self.budget)?;
        let root = self.any_type(&document, "")?;
        if let Some(name) = self.awaited.keys().next() {
            return Err(SchemaError::new(format!("the type {name} is not defined")));
        }
        if self.is_strict {
            for record in &self.types[first..] {
                defaults::check(&self.types, record, &mut self.budget)?;
            }
        }
        Ok(if self.types[root].is_named() { self.defined[&self.types[root].name] } else { root })
    }

    fn any_type(&mut self, json: &Json, space: &str) -> Result<TypeId> {
        let keyword = match json {
            Json::String(name) => return self.reference(json, name, space),
            Json::Array(branches) => return self.union(branches, space),
            _ => json.string_at("type").ok_or_else(|| lack(json, "a type's name as \"type\""))?,
        };
        let kind = match keyword {
            "record" | "error" | "enum" | "fixed" => return self.named(json, keyword, space),
            "array" => Kind::Array(self.any_type(member(json, "items")?, space)?),
            "map" => Kind::Map(self.any_type(member(json, "values")?, space)?),
            name => return self.reference(json, name, space),
        };
        self.add(json, keyword, kind)
    }

    fn add(&mut self, json: &Json, name: &str, kind: Kind) -> Result<TypeId> {
        self.budget.spend(ENTRY_STEPS)?;
        let properties = properties(json, TYPE_KEYS);
        let annotations = Annotations { properties, ..Annotations::default() };
        self.types.push(Type { name: name.to_owned(), kind, annotations });
        Ok(self.types.len() - 1)
    }

    fn reference(&mut self, json: &Json, name: &str, space: &str) -> Result<TypeId> {
        if let Some(kind) = Kind::primitive(name) {
            return self.add(json, name, kind);
        }
        let full = self.full_name(name, space)?;
        let defined = self.defined.get(&full).or_else(|| self.defined.get(name));
        if let Some(&id) = defined.or_else(|| self.awaited.get(&full)) {
            return Ok(id);
        }
        let id = self.add(&Json::Null, &full, Kind::Null)?;
        self.awaited.insert(full, id);
        Ok(id)
    }

    fn union(&mut self, list: &[Json], space: &str) -> Result<TypeId> {
        let mut branches = IndexMap::new();
        for json in list {
            if json.items().is_some() {
                return Err(SchemaError::new(format!(
                    "a union contains the union {}",
                    json.excerpt()
                )));
            }
            let id = self.any_type(json, space)?;
            if branches.insert(self.types[id].name.clone(), id).is_some() {
                return Err(SchemaError::new(format!("a union has {} twice", self.types[id].name)));
            }
        }
        self.add(&Json::Null, "union", Kind::Union(branches))
    }

    fn named(&mut self, json: &Json, keyword: &str, space: &str) -> Result<TypeId> {
        let name = json.string_at("name").ok_or_else(|| lack(json, "a \"name\""))?;
        let name = self.full_name(name, json.string_at("namespace").unwrap_or(space))?;
        name.split('.').try_for_each(|part| self.check_name(part))?;
        let kind = match keyword {
            "enum" => self.enumeration(json)?,
            "fixed" => {
                let size = json.get("size").and_then(Json::number::<i32>);
                let size = size.and_then(|size| size.try_into().ok());
                Kind::Fixed(size.ok_or_else(|| lack(json, "a \"size\" of 0 or more"))?)
            }
            _ => Kind::Record { fields: self.fields(json, &name)?, is_error: keyword == "error" },
        };
        self.define(json, name, kind)
    }

    fn define(&mut self, json: &Json, name: String, kind: Kind) -> Result<TypeId> {
        if Kind::primitive(&name).is_some() {
            return Err(SchemaError::new(format!("a type may not be named {name}")));
        }
        let mut annotations = annotations(json, TYPE_KEYS)?;
        if matches!(kind, Kind::Enum { .. }) {
            annotations.properties.shift_remove("default");
        }
        for alias in std::mem::take(&mut annotations.aliases) {
            self.check_name(simple_name(&alias))?;
            let full = self.full_name(&alias, namespace(&name))?;
            let leaves_namespace = name.contains('.') && !full.contains('.');
            annotations.aliases.insert(if leaves_namespace { alias } else { full });
        }
        let id = match self.awaited.remove(&name) {
            Some(id) => id,
            None => self.add(&Json::Null, "", Kind::Null)?,
        };
        let first = *self.defined.entry(name.clone()).or_insert(id);
        self.types[id] = Type { name, kind, annotations };
        if first != id && !self.are_equal(&self.types[first], &self.types[id]) {
            return Err(SchemaError::new(format!("{} has two definitions", self.types[id].name)));
        }
        Ok(id)
    }

    /// Whether two definitions agree but for docs and aliases. Named types in them are compared
    /// where they are defined.
    fn are_equal(&self, left: &Type, right: &Type) -> bool {
        let same = |left: &TypeId, right: &TypeId| {
            let (left, right) = (&self.types[*left], &self.types[*right]);
            left.name == right.name
                && (left.is_named() && right.is_named() || self.are_equal(left, right))
        };
        let same_field = |left: &Field, right: &Field| {
            (&left.default, &left.order) == (&right.default, &right.order)
                && left.annotations.properties == right.annotations.properties
                && same(&left.type_id, &right.type_id)
        };
        left.annotations.properties == right.annotations.properties
            && match (&left.kind, &right.kind) {
                (Kind::Array(a), Kind::Array(b)) | (Kind::Map(a), Kind::Map(b)) => same(a, b),
                (Kind::Union(a), Kind::Union(b)) => {
                    a.len() == b.len() && a.values().zip(b.values()).all(|(a, b)| same(a, b))
                }
                (Kind::Record { fields: a, .. }, Kind::Record { fields: b, .. }) => {
                    a.keys().eq(b.keys())
                        && a.values().zip(b.values()).all(|(a, b)| same_field(a, b))
                }
                (Kind::Enum { symbols: a, .. }, Kind::Enum { symbols: b, .. }) => a.iter().eq(b),
                (Kind::Fixed(a), Kind::Fixed(b)) => a == b,
                _ => left.keyword() == right.keyword(),
            }
    }

    fn enumeration(&self, json: &Json) -> Result<Kind> {
        let list = json.get("symbols").and_then(Json::strings);
        let mut symbols = IndexSet::new();
        for symbol in list.ok_or_else(|| lack(json, "an array of strings as \"symbols\""))? {
            self.check_name(symbol)?;
            if !symbols.insert(symbol.to_owned()) {
                return Err(SchemaError::new(format!("an enum has the symbol {symbol} twice")));
            }
        }
        let default = json.string_at("default");
        if default.is_some_and(|default| !symbols.contains(default)) {
            return Err(lack(json, "one of its symbols as \"default\""));
        }
        Ok(Kind::Enum { symbols, default: default.map(str::to_owned) })
    }

    fn fields(&mut self, json: &Json, record: &str) -> Result<Fields> {
        let list = json.get("fields").and_then(Json::items);
        let mut fields = Fields::new();
        for json in list.ok_or_else(|| lack(json, "an array as \"fields\""))? {
            let name = json.string_at("name").ok_or_else(|| lack(json, "a \"name\""))?;
            self.check_name(name)?;
            let type_id = self.any_type(member(json, "type")?, namespace(record));
            let field = type_id.and_then(|type_id| self.field(json, type_id));
            let field = field.map_err(|error| error.within("field", name))?;
            if fields.insert(name.to_owned(), field).is_some() {
                return Err(SchemaError::new(format!("{record} has the field {name} twice")));
            }
        }
        Ok(fields)
    }

    fn field(&self, json: &Json, type_id: TypeId) -> Result<Field> {
        let order = json.get("order").map(|it| it.string().unwrap_or_default().to_lowercase());
        let order = order.filter(|order| order != "ascending");
        if !matches!(order.as_deref(), None | Some("descending" | "ignore")) {
            return Err(lack(json, "ascending, descending or ignore as \"order\""));
        }
        let default = match (json.get("default"), &self.types[type_id].kind) {
            (Some(Json::String(text)), Kind::Float | Kind::Double) => {
                let number = double(text).ok_or_else(|| lack(json, "a number as \"default\""))?;
                Some(Json::Number(java::float_text(number)))
            }
            (default, _) => default.cloned(),
        };
        Ok(Field { type_id, default, order, annotations: annotations(json, FIELD_KEYS)? })
    }

    fn full_name(&mut self, name: &str, space: &str) -> Result<String> {
        let full = match name.rsplit_once('.').unwrap_or((space, name)) {
            ("", simple) => simple.to_owned(),
            (space, simple) => format!("{space}.{simple}"),
        };
        check_length(&full)?;
        self.budget.spend_on(&full)?;
        Ok(full)
    }

    fn check_name(&self, name: &str) -> Result<()> {
        check_length(name)?;
        let is_valid = name.starts_with(|first: char| !first.is_ascii_digit())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        if self.is_strict && !is_valid {
            return Err(SchemaError::new(format!(
                "the name {name:?} must match [A-Za-z_][A-Za-z0-9_]*"
            )));
        }
        Ok(())
    }
}

fn check_length(name: &str) -> Result<()> {
    if name.len() > NAME_BYTES_MAX {
        let name = excerpt(name);
        return Err(SchemaError::new(format!(
            "{name} is too long: the limit is {NAME_BYTES_MAX} bytes"
        )));
    }
    Ok(())
}

/// Java's `Double.parseDouble`, without hexadecimal numbers.
fn double(text: &str) -> Option<f64> {
    let text = text.trim();
    let text = text.strip_suffix(['d', 'D', 'f', 'F']).unwrap_or(text);
    let is_word = !text.contains(|character: char| character.is_ascii_digit());
    text.parse().ok().filter(|_| !is_word || text.ends_with("NaN") || text.ends_with("Infinity"))
}

fn annotations(json: &Json, reserved: &[&str]) -> Result<Annotations> {
    let aliases = json.get("aliases").map_or(Some(Vec::new()), Json::strings);
    let aliases = aliases.ok_or_else(|| lack(json, "an array of strings as \"aliases\""))?;
    Ok(Annotations {
        doc: json.string_at("doc").map(str::to_owned),
        aliases: aliases.into_iter().map(str::to_owned).collect(),
        properties: properties(json, reserved),
    })
}

fn properties(json: &Json, reserved: &[&str]) -> Members {
    let members = json.members().into_iter().flatten();
    let properties = members.filter(|(key, _)| !reserved.contains(&key.as_str()));
    properties.map(|(key, value)| (key.clone(), value.clone())).collect()
}

fn member<'a>(json: &'a Json, key: &str) -> Result<&'a Json> {
    json.get(key).ok_or_else(|| lack(json, &format!("{key:?}")))
}

fn lack(json: &Json, what: &str) -> SchemaError {
    SchemaError::new(format!("{} needs {what}", json.excerpt()))
}
