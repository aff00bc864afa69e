//! The options of a descriptor.
//!
//! Confluent's registry keeps most standard options and its own `confluent.Meta`. It drops all
//! others, even declared ones, and so must we for the same text. The names and types come from the
//! built-in files, where no option contains itself, so the recursion is shallow.

use crate::protobuf::Result;
use crate::protobuf::features::FEATURES;
use crate::protobuf::names::{Definition, Names};
use crate::protobuf::tree::{
    ENTRY_FIELDS, Enum, Field, Kind, Label, Setting, Syntax, Value, scalar,
};
use crate::protobuf::wire::{Input, Output};

const META: &str = ".confluent.Meta";
const META_NUMBER: u32 = 1088;

/// A kind of declaration that has options.
pub struct Site {
    /// Where its descriptor has them.
    number: u32,
    message: &'static str,
    /// The numbers of those that are kept, in the order of the text.
    kept: &'static [i32],
    meta: Option<&'static str>,
}

const fn site(
    number: u32,
    message: &'static str,
    kept: &'static [i32],
    meta: Option<&'static str>,
) -> Site {
    Site { number, message, kept, meta }
}

pub const FILE: Site = site(
    8,
    "FileOptions",
    &[1, 8, 10, 20, 27, 9, 11, 16, 17, 18, 23, 31, 36, 37, 39, 40, 41, 44, 45, 50],
    Some("confluent.file_meta"),
);
pub const MESSAGE: Site = site(7, "MessageOptions", &[2, 3, 7, 12], Some("confluent.message_meta"));
pub const FIELD: Site =
    site(8, "FieldOptions", &[1, 2, 6, 3, 16, 17, 19, 20, 21, 22], Some("confluent.field_meta"));
pub const ONEOF: Site = site(2, "OneofOptions", &[1], None);
pub const RANGE: Site = site(3, "ExtensionRangeOptions", &[2, 50, 3], None);
pub const ENUM: Site = site(3, "EnumOptions", &[2, 3, 7], Some("confluent.enum_meta"));
pub const CONSTANT: Site =
    site(3, "EnumValueOptions", &[1, 3, 2, 4], Some("confluent.enum_value_meta"));
pub const SERVICE: Site = site(3, "ServiceOptions", &[33, 34], None);
pub const METHOD: Site = site(4, "MethodOptions", &[33, 34, 35], None);

impl Site {
    fn kept<'a>(&self, layout: Layout<'a>) -> impl Iterator<Item = &'a Field> {
        self.kept
            .iter()
            .filter_map(move |number| layout.fields.iter().find(|it| it.number == *number))
    }

    pub fn read(&self, declaration: &Input) -> Result<Vec<Setting>> {
        let input = declaration.message(self.number)?;
        let mut options = Vec::new();
        if input.items.is_empty() {
            return Ok(options);
        }
        let names = Names::new([])?;
        let layout = Layout::new(&names, self.message)?;
        for field in self.kept(layout) {
            let values = layout.read_field(field, &input)?;
            options.extend(values.into_iter().map(|value| Setting::standard(&field.name, value)));
        }
        if let Some(name) = self.meta {
            let value = Layout::new(&names, META)?.read(&input.message(META_NUMBER)?)?;
            if value != Value::Map(Vec::new()) {
                options.push(Setting { is_custom: true, ..Setting::standard(name, value) });
            }
        }
        Ok(options)
    }

    /// Leaves out a value of the wrong type, since options are not checked at registration.
    pub fn write(
        &self,
        options: &[Setting],
        syntax: Syntax,
        declaration: &mut Output,
    ) -> Result<()> {
        let (mut output, mut meta) = (Output::default(), Output::default());
        let features = options.iter().flat_map(Setting::features);
        let features = Vec::from_iter(features.map(|(name, it)| (name.to_owned(), it.clone())));
        // Only editions may have features, and a library refuses them elsewhere.
        let features = (syntax.is_edition() && !features.is_empty())
            .then(|| Setting::standard(FEATURES, Value::Map(features)));
        for option in options.iter().filter(|it| it.name != FEATURES).chain(&features) {
            let names = Names::new([])?;
            if !option.is_custom {
                let layout = Layout::new(&names, self.message)?;
                if let Some(field) = self.kept(layout).find(|it| it.name == option.name) {
                    layout.write_field(field, &option.value, &mut output)?;
                }
            } else if self.meta == Some(option.name.trim_start_matches('.')) {
                meta.0.extend(
                    Layout::new(&names, META)?.write(&option.clone().without_path().value)?.0,
                );
            }
        }
        if !meta.0.is_empty() {
            output.bytes(META_NUMBER, meta);
        }
        if !output.0.is_empty() {
            declaration.bytes(self.number, output);
        }
        Ok(())
    }
}

/// A built-in message.
#[derive(Clone, Copy)]
struct Layout<'a> {
    names: &'a Names<'a>,
    scope: &'a str,
    fields: &'a [Field],
}

