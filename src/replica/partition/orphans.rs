//! What a partition knows of transactions that their coordinators may have lost. A closed mirror
//! shows none, because its producers are another cluster's.

use std::sync::Arc;

use super::Partition;
use super::state::PartitionState;
use ottla_base::common::{ProducerEpoch, ProducerId, TxnEnd};
use ottla_base::env::Instant;

/// How a log relates to a coordinator that has a producer idle.
#[derive(Default)]
pub struct ProducerInLog {
    /// The log has a later epoch of the producer, or an open transaction.
    pub is_ahead: bool,
    /// The marker that aborts that transaction, if this replica can write it.
    pub abort: Option<TxnEnd>,
}

/// On a leader, a marker for each open transaction. It is refused once that has further records.
fn aborts(state: &PartitionState) -> impl Iterator<Item = TxnEnd> {
    let is_in_charge = state.is_leader() && !state.role().partition.is_closed();
    let producers = state.log().filter(|_| is_in_charge).map(|log| log.producers());
    let open = producers.into_iter().flat_map(|it| it.with_open_txns());
    open.map(|(producer_id, producer)| TxnEnd {
        producer_id,
        // A log that has skipped records may not know the epoch.
        producer_epoch: producer.epoch.max(ProducerEpoch(0)),
        commit: false,
        coordinator_epoch: producer.coordinator_epoch.max(0),
        transaction_version: 0,
        expected_last_offset: producer.txn_last_offset(),
    })
}

impl Partition {
    /// Has none while the partition waits for a slow disk.
    pub fn aborts_of_open_txns(self: &Arc<Self>) -> Vec<TxnEnd> {
        self.lock_unless_slow().map_or(Vec::new(), |state| aborts(&state).collect())
    }

    /// Waits for a slow disk, so workers must not call it. Returns `None` if that is stalled, or at
    /// the `deadline`.
    pub fn find_producer(
        &self,
        id: ProducerId,
        epoch: ProducerEpoch,
        deadline: Instant,
    ) -> Option<ProducerInLog> {
        let state = self.disk().lock_unless(&self.state, || self.disks.clock.now() >= deadline)?;
        Some(self.run_locked(state, |state, _| {
            let Some(producer) = state.log().and_then(|log| log.producers().get(id)) else {
                return ProducerInLog::default();
            };
            let registration = &state.role().partition;
            // A follower may have yet to fetch the marker.
            let is_follower = registration.leader.is_some_and(|id| id != self.broker_id);
            let is_open = producer.txn_first_offset.is_some() && !is_follower;
            ProducerInLog {
                is_ahead: !registration.is_closed() && (producer.epoch > epoch || is_open),
                abort: aborts(state).find(|it| it.producer_id == id),
            }
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestNode;
    use ottla_base::common::lock;

    #[tokio::test(start_paused = true)]
    async fn a_busy_partition_does_not_pass_for_one_that_has_lost_nothing() {
        let node = TestNode::with_topic(&[]);
        let (partition, now) = (node.partition(0), node.env.clock.now());
        let in_log = || partition.find_producer(ProducerId(1), ProducerEpoch(0), now);
        assert!(in_log().is_some_and(|it| !it.is_ahead));
        let _slow_write = lock(&partition.state);
        assert!(in_log().is_none());
    }
}
