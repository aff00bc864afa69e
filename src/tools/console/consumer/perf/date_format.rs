//! The common letters of Java's `SimpleDateFormat`, for `--date-format`.

use jiff::ZonedDateTime;

use crate::{ToolError, ToolResult};

pub fn format_date(pattern: &str, time: &ZonedDateTime) -> ToolResult<String> {
    let (mut text, mut is_quoted) = (String::new(), false);
    let mut letters = pattern.chars().peekable();
    while let Some(letter) = letters.next() {
        if letter == '\'' && letters.next_if_eq(&'\'').is_none() {
            is_quoted = !is_quoted;
        } else if is_quoted || !letter.is_ascii_alphabetic() {
            text.push(letter);
        } else {
            let width = 1 + std::iter::from_fn(|| letters.next_if_eq(&letter)).count();
            text += &field(letter, width, time)?;
        }
    }
    if is_quoted { Err(ToolError::illegal_argument("Unterminated quote")) } else { Ok(text) }
}

fn field(letter: char, width: usize, time: &ZonedDateTime) -> ToolResult<String> {
    let number =
        |digits: String| format!("{}{digits}", "0".repeat(width.saturating_sub(digits.len())));
    let directive = match (letter, width) {
        ('S', _) => return Ok(number(time.millisecond().to_string())),
        ('X', _) if time.offset().is_zero() => return Ok("Z".to_owned()),
        ('y', 2) => "%-y",
        ('y', _) => "%-Y",
        ('M', 1 | 2) => "%-m",
        ('M', 3) => "%b",
        ('M', _) => "%B",
        ('d', _) => "%-d",
        ('D', _) => "%-j",
        ('E', ..4) => "%a",
        ('E', _) => "%A",
        ('a', _) => "%p",
        ('H', _) => "%-H",
        ('h', _) => "%-I",
        ('m', _) => "%-M",
        ('s', _) => "%-S",
        ('z', _) => "%Z",
        ('X', 1) => "%:::z",
        ('Z', _) | ('X', 2) => "%z",
        ('X', _) => "%:z",
        _ => {
            let text =
                format!("Illegal pattern character '{letter}'; this tool has yMdDEaHhmsSzZX.");
            return Err(ToolError::illegal_argument(text));
        }
    };
    let text = time.strftime(directive).to_string();
    Ok(if directive.contains('-') { number(text) } else { text })
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;
    use jiff::tz::{TimeZone, offset};

    use super::*;

    #[test]
    fn letters_are_fields_unless_they_are_quoted() {
        let time: Timestamp = "2027-01-04T13:05:09.007Z".parse().unwrap();
        let time = ZonedDateTime::new(time, TimeZone::fixed(offset(2)));
        for (pattern, text) in [
            ("yyyy-MM-dd HH:mm:ss:SSS", Some("2027-01-04 15:05:09:007")),
            ("yy/M/d'T'h a S XXX Z", Some("27/1/4T3 PM 7 +02:00 +0200")),
            ("EEE MMM h 'o''clock' %", Some("Mon Jan 3 o'clock %")),
            ("'open", None),
            ("q", None),
        ] {
            assert_eq!(format_date(pattern, &time).ok().as_deref(), text, "{pattern}");
        }
    }
}
