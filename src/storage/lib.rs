//! The log storage engine, in Kafka's on-disk format byte for byte.
//!
//! All calls block. A [`Log`] is owned by its partition and guarded by the partition lock. Reads,
//! flushes and compaction take a plan or a snapshot under that lock and do their I/O without it.
//! `docs/data.md` describes the behaviour for operators, including everything a startup deletes.
//!
//! # Files
//!
//! - Log directory: `locked_dir` (lock and inspect), `log_dir` (create and delete logs, shut down),
//!   `dir_checkpoints`, `disk_reserve`, `future_log` (moves between directories).
//! - Startup: `load_dir` (all logs), then for each log `startup_cleanup`, `load` and, after a
//!   crash, `recovery`. They use `reindex`, `producer_replay` and `foreign_records`.
//! - Writing: `log` (append and roll), `producer_state`, `leader_epochs`, `flush`, `preallocation`,
//!   `truncation` (at both ends), `set_aside` (what a repair cuts), `clean` (compaction).
//! - Reading: `view` (a snapshot of the segments), `read`, `aborted_txns`, `timestamp_search`,
//!   `verification` (CRC checks on first read).
//! - Segments: `segment` (the active one), `sealed_segment`, `segment_files`, `fd_cache`,
//!   `batch_reader`, `mmap`.
//! - File formats: `file_names`, `index`, `txn_index`, `producer_snapshot`, `checkpoint`,
//!   `meta_properties`, `partition_metadata`, `clean_shutdown`.
//!
//! # Invariants
//!
//! - A record below [`Log::durable_until`] survives any crash, at the same offset.
//! - A failed append leaves nothing in the log.
//! - Startup never deletes data that it cannot account for. It leaves such data alone or renames it
//!   to `…-stray`.
//!
//! # Out of scope
//!
//! High watermarks, leadership, waiting and scheduling belong to `replica`. Sockets belong to
//! `net`, and `broker` maps [`StorageError`] to Kafka's error codes.

mod aborted_txns;
mod batch_reader;
mod checkpoint;
mod clean;
mod clean_shutdown;
mod copy;
mod crc_check;
mod damage;
mod dir_checkpoints;
mod disk_reserve;
mod error;
mod fd_cache;
mod file_names;
mod flush;
mod foreign_records;
mod future_log;
#[cfg(any(test, feature = "testing"))]
pub mod fuzz;
mod index;
mod leader_epochs;
mod load;
mod load_dir;
mod locked_dir;
mod log;
mod log_dir;
mod meta_properties;
mod mmap;
mod partition_metadata;
mod preallocation;
mod producer_replay;
mod producer_snapshot;
mod producer_state;
mod read;
mod recovery;
mod reindex;
mod sealed_segment;
mod segment;
mod segment_files;
mod set_aside;
mod startup_cleanup;
mod timestamp_search;
mod truncation;
mod txn_index;
mod view;

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

pub use checkpoint::CheckpointOffsets;
pub use clean::{
    CleanBounds, CleanError, CleanLimits, CleanStats, CleanView, CleanableRange, CleanedSegment,
    CleanerHooks, clean,
};
pub use dir_checkpoints::CheckpointRow;
pub use error::{DiskError, LogClientError, LogDirError, StorageError};
pub use flush::{FlushPlan, run_flush_plans};
#[cfg(any(test, feature = "testing"))]
pub use foreign_records::legacy_message;
pub use load_dir::{LoadLogsParams, LoadedLog};
pub use locked_dir::{LOCK_FILE, LockedDir, LogDirSummary};
pub use log::{Log, LogAppendInfo, LogConfig};
pub use log_dir::{DeletedLog, LogDir, LogDirOptions, LogDirOwner, META_PROPERTIES};
pub use meta_properties::MetaProperties;
pub use producer_snapshot::decode as decode_producer_snapshot;
pub use producer_state::{ProducerEntry, VerificationEntry};
pub use read::{LogSlices, ReadPlan};
pub use timestamp_search::{TimestampAndOffset, TimestampSearch};
pub use truncation::{DeletedSegments, SegmentInfo};
pub use txn_index::{AbortedTxn, ENTRY_BYTES as TXN_INDEX_ENTRY_BYTES};
