//! What an id stands for: a schema's text with its references and metadata.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use md5::{Digest, Md5};
use serde::{Deserialize, Deserializer, Serialize};
use uuid::Uuid;

use crate::size::{MAP_BYTES, TEXT_BYTES, json_bytes};
use ottla_base::common::IntoBTree;
use ottla_schema::SchemaType;

/// The property that makes a new version of an unchanged text.
pub const VERSION_PROPERTY: &str = "confluent:version";

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Content {
    pub schema_type: SchemaType,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<Reference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Box<Metadata>>,
    /// Only records of Confluent's commercial edition have one, which is passed on unread.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule_set: Option<serde_json::Value>,
    #[serde(rename = "schema")]
    pub text: Arc<str>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reference {
    pub name: String,
    pub subject: String,
    #[serde(deserialize_with = "number")]
    pub version: i32,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Metadata {
    #[serde(deserialize_with = "null_as_empty", skip_serializing_if = "Tags::is_empty")]
    tags: Tags,
    #[serde(deserialize_with = "texts", skip_serializing_if = "BTreeMap::is_empty")]
    pub properties: BTreeMap<String, String>,
    #[serde(deserialize_with = "null_as_empty", skip_serializing_if = "BTreeSet::is_empty")]
    sensitive: BTreeSet<String>,
}

type TagsByPath = BTreeMap<String, Vec<String>>;

/// The tags of fields, sorted and kept as JSON, which takes a twentieth of the memory of a tree.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "TagsByPath", into = "TagsByPath")]
struct Tags(Box<str>);

impl Tags {
    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl From<TagsByPath> for Tags {
    fn from(mut by_path: TagsByPath) -> Self {
        if by_path.is_empty() {
            return Self::default();
        }
        for tags in by_path.values_mut() {
            tags.sort_unstable();
            tags.dedup();
        }
        Self(serde_json::to_string(&by_path).unwrap_or_default().into())
    }
}

impl From<Tags> for TagsByPath {
    fn from(tags: Tags) -> Self {
        serde_json::from_str(&tags.0).unwrap_or_default()
    }
}

fn null_as_empty<'de, D, T>(input: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de> + Default,
{
    Option::deserialize(input).map(Option::unwrap_or_default)
}

/// Tools that read YAML mix texts and numbers up, which Confluent's registry accepts.
#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a text or a number")]
enum Scalar {
    Text(String),
    Number(serde_json::Number),
    Boolean(bool),
}

impl Scalar {
    fn into_text(self) -> String {
        match self {
            Self::Text(text) => text,
            Self::Number(number) => number.to_string(),
            Self::Boolean(value) => value.to_string(),
        }
    }
}

fn texts<'de, D: Deserializer<'de>>(input: D) -> Result<BTreeMap<String, String>, D::Error> {
    let scalars: BTreeMap<String, Scalar> = null_as_empty(input)?;
    Ok(scalars.into_iter().map(|(name, value)| (name, value.into_text())).into_btree_map())
}

fn number<'de, D: Deserializer<'de>>(input: D) -> Result<i32, D::Error> {
    Scalar::deserialize(input)?.into_text().trim().parse().map_err(serde::de::Error::custom)
}

/// A number that may be in quotes.
#[derive(Clone, Copy, Deserialize)]
pub struct Number(#[serde(deserialize_with = "number")] pub i32);

impl Metadata {
    /// Later layers override earlier ones, entry by entry.
    pub fn merge(layers: [Option<&Self>; 3]) -> Option<Box<Self>> {
        layers.into_iter().flatten().cloned().map(Box::new).reduce(|mut lower, upper| {
            let mut tags = TagsByPath::from(lower.tags);
            tags.extend(TagsByPath::from(upper.tags));
            lower.tags = tags.into();
            lower.properties.extend(upper.properties);
            lower.sensitive.extend(upper.sensitive);
            lower
        })
    }

    fn size_bytes(&self) -> usize {
        let texts = self.properties.keys().chain(self.properties.values()).chain(&self.sensitive);
        MAP_BYTES + self.tags.0.len() + texts.map(|it| TEXT_BYTES + it.len()).sum::<usize>()
    }
}

impl Content {
    /// An estimate of its memory.
    pub fn size_bytes(&self) -> usize {
        let names = self.references.iter().flat_map(|it| [&it.name, &it.subject]);
        self.text.len()
            + names.map(|it| TEXT_BYTES + it.len()).sum::<usize>()
            + self.metadata.as_deref().map_or(0, Metadata::size_bytes)
            + self.rule_set.as_ref().map_or(0, json_bytes)
    }

    pub fn property(&self, name: &str) -> Option<&str> {
        self.metadata.as_ref()?.properties.get(name).map(String::as_str)
    }

    /// Records carry this in their headers and nobody stores it, so it must be Confluent's.
    pub fn guid(&self) -> Uuid {
        let mut hash = Md5::new_with_prefix(self.text.as_bytes());
        for reference in &self.references {
            hash.update(&reference.name);
            hash.update(&reference.subject);
            hash.update(reference.version.to_be_bytes());
        }
        if let Some(metadata) = &self.metadata {
            hash.update([1]);
            let by_path = TagsByPath::from(metadata.tags.clone());
            let tags = by_path.iter().flat_map(|(path, tags)| [path].into_iter().chain(tags));
            let properties = metadata.properties.iter().flat_map(|(name, value)| [name, value]);
            tags.chain(properties).chain(&metadata.sensitive).for_each(|text| hash.update(text));
        }
        if let Some(rule_set) = &self.rule_set {
            hash.update(rule_set.to_string());
        }
        Uuid::from_bytes(hash.finalize().into())
    }
}

/// What is known of how a text relates to the schema that was sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Printing {
    Exact,
    /// Another registry or an earlier release has printed it, and may have dropped some meaning.
    Unknown,
}

/// The versions that have one id share one of these.
#[derive(Debug)]
pub struct StoredSchema {
    pub content: Content,
    pub guid: Uuid,
    pub printing: Printing,
    /// A hash of what equivalent schemas have in common. It spares lookups the parsing.
    pub fingerprint: OnceLock<[u8; 16]>,
}

impl StoredSchema {
    pub fn new(content: Content, printing: Printing) -> Arc<Self> {
        Arc::new(Self { guid: content.guid(), content, printing, fingerprint: OnceLock::new() })
    }

    /// Whether `other` cannot have the same id. Other registries have shared ids by the text alone.
    pub fn contradicts(&self, other: &Content) -> bool {
        let own = &self.content;
        let has_same_setting =
            own.schema_type == other.schema_type && own.references == other.references;
        own.text != other.text || (self.printing == Printing::Exact && !has_same_setting)
    }
}
