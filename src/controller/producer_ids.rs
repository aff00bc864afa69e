//! Assigns blocks of producer ids, from which each broker hands out single ones.

use super::brokers::{ControllerSoftState, check_broker_epoch};
use super::error::{BrokerRequestError, ControllerError};
use super::machine::{ControllerContext, ControllerRequest, ControllerResult};
use super::request::{AllocateProducerIdsParams, ProducerIdBlock};
use ottla_base::common::ProducerId;
use ottla_metadata::Image;
use ottla_protocol::records::metadata::ProducerIdsRecord;

/// The number of ids per block, as in Kafka.
const PRODUCER_ID_BLOCK_SIZE: i32 = 1_000;

impl ControllerRequest for AllocateProducerIdsParams {
    const IS_FROM_NODE: bool = true;
    type Response = Result<ProducerIdBlock, ControllerError>;

    fn plan(
        &self,
        image: &Image,
        _soft: &mut ControllerSoftState,
        _cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        if let Err(error) = check_broker_epoch(image, self.broker, self.broker_epoch) {
            return ControllerResult::from_error(error);
        }
        let first = image.next_producer_id();
        let Some(next) = first.checked_add(PRODUCER_ID_BLOCK_SIZE.into()) else {
            return ControllerResult::from_error(BrokerRequestError::ProducerIdsExhausted);
        };
        let record = ProducerIdsRecord {
            broker_id: self.broker.0,
            broker_epoch: self.broker_epoch,
            next_producer_id: next,
            ..Default::default()
        };
        let block = ProducerIdBlock { first: ProducerId(first), count: PRODUCER_ID_BLOCK_SIZE };
        ControllerResult { records: vec![record.into()], response: Ok(block) }
    }
}
