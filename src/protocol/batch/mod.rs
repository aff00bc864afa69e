//! Record batches in format v2 (magic 2), which producers, logs and consumers all share. See
//! "Record Batch" in Kafka's protocol guide.
//!
//! - `header.rs`: the batch header and the CRC.
//! - `check.rs`, `walk.rs`: validation of a client's batch, and its hot loop over the records.
//! - `records.rs`: an iterator over fully decoded records.
//! - `scan.rs`: [`RecordScanner`], for callers that do not need record values.
//! - `builder.rs`, `rebuild.rs`: building new batches, and filtering or recompressing existing
//!   ones.
//! - `codec.rs`, `decompress.rs`: compression and decompression.
//! - `legacy.rs`: the two earlier formats, which only the console consumers read.
//!
//! # Invariants
//!
//! - Produce re-encodes a client's batch only if the topic requires a different codec.
//! - Validation, scanning and rebuilding stream the decompressed records instead of buffering them
//!   (decision D11).
//!
//! I/O, producer state and offset assignment do not belong here. `broker` maps [`BatchError`] to
//! Kafka's error codes.

#[cfg(test)]
mod bounds_tests;
mod builder;
mod check;
mod codec;
mod decompress;
mod error;
mod header;
mod legacy;
mod rebuild;
mod records;
mod scan;
mod walk;

pub use builder::{BatchBuilder, BatchProducer, EndTxnMarker, parse_txn_marker};
pub use check::check;
pub use check::{
    BatchRules, CheckBudget, CheckedBatch, check_with_budget, extract_single_batch,
    find_framing_error,
};
pub use codec::{Codec, Compression};
pub use decompress::{block_bytes_max, decompress};
pub use error::{BatchError, InvalidBatchError, RecordError, RecordErrorKind, RecordErrors};
pub use header::{BatchHeader, HEADER_BYTES, LOG_OVERHEAD_BYTES, TimestampType, compute_crc};
pub use legacy::LegacyMessage;
pub use rebuild::{build_empty_batch, retain_records};
pub use records::{Record, RecordHeader, batches, records, records_with_limit};
pub use scan::{RecordScanner, RecordStamp, RecordSummary};
