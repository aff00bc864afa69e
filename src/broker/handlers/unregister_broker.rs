//! UnregisterBroker (key 64): removes a broker that is gone for good from the cluster (KIP-631).

use super::{Call, Handler};
use crate::forwarding::ForwardedHandler;
use crate::{ControllerApis, error_mapping};
use ottla_base::common::BrokerId;
use ottla_controller::UnregisterBrokerParams;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};

impl Handler<ControllerApis> for UnregisterBrokerRequest {
    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        let params = UnregisterBrokerParams { id: BrokerId(call.request.broker_id) };
        let response = UnregisterBrokerResponse::default();
        match error_mapping::response_or_failure(controller.submit(params).await) {
            Ok(()) => response,
            Err(failure) => {
                response.with_error_code(failure.code).with_error_message(failure.message)
            }
        }
    }
}

impl ForwardedHandler for UnregisterBrokerRequest {
    fn error_response(_: &Call<Self>, code: ErrorCode) -> Self::Response {
        UnregisterBrokerResponse::default().with_error_code(code as i16).with_error_message(None)
    }
}
