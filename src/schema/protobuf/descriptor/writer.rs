//! Turns a file into a descriptor.
//!
//! Names are absolute, and map entries are named as protoc names them. Confluent's registry does
//! neither, but Go's library demands the latter. Entries follow the declared messages, which so
//! keep the indexes that they have in the text.

use std::collections::HashSet;

use indexmap::IndexMap;

use super::options;
use super::tags;
use crate::protobuf::names::{Definition, LOOKUP_STEPS, Names, Symbol, package_scope};
use crate::protobuf::scanner::{bytes, integer};
use crate::protobuf::tree::{
    Body, Enum, Field, File, Kind, Label, Message, NUMBER_MAX, Range, Ranges, Scalar, Service,
    Syntax, scalar,
};
use crate::protobuf::wire::Output;
use crate::protobuf::{Result, invalid};

pub fn write(file: &File, names: &Names) -> Result<Output> {
    let mut writer = Writer { file, names, used: IndexMap::new() };
    let scope = package_scope(file);
    let mut output = named(&file.name);
    if !file.package.is_empty() {
        // A library builds the name of each enclosing package.
        names.steps.spend(scope.len().saturating_mul(scope.matches('.').count()))?;
        output.bytes(tags::FILE_PACKAGE, &file.package);
    }
    writer.body(&scope, &file.body, &tags::FILE_BODY, &mut output)?;
    for service in &file.services {
        output.bytes(tags::FILE_SERVICE, writer.service(&scope, service)?);
    }
    writer.dependencies(&mut output);
    file.option_imports.iter().for_each(|path| output.bytes(tags::FILE_OPTION_DEPENDENCY, path));
    match file.syntax {
        Syntax::Unstated => {}
        Syntax::Proto2 => output.bytes(tags::FILE_SYNTAX, "proto2"),
        Syntax::Proto3 => output.bytes(tags::FILE_SYNTAX, "proto3"),
        Syntax::Edition(edition) => {
            output.bytes(tags::FILE_SYNTAX, "editions");
            output.integer(tags::FILE_EDITION, edition.number);
        }
    }
    Ok(output)
}

fn named(name: &str) -> Output {
    let mut output = Output::default();
    output.bytes(tags::NAME, name);
    output
}

struct Writer<'a> {
    file: &'a File,
    names: &'a Names<'a>,
    /// The files whose types were named.
    used: IndexMap<*const File, &'a File>,
}

impl<'a> Writer<'a> {
    /// Leaves out missing imports and adds forgotten ones, since no library would load the rest.
    fn dependencies(self, output: &mut Output) {
        let files = |paths: &'a [String]| paths.iter().filter_map(|path| self.names.file(path));
        let address = std::ptr::from_ref::<File>;
        let imported = files(&self.file.imports).chain(files(&self.file.public_imports));
        let mut dependencies: IndexMap<_, _> = imported.map(|it| (address(it), it)).collect();
        let mut visible = HashSet::new();
        let mut waiting: Vec<_> = dependencies.values().copied().collect();
        while let Some(file) = waiting.pop() {
            if visible.insert(address(file)) {
                waiting.extend(files(&file.public_imports));
            }
        }
        dependencies.extend(self.used.iter().filter(|used| !visible.contains(used.0)));
        dependencies.shift_remove(&address(self.file));
        let public: HashSet<_> = files(&self.file.public_imports).map(address).collect();
        for (file, index) in dependencies.values().zip(0..) {
            output.bytes(tags::FILE_DEPENDENCY, &file.name);
            if public.contains(&address(file)) {
                output.integer(tags::FILE_PUBLIC_DEPENDENCY, index);
            }
        }
    }

    fn symbol(&mut self, scope: &str, name: &str) -> Result<&'a Symbol<'a>> {
        let symbol = self.names.require_type(scope, name)?;
        self.used.insert(symbol.file, symbol.file);
        Ok(symbol)
    }

    /// A library builds the full name of each declaration, so that is what one costs.
    fn declaration(&self, scope: &str, name: &str) -> Result<Output> {
        self.names.steps.spend(LOOKUP_STEPS + scope.len())?;
        Ok(named(name))
    }

