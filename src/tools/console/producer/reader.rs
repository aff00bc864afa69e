//! Parses input lines into records, following Kafka's `LineMessageReader`.

use std::io::{self, BufRead};

use bytes::Bytes;
use ottla_protocol::batch::RecordHeader;
use regex::Regex;

use crate::client::properties::ClientProperties;
use crate::console::kafka_exception;
use crate::{Exception, ToolError, ToolResult};

/// Splits input where Java's `readLine` does: at LF, CR and CRLF.
pub struct LineReader<R> {
    pub input: R,
    bytes_max: usize,
    line: Line,
    follows_return: bool,
}

#[derive(Debug, Default)]
pub struct Line {
    pub bytes: Vec<u8>,
    /// The number of bytes that were discarded because the line is too long to send.
    pub excess: usize,
}

impl<R: BufRead> LineReader<R> {
    pub fn new(input: R, bytes_max: usize) -> Self {
        Self { input, bytes_max, line: Line::default(), follows_return: false }
    }

    /// After an error such as `WouldBlock`, the next call resumes the same line.
    pub fn read(&mut self) -> io::Result<Option<Line>> {
        loop {
            let buffer = self.input.fill_buf()?;
            if buffer.is_empty() {
                return Ok((!self.line.bytes.is_empty()).then(|| std::mem::take(&mut self.line)));
            }
            if std::mem::take(&mut self.follows_return) && buffer[0] == b'\n' {
                self.input.consume(1);
                continue;
            }
            let end = buffer.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
            let length = end.unwrap_or(buffer.len());
            let retained_bytes = length.min(self.bytes_max - self.line.bytes.len());
            self.line.bytes.extend_from_slice(&buffer[..retained_bytes]);
            self.line.excess += length - retained_bytes;
            self.follows_return = buffer.get(length) == Some(&b'\r');
            self.input.consume(length + usize::from(end.is_some()));
            if end.is_some() {
                return Ok(Some(std::mem::take(&mut self.line)));
            }
        }
    }
}

pub struct ParsedRecord<'a> {
    pub headers: Vec<RecordHeader>,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
}

pub struct LineParser {
    /// `None` where lines have no headers.
    headers_delimiter: Option<String>,
    headers_separator: Regex,
    headers_key_separator: String,
    /// `None` where lines have no key.
    key_separator: Option<String>,
    null_marker: Option<String>,
    ignores_errors: bool,
    pub line_number: u64,
}

#[rustfmt::skip]
const KEYS: &[&str] = &[
    "headers.delimiter", "headers.key.separator", "headers.separator", "ignore.error",
    "key.separator", "null.marker", "parse.headers", "parse.key", "topic",
];

/// Pairs of properties that would make a line ambiguous if they were equal.
const DISTINCT_PROPERTIES: &[[&str; 2]] = &[
    ["headers.delimiter", "headers.separator"],
    ["headers.delimiter", "headers.key.separator"],
    ["headers.separator", "headers.key.separator"],
    ["null.marker", "key.separator"],
    ["null.marker", "headers.separator"],
    ["null.marker", "headers.delimiter"],
    ["null.marker", "headers.key.separator"],
];

impl LineParser {
    /// `other_keys` are the properties that the caller reads.
    pub fn new(mut properties: ClientProperties, other_keys: &[&str]) -> ToolResult<Self> {
        properties.warn_of_unknown_keys("reader", &[KEYS, other_keys].concat());
        properties.set_default("key.separator", "\t");
        properties.set_default("headers.delimiter", "\t");
        properties.set_default("headers.separator", ",");
        properties.set_default("headers.key.separator", ":");
        let text = |key: &str| properties.verbatim(key).map(str::to_owned);
        let flag = |key: &str| properties.flag(key).unwrap_or(false);
        if let Some([first, second]) =
            DISTINCT_PROPERTIES.iter().find(|[first, second]| text(first) == text(second))
        {
            return Err(kafka_exception(format!("{first} and {second} may not be equal")).into());
        }
        let headers_separator = Regex::new(&text("headers.separator").unwrap_or_default())
            .map_err(|error| {
                ToolError::exception("java.util.regex.PatternSyntaxException", error)
            })?;
        Ok(Self {
            headers_delimiter: text("headers.delimiter").filter(|_| flag("parse.headers")),
            headers_separator,
            headers_key_separator: text("headers.key.separator").unwrap_or_default(),
            key_separator: text("key.separator").filter(|_| flag("parse.key")),
            null_marker: text("null.marker"),
            ignores_errors: flag("ignore.error"),
            line_number: 0,
        })
    }

