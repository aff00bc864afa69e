//! rpk's formats, such as `%k %v\n`, and the printing of records by them or as JSON.

use std::borrow::Cow;

use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD, Engine};
use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use jiff::Timestamp;
use jiff::fmt::strtime;
use ottla_protocol::batch::Record;
use serde::Serialize;

use crate::{ToolError, ToolResult};

pub enum Token<'a> {
    Literal(Vec<u8>),
    /// The letter after `%`, and the modifier in braces, which may be empty.
    Field(char, &'a str),
}

impl Token<'_> {
    pub fn refusal(&self) -> ToolError {
        let text = match self {
            Self::Literal(bytes) => bytes.escape_ascii().to_string(),
            Self::Field(letter, "") => format!("%{letter}"),
            Self::Field(letter, modifier) => format!("%{letter}{{{modifier}}}"),
        };
        ToolError::message(format!("`{text}` is not supported in this format. See --help."))
    }
}

pub fn tokenize(format: &str) -> ToolResult<Vec<Token<'_>>> {
    let mut tokens = Vec::new();
    let mut rest = format;
    while !rest.is_empty() {
        let (token, length) = first_token(rest)
            .ok_or_else(|| ToolError::message(format!("The format is malformed at `{rest}`.")))?;
        match (tokens.last_mut(), token) {
            (Some(Token::Literal(last)), Token::Literal(more)) => last.extend(more),
            (_, token) => tokens.push(token),
        }
        rest = &rest[length..];
    }
    Ok(tokens)
}

/// Returns the token with its length in `text`.
fn first_token(text: &str) -> Option<(Token<'_>, usize)> {
    let escape = |byte| Some((Token::Literal(vec![byte]), 2));
    match *text.as_bytes() {
        [b'\\', b'n', ..] => escape(b'\n'),
        [b'\\', b'r', ..] => escape(b'\r'),
        [b'\\', b't', ..] => escape(b'\t'),
        [b'\\', b'x', high, low, ..] => Some((Token::Literal(decode_hex(&[high, low])?), 4)),
        [b'\\', byte @ b'\\', ..] | [b'%', byte @ (b'%' | b'{' | b'}'), ..] => escape(byte),
        [b'%', letter @ ..=127, b'{', ..] => {
            let length = modifier_length(&text[3..])?;
            Some((Token::Field(letter.into(), &text[3..3 + length]), length + 4))
        }
        [b'%', letter @ ..=127, ..] => Some((Token::Field(letter.into(), ""), 2)),
        [b'\\' | b'%', ..] => None,
        _ => {
            let length = text.find(['\\', '%']).unwrap_or(text.len());
            Some((Token::Literal(text[..length].into()), length))
        }
    }
}

/// The position of the brace that closes the modifier with which `text` begins.
fn modifier_length(text: &str) -> Option<usize> {
    let mut depth = 0;
    let mut bytes = text.bytes().enumerate();
    loop {
        match bytes.next()? {
            (_, b'%') => _ = bytes.next(),
            (_, b'{') => depth += 1,
            (at, b'}') if depth == 0 => return Some(at),
            (_, b'}') => depth -= 1,
            _ => {}
        }
    }
}

pub fn decode_hex(digits: &[u8]) -> Option<Vec<u8>> {
    HEXLOWER_PERMISSIVE.decode(digits).ok()
}

pub struct PlacedRecord<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub leader_epoch: i32,
    /// How many records have been printed, with this one.
    pub ordinal: i64,
    pub record: &'a Record,
}

impl PlacedRecord<'_> {
    fn key(&self) -> &[u8] {
        self.record.key.as_deref().unwrap_or_default()
    }

    fn value(&self) -> &[u8] {
        self.record.value.as_deref().unwrap_or_default()
    }
}

