//! The schemas that records name. Each page asks the registry as its user, and only parsing is cached.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use serde::Deserialize;
use uuid::Uuid;

use crate::PageError;
use crate::page::PageResult;
use crate::text::{link, url_encode};
use crate::visit::Visit;
use ottla_base::common::lock;
use ottla_schema::{Import, Origin, Schema, SchemaType, TEXT_BYTES_MAX};

/// The text of the schemas that a node or a step keeps. Parsed, they take some ten times as much.
pub const CACHE_BYTES_MAX: usize = 1 << 20;
const REFERENCE_DEPTH_MAX: usize = 100;
/// What a schema counts for besides its text.
const ENTRY_BYTES: usize = 2048;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchemaId {
    Number(i32),
    Guid(Uuid),
}

impl SchemaId {
    /// Splits off the id with which Confluent's serializers begin a payload or a header.
    pub fn split(bytes: &[u8]) -> Option<(Self, &[u8])> {
        match bytes.split_first()? {
            (0, rest) => rest
                .split_first_chunk()
                .map(|(id, rest)| (Self::Number(i32::from_be_bytes(*id)), rest)),
            (1, rest) => {
                rest.split_first_chunk().map(|(id, rest)| (Self::Guid(Uuid::from_bytes(*id)), rest))
            }
            _ => None,
        }
    }
}

/// Its keys are GUIDs, which follow from the content. An id may get another schema after a deletion.
#[derive(Default)]
pub struct SchemaCache {
    entries: HashMap<String, Arc<Schema>>,
    bytes: usize,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Definition {
    id: i32,
    guid: String,
    subject: String,
    schema_type: SchemaType,
    references: Vec<Reference>,
    schema: String,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i32,
}

impl Definition {
    fn read(visit: &Visit, target: &str) -> PageResult<Self> {
        if !visit.has_registry() {
            return Err(PageError::not_found("This cluster has no schema registry."));
        }
        serde_json::from_value(visit.read_registry(target, None)?).map_err(PageError::unavailable)
    }
}

pub struct RegisteredSchema {
    pub id: i32,
    pub subject: String,
    pub schema_type: SchemaType,
    pub schema: Arc<Schema>,
    pub size_bytes: usize,
}

impl RegisteredSchema {
    /// The topic's usual `subject` leads to the right context, but a schema need not have it.
    pub fn by_id(visit: &Visit, id: SchemaId, subject: &str) -> PageResult<Self> {
        let (id, subject) = match id {
            SchemaId::Number(id) => (id, subject.to_owned()),
            SchemaId::Guid(guid) => {
                Definition::read(visit, &format!("/schemas/guids/{guid}"))?;
                let ids = visit.read_registry(&format!("/schemas/guids/{guid}/ids"), None)?;
                let context = ids[0]["context"].as_str().unwrap_or(".");
                (ids[0]["id"].as_i64().unwrap_or(0) as i32, format!(":{context}:"))
            }
        };
        let target = format!("/schemas/ids/{id}");
        let definition = match Definition::read(visit, &link(&target, &[("subject", &subject)])) {
            Err(error) if error.status == 404 => Definition::read(visit, &target),
            definition => definition,
        };
        Self::new(visit, Definition { id, ..definition? })
    }

    pub fn latest(visit: &Visit, subject: &str) -> PageResult<Self> {
        Self::new(
            visit,
            Definition::read(visit, &format!("/subjects/{}/versions/latest", url_encode(subject)))?,
        )
    }

    fn new(visit: &Visit, definition: Definition) -> PageResult<Self> {
        // The same references may mean other schemas in another context, or after a deletion.
        let mut imports = Imports::default();
        imports.add_those_of(visit, &definition, 0)?;
        let Definition { id, guid, subject, schema_type, schema: text, .. } = definition;
        let (key, size_bytes) = (guid + &imports.guids, ENTRY_BYTES + text.len() + imports.bytes);
        let cached = lock(&visit.node.records.schemas).entries.get(&key).cloned();
        if let Some(schema) = cached {
            return Ok(Self { id, subject, schema_type, schema, size_bytes });
        }
        let schema = Arc::new(
            Schema::parse(schema_type, &text, &imports.list, Origin::Stored)
                .map_err(PageError::invalid)?,
        );
        if size_bytes <= CACHE_BYTES_MAX {
            let mut cache = lock(&visit.node.records.schemas);
            if cache.bytes + size_bytes > CACHE_BYTES_MAX {
                *cache = SchemaCache::default();
            }
            cache.bytes += size_bytes;
            cache.entries.insert(key, schema.clone());
        }
        Ok(Self { id, subject, schema_type, schema, size_bytes })
    }

    pub fn format_name(&self) -> &'static str {
        match self.schema_type {
            SchemaType::Avro => "Avro",
            SchemaType::Json => "JSON Schema",
            SchemaType::Protobuf => "Protobuf",
        }
    }
}

#[derive(Default)]
struct Imports {
    list: Vec<Import>,
    names: HashSet<String>,
    guids: String,
    bytes: usize,
}

impl Imports {
    fn add_those_of(&mut self, visit: &Visit, user: &Definition, depth: usize) -> PageResult<()> {
        let context_end = user.subject.strip_prefix(":.").and_then(|rest| rest.find(':'));
        for Reference { name, subject, version } in &user.references {
            if !self.names.insert(name.clone()) {
                continue;
            }
            if depth == REFERENCE_DEPTH_MAX || self.bytes > TEXT_BYTES_MAX {
                return Err(PageError::invalid("The schema has too many references."));
            }
            // A reference without a context is in that of its schema.
            let context = context_end
                .filter(|_| !subject.starts_with(":."))
                .map_or("", |end| &user.subject[..end + 3]);
            let subject = [context, subject].concat();
            let used = Definition::read(
                visit,
                &format!("/subjects/{}/versions/{version}?deleted=true", url_encode(&subject)),
            )?;
            self.bytes += ENTRY_BYTES + used.schema.len();
            self.guids += &used.guid;
            self.add_those_of(visit, &used, depth + 1)?;
            self.list.push(Import { name: name.clone(), text: used.schema.into() });
        }
        Ok(())
    }
}
