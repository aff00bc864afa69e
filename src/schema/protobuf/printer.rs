//! The layout of a stored text, which is that of Square's Wire with messages before enums.

use std::fmt::{Error, Result, Write};

use super::scanner::{ESCAPES, is_word};
use super::tree::{
    Block, Body, Enum, Field, File, Kind, Message, Method, NUMBER_MAX, Range, Ranges, Service,
    Setting, Syntax, Value, Visibility, label_name,
};
use crate::TEXT_BYTES_MAX;

/// Whether to print `extend`, `extensions` and the custom options that are not Confluent's.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Extensions {
    Shown,
    Hidden,
}

pub fn print(file: &File, extensions: Extensions) -> super::Result<String> {
    let mut printer = Printer { text: String::new(), level: 0, extensions, syntax: file.syntax };
    printer.file(file).map_err(|Error| super::too_long())?;
    Ok(printer.text)
}

struct Printer {
    text: String,
    /// How many lists of items are open. The file's own are not indented.
    level: usize,
    extensions: Extensions,
    syntax: Syntax,
}

/// A line break must be the end of what is written. Blank lines are indented too.
impl Write for Printer {
    fn write_str(&mut self, text: &str) -> Result {
        if self.text.ends_with('\n') {
            (1..self.level).for_each(|_| self.text.push_str("  "));
        }
        self.text.push_str(text);
        if self.text.len() > TEXT_BYTES_MAX { Err(Error) } else { Ok(()) }
    }
}

impl Printer {
    /// Prints items one level further in. The first of a section ends the line before it.
    fn items<T>(
        &mut self,
        mut begins_section: bool,
        items: impl IntoIterator<Item = T>,
        print: impl Fn(&mut Self, T) -> Result,
    ) -> Result {
        for item in items {
            if std::mem::take(&mut begins_section) {
                writeln!(self)?;
            }
            self.level += 1;
            print(self, item)?;
            self.level -= 1;
        }
        Ok(())
    }

