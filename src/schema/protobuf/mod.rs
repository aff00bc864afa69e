//! Protobuf schemas, which arrive as text or as a descriptor in base64, and are stored as text.
//!
//! The grammar is ours because Confluent's registry stores texts that protoc and `protox-parse`
//! refuse, such as a field numbered 0, a list as an option, or bytes without quotes. They also lose
//! the spelling of numbers, on which ids depend.
//!
//! # Files
//! - `tree.rs`: a file as it was written. `scanner.rs` and `parser.rs` read it, and `printer.rs`
//!   prints it.
//! - `descriptor/`: the same as a `FileDescriptorProto`, on the encoding of `wire.rs`.
//! - `names.rs`: what a name means. `built_in/` has the imports that need no reference.
//! - `features.rs`: what editions change.
//! - `normal_form.rs`, `compatibility.rs`: normalizing and comparing.
//! - `records/`: records from and to JSON.
//! - `limits.rs`: what all this may cost.
//!
//! # Invariants
//! - Every tree of a [`Schema`] comes from the parser, which bounds its depth and size.
//! - What is printed for storing can be parsed again.

mod built_in;
mod compatibility;
mod descriptor;
mod features;
mod limits;
mod names;
mod normal_form;
mod parser;
mod printer;
mod records;
mod scanner;
#[cfg(test)]
mod tests;
mod tree;
mod wire;

use std::collections::HashSet;
use std::fmt::Display;
use std::sync::OnceLock;

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD};

use self::limits::Budget;
use self::names::Names;
use self::printer::{Extensions, print};
pub use self::records::FieldNames;
use self::records::Layout;
use self::tree::File;
use crate::record::{Line, Notation};
use crate::{Fidelity, Import, Origin, Result, SchemaError, TEXT_BYTES_MAX};

/// What Confluent's registry calls the file in a descriptor.
const FILE_NAME: &str = "default";

/// A reason may quote the input, so it is cut.
fn invalid(reason: impl Display) -> SchemaError {
    SchemaError::new(format!("{:.1000}", reason.to_string()))
}

fn too_long() -> SchemaError {
    invalid(format!("the limit is {TEXT_BYTES_MAX} bytes of text"))
}

pub struct Schema {
    file: Box<File>,
    /// What the file came as, unless that was a text.
    descriptor: Option<Vec<u8>>,
    imports: Vec<File>,
    imported_elements: usize,
    layout: OnceLock<Result<Layout>>,
}

impl Schema {
    pub fn parse(text: &str, imports: &[Import], origin: Origin) -> Result<Self> {
        let elements = Budget::elements();
        let read_import = |Import { name, text }: &Import| {
            read(name, text, &elements).map_err(|error| invalid(format!("in '{name}': {error}")))
        };
        let imports = imports.iter().map(read_import).collect::<Result<_>>()?;
        let imported_elements = elements.spent();
        let file = Box::new(read(FILE_NAME, text, &elements)?);
        let schema = Self {
            file,
            descriptor: descriptor_bytes(text),
            imports,
            imported_elements,
            layout: OnceLock::new(),
        };
        if origin == Origin::New {
            let File { body, services, .. } = &*schema.file;
            let messages = body.messages.iter().map(|it| &it.name);
            require_distinct(messages.chain(body.enums.iter().map(|it| &it.name)))?;
            require_distinct(services.iter().map(|it| &it.name))?;
            // This looks every type up.
            schema.normalized()?;
        }
        Ok(schema)
    }

