//! The machine: which request goes where, and what a decision works with.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI16, Ordering};

use arc_swap::ArcSwap;

use super::error::TxnError;
use super::record::TxnRecord;
use super::state::{Transactions, TxnMetadata};
use super::sweep::{Sweep, SweepKind};
use super::types::{
    AddPartitionsParams, EndTxnParams, InitProducerIdParams, ProducerIdAndEpoch,
    TransactionVersion, TxnDescription, TxnFilter, TxnListing, TxnMarkers, VerifyPartitionsParams,
};
use crate::common::{ProducerEpoch, TopicPartition, TransactionalId};
use crate::env::Instant;
use crate::machine::{Context, Decision, JournalBatch, Machine, Position, ReplayEntry};

/// The broker's settings for transactions.
pub use crate::config::TxnKeys as TxnConfig;

/// What decisions look at beside the transactions.
#[derive(Debug)]
pub struct TxnInputs {
    pub config: Arc<ArcSwap<TxnConfig>>,
    /// Level of `transaction.version`: what the coordinator itself goes by.
    pub transaction_version: AtomicI16,
}

/// What one partition's machine is asked.
#[derive(Debug, Clone)]
pub enum TxnRequest {
    Init(InitProducerIdParams),
    Add(AddPartitionsParams),
    Verify(VerifyPartitionsParams),
    End(EndTxnParams),
    /// All markers are written of the transaction whose preparation stands there.
    Written(TransactionalId, Position),
    Describe(TransactionalId),
    List(Arc<TxnFilter>),
    /// Time to look for what is too old; nobody waits for an answer.
    Sweep(SweepKind),
}

impl TxnRequest {
    /// What is wrong with a request whoever is asked.
    ///
    /// # Errors
    /// [`TxnError::InvalidRequest`], [`TxnError::InvalidTransactionTimeout`].
    pub fn check(&self, config: &TxnConfig) -> Result<(), TxnError> {
        let id = match self {
            Self::Init(ask) => &ask.transactional_id,
            Self::Add(ask) => &ask.transactional_id,
            Self::Verify(ask) => &ask.transactional_id,
            Self::End(ask) => &ask.transactional_id,
            Self::Written(id, _) | Self::Describe(id) => id,
            Self::List(_) | Self::Sweep(_) => return Ok(()),
        };
        match self {
            _ if id.is_empty() => Err(TxnError::InvalidRequest),
            Self::Init(ask) if !(1..=config.max_timeout_ms).contains(&ask.timeout_ms) => {
                Err(TxnError::InvalidTransactionTimeout)
            }
            _ => Ok(()),
        }
    }
}

/// What one partition's machine answers, variant by variant as it is asked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TxnAnswer {
    /// To be asked again with a producer id that nobody has.
    NeedsProducerId,
    Init(Result<ProducerIdAndEpoch, TxnError>),
    Add(Result<(), TxnError>),
    Verify(Result<Vec<(TopicPartition, bool)>, TxnError>),
    /// Who the client is from now on; `None`: whoever it was.
    End(Result<Option<ProducerIdAndEpoch>, TxnError>),
    Written,
    Describe(Result<TxnDescription, TxnError>),
    List(Vec<TxnListing>),
}

/// What is to be done once a decision is committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TxnEffect {
    /// To be answered with [`TxnRequest::Written`].
    WriteMarkers(TxnMarkers),
}

/// What a failover loses.
#[derive(Debug)]
pub struct TxnSoftState {
    /// The epoch that a producer had before its current one, if it asked for that one itself.
    pub(super) last_epochs: BTreeMap<TransactionalId, ProducerEpoch>,
    pub(super) sweeps: [Sweep; 2],
}

pub(super) type TxnContext<'a> = Context<'a, TxnInputs>;

impl Machine for Transactions {
    type Inputs = TxnInputs;
    type Request = TxnRequest;
    type Response = TxnAnswer;
    type Record = TxnRecord;
    type Effect = TxnEffect;
    type SoftState = TxnSoftState;

    /// Whatever is prepared still owes its markers.
    fn on_elected(&self, cx: &TxnContext<'_>) -> (TxnSoftState, Decision<Self>) {
        let config = cx.inputs.config.load();
        let sweeps = SweepKind::ALL.map(|kind| Sweep::new(kind, &config, cx.now));
        let mut soft = TxnSoftState { last_epochs: BTreeMap::new(), sweeps };
        let mut turn = TxnDecider::new(self, &mut soft, cx);
        for (id, (txn, at)) in self.iter() {
            turn.schedule_markers(id, txn, *at);
        }
        let decision = turn.decision;
        (soft, decision)
    }