    fn body(
        &mut self,
        scope: &str,
        body: &Body,
        numbers: &tags::Body,
        output: &mut Output,
    ) -> Result<()> {
        for message in &body.messages {
            output.bytes(numbers.messages, self.message(scope, message)?);
        }
        for it in &body.enums {
            output.bytes(numbers.enums, self.enumeration(scope, it)?);
        }
        for extend in &body.extends {
            for field in &extend.fields {
                if let Kind::Map(_) = field.kind {
                    return Err(invalid(format!("the extension '{}' is a map", field.name)));
                }
                let (mut extension, group) = self.field(scope, field)?;
                if let Some(group) = group {
                    output.bytes(numbers.messages, self.message(scope, &group)?);
                }
                extension.bytes(tags::FIELD_EXTENDEE, &*self.symbol(scope, &extend.name)?.name);
                output.bytes(numbers.extensions, extension);
            }
        }
        numbers.options.write(&body.options, self.file.syntax, output)
    }

    fn message(&mut self, scope: &str, message: &Message) -> Result<Output> {
        let scope = &self.names.join(scope, &message.name)?;
        let mut output = named(&message.name);
        self.body(scope, &message.body, &tags::MESSAGE_BODY, &mut output)?;
        let oneofs: Vec<_> = message.oneofs.iter().filter(|it| !it.fields.is_empty()).collect();
        let mut oneof_names: Vec<_> = oneofs.iter().map(|oneof| oneof.name.clone()).collect();
        let mut fields: Vec<_> = message.fields.iter().map(|field| (field, None)).collect();
        for (index, oneof) in oneofs.iter().enumerate() {
            fields.extend(oneof.fields.iter().map(|field| (field, Some(index))));
        }
        let mut taken: HashSet<_> =
            fields.iter().map(|it| &it.0.name).chain(&oneof_names).cloned().collect();
        for (field, mut oneof) in fields {
            let (mut written, implied) = self.field(scope, field)?;
            if self.is_proto3_optional(field) {
                let mut name = format!("_{}", field.name.strip_prefix('_').unwrap_or(&field.name));
                while !taken.insert(name.clone()) {
                    self.names.steps.spend(LOOKUP_STEPS + name.len())?;
                    name.insert(0, 'X');
                }
                oneof = Some(oneof_names.len());
                oneof_names.push(name);
            }
            if let Some(index) = oneof {
                written.integer(tags::FIELD_ONEOF_INDEX, index as i32);
            }
            output.bytes(tags::MESSAGE_FIELD, written);
            if let Some(implied) = implied {
                output.bytes(tags::MESSAGE_BODY.messages, self.message(scope, &implied)?);
            }
        }
        oneof_names.iter().for_each(|name| output.bytes(tags::MESSAGE_ONEOF, named(name)));
        let extensions =
            tags::Reserved { ranges: tags::MESSAGE_EXTENSION_RANGE, ..tags::MESSAGE_RESERVED };
        self.ranges(&message.extensions, &extensions, &mut output)?;
        self.ranges(&message.reserved, &tags::MESSAGE_RESERVED, &mut output)?;
        if let Some(visibility) = message.visibility {
            output.integer(tags::MESSAGE_VISIBILITY, visibility as i32);
        }
        Ok(output)
    }

    fn is_proto3_optional(&self, field: &Field) -> bool {
        self.file.is_proto3() && field.label == Some(Label::Optional)
    }

    /// Also returns the message that a map or a group implies.
    fn field(&mut self, scope: &str, field: &Field) -> Result<(Output, Option<Message>)> {
        let name = &field.name_in_records();
        let mut output = self.declaration(scope, name)?;
        let mut label = field.label.unwrap_or(Label::Optional);
        let (kind, implied) = match &field.kind {
            Kind::Named(name) => (self.named_type(scope, name, &mut output)?, None),
            Kind::Map(types) => {
                label = Label::Repeated;
                (Scalar::Message, Some(Message::entry(name, types)))
            }
            Kind::Group(group) => (Scalar::Group, Some(Message::clone(group))),
        };
        if let Some(message) = &implied {
            output.bytes(tags::FIELD_TYPE_NAME, self.names.join(scope, &message.name)?);
        }
        output.integer(tags::FIELD_NUMBER, field.number);
        output.integer(tags::FIELD_LABEL, label.into());
        output.integer(tags::FIELD_TYPE, kind.into());
        let may_have_default = !self.file.is_proto3() && label != Label::Repeated;
        if let Some(text) = field.option("default").filter(|_| may_have_default) {
            output.bytes(tags::FIELD_DEFAULT, default_value(kind, text));
            // A library searches the enum for it.
            if let (Scalar::Enum, Kind::Named(name)) = (kind, &field.kind)
                && let Definition::Enum(it) = self.symbol(scope, name)?.definition
            {
                self.names.steps.spend(it.constants.len())?;
            }
        }
        if let Some(text) = field.option("json_name") {
            output.bytes(tags::FIELD_JSON_NAME, text);
        }
        if self.is_proto3_optional(field) {
            output.integer(tags::FIELD_PROTO3_OPTIONAL, 1);
        }
        options::FIELD.write(&field.options, self.file.syntax, &mut output)?;
        Ok((output, implied))
    }

