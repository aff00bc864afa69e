//! The committed part of the log. Applying an entry skips its stale batches, passes the others to
//! the sink, and keeps them for `Journal::read`.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use openraft::EntryPayload;
use tokio::sync::watch;

use super::batches;
use super::checkpoint::CheckpointId;
use super::types::{LogId, Proposal, ProposalResult, RaftEntry, StoredMembership};
use super::wal;
use ottla_base::common::{Offset, lock};
use ottla_base::invariant;
use ottla_base::machine::{CommitSink, JournalEntry, JournalError, JournalRecord};
use ottla_protocol::batch::{BatchError, BatchHeader};

/// While a long run of entries is applied, records are published whenever this many have built up.
const PUBLISH_THRESHOLD_RECORDS: usize = 1_024;

/// The committed batches and their offsets. Interpreting the records is left to the sink.
pub(super) struct CommittedState {
    inner: Mutex<CommittedStateInner>,
    /// The high watermark, as far as it has moved by this member's own batches. A machine compares
    /// it with the offsets of its decisions, and another leader's batches at the same offsets must
    /// not pass for those.
    committed_in_leadership: watch::Sender<Offset>,
    sink: Arc<dyn CommitSink>,
}

#[derive(Default)]
struct CommittedStateInner {
    last_applied: Option<LogId>,
    membership: StoredMembership,
    /// Contiguous batches from `start_offset` to `last_batch.end_offset`.
    batches: VecDeque<CommittedBatch>,
    start_offset: Offset,
    last_batch: LastAppliedBatch,
    /// The end of the records that the sink has received.
    high_watermark: Offset,
    /// The end of the records that the sink has received ahead of their application.
    previewed_end: Offset,
    /// The latest epoch in which this member has led.
    own_epoch: Option<i32>,
}

/// The header fields of the last applied batch, which are needed even after it has been purged.
#[derive(Debug, Clone, Copy, Default)]
struct LastAppliedBatch {
    end_offset: Offset,
    epoch: i32,
    timestamp_ms: i64,
}

/// An applied batch, retained until its Raft entry is purged.
struct CommittedBatch {
    entry_index: u64,
    end_offset: Offset,
    bytes: Bytes,
}

/// A copy of the state from which a snapshot is built.
pub(super) struct StateCapture {
    pub last_applied: Option<LogId>,
    pub membership: StoredMembership,
    pub id: CheckpointId,
    pub last_timestamp_ms: i64,
    pub records: Vec<JournalRecord>,
}

impl CommittedState {
    pub fn new(sink: Arc<dyn CommitSink>) -> Arc<Self> {
        let committed_in_leadership = watch::Sender::new(0);
        Arc::new(Self { inner: Mutex::default(), committed_in_leadership, sink })
    }

    /// Passes `entries`, which directly follow this state, to the sink without applying them. They
    /// are applied later, once they are known to be committed.
    ///
    /// # Errors
    /// The same as [`CommittedState::apply`].
    pub fn preview(&self, entries: impl IntoIterator<Item = RaftEntry>) -> Result<(), BatchError> {
        let end_offset = self.preview_into(self.sink.clone(), entries)?;
        self.lock().previewed_end = end_offset;
        Ok(())
    }

    /// Whether the sink has records that are not applied yet, so that it is no state of this log.
    pub fn is_previewing(&self) -> bool {
        let inner = self.lock();
        inner.previewed_end > inner.high_watermark
    }

    /// Like [`Self::preview`], for another sink. Returns the end of the records, or 0.
    ///
    /// # Errors
    /// The same as [`CommittedState::apply`].
    pub fn preview_into(
        &self,
        sink: Arc<dyn CommitSink>,
        entries: impl IntoIterator<Item = RaftEntry>,
    ) -> Result<Offset, BatchError> {
        let scratch = Self::new(sink);
        scratch.lock().last_batch = self.lock().last_batch;
        scratch.apply(entries)?;
        Ok(scratch.high_watermark())
    }

