//! IncrementalAlterConfigs (key 44): changes individual configs of resources (KIP-339).

use std::collections::BTreeMap;

use super::{Call, Handler};
use crate::broker::convert::wire_str;
use crate::broker::{Broker, error_mapping, loggers};
use crate::controller::{AlterConfigResult, AlterConfigsParams, ConfigEdit, ConfigEdits};
use crate::metadata::ConfigResourceType;
use crate::protocol::error::ErrorCode;
use crate::protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use crate::protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use crate::protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};
use crate::telemetry::loggers::global;

pub struct Api;

impl Handler for Api {
    type Request = IncrementalAlterConfigsRequest;

    async fn handle(
        broker: &Broker,
        call: &Call<IncrementalAlterConfigsRequest>,
    ) -> IncrementalAlterConfigsResponse {
        let request = &call.request;
        if request.resources.iter().any(has_unknown_operation) {
            return error_response(request, ErrorCode::UnknownServerError as i16);
        }
        let resources = request.resources.iter().map(to_config_edits);
        let (logger_edits, controller_edits): (Vec<_>, Vec<_>) = resources.partition(is_logger);
        let validate_only = request.validate_only;
        let mut results = Vec::new();
        if !controller_edits.is_empty() {
            let recipient = call.recipient(broker);
            let params =
                AlterConfigsParams { recipient, resources: controller_edits, validate_only };
            match broker.call_controller(params, broker.request_timeout_ms()).await {
                Ok(controller_results) => results = controller_results,
                Err(error) => {
                    return error_response(
                        request,
                        error_mapping::controller_call_code(&error) as i16,
                    );
                }
            }
        }
        results.extend(loggers::alter(global(), broker.id, &logger_edits, validate_only));
        // Kafka returns the results in request order.
        let resources = request.resources.iter().enumerate().rev();
        let positions: BTreeMap<_, _> = resources
            .map(|(position, it)| ((it.resource_type, &*it.resource_name), position))
            .collect();
        results.sort_by_cached_key(|result| positions.get(&(result.kind, &*result.name)).copied());
        IncrementalAlterConfigsResponse::default()
            .with_responses(results.iter().map(resource_response).collect())
    }
}

fn is_logger(resource: &ConfigEdits) -> bool {
    resource.kind == ConfigResourceType::BrokerLogger as i8
}

/// Kafka fails the whole request if any operation is unknown.
fn has_unknown_operation(resource: &AlterConfigsResource) -> bool {
    resource.configs.iter().any(|config| !(0..=3).contains(&config.config_operation))
}

fn error_response(
    request: &IncrementalAlterConfigsRequest,
    code: i16,
) -> IncrementalAlterConfigsResponse {
    let responses = request.resources.iter().map(|resource| {
        AlterConfigsResourceResponse::default()
            .with_error_code(code)
            .with_error_message(None)
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone())
    });
    IncrementalAlterConfigsResponse::default().with_responses(responses.collect())
}

fn to_config_edits(resource: &AlterConfigsResource) -> ConfigEdits {
    let edits = resource.configs.iter().map(|config| ConfigEdit {
        key: config.name.to_string(),
        operation: config.config_operation,
        value: config.value.as_ref().map(ToString::to_string),
    });
    ConfigEdits {
        kind: resource.resource_type,
        name: resource.resource_name.to_string(),
        edits: edits.collect(),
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
