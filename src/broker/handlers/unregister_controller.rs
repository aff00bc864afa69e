//! UnregisterController (key 94): removes the registration of a controller that is gone for good.

use super::{Call, Handler};
use crate::convert::wire_str;
use crate::forwarding::ForwardedHandler;
use crate::{ControllerApis, error_mapping};
use ottla_base::common::BrokerId;
use ottla_controller::UnregisterControllerParams;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::{UnregisterControllerRequest, UnregisterControllerResponse};

pub struct Api;

impl Handler<ControllerApis> for Api {
    type Request = UnregisterControllerRequest;

    async fn handle(
        controller: &ControllerApis,
        call: &Call<UnregisterControllerRequest>,
    ) -> UnregisterControllerResponse {
        let params = UnregisterControllerParams { id: BrokerId(call.request.controller_id) };
        match controller.submit(params).await {
            Ok(Ok(())) => UnregisterControllerResponse::default(),
            Ok(Err(error)) => Self::error_response(call, error_mapping::controller_code(&error))
                .with_error_message(Some(wire_str(&error.to_string()))),
            Err(error) => Self::error_response(call, error_mapping::controller_call_code(&error)),
        }
    }
}

impl ForwardedHandler for Api {
    fn error_response(
        _: &Call<UnregisterControllerRequest>,
        code: ErrorCode,
    ) -> UnregisterControllerResponse {
        UnregisterControllerResponse::default()
            .with_error_code(code as i16)
            .with_error_message(None)
    }
}
