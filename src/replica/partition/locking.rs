//! The ways to take a partition's lock, whose holder may wait for a disk that hangs.
//!
//! A request waits for the lock, and holds up only its own connection. Work that serves all
//! directories must not wait: it leaves its change in a backlog, or skips the partition.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use super::Partition;
use super::state::PartitionState;
use super::tickets::Tickets;
use super::waiters::PendingWakeups;
use crate::error::{ReplicaError, RetriableReplicaError};
use ottla_base::common::{LeaderEpoch, lock};
use ottla_base::env::{Disk, note_partition, try_lock};
use ottla_base::invariant;

type StateChange = Box<dyn FnOnce(&Partition, &mut PartitionState, &mut PendingWakeups) + Send>;

/// The changes that the next holder of the lock applies first.
#[derive(Default)]
pub(super) struct Backlog {
    changes: Mutex<Vec<StateChange>>,
    has_changes: AtomicBool,
}

impl Backlog {
    #[inline]
    pub fn has_changes(&self) -> bool {
        self.has_changes.load(Ordering::SeqCst)
    }

    /// Returns whether the change is the first.
    fn push(&self, change: StateChange) -> bool {
        let mut changes = lock(&self.changes);
        changes.push(change);
        !self.has_changes.swap(true, Ordering::SeqCst)
    }

    /// The backlog has changes until this has returned none.
    fn take(&self) -> Vec<StateChange> {
        let mut changes = lock(&self.changes);
        self.has_changes.store(!changes.is_empty(), Ordering::SeqCst);
        std::mem::take(&mut changes)
    }
}

#[cold]
fn unknown_leader() -> ReplicaError {
    RetriableReplicaError::NotLeader { leader: None, epoch: LeaderEpoch::NONE }.into()
}

impl Partition {
    #[inline]
    pub fn disk(&self) -> &Arc<Disk> {
        self.disks.get(self.dir_index())
    }

    /// Call this before a request takes the lock. After the error, every client looks for the
    /// leader again.
    #[inline]
    pub(crate) fn check_disk(&self) -> Result<(), ReplicaError> {
        if self.disk().refuses_requests() { Err(unknown_leader()) } else { Ok(()) }
    }

    /// Like [`Self::check_disk`]. A fenced broker also cannot learn of an unclean election, which would
    /// cut what it has acknowledged.
    #[inline]
    pub(crate) fn check_disk_for_write(&self) -> Result<(), ReplicaError> {
        let is_replicated =
            || lock(&self.registration).as_ref().is_none_or(|it| it.replicas.len() > 1);
        if self.disks.is_broker_fenced.load(Ordering::Relaxed) && is_replicated() {
            return Err(unknown_leader());
        }
        self.check_disk()
    }

    /// A stall ends only after a probe, but readers with nowhere else to go need not wait for that.
    #[inline]
    pub(crate) fn check_disk_for_read(&self) -> Result<(), ReplicaError> {
        self.check_disk().or_else(|error| {
            let disk = self.disk();
            let is_waiting = disk.timer().has_calls() || disk.long_call_timer().has_calls();
            if is_waiting || self.may_have_successor() { Err(error) } else { Ok(()) }
        })
    }

    /// Whether a fetch may try a stalled disk. If that blocks, it must hold up no other disk's records.
    #[cold]
    pub(crate) fn may_serve_from_cache(self: &Arc<Self>) -> bool {
        self.disks.count() == 1
            && self.disk().has_thread_to_spare()
            && !self.may_have_successor()
            && self.is_responsive()
    }

