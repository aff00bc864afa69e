//! The regular expressions of `pattern` and `patternProperties`, which Confluent gives to Java.

use std::collections::HashMap;
use std::fmt::Display;

use fancy_regex::{Error, Expr, ParseError, Regex, RegexBuilder, RuntimeError};

use crate::limits::{Budget, excerpt};
use crate::{Result, SchemaError};

/// What each piece of a pattern may compile to. The crate does not tell what it has used, so this
/// limit and the next are tried in turn, and paid in full.
const SIZE_LIMITS: [usize; 4] = [16 << 10, 128 << 10, 1 << 20, 8 << 20];
const BACKTRACK_LIMITS: [usize; 3] = [64, 4 << 10, 256 << 10];
/// A piece has an automaton for each direction, and a cache of states.
const SIZES_PER_PIECE: usize = 3;
const COMPILED_BYTES_PER_STEP: usize = 32;
const POSIX_CLASSES: &[&str] = &[
    "Alnum", "Alpha", "Blank", "Cntrl", "Digit", "Graph", "Lower", "Print", "Punct", "Space",
    "Upper", "XDigit",
];

/// Refuses an open group or class, and a glob. The dialects differ too much to refuse more.
pub fn check(pattern: &str, budget: &mut Budget) -> Result<()> {
    budget.spend(8 * pattern.len())?;
    match Expr::parse_tree(&translation(pattern, None)) {
        Err(
            error @ Error::ParseError(_, ParseError::UnclosedOpenParen | ParseError::InvalidClass),
        ) => Err(failure(pattern, &error)),
        Err(error) if pattern.starts_with(['*', '+', '?']) => Err(failure(pattern, &error)),
        _ => Ok(()),
    }
}

/// The patterns that have been compiled, by their translation and their limit on backtracks.
pub struct Patterns {
    compiled: HashMap<(String, usize), Regex>,
    size_bytes: usize,
    room_bytes: usize,
}

impl Default for Patterns {
    fn default() -> Self {
        Self::new(64 << 20)
    }
}

impl Patterns {
    pub fn new(room_bytes: usize) -> Self {
        Self { compiled: HashMap::new(), size_bytes: 0, room_bytes }
    }

    pub fn matches(&mut self, pattern: &str, text: &str, budget: &mut Budget) -> Result<bool> {
        budget.spend((4 + pattern.len()) * (16 + text.len()) / 64)?;
        let can_backtrack = piece_count(pattern) > 1;
        if can_backtrack && [")*", ")+", "){"].iter().any(|it| pattern.contains(it)) {
            // A look-ahead that is repeated may read the whole text from each place.
            budget.spend((text.len() / 16).pow(2))?;
        }
        for limit in BACKTRACK_LIMITS {
            if can_backtrack {
                budget.spend(limit * (1 + text.len() / 256))?;
            }
            let key = (translation(pattern, Some(text)), limit);
            if !self.compiled.contains_key(&key) {
                let regex = self.compile(
                    pattern,
                    RegexBuilder::new(&key.0).backtrack_limit(limit),
                    budget,
                )?;
                self.compiled.insert(key.clone(), regex);
            }
            match self.compiled[&key].is_match(text) {
                Err(Error::RuntimeError(RuntimeError::BacktrackLimitExceeded)) => {}
                verdict => return verdict.map_err(|error| failure(pattern, &error)),
            }
        }
        Err(failure(pattern, "it backtracks too much"))
    }

    /// Forgets the other patterns if this one needs their room.
    fn compile(
        &mut self,
        pattern: &str,
        builder: &mut RegexBuilder,
        budget: &mut Budget,
    ) -> Result<Regex> {
        let mut refusal = failure(pattern, "it is too large");
        for limit in SIZE_LIMITS {
            let size_bytes = SIZES_PER_PIECE * limit * piece_count(pattern) + 256 * pattern.len();
            if size_bytes > self.room_bytes {
                break;
            }
            budget.spend(size_bytes / COMPILED_BYTES_PER_STEP)?;
            if self.size_bytes + size_bytes > self.room_bytes {
                *self = Self::new(self.room_bytes);
            }
            match builder.delegate_size_limit(limit).delegate_dfa_size_limit(limit).build() {
                Ok(regex) => {
                    self.size_bytes += size_bytes;
                    return Ok(regex);
                }
                Err(error) => refusal = failure(pattern, &error),
            }
        }
        Err(refusal)
    }
}

/// Only a pattern with a special group, a back reference or a word's edge has several, and backtracks.
fn piece_count(pattern: &str) -> usize {
    let is_special = |escape: &&str| escape.starts_with(|it| matches!(it, '1'..='9' | 'b' | 'B'));
    let groups = pattern.split("(?").skip(1).filter(|group| !is_plain_group(group)).count();
    1 + groups + pattern.split('\\').skip(1).filter(is_special).count()
}

/// Whether what follows `(?` only sets flags or gives a name.
fn is_plain_group(group: &str) -> bool {
    let name = group.strip_prefix('<').or_else(|| group.strip_prefix("P<"));
    group.starts_with([':', 'i', 'm', 's', 'u'])
        || name.is_some_and(|it| !it.starts_with(['=', '!']))
}

