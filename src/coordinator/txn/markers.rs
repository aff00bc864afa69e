//! Markers on their way: what is owed at one time goes out together, what could not be written is
//! tried again for as long as this broker leads the partition that owes it.

use std::collections::BTreeSet;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use imbl::OrdSet;
use tokio::sync::Notify;

use super::coordinator::{Shared, TxnCoordinator};
use super::machine::TxnRequest;
use super::types::TxnMarkers;
use crate::common::{TopicPartition, TransactionalId};
use crate::machine::{Position, RuntimeState};

/// The pause before the second try; each one after it is twice as long, up to a limit: a partition may
/// be away for long, with many transactions that wait for it.
const RETRY_AFTER: Duration = Duration::from_millis(10);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(1);

/// What is left of each of the markers that were to be written.
pub type PartitionsToRetry = Vec<OrdSet<TopicPartition>>;

/// Writes markers into partitions, wherever they are led.
pub trait MarkerWriter: Send + Sync + 'static {
    /// The partitions of each that are to be tried again, in order. A partition that is gone, or
    /// whose producer has gone on, is done.
    fn write(&self, markers: Arc<[TxnMarkers]>) -> Pin<Box<dyn Future<Output = PartitionsToRetry> + Send>>;
}

/// Markers on their way. A machine that is rebuilt owes again what is being sent already; sent twice,
/// a marker could end the next transaction of a client that keeps its epoch.
#[derive(Default)]
pub struct Owed {
    markers: Mutex<OnTheirWay>,
    wake: Notify,
}

#[derive(Default)]
struct OnTheirWay {
    /// Nobody sends them yet.
    waiting: Vec<TxnMarkers>,
    /// These and those that a task sends.
    all: BTreeSet<Debt>,
}

/// What one leader owes for one transaction.
type Debt = (TransactionalId, Position, i32);

impl TxnMarkers {
    fn debt(&self) -> Debt {
        (self.transactional_id.clone(), self.at, self.coordinator_epoch)
    }
}

impl Owed {
    pub fn push(&self, markers: TxnMarkers) {
        let mut on_their_way = self.lock();
        if on_their_way.all.insert(markers.debt()) {
            on_their_way.waiting.push(markers);
            self.wake.notify_one();
        }
    }

    fn take(&self) -> Vec<TxnMarkers> {
        std::mem::take(&mut self.lock().waiting)
    }

    /// Whoever sends them does so no more.
    fn leave(&self, markers: &TxnMarkers) {
        self.lock().all.remove(&markers.debt());
    }

    /// `false`: another one sends them by now.
    fn resume(&self, markers: &TxnMarkers) -> bool {
        self.lock().all.insert(markers.debt())
    }

    fn lock(&self) -> MutexGuard<'_, OnTheirWay> {
        self.markers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends what is owed until the coordinator is gone. A slow partition delays only what it is
    /// sent together with.
    pub(super) async fn send(self: Arc<Self>, to: Weak<Shared>, writer: Arc<dyn MarkerWriter>) {
        loop {
            self.wake.notified().await;
            let Some(shared) = to.upgrade() else { return };
            let markers = self.take();
            if !markers.is_empty() {
                let tasks = shared.env.tasks.clone();
                tasks.spawn_data(send(TxnCoordinator { shared }, markers, writer.clone()));
            }
        }
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.owed.wake.notify_one();
    }
}

async fn send(
    coordinator: TxnCoordinator,
    mut markers: Vec<TxnMarkers>,
    writer: Arc<dyn MarkerWriter>,
) {
    let mut pause = RETRY_AFTER;
    loop {
        let batch: Arc<[TxnMarkers]> = markers.into();
        let left = writer.write(batch.clone()).await;
        markers = Vec::new();
        for (sent, left) in batch.iter().zip(left) {
            if left.is_empty() && coordinator.is_written(sent).await {
                coordinator.shared.owed.leave(sent);
            } else {
                markers.push(TxnMarkers { partitions: left, ..sent.clone() });
            }
        }
        if markers.is_empty() {
            return;
        }
        coordinator.shared.env.clock.sleep(pause).await;
        pause = RETRY_AFTER_MAX.min(pause * 2);
        markers.retain(|markers| coordinator.goes_on(markers));
    }
}

impl TxnCoordinator {
    /// Completes the transaction; says whether that could be written.
    async fn is_written(&self, markers: &TxnMarkers) -> bool {
        let id = &markers.transactional_id;
        let Some(shard) = self.shard(id) else { return false };
        shard.submit(TxnRequest::Written(id.clone(), markers.at)).await.is_ok()
    }

    /// Whether who has sent the markers is to send them again. In this order: a leader that begins in
    /// between finds that nobody sends them, or is seen here.
    fn goes_on(&self, markers: &TxnMarkers) -> bool {
        self.shared.owed.leave(markers);
        self.still_owes(markers) && self.shared.owed.resume(markers)
    }

    /// Whether the leader that owed the markers is still the leader: another one sends its own.
    fn still_owes(&self, markers: &TxnMarkers) -> bool {
        let Some(shard) = self.shard(&markers.transactional_id) else { return false };
        *shard.state().borrow() == RuntimeState::Leading { epoch: markers.coordinator_epoch }
    }
}
