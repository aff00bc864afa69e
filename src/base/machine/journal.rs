//! The interface between a machine and the log that stores its records, which is either the
//! metadata quorum or a partition that this broker leads.

use bytes::Bytes;
use tokio::sync::watch;

use crate::common::{Offset, ProducerEpoch, ProducerId, TxnEnd, VerificationGuard};
use crate::env::Disk;

/// The offset of a record in its journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Position(pub Offset);

/// An encoded record. A null value is a tombstone for its key.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct JournalRecord {
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
}

impl JournalRecord {
    /// The size of the key and value, excluding the batch's per-record overhead (at most 30 bytes).
    pub fn size_bytes(&self) -> usize {
        self.key.as_ref().map_or(0, Bytes::len) + self.value.as_ref().map_or(0, Bytes::len)
    }
}

/// The kind of batch that an entry belongs to. In `__consumer_offsets`, TxnOffsetCommit writes
/// transactional batches and the end of a transaction writes a marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EntryKind {
    Plain,
    Transactional { producer_id: ProducerId, producer_epoch: ProducerEpoch },
    Marker { producer_id: ProducerId, producer_epoch: ProducerEpoch, commit: bool },
}

/// The kind of batch to append, with the producer details that the journal validates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum AppendMode {
    #[default]
    Plain,
    Transactional {
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
        verification_guard: VerificationGuard,
    },
    /// A marker that ends the producer's transaction. The batch holds no machine records.
    Marker(TxnEnd),
}

impl AppendMode {
    pub fn entry_kind(self) -> EntryKind {
        match self {
            Self::Plain => EntryKind::Plain,
            Self::Transactional { producer_id, producer_epoch, .. } => {
                EntryKind::Transactional { producer_id, producer_epoch }
            }
            Self::Marker(TxnEnd { producer_id, producer_epoch, commit, .. }) => {
                EntryKind::Marker { producer_id, producer_epoch, commit }
            }
        }
    }
}

/// Why the journal rejected a producer's batch. Nothing was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum JournalProducerError {
    #[error("the producer epoch is below the current one")]
    StaleEpoch,
    #[error("the transaction coordinator's epoch is below the current one")]
    StaleCoordinatorEpoch,
    #[error("the partition is not part of the producer's ongoing transaction")]
    NoTransaction,
}

/// A decoded entry for a machine to replay. `record` is `None` for a marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplayEntry<R> {
    pub kind: EntryKind,
    pub record: Option<R>,
}

impl<R> ReplayEntry<R> {
    #[cfg(any(test, feature = "testing"))]
    pub fn from_record(record: R) -> Self {
        Self { kind: EntryKind::Plain, record: Some(record) }
    }

    /// Returns the record, for journals that hold only plain batches. Any other kind of entry is a
    /// broken invariant.
    pub fn expect_plain(self) -> R {
        match (self.kind, self.record) {
            (EntryKind::Plain, Some(record)) => record,
            (kind, _) => crate::common::broken_invariant(
                concat!(file!(), ":", line!()),
                "plain entry",
                &format!("found a {kind:?} entry in a journal of plain records"),
            ),
        }
    }
}

/// Records that are appended atomically.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JournalBatch {
    pub mode: AppendMode,
    pub records: Vec<JournalRecord>,
    /// CreateTime of every record, in milliseconds since the Unix epoch.
    pub timestamp_ms: i64,
}

impl JournalBatch {
    /// The size of a record batch's header.
    pub const HEADER_BYTES: usize = 61;
    pub const RECORD_OVERHEAD_BYTES: usize = 30;

    /// An upper bound for the size on disk: the header, plus each record with its overhead.
    pub fn size_bytes(&self) -> usize {
        let records = self.records.iter();
        Self::HEADER_BYTES
            + records.map(|record| record.size_bytes() + Self::RECORD_OVERHEAD_BYTES).sum::<usize>()
    }
}

/// An entry read from the journal. `record` is `None` for a marker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JournalEntry {
    pub position: Position,
    pub timestamp_ms: i64,
    pub kind: EntryKind,
    pub record: Option<JournalRecord>,
}

