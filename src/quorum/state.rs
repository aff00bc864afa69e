//! What is committed: which batches count, at which offsets, and who is told.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use openraft::EntryPayload;
use tokio::sync::watch;

use super::batches;
use super::checkpoint::CheckpointId;
use super::types::{LogId, Proposal, ProposalResult, RaftEntry, StoredMembership};
use crate::common::Offset;
use crate::machine::{CommitSink, JournalEntry, JournalError, JournalRecord};
use crate::protocol::batch::{BatchError, BatchHeader};

/// The sink is told of so many records at a time.
const PUBLISH_THRESHOLD_RECORDS: usize = 1_024;

/// The committed state of the log, without the meaning of its records: that is the sink's.
pub(super) struct CommittedState {
    inner: Mutex<CommittedStateInner>,
    committed: watch::Sender<Offset>,
    sink: Arc<dyn CommitSink>,
}

#[derive(Default)]
struct CommittedStateInner {
    last_applied: Option<LogId>,
    membership: StoredMembership,
    /// Ascending, without holes; the last one ends at `last.end`.
    batches: VecDeque<CommittedBatch>,
    start_offset: Offset,
    last_batch: LastAppliedBatch,
}

/// Where the last applied batch ends, and what it said of itself.
#[derive(Debug, Clone, Copy, Default)]
struct LastAppliedBatch {
    end_offset: Offset,
    epoch: i32,
    timestamp_ms: i64,
}

/// A batch that counts, while its Raft entry is in the log.
struct CommittedBatch {
    entry_index: u64,
    end_offset: Offset,
    bytes: Bytes,
}

/// What a snapshot is made from.
pub(super) struct StateCapture {
    pub last_applied: Option<LogId>,
    pub membership: StoredMembership,
    pub id: CheckpointId,
    pub last_timestamp_ms: i64,
    pub records: Vec<JournalRecord>,
}

impl CommittedState {
    pub fn new(sink: Arc<dyn CommitSink>) -> Arc<Self> {
        let committed = watch::channel(0).0;
        Arc::new(Self { inner: Mutex::default(), committed, sink })
    }

    /// Tells the sink of `entries`, which are behind this state, without a change to it: they will
    /// be applied once they are known to be committed.
    ///
    /// # Errors
    /// As for [`State::apply`].
    pub fn preview(&self, entries: impl IntoIterator<Item = RaftEntry>) -> Result<(), BatchError> {
        let ahead = Self::new(self.sink.clone());
        ahead.lock().last_batch = self.lock().last_batch;
        ahead.apply(entries).map(drop)
    }

