//! Rewrites a file so that a source and its descriptor print alike.
//!
//! The former normal form, which is Confluent's, rounds numbers, changes an enum's default, drops a
//! oneof of groups, and makes a list of a message whose fields are set one by one.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;

use indexmap::IndexSet;

use super::Result;
use super::names::{Definition, Names, Space, package_scope};
use super::scanner::integer;
use super::tree::{
    Block, Body, Constant, Field, File, Kind, Label, Message, Range, Ranges, Setting, Syntax,
    Value, scalar,
};
use crate::Fidelity;
use ottla_base::common::CompactSort;

/// Fails if a type is not defined.
pub fn normalized(file: &File, names: &Names, fidelity: Fidelity) -> Result<File> {
    let scope = Scope { names, name: package_scope(file), syntax: file.syntax, fidelity };
    let mut file = file.clone();
    if file.syntax == Syntax::Proto2 {
        file.syntax = Syntax::Unstated;
    }
    for paths in [&mut file.imports, &mut file.public_imports, &mut file.option_imports] {
        paths.compact_sort_by(Ord::cmp);
        paths.dedup();
    }
    scope.body(&mut file.body)?;
    for service in &mut file.services {
        scope.options(&mut service.options)?;
        for method in &mut service.methods {
            scope.options(&mut method.options)?;
            method.payloads.iter_mut().try_for_each(|it| scope.qualify(&mut it.message))?;
        }
    }
    Ok(file)
}

struct Scope<'a> {
    names: &'a Names<'a>,
    name: String,
    syntax: Syntax,
    fidelity: Fidelity,
}

