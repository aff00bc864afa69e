//! Parses JSON Lines into [`Record`]s. A key or value that is no string keeps its text, so that no
//! number loses a digit.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::str::FromStr;

use base64::Engine as _;
use base64::alphabet;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use serde::de::IgnoredAny;

use super::schemas::TextForm;
use super::staging::{StagedRecords, Staging};
use super::{Header, Record, TestError, locate};
use ottla_base::common::{EncodingError, quoted, truncate_chars};

/// Room for the base64 of the largest request that Kafka takes by default.
pub const LINE_BYTES_MAX: usize = 160 << 20;
const FIELDS: [&str; 9] = [
    "topic",
    "partition",
    "timestamp",
    "key",
    "key_base64",
    "value",
    "value_base64",
    "headers",
    "headers_base64",
];
const FORM_HINT: &str = "each line must be one whole JSON object, as `jq -c` writes them";
const ANY_PADDING: GeneralPurposeConfig =
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
const BASE64: GeneralPurpose = GeneralPurpose::new(&alphabet::STANDARD, ANY_PADDING);
const BASE64_URL: GeneralPurpose = GeneralPurpose::new(&alphabet::URL_SAFE, ANY_PADDING);

/// A record, and how its key and its value were written.
type Line = (Record, [TextForm; 2]);

/// Passes the record of each line to a [`Staging`].
pub struct LineReader {
    pub staging: Staging,
    line_number: usize,
}

impl LineReader {
    pub fn new(staging: Staging) -> Self {
        Self { staging, line_number: 0 }
    }

    /// Reads whole lines. Only the last of all may lack its end.
    pub fn read(&mut self, text: &str) -> Result<(), TestError> {
        for line in split_lines(text) {
            self.line_number += 1;
            let record = parse_line(line).map_err(TestError::Invalid);
            let added = record.and_then(|it| it.map_or(Ok(()), |it| self.staging.add(it.0, it.1)));
            added.map_err(|error| locate(error, format!("line {}", self.line_number)))?;
        }
        Ok(())
    }

    /// For an error in the text that follows the lines read so far.
    pub fn encoding_error(&self, error: EncodingError) -> TestError {
        let error = EncodingError { line: self.line_number + error.line };
        TestError::Invalid(format!("{error}, and binary data as `value_base64`"))
    }

    pub fn finish(self) -> Result<StagedRecords, TestError> {
        self.staging.finish()
    }
}

/// The topics of the lines before the first bad one.
pub fn topics_of(text: &str) -> BTreeSet<String> {
    let records = split_lines(text).map_while(|line| parse_line(line).ok()).flatten();
    records.map(|(record, _)| record.topic).collect()
}

/// A line ends with LF, with CRs and LF, or with CR alone.
fn split_lines(text: &str) -> impl Iterator<Item = &str> {
    text.split_inclusive('\n').flat_map(|line| {
        // Of a line that is too long, only the start is here.
        let may_split = line.len() <= LINE_BYTES_MAX;
        let line = if may_split { line.trim_ascii_end() } else { line };
        line.splitn(if may_split { usize::MAX } else { 1 }, '\r')
    })
}

/// Returns `None` for a blank line.
fn parse_line(text: &str) -> Result<Option<Line>, String> {
    if text.len() > LINE_BYTES_MAX {
        return Err(format!("it is longer than {} MiB; {FORM_HINT}", LINE_BYTES_MAX >> 20));
    }
    // Files that were joined have a byte order mark each, and DOS ends a file with Ctrl-Z.
    let object =
        text.trim_matches(|it: char| it.is_whitespace() || matches!(it, '\u{feff}' | '\x1a'));
    if object.is_empty() {
        return Ok(None);
    }
    if !object.starts_with('{') {
        let start = quoted(truncate_chars(object, 20));
        return Err(format!("{start} is no record; {FORM_HINT}, and all in one encoding"));
    }
    if let Err(error) = serde_json::from_str::<IgnoredAny>(object) {
        let message = error.to_string();
        let reason = message.rsplit_once(" at line ").map_or(&*message, |(reason, _)| reason);
        let start = text.find('{').unwrap_or(0) + error.column();
        let column = text.char_indices().take_while(|(index, _)| *index < start).count();
        return Err(format!("invalid JSON at column {column}: {reason}; {FORM_HINT}"));
    }
    parse_record(object).map(Some)
}

