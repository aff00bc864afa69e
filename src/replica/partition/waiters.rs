//! Writes and share partitions that wait for an offset to advance. Fetches use `tickets.rs`.
//!
//! A waiter registers under the partition's lock, so it cannot miss an update. Wakeups are
//! collected under the lock and sent after it is released.

use std::sync::Arc;

use slab::Slab;
use tokio::sync::Notify;

use super::Partition;
use super::state::PartitionState;
use ottla_base::common::Offset;

/// Which offset a waiter watches, and the value that the offset must exceed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WaitCondition {
    HighWatermark {
        above: Offset,
    },
    /// The records satisfy acks=1: they are written, and flushed if `flush.messages=1`.
    Durable {
        above: Offset,
    },
    Flushed {
        above: Offset,
    },
}

/// The current values of the offsets that a [`WaitCondition`] can watch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Watermarks {
    pub high_watermark: Offset,
    pub durable: Offset,
    pub flushed: Offset,
}

impl WaitCondition {
    fn is_met(self, watermarks: &Watermarks) -> bool {
        match self {
            Self::HighWatermark { above } => watermarks.high_watermark > above,
            Self::Durable { above } => watermarks.durable > above,
            Self::Flushed { above } => watermarks.flushed > above,
        }
    }
}

/// The waiters of one partition.
#[derive(Default)]
pub(super) struct Waiters(Slab<(WaitCondition, Arc<Notify>)>);

impl Waiters {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the key for [`Waiters::remove`]. Waking a waiter does not remove it.
    pub fn add(&mut self, condition: WaitCondition, notify: Arc<Notify>) -> usize {
        self.0.insert((condition, notify))
    }

    pub fn remove(&mut self, key: usize) {
        self.0.try_remove(key);
    }

    pub fn wake_satisfied(&self, watermarks: &Watermarks, wakeups: &mut PendingWakeups) {
        for (_, (condition, notify)) in &self.0 {
            if condition.is_met(watermarks) {
                wakeups.notify(notify.clone());
            }
        }
    }

    /// Wakes every waiter regardless of its condition, after the loss of the leadership or the log.
    pub fn wake_all(&self, wakeups: &mut PendingWakeups) {
        self.0.iter().for_each(|(_, (_, notify))| wakeups.notify(notify.clone()));
    }
}

/// Wakeups collected under a partition's lock, to be sent once it is released.
#[derive(Default)]
pub(super) struct PendingWakeups {
    /// Stored separately so that waking a single waiter does not allocate.
    first: Option<Arc<Notify>>,
    rest: Vec<Arc<Notify>>,
}

impl PendingWakeups {
    fn notify(&mut self, notify: Arc<Notify>) {
        match &self.first {
            None => self.first = Some(notify),
            Some(_) => self.rest.push(notify),
        }
    }

    /// Sends the wakeups. Under the partition's lock, that makes the woken tasks wait for it.
    pub fn send(self) {
        self.first.into_iter().chain(self.rest).for_each(|notify| notify.notify_one());
    }
}

/// An entry in a partition's waiters. Dropping it takes the partition's lock to remove the entry.
pub struct WaiterRegistration {
    partition: Arc<Partition>,
    key: usize,
}

impl WaiterRegistration {
    /// `state` must be the locked state of `partition`.
    pub(super) fn new(
        partition: &Arc<Partition>,
        state: &mut PartitionState,
        condition: WaitCondition,
        notify: Arc<Notify>,
    ) -> Self {
        let key = state.waiters.add(condition, notify);
        Self { partition: partition.clone(), key }
    }

    pub fn partition(&self) -> &Arc<Partition> {
        &self.partition
    }
}

impl Drop for WaiterRegistration {
    fn drop(&mut self) {
        let key = self.key;
        match self.partition.disk().is_slow() {
            true => self.partition.change_state(move |_, state, _| state.waiters.remove(key)),
            false => self.partition.with_state(|state, _| state.waiters.remove(key)),
        }
    }
}
