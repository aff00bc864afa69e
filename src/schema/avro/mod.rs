//! Avro, as Apache Avro 1.12.1 for Java has it.
//!
//! # Files
//! - `types.rs`: the types of a schema, and their names.
//! - `parser.rs`, `printer.rs`: from a text to types, and back.
//! - `defaults.rs`: which defaults are valid, and their normal form.
//! - `comparison.rs`: whether one schema reads the data of another.
//! - `encoder.rs`, `decoder.rs`: records from and to Avro's JSON encoding. The crate apache-avro
//!   lacks that encoding, so with it there would be the same two walks, and a second parser.
//! - `plain.rs`: the JSON for people, which the two can use instead.

mod comparison;
mod decoder;
mod defaults;
mod encoder;
mod parser;
mod plain;
mod printer;
#[cfg(test)]
mod tests;
mod types;

use crate::{Fidelity, Import, Origin, Result};
use parser::Parser;
use printer::Form;
use types::{Type, TypeId};

pub struct Schema {
    /// Those of the imports too.
    types: Vec<Type>,
    root: TypeId,
    imports: Vec<Import>,
    import_roots: Vec<TypeId>,
}

impl Schema {
    pub fn parse(text: &str, imports: &[Import], origin: Origin) -> Result<Self> {
        let mut parser = Parser::default();
        let mut import_roots = Vec::new();
        for import in imports {
            let root = parser.parse(&import.text, Origin::Stored);
            import_roots.push(root.map_err(|error| error.within("reference", &import.name))?);
        }
        let root = parser.parse(text, origin)?;
        Ok(Self { types: parser.types, root, imports: imports.to_vec(), import_roots })
    }

    pub fn name(&self) -> Option<String> {
        let root = &self.types[self.root];
        (root.keyword() == "record").then(|| root.name.clone())
    }

    pub fn text(&self, normalize: bool, fidelity: Fidelity) -> Result<String> {
        let form = if normalize { Form::Normal(fidelity) } else { Form::Stored };
        let text = printer::print(self, form)?.text()?;
        // Java prints some cycles through a type without a namespace in a way that it cannot parse.
        // Such a text must not be stored.
        let printed = Self::parse(&text, &self.imports, Origin::Stored)?;
        // Confluent prints its normal form again, which shortens the names.
        if normalize { printed.text(false, fidelity) } else { Ok(text) }
    }

    pub fn common_text(&self) -> Result<String> {
        printer::print(self, Form::Resolved)?.sorted().text()
    }

    pub fn formatted_text(&self, format: &str) -> Result<Option<String>> {
        (format == "resolved").then(|| printer::print(self, Form::Resolved)?.text()).transpose()
    }
}
