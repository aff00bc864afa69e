//! `partition.metadata`, which has the topic id of a partition directory and the state of its log.
//!
//! Kafka reads only the first two lines. The third always has the same length, and the file fits in
//! one sector. So an update in place needs no free space, and a crash leaves it done or undone.

use super::checkpoint::{MalformedFileError, malformed};
use crate::clean::CompactedAgainst;
use ottla_base::common::{LeaderEpoch, Offset, TopicId};

/// Formats 5 and 6 have only this as their third line, or none.
const NEVER_COMPACTED: &str = "ottla_compacted: never";
const MAYBE_COMPACTED: &str = "ottla_compacted: maybe";
const CHECKSUM_KEY: &str = " crc32c=";
/// Nearly all logs keep this line for life, so it is neither formatted nor parsed for each of them.
const NEW_LOG_LINE: &str = "\nottla_compacted: never dirty_from=0000000000000000000 \
    purged_below=0000000000000000000 damaged_from=-000000000000000001 crc32c=3740b400\n";
/// Only a log with gaps has this line. If it is absent, torn or corrupt, a startup assumes the worst.
const COMPACTED_AGAINST_KEY: &str = "relied_on: ";
/// Only a mirror has this line. If it is torn or corrupt, it counts as absent.
const COPY_KEY: &str = "copy_id: ";
/// Only a log that may have gaps has this line, after all others. Without it, no epoch's start is exact.
const EXACT_KEY: &str = "exact_from: ";
/// Only a mirror that was cut has this line. If it is torn or corrupt, all cuts count as made.
const CUT_KEY: &str = "cut_epoch: ";
/// Only a tiered log has this line, before that of a mirror. It may be torn only before anything is evicted.
const TIERED_KEY: &str = "tiered: ";
const TIERED_LINE_BYTES: usize = 112;
const FILE_BYTES: usize = 180;

/// What a log must remember, and its segments do not show.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct LogState {
    /// While this holds, any offset gap is damage.
    pub is_never_compacted: bool,
    /// The records from here on may not have been compacted.
    pub first_dirty_offset: Offset,
    pub purged_below: Offset,
    /// Formats before 11 lack this.
    pub compacted_against: Option<CompactedAgainst>,
    /// This is the largest offset if the log is merely too short, so that it stays true as that grows.
    pub damaged_from: Option<Offset>,
    /// Which of the mirrors with this topic id the log belongs to.
    pub copy_id: Option<i64>,
    pub history: Option<History>,
    /// See [`crate::Log::cut_epoch`].
    pub cut_epoch: Option<LeaderEpoch>,
    /// See [`crate::Log::epochs_exact_from`]. Formats before 17 lack this.
    pub epochs_exact_from: Option<Offset>,
}

/// The records of a tiered log that have been evicted. There are none unless the start is below the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct History {
    /// The log's start, which its first segment no longer shows.
    pub start_offset: Offset,
    /// Segments that are missing above this are lost. See [`Self::is_confirmed`].
    pub end_offset: Offset,
    /// None of the records is newer. Retention needs this while the store is away.
    pub newest_ms: i64,
}

impl History {
    /// Stands for the time of segments that were lost or corrupt, until the bucket tells it.
    pub(crate) const UNKNOWN_MS: i64 = i64::MAX;

    /// Whether the bucket was seen to reach the end. It may lack segments that the log has lost.
    pub fn is_confirmed(&self) -> bool {
        self.newest_ms != Self::UNKNOWN_MS
    }

    pub fn is_empty(&self) -> bool {
        self.start_offset >= self.end_offset
    }

    fn to_line(self) -> String {
        let Self { start_offset, end_offset, newest_ms } = self;
        with_checksum(&format!(
            "{TIERED_KEY}start={start_offset:019} local_start={end_offset:019} newest_ms={newest_ms:019}"
        ))
    }

