//! Kafka's rules for a batch that a client sends.

use bytes::Bytes;

use super::error::BatchFramingError;
use super::rebuild::recompress;
use super::walk::{RecordInfo, walk_records};
use super::{
    BatchError, BatchHeader, Codec, Compression, HEADER_BYTES, InvalidBatchError,
    LOG_OVERHEAD_BYTES, RecordError, RecordErrorKind, RecordErrors, TimestampType, compute_crc,
};
use crate::common::{LeaderEpoch, NO_TIMESTAMP, Offset};

/// Size of the smallest record of the oldest format; a smaller batch length is noise.
const RECORD_BYTES_MIN: i32 = 14;
/// Base offset, length, leader epoch, magic.
const UP_TO_MAGIC_BYTES: usize = 17;
/// First Produce version that may hold zstd (KIP-110).
const ZSTD_PRODUCE_VERSION_MIN: i16 = 7;

/// A batch whose bytes are known to be whole and by the rules: a client's after [`check`], or one
/// that we built. Logs take nothing else.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckedBatch {
    /// The whole batch and nothing more, as the producer sent it.
    pub bytes: Bytes,
    pub header: BatchHeader,
    /// Of the records, whatever the header says; -1 if none has a timestamp.
    pub max_timestamp: i64,
    /// Which record (the first such) has it.
    pub offset_delta_of_max_timestamp: i32,
}

