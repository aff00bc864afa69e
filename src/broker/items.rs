//! Finds what a request or response names, by walking its bytes along the schema table. One walker
//! serves all APIs and versions, and sees exactly what the client sends and gets.

use std::sync::Arc;

use uuid::Uuid;

use crate::handlers::find_coordinator::{KEY_TYPE_GROUP, KEY_TYPE_TRANSACTION};
use ottla_base::common::{TopicId, TopicName, varint};
use ottla_metadata::{ConfigResourceType, Image};
use ottla_protocol::api::ApiKey;
use ottla_protocol::batch::BatchHeader;
use ottla_protocol::header::RequestHeader;
use ottla_protocol::messages::{request_schema, response_schema};
use ottla_protocol::schema::{Field, FieldType, MessageSchema, Schema};
use ottla_protocol::wire::ResponseChunk;

/// Further items of a message are not seen.
const ITEMS_MAX: usize = 200_000;
const SAMPLE_ITEMS_MAX: usize = 256;

/// Which items of a message are wanted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Extent {
    All,
    /// The first few.
    Sample,
    /// The first few that have an error, with its message.
    Errors,
}

/// The innermost thing that a message names, with the names around it. A message that names
/// nothing has one item without names.
#[derive(Debug, Clone, Default)]
pub struct Item {
    /// `None` also for an unknown topic id.
    pub topic: Option<TopicName>,
    pub partition: Option<i32>,
    pub group: Option<Arc<str>>,
    pub transactional_id: Option<Arc<str>>,
    pub offset: Option<i64>,
    pub records_bytes: Option<usize>,
    pub batch: Option<ProducedBatch>,
    pub has_acknowledgements: bool,
    /// Whether its batch will fail because an earlier one was made to.
    pub is_held: bool,
    /// Its own error code, or else that of a struct around it.
    pub error_code: i16,
    pub error_message: Option<Arc<str>>,
    /// Where its own error code and its offset are in the frame of a response.
    pub error_position: Option<usize>,
    pub offset_position: Option<usize>,
}

/// The batch that a Produce has for a partition.
#[derive(Debug, Clone, Copy)]
pub struct ProducedBatch {
    pub records_count: i32,
    /// Negative without idempotence.
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub base_sequence: i32,
}

/// What a field says about an item.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Meaning {
    Topic,
    Partition,
    Group,
    TransactionalId,
    /// A name whose kind is in the field of [`Meaning::KeyType`].
    Key,
    KeyType,
    Offset,
    Records,
    Acknowledgement,
    ErrorCode,
    ErrorMessage,
    /// It has names, but not of what the request is about.
    Aside,
}

fn meaning_of(parent: &Schema, field: &Field) -> Option<Meaning> {
    let is_config = || parent.name.contains("Config");
    Some(match field.name {
        "name" if parent.name.contains("Topic") && !is_config() => Meaning::Topic,
        "topic" | "topic_name" | "topic_names" | "topic_id" => Meaning::Topic,
        "index" | "partition" | "partition_id" | "partition_index" => Meaning::Partition,
        "partitions" | "partition_indexes" => Meaning::Partition,
        "group_id" | "group_ids" | "groups" | "groups_names" => Meaning::Group,
        "transactional_id" | "transactional_ids" => Meaning::TransactionalId,
        "v3_and_below_transactional_id" => Meaning::TransactionalId,
        "key" | "coordinator_keys" if parent.name.contains("Coordinator") => Meaning::Key,
        "resource_name" if is_config() => Meaning::Key,
        "key_type" | "resource_type" => Meaning::KeyType,
        "base_offset" | "committed_offset" | "fetch_offset" | "offset" => Meaning::Offset,
        "acknowledgement_batches" => Meaning::Acknowledgement,
        "records" => Meaning::Records,
        "error_code" | "partition_error_code" => Meaning::ErrorCode,
        "error_message" => Meaning::ErrorMessage,
        "topic_partitions" if parent.name.starts_with("ConsumerGroup") => Meaning::Aside,
        "topology" | "topology_description" | "active_tasks" | "standby_tasks" => Meaning::Aside,
        "warmup_tasks" | "task_offsets" | "task_end_offsets" => Meaning::Aside,
        "assignments" | "cursor" | "forgotten_topics_data" => Meaning::Aside,
        _ => return None,
    })
}

/// Whether some version of the request of `key` has a field with this meaning.
pub fn request_has(key: ApiKey, meaning: Meaning) -> bool {
    fn has(schema: &Schema, meaning: Meaning) -> bool {
        schema.fields.iter().any(|field| match (meaning_of(schema, field), field.kind) {
            (Some(Meaning::Aside), _) => false,
            (_, FieldType::Struct(inner) | FieldType::Array(&FieldType::Struct(inner))) => {
                has(inner, meaning)
            }
            (found, _) => found == Some(meaning),
        })
    }
    request_schema(key).is_some_and(|message| has(message.schema, meaning))
}

