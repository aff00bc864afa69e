//! The messages of a schema as records need them. Types refer to each other by index.

use std::collections::{HashMap, HashSet};
use std::ptr;

use indexmap::IndexMap;

use super::well_known::{self, Form};
use super::{FieldNames, file_with_messages, scalars};
use crate::protobuf::names::{Definition, Names, Symbol, package_scope};
use crate::protobuf::tree::{
    Body, Enum, Field, File, Kind, Label, Message, NUMBER_MAX, Scalar, scalar,
};
use crate::protobuf::wire::Output;
use crate::protobuf::{Result, invalid};
use ottla_base::common::CompactSort;

#[derive(Default)]
pub struct Layout {
    pub(super) messages: Vec<MessageType>,
    pub(super) enums: Vec<EnumType>,
    /// The messages that the first index of a path counts.
    pub(super) outermost: Vec<usize>,
    ids: HashMap<String, usize>,
}

#[derive(Default)]
pub struct MessageType {
    pub name: String,
    pub form: Form,
    /// Whether it is a map's. Its fields then are the key and the value.
    pub is_entry: bool,
    /// In the order of their numbers.
    pub slots: Vec<Slot>,
    /// The indexes of the slots, in the order of each kind of [`FieldNames`].
    by_name: [Vec<usize>; 2],
    pub nested: Vec<usize>,
    /// How many more messages a descriptor nests in it.
    pub implied_count: usize,
}

/// A field.
pub struct Slot {
    pub name: String,
    json_name: String,
    pub number: u32,
    pub content: Content,
    pub presence: Presence,
    pub oneof: Option<usize>,
    /// The field with its default as a payload would have it, or nothing for zero.
    pub default: Output,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Content {
    Scalar(Scalar),
    Enum(usize),
    Message(usize),
    Group(usize),
}

#[derive(Clone, Copy, PartialEq)]
pub enum Presence {
    /// Zero and absence are the same.
    Implicit,
    Explicit,
    /// As `Explicit`, but Java prints the default of one that is absent.
    Defaulted,
    Required,
    Repeated,
    Packed,
}

pub struct EnumType {
    pub name: String,
    pub numbers: IndexMap<String, i32>,
    /// The first name of each number.
    pub names: HashMap<i32, String>,
}

impl Slot {
    pub fn key(&self, names: FieldNames) -> &str {
        if names == FieldNames::Declared { &self.name } else { &self.json_name }
    }

    pub fn repeats(&self) -> bool {
        matches!(self.presence, Presence::Repeated | Presence::Packed)
    }
}

impl MessageType {
    pub fn index_of_number(&self, number: u32) -> Option<usize> {
        self.slots.binary_search_by_key(&number, |slot| slot.number).ok()
    }

    pub fn index_of_key(&self, key: &str, names: FieldNames) -> Option<usize> {
        let order = &self.by_name[names as usize];
        let place = order.binary_search_by_key(&key, |index| self.slots[*index].key(names)).ok()?;
        Some(order[place])
    }

    pub fn lack_of(&self, slot: &Slot) -> crate::SchemaError {
        invalid(format!("the required field '{}.{}' is missing", self.name, slot.name))
    }

    /// Puts the slots in order. The registry also stores texts in which they clash.
    fn arrange(&mut self) -> Result<()> {
        let Self { name, slots, .. } = self;
        slots.compact_sort_by_key(|slot| slot.number);
        if let Some(pair) = slots.windows(2).find(|it| it[0].number == it[1].number) {
            return Err(invalid(format!("'{name}' has the number {} twice", pair[0].number)));
        }
        for names in [FieldNames::Declared, FieldNames::CamelCase] {
            let key = |index: usize| slots[index].key(names);
            let mut order = Vec::from_iter(0..slots.len());
            order.compact_sort_by_key(|index| key(*index));
            if let Some(pair) = order.windows(2).find(|it| key(it[0]) == key(it[1])) {
                return Err(invalid(format!("'{name}' has the field '{}' twice", key(pair[0]))));
            }
            self.by_name[names as usize] = order;
        }
        Ok(())
    }

