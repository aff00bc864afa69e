//! InitProducerId (key 22): a fresh producer id for idempotence, or the next incarnation of a
//! transactional producer (KIP-98); v3 names the one before (KIP-360).

use super::{Call, Handler};
use crate::broker::Broker;
use crate::broker::auto_create;
use crate::broker::border;
use crate::broker::shape::arc_str;
use crate::coordinator::txn::{InitProducerIdParams, ProducerIdAndEpoch};
use crate::metadata::TXN_TOPIC;
use crate::protocol::error::ErrorCode;
use crate::protocol::messages::{InitProducerIdRequest, InitProducerIdResponse, ProducerId};
use crate::security::{Access, Operation, Resource};

pub struct Api;

impl Handler for Api {
    type Request = InitProducerIdRequest;

    fn access(request: &InitProducerIdRequest) -> Access<'_> {
        match &request.transactional_id {
            Some(id) => Access::one(Resource::TransactionalId(id), Operation::Write),
            None => Access::one(Resource::Cluster, Operation::IdempotentWrite),
        }
    }

    async fn handle(broker: &Broker, call: &Call<InitProducerIdRequest>) -> InitProducerIdResponse {
        let request = &call.request;
        let sent = ProducerIdAndEpoch::new(*request.producer_id, request.producer_epoch);
        let outcome = match (&request.transactional_id, sent.id.0 == -1, sent.epoch.0 == -1) {
            (_, true, false) | (_, false, true) => Err(ErrorCode::InvalidRequest),
            _ if lacks_memory(broker, request).await => Err(ErrorCode::CoordinatorLoadInProgress),
            (None, ..) => {
                let fresh = broker.producer_ids.allocate().await;
                let fresh = fresh.map(|id| ProducerIdAndEpoch::new(id.0, 0));
                fresh.map_err(|error| border::producer_ids_code(&error))
            }
            (Some(id), is_new, _) => {
                // A client that knows of one broker only may not have asked for a coordinator (D2).
                auto_create::ensure_internal_topic(broker, TXN_TOPIC).await;
                let owner = broker.txns.init_producer_id(InitProducerIdParams {
                    transactional_id: arc_str(id),
                    timeout_ms: request.transaction_timeout_ms,
                    expected_producer: (!is_new).then_some(sent),
                    new_producer_id: None,
                });
                let version = call.header.version;
                owner.await.map_err(|refusal| border::txn_code_for_version(&refusal, version, 4))
            }
        };
        let response = InitProducerIdResponse::default();
        let (response, ProducerIdAndEpoch { id, epoch }) = match outcome {
            Ok(owner) => (response, owner),
            Err(code) => (response.with_error_code(code as i16), ProducerIdAndEpoch::new(-1, -1)),
        };
        response.with_producer_id(ProducerId(id.0)).with_producer_epoch(epoch.0)
    }
}

/// Whether the producer has to wait until the memory ceiling has room for its state. Nearly every
/// client needs a plain producer id, so those are refused last.
async fn lacks_memory(broker: &Broker, request: &InitProducerIdRequest) -> bool {
    match &request.transactional_id {
        None => broker.headroom.is_critical(),
        Some(id) => {
            broker.headroom.is_exhausted() && broker.txns.describe(&arc_str(id)).await.is_err()
        }
    }
}
