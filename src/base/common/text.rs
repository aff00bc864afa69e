//! A client's text in the log, which it must not be able to flood or forge.

const QUOTED_CHARS_MAX: usize = 100;

/// The first `chars_max` characters of `text`.
pub fn truncate_chars(text: &str, chars_max: usize) -> &str {
    text.char_indices().nth(chars_max).map_or(text, |(end, _)| &text[..end])
}

/// The start of `text`, escaped and in quotes, for use within a message.
pub fn quoted(text: &str) -> String {
    format!("{:?}", truncate_chars(text, QUOTED_CHARS_MAX))
}

/// Java's `Double.toString` and `Float.toString`, which use an exponent outside 10⁻³..10⁷.
pub fn format_java_float(number: impl std::fmt::Debug + std::fmt::LowerExp) -> String {
    let scientific = format!("{number:e}");
    match scientific.split_once('e') {
        None => scientific.replace("inf", "Infinity"),
        Some((_, exponent)) if matches!(exponent.parse(), Ok(-3..=6)) => format!("{number:?}"),
        Some((digits, exponent)) if digits.contains('.') => format!("{digits}E{exponent}"),
        Some((digit, exponent)) => format!("{digit}.0E{exponent}"),
    }
}
