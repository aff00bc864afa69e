//! ISO 8601 durations, in the form `PnDTnHnMn.nS` that Kafka takes.

use jiff::fmt::temporal::SpanParser;
use jiff::{SignedDuration, SpanRelativeTo};

/// A day has 24 hours. As in Java, there are no longer units.
pub fn parse(text: &str) -> Option<SignedDuration> {
    let span = SpanParser::new().parse_span(text).ok()?;
    if span.get_weeks() != 0 {
        return None;
    }
    span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_has_days_and_shorter_units() {
        #[rustfmt::skip]
        let table = [
            ("PT1S",              Some(1000)),
            ("p1dt1h",            Some(90_000_000)),
            ("PT1M0.5S",          Some(60_500)),
            ("PT0,001S",          Some(1)),
            ("-PT1S",             Some(-1000)),
            ("P0D",               Some(0)),
            ("P15000D",           Some(15_000 * 86_400_000)),
            ("P",                 None),
            ("PT",                None),
            ("P1DT",              None),
            ("5m",                None),
            ("PT1",               None),
            ("PT-1S",             None),
            ("PT1S1M",            None),
            ("PT.5S",             None),
            ("PT1.0000000001S",   None),
            ("P1W",               None),
            ("P1M",               None),
            ("P1Y",               None),
            ("P106751991167301D", None),
            ("",                  None),
        ];
        for (text, ms) in table {
            assert_eq!(parse(text).map(|it| it.as_millis()), ms, "{text:?}");
        }
    }
}
