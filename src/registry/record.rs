//! The records of `_schemas`, as Confluent's registry writes them. Keys and values are JSON.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::config::{Config, ConfigMembers, Mode};
use crate::content::{Content, Metadata, Printing, Reference, StoredSchema};
use crate::subject::{context_name, context_named, context_of, qualify};
use ottla_base::common::Offset;
use ottla_base::machine::{JournalRecord, Record};
use ottla_schema::SchemaType;

/// With a context behind it, this is the subject of the one record that is Ottla's own. Other
/// registries take nothing from a `NOOP`.
const HIGHEST_ID_SUBJECT: &str = "ottla-highest-id";
/// This follows the JSON of a schema with [`Printing::Exact`]. Other registries pass over a blank,
/// but may refuse a member that they do not know.
const EXACT_MARK: &[u8] = b" ";

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct VersionKey {
    pub subject: Arc<str>,
    pub version: i32,
}

/// The text in a key is a subject or a context.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    Schema(VersionKey),
    DeleteSubject(Arc<str>),
    ClearSubject(Arc<str>),
    Config(Arc<str>),
    Mode(Arc<str>),
    Context(Arc<str>),
    HighestId(Arc<str>),
    Noop,
}

#[derive(Debug, Clone)]
pub enum Value {
    Tombstone,
    Schema {
        id: i32,
        schema: Arc<StoredSchema>,
        is_deleted: bool,
    },
    /// The highest version that is deleted, or the highest id.
    Number(i32),
    Config(Arc<ConfigMembers>),
    Mode(Mode),
    /// The key says it all.
    Empty,
}

#[derive(Debug, Clone)]
pub struct RegistryRecord {
    pub key: Key,
    pub value: Value,
    pub timestamp_ms: i64,
    /// Only Redpanda's records have one.
    pub expected_offset: Option<Offset>,
    /// A large schema is encoded beforehand, and not under the machine's lock.
    pub bytes: JournalRecord,
}

/// Compaction compares keys byte by byte, so the members have Confluent's order.
#[derive(Default, Serialize, Deserialize)]
struct KeyMembers {
    keytype: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    tenant: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    context: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
    #[serde(skip_deserializing)]
    magic: u8,
    /// The offset that Redpanda has expected the record to get.
    #[serde(skip_serializing)]
    seq: Option<Json>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SchemaMembers {
    id: i32,
    schema_type: Option<SchemaType>,
    references: Option<Vec<Reference>>,
    metadata: Option<Box<Metadata>>,
    rule_set: Option<Json>,
    schema: Arc<str>,
    deleted: Option<bool>,
}

#[derive(Serialize)]
struct SchemaValue<'a> {
    #[serde(flatten)]
    key: &'a VersionKey,
    id: i32,
    #[serde(flatten)]
    content: &'a Content,
    deleted: bool,
}

pub fn to_json(value: &impl Serialize) -> Bytes {
    // Only a map whose keys are no texts could fail.
    serde_json::to_vec(value).unwrap_or_default().into()
}

impl Key {
    fn members(&self) -> KeyMembers {
        let of = |keytype: &str, subject: &str| KeyMembers {
            keytype: keytype.to_owned(),
            subject: (!subject.is_empty()).then(|| subject.to_owned()),
            ..KeyMembers::default()
        };
        match self {
            Self::Schema(key) => {
                KeyMembers { version: Some(key.version), magic: 1, ..of("SCHEMA", &key.subject) }
            }
            Self::DeleteSubject(subject) => of("DELETE_SUBJECT", subject),
            Self::ClearSubject(scope) => of("CLEAR_SUBJECT", scope),
            Self::Config(scope) => of("CONFIG", scope),
            Self::Mode(scope) => of("MODE", scope),
            Self::Context(context) => KeyMembers {
                tenant: Some("default".to_owned()),
                context: Some(context_name(context).to_owned()),
                ..of("CONTEXT", "")
            },
            Self::HighestId(context) => of("NOOP", &format!("{HIGHEST_ID_SUBJECT}{context}")),
            Self::Noop => of("NOOP", ""),
        }
    }

    pub fn encode(&self) -> Bytes {
        to_json(&self.members())
    }

    /// The subject or the context.
    pub fn scope(&self) -> &str {
        match self {
            Self::Schema(VersionKey { subject: scope, .. })
            | Self::DeleteSubject(scope)
            | Self::ClearSubject(scope)
            | Self::Config(scope)
            | Self::Mode(scope)
            | Self::Context(scope)
            | Self::HighestId(scope) => scope,
            Self::Noop => "",
        }
    }

    fn from_members(members: KeyMembers) -> Option<Self> {
        let subject: Arc<str> = qualify(&members.subject.unwrap_or_default(), "").into();
        Some(match members.keytype.as_str() {
            "SCHEMA" => Self::Schema(VersionKey { subject, version: members.version? }),
            "DELETE_SUBJECT" => Self::DeleteSubject(subject),
            "CLEAR_SUBJECT" => Self::ClearSubject(subject),
            "CONFIG" => Self::Config(subject),
            "MODE" => Self::Mode(subject),
            "CONTEXT" => Self::Context(context_named(&members.context?).into()),
            "NOOP" => subject
                .strip_prefix(HIGHEST_ID_SUBJECT)
                .map_or(Self::Noop, |it| Self::HighestId(it.into())),
            _ => return None,
        })
    }

