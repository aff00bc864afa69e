//! Java's properties syntax: comments, separators, continued lines, escapes.
//! Source: `java.util.Properties.load`.

use crate::error::ConfigError;
use ottla_base::common::decode_properties;

/// A setting's first line number (1-based), key and value.
pub type PropertyLine = (usize, String, String);

/// Decodes and parses the properties file at `path`.
///
/// # Errors
/// The file is no text, or a key is not printable ASCII. Any text parses as properties, so a word
/// processor's file or one in two encodings would otherwise have only unknown keys, and defaults
/// would replace its settings.
pub fn read(path: &str, bytes: &[u8]) -> Result<Vec<PropertyLine>, ConfigError> {
    let text = decode_properties(bytes).map_err(|error| ConfigError::encoding(path, error))?;
    let mut settings = parse(&text);
    for (line, key, _) in &mut settings {
        // Text copied from a web page can have no-break spaces around its keys.
        *key = key.trim().to_owned();
        if !key.chars().all(|it| matches!(it, ' '..='~')) {
            return Err(ConfigError::rule(format!(
                "{path}: the key in line {line} is not printable ASCII; the encoding may be the \
                 cause, so save the file as plain text in UTF-8"
            )));
        }
    }
    Ok(settings)
}

/// Parses the text of a properties file. This never fails: a line without a separator is a key with
/// an empty value, as in Java, and an incomplete `\u` escape is taken literally.
pub fn parse(text: &str) -> Vec<PropertyLine> {
    let mut settings = Vec::new();
    let mut lines = text.lines().enumerate();
    while let Some((index, line)) = lines.next() {
        let mut logical = line.trim_start_matches(is_blank).to_owned();
        if logical.is_empty() || logical.starts_with(['#', '!']) {
            continue;
        }
        let mut last = line;
        while ends_in_continuation(last) {
            logical.pop();
            last = lines.next().map_or("", |(_, next)| next.trim_start_matches(is_blank));
            logical.push_str(last);
        }
        let (key, value) = split_key_value(&logical);
        settings.push((index + 1, unescape(key), unescape(value)));
    }
    settings
}

/// Reads a value as if it stood in a file: with escapes and continued lines. A line end without a
/// continuation mark stays a part of it.
pub fn parse_value(text: &str) -> String {
    let mut joined = String::with_capacity(text.len());
    let mut is_continued = false;
    for line in text.split_inclusive('\n') {
        let line = if is_continued { line.trim_start_matches(is_blank) } else { line };
        let content = line.trim_end_matches(['\r', '\n']);
        is_continued = ends_in_continuation(content);
        joined.push_str(if is_continued { &content[..content.len() - 1] } else { line });
    }
    unescape(&joined)
}

/// Formats a setting as a line that both [`parse`] and Java read back unchanged.
pub fn format_line(key: &str, value: &str) -> String {
    let escape = |text: &str, special: &[u8]| -> String {
        let unit = |(index, unit): (usize, u16)| match u8::try_from(unit) {
            Ok(byte) if special.contains(&byte) || (index, byte) == (0, b' ') => {
                format!("\\{}", char::from(byte))
            }
            Ok(byte @ b' '..=b'~') => char::from(byte).to_string(),
            _ => format!("\\u{unit:04x}"),
        };
        text.encode_utf16().enumerate().map(unit).collect()
    };
    format!("{}={}\n", escape(key, b"\\ =:#!"), escape(value, b"\\"))
}

fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\u{c}')
}

fn ends_in_continuation(line: &str) -> bool {
    line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
}

/// The key ends at the first unescaped `=`, `:` or whitespace.
fn split_key_value(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let mut end = line.len();
    for (index, c) in line.char_indices() {
        if !escaped && (matches!(c, '=' | ':') || is_blank(c)) {
            end = index;
            break;
        }
        escaped = c == '\\' && !escaped;
    }
    let rest = line[end..].trim_start_matches(is_blank);
    let rest = rest.strip_prefix(['=', ':']).unwrap_or(rest);
    (&line[..end], rest.trim_start_matches(is_blank))
}

