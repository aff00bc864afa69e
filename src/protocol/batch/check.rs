//! Validates the batches of a Produce request by Kafka's rules.

use bytes::Bytes;

use super::error::BatchFramingError;
use super::rebuild::recompress;
use super::walk::{RecordInfo, walk_records};
use super::{
    BatchError, BatchHeader, Codec, Compression, HEADER_BYTES, InvalidBatchError,
    LOG_OVERHEAD_BYTES, RecordError, RecordErrorKind, RecordErrors, TimestampType, compute_crc,
};
use ottla_base::common::{LeaderEpoch, NO_TIMESTAMP, Offset};

/// The size of the smallest record in the oldest format. A smaller batch length is garbage.
const RECORD_BYTES_MIN: i32 = 14;
/// The combined size of the base offset, length, leader epoch and magic fields.
const UP_TO_MAGIC_BYTES: usize = 17;
/// The first Produce version that allows zstd (KIP-110).
const ZSTD_PRODUCE_VERSION_MIN: i16 = 7;

/// A batch that is known to be valid, because it passed [`check_with_budget`] or the broker built
/// it. Logs accept no other batches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckedBatch {
    /// Exactly one batch, as the producer sent it unless it had to be recompressed.
    pub bytes: Bytes,
    pub header: BatchHeader,
    /// The largest record timestamp, regardless of what the header claims, or -1 if there is none.
    pub max_timestamp: i64,
    /// The offset delta of the first record with `max_timestamp`.
    pub offset_delta_of_max_timestamp: i32,
}

impl CheckedBatch {
    /// Encodes the header that the log writes in front of the unchanged `bytes[HEADER_BYTES..]`.
    /// `append_time_ms` is the timestamp for LogAppendTime, or `None` for CreateTime.
    pub fn patched_header(
        &self,
        base_offset: Offset,
        leader_epoch: LeaderEpoch,
        append_time_ms: Option<i64>,
    ) -> [u8; HEADER_BYTES] {
        let body = &self.bytes[HEADER_BYTES..];
        self.header.encode_for_append(
            body,
            base_offset,
            leader_epoch,
            append_time_ms,
            self.max_timestamp,
        )
    }
}

