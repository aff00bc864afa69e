//! One record: its page, and its key or value as a download.

use std::fmt::Write;

use askama::Template;
use bytes::Bytes;

use super::batch::size_bytes;
use super::dead_letter::DeadLetter;
use super::decoder::{Decoded, Decoder, Encoding, Format, bytes_of, hex, integer};
use super::json;
use super::lookup::{self, Origin, StoredRecord};
use super::memory::{Charge, Memory};
use super::preview::{Preview, ROW_CHARS_MAX, SHOWN_CHARS_MAX, source_bytes};
use super::send::writable_topics;
use crate::page::PageResult;
use crate::text::{NumberText, indent_json, link};
use crate::visit::Visit;
use crate::{PageError, Params, Reply};
use ottla_base::common::truncate_chars;
use ottla_protocol::batch::Record;
use ottla_registry::Side;

const HEADERS_MAX: usize = 200;
/// The dead letters of Connect and Spring have stack traces in their headers.
const HEADER_CHARS_MAX: usize = 8 << 10;

#[derive(Template)]
#[template(path = "records/record.html")]
struct RecordPage<'a> {
    params: &'a Params,
    topic: &'a str,
    /// The query that names this record.
    address: String,
    record: &'a Record,
    origin: &'a Origin,
    dead_letter: Option<DeadLetter<'a>>,
    size_bytes: usize,
    age_ms: i64,
    may_send: bool,
    payloads: [Payload; 2],
    headers: Vec<[Preview; 2]>,
}

struct Payload {
    side: &'static str,
    content: Preview,
    size_bytes: usize,
    is_cut: bool,
    integer: Option<i64>,
    /// Its id and its link.
    schema: Option<(i32, String)>,
    failure: Option<String>,
    _charge: Charge,
}

impl Payload {
    fn new(record: &Record, side: Side, decoder: &mut Decoder<'_>) -> PageResult<Self> {
        let bytes = bytes_of(record, side).map_or(&[][..], |it| it);
        let mut decoded = decoder.decode(record, side, source_bytes(SHOWN_CHARS_MAX))?;
        let start = truncate_chars(&decoded.text, SHOWN_CHARS_MAX);
        let mut charge = decoder.memory.charge(json::LAYOUT_FACTOR * start.len())?;
        let is_hex = matches!(decoded.encoding, Encoding::Hex);
        let is_cut =
            if is_hex { bytes.len() > SHOWN_CHARS_MAX } else { start.len() < decoded.text.len() };
        let text = match &decoded.encoding {
            Encoding::Hex => hex_dump(&bytes[..bytes.len().min(SHOWN_CHARS_MAX)]),
            encoding if encoding.is_json() => indent_json(start),
            _ => start.to_owned(),
        };
        charge.resize(2 * text.len())?;
        decoded.text = text.into();
        let schema = match &decoded.encoding {
            Encoding::Schema(it) => Some((
                it.id,
                link("schema", &[("id", &it.id.to_string()), ("subject", &it.subject)]),
            )),
            _ => None,
        };
        let integer = integer(bytes).filter(|_| is_hex);
        Ok(Self {
            side: side.name(),
            content: Preview::new(&decoded, usize::MAX),
            size_bytes: bytes.len(),
            is_cut,
            integer,
            schema,
            failure: decoded.failure,
            _charge: charge,
        })
    }
}

fn hex_dump(bytes: &[u8]) -> String {
    let mut dump = String::new();
    for (index, line) in bytes.chunks(16).enumerate() {
        let letters = String::from_iter(
            line.iter().map(|it| if matches!(it, b' '..=b'~') { char::from(*it) } else { '.' }),
        );
        let _ = writeln!(dump, "{:04x}  {:47}  {letters}", index * 16, hex(line));
    }
    dump
}

/// Together they are not much longer than a value may be.
fn header_previews(record: &Record, memory: &Memory) -> PageResult<Vec<[Preview; 2]>> {
    let mut spare_chars = SHOWN_CHARS_MAX;
    let mut preview = |bytes: Option<&[u8]>| {
        let chars_max = spare_chars.clamp(ROW_CHARS_MAX, HEADER_CHARS_MAX);
        let decode = |it| Decoded::plain(it, Format::Detected, source_bytes(chars_max), memory);
        let decoded = bytes.map_or(Ok(Decoded::NULL), decode)?;
        spare_chars = spare_chars.saturating_sub(decoded.text.len().min(chars_max));
        PageResult::Ok(Preview::new(&decoded, chars_max))
    };
    let headers = record.headers.iter().take(HEADERS_MAX);
    headers.map(|it| Ok([preview(Some(&it.key))?, preview(it.value.as_deref())?])).collect()
}

pub fn show(visit: &Visit) -> PageResult {
    let params = &visit.params;
    let topic = params.get("topic");
    Memory::lend(visit, |memory| {
        let StoredRecord { record, origin, .. } = &lookup::read(visit, memory)?;
        let mut decoder = Decoder::new(visit, topic, Format::named(params.get("format")), memory);
        let mut payload = |side| Payload::new(record, side, &mut decoder);
        let page = RecordPage {
            params,
            topic,
            address: lookup::address(params),
            record,
            size_bytes: size_bytes(record),
            age_ms: visit.now_ms().saturating_sub(record.timestamp),
            may_send: !origin.status.is_marker() && !writable_topics(visit, 1).is_empty(),
            origin,
            dead_letter: DeadLetter::of(record).filter(|it| it.topic != topic),
            payloads: [payload(Side::Key)?, payload(Side::Value)?],
            headers: header_previews(record, memory)?,
        };
        memory.release_unused();
        visit.page(&format!("Offset {} of {topic}", record.offset), &page)
    })
}

/// It has the stored bytes, or with `decoded` their JSON by a schema, or the hex that `format` asks for.
pub fn download(visit: &Visit) -> PageResult {
    let params = &visit.params;
    let topic = params.get("topic");
    let side = if params.get("part") == "key" { Side::Key } else { Side::Value };
    Memory::lend(visit, |memory| {
        let StoredRecord { record, origin, charge } = &lookup::read(visit, memory)?;
        let stored = bytes_of(record, side).cloned().unwrap_or_default();
        let decoded = if params.has("decoded") {
            let mut decoder =
                Decoder::new(visit, topic, Format::named(params.get("format")), memory);
            let decoded = decoder.decode(record, side, usize::MAX)?;
            decoder.lapse.map_or(Ok(decoded), |reason| Err(PageError::invalid(reason)))?
        } else {
            Decoded::plain(&stored, Format::Detected, 0, memory)?
        };
        let (bytes, extension) = match decoded.encoding {
            Encoding::Schema(_) | Encoding::Internal => (decoded.text.into_owned().into(), "json"),
            Encoding::Hex if params.has("decoded") && params.has("format") => {
                (decoded.text.into_owned().into(), "txt")
            }
            Encoding::Json => (stored.clone(), "json"),
            Encoding::Text => (stored.clone(), "txt"),
            Encoding::Hex | Encoding::Null => (stored.clone(), "bin"),
        };
        let file_name =
            format!("{topic}-{}-{}-{}.{extension}", origin.partition, record.offset, side.name());
        let held_bytes = charge.bytes().max(Bytes::len(&bytes));
        Ok(Reply::Download { file_name, bytes: memory.hand_over(bytes, held_bytes) })
    })
}
