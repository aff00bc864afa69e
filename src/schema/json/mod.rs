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
//! - `validator.rs`: checks records.

mod comparison;
mod constraints;
mod containers;
mod graph;
mod keywords;
mod matching;
mod patterns;
mod references;
mod shapes;
#[cfg(test)]
mod tests;
mod validator;

use std::sync::OnceLock;

use serde::de::IgnoredAny;

use crate::document::{Dialect, Json, invalid_json, string_length};
use crate::limits::Budget;
use crate::record::{DECODING_BYTES_MAX, Line};
use crate::{Import, Origin, Policy, Result};
use graph::Graph;
use validator::Validator;

pub struct Schema {
    document: Json,
    imports: Vec<(String, Json)>,
    validator: OnceLock<Result<Box<Validator>>>,
}

impl Schema {
    pub fn parse(text: &str, imports: &[Import], origin: Origin) -> Result<Self> {
        let mut budget = Budget::default();
        let document = Json::parse(text, Dialect::JsonSchema, &mut budget)?;
        let mut schema = Self { document, imports: Vec::new(), validator: OnceLock::new() };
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

    pub fn encode(&self, json: &str) -> Result<Vec<u8>> {
        let text = self.decode(json.as_bytes())?;
        let validator = || Validator::new(&Graph::new(self, Origin::Stored)?).map(Box::new);
        self.validator.get_or_init(validator).as_ref().map_err(Clone::clone)?.check(&text)?;
        Ok(text.into_bytes())
    }

    /// Keeps all that is not a blank, also escapes and repeated keys.
    pub fn encode_plain(&self, json: &str) -> Result<Vec<u8>> {
        self.encode(json)?;
        without_blanks(json.as_bytes(), Line::new(DECODING_BYTES_MAX)).map(String::into_bytes)
    }

    pub fn decode(&self, payload: &[u8]) -> Result<String> {
        Json::record(str::from_utf8(payload).map_err(invalid_json)?)?.text()
    }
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