    fn has_fields_of_entry(&self) -> bool {
        use Scalar::{Bytes, Double, Float};
        let [key @ Slot { number: 1, .. }, value @ Slot { number: 2, .. }] = &self.slots[..] else {
            return false;
        };
        matches!(key.content, Content::Scalar(it) if !matches!(it, Bytes | Double | Float))
            && !key.repeats()
            && !value.repeats()
    }
}

impl Layout {
    /// Has the messages of all files that are imported or used, because an `Any` may hold them.
    pub fn new(file: &File, names: &Names) -> Result<Self> {
        let linker = Linker {
            names,
            layout: Self::default(),
            enum_ids: HashMap::new(),
            files: Vec::new(),
            waiting: Vec::new(),
        };
        let layout = linker.link(file_with_messages(file, names));
        layout.map_err(|error| invalid(format!("the schema cannot have records: {error}")))
    }

    pub(super) fn id(&self, name: &str) -> Option<usize> {
        self.ids.get(name).copied()
    }

    pub(super) fn message_of_url(&self, url: &str) -> Option<&MessageType> {
        Some(&self.messages[self.id(url.rsplit('/').next()?)?])
    }

    pub(super) fn message_in(&self, slot: &Slot) -> Option<&MessageType> {
        let (Content::Message(id) | Content::Group(id)) = slot.content else { return None };
        Some(&self.messages[id])
    }
}

struct Linker<'a> {
    names: &'a Names<'a>,
    layout: Layout,
    enum_ids: HashMap<&'a str, usize>,
    files: Vec<&'a File>,
    /// The messages that have only an id so far. A chain of them can have any length.
    waiting: Vec<(usize, &'a Symbol<'a>, &'a Message)>,
}

impl<'a> Linker<'a> {
    fn link(mut self, root: &'a File) -> Result<Layout> {
        self.layout.outermost = self.declared(&package_scope(root), &root.body)?;
        let mut seen = HashSet::new();
        while let Some(file) = self.files.pop() {
            if seen.insert(ptr::from_ref(file)) {
                let paths = file.imports.iter().chain(&file.public_imports);
                self.files.extend(paths.filter_map(|path| self.names.file(path)));
                self.declared(&package_scope(file), &file.body)?;
            }
            while let Some((id, symbol, message)) = self.waiting.pop() {
                self.layout.messages[id] = self.message(symbol, message)?;
            }
        }
        Ok(self.layout)
    }

    fn declared(&mut self, scope: &str, body: &Body) -> Result<Vec<usize>> {
        let mut ids = Vec::new();
        let mut seen = HashSet::new();
        for Message { name, .. } in &body.messages {
            match self.defined_type(scope, name)? {
                Content::Message(id) if seen.insert(id) => ids.push(id),
                _ => return Err(invalid(format!("'{name}' is defined twice"))),
            }
        }
        Ok(ids)
    }

    fn defined_type(&mut self, scope: &str, name: &str) -> Result<Content> {
        let symbol = self.names.require_type(scope, name)?;
        let name = &symbol.name[1..];
        self.files.push(symbol.file);
        let Layout { messages, enums, ids, .. } = &mut self.layout;
        Ok(match symbol.definition {
            Definition::Message(message) => {
                Content::Message(*ids.entry(name.to_owned()).or_insert_with(|| {
                    self.waiting.push((messages.len(), symbol, message));
                    messages.push(MessageType::default());
                    messages.len() - 1
                }))
            }
            Definition::Enum(it) => {
                Content::Enum(*self.enum_ids.entry(name).or_insert_with(|| {
                    enums.push(enum_type(name, it));
                    enums.len() - 1
                }))
            }
            Definition::Extension(_) => return Err(invalid(format!("'{name}' is no type"))),
        })
    }

