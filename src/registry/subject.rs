//! The names of subjects. `:.east:orders` is `orders` in the context `.east`, and `:.east:` alone
//! names that context. Here a context is written as that prefix, so the default one is empty.

use crate::{ApiError, Code};
use ottla_base::common::quoted;

/// Its config and mode apply where a context has none.
pub const GLOBAL_CONTEXT: &str = ":.__GLOBAL:";
/// In a `subjectPrefix`, this stands for every context.
pub const ANY_CONTEXT: &str = ":*:";
const SUBJECT_BYTES_MAX: usize = 4096;

pub fn context_of(subject: &str) -> &str {
    let name_bytes = subject.strip_prefix(":.").and_then(|rest| rest.find(':'));
    name_bytes.map_or("", |bytes| &subject[..bytes + 3])
}

pub fn without_context(subject: &str) -> &str {
    &subject[context_of(subject).len()..]
}

/// The context with the name `.east` or `east`.
pub fn context_named(name: &str) -> String {
    let name = name.trim_matches(':');
    qualify(&format!(":.{}:", name.strip_prefix('.').unwrap_or(name)), "")
}

pub fn context_name(context: &str) -> &str {
    if context.is_empty() { "." } else { context.trim_matches(':') }
}

/// The stored form of `subject`, which is in `context` unless it names its own.
pub fn qualify(subject: &str, context: &str) -> String {
    match context_of(subject) {
        ":.:" => qualify(subject.trim_start_matches(":.:"), ""),
        "" if subject.starts_with(":.") => qualify(&format!("{subject}:"), ""),
        "" => format!("{context}{subject}"),
        _ => subject.to_owned(),
    }
}

/// Whether `subject` is `scope`, or lies in the context that `scope` names.
pub fn is_in_scope(subject: &str, scope: &str) -> bool {
    [subject, context_of(subject), GLOBAL_CONTEXT].contains(&scope)
}

pub fn has_prefix(subject: &str, prefix: &str) -> bool {
    match prefix.strip_prefix(ANY_CONTEXT) {
        Some(prefix) => without_context(subject).starts_with(prefix),
        None => context_of(subject) == context_of(prefix) && subject.starts_with(prefix),
    }
}

/// Checks a subject or context that is to get a config or a mode.
pub fn check_scope(scope: &str) -> Result<(), ApiError> {
    let is_valid = scope.len() <= SUBJECT_BYTES_MAX
        && !scope.contains(|it: char| it.is_control() || it == char::MAX)
        && !scope.starts_with(ANY_CONTEXT)
        && !["__GLOBAL", "__EMPTY"].contains(&without_context(scope));
    if is_valid { Ok(()) } else { Err(invalid_subject(scope)) }
}

/// Checks a subject that is to get a version.
pub fn check_subject(subject: &str) -> Result<(), ApiError> {
    if without_context(subject).is_empty() || context_of(subject) == GLOBAL_CONTEXT {
        return Err(invalid_subject(subject));
    }
    check_scope(subject)
}

fn invalid_subject(subject: &str) -> ApiError {
    Code::InvalidSubject.with(format!(
        "The specified subject {} is not valid. It needs 1 to {SUBJECT_BYTES_MAX} bytes without \
         control characters, and __GLOBAL and __EMPTY are reserved.",
        quoted(subject)
    ))
}
