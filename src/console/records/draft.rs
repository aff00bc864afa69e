//! A record as the form for sending has it. What was not edited keeps its exact bytes.

use std::fmt;

use bytes::Bytes;
use data_encoding::HEXLOWER_PERMISSIVE;

use super::decoder::{
    Decoder, Encoding, as_text, bytes_of, decode_in_room, framed, hex, schema_header,
};
use super::json;
use super::memory::Memory;
use super::registry::RegisteredSchema;
use crate::diff::{DIFF_LINE_BYTES, diff_lines};
use crate::page::PageResult;
use crate::text::indent_json;
use crate::{PageError, Params};
use ottla_base::common::quoted;
use ottla_protocol::batch::{Record, RecordHeader};
use ottla_registry::{SchemaId, Side};
use ottla_schema::SchemaType;

/// A longer text makes a browser's field sluggish, so it is sent again as it is.
const EDITED_BYTES_MAX: usize = 256 << 10;
const HEADERS_MAX: usize = 10_000;
const HEX_PREFIX: &str = "hex:";

#[derive(Clone, PartialEq)]
pub enum DraftFormat {
    /// Text, or null if that is empty.
    OptionalText,
    Text,
    Json,
    Hex,
    Null,
    /// The bytes of the copied record, which the form does not carry.
    Original,
    Subject(String),
    Schema(i32),
}

impl DraftFormat {
    fn parse(name: &str) -> Option<Self> {
        match name.split_once(':') {
            Some(("subject", subject)) => Some(Self::Subject(subject.to_owned())),
            Some(("id", id)) => id.parse().ok().map(Self::Schema),
            _ => {
                [Self::OptionalText, Self::Text, Self::Json, Self::Hex, Self::Null, Self::Original]
                    .into_iter()
                    .find(|it| it.to_string() == name)
            }
        }
    }
}

/// The value of its option in the form.
impl fmt::Display for DraftFormat {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OptionalText => Ok(()),
            Self::Text => out.write_str("text"),
            Self::Json => out.write_str("json"),
            Self::Hex => out.write_str("hex"),
            Self::Null => out.write_str("null"),
            Self::Original => out.write_str("original"),
            Self::Subject(subject) => write!(out, "subject:{subject}"),
            Self::Schema(id) => write!(out, "id:{id}"),
        }
    }
}

/// A key or a value.
pub struct Draft {
    pub side: Side,
    pub format: DraftFormat,
    pub text: String,
    /// Which message of a Protobuf schema it is.
    pub message: String,
    /// Why it cannot be edited by its schema.
    pub remark: Option<String>,
}

impl Draft {
    pub fn new(side: Side, format: DraftFormat, text: &str) -> Self {
        Self { side, format, text: text.to_owned(), message: String::new(), remark: None }
    }

    pub fn of_form(params: &Params, side: Side) -> PageResult<Self> {
        let field = |suffix| params.get(&format!("{}{suffix}", side.name()));
        let format = DraftFormat::parse(field("_format")).ok_or_else(|| {
            PageError::invalid(format!(
                "The {} cannot have the format {}.",
                side.name(),
                quoted(field("_format"))
            ))
        })?;
        let message = field("_message").trim().to_owned();
        Ok(Self { side, format, text: with_plain_lines(field("")), message, remark: None })
    }

    pub fn of_record(record: &Record, side: Side, decoder: &mut Decoder<'_>) -> PageResult<Self> {
        let bytes = match bytes_of(record, side) {
            None if side == Side::Key => return Ok(Self::new(side, DraftFormat::OptionalText, "")),
            None => return Ok(Self::new(side, DraftFormat::Null, "")),
            Some(bytes) if bytes.len() > EDITED_BYTES_MAX => {
                return Ok(Self::new(side, DraftFormat::Original, ""));
            }
            Some(bytes) => bytes,
        };
        let decoded = decoder.decode(record, side, 0)?;
        let draft = match (&decoded.encoding, as_text(bytes)) {
            (Encoding::Schema(found), _) => Self::by_schema(record, side, found, &decoder.memory)?,
            (Encoding::Json, Some(text)) => Self::new(side, DraftFormat::Json, text),
            (_, Some(text)) => Self::new(side, DraftFormat::Text, text),
            (_, None) => Self::new(side, DraftFormat::Hex, &hex(bytes)),
        };
        let is_editable = draft.text.len() <= EDITED_BYTES_MAX;
        Ok(if is_editable { draft } else { Self::new(side, DraftFormat::Original, "") })
    }

    fn by_schema(
        record: &Record,
        side: Side,
        found: &RegisteredSchema,
        memory: &Memory,
    ) -> PageResult<Self> {
        let format = DraftFormat::Schema(found.id);
        let payload = framed(record, side).map(|it| it.1).unwrap_or_default();
        if found.schema_type == SchemaType::Json {
            return Ok(Self::new(side, format, &String::from_utf8_lossy(&payload)));
        }
        let mut charge = memory.charge(0)?;
        let decode = |room_bytes| found.schema.decode_for_editing(&payload, room_bytes);
        Ok(match decode_in_room(payload.len(), &mut charge, decode)? {
            Ok(text) if text.len() > EDITED_BYTES_MAX => Self::new(side, DraftFormat::Original, ""),
            Ok(text) => {
                charge.add(json::LAYOUT_FACTOR * text.len())?;
                let laid_out = Some(indent_json(&text)).filter(|it| it.len() <= EDITED_BYTES_MAX);
                let message = found.schema.message_name(&payload).unwrap_or_default();
                Self { side, format, text: laid_out.unwrap_or(text), message, remark: None }
            }
            Err(error) => Self {
                remark: Some(format!("It is hex, because of schema {}: {error}.", found.id)),
                ..Self::new(
                    side,
                    DraftFormat::Hex,
                    &hex(bytes_of(record, side).map_or(&[], |it| it)),
                )
            },
        })
    }

