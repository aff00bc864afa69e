//! The changes that keep a reader from a writer's data. Messages are matched by name and fields by
//! number.
//!
//! Like Confluent's registry, this overlooks extensions, the constants of enums, and the type of a
//! field that enters or leaves a oneof, or that becomes a group or ceases to be one.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::fmt::Arguments;
use std::ptr;

use super::names::{Definition, LOOKUP_STEPS, Names, Space, Symbol, package_scope};
use super::tree::{
    Body, Field, File, Kind, Label, Message, PLACEHOLDER_SUFFIX, Scalar, label_name, scalar,
};
use super::{Result, Schema};
use ottla_base::common::IntoBTree;

const MESSAGES_MAX: usize = 100;

pub fn incompatibilities(reader: &Schema, writer: &Schema) -> Result<Vec<String>> {
    let names = [reader.names()?, writer.names()?];
    let files = [&*reader.file, &*writer.file];
    let mut comparison = Comparison {
        names: &names,
        seen: HashSet::new(),
        waiting: VecDeque::new(),
        found: Vec::new(),
    };
    let packages = files.map(|file| file.package.as_str());
    if packages[0] != packages[1] {
        comparison.report("PACKAGE_CHANGED", format_args!("The package {}", contrast(packages)));
    }
    let outermost = files.map(|file| by_name(&file.body, &[]));
    comparison.namesakes(files, &files.map(package_scope), outermost)?;
    while let Some(pair) = comparison.waiting.pop_front() {
        comparison.messages(&pair)?;
    }
    Ok(comparison.found)
}

/// The reader's, then the writer's.
type Both<T> = [T; 2];

struct Pair<'a> {
    files: Both<&'a File>,
    scopes: Both<String>,
    messages: Both<&'a Message>,
}

impl Pair<'_> {
    fn is_entry(&self) -> bool {
        self.messages[0].fields.len() == 2 && self.messages[0].is_marked_as_entry()
    }

    fn title(&self, field: &Field) -> String {
        format!(
            "field '{:.200}' (number {}) of '{:.200}'",
            field.name,
            field.number,
            &self.scopes[0][1..]
        )
    }
}

