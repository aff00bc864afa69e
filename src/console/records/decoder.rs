//! Turns keys and values into text: by a schema, as Kafka's own records, as JSON, as UTF-8, or as hex.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};

use super::json;
use super::memory::{Charge, Memory, TOO_LARGE};
use super::registry::RegisteredSchema;
use crate::PageError;
use crate::page::PageResult;
use crate::visit::Visit;
use ottla_base::env::Shortage;
use ottla_metadata::{GROUP_TOPIC, SHARE_TOPIC, TXN_TOPIC};
use ottla_protocol::batch::{Record, RecordHeader};
use ottla_protocol::records::json::format_message;
use ottla_protocol::records::{RecordSchemas, group, share_state, txn};
use ottla_registry::{SchemaId, Side};
use ottla_schema::{DECODING_BYTES_MAX, SchemaError, SchemaType};

/// Binary data can look like ever new ids. After so many unknown ones, a step asks for no more.
const MISSES_MAX: usize = 200;
/// Registries count their ids up, so a higher one is more likely the start of random bytes.
const USUAL_ID_MAX: i32 = 1 << 24;
/// Records are still shown if the registry's leader is frozen.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(1);
/// The memory of the schemas that one step keeps at hand.
const SCHEMA_BYTES_MAX: usize = 8 << 20;
/// The room in which a schema first tries to decode, besides some for each byte.
const DECODING_BYTES_MIN: usize = 128 << 10;
/// What the JSON of a coordinator's record takes at most, for each of its bytes.
const INTERNAL_MEMORY_FACTOR: usize = 32;

pub fn bytes_of(record: &Record, side: Side) -> Option<&Bytes> {
    [&record.key, &record.value][side as usize].as_ref()
}

/// The value of the header that names a side's schema.
pub fn schema_header(headers: &[RecordHeader], side: Side) -> Option<&[u8]> {
    headers.iter().rfind(|it| it.key == side.header())?.value.as_deref()
}

/// The schema that a side seems to name, and the payload for it.
pub fn framed(record: &Record, side: Side) -> Option<(SchemaId, Cow<'_, [u8]>)> {
    let parts = SchemaId::read(bytes_of(record, side)?, schema_header(&record.headers, side));
    // Small 64-bit numbers begin like the id 0, which registries do not give.
    parts.filter(|it| it.0 > SchemaId::Number(0))
}

/// How sure it is that bytes which begin like an id are meant as one.
#[derive(Clone, Copy, PartialEq)]
enum Framing {
    Likely,
    /// They could be a 64-bit number or a UUID, so nothing is amiss if they get no schema.
    Doubtful,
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
    _charge: Option<Charge>,
}

impl<'a> Decoded<'a> {
    pub const NULL: Self =
        Self { encoding: Encoding::Null, text: Cow::Borrowed(""), failure: None, _charge: None };

    fn new(encoding: Encoding, text: impl Into<Cow<'a, str>>, charge: Charge) -> Self {
        Self { encoding, text: text.into(), failure: None, _charge: Some(charge) }
    }

