//! AlterConfigs (key 33): replaces all configs of a resource (KIP-133). Only old clients use it.

use super::incremental_alter_configs::{ResourceOrder, rejections_on_broker};
use super::{Call, Handler};
use crate::convert::wire_str;
use crate::error_mapping::Outcome;
use crate::forwarding::{ForwardedHandler, forward};
use crate::{Broker, ControllerApis, error_mapping};
use ottla_base::common::CompactSort;
use ottla_controller::{
    AlterConfigResult, AlterConfigsParams, ConfigEdit, ConfigEdits, ConfigOperation,
};
use ottla_metadata::ConfigResourceType;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::alter_configs_request::AlterConfigsResource;
use ottla_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use ottla_protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};

impl Handler<ControllerApis> for AlterConfigsRequest {
    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        let params = AlterConfigsParams {
            recipient: call.recipient(controller),
            resources: call.request.resources.iter().map(to_config_edits).collect(),
            replaces_all: true,
            validate_only: call.request.validate_only,
        };
        match controller.submit(params).await {
            Ok(results) => AlterConfigsResponse::default()
                .with_responses(results.iter().map(resource_response).collect()),
            Err(error) => Self::error_response(call, error_mapping::controller_call_code(&error)),
        }
    }
}

impl ForwardedHandler for AlterConfigsRequest {
    fn error_response(call: &Call<Self>, code: ErrorCode) -> Self::Response {
        let responses = call.request.resources.iter().map(|resource| {
            AlterConfigsResourceResponse::default()
                .with_error_code(code as i16)
                .with_resource_type(resource.resource_type)
                .with_resource_name(resource.resource_name.clone())
        });
        AlterConfigsResponse::default().with_responses(responses.collect())
    }

    /// Only this broker knows the static configuration that its dynamic configs must fit.
    async fn handle_on_broker(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let resources = &call.request.resources;
        let own =
            resources.iter().filter(|it| it.resource_type == ConfigResourceType::Broker as i8);
        let own: Vec<_> = own.map(to_config_edits).collect();
        let rejected = rejections_on_broker(broker, &own, true).await;
        if rejected.is_empty() {
            return forward(broker, call).await;
        }
        let mut rest = call.with_request(call.request.clone());
        let answered = ResourceOrder::of_results(&rejected);
        rest.request.resources.retain(|it| !answered.contains(it.resource_type, &it.resource_name));
        let mut response = match rest.request.resources.is_empty() {
            true => AlterConfigsResponse::default(),
            false => forward(broker, &rest).await,
        };
        response.responses.extend(rejected.iter().map(resource_response));
        let order =
            ResourceOrder::new(resources.iter().map(|it| (it.resource_type, &*it.resource_name)));
        response
            .responses
            .compact_sort_by_key(|it| order.position(it.resource_type, &it.resource_name));
        response
    }
}

fn to_config_edits(resource: &AlterConfigsResource) -> ConfigEdits {
    let edits = resource.configs.iter().map(|config| ConfigEdit {
        key: config.name.to_string(),
        operation: ConfigOperation::Set as i8,
        value: config.value.as_ref().map(ToString::to_string),
    });
    let name = resource.resource_name.to_string();
    ConfigEdits { kind: resource.resource_type, name, edits: edits.collect() }
}

fn resource_response(result: &AlterConfigResult) -> AlterConfigsResourceResponse {
    let Outcome { code, message } = Outcome::of(&result.result);
    AlterConfigsResourceResponse::default()
        .with_error_code(code)
        .with_error_message(message)
        .with_resource_type(result.kind)
        .with_resource_name(wire_str(&result.name))
}
