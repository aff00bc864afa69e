//! The part of a key, a value or a header that a page shows.

use serde::{Deserialize, Serialize};

use super::decoder::{Decoded, Encoding};
use super::json;
use ottla_base::common::truncate_chars;

/// What a row shows.
pub const ROW_CHARS_MAX: usize = 200;
/// What an opened record shows.
pub const SHOWN_CHARS_MAX: usize = 64 << 10;

/// Enough bytes to yield more than `chars` characters, even if each is two escapes of JSON.
pub fn source_bytes(chars: usize) -> usize {
    (chars + 1) * r"\ud83d\ude00".len()
}

#[derive(Default, Serialize, Deserialize)]
pub struct Preview {
    /// `None` for null.
    pub text: Option<String>,
    pub encoding: String,
    is_json: bool,
}

impl Preview {
    pub fn new(decoded: &Decoded<'_>, chars_max: usize) -> Self {
        let Decoded { encoding, text, .. } = decoded;
        let start = truncate_chars(text, chars_max);
        let text = [start, if start.len() < text.len() { "…" } else { "" }].concat();
        Self {
            text: (!matches!(encoding, Encoding::Null)).then_some(text),
            encoding: encoding.name().to_owned(),
            is_json: encoding.is_json(),
        }
    }

    pub fn remark(text: String) -> Self {
        Self { text: Some(text), ..Self::default() }
    }

    pub fn pieces(&self) -> Box<dyn Iterator<Item = (&'static str, &str)> + '_> {
        let piece = match self.text.as_deref() {
            None => ("absent", "null"),
            Some("") => ("absent", "empty"),
            Some(text) if self.is_json => return Box::new(json::colored(text)),
            Some(text) => ("", text),
        };
        Box::new(std::iter::once(piece))
    }
}
