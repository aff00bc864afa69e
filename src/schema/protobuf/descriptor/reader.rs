//! Turns a descriptor into a file. A map stays an entry message.
//!
//! Confluent's registry reads an edition as proto2, and a group as a message.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use super::{options, tags};
use crate::Fidelity;
use crate::protobuf::limits::{Budget, DEPTH_MAX, deeper};
use crate::protobuf::scanner::{is_word, unescaped};
use crate::protobuf::tree::{
    Block, Body, Constant, EDITIONS, Enum, Field, File, Kind, Label, Message, Method,
    PLACEHOLDER_SUFFIX, Payload, Range, Ranges, Scalar, Service, Setting, Syntax, Value,
    Visibility, scalar_name,
};
use crate::protobuf::wire::Input;
use crate::protobuf::{Result, invalid};

pub fn read(bytes: &[u8], fidelity: Fidelity) -> Result<File> {
    let values = Budget::values();
    let input = Input::new(bytes, &values)?;
    let syntax = syntax(&input, fidelity)?;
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
    if syntax.is_edition() {
        file.option_imports.extend(input.strings(tags::FILE_OPTION_DEPENDENCY));
    }
    let reader = Reader { syntax, fidelity, depth: 0 };
    file.body = reader.body(&input, &tags::FILE_BODY, reader.nested(&input, &tags::FILE_BODY)?)?;
    file.services = input.messages(tags::FILE_SERVICE, service)?;
    Ok(file)
}

fn syntax(input: &Input, fidelity: Fidelity) -> Result<Syntax> {
    Ok(match input.string(tags::FILE_SYNTAX).as_deref() {
        Some("proto2") => Syntax::Proto2,
        Some("proto3") => Syntax::Proto3,
        Some("editions") if fidelity == Fidelity::Faithful => {
            let number = input.integer(tags::FILE_EDITION);
            let edition = EDITIONS.into_iter().find(|it| Some(it.number) == number);
            Syntax::Edition(edition.ok_or_else(|| invalid("the edition must be 2023 or 2024"))?)
        }
        _ => Syntax::Unstated,
    })
}

/// The messages of one scope, out of which its groups take theirs.
struct Nested {
    messages: Vec<Message>,
    /// Of those that are not taken.
    indexes: HashMap<String, usize>,
}

impl Nested {
    fn take(&mut self, type_name: &str) -> Option<Message> {
        let message = &mut self.messages[self.indexes.remove(type_name.rsplit('.').next()?)?];
        let name = format!("{}{PLACEHOLDER_SUFFIX}", message.name);
        Some(std::mem::replace(message, Message { name, ..Message::default() }))
    }

    /// Records name a message by its index, so the placeholders before one must stay.
    fn rest(mut self) -> Vec<Message> {
        let is_own = |it: &Message| self.indexes.contains_key(&it.name);
        let last = self.messages.iter().rposition(|it| is_own(it) && !it.is_marked_as_entry());
        self.messages.extract_if(last.unwrap_or(0).., |it| !is_own(it)).for_each(drop);
        self.messages
    }
}

/// Names are printed as they are, so one must not be able to pass for a statement.
fn word(input: &Input, number: u32) -> Result<String> {
    let word = input.string(number).unwrap_or_default();
    if is_word(&word) { Ok(word) } else { Err(invalid(format!("'{word}' is not a valid name"))) }
}

#[derive(Clone, Copy)]
struct Reader {
    syntax: Syntax,
    fidelity: Fidelity,
    depth: usize,
}

impl Reader {
    fn nested(self, input: &Input, numbers: &tags::Body) -> Result<Nested> {
        let messages = input.messages(numbers.messages, |it| self.message(it))?;
        let indexes = messages.iter().map(|it| it.name.clone()).zip(0..).collect();
        Ok(Nested { messages, indexes })
    }

    fn visibility(self, input: &Input, number: u32) -> Option<Visibility> {
        let number = input.integer(number).filter(|_| self.syntax.is_edition())?;
        Visibility::ALL.into_iter().find(|it| *it as i32 == number)
    }

    fn body(self, input: &Input, numbers: &tags::Body, mut nested: Nested) -> Result<Body> {
        let extends = input.messages(numbers.extensions, |it| {
            let name = word(it, tags::FIELD_EXTENDEE)?;
            Ok(Block { name, fields: vec![self.field(it, &mut nested)?], options: Vec::new() })
        })?;
        Ok(Body {
            options: numbers.options.read(input)?,
            messages: nested.rest(),
            enums: input.messages(numbers.enums, |it| {
                enumeration(it, self.visibility(it, tags::ENUM_VISIBILITY))
            })?,
            extends: Block::merged(extends),
        })
    }

    fn message(mut self, input: &Input) -> Result<Message> {
        self.depth = deeper(self.depth, DEPTH_MAX)?;
        let mut oneofs = input.messages(tags::MESSAGE_ONEOF, |it| {
            let name = word(it, tags::NAME)?;
            Ok(Block { name, options: options::ONEOF.read(it)?, fields: Vec::new() })
        })?;
        let mut nested = self.nested(input, &tags::MESSAGE_BODY)?;
        let mut fields = Vec::new();
        input.messages(tags::MESSAGE_FIELD, |it| {
            let field = self.field(it, &mut nested)?;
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
            visibility: self.visibility(input, tags::MESSAGE_VISIBILITY),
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
            body: self.body(input, &tags::MESSAGE_BODY, nested)?,
        })
    }

    fn field(self, input: &Input, nested: &mut Nested) -> Result<Field> {
        let is_proto3 = self.syntax == Syntax::Proto3;
        let label = match input.integer(tags::FIELD_LABEL).and_then(|it| it.try_into().ok()) {
            _ if input.flag(tags::FIELD_PROTO3_OPTIONAL) => Some(Label::Optional),
            Some(Label::Repeated) => Some(Label::Repeated),
            _ if is_proto3 || self.syntax.is_edition() => None,
            label => label.or(Some(Label::Optional)),
        };
        let kind = match input.integer(tags::FIELD_TYPE).and_then(scalar_name) {
            Some(name) => name.to_owned(),
            None => word(input, tags::FIELD_TYPE_NAME)?,
        };
        let mut options = options::FIELD.read(input)?;
        if let Some(text) = input.string(tags::FIELD_DEFAULT).filter(|_| !is_proto3) {
            let text = if kind == "bytes" { unescaped(&text) } else { text };
            options.push(Setting::standard("default", Value::Text(text)));
        }
        if let Some(text) = input.string(tags::FIELD_JSON_NAME) {
            options.push(Setting::standard("json_name", Value::Text(text)));
        }
        let number = input.integer(tags::FIELD_NUMBER).unwrap_or(0);
        if input.integer(tags::FIELD_TYPE) == Some(Scalar::Group.into())
            && self.fidelity == Fidelity::Faithful
            && !self.syntax.is_edition()
            && let Some(group) = nested.take(&kind)
        {
            let name = group.name.clone();
            return Ok(Field { label, kind: Kind::Group(group.into()), name, number, options });
        }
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

fn enumeration(input: &Input, visibility: Option<Visibility>) -> Result<Enum> {
    Ok(Enum {
        visibility,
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
