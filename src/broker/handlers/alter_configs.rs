//! AlterConfigs (key 33): replaces all configs of a resource (KIP-133). Only old clients use it.

use super::incremental_alter_configs::{ResourceOrder, rejections_on_broker};
use super::{Call, Handler};
use crate::convert::wire_str;
use crate::error_mapping::Outcome;
use crate::forwarding::{ForwardedHandler, forward};
use crate::{Broker, ControllerApis, error_mapping};
use ottla_controller::{AlterConfigResult, NewConfigs, ReplaceConfigsParams};
use ottla_metadata::ConfigResourceType;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::alter_configs_request::AlterConfigsResource;
use ottla_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use ottla_protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};

pub struct Api;

impl Handler<ControllerApis> for Api {
    type Request = AlterConfigsRequest;

    async fn handle(
        controller: &ControllerApis,
        call: &Call<AlterConfigsRequest>,
    ) -> AlterConfigsResponse {
        let params = ReplaceConfigsParams {
            recipient: call.recipient(controller),
            resources: call.request.resources.iter().map(to_new_configs).collect(),
            validate_only: call.request.validate_only,
        };
        match controller.submit(params).await {
            Ok(results) => AlterConfigsResponse::default()
                .with_responses(results.iter().map(resource_response).collect()),
            Err(error) => Self::error_response(call, error_mapping::controller_call_code(&error)),
        }
    }
}

impl ForwardedHandler for Api {
    fn error_response(call: &Call<AlterConfigsRequest>, code: ErrorCode) -> AlterConfigsResponse {
        let responses = call.request.resources.iter().map(|resource| {
            AlterConfigsResourceResponse::default()
                .with_error_code(code as i16)
                .with_resource_type(resource.resource_type)
                .with_resource_name(resource.resource_name.clone())
        });
        AlterConfigsResponse::default().with_responses(responses.collect())
    }

    /// Only this broker knows the static configuration that its dynamic configs must fit.
    async fn handle_on_broker(
        broker: &Broker,
        call: &Call<AlterConfigsRequest>,
    ) -> AlterConfigsResponse {
        let resources = &call.request.resources;
        let own =
            resources.iter().filter(|it| it.resource_type == ConfigResourceType::Broker as i8);
        let own: Vec<_> = own.map(to_new_configs).collect();
        let names = own.iter().map(|it| it.name.clone()).collect();
        let verdict =
            |index: usize| own[index].check_on_broker(&broker.image(), &broker.config.load());
        let rejected = rejections_on_broker(broker, names, verdict).await;
        if rejected.is_empty() {
            return forward::<Self>(broker, call).await;
        }
        let mut rest = call.with_request(call.request.clone());
        let answered = ResourceOrder::of_results(&rejected);
        rest.request.resources.retain(|it| !answered.contains(it.resource_type, &it.resource_name));
        let mut response = match rest.request.resources.is_empty() {
            true => AlterConfigsResponse::default(),
            false => forward::<Self>(broker, &rest).await,
        };
        response.responses.extend(rejected.iter().map(resource_response));
        let order =
            ResourceOrder::new(resources.iter().map(|it| (it.resource_type, &*it.resource_name)));
        response
            .responses
            .sort_by_cached_key(|it| order.position(it.resource_type, &it.resource_name));
        response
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
    let Outcome { code, message } = Outcome::of(&result.result);
    AlterConfigsResourceResponse::default()
        .with_error_code(code)
        .with_error_message(message)
        .with_resource_type(result.kind)
        .with_resource_name(wire_str(&result.name))
}
