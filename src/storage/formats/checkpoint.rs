//! Kafka's checkpoint file format: a version line (0), a count line, then one line per row.
//!
//! The four offset checkpoints of a log directory have `topic partition offset` rows.

use std::collections::BTreeMap;
use std::fmt;

use ottla_base::common::{IntoBTree, Offset, TopicName, TopicPartition};

pub(crate) const RECOVERY_POINT_FILE: &str = "recovery-point-offset-checkpoint";
pub(crate) const LOG_START_FILE: &str = "log-start-offset-checkpoint";
pub(crate) const CLEANER_FILE: &str = "cleaner-offset-checkpoint";
pub(crate) const HIGH_WATERMARK_FILE: &str = "replication-offset-checkpoint";

const VERSION: &str = "0";

/// A syntax error in a checkpoint or another text file of a log directory.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {reason}")]
pub struct MalformedFileError {
    pub line: usize,
    pub reason: String,
}

pub(crate) fn malformed(line: usize, reason: impl ToString) -> MalformedFileError {
    MalformedFileError { line, reason: reason.to_string() }
}

pub(crate) fn encode<R: fmt::Display>(rows: impl ExactSizeIterator<Item = R>) -> Vec<u8> {
    let mut out = format!("{VERSION}\n{}\n", rows.len());
    for row in rows {
        // Writing to a string cannot fail.
        let _ = fmt::Write::write_fmt(&mut out, format_args!("{row}\n"));
    }
    out.into_bytes()
}

/// Returns the rows with their line numbers.
///
/// # Errors
/// [`MalformedFileError`] if the version is unknown or the row count is wrong.
pub(crate) fn decode(bytes: &[u8]) -> Result<Vec<(usize, &str)>, MalformedFileError> {
    let text = std::str::from_utf8(bytes).map_err(|_| malformed(1, "not UTF-8 text"))?;
    let mut lines = text.lines().enumerate().map(|(index, line)| (index + 1, line));
    if lines.next().is_none_or(|(_, line)| line != VERSION) {
        return Err(malformed(1, "expected version 0"));
    }
    let count = lines.next().and_then(|(_, line)| line.parse::<usize>().ok());
    let count = count.ok_or_else(|| malformed(2, "expected the number of rows"))?;
    let rows: Vec<(usize, &str)> = lines.collect();
    if rows.len() != count {
        return Err(malformed(2, format!("expected {count} rows, found {}", rows.len())));
    }
    Ok(rows)
}

/// An offset for each log of a directory.
pub(crate) type CheckpointOffsets = BTreeMap<TopicPartition, Offset>;

pub(crate) fn encode_offsets(offsets: &CheckpointOffsets) -> Vec<u8> {
    encode(offsets.iter().map(|(TopicPartition { topic, partition }, offset)| {
        fmt::from_fn(move |f| write!(f, "{topic} {partition} {offset}"))
    }))
}

/// Parses an offset checkpoint.
///
/// # Errors
/// [`MalformedFileError`] with the first invalid line.
pub(crate) fn decode_offsets(bytes: &[u8]) -> Result<CheckpointOffsets, MalformedFileError> {
    let lines = decode(bytes)?;
    let mut rows = Vec::with_capacity(lines.len());
    let mut name = TopicName::default();
    for (number, line) in lines {
        let invalid = || malformed(number, format!("invalid offset row `{line}`"));
        let mut words = line.split(' ');
        let (Some(topic), Some(partition), Some(offset), None) =
            (words.next(), words.next(), words.next(), words.next())
        else {
            return Err(invalid());
        };
        let partition = partition.parse().map_err(|_| invalid())?;
        let offset = offset.parse().map_err(|_| invalid())?;
        if *name != *topic {
            name = topic.into();
        }
        rows.push((TopicPartition::new(name.clone(), partition), offset));
    }
    Ok(rows.into_iter().into_btree_map())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn encoding_matches_kafka() {
        let offsets = [(TopicPartition::new("orders", 3), 42), (TopicPartition::new("a", 0), 7)];
        let offsets: CheckpointOffsets = offsets.into_iter().collect();
        assert_eq!(encode_offsets(&offsets), b"0\n2\na 0 7\norders 3 42\n");
        assert_eq!(encode_offsets(&CheckpointOffsets::new()), b"0\n0\n");
    }

    #[test]
    fn a_decoding_error_names_its_line() {
        #[rustfmt::skip]
        let table: [(&[u8], usize); 7] = [
            (b"",                     1),
            (b"1\n0\n",               1),
            (b"0\n",                  2),
            (b"0\n2\na 0 7\n",        2),
            (b"0\n1\na 0\n",          3),
            (b"0\n2\na 0 7\na x 7\n", 4),
            (b"0\n1\na 0 7 7\n",      3),
        ];
        for (bytes, line) in table {
            let error = decode_offsets(bytes).expect_err("damaged");
            assert_eq!(error.line, line, "{}: {error}", String::from_utf8_lossy(bytes));
        }
    }

    proptest! {
        #[test]
        fn offsets_round_trip(rows in proptest::collection::btree_map(("[a-z.-]{1,5}", 0i32..9), 0i64.., 0..9)) {
            let offsets: CheckpointOffsets = rows.into_iter().map(|((topic, partition), offset)| (TopicPartition::new(topic, partition), offset)).collect();
            prop_assert_eq!(decode_offsets(&encode_offsets(&offsets)), Ok(offsets));
        }
    }
}
