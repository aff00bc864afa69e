//! DescribeTransactions, ListTransactions, and the list of open transactions.

use std::collections::BTreeSet;

use super::error::TxnError;
use super::machine::{TxnDecider, TxnRequest};
use super::state::TxnMetadata;
use super::types::{ProducerOutcomes, TxnDescription, TxnFilter, TxnListing};
use ottla_base::common::{ProducerId, TransactionalId};

pub(super) struct DescribeTxnParams {
    pub transactional_id: TransactionalId,
}

impl TxnRequest for DescribeTxnParams {
    type Response = Result<TxnDescription, TxnError>;

    fn handle(self, decider: &mut TxnDecider<'_>) -> Self::Response {
        let txn =
            decider.state.get(&self.transactional_id).ok_or(TxnError::TransactionalIdNotFound)?;
        Ok(describe(&txn))
    }
}

pub(super) struct OpenTxnsParams;

impl TxnRequest for OpenTxnsParams {
    type Response = Vec<(TransactionalId, TxnDescription)>;

    fn handle(self, decider: &mut TxnDecider<'_>) -> Self::Response {
        decider.state.open_txns().map(|(id, (txn, _))| (id.clone(), describe(txn))).collect()
    }
}

pub(super) struct DescribeProducersParams<'a> {
    pub ids: &'a BTreeSet<ProducerId>,
}

impl TxnRequest for DescribeProducersParams<'_> {
    type Response = ProducerOutcomes;

    fn handle(self, decider: &mut TxnDecider<'_>) -> Self::Response {
        let mut outcomes = ProducerOutcomes::default();
        for (_, txn) in decider.state.iter_from(TransactionalId::default()) {
            outcomes.commits.extend(txn.known_commits().filter(|it| self.ids.contains(&it.id)));
            if self.ids.contains(&txn.producer.id) {
                let markers = txn.partitions.iter().map(|it| (txn.producer.id, it.clone()));
                outcomes.pending_markers.extend(markers);
            }
        }
        outcomes
    }
}

fn describe(txn: &TxnMetadata) -> TxnDescription {
    TxnDescription {
        producer: txn.producer,
        state: txn.state,
        timeout_ms: txn.timeout_ms,
        start_ms: txn.start_ms,
        partitions: txn.partitions.clone(),
    }
}

impl TxnRequest for &TxnFilter {
    type Response = Vec<TxnListing>;

    fn handle(self, decider: &mut TxnDecider<'_>) -> Self::Response {
        let all = decider.state.iter_from(TransactionalId::default());
        let matching = all.filter(|(id, txn)| decider.matches_filter(id, txn, self));
        let listings = matching.map(|(transactional_id, txn)| TxnListing {
            transactional_id,
            producer_id: txn.producer.id,
            state: txn.state,
        });
        listings.collect()
    }
}

impl TxnDecider<'_> {
    fn matches_filter(&self, id: &str, txn: &TxnMetadata, filter: &TxnFilter) -> bool {
        let TxnFilter { states, producer_ids, longer_than_ms, pattern } = filter;
        let matches_duration =
            *longer_than_ms < 0 || self.cx.now_ms - txn.start_ms > *longer_than_ms;
        let matches_state = states.as_ref().is_none_or(|states| states.contains(&txn.state));
        let matches_id = pattern.as_ref().is_none_or(|pattern| pattern.is_match(id));
        matches_duration
            && matches_id
            && matches_state
            && (producer_ids.is_empty() || producer_ids.contains(&txn.producer.id))
    }
}