fn parse_record(object: &str) -> Result<Line, String> {
    let mut texts = [None; FIELDS.len()];
    let mut items = items(object);
    while let Some((name, text)) = items.next().zip(items.next()) {
        let name = string("a field's name", name)?;
        let Some(index) = FIELDS.iter().position(|field| *field == name) else {
            return Err(format!(
                "unknown field {}; there are {}",
                quoted(&name),
                FIELDS.join(", ")
            ));
        };
        if texts[index].replace(text).is_some() {
            return Err(format!("`{name}` is given twice"));
        }
    }
    let [
        topic,
        partition,
        timestamp,
        key,
        key_base64,
        value,
        value_base64,
        headers,
        headers_base64,
    ] = texts.map(|text| text.filter(|text| *text != "null"));
    let time = "`timestamp`, in milliseconds since 1970,";
    let record = Record {
        topic: string("`topic`", topic.ok_or("`topic` is missing")?)?.into_owned(),
        partition: partition.map(|text| integer("`partition`", text)).transpose()?,
        timestamp: timestamp.map(|text| integer(time, text)).transpose()?,
        key: payload(["`key`", "`key_base64`"], key, key_base64)?,
        value: payload(["`value`", "`value_base64`"], value, value_base64)?,
        headers: match (headers, headers_base64) {
            (None, None) => Vec::new(),
            (Some(text), None) => parse_headers(text, content)?,
            (None, Some(text)) => parse_headers(text, base64_content)?,
            _ => return Err("`headers` and `headers_base64` exclude each other".to_owned()),
        },
    };
    let form = |text: Option<&str>| match text.is_some_and(|it| it.starts_with('"')) {
        true => TextForm::String,
        false => TextForm::Json,
    };
    Ok((record, [key, value].map(form)))
}

/// The texts of the values in a valid array, or of the names and values in a valid object.
///
/// serde_json's `raw_value` would do this too, but with that feature any JSON that the broker
/// parses, such as a stranger's token, can nest deeper than the parser's limit.
fn items(container: &str) -> impl Iterator<Item = &str> {
    let mut rest = &container[1..container.len() - 1];
    std::iter::from_fn(move || {
        let (item, tail) = rest.split_at(item_length(rest.as_bytes()));
        rest = tail.get(1..).unwrap_or_default();
        Some(item.trim_ascii()).filter(|item| !item.is_empty())
    })
}

/// How far it is in valid JSON to the first comma or colon outside all strings and brackets.
fn item_length(text: &[u8]) -> usize {
    let (mut position, mut depth) = (0, 0_usize);
    while let Some(byte) = text.get(position) {
        match byte {
            b',' | b':' if depth == 0 => break,
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            b'"' => loop {
                position += 1;
                match text[position] {
                    b'"' => break,
                    b'\\' => position += 1,
                    _ => {}
                }
            },
            _ => {}
        }
        position += 1;
    }
    position
}

fn string<'a>(field: &str, text: &'a str) -> Result<Cow<'a, str>, String> {
    match text.strip_prefix('"').and_then(|text| text.strip_suffix('"')) {
        Some(content) if !content.contains('\\') => Ok(content.into()),
        Some(_) => serde_json::from_str(text)
            .map(Cow::Owned)
            .map_err(|_| format!("{field} has half of a surrogate pair, which is no text")),
        None => Err(format!("{field} must be a string, not {}", truncate_chars(text, 40))),
    }
}

