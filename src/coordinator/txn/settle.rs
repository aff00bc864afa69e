//! Brings a shard's transactions to rest, for a test's reset, snapshot and restore (D32).

use super::coordinator::{TxnCoordinator, map_submit_error};
use super::error::{RetriableTxnError, TxnCoordinatorError};
use super::machine::{TxnDecider, TxnRequest};
use super::types::TxnState;
use ottla_base::common::TransactionalId;

/// Transactions whose markers are not all written.
#[derive(Default)]
pub struct UnsettledTxns {
    /// Those that were open. Their producers do not know of the abort.
    pub aborted: Vec<TransactionalId>,
    /// Those that had ended before, each with the time of its end.
    pub completing: Vec<(TransactionalId, i64)>,
}

impl TxnCoordinator {
    /// Searches one partition of `__transaction_state`. With `aborts_open`, open ones are aborted.
    pub async fn find_unsettled(
        &self,
        shard: i32,
        aborts_open: bool,
    ) -> Result<UnsettledTxns, TxnCoordinatorError> {
        let shard = self.inner.shards.get(shard).ok_or(RetriableTxnError::NotCoordinator)?;
        let response = shard.submit(FindUnsettled { aborts_open }).await;
        response.map(|(unsettled, _)| unsettled).map_err(|error| map_submit_error(&error))
    }
}

struct FindUnsettled {
    aborts_open: bool,
}

impl TxnRequest for FindUnsettled {
    type Response = UnsettledTxns;

    fn handle(self, decider: &mut TxnDecider<'_>) -> Self::Response {
        let mut unsettled = UnsettledTxns::default();
        for (id, (txn, _)) in decider.state.open_txns() {
            if self.aborts_open && txn.state == TxnState::Ongoing {
                // What does not fit into this batch is left to the next call.
                let _ = decider.abort_as_client(id, txn);
                unsettled.aborted.push(id.clone());
            } else if txn.state.prepared_result().is_some() {
                unsettled.completing.push((id.clone(), txn.last_update_ms));
            }
        }
        unsettled
    }
}
