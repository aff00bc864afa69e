//! UnregisterBroker (key 64): removes a broker that is gone for good from the cluster (KIP-631).

use super::{Call, Handler};
use crate::convert::wire_str;
use crate::forwarding::ForwardedHandler;
use crate::{ControllerApis, error_mapping};
use ottla_base::common::BrokerId;
use ottla_controller::UnregisterBrokerParams;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};

pub struct Api;

impl Handler<ControllerApis> for Api {
    type Request = UnregisterBrokerRequest;

    async fn handle(
        controller: &ControllerApis,
        call: &Call<UnregisterBrokerRequest>,
    ) -> UnregisterBrokerResponse {
        let params = UnregisterBrokerParams { id: BrokerId(call.request.broker_id) };
        match controller.submit(params).await {
            Ok(Ok(())) => UnregisterBrokerResponse::default(),
            Ok(Err(error)) => Self::error_response(call, error_mapping::controller_code(&error))
                .with_error_message(Some(wire_str(&error.to_string()))),
            Err(error) => Self::error_response(call, error_mapping::controller_call_code(&error)),
        }
    }
}

impl ForwardedHandler for Api {
    fn error_response(
        _: &Call<UnregisterBrokerRequest>,
        code: ErrorCode,
    ) -> UnregisterBrokerResponse {
        UnregisterBrokerResponse::default().with_error_code(code as i16).with_error_message(None)
    }
}