    fn lock(&self) -> MutexGuard<'_, CommittedStateInner> {
        lock(&self.inner)
    }

    pub fn committed_in_leadership(&self) -> watch::Receiver<Offset> {
        self.committed_in_leadership.subscribe()
    }

    /// Lets the batches of `epoch` move [`CommittedState::committed_in_leadership`].
    pub fn begin_leadership(&self, epoch: i32) {
        let mut inner = self.lock();
        inner.own_epoch = Some(epoch);
        self.committed_in_leadership.send_replace(inner.high_watermark);
    }

    pub fn high_watermark(&self) -> Offset {
        self.lock().high_watermark
    }

    pub fn last_applied(&self) -> Option<LogId> {
        self.lock().last_applied
    }

    pub fn start_offset(&self) -> Offset {
        self.lock().start_offset
    }

    pub fn applied_state(&self) -> (Option<LogId>, StoredMembership) {
        let inner = self.lock();
        (inner.last_applied, inner.membership.clone())
    }

    /// Applies committed entries in order.
    ///
    /// A batch takes effect only if its epoch equals the entry's term and its base offset equals
    /// the current end offset. Any other batch was decided on a different state and is skipped. The
    /// rule depends only on the log, so all members skip the same batches.
    ///
    /// # Errors
    /// [`BatchError`] if an entry contains a corrupt batch.
    pub fn apply(
        &self,
        entries: impl IntoIterator<Item = RaftEntry>,
    ) -> Result<Vec<ProposalResult>, BatchError> {
        let mut results = Vec::new();
        let mut unpublished = Vec::new();
        for entry in entries {
            let is_fully_applied = match &entry.payload {
                EntryPayload::Normal(payload) => {
                    self.apply_payload(&entry, payload, &mut unpublished)?
                }
                EntryPayload::Blank | EntryPayload::Membership(_) => true,
            };
            let mut inner = self.lock();
            inner.last_applied = Some(entry.log_id);
            if let EntryPayload::Membership(membership) = entry.payload {
                inner.membership = StoredMembership::new(Some(entry.log_id), membership);
            }
            results
                .push(ProposalResult { is_fully_applied, end_offset: inner.last_batch.end_offset });
            drop(inner);
            if unpublished.len() >= PUBLISH_THRESHOLD_RECORDS {
                self.publish(&mut unpublished);
            }
        }
        self.publish(&mut unpublished);
        Ok(results)
    }

    /// Applies the batches of one entry. Returns `false` if any of them was skipped as stale.
    fn apply_payload(
        &self,
        entry: &RaftEntry,
        payload: &Proposal,
        unpublished: &mut Vec<JournalEntry>,
    ) -> Result<bool, BatchError> {
        let mut is_fully_applied = true;
        for (header, bytes) in batches::split(&payload.0)? {
            let mut inner = self.lock();
            let is_current = i64::from(header.leader_epoch.0) == entry.log_id.leader_id.term as i64
                && header.base_offset == inner.last_batch.end_offset;
            if !is_current {
                is_fully_applied = false;
                continue;
            }
            batches::decode(&bytes, unpublished)?;
            inner.last_batch = LastAppliedBatch::from_header(&header);
            let entry_index = entry.log_id.index;
            let end_offset = header.next_offset();
            inner.batches.push_back(CommittedBatch { entry_index, end_offset, bytes });
        }
        Ok(is_fully_applied)
    }

    /// Passes the records to the sink, and only then wakes the tasks that wait for their commit.
    fn publish(&self, unpublished: &mut Vec<JournalEntry>) {
        if let Some(last) = unpublished.last() {
            let end_offset = last.position.0 + 1;
            self.sink.on_commit(unpublished);
            let mut inner = self.lock();
            inner.high_watermark = end_offset;
            if inner.own_epoch == Some(inner.last_batch.epoch) {
                self.committed_in_leadership.send_replace(end_offset);
            }
            unpublished.clear();
        }
    }

    /// The last entry to purge so that the batches up to the index `up_to` fit into `bytes_max`.
    pub fn last_index_in_excess(&self, up_to: u64, bytes_max: usize) -> Option<u64> {
        let inner = self.lock();
        let sizes = inner.batches.iter().map(|batch| (batch.entry_index, batch.bytes.len()));
        wal::last_index_in_excess(sizes, up_to, bytes_max)
    }

    /// Drops the batches of the entries up to and including `index`.
    pub fn purge(&self, index: u64) {
        let mut inner = self.lock();
        let purged_count = inner.batches.partition_point(|batch| batch.entry_index <= index);
        let last = inner.batches.drain(..purged_count).next_back();
        inner.start_offset = last.map_or(inner.start_offset, |last| last.end_offset);
    }

    /// Copies the state. This must not run concurrently with [`CommittedState::apply`].
    pub fn capture(&self) -> StateCapture {
        invariant!(!self.is_previewing(), "a snapshot would have records from after its offset");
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

    /// Replaces this state and the sink's with the contents of a snapshot.
    pub fn install_snapshot(
        &self,
        id: CheckpointId,
        last_applied: Option<LogId>,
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
        inner.last_applied = last_applied;
        inner.membership = membership;
        inner.high_watermark = id.end_offset;
    }

    /// Returns the batches from the one that contains the offset `from` on, up to `bytes_max`. The
    /// first batch is returned even if it exceeds the limit.
    ///
    /// # Errors
    /// [`JournalError::Storage`] if `from` has been purged.
    pub fn read_batches(&self, from: Offset, bytes_max: usize) -> Result<Vec<Bytes>, JournalError> {
        let inner = self.lock();
        if from < inner.start_offset {
            let start = inner.start_offset;
            let message = format!("offset {from} is below the log start offset {start}");
            return Err(JournalError::Storage(message));
        }
        let first = inner.batches.partition_point(|batch| batch.end_offset <= from);
        let mut bytes = 0;
        let fits = |batch: &&CommittedBatch| {
            let is_first = bytes == 0;
            bytes += batch.bytes.len();
            (is_first || bytes <= bytes_max) && batch.end_offset <= inner.high_watermark
        };
        Ok(inner.batches.range(first..).take_while(fits).map(|batch| batch.bytes.clone()).collect())
    }

    /// Like [`CommittedState::read_batches`], but returns the records from `from` on.
    ///
    /// # Errors
    /// [`JournalError::Storage`] if `from` has been purged.
    pub fn read(&self, from: Offset, bytes_max: usize) -> Result<Vec<JournalEntry>, JournalError> {
        let selected = self.read_batches(from, bytes_max)?;
        let mut entries = Vec::new();
        for bytes in selected {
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
