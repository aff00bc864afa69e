//! Hands out single producer ids from the blocks that the controller assigns to this broker.

use std::ops::Range;
use std::sync::Mutex;
use std::time::Duration;

use super::client::{ControllerClient, ControllerClientError};
use ottla_base::common::{BrokerId, ProducerId, lock};
use ottla_controller::{AllocateProducerIdsParams, BrokerRequestError, ControllerError};

/// How long a producer waits for a block before it is told to retry. This outlasts an election.
/// The time doubles while no block comes, in case the quorum is merely slow.
const BLOCK_TIMEOUT: Duration = Duration::from_secs(3);
const BLOCK_TIMEOUT_MAX: Duration = Duration::from_secs(12);

/// Hands out unique producer ids, and requests a new block when the current one is used up. Ids
/// that remain when the process exits are never used.
pub struct ProducerIdAllocator {
    controller: ControllerClient,
    broker: BrokerId,
    block: tokio::sync::Mutex<Range<i64>>,
    timeout: Mutex<Duration>,
}

impl ProducerIdAllocator {
    pub fn new(controller: ControllerClient, broker: BrokerId) -> Self {
        Self {
            controller,
            broker,
            block: tokio::sync::Mutex::new(0..0),
            timeout: Mutex::new(BLOCK_TIMEOUT),
        }
    }

    /// Returns an unused producer id.
    ///
    /// # Errors
    /// [`ControllerClientError`] if a new block is needed and cannot be obtained.
    pub async fn allocate(&self) -> Result<ProducerId, ControllerClientError> {
        let timeout = *lock(&self.timeout);
        // The time in the queue counts, or each producer would add its timeout to the next one's.
        let deadline = self.controller.clock().deadline_in(timeout);
        let mut block = self.block.lock().await;
        // The source of a mirror uses the ids of a block from before it too.
        if block.is_empty() || block.start < self.controller.image().skipped_producer_ids().end {
            let broker_epoch =
                self.controller.image().broker(self.broker).map(|broker| broker.epoch);
            let broker_epoch = broker_epoch
                .ok_or(ControllerError::from(BrokerRequestError::NotRegistered(self.broker)))?;
            let request = AllocateProducerIdsParams { broker: self.broker, broker_epoch };
            let result = self.controller.submit(request, deadline).await;
            *lock(&self.timeout) =
                if result.is_ok() { BLOCK_TIMEOUT } else { BLOCK_TIMEOUT_MAX.min(timeout * 2) };
            let new_block = result?;
            *block = new_block.first.0..new_block.first.0 + i64::from(new_block.count);
        }
        let id = block.start;
        block.start += 1;
        Ok(ProducerId(id))
    }
}
