//! The regular expressions of `pattern` and `patternProperties`, which Confluent gives to Java.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use fancy_regex::{Error, Expr, ParseError, Regex, RegexBuilder};

use crate::limits::{Budget, excerpt};
use crate::{Result, SchemaError};

const COMPILED_BYTES_MAX: usize = 1 << 20;
const COMPILATION_STEPS: usize = 50_000;
const BACKTRACKS_MAX: usize = 10_000;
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

/// The patterns that a comparison has needed so far.
#[derive(Default)]
pub struct Patterns(HashMap<String, Regex>);

impl Patterns {
    pub fn matches(&mut self, pattern: &str, name: &str, budget: &mut Budget) -> Result<bool> {
        // Only a pattern with such a group or a back reference is compiled in pieces and backtracks.
        let pieces = pattern.matches("(?").count() - pattern.matches("(?:").count()
            + pattern.split('\\').skip(1).filter(|it| it.starts_with(char::is_numeric)).count();
        budget.spend((1 + pattern.len()) * (1 + name.len()) + pieces.min(1) * BACKTRACKS_MAX)?;
        let regex = match self.0.entry(translation(pattern, Some(name))) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                budget.spend(COMPILATION_STEPS * (1 + pieces + pattern.len() / 100))?;
                let regex = RegexBuilder::new(entry.key())
                    .backtrack_limit(BACKTRACKS_MAX)
                    .delegate_size_limit(COMPILED_BYTES_MAX)
                    .build();
                entry.insert(regex.map_err(|error| failure(pattern, &error))?)
            }
        };
        regex.is_match(name).map_err(|error| failure(pattern, &error))
    }
}

/// Rewrites a pattern in Rust's dialect. With a `subject` it is right for that text only, and
/// smaller: Rust compiles a class once for each counted repetition.
pub fn translation(pattern: &str, subject: Option<&str>) -> String {
    let (mut out, mut rest) = (String::new(), pattern);
    while let Some(at) = rest.find(['\\', '{']) {
        out.push_str(&rest[..at]);
        rest = &rest[at..];
        let rewritten = match rest.strip_prefix('\\') {
            Some(escaped) => escape(escaped, subject.is_some_and(str::is_ascii)),
            None => subject.and_then(|subject| open_count(rest, subject.len())),
        };
        let (piece, after) = rewritten.unwrap_or_else(|| (rest[..1].to_owned(), &rest[1..]));
        out.push_str(&piece);
        rest = after;
    }
    out + rest
}

/// Rewrites what follows a backslash, and returns the rest too.
fn escape(text: &str, is_ascii: bool) -> Option<(String, &str)> {
    let (letter, mut rest) = text.split_at_checked(1)?;
    let class = match letter {
        // Rust's classes take all of Unicode, and those of Java do not.
        "w" | "W" => "0-9A-Za-z_".to_owned(),
        "d" | "D" => "0-9".to_owned(),
        "s" | "S" => r"\t-\r\x20".to_owned(),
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
        // No text has half a surrogate pair. The unassigned character before them stands in.
        "u" if matches!(u16::from_str_radix(rest.get(..4)?, 16), Ok(0xD800..=0xDFFF)) => {
            return Some((r"\uD7FF".to_owned(), &rest[4..]));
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

fn failure(pattern: &str, error: &Error) -> SchemaError {
    SchemaError::new(format!("the pattern {} fails: {error}", excerpt(pattern)))
}
