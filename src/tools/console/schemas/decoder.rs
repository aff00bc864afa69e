//! Turns keys and values into JSON, by the schemas that they name.

use std::collections::HashMap;

use ottla_protocol::batch::RecordHeader;
use ottla_registry::{SchemaId, Side};
use ottla_schema::Schema;

use super::definition;
use crate::ToolResult;
use crate::client::properties::ClientProperties;
use crate::client::registry::RegistryClient;
use crate::console::serialization_exception;

const CACHED_SCHEMAS_MAX: usize = 1000;
const ID_DESERIALIZERS: [&str; 2] = [
    "io.confluent.kafka.serializers.schema.id.DualSchemaIdDeserializer",
    "io.confluent.kafka.serializers.schema.id.PrefixSchemaIdDeserializer",
];

pub struct RecordDecoder {
    client: RegistryClient,
    schemas: HashMap<SchemaId, Schema>,
    /// `None` where ids are not printed.
    id_separator: Option<String>,
    null_literal: String,
    keeps_field_names: bool,
    /// For each side, whether its id may be in a header.
    reads_headers: [bool; 2],
}

impl RecordDecoder {
    #[rustfmt::skip]
    pub const KEYS: &[&str] = &[
        "key.schema.id.deserializer", "preserve.json.field.name", "print.schema.ids",
        "schema.id.separator", "schema.registry.url", "value.schema.id.deserializer",
    ];

    pub fn new(properties: &mut ClientProperties) -> ToolResult<Self> {
        let client = RegistryClient::new(properties)?;
        let text = |key, default| properties.verbatim(key).unwrap_or(default).to_owned();
        let flag = |key| properties.flag(key).unwrap_or(false);
        let reads_headers = |side: Side| {
            let class =
                properties.choice(&side.property("schema.id.deserializer"), &ID_DESERIALIZERS);
            class.map(|class| class == ID_DESERIALIZERS[0])
        };
        Ok(Self {
            client,
            schemas: HashMap::new(),
            id_separator: flag("print.schema.ids").then(|| text("schema.id.separator", "\t")),
            null_literal: text("null.literal", "null"),
            keeps_field_names: flag("preserve.json.field.name"),
            reads_headers: [reads_headers(Side::Key)?, reads_headers(Side::Value)?],
        })
    }

    pub fn decode(
        &mut self,
        side: Side,
        data: Option<&[u8]>,
        headers: &[RecordHeader],
    ) -> ToolResult<String> {
        let Some(data) = data else {
            return Ok(self.with_id(self.null_literal.clone(), &self.null_literal));
        };
        let headers = if self.reads_headers[side as usize] { headers } else { &[] };
        let header = headers.iter().rfind(|it| it.key == side.header());
        let parts = SchemaId::read(data, header.and_then(|it| it.value.as_deref()));
        let (id, payload) = parts.ok_or_else(|| {
            serialization_exception(match side {
                Side::Key => "Unknown magic byte! The key names no schema; set key.deserializer.",
                Side::Value => "Unknown magic byte! The value names no schema.",
            })
        })?;
        if !self.schemas.contains_key(&id) {
            if self.schemas.len() == CACHED_SCHEMAS_MAX {
                self.schemas.clear();
            }
            let definition = definition::fetch(&mut self.client, &id.route(), None)?;
            self.schemas.insert(id, definition::parse(&mut self.client, &definition)?);
        }
        let json = self.schemas[&id].decode(&payload, self.keeps_field_names).map_err(|error| {
            let side = side.name();
            serialization_exception(&format!("Error deserializing the {side} for id {id}: {error}"))
        })?;
        Ok(self.with_id(json, id))
    }

    fn with_id(&self, text: String, id: impl std::fmt::Display) -> String {
        match &self.id_separator {
            Some(separator) => format!("{text}{separator}{id}"),
            None => text,
        }
    }
}
