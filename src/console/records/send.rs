//! The form that sends a new record, or a copy of one to the same or another topic.

use std::sync::Arc;

use askama::Template;
use bytes::Bytes;

use super::batch::size_bytes;
use super::dead_letter::DeadLetter;
use super::decoder::{Decoder, Format, bytes_of, schema_header};
use super::draft::{
    Draft, DraftFormat, are_editable, framed_like, header_lines, parse_headers, parse_hex,
};
use super::json;
use super::lookup::{self, StoredRecord};
use super::memory::Memory;
use super::produce::produce;
use super::registry::RegisteredSchema;
use crate::page::PageResult;
use crate::text::link;
use crate::topics::{find_topic, may_change, refuse_internal};
use crate::visit::Visit;
use crate::{PageError, Params, Reply};
use ottla_base::common::{CompactSort, key_partition, quoted};
use ottla_metadata::TopicImage;
use ottla_protocol::batch::{Record, RecordHeader};
use ottla_registry::{SchemaId, Side};
use ottla_security::{AclOperation, Resource};

/// How many subjects or topics the form offers.
const CHOICES_MAX: usize = 1000;
/// The texts of a record that is small enough to edit.
const DRAFTS_BYTES: usize = 2 << 20;

#[derive(Template)]
#[template(path = "records/send.html")]
struct SendPage<'a> {
    topic: &'a str,
    address: String,
    is_copy: bool,
    fingerprint: String,
    target: &'a str,
    topics: Vec<String>,
    dead_letter: Option<DeadLetter<'a>>,
    drafts: [Draft; 2],
    subjects: Vec<String>,
    /// `None` if they are too large to edit.
    headers: Option<String>,
}

/// Some of the topics to which the user may send.
pub fn writable_topics(visit: &Visit, count_max: usize) -> Vec<String> {
    let image = visit.image();
    let topics =
        image.topics().iter().filter(|it| may_change(visit, AclOperation::Write, &it.name));
    topics.take(count_max).map(|it| it.name.to_string()).collect()
}

fn target_name(visit: &Visit) -> &str {
    match visit.params.get("to_topic").trim() {
        "" => visit.params.get("topic"),
        name => name,
    }
}

/// Tells a record from one that gets its offset later, in a new topic or after a truncation.
pub fn fingerprint(topic_id: &str, record: &Record) -> String {
    format!("{topic_id}.{}.{}", record.timestamp, size_bytes(record))
}

/// Scripts send no fingerprint, and mean whatever is at the offset.
pub fn is_original(form: &Params, topic_id: &str, record: &Record) -> bool {
    !form.has("fingerprint") || form.get("fingerprint") == fingerprint(topic_id, record)
}

fn topic_id(visit: &Visit) -> String {
    visit.image().topic(visit.params.get("topic")).map(|it| it.id.to_string()).unwrap_or_default()
}

pub fn show(visit: &Visit) -> PageResult {
    let topic = visit.params.get("topic");
    let is_copy = visit.params.has("offset");
    let topics = if is_copy { writable_topics(visit, CHOICES_MAX) } else { Vec::new() };
    if topics.is_empty() {
        find_topic(visit, AclOperation::Write)?;
        refuse_internal(topic)?;
    }
    let subjects = subjects(visit, topic);
    Memory::lend(visit, |memory| {
        let _drafts = memory.charge(DRAFTS_BYTES)?;
        let original = is_copy.then(|| lookup::read(visit, memory)).transpose()?;
        let record = original.as_ref().map(|it| &it.record);
        let mut decoder = Decoder::new(visit, topic, Format::Detected, memory);
        let mut draft = |side: Side| {
            let format = match record {
                Some(record) => return Draft::of_record(record, side, &mut decoder),
                None if subjects.contains(&side.subject(topic)) => {
                    DraftFormat::Subject(side.subject(topic))
                }
                None if side == Side::Key => DraftFormat::OptionalText,
                None => DraftFormat::Text,
            };
            Ok(Draft::new(side, format, ""))
        };
        let headers = record.map_or(&[][..], |it| &it.headers);
        let page = SendPage {
            topic,
            address: lookup::address(&visit.params),
            is_copy,
            fingerprint: record.map(|it| fingerprint(&topic_id(visit), it)).unwrap_or_default(),
            target: target_name(visit),
            topics: topics.clone(),
            dead_letter: record.and_then(DeadLetter::of).filter(|it| it.topic != topic),
            drafts: [draft(Side::Key)?, draft(Side::Value)?],
            subjects: subjects.clone(),
            headers: are_editable(headers).then(|| header_lines(headers)),
        };
        memory.release_unused();
        visit.page(&format!("Send to {}", page.target), &page)
    })
}

/// The topic's own come first.
fn subjects(visit: &Visit, topic: &str) -> Vec<String> {
    let subjects =
        visit.has_registry().then(|| visit.read_registry("/subjects", None).ok()).flatten();
    let mut subjects: Vec<String> =
        subjects.and_then(|it| serde_json::from_value(it).ok()).unwrap_or_default();
    subjects.compact_sort_by_key(|subject| subject.rsplit_once('-').is_none_or(|it| it.0 != topic));
    subjects.truncate(CHOICES_MAX);
    subjects
}

