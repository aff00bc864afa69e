//! Checks records with the crate boon.
//!
//! boon gets one flat document of draft 2020-12, in which each subschema is a numbered definition.
//! So it sees no URL, a `$ref` means to it what it means to the registry, and annotations that its
//! meta-schema would refuse are gone. It has no limits, so the work is counted before it begins.

use std::collections::{BTreeSet, HashMap};

use boon::{Compiler, SchemaIndex, Schemas, SchemeUrlLoader};
use serde_json::{Map, Value, json};

use super::graph::{Graph, Keyword, Subschema};
use super::keywords::{Content, Kind};
use super::patterns;
use super::references::DEFAULT_BASE;
use crate::document::Json;
use crate::limits::{Budget, excerpt};
use crate::{Result, SchemaError};

/// How many subschemas may apply inside each other. In a debug build, boon takes 22 KiB for each.
const NESTING_MAX: usize = 80;
/// The time that boon takes to compile grows with the square of this.
const SUBSCHEMAS_MAX: usize = 50_000;
const REASONS_MAX: usize = 5;

pub struct Validator {
    schemas: Schemas,
    root: SchemaIndex,
    reaches: Vec<Reach>,
}

/// The subschemas that one may apply to a value and to its children.
#[derive(Default)]
struct Reach {
    itself: Vec<usize>,
    properties: ChildReach,
    items: ChildReach,
}

#[derive(Default)]
struct ChildReach {
    /// By the name of a property, or the position of an item.
    declared: HashMap<String, usize>,
    undeclared: Vec<usize>,
    each: Vec<usize>,
}

impl Validator {
    pub fn new(graph: &Graph) -> Result<Self> {
        if graph.subschemas.len() > SUBSCHEMAS_MAX {
            return Err(SchemaError::new(format!(
                "too large to check records: the limit is {SUBSCHEMAS_MAX} subschemas"
            )));
        }
        let mut definitions = Map::new();
        for (index, subschema) in graph.subschemas.iter().enumerate() {
            definitions.insert(index.to_string(), definition(subschema)?);
        }
        let (mut compiler, mut schemas) = (Compiler::new(), Schemas::new());
        // The default loader reads files, and this one nothing.
        compiler.use_loader(Box::new(SchemeUrlLoader::new()));
        compiler.set_default_draft(boon::Draft::V2020_12);
        if !graph.is_modern {
            compiler.enable_format_assertions();
        }
        let unfit = |error| SchemaError::new(format!("the schema cannot check records: {error:#}"));
        compiler.add_resource(DEFAULT_BASE, json!({"$defs": definitions})).map_err(unfit)?;
        let root =
            compiler.compile(&format!("{DEFAULT_BASE}#/$defs/0"), &mut schemas).map_err(unfit)?;
        Ok(Self { schemas, root, reaches: graph.subschemas.iter().map(reach).collect() })
    }

    pub fn check(&self, text: &str) -> Result<()> {
        let record = plain_value(text)?;
        self.count_work(0, &record, 0, &mut Budget::default())?;
        let Err(error) = self.schemas.validate(&record, self.root) else { return Ok(()) };
        let (mut reasons, mut pending) = (Vec::new(), vec![&error]);
        while reasons.len() < REASONS_MAX
            && let Some(error) = pending.pop()
        {
            if error.causes.is_empty() {
                reasons.push(excerpt(&format!("at #{}: {}", error.instance_location, error.kind)));
            }
            pending.extend(error.causes.iter().rev());
        }
        Err(SchemaError::new(format!("the record does not fit the schema {}", reasons.join("; "))))
    }

    fn count_work(
        &self,
        index: usize,
        value: &Value,
        depth: usize,
        budget: &mut Budget,
    ) -> Result<()> {
        if depth == NESTING_MAX {
            return Err(SchemaError::new(format!(
                "nested too deeply to check: the limit is {NESTING_MAX} subschemas"
            )));
        }
        budget.spend(16 + value.as_str().map_or(0, str::len) / 8)?;
        let reach = &self.reaches[index];
        for index in &reach.itself {
            self.count_work(*index, value, depth + 1, budget)?;
        }
        let reach = if value.is_array() { &reach.items } else { &reach.properties };
        let members = value.as_object().into_iter().flatten().map(|(key, it)| (key.clone(), it));
        let items = value.as_array().into_iter().flatten().enumerate();
        for (key, child) in members.chain(items.map(|(at, item)| (at.to_string(), item))) {
            budget.spend_on(&key)?;
            let own = reach.declared.get(&key).map_or(&reach.undeclared[..], std::slice::from_ref);
            for index in own.iter().chain(&reach.each) {
                self.count_work(*index, child, depth + 1, budget)?;
            }
        }
        Ok(())
    }
}

