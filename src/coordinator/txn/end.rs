//! EndTxn, fencing, and the end of a transaction whose markers are written.

use imbl::OrdSet;

use super::error::TxnError;
use super::machine::{Turn, TxnAnswer};
use super::state::Txn;
use super::types::{TransactionVersion, EndTxnParams, ProducerIdAndEpoch, TxnState};
use crate::common::{ProducerEpoch, ProducerId, TransactionalId};
use crate::machine::Position;

/// What an EndTxn comes to.
enum End {
    /// It has been done already.
    Done,
    Prepare,
    /// There is nothing to abort, but the client gets a new epoch (KIP-890).
    AbortNothing,
}

impl Turn<'_> {
    pub fn decide_end(&mut self, ask: &EndTxnParams) -> TxnAnswer {
        let outcome = match ask.client_version.bumps_epoch() {
            true => self.end_and_bump(ask).map(|owner| owner.map(Some)),
            false => self.end_as_before(ask).map(|()| Some(None)),
        };
        match outcome {
            Ok(None) => TxnAnswer::NeedsProducerId,
            Ok(Some(owner)) => TxnAnswer::End(Ok(owner)),
            Err(error) => TxnAnswer::End(Err(error)),
        }
    }

    /// Of clients that keep their epoch.
    fn end_as_before(&mut self, ask: &EndTxnParams) -> Result<(), TxnError> {
        let txn = self.owned(&ask.transactional_id, ask.producer)?.clone();
        match txn.state {
            TxnState::Ongoing => {
                let none = ProducerId::NONE;
                self.prepare(ask, &txn, TransactionVersion::default(), none, txn.start_ms).map(drop)
            }
            state if state == TxnState::complete(ask.commit) => Ok(()),
            _ => self.check_complete(&ask.transactional_id).and(Err(TxnError::InvalidTxnState)),
        }
    }

    /// Of clients that get a new epoch with each end; `None`: a fresh producer id is needed.
    fn end_and_bump(&mut self, ask: &EndTxnParams) -> Result<Option<ProducerIdAndEpoch>, TxnError> {
        self.check_complete(&ask.transactional_id)?;
        let txn = self.state.get(&ask.transactional_id);
        let txn = txn.ok_or(TxnError::InvalidProducerIdMapping)?.clone();
        let start_ms = match check_end(&txn, ask)? {
            End::Done if !txn.owner.is_spent() => return Ok(Some(txn.owner)),
            End::Prepare => txn.start_ms,
            // What is done already has no epoch left that the client could be told.
            End::Done | End::AbortNothing => self.cx.now_ms,
        };
        let next = match (txn.owner.is_exhausted(), ask.new_producer_id) {
            (true, None) => return Ok(None),
            (true, Some(fresh)) => fresh,
            (false, _) => ProducerId::NONE,
        };
        let prepared = self.prepare(ask, &txn, ask.client_version, next, start_ms)?;
        Ok(Some(owner_after(&prepared)))
    }

    fn prepare(
        &mut self,
        ask: &EndTxnParams,
        txn: &Txn,
        client: TransactionVersion,
        next_producer_id: ProducerId,
        start_ms: i64,
    ) -> Result<Txn, TxnError> {
        let (id, now_ms) = (&ask.transactional_id, self.cx.now_ms);
        let owner = if client.bumps_epoch() { txn.owner.bumped() } else { txn.owner };
        let state = TxnState::prepare(ask.commit);
        let record = Txn { owner, next_producer_id, start_ms, client, ..txn.to(state, now_ms) };
        let at = self.write(id, Some(record.clone()))?;
        self.owe_markers(id, &record, at);
        if client.bumps_epoch() {
            self.soft.last_epochs.insert(id.clone(), ask.producer.epoch);
        }
        Ok(record)
    }

    /// Aborts an open transaction against its producer's will: it has an older epoch from now on,
    /// by the end itself where every end gives a new one.
    pub fn fence(&mut self, id: &TransactionalId, txn: &Txn) -> Result<(), TxnError> {
        let client = Some(self.version()).filter(|version| version.bumps_epoch());
        let client = client.unwrap_or_default();
        let (owner, commit, fresh) = (txn.owner, false, None);
        let ask = EndTxnParams { transactional_id: id.clone(), producer: owner, commit, client_version: client, new_producer_id: fresh };
        let (none, start_ms) = (ProducerId::NONE, txn.start_ms);
        if client.bumps_epoch() {
            return self.prepare(&ask, txn, client, none, start_ms).map(drop);
        }
        let fenced = Txn { owner: owner.bumped(), ..txn.clone() };
        self.prepare(&ask, &fenced, client, none, start_ms)?;
        self.soft.last_epochs.remove(id);
        Ok(())
    }

    /// All markers are written: the next transaction may begin. Said twice, or late, it does nothing.
    pub fn complete(&mut self, id: &TransactionalId, prepared: Position) {
        let Some(txn) = self.state.at(id, prepared) else { return };
        let Some(commit) = txn.state.prepared() else { return };
        let record = Txn {
            owner: owner_after(txn),
            next_producer_id: ProducerId::NONE,
            partitions: OrdSet::new(),
            ..txn.to(TxnState::complete(commit), self.cx.now_ms)
        };
        // It has no partitions, so that it fits.
        let _ = self.write(id, Some(record));
    }
}

/// Who the producer of a prepared transaction is once it is complete.
fn owner_after(txn: &Txn) -> ProducerIdAndEpoch {
    if txn.next_producer_id == ProducerId::NONE {
        return txn.owner;
    }
    ProducerIdAndEpoch { id: txn.next_producer_id, epoch: ProducerEpoch(0) }
}

/// An epoch alone does not tell a retry from the next end, so the state decides as well. To be asked
/// once the transaction before is complete.
fn check_end(txn: &Txn, ask: &EndTxnParams) -> Result<End, TxnError> {
    let is_after_exchange = ask.producer.id == txn.previous_producer_id
        && ask.producer.is_last()
        && txn.owner.epoch == ProducerEpoch(0);
    if ask.producer.id != txn.owner.id && !is_after_exchange {
        return Err(TxnError::InvalidProducerIdMapping);
    }
    let is_retry = ask.producer.precedes(txn.owner) || is_after_exchange;
    let has_ended = matches!(txn.state, TxnState::CompleteCommit | TxnState::CompleteAbort);
    if ask.producer.epoch != txn.owner.epoch && !(is_retry && has_ended) {
        return Err(TxnError::ProducerFenced);
    }
    match (txn.state, is_retry) {
        (TxnState::Ongoing, _) => Ok(End::Prepare),
        (state, true) if state == TxnState::complete(ask.commit) => Ok(End::Done),
        (_, false) if !ask.commit => Ok(End::AbortNothing),
        _ => Err(TxnError::InvalidTxnState),
    }
}