    /// Decodes without a schema. All bytes decide the encoding, but only `bytes_max` need become text.
    pub fn plain(
        bytes: &'a [u8],
        format: Format,
        bytes_max: usize,
        memory: &Memory,
    ) -> Result<Self, Shortage> {
        let start = &bytes[..bytes.len().min(bytes_max)];
        if format == Format::Detected
            && let Some(text) = as_text(bytes)
        {
            // Checking takes a byte for each open bracket, and the letters no more than the text.
            let charge = memory.charge(if json::is_container(text) { text.len() } else { 0 })?;
            return Ok(if json::is_container(text) && json::check(text).is_ok() {
                let start = start.utf8_chunks().next().map_or("", |it| it.valid());
                Self::new(Encoding::Json, json::with_letters(start), charge)
            } else {
                Self::new(Encoding::Text, text, charge)
            });
        }
        let charge = memory.charge(3 * start.len())?;
        Ok(match (format, integer(bytes)) {
            (Format::Text, _) => Self::new(Encoding::Text, String::from_utf8_lossy(start), charge),
            (Format::Detected, Some(integer)) => {
                Self::new(Encoding::Hex, format!("{integer} ({})", hex(bytes)), charge)
            }
            _ => Self::new(Encoding::Hex, hex(start), charge),
        })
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

/// The integer that pages show for bytes that are no text.
pub fn binary_integer(bytes: &[u8]) -> Option<i64> {
    integer(bytes).filter(|_| as_text(bytes).is_none())
}

pub fn hex(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(3 * bytes.len());
    for byte in bytes.chunks(1) {
        HEXLOWER.encode_append(byte, &mut text);
        text.push(' ');
    }
    text.pop();
    text
}

/// Lets a schema `decode` in ever more room, until that is enough. `charge` is left with the text.
pub fn decode_in_room(
    payload_bytes: usize,
    charge: &mut Charge,
    decode: impl Fn(usize) -> Result<String, SchemaError>,
) -> Result<Result<String, SchemaError>, Shortage> {
    let mut room_bytes = DECODING_BYTES_MIN + 4 * payload_bytes;
    loop {
        charge.resize(room_bytes.min(DECODING_BYTES_MAX))?;
        match decode(charge.bytes()) {
            Err(error) if error.is_lack_of_room() && room_bytes < DECODING_BYTES_MAX => {
                room_bytes *= 2
            }
            result => {
                charge.resize(result.as_ref().map_or(0, String::capacity))?;
                return Ok(result);
            }
        }
    }
}

/// `None` if the bytes name no schema, and otherwise their JSON or why there is none.
type SchemaOutcome = Option<Result<Decoded<'static>, String>>;
type SchemaLookup<'a> = Box<dyn Fn(SchemaId, Side) -> PageResult<RegisteredSchema> + 'a>;

/// Decodes the records of one topic for one page or step.
pub struct Decoder<'a> {
    pub format: Format,
    pub memory: Memory,
    internal_table: Option<fn(i16) -> Option<RecordSchemas>>,
    lookup: SchemaLookup<'a>,
    schemas: BTreeMap<(SchemaId, Side), PageResult<Rc<RegisteredSchema>>>,
    schema_bytes: usize,
    has_registry: bool,
    key_subject: String,
    /// By side and by framing.
    misses: [[usize; 2]; 2],
    /// Set once the registry has refused the user, or has not answered.
    registry_failure: Option<PageError>,
    /// Why a record was not decoded that may well fit its schema.
    pub lapse: Option<String>,
}

impl<'a> Decoder<'a> {
    pub fn new(visit: &'a Visit, topic: &'a str, format: Format, memory: &'a Memory) -> Self {
        let lookup = move |id, side: Side| {
            let usual = visit.timeout.replace(REGISTRY_TIMEOUT);
            let found = RegisteredSchema::by_id(visit, id, &side.subject(topic), memory);
            visit.timeout.set(usual);
            found
        };
        Self {
            has_registry: visit.has_registry(),
            ..Self::with_lookup(topic, format, memory, Box::new(lookup))
        }
    }

    pub fn with_lookup(
        topic: &str,
        format: Format,
        memory: &Memory,
        lookup: SchemaLookup<'a>,
    ) -> Self {
        Self {
            format,
            memory: memory.clone(),
            internal_table: match topic {
                GROUP_TOPIC => Some(group::schemas_for_type),
                TXN_TOPIC => Some(txn::schemas_for_type),
                SHARE_TOPIC => Some(share_state::schemas_for_type),
                _ => None,
            },
            lookup,
            schemas: BTreeMap::new(),
            schema_bytes: 0,
            has_registry: true,
            key_subject: Side::Key.subject(topic),
            misses: [[0; 2]; 2],
            registry_failure: None,
            lapse: None,
        }
    }

