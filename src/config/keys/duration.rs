//! Parses ISO 8601 durations (`PnDTnHnMn.nS`) like Java's `Duration.parse`.

const NANOS_PER_SECOND: i128 = 1_000_000_000;

/// Returns the duration in nanoseconds, or `None` if `text` is malformed or its seconds overflow an
/// `i64`.
pub fn parse(text: &str) -> Option<i128> {
    let text = text.to_ascii_uppercase();
    let (is_negative, rest) = match text.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, text.strip_prefix('+').unwrap_or(&text)),
    };
    let (mut date, mut time) = match rest.strip_prefix('P')?.split_once('T') {
        Some((_, "")) => return None,
        Some((date, time)) => (date, time),
        None => (rest.strip_prefix('P')?, ""),
    };
    let parts = [
        take_component(&mut date, 'D', 86_400)?,
        take_component(&mut time, 'H', 3600)?,
        take_component(&mut time, 'M', 60)?,
        take_component(&mut time, 'S', 1)?,
    ];
    if !date.is_empty() || !time.is_empty() || parts.iter().all(Option::is_none) {
        return None;
    }
    let nanos: i128 = parts.into_iter().flatten().sum();
    i64::try_from(nanos / NANOS_PER_SECOND).ok()?;
    Some(if is_negative { -nanos } else { nanos })
}

/// Consumes a number followed by `unit` from `rest` and returns it in nanoseconds. Returns
/// `Some(None)` if the unit is absent, and `None` if the number is malformed.
fn take_component(rest: &mut &str, unit: char, unit_seconds: i128) -> Option<Option<i128>> {
    let Some((number, after)) = rest.split_once(unit) else { return Some(None) };
    let (whole, fraction) = match number.split_once(['.', ',']) {
        Some(parts) if unit == 'S' => parts,
        Some(_) => return None,
        None => (number, ""),
    };
    let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    if fraction.len() > 9 || !is_digits(fraction) {
        return None;
    }
    let whole_nanos = i128::from(whole.parse::<i64>().ok()?) * unit_seconds * NANOS_PER_SECOND;
    let fraction_nanos: i128 = format!("{fraction:0<9}").parse().ok()?;
    *rest = after;
    let is_negative = whole.starts_with('-');
    Some(Some(whole_nanos + if is_negative { -fraction_nanos } else { fraction_nanos }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_parsed_as_in_java() {
        #[rustfmt::skip]
        let table = [
            ("PT1S",      Some(NANOS_PER_SECOND)),
            ("p1dt1h",    Some(90_000 * NANOS_PER_SECOND)),
            ("PT1M0.5S",  Some(60 * NANOS_PER_SECOND + NANOS_PER_SECOND / 2)),
            ("PT0,000000001S", Some(1)),
            ("PT1.S",     Some(NANOS_PER_SECOND)),
            ("-PT1S",     Some(-NANOS_PER_SECOND)),
            ("PT-1.5S",   Some(-NANOS_PER_SECOND - NANOS_PER_SECOND / 2)),
            ("-PT-1S",    Some(NANOS_PER_SECOND)),
            ("P0D",       Some(0)),
            ("P+1D",      Some(86_400 * NANOS_PER_SECOND)),
            ("P",         None),
            ("PT",        None),
            ("P1DT",      None),
            ("1S",        None),
            ("PT1",       None),
            ("PT1S1M",    None),
            ("PT1.5M",    None),
            ("PT.5S",     None),
            ("PT1.0000000001S", None),
            ("P1Y",       None),
            ("P106751991167301D", None),
            ("",          None),
        ];
        for (text, nanos) in table {
            assert_eq!(parse(text), nanos, "{text:?}");
        }
    }
}
