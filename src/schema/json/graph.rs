//! The subschemas that a schema reaches, with their keywords checked and their `$ref`s resolved.
//! They are found with a queue, so a chain of `$ref`s takes no stack.

use std::collections::HashMap;
use std::rc::Rc;

use url::Url;

use super::keywords::{self, Content, Draft, Kind, is_schema};
use super::references::{Place, Resolver};
use super::{Schema, patterns};
use crate::document::Json;
use crate::limits::{Budget, ENTRY_STEPS, excerpt};
use crate::{Origin, Result, SchemaError};

pub struct Graph<'a> {
    /// The root is the first.
    pub subschemas: Vec<Subschema<'a>>,
    pub is_modern: bool,
}

pub struct Subschema<'a> {
    pub json: &'a Json,
    pub base: Rc<Url>,
    pub keywords: Vec<Keyword<'a>>,
}

pub struct Keyword<'a> {
    pub name: &'a str,
    pub value: &'a Json,
    pub kind: Kind,
    pub content: Content,
    /// The indexes of the subschemas that it holds or refers to, with their keys in a map.
    pub targets: Vec<(&'a str, usize)>,
}

impl<'a> Graph<'a> {
    pub fn new(schema: &'a Schema, origin: Origin) -> Result<Self> {
        let mut search = Search { is_strict: origin == Origin::New, ..Search::default() };
        let root = search.resolver.add(schema, &mut search.budget)?;
        let mut graph = Self { subschemas: Vec::new(), is_modern: root.draft == Draft::Modern };
        search.index(root, "#");
        while let Some((place, label)) = search.found.get(graph.subschemas.len()).cloned() {
            let subschema = search.subschema(&place, label);
            graph.subschemas.push(subschema.map_err(|error| error.within("schema", label))?);
        }
        Ok(graph)
    }
}

#[derive(Default)]
struct Search<'a> {
    resolver: Resolver<'a>,
    /// Each with the nearest property or `$ref` that leads to it, for messages.
    found: Vec<(Place<'a>, &'a str)>,
    indexes: HashMap<*const Json, usize>,
    is_strict: bool,
    budget: Budget,
}

impl<'a> Search<'a> {
    fn index(&mut self, place: Place<'a>, label: &'a str) -> usize {
        *self.indexes.entry(place.json).or_insert_with(|| {
            self.found.push((place, label));
            self.found.len() - 1
        })
    }

    fn subschema(&mut self, place: &Place<'a>, label: &'a str) -> Result<Subschema<'a>> {
        let json = place.json;
        self.budget.spend(2 * ENTRY_STEPS)?;
        if !is_schema(json) {
            return Err(SchemaError::new(format!(
                "{} is no object and no boolean",
                json.excerpt()
            )));
        }
        let is_modern = place.draft == Draft::Modern;
        let is_only_reference = !is_modern && json.get("$ref").is_some();
        let mut keywords = Vec::new();
        for (name, value) in json.members().into_iter().flatten() {
            if is_modern && name == "$defs" {
                // Unlike those of older drafts, these must be valid even if nothing uses them.
                self.children(place, value, name);
            }
            if self.is_strict
                && let Some(demand) = keywords::unmet_demand_of_java(name, value, place.draft)
                    .filter(|_| !is_only_reference)
            {
                return Err(unmet(name, demand, value));
            }
            let definition = keywords::definition(name, value, place.draft);
            let definition = definition.filter(|_| !is_only_reference || name == "$ref");
            let Some((kind, content)) = definition else { continue };
            if let Some(demand) = content.unmet_demand(value) {
                return Err(unmet(name, demand, value));
            }
            let targets = match (content, value) {
                (Content::Schema, _) => {
                    vec![("", self.index(self.resolver.child(place, value), label))]
                }
                (Content::SchemaList | Content::SchemaMap | Content::Dependencies, _) => {
                    self.children(place, value, label)
                }
                (_, Json::String(url)) if name.starts_with('$') => self.reference(place, url)?,
                _ => Vec::new(),
            };
            if self.is_strict && name.starts_with("pattern") {
                let keys = targets.iter().map(|(key, _)| *key);
                for pattern in keys.chain(value.string()) {
                    patterns::check(pattern, &mut self.budget)?;
                }
            }
            keywords.push(Keyword { name, value, kind, content, targets });
        }
        Ok(Subschema { json, base: place.base.clone(), keywords })
    }

    fn children(
        &mut self,
        place: &Place<'a>,
        value: &'a Json,
        label: &'a str,
    ) -> Vec<(&'a str, usize)> {
        let mut keys = value.members().into_iter().flat_map(|members| members.keys());
        let mut targets = Vec::new();
        for child in value.children() {
            let key = keys.next().map(String::as_str);
            if is_schema(child) {
                let index = self.index(self.resolver.child(place, child), key.unwrap_or(label));
                targets.push((key.unwrap_or_default(), index));
            }
        }
        targets
    }

    /// Finds no target in a meta-schema, nor behind a URL that another registry has fetched.
    fn reference(&mut self, place: &Place<'a>, url: &'a str) -> Result<Vec<(&'a str, usize)>> {
        let is_meta_schema = url.split('#').next().and_then(Draft::at).is_some();
        match self.resolver.resolve(place, url, &mut self.budget)? {
            Some(target) => Ok(vec![("", self.index(target, url))]),
            None if is_meta_schema || !self.is_strict => Ok(Vec::new()),
            None => Err(SchemaError::new(format!(
                "the $ref {} is neither in the schema nor in its references, and nothing is fetched",
                excerpt(url)
            ))),
        }
    }
}

fn unmet(key: &str, demand: &str, value: &Json) -> SchemaError {
    SchemaError::new(format!("{key} must be {demand}, not {}", value.excerpt()))
}