/// JavaScript has to write a 64-bit number as a string, and a data frame adds `.0` to it.
fn integer<T: FromStr>(field: &str, text: &str) -> Result<T, String> {
    let digits = text.trim_matches('"');
    let number = digits.strip_suffix(".0").unwrap_or(digits).parse();
    let bits = 8 * size_of::<T>();
    number.map_err(|_| {
        format!("{field} must be a whole number of {bits} bits, not {}", truncate_chars(text, 40))
    })
}

/// A string is stored as it is, and other JSON as its text.
fn content(field: &str, text: &str) -> Result<Option<Vec<u8>>, String> {
    Ok(match text {
        "null" => None,
        _ if text.starts_with('"') => Some(string(field, text)?.into_owned().into_bytes()),
        _ => Some(text.into()),
    })
}

fn payload(
    fields: [&str; 2],
    plain: Option<&str>,
    encoded: Option<&str>,
) -> Result<Option<Vec<u8>>, String> {
    let [plain_field, encoded_field] = fields;
    let Some(encoded) = encoded else { return content(plain_field, plain.unwrap_or("null")) };
    if plain.is_some() {
        return Err(format!("{plain_field} and {encoded_field} exclude each other"));
    }
    base64_content(encoded_field, encoded)
}

fn base64_content(field: &str, text: &str) -> Result<Option<Vec<u8>>, String> {
    if text == "null" {
        return Ok(None);
    }
    // The command `base64` breaks its output into lines.
    let encoded = string(field, text)?.replace(['\r', '\n'], "");
    let engine = if encoded.contains(['-', '_']) { &BASE64_URL } else { &BASE64 };
    engine.decode(encoded).map(Some).map_err(|error| format!("{field} is not base64: {error}"))
}

