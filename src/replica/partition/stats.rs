//! Snapshots of a partition for metrics and DescribeLogDirs. The lock is held only to copy them.

use std::sync::Arc;

use super::state::last_stable_offset;
use super::{Partition, ReplicaRole};
use ottla_base::common::{BrokerId, Offset, TopicPartition, lock};
use ottla_base::telemetry::ScrapedMetric;
use ottla_config::BucketMode;
use ottla_storage::Log;

/// The metrics of one replica. As in Kafka, the replication counts are zero on a follower.
#[derive(Default)]
pub struct PartitionStats {
    pub is_leader: bool,
    pub replica_count: usize,
    pub isr_size: usize,
    pub min_isr: usize,
    pub producer_count: usize,
    /// How many offsets each follower that has fetched is behind this leader.
    pub follower_lags: Vec<(BrokerId, Offset)>,
    pub is_offline: bool,
    pub log: Option<[(ScrapedMetric, i64); 5]>,
}

/// One log in a DescribeLogDirs response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogDescription {
    pub partition: TopicPartition,
    pub size_bytes: u64,
    /// The part that a crowded disk would leave to the bucket.
    pub evictable_bytes: u64,
    /// How far a future log is behind the current log, or a current log behind the high watermark.
    pub offset_lag: Offset,
    pub is_future: bool,
}

#[cfg(any(test, feature = "testing"))]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionOffsets {
    pub log_start: Offset,
    pub high_watermark: Offset,
    pub log_end: Offset,
}

impl Partition {
    fn role_stats(&self, role: &ReplicaRole, is_leader: bool) -> PartitionStats {
        let mut stats = PartitionStats { is_leader, ..Default::default() };
        if is_leader {
            stats.replica_count = role.partition.replicas.len();
            stats.isr_size = role.isr().len();
            stats.min_isr = role.min_isr(&self.config());
        }
        stats
    }

    /// While the partition waits for a slow disk, this has only what the metadata says.
    pub(crate) fn stats(self: &Arc<Self>) -> PartitionStats {
        let Some(state) = self.lock_unless_slow() else {
            let registration = lock(&self.registration).clone().unwrap_or_default();
            let role = ReplicaRole::for_broker(&registration, self.broker_id);
            return self.role_stats(&role, role.is_elected);
        };
        self.run_locked(state, |state, _| {
            let mut stats = self.role_stats(state.role(), state.is_leader());
            stats.is_offline = state.log().is_none();
            if let Some((followers, log)) = state.followers().zip(state.log()) {
                let fetching = followers.iter().filter(|follower| follower.end_offset >= 0);
                stats.follower_lags =
                    fetching.map(|it| (it.id, log.end_offset() - it.end_offset)).collect();
            }
            let high_watermark = state.high_watermark();
            if let Some(log) = state.log_mut() {
                let stable_offset_lag = high_watermark - last_stable_offset(log, high_watermark);
                stats.producer_count = log.producers().iter().count();
                stats.log = Some([
                    (ScrapedMetric::LogSize, log.size_bytes() as i64),
                    (ScrapedMetric::LogStartOffset, log.start_offset()),
                    (ScrapedMetric::LogEndOffset, log.end_offset()),
                    (ScrapedMetric::LogSegments, log.segment_count() as i64),
                    (ScrapedMetric::LastStableOffsetLag, stable_offset_lag),
                ]);
            }
            stats
        })
    }

    /// Calls `inspect` under the lock with the log, its last stable offset and its high watermark, if
    /// this broker is the leader and knows them.
    pub fn with_leader_log<R>(&self, inspect: impl FnOnce(&Log, Offset, Offset) -> R) -> Option<R> {
        self.with_state(|state, _| {
            let (high_watermark, is_lagging) =
                (state.high_watermark(), state.is_high_watermark_lagging());
            let log = state.leader_log().ok().filter(|_| !is_lagging)?;
            let stable_offset = last_stable_offset(log, high_watermark);
            Some(inspect(log, stable_offset, high_watermark))
        })
    }

    /// When the producer of the oldest open transaction last wrote, if this broker is the leader.
    pub(crate) fn oldest_transaction_ms(&self) -> Option<i64> {
        self.with_state(|state, _| {
            let producers = state.leader_log().ok()?.producers().iter();
            let open = producers
                .filter_map(|(_, entry)| Some((entry.txn_first_offset?, entry.last_timestamp)));
            open.min().map(|(_, last_write_ms)| last_write_ms)
        })
    }

    /// Describes the current and the future log, each with the index of its directory.
    pub(crate) fn describe_logs(&self) -> Vec<(usize, LogDescription)> {
        // A crowded disk rolls, uploads and evicts without waiting for any setting.
        let can_evict =
            matches!(self.config().bucket_mode(), BucketMode::Tiered | BucketMode::ReadOnly);
        let describe = |log: &Log, offset_lag, is_future| LogDescription {
            partition: self.name(),
            size_bytes: log.size_bytes(),
            evictable_bytes: 0,
            offset_lag,
            is_future,
        };
        self.with_state(|state, _| {
            let Some(log) = state.log() else { return Vec::new() };
            let lag = (state.high_watermark() - log.end_offset()).max(0);
            let evictable_bytes = if can_evict { log.size_bytes() } else { 0 };
            let current = LogDescription { evictable_bytes, ..describe(log, lag, false) };
            let mut logs = vec![(self.dir_index(), current)];
            if let Some(future) = state.future() {
                let lag = log.end_offset() - future.log().end_offset();
                logs.push((future.dir_index(), describe(future.log(), lag, true)));
            }
            logs
        })
    }

    #[cfg(any(test, feature = "testing"))]
    pub fn offsets(&self) -> Result<PartitionOffsets, crate::ReplicaError> {
        self.with_state(|state, _| {
            let high_watermark = state.high_watermark();
            let log = state.online_log()?;
            Ok(PartitionOffsets {
                log_start: log.start_offset(),
                high_watermark,
                log_end: log.end_offset(),
            })
        })
    }
}
