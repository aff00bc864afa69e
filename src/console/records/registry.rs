//! The schemas that records name. Each page asks the registry as its user, and only parsing is cached.

use std::collections::HashMap;
use std::sync::Arc;

use crate::PageError;
use crate::page::PageResult;
use crate::text::link;
use crate::visit::Visit;
use ottla_base::common::lock;
use ottla_registry::{Definition, SchemaId, subject_route};
use ottla_schema::{Origin, Schema, SchemaType};

/// The text of the schemas that a node or a step keeps. Parsed, they take some ten times as much.
pub const CACHE_BYTES_MAX: usize = 1 << 20;
/// What a schema counts for besides its text.
const ENTRY_BYTES: usize = 2048;

/// Its keys are GUIDs, which follow from the content. An id may get another schema after a deletion.
#[derive(Default)]
pub struct SchemaCache {
    entries: HashMap<String, Arc<Schema>>,
    bytes: usize,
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
    pub size_bytes: usize,
}

impl RegisteredSchema {
    /// The topic's usual `subject` leads to the right context, but a schema need not have it.
    pub fn by_id(visit: &Visit, id: SchemaId, subject: &str) -> PageResult<Self> {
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
        Self::new(visit, Definition { id: Some(id), ..definition? })
    }

    pub fn latest(visit: &Visit, subject: &str) -> PageResult<Self> {
        Self::new(visit, fetch(visit, &(subject_route(subject) + "/versions/latest"))?)
    }

    fn new(visit: &Visit, definition: Definition) -> PageResult<Self> {
        // The same references may mean other schemas in another context, or after a deletion.
        let (mut key, mut size_bytes) = (String::new(), 0);
        let mut note = |part: &Definition| {
            key.push_str(part.guid.as_deref().unwrap_or_default());
            size_bytes += ENTRY_BYTES + part.schema.len();
        };
        note(&definition);
        let imports = definition.imports(|route| fetch(visit, route).inspect(&mut note))?;
        let Definition { id, subject, schema_type, schema: text, .. } = definition;
        let (id, subject) = (id.unwrap_or_default(), subject.unwrap_or_default());
        let cached = lock(&visit.node.records.schemas).entries.get(&key).cloned();
        if let Some(schema) = cached {
            return Ok(Self { id, subject, schema_type, schema, size_bytes });
        }
        let schema = Arc::new(
            Schema::parse(schema_type, &text, &imports, Origin::Stored)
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