    #[inline]
    pub(super) fn lock(&self) -> MutexGuard<'_, PartitionState> {
        try_lock(&self.state).unwrap_or_else(|| self.wait_for_lock())
    }

    #[cold]
    fn wait_for_lock(&self) -> MutexGuard<'_, PartitionState> {
        note_partition(self.address());
        self.disk().wait_for_lock(&self.state)
    }

    #[inline]
    pub(crate) fn address(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }

    /// Whether another broker leads, or may do so unknown to this one. This does not take the lock.
    pub(crate) fn may_have_successor(&self) -> bool {
        let is_fenced = self.disks.is_broker_fenced.load(Ordering::Relaxed);
        lock(&self.registration).as_ref().is_none_or(|it| {
            !it.is_sole_candidate(self.broker_id)
                && (is_fenced || it.leader != Some(self.broker_id))
        })
    }

    /// Whether the broker has yet to get this partition back after a stall.
    pub(crate) fn awaits_unfencing(&self) -> bool {
        self.disks.is_broker_fenced.load(Ordering::Relaxed)
            || lock(&self.registration).as_ref().is_some_and(|it| it.leader.is_none())
    }

    /// After one failure, further calls fail at once until the lock has been free.
    pub(super) fn lock_unless_slow(self: &Arc<Self>) -> Option<MutexGuard<'_, PartitionState>> {
        if self.backlog.has_changes() {
            return None;
        }
        let state = self.disk().lock_unless_slow(&self.state);
        #[cfg(any(test, feature = "testing"))]
        let state =
            if self.disk().is_slow() && self.hold.remaining().is_some() { None } else { state };
        if state.is_none() {
            self.defer(Box::new(|_, _, _| {}));
        }
        state
    }

    /// Whether the lock can be had without waiting for a slow disk.
    pub fn is_responsive(self: &Arc<Self>) -> bool {
        self.lock_unless_slow().is_some()
    }

    /// Applies `change` now, or else before anybody else gets the lock.
    pub(super) fn change_state(
        self: &Arc<Self>,
        change: impl FnOnce(&Self, &mut PartitionState, &mut PendingWakeups) + Send + 'static,
    ) {
        match self.lock_unless_slow() {
            Some(state) => self.run_locked(state, |state, wakeups| change(self, state, wakeups)),
            None => self.defer(Box::new(change)),
        }
    }

    fn defer(self: &Arc<Self>, change: StateChange) {
        if self.backlog.push(change) {
            let partition = self.clone();
            drop(self.disks.tasks.spawn_job(move |_thread| {
                #[cfg(any(test, feature = "testing"))]
                if let Some(remaining) = partition.hold.remaining() {
                    _thread.sleep(remaining);
                }
                partition.with_state(|_, _| {})
            }));
        }
    }

    /// Runs `operation` under the lock, then sends the wakeups that it collected.
    #[inline]
    pub(super) fn with_state<R>(
        &self,
        operation: impl FnOnce(&mut PartitionState, &mut PendingWakeups) -> R,
    ) -> R {
        self.run_locked(self.lock(), operation)
    }

    /// Like [`Self::with_state`], for an operation that makes a few calls to the disk.
    #[inline]
    pub(super) fn with_disk<R>(
        &self,
        operation: impl FnOnce(&mut PartitionState, &mut PendingWakeups) -> R,
    ) -> R {
        note_partition(self.address());
        self.disk().isolate(|| {
            self.with_state(|state, wakeups| {
                let _call = self.disk().begin_call();
                operation(state, wakeups)
            })
        })
    }

    #[inline]
    pub(super) fn run_locked<R>(
        &self,
        mut state: MutexGuard<'_, PartitionState>,
        operation: impl FnOnce(&mut PartitionState, &mut PendingWakeups) -> R,
    ) -> R {
        if self.backlog.has_changes() || self.state.is_poisoned() {
            self.run_exposed(&mut state, |state| self.apply_backlog(state));
        }
        let mut wakeups = PendingWakeups::default();
        let result = self.run_exposed(&mut state, |state| operation(state, &mut wakeups));
        match &state.tickets {
            Some(tickets) if tickets.count() > 0 => Tickets::unlock(state),
            _ => drop(state),
        }
        wakeups.send();
        result
    }

    /// The release has no observer. Tests get the function of `exposure.rs`.
    #[cfg(not(any(test, feature = "testing")))]
    #[inline(always)]
    fn run_exposed<R>(
        &self,
        state: &mut PartitionState,
        operation: impl FnOnce(&mut PartitionState) -> R,
    ) -> R {
        operation(state)
    }

    #[cold]
    fn apply_backlog(&self, state: &mut PartitionState) {
        invariant!(!self.state.is_poisoned(), "a panic has left {} half changed", self.name());
        let mut wakeups = PendingWakeups::default();
        while self.backlog.has_changes() {
            self.backlog.take().into_iter().for_each(|change| change(self, state, &mut wakeups));
        }
        self.advance_high_watermark(state, &mut wakeups);
        wakeups.send();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::testing::{TestNode, batch, partition_change, partition_record, summarize};
    use ottla_base::common::{LeaderEpoch, lock};

    #[tokio::test]
    async fn a_partition_that_hangs_holds_up_neither_the_metadata_nor_a_scrape() {
        let mut node = TestNode::with_topic(&[]);
        let partition = node.partition(0);
        drop(node.metrics.render());
        let hang = lock(&partition.state);
        partition.disk().set_stalled(true);
        node.apply([partition_change(1, 0, -1, None), partition_change(1, 1, 1, None)]);
        node.apply([partition_change(1, 0, 1, None)]);
        let page = node.metrics.render();
        assert!(page.contains("_leadercount 2\n") && page.contains("cut_records_bytes{"), "{page}");
        assert_eq!(node.partition(1).leader_epoch(), LeaderEpoch(1));
        drop(hang);

        assert_eq!(partition.leader_epoch(), LeaderEpoch(2));
    }

    #[tokio::test(start_paused = true)]
    async fn a_replica_outside_the_isr_is_no_successor_of_a_fenced_leader() {
        let mut node = TestNode::with_topic(&[]);
        node.apply([partition_record(1, 0, 1, &[1, 2])]);
        node.partition(0).disks.is_broker_fenced.store(true, super::Ordering::Relaxed);
        assert!(node.partition(0).may_have_successor());
        node.apply([partition_change(1, 0, -2, Some(&[1]))]);
        assert!(!node.partition(0).may_have_successor());
    }

    #[tokio::test(start_paused = true)]
    async fn a_fenced_leader_takes_no_write_that_an_unclean_election_could_cut() {
        for (replicas, expected) in [(&[1][..], ("ok", 0)), (&[1, 2], ("not leader", -1))] {
            let mut node = TestNode::with_topic(&[]);
            node.apply([
                partition_record(1, 0, 1, replicas),
                partition_change(1, 0, -2, Some(&[1])),
            ]);
            node.replicas.log_dirs.set_fenced(true);
            assert_eq!(summarize(&node.produce(vec![(0, batch(&["v"]))]).await[0]), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stall_ends_although_slow_reads_follow_each_other_without_a_pause() {
        let node = TestNode::with_topic(&[]);
        let (disk, clock) = (node.partition(0).disk().clone(), &node.env.clock);
        for watchdog in node.replicas.log_dirs.watchdogs(Duration::from_secs(5)) {
            node.env.tasks.spawn_data(watchdog);
        }
        let mut _read = disk.begin_call();
        clock.sleep(Duration::from_secs(7)).await;
        assert!(disk.is_stalled());
        for _ in 0..10 {
            _read = disk.begin_call();
            clock.sleep(Duration::from_millis(610)).await;
        }
        assert!(!disk.is_stalled());
    }

    #[tokio::test(start_paused = true)]
    async fn a_write_without_a_successor_waits_for_the_disk_until_it_times_out() {
        for (stall_seconds, expected) in [(12, ("ok", 0)), (100, ("not leader", -1))] {
            let node = TestNode::with_topic(&[]);
            let disk = node.partition(0).disk().clone();
            disk.set_stalled(true);
            let clock = node.env.clock.clone();
            node.env.tasks.spawn_data(async move {
                clock.sleep(Duration::from_secs(stall_seconds)).await;
                disk.set_stalled(false);
            });
            assert_eq!(summarize(&node.produce(vec![(0, batch(&["v"]))]).await[0]), expected);
        }
    }
}
