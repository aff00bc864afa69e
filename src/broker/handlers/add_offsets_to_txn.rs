//! AddOffsetsToTxn (key 25): adds a group's partition of `__consumer_offsets` to a transaction
//! (KIP-98). Clients with transaction version 2 leave that to TxnOffsetCommit.

use super::{Call, Handler};
use crate::Broker;
use crate::convert::arc_str;
use crate::error_mapping;
use ottla_base::common::TopicPartition;
use ottla_coordinator::txn::{AddPartitionsParams, ProducerIdAndEpoch, TransactionVersion};
use ottla_metadata::GROUP_TOPIC;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};

impl Handler for AddOffsetsToTxnRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        let partition = broker.groups.coordinator_partition(&request.group_id);
        let partition = TopicPartition::new(arc_str(GROUP_TOPIC), partition);
        let result = broker.txns.add_partitions(AddPartitionsParams {
            transactional_id: arc_str(&request.transactional_id),
            producer: ProducerIdAndEpoch::new(*request.producer_id, request.producer_epoch),
            partitions: [partition].into_iter().collect(),
            client_version: TransactionVersion::default(),
        });
        let to_code = |error| error_mapping::txn_code_for_version(&error, call.header.version, 2);
        let code = result.await.err().map_or(ErrorCode::None, to_code);
        AddOffsetsToTxnResponse::default().with_error_code(code as i16)
    }
}
