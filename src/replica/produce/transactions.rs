//! A partition's part in transactions: verifying the first batch (KIP-890), and writing markers.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::ReplicaWriter;
use super::acks::{AckTracker, DISK_TIMEOUT_MIN, PartitionAppendResult, ProduceResult};
use crate::error::ReplicaError;
use crate::partition::{
    AppendParams, AppendSource, FlushScope, Partition, RequiredAcks, VerificationParams,
    flushes_every_append,
};
use ottla_base::common::{TxnEnd, VerificationGuard};
use ottla_protocol::batch::BatchBuilder;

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

    /// Whether a record of `topic` is flushed before it is acknowledged.
    pub fn flushes_every_append(&self, topic: &str) -> bool {
        self.topics.by_name(topic).is_some_and(|it| flushes_every_append(&it.config()))
    }

    /// Flushes what the leader's log has now. Returns `false` if it stops leading, or its disk fails.
    pub async fn flush(&self, partition: &Arc<Partition>) -> bool {
        let (disk, clock) = (partition.disk(), &self.env.clock);
        let _call = disk.begin_long_call();
        let schedule = || self.log_dirs.schedule_flush(partition, FlushScope::WholeLog);
        let flush = disk.unless_stalled(partition.flush_as_leader(schedule));
        matches!(
            clock.timeout_at(clock.deadline_in(DISK_TIMEOUT_MIN), flush).await,
            Some(Some(Ok(())))
        )
    }

    /// Appends markers and waits until they are committed. Returns one result per marker, in order.
    /// An error given in place of a partition becomes that marker's result.
    pub async fn write_markers(
        &self,
        markers: Vec<(Result<Arc<Partition>, ReplicaError>, TxnEnd)>,
        timeout: Duration,
    ) -> Vec<PartitionAppendResult> {
        self.append_markers(markers, timeout).wait().await
    }

    /// Like [`Self::write_markers`], but leaves the waiting to the caller.
    pub fn append_markers(
        &self,
        markers: Vec<(Result<Arc<Partition>, ReplicaError>, TxnEnd)>,
        timeout: Duration,
    ) -> ProduceResult {
        let mut acks = AckTracker::default();
        let mut results = Vec::with_capacity(markers.len());
        for (index, (partition, marker)) in markers.into_iter().enumerate() {
            results.push(match partition.and_then(|it| it.check_disk().map(|()| it)) {
                Ok(partition) => self.write_marker(index, &partition, &marker, &mut acks),
                Err(error) => PartitionAppendResult::rejected(error),
            });
        }
        acks.finish(self, results, timeout)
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
            source: AppendSource::Marker { expected_base: None, end: *marker },
            acks: RequiredAcks::All,
            leader_epoch: None,
            config: &partition.config(),
            now_ms,
        };
        acks.append_and_track(self, index, partition, &params)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::*;
    use ottla_base::common::{ProducerEpoch, ProducerId};
    use ottla_protocol::batch::BatchProducer;

    #[tokio::test(start_paused = true)]
    async fn the_abort_of_an_orphan_is_refused_once_its_producer_has_written_again() {
        let node = TestNode::with_topic(&[]);
        let write = async |base_sequence| {
            let (id, epoch) = (ProducerId(5), ProducerEpoch(0));
            let producer = BatchProducer { id, epoch, base_sequence, transactional: true };
            let mut batch = BatchBuilder::new(0).producer(producer);
            batch.push(0, None, None, &[]);
            node.append(batch.build()).await;
            (Ok(node.partition(0)), node.partition(0).aborts_of_open_txns()[0])
        };
        let markers = vec![write(0).await, write(1).await];
        let results = node.replicas.writer.write_markers(markers, Duration::ZERO).await;
        assert_eq!([results[0].base_offset, results[1].base_offset], [-1, 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_marker_is_appended_at_the_log_end_like_a_batch_with_acks_all() {
        let mut node = TestNode::with_topic(&[("min.insync.replicas", "2")]);
        node.append(batch(&["a", "b"])).await;
        node.apply((2..5).map(|index| partition_record(1, index, 1, &[1, 2])));
        node.apply([partition_change(1, 3, -2, Some(&[1])), partition_change(1, 4, 2, None)]);
        let marker = TxnEnd {
            producer_id: ProducerId(5),
            producer_epoch: ProducerEpoch(0),
            commit: true,
            coordinator_epoch: 0,
            transaction_version: 0,
            expected_last_offset: None,
        };
        let markers = [0, 2, 3, 4].map(|index| (Ok(node.partition(index)), marker)).into();
        let results = node.replicas.writer.write_markers(markers, Duration::from_secs(1)).await;
        let expected = [("ok", 2), ("timed out", 0), ("few replicas", -1), ("not leader", -1)];
        assert_eq!(results.iter().map(summarize).collect::<Vec<_>>(), expected);

        let (replicas, markers) = (node.replicas.clone(), vec![(Ok(node.partition(2)), marker)]);
        let write = replicas.writer.write_markers(markers, Duration::from_secs(1));
        let shrink_isr = async { node.apply([partition_change(1, 2, -2, Some(&[1]))]) };
        let (results, ()) = tokio::join!(write, shrink_isr);
        assert_eq!(summarize(&results[0]), ("few replicas after", 1));
    }
}
