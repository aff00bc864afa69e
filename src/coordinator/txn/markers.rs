//! Sends transaction markers. Markers for this broker that are queued at the same time are written
//! as one batch. Failed writes are retried for as long as this broker remains the transaction's
//! coordinator.

use std::collections::BTreeSet;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use imbl::OrdSet;
use tokio::sync::Notify;

use super::coordinator::{TxnCoordinator, TxnCoordinatorInner};
use super::end_txn::MarkersWritten;
use super::types::TxnMarkers;
use ottla_base::common::{TopicPartition, TransactionalId, doubled_delay, lock};
use ottla_base::machine::{Position, RuntimeState};
use ottla_metadata::Image;
use ottla_protocol::records::txn::MarkerEnd;

/// The delay before the first retry. It doubles up to [`RETRY_BACKOFF_MAX`], because a partition
/// may be unavailable for a long time with many transactions waiting for it.
const RETRY_BACKOFF: Duration = Duration::from_millis(10);
const RETRY_BACKOFF_MAX: Duration = Duration::from_secs(1);

/// What has become of one transaction's markers.
#[derive(Clone, Default)]
pub struct MarkerResult {
    pub to_retry: OrdSet<TopicPartition>,
    /// Of the other partitions, those whose leaders have a bucket.
    pub marker_ends: Vec<MarkerEnd>,
}

/// Completes with whether the flush has succeeded.
pub type StateFlush = Pin<Box<dyn Future<Output = bool> + Send>>;

/// Writes markers to the leaders of their partitions.
///
/// `image` is the coordinator's own. It is at least as new as any that a partition was added with,
/// so a partition that it lacks has been deleted. The published image may still be an older one.
pub trait MarkerWriter: Send + Sync + 'static {
    /// Whether `markers` can be written without another broker.
    fn is_local(&self, markers: &TxnMarkers, image: &Image) -> bool;

    /// If any of `partitions` flushes each append, a future that flushes this broker's log of `shard`.
    fn flush_state(&self, shard: i32, partitions: &OrdSet<TopicPartition>) -> Option<StateFlush>;

    /// Writes `markers` and returns their results in the same order. A partition counts as done if it no
    /// longer exists or has a newer epoch of the producer.
    fn write(
        &self,
        markers: Arc<[TxnMarkers]>,
        image: Arc<Image>,
    ) -> Pin<Box<dyn Future<Output = Vec<MarkerResult>> + Send>>;
}

/// Queues markers and drops duplicates. A rebuilt machine reissues markers that may already be in
/// flight, and a duplicate could end the next transaction of a client that keeps its epoch.
#[derive(Default)]
pub struct MarkerQueue {
    pending: Mutex<PendingMarkers>,
    wake: Notify,
}

#[derive(Default)]
struct PendingMarkers {
    /// Markers that no task has picked up yet.
    queued: Vec<TxnMarkers>,
    /// The keys of all queued and in-flight markers.
    claimed: BTreeSet<MarkerKey>,
}

/// Identifies markers by transactional id, position of the prepare record and coordinator epoch.
type MarkerKey = (TransactionalId, Position, i32);

impl TxnMarkers {
    fn key(&self) -> MarkerKey {
        (self.transactional_id.clone(), self.prepare_position, self.coordinator_epoch)
    }
}

impl MarkerQueue {
    pub fn push(&self, markers: TxnMarkers) {
        let mut pending = self.lock();
        if pending.claimed.insert(markers.key()) {
            pending.queued.push(markers);
            self.wake.notify_one();
        }
    }

    fn take_queued(&self) -> Vec<TxnMarkers> {
        std::mem::take(&mut self.lock().queued)
    }

    /// Gives up the claim on `markers`, so that they can be queued again.
    fn release(&self, markers: &TxnMarkers) {
        self.lock().claimed.remove(&markers.key());
    }

    /// Claims `markers`. Returns `false` if they are already queued or in flight.
    fn try_claim(&self, markers: &TxnMarkers) -> bool {
        self.lock().claimed.insert(markers.key())
    }

