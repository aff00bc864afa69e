//! Turns the JSON of keys and values into records, by the schemas that the properties choose.

use ottla_protocol::batch::RecordHeader;
use ottla_registry::{Definition, SchemaId, Side, message_path_bytes, subject_route};
use ottla_schema::{Schema, SchemaType};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::definition;
use crate::admin::config_exception;
use crate::client::properties::{ClientProperties, read_text_file};
use crate::client::registry::RegistryClient;
use crate::console::{serialization_exception, unknown_class};
use crate::java::{join, parse_number};
use crate::output::warn;
use crate::{Exception, ToolError, ToolResult, ensure};

const STRATEGIES: [&str; 3] = [
    "io.confluent.kafka.serializers.subject.TopicNameStrategy",
    "io.confluent.kafka.serializers.subject.RecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
];
const ID_SERIALIZERS: [&str; 2] = [
    "io.confluent.kafka.serializers.schema.id.PrefixSchemaIdSerializer",
    "io.confluent.kafka.serializers.schema.id.HeaderSchemaIdSerializer",
];
const NO_RULES: &str = "This tool runs no rules, such as those that encrypt fields.";

type Serializer = fn(&str) -> Result<Vec<u8>, Exception>;

#[rustfmt::skip]
const SERIALIZERS: &[(&str, Serializer)] = &[
    ("String",  |text| Ok(text.into())),
    ("Short",   |text| Ok(parse_number::<i16>(text)?.to_be_bytes().into())),
    ("Integer", |text| Ok(parse_number::<i32>(text)?.to_be_bytes().into())),
    ("Long",    |text| Ok(parse_number::<i64>(text)?.to_be_bytes().into())),
];

pub struct RecordEncoder {
    client: RegistryClient,
    /// One for each side.
    fields: [FieldEncoder; 2],
}

enum FieldEncoder {
    Plain(Serializer),
    Schema(Box<SchemaEncoder>),
}

impl RecordEncoder {
    #[rustfmt::skip]
    pub const KEYS: &[&str] = &[
        "auto.register", "auto.register.schemas", "key.serializer", "normalize.schemas",
        "schema.registry.url", "use.latest.version", "use.schema.id",
        "key.metadata", "key.refs", "key.schema", "key.schema.file", "key.schema.full.name",
        "key.schema.id", "key.schema.id.serializer", "key.subject.name.strategy",
        "value.metadata", "value.refs", "value.schema", "value.schema.file", "value.schema.full.name",
        "value.schema.id", "value.schema.id.serializer", "value.subject.name.strategy",
    ];

    pub fn new(
        schema_type: SchemaType,
        properties: &ClientProperties,
        mut client: RegistryClient,
    ) -> ToolResult<Self> {
        properties.reject_classes(&["context.name.strategy"])?;
        let rules = ["key.rule.set", "value.rule.set"];
        ensure(rules.iter().all(|key| properties.non_empty(key).is_none()), NO_RULES)?;
        let mut by_schema = |side| {
            let encoder = SchemaChoice { schema_type, side, properties }.encoder(&mut client);
            encoder.map(|it| FieldEncoder::Schema(Box::new(it)))
        };
        let key = match properties.non_empty("key.serializer") {
            _ if properties.flag("parse.key") != Some(true) => {
                FieldEncoder::Plain(SERIALIZERS[0].1)
            }
            Some(class) if !super::uses_registry(class) => FieldEncoder::Plain(serializer(class)?),
            _ => by_schema(Side::Key)?,
        };
        Ok(Self { fields: [key, by_schema(Side::Value)?], client })
    }

    pub fn encode(
        &mut self,
        side: Side,
        text: Option<&[u8]>,
        headers: &mut Vec<RecordHeader>,
    ) -> ToolResult<Option<Vec<u8>>> {
        let Some(text) = text.map(String::from_utf8_lossy) else { return Ok(None) };
        match &mut self.fields[side as usize] {
            FieldEncoder::Plain(serialize) => Ok(Some(serialize(&text)?)),
            FieldEncoder::Schema(encoder) => encoder.encode(&text, headers, &mut self.client),
        }
    }
}

