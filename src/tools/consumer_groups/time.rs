//! The values of `--to-datetime` and `--by-duration`, as milliseconds since the epoch.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::fmt::strtime;
use jiff::tz::Offset;

use crate::Exception;
use ottla_config::parse_iso_duration;

pub fn parse_datetime(text: &str) -> Result<i64, Exception> {
    let parse_error = |message: &str| Exception::new("java.text.ParseException", message);
    let (_, time) = text.split_once('T').ok_or_else(|| {
        parse_error(
            "Error parsing timestamp. It does not contain a 'T' according to ISO8601 format",
        )
    })?;
    let text = if time.contains(['+', '-', 'Z']) { text.to_owned() } else { format!("{text}Z") };
    parse_with_zone(&text).ok_or_else(|| parse_error(&format!("Unparseable date: \"{text}\"")))
}

/// Java's `SSS` reads the digits after the point as a millisecond count, not as a fraction.
fn parse_with_zone(text: &str) -> Option<i64> {
    let (civil, rest) = text.split_once('.')?;
    let (millis, zone) = rest.split_at(rest.find(['+', '-', 'Z'])?);
    let millis = millis.parse::<i64>().ok().filter(|millis| *millis < 1000)?;
    let offset = match zone {
        "Z" => Offset::UTC,
        _ => strtime::parse("%z", format!("{:0<5}", zone.replace(':', ""))).ok()?.offset()?,
    };
    let civil = DateTime::strptime("%Y-%m-%dT%H:%M:%S", civil).ok()?;
    Some(offset.to_timestamp(civil).ok()?.as_millisecond() + millis)
}

pub fn parse_duration_ago(text: &str) -> Result<i64, Exception> {
    let timestamp = parse_iso_duration(text)
        .and_then(|age| i64::try_from(age.as_millis()).ok())
        .map(|age_ms| Timestamp::now().as_millisecond() - age_ms);
    let class = "java.time.format.DateTimeParseException";
    timestamp.ok_or_else(|| Exception::new(class, "Text cannot be parsed to a Duration"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_in_utc_unless_a_zone_follows() {
        let times = [
            "10:00:00.005",
            "10:00:00.5Z",
            "12:00:00.005+02",
            "08:30:00.005-01:30",
            "11:00:00.005+0100",
        ];
        for time in times {
            assert_eq!(parse_datetime(&format!("1970-01-01T{time}")), Ok(36_000_005), "{time}");
        }
    }

    #[test]
    fn a_time_needs_milliseconds_and_a_day_that_exists() {
        for text in ["2024-01-01T00:00:00", "2023-02-29T00:00:00.000", "2024-01-01T00:00:00.1000"] {
            assert!(parse_datetime(text).is_err(), "{text}");
        }
    }
}
