//! Batch errors, and the messages that Kafka returns to producers for them.

use std::fmt::{self, Display};

/// The reason why a batch is rejected or cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The size or magic is invalid in every format version. As in Kafka, all partitions of the
    /// request then fail as corrupt.
    #[error("no record batch: {0}")]
    Framing(BatchFramingError),
    /// The CRC or length is wrong. The batch may have been damaged in transit, so a retry can work.
    #[error("record batch is corrupt: size {size_bytes}, stored crc {crc}")]
    Corrupt { size_bytes: usize, crc: u32 },
    /// The compressed size exceeds `max.message.bytes`.
    #[error("record batch of {size_bytes} bytes, at most {max_bytes} are allowed")]
    TooLarge { size_bytes: usize, max_bytes: usize },
    /// The batch uses zstd in a Produce version that predates it.
    #[error("Produce v{version} may not hold zstd batches")]
    ZstdUnsupported { version: i16 },
    /// The batch violates the format. A retry would fail again.
    #[error("invalid record batch: {0}")]
    Invalid(#[from] InvalidBatchError),
    /// Individual records violate the topic's rules. The response lists them (KIP-467).
    #[error("{} records rejected, the first is number {}", .0.count, .0.listed[0].batch_index)]
    InvalidRecords(RecordErrors),
    /// Validation ran out of budget before reaching a result. The caller should repeat it on a
    /// thread that may block.
    #[error("validating the batch exceeded the request's work budget")]
    BudgetExceeded,
    /// The payload cannot be decompressed. Kafka reports this as UNKNOWN_SERVER_ERROR.
    #[error("cannot decode the records: {0}")]
    Undecodable(String),
    /// The codec id is unknown. Kafka has no specific error code for this either.
    #[error("compression type {0} is unknown")]
    UnknownCodec(i16),
}

/// See [`BatchError::Framing`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BatchFramingError {
    #[error("size {0} is below the minimum record size")]
    Size(i32),
    #[error("magic {0} is unknown")]
    Magic(i8),
}

/// The format rule that a batch violates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidBatchError {
    #[error("no batch")]
    NoBatch,
    #[error("more than one batch")]
    MultipleBatches,
    #[error("magic {0} instead of 2")]
    Magic(i8),
    #[error("base offset {0} instead of 0")]
    BaseOffset(i64),
    #[error("last offset delta {0}")]
    OffsetRange(i32),
    #[error("{0} records")]
    RecordCount(i32),
    #[error("last offset delta {last_offset_delta} with {count} records")]
    CountMismatch { last_offset_delta: i32, count: i32 },
    #[error("a client may not write control records")]
    ControlBatch,
    #[error("sequence {0} with a producer id")]
    Sequence(i32),
    #[error("record {index}: {reason}")]
    Record { index: i32, reason: &'static str },
    #[error("trailing bytes after the last record")]
    TrailingBytes,
}

/// The records of one batch that violate the topic's rules.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecordErrors {
    /// The first errors, as many as the [`CheckBudget`](super::CheckBudget) allows.
    pub listed: Vec<RecordError>,
    pub count: u32,
    /// The number of records without a key. All other errors concern timestamps.
    pub null_key_count: u32,
}

impl RecordErrors {
    /// The number of errors quoted in the partition's error message.
    pub(super) const QUOTED_MAX: usize = 3;

    pub fn has_timestamp_error(&self) -> bool {
        self.count > self.null_key_count
    }
}

/// One record that violates the topic's rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordError {
    /// The zero-based index of the record in its batch.
    pub batch_index: i32,
    pub kind: RecordErrorKind,
}

/// The rule that a record violates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordErrorKind {
    /// The record has no key although the topic is compacted.
    NullKey,
    /// The CreateTime is outside `message.timestamp.before.max.ms` or `.after.max.ms`.
    Timestamp { timestamp: i64, offset: i64, earliest: i64, latest: i64 },
    /// The producer set the LogAppendTime bit itself.
    AppendTime { offset: i64, timestamp: i64, key_size: i32, value_size: i32, compressed: bool },
}

impl RecordError {
    /// Kafka's error message for this record.
    pub fn message(&self, partition: &dyn Display) -> String {
        use RecordErrorKind::{AppendTime, NullKey, Timestamp};
        match self.kind {
            NullKey => format!(
                "Compacted topic cannot accept message without key in topic partition {partition}"
            ),
            Timestamp { timestamp, offset, earliest, latest } => format!(
                "Timestamp {timestamp} of message with offset {offset} is out of range. \
                 The timestamp should be within [{earliest}, {latest}]"
            ),
            AppendTime { offset, timestamp, key_size, value_size, compressed } => {
                format!(
                    "Invalid timestamp type in message {}DefaultRecord(offset={offset}, \
                 timestamp={timestamp}, key={} bytes, value={} bytes). Producer should not set \
                 timestamp type to LogAppendTime.",
                    if compressed { "Partial" } else { "" },
                    key_size.max(0),
                    value_size.max(0),
                )
            }
        }
    }
}

impl BatchError {
    /// Kafka's error message for the partition, or `None` if Kafka sends none for this error.
    pub fn message(&self, partition: &dyn Display) -> Option<String> {
        let errors = match self {
            Self::InvalidRecords(errors) => errors,
            Self::Framing(BatchFramingError::Magic(magic)) => {
                return Some(format!("Invalid magic found in record: {magic}"));
            }
            Self::Framing(BatchFramingError::Size(size)) => {
                return Some(format!(
                    "Record size {size} is less than the minimum record overhead (14)"
                ));
            }
            _ => return None,
        };
        if errors.has_timestamp_error() {
            return Some(
                "One or more records have been rejected due to invalid timestamp".to_owned(),
            );
        }
        let quoted = errors.listed.iter().take(RecordErrors::QUOTED_MAX);
        let messages: Vec<String> =
            quoted.map(|error| RecordErrorDisplay(error, partition).to_string()).collect();
        Some(format!(
            "One or more records have been rejected due to {} record errors in total, and only \
             showing the first three errors at most: [{}]",
            errors.count,
            messages.join(", ")
        ))
    }
}

/// Formats a record error, given its partition, like `RecordError.toString` in Kafka.
struct RecordErrorDisplay<'a>(&'a RecordError, &'a dyn Display);

impl Display for RecordErrorDisplay<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(error, partition) = self;
        let message = error.message(partition);
        write!(f, "RecordError(batchIndex={}, message='{message}')", error.batch_index)
    }
}
