//! Regular expressions sent by clients: topic subscriptions (KIP-848) and transactional id filters
//! (KIP-1152).
//!
//! Kafka uses RE2/J, whose dialect differs from the `regex` crate's: each accepts patterns that the
//! other rejects, and `[a&&b]`, `\<` and `\w` have different meanings. A pattern is therefore
//! parsed by RE2/J's rules and translated to the crate's syntax, and the crate does the matching.
//!
//! `translation.rs` translates a whole pattern, `class.rs` its character classes, and `cursor.rs`
//! reads characters and escapes.
//!
//! The compiled size is limited, because a pattern as short as `(a{1000}){1000}` takes over 10 MB.

mod class;
mod cursor;
#[cfg(test)]
mod tests;
mod translation;

use regex::{Regex, RegexBuilder};

/// The maximum nesting of groups, alternations and repetitions. The crate compiles recursively, so
/// this limit protects the stack.
const DEPTH_MAX: u32 = 1000;
/// The nesting levels that translation adds: the outer anchors, and the flags and brackets around a
/// class.
const TRANSLATION_DEPTH: u32 = 12;

/// The characters that can occur in the names a pattern is matched against.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Alphabet {
    /// For topic names. Classes are restricted to ASCII, which makes `\pL{1,249}` as cheap as
    /// `[a-z]`.
    Ascii,
    Unicode,
}

/// Why a pattern is invalid. Kafka passes RE2/J's messages on to clients, so these messages match
/// them. The last two variants are Ottla's own limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    #[error("invalid character class range")]
    ClassRange,
    #[error("invalid escape sequence")]
    Escape,
    #[error("invalid named capture")]
    GroupName,
    #[error("duplicate capture group name")]
    DuplicateGroupName,
    #[error("invalid or unsupported Perl syntax")]
    Flags,
    #[error("invalid nested repetition operator")]
    NestedRepetition,
    #[error("invalid repeat count")]
    RepetitionCount,
    #[error("missing argument to repetition operator")]
    NothingToRepeat,
    #[error("missing closing ]")]
    UnclosedClass,
    #[error("missing closing )")]
    UnclosedGroup,
    #[error("regexp/syntax: internal error")]
    UnopenedGroup,
    #[error("trailing backslash at end of expression")]
    TrailingBackslash,
    #[error("expression nests too deeply")]
    TooDeep,
    #[error("expression too large")]
    TooLarge,
}

/// Compiles `pattern` into a regex that matches whole names only.
///
/// # Errors
/// The leftmost [`PatternError`].
pub(super) fn compile(pattern: &str, alphabet: Alphabet) -> Result<Regex, PatternError> {
    let anchored = format!(r"\A(?:{})\z", translation::translate(pattern, alphabet)?);
    let compiled = RegexBuilder::new(&anchored).nest_limit(DEPTH_MAX + TRANSLATION_DEPTH).build();
    compiled.map_err(|error| match error {
        // The translated pattern is well-formed, so a syntax error can only be the nesting limit.
        regex::Error::Syntax(_) => PatternError::TooDeep,
        _ => PatternError::TooLarge,
    })
}

/// Checks that a consumer could subscribe with `pattern`.
///
/// # Errors
/// The error with which the coordinator would reject it.
pub fn check_subscription_pattern(pattern: &str) -> Result<(), PatternError> {
    compile(pattern, Alphabet::Ascii).map(drop)
}

/// Fuzz target: every pattern that RE2/J's rules accept must translate to valid `regex` syntax.
#[cfg(any(test, feature = "testing"))]
pub fn fuzz(data: &[u8]) {
    // A pattern this short cannot reach the nesting limit, so `TooDeep` would mean a syntax error.
    let pattern = String::from_utf8_lossy(&data[..data.len().min(200)]);
    assert_ne!(compile(&pattern, Alphabet::Ascii).err(), Some(PatternError::TooDeep), "{pattern}");
}
