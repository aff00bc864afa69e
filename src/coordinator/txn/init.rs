//! InitProducerId: a client takes a transactional id over; whoever had it is fenced.

use std::sync::Arc;

use imbl::OrdSet;

use super::error::TxnError;
use super::machine::{Turn, TxnAnswer};
use super::state::Txn;
use super::types::{InitProducerIdParams, ProducerIdAndEpoch, TxnState};
use crate::common::{NO_TIMESTAMP, ProducerEpoch};

impl Turn<'_> {
    pub fn decide_init(&mut self, ask: &InitProducerIdParams) -> TxnAnswer {
        match self.init(ask) {
            Ok(None) => TxnAnswer::NeedsProducerId,
            Ok(Some(owner)) => TxnAnswer::Init(Ok(owner)),
            Err(error) => TxnAnswer::Init(Err(error)),
        }
    }

    /// `None`: a fresh producer id is needed.
    fn init(&mut self, ask: &InitProducerIdParams) -> Result<Option<ProducerIdAndEpoch>, TxnError> {
        let id = &ask.transactional_id;
        self.check_complete(id)?;
        let txn = match (self.state.get(id), ask.new_producer_id) {
            (Some(txn), _) => txn.clone(),
            (None, Some(fresh)) => Arc::new(Txn::new(fresh)),
            (None, None) => return Ok(None),
        };
        if ask.expected_producer.is_some_and(|expected| !may_be(&txn, expected)) {
            return Err(TxnError::ProducerFenced);
        }
        if txn.state == TxnState::Ongoing {
            self.fence(id, &txn)?;
            // The client asks again, and gets an epoch above the one that fenced the other.
            return Err(TxnError::ConcurrentTransactions);
        }
        self.take_over(ask, &txn)
    }

    fn take_over(&mut self, ask: &InitProducerIdParams, txn: &Txn) -> Result<Option<ProducerIdAndEpoch>, TxnError> {
        let id = &ask.transactional_id;
        let (next, last) = self.next_incarnation(ask, txn)?;
        let owner = match (next, ask.new_producer_id) {
            (Some(owner), _) => owner,
            (None, Some(fresh)) => ProducerIdAndEpoch { id: fresh, epoch: ProducerEpoch(0) },
            (None, None) => return Ok(None),
        };
        let record = Txn {
            owner,
            timeout_ms: ask.timeout_ms,
            partitions: OrdSet::new(),
            start_ms: NO_TIMESTAMP,
            ..txn.to(TxnState::Empty, self.cx.now_ms)
        };
        self.write(id, Some(record))?;
        self.remember_epoch(ask, last);
        Ok(Some(owner))
    }

    /// Who the client is now, and the epoch that it had before if it named it (KIP-360). The first
    /// value is `None` where no epoch is left: then it gets another producer id.
    fn next_incarnation(
        &self,
        ask: &InitProducerIdParams,
        txn: &Txn,
    ) -> Result<(Option<ProducerIdAndEpoch>, Option<ProducerEpoch>), TxnError> {
        let bumped = (!txn.owner.is_exhausted()).then(|| txn.owner.bumped());
        let Some(expected) = ask.expected_producer.map(|owner| owner.epoch) else {
            return Ok((bumped, None));
        };
        let is_current = txn.owner.epoch == ProducerEpoch::NONE || expected == txn.owner.epoch;
        let is_retry = self.soft.last_epochs.get(&ask.transactional_id) == Some(&expected);
        match (is_current, is_retry) {
            (true, _) => Ok((bumped, Some(txn.owner.epoch))),
            (false, true) => {
                Ok((Some(txn.owner).filter(|owner| !owner.is_spent()), Some(expected)))
            }
            (false, false) => Err(TxnError::ProducerFenced),
        }
    }

    fn remember_epoch(&mut self, ask: &InitProducerIdParams, last: Option<ProducerEpoch>) {
        let id = &ask.transactional_id;
        match last.filter(|epoch| *epoch != ProducerEpoch::NONE) {
            Some(epoch) => self.soft.last_epochs.insert(id.clone(), epoch),
            None => self.soft.last_epochs.remove(id),
        };
    }
}

/// Whether the producer can be the one that has the id: it has, or it had it until its epochs were
/// used up and did not get the answer.
fn may_be(txn: &Txn, expected: ProducerIdAndEpoch) -> bool {
    txn.owner.epoch == ProducerEpoch::NONE
        || expected.id == txn.owner.id
        || (expected.id == txn.previous_producer_id && expected.is_exhausted())
}