impl Scope<'_> {
    fn is_faithful(&self) -> bool {
        self.fidelity == Fidelity::Faithful
    }

    fn qualify(&self, name: &mut String) -> Result<()> {
        *name = self.names.require_type(&self.name, name)?.name.to_string();
        Ok(())
    }

    fn body(&self, body: &mut Body) -> Result<()> {
        self.options(&mut body.options)?;
        body.messages.retain(|message| message.map_entry().is_none());
        body.messages.iter_mut().try_for_each(|message| self.nested(message))?;
        for it in &mut body.enums {
            self.ranges(&mut it.reserved)?;
            self.options(&mut it.options)?;
            self.sort_constants(&mut it.constants);
            it.constants.iter_mut().try_for_each(|it| self.options(&mut it.options))?;
        }
        body.extends.retain(|extend| !extend.fields.is_empty());
        body.extends.iter_mut().try_for_each(|extend| self.qualify(&mut extend.name))?;
        body.extends = Block::merged(take(&mut body.extends));
        body.extends.iter_mut().try_for_each(|extend| self.fields(&mut extend.fields))
    }

    /// The first constant is the default, and the first of a number gives it its name in JSON.
    fn sort_constants(&self, constants: &mut [Constant]) {
        match constants {
            [_, rest @ ..] if self.is_faithful() => rest.compact_sort_by_key(|it| it.number),
            _ => constants.compact_sort_by(|a, b| (a.number, &a.name).cmp(&(b.number, &b.name))),
        }
    }

    fn nested(&self, message: &mut Message) -> Result<()> {
        Scope { name: self.names.join(&self.name, &message.name)?, ..*self }.message(message)
    }

    fn message(&self, message: &mut Message) -> Result<()> {
        self.ranges(&mut message.reserved)?;
        self.ranges(&mut message.extensions)?;
        self.fields(&mut message.fields)?;
        for oneof in &mut message.oneofs {
            self.options(&mut oneof.options)?;
            self.fields(&mut oneof.fields)?;
        }
        let counts = |field: &Field| self.is_faithful() || !field.is_group();
        message.oneofs.retain(|oneof| oneof.fields.iter().any(counts));
        message.oneofs.compact_sort_by_key(|oneof| oneof.fields[0].number);
        self.body(&mut message.body)
    }

    fn fields(&self, fields: &mut [Field]) -> Result<()> {
        fields.compact_sort_by_key(|field| (field.is_group(), field.number));
        for field in fields {
            self.field_options(field)?;
            if let Kind::Named(name) = &field.kind
                && scalar(name).is_none()
            {
                let symbol = self.names.require_type(&self.name, name)?;
                field.kind = match symbol.map_entry {
                    Some(types) => Kind::Map(types.map(str::to_owned)),
                    None => Kind::Named(symbol.name.to_string()),
                };
            }
            match &mut field.kind {
                Kind::Named(_) => {}
                Kind::Group(group) => self.nested(group)?,
                Kind::Map([_, value]) => {
                    field.label = None;
                    // Here alone Confluent's registry lets an undefined type pass.
                    if let Some(symbol) = self.names.find(Space::Types, &self.name, value)? {
                        *value = symbol.name.to_string();
                    }
                }
            }
        }
        Ok(())
    }

    /// A default of bytes has lost its quotes, but is no number.
    fn field_options(&self, field: &mut Field) -> Result<()> {
        let is_bytes = matches!(&field.kind, Kind::Named(name) if name == "bytes");
        let is_verbatim = |it: &mut Setting| is_bytes && self.is_faithful() && it.name == "default";
        let verbatim = Vec::from_iter(field.options.extract_if(.., is_verbatim));
        self.options(&mut field.options)?;
        field.options.extend(verbatim);
        field.options.compact_sort_by(|a, b| a.name.cmp(&b.name));
        Ok(())
    }

    /// An option's full name needs its leading dot if an inner scope has the name of its package.
    fn option_name<'n>(&self, full_name: &'n str) -> &'n str {
        let first = full_name.split('.').nth(1);
        let is_hidden = self.name.split('.').skip(2).any(|part| Some(part) == first);
        if is_hidden && self.is_faithful() { full_name } else { &full_name[1..] }
    }

    /// Gives each range its own statement, and puts numbers before names.
    fn ranges(&self, statements: &mut Vec<Ranges>) -> Result<()> {
        for Ranges { ranges, mut options } in take(statements) {
            self.options(Arc::make_mut(&mut options))?;
            for range in ranges {
                let range = match range {
                    Range::Span(first, last) if first == last => Range::Number(first),
                    other => other,
                };
                statements.push(Ranges { ranges: vec![range], options: options.clone() });
            }
        }
        statements.compact_sort_by_key(|statement| match &statement.ranges[0] {
            Range::Number(number) => (*number, String::new()),
            Range::Span(first, last) => (*first, last.to_string()),
            Range::Name(name) => (i32::MAX, name.clone()),
        });
        Ok(())
    }

    /// Sorts by name. A declared custom option gets its full name, and one value unless it repeats.
    fn options(&self, options: &mut Vec<Setting>) -> Result<()> {
        let mut singular = BTreeMap::<&str, Vec<Setting>>::new();
        for option in take(options) {
            if option.is_custom
                && let Some(symbol) =
                    self.names.find(Space::Extensions, &self.name, &option.name)?
                && let Definition::Extension(field) = symbol.definition
            {
                let name = self.option_name(&symbol.name);
                if field.label == Some(Label::Repeated) {
                    options.push(Setting { name: name.to_owned(), ..option.without_path() });
                } else {
                    singular.entry(name).or_default().push(option);
                }
            } else if self.syntax.is_edition() {
                options.extend(option.split_features());
            } else {
                options.push(option);
            }
        }
        for (name, parts) in singular {
            let value = match self.fidelity {
                Fidelity::Faithful => merged(parts),
                Fidelity::Former => {
                    former_union(parts.into_iter().map(|it| it.without_path().value).collect())
                }
            };
            options.push(Setting { is_custom: true, ..Setting::standard(name, value) });
        }
        options.compact_sort_by(|a, b| a.name.cmp(&b.name));
        options.iter_mut().try_for_each(|option| match &mut option.value {
            Value::List(items) => items.iter_mut().try_for_each(|item| self.value(item)),
            value => self.value(value),
        })
    }

    fn value(&self, value: &mut Value) -> Result<()> {
        match value {
            Value::Text(_) => {}
            Value::Word(word) => {
                *word = plain_number(word, self.fidelity).unwrap_or_else(|| take(word))
            }
            Value::List(items) => {
                items.iter_mut().try_for_each(|item| self.value(item))?;
                if items.len() == 1 {
                    *value = items.remove(0);
                }
            }
            Value::Map(members) => {
                for (key, value) in members.iter_mut() {
                    self.value(value)?;
                    if let Some(name) = key.strip_prefix('[').and_then(|it| it.strip_suffix(']'))
                        && let Some(symbol) =
                            self.names.find(Space::Extensions, &self.name, name)?
                    {
                        *key = format!("[{}]", &symbol.name[1..]);
                    }
                }
                members.retain(|member| member.1 != Value::List(Vec::new()));
                members.compact_sort_by(|a, b| a.0.cmp(&b.0));
                members.dedup_by(|a, b| a.0 == b.0);
            }
        }
        Ok(())
    }
}

