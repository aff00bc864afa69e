//! Which of a bucket's states is meant, as an operator writes it.

use std::fmt;
use std::str::FromStr;

use jiff::Timestamp;

const GENERATION_PREFIX: &str = "generation-";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Moment {
    /// In Unix milliseconds.
    Time(i64),
    /// The last state before a restore has taken the bucket over.
    Generation(i64),
}

impl FromStr for Moment {
    type Err = String;

    /// A time needs its zone, because nodes and their operator seldom share one.
    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let moment = match text.strip_prefix(GENERATION_PREFIX) {
            Some(number) => number.parse().ok().filter(|it| *it > 0).map(Self::Generation),
            None => text.parse().ok().map(|it: Timestamp| Self::Time(it.as_millisecond())),
        };
        moment.ok_or_else(|| {
            "Give a time with its zone, such as 2027-01-04T08:00:00Z or 2027-01-04T09:00+01:00, \
             or a generation, such as generation-1"
                .to_owned()
        })
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Generation(number) => write!(f, "{GENERATION_PREFIX}{number}"),
            Self::Time(ms) => match Timestamp::from_millisecond(ms) {
                Ok(time) => write!(f, "{time:.3}"),
                Err(_) => write!(f, "{ms} ms"),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moment_is_a_time_with_its_zone_or_a_generation() {
        for (text, printed) in [
            ("2027-01-04T08:00:00.5Z", Some("2027-01-04T08:00:00.500Z")),
            (" 2027-01-04 09:00+01:00", Some("2027-01-04T08:00:00.000Z")),
            ("generation-2", Some("generation-2")),
            ("2027-01-04T08:00:00", None),
            ("1799049600000", None),
            ("generation-0", None),
        ] {
            assert_eq!(text.parse::<Moment>().ok().map(|it| it.to_string()).as_deref(), printed);
        }
    }
}
