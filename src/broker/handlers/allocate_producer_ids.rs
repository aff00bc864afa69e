//! AllocateProducerIds (key 67): gives a broker a block of producer ids (KIP-730).

use super::{Call, Handler};
use crate::{ControllerApis, error_mapping};
use ottla_base::common::BrokerId;
use ottla_controller::AllocateProducerIdsParams;
use ottla_protocol::messages::{AllocateProducerIdsRequest, AllocateProducerIdsResponse};

impl Handler<ControllerApis> for AllocateProducerIdsRequest {
    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        let params = AllocateProducerIdsParams {
            broker: BrokerId(call.request.broker_id),
            broker_epoch: call.request.broker_epoch,
        };
        match error_mapping::node_result(controller.submit(params).await) {
            Ok(block) => AllocateProducerIdsResponse::default()
                .with_producer_id_start(block.first.0)
                .with_producer_id_len(block.count),
            Err(code) => AllocateProducerIdsResponse::default().with_error_code(code as i16),
        }
    }
}
