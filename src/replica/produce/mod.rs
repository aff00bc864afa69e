//! Everything that writes to a partition. There are three kinds of writers:
//! - `client.rs`: Produce requests.
//! - `transactions.rs`: transaction markers, and the verification that precedes a transactional
//!   append.
//! - `journal.rs`: coordinators that store their state in a partition.
//!
//! Each of them prepares its batch without holding a lock and passes it to `ReplicaWriter::append`.
//! The log writes the batch with one `pwritev` under the partition's lock, and waiters are woken
//! after the lock is released. `acks.rs` then waits for replication or for the disk, if the writer
//! requires that. `mirror.rs` appends another cluster's batches, which already have their offsets.

mod acks;
mod client;
mod journal;
mod mirror;
mod transactions;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use tokio::sync::{Notify, Semaphore};

use crate::gauges::DelayedRequests;
use crate::log_dirs::LogDirectories;
use crate::memory::ReplicaMemoryLimits;
use crate::partition::{AppendError, AppendParams, AppendSource, AppendedBatch, Partition};
use crate::topics::TopicTable;
use ottla_base::env::Env;
use ottla_base::telemetry::Metrics;
use ottla_protocol::batch::CheckedBatch;

pub use acks::{PartitionAppendResult, ProduceResult};
pub use client::{PartitionAppend, ProduceParams};
pub use journal::PartitionJournal;

/// Appends batches to the partitions that this broker leads.
pub struct ReplicaWriter {
    env: Env,
    metrics: Arc<Metrics>,
    topics: Arc<TopicTable>,
    log_dirs: Arc<LogDirectories>,
    memory: ReplicaMemoryLimits,
    /// Limits how many batches are validated on the blocking pool at once.
    heavy_check_permits: Semaphore,
    pub(super) delayed_requests: DelayedRequests,
    /// The last verification guard that was issued. Every verification gets a new one.
    last_guard: AtomicU64,
}

impl ReplicaWriter {
    pub(super) fn new(
        env: &Env,
        metrics: &Arc<Metrics>,
        topics: &Arc<TopicTable>,
        log_dirs: &Arc<LogDirectories>,
        memory: ReplicaMemoryLimits,
    ) -> Self {
        Self {
            env: env.clone(),
            metrics: metrics.clone(),
            topics: topics.clone(),
            log_dirs: log_dirs.clone(),
            memory,
            heavy_check_permits: Semaphore::new(memory.heavy_checks),
            delayed_requests: DelayedRequests::new("Produce"),
            last_guard: AtomicU64::default(),
        }
    }

    /// Calls [`Partition::append`], then does the work that must not run under the lock: it
    /// schedules a due flush, or takes a failed directory offline.
    #[inline]
    fn append(
        &self,
        partition: &Arc<Partition>,
        params: &AppendParams<'_>,
        notify: &mut Option<Arc<Notify>>,
    ) -> Result<AppendedBatch, AppendError> {
        let result = partition.append(params, notify);
        match &result {
            Ok(appended) => {
                if !matches!(params.source, AppendSource::Client { .. }) {
                    self.count_internal_append(partition, params.batch);
                }
                if let Some(scope) = appended.due_flush {
                    self.log_dirs.schedule_flush(partition, scope);
                }
            }
            Err(AppendError::Storage { error, .. }) => {
                self.log_dirs.take_offline_if_failed(partition.dir_index(), error);
            }
            Err(AppendError::NotWritable { .. }) => {}
        }
        result
    }

    /// Kafka counts a marker or a coordinator's batch like a Produce request.
    fn count_internal_append(&self, partition: &Partition, batch: &CheckedBatch) {
        if let Some(topic) = self.topics.by_id(partition.topic_id) {
            topic.counters.produce_requests.inc();
            topic.counters.count_append(batch, batch.bytes.len());
        }
    }
}