    /// Browsers send every line break as CRLF. This gives each line the end that it has in `original`,
    /// and a new line that of its neighbour.
    pub fn restore_line_ends(&mut self, original: &str, memory: &Memory) -> PageResult<()> {
        if !original.contains('\r') {
            return Ok(());
        }
        let plain = with_plain_lines(original);
        let _diff =
            memory.charge(DIFF_LINE_BYTES * (plain.lines().count() + self.text.lines().count()))?;
        let ends = Vec::from_iter(original.match_indices(['\r', '\n']).filter_map(|(at, end)| {
            let is_second_half = end == "\n" && original[..at].ends_with('\r');
            (!is_second_half).then(|| if original[at..].starts_with("\r\n") { "\r\n" } else { end })
        }));
        let [old, new] = [&plain, &self.text].map(|it| Vec::from_iter(it.split_inclusive('\n')));
        let mut text = String::new();
        for change in diff_lines(&old, &new) {
            for (index, line) in (change.old_range().start..).zip(&new[change.new_range()]) {
                match line.strip_suffix('\n') {
                    Some(content) => text.extend([content, ends[index.min(ends.len() - 1)]]),
                    None => text.push_str(line),
                }
            }
        }
        self.text = text;
        Ok(())
    }

    /// Whether this came back from the form as `original` went into it.
    pub fn is_unedited(&self, original: &Self) -> bool {
        self.format == DraftFormat::Original
            || self.format == original.format
                && self.message == original.message
                && self.text == with_plain_lines(&original.text)
    }

    pub fn refusal(&self, reason: impl fmt::Display) -> PageError {
        PageError::invalid(format!("The {} {reason}.", self.side.name()))
    }

    /// What follows the id of a schema.
    pub fn payload(&self, found: &RegisteredSchema, memory: &Memory) -> PageResult<Vec<u8>> {
        let _encoding = memory.charge(found.schema.encoding_bytes(&self.text))?;
        let message = Some(&*self.message).filter(|it| !it.is_empty());
        let payload = found.schema.encode_plain(&self.text, message);
        let payload = payload
            .map_err(|error| self.refusal(format!("does not fit schema {}: {error}", found.id)))?;
        // Encoding would take the blanks out of a copy.
        let keeps_text =
            found.schema_type == SchemaType::Json && matches!(self.format, DraftFormat::Schema(_));
        Ok(if keeps_text { self.text.clone().into() } else { payload })
    }
}

/// Names the schema of a new payload as `original` does: by its id or its GUID, in front or in a header.
/// Returns `None` if that header names another Protobuf message.
pub fn framed_like(original: &Record, side: Side, payload: &[u8]) -> Option<Vec<u8>> {
    match schema_header(&original.headers, side) {
        None => Some(framed(original, side)?.0.prepend_to(payload)),
        header => {
            let (_, message_path) = SchemaId::read(&[], header)?;
            payload.strip_prefix(&*message_path).map(Vec::from)
        }
    }
}

/// Whether the form can carry these headers.
pub fn are_editable(headers: &[RecordHeader]) -> bool {
    let sizes = headers.iter().map(|it| it.key.len() + it.value.as_ref().map_or(0, Bytes::len));
    headers.len() <= HEADERS_MAX && sizes.sum::<usize>() <= EDITED_BYTES_MAX
}

/// Browsers change the ends of lines in both directions.
fn with_plain_lines(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

pub fn parse_hex(text: &str) -> PageResult<Bytes> {
    let digits = text.trim().trim_start_matches("0x").replace(char::is_whitespace, "");
    HEXLOWER_PERMISSIVE.decode(digits.as_bytes()).map(Bytes::from).map_err(|_| {
        PageError::invalid(format!(
            "{} is not hex. Write two digits for each byte, as in 00 ff.",
            quoted(text)
        ))
    })
}

/// Each header is a line `name=value`, or only a name if its value is null.
pub fn header_lines(headers: &[RecordHeader]) -> String {
    let word = |bytes: &[u8], is_name: bool| {
        let text = as_text(bytes).filter(|it| {
            !it.contains(['\n', '\r']) && !it.starts_with(HEX_PREFIX) && it.trim() == *it
        });
        let text = text
            .filter(|it| !(is_name && (it.is_empty() || it.contains('=') || it.contains(": "))));
        text.map_or_else(|| format!("{HEX_PREFIX}{}", hex(bytes)), str::to_owned)
    };
    let line = |header: &RecordHeader| match &header.value {
        Some(value) => format!("{}={}\n", word(&header.key, true), word(value, false)),
        None => word(&header.key, true) + "\n",
    };
    headers.iter().map(line).collect()
}

pub fn parse_headers(lines: &str) -> PageResult<Vec<RecordHeader>> {
    if lines.lines().count() > HEADERS_MAX {
        return Err(PageError::invalid(format!("Send at most {HEADERS_MAX} headers.")));
    }
    let bytes = |word: &str| {
        word.trim()
            .strip_prefix(HEX_PREFIX)
            .map_or_else(|| Ok(word.trim().to_owned().into()), parse_hex)
    };
    let headers = lines.lines().filter(|line| !line.trim().is_empty()).map(|line| {
        match line
            .split_once('=')
            .into_iter()
            .chain(line.split_once(": "))
            .min_by_key(|it| it.0.len())
        {
            Some((name, value)) => {
                Ok(RecordHeader { key: bytes(name)?, value: Some(bytes(value)?) })
            }
            None => Ok(RecordHeader { key: bytes(line)?, value: None }),
        }
    });
    headers.collect()
}
