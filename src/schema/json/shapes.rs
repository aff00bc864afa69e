//! Subschemas as they are compared. A shape has one kind, so a subschema with keywords of several
//! kinds is an `allOf` of shapes, and a list of types is an `anyOf`.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::ptr;

use super::graph::{Graph, Keyword, Subschema};
use super::keywords::{self, Draft, Kind};
use crate::document::Json;
use crate::limits::{Budget, ENTRY_STEPS};
use crate::{Result, java};
use ottla_base::common::CompactSort;

pub type ShapeId = usize;

/// Confluent forgets these in a subschema that has `$defs` or a key unknown to it.
const FRAGILE_KEYWORDS: &[&str] =
    &["unevaluatedProperties", "unevaluatedItems", "contains", "minContains", "maxContains"];
const KNOWN_ANNOTATIONS: &[&str] = &[
    "$schema",
    "$id",
    "$anchor",
    "$dynamicAnchor",
    "title",
    "description",
    "default",
    "deprecated",
];

#[derive(Clone)]
pub struct Shape<'a> {
    pub kind: Kind,
    pub is_integer: bool,
    pub is_modern: bool,
    /// The subschema, if the shape is all of it.
    pub whole: Option<&'a Json>,
    pub keywords: Vec<&'a Keyword<'a>>,
    pub branches: Vec<ShapeId>,
    /// The digests of the values of `enum` or `const`.
    pub values: Vec<u64>,
    /// Equal for shapes that are written alike.
    pub digest: u64,
    /// The shape of its schema's root, from which the targets of keywords count.
    root: ShapeId,
}

impl<'a> Shape<'a> {
    fn keyword(&self, name: &str) -> Option<&'a Keyword<'a>> {
        self.keywords.iter().copied().find(|keyword| keyword.name == name)
    }

    pub fn value(&self, keyword: &str) -> Option<&'a Json> {
        Some(self.keyword(keyword)?.value)
    }

    pub fn targets(&self, keyword: &str) -> Vec<(&'a str, ShapeId)> {
        let targets = self.keyword(keyword).into_iter().flat_map(|keyword| &keyword.targets);
        targets.map(|(key, index)| (*key, self.root + index)).collect()
    }

    /// The target of a keyword that holds no list.
    pub fn target(&self, keyword: &str) -> Option<ShapeId> {
        let keyword = self.keyword(keyword).filter(|keyword| keyword.value.items().is_none())?;
        Some(self.root + keyword.targets.first()?.1)
    }

    pub fn has_default(&self) -> bool {
        let default = self.whole.and_then(|json| json.get("default"));
        default.is_some_and(|default| !self.is_modern || *default != Json::Null)
    }

    /// What messages call it.
    pub fn description(&self) -> String {
        let kind = format!("{:?}", self.kind);
        if self.is_integer { "integer".to_owned() } else { kind[..1].to_lowercase() + &kind[1..] }
    }
}

/// The shapes of both schemas of a comparison.
#[derive(Default)]
pub struct Shapes<'a> {
    pub all: Vec<Shape<'a>>,
    digests: HashMap<*const Json, u64>,
}

impl<'a> Shapes<'a> {
    /// Adds the shapes of a schema, and returns that of its root.
    pub fn add(&mut self, graph: &'a Graph<'a>) -> Result<ShapeId> {
        let (root, mut budget) = (self.all.len(), Budget::default());
        let blank = Shape {
            kind: Kind::Anything,
            is_integer: false,
            is_modern: graph.is_modern,
            whole: None,
            keywords: Vec::new(),
            branches: Vec::new(),
            values: Vec::new(),
            digest: 0,
            root,
        };
        self.all.resize(root + graph.subschemas.len(), blank.clone());
        for (id, subschema) in (root..).zip(&graph.subschemas) {
            let count = self.all.len();
            self.all[id] = self.whole(subschema, &blank);
            budget.spend((self.all.len() - count) * ENTRY_STEPS)?;
        }
        for id in root..self.all.len() {
            let mut branches = Vec::new();
            for &branch in &self.all[id].branches {
                // In a modern draft, Confluent takes each part of a branch for a branch.
                let shape = &self.all[branch];
                if graph.is_modern && shape.kind == Kind::AllOf && shape.keywords.is_empty() {
                    branches.extend(&shape.branches);
                } else {
                    branches.push(branch);
                }
            }
            self.all[id].branches = branches;
        }
        Ok(root)
    }

