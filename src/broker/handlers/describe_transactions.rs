//! DescribeTransactions (key 65): describes the current state of transactional ids (KIP-664).

use super::{Call, Handler, RepeatLimitedItem};
use crate::Broker;
use crate::convert::{arc_str, wire_str};
use crate::error_mapping;
use ottla_coordinator::txn::{TxnDescription, partitions_by_topic};
use ottla_protocol::messages::describe_transactions_response::{TopicData, TransactionState};
use ottla_protocol::messages::{
    self, DescribeTransactionsRequest, DescribeTransactionsResponse, TransactionalId,
};

impl Handler for DescribeTransactionsRequest {
    fn repeat_limited_items(
        request: &DescribeTransactionsRequest,
    ) -> impl Iterator<Item = RepeatLimitedItem<'_>> {
        request.transactional_ids.iter().map(|id| RepeatLimitedItem::named(id))
    }

    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let mut states = Vec::with_capacity(call.request.transactional_ids.len());
        for id in &call.request.transactional_ids {
            states.push(match broker.txns.describe(&arc_str(id)).await {
                Ok(txn) => transaction_state(id, &txn),
                Err(error) => TransactionState::default()
                    .with_transactional_id(id.clone())
                    .with_error_code(error_mapping::txn_code(&error) as i16),
            });
        }
        DescribeTransactionsResponse::default().with_transaction_states(states)
    }
}

fn transaction_state(id: &TransactionalId, txn: &TxnDescription) -> TransactionState {
    let topics = partitions_by_topic(&txn.partitions).into_iter().map(|(name, partitions)| {
        TopicData::default()
            .with_topic(messages::TopicName(wire_str(name)))
            .with_partitions(partitions)
    });
    TransactionState::default()
        .with_transactional_id(id.clone())
        .with_transaction_state(wire_str(txn.state.name()))
        .with_transaction_timeout_ms(txn.timeout_ms)
        .with_transaction_start_time_ms(txn.start_ms)
        .with_producer_id(messages::ProducerId(txn.producer.id.0))
        .with_producer_epoch(txn.producer.epoch.0)
        .with_topics(topics.collect())
}