    fn parse(file: &str) -> Option<Self> {
        let mut numbers = numbers_in(without_checksum(&file[file.find(TIERED_KEY)?..])?);
        Some(Self {
            start_offset: numbers.next()?,
            end_offset: numbers.next()?,
            newest_ms: numbers.next()?,
        })
    }
}

/// Whether the log with this `partition.metadata` may have records only in the bucket.
pub fn has_evicted_records(file: &str) -> bool {
    History::parse(file).is_some_and(|history| !history.is_empty()) || has_corrupt_history(file)
}

#[cfg(any(test, feature = "testing"))]
pub fn has_corrupt_state(file: &str) -> bool {
    LogState::decode(file) == StateLine::Corrupt
}

fn has_corrupt_history(file: &str) -> bool {
    let line = file.as_bytes().get(FILE_BYTES..FILE_BYTES + TIERED_LINE_BYTES);
    // The later lines begin there if the log is not tiered.
    let is_later = |line: &[u8]| {
        [COPY_KEY, COMPACTED_AGAINST_KEY].iter().any(|key| line.starts_with(key.as_bytes()))
    };
    line.is_some_and(|it| !it.contains(&0) && !is_later(it)) && History::parse(file).is_none()
}

fn numbers_in(line: &str) -> impl Iterator<Item = i64> {
    line.split(' ').filter_map(|it| it.split_once('=')?.1.parse().ok())
}

/// What `partition.metadata` says of the state.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum StateLine {
    Intact(LogState),
    /// The file is Kafka's or of an earlier format, or a crash has torn its first state.
    Absent {
        is_never_compacted: bool,
    },
    Corrupt,
}

impl LogState {
    pub fn of_new_log() -> Self {
        Self { is_never_compacted: true, epochs_exact_from: Some(0), ..Self::default() }
    }

    /// Returns the whole file.
    pub fn encode(&self, topic_id: TopicId) -> String {
        if *self == Self::of_new_log() {
            return encode_partition_metadata(topic_id) + NEW_LOG_LINE;
        }
        let line = format!(
            "{} dirty_from={:019} purged_below={:019} damaged_from={:019}",
            if self.is_never_compacted { NEVER_COMPACTED } else { MAYBE_COMPACTED },
            self.first_dirty_offset,
            self.purged_below,
            self.damaged_from.unwrap_or(-1),
        );
        let mut file = format!("{}\n{}", encode_partition_metadata(topic_id), with_checksum(&line));
        file.extend(self.history.map(History::to_line));
        file.extend(self.copy_id.map(|id| number_line(COPY_KEY, id)));
        file.extend(self.compacted_against.map(compacted_against_line));
        file.extend(self.cut_epoch.map(|epoch| number_line(CUT_KEY, epoch.0.into())));
        if !self.is_never_compacted {
            file.extend(self.epochs_exact_from.map(|offset| number_line(EXACT_KEY, offset)));
        }
        file
    }

    pub fn decode(file: &str) -> StateLine {
        if file.len() == FILE_BYTES && file.ends_with(NEW_LOG_LINE) {
            return StateLine::Intact(Self::of_new_log());
        }
        // A corrupt topic id may have taken a line break with it, or added one.
        let line = file.find("ottla_").and_then(|start| file[start..].lines().next());
        let line = line.unwrap_or_default().trim_end();
        match Self::parse(line).filter(|_| !has_corrupt_history(file)) {
            Some(state) => StateLine::Intact(Self {
                compacted_against: parse_compacted_against(file),
                copy_id: parse_number_line(file, COPY_KEY),
                history: History::parse(file),
                cut_epoch: parse_cut_epoch(file),
                epochs_exact_from: match state.is_never_compacted {
                    true => Some(0),
                    false => parse_number_line(file, EXACT_KEY),
                },
                ..state
            }),
            None if file.trim_end_matches('\0').len() >= FILE_BYTES => StateLine::Corrupt,
            None => StateLine::Absent { is_never_compacted: line.starts_with(NEVER_COMPACTED) },
        }
    }

