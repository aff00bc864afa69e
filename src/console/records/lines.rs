//! Records as the lines of an export: CSV of what pages show, or JSON Lines of the stored bytes.

use std::fmt::{self, Write};

use base64::display::Base64Display;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};

use super::batch::Omission;
use super::decoder::{Decoded, Decoder, Encoding, Format, as_text, bytes_of};
use super::memory::{Charge, Memory};
use super::source::Status;
use crate::text::NumberText;
use ottla_base::env::Shortage;
use ottla_protocol::batch::Record;
use ottla_registry::Side;

/// Spreadsheets show a longer number with an exponent, and round it from 16 digits on.
const NUMBER_DIGITS_MAX: usize = 11;

#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum FileType {
    Csv,
    JsonLines,
}

impl FileType {
    pub fn extension(self) -> &'static str {
        match self {
            Self::Csv => "csv",
            Self::JsonLines => "jsonl",
        }
    }

    pub fn head(self) -> &'static str {
        match self {
            // Without a byte order mark, Excel does not read UTF-8.
            Self::Csv => "\u{feff}partition,offset,time,status,key,value,headers\r\n",
            Self::JsonLines => "",
        }
    }
}

/// The lines of one step.
pub struct Lines {
    file_type: FileType,
    topic: String,
    bytes_max: usize,
    /// A line of this size or more is left out, instead of waiting for a step with more room.
    pub refused_line_bytes: Option<usize>,
    pub text: String,
    /// The size of the line that did not fit any more, or 0.
    pub next_line_bytes: usize,
}

impl Lines {
    pub fn new(file_type: FileType, topic: &str, bytes_max: usize) -> Self {
        Self {
            file_type,
            topic: topic.to_owned(),
            bytes_max,
            refused_line_bytes: None,
            text: String::new(),
            next_line_bytes: 0,
        }
    }

    /// JSON Lines has no mark for a transaction's record that is not known to be committed, and
    /// seeding would commit it.
    pub fn takes_transactional(&self, status: Status) -> Result<bool, Omission> {
        match (self.file_type, status) {
            (FileType::Csv, _) | (_, Status::Readable) => Ok(true),
            // It may well be committed, so the file must not look complete.
            (_, Status::HeldBack) => Err(Omission::HeldBack),
            _ => Ok(false),
        }
    }

    /// Returns false if the record's line must wait for the next step.
    pub fn add(
        &mut self,
        partition: i32,
        status: Status,
        record: &Record,
        decoder: &mut Decoder<'_>,
    ) -> Result<bool, Omission> {
        match self.file_type {
            FileType::Csv => {
                let key = decoder.decode(record, Side::Key, usize::MAX)?;
                let value = decoder.decode(record, Side::Value, usize::MAX)?;
                let mut charge = decoder.memory.charge(0)?;
                let headers = shown_headers(record, &decoder.memory, &mut charge)?;
                self.append(&CsvLine { partition, status, record, sides: [key, value], headers })
            }
            FileType::JsonLines
                if record.headers.iter().any(|it| str::from_utf8(&it.key).is_err()) =>
            {
                Err(Omission::HeaderName)
            }
            FileType::JsonLines => {
                self.append(&SeedLine { topic: &self.topic.clone(), partition, record })
            }
        }
    }

    fn append(&mut self, line: &dyn fmt::Display) -> Result<bool, Omission> {
        // Neither writer can fail.
        let mut length = Length(0);
        let _ = write!(length, "{line}");
        if self.refused_line_bytes.is_some_and(|it| length.0 >= it) {
            return Err(Omission::LineLength);
        }
        if self.text.len() + length.0 > self.bytes_max {
            self.next_line_bytes = length.0;
            return Ok(false);
        }
        self.text.reserve(length.0);
        let _ = write!(self.text, "{line}");
        Ok(true)
    }
}

/// Measures a line, which must not take memory unless it fits.
struct Length(usize);

impl Write for Length {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0 += text.len();
        Ok(())
    }
}

/// A line for each header, which is `name=value` or only the name of one that is null.
fn shown_headers(
    record: &Record,
    memory: &Memory,
    charge: &mut Charge,
) -> Result<String, Shortage> {
    let mut text = String::new();
    for (index, header) in record.headers.iter().enumerate() {
        let name = (if index == 0 { "" } else { "\n" }, &header.key);
        for (separator, bytes) in
            std::iter::once(name).chain(header.value.as_ref().map(|it| ("=", it)))
        {
            let shown = Decoded::plain(bytes, Format::Detected, usize::MAX, memory)?;
            charge.add(separator.len() + shown.text.len())?;
            text.extend([separator, &shown.text]);
        }
    }
    Ok(text)
}

