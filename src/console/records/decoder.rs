//! Turns keys and values into text: by a schema, as Kafka's own records, as JSON, as UTF-8, or as hex.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use serde::{Deserialize, Serialize};

use super::json;
use super::registry::{CACHE_BYTES_MAX, RegisteredSchema};
use crate::PageError;
use crate::page::PageResult;
use crate::visit::Visit;
use ottla_metadata::{GROUP_TOPIC, SHARE_TOPIC, TXN_TOPIC};
use ottla_protocol::batch::Record;
use ottla_protocol::records::json::format_message;
use ottla_protocol::records::{RecordSchemas, group, share_state, txn};
use ottla_registry::{SchemaId, Side};
use ottla_schema::SchemaType;

/// Binary data can look like ever new ids. After so many unknown ones, a step asks for no more.
const MISSES_MAX: usize = 200;
/// Records are still shown if the registry's leader is frozen.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(1);
/// More than any page shows.
pub const HEX_BYTES_MAX: usize = 1 << 20;

pub fn bytes_of(record: &Record, side: Side) -> Option<&Bytes> {
    [&record.key, &record.value][side as usize].as_ref()
}

/// The schema that a side seems to name, and the payload for it.
pub fn framed(record: &Record, side: Side) -> Option<(SchemaId, Cow<'_, [u8]>)> {
    let header = record.headers.iter().rfind(|it| it.key == side.header());
    let parts = SchemaId::read(bytes_of(record, side)?, header.and_then(|it| it.value.as_deref()));
    // Small 64-bit numbers begin like the id 0, which registries do not give.
    parts.filter(|it| it.0 > SchemaId::Number(0))
}

/// What the user has asked for.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub enum Format {
    #[default]
    Detected,
    Text,
    Hex,
}

impl Format {
    pub fn named(name: &str) -> Self {
        match name {
            "text" => Self::Text,
            "hex" => Self::Hex,
            _ => Self::Detected,
        }
    }
}

/// What was used.
pub enum Encoding {
    Null,
    Schema(Rc<RegisteredSchema>),
    Internal,
    Json,
    Text,
    Hex,
}

impl Encoding {
    pub fn name(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Schema(schema) => schema.format_name(),
            Self::Internal => "internal",
            Self::Json => "JSON",
            Self::Text => "text",
            Self::Hex => "hex",
        }
    }

    pub fn is_json(&self) -> bool {
        matches!(self, Self::Schema(_) | Self::Internal | Self::Json)
    }
}

pub struct Decoded<'a> {
    pub encoding: Encoding,
    pub text: Cow<'a, str>,
    /// Why the schema that the bytes seem to name was not used.
    pub failure: Option<String>,
}

impl<'a> Decoded<'a> {
    fn new(encoding: Encoding, text: impl Into<Cow<'a, str>>) -> Self {
        Self { encoding, text: text.into(), failure: None }
    }

    pub fn without_schema(bytes: Option<&'a [u8]>) -> Self {
        let Some(bytes) = bytes else { return Self::new(Encoding::Null, "") };
        match as_text(bytes) {
            Some(text) if json::is_container(text) && json::check(text).is_ok() => {
                Self::new(Encoding::Json, json::with_letters(text))
            }
            Some(text) => Self::new(Encoding::Text, text),
            None => Self::new(
                Encoding::Hex,
                integer(bytes).map_or_else(|| hex(bytes), |it| format!("{it} ({})", hex(bytes))),
            ),
        }
    }
}

/// UTF-8 with control characters is more likely a number or Protobuf. Logs have escapes for colors.
pub fn as_text(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes)
        .ok()
        .filter(|_| bytes.iter().all(|it| matches!(it, b' '..|b'\t'| b'\n' | b'\r' | 0x1b)))
}

/// As Java's serializers write it.
pub fn integer(mut bytes: &[u8]) -> Option<i64> {
    matches!(bytes.len(), 4 | 8).then(|| bytes.get_int(bytes.len()))
}

pub fn hex(bytes: &[u8]) -> String {
    let digit = |number: u8| char::from(b"0123456789abcdef"[usize::from(number)]);
    bytes
        .iter()
        .take(HEX_BYTES_MAX)
        .flat_map(|byte| [' ', digit(byte >> 4), digit(byte & 15)])
        .skip(1)
        .collect()
}

type SchemaLookup<'a> = Box<dyn Fn(SchemaId, Side) -> PageResult<RegisteredSchema> + 'a>;

/// Decodes the records of one topic for one page or step.
pub struct Decoder<'a> {
    pub format: Format,
    internal_table: Option<fn(i16) -> Option<RecordSchemas>>,
    lookup: SchemaLookup<'a>,
    schemas: BTreeMap<(SchemaId, Side), PageResult<Rc<RegisteredSchema>>>,
    schema_bytes: usize,
    misses: [usize; 2],
    /// Set once the registry has refused the user, or has not answered.
    pub registry_failure: Option<PageError>,
}