type TextField = for<'a> fn(&'a PlacedRecord<'_>) -> &'a [u8];
type NumberField = fn(&PlacedRecord<'_>) -> i64;
type TextEncoder = fn(&[u8]) -> Vec<u8>;

enum Part {
    Literal(Vec<u8>),
    Text(TextField, TextEncoder),
    Number(NumberField),
    /// The timestamp by a pattern of `strftime`.
    Time(String),
    Headers(OutputFormat),
}

pub struct OutputFormat(Vec<Part>);

impl OutputFormat {
    pub fn parse(format: &str) -> ToolResult<Self> {
        let parts = tokenize(format)?.into_iter().map(|token| match token {
            Token::Literal(bytes) => Ok(Part::Literal(bytes)),
            Token::Field('h', inner) if !inner.is_empty() && !inner.contains("%h") => {
                Self::parse(inner).map(Part::Headers)
            }
            Token::Field(letter, modifier) => {
                field(letter, modifier).ok_or_else(|| token.refusal())
            }
        });
        parts.collect::<ToolResult<_>>().map(Self)
    }

    pub fn render(&self, placed: &PlacedRecord<'_>) -> Vec<u8> {
        let mut text = Vec::new();
        for part in &self.0 {
            match part {
                Part::Literal(bytes) => text.extend(bytes),
                Part::Text(field, encode) => text.extend(encode(field(placed))),
                Part::Number(field) => text.extend(field(placed).to_string().bytes()),
                Part::Time(pattern) => {
                    let ms = placed.record.timestamp;
                    text.extend(time_text(pattern, ms).unwrap_or_else(|| ms.to_string()).bytes());
                }
                Part::Headers(format) => {
                    for header in &placed.record.headers {
                        let record = &Record {
                            key: Some(header.key.clone()),
                            value: header.value.clone(),
                            headers: Vec::new(),
                            ..*placed.record
                        };
                        text.extend(format.render(&PlacedRecord { record, ..*placed }));
                    }
                }
            }
        }
        text
    }
}

fn field(letter: char, modifier: &str) -> Option<Part> {
    let text = |field: TextField| Some(Part::Text(field, text_encoder(modifier)?));
    let number =
        |field: NumberField| ["", "ascii"].contains(&modifier).then_some(Part::Number(field));
    match letter {
        't' => text(|it| it.topic.as_bytes()),
        'k' => text(|it| it.key()),
        'v' => text(|it| it.value()),
        'T' => number(|it| it.topic.len() as i64),
        'K' => number(|it| it.key().len() as i64),
        'V' => number(|it| it.value().len() as i64),
        'H' => number(|it| it.record.headers.len() as i64),
        'p' => number(|it| it.partition.into()),
        'o' => number(|it| it.record.offset),
        'e' => number(|it| it.leader_epoch.into()),
        'i' => number(|it| it.ordinal),
        'd' => number(|it| it.record.timestamp).or_else(|| time_field(modifier)),
        _ => None,
    }
}

fn text_encoder(modifier: &str) -> Option<TextEncoder> {
    Some(match modifier {
        "" => |bytes| bytes.to_vec(),
        "hex" => |bytes| HEXLOWER.encode(bytes).into(),
        "base64" => |bytes| BASE64_STANDARD.encode(bytes).into(),
        "base64raw" => |bytes| BASE64_STANDARD_NO_PAD.encode(bytes).into(),
        _ => return None,
    })
}

fn time_field(modifier: &str) -> Option<Part> {
    let pattern = modifier.strip_prefix("strftime[")?.strip_suffix(']')?;
    time_text(pattern, 0).map(|_| Part::Time(pattern.to_owned()))
}

fn time_text(pattern: &str, ms: i64) -> Option<String> {
    strtime::format(pattern, Timestamp::from_millisecond(ms).ok()?).ok()
}

pub struct JsonFormat {
    pub is_pretty: bool,
    /// Whether the value's size stands in for the value.
    pub omits_value: bool,
}

#[derive(Serialize)]
struct JsonRecord<'a> {
    topic: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    key: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_size: Option<usize>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    headers: Vec<JsonHeader<'a>>,
    timestamp: i64,
    partition: i32,
    offset: i64,
}

