//! The transaction state as a [`Machine`], the [`TxnRequest`] trait, and the [`TxnDecider`] with
//! which requests build their decisions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI16, Ordering};

use arc_swap::ArcSwap;

use super::error::TxnError;
use super::record::TxnRecord;
use super::state::{TxnMachine, TxnMetadata};
use super::sweep::{Sweep, SweepKind};
use super::types::{ProducerIdAndEpoch, TransactionVersion, TxnMarkers};
use ottla_base::common::{ProducerEpoch, TransactionalId};
use ottla_base::env::Instant;
use ottla_base::machine::{
    Context, Decision, JournalBatch, Machine, Position, ReplayEntry, RequestHandler, Ticket,
};
use ottla_config::TxnKeys;
use ottla_protocol::records::txn::MarkerEnd;

/// The inputs of a decision other than the transaction state.
#[derive(Debug)]
pub struct TxnInputs {
    pub config: Arc<ArcSwap<TxnKeys>>,
    /// The finalized `transaction.version`, used when the coordinator itself aborts a transaction.
    pub transaction_version: AtomicI16,
}

/// A request to a transaction shard. These are never parked, so they simply return their
/// response.
pub trait TxnRequest {
    type Response: Send + 'static;

    /// Runs the checks that need no state; see [`validate_request`].
    fn validate(&self, _config: &TxnKeys) -> Result<(), TxnError> {
        Ok(())
    }

    /// Adds the request's records and effects to `decider` and returns the response.
    fn handle(self, decider: &mut TxnDecider<'_>) -> Self::Response;
}

impl<R: TxnRequest> RequestHandler<R> for TxnMachine {
    type Response = R::Response;

    fn decide(
        &self,
        request: R,
        soft: &mut TxnSoftState,
        ticket: Ticket<R::Response>,
        cx: &TxnContext<'_>,
    ) -> Decision<Self> {
        let mut decider = TxnDecider::new(self, soft, cx);
        let response = request.handle(&mut decider);
        decider.decision.respond(ticket, response);
        decider.decision
    }
}

/// Validates a request for the transactional id `id` before it is routed, so that every broker
/// rejects it with the same error.
///
/// # Errors
/// [`TxnError::InvalidRequest`] for an empty id, or the error from [`TxnRequest::validate`].
pub(super) fn validate_request(
    id: &str,
    request: &impl TxnRequest,
    config: &TxnKeys,
) -> Result<(), TxnError> {
    if id.is_empty() {
        return Err(TxnError::InvalidRequest);
    }
    request.validate(config)
}

/// The result of a request that may need a new producer id, which a machine cannot allocate.
#[derive(Debug)]
pub enum TxnAttempt<T> {
    Done(T),
    /// Nothing has changed. Resubmit the request with its `new_producer_id` set.
    NeedsProducerId,
}

/// Work that starts once a decision is committed.
#[derive(Debug, Clone, PartialEq)]
pub enum TxnEffect {
    /// Write the markers, then submit [`MarkersWritten`](super::end_txn::MarkersWritten).
    WriteMarkers(TxnMarkers),
}

/// The unreplicated state, which a failover loses.
#[derive(Debug)]
pub struct TxnSoftState {
    /// Each producer's epoch before its latest bump, if the producer may still continue from it.
    /// InitProducerId uses it to recognize a retry (KIP-360). The usual end of a transaction needs no
    /// entry, because its record tells.
    pub(super) last_epochs: BTreeMap<TransactionalId, ProducerEpoch>,
    pub(super) sweeps: [Sweep; 2],
    /// The end of the log, and the time, when the machine was loaded.
    pub(super) load_position: Position,
    pub(super) load_ms: i64,
}

pub(super) type TxnContext<'a> = Context<'a, TxnInputs>;

impl Machine for TxnMachine {
    type Inputs = TxnInputs;
    type Record = TxnRecord;
    type Effect = TxnEffect;
    type SoftState = TxnSoftState;
    type Timer = SweepKind;

    /// Schedules the sweeps and resends the markers of every prepared transaction.
    fn on_elected(&self, cx: &TxnContext<'_>) -> (TxnSoftState, Decision<Self>) {
        let config = cx.inputs.config.load();
        let sweeps = SweepKind::ALL.map(|kind| Sweep::new(kind, &config, cx.now));
        let mut soft = TxnSoftState {
            last_epochs: BTreeMap::new(),
            sweeps,
            load_position: cx.position,
            load_ms: cx.now_ms,
        };
        let mut decider = TxnDecider::new(self, &mut soft, cx);
        for (id, (txn, position)) in self.open_txns() {
            decider.schedule_markers(id, txn, *position);
        }
        let decision = decider.decision;
        (soft, decision)
    }

    fn replay(&mut self, entry: ReplayEntry<&TxnRecord>, position: Position) {
        self.apply(entry.expect_plain(), position);
    }

    fn expired_timers(&self, soft: &mut TxnSoftState, cx: &TxnContext<'_>) -> Vec<SweepKind> {
        let due = soft.sweeps.iter().filter(|sweep| sweep.deadline <= cx.now);
        due.map(|sweep| sweep.kind).collect()
    }

    fn on_timer(
        &self,
        soft: &mut TxnSoftState,
        kind: SweepKind,
        cx: &TxnContext<'_>,
    ) -> Decision<Self> {
        let mut decider = TxnDecider::new(self, soft, cx);
        decider.sweep(kind);
        decider.decision
    }

    fn next_deadline(&self, soft: &TxnSoftState) -> Option<Instant> {
        soft.sweeps.iter().map(|sweep| sweep.deadline).min()
    }
}

/// Builds one decision.
pub struct TxnDecider<'a> {
    pub state: &'a TxnMachine,
    pub soft: &'a mut TxnSoftState,
    pub config: Arc<TxnKeys>,
    pub cx: &'a TxnContext<'a>,
    pub decision: Decision<TxnMachine>,
    /// An upper bound for the size of the decision's batch so far.
    batch_bytes: usize,
}

impl<'a> TxnDecider<'a> {
    fn new(state: &'a TxnMachine, soft: &'a mut TxnSoftState, cx: &'a TxnContext<'a>) -> Self {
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
    ) -> Result<Arc<TxnMetadata>, TxnError> {
        let txn = self.state.get_live(id).filter(|txn| txn.producer.id == producer.id);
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
        self.write_with_marker_ends(id, txn, Vec::new())
    }

    /// See [`Self::write`] and [`TxnRecord::marker_ends`].
    pub fn write_with_marker_ends(
        &mut self,
        id: &TransactionalId,
        mut txn: Option<TxnMetadata>,
        marker_ends: Vec<MarkerEnd>,
    ) -> Result<Position, TxnError> {
        if let Some(txn) = &mut txn {
            let expired_ms = self.cx.now_ms - i64::from(self.config.id_expiration_ms);
            txn.replaced_commits.retain(|it| it.replacement_ms > expired_ms);
        }
        let record = TxnRecord { marker_ends, ..TxnRecord::new(id.clone(), txn) };
        let bytes_max = self.cx.batch_bytes_max;
        let bytes = self.batch_bytes + record.size_bytes_max();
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
            marker_ends: Vec::new(),
        }));
    }
}
