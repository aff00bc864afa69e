//! Helpers for testing machines, including an in-memory journal whose commits, leadership and
//! failures are controlled by the test.

pub mod adder;
mod journal_contract;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::watch;

use super::request::{BoxedResponse, RequestId};
use super::{
    AppendMode, EntryKind, Journal, JournalBatch, JournalEntry, JournalError, JournalRecord,
    Leadership, NotReadyError, Position, Record, Ticket,
};
use crate::common::{Offset, lock};
use crate::env::{Clock, Env, Files, Net, Random, Tasks};

pub use journal_contract::assert_journal_contract;

/// Asserts that `record` survives encoding and decoding and that it fits the machine's size
/// estimate. Returns its size in a batch.
pub fn assert_round_trip<R: Record + PartialEq>(record: &R, estimated_bytes: usize) -> usize {
    let stored = record.encode();
    let size = stored.size_bytes() + 30;
    assert!(size <= estimated_bytes, "{size} > {estimated_bytes}: {record:?}");
    assert_eq!(R::decode(&stored).as_ref().map(Option::as_ref), Ok(Some(record)), "round trip");
    size
}

/// Issues tickets and collects responses, for tests that drive a machine without a runtime.
#[derive(Default)]
pub struct Mailbox {
    last_request_id: RequestId,
    responses: BTreeMap<RequestId, BoxedResponse>,
}

impl Mailbox {
    pub fn new_ticket<R>(&mut self) -> Ticket<R> {
        self.last_request_id.advance().ticket()
    }

    /// Stores a decision's responses. Panics if a request already has one that was not taken.
    pub fn deliver(&mut self, responses: Vec<BoxedResponse>) {
        for response in responses {
            let previous = self.responses.insert(response.request_id, response);
            assert!(previous.is_none(), "a request got a second response after {previous:?}");
        }
    }

    /// Removes and returns the response to `ticket`, if one has been delivered.
    pub fn take<R: Send + 'static>(&mut self, ticket: Ticket<R>) -> Option<R> {
        self.responses.remove(&ticket.request_id).map(|response| ticket.unbox_response(response))
    }

    pub fn is_empty(&self) -> bool {
        self.responses.is_empty()
    }
}

/// A journal that starts empty, is the leader in epoch 1, and commits every batch immediately.
pub struct MemoryJournal {
    inner: Mutex<MemoryLog>,
    leadership: watch::Sender<Leadership>,
    committed: watch::Sender<Offset>,
}

struct MemoryLog {
    entries: Vec<JournalEntry>,
    end_offset: Offset,
    auto_commit: bool,
    not_ready: Option<NotReadyError>,
    next_append_error: Option<JournalError>,
    batch_bytes_max: usize,
}

impl MemoryJournal {
    pub fn new() -> Arc<Self> {
        let inner = MemoryLog {
            entries: Vec::new(),
            end_offset: 0,
            auto_commit: true,
            not_ready: None,
            next_append_error: None,
            batch_bytes_max: 1 << 20,
        };
        Arc::new(Self {
            inner: Mutex::new(inner),
            leadership: watch::channel(Leadership { epoch: 1, is_leader: true }).0,
            committed: watch::channel(0).0,
        })
    }

    fn lock(&self) -> MutexGuard<'_, MemoryLog> {
        lock(&self.inner)
    }

    /// Turns automatic commits off, so that only [`MemoryJournal::commit_to`] commits.
    pub fn hold_commits(&self) {
        self.lock().auto_commit = false;
    }

    /// Commits all entries below `end`.
    pub fn commit_to(&self, end: Offset) {
        self.committed.send_replace(end);
    }

    /// Makes this node the leader of `epoch`. Uncommitted entries stay in the log.
    pub fn become_leader(&self, epoch: i32) {
        self.leadership.send_replace(Leadership { epoch, is_leader: true });
    }

    /// Makes another node the leader of `epoch`.
    pub fn resign(&self, epoch: i32) {
        self.leadership.send_replace(Leadership { epoch, is_leader: false });
    }

    /// Sets or clears the error that [`Journal::check_ready`] returns.
    pub fn set_not_ready(&self, error: Option<NotReadyError>) {
        self.lock().not_ready = error;
    }

    /// Makes the next append fail without writing anything.
    pub fn fail_next_append(&self, error: JournalError) {
        self.lock().next_append_error = Some(error);
    }

    /// Drops the entries at `end` and above, as a leader change can.
    pub fn truncate_to(&self, end: Offset) {
        let mut inner = self.lock();
        inner.entries.retain(|entry| entry.position.0 < end);
        inner.end_offset = end;
    }

    /// Appends and commits one entry, bypassing the runtime. Call it before the journal is loaded.
    pub fn preload(&self, kind: EntryKind, record: Option<JournalRecord>) {
        let mut inner = self.lock();
        let position = Position(inner.end_offset);
        inner.entries.push(JournalEntry { position, timestamp_ms: 0, kind, record });
        inner.end_offset += 1;
        self.committed.send_replace(inner.end_offset);
    }

    pub fn entries(&self) -> Vec<JournalEntry> {
        self.lock().entries.clone()
    }
}

