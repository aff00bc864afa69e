//! Turns keys and values into JSON and back, by the schemas of the broker's own registry.

use std::borrow::Cow;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use super::read::StoredRecord;
use super::{Record, TestControl, TestError};
use ottla_broker::Broker;
use ottla_registry::{ApiError, Definition, RegistryRequest, SchemaId, Side, subject_route};
use ottla_schema::{DECODING_BYTES_MAX, Origin, Schema};

/// Binary data can look like ever new ids.
const DECODERS_MAX: usize = 1000;

struct RegisteredSchema {
    id: i32,
    schema: Schema,
}

/// Why the imports of a schema cannot be listed.
enum ImportError {
    Unfetched(String),
    Invalid(String),
}

impl From<ApiError> for ImportError {
    fn from(error: ApiError) -> Self {
        Self::Invalid(error.message)
    }
}

pub struct Registry(Arc<Broker>);

impl TestControl {
    pub(super) fn registry(&self) -> Result<Registry, TestError> {
        if !self.config.ottla.registry {
            let reason = "there are no schemas, because the setting `ottla.registry` is false";
            return Err(TestError::Invalid(reason.to_owned()));
        }
        Ok(Registry(self.awake_brokers().map_err(TestError::Conflict)?.brokers[0].clone()))
    }
}

impl Registry {
    async fn get(&self, route: &str) -> Result<Option<Bytes>, TestError> {
        let request = RegistryRequest::parse("GET", route, Bytes::new());
        let request = request.map_err(|error| TestError::Invalid(error.message))?;
        let response = self.0.serve_registry(Arc::new(request)).await;
        let text = || String::from_utf8_lossy(&response.body);
        match response.status() {
            200 => Ok(Some(response.body)),
            404 => Ok(None),
            _ => Err(TestError::Conflict(format!("the registry answers {route} with {}", text()))),
        }
    }

    async fn schema(&self, route: &str) -> Result<Option<RegisteredSchema>, TestError> {
        let unusable = |reason| TestError::Failure(format!("the schema at {route}: {reason}"));
        let parse = |body: &Bytes| serde_json::from_slice(body).map_err(|it| it.to_string());
        let Some(body) = self.get(route).await? else { return Ok(None) };
        let definition: Definition = parse(&body).map_err(unusable)?;
        let mut bodies = BTreeMap::new();
        // The listing cannot wait for the registry, so it is repeated until nothing is missing.
        let imports = loop {
            let listed = definition.imports(|route| match bodies.get(route) {
                Some(body) => parse(body).map_err(ImportError::Invalid),
                None => Err(ImportError::Unfetched(route.to_owned())),
            });
            match listed {
                Ok(imports) => break imports,
                Err(ImportError::Invalid(reason)) => return Err(unusable(reason)),
                Err(ImportError::Unfetched(route)) => {
                    let body = self.get(&route).await?;
                    let body = body.ok_or_else(|| unusable(format!("{route} is gone")))?;
                    bodies.insert(route, body);
                }
            }
        };
        let Definition { id, schema_type, schema: text, .. } = definition;
        let parse = move || Schema::parse(schema_type, &text, &imports, Origin::Stored);
        let parsed = self.0.env.tasks.spawn_blocking(parse).await;
        let parsed = parsed.map_err(|error| unusable(error.to_string()))?;
        let schema = parsed.map_err(|error| unusable(error.to_string()))?;
        Ok(Some(RegisteredSchema { id: id.unwrap_or_default(), schema }))
    }

    async fn latest(&self, topic: &str, side: Side) -> Result<Option<RegisteredSchema>, TestError> {
        self.schema(&format!("{}/versions/latest", subject_route(&side.subject(topic)))).await
    }
}

/// The latest schemas of topics' keys and values.
#[derive(Default)]
pub struct Encoders(BTreeMap<String, [Option<RegisteredSchema>; 2]>);

impl Encoders {
    pub async fn load(
        &mut self,
        registry: &Registry,
        topics: BTreeSet<String>,
    ) -> Result<(), TestError> {
        for topic in topics {
            if let Entry::Vacant(entry) = self.0.entry(topic) {
                let key = registry.latest(entry.key(), Side::Key).await?;
                let value = registry.latest(entry.key(), Side::Value).await?;
                entry.insert([key, value]);
            }
        }
        Ok(())
    }

