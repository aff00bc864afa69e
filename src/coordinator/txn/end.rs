//! EndTxn, fencing, and the end of a transaction whose markers are written.

use imbl::OrdSet;

use super::error::TxnError;
use super::machine::{TxnAnswer, TxnDecider};
use super::state::TxnMetadata;
use super::types::{EndTxnParams, ProducerIdAndEpoch, TransactionVersion, TxnState};
use crate::common::{ProducerEpoch, ProducerId, TransactionalId};
use crate::machine::Position;

/// What an EndTxn comes to.
enum EndTxnAction {
    /// It has been done already.
    AlreadyComplete,
    Prepare,
    /// There is nothing to abort, but the client gets a new epoch (KIP-890).
    AbortEmpty,
}

impl TxnDecider<'_> {
    pub fn decide_end(&mut self, ask: &EndTxnParams) -> TxnAnswer {
        let outcome = match ask.client_version.supports_epoch_bump() {
            true => self.end_with_epoch_bump(ask).map(|owner| owner.map(Some)),
            false => self.end_without_epoch_bump(ask).map(|()| Some(None)),
        };
        match outcome {
            Ok(None) => TxnAnswer::NeedsProducerId,
            Ok(Some(owner)) => TxnAnswer::End(Ok(owner)),
            Err(error) => TxnAnswer::End(Err(error)),
        }
    }

    /// Of clients that keep their epoch.
    fn end_without_epoch_bump(&mut self, ask: &EndTxnParams) -> Result<(), TxnError> {
        let txn = self.txn_for_producer(&ask.transactional_id, ask.producer)?.clone();
        match txn.state {
            TxnState::Ongoing => {
                let none = ProducerId::NONE;
                self.prepare(ask, &txn, TransactionVersion::default(), none, txn.start_ms).map(drop)
            }
            state if state == TxnState::for_complete(ask.commit) => Ok(()),
            _ => {
                self.check_not_completing(&ask.transactional_id).and(Err(TxnError::InvalidTxnState))
            }
        }
    }

    /// Of clients that get a new epoch with each end; `None`: a fresh producer id is needed.
    fn end_with_epoch_bump(
        &mut self,
        ask: &EndTxnParams,
    ) -> Result<Option<ProducerIdAndEpoch>, TxnError> {
        self.check_not_completing(&ask.transactional_id)?;
        let txn = self.state.get(&ask.transactional_id);
        let txn = txn.ok_or(TxnError::InvalidProducerIdMapping)?.clone();
        let start_ms = match classify_end(&txn, ask)? {
            EndTxnAction::AlreadyComplete if !txn.producer.is_past_last_epoch() => {
                return Ok(Some(txn.producer));
            }
            EndTxnAction::Prepare => txn.start_ms,
            // What is done already has no epoch left that the client could be told.
            EndTxnAction::AlreadyComplete | EndTxnAction::AbortEmpty => self.cx.now_ms,
        };
        let next = match (txn.producer.is_epoch_exhausted(), ask.new_producer_id) {
            (true, None) => return Ok(None),
            (true, Some(fresh)) => fresh,
            (false, _) => ProducerId::NONE,
        };
        let prepared = self.prepare(ask, &txn, ask.client_version, next, start_ms)?;
        Ok(Some(producer_after_completion(&prepared)))
    }

    fn prepare(
        &mut self,
        ask: &EndTxnParams,
        txn: &TxnMetadata,
        client: TransactionVersion,
        next_producer_id: ProducerId,
        start_ms: i64,
    ) -> Result<TxnMetadata, TxnError> {
        let (id, now_ms) = (&ask.transactional_id, self.cx.now_ms);
        let owner = if client.supports_epoch_bump() {
            txn.producer.with_bumped_epoch()
        } else {
            txn.producer
        };
        let state = TxnState::for_prepare(ask.commit);
        let record = TxnMetadata {
            producer: owner,
            next_producer_id,
            start_ms,
            client_version: client,
            ..txn.transition_to(state, now_ms)
        };
        let at = self.write(id, Some(record.clone()))?;
        self.schedule_markers(id, &record, at);
        if client.supports_epoch_bump() {
            self.soft.last_epochs.insert(id.clone(), ask.producer.epoch);
        }
        Ok(record)
    }

    /// Aborts an open transaction against its producer's will: it has an older epoch from now on,
    /// by the end itself where every end gives a new one.
    pub fn fence_and_abort(
        &mut self,
        id: &TransactionalId,
        txn: &TxnMetadata,
    ) -> Result<(), TxnError> {
        let client =
            Some(self.transaction_version()).filter(|version| version.supports_epoch_bump());
        let client = client.unwrap_or_default();
        let (owner, commit, fresh) = (txn.producer, false, None);
        let ask = EndTxnParams {
            transactional_id: id.clone(),
            producer: owner,
            commit,
            client_version: client,
            new_producer_id: fresh,
        };
        let (none, start_ms) = (ProducerId::NONE, txn.start_ms);
        if client.supports_epoch_bump() {
            return self.prepare(&ask, txn, client, none, start_ms).map(drop);
        }
        let fenced = TxnMetadata { producer: owner.with_bumped_epoch(), ..txn.clone() };
        self.prepare(&ask, &fenced, client, none, start_ms)?;
        self.soft.last_epochs.remove(id);
        Ok(())
    }

    /// All markers are written: the next transaction may begin. Said twice, or late, it does nothing.
    pub fn complete(&mut self, id: &TransactionalId, prepared: Position) {
        let Some(txn) = self.state.get_at_position(id, prepared) else { return };
        let Some(commit) = txn.state.prepared_result() else { return };
        let record = TxnMetadata {
            producer: producer_after_completion(txn),
            next_producer_id: ProducerId::NONE,
            partitions: OrdSet::new(),
            ..txn.transition_to(TxnState::for_complete(commit), self.cx.now_ms)
        };
        // It has no partitions, so that it fits.
        let _ = self.write(id, Some(record));
    }
}

/// Who the producer of a prepared transaction is once it is complete.
fn producer_after_completion(txn: &TxnMetadata) -> ProducerIdAndEpoch {
    if txn.next_producer_id == ProducerId::NONE {
        return txn.producer;
    }
    ProducerIdAndEpoch { id: txn.next_producer_id, epoch: ProducerEpoch(0) }
}

/// An epoch alone does not tell a retry from the next end, so the state decides as well. To be asked
/// once the transaction before is complete.
fn classify_end(txn: &TxnMetadata, ask: &EndTxnParams) -> Result<EndTxnAction, TxnError> {
    let is_after_exchange = ask.producer.id == txn.previous_producer_id
        && ask.producer.is_last_epoch()
        && txn.producer.epoch == ProducerEpoch(0);
    if ask.producer.id != txn.producer.id && !is_after_exchange {
        return Err(TxnError::InvalidProducerIdMapping);
    }
    let is_retry = ask.producer.is_one_epoch_before(txn.producer) || is_after_exchange;
    let has_ended = matches!(txn.state, TxnState::CompleteCommit | TxnState::CompleteAbort);
    if ask.producer.epoch != txn.producer.epoch && !(is_retry && has_ended) {
        return Err(TxnError::ProducerFenced);
    }
    match (txn.state, is_retry) {
        (TxnState::Ongoing, _) => Ok(EndTxnAction::Prepare),
        (state, true) if state == TxnState::for_complete(ask.commit) => {
            Ok(EndTxnAction::AlreadyComplete)
        }
        (_, false) if !ask.commit => Ok(EndTxnAction::AbortEmpty),
        _ => Err(TxnError::InvalidTxnState),
    }
}
