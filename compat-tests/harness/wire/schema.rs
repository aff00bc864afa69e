//! Reads Kafka's message schemas (`common/message/*.json` of the jars, unpacked by `setup`).

use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;

/// An inclusive range of versions; `NONE` contains nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Versions {
    pub min: i16,
    pub max: i16,
}

impl Versions {
    pub const NONE: Versions = Versions { min: 0, max: -1 };

    pub fn contains(&self, version: i16) -> bool {
        (self.min..=self.max).contains(&version)
    }

    pub fn intersect(self, other: Versions) -> Versions {
        Versions { min: self.min.max(other.min), max: self.max.min(other.max) }
    }

    /// Parses `3`, `0-9`, `2+` and `none`.
    fn parse(text: &str) -> Versions {
        let number = |part: &str| part.trim().parse::<i16>().ok();
        match text.trim() {
            "none" | "" => Versions::NONE,
            open if open.ends_with('+') => {
                Versions { min: number(&open[..open.len() - 1]).unwrap_or(0), max: i16::MAX }
            }
            text => match text.split_once('-') {
                Some((min, max)) => {
                    Versions { min: number(min).unwrap_or(0), max: number(max).unwrap_or(-1) }
                }
                None => number(text).map_or(Versions::NONE, |v| Versions { min: v, max: v }),
            },
        }
    }
}

#[derive(Debug, Clone)]
pub enum FieldType {
    Bool,
    Int8,
    Int16,
    Uint16,
    Int32,
    Uint32,
    Int64,
    Float64,
    Uuid,
    String,
    Bytes,
    Records,
    Struct(Vec<Field>),
    Array(Box<FieldType>),
}

#[derive(Debug, Clone)]
pub struct Field {
    /// The name in camelCase, as in Kafka's JSON representation of messages.
    pub name: String,
    pub kind: FieldType,
    pub versions: Versions,
    pub nullable: Versions,
    /// The tag, and the versions in which the field is tagged.
    pub tagged: Option<(u32, Versions)>,
    /// The `default` of the schema, if it has one.
    pub default: Option<Value>,
    /// Versions with compact lengths, where they differ from the message's.
    pub flexible: Option<Versions>,
}

#[derive(Debug, Clone)]
pub struct Message {
    pub name: String,
    /// The API key of requests and responses, the record type of records.
    pub key: Option<i16>,
    /// `request`, `response`, `header`, `metadata`, `coordinator-key`, `coordinator-value`, `data`.
    pub kind: String,
    /// The versions that the release serves.
    pub valid: Versions,
    /// The versions that the file declares, including an unstable latest version.
    pub declared: Versions,
    pub flexible: Versions,
    pub fields: Vec<Field>,
}

/// All schemas of one Kafka release.
pub struct Schemas {
    by_name: BTreeMap<String, Message>,
}

impl Schemas {
    /// Loads all `.json` files under `dir`, recursively.
    pub fn load(dir: &Path) -> Result<Schemas, String> {
        let mut by_name = BTreeMap::new();
        for path in json_files(dir)? {
            let text = std::fs::read_to_string(&path).map_err(|e| format!("{path:?}: {e}"))?;
            let value: Value = serde_json::from_str(&strip_comments(&text))
                .map_err(|e| format!("{path:?}: {e}"))?;
            let message = parse_message(&value).ok_or_else(|| format!("{path:?}: not a schema"))?;
            by_name.insert(message.name.clone(), message);
        }
        if by_name.is_empty() {
            return Err(format!("no schemas in {dir:?}; run compat-tests/setup"));
        }
        Ok(Schemas { by_name })
    }

    /// Parses a JSON array of schemas in Kafka's format, which is how Ottla exports its own.
    pub fn parse(text: &str) -> Result<Schemas, String> {
        let array: Value = serde_json::from_str(text).map_err(|e| e.to_string())?;
        let messages = array.as_array().ok_or("not an array of messages")?.iter();
        let entries = messages.map(|value| {
            let message = parse_message(value).ok_or_else(|| format!("not a message: {value}"))?;
            Ok((message.name.clone(), message))
        });
        Ok(Schemas { by_name: entries.collect::<Result<_, String>>()? })
    }

    pub fn get(&self, name: &str) -> Option<&Message> {
        self.by_name.get(name)
    }

    /// Returns the request schema for an API name such as `Metadata`.
    pub fn request(&self, api: &str) -> Result<&Message, String> {
        self.get(&format!("{api}Request")).ok_or_else(|| format!("unknown API {api}"))
    }

    pub fn response(&self, api: &str) -> Result<&Message, String> {
        self.get(&format!("{api}Response")).ok_or_else(|| format!("unknown API {api}"))
    }

