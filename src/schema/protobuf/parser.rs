//! The grammar of a text, in the dialect of Square's Wire, which Confluent's registry reads.

use std::sync::Arc;

use indexmap::IndexMap;

use super::limits::{Budget, DEPTH_MAX, deeper};
use super::scanner::{Scanner, is_word};
use super::tree::{
    Block, Body, Constant, EDITIONS, Enum, Field, File, Kind, Label, Message, Method, NUMBER_MAX,
    Payload, Range, Ranges, Service, Setting, Syntax, Value, Visibility, is_map_key, label_name,
};
use super::{Result, invalid};

pub fn parse(name: &str, text: &str, elements: &Budget) -> Result<File> {
    let mut parser =
        Parser { input: Scanner::new(text), elements, depth: 0, syntax: Syntax::Unstated };
    parser.file(name).map_err(|error| parser.input.located(&error))
}

/// An import's path as it is stored: with single forward slashes, and without `./`.
pub fn clean_path(path: &str) -> String {
    let mut clean = String::new();
    for part in path.split(['/', '\\']).filter(|part| !matches!(*part, "" | ".")) {
        if !clean.is_empty() || path.starts_with(['/', '\\']) {
            clean.push('/');
        }
        clean.push_str(part);
    }
    clean
}

struct Parser<'a> {
    input: Scanner<'a>,
    elements: &'a Budget,
    depth: usize,
    syntax: Syntax,
}

