//! AddPartitionsToTxn and AddOffsetsToTxn: a transaction begins, or grows; brokers ask whether it has.

use super::error::TxnError;
use super::machine::TxnDecider;
use super::state::TxnMetadata;
use super::types::{AddPartitionsParams, TxnState, VerifyPartitionsParams};
use crate::common::TopicPartition;

impl TxnDecider<'_> {
    pub fn add(&mut self, ask: AddPartitionsParams) -> Result<(), TxnError> {
        self.check_not_completing(&ask.transactional_id)?;
        let txn = self.txn_for_producer(&ask.transactional_id, ask.producer)?;
        let is_ongoing = txn.state == TxnState::Ongoing;
        if is_ongoing && ask.partitions.is_subset(&txn.partitions) {
            return Ok(());
        }
        let now_ms = self.cx.now_ms;
        let record = TxnMetadata {
            partitions: txn.partitions.clone().union(ask.partitions),
            start_ms: if is_ongoing { txn.start_ms } else { now_ms },
            client_version: ask.client_version,
            ..txn.transition_to(TxnState::Ongoing, now_ms)
        };
        self.write(&ask.transactional_id, Some(record)).map(drop)
    }

    /// Whether each partition is part of the producer's open transaction.
    pub fn verify(
        &self,
        ask: VerifyPartitionsParams,
    ) -> Result<Vec<(TopicPartition, bool)>, TxnError> {
        let txn = self.txn_for_producer(&ask.transactional_id, ask.producer)?;
        if txn.state.prepared_result().is_some() {
            return Err(TxnError::ConcurrentTransactions);
        }
        let is_in = |one: TopicPartition| (txn.partitions.contains(&one), one);
        Ok(ask.partitions.into_iter().map(is_in).map(|(is_in, one)| (one, is_in)).collect())
    }
}
