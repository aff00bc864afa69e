//! UnregisterController (key 94): removes the registration of a controller that is gone for good.

use super::{Call, Handler};
use crate::forwarding::ForwardedHandler;
use crate::{ControllerApis, error_mapping};
use ottla_base::common::BrokerId;
use ottla_controller::UnregisterControllerParams;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::{UnregisterControllerRequest, UnregisterControllerResponse};

impl Handler<ControllerApis> for UnregisterControllerRequest {
    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        let params = UnregisterControllerParams { id: BrokerId(call.request.controller_id) };
        let response = UnregisterControllerResponse::default();
        match error_mapping::response_or_failure(controller.submit(params).await) {
            Ok(()) => response,
            Err(failure) => {
                response.with_error_code(failure.code).with_error_message(failure.message)
            }
        }
    }
}

impl ForwardedHandler for UnregisterControllerRequest {
    fn error_response(_: &Call<Self>, code: ErrorCode) -> Self::Response {
        UnregisterControllerResponse::default()
            .with_error_code(code as i16)
            .with_error_message(None)
    }
}