impl<'a> Decoder<'a> {
    pub fn new(visit: &'a Visit, topic: &'a str, format: Format) -> Self {
        let lookup = move |id, side: Side| {
            let usual = visit.timeout.replace(REGISTRY_TIMEOUT);
            let found = RegisteredSchema::by_id(visit, id, &side.subject(topic));
            visit.timeout.set(usual);
            found
        };
        Self::with_lookup(topic, format, Box::new(lookup))
    }

    pub fn with_lookup(topic: &str, format: Format, lookup: SchemaLookup<'a>) -> Self {
        Self {
            format,
            internal_table: match topic {
                GROUP_TOPIC => Some(group::schemas_for_type),
                TXN_TOPIC => Some(txn::schemas_for_type),
                SHARE_TOPIC => Some(share_state::schemas_for_type),
                _ => None,
            },
            lookup,
            schemas: BTreeMap::new(),
            schema_bytes: 0,
            misses: [0; 2],
            registry_failure: None,
        }
    }

    pub fn decode<'r>(&mut self, record: &'r Record, side: Side) -> Decoded<'r> {
        match (self.format, bytes_of(record, side).map(|it| &it[..])) {
            (Format::Text, Some(bytes)) => {
                Decoded::new(Encoding::Text, String::from_utf8_lossy(bytes))
            }
            (Format::Hex, Some(bytes)) => Decoded::new(Encoding::Hex, hex(bytes)),
            (_, bytes) => match self.by_schema(record, side) {
                Some(Ok(decoded)) => decoded,
                other => Decoded {
                    failure: other.and_then(Result::err),
                    ..Decoded::without_schema(bytes)
                },
            },
        }
    }

    /// What a search looks at. Most records are their own text, and cost no pass over their bytes.
    pub fn searchable<'r>(
        &mut self,
        record: &'r Record,
        side: Side,
        needs_letters: bool,
    ) -> Option<Cow<'r, [u8]>> {
        let bytes = &bytes_of(record, side)?[..];
        let text = match self.format {
            Format::Text => None,
            Format::Hex => Some(hex(bytes).into()),
            Format::Detected => match self.by_schema(record, side) {
                Some(Ok(decoded)) => Some(decoded.text),
                _ if needs_letters => str::from_utf8(bytes).ok().map(json::with_letters),
                _ => integer(bytes)
                    .filter(|_| as_text(bytes).is_none())
                    .map(|it| it.to_string().into()),
            },
        };
        Some(match text {
            Some(Cow::Owned(text)) => text.into_bytes().into(),
            Some(Cow::Borrowed(text)) => text.as_bytes().into(),
            None => bytes.into(),
        })
    }

    fn by_schema(
        &mut self,
        record: &Record,
        side: Side,
    ) -> Option<Result<Decoded<'static>, String>> {
        if self.internal_table.is_some() {
            return Some(Ok(Decoded::new(Encoding::Internal, self.internal_json(record, side)?)));
        }
        let (id, payload) = framed(record, side)?;
        Some(self.schema(id, side)?.map_err(|error| error.message).and_then(|found| {
            let text = if found.schema_type == SchemaType::Json {
                let text = str::from_utf8(&payload).ok().filter(|it| json::check(it).is_ok());
                text.map(|it| json::with_letters(it).into_owned())
                    .ok_or_else(|| "it is not JSON".to_owned())
            } else {
                found.schema.decode_plain(&payload).map_err(|error| error.to_string())
            };
            let text =
                text.map_err(|reason| format!("Schema {} does not fit: {reason}.", found.id))?;
            Ok(Decoded::new(Encoding::Schema(found), text))
        }))
    }

    fn internal_json(&self, record: &Record, side: Side) -> Option<String> {
        let schemas = self.internal_table?(record.key.as_deref()?.try_get_i16().ok()?)?;
        let mut bytes = bytes_of(record, side)?.clone();
        let version = bytes.try_get_i16().ok()?;
        if side == Side::Value {
            return format_message(&schemas.value, version, bytes).ok();
        }
        let fields = format_message(&schemas.key, 0, bytes).ok()?;
        let kind = schemas.key.schema.name.trim_end_matches("Key");
        Some(format!(r#"{},"type":"{kind}"}}"#, fields.strip_suffix('}')?))
    }

    fn schema(&mut self, id: SchemaId, side: Side) -> Option<PageResult<Rc<RegisteredSchema>>> {
        if let Some(known) = self.schemas.get(&(id, side)) {
            return Some(known.clone());
        }
        if self.registry_failure.is_some() || self.misses[side as usize] == MISSES_MAX {
            return self.registry_failure.clone().map(Err);
        }
        if self.schema_bytes > CACHE_BYTES_MAX && self.schemas.len() > 1 {
            self.schemas.clear();
            self.schema_bytes = 0;
        }
        let found = (self.lookup)(id, side).map(Rc::new);
        match &found {
            Ok(schema) => self.schema_bytes += schema.size_bytes,
            Err(error) if matches!(error.status, 403 | 503) => {
                self.registry_failure = Some(error.clone())
            }
            Err(_) => self.misses[side as usize] += 1,
        }
        self.schemas.insert((id, side), found.clone());
        Some(found)
    }
}