    fn named_type(&mut self, scope: &str, name: &str, field: &mut Output) -> Result<Scalar> {
        if let Some(scalar) = scalar(name) {
            return Ok(scalar);
        }
        let symbol = self.symbol(scope, name)?;
        field.bytes(tags::FIELD_TYPE_NAME, &*symbol.name);
        Ok(if let Definition::Enum(_) = symbol.definition { Scalar::Enum } else { Scalar::Message })
    }

    fn ranges(
        &self,
        statements: &[Ranges],
        numbers: &tags::Reserved,
        output: &mut Output,
    ) -> Result<()> {
        for statement in statements {
            let mut shared = Output::default();
            options::RANGE.write(&statement.options, self.file.syntax, &mut shared)?;
            self.names.steps.spend(shared.0.len().saturating_mul(statement.ranges.len()))?;
            for range in &statement.ranges {
                let (first, last) = match *range {
                    Range::Number(number) => (number, number),
                    // An enum's numbers go further than a message's.
                    Range::Span(first, NUMBER_MAX) if numbers.end_offset == 0 => (first, i32::MAX),
                    Range::Span(first, last) => (first, last),
                    Range::Name(ref name) => {
                        output.bytes(numbers.names, name);
                        continue;
                    }
                };
                let mut range = Output(shared.0.clone());
                range.integer(tags::RANGE_START, first);
                range.integer(tags::RANGE_END, last.saturating_add(numbers.end_offset));
                output.bytes(numbers.ranges, range);
            }
        }
        Ok(())
    }

    fn enumeration(&self, scope: &str, it: &Enum) -> Result<Output> {
        let mut output = named(&it.name);
        // The former normal form has negative numbers first, but libraries demand proto3's zero there.
        let mut constants = Vec::from_iter(&it.constants);
        let zero = constants.iter().position(|it| it.number == 0 && self.file.is_proto3());
        if let Some(index) = zero {
            constants[..=index].rotate_right(1);
        }
        for constant in constants {
            let mut written = self.declaration(scope, &constant.name)?;
            written.integer(tags::CONSTANT_NUMBER, constant.number);
            options::CONSTANT.write(&constant.options, self.file.syntax, &mut written)?;
            output.bytes(tags::ENUM_CONSTANT, written);
        }
        options::ENUM.write(&it.options, self.file.syntax, &mut output)?;
        self.ranges(&it.reserved, &tags::ENUM_RESERVED, &mut output)?;
        if let Some(visibility) = it.visibility {
            output.integer(tags::ENUM_VISIBILITY, visibility as i32);
        }
        Ok(output)
    }

    fn service(&mut self, scope: &str, service: &Service) -> Result<Output> {
        let mut output = named(&service.name);
        for method in &service.methods {
            let mut written = named(&method.name);
            for (payload, [name, stream]) in method.payloads.iter().zip(tags::METHOD_PAYLOADS) {
                written.bytes(name, &*self.symbol(scope, &payload.message)?.name);
                if payload.is_stream {
                    written.integer(stream, 1);
                }
            }
            options::METHOD.write(&method.options, self.file.syntax, &mut written)?;
            output.bytes(tags::SERVICE_METHOD, written);
        }
        options::SERVICE.write(&service.options, self.file.syntax, &mut output)?;
        Ok(output)
    }
}

/// A descriptor has integers in decimal, and bytes with C's escapes.
fn default_value(kind: Scalar, text: &str) -> String {
    match kind {
        Scalar::String | Scalar::Enum => text.to_owned(),
        Scalar::Bytes => {
            let escape = |byte| match byte {
                b' '..=b'~' | b'\n' | b'\r' | b'\t' => u8::escape_ascii(byte).to_string(),
                _ => format!("\\{byte:03o}"),
            };
            bytes(text).into_iter().map(escape).collect()
        }
        _ => integer(text).map_or_else(|| text.to_owned(), |number| number.to_string()),
    }
}
