//! JSON as a row of tokens. No tree is built, so digits and repeated keys stay, and any depth is safe.

use std::borrow::Cow;

use serde::de::IgnoredAny;

/// Fields below this depth are not found.
const DEPTH_MAX: usize = 1000;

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

/// Writes `\u00e9` as `é`, because Python's producers escape every letter beyond ASCII.
pub fn with_letters(json: &str) -> Cow<'_, str> {
    if !json.contains("\\u") {
        return json.into();
    }
    let rewritten =
        |text: &str| serde_json::to_string(&serde_json::from_str::<String>(text).ok()?).ok();
    let pieces = tokens(json).map(|(_, text)| {
        Some(text)
            .filter(|it| it.contains('\\'))
            .and_then(rewritten)
            .map_or(Cow::Borrowed(text), Cow::Owned)
    });
    String::from_iter(pieces).into()
}

fn content(token: &str) -> Cow<'_, str> {
    if token.as_bytes().contains(&b'\\') {
        return serde_json::from_str::<String>(token).map_or(token.into(), Cow::Owned);
    }
    token.strip_prefix('"').and_then(|it| it.strip_suffix('"')).unwrap_or(token).into()
}

/// Whether two values differ at most in case.
pub fn is_alike(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|it| it.chars().flat_map(char::to_uppercase));
    one.eq(other)
}

/// Whether a field has this value. `path` has a dot before each name, and passes through arrays.
pub fn has_field(json: &str, path: &str, value: &str) -> bool {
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
                        b'{' | b'[' if outer.len() == DEPTH_MAX => return false,
                        b'{' | b'[' => outer.push(rest),
                        b'}' | b']' => rest = outer.pop().flatten(),
                        _ => {}
                    }
                }
            }
            _ if rest == Some("") && is_alike(&content(text), value) => return true,
            _ => {}
        }
    }
    false
}

/// A text in pieces with their CSS classes, which `templates/records/colored.html` shows.
pub fn colored(text: &str, is_json: bool) -> Vec<(&'static str, &str)> {
    if !is_json {
        return vec![("", text)];
    }
    tokens(text)
        .map(|(token, text)| (["json-key", "json-string", "json-word", ""][token as usize], text))
        .collect()
}