impl Parser<'_> {
    fn file(&mut self, name: &str) -> Result<File> {
        self.syntax = self.syntax()?;
        let mut file = File { name: name.to_owned(), syntax: self.syntax, ..File::default() };
        while self.input.peek().is_some() {
            self.elements.spend(1)?;
            if self.input.keyword("package") {
                file.package = self.input.name()?;
                self.input.require(';')?;
            } else if self.input.keyword("import") {
                if self.input.keyword("weak") {
                    // Confluent's registry does not store these.
                    self.path()?;
                } else if self.input.keyword("public") {
                    file.public_imports.push(self.path()?);
                } else if self.syntax.is_edition() && self.input.keyword("option") {
                    file.option_imports.push(self.path()?);
                } else {
                    file.imports.push(self.path()?);
                }
                self.input.require(';')?;
            } else if self.input.keyword("service") {
                file.services.push(self.service()?);
            } else if !self.input.take(';') && !self.declaration(&mut file.body)? {
                return Err(self.input.unexpected("a declaration"));
            }
        }
        file.features = file.features.with(&file.body.options);
        Ok(file)
    }

    fn syntax(&mut self) -> Result<Syntax> {
        let is_edition = self.input.keyword("edition");
        if !is_edition && !self.input.keyword("syntax") {
            return Ok(Syntax::Unstated);
        }
        self.input.require('=')?;
        let name = self.input.string()?;
        let syntax = match name.as_str() {
            _ if is_edition => {
                let edition = EDITIONS.into_iter().find(|it| it.name == name);
                let unknown = || invalid(format!("the edition must be 2023 or 2024, not '{name}'"));
                Syntax::Edition(edition.ok_or_else(unknown)?)
            }
            "proto2" => Syntax::Proto2,
            "proto3" => Syntax::Proto3,
            _ => return Err(invalid(format!("the syntax must be proto2 or proto3, not '{name}'"))),
        };
        self.input.require(';')?;
        Ok(syntax)
    }

    /// Before anything but a definition, these words are the names of types.
    fn visibility(&mut self) -> Option<Visibility> {
        let mut ahead = self.syntax.is_edition().then(|| self.input.clone())?;
        let visibility = Visibility::ALL.into_iter().find(|it| ahead.keyword(it.keyword()))?;
        let defines = (ahead.keyword("message") || ahead.keyword("enum")) && !ahead.take('=');
        (defines && self.input.keyword(visibility.keyword())).then_some(visibility)
    }

    fn path(&mut self) -> Result<String> {
        let path = if self.input.is_at_string() { self.input.string() } else { self.input.word() };
        Ok(clean_path(&path?))
    }

    /// Reads what stands between braces. Like `list`, it counts the levels and the elements.
    fn block(&mut self, mut item: impl FnMut(&mut Self) -> Result<()>) -> Result<()> {
        self.input.require('{')?;
        self.depth = deeper(self.depth, DEPTH_MAX)?;
        while !self.input.take('}') {
            self.elements.spend(1)?;
            if self.input.peek().is_none() {
                return Err(self.input.unexpected("'}'"));
            } else if !self.input.take(';') {
                item(self)?;
            }
        }
        self.depth -= 1;
        Ok(())
    }

    /// Reads what stands between square brackets, if any follow.
    fn list<T>(&mut self, item: fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = Vec::new();
        if self.input.take('[') {
            self.depth = deeper(self.depth, DEPTH_MAX)?;
            while !self.input.take(']') {
                self.elements.spend(1)?;
                items.push(item(self)?);
                if !self.input.take(',') && self.input.peek() != Some(']') {
                    return Err(self.input.unexpected("',' or ']'"));
                }
            }
            self.depth -= 1;
        }
        Ok(items)
    }

    /// Says whether the next statement belonged into a `Body`.
    fn declaration(&mut self, body: &mut Body) -> Result<bool> {
        let visibility = self.visibility();
        if self.input.keyword("message") {
            let name = self.input.name()?;
            body.messages.push(Message { visibility, ..self.message(name)? });
        } else if self.input.keyword("enum") {
            body.enums.push(Enum { visibility, ..self.enumeration()? });
        } else if self.input.keyword("extend") {
            let name = self.input.word()?;
            let fields = self.fields()?;
            body.extends.push(Block { name, fields, options: Vec::new() });
        } else {
            return self.option_statement(&mut body.options);
        }
        Ok(true)
    }

    fn message(&mut self, name: String) -> Result<Message> {
        let mut message = Message { name, ..Message::default() };
        self.block(|this| {
            if this.input.keyword("reserved") {
                message.reserved.push(this.ranges(true)?);
            } else if this.input.keyword("extensions") {
                message.extensions.push(this.ranges(false)?);
            } else if this.input.keyword("oneof") {
                message.oneofs.push(this.oneof()?);
            } else if !this.declaration(&mut message.body)? {
                message.fields.push(this.labelled_field()?);
            }
            Ok(())
        })?;
        Ok(message)
    }

    fn oneof(&mut self) -> Result<Block> {
        let mut oneof = Block { name: self.input.name()?, ..Block::default() };
        self.block(|this| {
            if !this.option_statement(&mut oneof.options)? {
                oneof.fields.push(this.field(None)?);
            }
            Ok(())
        })?;
        Ok(oneof)
    }

    fn fields(&mut self) -> Result<Vec<Field>> {
        let mut fields = Vec::new();
        self.block(|this| this.labelled_field().map(|field| fields.push(field)))?;
        Ok(fields)
    }

    fn labelled_field(&mut self) -> Result<Field> {
        let labels = [Label::Optional, Label::Repeated, Label::Required];
        let label = labels.into_iter().find(|label| self.input.keyword(label_name(*label)));
        let field = self.field(label)?;
        let fault = match (label, &field.kind, self.syntax) {
            (Some(_), Kind::Map(_), _) => "is a map, and cannot have a label",
            (Some(Label::Required), _, Syntax::Proto3) => "cannot be required in proto3",
            (Some(Label::Optional | Label::Required), _, Syntax::Edition(_)) => {
                "cannot have this label in an edition; use features.field_presence"
            }
            (None, Kind::Named(_) | Kind::Group(_), Syntax::Unstated | Syntax::Proto2) => {
                "needs a label in proto2"
            }
            _ => return Ok(field),
        };
        Err(invalid(format!("the field '{}' {fault}", field.name)))
    }

    fn field(&mut self, label: Option<Label>) -> Result<Field> {
        let mut kind = if self.input.keyword("map") {
            self.map_type()?
        } else if self.input.keyword("group") {
            if self.syntax.is_edition() {
                return Err(invalid("an edition has no groups; use features.message_encoding"));
            }
            Kind::Group(Box::default())
        } else {
            Kind::Named(self.type_name()?)
        };
        let name = self.input.name()?;
        self.input.require('=')?;
        let number = self.input.number()?;
        let mut options = self.list(Self::option)?;
        if let Kind::Group(group) = &mut kind {
            **group = self.message(name.clone())?;
        } else {
            self.input.require(';')?;
            // Confluent's registry, which has no editions, takes the quotes from bytes.
            let is_quoted = |name| name == "string" || name == "bytes" && self.syntax.is_edition();
            move_to_end(&mut options, "default", matches!(&kind, Kind::Named(it) if is_quoted(it)));
        }
        move_to_end(&mut options, "json_name", true);
        Ok(Field { label, kind, name, number, options })
    }

    fn map_type(&mut self) -> Result<Kind> {
        self.input.require('<')?;
        let key = self.type_name()?;
        if !is_map_key(&key) {
            return Err(invalid(format!("the key of a map cannot have the type '{key}'")));
        }
        self.input.require(',')?;
        let value = self.type_name()?;
        self.input.require('>')?;
        Ok(Kind::Map([key, value]))
    }

    /// Formatters break long names at their dots.
    fn type_name(&mut self) -> Result<String> {
        let mut name = self.input.word()?;
        while name.ends_with('.') || self.input.peek() == Some('.') {
            name += &self.input.word()?;
        }
        Ok(name)
    }

    fn ranges(&mut self, is_reservation: bool) -> Result<Ranges> {
        let mut ranges = Vec::new();
        while ranges.is_empty() || self.input.take(',') {
            self.elements.spend(1)?;
            if is_reservation && self.input.is_at_string() {
                ranges.push(Range::Name(self.input.string()?));
                continue;
            }
            let is_at_name = matches!(self.input.peek(), Some('a'..='z' | 'A'..='Z' | '_'));
            if is_reservation && is_at_name && self.syntax.is_edition() {
                ranges.push(Range::Name(self.input.name()?));
                continue;
            }
            let first = self.input.number()?;
            ranges.push(if !self.input.keyword("to") {
                Range::Number(first)
            } else if self.input.keyword("max") {
                Range::Span(first, NUMBER_MAX)
            } else {
                Range::Span(first, self.input.number()?.min(NUMBER_MAX))
            });
        }
        let options = if is_reservation { Vec::new() } else { self.list(Self::option)? };
        self.input.require(';')?;
        Ok(Ranges { ranges, options: Arc::new(options) })
    }

    fn enumeration(&mut self) -> Result<Enum> {
        let mut it = Enum { name: self.input.name()?, ..Enum::default() };
        self.block(|this| {
            if this.input.keyword("reserved") {
                it.reserved.push(this.ranges(true)?);
            } else if !this.option_statement(&mut it.options)? {
                let name = this.input.name()?;
                this.input.require('=')?;
                let number = this.input.number()?;
                it.constants.push(Constant { name, number, options: this.last_options()? });
            }
            Ok(())
        })?;
        Ok(it)
    }

    fn service(&mut self) -> Result<Service> {
        let mut service = Service { name: self.input.name()?, ..Service::default() };
        self.block(|this| {
            if this.input.keyword("rpc") {
                service.methods.push(this.method()?);
            } else if !this.option_statement(&mut service.options)? {
                return Err(this.input.unexpected("'rpc' or 'option'"));
            }
            Ok(())
        })?;
        Ok(service)
    }

    fn method(&mut self) -> Result<Method> {
        let name = self.input.name()?;
        let request = self.payload()?;
        if !self.input.keyword("returns") {
            return Err(self.input.unexpected("'returns'"));
        }
        let payloads = [request, self.payload()?];
        let mut options = Vec::new();
        if !self.input.take(';') {
            self.block(|this| {
                let is_option = this.option_statement(&mut options)?;
                if is_option { Ok(()) } else { Err(this.input.unexpected("'option'")) }
            })?;
        }
        Ok(Method { name, payloads, options })
    }

    fn payload(&mut self) -> Result<Payload> {
        self.input.require('(')?;
        let is_stream = self.input.keyword("stream");
        let message = self.type_name()?;
        self.input.require(')')?;
        Ok(Payload { message, is_stream })
    }

    /// Says whether the next statement was an option.
    fn option_statement(&mut self, options: &mut Vec<Setting>) -> Result<bool> {
        let is_option = self.input.keyword("option");
        if is_option {
            options.push(self.option()?);
            self.input.require(';')?;
        }
        Ok(is_option)
    }

    fn last_options(&mut self) -> Result<Vec<Setting>> {
        let options = self.list(Self::option)?;
        self.input.require(';')?;
        Ok(options)
    }

    fn option(&mut self) -> Result<Setting> {
        self.assignment('=')
    }

    fn assignment(&mut self, sign: char) -> Result<Setting> {
        let is_custom = self.input.peek() == Some('(');
        let name = match self.bracketed_name()? {
            Some(name) => name.trim_matches(['(', ')']).to_owned(),
            None => self.input.option_name()?,
        };
        let mut path = Vec::new();
        // A path counts as nesting, because that is what normalizing makes of it.
        while self.input.take('.') {
            self.elements.spend(1)?;
            self.depth = deeper(self.depth, DEPTH_MAX)?;
            path.push(self.bracketed_name()?.map_or_else(|| self.input.segment(), Ok)?);
        }
        if sign == '=' || !matches!(self.input.peek(), Some('{' | '[')) {
            self.input.require(sign)?;
        }
        let value = self.value()?;
        self.depth -= path.len();
        Ok(Setting { name, is_custom, path, value })
    }

    fn bracketed_name(&mut self) -> Result<Option<String>> {
        for [open, close] in [['(', ')'], ['[', ']']] {
            if self.input.take(open) {
                let name = self.input.word()?;
                self.input.require(close)?;
                return Ok(Some(format!("{open}{name}{close}")));
            }
        }
        Ok(None)
    }

    fn value(&mut self) -> Result<Value> {
        match self.input.peek() {
            Some('{') => self.map_value(),
            Some('[') => self.list(Self::value).map(Value::List),
            Some('"' | '\'') => self.input.string().map(Value::Text),
            _ => self.input.word().map(Value::Word),
        }
    }

    /// The values of a repeated key become one list.
    fn map_value(&mut self) -> Result<Value> {
        let mut members = IndexMap::new();
        self.block(|this| {
            let Setting { name, value, .. } = this.assignment(':')?.without_path();
            if let Some(earlier) = members.get_mut(&name) {
                let mut items = std::mem::replace(earlier, Value::List(Vec::new())).into_items();
                items.extend(value.into_items());
                *earlier = Value::List(items);
            } else {
                members.insert(name, value);
            }
            this.input.take(',');
            Ok(())
        })?;
        Ok(Value::Map(members.into_iter().collect()))
    }
}

/// Only a string keeps its quotes, and what could not be read again without them.
fn move_to_end(options: &mut Vec<Setting>, name: &str, is_string: bool) {
    let is_wanted =
        |it: &mut Setting| it.name == name && it.path.is_empty() && it.value.text().is_some();
    let last = options.extract_if(.., is_wanted).last().map(|option| option.value);
    if let Some(Value::Text(text) | Value::Word(text)) = last {
        let value =
            if is_string || !is_word(&text) { Value::Text(text) } else { Value::Word(text) };
        options.push(Setting::standard(name, value));
    }
}