    fn parse(line: &str) -> Option<Self> {
        let line = without_checksum(line)?;
        let mut offsets = numbers_in(line);
        Some(Self {
            is_never_compacted: line.starts_with(NEVER_COMPACTED),
            first_dirty_offset: offsets.next()?,
            purged_below: offsets.next()?,
            damaged_from: Some(offsets.next()?).filter(|offset| *offset >= 0),
            ..Self::default()
        })
    }
}

fn number_line(key: &str, number: i64) -> String {
    with_checksum(&format!("{key}{number:019}"))
}

fn parse_number_line(file: &str, key: &str) -> Option<i64> {
    without_checksum(&file[file.find(key)?..])?.strip_prefix(key)?.parse().ok()
}

/// Making a cut again would take the records that have followed it.
fn parse_cut_epoch(file: &str) -> Option<LeaderEpoch> {
    let epoch = parse_number_line(file, CUT_KEY).and_then(|it| it.try_into().ok());
    file.contains(CUT_KEY).then_some(LeaderEpoch(epoch.unwrap_or(i32::MAX)))
}

fn compacted_against_line(compacted_against: CompactedAgainst) -> String {
    let epoch = compacted_against.epoch.unwrap_or(LeaderEpoch::NONE).0;
    with_checksum(&format!(
        "{COMPACTED_AGAINST_KEY}until={:019} epoch={epoch:010}",
        compacted_against.until
    ))
}

fn parse_compacted_against(file: &str) -> Option<CompactedAgainst> {
    let mut numbers = numbers_in(without_checksum(&file[file.find(COMPACTED_AGAINST_KEY)?..])?);
    let until = numbers.next()?;
    let epoch = i32::try_from(numbers.next()?).ok()?;
    Some(CompactedAgainst { until, epoch: (epoch >= 0).then_some(LeaderEpoch(epoch)) })
}

fn with_checksum(line: &str) -> String {
    format!("{line}{CHECKSUM_KEY}{:08x}\n", crc32c::crc32c(line.as_bytes()))
}

/// Returns `None` if the checksum is wrong.
fn without_checksum(line: &str) -> Option<&str> {
    let (line, rest) = line.split_once(CHECKSUM_KEY)?;
    (u32::from_str_radix(rest.get(..8)?, 16).ok()? == crc32c::crc32c(line.as_bytes()))
        .then_some(line)
}

fn encode_partition_metadata(topic_id: TopicId) -> String {
    format!("version: 0\ntopic_id: {topic_id}")
}

/// Returns `None` if the file is empty or all zeros, as a crash can leave it.
///
/// # Errors
/// [`MalformedFileError`] for any other invalid content.
pub(crate) fn decode_partition_metadata(text: &str) -> Result<Option<TopicId>, MalformedFileError> {
    if text.trim_matches('\0').is_empty() {
        return Ok(None);
    }
    let mut lines = text.lines();
    if lines.next() != Some("version: 0") {
        return Err(malformed(1, "`version: 0` is expected"));
    }
    let id = lines.next().and_then(|line| line.strip_prefix("topic_id: "));
    let id = id.ok_or_else(|| malformed(2, "`topic_id: ` is expected"))?;
    // A crash while the third line was being added may have left zeros in its place.
    let id = id.split('\0').next().unwrap_or(id);
    id.trim_end().parse().map(Some).map_err(|error| malformed(2, error))
}

/// Returns whether a crash left the topic id incomplete: too short, or partly zeros.
pub(crate) fn is_torn_partition_metadata(bytes: &[u8]) -> bool {
    bytes.get(..encode_partition_metadata(TopicId::NONE).len()).is_none_or(|head| head.contains(&0))
}

