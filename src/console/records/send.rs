//! Sends a new record, or an edited copy of one. What was not edited keeps its exact bytes.

use askama::Template;
use bytes::Bytes;

use super::decoder::{Decoder, Encoding, Format, as_text, bytes_of, framed, hex};
use super::registry::RegisteredSchema;
use super::{detail, json, leader_of};
use crate::page::PageResult;
use crate::text::{NumberText, indent_json, link, wire};
use crate::topics::{find_topic, refuse_internal};
use crate::visit::Visit;
use crate::{PageError, Params, Reply};
use ottla_base::common::{key_partition, quoted};
use ottla_protocol::batch::{BatchBuilder, Record, RecordHeader};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::ProduceRequest;
use ottla_protocol::messages::produce::{PartitionProduceData, TopicProduceData};
use ottla_registry::{SchemaId, Side};
use ottla_security::AclOperation;

/// A longer text makes a browser's field sluggish, so it is sent again as it is.
const EDITED_BYTES_MAX: usize = 256 << 10;
const SUBJECTS_MAX: usize = 1000;
const HEADERS_MAX: usize = 10_000;
const HEX_PREFIX: &str = "hex:";

/// A key or a value as the form has it.
#[derive(Default, PartialEq)]
struct Draft {
    /// `text`, `json`, `hex`, `null`, `original`, `subject:NAME` or `id:NUMBER`. Without one it is text,
    /// or null if that is empty.
    format: String,
    text: String,
    /// Which message of a Protobuf schema it is.
    message: String,
}

impl Draft {
    fn of_form(params: &Params, side: Side) -> Self {
        let field = |suffix| params.get(&format!("{}{suffix}", side.name()));
        Self {
            format: field("_format").to_owned(),
            text: with_plain_lines(field("")),
            message: field("_message").trim().to_owned(),
        }
    }

    fn of_record(visit: &Visit, record: &Record, side: Side) -> Self {
        let decoded =
            Decoder::new(visit, visit.params.get("topic"), Format::Detected).decode(record, side);
        let new = |format: &str, text: &str| Self {
            format: format.to_owned(),
            text: with_plain_lines(text),
            message: String::new(),
        };
        match (&decoded.encoding, bytes_of(record, side)) {
            (_, None) => new(if side == Side::Key { "" } else { "null" }, ""),
            _ if decoded.text.len() > EDITED_BYTES_MAX => new("original", ""),
            (Encoding::Schema(found), _) => Self {
                message: framed(record, side)
                    .and_then(|it| found.schema.message_name(&it.1))
                    .unwrap_or_default(),
                ..new(&format!("id:{}", found.id), &indent_json(&decoded.text))
            },
            (Encoding::Json, _) => new("json", &decoded.text),
            (Encoding::Text, _) => new("text", &decoded.text),
            (_, Some(bytes)) => new("hex", &hex(bytes)),
        }
    }

    fn encode(&self, visit: &Visit, side: Side) -> PageResult<Option<Bytes>> {
        let invalid = |reason: String| PageError::invalid(format!("The {} {reason}.", side.name()));
        let text = || Some(Bytes::from(self.text.clone()));
        let found = match self.format.split_once(':').unwrap_or((&self.format, "")) {
            ("null", _) => return Ok(None),
            ("", _) => return Ok(text().filter(|it| !it.is_empty())),
            ("text", _) => return Ok(text()),
            ("json", _) => {
                return json::check(&self.text)
                    .map(|()| text())
                    .map_err(|it| invalid(format!("is not valid JSON: {it}")));
            }
            ("hex", _) => return parse_hex(&self.text).map(Some),
            ("subject", subject) => RegisteredSchema::latest(visit, subject)?,
            ("id", id) => {
                let id = SchemaId::Number(id.parse().map_err(PageError::invalid)?);
                RegisteredSchema::by_id(visit, id, &side.subject(visit.params.get("topic")))?
            }
            ("original", _) => {
                return Err(invalid("of the original is gone. Choose another format".to_owned()));
            }
            (other, _) => return Err(invalid(format!("cannot have the format {}", quoted(other)))),
        };
        let payload =
            found.schema.encode_plain(&self.text, Some(&*self.message).filter(|it| !it.is_empty()));
        let payload = payload
            .map_err(|error| invalid(format!("does not fit schema {}: {error}", found.id)))?;
        Ok(Some(SchemaId::Number(found.id).prepend_to(&payload).into()))
    }
}