fn serializer(class: &str) -> ToolResult<Serializer> {
    const PACKAGE: &str = "org.apache.kafka.common.serialization.";
    let name = class.strip_prefix(PACKAGE).and_then(|name| name.strip_suffix("Serializer"));
    SERIALIZERS.iter().find(|row| Some(row.0) == name).map(|row| row.1).ok_or_else(|| {
        let names = join(SERIALIZERS.iter().map(|row| row.0), ",");
        unknown_class(class, format!("{PACKAGE}{{{names}}}Serializer"))
    })
}

struct SchemaEncoder {
    side: Side,
    definition: Definition,
    schema: Schema,
    message: Option<String>,
    uses_header: bool,
    /// The route that registers the schema or looks it up. The first valid record calls it, so a
    /// mistaken command leaves no version behind.
    pending_route: Option<String>,
}

impl SchemaEncoder {
    fn encode(
        &mut self,
        text: &str,
        headers: &mut Vec<RecordHeader>,
        client: &mut RegistryClient,
    ) -> ToolResult<Option<Vec<u8>>> {
        let schema_type = self.definition.schema_type;
        let mut payload = self.schema.encode(text, self.message.as_deref()).map_err(|error| {
            let side = self.side.name();
            serialization_exception(&format!("Invalid {side}: {error}"))
        })?;
        // Confluent's serializer makes a tombstone of Avro's null.
        if schema_type == SchemaType::Avro && text.trim() == "null" {
            return Ok(None);
        }
        let id = self.id(client)?;
        if !self.uses_header {
            return Ok(Some(id.prepend_to(&payload)));
        }
        let has_path = schema_type == SchemaType::Protobuf;
        let data = payload.split_off(if has_path { message_path_bytes(&payload) } else { 0 });
        let value = Some(id.prepend_to(&payload).into());
        headers.push(RecordHeader { key: self.side.header().into(), value });
        Ok(Some(data))
    }

    fn id(&mut self, client: &mut RegistryClient) -> ToolResult<SchemaId> {
        if let Some(route) = &self.pending_route {
            let answer = fetch(client, route, Some(&json!(self.definition)))?;
            (self.definition.id, self.definition.guid) = (answer.id, answer.guid);
            self.pending_route = None;
        }
        let Definition { id, guid, .. } = &self.definition;
        let (id, name) = match self.uses_header {
            true => (guid.as_ref().and_then(|it| it.parse().ok()).map(SchemaId::Guid), "GUID"),
            false => (id.map(SchemaId::Number), "id"),
        };
        id.ok_or_else(|| ToolError::message(format!("The registry gives the schema no {name}.")))
    }
}

/// Refuses a schema whose records would otherwise be sent unchecked or in the clear.
fn fetch(client: &mut RegistryClient, route: &str, body: Option<&Value>) -> ToolResult<Definition> {
    let definition = definition::fetch(client, route, body)?;
    let kinds = ["domainRules", "encodingRules"];
    let is_plain = kinds.iter().all(|kind| definition.rule_set[kind][0].is_null());
    ensure(is_plain, format!("The schema has rules. {NO_RULES}")).map(|()| definition)
}

fn fetch_by_id(client: &mut RegistryClient, id: i32) -> ToolResult<Definition> {
    Ok(Definition { id: Some(id), ..fetch(client, &SchemaId::Number(id).route(), None)? })
}

/// The properties that choose the schema of one side.
struct SchemaChoice<'a> {
    schema_type: SchemaType,
    side: Side,
    properties: &'a ClientProperties,
}

