//! One record: its page, and its key or value as a download.

use std::fmt::Write;

use askama::Template;
use base64::prelude::{BASE64_STANDARD, Engine};
use serde::{Deserialize, Serialize};

use super::decoder::{Decoded, Decoder, Encoding, Format, bytes_of, hex, integer};
use super::leader_of;
use super::scan::Preview;
use super::source::{Fetched, LocalTopic, Source, Status, size_bytes};
use crate::node::Query;
use crate::page::PageResult;
use crate::text::{NumberText, indent_json, link};
use crate::topics::{find_topic, may_change};
use crate::visit::Visit;
use crate::{PageError, Params, Reply};
use ottla_base::common::{Offset, truncate_chars};
use ottla_protocol::batch::{self, BatchBuilder, Record, TimestampType};
use ottla_registry::Side;
use ottla_security::AclOperation;

const SHOWN_CHARS_MAX: usize = 64 << 10;
const HEADERS_MAX: usize = 200;
/// The dead letters of Connect and Spring have stack traces in their headers.
const HEADER_CHARS_MAX: usize = 8 << 10;

#[derive(Serialize, Deserialize)]
pub struct RecordQuery {
    topic: String,
    partition: i32,
    offset: Offset,
}

#[derive(Serialize, Deserialize)]
pub struct Origin {
    pub partition: i32,
    status: Status,
    is_append_time: bool,
    compression: String,
    producer_id: i64,
}

impl Query for RecordQuery {
    const NAME: &'static str = "record";
    /// The text is the base64 of a batch with only this record.
    type Answer = (String, Origin);

    fn answer(&self, visit: &Visit) -> PageResult<Self::Answer> {
        let Self { partition, offset, .. } = *self;
        let missing = || {
            PageError::not_found(format!(
                "Partition {partition} has no record at offset {offset}. Retention or compaction has removed it, or it is not written yet. See the topic for those that it has."
            ))
        };
        let _read_turn = super::take_read_turn(visit);
        let source = LocalTopic { visit, name: &self.topic };
        let batch = match source.fetch(partition, offset, 1)? {
            Fetched::Batches(batches) => batches.into_iter().next().ok_or_else(missing)?,
            Fetched::OutOfRange => return Err(missing()),
            Fetched::Throttled => {
                return Err(PageError::unavailable(
                    "Your quota for reading is used up. Try again in a moment.",
                ));
            }
        };
        let mut tail =
            batch.tail(&(offset..offset.saturating_add(1)), &source).map_err(|error| {
                PageError::invalid(format!(
                    "Its batch is damaged or too large to show: {error}. Try a consumer."
                ))
            })?;
        let record = tail.records.pop_back().ok_or_else(missing)?;
        if !source.has_room(5 * size_bytes(&record)) {
            return Err(PageError::invalid(
                "The node is too short of memory to show this record. Read it with a consumer.",
            ));
        }
        let mut copy = BatchBuilder::new(offset);
        copy.push(
            record.timestamp,
            record.key.as_deref(),
            record.value.as_deref(),
            &record.headers,
        );
        let origin = Origin {
            partition,
            status: batch.status,
            is_append_time: batch.header.timestamp_type() == TimestampType::LogAppendTime,
            compression: format!("{:?}", batch.header.compression().unwrap_or_default())
                .to_lowercase(),
            producer_id: batch.header.producer_id.0,
        };
        Ok((BASE64_STANDARD.encode(copy.build()), origin))
    }
}

/// Reads the record that the page's link names.
pub fn read(visit: &Visit) -> PageResult<(Record, Origin)> {
    let (params, topic) = (&visit.params, find_topic(visit, AclOperation::Read)?);
    let Some((partition, offset)) = params.number("partition")?.zip(params.number("offset")?)
    else {
        return Err(PageError::invalid("The link to a record needs a partition and an offset."));
    };
    let query = RecordQuery { topic: params.get("topic").to_owned(), partition, offset };
    let (copy, origin) = visit.ask(leader_of(&topic, partition)?, &query)?;
    let record =
        BASE64_STANDARD.decode(copy).ok().and_then(|it| batch::records(&it.into()).next()?.ok());
    Ok((
        record
            .ok_or_else(|| PageError::unavailable("The leader's answer is damaged. Try again."))?,
        origin,
    ))
}