/// The topic settings that a batch is validated against.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchRules {
    /// `max.message.bytes`
    pub max_bytes: usize,
    /// `max.decompressed.message.bytes`, which limits each record of a compressed batch.
    pub max_record_bytes: i32,
    /// Whether `cleanup.policy` includes `compact`, in which case every record needs a key.
    pub is_compacted: bool,
    /// `message.timestamp.type`
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`
    pub timestamp_after_max_ms: i64,
    pub now_ms: i64,
    /// `compression.type`, or `None` to keep the producer's codec.
    pub codec: Option<Codec>,
}

impl BatchRules {
    /// The rules of a topic with default settings.
    pub fn defaults(now_ms: i64) -> Self {
        Self {
            max_bytes: 1_048_588,
            max_record_bytes: i32::MAX - 8,
            is_compacted: false,
            timestamp_type: TimestampType::CreateTime,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: 3_600_000,
            now_ms,
            codec: None,
        }
    }
}

/// Returns the one batch that a Produce request may carry for a partition. An incomplete batch
/// after it is ignored.
///
/// # Errors
/// [`BatchError::Framing`], [`BatchError::Invalid`], [`BatchError::ZstdUnsupported`] or
/// [`BatchError::UnknownCodec`]; [`BatchError::Corrupt`] if the batch is too small for its header
/// or is followed by garbage.
pub fn extract_single_batch(bytes: &Bytes, produce_version: i16) -> Result<Bytes, BatchError> {
    let size_bytes = first_batch_size(bytes)?.ok_or(InvalidBatchError::NoBatch)?;
    let magic = bytes[UP_TO_MAGIC_BYTES - 1] as i8;
    if magic != 2 {
        return Err(InvalidBatchError::Magic(magic).into());
    }
    let header = BatchHeader::parse(&bytes[..size_bytes])?;
    if produce_version < ZSTD_PRODUCE_VERSION_MIN && header.compression()? == Compression::Zstd {
        return Err(BatchError::ZstdUnsupported { version: produce_version });
    }
    match first_batch_size(&bytes[size_bytes..]) {
        Ok(None) => Ok(bytes.slice(..size_bytes)),
        Ok(Some(_)) => Err(InvalidBatchError::MultipleBatches.into()),
        Err(_) => Err(BatchError::Corrupt { size_bytes, crc: header.crc }),
    }
}

/// Returns the [`BatchError::Framing`] that [`extract_single_batch`] would report, if any. Such an
/// error fails the whole request.
pub fn find_framing_error(bytes: &[u8]) -> Option<BatchError> {
    first_batch_size(bytes).err()
}

/// Returns the size of the first batch, or `None` if it is incomplete.
fn first_batch_size(bytes: &[u8]) -> Result<Option<usize>, BatchError> {
    let Some(length) = bytes.get(8..LOG_OVERHEAD_BYTES) else { return Ok(None) };
    let length = i32::from_be_bytes([length[0], length[1], length[2], length[3]]);
    if length < RECORD_BYTES_MIN {
        return Err(BatchError::Framing(BatchFramingError::Size(length)));
    }
    let Some(magic) = bytes.get(UP_TO_MAGIC_BYTES - 1).map(|magic| *magic as i8) else {
        return Ok(None);
    };
    if !(0..=2).contains(&magic) {
        return Err(BatchError::Framing(BatchFramingError::Magic(magic)));
    }
    let size_bytes = LOG_OVERHEAD_BYTES + length as usize;
    Ok((size_bytes <= bytes.len()).then_some(size_bytes))
}

/// Compressing a byte, or decoding one that barely expands, takes about as long as producing this
/// many bytes of decompressed output.
const SLOW_BYTE_COST: usize = 8;

/// The remaining validation budget of one request. Batch sizes alone do not bound the cost: a
/// kilobyte of zstd can hold a million records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CheckBudget {
    /// The remaining codec work, measured in decompressed bytes.
    pub work_bytes: usize,
    /// How many more record errors the response may list. A batch can always list its first three.
    pub listed_errors: usize,
}

impl CheckBudget {
    /// The budget on a connection's thread, where more work would delay other connections.
    pub const PER_REQUEST: Self = Self { work_bytes: 16 << 20, listed_errors: 20_000 };

    /// Lifts the work limit, for use on a thread that may block.
    #[must_use]
    pub fn with_unlimited_work(self) -> Self {
        Self { work_bytes: usize::MAX, ..self }
    }

    fn charge_slow_bytes(&mut self, bytes: usize) -> Result<(), BatchError> {
        let remaining = self.work_bytes.checked_sub(bytes.saturating_mul(SLOW_BYTE_COST));
        remaining.map(|remaining| self.work_bytes = remaining).ok_or(BatchError::BudgetExceeded)
    }
}

/// Like [`check_with_budget`], but without a work limit.
///
/// # Errors
/// The same as [`check_with_budget`], except for `BudgetExceeded`.
pub fn check(batch: &Bytes, rules: &BatchRules) -> Result<CheckedBatch, BatchError> {
    check_with_budget(batch, rules, &mut CheckBudget::PER_REQUEST.with_unlimited_work())
}

/// Validates a batch from [`extract_single_batch`], applying Kafka's rules in Kafka's order.
///
/// Uncompressed records are read in place, and compressed ones are streamed in constant memory. The
/// producer's bytes are reused unless the topic requires a different codec.
///
/// # Errors
/// Any [`BatchError`] except `Framing` and `ZstdUnsupported`.
pub fn check_with_budget(
    batch: &Bytes,
    rules: &BatchRules,
    budget: &mut CheckBudget,
) -> Result<CheckedBatch, BatchError> {
    let header = BatchHeader::parse(batch)?;
    if header.base_offset != 0 {
        return Err(InvalidBatchError::BaseOffset(header.base_offset).into());
    }
    let size_bytes = header.size_bytes();
    let max_bytes = rules.max_bytes;
    if size_bytes > max_bytes {
        return Err(BatchError::TooLarge { size_bytes, max_bytes });
    }
    if size_bytes != batch.len() || header.crc != compute_crc(batch) {
        return Err(BatchError::Corrupt { size_bytes, crc: header.crc });
    }
    let compression = header.compression()?;
    check_header(&header)?;
    if compression != Compression::None {
        budget.charge_slow_bytes(size_bytes)?;
    }
    let work_bytes = budget.work_bytes;
    let mut validator = RecordValidator::new(rules, &header, compression, budget.listed_errors);
    walk_records(
        batch,
        &header,
        rules.max_record_bytes,
        &mut budget.work_bytes,
        #[inline(always)]
        |record| validator.visit(record),
    )?;
    if validator.errors.count > 0 {
        budget.listed_errors = budget.listed_errors.saturating_sub(validator.errors.listed.len());
        return Err(BatchError::InvalidRecords(validator.errors));
    }
    let (header, bytes) = match rules.codec.filter(|codec| codec.compression != compression) {
        Some(codec) => {
            let decompressed_bytes = work_bytes - budget.work_bytes;
            budget.charge_slow_bytes(size_bytes.max(decompressed_bytes))?;
            recompress(batch, codec, max_bytes)?
        }
        None if compression != Compression::None && !validator.has_consecutive_offsets => {
            // Kafka would have to rewrite such a batch, and fails when it tries.
            let reason = "offsets of compressed records are not consecutive";
            return Err(BatchError::Undecodable(reason.to_owned()));
        }
        None => (header, batch.clone()),
    };
    Ok(CheckedBatch {
        bytes,
        header,
        max_timestamp: validator.max_timestamp,
        offset_delta_of_max_timestamp: validator.offset_delta_of_max_timestamp,
    })
}

fn check_header(header: &BatchHeader) -> Result<(), InvalidBatchError> {
    let last_offset_delta = header.last_offset_delta;
    let count = header.records_count;
    if last_offset_delta < 0 {
        return Err(InvalidBatchError::OffsetRange(last_offset_delta));
    }
    if count <= 0 {
        return Err(InvalidBatchError::RecordCount(count));
    }
    if count != last_offset_delta.wrapping_add(1) {
        return Err(InvalidBatchError::CountMismatch { last_offset_delta, count });
    }
    if header.is_control() {
        return Err(InvalidBatchError::ControlBatch);
    }
    if header.has_producer_id() && header.base_sequence < 0 {
        return Err(InvalidBatchError::Sequence(header.base_sequence));
    }
    Ok(())
}

/// Checks each record against the topic's rules and tracks the largest timestamp.
struct RecordValidator<'a> {
    rules: &'a BatchRules,
    has_log_append_time: bool,
    is_compressed: bool,
    errors: RecordErrors,
    listed_errors_max: usize,
    max_timestamp: i64,
    offset_delta_of_max_timestamp: i32,
    has_consecutive_offsets: bool,
    /// The timestamp of the last valid record. Most records repeat it and need no timestamp check.
    last_valid_timestamp: Option<i64>,
}

impl<'a> RecordValidator<'a> {
    fn new(
        rules: &'a BatchRules,
        header: &BatchHeader,
        compression: Compression,
        listed_errors_max: usize,
    ) -> Self {
        Self {
            rules,
            has_log_append_time: header.timestamp_type() == TimestampType::LogAppendTime,
            is_compressed: compression != Compression::None,
            errors: RecordErrors::default(),
            listed_errors_max,
            max_timestamp: NO_TIMESTAMP,
            offset_delta_of_max_timestamp: 0,
            has_consecutive_offsets: true,
            last_valid_timestamp: None,
        }
    }

    #[inline(always)]
    fn visit(&mut self, record: RecordInfo) {
        self.has_consecutive_offsets &= record.offset_delta == record.index;
        let lacks_key = self.rules.is_compacted && record.key_size < 0;
        if self.last_valid_timestamp != Some(record.timestamp) || lacks_key {
            self.validate(record);
        }
    }

    #[inline(never)]
    fn validate(&mut self, record: RecordInfo) {
        if record.timestamp > self.max_timestamp {
            self.max_timestamp = record.timestamp;
            self.offset_delta_of_max_timestamp = record.index;
        }
        match self.find_error(&record) {
            Some(kind) => self.reject(RecordError { batch_index: record.index, kind }),
            None => self.last_valid_timestamp = Some(record.timestamp),
        }
    }

    #[cold]
    fn reject(&mut self, error: RecordError) {
        self.errors.count += 1;
        self.errors.null_key_count += u32::from(error.kind == RecordErrorKind::NullKey);
        if self.errors.listed.len() < self.listed_errors_max.max(RecordErrors::QUOTED_MAX) {
            self.errors.listed.push(error);
        }
    }

    #[inline]
    fn find_error(&self, record: &RecordInfo) -> Option<RecordErrorKind> {
        let rules = self.rules;
        if rules.is_compacted && record.key_size < 0 {
            return Some(RecordErrorKind::NullKey);
        }
        let timestamp = record.timestamp;
        let offset = i64::from(record.offset_delta);
        if rules.timestamp_type == TimestampType::CreateTime && timestamp != NO_TIMESTAMP {
            let age = rules.now_ms.wrapping_sub(timestamp);
            let is_out_of_range = age > rules.timestamp_before_max_ms
                || age.wrapping_neg() > rules.timestamp_after_max_ms;
            return is_out_of_range.then(|| RecordErrorKind::Timestamp {
                timestamp,
                offset,
                earliest: rules.now_ms.wrapping_sub(rules.timestamp_before_max_ms),
                latest: rules.now_ms.wrapping_add(rules.timestamp_after_max_ms),
            });
        }
        self.has_log_append_time.then_some(RecordErrorKind::AppendTime {
            offset,
            timestamp,
            key_size: record.key_size,
            value_size: record.value_size,
            compressed: self.is_compressed,
        })
    }
}

#[cfg(test)]
#[path = "check_tests.rs"]
mod tests;