impl SchemaChoice<'_> {
    fn encoder(&self, client: &mut RegistryClient) -> ToolResult<SchemaEncoder> {
        let Self { side, properties, .. } = *self;
        let id_class =
            properties.choice(&side.property("schema.id.serializer"), &ID_SERIALIZERS)?;
        let registers = properties.boolean("auto.register", true)?
            && properties.boolean("auto.register.schemas", true)?;
        let normalizes = properties.boolean("normalize.schemas", false)?;
        let uses_latest = properties.boolean("use.latest.version", false)?;
        let fixed_id = properties.number::<i32>("use.schema.id")?.filter(|id| *id >= 0);
        let has_override = uses_latest || fixed_id.is_some();

        let given = self.given_definition(client)?;
        let given_schema = given.as_ref().map(|it| self.parse(it, client)).transpose()?;
        let message = self.text("schema.full.name").map(str::to_owned);
        let name = message.clone().or_else(|| given_schema.as_ref()?.name());
        let subject = || self.subject(name.as_deref()).map(|it| subject_route(&it));
        let mut pending_route = None;
        let (definition, schema) = match given.zip(given_schema) {
            Some(given) if registers || !has_override => {
                if has_override {
                    warn("Warning: use.latest.version and use.schema.id need auto.register=false.");
                }
                let action = if registers { "/versions" } else { "" };
                pending_route = Some(format!("{}{action}?normalize={normalizes}", subject()?));
                given
            }
            _ => {
                let definition = match fixed_id {
                    Some(id) => fetch_by_id(client, id)?,
                    None if uses_latest => fetch(client, &(subject()? + "/versions/latest"), None)?,
                    None => return Err(self.missing_schema().into()),
                };
                let schema = self.parse(&definition, client)?;
                (definition, schema)
            }
        };
        let uses_header = id_class == ID_SERIALIZERS[1];
        Ok(SchemaEncoder { side, definition, schema, message, uses_header, pending_route })
    }

    fn given_definition(&self, client: &mut RegistryClient) -> ToolResult<Option<Definition>> {
        let id = self.properties.number(&self.side.property("schema.id"))?;
        let schema = match (id, self.text("schema"), self.text("schema.file")) {
            (Some(id), ..) => return fetch_by_id(client, id).map(Some),
            (_, Some(text), _) => text.to_owned(),
            (.., Some(path)) => read_text_file(path.as_ref())?,
            _ => return Ok(None),
        };
        Ok(Some(Definition {
            schema_type: self.schema_type,
            schema,
            references: self.json("refs")?,
            metadata: self.json("metadata")?,
            ..Definition::default()
        }))
    }

    fn parse(&self, definition: &Definition, client: &mut RegistryClient) -> ToolResult<Schema> {
        let (side, actual, own) = (self.side.name(), definition.schema_type, self.schema_type);
        let mismatch =
            format!("The {side} schema is of type {actual:?}, but this tool writes {own:?}.");
        ensure(actual == own, mismatch)?;
        definition::parse(client, definition)
    }

    fn subject(&self, record_name: Option<&str>) -> ToolResult<String> {
        let key = self.side.property("subject.name.strategy");
        let topic = self.properties.get("topic").unwrap_or_default();
        let strategy = self.properties.choice(&key, &STRATEGIES)?;
        match record_name {
            _ if strategy == STRATEGIES[0] => Ok(self.side.subject(topic)),
            Some(name) if strategy == STRATEGIES[1] => Ok(name.to_owned()),
            Some(name) => Ok(format!("{topic}-{name}")),
            None => {
                let text = format!("This {key} needs a record, a message or a schema with a title");
                Err(config_exception(text).into())
            }
        }
    }

    fn missing_schema(&self) -> Exception {
        let (side, key) = (self.side.name(), self.side.property("schema"));
        config_exception(format!(
            "Must provide the {side} schema in either {key}, {key}.id, or {key}.file"
        ))
    }

    fn text(&self, name: &str) -> Option<&str> {
        self.properties.non_empty(&self.side.property(name))
    }

    fn json<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, Exception> {
        let invalid =
            |error| config_exception(format!("Invalid {}: {error}", self.side.property(name)));
        self.text(name).map(serde_json::from_str).transpose().map_err(invalid)
    }
}
