//! AlterConfigs (key 33): replaces all configs of a resource (KIP-133). Only old clients use it.

use super::{Call, Handler};
use crate::broker::Broker;
use crate::broker::convert::wire_str;
use crate::broker::error_mapping;
use crate::controller::{AlterConfigResult, NewConfigs, ReplaceConfigsParams};
use crate::protocol::messages::alter_configs_request::AlterConfigsResource;
use crate::protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use crate::protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};

pub struct Api;

impl Handler for Api {
    type Request = AlterConfigsRequest;

    async fn handle(broker: &Broker, call: &Call<AlterConfigsRequest>) -> AlterConfigsResponse {
        let request = &call.request;
        let params = ReplaceConfigsParams {
            recipient: call.recipient(broker),
            resources: request.resources.iter().map(to_new_configs).collect(),
            validate_only: request.validate_only,
        };
        let responses = match broker.call_controller(params, broker.request_timeout_ms()).await {
            Ok(results) => results.iter().map(resource_response).collect(),
            Err(error) => {
                let code = error_mapping::controller_call_code(&error) as i16;
                let to_error = |resource: &AlterConfigsResource| {
                    AlterConfigsResourceResponse::default()
                        .with_error_code(code)
                        .with_resource_type(resource.resource_type)
                        .with_resource_name(resource.resource_name.clone())
                };
                request.resources.iter().map(to_error).collect()
            }
        };
        AlterConfigsResponse::default().with_responses(responses)
    }
}

fn to_new_configs(resource: &AlterConfigsResource) -> NewConfigs {
    let configs = resource
        .configs
        .iter()
        .map(|config| (config.name.to_string(), config.value.as_ref().map(ToString::to_string)));
    NewConfigs {
        kind: resource.resource_type,
        name: resource.resource_name.to_string(),
        configs: configs.collect(),
    }
}

fn resource_response(result: &AlterConfigResult) -> AlterConfigsResourceResponse {
    let (code, message) = error_mapping::config_code_and_message(&result.result);
    AlterConfigsResourceResponse::default()
        .with_error_code(code as i16)
        .with_error_message(message.map(|message| wire_str(&message)))
        .with_resource_type(result.kind)
        .with_resource_name(wire_str(&result.name))
}
