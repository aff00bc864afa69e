//! AddPartitionsToTxn and AddOffsetsToTxn, which start or extend a transaction, and the
//! verification that brokers request before an append.

use super::error::TxnError;
use super::machine::{TxnDecider, TxnRequest};
use super::state::TxnMetadata;
use super::types::{AddPartitionsParams, TxnState, VerifyPartitionsParams};
use ottla_base::common::TopicPartition;

impl TxnRequest for AddPartitionsParams {
    type Response = Result<(), TxnError>;

    fn handle(self, decider: &mut TxnDecider<'_>) -> Self::Response {
        decider.check_not_completing(&self.transactional_id)?;
        let txn = decider.txn_for_producer(&self.transactional_id, self.producer)?;
        let is_ongoing = txn.state == TxnState::Ongoing;
        if is_ongoing && self.partitions.is_subset(&txn.partitions) {
            return Ok(());
        }
        let now_ms = decider.cx.now_ms;
        let record = TxnMetadata {
            partitions: txn.partitions.clone().union(self.partitions),
            start_ms: if is_ongoing { txn.start_ms } else { now_ms },
            client_version: self.client_version,
            ..txn.transition_to(TxnState::Ongoing, now_ms)
        };
        decider.write(&self.transactional_id, Some(record)).map(drop)
    }
}

impl TxnRequest for VerifyPartitionsParams {
    type Response = Result<Vec<(TopicPartition, bool)>, TxnError>;

    /// Reports for each partition whether it is part of the producer's ongoing transaction.
    fn handle(self, decider: &mut TxnDecider<'_>) -> Self::Response {
        let txn = decider.txn_for_producer(&self.transactional_id, self.producer)?;
        if txn.state.prepared_result().is_some() {
            return Err(TxnError::ConcurrentTransactions);
        }
        let verify = |partition: TopicPartition| {
            let is_included = txn.partitions.contains(&partition);
            (partition, is_included)
        };
        Ok(self.partitions.into_iter().map(verify).collect())
    }
}