    pub fn parse<'a>(&mut self, line: &'a str) -> Result<ParsedRecord<'a>, Exception> {
        self.line_number += 1;
        let mut rest = line;
        let mut field = |separator: Option<&str>, name: &str| match separator
            .map(|separator| rest.split_once(separator))
        {
            Some(Some((field, after))) => {
                rest = after;
                Ok(self.nullable(field))
            }
            Some(None) if !self.ignores_errors => Err(kafka_exception(format!(
                "No {name} found on line number {}: '{line}'",
                self.line_number
            ))),
            _ => Ok(None),
        };
        let headers = field(self.headers_delimiter.as_deref(), "headers delimiter")?;
        let key = field(self.key_separator.as_deref(), "key separator")?;
        let headers = headers.map(|text| self.headers(text)).transpose()?.unwrap_or_default();
        let [key, value] = [key, self.nullable(rest)].map(|field| field.map(str::as_bytes));
        Ok(ParsedRecord { headers, key, value })
    }

    /// Passes over a blank line, which editors leave and which is no JSON.
    pub fn parse_json<'a>(&mut self, line: &'a str) -> Result<Option<ParsedRecord<'a>>, Exception> {
        if line.trim_matches(' ').is_empty() && self.nullable(line).is_some() {
            self.line_number += 1;
            return Ok(None);
        }
        self.parse(line).map(Some)
    }

    fn headers(&self, text: &str) -> Result<Vec<RecordHeader>, Exception> {
        let mut pairs: Vec<&str> = self.headers_separator.split(text).collect();
        // Java's `split` drops empty parts at the end, unless the whole text is empty.
        while !text.is_empty() && pairs.last() == Some(&"") {
            pairs.pop();
        }
        let copy = |text: &str| Bytes::copy_from_slice(text.as_bytes());
        let header = |pair: &str| match pair.split_once(&self.headers_key_separator) {
            Some((key, _)) if self.nullable(key).is_none() => Err(kafka_exception(format!(
                "Header keys should not be equal to the null marker '{key}' as they can't be null"
            ))),
            Some((key, value)) => {
                Ok(RecordHeader { key: copy(key), value: self.nullable(value).map(copy) })
            }
            None if self.ignores_errors => Ok(RecordHeader { key: copy(pair), value: None }),
            None => Err(kafka_exception(format!(
                "No header key separator found in pair '{pair}' on line number {}",
                self.line_number
            ))),
        };
        pairs.into_iter().map(header).collect()
    }

    fn nullable<'a>(&self, field: &'a str) -> Option<&'a str> {
        (self.null_marker.as_deref() != Some(field)).then_some(field)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_line_endings_are_recognized_across_read_boundaries() {
        for capacity in 1..8 {
            let input = io::BufReader::with_capacity(capacity, &b"a\r\nb\r\rc\n\nlast"[..]);
            let mut lines = LineReader::new(input, 100);
            let lines = std::iter::from_fn(|| lines.read().unwrap());
            let texts: Vec<_> = lines.map(|line| String::from_utf8(line.bytes).unwrap()).collect();
            assert_eq!(texts, ["a", "b", "", "c", "", "last"]);
        }
    }

    #[test]
    fn the_end_of_an_overlong_line_is_counted_and_discarded() {
        let mut lines =
            LineReader::new(io::BufReader::with_capacity(3, &b"0123456789\nok\n"[..]), 4);
        let long = lines.read().unwrap().unwrap();
        assert_eq!((&long.bytes[..], long.excess), (&b"0123"[..], 6));
        let short = lines.read().unwrap().unwrap();
        assert_eq!((&short.bytes[..], short.excess), (&b"ok"[..], 0));
    }
}