/// What counts of a type.
#[derive(Clone, Copy)]
enum Shape<'a> {
    /// One type stands for all that are encoded alike.
    Scalar(Scalar),
    Map([&'a str; 2]),
    Message(&'a Symbol<'a>, &'a Message),
    Undefined(&'a str),
}

struct Comparison<'a> {
    names: &'a Both<Names<'a>>,
    seen: HashSet<Both<*const Message>>,
    /// A queue, because a chain of messages that use each other can have any length.
    waiting: VecDeque<Pair<'a>>,
    found: Vec<String>,
}

impl<'a> Comparison<'a> {
    fn report(&mut self, error_type: &str, description: Arguments) {
        if self.found.len() < MESSAGES_MAX {
            self.found
                .push(format!("{{errorType:\"{error_type}\", description:\"{description}\"}}"));
        }
    }

    fn enqueue(&mut self, pair: Pair<'a>) -> Result<()> {
        let messages = pair.messages;
        if self.seen.insert(messages.map(ptr::from_ref)) {
            // With namesakes in many packages, one message can be part of many pairs.
            for Message { fields, oneofs, body, .. } in messages {
                let oneofs =
                    oneofs.iter().map(|it| it.name.len() + (1 + it.fields.len()) * LOOKUP_STEPS);
                let nested = body.messages.iter().map(|it| it.name.len() + LOOKUP_STEPS);
                self.names[0]
                    .steps
                    .spend(fields.len() * LOOKUP_STEPS + oneofs.chain(nested).sum::<usize>())?;
            }
            let options = messages.iter().flat_map(|it| it.all_fields()).flat_map(|it| &it.options);
            self.names[0]
                .steps
                .spend(options.map(|it| it.name.len() + it.features().len()).sum())?;
            self.waiting.push_back(pair);
        }
        Ok(())
    }

    fn namesakes(
        &mut self,
        files: Both<&'a File>,
        scopes: &Both<String>,
        [read, written]: Both<BTreeMap<&str, &'a Message>>,
    ) -> Result<()> {
        for (name, old) in written {
            let old_name = self.names[1].join(&scopes[1], name)?;
            if let Some(new) = read.get(name) {
                let scopes = [self.names[0].join(&scopes[0], name)?, old_name];
                self.enqueue(Pair { files, scopes, messages: [new, old] })?;
            } else if self.names[1].require_type("", &old_name)?.map_entry.is_none() {
                let name = &old_name[1..];
                self.report(
                    "MESSAGE_REMOVED",
                    format_args!("The reader's schema lacks the message '{name:.200}'"),
                );
            }
        }
        Ok(())
    }

    fn messages(&mut self, pair: &Pair<'a>) -> Result<()> {
        let [read, mut unread] = pair.messages.map(|message| by_number(&message.fields));
        for (number, new) in read {
            if let Some(old) = unread.remove(&number) {
                self.fields(pair, [new, old])?;
            } else if pair.files[0].label_of(new) == Some(Label::Required) {
                self.report(
                    "REQUIRED_FIELD_ADDED",
                    format_args!("The writer's schema lacks the required {}", pair.title(new)),
                );
            }
        }
        self.moves(pair, &mut unread);
        for old in
            unread.values().filter(|old| pair.files[1].label_of(old) == Some(Label::Required))
        {
            self.report(
                "REQUIRED_FIELD_REMOVED",
                format_args!("The reader's schema lacks the required {}", pair.title(old)),
            );
        }
        self.oneofs(pair)?;
        // A group may go as any field may, but it can stand for a message that the writer declares.
        let [reader, writer] = pair.messages;
        let groups = Vec::from_iter(reader.all_fields().filter_map(Field::group));
        self.namesakes(
            pair.files,
            &pair.scopes,
            [by_name(&reader.body, &groups), by_name(&writer.body, &[])],
        )
    }

    /// Takes from `unread` the writer's plain fields that the reader has in oneofs.
    fn moves(&mut self, pair: &Pair, unread: &mut BTreeMap<i32, &Field>) {
        let [reader, writer] = pair.messages;
        let in_oneofs: HashMap<_, _> =
            writer.oneofs.iter().flat_map(|it| by_number(&it.fields)).collect();
        for oneof in &reader.oneofs {
            let (moved, others): (Vec<&Field>, Vec<_>) = by_number(&oneof.fields)
                .into_values()
                .partition(|it| unread.remove(&it.number).is_some());
            let (error_type, rival) =
                match (&moved[..], others.iter().find(|it| in_oneofs.contains_key(&it.number))) {
                    ([_, second, ..], _) => ("MULTIPLE_FIELDS_MOVED_TO_ONEOF", &second.name),
                    ([_], Some(resident)) => ("FIELD_MOVED_TO_EXISTING_ONEOF", &resident.name),
                    _ => continue,
                };
            let (field, oneof) = (pair.title(moved[0]), &oneof.name);
            self.report(
                error_type,
                format_args!(
                    "The {field} shares the oneof '{oneof:.200}' with '{rival:.200}' in the \
                     reader's schema, but the writer's schema can set both"
                ),
            );
        }
    }

    fn oneofs(&mut self, pair: &Pair<'a>) -> Result<()> {
        let [read, written] = pair.messages.map(|message| {
            message.oneofs.iter().map(|it| (&it.name, by_number(&it.fields))).into_btree_map()
        });
        for (name, old_fields) in written {
            let Some(new_fields) = read.get(name) else { continue };
            for (number, old) in old_fields {
                match new_fields.get(&number) {
                    Some(new) => self.fields(pair, [new, old])?,
                    None => self.report(
                        "ONEOF_FIELD_REMOVED",
                        format_args!(
                            "The oneof '{name:.200}' in the reader's schema lacks the {}",
                            pair.title(old)
                        ),
                    ),
                }
            }
        }
        Ok(())
    }

    fn fields(&mut self, pair: &Pair<'a>, fields: Both<&'a Field>) -> Result<()> {
        let [new, old] =
            [0, 1].map(|side| field_shape(&self.names[side], &pair.scopes[side], fields[side]));
        let shapes = [new?, old?];
        let are_delimited = [0, 1].map(|side| {
            matches!(shapes[side], Shape::Message(..))
                && !pair.is_entry()
                && pair.files[side].delimits(fields[side])
        });
        let change = match are_delimited {
            [new, old] if new == old => self.type_change(pair, shapes)?,
            _ if is_overlooked(fields, shapes) => return Ok(()),
            _ => Some("FIELD_KIND_CHANGED"),
        };
        if let Some(error_type) = change {
            let [new, old] = [0, 1].map(|side| match (shapes[side], &fields[side].kind) {
                (Shape::Map([key, value]), _) => format!("map<{key}, {value:.200}>"),
                (Shape::Message(symbol, _), _) if are_delimited[side] => {
                    format!("delimited {}", &symbol.name[1..])
                }
                (Shape::Message(symbol, _), _) => symbol.name[1..].to_owned(),
                (_, Kind::Named(name)) => name.clone(),
                _ => "group".to_owned(),
            });
            let (field, contrast) = (pair.title(fields[0]), contrast([&new, &old]));
            self.report(error_type, format_args!("The type of the {field} {contrast}"));
        } else if matches!(shapes[0], Shape::Scalar(scalar) if scalar != Scalar::Bytes)
            && let [Some(new), Some(old)] =
                [0, 1].map(|side| pair.files[side].label_of(fields[side]))
            && new != old
        {
            let (field, contrast) = (pair.title(fields[0]), contrast([new, old].map(label_name)));
            self.report("FIELD_NUMERIC_LABEL_CHANGED", format_args!("The {field} {contrast}"));
        }
        Ok(())
    }

    fn type_change(
        &mut self,
        pair: &Pair,
        shapes: Both<Shape<'a>>,
    ) -> Result<Option<&'static str>> {
        Ok(match shapes {
            [Shape::Scalar(new), Shape::Scalar(old)] => {
                (new != old).then_some("FIELD_SCALAR_KIND_CHANGED")
            }
            [Shape::Map(new), Shape::Map(old)] => {
                let mut change = None;
                for (new, old) in new.into_iter().zip(old) {
                    let new = shape(&self.names[0], &pair.scopes[0], new)?;
                    let old = shape(&self.names[1], &pair.scopes[1], old)?;
                    change = change.or(self.type_change(pair, [new, old])?);
                }
                change
            }
            [Shape::Scalar(_) | Shape::Map(_), _] | [_, Shape::Scalar(_) | Shape::Map(_)] => {
                Some("FIELD_KIND_CHANGED")
            }
            [Shape::Message(new, read), Shape::Message(old, written)]
                if local_name(new) == local_name(old) =>
            {
                let scopes = [new, old].map(|symbol| symbol.name.to_string());
                self.enqueue(Pair {
                    files: [new.file, old.file],
                    scopes,
                    messages: [read, written],
                })?;
                None
            }
            [Shape::Undefined(new), Shape::Undefined(old)] if new == old => None,
            [Shape::Undefined(name), Shape::Message(symbol, _)]
            | [Shape::Message(symbol, _), Shape::Undefined(name)]
                if symbol.name.ends_with(&format!(".{}", name.trim_start_matches('.'))) =>
            {
                None
            }
            _ => Some("FIELD_NAMED_TYPE_CHANGED"),
        })
    }
}

/// Confluent's registry sees no group in a text, and a message in a descriptor. So another field
/// may take a group's number, unless it would be missed as a required one or in its oneof.
fn is_overlooked(fields: Both<&Field>, shapes: Both<Shape>) -> bool {
    let Some(group) = fields.iter().find(|field| field.is_group()) else { return false };
    let [new, old] = fields.map(|field| field.label == Some(Label::Required));
    let may_go = matches!(group.label, Some(Label::Optional | Label::Repeated));
    new == old && (may_go || matches!(shapes, [Shape::Message(..), Shape::Message(..)]))
}

fn by_name<'a>(body: &'a Body, groups: &[&'a Message]) -> BTreeMap<&'a str, &'a Message> {
    let declared = body.messages.iter().filter(|it| !it.name.ends_with(PLACEHOLDER_SUFFIX));
    declared.chain(groups.iter().copied()).map(|it| (it.name.as_str(), it)).into_btree_map()
}

fn by_number(fields: &[Field]) -> BTreeMap<i32, &Field> {
    fields.iter().map(|field| (field.number, field)).into_btree_map()
}

fn field_shape<'a>(names: &'a Names, scope: &str, field: &'a Field) -> Result<Shape<'a>> {
    Ok(match &field.kind {
        Kind::Named(name) => match shape(names, scope, name)? {
            Shape::Message(Symbol { map_entry: Some(types), .. }, _) => Shape::Map(*types),
            other => other,
        },
        Kind::Map([key, value]) => Shape::Map([key, value]),
        Kind::Group(group) => shape(names, scope, &group.name)?,
    })
}

/// Never a map, so that an entry which contains itself is not followed for ever.
fn shape<'a>(names: &'a Names, scope: &str, name: &'a str) -> Result<Shape<'a>> {
    Ok(Shape::Scalar(match scalar(name) {
        Some(Scalar::Int32 | Scalar::Uint32 | Scalar::Uint64 | Scalar::Bool) => Scalar::Int64,
        Some(Scalar::Sint32) => Scalar::Sint64,
        Some(Scalar::Sfixed32) => Scalar::Fixed32,
        Some(Scalar::Sfixed64) => Scalar::Fixed64,
        Some(Scalar::String) => Scalar::Bytes,
        Some(other) => other,
        None => match names.find(Space::Types, scope, name)?.map(|it| (it, it.definition)) {
            Some((symbol, Definition::Message(it))) => return Ok(Shape::Message(symbol, it)),
            Some(_) => Scalar::Int64,
            None => return Ok(Shape::Undefined(name)),
        },
    }))
}

/// An imported message may move to another package.
fn local_name<'a>(symbol: &'a Symbol) -> &'a str {
    &symbol.name[package_scope(symbol.file).len()..]
}

fn contrast([new, old]: Both<&str>) -> String {
    format!("is '{new:.200}' in the reader's schema, but '{old:.200}' in the writer's schema")
}
