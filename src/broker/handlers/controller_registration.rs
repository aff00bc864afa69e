//! ControllerRegistration (key 70): records a controller's endpoints and the feature levels that it
//! supports (KIP-919).

use super::{Call, Handler};
use crate::convert::{to_endpoint, to_feature_range};
use crate::{ControllerApis, error_mapping};
use ottla_base::common::BrokerId;
use ottla_controller::RegisterControllerParams;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::{ControllerRegistrationRequest, ControllerRegistrationResponse};

pub struct Api;

impl Handler<ControllerApis> for Api {
    type Request = ControllerRegistrationRequest;

    async fn handle(
        controller: &ControllerApis,
        call: &Call<ControllerRegistrationRequest>,
    ) -> ControllerRegistrationResponse {
        let code = register(controller, &call.request).await.err().unwrap_or(ErrorCode::None);
        ControllerRegistrationResponse::default().with_error_code(code as i16)
    }
}

async fn register(
    controller: &ControllerApis,
    request: &ControllerRegistrationRequest,
) -> Result<(), ErrorCode> {
    let params = RegisterControllerParams {
        id: BrokerId(request.controller_id),
        incarnation_id: request.incarnation_id,
        endpoints: request.listeners.iter().map(to_endpoint).collect(),
        features: request.features.iter().map(to_feature_range).collect(),
    };
    error_mapping::node_result(controller.submit(params).await)
}
