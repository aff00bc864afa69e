//! The replicas on this node: who may append, what is committed, who reads what, who waits.
//! Lives here: [`Partition`] (log, leadership, in-sync replicas, high watermark, waiters),
//! [`Replicas`] (all of them, following the metadata image), Produce, Fetch and its sessions,
//! lookups of offsets, verification and markers of transactions, DeleteRecords, retention, the
//! [`Cleaner`], [`PartitionJournal`] for coordinators.
//! May not live here: request and response types of the wire, Kafka error codes (`broker::border`
//! maps [`ReplicaError`]), files (`storage` has them), who leads (the image says it).
//! Invariant: an offset below a high watermark never changes and is never lost while an in-sync
//! replica lives; only [`Partition`] moves it.
//! Locks: a machine's runtime before a partition; never two partitions; never an await under one.

#[path = "produce/acks.rs"]
mod acks;
#[path = "cleaner/mod.rs"]
mod cleaner;
#[path = "cleaner/pass.rs"]
mod cleaning;
#[cfg(test)]
mod counters_tests;
#[path = "log_dirs/directories.rs"]
mod directories;
mod directory_settings;
mod error;
#[path = "fetch/planner.rs"]
mod fetch;
#[path = "log_dirs/flusher.rs"]
mod flusher;
mod gauges;
mod housekeeping;
#[path = "produce/journal.rs"]
mod journal;
mod memory;
#[path = "log_dirs/moves.rs"]
mod moves;
#[path = "partition/offsets.rs"]
mod offsets;
#[path = "partition/mod.rs"]
mod partition;
#[path = "produce/client.rs"]
mod produce;
#[path = "topics/lifecycle.rs"]
mod publish;
#[path = "fetch/records.rs"]
mod records;
mod replicas;
#[path = "fetch/session.rs"]
mod session;
#[cfg(test)]
mod shortage_tests;
#[cfg(test)]
mod testing;
#[path = "topics/topic.rs"]
mod topics;
#[path = "produce/transactions.rs"]
mod transactions;
#[path = "partition/waiters.rs"]
mod waiters;

pub use acks::DelayedProduce;
pub use cleaner::LogCleaner;
pub use directories::{LogDescription, LogDirDescription, OnlineDirDescription};
pub use directory_settings::DirectorySettings;
pub use error::{ReplicaClientError, ReplicaError, RetriableReplicaError};
pub use fetch::{
    FetchParams, FetchPartition, FetchResult, FetchedPartition, IsolationLevel, LogReadInfo,
};
pub use housekeeping::HousekeepingIntervals;
pub use journal::PartitionJournal;
pub use memory::ReplicaMemoryLimits;
pub use moves::{AssignDirsCallback, DirAssignment, ReportFailedDirsCallback};
pub use offsets::{ListOffsetParams, ListedOffset, OffsetSpec};
pub use partition::{Partition, PartitionOffsets};
pub use produce::{PartitionAppend, PartitionAppendResult, ProduceParams, ProduceResult};
pub use replicas::{DirFailureCallback, Replicas, ReplicasConfig};
pub use session::{
    FetchContext, FetchSessionCache, FetchSessionError, FetchSessionParams, NO_SESSION,
    SessionTicket,
};
pub use topics::{Topic, TopicRef};
pub use transactions::VerificationParams;
