//! What a name means in a scope.
//!
//! As in Confluent's registry, a file sees all references and built-in files, imported or not.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use super::limits::Budget;
use super::parser::clean_path;
use super::tree::{Body, Enum, Field, File, Message};
use super::{Result, built_in, invalid};

/// What a look-up costs beside the bytes of its key.
pub const LOOKUP_STEPS: usize = 32;

static BUILT_IN: LazyLock<Index<'static>> =
    LazyLock::new(|| Names::new(built_in::files()).expect("the built-in files are small").index);

pub struct Symbol<'a> {
    /// The full name, with a leading dot. A scope has the same form, and the outermost is empty.
    pub name: Arc<str>,
    pub file: &'a File,
    pub definition: Definition<'a>,
    /// See [`Message::map_entry`].
    pub map_entry: Option<[&'a str; 2]>,
}

#[derive(Clone, Copy)]
pub enum Definition<'a> {
    Message(&'a Message),
    Enum(&'a Enum),
    Extension(&'a Field),
}

#[derive(Clone, Copy)]
pub enum Space {
    Types,
    Extensions,
}

#[derive(Default)]
struct Index<'a> {
    files: HashMap<String, &'a File>,
    spaces: [HashMap<Arc<str>, Symbol<'a>>; 2],
}

/// The names of a schema and its imports, for the time of one operation.
pub struct Names<'a> {
    index: Index<'a>,
    pub steps: Budget,
}

pub fn package_scope(file: &File) -> String {
    if file.package.is_empty() { String::new() } else { format!(".{}", file.package) }
}

impl<'a> Names<'a> {
    /// A later definition hides an earlier one.
    pub fn new(files: impl IntoIterator<Item = &'a File>) -> Result<Self> {
        let mut names = Self { index: Index::default(), steps: Budget::steps() };
        for file in files {
            names.index.files.entry(clean_path(&file.name)).or_insert(file);
            names.declare(file, &package_scope(file), &file.body, Vec::new())?;
        }
        Ok(names)
    }

    fn declare(
        &mut self,
        file: &'a File,
        scope: &str,
        body: &'a Body,
        groups: Vec<&'a Message>,
    ) -> Result<()> {
        let fields = body.extends.iter().flat_map(|extend| &extend.fields);
        let groups = groups.into_iter().chain(fields.clone().filter_map(Field::group));
        let messages =
            body.messages.iter().chain(groups).map(|it| (&it.name, Definition::Message(it)));
        let enums = body.enums.iter().map(|it| (&it.name, Definition::Enum(it)));
        let extensions = fields.map(|it| (&it.name, Definition::Extension(it)));
        for (name, definition) in messages.chain(enums).chain(extensions) {
            let name: Arc<str> = self.join(scope, name)?.into();
            let (space, map_entry) = match definition {
                Definition::Message(message) => {
                    let groups = message.all_fields().filter_map(Field::group).collect();
                    self.declare(file, &name, &message.body, groups)?;
                    (Space::Types, message.map_entry())
                }
                Definition::Enum(_) => (Space::Types, None),
                Definition::Extension(_) => (Space::Extensions, None),
            };
            let symbol = Symbol { name: name.clone(), file, definition, map_entry };
            self.index.spaces[space as usize].insert(name, symbol);
        }
        Ok(())
    }

    pub fn join(&self, scope: &str, name: &str) -> Result<String> {
        self.steps.spend(LOOKUP_STEPS + scope.len() + name.len())?;
        Ok([scope, name].join("."))
    }

    pub fn file(&self, path: &str) -> Option<&'a File> {
        let built_in = || built_in::may_have(path).then(|| BUILT_IN.files.get(path)).flatten();
        self.index.files.get(path).or_else(built_in).copied()
    }

    /// Tries the innermost scope first.
    pub fn find(&self, space: Space, scope: &str, name: &str) -> Result<Option<&Symbol<'a>>> {
        let (mut scope, name) = name.strip_prefix('.').map_or((scope, name), |name| ("", name));
        loop {
            let candidate = self.join(scope, name)?;
            let mut symbol = self.index.spaces[space as usize].get(&*candidate);
            if symbol.is_none() && built_in::may_have(&candidate[1..]) {
                symbol = BUILT_IN.spaces[space as usize].get(&*candidate);
            }
            match scope.rsplit_once('.') {
                Some((outer, _)) if symbol.is_none() => scope = outer,
                _ => return Ok(symbol),
            }
        }
    }

    pub fn require_type(&self, scope: &str, name: &str) -> Result<&Symbol<'a>> {
        self.find(Space::Types, scope, name)?.ok_or_else(|| {
            let place = scope.strip_prefix('.').unwrap_or("the file");
            invalid(format!(
                "the type '{name}' in {place} is not defined by the schema or its references"
            ))
        })
    }
}
