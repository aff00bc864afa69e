//! A file as it was written. Unlike a descriptor, it keeps all that the stored text depends on.

use std::sync::Arc;

use indexmap::IndexMap;
pub use prost_types::field_descriptor_proto::{Label, Type as Scalar};

use super::features::Features;

/// Ends the name of an empty message that keeps the place which a group had in a descriptor.
pub const PLACEHOLDER_SUFFIX: &str = "_GroupPlaceholder";

/// What `max` stands for.
pub const NUMBER_MAX: i32 = (1 << 29) - 1;

pub const ENTRY_FIELDS: [(u32, &str); 2] = [(1, "key"), (2, "value")];

const SCALARS: [(&str, Scalar); 15] = [
    ("string", Scalar::String),
    ("bytes", Scalar::Bytes),
    ("bool", Scalar::Bool),
    ("double", Scalar::Double),
    ("float", Scalar::Float),
    ("int32", Scalar::Int32),
    ("int64", Scalar::Int64),
    ("uint32", Scalar::Uint32),
    ("uint64", Scalar::Uint64),
    ("sint32", Scalar::Sint32),
    ("sint64", Scalar::Sint64),
    ("fixed32", Scalar::Fixed32),
    ("fixed64", Scalar::Fixed64),
    ("sfixed32", Scalar::Sfixed32),
    ("sfixed64", Scalar::Sfixed64),
];

pub fn scalar(name: &str) -> Option<Scalar> {
    SCALARS.iter().find(|row| row.0 == name).map(|row| row.1)
}

pub fn scalar_name(number: i32) -> Option<&'static str> {
    SCALARS.iter().find(|row| row.1 as i32 == number).map(|row| row.0)
}

pub fn is_map_key(name: &str) -> bool {
    !matches!(scalar(name), None | Some(Scalar::Bytes | Scalar::Double | Scalar::Float))
}

pub fn label_name(label: Label) -> &'static str {
    match label {
        Label::Optional => "optional",
        Label::Required => "required",
        Label::Repeated => "repeated",
    }
}

#[derive(Clone, Copy, Default, PartialEq)]
pub enum Syntax {
    /// It means proto2.
    #[default]
    Unstated,
    Proto2,
    Proto3,
    Edition(Edition),
}

#[derive(Clone, Copy, PartialEq)]
pub struct Edition {
    pub name: &'static str,
    /// What a descriptor has for it.
    pub number: i32,
}

/// They agree in the defaults of all features that records depend on.
pub const EDITIONS: [Edition; 2] =
    [Edition { name: "2023", number: 1000 }, Edition { name: "2024", number: 1001 }];

impl Syntax {
    pub fn is_edition(self) -> bool {
        matches!(self, Self::Edition(_))
    }
}

/// With the numbers that a descriptor has.
#[derive(Clone, Copy)]
pub enum Visibility {
    Local = 1,
    Export = 2,
}

impl Visibility {
    pub const ALL: [Self; 2] = [Self::Local, Self::Export];

    pub fn keyword(self) -> &'static str {
        match self {
            Self::Local => "local",
            Self::Export => "export",
        }
    }
}

#[derive(Clone, Default)]
pub struct File {
    pub name: String,
    pub syntax: Syntax,
    /// Those among its options.
    pub features: Features,
    pub package: String,
    pub imports: Vec<String>,
    pub public_imports: Vec<String>,
    pub option_imports: Vec<String>,
    pub body: Body,
    pub services: Vec<Service>,
}

impl File {
    pub fn is_proto3(&self) -> bool {
        self.syntax == Syntax::Proto3
    }
}

/// What both a file and a message can declare.
#[derive(Clone, Default)]
pub struct Body {
    pub options: Vec<Setting>,
    pub messages: Vec<Message>,
    pub enums: Vec<Enum>,
    pub extends: Vec<Block>,
}

impl Body {
    pub fn extends_with_group(&self) -> bool {
        self.extends.iter().flat_map(|extend| &extend.fields).any(Field::is_group)
            || self.messages.iter().any(|message| message.body.extends_with_group())
    }

    pub fn remove_extending_groups(&mut self) {
        self.extends.iter_mut().for_each(|extend| extend.fields.retain(|it| !it.is_group()));
        self.messages.iter_mut().for_each(|message| message.body.remove_extending_groups());
    }
}

#[derive(Clone, Default)]
pub struct Message {
    pub visibility: Option<Visibility>,
    pub name: String,
    pub reserved: Vec<Ranges>,
    pub fields: Vec<Field>,
    pub oneofs: Vec<Block>,
    pub extensions: Vec<Ranges>,
    pub body: Body,
}

impl Message {
    /// The message that a map implies, with the name that protoc gives it.
    pub fn entry(field_name: &str, types: &[String; 2]) -> Self {
        let mut entry = Self::default();
        for mut letters in field_name.split('_').chain(["entry"]).map(str::chars) {
            entry.name.extend(letters.next().map(|first| first.to_ascii_uppercase()));
            entry.name.extend(letters);
        }
        for ((number, name), kind) in ENTRY_FIELDS.into_iter().zip(types) {
            entry.fields.push(Field {
                label: None,
                kind: Kind::Named(kind.clone()),
                name: name.to_owned(),
                number: number as i32,
                options: Vec::new(),
            });
        }
        entry.body.options.push(Setting::standard("map_entry", Value::Word("true".to_owned())));
        entry
    }

