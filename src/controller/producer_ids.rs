//! Producer id allocation. The controller assigns blocks of ids, and each broker hands out single
//! ids from its block.

use std::ops::Range;

use super::brokers::{ControllerSoftState, check_broker_epoch};
use super::error::{BrokerRequestError, ControllerError};
use super::handle::ControllerHandle;
use super::machine::{ControllerContext, ControllerRequest, ControllerResult};
use super::request::{AllocateProducerIdsParams, ProducerIdBlock};
use crate::common::{BrokerId, ProducerId};
use crate::machine::SubmitError;
use crate::metadata::Image;
use crate::protocol::records::metadata::ProducerIdsRecord;

/// The number of ids per block, as in Kafka.
const PRODUCER_ID_BLOCK_SIZE: i32 = 1_000;

impl ControllerRequest for AllocateProducerIdsParams {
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
        };
        let block = ProducerIdBlock { first: ProducerId(first), count: PRODUCER_ID_BLOCK_SIZE };
        ControllerResult { records: vec![record.into()], response: Ok(block) }
    }
}

/// Why a producer id could not be allocated.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProducerIdError {
    /// The controller is temporarily unavailable; the client may retry.
    #[error("cannot allocate a block of producer ids: {0}")]
    Retriable(#[from] SubmitError),
    /// The broker must register (again) first, or all ids are used up.
    #[error(transparent)]
    Rejected(#[from] ControllerError),
}

/// Hands out unique producer ids, and requests a new block from the controller when the current one
/// is used up. Ids that remain when the process exits are never used.
pub struct ProducerIdAllocator {
    controller: ControllerHandle,
    broker: BrokerId,
    block: tokio::sync::Mutex<Range<i64>>,
}

impl ProducerIdAllocator {
    pub fn new(controller: ControllerHandle, broker: BrokerId) -> Self {
        Self { controller, broker, block: tokio::sync::Mutex::new(0..0) }
    }

    /// Returns an unused producer id.
    ///
    /// # Errors
    /// [`ProducerIdError`] if a new block is needed and cannot be obtained.
    pub async fn allocate(&self) -> Result<ProducerId, ProducerIdError> {
        let mut block = self.block.lock().await;
        if block.is_empty() {
            let broker_epoch =
                self.controller.image().broker(self.broker).map(|broker| broker.epoch);
            let request = AllocateProducerIdsParams {
                broker: self.broker,
                broker_epoch: broker_epoch
                    .ok_or(ControllerError::from(BrokerRequestError::NotRegistered(self.broker)))?,
            };
            let new_block = self.controller.submit(request).await??;
            *block = new_block.first.0..new_block.first.0 + i64::from(new_block.count);
        }
        let id = block.start;
        block.start += 1;
        Ok(ProducerId(id))
    }
}