    fn lock(&self) -> MutexGuard<'_, CommittedStateInner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn committed(&self) -> watch::Receiver<Offset> {
        self.committed.subscribe()
    }

    pub fn start_offset(&self) -> Offset {
        self.lock().start_offset
    }

    pub fn applied_state(&self) -> (Option<LogId>, StoredMembership) {
        let inner = self.lock();
        (inner.last_applied, inner.membership.clone())
    }

    /// Applies committed entries in order. A batch counts if it was decided in the term it was
    /// written in, on the state right before it; any other does nothing, on every member alike.
    ///
    /// # Errors
    /// [`BatchError`]: our own log holds bytes that are no batch.
    pub fn apply(
        &self,
        entries: impl IntoIterator<Item = RaftEntry>,
    ) -> Result<Vec<ProposalResult>, BatchError> {
        let (mut results, mut news) = (Vec::new(), Vec::new());
        for entry in entries {
            let fitted = match &entry.payload {
                EntryPayload::Normal(payload) => self.apply_payload(&entry, payload, &mut news)?,
                EntryPayload::Blank | EntryPayload::Membership(_) => true,
            };
            let mut inner = self.lock();
            inner.last_applied = Some(entry.log_id);
            if let EntryPayload::Membership(membership) = entry.payload {
                inner.membership = StoredMembership::new(Some(entry.log_id), membership);
            }
            results.push(ProposalResult {
                is_fully_applied: fitted,
                end_offset: inner.last_batch.end_offset,
            });
            drop(inner);
            if news.len() >= PUBLISH_THRESHOLD_RECORDS {
                self.publish(&mut news);
            }
        }
        self.publish(&mut news);
        Ok(results)
    }

    fn apply_payload(
        &self,
        entry: &RaftEntry,
        payload: &Proposal,
        news: &mut Vec<JournalEntry>,
    ) -> Result<bool, BatchError> {
        let mut all_fit = true;
        for (header, bytes) in batches::split(&payload.0)? {
            let mut inner = self.lock();
            let fits = i64::from(header.leader_epoch.0) == entry.log_id.leader_id.term as i64
                && header.base_offset == inner.last_batch.end_offset;
            if !fits {
                all_fit = false;
                continue;
            }
            batches::decode(&bytes, news)?;
            inner.last_batch = LastAppliedBatch::from_header(&header);
            let (index, end) = (entry.log_id.index, header.next_offset());
            inner.batches.push_back(CommittedBatch { entry_index: index, end_offset: end, bytes });
        }
        Ok(all_fit)
    }

    /// The sink first, then everybody who waits for the commit.
    fn publish(&self, news: &mut Vec<JournalEntry>) {
        if let Some(last) = news.last() {
            let end = last.position.0 + 1;
            self.sink.on_commit(news);
            self.committed.send_replace(end);
            news.clear();
        }
    }

    /// Entries up to `index` have left the log.
    pub fn purge(&self, index: u64) {
        let mut inner = self.lock();
        let gone = inner.batches.partition_point(|kept| kept.entry_index <= index);
        let last = inner.batches.drain(..gone).next_back();
        inner.start_offset = last.map_or(inner.start_offset, |last| last.end_offset);
    }

    /// The state as it is between two calls of [`State::apply`].
    pub fn capture(&self) -> StateCapture {
        let records = self.sink.snapshot();
        let inner = self.lock();
        StateCapture {
            last_applied: inner.last_applied,
            membership: inner.membership.clone(),
            id: CheckpointId {
                end_offset: inner.last_batch.end_offset,
                epoch: inner.last_batch.epoch,
            },
            last_timestamp_ms: inner.last_batch.timestamp_ms,
            records,
        }
    }

    /// Replaces everything by what a snapshot holds.
    pub fn install_snapshot(
        &self,
        id: CheckpointId,
        applied: Option<LogId>,
        membership: StoredMembership,
        records: &[JournalRecord],
    ) {
        self.sink.install_snapshot(records, id.end_offset);
        let mut inner = self.lock();
        inner.batches.clear();
        inner.start_offset = id.end_offset;
        inner.last_batch = LastAppliedBatch {
            end_offset: id.end_offset,
            epoch: id.epoch,
            timestamp_ms: inner.last_batch.timestamp_ms,
        };
        inner.last_applied = applied;
        inner.membership = membership;
        drop(inner);
        self.committed.send_replace(id.end_offset);
    }

    /// Whole batches from the one that holds `from` on, without the records before `from`, until
    /// `bytes_max` is reached.
    ///
    /// # Errors
    /// [`JournalError::Storage`] where `from` has left the log.
    pub fn read(&self, from: Offset, bytes_max: usize) -> Result<Vec<JournalEntry>, JournalError> {
        let taken: Vec<Bytes> = {
            let inner = self.lock();
            if from < inner.start_offset {
                let start = inner.start_offset;
                let what = format!("offset {from} has left the log, which starts at {start}");
                return Err(JournalError::Storage(what));
            }
            let first = inner.batches.partition_point(|kept| kept.end_offset <= from);
            let mut bytes = 0;
            let fits = |kept: &&CommittedBatch| {
                let is_first = bytes == 0;
                bytes += kept.bytes.len();
                is_first || bytes <= bytes_max
            };
            inner.batches.range(first..).take_while(fits).map(|kept| kept.bytes.clone()).collect()
        };
        let mut entries = Vec::new();
        for bytes in taken {
            let decoded = batches::decode(&bytes, &mut entries);
            decoded.map_err(|error| JournalError::Storage(error.to_string()))?;
        }
        entries.retain(|entry| entry.position.0 >= from);
        Ok(entries)
    }
}

impl LastAppliedBatch {
    fn from_header(header: &BatchHeader) -> Self {
        Self {
            end_offset: header.next_offset(),
            epoch: header.leader_epoch.0,
            timestamp_ms: header.max_timestamp,
        }
    }
}
