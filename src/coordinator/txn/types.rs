//! The transaction coordinator's parameters and results, independent of the wire format.

use std::collections::{BTreeMap, BTreeSet};

use imbl::OrdSet;
use regex::Regex;

use crate::pattern::{Alphabet, PatternError, compile};
use ottla_base::common::{ProducerEpoch, ProducerId, TopicName, TopicPartition, TransactionalId};
use ottla_base::machine::Position;

/// Identifies one incarnation of a producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProducerIdAndEpoch {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
}

impl ProducerIdAndEpoch {
    pub const fn new(id: i64, epoch: i16) -> Self {
        Self { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
    }

    /// The highest epoch that a client may use. The one above it is reserved for fencing.
    pub(super) const LAST_EPOCH: i16 = i16::MAX - 1;

    pub fn is_epoch_exhausted(self) -> bool {
        self.epoch.0 >= Self::LAST_EPOCH
    }

    pub fn is_last_epoch(self) -> bool {
        self.epoch.0 == Self::LAST_EPOCH
    }

    /// Whether the producer was fenced in its last epoch. No client may be given this epoch.
    pub fn is_past_last_epoch(self) -> bool {
        self.epoch.0 > Self::LAST_EPOCH
    }

    /// Returns the same id with the next epoch, saturating at the maximum.
    pub fn with_bumped_epoch(self) -> Self {
        Self { epoch: ProducerEpoch(self.epoch.0.saturating_add(1)), ..self }
    }

    pub fn is_one_epoch_before(self, other: Self) -> bool {
        self.epoch.0.checked_add(1) == Some(other.epoch.0)
    }
}

/// The persistent states of a transaction. The discriminants are the values stored in records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TxnState {
    Empty = 0,
    Ongoing = 1,
    PrepareCommit = 2,
    PrepareAbort = 3,
    CompleteCommit = 4,
    CompleteAbort = 5,
}

impl TxnState {
    pub const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    pub fn from_number(number: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|state| *state as i8 == number)
    }

    /// The name that clients see and filter by.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
        }
    }

    /// `Some(true)` if prepared to commit, `Some(false)` if prepared to abort, otherwise `None`.
    pub fn prepared_result(self) -> Option<bool> {
        match self {
            Self::PrepareCommit => Some(true),
            Self::PrepareAbort => Some(false),
            _ => None,
        }
    }

    /// The state of a transaction whose markers are being written.
    pub fn for_prepare(commit: bool) -> Self {
        if commit { Self::PrepareCommit } else { Self::PrepareAbort }
    }

    /// The state of a transaction whose markers have all been written.
    pub fn for_complete(commit: bool) -> Self {
        if commit { Self::CompleteCommit } else { Self::CompleteAbort }
    }
}

/// A level of `transaction.version`, as used by a client or finalized in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct TransactionVersion(pub i16);

impl TransactionVersion {
    /// The first version that bumps the epoch at the end of each transaction.
    pub const V2: Self = Self(2);

    /// Whether the producer gets a new epoch at the end of each transaction (KIP-890).
    pub fn supports_epoch_bump(self) -> bool {
        self.0 >= 2
    }
}

/// The parameters of InitProducerId with a transactional id.
#[derive(Debug, Clone)]
pub struct InitProducerIdParams {
    pub transactional_id: TransactionalId,
    pub timeout_ms: i32,
    /// The producer id and epoch that the client has used so far (KIP-360).
    pub expected_producer: Option<ProducerIdAndEpoch>,
    /// If this is still the id's producer, its next epochs may have been used, so it is replaced.
    pub outdated_producer: Option<ProducerIdAndEpoch>,
    /// An unused producer id. Callers pass `None`; the coordinator sets it if the machine needs
    /// one.
    pub new_producer_id: Option<ProducerId>,
}

/// The parameters of AddPartitionsToTxn and AddOffsetsToTxn.
#[derive(Debug, Clone)]
pub struct AddPartitionsParams {
    pub transactional_id: TransactionalId,
    pub producer: ProducerIdAndEpoch,
    pub partitions: OrdSet<TopicPartition>,
    pub client_version: TransactionVersion,
}

