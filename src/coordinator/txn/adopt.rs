//! Takes over a transactional id from another cluster, so that its client can repeat its last commit,
//! as Flink does when it resumes, and go on.

use super::error::TxnError;
use super::machine::{TxnDecider, TxnRequest};
use super::state::TxnMetadata;
use super::types::{ProducerIdAndEpoch, TxnState};
use ottla_base::common::{ProducerId, TransactionalId};
use ottla_config::TxnKeys;

pub struct AdoptTxnParams {
    pub transactional_id: TransactionalId,
    pub producer: ProducerIdAndEpoch,
    pub timeout_ms: i32,
    pub state: TxnState,
}

fn is_finished(state: TxnState) -> bool {
    matches!(state, TxnState::Empty | TxnState::CompleteCommit | TxnState::CompleteAbort)
}

impl TxnRequest for AdoptTxnParams {
    /// An id that has been used here stays as it is, and gets `InvalidProducerIdMapping`.
    type Response = Result<(), TxnError>;

    fn validate(&self, _: &TxnKeys) -> Result<(), TxnError> {
        let is_valid = is_finished(self.state)
            && self.producer.id.0 >= 0
            && self.producer.epoch.0 >= 0
            && self.timeout_ms > 0;
        is_valid.then_some(()).ok_or(TxnError::InvalidRequest)
    }

    fn handle(self, decider: &mut TxnDecider<'_>) -> Self::Response {
        let Self { transactional_id, producer, timeout_ms, state } = self;
        // Every request of a client sets the previous id, so only an earlier adoption lacks it.
        let is_unused = |txn: &TxnMetadata| {
            txn.previous_producer_id == ProducerId::NONE && is_finished(txn.state)
        };
        if decider.state.get(&transactional_id).is_some_and(|txn| !is_unused(txn)) {
            return Err(TxnError::InvalidProducerIdMapping);
        }
        let last_update_ms = decider.cx.now_ms;
        let txn = TxnMetadata {
            producer,
            timeout_ms,
            state,
            last_update_ms,
            ..TxnMetadata::new(producer.id)
        };
        decider.write(&transactional_id, Some(txn)).map(drop)
    }
}
