//! Markers on their way: what is owed at one time goes out together, what could not be written is
//! tried again for as long as this broker leads the partition that owes it.

use std::collections::BTreeSet;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use imbl::OrdSet;
use tokio::sync::Notify;

use super::coordinator::{TxnCoordinator, TxnCoordinatorInner};
use super::machine::TxnRequest;
use super::types::TxnMarkers;
use crate::common::{TopicPartition, TransactionalId};
use crate::machine::{Position, RuntimeState};

/// The pause before the second try; each one after it is twice as long, up to a limit: a partition may
/// be away for long, with many transactions that wait for it.
const RETRY_BACKOFF: Duration = Duration::from_millis(10);
const RETRY_BACKOFF_MAX: Duration = Duration::from_secs(1);

/// What is left of each of the markers that were to be written.
pub type PartitionsToRetry = Vec<OrdSet<TopicPartition>>;

/// Writes markers into partitions, wherever they are led.
pub trait MarkerWriter: Send + Sync + 'static {
    /// The partitions of each that are to be tried again, in order. A partition that is gone, or
    /// whose producer has gone on, is done.
    fn write(
        &self,
        markers: Arc<[TxnMarkers]>,
    ) -> Pin<Box<dyn Future<Output = PartitionsToRetry> + Send>>;
}

/// Markers on their way. A machine that is rebuilt owes again what is being sent already; sent twice,
/// a marker could end the next transaction of a client that keeps its epoch.
#[derive(Default)]
pub struct MarkerQueue {
    pending: Mutex<PendingMarkers>,
    wake: Notify,
}

#[derive(Default)]
struct PendingMarkers {
    /// Nobody sends them yet.
    queued: Vec<TxnMarkers>,
    /// These and those that a task sends.
    claimed: BTreeSet<MarkerKey>,
}

/// What one leader owes for one transaction.
type MarkerKey = (TransactionalId, Position, i32);

impl TxnMarkers {
    fn key(&self) -> MarkerKey {
        (self.transactional_id.clone(), self.prepare_position, self.coordinator_epoch)
    }
}

impl MarkerQueue {
    pub fn push(&self, markers: TxnMarkers) {
        let mut on_their_way = self.lock();
        if on_their_way.claimed.insert(markers.key()) {
            on_their_way.queued.push(markers);
            self.wake.notify_one();
        }
    }

    fn take_queued(&self) -> Vec<TxnMarkers> {
        std::mem::take(&mut self.lock().queued)
    }

    /// Whoever sends them does so no more.
    fn release(&self, markers: &TxnMarkers) {
        self.lock().claimed.remove(&markers.key());
    }

    /// `false`: another one sends them by now.
    fn try_claim(&self, markers: &TxnMarkers) -> bool {
        self.lock().claimed.insert(markers.key())
    }

    fn lock(&self) -> MutexGuard<'_, PendingMarkers> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends what is owed until the coordinator is gone. A slow partition delays only what it is
    /// sent together with.
    pub(super) async fn run_sender(
        self: Arc<Self>,
        to: Weak<TxnCoordinatorInner>,
        writer: Arc<dyn MarkerWriter>,
    ) {
        loop {
            self.wake.notified().await;
            let Some(shared) = to.upgrade() else { return };
            let markers = self.take_queued();
            if !markers.is_empty() {
                let tasks = shared.env.tasks.clone();
                tasks.spawn_data(send_with_retries(
                    TxnCoordinator { inner: shared },
                    markers,
                    writer.clone(),
                ));
            }
        }
    }
}

impl Drop for TxnCoordinatorInner {
    fn drop(&mut self) {
        self.marker_queue.wake.notify_one();
    }
}

async fn send_with_retries(
    coordinator: TxnCoordinator,
    mut markers: Vec<TxnMarkers>,
    writer: Arc<dyn MarkerWriter>,
) {
    let mut pause = RETRY_BACKOFF;
    loop {
        let batch: Arc<[TxnMarkers]> = markers.into();
        let left = writer.write(batch.clone()).await;
        markers = Vec::new();
        for (sent, left) in batch.iter().zip(left) {
            if left.is_empty() && coordinator.try_complete(sent).await {
                coordinator.inner.marker_queue.release(sent);
            } else {
                markers.push(TxnMarkers { partitions: left, ..sent.clone() });
            }
        }
        if markers.is_empty() {
            return;
        }
        coordinator.inner.env.clock.sleep(pause).await;
        pause = RETRY_BACKOFF_MAX.min(pause * 2);
        markers.retain(|markers| coordinator.renew_claim(markers));
    }
}

impl TxnCoordinator {
    /// Completes the transaction; says whether that could be written.
    async fn try_complete(&self, markers: &TxnMarkers) -> bool {
        let id = &markers.transactional_id;
        let Some(shard) = self.shard(id) else { return false };
        shard.submit(TxnRequest::Written(id.clone(), markers.prepare_position)).await.is_ok()
    }

    /// Whether who has sent the markers is to send them again. In this order: a leader that begins in
    /// between finds that nobody sends them, or is seen here.
    fn renew_claim(&self, markers: &TxnMarkers) -> bool {
        self.inner.marker_queue.release(markers);
        self.is_still_coordinator(markers) && self.inner.marker_queue.try_claim(markers)
    }

    /// Whether the leader that owed the markers is still the leader: another one sends its own.
    fn is_still_coordinator(&self, markers: &TxnMarkers) -> bool {
        let Some(shard) = self.shard(&markers.transactional_id) else { return false };
        *shard.state().borrow() == RuntimeState::Leading { epoch: markers.coordinator_epoch }
    }
}