    /// `bytes_max` is that of [`Decoded::plain`].
    pub fn decode<'r>(
        &mut self,
        record: &'r Record,
        side: Side,
        bytes_max: usize,
    ) -> Result<Decoded<'r>, Shortage> {
        let Some(bytes) = bytes_of(record, side) else { return Ok(Decoded::NULL) };
        let outcome =
            if self.may_have_schema(record, bytes) { self.by_schema(record, side)? } else { None };
        match outcome {
            Some(Ok(decoded)) => Ok(decoded),
            other => Ok(Decoded {
                failure: other.and_then(Result::err),
                ..Decoded::plain(bytes, self.format, bytes_max, &self.memory)?
            }),
        }
    }

    /// A quick test, which spares a search through text the rest. An id begins with 0 or 1.
    pub fn may_have_schema(&self, record: &Record, bytes: &[u8]) -> bool {
        self.format == Format::Detected
            && (matches!(bytes, [0 | 1, ..])
                || self.internal_table.is_some()
                || record.headers.iter().any(|it| it.key.starts_with(b"__")))
    }

    /// Fails only while other pages have the memory.
    pub fn by_schema(&mut self, record: &Record, side: Side) -> Result<SchemaOutcome, Shortage> {
        match self.try_schema(record, side) {
            _ if self.memory.is_contended() => Err(Shortage::Contention),
            Err(shortage) => Ok(Some(Err(self.note_lapse(PageError::from(shortage).message)))),
            outcome => outcome,
        }
    }

    fn note_lapse(&mut self, reason: String) -> String {
        self.lapse.insert(reason).clone()
    }

    fn try_schema(&mut self, record: &Record, side: Side) -> Result<SchemaOutcome, Shortage> {
        let stored_bytes = bytes_of(record, side).map_or(0, Bytes::len);
        if self.internal_table.is_some() {
            let charge = self.memory.charge(INTERNAL_MEMORY_FACTOR * stored_bytes)?;
            let text = self.internal_json(record, side);
            return Ok(text.map(|it| Ok(Decoded::new(Encoding::Internal, it, charge))));
        }
        // The payload is joined with what follows the id in a header.
        let joined_bytes =
            schema_header(&record.headers, side).map_or(0, |it| it.len() + stored_bytes);
        let _joined = self.memory.charge(joined_bytes)?;
        let Some((id, payload)) = framed(record, side) else { return Ok(None) };
        let found = match self.schema_of(record, side, id) {
            Some(Ok(found)) => found,
            other => return Ok(other.and_then(Result::err).map(|error| Err(error.message))),
        };
        let mut charge = self.memory.charge(0)?;
        let text = if found.schema_type == SchemaType::Json {
            // Its blanks stay, and it is shown even if it breaks its schema.
            charge.resize(payload.len())?;
            let text = str::from_utf8(&payload).ok().filter(|it| json::check(it).is_ok());
            text.map(|it| json::with_letters(it).into_owned())
                .ok_or_else(|| "it is not JSON".to_owned())
        } else {
            let decode = |room_bytes| found.schema.decode_for_reading(&payload, room_bytes);
            match decode_in_room(payload.len(), &mut charge, decode)? {
                Err(error) if error.is_lack_of_room() => {
                    let reason = "The JSON would be too long. Use a consumer.";
                    return Ok(Some(Err(self.note_lapse(reason.to_owned()))));
                }
                result => result.map_err(|error| error.to_string()),
            }
        };
        Ok(Some(match text {
            Ok(text) => Ok(Decoded::new(Encoding::Schema(found), text, charge)),
            Err(reason) => Err(format!("Schema {} does not fit: {reason}.", found.id)),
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

    fn schema_of(
        &mut self,
        record: &Record,
        side: Side,
        id: SchemaId,
    ) -> Option<PageResult<Rc<RegisteredSchema>>> {
        let is_inline = schema_header(&record.headers, side).is_none();
        let may_be_number = is_inline && integer(bytes_of(record, side)?).is_some();
        let may_be_random = is_inline && matches!(id, SchemaId::Number(it) if it > USUAL_ID_MAX);
        let framing =
            if may_be_number || may_be_random { Framing::Doubtful } else { Framing::Likely };
        let found = self.schema(id, side, framing)?;
        match &found {
            // Keys are often numbers, and their last three bytes fit many a schema by chance.
            Ok(schema) if may_be_number && side == Side::Key => {
                let without_context = schema.subject.rsplit(':').next()?;
                if without_context != self.key_subject {
                    return None;
                }
            }
            Err(error) if error.status == 403 && framing == Framing::Doubtful => {}
            Err(error) if matches!(error.status, 403 | 503 | TOO_LARGE) => {
                self.lapse = Some(error.message.clone())
            }
            _ => {}
        }
        Some(found)
    }

    fn schema(
        &mut self,
        id: SchemaId,
        side: Side,
        framing: Framing,
    ) -> Option<PageResult<Rc<RegisteredSchema>>> {
        if let Some(known) = self.schemas.get(&(id, side)) {
            return Some(known.clone());
        }
        if self.registry_failure.is_some() {
            return self.registry_failure.clone().map(Err);
        }
        let misses = &mut self.misses[side as usize][framing as usize];
        if *misses == MISSES_MAX {
            if framing == Framing::Likely && self.has_registry && self.lapse.is_none() {
                self.lapse = Some(format!(
                    "After {MISSES_MAX} unknown ids, no more were looked up. Narrow the range, or choose a format."
                ));
            }
            return None;
        }
        if self.schema_bytes > SCHEMA_BYTES_MAX && self.schemas.len() > 1 {
            self.schemas.clear();
            self.schema_bytes = 0;
        }
        let found = (self.lookup)(id, side).map(Rc::new);
        match &found {
            Ok(schema) => self.schema_bytes += schema.charge.bytes(),
            Err(_) if self.memory.is_contended() => return None,
            Err(error) if matches!(error.status, 403 | 503) => {
                self.registry_failure = Some(error.clone());
            }
            Err(error) if error.status == TOO_LARGE => {}
            Err(_) => *misses += 1,
        }
        self.schemas.insert((id, side), found.clone());
        Some(found)
    }
}