pub fn send(visit: &Visit) -> PageResult {
    let params = &visit.params;
    let target = find_target(visit)?;
    Memory::lend(visit, |memory| {
        let _drafts = memory.charge(DRAFTS_BYTES)?;
        let original = match params.has("offset").then(|| lookup::read(visit, memory)).transpose() {
            Err(error) if error.status == 404 => None,
            original => original?.filter(|it| is_original(params, &topic_id(visit), &it.record)),
        };
        let is_original_gone = params.has("offset") && original.is_none();
        let submission = Submission { visit, memory, original };
        let record = submission.record()?;
        let index = params
            .number("to_partition")?
            .unwrap_or_else(|| submission.partition(&record, &target));
        let compression = submission.original.as_ref().map_or("", |it| &it.origin.compression);
        let offset = produce(visit, &target, index, record, compression, memory)?;
        let remark = if is_original_gone {
            " Its original was gone, so it was made from the form alone."
        } else {
            ""
        };
        Reply::done(
            link("records", &[("topic", &target.name)]),
            format!("The record was sent to partition {index}, and has offset {offset}.{remark}"),
        )
    })
}

fn find_target(visit: &Visit) -> PageResult<Arc<TopicImage>> {
    let name = target_name(visit);
    visit.require(AclOperation::Write, Resource::Topic(name))?;
    refuse_internal(name)?;
    visit.image().topic(name).cloned().ok_or_else(|| {
        PageError::not_found(format!("There is no topic {}. Create it first.", quoted(name)))
    })
}

/// A form that was sent, with the record that it began as.
struct Submission<'a> {
    visit: &'a Visit,
    memory: &'a Memory,
    original: Option<StoredRecord>,
}

impl Submission<'_> {
    fn record(&self) -> PageResult<Record> {
        let params = &self.visit.params;
        let mut headers = match &self.original {
            _ if !params.has("keep_headers") => parse_headers(params.get("headers"))?,
            Some(original) => original.record.headers.clone(),
            None => {
                return Err(PageError::invalid("The original is gone, and so are its headers."));
            }
        };
        let key = self.bytes(Side::Key, &mut headers)?;
        let value = self.bytes(Side::Value, &mut headers)?;
        Ok(Record { offset: 0, timestamp: self.visit.now_ms(), key, value, headers })
    }

    fn bytes(&self, side: Side, headers: &mut Vec<RecordHeader>) -> PageResult<Option<Bytes>> {
        let Self { visit, memory, .. } = *self;
        let topic = visit.params.get("topic");
        let mut draft = Draft::of_form(&visit.params, side)?;
        // The original, if the format is still its own.
        let mut model = None;
        if let Some(StoredRecord { record, .. }) = &self.original {
            let mut decoder = Decoder::new(visit, topic, Format::Detected, memory);
            let original = Draft::of_record(record, side, &mut decoder)?;
            if draft.is_unedited(&original) {
                return Ok(bytes_of(record, side).cloned());
            }
            draft.restore_line_ends(&original.text, memory)?;
            model = (draft.format == original.format).then_some(record);
        }
        let found = match &draft.format {
            DraftFormat::Null => return Ok(None),
            DraftFormat::OptionalText if draft.text.is_empty() => return Ok(None),
            DraftFormat::OptionalText | DraftFormat::Text => return Ok(Some(draft.text.into())),
            DraftFormat::Json => {
                json::check(&draft.text)
                    .map_err(|it| draft.refusal(format!("is not valid JSON: {it}")))?;
                return Ok(Some(draft.text.into()));
            }
            DraftFormat::Hex => return parse_hex(&draft.text).map(Some),
            DraftFormat::Original => {
                return Err(draft.refusal("of the original is gone. Choose another format"));
            }
            DraftFormat::Subject(subject) => RegisteredSchema::latest(visit, subject, memory)?,
            DraftFormat::Schema(id) => {
                RegisteredSchema::by_id(visit, SchemaId::Number(*id), &side.subject(topic), memory)?
            }
        };
        let payload = draft.payload(&found, memory)?;
        let model =
            model.filter(|it| schema_header(&it.headers, side) == schema_header(headers, side));
        let bytes = model.and_then(|it| framed_like(it, side, &payload)).unwrap_or_else(|| {
            // The id goes before the payload, and one in a header would win over it.
            headers.retain(|header| header.key != side.header());
            SchemaId::Number(found.id).prepend_to(&payload)
        });
        Ok(Some(bytes.into()))
    }

    /// Other clients hash keys in other ways, so a copy goes where the records of its key are known to be.
    fn partition(&self, record: &Record, target: &TopicImage) -> i32 {
        let count = target.partition_count();
        let known =
            self.original.as_ref().filter(|it| it.record.key == record.key).and_then(|original| {
                if *target.name == *self.visit.params.get("topic") {
                    return Some(original.origin.partition);
                }
                DeadLetter::of(&original.record).filter(|it| *it.topic == *target.name)?.partition
            });
        known.filter(|it| (0..count).contains(it)).unwrap_or_else(|| match &record.key {
            Some(key) => key_partition(key, count as usize) as i32,
            None => self.visit.broker().env.random.below(count as u64) as i32,
        })
    }
}
