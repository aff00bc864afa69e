//! The `--offset` of `rpk topic consume`: where reading begins, and where it ends.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use ottla_base::common::{IntoBTree, Offset, TopicPartition};

use crate::Exception;
use crate::admin::{Admin, EARLIEST, LATEST};

pub type Offsets = BTreeMap<TopicPartition, Offset>;

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Bound {
    AfterStart(i64),
    BeforeEnd(i64),
    Offset(Offset),
    /// In milliseconds.
    Time(i64),
}

const START: Bound = Bound::AfterStart(0);
const END: Bound = Bound::BeforeEnd(0);

#[derive(Debug, Clone, Copy, PartialEq)]
pub struct OffsetRange {
    pub start: Bound,
    /// The first offset that is not read.
    pub end: Option<Bound>,
}

impl OffsetRange {
    pub fn parse(text: &str, now_ms: i64) -> Option<Self> {
        let start = match text.split_at_checked(1)? {
            ("@", times) => return Self::of_times(times, now_ms),
            ("+", count) => Bound::AfterStart(parse_count(count)?),
            ("-", count) => Bound::BeforeEnd(parse_count(count)?),
            _ if ["start", "oldest"].contains(&text) => START,
            _ if ["end", "newest"].contains(&text) => END,
            _ => return Self::of_offsets(text),
        };
        Some(Self { start, end: None })
    }

    fn of_offsets(text: &str) -> Option<Self> {
        let (first, second) = text.split_once([':', '-']).unwrap_or((text, ""));
        let start = if first.is_empty() { 0 } else { parse_count(first)? };
        let end = match second {
            "" => None,
            "end" => Some(END),
            _ => Some(Bound::Offset(parse_count(second).filter(|end| *end >= start)?)),
        };
        Some(Self { start: Bound::Offset(start), end })
    }

    /// A time has colons of its own, so each one is tried as the separator.
    fn of_times(text: &str, now_ms: i64) -> Option<Self> {
        let halves = text.match_indices(':').map(|(at, _)| (&text[..at], &text[at + 1..]));
        halves.chain([(text, "")]).find_map(|(first, second)| {
            let time = |text, base_ms| parse_moment(text).or_else(|| add_duration(base_ms, text));
            let start = match first {
                "" if !second.is_empty() => START,
                _ => Bound::Time(time(first, now_ms)?),
            };
            let end = match second {
                "" => None,
                "end" => Some(END),
                _ => Some(Bound::Time(time(second, parse_moment(first).unwrap_or(now_ms))?)),
            };
            Some(Self { start, end })
        })
    }
}

fn parse_count(text: &str) -> Option<i64> {
    text.parse().ok().filter(|_| text.bytes().all(|byte| byte.is_ascii_digit()))
}

fn parse_moment(text: &str) -> Option<i64> {
    let parse = |text: &str| Some(text.parse::<Timestamp>().ok()?.as_millisecond().max(0));
    match (parse_count(text), text.len()) {
        (Some(ms), 13) => Some(ms),
        (Some(seconds), 10) => Some(seconds * 1000),
        (None, 10) => parse(&format!("{text}T00:00:00Z")),
        _ => parse(text),
    }
}

fn add_duration(base_ms: i64, text: &str) -> Option<i64> {
    let duration: SignedDuration = text.parse().ok().filter(|_| !text.contains(':'))?;
    Some(base_ms.checked_add(duration.as_millis().try_into().ok()?)?.max(0))
}

impl Bound {
    /// The timestamp for ListOffsets, if that alone finds the bound.
    pub fn timestamp(self) -> Option<i64> {
        match self {
            START => Some(EARLIEST),
            END => Some(LATEST),
            Self::Time(ms) => Some(ms),
            _ => None,
        }
    }

    /// Each partition's offset, which lies within its log.
    pub fn look_up(
        self,
        admin: &mut Admin,
        partitions: &[TopicPartition],
    ) -> Result<Offsets, Exception> {
        let mut list = |timestamp| -> Result<Offsets, Exception> {
            let results = admin.list_offsets(partitions, timestamp).into_iter();
            results.map(|(partition, offset)| Ok((partition, offset?))).try_into_btree_map()
        };
        let starts = list(EARLIEST)?;
        let ends = list(LATEST)?;
        let by_time = if let Self::Time(ms) = self { list(ms)? } else { Offsets::new() };
        let offsets = partitions.iter().map(|partition| {
            let start = starts[partition];
            let end = ends[partition];
            let offset = match self {
                Self::AfterStart(count) => start.saturating_add(count),
                Self::BeforeEnd(count) => end.saturating_sub(count),
                Self::Offset(offset) => offset,
                Self::Time(_) if by_time[partition] < 0 => end,
                Self::Time(_) => by_time[partition],
            };
            (partition.clone(), offset.max(start).min(end))
        });
        Ok(offsets.into_btree_map())
    }
}

#[cfg(test)]
mod tests {
    use super::Bound::{AfterStart, BeforeEnd, Offset, Time};
    use super::{END, OffsetRange, START};

    #[test]
    fn a_range_is_understood_or_refused() {
        #[rustfmt::skip]
        let table = [
            ("start",                       START,                   None),
            ("+2",                          AfterStart(2),           None),
            ("-3",                          BeforeEnd(3),            None),
            ("4:",                          Offset(4),               None),
            (":end",                        Offset(0),               Some(END)),
            ("4:9",                         Offset(4),               Some(Offset(9))),
            ("@1700000000",                 Time(1_700_000_000_000), None),
            ("@-1m30s:-1s",                 Time(10_000),            Some(Time(99_000))),
            ("@1970-01-02:1h",              Time(86_400_000),        Some(Time(90_000_000))),
            ("@1970-01-01T00:00:01.5Z:end", Time(1500),              Some(END)),
            ("@:1970-01-01T00:01:00Z",      START,                   Some(Time(60_000))),
        ];
        for (text, start, end) in table {
            assert_eq!(
                OffsetRange::parse(text, 100_000),
                Some(OffsetRange { start, end }),
                "{text}"
            );
        }
        for text in
            ["", "é", "--3", "9:4", "@", "@end", "@17", "@2026-13-01", "@2026-01-01T10:00:00"]
        {
            assert_eq!(OffsetRange::parse(text, 0), None, "{text}");
        }
    }
}