struct CsvLine<'a> {
    partition: i32,
    status: Status,
    record: &'a Record,
    sides: [Decoded<'a>; 2],
    headers: String,
}

impl fmt::Display for CsvLine<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{},{},", self.partition, self.record.offset)?;
        if self.record.timestamp >= 0 {
            write!(out, "{}Z", self.record.timestamp.time_text().replace(' ', "T"))?;
        }
        write!(out, ",{},", self.status.badge().map_or("", |it| it.0))?;
        for side in &self.sides {
            if !matches!(side.encoding, Encoding::Null) {
                write_cell(out, &side.text)?;
            }
            out.write_char(',')?;
        }
        write_cell(out, &self.headers)?;
        out.write_str("\r\n")
    }
}

fn write_cell(out: &mut fmt::Formatter<'_>, text: &str) -> fmt::Result {
    out.write_str(if needs_apostrophe(text) { "\"'" } else { "\"" })?;
    for piece in text.split_inclusive('"') {
        out.write_str(piece)?;
        if piece.ends_with('"') {
            out.write_char('"')?;
        }
    }
    out.write_char('"')
}

/// Whether a spreadsheet would run the text as a formula, or change it as a number or a date. A
/// text's own apostrophe gets another, so that a program can always drop the first.
fn needs_apostrophe(text: &str) -> bool {
    let start = text.trim_start_matches(|it: char| it.is_whitespace() || it.is_control());
    let is_formula = text.starts_with(['\'', '\t', '\r', '\n'])
        || start.starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']);
    let is_numeric = text.chars().all(|it| it.is_ascii_digit() || " .,:/+-eE%$()".contains(it))
        && text.contains(|it: char| it.is_ascii_digit());
    let is_plain_number = text.len() <= NUMBER_DIGITS_MAX
        && text.parse::<u64>().is_ok_and(|it| it.to_string() == text);
    is_formula || is_numeric && !is_plain_number
}

/// A line as `--seed` reads it.
struct SeedLine<'a> {
    topic: &'a str,
    partition: i32,
    record: &'a Record,
}

impl fmt::Display for SeedLine<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { topic, partition, record } = *self;
        write!(out, r#"{{"topic":{},"partition":{partition}"#, SeedValue::Text(topic))?;
        if record.timestamp >= 0 {
            write!(out, r#","timestamp":{}"#, record.timestamp)?;
        }
        for side in Side::BOTH {
            let value = SeedValue::of(bytes_of(record, side).map(|it| &it[..]));
            let suffix = if value.is_binary() { "_base64" } else { "" };
            write!(out, r#","{}{suffix}":{value}"#, side.name())?;
        }
        let is_binary =
            record.headers.iter().any(|it| SeedValue::of(it.value.as_deref()).is_binary());
        out.write_str(if is_binary { r#","headers_base64":["# } else { r#","headers":["# })?;
        for (index, header) in record.headers.iter().enumerate() {
            let name = String::from_utf8_lossy(&header.key);
            let value = match header.value.as_deref() {
                Some(bytes) if is_binary => SeedValue::Binary(bytes),
                value => SeedValue::of(value),
            };
            write!(
                out,
                "{}[{},{value}]",
                if index == 0 { "" } else { "," },
                SeedValue::Text(&name)
            )?;
        }
        out.write_str("]}\n")
    }
}

enum SeedValue<'a> {
    Null,
    Text(&'a str),
    Binary(&'a [u8]),
}

impl<'a> SeedValue<'a> {
    fn of(bytes: Option<&'a [u8]>) -> Self {
        bytes.map_or(Self::Null, |it| as_text(it).map_or(Self::Binary(it), Self::Text))
    }

    fn is_binary(&self) -> bool {
        matches!(self, Self::Binary(_))
    }
}

impl fmt::Display for SeedValue<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Null => out.write_str("null"),
            Self::Binary(bytes) => {
                write!(out, "\"{}\"", Base64Display::new(bytes, &BASE64_STANDARD))
            }
            Self::Text(text) => {
                out.write_char('"')?;
                let mut start = 0;
                for (at, byte) in
                    text.bytes().enumerate().filter(|it| matches!(it.1, ..b' ' | b'"' | b'\\'))
                {
                    out.write_str(&text[start..at])?;
                    match byte {
                        b'\n' => out.write_str("\\n")?,
                        b'"' | b'\\' => write!(out, "\\{}", char::from(byte))?,
                        _ => write!(out, "\\u{byte:04x}")?,
                    }
                    start = at + 1;
                }
                write!(out, "{}\"", &text[start..])
            }
        }
    }
}
