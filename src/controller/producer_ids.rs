//! Producer ids: blocks handed out by the controller, single ids taken from a block by a broker.

use std::ops::Range;

use super::brokers::check_broker_epoch;
use super::error::{BrokerRequestError, ControllerError};
use super::handle::ControllerHandle;
use super::machine::ControllerResult;
use super::request::{AllocateProducerIdsParams, ProducerIdBlock};
use crate::common::{BrokerId, ProducerId};
use crate::machine::SubmitError;
use crate::metadata::Image;
use crate::protocol::records::metadata::ProducerIdsRecord;

/// Ids per block, as in Kafka.
const PRODUCER_ID_BLOCK_SIZE: i32 = 1_000;

pub(super) fn allocate(
    image: &Image,
    ask: &AllocateProducerIdsParams,
) -> ControllerResult<Result<ProducerIdBlock, ControllerError>> {
    if let Err(why) = check_broker_epoch(image, ask.broker, ask.broker_epoch) {
        return ControllerResult::without_records(Err(why.into()));
    }
    let first = image.next_producer_id();
    let Some(next) = first.checked_add(PRODUCER_ID_BLOCK_SIZE.into()) else {
        return ControllerResult::without_records(Err(
            BrokerRequestError::ProducerIdsExhausted.into()
        ));
    };
    let record = ProducerIdsRecord {
        broker_id: ask.broker.0,
        broker_epoch: ask.broker_epoch,
        next_producer_id: next,
    };
    let block = ProducerIdBlock { first: ProducerId(first), count: PRODUCER_ID_BLOCK_SIZE };
    ControllerResult { records: vec![record.into()], response: Ok(block) }
}

/// Why a broker has no producer id to give.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProducerIdError {
    /// The controller cannot be asked now; the client may try again.
    #[error("a block of producer ids: {0}")]
    Retriable(#[from] SubmitError),
    /// The controller said no: this broker must register (again) first, or no ids are left.
    #[error(transparent)]
    Rejected(#[from] ControllerError),
}

/// Gives out this broker's producer ids, each once; asks the controller for a block when none is
/// left. What is left of a block at the end of the process is never given out.
pub struct ProducerIdAllocator {
    controller: ControllerHandle,
    broker: BrokerId,
    block: tokio::sync::Mutex<Range<i64>>,
}

impl ProducerIdAllocator {
    pub fn new(handle: ControllerHandle, broker: BrokerId) -> Self {
        Self { controller: handle, broker, block: tokio::sync::Mutex::new(0..0) }
    }

    /// # Errors
    /// [`ProducerIdsError`]; nothing was given out.
    pub async fn allocate(&self) -> Result<ProducerId, ProducerIdError> {
        let mut block = self.block.lock().await;
        if block.is_empty() {
            let registered = self.controller.image().broker(self.broker).map(|broker| broker.epoch);
            let ask = AllocateProducerIdsParams {
                broker: self.broker,
                broker_epoch: registered
                    .ok_or(ControllerError::from(BrokerRequestError::NotRegistered(self.broker)))?,
            };
            let fresh = self.controller.submit(ask).await??;
            *block = fresh.first.0..fresh.first.0 + i64::from(fresh.count);
        }
        let id = block.start;
        block.start += 1;
        Ok(ProducerId(id))
    }
}
