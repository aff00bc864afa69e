//! Turns a descriptor into a file. A map stays an entry message, and a group becomes a message.

use std::collections::HashSet;
use std::sync::Arc;

use super::{options, tags};
use crate::protobuf::limits::{Budget, DEPTH_MAX, deeper};
use crate::protobuf::scanner::{is_word, unescaped};
use crate::protobuf::tree::{
    Block, Body, Constant, Enum, Field, File, Kind, Label, Message, Method, Payload, Range, Ranges,
    Service, Setting, Value, scalar_name,
};
use crate::protobuf::wire::Input;
use crate::protobuf::{Result, invalid};

pub fn read(bytes: &[u8]) -> Result<File> {
    let values = Budget::values();
    let input = Input::new(bytes, &values)?;
    // Confluent's registry reads the descriptor of an edition as if it had no syntax.
    let syntax = input.string(tags::FILE_SYNTAX).filter(|it| it == "proto2" || it == "proto3");
    let mut file = File { syntax, ..File::default() };
    if input.string(tags::FILE_PACKAGE).is_some_and(|package| !package.is_empty()) {
        file.package = word(&input, tags::FILE_PACKAGE)?;
    }
    let public: HashSet<_> = input.integers(tags::FILE_PUBLIC_DEPENDENCY).collect();
    let weak: HashSet<_> = input.integers(tags::FILE_WEAK_DEPENDENCY).collect();
    for (path, index) in input.strings(tags::FILE_DEPENDENCY).zip(0..) {
        if public.contains(&index) {
            file.public_imports.push(path);
        } else if !weak.contains(&index) {
            file.imports.push(path);
        }
    }
    file.body = Reader { is_proto3: file.is_proto3(), depth: 0 }.body(&input, &tags::FILE_BODY)?;
    file.services = input.messages(tags::FILE_SERVICE, service)?;
    Ok(file)
}

/// Names are printed as they are, so one must not be able to pass for a statement.
fn word(input: &Input, number: u32) -> Result<String> {
    let word = input.string(number).unwrap_or_default();
    if is_word(&word) { Ok(word) } else { Err(invalid(format!("'{word}' is not a valid name"))) }
}

#[derive(Clone, Copy)]
struct Reader {
    is_proto3: bool,
    depth: usize,
}

impl Reader {
    fn body(self, input: &Input, numbers: &tags::Body) -> Result<Body> {
        let extends = input.messages(numbers.extensions, |it| {
            let name = word(it, tags::FIELD_EXTENDEE)?;
            Ok(Block { name, fields: vec![self.field(it)?], options: Vec::new() })
        })?;
        Ok(Body {
            options: numbers.options.read(input)?,
            messages: input.messages(numbers.messages, |it| self.message(it))?,
            enums: input.messages(numbers.enums, enumeration)?,
            extends: Block::merged(extends),
        })
    }

    fn message(mut self, input: &Input) -> Result<Message> {
        self.depth = deeper(self.depth, DEPTH_MAX)?;
        let mut oneofs = input.messages(tags::MESSAGE_ONEOF, |it| {
            let name = word(it, tags::NAME)?;
            Ok(Block { name, options: options::ONEOF.read(it)?, fields: Vec::new() })
        })?;
        let mut fields = Vec::new();
        input.messages(tags::MESSAGE_FIELD, |it| {
            let field = self.field(it)?;
            let index = it
                .integer(tags::FIELD_ONEOF_INDEX)
                .filter(|_| !it.flag(tags::FIELD_PROTO3_OPTIONAL));
            match index.map(|index| oneofs.get_mut(index as usize)) {
                None => fields.push(field),
                Some(Some(oneof)) => oneof.fields.push(Field { label: None, ..field }),
                Some(None) => {
                    return Err(invalid(format!("the oneof of '{}' is missing", field.name)));
                }
            }
            Ok(())
        })?;
        oneofs.retain(|oneof| !oneof.fields.is_empty());
        Ok(Message {
            name: word(input, tags::NAME)?,
            reserved: reserved(input, &tags::MESSAGE_RESERVED)?,
            fields,
            oneofs,
            extensions: input.messages(tags::MESSAGE_EXTENSION_RANGE, |it| {
                Ok(Ranges {
                    ranges: vec![range(it, 1)],
                    options: Arc::new(options::RANGE.read(it)?),
                })
            })?,
            body: self.body(input, &tags::MESSAGE_BODY)?,
        })
    }

    fn field(self, input: &Input) -> Result<Field> {
        let label = match input.integer(tags::FIELD_LABEL).and_then(|it| it.try_into().ok()) {
            _ if input.flag(tags::FIELD_PROTO3_OPTIONAL) => Some(Label::Optional),
            Some(Label::Repeated) => Some(Label::Repeated),
            _ if self.is_proto3 => None,
            label => label.or(Some(Label::Optional)),
        };
        let kind = match input.integer(tags::FIELD_TYPE).and_then(scalar_name) {
            Some(name) => name.to_owned(),
            None => word(input, tags::FIELD_TYPE_NAME)?,
        };
        let mut options = options::FIELD.read(input)?;
        if let Some(text) = input.string(tags::FIELD_DEFAULT).filter(|_| !self.is_proto3) {
            let text = if kind == "bytes" { unescaped(&text) } else { text };
            options.push(Setting::standard("default", Value::Text(text)));
        }
        if let Some(text) = input.string(tags::FIELD_JSON_NAME) {
            options.push(Setting::standard("json_name", Value::Text(text)));
        }
        let number = input.integer(tags::FIELD_NUMBER).unwrap_or(0);
        Ok(Field {
            label,
            kind: Kind::Named(kind),
            name: word(input, tags::NAME)?,
            number,
            options,
        })
    }
}

fn range(input: &Input, end_offset: i32) -> Range {
    let first = input.integer(tags::RANGE_START).unwrap_or(0);
    let last = input.integer(tags::RANGE_END).unwrap_or(0).saturating_sub(end_offset);
    if first == last { Range::Number(first) } else { Range::Span(first, last) }
}

fn reserved(input: &Input, numbers: &tags::Reserved) -> Result<Vec<Ranges>> {
    let ranges = input.messages(numbers.ranges, |it| Ok(range(it, numbers.end_offset)))?;
    let all = ranges.into_iter().chain(input.strings(numbers.names).map(Range::Name));
    Ok(all.map(|range| Ranges { ranges: vec![range], options: Arc::default() }).collect())
}

fn enumeration(input: &Input) -> Result<Enum> {
    Ok(Enum {
        name: word(input, tags::NAME)?,
        reserved: reserved(input, &tags::ENUM_RESERVED)?,
        options: options::ENUM.read(input)?,
        constants: input.messages(tags::ENUM_CONSTANT, |it| {
            let (name, number) =
                (word(it, tags::NAME)?, it.integer(tags::CONSTANT_NUMBER).unwrap_or(0));
            Ok(Constant { name, number, options: options::CONSTANT.read(it)? })
        })?,
    })
}

fn service(input: &Input) -> Result<Service> {
    let methods = input.messages(tags::SERVICE_METHOD, |it| {
        let [request, response] = tags::METHOD_PAYLOADS.map(|[name, stream]| {
            word(it, name).map(|message| Payload { message, is_stream: it.flag(stream) })
        });
        let payloads = [request?, response?];
        Ok(Method { name: word(it, tags::NAME)?, payloads, options: options::METHOD.read(it)? })
    })?;
    Ok(Service { name: word(input, tags::NAME)?, options: options::SERVICE.read(input)?, methods })
}
