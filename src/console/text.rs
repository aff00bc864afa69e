//! How values become text on a page, and a form's text becomes values.

use std::fmt::{self, Write};
use std::ops::Range;

use askama::filters::{Escaper, Html};
use jiff::tz::TimeZone;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use ottla_protocol::StrBytes;

/// Deeper JSON stays on its line, or a short text could become a huge one.
const INDENTS_MAX: usize = 16;
const URL_ESCAPES: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// The escaper of all templates. It also spells out the characters that hide or reorder text, so
/// the value of a form's field needs `|e("xml")` to stay as it is.
#[derive(Clone, Copy)]
pub struct VisibleText;

fn is_hidden(character: char) -> bool {
    let is_format = matches!(character,
        '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}');
    is_format || character.is_control() && !matches!(character, '\n' | '\t')
}

impl Escaper for VisibleText {
    fn write_escaped_str<W: Write>(&self, mut out: W, text: &str) -> fmt::Result {
        let mut start = 0;
        for (at, character) in text.char_indices().filter(|it| is_hidden(it.1)) {
            Html.write_escaped_str(&mut out, &text[start..at])?;
            write!(out, "\\u{:04x}", u32::from(character))?;
            start = at + character.len_utf8();
        }
        Html.write_escaped_str(out, &text[start..])
    }
}

/// A text as [`VisibleText`] lets it appear.
pub fn with_visible_characters(text: &str) -> String {
    let mut visible = String::with_capacity(text.len());
    for character in text.chars() {
        if is_hidden(character) {
            let _ = write!(visible, "\\u{:04x}", u32::from(character));
        } else {
            visible.push(character);
        }
    }
    visible
}

/// Templates wrap the values of loops and macros in references, which `==` would not take.
pub fn is_same(one: &str, other: &str) -> bool {
    one == other
}

pub fn url_encode(text: &str) -> impl fmt::Display {
    utf8_percent_encode(text, URL_ESCAPES)
}

/// A text as requests take it.
pub fn wire(text: &str) -> StrBytes {
    text.to_owned().into()
}

/// What to tell a user whose time was refused.
pub const TIME_FORMS: &str = "Write a time as 2026-01-31 12:00 in UTC, as 2026-01-31 13:00+01:00, or since 1970 as 1769860800s or 1769860800000ms.";

/// Reads a typed time, which is in UTC unless it has an offset. A bare number must be 0 or have the
/// 13 digits of a record's timestamp, because others could be seconds as well as a compact date.
pub fn parse_time_ms(text: &str) -> Option<i64> {
    let text = text.trim();
    let unit = text.trim_start_matches(|it: char| it.is_ascii_digit());
    let number = text[..text.len() - unit.len()].parse::<i64>().ok()?;
    let time = match unit.trim_start() {
        "" if number != 0 && text.len() != 13 => return None,
        // This could be meant as an age.
        "s" | "ms" if number < 100_000_000 => return None,
        "" | "ms" => jiff::Timestamp::from_millisecond(number),
        "s" => jiff::Timestamp::from_second(number),
        _ => {
            let text = text.replace(" +", "+").replace(" -", "-");
            let text = text.trim_end_matches(" UTC");
            match text.parse() {
                // The parser of times without an offset passes over the name of a zone.
                Err(_) if !text.contains('[') => TimeZone::UTC.to_timestamp(text.parse().ok()?),
                time => time,
            }
        }
    };
    Some(time.ok()?.as_millisecond())
}

pub const DAY_MS: i64 = 86_400_000;

/// The milliseconds that a typed time stands for: all those of a day, or a single one.
pub fn parse_period_ms(text: &str) -> Option<Range<i64>> {
    let start = parse_time_ms(text)?;
    let is_day =
        text.contains('-') && text.trim().trim_end_matches(" UTC").len() == "2026-01-31".len();
    Some(start..start + if is_day { DAY_MS } else { 1 })
}

/// A relative link. Parameters without a value are left out.
pub fn link(path: &str, parameters: &[(&str, &str)]) -> String {
    let mut link = if path.is_empty() { "./" } else { path }.to_owned();
    for (index, (name, value)) in parameters.iter().filter(|it| !it.1.is_empty()).enumerate() {
        let _ = write!(
            link,
            "{}{}={}",
            if index == 0 { '?' } else { '&' },
            url_encode(name),
            url_encode(value)
        );
    }
    link
}

/// Lays JSON out on lines without parsing it, so digits, the order of keys and repeated keys stay.
pub fn indent_json(json: &str) -> String {
    let (mut out, mut depth) = (String::with_capacity(json.len()), 0_usize);
    let (mut is_in_string, mut is_escaped) = (false, false);
    for character in json.chars() {
        if is_in_string {
            is_in_string = is_escaped || character != '"';
            is_escaped = !is_escaped && character == '\\';
        } else if character.is_ascii_whitespace() {
            continue;
        } else {
            let closes = matches!(character, '}' | ']');
            depth = depth.saturating_sub(usize::from(closes));
            if out.ends_with(':') {
                out.push(' ');
            } else if closes != out.ends_with(['{', '[', ',']) && depth < INDENTS_MAX {
                out.push('\n');
                out.extend(std::iter::repeat_n("  ", depth));
            }
            depth += usize::from(matches!(character, '{' | '['));
            is_in_string = character == '"';
        }
        out.push(character);
    }
    out
}