impl Journal for MemoryJournal {
    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.subscribe()
    }

    fn check_ready(&self) -> Result<(), NotReadyError> {
        if !self.leadership.borrow().is_leader {
            return Err(NotReadyError::NotLeader);
        }
        self.lock().not_ready.clone().map_or(Ok(()), Err)
    }

    fn append(
        &self,
        epoch: i32,
        expected_base: Offset,
        batch: JournalBatch,
    ) -> Result<Offset, JournalError> {
        let mut inner = self.lock();
        if let Some(error) = inner.next_append_error.take() {
            return Err(error);
        }
        if *self.leadership.borrow() != (Leadership { epoch, is_leader: true }) {
            return Err(JournalError::NotLeader { epoch });
        }
        if inner.end_offset != expected_base {
            return Err(JournalError::OffsetMismatch {
                expected: expected_base,
                actual: inner.end_offset,
            });
        }
        let size_bytes = batch.size_bytes();
        if size_bytes > inner.batch_bytes_max {
            return Err(JournalError::TooLarge { size_bytes, bytes_max: inner.batch_bytes_max });
        }
        let kind = batch.mode.entry_kind();
        let marker = matches!(batch.mode, AppendMode::Marker(_)).then_some(None);
        for record in batch.records.into_iter().map(Some).chain(marker) {
            let position = Position(inner.end_offset);
            inner.entries.push(JournalEntry {
                position,
                timestamp_ms: batch.timestamp_ms,
                kind,
                record,
            });
            inner.end_offset += 1;
        }
        if inner.auto_commit {
            self.committed.send_replace(inner.end_offset);
        }
        Ok(inner.end_offset)
    }

    fn committed(&self) -> watch::Receiver<Offset> {
        self.committed.subscribe()
    }

    fn end_offset(&self) -> Offset {
        self.lock().end_offset
    }

    fn start_offset(&self) -> Offset {
        0
    }

    fn prune_before(&self, offset: Offset) {
        self.lock().entries.retain(|entry| entry.position.0 >= offset);
    }

    fn batch_bytes_max(&self) -> usize {
        self.lock().batch_bytes_max
    }

    fn read(&self, from: Offset, bytes_max: usize) -> Result<Vec<JournalEntry>, JournalError> {
        let inner = self.lock();
        let mut entries = Vec::new();
        let mut bytes = 0;
        for entry in inner.entries.iter().filter(|entry| entry.position.0 >= from) {
            bytes += entry.record.as_ref().map_or(0, JournalRecord::size_bytes);
            if bytes > bytes_max && !entries.is_empty() {
                break;
            }
            entries.push(entry.clone());
        }
        Ok(entries)
    }
}

/// An `Env` with virtual time and seeded randomness. Must be called inside a tokio runtime.
pub fn simulated_env(seed: u64) -> Env {
    Env {
        clock: Clock::simulated(1_700_000_000_000),
        random: Random::seeded(seed),
        files: Files::Real,
        net: Net::default(),
        tasks: Tasks::current(),
    }
}

/// Runs `test` on a paused clock: time passes only when every task waits for it.
pub fn on_virtual_time<F: Future>(test: F) -> F::Output {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().start_paused(true).build();
    runtime.expect("a runtime on the current thread").block_on(test)
}
