//! The regular expressions of `pattern` and `patternProperties`, which Confluent gives to Java.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use fancy_regex::{Error, Expr, ParseError, Regex, RegexBuilder};

use crate::limits::{Budget, excerpt};
use crate::{Result, SchemaError};

const COMPILED_BYTES_MAX: usize = 1 << 20;
const COMPILATION_STEPS: usize = 50_000;
const BACKTRACKS_MAX: usize = 10_000;

/// Refuses an open group or class. The dialects differ too much to refuse more.
pub fn check(pattern: &str, budget: &mut Budget) -> Result<()> {
    budget.spend(8 * pattern.len())?;
    match Expr::parse_tree(pattern) {
        Err(
            error @ Error::ParseError(_, ParseError::UnclosedOpenParen | ParseError::InvalidClass),
        ) if !pattern.contains("\\Q") => Err(failure(pattern, &error)),
        _ => Ok(()),
    }
}

/// The patterns that a comparison has needed so far.
#[derive(Default)]
pub struct Patterns<'a>(HashMap<&'a str, Regex>);

impl<'a> Patterns<'a> {
    pub fn matches(&mut self, pattern: &'a str, name: &str, budget: &mut Budget) -> Result<bool> {
        // Only a pattern with such a group or a back reference is compiled in pieces and backtracks.
        let pieces = pattern.matches("(?").count() - pattern.matches("(?:").count()
            + pattern.split('\\').skip(1).filter(|it| it.starts_with(char::is_numeric)).count();
        budget.spend((1 + pattern.len()) * (1 + name.len()) + pieces.min(1) * BACKTRACKS_MAX)?;
        let regex = match self.0.entry(pattern) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                budget.spend(COMPILATION_STEPS * (1 + pieces + pattern.len() / 100))?;
                let regex = RegexBuilder::new(&with_ascii_classes(pattern))
                    .backtrack_limit(BACKTRACKS_MAX)
                    .delegate_size_limit(COMPILED_BYTES_MAX)
                    .build();
                entry.insert(regex.map_err(|error| failure(pattern, &error))?)
            }
        };
        regex.is_match(name).map_err(|error| failure(pattern, &error))
    }
}

/// Whether the validator of records can run a pattern. It has no lookaround and no back references.
pub fn is_plain(pattern: &str) -> bool {
    let mut builder = regex::RegexBuilder::new(&with_ascii_classes(pattern));
    builder.size_limit(COMPILED_BYTES_MAX).build().is_ok()
}

/// Rust's `\w` and `\d` take all of Unicode, and those of Java and JavaScript do not.
fn with_ascii_classes(pattern: &str) -> String {
    let pieces = pattern.split(r"\\");
    let pieces = pieces.map(|piece| piece.replace(r"\w", "[0-9A-Za-z_]").replace(r"\d", "[0-9]"));
    pieces.collect::<Vec<_>>().join(r"\\")
}

fn failure(pattern: &str, error: &Error) -> SchemaError {
    SchemaError(format!("the pattern {} fails: {error}", excerpt(pattern)))
}
