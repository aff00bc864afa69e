//! Records: the path to a message, then that message. Extensions count as unknown fields.

use std::collections::{BTreeMap, HashSet};

use prost::Message;
use prost::bytes::Bytes;
use prost::encoding::{decode_varint, encode_varint};
use prost_reflect::{
    Cardinality, DescriptorPool, DynamicMessage, FieldDescriptor, FileDescriptor,
    MessageDescriptor, ReflectMessage, Value,
};

use super::descriptor::{self, Purpose};
use super::limits::{Budget, RECORD_DEPTH_MAX, deeper};
use super::names::Names;
use super::tree::{File, is_map_key, scalar_name};
use super::wire::Output;
use super::{Result, invalid, record_json, too_long};
use crate::TEXT_BYTES_MAX;

/// The file whose messages the paths count, linked with all that it needs.
pub struct Codec(FileDescriptor);

/// A file that only passes on another stands for that one.
pub fn file_with_messages<'a>(file: &'a File, names: &Names<'a>) -> &'a File {
    match &file.public_imports[..] {
        [path] if file.body.messages.is_empty() => names.file(path).unwrap_or(file),
        _ => file,
    }
}

impl Codec {
    pub fn new(file: &File, names: &Names) -> Result<Self> {
        let root = file_with_messages(file, names);
        let (mut set, mut seen, mut waiting) = (Output::default(), HashSet::new(), vec![root]);
        while let Some(file) = waiting.pop() {
            if seen.insert(&file.name) {
                let (bytes, dependencies) = descriptor::write(file, names, Purpose::Records)?;
                set.bytes(1, bytes);
                waiting.extend(dependencies);
            }
        }
        let unfit = |reason: String| invalid(format!("the schema cannot have records: {reason}"));
        let pool = DescriptorPool::decode(set.as_ref()).map_err(|it| unfit(it.to_string()))?;
        if let Some(entry) = pool.all_messages().find(|it| it.is_map_entry() && !is_sound_entry(it))
        {
            return Err(unfit(format!("'{}' is no valid entry of a map", entry.full_name())));
        }
        Ok(Self(pool.get_file_by_name(&root.name).expect("the set begins with this file")))
    }

    pub fn encode(&self, json: &str, name: Option<&str>) -> Result<Vec<u8>> {
        let descriptor = match name {
            Some(name) => self.0.parent_pool().get_message_by_name(name),
            None => self.0.messages().next(),
        };
        let descriptor = descriptor.filter(|it| it.parent_file() == self.0).ok_or_else(|| {
            let name = name.map(|name| format!(" '{name}'")).unwrap_or_default();
            invalid(format!("the schema has no message{name}"))
        })?;
        let mut payload = Vec::new();
        let path: Vec<_> =
            descriptor.path().iter().skip(1).step_by(2).map(|it| *it as u64).collect();
        let path = if path == [0] { &[] } else { &path[..] };
        for number in [path.len() as u64].iter().chain(path) {
            encode_varint(number << 1, &mut payload);
        }
        check_json_size(json)?;
        let mut input = serde_json::Deserializer::from_str(json);
        let message = DynamicMessage::deserialize(descriptor, &mut input).map_err(invalid)?;
        input.end().map_err(invalid)?;
        payload.extend(ordered_bytes(message)?.0);
        // Nothing is written that cannot be read, such as a record without a required field.
        self.decode(&payload, false)?;
        Ok(payload)
    }

    pub fn decode(&self, mut payload: &[u8], keeps_field_names: bool) -> Result<String> {
        let descriptor = self.message_at(&mut payload).ok_or_else(|| {
            invalid("the record does not begin with the path to a message of its schema")
        })?;
        record_json::print(descriptor, Bytes::copy_from_slice(payload), keeps_field_names)
    }

    pub fn message_at(&self, payload: &mut &[u8]) -> Option<MessageDescriptor> {
        // An odd zigzag number is negative.
        let mut next = || {
            decode_varint(payload)
                .ok()
                .filter(|it| it % 2 == 0)
                .and_then(|it| usize::try_from(it / 2).ok())
        };
        let length = next()?;
        let outermost = self.0.messages().nth(if length == 0 { 0 } else { next()? })?;
        (1..length).try_fold(outermost, |message, _| message.child_messages().nth(next()?))
    }
}

/// prost-reflect links any entry, and panics at the first record with an unsound one.
fn is_sound_entry(entry: &MessageDescriptor) -> bool {
    let [Some(key), Some(_)] = [1, 2].map(|number| entry.get_field(number)) else { return false };
    key.field_descriptor_proto().r#type.and_then(scalar_name).is_some_and(is_map_key)
        && entry.fields().all(|it| it.cardinality() == Cardinality::Optional && !it.is_group())
}

fn check_json_size(json: &str) -> Result<()> {
    if json.len() > TEXT_BYTES_MAX {
        return Err(too_long());
    }
    let (values, mut depth, mut is_quoted) = (Budget::values(), 0, false);
    let mut bytes = json.bytes();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_quoted = !is_quoted,
            b'\\' => _ = bytes.next(),
            _ if is_quoted => {}
            b',' => values.spend(1)?,
            b'{' | b'[' => depth = values.spend(1).and(deeper(depth, RECORD_DEPTH_MAX))?,
            b'}' | b']' => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    Ok(())
}

/// prost-reflect would write maps in a random order, which sends equal keys to different
/// partitions.
fn ordered_bytes(mut message: DynamicMessage) -> Result<Output> {
    let descriptor = message.descriptor();
    let mut output = Output::default();
    for (field, value) in message.take_fields() {
        if field.kind().as_message().is_none() {
            let mut alone = DynamicMessage::new(descriptor.clone());
            alone.try_set_field(&field, value).map_err(invalid)?;
            output.0.extend(alone.encode_to_vec());
            continue;
        }
        for nested in nested_messages(&field, value)? {
            let bytes = ordered_bytes(nested)?;
            if field.is_group() {
                output.group(field.number(), &bytes)
            } else {
                output.bytes(field.number(), bytes)
            }
        }
    }
    Ok(output)
}

fn nested_messages(field: &FieldDescriptor, value: Value) -> Result<Vec<DynamicMessage>> {
    let mut messages = Vec::new();
    match (value, field.kind().as_message()) {
        (Value::Message(message), _) => messages.push(message),
        (Value::List(items), _) => {
            for item in items {
                messages.extend(nested_messages(field, item)?);
            }
        }
        (Value::Map(map), Some(descriptor)) => {
            for (key, value) in BTreeMap::from_iter(map) {
                let mut entry = DynamicMessage::new(descriptor.clone());
                entry.try_set_field_by_number(1, key.into()).map_err(invalid)?;
                entry.try_set_field_by_number(2, value).map_err(invalid)?;
                messages.push(entry);
            }
        }
        _ => {}
    }
    Ok(messages)
}
