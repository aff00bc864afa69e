//! Everything that reads from partitions on behalf of consumers and followers.
//!
//! A Fetch request passes through three files:
//! 1. `session.rs` expands an incremental request to all partitions of its session, and later
//!    removes the unchanged partitions from the response.
//! 2. `planner.rs` locates the records as slices of segment files, and waits if there are too few.
//! 3. `records.rs` verifies the slices if necessary, and copies the small ones into memory. `net`
//!    sends the others directly from their files.
//!
//! `parking.rs` leaves a session's idle partitions out of its fetches, and `window.rs` lets a follower's
//! responses run ahead of its requests. `list_offsets.rs` serves ListOffsets.
//! `repeats.rs` drops the partitions that a request repeats, and `batches.rs` reads for share groups.
//!
//! Records are located and read without holding the partition's lock, and so are the aborted
//! transactions that they may belong to.

mod batches;
mod list_offsets;
mod parking;
mod planner;
mod records;
mod repeats;
mod session;
mod window;

use std::sync::{Arc, OnceLock};

use crate::error::{ReplicaError, RetriableReplicaError};
use crate::gauges::DelayedRequests;
use crate::log_dirs::LogDirectories;
use crate::memory::ReplicaMemoryLimits;
use crate::partition::Partition;
use crate::remote::RemoteStorage;
use crate::replication::{IsrManager, ReplicationThrottle};
use crate::topics::{TopicRef, TopicTable};
use ottla_base::common::LeaderEpoch;
use ottla_base::env::{Clock, DiskReaders, Env};
use ottla_base::telemetry::Metrics;
use ottla_storage::DiskError;

pub(super) use batches::{BatchReadParams, LocatedBatches};
pub use list_offsets::ListOffsetParams;
pub use parking::{ParkingLimits, ParkingTerms};
pub use planner::{FetchParams, FetchPartition, FetchResult, FetchedPartition};
pub(super) use records::COPIED_BYTES_MAX;
pub(super) use session::FetchSessionCache;
pub use session::{FetchSessionError, FetchSessionParams, SessionTicket};
pub use window::{FollowerWindow, LAST_RESPONSE, Receipt, Turn};

/// Serves reads from the partitions that this broker leads.
pub struct ReplicaReader {
    clock: Clock,
    metrics: Arc<Metrics>,
    topics: Arc<TopicTable>,
    log_dirs: Arc<LogDirectories>,
    /// Runs CRC checks and cold copies. Locating a slice still reads on the connection's thread.
    disk_readers: Arc<DiskReaders>,
    /// `fetch.max.bytes`
    fetch_bytes_max: i32,
    pub(super) delayed_requests: DelayedRequests,
    isr_manager: Arc<IsrManager>,
    pub leader_throttle: ReplicationThrottle,
    /// It is set at startup if the broker has a bucket.
    pub remote: OnceLock<Arc<RemoteStorage>>,
}

pub(super) struct ReaderLimits {
    pub memory: ReplicaMemoryLimits,
    /// `fetch.max.bytes`.
    pub fetch_bytes_max: i32,
}

impl ReplicaReader {
    pub(super) fn new(
        env: &Env,
        metrics: &Arc<Metrics>,
        topics: &Arc<TopicTable>,
        log_dirs: &Arc<LogDirectories>,
        ReaderLimits { memory, fetch_bytes_max }: ReaderLimits,
        isr_manager: &Arc<IsrManager>,
    ) -> Self {
        Self {
            clock: env.clock.clone(),
            metrics: metrics.clone(),
            topics: topics.clone(),
            log_dirs: log_dirs.clone(),
            disk_readers: DiskReaders::new(env.tasks.clone(), memory.copied_bytes),
            fetch_bytes_max,
            delayed_requests: DelayedRequests::new("Fetch"),
            isr_manager: isr_manager.clone(),
            leader_throttle: ReplicationThrottle::new(&env.clock),
            remote: OnceLock::new(),
        }
    }

    /// The way to evicted records.
    pub(crate) fn remote_storage(&self) -> Result<&Arc<RemoteStorage>, ReplicaError> {
        self.remote.get().ok_or(RetriableReplicaError::RemoteUnavailable.into())
    }

    /// Whether a disk hangs. Its partitions then fail their reads, but cannot return their tickets.
    #[inline]
    pub fn has_refusing_disk(&self) -> bool {
        self.log_dirs.disks.any_refuses_requests()
    }

    /// Handles a failure to read records that [`ReplicaReader::fetch`] had located.
    fn handle_records_error(&self, fetched: &FetchedPartition, error: DiskError) -> ReplicaError {
        // The files were deleted with their topic. Reporting "offset out of range" would make the
        // consumer reset its position.
        if matches!(&fetched.topic, TopicRef::Known(topic) if topic.is_deleted()) {
            return ReplicaError::unknown_partition();
        }
        match self.topics.partition(fetched.topic.name(), fetched.partition) {
            // The records may only have been evicted.
            Some(partition)
                if error.is_deleted() && partition.config().bucket_mode().is_tiered() =>
            {
                RetriableReplicaError::RemoteUnavailable.into()
            }
            Some(partition) => self.handle_read_error(&partition, error),
            None => ReplicaError::from_read_error(&error),
        }
    }

    /// Converts a read error for the client. Counts corruption and takes a failed disk offline.
    fn handle_read_error(&self, partition: &Partition, error: DiskError) -> ReplicaError {
        let replica_error = ReplicaError::from_read_error(&error);
        if matches!(replica_error, ReplicaError::Corrupt) {
            if let Some(topic) = self.topics.by_id(partition.topic_id) {
                topic.count_uncached(&self.metrics.failed_fetch_requests, 1);
            }
            self.log_dirs.report_corruption();
            // Every client retries after this error, whereas corruption ends most consumers.
            if partition.expects_repair() {
                let epoch = LeaderEpoch::NONE;
                return RetriableReplicaError::NotLeader { leader: None, epoch }.into();
            }
        }
        self.log_dirs.take_offline_if_failed(partition.dir_index(), &error.into());
        replica_error
    }
}