    pub fn api_name(&self, key: i16) -> Option<&str> {
        self.by_name
            .values()
            .find(|m| m.kind == "request" && m.key == Some(key))
            .map(|m| m.name.trim_end_matches("Request"))
    }

    pub fn all(&self) -> impl Iterator<Item = &Message> {
        self.by_name.values()
    }
}

fn json_files(dir: &Path) -> Result<Vec<std::path::PathBuf>, String> {
    let mut files = Vec::new();
    let entries = std::fs::read_dir(dir).map_err(|e| format!("{dir:?}: {e}"))?;
    for entry in entries.flatten() {
        let path = entry.path();
        if path.is_dir() {
            files.extend(json_files(&path)?);
        } else if path.extension().is_some_and(|e| e == "json") {
            files.push(path);
        }
    }
    Ok(files)
}

/// Removes `//` comments that are not inside a string.
fn strip_comments(text: &str) -> String {
    text.lines()
        .map(|line| match line.find("//") {
            Some(index) if line[..index].matches('"').count() % 2 == 0 => &line[..index],
            _ => line,
        })
        .collect::<Vec<_>>()
        .join("\n")
}

fn parse_message(value: &Value) -> Option<Message> {
    let kind = value["type"].as_str().unwrap_or_default().to_string();
    let common = value["commonStructs"].as_array().cloned().unwrap_or_default();
    let declared = Versions::parse(value["validVersions"].as_str().unwrap_or("none"));
    let mut valid = declared;
    if value["latestVersionUnstable"] == true {
        valid.max -= 1; // Kafka advertises it only under a developer setting.
    }
    Some(Message {
        name: value["name"].as_str()?.to_string(),
        key: value["apiKey"].as_i64().map(|k| k as i16),
        kind,
        valid,
        declared,
        flexible: Versions::parse(value["flexibleVersions"].as_str().unwrap_or("none")),
        fields: parse_fields(&value["fields"], &common, 0)?,
    })
}

/// Bounds the recursion through struct references. None of Kafka's schemas nests deeper.
const DEPTH_MAX: usize = 12;

fn parse_fields(value: &Value, common: &[Value], depth: usize) -> Option<Vec<Field>> {
    if depth > DEPTH_MAX {
        return Some(Vec::new());
    }
    // Removed messages have no fields.
    let fields = value.as_array().map_or(&[][..], Vec::as_slice);
    fields.iter().map(|f| parse_field(f, common, depth)).collect()
}

fn parse_field(value: &Value, common: &[Value], depth: usize) -> Option<Field> {
    let name = value["name"].as_str()?;
    let range = |key: &str| value[key].as_str().map_or(Versions::NONE, Versions::parse);
    // A field that is always tagged may omit `versions`.
    let tagged = value["taggedVersions"].as_str().map(Versions::parse);
    let versions = tagged.filter(|_| value["versions"].is_null());
    let versions = versions.unwrap_or_else(|| range("versions"));
    let tagged_in = tagged.unwrap_or(versions);
    let tagged = value["tag"].as_u64().map(|tag| (tag as u32, tagged_in));
    Some(Field {
        name: lower_first(name),
        kind: parse_type(value["type"].as_str()?, &value["fields"], common, depth)?,
        versions,
        nullable: range("nullableVersions"),
        tagged,
        default: value.get("default").cloned(),
        flexible: value["flexibleVersions"].as_str().map(Versions::parse),
    })
}

fn parse_type(name: &str, inner: &Value, common: &[Value], depth: usize) -> Option<FieldType> {
    if let Some(element) = name.strip_prefix("[]") {
        return Some(FieldType::Array(Box::new(parse_type(element, inner, common, depth)?)));
    }
    Some(match name {
        "bool" => FieldType::Bool,
        "int8" => FieldType::Int8,
        "int16" => FieldType::Int16,
        "uint16" => FieldType::Uint16,
        "int32" => FieldType::Int32,
        "uint32" => FieldType::Uint32,
        "int64" => FieldType::Int64,
        "float64" => FieldType::Float64,
        "uuid" => FieldType::Uuid,
        "string" => FieldType::String,
        "bytes" => FieldType::Bytes,
        "records" => FieldType::Records,
        _ if inner.is_array() => FieldType::Struct(parse_fields(inner, common, depth + 1)?),
        _ => {
            let shared = common.iter().find(|c| c["name"].as_str() == Some(name))?;
            FieldType::Struct(parse_fields(&shared["fields"], common, depth + 1)?)
        }
    })
}

fn lower_first(name: &str) -> String {
    let mut letters = name.chars();
    letters
        .next()
        .map_or(String::new(), |first| first.to_lowercase().collect::<String>() + letters.as_str())
}