    /// `owner` is the symbol of the message, or of the one whose map implies it.
    fn message(&mut self, owner: &Symbol, message: &Message) -> Result<MessageType> {
        let implying = message.all_fields().filter(|it| !matches!(it.kind, Kind::Named(_)));
        self.names.steps.spend(owner.name.len())?;
        let mut this = MessageType {
            name: owner.name[1..].to_owned(),
            is_entry: message.is_marked_as_entry(),
            nested: self.declared(&owner.name, &message.body)?,
            implied_count: implying.count(),
            ..MessageType::default()
        };
        this.slots.reserve_exact(message.all_fields().count());
        for field in &message.fields {
            let slot = self.slot(owner, &this, field)?;
            this.slots.push(slot);
        }
        for (index, oneof) in message.oneofs.iter().enumerate() {
            for field in &oneof.fields {
                let slot = self.slot(owner, &this, field)?;
                this.slots.push(Slot { oneof: Some(index), presence: Presence::Explicit, ..slot });
            }
        }
        this.arrange()?;
        if this.is_entry && !this.has_fields_of_entry() {
            return Err(invalid(format!("'{}' is no valid entry of a map", this.name)));
        }
        this.form = well_known::form(&this);
        Ok(this)
    }

    fn slot(&mut self, owner: &Symbol, message: &MessageType, field: &Field) -> Result<Slot> {
        let name = field.name_in_records();
        if !(1..=NUMBER_MAX).contains(&field.number) {
            return Err(invalid(format!("the field '{name}' has the number {}", field.number)));
        }
        let content = match self.content(owner, field)? {
            Content::Message(id)
                if owner.file.delimits(field)
                    && !message.is_entry
                    && !self.is_map(owner, field)? =>
            {
                Content::Group(id)
            }
            content => content,
        };
        let mut slot = Slot {
            json_name: field.option("json_name").map_or_else(|| camel_case(&name), str::to_owned),
            name,
            number: field.number as u32,
            content,
            presence: presence(owner.file, field, content),
            oneof: None,
            default: Output::default(),
        };
        if slot.presence == Presence::Defaulted {
            let default = scalars::default(&self.layout, &slot, field.option("default"));
            slot.default = default
                .ok_or_else(|| invalid(format!("the default of '{}' is invalid", slot.name)))?;
        }
        Ok(slot)
    }

    fn is_map(&self, owner: &Symbol, field: &Field) -> Result<bool> {
        Ok(match &field.kind {
            Kind::Named(name) => self.names.require_type(&owner.name, name)?.map_entry.is_some(),
            kind => matches!(kind, Kind::Map(_)),
        })
    }

    fn content(&mut self, owner: &Symbol, field: &Field) -> Result<Content> {
        match &field.kind {
            Kind::Named(name) => match scalar(name) {
                Some(scalar) => Ok(Content::Scalar(scalar)),
                None => self.defined_type(&owner.name, name),
            },
            Kind::Group(group) => self.defined_type(&owner.name, &group.name),
            Kind::Map(types) => {
                let entry = self.message(owner, &Message::entry(&field.name, types))?;
                self.layout.messages.push(entry);
                Ok(Content::Message(self.layout.messages.len() - 1))
            }
        }
    }
}

fn presence(file: &File, field: &Field, content: Content) -> Presence {
    match (file.label_of(field), content) {
        _ if matches!(field.kind, Kind::Map(_)) => Presence::Repeated,
        (Some(Label::Repeated), _) if file.packs(field) && content.is_number() => Presence::Packed,
        (Some(Label::Repeated), _) => Presence::Repeated,
        (Some(Label::Required), _) => Presence::Required,
        (_, Content::Message(_) | Content::Group(_)) => Presence::Explicit,
        (None, _) => Presence::Implicit,
        _ if file.is_proto3() || file.syntax.is_edition() => Presence::Explicit,
        _ => Presence::Defaulted,
    }
}

fn enum_type(name: &str, it: &Enum) -> EnumType {
    EnumType {
        name: name.to_owned(),
        numbers: it.constants.iter().map(|it| (it.name.clone(), it.number)).collect(),
        names: it.constants.iter().rev().map(|it| (it.number, it.name.clone())).collect(),
    }
}

fn camel_case(name: &str) -> String {
    well_known::camel_case(name).collect()
}
