//! InitProducerId: a client takes over a transactional id and fences the previous producer.

use std::sync::Arc;

use imbl::OrdSet;

use super::error::TxnError;
use super::machine::{TxnAttempt, TxnDecider, TxnRequest};
use super::state::TxnMetadata;
use super::types::{InitProducerIdParams, ProducerIdAndEpoch, TxnState};
use ottla_base::common::{NO_TIMESTAMP, ProducerEpoch};
use ottla_config::TxnKeys;
use ottla_protocol::records::txn::ReplacedCommit;

/// Each record of the transactional id repeats them, and an application may restart again and again.
const REPLACED_COMMITS_MAX: usize = 16;

impl TxnRequest for InitProducerIdParams {
    type Response = Result<TxnAttempt<ProducerIdAndEpoch>, TxnError>;

    fn validate(&self, config: &TxnKeys) -> Result<(), TxnError> {
        if !(1..=config.max_timeout_ms).contains(&self.timeout_ms) {
            return Err(TxnError::InvalidTransactionTimeout);
        }
        Ok(())
    }

    fn handle(self, decider: &mut TxnDecider<'_>) -> Self::Response {
        let id = &self.transactional_id;
        decider.check_not_completing(id)?;
        let txn = match (decider.state.get_live(id), self.new_producer_id) {
            (Some(txn), _) => txn,
            (None, Some(new_producer_id)) => Arc::new(TxnMetadata::new(new_producer_id)),
            (None, None) => return Ok(TxnAttempt::NeedsProducerId),
        };
        if self.expected_producer.is_some_and(|expected| !is_valid_producer_id(&txn, expected)) {
            return Err(TxnError::ProducerFenced);
        }
        if txn.state == TxnState::Ongoing {
            decider.fence_and_abort(id, &txn)?;
            // The client retries, and then gets an epoch above the one used for fencing.
            return Err(TxnError::ConcurrentTransactions);
        }
        decider.take_over(&self, &txn)
    }
}

impl TxnDecider<'_> {
    /// Gives the client the next epoch, or a new producer id, and resets the state to Empty.
    fn take_over(
        &mut self,
        request: &InitProducerIdParams,
        txn: &TxnMetadata,
    ) -> Result<TxnAttempt<ProducerIdAndEpoch>, TxnError> {
        let id = &request.transactional_id;
        let (next, last_epoch) = self.next_producer_epoch(request, txn)?;
        let is_outdated = request.outdated_producer == Some(txn.producer);
        let producer = match (next, request.new_producer_id) {
            (Some(producer), _) if !is_outdated => producer,
            (_, None) => return Ok(TxnAttempt::NeedsProducerId),
            (_, Some(id)) if is_outdated => {
                // At epoch 0, Flink takes an id for unused and stops looking for open transactions.
                ProducerIdAndEpoch { id, epoch: ProducerEpoch(1) }
            }
            (_, Some(id)) => ProducerIdAndEpoch { id, epoch: ProducerEpoch(0) },
        };
        // The partitions were asked only about the current producer id, and some may not have answered.
        let unchecked = txn.last_commit().filter(|it| it.id != producer.id);
        let mut replaced_commits = txn.replaced_commits.clone();
        replaced_commits.extend(unchecked.map(|it| ReplacedCommit {
            producer_id: it.id.0,
            producer_epoch: it.epoch.0,
            replacement_ms: self.cx.now_ms,
        }));
        replaced_commits.drain(..replaced_commits.len().saturating_sub(REPLACED_COMMITS_MAX));
        let record = TxnMetadata {
            producer,
            timeout_ms: request.timeout_ms,
            partitions: OrdSet::new(),
            start_ms: NO_TIMESTAMP,
            replaced_commits,
            ..txn.transition_to(TxnState::Empty, self.cx.now_ms)
        };
        self.write(id, Some(record))?;
        self.set_last_epoch(request, last_epoch);
        Ok(TxnAttempt::Done(producer))
    }

    /// Returns the client's next producer id and epoch, and its previous epoch if the request named
    /// one (KIP-360). The first value is `None` if the epochs are exhausted and a new producer id
    /// is needed.
    fn next_producer_epoch(
        &self,
        request: &InitProducerIdParams,
        txn: &TxnMetadata,
    ) -> Result<(Option<ProducerIdAndEpoch>, Option<ProducerEpoch>), TxnError> {
        let bumped = (!txn.producer.is_epoch_exhausted()).then(|| txn.producer.with_bumped_epoch());
        let Some(expected) = request.expected_producer.map(|producer| producer.epoch) else {
            // Another cluster's producer id may be in use here too, so a new client gets a fresh one.
            return Ok((bumped.filter(|_| !txn.is_newly_adopted()), None));
        };
        let is_current =
            txn.producer.epoch == ProducerEpoch::NONE || expected == txn.producer.epoch;
        let is_retry = self.last_epoch(&request.transactional_id) == Some(expected);
        match (is_current, is_retry) {
            (true, _) => Ok((bumped, Some(txn.producer.epoch))),
            (false, true) => Ok((
                Some(txn.producer).filter(|producer| !producer.is_past_last_epoch()),
                Some(expected),
            )),
            (false, false) => Err(TxnError::ProducerFenced),
        }
    }

    fn last_epoch(&self, id: &str) -> Option<ProducerEpoch> {
        self.soft.last_epochs.get(id).copied().or_else(|| {
            let (txn, position) = self.state.latest(id)?;
            let has_bumped =
                txn.state != TxnState::Empty && txn.client_version.supports_epoch_bump();
            (has_bumped && position >= self.soft.load_position)
                .then(|| ProducerEpoch(txn.producer.epoch.0 - 1))
        })
    }

    fn set_last_epoch(
        &mut self,
        request: &InitProducerIdParams,
        last_epoch: Option<ProducerEpoch>,
    ) {
        let id = &request.transactional_id;
        match last_epoch.filter(|epoch| *epoch != ProducerEpoch::NONE) {
            Some(epoch) => self.soft.last_epochs.insert(id.clone(), epoch),
            None => self.soft.last_epochs.remove(id),
        };
    }
}

/// Whether `expected` can belong to this transactional id: the id is new, `expected` has its
/// current producer id, or the client missed the response that replaced its exhausted producer id.
fn is_valid_producer_id(txn: &TxnMetadata, expected: ProducerIdAndEpoch) -> bool {
    txn.producer.epoch == ProducerEpoch::NONE
        || expected.id == txn.producer.id
        || (expected.id == txn.previous_producer_id && expected.is_epoch_exhausted())
}
