//! The proposal gate: accepts batches while this node leads and proposes them to Raft in groups.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::{Bytes, BytesMut};
use tokio::sync::{Notify, watch};

use super::batches;
use super::lease::Lease;
use super::types::{Proposal, Raft};
use ottla_base::common::{Offset, lock};
use ottla_base::machine::{AppendMode, JournalBatch, JournalError, Leadership, NotReadyError};

/// The size limit of one batch, enough for 10,000 records of 800 bytes.
pub(super) const BATCH_BYTES_MAX: usize = 8 << 20;
/// Batches are grouped into one Raft entry, sharing one fsync, up to this size. A larger batch is
/// proposed on its own.
const PROPOSAL_BYTES_MAX: usize = 1 << 20;
/// A longer queue means that the disk or the quorum has stalled; the gate then reports not ready.
const QUEUED_BYTES_MAX: usize = 64 << 20;

/// The queue between `Journal::append` and Raft.
///
/// The gate is open while this node leads and has applied everything that earlier leaders
/// committed.
pub(super) struct ProposalGate {
    state: Mutex<GateState>,
    leadership: watch::Sender<Leadership>,
    is_writer_stalled: Arc<AtomicBool>,
    lease: Arc<Lease>,
    /// Notified when a batch is queued.
    wake_proposer: Notify,
    /// Notified when the monitor has news that Raft's metrics do not show, as when the gate has
    /// closed itself because a proposal is in doubt.
    pub wake_monitor: Notify,
}

#[derive(Default)]
struct GateState {
    leadership: Leadership,
    /// The log end offset, including batches that are accepted but not yet committed.
    end_offset: Offset,
    queue: VecDeque<Bytes>,
    queued_bytes: usize,
    is_stopped: bool,
}