    fn lock(&self) -> MutexGuard<'_, PendingMarkers> {
        lock(&self.pending)
    }

    /// Spawns a task for each batch of queued markers until the coordinator is dropped. A slow
    /// partition therefore delays only its own batch. A transaction that needs a flush or another
    /// broker, which may be dead, is a batch by itself.
    pub(super) async fn run_sender(self: Arc<Self>, coordinator: Weak<TxnCoordinatorInner>) {
        loop {
            self.wake.notified().await;
            let Some(inner) = coordinator.upgrade() else { return };
            let image = inner.image.load_full();
            let coordinator = TxnCoordinator { inner: inner.clone() };
            let mut quick = self.take_queued();
            let slow = quick.extract_if(.., |it| {
                !inner.writer.is_local(it, &image)
                    || coordinator.plan_state_flush(&it.transactional_id, &it.partitions).is_some()
            });
            let slow: Vec<_> = slow.map(|markers| vec![markers]).collect();
            for batch in slow.into_iter().chain((!quick.is_empty()).then_some(quick)) {
                inner.env.tasks.spawn_data(send_with_retries(coordinator.clone(), batch));
            }
        }
    }
}

impl Drop for TxnCoordinatorInner {
    fn drop(&mut self) {
        // Wake the sender task so that it exits.
        self.marker_queue.wake.notify_one();
    }
}

async fn send_with_retries(coordinator: TxnCoordinator, mut markers: Vec<TxnMarkers>) {
    let mut backoff = Duration::ZERO;
    loop {
        let batch: Arc<[TxnMarkers]> = markers.into();
        let results = coordinator.write_markers(&batch).await;
        markers = Vec::new();
        for (sent, result) in batch.iter().zip(results) {
            let mut rest = TxnMarkers { partitions: result.to_retry, ..sent.clone() };
            rest.marker_ends.extend(result.marker_ends);
            if rest.partitions.is_empty() && coordinator.try_complete(&rest).await {
                coordinator.inner.marker_queue.release(sent);
            } else {
                markers.push(rest);
            }
        }
        if markers.is_empty() {
            return;
        }
        backoff = doubled_delay(backoff, RETRY_BACKOFF, RETRY_BACKOFF_MAX);
        coordinator.inner.env.clock.sleep(backoff).await;
        markers.retain(|markers| coordinator.renew_claim(markers));
        if markers.is_empty() {
            return;
        }
    }
}

impl TxnCoordinator {
    async fn write_markers(&self, batch: &Arc<[TxnMarkers]>) -> Vec<MarkerResult> {
        for txn in batch.iter() {
            if self.flush_state(&txn.transactional_id, &txn.partitions).await.is_err() {
                let failure = |it: &TxnMarkers| MarkerResult {
                    to_retry: it.partitions.clone(),
                    marker_ends: Vec::new(),
                };
                return batch.iter().map(failure).collect();
            }
        }
        self.inner.writer.write(batch.clone(), self.inner.image.load_full()).await
    }

    /// Completes the transaction. Returns whether the completion was committed.
    async fn try_complete(&self, markers: &TxnMarkers) -> bool {
        let id = &markers.transactional_id;
        let Some(shard) = self.shard(id) else { return false };
        let request = MarkersWritten {
            transactional_id: id.clone(),
            prepare_position: markers.prepare_position,
            coordinator_epoch: markers.coordinator_epoch,
            marker_ends: markers.marker_ends.clone(),
        };
        shard.submit(request).await.is_ok()
    }

    /// Returns whether the calling task should retry `markers`. The claim is released before the
    /// leadership check, so a machine that finishes loading concurrently either finds the markers
    /// unclaimed and queues them, or is seen by the check.
    fn renew_claim(&self, markers: &TxnMarkers) -> bool {
        self.inner.marker_queue.release(markers);
        self.is_still_coordinator(markers) && self.inner.marker_queue.try_claim(markers)
    }

    /// Whether the shard still leads in the markers' coordinator epoch. A later leader sends its
    /// own.
    fn is_still_coordinator(&self, markers: &TxnMarkers) -> bool {
        let Some(shard) = self.shard(&markers.transactional_id) else { return false };
        *shard.state().borrow() == RuntimeState::Leading { epoch: markers.coordinator_epoch }
    }
}
