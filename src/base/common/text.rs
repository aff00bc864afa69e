//! A client's text in the log, which it must not be able to flood or forge.

use std::fmt::LowerExp;
use std::str::FromStr;

const QUOTED_CHARS_MAX: usize = 100;

/// The first `chars_max` characters of `text`.
pub fn truncate_chars(text: &str, chars_max: usize) -> &str {
    text.char_indices().nth(chars_max).map_or(text, |(end, _)| &text[..end])
}

/// The start of `text`, escaped and in quotes, for use within a message.
pub fn quoted(text: &str) -> String {
    format!("{:?}", truncate_chars(text, QUOTED_CHARS_MAX))
}

/// Java's `Double.toString` and `Float.toString`, as they are since Java 19.
pub fn format_java_float<F: LowerExp + FromStr + PartialEq>(value: F) -> String {
    let shortest = format!("{value:e}");
    let Some((mantissa, _)) = shortest.split_once('e') else {
        return shortest.replace("inf", "Infinity");
    };
    // Java takes at least two digits, and the even one in a tie.
    let decimals = mantissa.bytes().filter(u8::is_ascii_digit).count().max(2) - 1;
    let nearest = format!("{value:.decimals$e}");
    let text = if nearest.parse().ok() == Some(value) { nearest } else { shortest };
    match text.parse::<f64>() {
        Ok(plain) if plain == 0.0 || (1e-3..1e7).contains(&plain.abs()) => format!("{plain:?}"),
        _ => text.replace('e', "E"),
    }
}
