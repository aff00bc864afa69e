//! Numbers and strings as Java and its JSON library Jackson print and sort them.

use std::cmp::Ordering;
use std::fmt::Write;

pub use ottla_base::common::format_java_float as float_text;
use ottla_base::common::{java_bucket, java_hash};

/// `BigDecimal.toString` of a valid JSON number, unless its exponent is out of range.
pub fn decimal_text(number: &str) -> Option<String> {
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let scale = fraction.len() as i64 - i64::from(exponent.parse::<i32>().ok()?);
    let digits = format!("{whole}{fraction}");
    let (sign, digits) = match digits.trim_start_matches(['-', '0']) {
        "" => ("", "0"),
        digits => (if whole.starts_with('-') { "-" } else { "" }, digits),
    };
    let exponent = i32::try_from(digits.len() as i64 - 1 - scale).ok()?;
    let with_point = |at: usize| match digits.split_at(at) {
        (whole, "") => format!("{sign}{whole}"),
        (whole, fraction) => format!("{sign}{whole}.{fraction}"),
    };
    Some(if scale < 0 || exponent < -6 {
        format!("{}E{exponent:+}", with_point(1))
    } else if exponent < 0 {
        format!("{sign}0.{digits:0>width$}", width = scale as usize)
    } else {
        with_point(exponent as usize + 1)
    })
}

/// Writes a number. JSON has no `NaN` and no `Infinity`, so these become strings.
pub fn write_number(out: &mut impl Write, number: &str) {
    if number.ends_with(['N', 'y']) { write_string(out, number) } else { _ = out.write_str(number) }
}

pub fn write_string(out: &mut impl Write, text: &str) {
    _ = out.write_str("\"");
    write_escaped(out, text);
    _ = out.write_str("\"");
}

/// Writes a piece of a string. Unlike serde_json, Jackson has capitals in its escapes.
pub fn write_escaped(out: &mut impl Write, mut rest: &str) {
    while let Some(at) = rest.bytes().position(|byte| matches!(byte, b'"' | b'\\' | ..b' ')) {
        let byte = rest.as_bytes()[at];
        _ = out.write_str(&rest[..at]);
        _ = match short_escape(byte.into()) {
            Some(escape) => out.write_str(escape),
            None => write!(out, "\\u{byte:04X}"),
        };
        rest = &rest[at + 1..];
    }
    _ = out.write_str(rest);
}

/// Protobuf prints with Gson, which also escapes what means something in HTML.
pub fn write_gson_string(out: &mut impl Write, text: &str) {
    _ = out.write_str("\"");
    for character in text.chars() {
        _ = match (short_escape(character), character) {
            (Some(escape), _) => out.write_str(escape),
            (_, ..' ' | '<' | '>' | '&' | '=' | '\'' | '\u{2028}' | '\u{2029}') => {
                write!(out, "\\u{:04x}", u32::from(character))
            }
            _ => out.write_char(character),
        };
    }
    _ = out.write_str("\"");
}

fn short_escape(character: char) -> Option<&'static str> {
    Some(match character {
        '"' => "\\\"",
        '\\' => "\\\\",
        '\u{8}' => "\\b",
        '\t' => "\\t",
        '\n' => "\\n",
        '\u{c}' => "\\f",
        '\r' => "\\r",
        _ => return None,
    })
}

/// `String.compareTo`.
pub fn string_order(left: &str, right: &str) -> Ordering {
    left.encode_utf16().cmp(right.encode_utf16())
}

/// The place of a key in a `HashMap` of `count` keys, which decides the order of iteration.
pub fn hash_bucket(key: &str, count: usize) -> usize {
    java_bucket(java_hash(key), (count * 4).div_ceil(3).next_power_of_two().max(16))
}

/// `String.getBytes(ISO_8859_1)`.
pub fn latin1(text: &str) -> impl Iterator<Item = u8> {
    text.chars().map(|character| u8::try_from(character).unwrap_or(b'?'))
}