#[derive(Template)]
#[template(path = "records/record.html")]
struct RecordPage<'a> {
    params: &'a Params,
    topic: &'a str,
    /// The query that names this record.
    address: String,
    record: &'a Record,
    origin: Origin,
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
}

impl Payload {
    fn new(record: &Record, side: Side, decoder: &mut Decoder<'_>) -> Self {
        let bytes = bytes_of(record, side).map_or(&[][..], |it| it);
        let mut decoded = decoder.decode(record, side);
        let start = truncate_chars(&decoded.text, SHOWN_CHARS_MAX);
        let is_hex = matches!(decoded.encoding, Encoding::Hex);
        let is_cut =
            if is_hex { bytes.len() > SHOWN_CHARS_MAX } else { start.len() < decoded.text.len() };
        let text = match &decoded.encoding {
            Encoding::Hex => hex_dump(&bytes[..bytes.len().min(SHOWN_CHARS_MAX)]),
            encoding if encoding.is_json() => indent_json(start),
            _ => start.to_owned(),
        };
        decoded.text = text.into();
        let schema = match &decoded.encoding {
            Encoding::Schema(it) => Some((
                it.id,
                link("schema", &[("id", &it.id.to_string()), ("subject", &it.subject)]),
            )),
            _ => None,
        };
        let integer = integer(bytes).filter(|_| is_hex);
        Self {
            side: side.name(),
            content: Preview::new(&decoded, usize::MAX),
            size_bytes: bytes.len(),
            is_cut,
            integer,
            schema,
            failure: decoded.failure,
        }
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

pub fn show(visit: &Visit) -> PageResult {
    let (params, topic) = (&visit.params, visit.params.get("topic"));
    let (record, origin) = read(visit)?;
    let mut decoder = Decoder::new(visit, topic, Format::named(params.get("format")));
    let headers = record.headers.iter().take(HEADERS_MAX).map(|header| {
        [Some(&header.key[..]), header.value.as_deref()]
            .map(|it| Preview::new(&Decoded::without_schema(it), HEADER_CHARS_MAX))
    });
    let page = RecordPage {
        params,
        topic,
        address: address(params),
        record: &record,
        size_bytes: size_bytes(&record),
        age_ms: visit.now_ms().saturating_sub(record.timestamp),
        may_send: !origin.status.is_marker() && may_change(visit, AclOperation::Write, topic),
        origin,
        payloads: Side::BOTH.map(|side| Payload::new(&record, side, &mut decoder)),
        headers: headers.collect(),
    };
    visit.page(&format!("Offset {} of {topic}", record.offset), &page)
}

/// The query that names the page's topic and record, with its question mark.
pub fn address(params: &Params) -> String {
    link("", &["topic", "partition", "offset"].map(|name| (name, params.get(name))))
        .split_off("./".len())
}

pub fn download(visit: &Visit) -> PageResult {
    let (params, topic) = (&visit.params, visit.params.get("topic"));
    let (record, origin) = read(visit)?;
    let side = if params.get("part") == "key" { Side::Key } else { Side::Value };
    let decoded = Decoder::new(visit, topic, Format::Detected).decode(&record, side);
    let stored = bytes_of(&record, side).cloned().unwrap_or_default();
    let (bytes, extension) = match decoded.encoding {
        Encoding::Schema(_) if params.has("decoded") => (decoded.text.into_owned().into(), "json"),
        Encoding::Json => (stored, "json"),
        Encoding::Text => (stored, "txt"),
        _ => (stored, "bin"),
    };
    Ok(Reply::Download {
        file_name: format!(
            "{topic}-{}-{}-{}.{extension}",
            origin.partition,
            record.offset,
            side.name()
        ),
        bytes,
    })
}
