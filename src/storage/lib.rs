//! The log storage engine, in Kafka's on-disk format byte for byte.
//!
//! All calls block. A [`Log`] is owned by its partition and guarded by the partition lock. Reads,
//! flushes and compaction take a plan or a snapshot under that lock and do their I/O without it.
//! `docs/reference/files.md` describes the behaviour for operators, including everything a startup deletes.
//!
//! # Folders
//!
//! - `directory/`: one log directory, which owns the logs.
//! - `startup/`: loading the logs of a directory.
//! - `writing/`: the [`Log`], with recovery, appends, flushes and truncation. `clean/` compacts it.
//! - `reading/`: reads by offset and by time.
//! - `repair/`: checking a segment, and replacing its bad batches.
//! - `segments/`: the segments and their open files.
//! - `formats/`: file names, indexes, snapshots and checkpoints.
//!
//! # Invariants
//!
//! - A record below [`Log::durable_until`] survives any crash, at the same offset.
//! - A failed append leaves nothing in the log.
//! - A sealed segment may share its files with snapshots. It gets its own before any write.
//! - Startup never deletes data that it cannot account for. It leaves such data alone or renames it
//!   to `…-stray`.
//!
//! # Out of scope
//!
//! High watermarks, leadership, waiting and scheduling belong to `replica`. Sockets belong to
//! `net`, and `broker` maps [`StorageError`] to Kafka's error codes.

mod clean;
mod directory;
mod error;
mod formats;
#[cfg(any(test, feature = "testing"))]
pub mod fuzz;
mod optional_files;
mod reading;
mod repair;
mod segments;
mod startup;
mod writing;

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

pub use clean::{
    CleanBounds, CleanError, CleanLimits, CleanStats, CleanView, CleanableRange, CleanedSegment,
    CleanerHooks, CompactedAgainst, Completeness, LogCopy, SourceOffsets, clean,
};
pub use directory::cut_records::{CUT_RECORDS_DIR_NAME, Leftovers};
pub use directory::dir_checkpoints::CheckpointRow;
pub use directory::locked_dir::{LOCK_FILE, LockedDir, LogDirSummary};
pub use directory::log_dir::{DeletedLog, LogDir, LogDirOptions, LogDirOwner, META_PROPERTIES};
pub use directory::log_snapshot::{
    LogSnapshot, SnapshotDir, StageLogParams, StagedLog, flush_staged_logs,
};
pub use error::{DiskError, LogClientError, LogDirError, StorageError};
pub use formats::meta_properties::MetaProperties;
#[cfg(any(test, feature = "testing"))]
pub use formats::partition_metadata::has_corrupt_state;
pub use formats::partition_metadata::{History, has_evicted_records};
pub use formats::producer_snapshot::decode_entries as decode_producer_snapshot;
pub use formats::registration::StoredRegistration;
pub use formats::segment_list::PREFIX as SEGMENT_LIST_PREFIX;
pub use formats::txn_index::{AbortedTxn, ENTRY_BYTES as TXN_INDEX_ENTRY_BYTES};
pub use reading::chunks::{CheckedBatches, ChunkFile, REMOTE_CACHE_DIR_NAME};
pub use reading::read::{LogSlices, ReadPlan};
pub use reading::timestamp_search::{TimestampAndOffset, TimestampSearch};
pub use repair::check::SegmentCheck;
pub use repair::rewrite::{OfferOutcome, RepairStep, SegmentRepair};
#[cfg(any(test, feature = "testing"))]
pub use startup::foreign_records::legacy_message;
pub use startup::load_dir::{LoadLogsParams, LoadedLog};
pub use writing::copy::SourceGaps;
pub use writing::cut::{Cut, CutCause, CutOutcome};
pub use writing::flush::{FlushPlan, run_flush_plans};
pub use writing::local_base::LocalBase;
pub use writing::log::{Log, LogAppendInfo, LogConfig};
pub use writing::producer_state::{ProducerEntry, VerificationEntry};
pub use writing::truncation::{DeletedSegments, SegmentInfo};
