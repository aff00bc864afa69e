//! A cursor over a pattern, and the parsing of single-character escapes.

use super::PatternError;

/// The unread part of a pattern. Copy the cursor to look ahead.
#[derive(Clone, Copy)]
pub(super) struct PatternCursor<'a> {
    pub rest: &'a str,
    /// The approximate number of code points in the ranges and properties read so far.
    pub fold_cost: u64,
}

impl<'a> PatternCursor<'a> {
    pub fn pop(&mut self) -> Option<char> {
        let mut characters = self.rest.chars();
        let first = characters.next();
        self.rest = characters.as_str();
        first
    }

    /// Consumes `prefix` if it comes next, and returns whether it did.
    pub fn skip(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    /// Consumes through the next `end` and returns the text before it. Consumes nothing if there is
    /// no `end`.
    pub fn take_until(&mut self, end: &str) -> Option<&'a str> {
        let (before, after) = self.rest.split_once(end)?;
        self.rest = after;
        Some(before)
    }

    /// Consumes up to `count_max` digits.
    pub fn take_digits(&mut self, radix: u32, count_max: usize) -> &'a str {
        let count = self.rest.chars().take(count_max).take_while(|c| c.is_digit(radix)).count();
        let (digits, rest) = self.rest.split_at(count);
        self.rest = rest;
        digits
    }

    /// Parses the escape after a backslash. The code point may be a surrogate, so it is not a
    /// `char`.
    pub fn parse_escape(&mut self) -> Result<u32, PatternError> {
        let octal = self.take_digits(8, 3);
        if !octal.is_empty() {
            let is_backreference = octal.len() == 1 && octal != "0";
            let code = u32::from_str_radix(octal, 8).ok().filter(|_| !is_backreference);
            return code.ok_or(PatternError::Escape);
        }
        let character = match self.pop().ok_or(PatternError::TrailingBackslash)? {
            'x' => return self.parse_hex().ok_or(PatternError::Escape),
            'a' => '\x07',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\x0b',
            other if other.is_ascii_alphanumeric() => return Err(PatternError::Escape),
            other => other,
        };
        Ok(character.into())
    }

    /// Parses exactly two hex digits, or any number of them in braces.
    fn parse_hex(&mut self) -> Option<u32> {
        let has_braces = self.skip("{");
        let digits = self.take_digits(16, if has_braces { usize::MAX } else { 2 });
        let is_complete = if has_braces { self.skip("}") } else { digits.len() == 2 };
        u32::from_str_radix(digits, 16).ok().filter(|code| is_complete && *code <= char::MAX.into())
    }
}
