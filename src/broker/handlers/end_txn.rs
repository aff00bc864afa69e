//! EndTxn (key 26): commits or aborts a transaction. v5 returns the producer's next epoch
//! (KIP-890).

use super::{Call, Handler};
use crate::Broker;
use crate::convert::arc_str;
use crate::error_mapping;
use ottla_coordinator::txn::{EndTxnParams, ProducerIdAndEpoch, TransactionVersion};
use ottla_protocol::messages::{self, EndTxnRequest, EndTxnResponse};

impl Handler for EndTxnRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        let version = call.header.version;
        let result = broker.txns.end_txn(EndTxnParams {
            transactional_id: arc_str(&request.transactional_id),
            producer: ProducerIdAndEpoch::new(*request.producer_id, request.producer_epoch),
            commit: request.committed,
            client_version: if version >= 5 {
                TransactionVersion::V2
            } else {
                TransactionVersion::default()
            },
            new_producer_id: None,
        });
        let response = EndTxnResponse::default();
        match result.await {
            Ok(None) => response,
            Ok(Some(producer)) => response
                .with_producer_id(messages::ProducerId(producer.id.0))
                .with_producer_epoch(producer.epoch.0),
            Err(error) => {
                let code = error_mapping::txn_code_for_version(&error, version, 2);
                response.with_error_code(code as i16)
            }
        }
    }
}