impl ProposalGate {
    /// Creates a closed gate. The WAL writer sets `is_writer_stalled` while it cannot write.
    pub fn new(is_writer_stalled: Arc<AtomicBool>, lease: Arc<Lease>) -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::default(),
            leadership: watch::channel(Leadership::default()).0,
            is_writer_stalled,
            lease,
            wake_proposer: Notify::new(),
            wake_monitor: Notify::new(),
        })
    }

    fn lock(&self) -> MutexGuard<'_, GateState> {
        lock(&self.state)
    }

    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.subscribe()
    }

    pub fn epoch(&self) -> i32 {
        self.lock().leadership.epoch
    }

    /// The epoch in which the gate is open, if the lease holds at this instant. The monitor, which
    /// closes the gate, may not have run yet after a pause of the process.
    pub fn leading_epoch(&self) -> Option<i32> {
        let Leadership { epoch, is_leader } = self.lock().leadership;
        (is_leader && self.lease.is_held()).then_some(epoch)
    }

    pub fn check_ready(&self) -> Result<(), NotReadyError> {
        let state = self.lock();
        if !state.leadership.is_leader || !self.lease.is_held() {
            Err(NotReadyError::NotLeader)
        } else if state.queued_bytes > QUEUED_BYTES_MAX
            || self.is_writer_stalled.load(Ordering::Relaxed)
        {
            Err(NotReadyError::Storage)
        } else {
            Ok(())
        }
    }

    pub fn end_offset(&self) -> Offset {
        self.lock().end_offset
    }

    /// Queues `batch` and returns the new end offset. This implements `Journal::append`.
    ///
    /// # Errors
    /// [`JournalError`] if the batch is too large, the gate is not open in `epoch`, or the log does
    /// not end at `expected`. Nothing is queued in that case.
    pub fn append(
        &self,
        epoch: i32,
        expected: Offset,
        batch: &JournalBatch,
    ) -> Result<Offset, JournalError> {
        ottla_base::invariant!(
            batch.mode == AppendMode::Plain,
            "unexpected metadata append mode {:?}",
            batch.mode
        );
        let size_bytes = batch.size_bytes();
        if size_bytes > BATCH_BYTES_MAX {
            return Err(JournalError::TooLarge { size_bytes, bytes_max: BATCH_BYTES_MAX });
        }
        let mut state = self.lock();
        if state.leadership != (Leadership { epoch, is_leader: true }) {
            return Err(JournalError::NotLeader { epoch });
        }
        if state.end_offset != expected {
            return Err(JournalError::OffsetMismatch { expected, actual: state.end_offset });
        }
        if !batch.records.is_empty() {
            let bytes = batches::encode(&batch.records, batch.timestamp_ms, epoch, expected);
            state.queued_bytes += bytes.len();
            state.queue.push_back(bytes);
            state.end_offset += batch.records.len() as Offset;
        }
        let end_offset = state.end_offset;
        drop(state);
        self.wake_proposer.notify_one();
        Ok(end_offset)
    }

    /// Starts accepting batches at `end_offset`.
    ///
    /// Subscribers are notified even if the leadership is unchanged, because batches that were
    /// accepted earlier may have been lost.
    pub fn open(&self, epoch: i32, end_offset: Offset) {
        let mut state = self.lock();
        if state.is_stopped {
            return;
        }
        state.end_offset = end_offset;
        state.leadership = Leadership { epoch, is_leader: true };
        self.leadership.send_replace(state.leadership);
    }

    /// Stops accepting batches and drops the queued ones, which will never be committed.
    pub fn close(&self, epoch: i32) {
        let mut state = self.lock();
        state.queue.clear();
        state.queued_bytes = 0;
        state.leadership = Leadership { epoch, is_leader: false };
        self.leadership.send_if_modified(|published| {
            std::mem::replace(published, state.leadership) != state.leadership
        });
    }

    pub fn is_open_in_epoch(&self, epoch: i32) -> bool {
        self.lock().leadership == Leadership { epoch, is_leader: true }
    }

    /// Closes the gate permanently.
    pub fn stop(&self) {
        self.lock().is_stopped = true;
        self.close(self.epoch());
    }

    /// Dequeues the batches for the next Raft entry. Returns `None` only if the queue is empty.
    fn next_proposal(&self) -> Option<Proposal> {
        let mut state = self.lock();
        let first = state.queue.pop_front()?;
        state.queued_bytes -= first.len();
        let fits = |total: usize, next: Option<&Bytes>| {
            next.is_some_and(|next| total + next.len() <= PROPOSAL_BYTES_MAX)
        };
        if !fits(first.len(), state.queue.front()) {
            return Some(Proposal(first));
        }
        let mut group = BytesMut::from(&first[..]);
        while fits(group.len(), state.queue.front()) {
            let Some(next) = state.queue.pop_front() else { break };
            state.queued_bytes -= next.len();
            group.extend_from_slice(&next);
        }
        Some(Proposal(group.freeze()))
    }

    /// Proposes the queued batches, one Raft entry at a time.
    ///
    /// A proposal that does not succeed is *in doubt*: it may still be committed later. The gate
    /// then closes until the monitor has established where the committed log ends.
    pub async fn run_proposer(self: Arc<Self>, raft: Raft) {
        let mut leadership = self.leadership();
        loop {
            let proposed_in = *leadership.borrow_and_update();
            let Some(proposal) = self.next_proposal() else {
                self.wake_proposer.notified().await;
                continue;
            };
            let result = tokio::select! {
                biased;
                // openraft never answers a deposed leader that catches up by a snapshot.
                _ = leadership.wait_for(|current| *current != proposed_in) => continue,
                result = raft.client_write(proposal) => result,
            };
            let reason = match result {
                Ok(response) if response.data.is_fully_applied => continue,
                Ok(_) => "a batch had a stale epoch or base offset".to_owned(),
                Err(error) => error.to_string(),
            };
            tracing::warn!(reason, "a proposal to the metadata quorum is in doubt");
            self.close(self.epoch());
            self.wake_monitor.notify_one();
        }
    }
}