impl CheckedBatch {
    /// The header to write before the untouched `bytes[HEADER_BYTES..]`.
    /// - `append_time_ms`: the time for LogAppendTime, `None` for CreateTime.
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

/// What a topic asks of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchRules {
    /// `max.message.bytes`
    pub max_bytes: usize,
    /// `max.decompressed.message.bytes`: of a record in a compressed batch.
    pub max_record_bytes: i32,
    /// `cleanup.policy` has `compact`: every record needs a key.
    pub is_compacted: bool,
    /// `message.timestamp.type`
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`
    pub timestamp_after_max_ms: i64,
    pub now_ms: i64,
    /// `compression.type`; `None`: as the producer did.
    pub codec: Option<Codec>,
}

impl BatchRules {
    /// A topic with all defaults.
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

/// The only batch of a partition in a Produce request, header included, cut from bytes that
/// follow it without being a batch.
///
/// # Errors
/// [`BatchError::Unreadable`], [`BatchError::Invalid`], [`BatchError::ZstdTooEarly`],
/// [`BatchError::UnknownCodec`];
/// [`BatchError::Corrupt`] for a batch too small for its header.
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

/// The [`BatchError::Unreadable`] that [`shape`] would find, for which a whole request is refused.
pub fn find_framing_error(bytes: &[u8]) -> Option<BatchError> {
    first_batch_size(bytes).err()
}

/// How long the batch at the front is; `None` when it is not all there.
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

/// Compressing a byte, or decoding one that hardly expands, takes as long as decompressing about so
/// many.
const SLOW_BYTE_COST: usize = 8;

/// What the batches of one request may still cost. Their sizes do not tell: a kilobyte of zstd can
/// hold a million records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CheckBudget {
    /// Work of the codecs, in decompressed bytes.
    pub work_bytes: usize,
    /// Refused records that the answer may name, besides the first three of each batch.
    pub listed_errors: usize,
}

impl CheckBudget {
    /// For a request on its connection's thread, where others would notice more.
    pub const PER_REQUEST: Self = Self { work_bytes: 16 << 20, listed_errors: 20_000 };

    /// For a thread that may take its time.
    #[must_use]
    pub fn with_unlimited_work(self) -> Self {
        Self { work_bytes: usize::MAX, ..self }
    }

    fn charge_slow_bytes(&mut self, bytes: usize) -> Result<(), BatchError> {
        let left = self.work_bytes.checked_sub(bytes.saturating_mul(SLOW_BYTE_COST));
        left.map(|left| self.work_bytes = left).ok_or(BatchError::BudgetExceeded)
    }
}

/// As [`check_within`], however long it takes.
///
/// # Errors
/// The same, but for `Heavy`.
pub fn check(batch: &Bytes, rules: &BatchRules) -> Result<CheckedBatch, BatchError> {
    check_with_budget(batch, rules, &mut CheckBudget::PER_REQUEST.with_unlimited_work())
}

/// Checks the batch that [`shape`] cut out, by all of Kafka's rules and in its order.
/// Uncompressed records are walked in place; compressed ones as a stream in constant memory. The
/// bytes stay the producer's, unless the topic has a codec of its own.
///
/// # Errors
/// Every [`BatchError`] but `Unreadable` and `ZstdTooEarly`.
pub fn check_with_budget(
    batch: &Bytes,
    rules: &BatchRules,
    allowance: &mut CheckBudget,
) -> Result<CheckedBatch, BatchError> {
    let header = BatchHeader::parse(batch)?;
    if header.base_offset != 0 {
        return Err(InvalidBatchError::BaseOffset(header.base_offset).into());
    }
    let (size_bytes, max_bytes) = (header.size_bytes(), rules.max_bytes);
    if size_bytes > max_bytes {
        return Err(BatchError::TooLarge { size_bytes, max_bytes });
    }
    if size_bytes != batch.len() || header.crc != compute_crc(batch) {
        return Err(BatchError::Corrupt { size_bytes, crc: header.crc });
    }
    let compression = header.compression()?;
    check_header(&header)?;
    if compression != Compression::None {
        allowance.charge_slow_bytes(size_bytes)?;
    }
    let work_bytes = allowance.work_bytes;
    let mut pass = RecordValidator::new(rules, &header, compression, allowance.listed_errors);
    walk_records(batch, &header, rules.max_record_bytes, &mut allowance.work_bytes, |seen| {
        pass.visit(seen)
    })?;
    if pass.errors.count > 0 {
        allowance.listed_errors = allowance.listed_errors.saturating_sub(pass.errors.listed.len());
        return Err(BatchError::InvalidRecords(pass.errors));
    }
    let (header, bytes) = match rules.codec.filter(|codec| codec.compression != compression) {
        Some(codec) => {
            let decompressed_bytes = work_bytes - allowance.work_bytes;
            allowance.charge_slow_bytes(size_bytes.max(decompressed_bytes))?;
            recompress(batch, codec, max_bytes)?
        }
        None if compression != Compression::None && !pass.has_consecutive_offsets => {
            // Kafka would have to rewrite the batch here, and fails to.
            let why = "offsets of compressed records have holes";
            return Err(BatchError::Undecodable(why.to_owned()));
        }
        None => (header, batch.clone()),
    };
    Ok(CheckedBatch {
        bytes,
        header,
        max_timestamp: pass.max_timestamp,
        offset_delta_of_max_timestamp: pass.offset_delta_of_max_timestamp,
    })
}

fn check_header(header: &BatchHeader) -> Result<(), InvalidBatchError> {
    let (last_offset_delta, count) = (header.last_offset_delta, header.records_count);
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

/// What the walk over the records gathers.
struct RecordValidator<'a> {
    rules: &'a BatchRules,
    has_log_append_time: bool,
    is_compressed: bool,
    errors: RecordErrors,
    listed_errors_max: usize,
    max_timestamp: i64,
    offset_delta_of_max_timestamp: i32,
    has_consecutive_offsets: bool,
    /// Of the last record without a fault. Most records have the timestamp of the one before.
    last_valid_timestamp: Option<i64>,
}

impl<'a> RecordValidator<'a> {
    fn new(
        rules: &'a BatchRules,
        header: &BatchHeader,
        compression: Compression,
        named_max: usize,
    ) -> Self {
        Self {
            rules,
            has_log_append_time: header.timestamp_type() == TimestampType::LogAppendTime,
            is_compressed: compression != Compression::None,
            errors: RecordErrors::default(),
            listed_errors_max: named_max,
            max_timestamp: NO_TIMESTAMP,
            offset_delta_of_max_timestamp: 0,
            has_consecutive_offsets: true,
            last_valid_timestamp: None,
        }
    }

    #[inline]
    fn visit(&mut self, seen: RecordInfo) {
        self.has_consecutive_offsets &= seen.offset_delta == seen.index;
        let lacks_key = self.rules.is_compacted && seen.key_size < 0;
        if self.last_valid_timestamp != Some(seen.timestamp) || lacks_key {
            self.validate(seen);
        }
    }

    #[inline(never)]
    fn validate(&mut self, seen: RecordInfo) {
        if seen.timestamp > self.max_timestamp {
            self.max_timestamp = seen.timestamp;
            self.offset_delta_of_max_timestamp = seen.index;
        }
        match self.find_error(&seen) {
            Some(kind) => self.reject(RecordError { batch_index: seen.index, kind }),
            None => self.last_valid_timestamp = Some(seen.timestamp),
        }
    }

    #[cold]
    fn reject(&mut self, fault: RecordError) {
        self.errors.count += 1;
        self.errors.null_key_count += u32::from(fault.kind == RecordErrorKind::NullKey);
        if self.errors.listed.len() < self.listed_errors_max.max(RecordErrors::QUOTED_MAX) {
            self.errors.listed.push(fault);
        }
    }

    #[inline]
    fn find_error(&self, seen: &RecordInfo) -> Option<RecordErrorKind> {
        let rules = self.rules;
        if rules.is_compacted && seen.key_size < 0 {
            return Some(RecordErrorKind::NullKey);
        }
        let (timestamp, offset) = (seen.timestamp, i64::from(seen.offset_delta));
        if rules.timestamp_type == TimestampType::CreateTime && timestamp != NO_TIMESTAMP {
            let age = rules.now_ms.wrapping_sub(timestamp);
            let outside = age > rules.timestamp_before_max_ms
                || age.wrapping_neg() > rules.timestamp_after_max_ms;
            return outside.then(|| RecordErrorKind::Timestamp {
                timestamp,
                offset,
                earliest: rules.now_ms.wrapping_sub(rules.timestamp_before_max_ms),
                latest: rules.now_ms.wrapping_add(rules.timestamp_after_max_ms),
            });
        }
        self.has_log_append_time.then_some(RecordErrorKind::AppendTime {
            offset,
            timestamp,
            key_size: seen.key_size,
            value_size: seen.value_size,
            compressed: self.is_compressed,
        })
    }
}

#[cfg(test)]
#[path = "check_tests.rs"]
mod tests;
