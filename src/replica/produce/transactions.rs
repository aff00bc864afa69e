//! A partition's part in transactions: verifying the first batch (KIP-890), and writing markers.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::ReplicaWriter;
use super::acks::{AckTracker, PartitionAppendResult};
use crate::common::{TxnEnd, VerificationGuard};
use crate::protocol::batch::BatchBuilder;
use crate::replica::error::ReplicaError;
use crate::replica::partition::{
    AppendParams, AppendSource, Partition, RequiredAcks, VerificationParams,
};

impl ReplicaWriter {
    /// Returns the guard that the batch must be appended with.
    ///
    /// `Required(None)` means that the transaction is already open in this partition. Otherwise the
    /// caller verifies the partition with the transaction coordinator before it appends. A marker
    /// that is written in between invalidates the guard.
    ///
    /// # Errors
    /// Fails if this broker is not the leader or the log is offline.
    pub fn begin_verification(
        &self,
        partition: &Partition,
        batch: VerificationParams,
    ) -> Result<VerificationGuard, ReplicaError> {
        let next_guard = || self.last_guard.fetch_add(1, Ordering::Relaxed) + 1;
        partition.begin_verification(batch, &self.env.clock, next_guard)
    }

    /// Appends markers and waits until they are committed. Returns one result per marker, in order.
    /// An error given in place of a partition becomes that marker's result.
    pub async fn write_markers(
        &self,
        markers: Vec<(Result<Arc<Partition>, ReplicaError>, TxnEnd)>,
        timeout: Duration,
    ) -> Vec<PartitionAppendResult> {
        let mut acks = AckTracker::default();
        let mut results = Vec::with_capacity(markers.len());
        for (index, (partition, marker)) in markers.into_iter().enumerate() {
            results.push(match partition {
                Ok(partition) => self.write_marker(index, &partition, &marker, &mut acks),
                Err(error) => PartitionAppendResult::rejected(error),
            });
        }
        acks.finish(self, results, timeout).wait().await
    }

    fn write_marker(
        &self,
        index: usize,
        partition: &Arc<Partition>,
        marker: &TxnEnd,
        acks: &mut AckTracker,
    ) -> PartitionAppendResult {
        let now_ms = self.env.clock.wall_ms();
        let params = AppendParams {
            // The log assigns the real base offset, as it does for a client's batch.
            batch: &BatchBuilder::marker(0, marker, now_ms).build_checked(),
            source: AppendSource::Marker {
                expected_base: None,
                transaction_version: marker.transaction_version,
            },
            acks: RequiredAcks::All,
            leader_epoch: None,
            config: &partition.config(),
            now_ms,
        };
        acks.append(self, index, partition, &params)
    }
}