    fn number_member(&self) -> &'static str {
        if matches!(self, Self::HighestId(_)) { "id" } else { "version" }
    }
}

impl Value {
    fn encode(&self, key: &Key) -> Option<Bytes> {
        let mut members = match (self, key) {
            (Self::Tombstone, _) => return None,
            (Self::Schema { id, schema, is_deleted }, Key::Schema(key)) => {
                let content = &schema.content;
                let json = to_json(&SchemaValue { key, id: *id, content, deleted: *is_deleted });
                return Some(match schema.printing {
                    Printing::Exact => [&json, EXACT_MARK].concat().into(),
                    Printing::Unknown => json,
                });
            }
            (Self::Number(number), _) => json!({ key.number_member(): number }),
            (Self::Config(members), _) => json!(members),
            (Self::Mode(mode), _) => json!({ "mode": mode }),
            (Self::Empty | Self::Schema { .. }, _) => json!({}),
        };
        let KeyMembers { tenant, context, subject, .. } = key.members();
        for (name, text) in [("tenant", tenant), ("context", context), ("subject", subject)] {
            if let Some(text) = text {
                members[name] = text.into();
            }
        }
        Some(to_json(&members))
    }

    fn decode(bytes: &[u8], key: &Key) -> Option<Self> {
        // A backup that went through a text file has its tombstones in these forms.
        if matches!(bytes.trim_ascii(), b"" | b"null" | b"NULL") {
            return Some(Self::Tombstone);
        }
        if let Key::Schema(_) = key {
            let printing =
                if bytes.ends_with(EXACT_MARK) { Printing::Exact } else { Printing::Unknown };
            return Some(serde_json::from_slice::<SchemaMembers>(bytes).ok()?.into_value(printing));
        }
        let mut members: ConfigMembers = serde_json::from_slice(bytes).ok()?;
        members.retain(|name, value| {
            !value.is_null() && !["subject", "offset", "ts"].contains(&&**name)
        });
        Some(match key {
            // Redpanda names no version.
            Key::DeleteSubject(_) if members.is_empty() => Self::Number(i32::MAX),
            Key::DeleteSubject(_) | Key::HighestId(_) => {
                Self::Number(i32::deserialize(members.get(key.number_member())?).ok()?)
            }
            Key::Config(_) => {
                Config::deserialize(&members).ok().map(|_| Self::Config(members.into()))?
            }
            Key::Mode(_) => Self::Mode(Mode::deserialize(members.get("mode")?).ok()?),
            _ => Self::Empty,
        })
    }
}

impl SchemaMembers {
    fn into_value(self, printing: Printing) -> Value {
        let content = Content {
            schema_type: self.schema_type.unwrap_or_default(),
            references: self.references.unwrap_or_default(),
            metadata: self.metadata,
            rule_set: self.rule_set,
            text: self.schema,
        };
        let schema = StoredSchema::new(content, printing);
        Value::Schema { id: self.id, schema, is_deleted: self.deleted.unwrap_or(false) }
    }
}

impl RegistryRecord {
    pub fn new(key: Key, value: Value) -> Self {
        let bytes = JournalRecord { key: Some(key.encode()), value: value.encode(&key) };
        Self { key, value, timestamp_ms: 0, expected_offset: None, bytes }
    }
}

/// A schema of an unknown type cannot be served, but its id is taken.
fn id_of_unreadable(key: &Key, bytes: &JournalRecord) -> Option<(Key, Value)> {
    let Key::Schema(VersionKey { subject, version }) = key else { return None };
    tracing::warn!(subject = &**subject, version, "a version's record cannot be read");
    let key = Key::HighestId(context_of(subject).into());
    Value::decode(bytes.value.as_deref()?, &key).map(|value| (key, value))
}

impl Record for RegistryRecord {
    fn encode(&self) -> JournalRecord {
        self.bytes.clone()
    }

    /// Any client may write to the topic, so a record that makes no sense is skipped.
    fn decode(bytes: &JournalRecord) -> Result<Option<Self>, String> {
        let key = bytes.key.as_deref().unwrap_or_default();
        let Ok(members) = serde_json::from_slice::<KeyMembers>(key) else { return Ok(None) };
        let expected_offset = members.seq.as_ref().and_then(Json::as_i64);
        let Some(key) = Key::from_members(members) else { return Ok(None) };
        let value = Value::decode(bytes.value.as_deref().unwrap_or_default(), &key);
        let entry = match value {
            Some(value) => Some((key, value)),
            None => id_of_unreadable(&key, bytes),
        };
        Ok(entry.map(|(key, value)| Self {
            key,
            value,
            timestamp_ms: 0,
            expected_offset,
            bytes: bytes.clone(),
        }))
    }

    fn set_timestamp(&mut self, timestamp_ms: i64) {
        self.timestamp_ms = timestamp_ms;
    }
}