fn unescape(text: &str) -> String {
    let mut unescaped = String::with_capacity(text.len());
    let mut rest = text.chars();
    while let Some(c) = rest.next() {
        if c != '\\' {
            unescaped.push(c);
            continue;
        }
        match rest.next() {
            Some('t') => unescaped.push('\t'),
            Some('n') => unescaped.push('\n'),
            Some('r') => unescaped.push('\r'),
            Some('f') => unescaped.push('\u{c}'),
            Some('u') => match parse_unicode_escape(rest.as_str()) {
                Some((c, after)) => {
                    unescaped.push(c);
                    rest = after.chars();
                }
                None => unescaped.push('u'),
            },
            Some(other) => unescaped.push(other),
            None => {}
        }
    }
    unescaped
}

/// Decodes the hex digits after `\u`, and returns the character and the remaining text. Java writes
/// characters above U+FFFF as a surrogate pair of two escapes.
fn parse_unicode_escape(text: &str) -> Option<(char, &str)> {
    fn parse_code_unit(text: &str) -> Option<(u16, &str)> {
        let (digits, rest) = text.split_at_checked(4)?;
        Some((u16::from_str_radix(digits, 16).ok()?, rest))
    }
    let (first, rest) = parse_code_unit(text)?;
    if let Some(c) = char::from_u32(first.into()) {
        return Some((c, rest));
    }
    let (second, rest) = parse_code_unit(rest.strip_prefix("\\u")?)?;
    Some((char::decode_utf16([first, second]).next()?.ok()?, rest))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn lines_are_read_as_java_reads_them() {
        type ExpectedLines = [(usize, &'static str, &'static str)];
        #[rustfmt::skip]
        let table: [(&str, &ExpectedLines); 13] = [
            ("a=\\uD83D\\ude00!",      &[(1, "a", "\u{1f600}!")]),
            ("a=b",                    &[(1, "a", "b")]),
            ("  a = b  ",              &[(1, "a", "b  ")]),
            ("a:b",                    &[(1, "a", "b")]),
            ("a b",                    &[(1, "a", "b")]),
            ("a = =b",                 &[(1, "a", "=b")]),
            ("a",                      &[(1, "a", "")]),
            ("# x=1\n! y=2\n\n z=3",   &[(4, "z", "3")]),
            ("a=1,\\\n   2\nb=3",      &[(1, "a", "1,2"), (3, "b", "3")]),
            ("a=1\\\\\nb=2",           &[(1, "a", "1\\"), (2, "b", "2")]),
            ("a\\=b=c\\td\\u0041",     &[(1, "a=b", "c\tdA")]),
            ("a=C:\\\\kafka\\q",       &[(1, "a", "C:\\kafkaq")]),
            ("a=1\r\nb=2\r\n",         &[(1, "a", "1"), (2, "b", "2")]),
        ];
        for (text, settings) in table {
            let actual = parse(text);
            let actual: Vec<_> =
                actual.iter().map(|(line, k, v)| (*line, k.as_str(), v.as_str())).collect();
            assert_eq!(actual, settings, "{text:?}");
        }
    }

    /// Escapes every character with a backslash, using `\n` and `\r` as `Properties.store` does.
    fn escape_all(text: &str) -> String {
        text.chars()
            .map(|c| match c {
                '\n' => "\\n".to_owned(),
                '\r' => "\\r".to_owned(),
                c => format!("\\{c}"),
            })
            .collect()
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: RngSeed::Fixed(1),
            ..ProptestConfig::with_cases(256)
        })]

        /// Also checks that arbitrary input does not make the parser panic.
        #[test]
        fn escaped_keys_and_values_round_trip(
            key in "[a-e=: #!.\\\\]{1,9}",
            value in "[a-e=: #!\\\\\n\r]{0,9}",
            junk: String,
        ) {
            let text = format!("{}={}", escape_all(&key), escape_all(&value));
            prop_assert_eq!(parse(&text), [(1, key, value)]);
            parse(&junk);
        }
    }
}