/// The value that the assignments to one singular option add up to.
fn merged(mut parts: Vec<Setting>) -> Value {
    if let Some(last) = parts.pop_if(|it| it.path.is_empty() && !matches!(it.value, Value::Map(_)))
    {
        return last.value;
    }
    let mut by_key = BTreeMap::<_, Vec<_>>::new();
    for mut part in parts {
        if !part.path.is_empty() {
            // In a value, the name of an extension has square brackets.
            let key = part.path.remove(0).replace('(', "[").replace(')', "]");
            by_key.entry(key).or_default().push(part);
        } else if let Value::Map(members) = part.value {
            for (key, value) in members {
                by_key.entry(key).or_default().push(Setting::standard("", value));
            }
        }
    }
    // A path leads only through singular messages, and only a repeated field is assigned twice.
    let member = |mut parts: Vec<Setting>| match parts.len() {
        _ if parts.iter().any(|part| !part.path.is_empty()) => merged(parts),
        1 => parts.remove(0).value,
        _ => Value::List(parts.into_iter().flat_map(|part| part.value.into_items()).collect()),
    };
    Value::Map(by_key.into_iter().map(|(key, parts)| (key, member(parts))).collect())
}

/// Maps add up, and a key that several have lists its distinct values. Otherwise the last one wins.
fn former_union(mut values: Vec<Value>) -> Value {
    if let Some(last) = values.pop_if(|last| !matches!(last, Value::Map(_))) {
        return last;
    }
    let mut by_key = BTreeMap::<_, Vec<_>>::new();
    while let Some(Value::Map(members)) = values.pop() {
        members.into_iter().for_each(|(key, value)| by_key.entry(key).or_default().push(value));
    }
    let union = |mut values: Vec<Value>| {
        if values.len() == 1 {
            return values.remove(0);
        }
        let distinct: IndexSet<_> = values.into_iter().rev().flat_map(Value::into_items).collect();
        Value::List(distinct.into_iter().collect())
    };
    Value::Map(by_key.into_iter().map(|(key, values)| (key, union(values))).collect())
}

fn plain_number(word: &str, fidelity: Fidelity) -> Option<String> {
    if word == "-0" || !word.starts_with(|first| matches!(first, '0'..='9' | '-')) {
        return None;
    }
    if word.contains(['x', 'X']) || !word.contains(['.', 'e', 'E', 'f', 'F']) {
        return integer(word).map(|number| number.to_string());
    }
    let number: f64 = word.trim_end_matches(['f', 'F']).parse().ok()?;
    let rounded = rounded_text(number)?;
    // Parsers read digits without a point as an integer, which has 64 bits and only one zero.
    let is_same = rounded.parse() == Ok(number) && number.abs() < 2_f64.powi(63) && rounded != "-0";
    Some(if is_same || fidelity == Fidelity::Former { rounded } else { format!("{number:?}") })
}

/// Prints as Java's default `DecimalFormat` does: without an exponent, and rounded to three places.
fn rounded_text(mut number: f64) -> Option<String> {
    // A number that a float spells alike is read as one, which shows in the added places.
    if (number as f32).to_string() == number.to_string() {
        number = f64::from(number as f32);
    }
    let mut text = number.is_finite().then(|| number.to_string())?;
    if text.split_once('.').is_some_and(|parts| parts.1.len() > 3) {
        text = format!("{number:.3}").trim_end_matches('0').trim_end_matches('.').to_owned();
    }
    Some(text)
}
