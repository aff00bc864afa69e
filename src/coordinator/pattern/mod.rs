//! Regular expressions that clients send: subscriptions (KIP-848) and filters of transactional ids
//! (KIP-1152). Kafka reads them with RE2/J, whose dialect is not that of the `regex` crate: each
//! takes what the other refuses, and `[a&&b]`, `\<` or `\w` mean different things. So an expression
//! is read by RE2/J's rules and written out in the crate's syntax; the crate does the matching.

mod class;
mod cursor;
#[cfg(test)]
mod tests;
mod translation;

use regex::{Regex, RegexBuilder};

/// How deep groups, alternatives and repetitions may stand in each other. The crate compiles by
/// recursion, so this is what protects the stack.
const DEPTH_MAX: u32 = 1000;
/// Levels that the translation adds: the anchors around the whole, the flags and brackets around a
/// class.
const TRANSLATION_DEPTH: u32 = 12;

/// The characters of the names that an expression will be tried on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Alphabet {
    /// Names of topics. Classes are cut down to it, which makes `\pL{1,249}` as cheap as `[a-z]`.
    Ascii,
    Unicode,
}

/// What is wrong with an expression. Kafka passes RE2/J's words on to the client, so these are
/// they, but for the last two, which are limits of our own.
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

/// An expression stands for the names that it matches as a whole.
///
/// # Errors
/// The first [`PatternFault`] from the left.
pub(super) fn compile(pattern: &str, alphabet: Alphabet) -> Result<Regex, PatternError> {
    let whole = format!(r"\A(?:{})\z", translation::translate(pattern, alphabet)?);
    let compiled = RegexBuilder::new(&whole).nest_limit(DEPTH_MAX + TRANSLATION_DEPTH).build();
    compiled.map_err(|error| match error {
        // A translation is well-formed, so its depth is all that the crate's parser can object to.
        regex::Error::Syntax(_) => PatternError::TooDeep,
        _ => PatternError::TooLarge,
    })
}

/// Whether a consumer may subscribe with this expression.
///
/// # Errors
/// What the coordinator would refuse it for.
pub fn check_subscription_pattern(pattern: &str) -> Result<(), PatternError> {
    compile(pattern, Alphabet::Ascii).map(drop)
}

/// The fuzz target: what RE2/J's rules accept must come out as something that the crate reads.
#[cfg(any(test, feature = "internals"))]
pub fn fuzz(data: &[u8]) {
    // Too short to be too deep in earnest.
    let pattern = String::from_utf8_lossy(&data[..data.len().min(200)]);
    assert_ne!(compile(&pattern, Alphabet::Ascii).err(), Some(PatternError::TooDeep), "{pattern}");
}
