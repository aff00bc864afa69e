//! Cuts the input of `rpk topic produce` into records, by a format.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::de::IgnoredAny;

use super::format::{Token, decode_hex, tokenize};
use crate::{ToolError, ToolResult, ensure};

#[derive(Debug, Default, PartialEq)]
pub struct InputRecord {
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub partition: Option<usize>,
}

#[derive(Clone, Copy)]
enum Destination {
    Key,
    Value,
    Partition,
}

#[derive(Clone, Copy, PartialEq)]
enum Encoding {
    Plain,
    Hex,
    Base64,
    /// It needs no delimiter, because a JSON value shows where it ends.
    Json,
}

struct Field {
    destination: Destination,
    encoding: Encoding,
    /// Without one, the field goes to the end of the input.
    delimiter: Vec<u8>,
}

#[derive(Default)]
pub struct InputFormat {
    prefix: Vec<u8>,
    fields: Vec<Field>,
}

/// The bytes that have been read and are no record yet.
#[derive(Clone, Copy)]
pub struct Input<'a> {
    pub rest: &'a [u8],
    pub has_ended: bool,
}

enum Interruption {
    NeedsMore,
    Mismatch(String),
}

impl InputFormat {
    pub fn parse(text: &str) -> ToolResult<Self> {
        let mut format = Self::default();
        for token in tokenize(text)? {
            match (token, format.fields.last_mut()) {
                (Token::Literal(bytes), None) => format.prefix = bytes,
                (Token::Literal(bytes), Some(last)) => last.delimiter = bytes,
                (token @ Token::Field(letter, modifier), last) => {
                    let field = Field::new(letter, modifier).ok_or_else(|| token.refusal())?;
                    let is_separate = last
                        .is_none_or(|it| it.encoding == Encoding::Json || !it.delimiter.is_empty());
                    ensure(
                        is_separate,
                        format!("The format needs a delimiter before `%{letter}`."),
                    )?;
                    format.fields.push(field);
                }
            }
        }
        ensure(!format.fields.is_empty(), "The format needs `%v` or `%k`.")?;
        Ok(format)
    }

    /// Takes the next record from `input`, if all of it is there.
    pub fn read(&self, input: &mut Input<'_>) -> ToolResult<Option<InputRecord>> {
        let ignores_blanks = self.fields.iter().any(|it| it.encoding == Encoding::Json);
        if input.rest.is_empty() || (ignores_blanks && input.rest.trim_ascii_start().is_empty()) {
            return Ok(None);
        }
        let mut attempt = *input;
        let reason = match self.read_fields(&mut attempt) {
            Ok(record) => {
                *input = attempt;
                return Ok(Some(record));
            }
            Err(Interruption::NeedsMore) if !input.has_ended => return Ok(None),
            Err(Interruption::NeedsMore) => "the input ends within a record".to_owned(),
            Err(Interruption::Mismatch(reason)) => reason,
        };
        Err(ToolError::message(format!("record read error: {reason}")))
    }

    fn read_fields(&self, input: &mut Input<'_>) -> Result<InputRecord, Interruption> {
        let mut record = InputRecord::default();
        input.skip(&self.prefix)?;
        for (index, field) in self.fields.iter().enumerate() {
            let bytes = field.read(input)?;
            // The last line of a file may lack its end.
            if !(input.has_ended && input.rest.is_empty() && index + 1 == self.fields.len()) {
                input.skip(&field.delimiter)?;
            }
            match field.destination {
                Destination::Key => record.key = Some(bytes),
                Destination::Value => record.value = Some(bytes),
                Destination::Partition => {
                    let number = String::from_utf8_lossy(&bytes).parse();
                    record.partition = Some(number.map_err(|_| expected("a partition"))?);
                }
            }
        }
        Ok(record)
    }
}

impl Field {
    fn new(letter: char, modifier: &str) -> Option<Self> {
        let destination = match letter {
            'k' => Destination::Key,
            'v' => Destination::Value,
            'p' if modifier.is_empty() => Destination::Partition,
            _ => return None,
        };
        let encoding = match modifier {
            "" => Encoding::Plain,
            "hex" => Encoding::Hex,
            "base64" => Encoding::Base64,
            "json" => Encoding::Json,
            _ => return None,
        };
        Some(Self { destination, encoding, delimiter: Vec::new() })
    }

