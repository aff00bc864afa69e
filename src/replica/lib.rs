//! The partition replicas that this broker hosts (Kafka: `ReplicaManager` and `LogManager`).
//!
//! [`Replicas::open`] builds the components below, and callers use the one they need directly.
//!
//! | Path | Main type | Job |
//! |---|---|---|
//! | `partition/` | [`Partition`] | one replica: log, leadership, high watermark, waiters |
//! | `topics/` | `TopicTable` | lock-free lookup of topics and partitions |
//! | `topics/` | [`ReplicaLifecycle`] | applies metadata changes to the table and the replicas |
//! | `log_dirs/` | `LogDirectories` | log placement, flushing, checkpoints, disk failures |
//! | `log_dirs/` | `ReplicaMover` | moves replicas between directories |
//! | `produce/` | `ReplicaWriter` | Produce, transaction markers, coordinator journals |
//! | `fetch/` | `ReplicaReader` | Fetch and ListOffsets |
//! | `fetch/` | `FetchSessionCache` | incremental fetch sessions |
//! | `share/` | `ShareManager` | hands records to the members of share groups |
//! | `replication/` | `ReplicaFollower` | appends and truncates as leaders say |
//! | `replication/` | `IsrManager` | takes changes of ISRs to the controller |
//! | `cleaner/` | [`LogCleaner`] | schedules compaction |
//! | `repair/` | `LogRepairer` | scans for corruption, and patches it from other replicas |
//! | `remote/` | [`RemoteStorage`] | uploads, evicts and downloads the records of tiered topics |
//! | `disks.rs` | `Disks` | work that its caller can leave at a stalled disk |
//! | `restore.rs` | [`LogRestore`] | replaces the logs with those of a test's snapshot |
//! | `housekeeping.rs` | `Housekeeper` | periodic retention, checkpoints and flushes |
//!
//! `replicas.rs` connects the components, `gauges.rs` reports their metrics, and `error.rs` and
//! `memory.rs` define the errors and the memory limits that they share.
//!
//! # Invariants
//! - A record below the high watermark never changes, and is not lost while an in-sync replica
//!   survives. Only [`Partition`] advances the high watermark.
//! - A coordinator's `Runtime` lock and the lock of [`ReplicaLifecycle`] are taken before a
//!   partition's lock. No code holds two partition locks, or holds one across an `await`.
//!
//! # Out of scope
//! Wire types and Kafka error codes (`broker` maps [`ReplicaError`] to them), file formats
//! (`storage`), and leader election (the metadata image names the leader).

mod cleaner;
#[cfg(test)]
mod counters_tests;
mod disks;
mod error;
mod fetch;
mod gauges;
mod housekeeping;
mod log_dirs;
mod memory;
mod partition;
mod produce;
mod remote;
mod repair;
mod replicas;
mod replication;
mod restore;
pub mod share;
#[cfg(test)]
mod shortage_tests;
#[cfg(test)]
mod testing;
mod topics;

pub use cleaner::LogCleaner;
pub use error::{ReplicaClientError, ReplicaError, RetriableReplicaError};
pub use fetch::{
    FetchParams, FetchPartition, FetchResult, FetchSessionError, FetchSessionParams,
    FetchedPartition, FollowerWindow, LAST_RESPONSE, ListOffsetParams, ParkingLimits, ParkingTerms,
    Receipt, ReplicaReader, SessionTicket, Turn,
};
pub use gauges::count_partitions_with_late_transactions;
pub use housekeeping::HousekeepingIntervals;
pub use log_dirs::{
    AssignDirsCallback, DirectorySettings, DirectoryState, LogDirDescription, OnlineDirDescription,
    ReportFailedDirsCallback, is_assigned_directory,
};
pub use memory::ReplicaMemoryLimits;
pub use ottla_storage::{CompactedAgainst, SourceGaps};
pub use partition::{
    CopyPosition, FetchPosition, FetchReader, FollowerFetch, FollowerStep, IsolationLevel,
    IsrProposal, LeaderRecords, ListedOffset, LogDescription, LogReadInfo, MirrorAppendParams,
    MirrorStatus, OffsetRequester, OffsetSpec, Partition, ProducerInLog, ProposalOutcome,
    Truncation, VerificationParams, encode_compacted_against,
};
#[cfg(any(test, feature = "testing"))]
pub use partition::{ReplicaChange, ReplicaSnapshot};
pub use produce::{
    PartitionAppend, PartitionAppendResult, PartitionJournal, ProduceParams, ProduceResult,
};
pub use remote::{RemoteStorage, RemoteStorageParams};
pub use repair::{RepairFetch, RepairFetchCallback, ReplicaRecords};
pub use replicas::{Replicas, ReplicasConfig};
pub use replication::{AlterPartitionCallback, IsrManager, PendingTruncation};
pub use restore::{LogRestore, RestoredLog};
pub use topics::{ReplicaLifecycle, Topic, TopicRef};
