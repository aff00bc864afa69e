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
    /// What has been done with the id here before this time is given up, such as a rehearsal.
    pub replaces_before_ms: i64,
}

/// The previous producer id of an adopted id. A client's first change replaces it.
const ADOPTED: ProducerId = ProducerId(-2);

impl TxnMetadata {
    pub(super) fn is_newly_adopted(&self) -> bool {
        self.previous_producer_id == ADOPTED
    }
}

fn is_finished(state: TxnState) -> bool {
    matches!(state, TxnState::Empty | TxnState::CompleteCommit | TxnState::CompleteAbort)
}

impl TxnRequest for AdoptTxnParams {
    /// An id that is in use here stays as it is, and gets `InvalidProducerIdMapping`.
    type Response = Result<(), TxnError>;

    fn validate(&self, _: &TxnKeys) -> Result<(), TxnError> {
        let is_valid = is_finished(self.state)
            && self.producer.id.0 >= 0
            && self.producer.epoch.0 >= 0
            && self.timeout_ms > 0;
        is_valid.then_some(()).ok_or(TxnError::InvalidRequest)
    }

    fn handle(self, decider: &mut TxnDecider<'_>) -> Self::Response {
        let Self { transactional_id, producer, timeout_ms, state, replaces_before_ms } = self;
        let is_in_use = |txn: &TxnMetadata| {
            !txn.is_newly_adopted()
                && (!is_finished(txn.state) || txn.last_update_ms >= replaces_before_ms)
        };
        if decider.state.get_live(&transactional_id).is_some_and(|txn| is_in_use(&txn)) {
            return Err(TxnError::InvalidProducerIdMapping);
        }
        let last_update_ms = decider.cx.now_ms;
        let txn = TxnMetadata {
            producer,
            timeout_ms,
            state,
            last_update_ms,
            previous_producer_id: ADOPTED,
            ..TxnMetadata::new(producer.id)
        };
        decider.write(&transactional_id, Some(txn)).map(drop)
    }
}
