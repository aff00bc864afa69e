//! The words, strings and signs of a text.

use super::{Result, invalid};
use crate::SchemaError;

/// Each letter behind a backslash, with the character that it means.
pub const ESCAPES: [(char, char); 7] = [
    ('a', '\x07'),
    ('b', '\x08'),
    ('f', '\x0c'),
    ('n', '\n'),
    ('r', '\r'),
    ('t', '\t'),
    ('v', '\x0b'),
];

pub fn is_word(text: &str) -> bool {
    !text.is_empty() && word_length(text, true) == text.len()
}

fn word_length(text: &str, with_dots: bool) -> usize {
    let is_number = text.starts_with(|first| matches!(first, '0'..='9' | '-' | '.'));
    let belongs = |byte: &u8| match byte {
        b'.' => with_dots,
        b'+' => is_number,
        _ => matches!(byte, b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' | b'-'),
    };
    text.bytes().take_while(belongs).count()
}

/// Reads a decimal, hexadecimal or octal literal.
pub fn integer(word: &str) -> Option<i128> {
    let (sign, digits) = word.strip_prefix('-').map_or((1, word), |digits| (-1, digits));
    let size = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => u64::from_str_radix(&digits[2..], 16),
        [b'0', ..] => u64::from_str_radix(digits, 8),
        _ => digits.parse(),
    };
    Some(sign * i128::from(size.ok()?))
}

/// As in Confluent's registry, `\xe4` is a character and not a byte, and `\u` is just a `u`.
pub fn unescaped(mut rest: &str) -> String {
    let mut text = String::new();
    while let Some((plain, escape)) = rest.split_once('\\') {
        text.push_str(plain);
        let (digits, radix, most) =
            escape.strip_prefix(['x', 'X']).map_or((escape, 8, 3), |digits| (digits, 16, 2));
        let count = digits.chars().take(most).take_while(|digit| digit.is_digit(radix)).count();
        if let Ok(code) = u32::from_str_radix(&digits[..count], radix) {
            text.extend(char::from_u32(code));
            rest = &digits[count..];
        } else {
            let mut letters = escape.chars();
            let meaning =
                |letter| ESCAPES.iter().find(|row| row.0 == letter).map_or(letter, |row| row.1);
            text.extend(letters.next().map(meaning));
            rest = letters.as_str();
        }
    }
    text + rest
}

/// The bytes that a string means, in which [`unescaped`] has made a character of each escaped byte.
pub fn bytes(text: &str) -> Vec<u8> {
    let bytes: Result<Vec<_>, _> = text.chars().map(u8::try_from).collect();
    bytes.unwrap_or_else(|_| text.into())
}

/// Always stands at a token or at the end, never at a blank or a whole comment.
#[derive(Clone)]
pub struct Scanner<'a> {
    text: &'a str,
    rest: &'a str,
}

impl<'a> Scanner<'a> {
    pub fn new(text: &'a str) -> Self {
        let mut scanner = Self { text, rest: text };
        scanner.advance(0);
        scanner
    }

    fn advance(&mut self, bytes: usize) -> &'a str {
        let (token, mut rest) = self.rest.split_at(bytes);
        loop {
            rest = rest.trim_ascii_start();
            if rest.starts_with("//") {
                rest = rest.split_once('\n').map_or("", |parts| parts.1);
            } else if let Some(parts) = rest.strip_prefix("/*").and_then(|it| it.split_once("*/")) {
                rest = parts.1;
            } else {
                self.rest = rest;
                return token;
            }
        }
    }

    /// Adds the current place to an error.
    pub fn located(&self, error: &SchemaError) -> SchemaError {
        let before = &self.text[..self.text.len() - self.rest.len()];
        let line = before.matches('\n').count() + 1;
        let column = before.chars().rev().take_while(|it| *it != '\n').count() + 1;
        invalid(format!("line {line}, column {column}: {error}"))
    }

    pub fn unexpected(&self, expected: &str) -> SchemaError {
        invalid(match self.rest.split_ascii_whitespace().next() {
            Some(found) => format!("expected {expected}, but found '{found:.20}'"),
            None => format!("expected {expected}, but the text ends"),
        })
    }

    pub fn peek(&self) -> Option<char> {
        self.rest.chars().next()
    }

    pub fn take(&mut self, sign: char) -> bool {
        let is_next = self.peek() == Some(sign);
        if is_next {
            self.advance(1);
        }
        is_next
    }

    pub fn require(&mut self, sign: char) -> Result<()> {
        if self.take(sign) { Ok(()) } else { Err(self.unexpected(&format!("'{sign}'"))) }
    }

    pub fn keyword(&mut self, keyword: &str) -> bool {
        let is_next =
            self.rest.starts_with(keyword) && word_length(self.rest, true) == keyword.len();
        if is_next {
            self.advance(keyword.len());
        }
        is_next
    }

    /// A name with its dots, or a number.
    pub fn word(&mut self) -> Result<String> {
        self.token(word_length(self.rest, true))
    }

    /// Of `features.(pb.cpp)`, it leaves the dot to the path.
    pub fn option_name(&mut self) -> Result<String> {
        let (word, rest) = self.rest.split_at(word_length(self.rest, true));
        self.token(word.strip_suffix('.').filter(|_| rest.starts_with('(')).unwrap_or(word).len())
    }

    /// A name up to its next dot.
    pub fn segment(&mut self) -> Result<String> {
        self.token(word_length(self.rest, false))
    }

    fn token(&mut self, length: usize) -> Result<String> {
        if length == 0 {
            return Err(self.unexpected("a name or a number"));
        }
        Ok(self.advance(length).to_owned())
    }

    /// The name that a declaration gives.
    pub fn name(&mut self) -> Result<String> {
        match self.peek() {
            Some('a'..='z' | 'A'..='Z' | '0'..='9' | '_' | '-') => self.word(),
            _ => Err(self.unexpected("a name")),
        }
    }

    /// A field's or a constant's number. Confluent's registry reads `010` as ten here.
    pub fn number(&mut self) -> Result<i32> {
        let word = &self.rest[..word_length(self.rest, true)];
        let number = word.parse().ok().or_else(|| integer(word)?.try_into().ok());
        let number = number.ok_or_else(|| self.unexpected("an integer of 32 bits"))?;
        self.advance(word.len());
        Ok(number)
    }

    pub fn is_at_string(&self) -> bool {
        matches!(self.peek(), Some('"' | '\''))
    }

    /// Adjacent strings are one.
    pub fn string(&mut self) -> Result<String> {
        if !self.is_at_string() {
            return Err(self.unexpected("a string"));
        }
        let mut text = String::new();
        while self.is_at_string() {
            let bytes = self.rest.as_bytes();
            let mut end = 1;
            while *bytes.get(end).ok_or_else(|| invalid("the string does not end"))? != bytes[0] {
                end += if bytes[end] == b'\\' { 2 } else { 1 };
            }
            text += &unescaped(&self.advance(end + 1)[1..end]);
        }
        Ok(text)
    }
}
