//! EndTxn, producer fencing, and the completion of a transaction once its markers are written.

use imbl::OrdSet;

use super::error::TxnError;
use super::machine::{TxnAttempt, TxnDecider, TxnRequest};
use super::state::TxnMetadata;
use super::types::{EndTxnParams, ProducerIdAndEpoch, TransactionVersion, TxnState};
use ottla_base::common::{ProducerEpoch, ProducerId, TransactionalId};
use ottla_base::machine::Position;
use ottla_protocol::records::txn::MarkerEnd;

/// How to handle a valid EndTxn of transaction version 2.
enum EndTxnAction {
    /// The request is a retry for a transaction that has completed.
    AlreadyComplete,
    Prepare,
    /// There is nothing to abort, but the client gets a new epoch (KIP-890).
    AbortEmpty,
}

impl TxnRequest for EndTxnParams {
    /// The client's new producer id and epoch, or `None` if they are unchanged.
    type Response = Result<TxnAttempt<Option<ProducerIdAndEpoch>>, TxnError>;

    fn handle(self, decider: &mut TxnDecider<'_>) -> Self::Response {
        if let Some(txn) = decider.state.get(&self.transactional_id).filter(|it| it.is_restored()) {
            return txn.check_repeated_commit(&self).map(|()| TxnAttempt::Done(None));
        }
        match self.client_version.supports_epoch_bump() {
            true => decider.end_with_epoch_bump(&self),
            false => decider.end_without_epoch_bump(&self).map(|()| TxnAttempt::Done(None)),
        }
    }
}

/// Reports that all markers of a prepared transaction have been written.
pub(super) struct MarkersWritten {
    pub transactional_id: TransactionalId,
    pub prepare_position: Position,
    /// The coordinator epoch that the markers carried.
    pub coordinator_epoch: i32,
    pub marker_ends: Vec<MarkerEnd>,
}

impl TxnRequest for MarkersWritten {
    type Response = ();

    fn handle(self, decider: &mut TxnDecider<'_>) {
        // A later epoch has sent markers of its own. If they were still under way after the
        // completion, they could end the next transaction of a client that keeps its epoch.
        if self.coordinator_epoch == decider.cx.epoch {
            decider.complete(&self.transactional_id, self.prepare_position, self.marker_ends);
        }
    }
}

