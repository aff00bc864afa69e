//! The keyword `format`. The crate boon knows the formats, and gets a schema for each.

use std::collections::HashMap;

use boon::{Compiler, SchemaIndex, Schemas, SchemeUrlLoader};
use serde_json::json;

use super::patterns;
use super::references::DEFAULT_BASE;
use crate::Result;
use crate::limits::Budget;

#[rustfmt::skip]
const NAMES: &[&str] = &[
    "date", "date-time", "duration", "email", "hostname", "ipv4", "ipv6",
    "iri", "iri-reference", "json-pointer", "period", "relative-json-pointer", "time", "uri",
    "uri-reference", "uri-template", "uuid",
];
/// The tree of a pattern takes a hundred times its text.
const REGEX_BYTES_MAX: usize = 16 << 10;

#[derive(Clone, Copy)]
pub enum Format {
    /// boon would refuse a look-ahead.
    Regex,
    /// The build has no tables for international names, so all beyond ASCII passes for a letter.
    International(SchemaIndex),
    Other(SchemaIndex),
}

#[derive(Default)]
pub struct Formats {
    schemas: Schemas,
    indexes: HashMap<&'static str, SchemaIndex>,
}

impl Formats {
    /// An unknown format allows everything.
    pub fn add(&mut self, name: &str) -> Option<Format> {
        if name == "regex" {
            return Some(Format::Regex);
        }
        let is_international = matches!(name, "idn-email" | "idn-hostname");
        let name = if is_international { name.trim_start_matches("idn-") } else { name };
        let name = NAMES.iter().find(|known| **known == name)?;
        let index = self.indexes.entry(name).or_insert_with(|| {
            let mut compiler = Compiler::new();
            // The default loader reads files, and this one nothing.
            compiler.use_loader(Box::new(SchemeUrlLoader::new()));
            compiler.enable_format_assertions();
            let url = format!("{DEFAULT_BASE}{name}");
            compiler.add_resource(&url, json!({"format": name})).expect("a URL");
            compiler.compile(&url, &mut self.schemas).expect("a valid schema")
        });
        Some(if is_international { Format::International(*index) } else { Format::Other(*index) })
    }

    pub fn allows(&self, format: Format, text: &str, budget: &mut Budget) -> Result<bool> {
        budget.spend(text.len())?;
        Ok(match format {
            Format::Regex => {
                text.len() <= REGEX_BYTES_MAX
                    && patterns::check(text, &mut Budget::default()).is_ok()
            }
            Format::International(index) => {
                let ascii = text.replace(|it: char| !it.is_ascii(), "a");
                self.schemas.validate(&ascii.into(), index).is_ok()
            }
            Format::Other(index) => self.schemas.validate(&text.into(), index).is_ok(),
        })
    }
}