/// Formats for templates and sentences, as in `size.bytes_text()`.
pub trait NumberText: Copy + TryInto<i64> {
    /// `1,234,567`. Offsets and ids are shown without separators, so that they can be copied.
    fn count_text(self) -> String {
        let mut text = wide(self).to_string();
        let first_digit = usize::from(wide(self) < 0);
        (first_digit + 1..text.len()).rev().skip(2).step_by(3).for_each(|at| text.insert(at, ','));
        text
    }

    /// `1 record`, `2 records`
    fn count_of(self, noun: &str) -> String {
        format!("{} {noun}{}", self.count_text(), if wide(self) == 1 { "" } else { "s" })
    }

    /// `1.5 MiB`
    fn bytes_text(self) -> String {
        match wide(self).max(1).ilog(1024).min(5) {
            0 => format!("{} B", wide(self)),
            power => {
                let unit = ["KiB", "MiB", "GiB", "TiB", "PiB"][power as usize - 1];
                format!("{:.1} {unit}", wide(self) as f64 / 1024_i64.pow(power) as f64)
            }
        }
    }

    /// `3 min`, for milliseconds.
    fn duration_text(self) -> String {
        let units = [(86_400_000, "days"), (3_600_000, "h"), (60_000, "min"), (1000, "s")];
        let ms = wide(self).max(0);
        if (1000..2000).contains(&ms) {
            return format!("1.{} s", ms % 1000 / 100);
        }
        let (size, unit) = units.into_iter().find(|(size, _)| ms >= 2 * size).unwrap_or((1, "ms"));
        format!("{} {unit}", ms.saturating_add(size / 2) / size)
    }

    /// `3 min ago`, for an age in milliseconds.
    fn ago_text(self) -> String {
        match wide(self) {
            ms @ ..=-2000 => format!("in {}", ms.saturating_neg().duration_text()),
            -1999..2000 => "just now".to_owned(),
            ms => format!("{} ago", ms.duration_text()),
        }
    }

    /// `2026-01-31 12:00:00.123` in UTC, for milliseconds since 1970.
    fn time_text(self) -> String {
        match jiff::Timestamp::from_millisecond(wide(self)) {
            Ok(time) if wide(self) >= 0 => format!("{time:.3}").replace('T', " ").replace('Z', ""),
            _ => wide(self).to_string(),
        }
    }
}

fn wide(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}

impl NumberText for i32 {}
impl NumberText for i64 {}
impl NumberText for u64 {}
impl NumberText for usize {}

pub trait LagText {
    /// `about 1,200`
    fn records_text(&self) -> String;

    fn age_text(&self) -> String;
}

impl LagText for ottla_lag::Lag {
    fn records_text(&self) -> String {
        let prefix = match (self.is_lower_bound, self.is_estimate) {
            (true, _) => "at least ",
            (false, true) => "about ",
            (false, false) => "",
        };
        format!("{prefix}{}", self.records.count_text())
    }

    fn age_text(&self) -> String {
        self.time_ms.map_or("–".to_owned(), i64::duration_text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markup_and_hidden_characters_are_spelled_out() {
        let mut page = String::new();
        VisibleText.write_escaped_str(&mut page, "<b>\"é\u{202e}\0\n").expect("written");
        assert_eq!(page, "&#60;b&#62;&#34;é\\u202e\\u0000\n");
        assert_eq!(link("group", &[("id", "a&b c"), ("tab", "")]), "group?id=a%26b%20c");
    }

    #[test]
    fn json_keeps_its_digits_and_its_repeated_keys() {
        let indented = indent_json(r#"{"a":9223372036854775807, "a":["\",{",{ }]}"#);
        assert_eq!(
            indented,
            "{\n  \"a\": 9223372036854775807,\n  \"a\": [\n    \"\\\",{\",\n    {}\n  ]\n}"
        );
    }

    #[test]
    fn a_typed_time_is_understood_or_refused() {
        let clear = "2026-01-31 12:00|2026-01-31T12:00:00Z|2026-01-31 12:00 UTC|2026-01-31 13:00:00.000+01:00|2026-01-31 07:00 -05:00|1769860800000|1769860800000ms|1769860800 s";
        for text in clear.split('|') {
            assert_eq!(parse_time_ms(text), Some(1_769_860_800_000), "{text}");
        }
        let unclear = "|2026|20260131|1769860800|202601311200|1769860800000000|-5|12:00|01/02/2026|2026-02-30|2026-01-31 12:00 CET|2026-01-31T12:00[Europe/Berlin]|1769860800000s|30s|yesterday";
        for text in unclear.split('|') {
            assert_eq!(parse_time_ms(text), None, "{text}");
        }
    }

    #[test]
    fn numbers_of_any_size_have_a_text() {
        assert_eq!(
            [999, -123_456, i64::MAX].map(i64::count_text),
            ["999", "-123,456", "9,223,372,036,854,775,807"]
        );
        assert_eq!([0, 1536].map(i64::bytes_text), ["0 B", "1.5 KiB"]);
        assert_eq!([-5000, 0, 200_000].map(i64::ago_text), ["in 5 s", "just now", "3 min ago"]);
        assert_eq!([-1, 1500].map(i64::time_text), ["-1", "1970-01-01 00:00:01.500"]);
    }
}