enum Type<'a> {
    Scalar(&'a str),
    Enum(&'a Enum),
    Message(Layout<'a>),
    /// The only map, from strings to strings.
    Parameters,
}

impl<'a> Layout<'a> {
    fn new(names: &'a Names, name: &str) -> Result<Self> {
        let symbol = names.require_type(".google.protobuf", name)?;
        let fields =
            if let Definition::Message(it) = symbol.definition { &it.fields[..] } else { &[] };
        Ok(Self { names, scope: &symbol.name, fields })
    }

    fn type_of(self, field: &'a Field) -> Result<Type<'a>> {
        let Kind::Named(name) = &field.kind else { return Ok(Type::Parameters) };
        if scalar(name).is_some() {
            return Ok(Type::Scalar(name));
        }
        let symbol = self.names.require_type(self.scope, name)?;
        Ok(match symbol.definition {
            Definition::Enum(it) => Type::Enum(it),
            _ => Type::Message(Self::new(self.names, &symbol.name)?),
        })
    }

    fn read(self, input: &Input) -> Result<Value> {
        let mut members = Vec::new();
        for field in self.fields {
            let mut values = self.read_field(field, input)?;
            if !values.is_empty() {
                let value = if repeats(field) { Value::List(values) } else { values.remove(0) };
                members.push((field.name.clone(), value));
            }
        }
        Ok(Value::Map(members))
    }

    fn read_field(self, field: &'a Field, input: &Input) -> Result<Vec<Value>> {
        let number = field.number as u32;
        if input.items.iter().all(|item| item.0 != number) {
            return Ok(Vec::new());
        }
        let integers = input.integers(number);
        let mut values: Vec<_> = match self.type_of(field)? {
            // Without a label, an empty string is no value.
            Type::Scalar("string") => input
                .strings(number)
                .filter(|it| field.label.is_some() || !it.is_empty())
                .map(Value::Text)
                .collect(),
            Type::Scalar("bool") => integers.map(|it| Value::Word((it != 0).to_string())).collect(),
            Type::Scalar(_) => integers.map(|it| Value::Word(it.to_string())).collect(),
            Type::Enum(known) => integers
                .filter_map(|number| known.constants.iter().find(|it| it.number == number))
                .map(|constant| Value::Word(constant.name.clone()))
                .collect(),
            Type::Message(layout) => input.messages(number, |it| layout.read(it))?,
            Type::Parameters => input.messages(number, |entry| Ok(parameter(entry)))?,
        };
        if !repeats(field) {
            values.drain(..values.len().saturating_sub(1));
        }
        Ok(values)
    }

    fn write(self, value: &Value) -> Result<Output> {
        let mut output = Output::default();
        for field in self.fields {
            if let Some(value) = member(value, &field.name) {
                self.write_field(field, value, &mut output)?;
            }
        }
        Ok(output)
    }

    fn write_field(self, field: &'a Field, value: &Value, output: &mut Output) -> Result<()> {
        if let Value::List(items) = value {
            return items.iter().try_for_each(|item| self.write_field(field, item, output));
        }
        let number = field.number as u32;
        match (self.type_of(field)?, value.text()) {
            (Type::Scalar("string"), Some(text)) => output.bytes(number, text),
            (Type::Scalar("bool"), Some(text)) => {
                output.integer(number, text.eq_ignore_ascii_case("true").into())
            }
            (Type::Scalar(_), Some(text)) => {
                text.parse().into_iter().for_each(|it| output.integer(number, it))
            }
            (Type::Enum(known), Some(text)) => {
                let constants = known.constants.iter().filter(|it| it.name == text);
                constants.for_each(|constant| output.integer(number, constant.number));
            }
            (Type::Message(layout), None) => output.bytes(number, layout.write(value)?),
            (Type::Parameters, None) => {
                let mut entry = Output::default();
                for (number, name) in ENTRY_FIELDS {
                    entry.bytes(number, member(value, name).and_then(Value::text).unwrap_or(""));
                }
                output.bytes(number, entry);
            }
            _ => {}
        }
        Ok(())
    }
}

/// Confluent's registry prints the two parameters of a decimal with the value first.
fn parameter(entry: &Input) -> Value {
    let mut members = ENTRY_FIELDS.map(|(number, name)| {
        (name.to_owned(), Value::Text(entry.string(number).unwrap_or_default()))
    });
    if matches!(members[0].1.text(), Some("precision" | "scale")) {
        members.reverse();
    }
    Value::Map(members.into())
}

fn member<'a>(value: &'a Value, key: &str) -> Option<&'a Value> {
    let Value::Map(members) = value else { return None };
    members.iter().find(|member| member.0 == key).map(|member| &member.1)
}

fn repeats(field: &Field) -> bool {
    field.label == Some(Label::Repeated) || matches!(field.kind, Kind::Map(_))
}