    /// A side whose subject does not exist stays as it is.
    pub fn encode(&self, record: &mut Record, forms: [TextForm; 2]) -> Result<(), String> {
        let schemas = self.0.get(&record.topic).filter(|it| it.iter().any(Option::is_some));
        let Some(schemas) = schemas else {
            let subject = Side::Value.subject(&record.topic);
            return Err(format!("the subject `{subject}` has no schema; register one first"));
        };
        for (side, bytes) in Side::BOTH.into_iter().zip([&mut record.key, &mut record.value]) {
            let (Some(found), Some(bytes)) = (&schemas[side as usize], bytes) else { continue };
            let payload =
                encode_text(&found.schema, bytes, forms[side as usize]).map_err(|reason| {
                    format!("the {} does not fit schema {}: {reason}", side.name(), found.id)
                })?;
            *bytes = SchemaId::Number(found.id).prepend_to(&payload);
        }
        Ok(())
    }
}

/// How a key or a value was most likely meant. Java and Rust give both forms as text.
#[derive(Clone, Copy, PartialEq)]
pub enum TextForm {
    Json,
    /// The content of a string.
    String,
}

/// Tries the other form too, if the schema refuses the likely one.
fn encode_text(schema: &Schema, bytes: &[u8], form: TextForm) -> Result<Vec<u8>, String> {
    let text = str::from_utf8(bytes).map_err(|_| "it is binary, and not JSON")?;
    let quoted = || serde_json::Value::from(text).to_string().into();
    let is_json = form == TextForm::Json || text.trim_start().starts_with(['{', '[']);
    let likely: Cow<'_, str> = if is_json { text.into() } else { quoted() };
    schema.encode_plain(&likely, None).or_else(|error| {
        let other: Cow<'_, str> = if is_json { quoted() } else { text.into() };
        schema.encode_plain(&other, None).map_err(|_| error.to_string())
    })
}

/// The schemas that the records of one topic name.
pub struct Decoders {
    schemas: BTreeMap<SchemaId, Option<RegisteredSchema>>,
    has_key_subject: bool,
}

impl Decoders {
    pub async fn load(
        registry: &Registry,
        topic: &str,
        records: &[StoredRecord],
    ) -> Result<Self, TestError> {
        let has_key_subject = registry.latest(topic, Side::Key).await?.is_some();
        let mut decoders = Self { schemas: BTreeMap::new(), has_key_subject };
        let sides = records.iter().flat_map(|it| Side::BOTH.map(|side| (it, side)));
        let ids = BTreeSet::from_iter(sides.filter_map(|it| Some(decoders.framed(it.0, it.1)?.0)));
        for id in ids.into_iter().take(DECODERS_MAX) {
            decoders.schemas.insert(id, registry.schema(&id.route()).await?);
        }
        Ok(decoders)
    }

    fn framed<'a>(
        &self,
        record: &'a StoredRecord,
        side: Side,
    ) -> Option<(SchemaId, Cow<'a, [u8]>)> {
        let bytes = [&record.key, &record.value][side as usize].as_deref()?;
        let header = record.headers.iter().rfind(|(name, _)| name == side.header());
        let header = header.and_then(|(_, value)| value.as_deref());
        // A number of 64 bits begins like an id, and its last bytes fit many a schema by chance.
        let is_number =
            side == Side::Key && header.is_none() && bytes.len() == 8 && !self.has_key_subject;
        SchemaId::read(bytes, header).filter(|it| it.0 > SchemaId::Number(0) && !is_number)
    }

    /// A side that names no schema stays as it is. So does a key whose id is unknown, because keys are
    /// often binary.
    pub fn decode(&self, record: &mut StoredRecord) -> Result<(), String> {
        for side in Side::BOTH {
            let Some((id, payload)) = self.framed(record, side) else { continue };
            let found = match self.schemas.get(&id).and_then(Option::as_ref) {
                Some(found) => found,
                None if side == Side::Key => continue,
                None => return Err(format!("its value names schema {id}, which is unknown")),
            };
            let text = found.schema.decode_for_reading(&payload, DECODING_BYTES_MAX);
            let text = text.map_err(|error| {
                format!("its {} does not fit schema {id}: {error}", side.name())
            })?;
            match side {
                Side::Key => (record.key, record.is_key_decoded) = (Some(text.into()), true),
                Side::Value => (record.value, record.is_value_decoded) = (Some(text.into()), true),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_schema::SchemaType;

    #[test]
    fn a_string_stays_one_if_the_schema_allows_that() {
        for (schema, text, form, expected) in [
            (r#"{"type":["string","integer"]}"#, "123", TextForm::String, r#""123""#),
            (r#"{"type":["string","integer"]}"#, "123", TextForm::Json, "123"),
            (r#"{"type":"integer"}"#, "123", TextForm::String, "123"),
            (r#"{"type":"string"}"#, "tea", TextForm::Json, r#""tea""#),
            ("{}", r#"{"id":1}"#, TextForm::String, r#"{"id":1}"#),
        ] {
            let schema = Schema::parse(SchemaType::Json, schema, &[], Origin::Stored).unwrap();
            assert_eq!(encode_text(&schema, text.as_bytes(), form).unwrap(), expected.as_bytes());
        }
    }
}