fn parse_headers(
    text: &str,
    read_value: impl Fn(&str, &str) -> Result<Option<Vec<u8>>, String>,
) -> Result<Vec<Header>, String> {
    let misshapen =
        || r#"`headers` must look like [["name","value"]] or {"name":"value"}"#.to_owned();
    let mut texts = Vec::new();
    match text.as_bytes()[0] {
        b'{' => texts.extend(items(text)),
        b'[' => {
            for pair in items(text) {
                let count = texts.len();
                texts.extend(pair.starts_with('[').then(|| items(pair)).into_iter().flatten());
                if texts.len() != count + 2 {
                    return Err(misshapen());
                }
            }
        }
        _ => return Err(misshapen()),
    }
    let header = |pair: &[&str]| {
        Ok((string("a header's name", pair[0])?.into_owned(), read_value("a header", pair[1])?))
    };
    texts.chunks(2).map(header).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: impl AsRef<str>) -> Result<Vec<Record>, String> {
        let lines = split_lines(text.as_ref()).filter_map(|line| parse_line(line).transpose());
        lines.map(|line| Ok(line?.0)).collect()
    }

    #[test]
    fn a_string_is_stored_as_it_is_and_other_json_as_its_text() {
        #[rustfmt::skip]
        let table: [(&str, Option<&[u8]>); 14] = [
            (r#""value":["\\","\"]:"] , "headers":[ ]"#,      Some(br#"["\\","\"]:"]"#)),
            (r#""value":"a\"\n\u00e9\ud83d\ude00""#,          Some("a\"\né😀".as_bytes())),
            (r#""value":"""#,                                 Some(b"")),
            (r#""value":"null""#,                             Some(b"null")),
            (r#""value":null"#,                               None),
            (r#""value":18446744073709551617"#,               Some(b"18446744073709551617")),
            (r#""value" : 1.10e+400 "#,                       Some(b"1.10e+400")),
            (r#""value":{"b":9007199254740993, "a":[1.0,"},"]}"#, Some(br#"{"b":9007199254740993, "a":[1.0,"},"]}"#)),
            (r#""value":false"#,                              Some(b"false")),
            (r#""v\u0061lue":[]"#,                            Some(b"[]")),
            (r#""value_base64":"AP8=","value":null"#,         Some(&[0, 255])),
            (r#""value_base64":"AP\n8""#,                     Some(&[0, 255])),
            (r#""value_base64":"-_8""#,                       Some(&[251, 255])),
            (r#""key":null"#,                                 None),
        ];
        for (field, value) in table {
            let record =
                Record { topic: "t".into(), value: value.map(Vec::from), ..Record::default() };
            assert_eq!(parse(format!(r#"{{"topic":"t",{field}}}"#)), Ok(vec![record]), "{field}");
        }
    }

    #[test]
    fn every_field_is_read_in_each_of_its_forms() {
        let mut record =
            Record::new("t", "v").key("7").partition(2).timestamp(9_007_199_254_740_993);
        record = record.header("a", "1").header("a", "x");
        record.headers.push(("b".to_owned(), None));
        for fields in [
            r#""key":7,"partition":2,"timestamp":9007199254740993,"headers":[["a",1], ["a","x"],["b",null]]"#,
            r#""key_base64":"Nw==","partition":2.0,"timestamp":"9007199254740993","headers":{"a":"1","a":"x","b":null}"#,
            r#""key":7,"partition":2,"timestamp":9007199254740993,"headers_base64":[["a","MQ=="],["a","eA"],["b",null]]"#,
        ] {
            let line = format!(r#"{{"value":"v",{fields},"topic":"t"}}"#);
            assert_eq!(parse(line), Ok(vec![record.clone()]), "{fields}");
        }
    }

    #[test]
    fn lines_are_read_as_people_save_them() {
        for layout in [
            "A\nB\n",
            "A\nB",
            "A\r\n\u{feff}B\r\n",
            "\n A\t\n\r\n \nB\n\n\x1a",
            "A\rB\r",
            "A\r\r\nB",
        ] {
            let text = layout.replace('A', r#"{"topic":"a","value":1}"#);
            let text = text.replace('B', r#"{"topic":"b","value":2}"#);
            assert_eq!(
                parse(text),
                Ok(vec![Record::new("a", "1"), Record::new("b", "2")]),
                "{layout:?}"
            );
        }
        assert_eq!(split_lines("a\r\n\r\n\nb\rc").count(), 5);
    }

    #[test]
    fn a_bad_line_is_refused_with_its_cause() {
        #[rustfmt::skip]
        let table: [(&str, &str); 16] = [
            (r#"{"topic":"t","vaule":1}"#,                  "unknown field \"vaule\"; there are topic, "),
            (r#"{"topic":"t","key":null,"key":"k"}"#,       "`key` is given twice"),
            ("{}",                                          "`topic` is missing"),
            (r#"{"topic":7}"#,                              "`topic` must be a string, not 7"),
            (r#"{"topic":"t","partition":2147483648}"#,     "`partition` must be a whole number of 32 bits"),
            (r#"{"topic":"t","timestamp":"2026-01-02"}"#,   "`timestamp`, in milliseconds since 1970, must be"),
            (r#"{"topic":"t","key":"a","key_base64":""}"#,  "`key` and `key_base64` exclude each other"),
            (r#"{"topic":"t","value_base64":"a b"}"#,       "`value_base64` is not base64"),
            (r#"{"topic":"t","value":"\ud83d"}"#,           "`value` has half of a surrogate pair"),
            (r#"{"topic":"t","headers":["a","b"]}"#,        "`headers` must look like"),
            (r#"{"topic":"t","headers":[["a"],["b"]]}"#,    "`headers` must look like"),
            (r#"{"topic":"t","headers":[[1,2]]}"#,          "a header's name must be a string"),
            (r#" {"topic":"é",}"#,                          "invalid JSON at column 15: "),
            (r#"{"topic":"t"}{"topic":"t"}"#,               "invalid JSON at column 14: trailing characters"),
            ("{\n  \"topic\": \"t\"\n}",                    "invalid JSON at column 1: EOF while parsing an object; each line"),
            (r#"[{"topic":"t"}]"#,                          r#""[{\"topic\":\"t\"}]" is no record; each line"#),
        ];
        for (text, cause) in table {
            let error = parse(text).expect_err(cause);
            assert!(error.starts_with(cause), "{error}");
        }
    }
}
