//! Record batches of format v2 (magic 2), as producers send them, logs keep them and consumers
//! get them. Lives here: the header view, the CRC, Kafka's rules for a client's batch
//! ([`shape`], [`check`]), iteration over records, [`BatchBuilder`], the codecs behind them.
//! May not live here: I/O, producer state, offsets of a log, Kafka error codes (`broker::border`
//! maps [`BatchError`]). A client's batch is never re-encoded unless the topic asks for another
//! codec. Source: protocol guide, "Record Batch".

#[cfg(test)]
mod bounds_tests;
mod builder;
mod check;
mod codec;
mod decompress;
mod error;
mod header;
mod rebuild;
mod records;
mod scan;
mod walk;

pub use builder::{BatchBuilder, BatchProducer, EndTxnMarker};
pub use check::{
    BatchRules, CheckBudget, CheckedBatch, check, check_with_budget, extract_single_batch,
    find_framing_error,
};
pub use codec::{Codec, Compression};
pub use error::{
    BatchError, BatchFramingError, InvalidBatchError, RecordError, RecordErrorKind, RecordErrors,
};
pub use header::{BatchHeader, HEADER_BYTES, LOG_OVERHEAD_BYTES, TimestampType, compute_crc};
pub use rebuild::{build_empty_batch, retain_records};
pub use records::{Record, RecordHeader, RecordIter, batches, records, records_with_limit};
pub use scan::{RecordScanner, RecordStamp, RecordSummary};