/// The items of a request's body. `image` resolves topic ids.
pub fn request_items(
    header: &RequestHeader,
    body: &[u8],
    image: &Image,
    extent: Extent,
) -> Vec<Item> {
    let input = Input { bytes: body, chunks: &[], position: 0 };
    walk(request_schema(header.key), header, input, image, extent)
}

/// The items of the response to the request with this `header`. `head` and `rest` are its frame.
pub fn response_items(
    header: &RequestHeader,
    head: &[u8],
    rest: &[ResponseChunk],
    image: &Image,
    extent: Extent,
) -> Vec<Item> {
    let message = response_schema(header.key);
    let has_tags = message.is_some_and(|message| message.flexible.contains(header.version))
        && header.key != ApiKey::ApiVersions;
    let mut input = Input { bytes: head, chunks: rest, position: 0 };
    // The size, the correlation id, and the header's count of tagged fields.
    input.take(8 + usize::from(has_tags));
    walk(message, header, input, image, extent)
}

fn walk(
    message: Option<&MessageSchema>,
    header: &RequestHeader,
    input: Input<'_>,
    image: &Image,
    extent: Extent,
) -> Vec<Item> {
    let Some(message) = message else { return vec![Item::default()] };
    let (key, version) = (header.key, header.version);
    let is_flexible = message.flexible.contains(version);
    let mut walker = Walker { input, key, version, is_flexible, image, extent, items: Vec::new() };
    // The guard has checked a request, and a response is our own, so the input does not end early.
    walker.read_struct(message.schema, Draft::default());
    if walker.items.is_empty() {
        walker.items.push(Item::default());
    }
    walker.items
}

/// The unread part of a message. No number or string straddles two chunks.
struct Input<'a> {
    bytes: &'a [u8],
    chunks: &'a [ResponseChunk],
    position: usize,
}

impl<'a> Input<'a> {
    /// Returns nothing for records that are sent from their file.
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        self.position += count;
        if self.bytes.is_empty() && count > 0 {
            let (chunk, later) = self.chunks.split_first()?;
            self.chunks = later;
            let ResponseChunk::Bytes(bytes) = chunk else { return Some(&[]) };
            self.bytes = bytes;
        }
        let (taken, rest) = self.bytes.split_at_checked(count)?;
        self.bytes = rest;
        Some(taken)
    }

    /// Reads a signed number of up to 8 bytes.
    fn read_int(&mut self, size_bytes: usize) -> Option<i64> {
        let (first, others) = self.take(size_bytes)?.split_first()?;
        Some(others.iter().fold(i64::from(*first as i8), |int, byte| int << 8 | i64::from(*byte)))
    }

    fn read_varint(&mut self) -> Option<usize> {
        let mut encoded = [0x80; 5];
        for slot in &mut encoded {
            *slot = *self.take(1)?.first()?;
            if *slot < 0x80 {
                break;
            }
        }
        varint::read_u32(&mut &encoded[..]).ok().map(|number| number as usize)
    }
}

/// An item whose struct has not been read to its end.
#[derive(Clone, Default)]
struct Draft {
    item: Item,
    key: Option<Arc<str>>,
    key_type: i8,
    /// Whether the current struct has a name or an error code of its own.
    is_item: bool,
}

struct Walker<'a> {
    input: Input<'a>,
    key: ApiKey,
    version: i16,
    is_flexible: bool,
    image: &'a Image,
    extent: Extent,
    items: Vec<Item>,
}

