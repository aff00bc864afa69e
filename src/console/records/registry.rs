//! The schemas that records name. Each page asks the registry as its user, and only parsing is cached.

use std::collections::HashMap;
use std::sync::Arc;

use super::memory::{Charge, Memory};
use crate::PageError;
use crate::page::PageResult;
use crate::text::link;
use crate::visit::Visit;
use ottla_base::common::lock;
use ottla_registry::{Definition, SchemaId, subject_route};
use ottla_schema::{Origin, Schema, SchemaType};

/// The memory of the schemas that a node keeps.
const CACHE_BYTES_MAX: usize = 40 << 20;
/// The cache grows only while this many times its size is free.
const CACHE_SHARE_DIVISOR: usize = 8;
/// What a parsed schema takes for each byte of its text, and besides that.
const MEMORY_FACTOR: usize = 40;
const ENTRY_BYTES: usize = 16 << 10;

/// Its keys are GUIDs, which follow from the content. An id may get another schema after a deletion.
#[derive(Default)]
pub struct SchemaCache {
    entries: HashMap<String, Arc<Schema>>,
    bytes: usize,
}

impl SchemaCache {
    fn offer(&mut self, visit: &Visit, key: String, schema: &Arc<Schema>, size_bytes: usize) {
        let fits = |bytes| {
            bytes <= CACHE_BYTES_MAX
                && Memory::of(visit).charge(CACHE_SHARE_DIVISOR * bytes).is_ok()
        };
        if !fits(size_bytes) {
            return;
        }
        if !fits(self.bytes + size_bytes) {
            *self = Self::default();
        }
        self.bytes += size_bytes;
        self.entries.insert(key, schema.clone());
    }
}

fn fetch(visit: &Visit, target: &str) -> PageResult<Definition> {
    if !visit.has_registry() {
        return Err(PageError::not_found("This cluster has no schema registry."));
    }
    crate::schemas::read(visit, target)
}

pub struct RegisteredSchema {
    pub id: i32,
    pub subject: String,
    pub schema_type: SchemaType,
    pub schema: Arc<Schema>,
    /// A cached schema is charged too, because it may leave the cache while it is in use.
    pub charge: Charge,
}

impl RegisteredSchema {
    /// The topic's usual `subject` leads to the right context, but a schema need not have it.
    pub fn by_id(visit: &Visit, id: SchemaId, subject: &str, memory: &Memory) -> PageResult<Self> {
        let (id, subject) = match id {
            SchemaId::Number(id) => (id, subject.to_owned()),
            SchemaId::Guid(_) => {
                fetch(visit, &id.route())?;
                let ids = visit.read_registry(&(id.route() + "/ids"), None)?;
                let context = ids[0]["context"].as_str().unwrap_or(".");
                (ids[0]["id"].as_i64().unwrap_or(0) as i32, format!(":{context}:"))
            }
        };
        let target = SchemaId::Number(id).route();
        let definition = match fetch(visit, &link(&target, &[("subject", &subject)])) {
            Err(error) if error.status == 404 => fetch(visit, &target),
            definition => definition,
        };
        Self::new(visit, Definition { id: Some(id), ..definition? }, memory)
    }

    pub fn latest(visit: &Visit, subject: &str, memory: &Memory) -> PageResult<Self> {
        Self::new(visit, fetch(visit, &(subject_route(subject) + "/versions/latest"))?, memory)
    }

    fn new(visit: &Visit, definition: Definition, memory: &Memory) -> PageResult<Self> {
        // The same references may mean other schemas in another context, or after a deletion.
        let mut key = String::new();
        let mut charge = memory.charge(0)?;
        let mut note = |part: Definition| {
            key.push_str(part.guid.as_deref().unwrap_or_default());
            charge.add(ENTRY_BYTES + MEMORY_FACTOR * part.schema.len())?;
            PageResult::Ok(part)
        };
        let definition = note(definition)?;
        let imports = definition.imports(|route| note(fetch(visit, route)?))?;
        let Definition { id, subject, schema_type, schema: text, .. } = definition;
        let cached = lock(&visit.node.records.schemas).entries.get(&key).cloned();
        let schema = match cached {
            Some(schema) => schema,
            None => {
                let schema = Schema::parse(schema_type, &text, &imports, Origin::Stored);
                let schema = Arc::new(schema.map_err(PageError::invalid)?);
                lock(&visit.node.records.schemas).offer(visit, key, &schema, charge.bytes());
                schema
            }
        };
        Ok(Self {
            id: id.unwrap_or_default(),
            subject: subject.unwrap_or_default(),
            schema_type,
            schema,
            charge,
        })
    }

    pub fn format_name(&self) -> &'static str {
        match self.schema_type {
            SchemaType::Avro => "Avro",
            SchemaType::Json => "JSON Schema",
            SchemaType::Protobuf => "Protobuf",
        }
    }
}