impl TxnDecider<'_> {
    /// Ends the transaction of a client that keeps its epoch (transaction versions 0 and 1).
    fn end_without_epoch_bump(&mut self, request: &EndTxnParams) -> Result<(), TxnError> {
        let txn = self.txn_for_producer(&request.transactional_id, request.producer)?;
        match txn.state {
            TxnState::Ongoing => {
                let version = TransactionVersion::default();
                self.prepare(request, &txn, version, ProducerId::NONE, txn.start_ms).map(drop)
            }
            state if state == TxnState::for_complete(request.commit) => Ok(()),
            _ => self
                .check_not_completing(&request.transactional_id)
                .and(Err(TxnError::InvalidTxnState)),
        }
    }

    /// Ends the transaction of a client that gets a new epoch each time (transaction version 2).
    fn end_with_epoch_bump(
        &mut self,
        request: &EndTxnParams,
    ) -> Result<TxnAttempt<Option<ProducerIdAndEpoch>>, TxnError> {
        self.check_not_completing(&request.transactional_id)?;
        let txn = self.state.get(&request.transactional_id);
        let txn = txn.ok_or(TxnError::InvalidProducerIdMapping)?;
        let start_ms = match classify_end(&txn, request)? {
            EndTxnAction::AlreadyComplete if !txn.producer.is_past_last_epoch() => {
                return Ok(TxnAttempt::Done(Some(txn.producer)));
            }
            EndTxnAction::Prepare => txn.start_ms,
            // A retry gets here if the current epoch is reserved for fencing and so cannot be given
            // to the client.
            EndTxnAction::AlreadyComplete | EndTxnAction::AbortEmpty => self.cx.now_ms,
        };
        let next_producer_id = match (txn.producer.is_epoch_exhausted(), request.new_producer_id) {
            (true, None) => return Ok(TxnAttempt::NeedsProducerId),
            (true, Some(new_producer_id)) => new_producer_id,
            (false, _) => ProducerId::NONE,
        };
        let prepared =
            self.prepare(request, &txn, request.client_version, next_producer_id, start_ms)?;
        Ok(TxnAttempt::Done(Some(producer_after_completion(&prepared))))
    }

    /// Writes the prepare record and schedules its markers. Returns the prepared metadata.
    fn prepare(
        &mut self,
        request: &EndTxnParams,
        txn: &TxnMetadata,
        client_version: TransactionVersion,
        next_producer_id: ProducerId,
        start_ms: i64,
    ) -> Result<TxnMetadata, TxnError> {
        let id = &request.transactional_id;
        let now_ms = self.cx.now_ms;
        let producer = if client_version.supports_epoch_bump() {
            txn.producer.with_bumped_epoch()
        } else {
            txn.producer
        };
        let state = TxnState::for_prepare(request.commit);
        let record = TxnMetadata {
            producer,
            next_producer_id,
            start_ms,
            client_version,
            ..txn.transition_to(state, now_ms)
        };
        let position = self.write(id, Some(record.clone()))?;
        self.schedule_markers(id, &record, position);
        if next_producer_id != ProducerId::NONE {
            self.soft.last_epochs.insert(id.clone(), request.producer.epoch);
        } else if client_version.supports_epoch_bump() {
            self.soft.last_epochs.remove(id);
        }
        Ok(record)
    }

    /// Aborts an ongoing transaction and fences its producer by bumping the epoch. With transaction
    /// version 2, the abort itself bumps it.
    pub fn fence_and_abort(
        &mut self,
        id: &TransactionalId,
        txn: &TxnMetadata,
    ) -> Result<(), TxnError> {
        let client_version =
            Some(self.transaction_version()).filter(|version| version.supports_epoch_bump());
        let client_version = client_version.unwrap_or_default();
        let request = EndTxnParams {
            transactional_id: id.clone(),
            producer: txn.producer,
            commit: false,
            client_version,
            new_producer_id: None,
        };
        if client_version.supports_epoch_bump() {
            return self
                .prepare(&request, txn, client_version, ProducerId::NONE, txn.start_ms)
                .map(drop);
        }
        let fenced = TxnMetadata { producer: txn.producer.with_bumped_epoch(), ..txn.clone() };
        self.prepare(&request, &fenced, client_version, ProducerId::NONE, txn.start_ms)?;
        self.soft.last_epochs.remove(id);
        Ok(())
    }

    /// Aborts an ongoing transaction as its producer would have. That is not fenced, so its own
    /// abort succeeds and it can go on.
    pub fn abort_as_client(
        &mut self,
        id: &TransactionalId,
        txn: &TxnMetadata,
    ) -> Result<(), TxnError> {
        let request = EndTxnParams {
            transactional_id: id.clone(),
            producer: txn.producer,
            commit: false,
            client_version: txn.client_version,
            new_producer_id: None,
        };
        self.prepare(&request, txn, txn.client_version, ProducerId::NONE, txn.start_ms).map(drop)
    }

    /// Completes the transaction prepared at `prepare_position`, so that the next one can start. A
    /// duplicate or late call does nothing.
    fn complete(
        &mut self,
        id: &TransactionalId,
        prepare_position: Position,
        mut marker_ends: Vec<MarkerEnd>,
    ) {
        let Some(txn) = self.state.get_at_position(id, prepare_position) else { return };
        let Some(commit) = txn.state.prepared_result() else { return };
        if !commit || marker_ends.len() != txn.partitions.len() {
            marker_ends.clear();
        }
        let record = TxnMetadata {
            producer: producer_after_completion(txn),
            next_producer_id: ProducerId::NONE,
            partitions: OrdSet::new(),
            ..txn.transition_to(TxnState::for_complete(commit), self.cx.now_ms)
        };
        // The record counts as no larger than the one that has prepared it, so it always fits.
        let _ = self.write_with_marker_ends(id, Some(record), marker_ends);
    }
}

/// The producer id and epoch that take effect when the prepared `txn` completes.
fn producer_after_completion(txn: &TxnMetadata) -> ProducerIdAndEpoch {
    if txn.next_producer_id == ProducerId::NONE {
        return txn.producer;
    }
    ProducerIdAndEpoch { id: txn.next_producer_id, epoch: ProducerEpoch(0) }
}

/// Distinguishes a retry from a new request. The epoch alone is ambiguous, so the state is
/// considered too. `txn` must not be in a prepared state.
fn classify_end(txn: &TxnMetadata, request: &EndTxnParams) -> Result<EndTxnAction, TxnError> {
    let is_retry_after_rotation = request.producer.id == txn.previous_producer_id
        && request.producer.is_last_epoch()
        && txn.producer.epoch == ProducerEpoch(0);
    if request.producer.id != txn.producer.id && !is_retry_after_rotation {
        return Err(TxnError::InvalidProducerIdMapping);
    }
    let is_retry = request.producer.is_one_epoch_before(txn.producer) || is_retry_after_rotation;
    let has_ended = matches!(txn.state, TxnState::CompleteCommit | TxnState::CompleteAbort);
    if request.producer.epoch != txn.producer.epoch && !(is_retry && has_ended) {
        return Err(TxnError::ProducerFenced);
    }
    match (txn.state, is_retry) {
        (TxnState::Ongoing, _) => Ok(EndTxnAction::Prepare),
        (state, true) if state == TxnState::for_complete(request.commit) => {
            Ok(EndTxnAction::AlreadyComplete)
        }
        (_, false) if !request.commit => Ok(EndTxnAction::AbortEmpty),
        _ => Err(TxnError::InvalidTxnState),
    }
}
