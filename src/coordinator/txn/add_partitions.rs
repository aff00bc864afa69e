//! AddPartitionsToTxn and AddOffsetsToTxn, which start or extend a transaction, and the
//! verification that brokers request before an append.

use super::error::TxnError;
use super::machine::TxnDecider;
use super::state::TxnMetadata;
use super::types::{AddPartitionsParams, TxnState, VerifyPartitionsParams};
use crate::common::TopicPartition;

impl TxnDecider<'_> {
    pub fn add(&mut self, request: AddPartitionsParams) -> Result<(), TxnError> {
        self.check_not_completing(&request.transactional_id)?;
        let txn = self.txn_for_producer(&request.transactional_id, request.producer)?;
        let is_ongoing = txn.state == TxnState::Ongoing;
        if is_ongoing && request.partitions.is_subset(&txn.partitions) {
            return Ok(());
        }
        let now_ms = self.cx.now_ms;
        let record = TxnMetadata {
            partitions: txn.partitions.clone().union(request.partitions),
            start_ms: if is_ongoing { txn.start_ms } else { now_ms },
            client_version: request.client_version,
            ..txn.transition_to(TxnState::Ongoing, now_ms)
        };
        self.write(&request.transactional_id, Some(record)).map(drop)
    }

    /// Reports for each partition whether it is part of the producer's ongoing transaction.
    pub fn verify(
        &self,
        request: VerifyPartitionsParams,
    ) -> Result<Vec<(TopicPartition, bool)>, TxnError> {
        let txn = self.txn_for_producer(&request.transactional_id, request.producer)?;
        if txn.state.prepared_result().is_some() {
            return Err(TxnError::ConcurrentTransactions);
        }
        let is_in = |one: TopicPartition| (txn.partitions.contains(&one), one);
        Ok(request.partitions.into_iter().map(is_in).map(|(is_in, one)| (one, is_in)).collect())
    }
}
