//! InitProducerId: a client takes a transactional id over; whoever had it is fenced.

use std::sync::Arc;

use imbl::OrdSet;

use super::error::TxnError;
use super::machine::{TxnAnswer, TxnDecider};
use super::state::TxnMetadata;
use super::types::{InitProducerIdParams, ProducerIdAndEpoch, TxnState};
use crate::common::{NO_TIMESTAMP, ProducerEpoch};

impl TxnDecider<'_> {
    pub fn decide_init(&mut self, ask: &InitProducerIdParams) -> TxnAnswer {
        match self.init_producer_id(ask) {
            Ok(None) => TxnAnswer::NeedsProducerId,
            Ok(Some(owner)) => TxnAnswer::Init(Ok(owner)),
            Err(error) => TxnAnswer::Init(Err(error)),
        }
    }

    /// `None`: a fresh producer id is needed.
    fn init_producer_id(
        &mut self,
        ask: &InitProducerIdParams,
    ) -> Result<Option<ProducerIdAndEpoch>, TxnError> {
        let id = &ask.transactional_id;
        self.check_not_completing(id)?;
        let txn = match (self.state.get(id), ask.new_producer_id) {
            (Some(txn), _) => txn.clone(),
            (None, Some(fresh)) => Arc::new(TxnMetadata::new(fresh)),
            (None, None) => return Ok(None),
        };
        if ask.expected_producer.is_some_and(|expected| !is_valid_producer_id(&txn, expected)) {
            return Err(TxnError::ProducerFenced);
        }
        if txn.state == TxnState::Ongoing {
            self.fence_and_abort(id, &txn)?;
            // The client asks again, and gets an epoch above the one that fenced the other.
            return Err(TxnError::ConcurrentTransactions);
        }
        self.take_over(ask, &txn)
    }

    fn take_over(
        &mut self,
        ask: &InitProducerIdParams,
        txn: &TxnMetadata,
    ) -> Result<Option<ProducerIdAndEpoch>, TxnError> {
        let id = &ask.transactional_id;
        let (next, last) = self.next_producer_epoch(ask, txn)?;
        let owner = match (next, ask.new_producer_id) {
            (Some(owner), _) => owner,
            (None, Some(fresh)) => ProducerIdAndEpoch { id: fresh, epoch: ProducerEpoch(0) },
            (None, None) => return Ok(None),
        };
        let record = TxnMetadata {
            producer: owner,
            timeout_ms: ask.timeout_ms,
            partitions: OrdSet::new(),
            start_ms: NO_TIMESTAMP,
            ..txn.transition_to(TxnState::Empty, self.cx.now_ms)
        };
        self.write(id, Some(record))?;
        self.set_last_epoch(ask, last);
        Ok(Some(owner))
    }

    /// Who the client is now, and the epoch that it had before if it named it (KIP-360). The first
    /// value is `None` where no epoch is left: then it gets another producer id.
    fn next_producer_epoch(
        &self,
        ask: &InitProducerIdParams,
        txn: &TxnMetadata,
    ) -> Result<(Option<ProducerIdAndEpoch>, Option<ProducerEpoch>), TxnError> {
        let bumped = (!txn.producer.is_epoch_exhausted()).then(|| txn.producer.with_bumped_epoch());
        let Some(expected) = ask.expected_producer.map(|owner| owner.epoch) else {
            return Ok((bumped, None));
        };
        let is_current =
            txn.producer.epoch == ProducerEpoch::NONE || expected == txn.producer.epoch;
        let is_retry = self.soft.last_epochs.get(&ask.transactional_id) == Some(&expected);
        match (is_current, is_retry) {
            (true, _) => Ok((bumped, Some(txn.producer.epoch))),
            (false, true) => {
                Ok((Some(txn.producer).filter(|owner| !owner.is_past_last_epoch()), Some(expected)))
            }
            (false, false) => Err(TxnError::ProducerFenced),
        }
    }

    fn set_last_epoch(&mut self, ask: &InitProducerIdParams, last: Option<ProducerEpoch>) {
        let id = &ask.transactional_id;
        match last.filter(|epoch| *epoch != ProducerEpoch::NONE) {
            Some(epoch) => self.soft.last_epochs.insert(id.clone(), epoch),
            None => self.soft.last_epochs.remove(id),
        };
    }
}

/// Whether the producer can be the one that has the id: it has, or it had it until its epochs were
/// used up and did not get the answer.
fn is_valid_producer_id(txn: &TxnMetadata, expected: ProducerIdAndEpoch) -> bool {
    txn.producer.epoch == ProducerEpoch::NONE
        || expected.id == txn.producer.id
        || (expected.id == txn.previous_producer_id && expected.is_epoch_exhausted())
}
