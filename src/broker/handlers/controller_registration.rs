//! ControllerRegistration (key 70): records a controller's endpoints and the feature levels that it
//! supports (KIP-919).

use super::{Call, Handler};
use crate::convert::{to_endpoint, to_feature_range};
use crate::{ControllerApis, error_mapping};
use ottla_base::common::BrokerId;
use ottla_controller::RegisterControllerParams;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::{ControllerRegistrationRequest, ControllerRegistrationResponse};

impl Handler<ControllerApis> for ControllerRegistrationRequest {
    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        let params = RegisterControllerParams {
            id: BrokerId(request.controller_id),
            incarnation_id: request.incarnation_id,
            endpoints: request.listeners.iter().map(to_endpoint).collect(),
            features: request.features.iter().map(to_feature_range).collect(),
        };
        let failure = error_mapping::node_result(controller.submit(params).await).err();
        let code = failure.unwrap_or(ErrorCode::None);
        ControllerRegistrationResponse::default().with_error_code(code as i16)
    }
}