#[derive(Serialize)]
struct JsonHeader<'a> {
    key: Cow<'a, str>,
    value: Cow<'a, str>,
}

impl JsonFormat {
    pub fn render(&self, placed: &PlacedRecord<'_>) -> Vec<u8> {
        let record = placed.record;
        let headers = record.headers.iter().map(|header| JsonHeader {
            key: String::from_utf8_lossy(&header.key),
            value: String::from_utf8_lossy(header.value.as_deref().unwrap_or_default()),
        });
        let json = JsonRecord {
            topic: placed.topic,
            key: String::from_utf8_lossy(placed.key()),
            value: record
                .value
                .as_deref()
                .filter(|_| !self.omits_value)
                .map(String::from_utf8_lossy),
            value_size: self.omits_value.then(|| placed.value().len()),
            headers: headers.collect(),
            timestamp: record.timestamp,
            partition: placed.partition,
            offset: record.offset,
        };
        let print =
            if self.is_pretty { serde_json::to_string_pretty } else { serde_json::to_string };
        let mut text = String::new();
        for character in print(&json).unwrap_or_default().chars().chain(['\n']) {
            match character {
                // Go's encoder escapes these, and scripts may compare the text.
                '<' | '>' | '&' | '\u{2028}' | '\u{2029}' | '\u{fffd}' => {
                    text += &format!("\\u{:04x}", u32::from(character));
                }
                _ => text.push(character),
            }
        }
        text.into()
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::batch::{BatchBuilder, RecordHeader, records};

    use super::*;

    fn print(render: impl Fn(&PlacedRecord<'_>) -> Vec<u8>) -> String {
        let mut batch = BatchBuilder::new(7);
        let header = RecordHeader { key: "h".into(), value: Some("1".into()) };
        batch.push(86_400_000, None, Some(b"a<"), &[header]);
        let record = &records(&batch.build()).next().unwrap().unwrap();
        let placed = PlacedRecord { topic: "t", partition: 2, leader_epoch: 3, ordinal: 4, record };
        String::from_utf8(render(&placed)).unwrap()
    }

    #[test]
    fn a_record_is_printed_by_a_format() {
        for (format, text) in [
            (r"%t/%p@%o\t%k=%v\n", "t/2@7\t=a<\n"),
            (r"%T %K %V %H %e %i %% %{é\x41\\%}", r"1 0 2 1 3 4 % {éA\}"),
            ("%v{hex} %v{base64} %v{base64raw}", "613c YTw= YTw"),
            ("%h{%k=%v{hex};}%d %d{strftime[%F]}", "h=31;86400000 1970-01-02"),
        ] {
            assert_eq!(print(|it| OutputFormat::parse(format).unwrap().render(it)), text);
        }
    }

    #[test]
    fn what_a_format_cannot_have_is_named() {
        for format in ["%a{compression}", "%V{big32}", "%h", "%v{hex", "%", "%é", r"\q", r"\xé"] {
            let error = OutputFormat::parse(format).err().unwrap().to_string();
            assert!(error.contains(&format!("`{format}`")), "{error}");
        }
    }

    #[test]
    fn json_leaves_out_what_a_record_lacks() {
        let text = print(|it| JsonFormat { is_pretty: false, omits_value: false }.render(it));
        let expected = r#"{"topic":"t","value":"a\u003c","headers":[{"key":"h","value":"1"}],"timestamp":86400000,"partition":2,"offset":7}"#;
        assert_eq!(text, format!("{expected}\n"));
        let text = print(|it| JsonFormat { is_pretty: true, omits_value: true }.render(it));
        assert!(text.starts_with("{\n  \"topic\": \"t\",\n  \"value_size\": 2,\n"), "{text}");
    }
}