/// The whole file of a new log, if `bytes` have its topic id and a torn state.
pub(crate) fn complete_new_file(bytes: &[u8]) -> Option<Vec<u8>> {
    let (head, rest) = bytes.split_at_checked(FILE_BYTES - NEW_LOG_LINE.len())?;
    let written = rest.split(|byte| *byte == 0).next()?;
    // Kafka's file, and that of the first formats, ends with the topic id.
    let is_torn = !rest.is_empty()
        && written.len() < NEW_LOG_LINE.len()
        && NEW_LOG_LINE.as_bytes().starts_with(written)
        && rest[written.len()..].iter().all(|byte| *byte == 0);
    is_torn.then(|| [head, NEW_LOG_LINE.as_bytes()].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_flipped_bit_or_torn_write_gives_another_state() {
        let damaged_from = Some(Offset::MAX);
        let used = LogState {
            first_dirty_offset: 9,
            purged_below: 7,
            damaged_from,
            ..LogState::default()
        };
        for state in [LogState::of_new_log(), used] {
            let (text, intact) = (state.encode(TopicId::NONE), StateLine::Intact(state));
            assert_eq!(text.len(), FILE_BYTES);
            assert_eq!(LogState::decode(&text.replace('\n', "\r\n")), intact);
            for bit in 0..FILE_BYTES * 8 {
                let mut bytes = text.clone().into_bytes();
                bytes[bit / 8] ^= 1 << (bit % 8);
                let line = LogState::decode(&String::from_utf8_lossy(&bytes));
                assert!(line == intact || line == StateLine::Corrupt, "bit {bit}");
                assert_ne!(LogState::decode(&text[..bit / 8]), StateLine::Corrupt);
            }
        }
    }

    #[test]
    fn the_optional_lines_fit_into_one_sector_in_any_combination() {
        let history = History { start_offset: 1, end_offset: 2, newest_ms: 3 };
        for (lines, epoch) in (0..8).zip([None, Some(LeaderEpoch(i32::MAX))].into_iter().cycle()) {
            let state = LogState {
                compacted_against: (lines & 4 > 0).then_some(CompactedAgainst { until: 9, epoch }),
                copy_id: (lines & 2 > 0).then_some(5),
                cut_epoch: (lines & 2 > 0).then_some(LeaderEpoch(6)),
                history: (lines & 1 > 0).then_some(history),
                epochs_exact_from: (lines & 4 > 0).then_some(8),
                ..LogState::default()
            };
            let text = state.encode(TopicId::NONE);
            assert!(text.len() <= 512);
            assert_eq!(LogState::decode(&text), StateLine::Intact(state));
            // A crash has kept the file from shrinking when the log stopped being tiered.
            let plain = LogState { history: None, ..state };
            let shorter = plain.encode(TopicId::NONE);
            let torn = format!("{shorter}{}", &text[shorter.len()..]);
            assert!(
                shorter.len() == FILE_BYTES || LogState::decode(&torn) == StateLine::Intact(plain)
            );
        }
    }

    #[test]
    fn the_line_of_an_earlier_formats_cut_is_passed_over() {
        let state = LogState { copy_id: Some(5), ..LogState::default() };
        let line = "cut_to_source_ms: 0000001700000000000 crc32c=2b58d704\n";
        assert_eq!(
            LogState::decode(&(state.encode(TopicId::NONE) + line)),
            StateLine::Intact(state)
        );
    }

    #[test]
    fn the_file_matches_kafka_and_round_trips() {
        let id: TopicId = "TwABAgMEBQYHCAkKCwwNDg".parse().expect("an id");
        let text = encode_partition_metadata(id);
        assert_eq!(text, "version: 0\ntopic_id: TwABAgMEBQYHCAkKCwwNDg");
        assert_eq!(decode_partition_metadata(&text), Ok(Some(id)));
        assert_eq!(decode_partition_metadata(&format!("{text}\n")), Ok(Some(id)));
        assert_eq!(decode_partition_metadata(""), Ok(None));
        assert!(!is_torn_partition_metadata(text.as_bytes()));
        assert!(is_torn_partition_metadata(&text.as_bytes()[..42]));
        assert!(is_torn_partition_metadata(&[0; 43]));
        for (text, line) in
            [("version: 1\n", 1), ("version: 0\n", 2), ("version: 0\ntopic_id: x", 2)]
        {
            assert_eq!(decode_partition_metadata(text).expect_err(text).line, line);
        }
    }
}