    fn whole(&mut self, subschema: &'a Subschema<'a>, blank: &Shape<'a>) -> Shape<'a> {
        let json = subschema.json;
        let mut parts = self.parts(subschema, blank);
        let mut shape = match parts.len() {
            0 if *json == Json::Bool(false) => Shape { kind: Kind::Nothing, ..blank.clone() },
            0 => blank.clone(),
            1 => parts.remove(0),
            _ => self.combination(Kind::AllOf, parts, blank),
        };
        let is_known = |(name, value): (&String, &Json)| {
            KNOWN_ANNOTATIONS.contains(&name.as_str())
                || name != "additionalItems"
                    && keywords::definition(name, value, Draft::Modern).is_some()
        };
        if blank.is_modern && !json.members().into_iter().flatten().all(is_known) {
            shape.keywords.retain(|keyword| !FRAGILE_KEYWORDS.contains(&keyword.name));
        }
        if !blank.is_modern && shape.kind == Kind::Array {
            // Older drafts have no such bounds, but Confluent compares those of a plain array.
            shape
                .keywords
                .extend(subschema.keywords.iter().filter(|it| it.name.ends_with("Contains")));
        }
        Shape { whole: Some(json), digest: self.digest(json), ..shape }
    }

    fn parts(&mut self, subschema: &'a Subschema<'a>, blank: &Shape<'a>) -> Vec<Shape<'a>> {
        let mut rest: Vec<_> = subschema.keywords.iter().collect();
        if blank.is_modern {
            rest.retain(|keyword| has_effect(keyword, subschema.json));
            let last =
                ["properties", "patternProperties", "unevaluatedItems", "unevaluatedProperties"];
            let keys = subschema.json.members().map_or(0, |members| members.len());
            // The order in which Confluent takes them matters for a list of types.
            rest.compact_sort_by_key(|it| {
                (last.iter().position(|name| *name == it.name), java::hash_bucket(it.name, keys))
            });
        } else {
            rest.retain(|keyword| !keyword.name.ends_with("Contains"));
        }
        let mut parts = Vec::new();
        if let Some(at) = rest.iter().position(|keyword| keyword.name == "type") {
            let types = rest.remove(at).value;
            let mut seen = HashSet::new();
            let names = types.children().chain([types]).filter_map(Json::string);
            let names: Vec<_> = names.filter(|name| seen.insert(*name)).collect();
            let kinds: Vec<_> = names.iter().filter_map(|name| Kind::of_type(name)).collect();
            let is_modern_list = blank.is_modern && types.items().is_some();
            let end = if is_modern_list { reach_of_types(&rest, at, &kinds) } else { rest.len() };
            let mut typed: Vec<_> = rest.extract_if(..end, |it| kinds.contains(&it.kind)).collect();
            for (name, kind) in names.into_iter().zip(kinds) {
                let mut part = self.part(kind, &typed, blank);
                part.is_integer = name == "integer";
                part.digest ^= hash(("type", self.digest(&name.into())));
                parts.push(part);
                typed.retain(|keyword| !is_modern_list || keyword.kind != kind);
            }
            if types.items().is_some() {
                parts = vec![self.combination(Kind::AnyOf, parts, blank)];
            }
        }
        while let Some(kind) = rest.iter().map(|it| it.kind).find(|kind| *kind != Kind::Anything) {
            parts.push(self.part(kind, &rest, blank));
            rest.retain(|keyword| keyword.kind != kind);
        }
        parts
    }

    fn part(&mut self, kind: Kind, keywords: &[&'a Keyword<'a>], blank: &Shape<'a>) -> Shape<'a> {
        let mut part = Shape { kind, ..blank.clone() };
        for &keyword in keywords.iter().filter(|keyword| keyword.kind == kind) {
            part.keywords.push(keyword);
            part.digest ^= hash((keyword.name, self.digest(keyword.value)));
            match kind {
                Kind::Const => part.values.push(self.digest(keyword.value)),
                Kind::Enum => {
                    part.values.extend(keyword.value.children().map(|it| self.digest(it)))
                }
                _ if kind.has_branches() => {
                    part.branches.extend(keyword.targets.iter().map(|(_, it)| blank.root + it));
                }
                _ => {}
            }
        }
        part
    }

    fn combination(&mut self, kind: Kind, parts: Vec<Shape<'a>>, blank: &Shape<'a>) -> Shape<'a> {
        let digest = hash(parts.iter().map(|part| part.digest).collect::<Vec<_>>());
        let branches = (self.all.len()..).take(parts.len()).collect();
        self.all.extend(parts);
        Shape { kind, branches, digest, ..blank.clone() }
    }

    /// A hash that ignores the order of keys. Those of objects are kept, so that the cost is linear.
    fn digest(&mut self, json: &Json) -> u64 {
        match json {
            Json::Null => hash("null"),
            Json::Bool(value) => hash(value),
            Json::Number(digits) => hash(("number", digits)),
            Json::String(text) => hash(("string", text)),
            Json::Array(items) => items.iter().fold(1, |sum, item| hash((sum, self.digest(item)))),
            Json::Object(members) => {
                if let Some(digest) = self.digests.get(&ptr::from_ref(json)) {
                    return *digest;
                }
                let mut digest = 0;
                for (key, value) in members.iter() {
                    digest ^= hash((key, self.digest(value)));
                }
                self.digests.insert(json, digest);
                digest
            }
        }
    }
}

/// Whether a keyword of a modern draft makes a part.
fn has_effect(keyword: &Keyword, subschema: &Json) -> bool {
    match keyword.name {
        "then" | "else" | "additionalItems" | "$dynamicRef" | "$recursiveRef" => false,
        // The recorded verdicts ignore these at the top of a document.
        "unevaluatedProperties" | "unevaluatedItems" => subschema.get("$schema").is_none(),
        "minContains" | "maxContains" => subschema.get("contains").is_some(),
        "properties" | "patternProperties" => !keyword.targets.is_empty(),
        "readOnly" | "writeOnly" => *keyword.value == Json::Bool(true),
        _ => true,
    }
}

/// How many keywords join the branches of a modern list of types, which stood at `at` among them.
/// A keyword of a foreign kind ends the joining.
fn reach_of_types(keywords: &[&Keyword], at: usize, kinds: &[Kind]) -> usize {
    let reach = keywords.iter().take_while(|keyword| kinds.contains(&keyword.kind)).count();
    let is_uniform = keywords[..at].iter().all(|keyword| keyword.kind == keywords[0].kind);
    if is_uniform { reach } else { 0 }
}

pub fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}
