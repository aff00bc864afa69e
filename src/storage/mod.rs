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
//!   `truncation` (at both ends), `clean` (compaction).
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

mod aborted;
mod checkpoint;
mod clean;
mod dir_checkpoints;
mod error;
mod fd_cache;
mod flush;
mod foreign;
mod future;
#[cfg(any(test, feature = "internals"))]
pub(crate) mod fuzz;
mod index;
mod inspect;
mod leader_epochs;
mod leftovers;
mod load;
mod load_dir;
mod log;
mod log_dir;
mod meta_properties;
mod mmap;
mod names;
mod preallocation;
mod producer_state;
mod reindex;
mod room;
mod segment;
mod small_files;
mod snapshot;
mod sound;
mod trim;
mod txn_index;
mod view;
mod walk;

#[cfg(test)]
mod damage_tests;
#[cfg(test)]
mod log_dir_tests;
#[cfg(test)]
mod log_tests;
#[cfg(test)]
mod model_tests;
#[cfg(test)]
mod shortage_tests;
#[cfg(test)]
mod testing;

pub use clean::{
    CleanBounds, CleanContext, CleanError, CleanLimits, CleanStats, CleanView, CleanableRange,
    Cleaned, CleanerHooks, clean,
};
pub use dir_checkpoints::CheckpointRow;
pub use error::{DiskError, LogClientError, LogDirError, StorageError};
pub use fd_cache::SegmentFiles;
pub use flush::{FlushPlan, run_flush_plans};
pub use inspect::{LOCK_FILE, LockedDir, LogDirSummary};
pub use leader_epochs::LeaderEpochs;
pub use load_dir::{LoadLogsParams, LoadLogsResult, LoadedLog};
pub use log::{Log, LogAppendInfo, LogConfig};
pub use log_dir::{DeletedLog, LogDir, LogDirOptions, LogDirOwner, META_PROPERTIES};
pub use meta_properties::MetaProperties;
pub use producer_state::{BatchMetadata, ProducerEntry, ProducerTable, VerificationEntry};
pub use snapshot::decode as decode_producer_snapshot;
#[cfg(test)]
pub(crate) use testing::legacy_message;
pub use trim::{DeletedSegments, SegmentInfo};
pub use txn_index::{AbortedTxn, ENTRY_BYTES as TXN_INDEX_ENTRY_BYTES};
pub use view::{LogSlices, ReadPlan, TimestampAndOffset, TimestampSearch};