/// Whether this node may append, and under which epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Leadership {
    pub epoch: i32,
    pub is_leader: bool,
}

/// Why the journal cannot accept writes right now. Nothing has changed, and the caller may retry.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotReadyError {
    #[error("this node does not lead the journal")]
    NotLeader,
    #[error("fewer in-sync replicas than min.insync.replicas")]
    NotEnoughReplicas,
    #[error("the journal's storage is offline or full")]
    Storage,
    #[error("what is left of the disk is reserved for the metadata log")]
    DiskFull,
    #[error("the journal's disk does not answer")]
    DiskStalled,
}

/// Why an append or a read failed. After a failed append the machine is rebuilt, except for
/// [`JournalError::ProducerRejected`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum JournalError {
    #[error("this node is not the journal's leader in epoch {epoch}")]
    NotLeader { epoch: i32 },
    #[error("expected the journal to end at offset {expected}, but it ends at {actual}")]
    OffsetMismatch { expected: Offset, actual: Offset },
    #[error("the batch has {count} records, but the limit is {count_max}")]
    TooManyRecords { count: usize, count_max: usize },
    #[error("the batch has {size_bytes} bytes, but the limit is {bytes_max}")]
    TooLarge { size_bytes: usize, bytes_max: usize },
    #[error("storage: {0}")]
    Storage(String),
    /// The decision is discarded and its request fails, but the machine stays loaded.
    #[error(transparent)]
    ProducerRejected(#[from] JournalProducerError),
}

/// An ordered, replicated log of records with one writer, its `Runtime`, unless that uses
/// `Runtime::catch_up`.
pub trait Journal: Send + Sync + 'static {
    fn leadership(&self) -> watch::Receiver<Leadership>;

    /// The disk that an append waits for, unless another thread does the writing.
    fn disk(&self) -> Option<&Disk> {
        None
    }

    /// Checks that the journal can accept an append now.
    ///
    /// # Errors
    /// [`NotReadyError`], which is retriable.
    fn check_ready(&self) -> Result<(), NotReadyError>;

    /// Whether this node, which [`Journal::leadership`] names as the leader, still is at this
    /// instant. After a pause of the process, that channel is the last to know.
    fn has_lease(&self) -> bool {
        true
    }

    /// Appends one batch at offset `expected_base` and returns the new end offset. The batch is
    /// committed only when [`Journal::committed`] reaches that offset.
    ///
    /// # Errors
    /// [`JournalError`]. In general, the batch may or may not be in the log afterwards.
    fn append(
        &self,
        epoch: i32,
        expected_base: Offset,
        batch: JournalBatch,
    ) -> Result<Offset, JournalError>;

    /// The first offset that is not committed. It need not move while another node leads.
    fn committed(&self) -> watch::Receiver<Offset>;

    /// The next offset to be written.
    fn end_offset(&self) -> Offset;

    /// The first offset that can be read.
    fn start_offset(&self) -> Offset;

    /// Lets the journal drop the committed records below `offset`, which no load needs any more.
    fn prune_before(&self, _offset: Offset) {}

    /// The size of the largest batch that [`Journal::append`] accepts.
    fn batch_bytes_max(&self) -> usize;

    /// Reads roughly `bytes_max` bytes of entries in order, starting at `from`. Returns at least
    /// one entry unless the end has been reached.
    ///
    /// # Errors
    /// [`JournalError::Storage`].
    fn read(&self, from: Offset, bytes_max: usize) -> Result<Vec<JournalEntry>, JournalError>;
}

/// Receives the records that the metadata quorum commits, on every member. One task makes all
/// calls, in order and never concurrently. Implementations must not block.
pub trait CommitSink: Send + Sync + 'static {
    /// Receives the next committed entries, before [`Journal::committed`] advances past them.
    fn on_commit(&self, entries: &[JournalEntry]);

    /// Returns records that rebuild the current state from an empty one.
    fn snapshot(&self) -> Vec<JournalRecord>;

    /// Replaces the state with a snapshot of the journal up to `end_offset` (exclusive). Called at
    /// startup if a snapshot exists, and when this node has fallen too far behind.
    fn install_snapshot(&self, records: &[JournalRecord], end_offset: Offset);
}