/// The parameters of a verify-only AddPartitionsToTxn, which a broker sends before it appends
/// (KIP-890).
#[derive(Debug, Clone)]
pub struct VerifyPartitionsParams {
    pub transactional_id: TransactionalId,
    pub producer: ProducerIdAndEpoch,
    pub partitions: Vec<TopicPartition>,
}

/// The parameters of EndTxn.
#[derive(Debug, Clone)]
pub struct EndTxnParams {
    pub transactional_id: TransactionalId,
    pub producer: ProducerIdAndEpoch,
    pub commit: bool,
    pub client_version: TransactionVersion,
    /// See [`InitProducerIdParams::new_producer_id`].
    pub new_producer_id: Option<ProducerId>,
}

/// The markers to write to the partitions of a prepared transaction.
#[derive(Debug, Clone, PartialEq)]
pub struct TxnMarkers {
    pub transactional_id: TransactionalId,
    /// The position of the prepare record, which identifies the transaction.
    pub prepare_position: Position,
    pub producer: ProducerIdAndEpoch,
    pub commit: bool,
    pub partitions: OrdSet<TopicPartition>,
    /// The leader epoch of the coordinator that issued the markers.
    pub coordinator_epoch: i32,
    pub client_version: TransactionVersion,
    /// Of the partitions that have their marker already, as far as their leaders have told.
    pub marker_ends: Vec<ottla_protocol::records::txn::MarkerEnd>,
}

/// The filter of a ListTransactions request.
#[derive(Debug, Clone, Default)]
pub struct TxnFilter {
    /// The states to list, or `None` for all.
    pub states: Option<BTreeSet<TxnState>>,
    /// The producers to list; an empty set matches all.
    pub producer_ids: BTreeSet<ProducerId>,
    /// Lists only transactions that started more than this long ago. A negative value matches all.
    pub longer_than_ms: i64,
    /// A pattern that must match the whole transactional id (KIP-1152).
    pub pattern: Option<Regex>,
}

impl TxnFilter {
    /// Compiles a transactional id pattern.
    ///
    /// # Errors
    /// [`PatternError`] if the expression is invalid.
    pub fn compile_pattern(text: &str) -> Result<Regex, PatternError> {
        compile(text, Alphabet::Unicode)
    }
}

/// Groups partition indexes by topic name.
pub fn partitions_by_topic(partitions: &OrdSet<TopicPartition>) -> BTreeMap<&TopicName, Vec<i32>> {
    let mut topics: BTreeMap<&TopicName, Vec<i32>> = BTreeMap::new();
    for partition in partitions {
        topics.entry(&partition.topic).or_default().push(partition.partition);
    }
    topics
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TxnListing {
    pub transactional_id: TransactionalId,
    pub producer_id: ProducerId,
    pub state: TxnState,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TxnDescription {
    pub producer: ProducerIdAndEpoch,
    pub state: TxnState,
    pub timeout_ms: i32,
    /// When the transaction started, or -1 if none has.
    pub start_ms: i64,
    pub partitions: OrdSet<TopicPartition>,
}

/// A producer without an open transaction, as its coordinator knows it.
#[derive(Debug, Clone, Copy)]
pub struct IdleProducer {
    pub producer: ProducerIdAndEpoch,
    /// An epoch that has had only one transaction, which has committed.
    pub last_commit: Option<ProducerIdAndEpoch>,
    /// Its state is from before the coordinator's load, so a loss may have come between.
    pub is_inherited: bool,
}

/// What a coordinator knows about the ends of some producers' transactions.
#[derive(Debug, Default)]
pub struct ProducerOutcomes {
    pub pending_markers: Vec<(ProducerId, TopicPartition)>,
    /// See [`IdleProducer::last_commit`].
    pub commits: Vec<ProducerIdAndEpoch>,
}
