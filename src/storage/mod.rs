//! The log engine, in Kafka's on-disk format byte for byte.
//! Lives here: log directories and their checkpoints, logs, segments and their indexes, what a log
//! knows of producers and leader epochs, recovery. May not live here: the high watermark, who
//! leads, waiting, sockets, Kafka error codes (`broker::border` maps [`StorageError`]).
//! Invariants: what was acknowledged as durable is never lost; offsets are never given twice; a
//! failed write is not in the log. All calls block; a log is owned by its partition, under one
//! lock, and readers take a plan from it that they look up without the lock.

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