fn reach(subschema: &Subschema) -> Reach {
    let mut reach = Reach::default();
    for keyword in &subschema.keywords {
        for (at, &(key, index)) in keyword.targets.iter().enumerate() {
            let Reach { properties, items, .. } = &mut reach;
            match (keyword.name, keyword.kind) {
                ("properties", _) => _ = properties.declared.insert(key.to_owned(), index),
                ("additionalProperties", _) => properties.undeclared.push(index),
                (name, Kind::Object) if !name.starts_with("depend") => properties.each.push(index),
                (_, Kind::Array) if keyword.content == Content::SchemaList => {
                    items.each.extend(items.declared.insert(at.to_string(), index))
                }
                (_, Kind::Array) => items.each.push(index),
                _ => reach.itself.push(index),
            }
        }
    }
    reach
}

fn definition(subschema: &Subschema) -> Result<Value> {
    if let Json::Bool(value) = subschema.json {
        return Ok(Value::Bool(*value));
    }
    let is_old_tuple = subschema.json.get("items").and_then(Json::items).is_some();
    let is_set = |name| subschema.json.get(name) == Some(&Json::Bool(true));
    let mut out = Map::new();
    for keyword in &subschema.keywords {
        let name = match keyword.name {
            "$ref" | "$dynamicRef" | "$recursiveRef" => {
                let target = keyword.targets.first();
                out.extend(target.map(|(_, it)| ("$ref".into(), format!("#/$defs/{it}").into())));
                continue;
            }
            "items" if is_old_tuple => "prefixItems",
            "additionalItems" if is_old_tuple => "items",
            "additionalItems" => continue,
            "minimum" if is_set("exclusiveMinimum") => "exclusiveMinimum",
            "maximum" if is_set("exclusiveMaximum") => "exclusiveMaximum",
            "exclusiveMinimum" | "exclusiveMaximum" if keyword.content == Content::Flag => continue,
            "pattern" => {
                // boon has no lookaround and no back references, so such a pattern goes unchecked.
                let pattern = keyword.value.string().map(|it| patterns::translation(it, None));
                let pattern = pattern.filter(|pattern| regex::Regex::new(pattern).is_ok());
                out.extend(pattern.map(|pattern| ("pattern".into(), pattern.into())));
                continue;
            }
            name => name,
        };
        out.insert(name.to_owned(), content(keyword)?);
    }
    Ok(out.into())
}

fn content(keyword: &Keyword) -> Result<Value> {
    let mut links = keyword.targets.iter().map(|(_, it)| json!({"$ref": format!("#/$defs/{it}")}));
    let names = |list: Vec<&str>| Value::from_iter(BTreeSet::from_iter(list));
    Ok(match (keyword.content, keyword.value) {
        // boon then names the property that is too many.
        (_, Json::Bool(value)) => Value::Bool(*value),
        (Content::Schema, _) => links.next().into(),
        (Content::SchemaList, _) => links.collect(),
        _ if keyword.name == "patternProperties" => keyword
            .targets
            .iter()
            .map(|(it, _)| patterns::translation(it, None))
            .zip(links)
            .collect(),
        (Content::SchemaMap | Content::Dependencies, Json::Object(members)) => {
            let mut entry = |value: &Json| value.strings().map(names).or_else(|| links.next());
            members.iter().map(|(key, value)| (key, entry(value))).collect()
        }
        (Content::Names | Content::Types, list @ Json::Array(_)) => {
            list.strings().map(names).into()
        }
        (_, value) => plain_value(&value.text()?)?,
    })
}

fn plain_value(text: &str) -> Result<Value> {
    serde_json::from_str(text)
        .map_err(|error| SchemaError::new(format!("cannot check this JSON: {error}")))
}
