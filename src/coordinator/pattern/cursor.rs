//! The part of an expression that is still to be read, and the ways to spell one character.

use super::PatternFault;

/// A copy of it looks ahead.
#[derive(Clone, Copy)]
pub(super) struct Cursor<'a> {
    pub rest: &'a str,
    /// About how many code points the ranges and properties that were read stand for.
    pub breadth: u64,
}

impl<'a> Cursor<'a> {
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
    pub fn until(&mut self, end: &str) -> Option<&'a str> {
        let (before, after) = self.rest.split_once(end)?;
        self.rest = after;
        Some(before)
    }

    /// The digits that follow, `count_max` at most.
    pub fn digits(&mut self, radix: u32, count_max: usize) -> &'a str {
        let count = self.rest.chars().take(count_max).take_while(|c| c.is_digit(radix)).count();
        let (digits, rest) = self.rest.split_at(count);
        self.rest = rest;
        digits
    }

    /// The code point that is spelled after a backslash. It may be a surrogate, hence no `char`.
    pub fn escaped(&mut self) -> Result<u32, PatternFault> {
        let octal = self.digits(8, 3);
        if !octal.is_empty() {
            let is_backreference = octal.len() == 1 && octal != "0";
            let code = u32::from_str_radix(octal, 8).ok().filter(|_| !is_backreference);
            return code.ok_or(PatternFault::Escape);
        }
        let character = match self.pop().ok_or(PatternFault::TrailingBackslash)? {
            'x' => return self.hexadecimal().ok_or(PatternFault::Escape),
            'a' => '\x07',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\x0b',
            other if other.is_ascii_alphanumeric() => return Err(PatternFault::Escape),
            other => other,
        };
        Ok(character.into())
    }

    /// Exactly two digits, or any number of them in braces.
    fn hexadecimal(&mut self) -> Option<u32> {
        let has_braces = self.skip("{");
        let digits = self.digits(16, if has_braces { usize::MAX } else { 2 });
        let is_whole = if has_braces { self.skip("}") } else { digits.len() == 2 };
        u32::from_str_radix(digits, 16).ok().filter(|code| is_whole && *code <= char::MAX.into())
    }
}