    /// Those of its oneofs too.
    pub fn all_fields(&self) -> impl Iterator<Item = &Field> {
        self.fields.iter().chain(self.oneofs.iter().flat_map(|oneof| &oneof.fields))
    }

    pub fn is_marked_as_entry(&self) -> bool {
        let marker = self.body.options.iter().find(|option| option.name == "map_entry");
        marker.is_some_and(|marker| marker.value.text() == Some("true"))
    }

    /// The types of key and value, if this is a map as a descriptor spells it.
    pub fn map_entry(&self) -> Option<[&str; 2]> {
        let type_of = |name| match &self.fields.iter().find(|field| field.name == name)?.kind {
            Kind::Named(name) => Some(name.as_str()),
            _ => None,
        };
        let [key, value] = [type_of("key")?, type_of("value")?];
        (self.is_marked_as_entry() && is_map_key(key)).then_some([key, value])
    }
}

/// A `oneof`, or an `extend` of the message `name`.
#[derive(Clone, Default)]
pub struct Block {
    pub name: String,
    pub options: Vec<Setting>,
    pub fields: Vec<Field>,
}

impl Block {
    /// One `extend` for each extended message, in the order of their first mention.
    pub fn merged(extends: Vec<Self>) -> Vec<Self> {
        let mut merged = IndexMap::<_, Vec<_>>::new();
        for extend in extends {
            merged.entry(extend.name).or_default().extend(extend.fields);
        }
        merged
            .into_iter()
            .map(|(name, fields)| Self { name, fields, options: Vec::new() })
            .collect()
    }
}

#[derive(Clone)]
pub struct Field {
    pub label: Option<Label>,
    pub kind: Kind,
    pub name: String,
    pub number: i32,
    /// With `default` and `json_name`.
    pub options: Vec<Setting>,
}

impl Field {
    pub fn is_group(&self) -> bool {
        matches!(self.kind, Kind::Group(_))
    }

    pub fn group(&self) -> Option<&Message> {
        if let Kind::Group(group) = &self.kind { Some(group) } else { None }
    }

    /// The name that a group is declared with is that of its message.
    pub fn name_in_records(&self) -> String {
        if self.is_group() { self.name.to_ascii_lowercase() } else { self.name.clone() }
    }

    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.iter().find(|option| option.name == name && !option.is_custom)?.value.text()
    }
}

#[derive(Clone)]
pub enum Kind {
    /// A scalar, an enum or a message.
    Named(String),
    Map([String; 2]),
    Group(Box<Message>),
}

/// One `reserved` or `extensions` statement.
#[derive(Clone)]
pub struct Ranges {
    pub ranges: Vec<Range>,
    /// Shared, because normalizing repeats them for each range.
    pub options: Arc<Vec<Setting>>,
}

#[derive(Clone)]
pub enum Range {
    Number(i32),
    /// Both ends are included.
    Span(i32, i32),
    Name(String),
}

#[derive(Clone, Default)]
pub struct Enum {
    pub visibility: Option<Visibility>,
    pub name: String,
    pub reserved: Vec<Ranges>,
    pub options: Vec<Setting>,
    pub constants: Vec<Constant>,
}

#[derive(Clone)]
pub struct Constant {
    pub name: String,
    pub number: i32,
    pub options: Vec<Setting>,
}

#[derive(Clone, Default)]
pub struct Service {
    pub name: String,
    pub options: Vec<Setting>,
    pub methods: Vec<Method>,
}

#[derive(Clone)]
pub struct Method {
    pub name: String,
    /// The request and the response.
    pub payloads: [Payload; 2],
    pub options: Vec<Setting>,
}

#[derive(Clone)]
pub struct Payload {
    pub message: String,
    pub is_stream: bool,
}

/// An option. In `(a.b).c.(d) = 1` the name is `a.b`, and the path has `c` and `(d)`.
#[derive(Clone)]
pub struct Setting {
    pub name: String,
    pub is_custom: bool,
    pub path: Vec<String>,
    pub value: Value,
}

impl Setting {
    pub fn standard(name: &str, value: Value) -> Self {
        Self { name: name.to_owned(), is_custom: false, path: Vec::new(), value }
    }

    /// Turns `(a).b = 1` into `(a) = {b: 1}`.
    pub fn without_path(mut self) -> Self {
        while let Some(key) = self.path.pop() {
            self.value = Value::Map(vec![(key.trim_matches(['(', ')']).to_owned(), self.value)]);
        }
        self
    }
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Value {
    Text(String),
    /// A number as it was spelled, a boolean, or an enum's constant.
    Word(String),
    List(Vec<Value>),
    Map(Vec<(String, Value)>),
}

impl Value {
    pub fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) | Self::Word(text) => Some(text),
            _ => None,
        }
    }

    /// The items of a list, or else the value itself.
    pub fn into_items(self) -> Vec<Self> {
        match self {
            Self::List(items) => items,
            single => vec![single],
        }
    }
}
