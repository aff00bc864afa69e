//! Kafka's settings and requests give durations as signed numbers of milliseconds.

use std::time::Duration;

/// Converts a number of milliseconds, of which a negative one counts as 0.
#[inline]
pub fn millis(count: impl Into<i64>) -> Duration {
    Duration::from_millis(count.into().max(0).unsigned_abs())
}

/// Reads a duration as people type it on a command line.
///
/// # Errors
/// Says how to write one.
pub fn parse_duration_ms(text: &str) -> Result<u64, String> {
    const UNITS: [(&str, u64); 5] =
        [("ms", 1), ("s", 1000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000)];
    let in_unit = |(unit, ms): &(&str, u64)| {
        text.strip_suffix(unit)?.trim().parse::<u64>().ok()?.checked_mul(*ms)
    };
    let hint = "write a whole number with one of the units ms, s, m, h and d, such as 8d";
    UNITS.iter().find_map(in_unit).ok_or_else(|| hint.to_owned())
}
