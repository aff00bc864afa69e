//! JSON as a row of tokens. No tree is built, so digits and repeated keys stay, and any depth is safe.

use std::borrow::Cow;

use serde::de::IgnoredAny;

use super::comparison::Comparison;

/// Fields below this depth are not found.
const DEPTH_MAX: usize = 1000;
/// A longer string is compared with its escapes. It is longer than any search in either form.
const UNESCAPED_BYTES_MAX: usize = 16 << 10;
/// How many times as long a text gets at most by being laid out on lines.
pub const LAYOUT_FACTOR: usize = 32;

#[derive(Clone, Copy, PartialEq)]
pub enum Token {
    Key,
    String,
    /// A number, a boolean or null.
    Word,
    /// Brackets, commas, colons and spaces.
    Punctuation,
}

/// Splits any text, also one that was cut. The pieces add up to it.
pub fn tokens(mut rest: &str) -> impl Iterator<Item = (Token, &str)> {
    let is_punctuation =
        |byte: &u8| matches!(byte, b'{' | b'}' | b'[' | b']' | b',' | b':' | ..=b' ');
    std::iter::from_fn(move || {
        let bytes = rest.as_bytes();
        let (token, end) = match bytes.first()? {
            b'"' => {
                let mut at = 1;
                while at < bytes.len() && bytes[at] != b'"' {
                    at += 1 + usize::from(bytes[at] == b'\\');
                }
                let end = bytes.len().min(at + 1);
                let is_key = bytes[end..].trim_ascii_start().first() == Some(&b':');
                (if is_key { Token::Key } else { Token::String }, Some(end))
            }
            byte if is_punctuation(byte) => {
                (Token::Punctuation, bytes.iter().position(|it| !is_punctuation(it)))
            }
            _ => (Token::Word, bytes.iter().position(is_punctuation)),
        };
        let (text, after) = rest.split_at(end.unwrap_or(rest.len()));
        rest = after;
        Some((token, text))
    })
}

pub fn check(text: &str) -> serde_json::Result<()> {
    serde_json::from_str::<IgnoredAny>(text).map(|_| ())
}

pub fn is_container(text: &str) -> bool {
    text.trim_ascii_start().starts_with(['{', '['])
}

/// Writes `\u00e9` as `é`, because Python's producers escape every letter beyond ASCII. The result
/// is the same JSON, and no longer.
pub fn with_letters(json: &str) -> Cow<'_, str> {
    if !json.contains("\\u") {
        return json.into();
    }
    unescape(json, |it| it >= ' ' && !matches!(it, '"' | '\\')).into()
}

/// The text that the strings hold, with its quotes and backslashes. The result is not JSON.
pub fn without_escapes(json: &str) -> String {
    unescape(json, |it| it >= ' ')
}

fn unescape(mut rest: &str, is_wanted: fn(char) -> bool) -> String {
    let mut text = String::with_capacity(rest.len());
    while let Some(at) = rest.find('\\') {
        text.push_str(&rest[..at]);
        rest = &rest[at..];
        let escape = first_escape(rest);
        let length = escape.map_or(1, |it| it.1);
        match escape {
            Some((character, _)) if is_wanted(character) => text.push(character),
            _ => text.push_str(&rest[..length]),
        }
        rest = &rest[length..];
    }
    text + rest
}

/// The character and the length of the escape with which `text` begins, except for those like `\n`.
fn first_escape(text: &str) -> Option<(char, usize)> {
    if let Some(mark @ (b'"' | b'\\' | b'/')) = text.as_bytes().get(1) {
        return Some((char::from(*mark), 2));
    }
    let unit = |at: usize| u16::from_str_radix(text.get(at..at + 6)?.strip_prefix("\\u")?, 16).ok();
    let character = char::decode_utf16([0, 6].into_iter().map_while(unit)).next()?.ok()?;
    Some((character, 6 * character.len_utf16()))
}

/// What a string holds. Any other token is its own content.
pub fn content(token: &str) -> Cow<'_, str> {
    if token.len() <= UNESCAPED_BYTES_MAX && token.as_bytes().contains(&b'\\') {
        return serde_json::from_str::<String>(token).map_or(token.into(), Cow::Owned);
    }
    token.strip_prefix('"').and_then(|it| it.strip_suffix('"')).unwrap_or(token).into()
}

/// Whether a field passes the comparison. `path` has a dot before each name, and passes through arrays.
pub fn has_field(json: &str, path: &str, comparison: &Comparison) -> bool {
    // These are the parts of the path that remain at each open bracket, and at the current value.
    let (mut outer, mut rest) = (Vec::<Option<&str>>::new(), Some(path));
    for (token, text) in tokens(json) {
        match token {
            Token::Key => {
                rest = outer
                    .last()
                    .and_then(|it| (*it)?.strip_prefix('.')?.strip_prefix(&*content(text)))
            }
            Token::Punctuation => {
                for byte in text.bytes() {
                    match byte {
                        b'{' | b'[' if rest == Some("") && comparison.accepts_container() => {
                            return true;
                        }
                        b'{' | b'[' if outer.len() == DEPTH_MAX => return false,
                        b'{' | b'[' => outer.push(rest),
                        b'}' | b']' => rest = outer.pop().flatten(),
                        _ => {}
                    }
                }
            }
            _ if rest != Some("") => {}
            _ if text == "null" && comparison.accepts_null() => return true,
            _ if text != "null" && comparison.accepts(&content(text)) => return true,
            _ => {}
        }
    }
    false
}

/// A text in pieces with their CSS classes, which `templates/records/colored.html` shows.
pub fn colored(json: &str) -> impl Iterator<Item = (&'static str, &str)> {
    tokens(json)
        .map(|(token, text)| (["json-key", "json-string", "json-word", ""][token as usize], text))
}