    fn names(&self) -> Result<Names<'_>> {
        Names::new(self.imports.iter().chain([&*self.file]))
    }

    fn normalized(&self) -> Result<File> {
        normal_form::normalized(&self.file, &self.names()?, Fidelity::Faithful)
    }

    pub fn text(&self, normalize: bool) -> Result<String> {
        let text = if normalize {
            print(&self.normalized()?, Extensions::Shown)?
        } else {
            print(&self.file, Extensions::Shown)?
        };
        // Printing can add levels and elements, as when a repeated key becomes a list.
        let elements = Budget::elements();
        elements.spend(self.imported_elements)?;
        parser::parse(FILE_NAME, &text, &elements)?;
        Ok(text)
    }

    /// `None` where it cannot differ from the text.
    pub fn former_text(&self, normalize: bool) -> Option<String> {
        let mut file = match &self.descriptor {
            Some(bytes) => {
                read_descriptor(FILE_NAME, bytes, Fidelity::Former, &Budget::elements()).ok()?
            }
            None if self.file.syntax.is_edition() => return None,
            None if normalize || self.file.body.extends_with_group() => File::clone(&self.file),
            None => return None,
        };
        file.body.remove_extending_groups();
        if normalize {
            let names = Names::new(self.imports.iter().chain([&file])).ok()?;
            file = normal_form::normalized(&file, &names, Fidelity::Former).ok()?;
        }
        print(&file, Extensions::Shown).ok()
    }

    pub fn formatted_text(&self, format: &str) -> Result<Option<String>> {
        match format {
            "ignore_extensions" => print(&self.file, Extensions::Hidden).map(Some),
            "serialized" => {
                let bytes = descriptor::write(&self.file, &self.names()?)?;
                if bytes.0.len() > TEXT_BYTES_MAX / 4 * 3 {
                    return Err(too_long());
                }
                Ok(Some(BASE64_STANDARD.encode(bytes)))
            }
            _ => Ok(None),
        }
    }

    pub fn incompatibilities(&self, writer: &Self) -> Result<Vec<String>> {
        compatibility::incompatibilities(self, writer)
    }

    /// The full name of the first message.
    pub fn name(&self) -> Option<String> {
        let file = records::file_with_messages(&self.file, &self.names().ok()?);
        let name = format!("{}.{}", file.package, file.body.messages.first()?.name);
        Some(name.trim_start_matches('.').to_owned())
    }

    pub fn encode(&self, json: &str, message: Option<&str>, notation: Notation) -> Result<Vec<u8>> {
        self.layout()?.encode(json, message, notation)
    }

    pub fn decode(
        &self,
        payload: &[u8],
        notation: Notation,
        names: FieldNames,
        out: Line,
    ) -> Result<String> {
        self.layout()?.decode(payload, notation, names, out)
    }

    pub fn message_name(&self, mut payload: &[u8]) -> Option<String> {
        Some(self.layout().ok()?.read_path(&mut payload).ok()?.name.clone())
    }

    fn layout(&self) -> Result<&Layout> {
        let layout = self.layout.get_or_init(|| Layout::new(&self.file, &self.names()?));
        layout.as_ref().map_err(SchemaError::clone)
    }
}

/// No declaration can be mistaken for base64, since each has a semicolon or a brace.
fn descriptor_bytes(text: &str) -> Option<Vec<u8>> {
    BASE64_STANDARD_NO_PAD.decode(text.trim().trim_end_matches('=')).ok()
}

fn read(name: &str, text: &str, elements: &Budget) -> Result<File> {
    let Some(bytes) = descriptor_bytes(text) else { return parser::parse(name, text, elements) };
    read_descriptor(name, &bytes, Fidelity::Faithful, elements)
        .map_err(|error| invalid(format!("in the base64 of a descriptor: {error}")))
}

fn read_descriptor(
    name: &str,
    bytes: &[u8],
    fidelity: Fidelity,
    elements: &Budget,
) -> Result<File> {
    let text = print(&descriptor::read(bytes, fidelity)?, Extensions::Shown)?;
    parser::parse(name, &text, elements)
}

fn require_distinct<'a>(mut names: impl Iterator<Item = &'a String>) -> Result<()> {
    let mut seen = HashSet::new();
    let repeated = names.find(|name| !seen.insert(*name));
    repeated.map_or(Ok(()), |name| Err(invalid(format!("'{name}' is defined twice"))))
}