impl Walker<'_> {
    fn read_struct(&mut self, schema: &Schema, mut draft: Draft) -> Option<()> {
        let (first, version) = (self.items.len(), self.version);
        (draft.is_item, draft.item.error_code, draft.item.error_position) = (false, 0, None);
        for field in schema.fields.iter().filter(|field| field.is_untagged_in(version)) {
            let (meaning, count) = (meaning_of(schema, field), self.items.len());
            let is_nullable_struct =
                matches!(field.kind, FieldType::Struct(_)) && field.nullable.contains(version);
            if !is_nullable_struct || self.input.read_int(1)? >= 0 {
                self.read_value(&field.kind, meaning, &mut draft)?;
            }
            if meaning == Some(Meaning::Aside) {
                self.items.truncate(count);
            }
        }
        let tag_count = if self.is_flexible { self.input.read_varint()? } else { 0 };
        for _ in 0..tag_count {
            self.input.read_varint()?;
            let size_bytes = self.input.read_varint()?;
            self.input.take(size_bytes)?;
        }
        for inner in self.items[first..].iter_mut().filter(|inner| inner.error_code == 0) {
            inner.error_code = draft.item.error_code;
        }
        if self.items.len() == first {
            self.finish(draft);
        }
        Some(())
    }

    fn read_value(
        &mut self,
        kind: &FieldType,
        meaning: Option<Meaning>,
        draft: &mut Draft,
    ) -> Option<()> {
        match kind {
            FieldType::Struct(schema) => self.read_struct(schema, draft.clone())?,
            FieldType::Array(element) => {
                for _ in 0..self.read_length(4)?.unwrap_or(0) {
                    draft.item.has_acknowledgements |= meaning == Some(Meaning::Acknowledgement);
                    let mut inner = Draft { is_item: false, ..draft.clone() };
                    self.read_value(element, meaning, &mut inner)?;
                    self.finish(inner);
                }
            }
            FieldType::String => {
                let Some(length) = self.read_length(2)? else { return Some(()) };
                let text = self.input.take(length)?;
                if meaning != Some(Meaning::ErrorMessage) || self.extent == Extent::Errors {
                    draft.set_name(meaning, text);
                }
            }
            FieldType::Bytes | FieldType::Records => {
                let length = self.read_length(4)?.unwrap_or(0);
                let bytes = self.input.take(length)?;
                if meaning == Some(Meaning::Records) {
                    draft.item.records_bytes = Some(length);
                    draft.item.batch =
                        produced_batch(bytes).filter(|_| self.key == ApiKey::Produce);
                }
            }
            FieldType::Uuid => {
                let id = Uuid::from_slice(self.input.take(16)?).ok()?;
                if meaning == Some(Meaning::Topic) && !id.is_nil() {
                    let known = self.image.topics().by_id(TopicId(id));
                    let name = known.map(|topic| topic.name.clone());
                    (draft.item.topic, draft.is_item) = (name.or(draft.item.topic.take()), true);
                }
            }
            // The other types are as large in memory as on the wire.
            number => {
                let position = self.input.position;
                draft.set_number(meaning, self.input.read_int(number.decoded_bytes())?, position);
            }
        }
        Some(())
    }

    /// The inner `None` is null.
    fn read_length(&mut self, fixed_size_bytes: usize) -> Option<Option<usize>> {
        Some(match self.is_flexible {
            true => self.input.read_varint()?.checked_sub(1),
            false => self.input.read_int(fixed_size_bytes)?.try_into().ok(),
        })
    }

    fn finish(&mut self, draft: Draft) {
        let Draft { mut item, key, key_type, is_item } = draft;
        let items_max = if self.extent == Extent::All { ITEMS_MAX } else { SAMPLE_ITEMS_MAX };
        let is_wanted = self.extent != Extent::Errors || item.error_code != 0;
        if !is_item || !is_wanted || self.items.len() >= items_max {
            return;
        }
        match (self.key == ApiKey::FindCoordinator, ConfigResourceType::from_number(key_type)) {
            _ if key.is_none() => {}
            (true, _) if key_type == KEY_TYPE_GROUP => item.group = key,
            (true, _) if key_type == KEY_TYPE_TRANSACTION => item.transactional_id = key,
            (false, Some(ConfigResourceType::Topic)) => item.topic = key,
            (false, Some(ConfigResourceType::Group)) => item.group = key,
            _ => {}
        }
        self.items.push(item);
    }
}

impl Draft {
    fn set_name(&mut self, meaning: Option<Meaning>, bytes: &[u8]) {
        let name = match meaning {
            // Some clients send an empty name beside a topic's id.
            Some(Meaning::Topic) if !bytes.is_empty() => &mut self.item.topic,
            Some(Meaning::Group) => &mut self.item.group,
            Some(Meaning::TransactionalId) => &mut self.item.transactional_id,
            Some(Meaning::ErrorMessage) => &mut self.item.error_message,
            Some(Meaning::Key) => &mut self.key,
            _ => return,
        };
        *name = Some(String::from_utf8_lossy(bytes).into());
        self.is_item = true;
    }

    fn set_number(&mut self, meaning: Option<Meaning>, number: i64, position: usize) {
        let item = &mut self.item;
        match meaning {
            Some(Meaning::Partition) => item.partition = Some(number as i32),
            Some(Meaning::ErrorCode) => {
                (item.error_code, item.error_position) = (number as i16, Some(position));
            }
            Some(Meaning::Offset) => {
                (item.offset, item.offset_position) = (Some(number), Some(position));
            }
            Some(Meaning::KeyType) => self.key_type = number as i8,
            _ => {}
        }
        self.is_item |= matches!(meaning, Some(Meaning::Partition | Meaning::ErrorCode));
    }
}

fn produced_batch(records: &[u8]) -> Option<ProducedBatch> {
    let header = BatchHeader::parse(records).ok()?;
    Some(ProducedBatch {
        records_count: header.records_count,
        producer_id: header.producer_id.0,
        producer_epoch: header.producer_epoch.0,
        base_sequence: header.base_sequence,
    })
}
