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
    "date", "date-time", "duration", "email", "hostname", "ipv4", "ipv6", "json-pointer", "period",
    "relative-json-pointer", "time", "uri", "uri-reference", "uri-template", "uuid",
];
/// Each with its counterpart in ASCII.
const INTERNATIONAL_NAMES: [[&str; 2]; 4] = [
    ["idn-email", "email"],
    ["idn-hostname", "hostname"],
    ["iri", "uri"],
    ["iri-reference", "uri-reference"],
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
        let counterpart = INTERNATIONAL_NAMES.iter().find(|row| row[0] == name).map(|row| row[1]);
        let name = NAMES.iter().find(|known| **known == counterpart.unwrap_or(name))?;
        let index = self.indexes.entry(name).or_insert_with(|| {
            let mut compiler = Compiler::new();
            // The default loader reads files, and this one nothing.
            compiler.use_loader(Box::new(SchemeUrlLoader::new()));
            compiler.enable_format_assertions();
            let url = format!("{DEFAULT_BASE}{name}");
            compiler.add_resource(&url, json!({"format": name})).expect("a URL");
            compiler.compile(&url, &mut self.schemas).expect("a valid schema")
        });
        Some(if counterpart.is_some() {
            Format::International(*index)
        } else {
            Format::Other(*index)
        })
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
