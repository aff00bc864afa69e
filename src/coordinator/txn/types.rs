//! What the transaction coordinator is asked and what it answers, free of the protocol.

use std::collections::{BTreeMap, BTreeSet};

use imbl::OrdSet;
use regex::Regex;

use crate::common::{ProducerEpoch, ProducerId, TopicName, TopicPartition, TransactionalId};
use crate::coordinator::pattern::{Alphabet, PatternError, compile};
use crate::machine::Position;

/// A producer in one of its incarnations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProducerIdAndEpoch {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
}

impl ProducerIdAndEpoch {
    pub const fn new(id: i64, epoch: i16) -> Self {
        Self { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
    }

    /// The last epoch that a client may have; the one above it is left for fencing.
    const LAST_EPOCH: i16 = i16::MAX - 1;

    pub fn is_epoch_exhausted(self) -> bool {
        self.epoch.0 >= Self::LAST_EPOCH
    }

    pub fn is_last_epoch(self) -> bool {
        self.epoch.0 == Self::LAST_EPOCH
    }

    /// It was fenced in its last epoch; no client may go on as this one.
    pub fn is_past_last_epoch(self) -> bool {
        self.epoch.0 > Self::LAST_EPOCH
    }

    /// The next incarnation; the highest epoch has none.
    pub fn with_bumped_epoch(self) -> Self {
        Self { epoch: ProducerEpoch(self.epoch.0.saturating_add(1)), ..self }
    }

    pub fn is_one_epoch_before(self, other: Self) -> bool {
        self.epoch.0.checked_add(1) == Some(other.epoch.0)
    }
}

/// The states that are written down, by their numbers in the records.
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

    /// As clients see and filter by it.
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

    /// What its markers say, while they are owed.
    pub fn prepared_result(self) -> Option<bool> {
        match self {
            Self::PrepareCommit => Some(true),
            Self::PrepareAbort => Some(false),
            _ => None,
        }
    }

    /// Of a transaction that is to end.
    pub fn for_prepare(commit: bool) -> Self {
        if commit { Self::PrepareCommit } else { Self::PrepareAbort }
    }

    /// Of a transaction whose markers are all written.
    pub fn for_complete(commit: bool) -> Self {
        if commit { Self::CompleteCommit } else { Self::CompleteAbort }
    }
}

/// The level of `transaction.version` that a client speaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct TransactionVersion(pub i16);

impl TransactionVersion {
    /// Of those that end transactions with a new epoch.
    pub const V2: Self = Self(2);

    /// Each end of a transaction gives the client a new epoch (KIP-890).
    pub fn supports_epoch_bump(self) -> bool {
        self.0 >= 2
    }
}

/// InitProducerId with a transactional id.
#[derive(Debug, Clone)]
pub struct InitProducerIdParams {
    pub transactional_id: TransactionalId,
    pub timeout_ms: i32,
    /// Who the client has been so far (KIP-360).
    pub expected_producer: Option<ProducerIdAndEpoch>,
    /// A producer id that nobody has, if the last answer was [`super::TxnAnswer::NeedsProducerId`].
    pub new_producer_id: Option<ProducerId>,
}

/// AddPartitionsToTxn, AddOffsetsToTxn.
#[derive(Debug, Clone)]
pub struct AddPartitionsParams {
    pub transactional_id: TransactionalId,
    pub producer: ProducerIdAndEpoch,
    pub partitions: OrdSet<TopicPartition>,
    pub client_version: TransactionVersion,
}

/// AddPartitionsToTxn of a broker that is about to append (KIP-890).
#[derive(Debug, Clone)]
pub struct VerifyPartitionsParams {
    pub transactional_id: TransactionalId,
    pub producer: ProducerIdAndEpoch,
    pub partitions: Vec<TopicPartition>,
}

/// EndTxn.
#[derive(Debug, Clone)]
pub struct EndTxnParams {
    pub transactional_id: TransactionalId,
    pub producer: ProducerIdAndEpoch,
    pub commit: bool,
    pub client_version: TransactionVersion,
    /// As in [`InitProducer`].
    pub new_producer_id: Option<ProducerId>,
}

/// Markers that are owed to the partitions of a prepared transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TxnMarkers {
    pub transactional_id: TransactionalId,
    /// Where the record stands that prepared it: no other transaction has that one.
    pub prepare_position: Position,
    pub producer: ProducerIdAndEpoch,
    pub commit: bool,
    pub partitions: OrdSet<TopicPartition>,
    /// Epoch of the leader that owes them.
    pub coordinator_epoch: i32,
    pub client_version: TransactionVersion,
}

/// Which transactions ListTransactions wants.
#[derive(Debug, Clone, Default)]
pub struct TxnFilter {
    /// `None`: in any state.
    pub states: Option<BTreeSet<TxnState>>,
    /// None of them: of any producer.
    pub producer_ids: BTreeSet<ProducerId>,
    /// Ongoing for longer than this; negative: however long.
    pub longer_than_ms: i64,
    /// The transactional id as a whole matches it (KIP-1152).
    pub pattern: Option<Regex>,
}

impl TxnFilter {
    /// # Errors
    /// What is wrong with the expression.
    pub fn compile_pattern(text: &str) -> Result<Regex, PatternError> {
        compile(text, Alphabet::Unicode)
    }
}

/// Partitions under the names of their topics.
pub fn partitions_by_topic(partitions: &OrdSet<TopicPartition>) -> BTreeMap<&TopicName, Vec<i32>> {
    let mut topics: BTreeMap<&TopicName, Vec<i32>> = BTreeMap::new();
    for one in partitions {
        topics.entry(&one.topic).or_default().push(one.partition);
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
    /// -1: none has begun.
    pub start_ms: i64,
    pub partitions: OrdSet<TopicPartition>,
}
