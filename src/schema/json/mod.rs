//! JSON Schema, drafts 4 to 2020-12.
//!
//! # Files
//! - `keywords.rs`: the drafts, and what each keyword holds and applies to.
//! - `references.rs`: where a `$ref` leads.
//! - `graph.rs`: the subschemas that a schema reaches, each with its checked keywords.
//! - `shapes.rs`: the same, split into parts of one kind each, which is how they are compared.
//! - `comparison.rs`: pairs the parts of two schemas, with `matching.rs` for their branches.
//! - `constraints.rs`, `containers.rs`: the changes that values, and objects and arrays, allow.
//! - `patterns.rs`: regular expressions.
//! - `validator.rs`: checks records, by `rules.rs` and `formats.rs`.

mod comparison;
mod constraints;
mod containers;
mod formats;
mod graph;
mod keywords;
mod matching;
mod patterns;
mod references;
mod rules;
mod shapes;
#[cfg(test)]
mod tests;
mod validator;

use std::sync::{Mutex, OnceLock, PoisonError};

use serde::de::IgnoredAny;

use crate::document::{Dialect, Json, invalid_json, string_length};
use crate::limits::Budget;
use crate::record::{DECODING_BYTES_MAX, Line};
use crate::{Import, Origin, Policy, Result};
use graph::Graph;
use patterns::Patterns;
use rules::Rules;

/// What the graph and the rules take for each value in a schema, besides the copies of its text.
const RULE_BYTES: usize = 512;
/// For the patterns and the formats of one check.
const PATTERN_ROOM_BYTES: usize = 4 << 20;

pub struct Schema {
    document: Json,
    imports: Vec<(String, Json)>,
    rules: OnceLock<Result<Box<Rules>>>,
    patterns: Mutex<Patterns>,
}

impl Schema {
    pub fn parse(text: &str, imports: &[Import], origin: Origin) -> Result<Self> {
        let mut budget = Budget::default();
        let document = Json::parse(text, Dialect::JsonSchema, &mut budget)?;
        let mut schema = Self {
            document,
            imports: Vec::new(),
            rules: OnceLock::new(),
            patterns: Mutex::default(),
        };
        for Import { name, text } in imports {
            let document = Json::parse(text, Dialect::JsonSchema, &mut budget);
            let document = document.map_err(|error| error.within("reference", name))?;
            schema.imports.push((name.clone(), document));
        }
        if origin == Origin::New {
            Graph::new(&schema, origin)?;
        }
        Ok(schema)
    }

    pub fn name(&self) -> Option<String> {
        self.document.string_at("title").map(str::to_owned)
    }

    pub fn text(&self, normalize: bool) -> Result<String> {
        if normalize { self.document.sorted().text() } else { self.document.text() }
    }

    pub fn incompatibilities(&self, writer: &Self, policy: Policy) -> Result<Vec<String>> {
        let reader = Graph::new(self, Origin::Stored)?;
        comparison::incompatibilities(&reader, &Graph::new(writer, Origin::Stored)?, policy)
    }

    /// The memory that [`Self::encode_plain`] takes besides that of the record.
    pub fn check_bytes(&self) -> usize {
        let mut documents = self.imports.iter().map(|it| &it.1).chain([&self.document]);
        let bytes: usize = documents.clone().map(rule_bytes).sum();
        bytes + if documents.any(has_patterns) { PATTERN_ROOM_BYTES } else { 0 }
    }

    fn new_rules(&self) -> Result<Rules> {
        Rules::new(&Graph::new(self, Origin::Stored)?)
    }

    /// Keeps the rules and the patterns for the next record.
    pub fn encode(&self, json: &str) -> Result<Vec<u8>> {
        let record = Json::record(json)?;
        let rules = self.rules.get_or_init(|| self.new_rules().map(Box::new));
        let mut patterns = self.patterns.lock().unwrap_or_else(PoisonError::into_inner);
        validator::check(rules.as_ref().map_err(Clone::clone)?, &mut patterns, &record)?;
        record.text().map(String::into_bytes)
    }

    /// Removes only blanks, and leaves nothing in memory.
    pub fn encode_plain(&self, json: &str) -> Result<Vec<u8>> {
        let mut patterns = Patterns::new(PATTERN_ROOM_BYTES);
        validator::check(&self.new_rules()?, &mut patterns, &Json::record(json)?)?;
        without_blanks(json.as_bytes(), Line::new(DECODING_BYTES_MAX)).map(String::into_bytes)
    }

    pub fn decode(&self, payload: &[u8]) -> Result<String> {
        Json::record(str::from_utf8(payload).map_err(invalid_json)?)?.text()
    }
}

fn rule_bytes(value: &Json) -> usize {
    let text_bytes = match value {
        Json::Number(text) | Json::String(text) => text.len(),
        Json::Object(members) => members.keys().map(String::len).sum(),
        _ => 0,
    };
    RULE_BYTES + 8 * text_bytes + value.children().map(rule_bytes).sum::<usize>()
}

fn has_patterns(value: &Json) -> bool {
    ["pattern", "patternProperties", "format"].iter().any(|key| value.get(key).is_some())
        || value.children().any(has_patterns)
}

/// Checks and copies a record without building its tree.
pub fn without_blanks(payload: &[u8], mut out: Line) -> Result<String> {
    // The check takes a byte for each bracket that is open.
    out.check_share(payload.len())?;
    let mut rest = str::from_utf8(payload).map_err(invalid_json)?;
    serde_json::from_str::<IgnoredAny>(rest).map_err(invalid_json)?;
    while !rest.is_empty() {
        let length = if rest.starts_with('"') { string_length(rest.as_bytes()) } else { 1 };
        out.put(rest[..length].trim_ascii());
        rest = &rest[length..];
    }
    out.finish()
}
