//! The transaction state as a [`Machine`], the [`TxnRequest`] trait, and the [`TxnDecider`] with
//! which requests build their decisions.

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

/// The inputs of a decision other than the transaction state.
#[derive(Debug)]
pub struct TxnInputs {
    pub config: Arc<ArcSwap<TxnConfig>>,
    /// The finalized `transaction.version`, used when the coordinator itself aborts a transaction.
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

/// Work that starts once a decision is committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TxnEffect {
    /// Write the markers, then submit [`MarkersWritten`](super::end_txn::MarkersWritten).
    WriteMarkers(TxnMarkers),
}

/// The unreplicated state, which a failover loses.
#[derive(Debug)]
pub struct TxnSoftState {
    /// Each producer's previous epoch, if the producer itself requested the bump. It identifies
    /// retries (KIP-360).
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

    /// Schedules the sweeps and resends the markers of every prepared transaction.
    fn on_elected(&self, cx: &TxnContext<'_>) -> (TxnSoftState, Decision<Self>) {
        let config = cx.inputs.config.load();
        let sweeps = SweepKind::ALL.map(|kind| Sweep::new(kind, &config, cx.now));
        let mut soft = TxnSoftState { last_epochs: BTreeMap::new(), sweeps };
        let mut decider = TxnDecider::new(self, &mut soft, cx);
        for (id, (txn, position)) in self.iter() {
            decider.schedule_markers(id, txn, *position);
        }
        let decision = decider.decision;
        (soft, decision)
    }

    fn decide(
        &self,
        soft: &mut TxnSoftState,
        request: TxnRequest,
        cx: &TxnContext<'_>,
    ) -> Decision<Self> {
        let mut decider = TxnDecider::new(self, soft, cx);
        let answer = match request {
            TxnRequest::Init(ask) => Some(decider.decide_init(&ask)),
            TxnRequest::Add(ask) => Some(TxnAnswer::Add(decider.add(ask))),
            TxnRequest::Verify(ask) => Some(TxnAnswer::Verify(decider.verify(ask))),
            TxnRequest::End(ask) => Some(decider.decide_end(&ask)),
            TxnRequest::Written(id, position) => {
                decider.complete(&id, position);
                Some(TxnAnswer::Written)
            }
            TxnRequest::Describe(id) => Some(TxnAnswer::Describe(decider.describe(&id))),
            TxnRequest::List(filter) => Some(TxnAnswer::List(decider.list(&filter))),
            TxnRequest::Sweep(kind) => {
                decider.sweep(kind);
                None
            }
        };
        if let Some(answer) = answer {
            decider.decision.responses.push((cx.ticket, answer));
        }
        decider.decision
    }

    fn replay(&mut self, entry: ReplayEntry<&TxnRecord>, position: Position) {
        self.apply(entry.expect_plain(), position);
    }

    fn expired_timers(&self, soft: &mut TxnSoftState, cx: &TxnContext<'_>) -> Vec<TxnRequest> {
        let due = soft.sweeps.iter().filter(|sweep| sweep.deadline <= cx.now);
        due.map(|sweep| TxnRequest::Sweep(sweep.kind)).collect()
    }

    fn next_deadline(&self, soft: &TxnSoftState) -> Option<Instant> {
        soft.sweeps.iter().map(|sweep| sweep.deadline).min()
    }
}

/// Builds one decision.
pub(super) struct TxnDecider<'a> {
    pub state: &'a Transactions,
    pub soft: &'a mut TxnSoftState,
    pub config: Arc<TxnConfig>,
    pub cx: &'a TxnContext<'a>,
    pub decision: Decision<Transactions>,
    /// An upper bound for the size of the decision's batch so far.
    batch_bytes: usize,
}

impl<'a> TxnDecider<'a> {
    fn new(state: &'a Transactions, soft: &'a mut TxnSoftState, cx: &'a TxnContext<'a>) -> Self {
        let config = cx.inputs.config.load_full();
        let batch_bytes = JournalBatch::HEADER_BYTES;
        Self { state, soft, config, cx, decision: Decision::default(), batch_bytes }
    }

    /// The cluster's finalized `transaction.version`.
    pub fn transaction_version(&self) -> TransactionVersion {
        TransactionVersion(self.cx.inputs.transaction_version.load(Ordering::Relaxed))
    }

    /// Returns the metadata of `id` after checking that `producer` is its current producer.
    pub fn txn_for_producer(
        &self,
        id: &TransactionalId,
        producer: ProducerIdAndEpoch,
    ) -> Result<&'a Arc<TxnMetadata>, TxnError> {
        let txn = self.state.get(id).filter(|txn| txn.producer.id == producer.id);
        let txn = txn.ok_or(TxnError::InvalidProducerIdMapping)?;
        if txn.producer == producer { Ok(txn) } else { Err(TxnError::ProducerFenced) }
    }

    /// Fails while `id` has a prepared transaction. The producer cannot be validated in that state,
    /// because the client may already use the producer id that takes effect on completion.
    pub fn check_not_completing(&self, id: &TransactionalId) -> Result<(), TxnError> {
        let txn = self.state.get(id).filter(|txn| txn.state.prepared_result().is_some());
        if txn.is_some() { Err(TxnError::ConcurrentTransactions) } else { Ok(()) }
    }

    /// Adds a record for `id` (a tombstone if `txn` is `None`) and returns its future position.
    ///
    /// # Errors
    /// [`TxnError::TooLarge`] if the record does not fit in this decision's batch.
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
        let position = Position(self.cx.position.0 + self.decision.records.len() as i64);
        self.decision.records.push(record);
        Ok(position)
    }

    /// Adds the effect that writes the markers of `txn`. Does nothing unless `txn` is prepared.
    pub fn schedule_markers(
        &mut self,
        id: &TransactionalId,
        txn: &TxnMetadata,
        position: Position,
    ) {
        let Some(commit) = txn.state.prepared_result() else { return };
        self.decision.effects.push(TxnEffect::WriteMarkers(TxnMarkers {
            transactional_id: id.clone(),
            prepare_position: position,
            producer: txn.producer,
            commit,
            partitions: txn.partitions.clone(),
            coordinator_epoch: self.cx.epoch,
            client_version: txn.client_version,
        }));
    }
}
