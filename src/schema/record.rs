//! What the records of all formats share: their notations in JSON, and the memory that they take.

use std::fmt::{self, Display, Write};

use crate::document::Json;
use crate::{Result, SchemaError, TEXT_BYTES_MAX, java};

/// A third of the room is for the text, one for its copy while it grows, and one for an index.
const ROOM_SHARES: usize = 3;
/// What any conversion may take, for example for the text of an error.
const BASE_BYTES: usize = 64 << 10;
/// The room for the longest text. More never helps.
pub const DECODING_BYTES_MAX: usize = ROOM_SHARES * TEXT_BYTES_MAX;

/// The most that the tree of a text and its payload take, with the copies of lists that grow.
pub fn encoding_bytes(json: &str) -> usize {
    let prices = json.bytes().map(|byte| match byte {
        b'[' | b'{' => 512,
        b',' | b':' => 256,
        _ => 8,
    });
    BASE_BYTES + prices.sum::<usize>()
}

#[derive(Clone, Copy, PartialEq)]
pub enum Notation {
    /// As Confluent's console tools have it.
    Java,
    /// For people.
    Plain,
    /// As `Plain`, but a record is refused if encoding its JSON would change a value.
    Exact,
}

impl Notation {
    /// A decoder calls this where its JSON cannot hold `what`.
    pub fn allow_loss(self, what: &str) -> Result<()> {
        if self != Self::Exact {
            return Ok(());
        }
        Err(SchemaError::new(format!("it cannot be edited as JSON, which would change {what}")))
    }
}

/// A line of JSON that stops growing at its share of the room. [`Self::check`] then fails.
pub struct Line {
    text: String,
    bytes_max: usize,
    is_full: bool,
}

impl Line {
    pub fn new(room_bytes: usize) -> Self {
        let bytes_max = room_bytes.min(DECODING_BYTES_MAX) / ROOM_SHARES;
        Self { text: String::with_capacity(bytes_max.min(256)), bytes_max, is_full: false }
    }

    pub fn put(&mut self, piece: &str) {
        let length = self.text.len() + piece.len();
        if length > self.bytes_max {
            self.is_full = true;
            return;
        }
        if length > self.text.capacity() {
            self.text.reserve_exact(self.bytes_max.min(2 * length) - self.text.len());
        }
        self.text.push_str(piece);
    }

    pub fn print(&mut self, value: impl Display) {
        _ = write!(self, "{value}");
    }

    /// Comes before each entry of an array or an object.
    pub fn separate(&mut self) {
        if !matches!(self.text.as_bytes().last(), Some(b'{' | b'[')) {
            self.put(",");
        }
    }

    /// Writes `digits`, unless the notation must keep the bits of an unusual NaN, such as Go's.
    pub fn float(&mut self, digits: &str, bits: u64, notation: Notation) {
        let is_usual = bits == DOUBLE_NAN || bits == u64::from(FLOAT_NAN);
        if notation == Notation::Exact && digits == "NaN" && !is_usual {
            self.print(format_args!("\"NaN({bits:#x})\""));
        } else {
            java::write_number(self, digits);
        }
    }

    pub fn check(&self) -> Result<()> {
        if self.is_full { Err(self.lack_of_room()) } else { Ok(()) }
    }

    /// Fails if `bytes` exceed a share of the room.
    pub fn check_share(&self, bytes: usize) -> Result<()> {
        if bytes > self.bytes_max { Err(self.lack_of_room()) } else { Ok(()) }
    }

    fn lack_of_room(&self) -> SchemaError {
        let reason = format!("too long to print: the limit is {} bytes", self.bytes_max);
        SchemaError { reason, is_lack_of_room: true }
    }

    pub fn finish(self) -> Result<String> {
        self.check()?;
        Ok(self.text)
    }
}

impl Write for Line {
    fn write_str(&mut self, piece: &str) -> fmt::Result {
        self.put(piece);
        Ok(())
    }
}

/// The bits that Java gives NaN.
const DOUBLE_NAN: u64 = 0x7ff8 << 48;
const FLOAT_NAN: u32 = 0x7fc0 << 16;

/// The nearest double to a number in its range, or what a string of [`Line::float`] means.
pub fn double(value: &Json) -> Option<f64> {
    match value.string() {
        Some("NaN") => Some(f64::from_bits(DOUBLE_NAN)),
        Some(word @ ("Infinity" | "-Infinity" | "inf" | "-inf")) => word.parse().ok(),
        Some(word) => Some(f64::from_bits(nan_bits(word)?)).filter(|it| it.is_nan()),
        None => value.number().filter(|it: &f64| it.is_finite()),
    }
}

/// Like [`double`]. Going through a double would round twice.
pub fn float(value: &Json) -> Option<f32> {
    match value.string() {
        Some("NaN") => Some(f32::from_bits(FLOAT_NAN)),
        Some(word @ ("Infinity" | "-Infinity" | "inf" | "-inf")) => word.parse().ok(),
        Some(word) => {
            Some(f32::from_bits(nan_bits(word)?.try_into().ok()?)).filter(|it| it.is_nan())
        }
        None => value.number().filter(|it: &f32| it.is_finite()),
    }
}

fn nan_bits(word: &str) -> Option<u64> {
    u64::from_str_radix(word.strip_prefix("NaN(0x")?.strip_suffix(')')?, 16).ok()
}