    fn decide(
        &self,
        soft: &mut TxnSoftState,
        request: TxnRequest,
        cx: &TxnContext<'_>,
    ) -> Decision<Self> {
        let mut turn = TxnDecider::new(self, soft, cx);
        let answer = match request {
            TxnRequest::Init(ask) => Some(turn.decide_init(&ask)),
            TxnRequest::Add(ask) => Some(TxnAnswer::Add(turn.add(ask))),
            TxnRequest::Verify(ask) => Some(TxnAnswer::Verify(turn.verify(ask))),
            TxnRequest::End(ask) => Some(turn.decide_end(&ask)),
            TxnRequest::Written(id, at) => {
                turn.complete(&id, at);
                Some(TxnAnswer::Written)
            }
            TxnRequest::Describe(id) => Some(TxnAnswer::Describe(turn.describe(&id))),
            TxnRequest::List(filter) => Some(TxnAnswer::List(turn.list(&filter))),
            TxnRequest::Sweep(kind) => {
                turn.sweep(kind);
                None
            }
        };
        if let Some(answer) = answer {
            turn.decision.responses.push((cx.ticket, answer));
        }
        turn.decision
    }

    fn replay(&mut self, entry: ReplayEntry<&TxnRecord>, at: Position) {
        self.apply(entry.expect_plain(), at);
    }

    fn expired_timers(&self, soft: &mut TxnSoftState, cx: &TxnContext<'_>) -> Vec<TxnRequest> {
        let due = soft.sweeps.iter().filter(|sweep| sweep.deadline <= cx.now);
        due.map(|sweep| TxnRequest::Sweep(sweep.kind)).collect()
    }

    fn next_deadline(&self, soft: &TxnSoftState) -> Option<Instant> {
        soft.sweeps.iter().map(|sweep| sweep.deadline).min()
    }
}

/// One decision in the making.
pub(super) struct TxnDecider<'a> {
    pub state: &'a Transactions,
    pub soft: &'a mut TxnSoftState,
    pub config: Arc<TxnConfig>,
    pub cx: &'a TxnContext<'a>,
    pub decision: Decision<Transactions>,
    /// Upper bound of the batch that the decision's records make.
    batch_bytes: usize,
}

impl<'a> TxnDecider<'a> {
    fn new(state: &'a Transactions, soft: &'a mut TxnSoftState, cx: &'a TxnContext<'a>) -> Self {
        let config = cx.inputs.config.load_full();
        let batch_bytes = JournalBatch::HEADER_BYTES;
        Self { state, soft, config, cx, decision: Decision::default(), batch_bytes }
    }

    /// The level of `transaction.version` that the coordinator goes by itself.
    pub fn transaction_version(&self) -> TransactionVersion {
        TransactionVersion(self.cx.inputs.transaction_version.load(Ordering::Relaxed))
    }

    /// The transaction of an id and a producer that must be the current one.
    pub fn txn_for_producer(
        &self,
        id: &TransactionalId,
        owner: ProducerIdAndEpoch,
    ) -> Result<&'a Arc<TxnMetadata>, TxnError> {
        let txn = self.state.get(id).filter(|txn| txn.producer.id == owner.id);
        let txn = txn.ok_or(TxnError::InvalidProducerIdMapping)?;
        if txn.producer == owner { Ok(txn) } else { Err(TxnError::ProducerFenced) }
    }

    /// Until a transaction is complete nobody else is judged by it: its client may be another producer
    /// from then on, and be told so already.
    pub fn check_not_completing(&self, id: &TransactionalId) -> Result<(), TxnError> {
        let txn = self.state.get(id).filter(|txn| txn.state.prepared_result().is_some());
        if txn.is_some() { Err(TxnError::ConcurrentTransactions) } else { Ok(()) }
    }

    /// Adds a record if it still fits this decision's batch, and says where it will stand.
    ///
    /// # Errors
    /// [`TxnError::TooLarge`]: nothing was added.
    pub fn write(
        &mut self,
        id: &TransactionalId,
        txn: Option<TxnMetadata>,
    ) -> Result<Position, TxnError> {
        let record = TxnRecord { transactional_id: id.clone(), value: txn.map(Arc::new) };
        let (bytes_max, bytes) =
            (self.cx.batch_bytes_max, self.batch_bytes + record.size_bytes_max());
        if bytes > bytes_max {
            return Err(TxnError::TooLarge { bytes, bytes_max });
        }
        self.batch_bytes = bytes;
        let at = Position(self.cx.position.0 + self.decision.records.len() as i64);
        self.decision.records.push(record);
        Ok(at)
    }

    /// Tells who writes markers what a prepared transaction owes; others owe nothing.
    pub fn schedule_markers(&mut self, id: &TransactionalId, txn: &TxnMetadata, at: Position) {
        let Some(commit) = txn.state.prepared_result() else { return };
        self.decision.effects.push(TxnEffect::WriteMarkers(TxnMarkers {
            transactional_id: id.clone(),
            prepare_position: at,
            producer: txn.producer,
            commit,
            partitions: txn.partitions.clone(),
            coordinator_epoch: self.cx.epoch,
            client_version: txn.client_version,
        }));
    }
}
