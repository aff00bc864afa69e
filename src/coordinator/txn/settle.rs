//! Brings a shard's transactions to rest, for a test's reset, snapshot and restore (D32).

use super::coordinator::{TxnCoordinator, map_submit_error};
use super::error::{RetriableTxnError, TxnCoordinatorError};
use super::machine::{TxnDecider, TxnRequest};
use super::types::TxnState;
use ottla_base::common::TransactionalId;

impl TxnCoordinator {
    /// Names a transaction of one partition of `__transaction_state` whose markers are not all
    /// written. With `aborts_open`, the open ones are aborted and count as such.
    pub async fn find_unsettled(
        &self,
        shard: i32,
        aborts_open: bool,
    ) -> Result<Option<TransactionalId>, TxnCoordinatorError> {
        let shard = self.inner.shards.get(shard).ok_or(RetriableTxnError::NotCoordinator)?;
        let response = shard.submit(FindUnsettled { aborts_open }).await;
        response.map(|(id, _)| id).map_err(|error| map_submit_error(&error))
    }
}

struct FindUnsettled {
    aborts_open: bool,
}

impl TxnRequest for FindUnsettled {
    type Response = Option<TransactionalId>;

    fn handle(self, decider: &mut TxnDecider<'_>) -> Self::Response {
        let mut unsettled = None;
        for (id, (txn, _)) in decider.state.iter() {
            let aborts = self.aborts_open && txn.state == TxnState::Ongoing;
            if aborts {
                // What does not fit into this batch is left to the next call.
                let _ = decider.abort_as_client(id, txn);
            }
            if aborts || txn.state.prepared_result().is_some() {
                unsettled = Some(id.clone());
            }
        }
        unsettled
    }
}