    fn section<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        print: impl Fn(&mut Self, T) -> Result,
    ) -> Result {
        self.items(true, items, print)
    }

    fn file(&mut self, file: &File) -> Result {
        match file.syntax {
            Syntax::Unstated => {}
            Syntax::Proto2 => writeln!(self, "syntax = \"proto2\";")?,
            Syntax::Proto3 => writeln!(self, "syntax = \"proto3\";")?,
            Syntax::Edition(edition) => writeln!(self, "edition = \"{}\";", edition.name)?,
        }
        if !file.package.is_empty() {
            writeln!(self, "package {};", file.package)?;
        }
        let plain = file.imports.iter().map(|path| ("import", path));
        let public = file.public_imports.iter().map(|path| ("import public", path));
        let for_options = file.option_imports.iter().map(|path| ("import option", path));
        self.section(plain.chain(public).chain(for_options), |this, (keyword, path)| {
            writeln!(this, "{keyword} {};", quoted(path, "\"\\"))
        })?;
        self.section(self.shown(&file.body.options), Self::option_statement)?;
        self.types(&file.body)?;
        if self.extensions == Extensions::Shown {
            self.section(&file.body.extends, |this, it| this.block("extend", it))?;
        }
        self.section(&file.services, Self::service)
    }

    fn types(&mut self, body: &Body) -> Result {
        self.section(&body.messages, Self::message)?;
        self.items(body.messages.is_empty(), &body.enums, Self::enumeration)
    }

    fn visibility(&mut self, visibility: Option<Visibility>) -> Result {
        visibility.map_or(Ok(()), |it| write!(self, "{} ", it.keyword()))
    }

    fn message(&mut self, message: &Message) -> Result {
        self.visibility(message.visibility)?;
        write!(self, "message {}", message.name)?;
        self.message_body(message)
    }

    fn message_body(&mut self, message: &Message) -> Result {
        self.write_str(" {")?;
        self.section(&message.reserved, |this, it| this.ranges("reserved", it))?;
        self.section(self.shown(&message.body.options), Self::option_statement)?;
        self.fields(&message.fields, &message.oneofs)?;
        if self.extensions == Extensions::Shown {
            self.section(&message.extensions, |this, it| this.ranges("extensions", it))?;
            self.section(&message.body.extends, |this, it| this.block("extend", it))?;
        }
        self.types(&message.body)?;
        writeln!(self, "}}")
    }

    fn block(&mut self, keyword: &str, block: &Block) -> Result {
        write!(self, "{keyword} {} {{", block.name)?;
        self.section(self.shown(&block.options), Self::option_statement)?;
        self.fields(&block.fields, &[])?;
        writeln!(self, "}}")
    }

    fn fields(&mut self, fields: &[Field], oneofs: &[Block]) -> Result {
        self.section(fields.iter().filter(|field| !field.is_group()), Self::field)?;
        self.section(oneofs, |this, it| this.block("oneof", it))?;
        self.section(fields.iter().filter(|field| field.is_group()), Self::field)
    }

    fn field(&mut self, field: &Field) -> Result {
        let Field { name, number, .. } = field;
        if let Some(label) = field.label {
            write!(self, "{} ", label_name(label))?;
        }
        match &field.kind {
            Kind::Named(kind) => write!(self, "{kind} {name} = {number}")?,
            Kind::Map([key, value]) => write!(self, "map<{key}, {value}> {name} = {number}")?,
            Kind::Group(group) => {
                write!(self, "group {name} = {number}")?;
                self.option_list(&field.options)?;
                return self.message_body(group);
            }
        }
        self.last_options(&field.options)
    }

    fn ranges(&mut self, keyword: &str, statement: &Ranges) -> Result {
        for (index, range) in statement.ranges.iter().enumerate() {
            self.write_str(if index == 0 { keyword } else { "," })?;
            match range {
                Range::Number(number) => write!(self, " {number}"),
                Range::Span(first, NUMBER_MAX..) => write!(self, " {first} to max"),
                Range::Span(first, last) => write!(self, " {first} to {last}"),
                Range::Name(name) if self.syntax.is_edition() && is_identifier(name) => {
                    write!(self, " {name}")
                }
                Range::Name(name) => write!(self, " {}", quoted(name, "\"\\")),
            }?;
        }
        self.last_options(&statement.options)
    }

    fn enumeration(&mut self, it: &Enum) -> Result {
        self.visibility(it.visibility)?;
        write!(self, "enum {} {{", it.name)?;
        if it.reserved.len() + it.options.len() + it.constants.len() > 0 {
            writeln!(self)?;
        }
        self.items(false, &it.reserved, |this, it| this.ranges("reserved", it))?;
        self.items(false, self.shown(&it.options), Self::option_statement)?;
        self.items(false, &it.constants, |this, constant| {
            write!(this, "{} = {}", constant.name, constant.number)?;
            this.last_options(&constant.options)
        })?;
        writeln!(self, "}}")
    }

    fn service(&mut self, service: &Service) -> Result {
        write!(self, "service {} {{", service.name)?;
        self.section(self.shown(&service.options), Self::option_statement)?;
        self.section(&service.methods, Self::method)?;
        writeln!(self, "}}")
    }

    fn method(&mut self, method: &Method) -> Result {
        self.write_str("rpc")?;
        for (word, payload) in [method.name.as_str(), "returns"].iter().zip(&method.payloads) {
            let stream = if payload.is_stream { "stream " } else { "" };
            write!(self, " {word} ({stream}{})", payload.message)?;
        }
        let options = self.shown(&method.options);
        if !options.is_empty() {
            self.write_str(" {")?;
            self.section(options, Self::option_statement)?;
            self.write_str("}")?;
        }
        writeln!(self, ";")
    }

    fn shown<'a>(&self, options: &'a [Setting]) -> Vec<&'a Setting> {
        let all = self.extensions == Extensions::Shown;
        options
            .iter()
            .filter(|it| all || !it.is_custom || it.name.starts_with("confluent."))
            .collect()
    }

    fn option_statement(&mut self, option: &Setting) -> Result {
        self.write_str("option ")?;
        self.option(option)?;
        writeln!(self, ";")
    }

    fn last_options(&mut self, options: &[Setting]) -> Result {
        self.option_list(options)?;
        writeln!(self, ";")
    }

    fn option_list(&mut self, options: &[Setting]) -> Result {
        let options = self.shown(options);
        if !options.is_empty() {
            self.write_str(" ")?;
            self.short_list(&options, |this, option| this.option(option))?;
        }
        Ok(())
    }

    fn option(&mut self, option: &Setting) -> Result {
        let [open, close] = if option.is_custom { ["(", ")"] } else { ["", ""] };
        write!(self, "{open}{}{close}", option.name)?;
        option.path.iter().try_for_each(|key| write!(self, ".{key}"))?;
        self.write_str(" = ")?;
        match &option.value {
            Value::List(items) => self.short_list(items, Self::value),
            value => self.value(value),
        }
    }

    fn value(&mut self, value: &Value) -> Result {
        match value {
            Value::Text(text) => self.write_str(&quoted(text, "\"'\\")),
            Value::Word(word) => self.write_str(word),
            Value::List(items) => self.list(['[', ']'], items, Self::value),
            Value::Map(members) => self.list(['{', '}'], members, |this, (key, value)| {
                write!(this, "{key}: ")?;
                this.value(value)
            }),
        }
    }

    /// A list that keeps a sole item on its line.
    fn short_list<T>(&mut self, items: &[T], print: fn(&mut Self, &T) -> Result) -> Result {
        let [item] = items else { return self.list(['[', ']'], items, print) };
        self.write_str("[")?;
        print(self, item)?;
        self.write_str("]")
    }

    fn list<T>(
        &mut self,
        brackets: [char; 2],
        items: &[T],
        print: fn(&mut Self, &T) -> Result,
    ) -> Result {
        writeln!(self, "{}", brackets[0])?;
        self.items(false, items.iter().zip(1..), |this, (item, count)| {
            print(this, item)?;
            this.write_str(if items.len() == count { "\n" } else { ",\n" })
        })?;
        self.write_char(brackets[1])
    }
}

fn is_identifier(name: &str) -> bool {
    is_word(name) && name.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
}

fn quoted(text: &str, escaped_signs: &str) -> String {
    let mut quoted = String::from('"');
    for character in text.chars() {
        match ESCAPES.iter().find(|row| row.1 == character) {
            Some(row) => quoted.extend(['\\', row.0]),
            None if escaped_signs.contains(character) => quoted.extend(['\\', character]),
            None => quoted.push(character),
        }
    }
    quoted + "\""
}
