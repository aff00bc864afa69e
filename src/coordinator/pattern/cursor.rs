//! The part of an expression that is still to be read, and the ways to spell one character.

use super::PatternError;

/// A copy of it looks ahead.
#[derive(Clone, Copy)]
pub(super) struct PatternCursor<'a> {
    pub rest: &'a str,
    /// About how many code points the ranges and properties that were read stand for.
    pub fold_cost: u64,
}

impl<'a> PatternCursor<'a> {
    pub fn pop(&mut self) -> Option<char> {
        let mut characters = self.rest.chars();
        let first = characters.next();
        self.rest = characters.as_str();
        first
    }

    /// Steps over `prefix` if that is what follows.
    pub fn skip(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    /// The text before the next `end`, which is stepped over too. Without one nothing is read.
    pub fn take_until(&mut self, end: &str) -> Option<&'a str> {
        let (before, after) = self.rest.split_once(end)?;
        self.rest = after;
        Some(before)
    }

    /// The digits that follow, `count_max` at most.
    pub fn take_digits(&mut self, radix: u32, count_max: usize) -> &'a str {
        let count = self.rest.chars().take(count_max).take_while(|c| c.is_digit(radix)).count();
        let (digits, rest) = self.rest.split_at(count);
        self.rest = rest;
        digits
    }

    /// The code point that is spelled after a backslash. It may be a surrogate, hence no `char`.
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

    /// Exactly two digits, or any number of them in braces.
    fn parse_hex(&mut self) -> Option<u32> {
        let has_braces = self.skip("{");
        let digits = self.take_digits(16, if has_braces { usize::MAX } else { 2 });
        let is_whole = if has_braces { self.skip("}") } else { digits.len() == 2 };
        u32::from_str_radix(digits, 16).ok().filter(|code| is_whole && *code <= char::MAX.into())
    }
}