/// Browsers change the ends of lines in both directions.
fn with_plain_lines(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

fn parse_hex(text: &str) -> PageResult<Bytes> {
    let digits = text.trim().trim_start_matches("0x").chars().filter(|it| !it.is_whitespace());
    let digits: Option<Vec<u8>> = digits.map(|it| Some(it.to_digit(16)? as u8)).collect();
    let digits = digits.filter(|it| it.len().is_multiple_of(2)).ok_or_else(|| {
        PageError::invalid(format!(
            "{} is not hex. Write two digits for each byte, as in 00 ff.",
            quoted(text)
        ))
    })?;
    Ok(digits.chunks(2).map(|pair| (pair[0] << 4) | pair[1]).collect())
}

/// Each header is a line `name=value`, or only a name if its value is null.
pub fn header_lines(headers: &[RecordHeader]) -> String {
    let word = |bytes: &[u8], is_name: bool| {
        let text = as_text(bytes).filter(|it| {
            !it.contains(['\n', '\r']) && !it.starts_with(HEX_PREFIX) && it.trim() == *it
        });
        let text = text
            .filter(|it| !(is_name && (it.is_empty() || it.contains('=') || it.contains(": "))));
        // `hex` cuts what is too long to show, but all of a header must be sent again.
        let digits = || Vec::from_iter(bytes.chunks(EDITED_BYTES_MAX).map(hex)).join(" ");
        text.map_or_else(|| format!("{HEX_PREFIX}{}", digits()), str::to_owned)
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

#[derive(Template)]
#[template(path = "records/send.html")]
struct SendPage<'a> {
    topic: &'a str,
    address: String,
    is_copy: bool,
    drafts: [(&'static str, Draft); 2],
    subjects: Vec<String>,
    headers: String,
    partition: Option<i32>,
    last_partition: i32,
}

pub fn show(visit: &Visit) -> PageResult {
    let (params, topic) = (&visit.params, visit.params.get("topic"));
    let count = find_topic(visit, AclOperation::Write)?.partition_count();
    refuse_internal(topic)?;
    let original = params.has("offset").then(|| detail::read(visit)).transpose()?;
    let subjects =
        visit.has_registry().then(|| visit.read_registry("/subjects", None).ok()).flatten();
    let mut subjects: Vec<String> =
        subjects.and_then(|it| serde_json::from_value(it).ok()).unwrap_or_default();
    subjects.sort_by_key(|subject| subject.rsplit_once('-').is_none_or(|it| it.0 != topic));
    subjects.truncate(SUBJECTS_MAX);
    let drafts = Side::BOTH.map(|side| {
        let subject = side.subject(topic);
        let format = match &original {
            Some((record, _)) => return (side.name(), Draft::of_record(visit, record, side)),
            None if subjects.contains(&subject) => format!("subject:{subject}"),
            None if side == Side::Key => String::new(),
            None => "text".to_owned(),
        };
        (side.name(), Draft { format, ..Draft::default() })
    });
    // Other clients hash keys in other ways, and a copy belongs with the records of its key.
    let partition = original.as_ref().and_then(|(record, origin)| {
        (key_partition(record.key.as_ref()?, count as usize) as i32 != origin.partition)
            .then_some(origin.partition)
    });
    let page = SendPage {
        topic,
        address: detail::address(params),
        is_copy: original.is_some(),
        drafts,
        subjects,
        headers: original.map(|it| header_lines(&it.0.headers)).unwrap_or_default(),
        partition,
        last_partition: count - 1,
    };
    visit.page(&format!("Send to {topic}"), &page)
}

pub fn send(visit: &Visit) -> PageResult {
    let (params, name) = (&visit.params, visit.params.get("topic"));
    let topic = find_topic(visit, AclOperation::Write)?;
    refuse_internal(name)?;
    let original = match params.has("offset").then(|| detail::read(visit)).transpose() {
        Err(error) if error.status == 404 => None,
        original => original?.map(|it| it.0),
    };
    let mut headers = parse_headers(params.get("headers"))?;
    let [key, value] = Side::BOTH.map(|side| {
        let draft = Draft::of_form(params, side);
        if let Some(record) = original
            .as_ref()
            .filter(|it| draft.format == "original" || draft == Draft::of_record(visit, it, side))
        {
            return Ok(bytes_of(record, side).cloned());
        }
        if draft.format.contains(':') {
            // The id goes before the payload, and one in a header would win over it.
            headers.retain(|header| header.key != side.header());
        }
        draft.encode(visit, side)
    });
    let (key, value, count) = (key?, value?, topic.partition_count());
    let index = params.number("to_partition")?.unwrap_or_else(|| match &key {
        Some(key) => key_partition(key, count as usize) as i32,
        None => visit.broker().env.random.below(count as u64) as i32,
    });
    let mut batch = BatchBuilder::new(0);
    batch.push(visit.now_ms(), key.as_deref(), value.as_deref(), &headers);
    let size = batch.size_bytes().bytes_text();
    let partition_data = vec![PartitionProduceData { index, records: Some(batch.build()) }];
    let topic_data =
        vec![TopicProduceData { name: wire(name), partition_data, ..Default::default() }];
    let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 8000, topic_data };
    let response = visit.send_to(leader_of(&topic, index)?, &request, 9)?;
    let answer = response.responses.iter().flat_map(|it| &it.partition_responses).next();
    let answer = answer.ok_or_else(|| {
        PageError::unavailable("The leader gave no offset. Look whether the record is there.")
    })?;
    let too_large =
        format!("The record has {size}. Shorten it, or raise the topic's max.message.bytes.");
    let reason = match ErrorCode::check(answer.error_code) {
        Err(ErrorCode::MessageTooLarge) => Some(&*too_large),
        Err(ErrorCode::KafkaStorageError) => {
            Some("The leader's disk is full or has failed. See Cluster.")
        }
        _ => answer
            .record_errors
            .iter()
            .find_map(|it| it.batch_index_error_message.as_deref())
            .or(answer.error_message.as_deref()),
    };
    PageError::check(answer.error_code, reason)?;
    Reply::done(
        link("records", &[("topic", name)]),
        format!("The record was sent to partition {index}, and has offset {}.", answer.base_offset),
    )
}
