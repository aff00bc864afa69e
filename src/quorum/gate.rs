//! The way in: takes batches while this node leads, and hands them to Raft in groups.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::{Bytes, BytesMut};
use tokio::sync::{Notify, watch};

use super::batches;
use super::types::{Proposal, Raft};
use crate::common::Offset;
use crate::machine::{AppendMode, JournalBatch, JournalError, Leadership, NotReadyError};

/// Largest batch: 10 000 records of 800 bytes.
pub(super) const BATCH_BYTES_MAX: usize = 8 << 20;
/// Batches go into one Raft entry, and so share one fsync, up to this size.
const PROPOSAL_BYTES_MAX: usize = 1 << 20;
/// With more than this waiting, the disk or the quorum has stalled and nothing more is taken.
const QUEUED_BYTES_MAX: usize = 64 << 20;

/// Open while this node leads and has applied all that earlier leaders committed.
pub(super) struct ProposalGate {
    state: Mutex<GateState>,
    leadership: watch::Sender<Leadership>,
    is_writer_stalled: Arc<AtomicBool>,
    /// Something to propose, or the end.
    pub wake_proposer: Notify,
    /// A proposal's fate is unknown: the gate has closed until the log has been looked at again.
    pub wake_monitor: Notify,
}

#[derive(Default)]
struct GateState {
    leadership: Leadership,
    /// Of the log with everything that was taken in.
    end_offset: Offset,
    queue: VecDeque<Bytes>,
    queued_bytes: usize,
    is_stopped: bool,
}

impl ProposalGate {
    /// - `is_full`: the disk has no room; raised and lowered by the log's writer.
    pub fn new(is_full: Arc<AtomicBool>) -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::default(),
            leadership: watch::channel(Leadership::default()).0,
            is_writer_stalled: is_full,
            wake_proposer: Notify::new(),
            wake_monitor: Notify::new(),
        })
    }

    fn lock(&self) -> MutexGuard<'_, GateState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.subscribe()
    }

    pub fn epoch(&self) -> i32 {
        self.lock().leadership.epoch
    }

    pub fn check_ready(&self) -> Result<(), NotReadyError> {
        let inner = self.lock();
        if !inner.leadership.is_leader {
            Err(NotReadyError::NotLeader)
        } else if inner.queued_bytes > QUEUED_BYTES_MAX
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

    /// See `Journal::append`.
    ///
    /// # Errors
    /// As there; nothing has changed.
    pub fn append(
        &self,
        epoch: i32,
        expected: Offset,
        batch: &JournalBatch,
    ) -> Result<Offset, JournalError> {
        crate::invariant!(batch.mode == AppendMode::Plain, "a {:?} batch of metadata", batch.mode);
        let (size_bytes, most_bytes) = (batch.size_bytes(), BATCH_BYTES_MAX);
        if size_bytes > most_bytes {
            return Err(JournalError::TooLarge { size_bytes, bytes_max: most_bytes });
        }
        let mut inner = self.lock();
        if inner.leadership != (Leadership { epoch, is_leader: true }) {
            return Err(JournalError::NotLeader { epoch });
        }
        if inner.end_offset != expected {
            return Err(JournalError::OffsetMismatch { expected, actual: inner.end_offset });
        }
        if !batch.records.is_empty() {
            let bytes = batches::encode(&batch.records, batch.timestamp_ms, epoch, expected);
            inner.queued_bytes += bytes.len();
            inner.queue.push_back(bytes);
            inner.end_offset += batch.records.len() as Offset;
        }
        let end = inner.end_offset;
        drop(inner);
        self.wake_proposer.notify_one();
        Ok(end)
    }

    /// From now on batches are taken, from offset `end` on. Told even where the same leadership
    /// was told before: what was taken then may be lost.
    pub fn open(&self, epoch: i32, end: Offset) {
        let mut inner = self.lock();
        if inner.is_stopped {
            return;
        }
        inner.end_offset = end;
        inner.leadership = Leadership { epoch, is_leader: true };
        self.leadership.send_replace(inner.leadership);
    }

    /// From now on nothing is taken; what is queued is dropped, its fate is "lost".
    pub fn close(&self, epoch: i32) {
        let mut inner = self.lock();
        inner.queue.clear();
        inner.queued_bytes = 0;
        inner.leadership = Leadership { epoch, is_leader: false };
        self.leadership
            .send_if_modified(|told| std::mem::replace(told, inner.leadership) != inner.leadership);
    }

    pub fn is_open_in_epoch(&self, epoch: i32) -> bool {
        self.lock().leadership == Leadership { epoch, is_leader: true }
    }

    pub fn stop(&self) {
        self.lock().is_stopped = true;
        self.close(self.epoch());
        self.wake_proposer.notify_one();
        self.wake_monitor.notify_one();
    }

    pub fn is_stopped(&self) -> bool {
        self.lock().is_stopped
    }

    /// What goes into the next Raft entry; at least one batch where there is one.
    fn next_proposal(&self) -> Option<Proposal> {
        let mut inner = self.lock();
        let first = inner.queue.pop_front()?;
        inner.queued_bytes -= first.len();
        let fits = |total: usize, next: Option<&Bytes>| {
            next.is_some_and(|next| total + next.len() <= PROPOSAL_BYTES_MAX)
        };
        if !fits(first.len(), inner.queue.front()) {
            return Some(Proposal(first));
        }
        let mut group = BytesMut::from(&first[..]);
        while fits(group.len(), inner.queue.front()) {
            let Some(next) = inner.queue.pop_front() else { break };
            inner.queued_bytes -= next.len();
            group.extend_from_slice(&next);
        }
        Some(Proposal(group.freeze()))
    }

    /// Proposes what is taken in, one group at a time, until stopped. Whatever else than success
    /// a proposal comes to, it may still be committed later: the gate closes, and opens only
    /// after the log has been looked at.
    pub async fn run_proposer(self: Arc<Self>, raft: Raft) {
        while !self.is_stopped() {
            let Some(payload) = self.next_proposal() else {
                self.wake_proposer.notified().await;
                continue;
            };
            let outcome = raft.client_write(payload).await;
            let reason = match outcome {
                Ok(response) if response.data.is_fully_applied => continue,
                Ok(_) => "it did not fit any more".to_owned(),
                Err(error) => error.to_string(),
            };
            if self.is_stopped() {
                return;
            }
            tracing::warn!(reason, "a proposal to the metadata quorum is in doubt");
            self.close(self.epoch());
            self.wake_monitor.notify_one();
        }
    }
}