    fn read(&self, input: &mut Input<'_>) -> Result<Vec<u8>, Interruption> {
        let length = match self.encoding {
            Encoding::Json => json_length(input.rest)?,
            _ if self.delimiter.is_empty() => None,
            _ => input.rest.windows(self.delimiter.len()).position(|it| it == self.delimiter),
        };
        let length = length.or(input.has_ended.then_some(input.rest.len()));
        let (text, rest) = input.rest.split_at(length.ok_or(Interruption::NeedsMore)?);
        input.rest = rest;
        match self.encoding {
            Encoding::Plain => Ok(text.to_vec()),
            Encoding::Hex => decode_hex(text).ok_or_else(|| expected("hex")),
            Encoding::Base64 => BASE64_STANDARD.decode(text).map_err(|_| expected("base64")),
            Encoding::Json => Ok(compact_json(text)),
        }
    }
}

impl Input<'_> {
    fn skip(&mut self, literal: &[u8]) -> Result<(), Interruption> {
        match self.rest.strip_prefix(literal) {
            Some(rest) => self.rest = rest,
            None if literal.starts_with(self.rest) => return Err(Interruption::NeedsMore),
            None => return Err(expected(&format!("`{}`", literal.escape_ascii()))),
        }
        Ok(())
    }
}

fn expected(what: &str) -> Interruption {
    Interruption::Mismatch(format!("expected {what}"))
}

/// Returns `None` if the value takes all of `text`, because a number could go on.
fn json_length(text: &[u8]) -> Result<Option<usize>, Interruption> {
    let mut values = serde_json::Deserializer::from_slice(text).into_iter::<IgnoredAny>();
    match values.next() {
        Some(Ok(_)) => Ok(Some(values.byte_offset()).filter(|length| *length < text.len())),
        // A number that is cut short counts as malformed, so an error at the very end may pass.
        Some(Err(error))
            if !error.is_eof() && !text.last().is_some_and(|it| b"+-.eE".contains(it)) =>
        {
            Err(expected(&format!("JSON: {error}")))
        }
        _ => Err(Interruption::NeedsMore),
    }
}

/// Drops the blanks outside strings. Printing the parsed value would change its numbers.
fn compact_json(text: &[u8]) -> Vec<u8> {
    let mut compact = Vec::new();
    let mut is_in_string = false;
    let mut bytes = text.iter().copied();
    while let Some(byte) = bytes.next() {
        is_in_string ^= byte == b'"';
        if is_in_string || !byte.is_ascii_whitespace() {
            compact.push(byte);
        }
        if byte == b'\\' {
            compact.extend(bytes.next());
        }
    }
    compact
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads `text` in two parts, of which the first ends at `cut`.
    fn read(format: &str, text: &str, cut: usize) -> ToolResult<String> {
        let format = InputFormat::parse(format)?;
        let mut records = Vec::new();
        let mut start = 0;
        for (end, has_ended) in [(cut, false), (text.len(), true)] {
            let mut input = Input { rest: &text.as_bytes()[start..end], has_ended };
            while let Some(InputRecord { key, value, partition }) = format.read(&mut input)? {
                let fields = [partition.map(|it| it.to_string().into()), key, value];
                records.push(Vec::from_iter(fields.into_iter().flatten()).join(&b'='));
            }
            start = end - input.rest.len();
        }
        Ok(String::from_utf8(records.join(&b'|')).unwrap())
    }

    #[test]
    fn the_records_are_the_same_wherever_the_input_pauses() {
        for (format, text, records) in [
            (r"%v\n", "a\n\nb\r\nc", "a||b\r|c"),
            (r"<%p> %k::%v\n", "<12> a:b::c d\n<0> ::\n", "12=a:b=c d|0=="),
            ("%v", "a\nb\n", "a\nb\n"),
            ("%k{hex} %v{base64};", "61 Yg==;", "a=b"),
            (
                "%v{json}",
                "{ \"a \\\" \":\n -1.50e+3 }\n12 [true]\n",
                r#"{"a \" ":-1.50e+3}|12|[true]"#,
            ),
        ] {
            for cut in 0..=text.len() {
                assert_eq!(read(format, text, cut).as_deref(), Ok(records), "{format} at {cut}");
            }
        }
    }

    #[test]
    fn input_that_does_not_fit_is_an_error() {
        for (format, text, reason) in [
            (r"%k %v\n", "a\n", "ends within a record"),
            ("%v{json}", "{\"a\":", "ends within a record"),
            ("%v{json}", "{a}", "expected JSON"),
            ("%v{hex}", "616", "expected hex"),
            ("%p %v", "-1 a", "expected a partition"),
            ("%k%v", "", "delimiter before `%v`"),
            ("%t %v", "", "`%t` is not supported"),
            ("json", "", "needs `%v`"),
        ] {
            let error = read(format, text, 0).unwrap_err().to_string();
            assert!(error.contains(reason), "{format}: {error}");
        }
    }
}