/// Rewrites a pattern in Rust's dialect. With a `subject` it is right for that text only, and
/// smaller: Rust compiles a class once for each counted repetition.
fn translation(pattern: &str, subject: Option<&str>) -> String {
    let (mut out, mut rest) = (String::new(), pattern);
    let is_ascii = subject.is_some_and(str::is_ascii);
    let length = subject.map(|subject| subject.chars().count());
    let mut class_depth = 0_usize;
    while let Some(at) = rest.find(['\\', '{', '[', ']', '&', '-', '~']) {
        out.push_str(&rest[..at]);
        rest = &rest[at..];
        let rewritten = match rest.as_bytes() {
            [b'\\', b'b', ..] if class_depth > 0 => Some((r"\x08".to_owned(), &rest[2..])),
            [b'\\', ..] => escape(&rest[1..], is_ascii),
            [b'[', b'^', b']', b'*' | b'+' | b'?' | b'{', ..] => {
                Some(("(?s:.)".to_owned(), &rest[3..]))
            }
            // Java would open a class without an end here.
            [b'[', b'\\', b']', b']', ..] if out.ends_with("[^") => {
                Some((r"\[".to_owned(), &rest[1..]))
            }
            [b'[', ..] => {
                class_depth += 1;
                None
            }
            [b']', ..] => {
                class_depth = class_depth.saturating_sub(1);
                None
            }
            _ if class_depth > 0 => literal_pair(&out, rest),
            _ => length.and_then(|length| open_count(rest, length)),
        };
        let (piece, after) = rewritten.unwrap_or_else(|| (rest[..1].to_owned(), &rest[1..]));
        out.push_str(&piece);
        rest = after;
    }
    out + rest
}

/// Escapes what Rust would take for an operator on classes. Java's `&&` stays if it has both operands.
fn literal_pair<'a>(before: &str, text: &'a str) -> Option<(String, &'a str)> {
    let is_first = before.ends_with('[') || before.ends_with("[^");
    let (pair, rest) = text.split_at_checked(2)?;
    let literal = match pair {
        "&&" if is_first || rest.starts_with(']') => r"\&",
        "--" if is_first => r"\--",
        "--" => r"-\-",
        "~~" => r"\~\~",
        _ => return None,
    };
    Some((literal.to_owned(), rest))
}

/// Rewrites what follows `\u`, if that is a surrogate.
fn surrogate(text: &str) -> Option<(String, &str)> {
    let unit = |digits: &str| u16::from_str_radix(digits.get(..4)?, 16).ok();
    let first = unit(text).filter(|it| (0xD800..=0xDFFF).contains(it))?;
    let second = text[4..].strip_prefix(r"\u").and_then(unit);
    match char::decode_utf16([first].into_iter().chain(second)).next()? {
        Ok(character) => Some((character.to_string(), &text[10..])),
        // No text has half a pair. The unassigned character before them stands in.
        Err(_) => Some((r"\uD7FF".to_owned(), &text[4..])),
    }
}

/// Rewrites what follows a backslash, and returns the rest too.
fn escape(text: &str, is_ascii: bool) -> Option<(String, &str)> {
    let (letter, mut rest) = text.split_at_checked(1)?;
    let class = match letter {
        // Rust's classes take all of Unicode, and those of Java do not.
        "w" | "W" => "0-9A-Za-z_".to_owned(),
        "d" | "D" => "0-9".to_owned(),
        "s" | "S" if is_ascii => r"\t-\r\x20".to_owned(),
        // Here Java differs from ECMA 262, which JSON Schema prescribes.
        "s" | "S" => r"\t-\r\p{Z}\uFEFF".to_owned(),
        "p" | "P" => {
            let name;
            (name, rest) = braced(rest)?;
            match name {
                _ if POSIX_CLASSES.contains(&name) => format!("[:{}:]", name.to_lowercase()),
                _ if is_ascii => format!(r"\p{{{name}}}&&[:ascii:]"),
                _ => format!(r"\p{{{name}}}"),
            }
        }
        "Q" => {
            let (literal, rest) = rest.split_once(r"\E").unwrap_or((rest, ""));
            return Some((regex::escape(literal), rest));
        }
        "u" => return surrogate(rest),
        "b" | "B" if !is_ascii => {
            let edge =
                if letter == "b" { "(?<=W)(?!W)|(?<!W)(?=W)" } else { "(?<=W)(?=W)|(?<!W)(?!W)" };
            return Some((format!("(?:{})", edge.replace('W', "[0-9A-Za-z_]")), rest));
        }
        "c" => {
            let control = rest.bytes().next().filter(u8::is_ascii_alphabetic)? % 32;
            return Some((format!(r"\x{control:02X}"), &rest[1..]));
        }
        "0" if !rest.starts_with(|it: char| it.is_ascii_digit()) => {
            return Some((r"\x00".to_owned(), rest));
        }
        "<" | ">" => return Some((letter.to_owned(), rest)),
        _ => return Some((format!("\\{letter}"), rest)),
    };
    let negation = if letter.starts_with(char::is_uppercase) { "^" } else { "" };
    // A hyphen after a class begins no range.
    let (hyphen, rest) = rest.strip_prefix('-').map_or(("", rest), |rest| (r"\-", rest));
    Some((format!("[{negation}{class}]{hyphen}"), rest))
}

/// Drops the upper bound of `{MIN,MAX}` if a subject of `length` cannot exceed it.
fn open_count(text: &str, length: usize) -> Option<(String, &str)> {
    let (bounds, rest) = braced(text)?;
    let (min, max) = bounds.split_once(',')?;
    (max.parse::<usize>().ok()? >= length).then(|| (format!("{{{min},}}"), rest))
}

fn braced(text: &str) -> Option<(&str, &str)> {
    let text = text.strip_prefix('{')?;
    let (inside, rest) = text.split_at(text.find(['{', '}'])?);
    Some((inside, rest.strip_prefix('}')?))
}

fn failure(pattern: &str, error: impl Display) -> SchemaError {
    SchemaError::new(format!("the pattern {} fails: {error}", excerpt(pattern)))
}
