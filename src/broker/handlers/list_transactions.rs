//! ListTransactions (key 66): lists the transactional ids that this broker coordinates (KIP-664).
//! v1 filters by duration (KIP-994), v2 by pattern (KIP-1152).

use std::collections::HashSet;

use super::{Call, Handler};
use crate::Broker;
use crate::convert::wire_str;
use crate::error_mapping;
use ottla_base::common::{IntoBTree, ProducerId};
use ottla_coordinator::txn::{TxnFilter, TxnListing, TxnState};
use ottla_protocol::StrBytes;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::list_transactions_response::TransactionState;
use ottla_protocol::messages::{
    self, ListTransactionsRequest, ListTransactionsResponse, TransactionalId,
};

/// State names that Kafka accepts in a filter but that are never listed.
const UNLISTED_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

impl Handler for ListTransactionsRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        let response = ListTransactionsResponse::default();
        let pattern = request.transactional_id_pattern.as_ref().filter(|text| !text.is_empty());
        let Ok(pattern) = pattern.map(|text| TxnFilter::compile_pattern(text)).transpose() else {
            return response.with_error_code(ErrorCode::InvalidRegularExpression as i16);
        };
        let names = &request.state_filters;
        let mut seen = HashSet::new();
        let unknown = names.iter().filter(|name| !is_known_state(name) && seen.insert(&***name));
        let response = response.with_unknown_state_filters(unknown.cloned().collect());
        let filter = TxnFilter {
            states: (!names.is_empty())
                .then(|| names.iter().filter_map(parse_state).into_btree_set()),
            producer_ids: request
                .producer_id_filters
                .iter()
                .map(|id| ProducerId(**id))
                .into_btree_set(),
            longer_than_ms: request.duration_filter,
            pattern,
        };
        match broker.txns.list(filter).await {
            Ok(listed) => {
                response.with_transaction_states(listed.iter().map(transaction_state).collect())
            }
            // An error response does not report the unknown state filters.
            Err(error) => ListTransactionsResponse::default()
                .with_error_code(error_mapping::txn_code(&error) as i16),
        }
    }
}

fn parse_state(name: &StrBytes) -> Option<TxnState> {
    TxnState::ALL.into_iter().find(|state| *state.name() == **name)
}

fn is_known_state(name: &StrBytes) -> bool {
    parse_state(name).is_some() || UNLISTED_STATES.contains(&&**name)
}

fn transaction_state(txn: &TxnListing) -> TransactionState {
    TransactionState::default()
        .with_transactional_id(TransactionalId(wire_str(&txn.transactional_id)))
        .with_producer_id(messages::ProducerId(txn.producer_id.0))
        .with_transaction_state(wire_str(txn.state.name()))
}
